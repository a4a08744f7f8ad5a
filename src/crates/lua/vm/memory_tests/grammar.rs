//! Draws Lua code from `grammar.txt`.

use std::collections::HashMap;

use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;

pub(super) const TEXT: &str = include_str!("grammar.txt");
const DEPTH_MAX: usize = 5;

/// The ways to write each kind of code.
pub(super) struct Grammar(HashMap<&'static str, Vec<&'static str>>);

impl Grammar {
    pub(super) fn new() -> Self {
        let sections = TEXT.split("\n\n[").skip(1).map(|section| {
            let (kind, lines) = section.split_once("]\n").unwrap();
            (kind, lines.lines().collect())
        });
        Self(sections.collect())
    }

    pub(super) fn draw(&self, kind: &str, random: &mut StdRng) -> String {
        self.expand(kind, 0, random)
    }

    fn expand(&self, kind: &str, depth: usize, random: &mut StdRng) -> String {
        let is_mistaken = kind.starts_with(char::is_lowercase) && random.random_ratio(1, 15);
        let lines = &self.0[if is_mistaken { "any" } else { kind }];
        let line = loop {
            let line = lines.choose(random).unwrap();
            if depth < DEPTH_MAX || !line.contains('$') {
                break line;
            }
        };
        let mut parts = line.split('$');
        let mut code = parts.next().unwrap().to_owned();
        for part in parts {
            let rest = part.trim_start_matches(char::is_alphabetic);
            match part.strip_suffix(rest).unwrap() {
                "" => code.push('$'),
                kind => code += &self.expand(kind, depth + 1, random),
            }
            code += rest;
        }
        code
    }
}
