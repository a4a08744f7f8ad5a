//! The steps of the consistency check. A step does a fixed amount of work, and may start
//! and end within a slot or a value.

use super::{ComparisonError, EFFECT};
use crate::digest::ranges::{Place, Range, of_range};
use crate::effects::Effects;
use crate::keyspace::{DatabaseIndex, Keyspace, SLOTS};
use crate::table::POSITION_BITS;

/// About 2,000 small keys, or under a millisecond. A restart repeats each step that it replays.
const STEP_WORK: usize = 256 << 10;

/// Where the next step begins.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cursor {
    round: u64,
    database: DatabaseIndex,
    place: Place,
}

/// Logs the digest of the next range and advances the cursor.
pub fn log_step(keyspace: &Keyspace, cursor: &mut Cursor, effects: &mut Effects) {
    let range = Range {
        start: std::mem::take(&mut cursor.place),
        work: STEP_WORK,
        round: cursor.round,
    };
    let (digest, end) = of_range(keyspace, cursor.database, &range);
    let numbers = [
        seed_tag(keyspace),
        range.work as u64,
        range.round,
        range.start.position,
    ];
    let mut texts = vec![digest.to_string()];
    texts.extend(numbers.iter().chain(&range.start.path).map(u64::to_string));
    let mut words = vec![EFFECT];
    words.extend(texts.iter().map(String::as_bytes));
    effects.push(cursor.database, &words);
    if let Some(end) = end {
        cursor.place = end;
    } else {
        cursor.database = next_database(keyspace, cursor.database);
        cursor.round += u64::from(cursor.database.0 == 0);
    }
}

/// The arguments of an effect: the digest, a tag of the hash seed, the work, the round, and the
/// position and path at which the range starts.
#[derive(Debug)]
pub(super) struct Logged<'w> {
    digest: &'w [u8],
    seed_tag: u64,
    range: Range,
}

impl<'w> Logged<'w> {
    pub(super) fn parse(arguments: &[&'w [u8]]) -> Result<Self, ComparisonError> {
        let (digest, numbers) = arguments.split_first().ok_or(ComparisonError::Malformed)?;
        let number = |word: &&[u8]| std::str::from_utf8(word).ok()?.parse().ok();
        let numbers: Option<Vec<u64>> = numbers.iter().map(number).collect();
        let Some(&[seed_tag, work, round, position, ref path @ ..]) = numbers.as_deref() else {
            return Err(ComparisonError::Malformed);
        };
        if position >> POSITION_BITS >= SLOTS as u64 {
            return Err(ComparisonError::Malformed);
        }
        let range = Range {
            start: Place {
                position,
                path: path.into(),
            },
            work: usize::try_from(work).map_err(|_| ComparisonError::Malformed)?,
            round,
        };
        Ok(Self {
            digest,
            seed_tag,
            range,
        })
    }

    /// Compares this node with the leader. All members have the same hash seed. A replay with
    /// another one orders the keys differently, and cannot compare them.
    pub(super) fn check(
        &self,
        keyspace: &Keyspace,
        database: DatabaseIndex,
    ) -> Result<(), ComparisonError> {
        if self.seed_tag != seed_tag(keyspace) {
            return Ok(());
        }
        let (found, end) = of_range(keyspace, database, &self.range);
        let found = found.to_string();
        if found.as_bytes() == self.digest {
            return Ok(());
        }
        let slot_of = |place: &Place| (place.position >> POSITION_BITS) as usize;
        let (first, last) = (
            slot_of(&self.range.start),
            end.as_ref().map_or(SLOTS - 1, slot_of),
        );
        Err(ComparisonError::Differs {
            database: database.0,
            slots: slot_number(first)..=slot_number(last),
            expected: String::from_utf8_lossy(self.digest).into_owned(),
            found,
        })
    }
}

/// Identifies the hash seed without revealing it.
fn seed_tag(keyspace: &Keyspace) -> u64 {
    keyspace.encodings.seed.hash(EFFECT)
}

/// The next database with keys, or else the first. Other nodes may lack an unused one.
fn next_database(keyspace: &Keyspace, after: DatabaseIndex) -> DatabaseIndex {
    let mut later = (after.0 + 1..keyspace.databases_count()).map(DatabaseIndex);
    later.find(|&it| keyspace.len(it) > 0).unwrap_or_default()
}

fn slot_number(slot: usize) -> u16 {
    u16::try_from(slot).expect("there are fewer hash slots")
}

#[cfg(test)]
mod tests;
