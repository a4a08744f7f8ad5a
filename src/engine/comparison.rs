//! The consistency check between nodes. The leader periodically logs the digest of a
//! range of hash slots. Each node that replays this effect computes its own digest at the same log
//! position. A node whose digest differs has diverged.
//!
//! Each step covers few keys. All nodes skip large values by the same rule.

use std::ops::RangeInclusive;

use crate::digest::{self, Digest};
use crate::effects::Effects;
use crate::keyspace::{DatabaseIndex, Entry, Keyspace, SLOTS};
use crate::value::ValueRef;
use crate::values::stream::Idempotence;

/// The name of the effect. Its arguments are the first slot, the last slot and their digest.
pub const EFFECT: &[u8] = b"HOLDFAST.DIGEST";

/// A step ends after the slot in which it reaches this many keys.
const STEP_KEYS: usize = 2_000;
/// The maximum number of slots in a step. It bounds the work on a sparse keyspace.
const STEP_SLOTS: usize = 1_024;
/// Larger collections and strings are skipped.
const ELEMENTS_MAX: usize = 1_024;
const STRING_BYTES_MAX: usize = 64 << 10;

/// Where the next step begins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cursor {
    database: u32,
    slot: usize,
}

/// Why a consistency check failed.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum ComparisonError {
    /// The effect is malformed.
    #[error("a malformed digest of slots")]
    Malformed,
    /// This node's data differs from the leader's.
    #[error(
        "slots {slots:?} of database {database} have the digest {found}, the leader's had {expected}"
    )]
    Differs {
        /// The database.
        database: u32,
        /// The slots.
        slots: RangeInclusive<u16>,
        /// What the leader logged.
        expected: String,
        /// What this node computed.
        found: String,
    },
}

/// Logs the digest of the next slots and advances the cursor.
pub fn log_step(keyspace: &Keyspace, cursor: &mut Cursor, effects: &mut Effects) {
    let database = DatabaseIndex(cursor.database);
    let first = cursor.slot;
    let (mut keys_count, mut end) = (0, first);
    while end < SLOTS && end - first < STEP_SLOTS && keys_count < STEP_KEYS {
        keys_count += keyspace.iter_slot(database, slot_number(end)).count();
        end += 1;
    }
    let slots = slot_number(first)..=slot_number(end.saturating_sub(1).max(first));
    let digest = digest_of(keyspace, database, slots.clone()).to_string();
    let (from, to) = (slots.start().to_string(), slots.end().to_string());
    effects.push(
        database,
        &[EFFECT, from.as_bytes(), to.as_bytes(), digest.as_bytes()],
    );
    *cursor = if end < SLOTS {
        Cursor {
            slot: end,
            ..*cursor
        }
    } else {
        Cursor {
            database: (cursor.database + 1) % keyspace.databases_count(),
            slot: 0,
        }
    };
}

/// Compares this node with what the leader logged.
///
/// # Errors
/// The nodes differ, or the effect is malformed.
pub fn check(
    keyspace: &Keyspace,
    database: DatabaseIndex,
    words: &[&[u8]],
) -> Result<(), ComparisonError> {
    let [_, first, last, expected] = words else {
        return Err(ComparisonError::Malformed);
    };
    let slot = |word: &[u8]| {
        let number: usize = std::str::from_utf8(word).ok()?.parse().ok()?;
        (number < SLOTS).then(|| slot_number(number))
    };
    let (Some(first), Some(last)) = (slot(first), slot(last)) else {
        return Err(ComparisonError::Malformed);
    };
    let found = digest_of(keyspace, database, first..=last).to_string();
    if found.as_bytes() == *expected {
        return Ok(());
    }
    Err(ComparisonError::Differs {
        database: database.0,
        slots: first..=last,
        expected: String::from_utf8_lossy(expected).into_owned(),
        found,
    })
}

fn slot_number(slot: usize) -> u16 {
    u16::try_from(slot).expect("there are fewer hash slots")
}

