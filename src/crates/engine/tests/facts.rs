//! Replays the ledger's facts as a release has logged them, and compares the digest after each
//! call with that of the release. `tests/release/README.md` describes the recording.
//!
//! This knows nothing of how facts are booked. The tests of the type `Fact` check that each of its
//! forms is recorded.

use holdfast_engine::commands::CommandTable;
use holdfast_engine::effects::Effects;
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::replay::{ReplayError, replay};
use holdfast_engine::values::encodings::Encodings;
use holdfast_engine::{Keyspace, digest};

const RELEASE_0_8_0: &str = include_str!("../../../../tests/fixtures/release-0.8.0/facts.txt");
const LEVEL_10: &str = include_str!("../../../../tests/fixtures/facts-level-10.txt");

#[test]
fn each_fact_of_release_0_8_0_leads_to_its_digest() {
    assert_eq!(first_difference(RELEASE_0_8_0), None);
}

#[test]
fn each_fact_of_format_level_10_leads_to_its_digest() {
    assert_eq!(first_difference(LEVEL_10), None);
}

#[test]
fn a_difference_is_reported_with_its_call() {
    let label = "# REVERSE refund-1 sale AMOUNTS 2 4 0\n";
    let (before, rest) = RELEASE_0_8_0.split_once(label).expect("it is recorded");
    let (_fact, after) = rest.split_once('\n').expect("a fact follows");
    let difference = first_difference(&[before, label, after].concat());
    let text = difference.expect("a fact is missing");
    assert!(text.contains(label.trim_end()), "{text}");
}

/// Where the replay of a recording first fails, or leads to another digest.
fn first_difference(recording: &str) -> Option<String> {
    let (mut keyspace, table) = (
        Keyspace::new(16, Encodings::default(), 1),
        CommandTable::default(),
    );
    let mut label = "";
    for (number, line) in (1..).zip(recording.lines()) {
        let problem = if line.starts_with('#') {
            label = line;
            None
        } else if let Some(recorded) = line.strip_prefix("= ") {
            let found = digest::of_keyspace(&keyspace).to_string();
            (found != recorded).then(|| format!("the digest is {found}, and was {recorded}"))
        } else {
            let replayed = replay_line(&mut keyspace, &table, line);
            replayed.err().map(|error| error.to_string())
        };
        if let Some(problem) = problem {
            return Some(format!("line {number}, after `{label}`: {problem}"));
        }
    }
    let last = recording.lines().next_back().expect("it is not empty");
    assert!(last.starts_with("= "), "no digest follows {last}");
    None
}

fn replay_line(
    keyspace: &mut Keyspace,
    table: &CommandTable,
    line: &str,
) -> Result<usize, ReplayError> {
    let fields: Vec<_> = line.split(' ').collect();
    let [time_ms, database, name, arguments @ ..] = &fields[..] else {
        panic!("not an effect: {line}");
    };
    let decode = |word: &&str| hex::decode(word).expect("an argument is in hexadecimal");
    let arguments: Vec<_> = arguments.iter().map(decode).collect();
    let mut words = vec![name.as_bytes()];
    words.extend(arguments.iter().map(Vec::as_slice));
    let mut effects = Effects::default();
    effects.push(DatabaseIndex(database.parse().expect("a number")), &words);
    let time_ms = time_ms.parse().expect("a number");
    replay(keyspace, table, &effects.take(), time_ms)
}
