//! Reads entries from the in-memory tail or, on the caller's thread, from the segment files.
//!
//! Invariant: every entry read from disk was verified by its checksums and has the requested index.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use crate::disk_log::ReadSpan;
use crate::frame::Fault;
use crate::group_log::Lookup;
use crate::record::Record;
use crate::segments::{Frame, Segments, corrupt};
use crate::state::Shared;
use crate::{Entry, GroupId, WalError};

/// How often a read is attempted. It fails if its segment is recycled meanwhile.
const ATTEMPTS_MAX: usize = 8;

/// Reads a contiguous prefix of `range`, from disk and then from memory.
pub(crate) fn read(
    shared: &Shared,
    log_id: &[u8; 16],
    group: GroupId,
    range: Range<u64>,
    max_bytes: usize,
) -> Result<Vec<Entry>, WalError> {
    let mut entries: Vec<Entry> = Vec::new();
    let mut budget = max_bytes;
    loop {
        let next = entries.last().map_or(range.start, |entry| entry.index + 1);
        let part = match read_part(shared, log_id, group, next..range.end, budget) {
            // A purge overtook this read. The entries so far are still a valid prefix.
            Err(WalError::Purged { .. }) if !entries.is_empty() => return Ok(entries),
            part => part?,
        };
        let (part, is_from_disk) = part;
        let bytes: usize = part.iter().map(|entry| entry.payload.len()).sum();
        let fits = entries.is_empty() || bytes <= budget;
        if part.is_empty() || !fits {
            return Ok(entries);
        }
        entries.extend(part);
        budget = budget.saturating_sub(bytes);
        if !is_from_disk || budget == 0 {
            return Ok(entries);
        }
    }
}

/// Reads up to the next index point or the start of the in-memory tail. Also returns whether it read from disk.
fn read_part(
    shared: &Shared,
    log_id: &[u8; 16],
    group: GroupId,
    range: Range<u64>,
    max_bytes: usize,
) -> Result<(Vec<Entry>, bool), WalError> {
    let mut result = Ok((Vec::new(), true));
    for _ in 0..ATTEMPTS_MAX {
        let state = shared.lock();
        let Some(found) = state.groups.get(&group) else {
            return Ok((Vec::new(), false));
        };
        let until = match found.log.look_up(group, range.clone(), max_bytes)? {
            Lookup::Memory(entries) => return Ok((entries, false)),
            Lookup::Disk { until } => until,
        };
        let place = found.disk.place_of(range.start);
        let segments = Arc::clone(&state.segments);
        drop(state);
        let Some(place) = place else {
            let error = Fault::broken(
                "index point of an entry",
                range.start.to_string(),
                "none".into(),
            );
            return Err(corrupt(group.to_string(), 0, error));
        };
        let wanted = Wanted {
            group,
            range: range.start..until.min(place.until),
            max_bytes,
        };
        // A recycled segment looks like a damaged one. The next attempt tells them apart, because it sees the purge.
        result = read_frames(&segments, log_id, place, &wanted).map(|entries| (entries, true));
        if result.is_ok() {
            break;
        }
    }
    result
}

struct Wanted {
    group: GroupId,
    range: Range<u64>,
    max_bytes: usize,
}

fn read_frames(
    segments: &Segments,
    log_id: &[u8; 16],
    place: ReadSpan,
    wanted: &Wanted,
) -> Result<Vec<Entry>, WalError> {
    let mut lsn = place.frame;
    let mut entries = Vec::new();
    let mut budget = wanted.max_bytes;
    loop {
        let read = segments.read_frame(log_id, lsn, |header, nonce| {
            if header.lsn == lsn && header.nonce == nonce {
                Ok(())
            } else {
                Err(Fault::Stale)
            }
        })?;
        let frame = read.map_err(|fault| segments.damage(lsn, fault))?;
        if take_entries(&frame, wanted, &mut entries, &mut budget)? {
            return Ok(entries);
        }
        lsn = frame.end();
    }
}

/// Collects the wanted entries of a frame. Returns true when the read is complete.
///
/// One frame can hold an entry, a truncation that drops it, and its replacement, so the whole frame is processed.
/// Truncations in later frames do not matter, because the entries after them have their own index point.
fn take_entries(
    frame: &Frame,
    wanted: &Wanted,
    entries: &mut Vec<Entry>,
    budget: &mut usize,
) -> Result<bool, WalError> {
    let mut is_full = false;
    for raw in frame
        .raw_records()
        .iter()
        .filter(|raw| raw.group == wanted.group)
    {
        if let Some(keep_to) = raw.truncation() {
            while entries
                .pop_if(|entry| Some(entry.index) > keep_to)
                .is_some()
            {
                is_full = false;
            }
        }
        let next = entries
            .last()
            .map_or(wanted.range.start, |entry: &Entry| entry.index + 1);
        if next >= wanted.range.end || is_full || raw.entry_index() != Some(next) {
            continue;
        }
        let Record::Entry(entry) = frame.decode(raw)? else {
            continue;
        };
        // The budget is not refunded after a truncation. It only bounds memory and need not be exact.
        if !entries.is_empty() && entry.payload.len() > *budget {
            is_full = true;
            continue;
        }
        *budget = budget.saturating_sub(entry.payload.len());
        // A slice would keep the whole frame in memory, once for each read that takes an entry from it.
        let payload = Bytes::copy_from_slice(&entry.payload);
        entries.push(Entry { payload, ..entry });
    }
    let next = entries
        .last()
        .map_or(wanted.range.start, |entry: &Entry| entry.index + 1);
    Ok(next >= wanted.range.end || is_full || (!entries.is_empty() && *budget == 0))
}
