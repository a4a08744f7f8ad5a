//! Extracts the paths that a Rust file names within its own crate, for the layer check.
//!
//! Works on tokens, so it sees `use` trees, paths in expressions and paths in macro bodies alike.
//! Comments, doc links and string literals are ignored.

use crate::source::scan;

/// One path. A grouped import gives one for each leaf.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Path {
    /// One-based.
    pub(crate) line: usize,
    /// Starts at the crate root, with `crate`, `super` and `self` resolved. A glob ends in `*`.
    pub(crate) segments: Vec<String>,
    /// The name after `as`.
    pub(crate) alias: Option<String>,
}

impl Path {
    /// The name that importing this path binds.
    pub(crate) fn bound_name(&self) -> Option<&str> {
        self.alias
            .as_ref()
            .or(self.segments.last())
            .map(String::as_str)
    }
}

/// The paths that start with `crate` or `super` in the source of `module`.
pub(crate) fn crate_paths(text: &str, module: &[&str]) -> Vec<Path> {
    let mut tokens = Tokens::of(text);
    let mut module: Vec<String> = module.iter().map(|&name| name.to_owned()).collect();
    // For each open brace, whether it opens an inline module, which changes what `super` means.
    let mut braces = Vec::new();
    let mut paths = Vec::new();
    while !tokens.is_done() {
        match [tokens.peek(0), tokens.peek(1), tokens.peek(2)] {
            // A visibility is not a dependency.
            ["pub", "(", "crate" | "super" | "in"] => tokens.skip_past(")"),
            ["extern", "crate", _] => tokens.skip_past(";"),
            ["crate" | "super", ..] => tokens.read_tree(module.clone(), &mut paths),
            ["mod", name, "{"] => {
                module.push(name.to_owned());
                braces.push(true);
                tokens.skip_past("{");
            }
            [token, ..] => {
                if token == "{" {
                    braces.push(false);
                } else if token == "}" && braces.pop() == Some(true) {
                    module.pop();
                }
                tokens.next += 1;
            }
        }
    }
    paths
}

/// Like [`crate_paths`], and also the paths that continue an import, as `a::b` does after `use crate::a`.
pub(crate) fn continued_paths(text: &str, module: &[&str]) -> Vec<Path> {
    let mut paths = crate_paths(text, module);
    let imports_count = paths.len();
    let mut tokens = Tokens::of(text);
    while !tokens.is_done() {
        let is_start = tokens.peek(0) != "::" && tokens.peek(2) == "::";
        tokens.next += 1;
        let mut imports = paths[..imports_count].iter();
        if is_start && let Some(import) = imports.find(|it| it.bound_name() == Some(tokens.peek(0)))
        {
            let (segments, start) = (import.segments.clone(), tokens.next);
            tokens.next += 2;
            tokens.read_tree(segments, &mut paths);
            tokens.next = start;
        }
    }
    paths
}

/// The line and `field` of each `parent.field` in the source.
pub(crate) fn field_uses(text: &str, parent: &str) -> Vec<(usize, String)> {
    let tokens = Tokens::of(text).tokens;
    let uses = tokens
        .windows(3)
        .filter(|it| it[0].1 == parent && it[1].1 == ".");
    uses.map(|it| (it[0].0, it[2].1.clone())).collect()
}

/// The top-level `mod` and `use` items of a crate root.
#[derive(Debug, Default)]
pub(crate) struct Root {
    pub(crate) modules: Vec<String>,
    pub(crate) imports: Vec<Path>,
}

impl Root {
    pub(crate) fn parse(text: &str) -> Self {
        let mut tokens = Tokens::of(text);
        let mut root = Self::default();
        let mut depth = 0_usize;
        while !tokens.is_done() {
            let token = tokens.peek(0).to_owned();
            tokens.next += 1;
            match token.as_str() {
                "{" => depth += 1,
                "}" => depth = depth.saturating_sub(1),
                "mod" if depth == 0 => root.modules.push(tokens.peek(0).to_owned()),
                "use" if depth == 0 => tokens.read_tree(Vec::new(), &mut root.imports),
                _ => {}
            }
        }
        root
    }
}

/// Words, `::` and single punctuation characters, each with its line.
struct Tokens {
    tokens: Vec<(usize, String)>,
    next: usize,
}

