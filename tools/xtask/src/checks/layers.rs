//! Inside a crate, dependencies between top-level modules point one way.
//!
//! A file may name its own top-level module and the ones below it, in tests too. A name that the
//! crate root re-exports counts as the module that it comes from. `lib.rs`, `main.rs` and nested
//! crates are outside the order; `imports` checks dependencies between crates. The server's
//! [`FEATURES_FILE`] is the only exception.

use crate::finding::Finding;
use crate::paths::{Root, crate_paths};
use crate::tree::{File, Tree};

/// A crate's source directory and its top-level modules, lowest first.
type Layers = (&'static str, &'static [&'static str]);

/// Add a row to enforce the order in another crate.
const CRATES: &[Layers] = &[
    // The server.
    (
        "src",
        &[
            "platform",
            "storage",
            "client",
            "raft_group",
            "node",
            "ledger",
            "shards",
            "sentinel",
            "repair",
            "migration",
            "monitoring",
            "commands",
            "server",
        ],
    ),
    // The ledger.
    (
        "src/crates/ledger",
        &[
            "error", "format", "books", "booking", "rules", "open", "tests",
        ],
    ),
    // The doctor.
    (
        "tools/doctor/src",
        &["base", "model", "encode", "inputs", "ops", "cli"],
    ),
    // Raft. `simulation` starts a node on a simulated disk.
    (
        "raft/src",
        &[
            "types",
            "state",
            "storage",
            "transport",
            "node",
            "simulation",
        ],
    ),
];

/// The one file through which the server's lower modules reach the features, and the highest of these.
pub(super) const FEATURES_FILE: &str = "src/node/features.rs";
const LAST_FEATURE: &str = "monitoring";

const THIS_FILE: &str = "tools/xtask/src/checks/layers.rs";

pub(super) fn check(tree: &Tree, findings: &mut Vec<Finding>) {
    for &layers in CRATES {
        check_crate(tree, layers, findings);
    }
}

fn check_crate(tree: &Tree, (directory, order): Layers, findings: &mut Vec<Finding>) {
    let root_file = ["lib.rs", "main.rs"]
        .iter()
        .find_map(|name| tree.file(&format!("{directory}/{name}")));
    let root = root_file.map_or_else(Root::default, |file| Root::parse(&file.text));
    let mut seen = Vec::new();
    for (file, module) in modules(tree, directory) {
        let top = module[0];
        if order.contains(&top) {
            check_file(file, &module, order, &root, findings);
        } else if !seen.contains(&top) {
            let message = format!(
                "module `{top}` is not a layer of {directory}: move it into one, or add it to {THIS_FILE}"
            );
            findings.push(Finding::new(&file.path, 1, message));
        }
        seen.push(top);
    }
    for layer in order.iter().filter(|layer| !seen.contains(layer)) {
        let message = format!("{directory} has no module `{layer}`: remove it from the table");
        findings.push(Finding::new(THIS_FILE, 1, message));
    }
}

/// The crate's files other than its roots, each with its module path, which is never empty.
pub(super) fn modules<'a>(tree: &'a Tree, directory: &str) -> Vec<(&'a File, Vec<&'a str>)> {
    let prefix = format!("{directory}/");
    let mut nested = tree.packages();
    nested.retain(|package| package.folder.starts_with(&prefix) && package.folder != prefix);
    tree.rust_files()
        .filter(|file| {
            let is_inside = |folder| file.path.starts_with(folder);
            !nested.iter().any(|package| is_inside(package.folder))
        })
        .filter_map(|file| {
            let path = file.path.strip_circumfix(&prefix, ".rs")?;
            let module = path.trim_suffix("/mod");
            (path != "lib" && path != "main").then(|| (file, module.split('/').collect()))
        })
        .collect()
}

fn check_file(
    file: &File,
    module: &[&str],
    order: &[&str],
    root: &Root,
    findings: &mut Vec<Finding>,
) {
    let own = match file.path.as_str() {
        FEATURES_FILE => LAST_FEATURE,
        _ => module[0],
    };
    let rank = |layer: &str| order.iter().position(|&other| other == layer);
    for path in crate_paths(&file.text, module) {
        let name = path.segments.first().map_or("self", String::as_str);
        let message = match origin(name, root) {
            Origin::OtherCrate => continue,
            Origin::Module(layer) if rank(layer).is_some() => {
                if rank(layer) <= rank(own) {
                    continue;
                }
                let order = order.join(" < ");
                format!("`{own}` may not use `crate::{name}`: `{layer}` is above it ({order})")
            }
            Origin::Module(_) | Origin::Unknown => format!(
                "`crate::{name}` belongs to no layer: name the item through the layer that defines it"
            ),
        };
        findings.push(Finding::new(&file.path, path.line, message));
    }
}

/// Where a name in the crate root comes from.
enum Origin<'a> {
    Module(&'a str),
    OtherCrate,
    /// A glob, the root itself, or an item that the root defines: any of them could hide an upward
    /// dependency.
    Unknown,
}

fn origin<'a>(mut name: &'a str, root: &'a Root) -> Origin<'a> {
    // A re-export may name another re-export. The bound stops a cycle.
    for followed in 0..=root.imports.len() {
        if root.modules.iter().any(|module| module == name) {
            return Origin::Module(name);
        }
        let mut imports = root.imports.iter();
        let import = imports.find(|import| name != "*" && import.bound_name() == Some(name));
        match import.map(|import| import.segments.first()) {
            Some(Some(first)) if first == name => return Origin::OtherCrate,
            Some(Some(first)) => name = first,
            None if followed > 0 => return Origin::OtherCrate,
            Some(None) | None => break,
        }
    }
    Origin::Unknown
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIB: &str = "mod low;\nmod high;\n\
        pub use low::Low;\npub use crate::high::{High, inner::Deep as Renamed};\n\
        pub use Renamed as Twice;\npub use high::inner::*;\npub use other::Foreign;\n\
        pub mod old { pub use crate::high::High; }\npub use old::High as Older;";

    fn found(files: &[(&str, &str)]) -> Vec<String> {
        let base = [
            ("x/src/lib.rs", LIB),
            ("x/src/low.rs", ""),
            ("x/src/high/mod.rs", "use super::low::A;"),
        ];
        let mut findings = Vec::new();
        let tree = Tree::of(&[&base[..], files].concat());
        check_crate(&tree, ("x/src", &["low", "high"]), &mut findings);
        findings.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn a_module_may_name_itself_and_lower_ones() {
        for (path, text) in [
            (
                "x/src/high/a.rs",
                "use crate::{High, Low, high::B, low::C};",
            ),
            (
                "x/src/low/a.rs",
                "use super::high;\nuse crate::{Foreign, Low};",
            ),
            ("x/src/low/a.rs", "mod tests { use super::super::*; }"),
            ("x/src/low/a.rs", "/// [`High`](crate::high::High)"),
        ] {
            assert_eq!(found(&[(path, text)]), [""; 0], "{text}");
        }
    }

    #[test]
    fn every_spelling_of_an_upward_path_is_found() {
        for (text, name) in [
            ("use crate::high::A;", "high"),
            ("use crate::{low::A, high::{B}};", "high"),
            ("fn f() { super::super::high::g() }", "high"),
            ("mod tests { use super::super::super::high; }", "high"),
            ("use crate::High;", "High"),
            ("use super::super::Renamed;", "Renamed"),
            ("use crate::Twice;", "Twice"),
        ] {
            let want = format!(
                "x/src/low/a.rs:1: `low` may not use `crate::{name}`: `high` is above it (low < high)"
            );
            assert_eq!(found(&[("x/src/low/a.rs", text)]), [want], "{text}");
        }
    }

    #[test]
    fn the_crate_root_cannot_hide_a_dependency() {
        for text in [
            "use crate::*;",
            "use crate as root;",
            "use crate::{self as root};",
            "use crate::FromTheGlob;",
            "use crate::old::High;",
            "use crate::Older;",
        ] {
            let found = found(&[("x/src/low/a.rs", text)]);
            assert_eq!(found.len(), 1, "{text}");
            assert!(found[0].contains("belongs to no layer"), "{found:?}");
        }
    }

    #[test]
    fn only_the_features_file_reaches_up_and_only_to_the_features() {
        let root = Root::parse("mod node; mod monitoring; mod commands;");
        for (path, text, count) in [
            (FEATURES_FILE, "use crate::monitoring::A;", 0),
            (FEATURES_FILE, "use crate::commands::A;", 1),
            ("src/node/exec.rs", "use crate::monitoring::A;", 1),
        ] {
            let (tree, mut findings) = (Tree::of(&[(path, text)]), Vec::new());
            let (file, module) = &modules(&tree, "src")[0];
            check_file(file, module, CRATES[0].1, &root, &mut findings);
            assert_eq!(findings.len(), count, "{path}: {text}");
        }
    }

    #[test]
    fn a_module_outside_the_table_is_reported_once() {
        let found = found(&[("x/src/new.rs", ""), ("x/src/new/a.rs", "")]);
        assert_eq!(found.len(), 1, "{found:?}");
        assert!(found[0].starts_with("x/src/new.rs:1: module `new` is not a layer"));
    }

    #[test]
    fn roots_and_other_crates_are_outside_the_order() {
        let files = [
            ("x/src/main.rs", "use crate::high::A;"),
            ("x/src/nested/Cargo.toml", "[package]"),
            ("x/src/nested/a.rs", "use crate::high::A;"),
            ("x/src2/low.rs", "use crate::high::A;"),
        ];
        assert_eq!(found(&files), [""; 0]);
    }

    #[test]
    fn a_layer_that_does_not_exist_is_reported() {
        let mut findings = Vec::new();
        check_crate(&Tree::of(&[]), ("x/src", &["gone"]), &mut findings);
        let message = "x/src has no module `gone`: remove it from the table";
        assert_eq!(findings, [Finding::new(THIS_FILE, 1, message)]);
    }
}
