//! Replays the effects of random commands on a replica, whose contents must match after each one.
//! The replica has a different hash seed, encoding thresholds, clock and random source. Every write
//! command of the engine must succeed repeatedly. A failure prints its seed.

mod mirror;
mod readers;
mod replies;
mod rollback;
mod search;
mod templates;

use std::collections::{BTreeMap, BTreeSet};

use super::FAMILIES;
use super::testing::Harness;
use crate::command::Flags;
use crate::keyspace::DatabaseIndex;
use crate::ledger::inspect;

const GROUPS: [&[&str]; 7] = [
    templates::VALUES,
    templates::COLLECTIONS,
    templates::STREAMS,
    templates::TIME_SERIES,
    templates::JSON,
    templates::LEDGER,
    templates::GAPS,
];
/// How often each write command must succeed, in the normal run and in the long run.
const SUCCESSES: u32 = 10;
const SUCCESSES_LONG: u32 = 1000;
const TRIES_MAX: u32 = 3_000_000;

pub(crate) struct Random(pub(crate) u64);

impl Random {
    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 >> 11) % bound
    }

    pub(crate) fn index(&mut self, len: usize) -> usize {
        usize::try_from(self.below(len as u64)).expect("it is below a length")
    }

    /// Picks from all templates or from `rare`, those with too few successes. Most flushes are
    /// skipped, so that keys live long enough to interact.
    fn template<'a>(&mut self, templates: &[&'a str], rare: &[&'a str]) -> &'a str {
        let from = if self.below(2) == 0 { templates } else { rare };
        let template = from[self.index(from.len())];
        if template.starts_with("FLUSH") && self.below(4) > 0 {
            return templates[0];
        }
        template
    }

    fn words(&mut self, template: &str, harness: &mut Harness) -> Vec<Vec<u8>> {
        let now_ms = harness.keyspace.now_ms();
        let mut words: Vec<Vec<u8>> = Vec::new();
        for word in template.split(' ') {
            words.push(match word {
                "P" => {
                    let kind = ["l", "S", "z", "H"][self.index(4)];
                    harness.dumped(&format!("{kind}:{}", self.below(3)))
                }
                "V" => volume().1,
                "W" => volume().0.name().to_string().into_bytes(),
                "F" => {
                    let last = inspect(&harness.keyspace, harness.database, &words[1], |it| {
                        Ok(it.last_entry())
                    });
                    last.unwrap_or_default().to_string().into_bytes()
                }
                "E" => self.stream_entry(harness).into_bytes(),
                "=" => {
                    let reply = harness.run_words(&[b"GET", &words[1]]);
                    reply.rsplit('|').next().unwrap_or_default().into()
                }
                word => self.word(word, now_ms).into_bytes(),
            });
        }
        words
    }

    /// The id of an entry of the first key, if that is a stream.
    fn stream_entry(&mut self, harness: &mut Harness) -> String {
        let entries = harness.run("XRANGE key:0 - +");
        let is_id = |word: &&str| word.contains('-') && word.starts_with(char::is_numeric);
        let ids: Vec<&str> = entries.split('|').filter(is_id).chain(["1"]).collect();
        ids[self.index(ids.len())].to_owned()
    }

    fn word(&mut self, word: &str, now_ms: i64) -> String {
        match word {
            "k" => format!("key:{}", self.below(6)),
            "v" => match self.below(4) {
                0 => self.below(100).to_string(),
                1 => format!("{}.5", self.below(10)),
                2 => "word".repeat(usize::try_from(self.below(30)).expect("small")),
                _ => format!("w{}", self.below(10)),
            },
            "i" => (self.below(200).cast_signed() - 100).to_string(),
            "f" => format!("{}.{}", self.below(10), self.below(1000)),
            "t" => (self.below(300) + 1).to_string(),
            "T" => (now_ms + self.below(300).cast_signed() - 50).to_string(),
            "h" => format!("hll:{}", self.below(3)),
            "m" => format!("hash:{}", self.below(3)),
            "q" => format!("f{}", self.below(8)),
            "g" => format!("geo:{}", self.below(3)),
            "L" => format!("l:{}", self.below(3)),
            "S" => format!("S:{}", self.below(3)),
            "Z" => format!("z:{}", self.below(3)),
            "H" => format!("H:{}", self.below(3)),
            "l" => (self.below(360).cast_signed() - 180).to_string(),
            "b" => format!("{}.{}", self.below(160).cast_signed() - 80, self.below(10)),
            "p" => self.below(100).to_string(),
            "d" => self.below(3).to_string(),
            // Stay close to the ids of recent entries, so that some match.
            "x" => match self.below(4) {
                0 => "0".to_owned(),
                1 => format!("{}-{}", self.below(50), self.below(3)),
                _ => (now_ms - self.below(600).cast_signed()).to_string(),
            },
            "s" => format!("series:{}", self.below(6)),
            "z" => (now_ms - self.below(900).cast_signed()).to_string(),
            "a" => {
                let names = ["avg", "sum", "twa", "last", "std.p", "count"];
                let at = usize::try_from(self.below(6)).expect("small");
                names[at].to_owned()
            }
            "J" => format!("json:{}", self.below(3)),
            "jp" => templates::JSON_PATHS[self.index(templates::JSON_PATHS.len())].to_owned(),
            "jv" => templates::JSON_VALUES[self.index(templates::JSON_VALUES.len())].to_owned(),
            "ji" => (self.below(7).cast_signed() - 3).to_string(),
            "G" => format!("group:{}", self.below(2)),
            "c" => format!("consumer:{}", self.below(3)),
            other => other.to_owned(),
        }
    }
}

