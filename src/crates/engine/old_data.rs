//! Where the effects that earlier releases logged replay differently from today's.
//!
//! Replay runs today's handlers at the level that the log had, and must give the old results, digests
//! included. Commands execute only from [`FormatLevel::OLDEST_WRITTEN`] on, so nothing here decides
//! what is written. No other module knows what a lower level means.

use std::ops::RangeInclusive;

use crate::comparison::{ComparisonError, is_small};
use crate::digest::{self, Digest};
use crate::keyspace::{DatabaseIndex, Keyspace, Mode, SLOTS};
use crate::level::FormatLevel;

const STREAM_STATE_SINCE: FormatLevel = FormatLevel(3);
const SCRIPT_FLUSH_COUNT_SINCE: FormatLevel = FormatLevel(5);
const SAVED_DISTANCES_SINCE: FormatLevel = FormatLevel(6);

/// The type code of a stream with producers. Earlier releases logged it and dropped the producers, so
/// replay still drops them, and RESTORE logs the next type code instead.
pub(crate) const STREAM_OF_8_6: u8 = 26;

/// Whether consumers have an active time, and streams have producers and released entries.
pub(crate) fn has_stream_state(keyspace: &Keyspace) -> bool {
    keyspace.format_level() >= STREAM_STATE_SINCE
}

/// Whether RESTORE keeps that state of a payload.
pub(crate) fn restores_stream_state(keyspace: &Keyspace, payload: &[u8]) -> bool {
    let was_dropped = keyspace.mode() == Mode::Replay && payload.first() == Some(&STREAM_OF_8_6);
    has_stream_state(keyspace) && !was_dropped
}

/// Whether SCRIPT FLUSH adds to the replicated count of flushes.
pub(crate) fn counts_script_flushes(keyspace: &Keyspace) -> bool {
    keyspace.format_level() >= SCRIPT_FLUSH_COUNT_SINCE
}

/// Whether the nodes of a log at this level have saved their clocks' distances from the log's time.
#[must_use]
pub fn has_saved_distances(level: FormatLevel) -> bool {
    level >= SAVED_DISTANCES_SINCE
}

/// The consistency check below level 5: the digest of the small values in a range of whole slots. The
/// range may be empty.
pub(crate) fn check_slot_digest(
    keyspace: &Keyspace,
    database: DatabaseIndex,
    [first, last, expected]: [&[u8]; 3],
) -> Result<(), ComparisonError> {
    let slots = parse_slot(first)?..=parse_slot(last)?;
    let found = slot_digest(keyspace, database, slots.clone()).to_string();
    if found.as_bytes() == expected {
        return Ok(());
    }
    Err(ComparisonError::Differs {
        database: database.0,
        slots,
        expected: String::from_utf8_lossy(expected).into_owned(),
        found,
    })
}

fn parse_slot(word: &[u8]) -> Result<u16, ComparisonError> {
    let slot = std::str::from_utf8(word)
        .ok()
        .and_then(|it| it.parse().ok());
    slot.filter(|slot| usize::from(*slot) < SLOTS)
        .ok_or(ComparisonError::Malformed)
}

fn slot_digest(keyspace: &Keyspace, database: DatabaseIndex, slots: RangeInclusive<u16>) -> Digest {
    slots
        .flat_map(|slot| keyspace.iter_slot(database, slot))
        .filter(|entry| is_small(entry))
        .map(|entry| digest::of_entry(database, entry))
        .fold(Digest::default(), Digest::plus)
}

#[cfg(test)]
mod tests;
