//! Checks what cargo resolves for ordinary builds. It unifies features across a workspace, so one
//! line in a test crate's manifest can change the server.

use std::path::Path;

use crate::steps::cargo_command;

/// The packages of a build, and the crates and features that it must not include.
const BUILDS: &[(&str, &[&str])] = &[
    (
        "--workspace",
        &[
            "mutants",
            "simulation",
            "simulated-disk",
            "lossy-disk",
            "test-util",
        ],
    ),
    ("--package=holdfast-doctor", &["openraft"]),
];

/// Prints what a build wrongly includes. Returns true if there is nothing.
pub(crate) fn check(root: &Path) -> bool {
    let mut passed = true;
    for (packages, forbidden) in BUILDS {
        let found = resolve(root, packages).map(|tree| included(&tree, forbidden));
        match found {
            Ok(found) if found.is_empty() => continue,
            Ok(found) => eprintln!("`cargo build {packages}` must not include {found:?}"),
            Err(error) => eprintln!("cannot run `cargo tree {packages}`: {error}"),
        }
        passed = false;
    }
    passed
}

/// One line for each crate of the build, with its features.
fn resolve(root: &Path, packages: &str) -> Result<String, String> {
    let output = cargo_command(root)
        .args(["tree", packages, "--edges=no-dev", "--prefix=none"])
        .arg("--format={lib},{f}")
        .output()
        .map_err(|error| error.to_string())?;
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).into_owned());
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

fn included<'a>(tree: &str, names: &[&'a str]) -> Vec<&'a str> {
    let is_included = |name: &&str| tree.split([',', ' ', '\n']).any(|word| word == *name);
    names.iter().copied().filter(is_included).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn crates_and_features_are_found_by_their_whole_names() {
        let tree = "holdfast_simulation,\nholdfast_wal,default,mutants (*)\nopenraft,tokio-rt\n";
        let names = ["mutants", "simulation", "openraft"];
        assert_eq!(included(tree, &names), ["mutants", "openraft"]);
    }
}
