//! The folders of a module of the server form no import cycle, and the modules of `node` have an order.
//!
//! A folder includes the file that declares it: `a.rs` belongs to `a/`. `layers` orders the top level.

use std::collections::{BTreeMap, BTreeSet};

use super::layers::modules;
use crate::finding::Finding;
use crate::paths::continued_paths;
use crate::tree::Tree;

/// The modules of `node`, lowest first.
const NODE: &[&str] = &[
    "process",
    "timed",
    "files",
    "handlers",
    "greeting",
    "listeners",
    "client_memory",
    "log_space",
    "cluster",
    "push",
    "effects",
    "access",
    "exec",
    "maintenance",
    "settings",
    "logins",
    "admission",
    "routing",
    "tasks",
    "connection",
    "trunks",
];

/// The files of `node` that use all levels, and that all levels use.
const OUTSIDE_THE_ORDER: &[&str] = &["core", "features"];

/// Each of its folders defines a part of `Session`, and uses sessions. `cycles` checks its files instead.
const CHECKED_BY_FILE: &[&str] = &["client"];

const THIS_FILE: &str = "tools/xtask/src/checks/folders.rs";

/// A place where one module names another module of the same parent.
struct Import<'a> {
    parent: &'a [&'a str],
    from: &'a str,
    to: String,
    file: &'a str,
    line: usize,
}

pub(super) fn check(tree: &Tree, findings: &mut Vec<Finding>) {
    let files = modules(tree, "src");
    let mut imports = Vec::new();
    for (file, module) in &files {
        if let ["node", name] = module[..]
            && !NODE.contains(&name)
            && !OUTSIDE_THE_ORDER.contains(&name)
        {
            let message =
                format!("`{name}` has no place in the order of `node`: add it to {THIS_FILE}");
            findings.push(Finding::new(&file.path, 1, message));
        }
        for path in continued_paths(&file.text, module) {
            let depth = module
                .iter()
                .zip(&path.segments)
                .take_while(|(a, b)| a == b)
                .count();
            if let (Some(from), Some(to)) = (module.get(depth), path.segments.get(depth)) {
                imports.push(Import {
                    parent: &module[..depth],
                    from,
                    to: to.clone(),
                    file: &file.path,
                    line: path.line,
                });
            }
        }
    }
    check_order_of_node(&imports, findings);

    let folders: BTreeSet<&[&str]> = files.iter().map(|(_, it)| &it[..it.len() - 1]).collect();
    imports.retain(|it| {
        let is_folder = |name: &str| folders.contains(&[it.parent, &[name]].concat()[..]);
        !it.parent.is_empty()
            && it.parent != CHECKED_BY_FILE
            && is_folder(it.from)
            && is_folder(&it.to)
    });
    check_cycles(&imports, findings);
}

fn check_order_of_node(imports: &[Import<'_>], findings: &mut Vec<Finding>) {
    let rank = |name: &str| NODE.iter().position(|it| *it == name);
    for import in imports.iter().filter(|it| it.parent == ["node"]) {
        let Import { from, to, .. } = import;
        if rank(from).zip(rank(to)).is_some_and(|(from, to)| from < to) {
            let message = format!(
                "`node::{from}` may not use `node::{to}`, which is above it in {THIS_FILE}"
            );
            findings.push(Finding::new(import.file, import.line, message));
        }
    }
}

/// Reports every import that is part of a cycle.
fn check_cycles(imports: &[Import<'_>], findings: &mut Vec<Finding>) {
    let mut graph: BTreeMap<_, BTreeSet<&str>> = BTreeMap::new();
    for it in imports {
        graph
            .entry((it.parent, it.from))
            .or_default()
            .insert(&it.to);
    }
    for import in imports {
        let Import {
            parent, from, to, ..
        } = import;
        let (mut reached, mut stack) = (BTreeSet::new(), vec![to.as_str()]);
        while let Some(folder) = stack.pop() {
            if reached.insert(folder) {
                stack.extend(graph.get(&(*parent, folder)).into_iter().flatten());
            }
        }
        if reached.contains(from) {
            let message = format!(
                "the folders `{from}` and `{to}` of `{}` are in an import cycle",
                parent.join("::")
            );
            findings.push(Finding::new(import.file, import.line, message));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(files: &[(&str, &str)]) -> Vec<String> {
        let mut findings = Vec::new();
        check(&Tree::of(files), &mut findings);
        findings.sort();
        findings.iter().map(ToString::to_string).collect()
    }

    /// The folders `a`, `b` and `c` use each other in this order. `last` is a file of `c`.
    fn found_in_chain(last: &str) -> Vec<String> {
        found(&[
            ("src/m/a.rs", "use super::b::B;"),
            ("src/m/a/x.rs", ""),
            ("src/m/b/x.rs", "use crate::m::c::C;"),
            ("src/m/c/x.rs", last),
            ("src/m/file.rs", "use super::c::C;"),
        ])
    }

    #[test]
    fn every_import_of_a_cycle_is_reported() {
        for last in [
            "use crate::m::a::x::X;",
            "fn f() { super::super::a::g() }",
            "use crate::m; fn f() { m::a::g() }",
        ] {
            let want = [
                "src/m/a.rs:1: the folders `a` and `b` of `m` are in an import cycle",
                "src/m/b/x.rs:1: the folders `b` and `c` of `m` are in an import cycle",
                "src/m/c/x.rs:1: the folders `c` and `a` of `m` are in an import cycle",
            ];
            assert_eq!(found_in_chain(last), want, "{last}");
        }
    }

    #[test]
    fn a_folder_may_use_itself_its_parent_and_single_files() {
        for last in [
            "use super::C;",
            "use crate::m::M;",
            "use crate::m::file::F;",
            "use crate::other::a::A;",
        ] {
            assert_eq!(found_in_chain(last), [""; 0], "{last}");
        }
    }

    #[test]
    fn the_modules_of_node_use_only_lower_ones() {
        for (path, text, count) in [
            ("src/node/exec.rs", "use super::{core, features, push};", 0),
            ("src/node/core.rs", "use super::trunks::A;", 0),
            ("src/node/push/a.rs", "use crate::node::exec::A;", 1),
            ("src/node/timed.rs", "use super::files;", 1),
            ("src/node/new.rs", "", 1),
        ] {
            assert_eq!(found(&[(path, text)]).len(), count, "{path}");
        }
    }
}
