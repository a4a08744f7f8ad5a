//! The repository stands alone: it points to no document or directory outside itself.
//!
//! A Markdown file that is mentioned by name must exist. Python and JavaScript files are exempt.

use crate::finding::Finding;
use crate::source::{lines_before_tests, scan};
use crate::tree::{File, Tree};

/// The directory next to the checkout that may hold third-party samples. Written in two parts so
/// that this file passes its own check.
const OUTSIDE_DIRECTORY: &str = concat!("..", "/shared");

/// The only file that may name it. It skips those runs when the directory is absent.
const CI_SCRIPT: &str = ".ci/run";

const EXEMPT_EXTENSIONS: &[&str] = &[".py", ".js", ".mjs", ".cjs"];

pub(super) fn check(tree: &Tree, findings: &mut Vec<Finding>) {
    for file in tree.files() {
        if EXEMPT_EXTENSIONS.iter().any(|end| file.path.ends_with(end)) {
            continue;
        }
        if file.path != CI_SCRIPT {
            check_outside_directory(file, findings);
        }
        check_documents(tree, file, findings);
    }
}

fn check_outside_directory(file: &File, findings: &mut Vec<Finding>) {
    for (index, line) in file.text.lines().enumerate() {
        let mut rests = line.split(OUTSIDE_DIRECTORY).skip(1);
        let continues_name = |next: char| next.is_alphanumeric() || "_-".contains(next);
        if rests.any(|rest| !rest.starts_with(continues_name)) {
            let message = format!(
                "`{OUTSIDE_DIRECTORY}` is outside the repository: only {CI_SCRIPT} may name it"
            );
            findings.push(Finding::new(&file.path, index + 1, message));
        }
    }
}

fn check_documents(tree: &Tree, file: &File, findings: &mut Vec<Finding>) {
    for (index, line) in checked_lines(file).iter().enumerate() {
        for name in document_names(line).filter(|name| !exists(tree, file, name)) {
            let message = format!(
                "`{name}` is not in the repository: state the fact here, or point to a page in docs/"
            );
            findings.push(Finding::new(&file.path, index + 1, message));
        }
    }
}

/// The file's lines. Of Rust tests only the comments, because tests make up file names.
fn checked_lines(file: &File) -> Vec<String> {
    let mut lines: Vec<String> = file.text.lines().map(str::to_owned).collect();
    if file.is_rust() {
        let scanned = scan(&file.text);
        let tests_start = if file.is_test() {
            0
        } else {
            lines_before_tests(&scanned)
        };
        for (line, scanned) in lines.iter_mut().zip(scanned).skip(tests_start) {
            *line = scanned.comment;
        }
    }
    lines
}

/// The Markdown file names and paths in a line, without URLs and patterns.
fn document_names(line: &str) -> impl Iterator<Item = &str> {
    line.split(|next: char| !next.is_alphanumeric() && !"_-./:".contains(next))
        .filter(|word| !word.contains("://"))
        .flat_map(|word| word.split(':'))
        .map(|word| word.trim_end_matches('.'))
        .filter(|word| {
            let stem = word.strip_suffix(".md");
            stem.is_some_and(|stem| stem.ends_with(char::is_alphanumeric))
        })
}

/// A path is relative to the mentioning file or to the root. A bare name may be anywhere.
fn exists(tree: &Tree, from: &File, name: &str) -> bool {
    let directory = from.path.rsplit_once('/').map_or("", |(parent, _)| parent);
    let is_at = |base| resolve(base, name).is_some_and(|path| tree.contains(&path));
    let has_name = |file: &File| file.path.rsplit('/').next() == Some(name);
    is_at(directory) || is_at("") || tree.files().iter().any(has_name)
}

/// Joins two paths. `None` if the result is outside the root.
fn resolve(directory: &str, path: &str) -> Option<String> {
    let mut parts = Vec::new();
    for part in directory.split('/').chain(path.split('/')) {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()?),
            name => parts.push(name),
        }
    }
    Some(parts.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(path: &str, text: &str) -> Vec<usize> {
        let files = [("README.md", ""), ("docs/deep/page.md", ""), (path, text)];
        let mut findings = Vec::new();
        check(&Tree::of(&files), &mut findings);
        findings.into_iter().map(|finding| finding.line).collect()
    }

    #[test]
    fn documents_in_the_repository_may_be_named() {
        for (path, text) in [
            (
                "src/a.rs",
                "//! See `docs/deep/page.md`, page.md and README.md.",
            ),
            (
                "docs/a.md",
                "[a](deep/page.md#part), [b](../README.md), ./a.md:7",
            ),
            (
                "docs/a.md",
                "https://example.com/OTHER.md, *.md, {name}.md, a.md5",
            ),
        ] {
            assert_eq!(lines(path, text), [0_usize; 0], "{text}");
        }
    }

    #[test]
    fn missing_documents_are_found() {
        for (path, text) in [
            ("src/a.rs", "\n// As GONE.md says."),
            ("src/a.rs", "\nconst HELP: &str = \"see GONE.md.\";"),
            ("tests/a.rs", "\n// (GONE.md 3)"),
            ("docs/a.md", "\n[moved](docs/page.md)"),
            ("docs/a.md", "\n[outside](../../README.md)"),
            ("clippy.toml", "\n# GONE.md: section 1"),
        ] {
            assert_eq!(lines(path, text), [2], "{text}");
        }
    }

    #[test]
    fn tests_may_make_up_names() {
        let code = "fn a() { open(\"made-up.md\") }\n";
        assert_eq!(lines("tests/a.rs", code), [0_usize; 0]);
        let inline = format!("#[cfg(test)]\nmod tests {{\n{code}}}\n");
        assert_eq!(lines("src/a.rs", &inline), [0_usize; 0]);
    }

    #[test]
    fn only_the_ci_script_names_the_outside_directory() {
        let text = format!("open(\"../{OUTSIDE_DIRECTORY}/samples\")");
        assert_eq!(lines("tests/a.rs", &text), [1]);
        assert_eq!(lines("docs/a.md", OUTSIDE_DIRECTORY), [1]);
        assert_eq!(lines(CI_SCRIPT, &text), [0_usize; 0]);
        assert_eq!(
            lines("a.rs", &format!("{OUTSIDE_DIRECTORY}_state.rs")),
            [0_usize; 0]
        );
    }

    #[test]
    fn python_and_javascript_are_exempt() {
        let text = format!("GONE.md {OUTSIDE_DIRECTORY}");
        assert_eq!(lines("tests/a.py", &text), [0_usize; 0]);
        assert_eq!(lines("tests/a.js", &text), [0_usize; 0]);
    }
}