impl Tokens {
    fn of(text: &str) -> Self {
        let mut tokens = Vec::new();
        for (index, line) in scan(text).iter().enumerate() {
            let mut rest = line.code.trim_start();
            while let Some(first) = rest.chars().next() {
                let length = if is_word_character(first) {
                    rest.find(|next| !is_word_character(next))
                        .unwrap_or(rest.len())
                } else if rest.starts_with("::") {
                    2
                } else {
                    first.len_utf8()
                };
                tokens.push((index + 1, rest[..length].to_owned()));
                rest = rest[length..].trim_start();
            }
        }
        Self { tokens, next: 0 }
    }

    fn is_done(&self) -> bool {
        self.next >= self.tokens.len()
    }

    /// Empty past the end.
    fn peek(&self, ahead: usize) -> &str {
        let token = self.tokens.get(self.next + ahead);
        token.map_or("", |(_, text)| text)
    }

    fn take(&mut self, token: &str) -> bool {
        let found = self.peek(0) == token;
        self.next += usize::from(found);
        found
    }

    fn skip_past(&mut self, token: &str) {
        while !self.is_done() && !self.take(token) {
            self.next += 1;
        }
    }

    /// Reads a path or a `use` tree that is relative to `segments`.
    fn read_tree(&mut self, mut segments: Vec<String>, paths: &mut Vec<Path>) {
        let line = self.tokens.get(self.next).map_or(0, |(line, _)| *line);
        self.take("::");
        loop {
            match self.peek(0) {
                "{" => return self.read_group(&segments, paths),
                "crate" => segments.clear(),
                "super" => drop(segments.pop()),
                "self" => {}
                name if name == "*" || name.starts_with(is_word_character) => {
                    segments.push(name.to_owned());
                }
                // Generic arguments, or a macro variable.
                _ => break,
            }
            self.next += 1;
            if !self.take("::") {
                break;
            }
        }
        let alias = self.take("as").then(|| self.peek(0).to_owned());
        self.next += usize::from(alias.is_some());
        paths.push(Path {
            line,
            segments,
            alias,
        });
    }

    fn read_group(&mut self, prefix: &[String], paths: &mut Vec<Path>) {
        self.take("{");
        while self.peek(0) != "}" {
            self.read_tree(prefix.to_vec(), paths);
            if !self.take(",") {
                break;
            }
        }
        self.skip_past("}");
    }
}

fn is_word_character(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

#[cfg(test)]
mod tests {
    use super::*;

    fn paths(text: &str) -> Vec<String> {
        let show = |path: &Path| format!("{}:{}", path.line, path.segments.join("::"));
        crate_paths(text, &["a", "b"]).iter().map(show).collect()
    }

    #[test]
    fn paths_are_resolved_from_the_crate_root() {
        for (text, want) in [
            ("use crate::x::Y;", &["1:x::Y"][..]),
            (
                "let v = crate::x::f::<u8>(super::g());",
                &["1:x::f", "1:a::g"],
            ),
            ("use super::super::x::*;", &["1:x::*"]),
            ("use self::super::{super::x, y};", &["1:x", "1:a::y"]),
            ("$crate::x::m!()", &["1:x::m"]),
            (
                "use crate::{\n x::{self, Y as Z},\n w,\n};",
                &["2:x", "2:x::Y", "3:w"],
            ),
        ] {
            assert_eq!(paths(text), want, "{text}");
        }
    }

    #[test]
    fn inline_modules_change_the_meaning_of_super() {
        let text = "mod t {\n fn f() { '}'; }\n use super::x;\n}\nuse super::y;";
        assert_eq!(paths(text), ["3:a::b::x", "5:a::y"]);
    }

    #[test]
    fn comments_strings_and_visibilities_are_not_paths() {
        let text = "/// [`crate::x`]\npub(crate) struct A(pub(super) u8, pub(in crate::a) u8);\n\
                    extern crate y;\nconst B: &str = \"crate::x\"; // super::x";
        assert_eq!(paths(text), [""; 0]);
    }

    #[test]
    fn only_top_level_items_belong_to_the_root() {
        let root = Root::parse("mod a;\npub mod b { pub use c::D; }\npub use a::{E, F as G};");
        assert_eq!(root.modules, ["a", "b"]);
        let names: Vec<_> = root.imports.iter().map(Path::bound_name).collect();
        assert_eq!(names, [Some("E"), Some("G")]);
    }
}