fn digest_of(keyspace: &Keyspace, database: DatabaseIndex, slots: RangeInclusive<u16>) -> Digest {
    slots
        .flat_map(|slot| keyspace.iter_slot(database, slot))
        .filter(|entry| is_small(entry))
        .map(|entry| digest::of_entry(database, entry))
        .fold(Digest::default(), Digest::plus)
}

/// Whether the digest of a key is cheap.
pub(crate) fn is_small(entry: &Entry) -> bool {
    match entry.value() {
        ValueRef::String(string) => string.len() <= STRING_BYTES_MAX,
        ValueRef::List(list) => list.len() <= ELEMENTS_MAX,
        ValueRef::Set(set) => set.len() <= ELEMENTS_MAX,
        ValueRef::Hash(hash) => hash.len() <= ELEMENTS_MAX,
        ValueRef::SortedSet(set) => set.len() <= ELEMENTS_MAX,
        ValueRef::Stream(stream) => {
            let ids_count = stream.idempotence().map_or(0, Idempotence::ids_count);
            stream.len() <= ELEMENTS_MAX as u64 && ids_count <= ELEMENTS_MAX
        }
        ValueRef::Json(document) => document.tree_bytes() <= STRING_BYTES_MAX,
        // Bloom filters and time series can be of any size.
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::CommandTable;
    use crate::context::Caller;
    use crate::execute::Engine;
    use crate::replay::{ReplayError, replay};
    use crate::values::encodings::Encodings;
    use holdfast_resp::{Protocol, Reply};

    fn keyspace(seed: u64) -> Keyspace {
        let encodings = Encodings {
            seed: crate::hashing::HashSeed(seed),
            ..Encodings::default()
        };
        Keyspace::new(2, encodings, seed)
    }

    fn run(table: &CommandTable, keyspace: &mut Keyspace, effects: &mut Effects, line: &str) {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let (handler, skip) = table.find(&words).expect("a command");
        let mut engine = Engine { keyspace, effects };
        let mut reply = Reply::new(Protocol::Resp2);
        let caller = Caller::default();
        engine.execute(handler, &words, skip, DatabaseIndex(0), caller, &mut reply);
    }

    #[test]
    fn the_check_passes_on_equal_nodes_and_detects_divergence() {
        let (mut leader, mut effects, mut cursor) =
            (keyspace(1), Effects::default(), Cursor::default());
        let table = CommandTable::default();
        for number in 0..3_000 {
            run(
                &table,
                &mut leader,
                &mut effects,
                &format!("SET key:{number} value"),
            );
            run(
                &table,
                &mut leader,
                &mut effects,
                &format!("SADD set:{} {number}", number % 50),
            );
        }
        let data = effects.take();
        let mut steps = Vec::new();
        loop {
            log_step(&leader, &mut cursor, &mut effects);
            steps.push(effects.take());
            if cursor == Cursor::default() {
                break;
            }
        }
        assert!(steps.len() > 20, "{} steps over two databases", steps.len());
        let mut follower = keyspace(2);
        replay(&mut follower, &table, &data, 1).expect("the data");
        for step in &steps {
            replay(&mut follower, &table, step, 1).expect("an equal node");
        }
        run(
            &table,
            &mut follower,
            &mut Effects::default(),
            "APPEND key:77 x",
        );
        let findings = steps
            .iter()
            .filter_map(|step| replay(&mut follower, &table, step, 1).err());
        let findings: Vec<ReplayError> = findings.collect();
        assert!(
            matches!(findings.as_slice(), [ReplayError::Differs(_)]),
            "{findings:?}"
        );
    }

    #[test]
    fn malformed_effects_are_refused() {
        let keyspace = keyspace(1);
        for words in [
            &["x", "0"][..],
            &["x", "0", "16384", "d"],
            &["x", "a", "1", "d"],
        ] {
            let words: Vec<&[u8]> = words.iter().map(|word| word.as_bytes()).collect();
            assert_eq!(
                check(&keyspace, DatabaseIndex(0), &words),
                Err(ComparisonError::Malformed)
            );
        }
    }
}
