//! [`commit!`] names the git commit from which a binary is built.
//!
//! It is a macro, and no library may use it, so that a new commit recompiles only the binary.
//! A build script would make Cargo recompile the package's library too.

mod checkout;

use std::path::PathBuf;

use proc_macro::TokenStream;

use checkout::Checkout;

/// Names the commit where the sources have no `.git`, as in a container build.
const VARIABLE: &str = "HOLDFAST_BUILD_COMMIT";

/// Expands to the commit as an `Option<&'static str>`: the value of `HOLDFAST_BUILD_COMMIT`, or else
/// twelve hex digits from git, with `-dirty` if tracked files have changed.
///
/// The argument is the calling package's directory in the repository, such as `"tools/doctor/"`, or
/// `""` for the root. A package that lies elsewhere in a repository has been unpacked into someone
/// else's, and its commit is `None`.
#[proc_macro]
pub fn commit(input: TokenStream) -> TokenStream {
    let package = PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR").unwrap_or_default());
    let named = std::env::var(VARIABLE).unwrap_or_default();
    let find = || Checkout::find(&package, input.to_string().trim_matches('"'));
    let code = expansion(&named, find);
    code.parse().expect("the expansion is valid Rust")
}

/// The compiler reports what `option_env!` and `include_bytes!` read, so Cargo compiles the caller
/// again when any of it changes. The unnamed constants do not reach the binary.
fn expansion(named: &str, find: impl FnOnce() -> Option<Checkout>) -> String {
    // The text goes into INFO, the server log and a metric's label as it is.
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "._+-".contains(c);
    if !named.chars().all(is_plain) {
        return format!("compile_error!(\"{VARIABLE} may hold only letters, digits and ._+-\")");
    }
    let mut inputs = format!("const _: Option<&str> = option_env!({VARIABLE:?});");
    let commit = if named.is_empty() {
        find().map(|checkout| {
            for file in &checkout.files {
                inputs += &format!(" const _: &[u8] = include_bytes!({file:?});");
            }
            checkout.commit
        })
    } else {
        Some(named.to_owned())
    };
    format!("{{ {inputs} {commit:?} }}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checkout() -> Option<Checkout> {
        Some(Checkout {
            commit: "0123456789ab".to_owned(),
            files: vec!["/repository/.git/HEAD".to_owned()],
        })
    }

    #[test]
    fn the_environment_variable_overrides_git() {
        let start = r#"{ const _: Option<&str> = option_env!("HOLDFAST_BUILD_COMMIT");"#;
        let head = r#"const _: &[u8] = include_bytes!("/repository/.git/HEAD");"#;
        assert_eq!(
            expansion("", checkout),
            format!(r#"{start} {head} Some("0123456789ab") }}"#)
        );
        assert_eq!(
            expansion("abc", checkout),
            format!(r#"{start} Some("abc") }}"#)
        );
        assert_eq!(expansion("", || None), format!("{start} None }}"));
    }

    #[test]
    fn a_name_that_would_break_a_line_of_info_fails_the_build() {
        assert!(expansion("a\r\nb", checkout).starts_with("compile_error!"));
    }
}
