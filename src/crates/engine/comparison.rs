//! The consistency check between nodes. The leader periodically logs the digest of a
//! range of hash slots. Each node that replays this effect computes its own digest at the same log
//! position. A node whose digest differs has diverged.
//!
//! This file has the form below format level 5, which covers only whole slots. All nodes skip large
//! values by the same rule, and the leader skips large slots. [`ranges`] covers everything.

pub mod ranges;

use std::ops::RangeInclusive;

use crate::digest::{self, Digest};
use crate::effects::Effects;
use crate::keyspace::{DatabaseIndex, Entry, Keyspace, SLOTS};
use crate::value::ValueRef;
use crate::values::stream::Idempotence;

/// The name of the effect. Its arguments are the first slot, the last slot and their digest. The
/// form of [`ranges`] has more than three.
pub const EFFECT: &[u8] = b"HOLDFAST.DIGEST";

/// A step ends after the slot in which it reaches this many keys.
const STEP_KEYS: usize = 2_000;
/// The maximum number of slots in a step. It bounds the work on a sparse keyspace.
const STEP_SLOTS: usize = 1_024;
/// The most work in a step, in bytes, and what each key adds to its size.
const STEP_BYTES_MAX: usize = 2 << 20;
const KEY_BYTES: usize = 256;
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
    let (mut keys_count, mut bytes_left, mut end) = (0, STEP_BYTES_MAX, first);
    while end < SLOTS
        && end - first < STEP_SLOTS
        && keys_count < STEP_KEYS
        && let Some(left) = left_after(keyspace, database, slot_number(end), bytes_left)
    {
        keys_count += keyspace.slot_len(database, slot_number(end));
        (bytes_left, end) = (left, end + 1);
    }
    // A slot that exceeds a whole step yields an empty range, because callers rely on an effect.
    let (from, to) = if end > first {
        (first, end - 1)
    } else {
        (1, 0)
    };
    let (slots, end) = (slot_number(from)..=slot_number(to), end.max(first + 1));
    let digest = digest_of(keyspace, database, slots).to_string();
    let (from, to) = (from.to_string(), to.to_string());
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
            database: next_database(keyspace, database).0,
            slot: 0,
        }
    };
}

/// The next database with keys, or else the first. Other nodes may lack an unused one.
fn next_database(keyspace: &Keyspace, after: DatabaseIndex) -> DatabaseIndex {
    let mut later = (after.0 + 1..keyspace.databases_count()).map(DatabaseIndex);
    later.find(|&it| keyspace.len(it) > 0).unwrap_or_default()
}

/// What hashing a slot leaves of `bytes`. `None` if they are not enough.
fn left_after(
    keyspace: &Keyspace,
    database: DatabaseIndex,
    slot: u16,
    bytes: usize,
) -> Option<usize> {
    keyspace
        .iter_slot(database, slot)
        .try_fold(bytes, |left, entry| {
            let hashed = if is_small(entry) {
                entry.allocated_bytes()
            } else {
                0
            };
            left.checked_sub(KEY_BYTES + hashed)
        })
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
        let arguments = words.get(1..).unwrap_or_default();
        return ranges::Logged::parse(arguments)?.check(keyspace, database);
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
        assert_eq!(
            steps.len(),
            SLOTS / STEP_SLOTS,
            "only one database has keys"
        );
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
    fn a_slot_with_too_many_keys_or_bytes_is_skipped() {
        let table = CommandTable::default();
        for (count, value) in [(10_000, "v".to_owned()), (40, "v".repeat(60_000))] {
            let (mut leader, mut cursor) = (keyspace(1), Cursor::default());
            for number in 0..count {
                let line = format!("SET {{slot}}{number} {value}");
                run(&table, &mut leader, &mut Effects::default(), &line);
            }
            let mut effects = Effects::default();
            log_step(&leader, &mut cursor, &mut effects);
            while cursor != Cursor::default() {
                log_step(&leader, &mut cursor, &mut effects);
            }
            replay(&mut keyspace(2), &table, &effects.take(), 1).expect("no key was hashed");
        }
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
