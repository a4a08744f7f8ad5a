//! Generates command lines from a command's documented arguments, and then distorts some of them.

use crate::command::{Argument, ArgumentKind, Spec};
use crate::commands::random_tests::Random;

type Words = Vec<Vec<u8>>;

/// Generates lines of one command.
pub(super) struct Generator {
    name: Words,
    arguments: &'static [Argument],
    /// The command's own keywords. They also serve as keys and as values.
    keywords: Vec<&'static str>,
    /// A valid payload for RESTORE.
    payload: Vec<u8>,
}

impl Generator {
    pub(super) fn new(name: &str, spec: &Spec, payload: Vec<u8>) -> Self {
        let mut keywords = vec!["STORE"];
        collect_keywords(spec.docs.arguments, &mut keywords);
        Self {
            name: name.split(' ').map(Vec::from).collect(),
            arguments: spec.docs.arguments,
            keywords,
            payload,
        }
    }

    /// Names for the stored keys. Some look like a keyword or a key count.
    pub(super) fn key_names(&self, random: &mut Random) -> Vec<&'static str> {
        vec!["a", "b", "c", "1", pick(&self.keywords, random)]
    }

    pub(super) fn line(&self, keys: &[&str], random: &mut Random) -> Words {
        let expand = |argument: &Argument, random: &mut Random| {
            let mut words = Vec::new();
            self.expand(argument, keys, random, &mut words);
            words
        };
        let arguments = self.arguments.iter();
        let mut parts: Vec<Words> = arguments.map(|it| expand(it, random)).collect();
        // Repeats an option, or moves it before another.
        while !parts.is_empty() && random.below(3) == 0 {
            let at = random.index(parts.len() + 1);
            let part = if random.below(2) == 0 {
                expand(&self.arguments[random.index(self.arguments.len())], random)
            } else {
                let from = random.index(parts.len());
                std::mem::take(&mut parts[from])
            };
            parts.insert(at, part);
        }
        let mut words = parts.concat();
        while !words.is_empty() && random.below(5) == 0 {
            let at = random.index(words.len());
            let keyword = pick(&self.keywords, random);
            match random.below(4) {
                0 => words[at] = keyword.to_ascii_lowercase().into(),
                1 => words.insert(at, keyword.into()),
                2 => words.truncate(at),
                _ => drop(words.remove(at)),
            }
        }
        [self.name.clone(), words].concat()
    }

    fn expand(&self, argument: &Argument, keys: &[&str], random: &mut Random, words: &mut Words) {
        if argument.optional && random.below(2) == 0 {
            return;
        }
        let count = if argument.multiple {
            1 + random.below(3)
        } else {
            1
        };
        for number in 0..count {
            if number == 0 || argument.multiple_token {
                words.extend(argument.token.map(Vec::from));
            }
            match argument.kind {
                ArgumentKind::Token => {}
                ArgumentKind::OneOf(choices) => {
                    self.expand(&choices[random.index(choices.len())], keys, random, words);
                }
                ArgumentKind::Block(parts) => {
                    for part in parts {
                        self.expand(part, keys, random, words);
                    }
                }
                _ if argument.name == "serialized-value" => words.push(self.payload.clone()),
                _ => words.push(self.value(argument, keys, random).into()),
            }
        }
    }

    fn value<'k>(&self, argument: &Argument, keys: &[&'k str], random: &mut Random) -> &'k str {
        let choices: &[&str] = match (argument.kind, argument.name) {
            (ArgumentKind::Integer | ArgumentKind::UnixTime, _) => &["0", "1", "1", "2", "3", "-1"],
            (ArgumentKind::Double, _) => &["1", "1", "0.5"],
            _ if random.below(5) == 0 => &self.keywords,
            (ArgumentKind::Key(_), _) if random.below(5) == 0 => &["missing"],
            (ArgumentKind::Key(_), _) => keys,
            (ArgumentKind::Pattern | ArgumentKind::KeyPattern(_), _) => &["*", "#", "*->m", "m"],
            (_, "aggregator" | "reducer") => &["max"],
            (_, "encoding") => &["u8"],
            (_, "filterExpr") => &["m=1"],
            (_, "id" | "last-id" | "stream-id") => &["0", "1", "5", ">"],
            (_, "json" | "json-string") => &["1", "\"m\""],
            (_, "path") => &["$", "$.*", ".a"],
            (_, "subcommand") => &["GETREG", "TODENSE"],
            (_, "yyyy-mm-dd") => &["1969-12-31"],
            (_, "start" | "min" | "fromTimestamp" | "bt") => &["-", "0"],
            (_, "end" | "stop" | "max" | "toTimestamp") => &["+", "2"],
            _ => &["m", "m", "1", "3"],
        };
        pick(choices, random)
    }
}

fn collect_keywords(arguments: &[Argument], keywords: &mut Vec<&'static str>) {
    for argument in arguments {
        keywords.extend(argument.token);
        if let ArgumentKind::OneOf(parts) | ArgumentKind::Block(parts) = argument.kind {
            collect_keywords(parts, keywords);
        }
    }
}

pub(super) fn pick<T: Copy>(choices: &[T], random: &mut Random) -> T {
    choices[random.index(choices.len())]
}
