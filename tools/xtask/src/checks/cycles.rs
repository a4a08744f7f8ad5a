//! No import cycle spans two modules of `src/client`, or two top-level modules of a crate in `src/crates`.
//!
//! An order of layers cannot express this: `forwarding` and `replicas` each have files that define
//! a part of `Session`, and others that use sessions.

use std::collections::{BTreeMap, BTreeSet};

use super::layers::modules;
use crate::finding::Finding;
use crate::paths::crate_paths;
use crate::tree::{File, Tree};

/// For the module path of each file, the files that it imports.
type Graph<'a> = BTreeMap<&'a [&'a str], BTreeSet<&'a [&'a str]>>;

const EXEMPT_CRATES: &[&str] = &[
    // The readers of a start's sources return its error, and kinds of value name their parsers.
    "src/crates/config",
    // Its keyspace holds every kind of state, and the code of each kind takes the keyspace.
    "src/crates/engine",
    // The routes read the settings of the server that calls them.
    "src/crates/http",
    // The interpreter registers native functions, which call back into it.
    "src/crates/lua",
];

pub(super) fn check(tree: &Tree, findings: &mut Vec<Finding>) {
    let mut files = modules(tree, "src");
    files.retain(|(_, module)| module[0] == "client");
    check_files(&files, 1, findings);
    for package in tree.packages() {
        let folder = package.folder.trim_suffix('/');
        if folder.starts_with("src/crates/") && !EXEMPT_CRATES.contains(&folder) {
            check_files(&modules(tree, folder), 0, findings);
        }
    }
}

/// The modules that a cycle must not span are at this `depth` of the files' paths.
fn check_files(files: &[(&File, Vec<&str>)], depth: usize, findings: &mut Vec<Finding>) {
    let all: Vec<&[&str]> = files.iter().map(|(_, module)| &module[..]).collect();
    let graph: Graph<'_> = files
        .iter()
        .map(|(file, module)| (&module[..], imports(&file.text, module, &all)))
        .collect();
    for (file, module) in files {
        for &imported in &graph[&module[..]] {
            if imported.get(depth) != module.get(depth) && reaches(&graph, imported, module) {
                let message = format!("import cycle through `{}`", imported.join("::"));
                findings.push(Finding::new(&file.path, 1, message));
            }
        }
    }
}

/// Which of the files `all` the source of `module` imports.
fn imports<'a>(text: &str, module: &[&str], all: &[&'a [&'a str]]) -> BTreeSet<&'a [&'a str]> {
    // `crate_paths` skips a `use` that starts at a submodule. A path into another crate ends up at
    // this file itself, which is harmless.
    let mut text = text.replace("use ", &format!("use crate::{}::", module.join("::")));
    for root in ["crate", "super"] {
        text = text.replace(&format!("crate::{}::{root}", module.join("::")), root);
    }
    let paths = crate_paths(&text, module);
    let files = paths.iter().filter_map(|path| {
        let segments: Vec<&str> = path.segments.iter().map(String::as_str).collect();
        let parents = all
            .iter()
            .copied()
            .filter(|file| segments.starts_with(file));
        parents.max_by_key(|file| file.len())
    });
    files.collect()
}

fn reaches<'a>(graph: &Graph<'a>, from: &'a [&'a str], to: &'a [&'a str]) -> bool {
    let mut seen = BTreeSet::new();
    let mut stack = vec![from];
    while let Some(file) = stack.pop() {
        if seen.insert(file) {
            stack.extend(&graph[file]);
        }
    }
    seen.contains(to)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(part: &str) -> Vec<String> {
        let tree = Tree::of(&[
            ("src/client/a.rs", "use crate::client::b::B;"),
            ("src/client/b.rs", "use std::rc::Rc;\nuse part::Part;"),
            ("src/client/b/part.rs", part),
            ("src/client/b/user.rs", "use crate::client::a::A;"),
        ]);
        let mut findings = Vec::new();
        check(&tree, &mut findings);
        findings.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn only_a_cycle_across_modules_is_reported() {
        assert_eq!(found("use super::B;"), [""; 0]);
        let want = [
            "src/client/a.rs:1: import cycle through `client::b`",
            "src/client/b/part.rs:1: import cycle through `client::a`",
        ];
        assert_eq!(found("use crate::client::a::A;"), want);
    }

    #[test]
    fn a_cycle_in_a_crate_is_reported() {
        let tree = Tree::of(&[
            ("src/crates/c/Cargo.toml", "[package]\nname = \"c\""),
            ("src/crates/c/a.rs", "use crate::b::B;"),
            ("src/crates/c/b.rs", "use crate::a::A;"),
        ]);
        let mut findings = Vec::new();
        check(&tree, &mut findings);
        assert_eq!(findings.len(), 2);
    }
}