fn volume() -> (holdfast_ledger::volume::Volume, Vec<u8>) {
    let mut builder = holdfast_ledger::volume::Builder::default();
    builder.push(&holdfast_ledger::journal::Stored::of_words(
        Default::default(),
        &["check", "1"],
    ));
    builder.finish().expect("it has an entry")
}

#[test]
fn effects_alone_give_the_same_contents() {
    run_all(0x5eed_0001, SUCCESSES);
}

/// `cargo test --release -p holdfast-engine effects -- --ignored`
#[test]
#[ignore = "a thousand rounds of each command: docs/internals/testing.md says how to run it"]
fn effects_alone_give_the_same_contents_a_thousand_times() {
    run_all(0x5eed_0002, SUCCESSES_LONG);
}

#[test]
fn every_write_command_is_executed_at_random() {
    let templates = GROUPS.iter().flat_map(|group| group.iter());
    let executed: BTreeSet<String> = templates.map(|it| name_of(it)).collect();
    for name in write_commands() {
        assert!(
            executed.contains(&name),
            "{name} needs a line in templates.rs"
        );
    }
}

fn write_commands() -> BTreeSet<String> {
    commands_with(Flags::WRITE)
}

/// The names of all commands with a flag, subcommands with their container.
fn commands_with(flag: Flags) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for command in FAMILIES.iter().flat_map(|family| family.iter()) {
        if command.spec.flags.has(flag) {
            names.insert(command.spec.name.to_owned());
        }
        let subcommands = command.subcommands.iter();
        let flagged = subcommands.filter(|it| it.spec.flags.has(flag));
        names.extend(flagged.map(|it| format!("{} {}", command.spec.name, it.spec.name)));
    }
    names
}

/// The template's command name, including any subcommand.
fn name_of(template: &str) -> String {
    let words: Vec<&str> = template.split(' ').collect();
    let named = if matches!(words[0], "BLESS" | "XGROUP" | "XINFO") {
        2
    } else {
        1
    };
    words[..named].join(" ").to_ascii_lowercase()
}

fn run_all(seed: u64, successes: u32) {
    for (number, templates) in GROUPS.into_iter().enumerate() {
        run(templates, seed + number as u64, successes);
    }
}

/// Runs random commands until each write command has changed data `successes` times.
fn run(templates: &[&str], seed: u64, successes: u32) {
    let writing = write_commands();
    let mut random = Random(seed);
    let mut harness = Harness::new();
    // Small nodes give approximate trims whole nodes to remove.
    harness.keyspace.encodings.stream_node_max_entries = 3;
    let mut counts: BTreeMap<String, u32> = BTreeMap::new();
    let mut rare: Vec<&str> = templates.to_vec();
    for number in 0..TRIES_MAX {
        if number % 256 == 0 {
            let count = |name: &String| counts.get(name).copied().unwrap_or(0);
            rare.retain(|it| writing.contains(&name_of(it)) && count(&name_of(it)) < successes);
            if rare.is_empty() {
                return;
            }
        }
        let template = random.template(templates, &rare);
        harness.note = format!("seed {seed:#x}, command {number}: {template}");
        let words = random.words(template, &mut harness);
        let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        harness.run_words(&words);
        harness.compare();
        *counts.entry(name_of(template)).or_default() += u32::from(harness.outcome.changed);
        harness.wait_ms(random.below(40).cast_signed());
        if random.below(20) == 0 {
            harness.database = DatabaseIndex(random.below(3).try_into().expect("small"));
        }
    }
    panic!("seed {seed:#x}: these change too seldom: {rare:?}");
}
