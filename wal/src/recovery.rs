//! Crash recovery: replays the log, classifies its end, and truncates a torn tail.
//!
//! `decide` holds the decision table.
//!
//! Invariants: data that any header certifies as durable is never truncated. Before the first append, the truncated
//! bytes are unreadable as frames and the remaining bytes are durable.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::fields::{in_memory, on_disk};
use crate::frame::{AlignedBuffer, Chain, Fault};
use crate::mutants::{Mutant, has};
use crate::options::{Create, OnDamage};
use crate::replay::{Groups, Replay};
use crate::scan::{FoundFile, Later, Scan, ScanEnd};
use crate::segment::{BLOCK, HEADER_BYTES, file_name, is_unfinished_name, sequence_of};
use crate::segments::Segments;
use crate::skipped::{Boundary, Covered, Skipped};
use crate::storage::{SegmentFile, Storage};
use crate::{Cut, Lsn, WalError, WalOptions};

/// A segment file that is ready for use.
#[derive(Clone)]
pub(crate) struct Spare {
    pub(crate) sequence: u64,
    pub(crate) size_bytes: u64,
    /// This prefix is known to have been written, if only with zeros. The rest may be allocated but unwritten.
    pub(crate) zeroed_bytes: u64,
    pub(crate) file: Arc<dyn SegmentFile>,
}

/// What recovery hands to the writer.
pub(crate) struct Recovered {
    pub(crate) groups: Groups,
    pub(crate) segments: Segments,
    pub(crate) spares: VecDeque<Spare>,
    pub(crate) chain: Chain,
    pub(crate) frames_count: u64,
    pub(crate) records_count: u64,
    pub(crate) cut: Option<Cut>,
    pub(crate) skipped: Skipped,
}

/// What recovery finds where the next frame should be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Found {
    /// Nothing of this log.
    Nothing,
    /// A torn or corrupt frame.
    Broken,
}

/// What to do about it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The log ends cleanly.
    End,
    /// A torn tail: nothing certifies it as durable. Truncate it.
    Cut,
    /// It was durable. Refuse to start.
    Refuse,
}

/// A bad frame and everything after it is truncated, unless a later header certifies it as durable.
pub(crate) fn decide(found: Found, later: Later) -> Verdict {
    if has(Mutant::BlankFrameEndsLog) && (found, later) == (Found::Nothing, Later::Promised) {
        return Verdict::Cut;
    }
    match (found, later) {
        (Found::Nothing, Later::Nothing) => Verdict::End,
        (Found::Broken, Later::Nothing) => Verdict::Cut,
        (Found::Nothing | Found::Broken, Later::Unpromised) => Verdict::Cut,
        (Found::Nothing | Found::Broken, Later::Promised) => Verdict::Refuse,
    }
}

/// Recovers the log in a locked directory.
pub(crate) fn recover(
    options: &WalOptions,
    storage: &dyn Storage,
    covered: Option<Covered>,
) -> Result<Recovered, WalError> {
    remove_unfinished(storage)?;
    let parted = match options.on_damage {
        OnDamage::Refuse => None,
        OnDamage::Cut => set_aside_behind_gap(storage)?,
    };
    let scan = Scan::open(storage, options.log_id)?;
    if scan.files.is_empty() && options.create == Create::Never {
        return Err(WalError::Missing {
            directory: options.directory.display().to_string(),
        });
    }
    let mut replay = Replay::new(options.tail_bytes_max);
    let boundary = covered.and_then(|covered| Boundary::find(&scan, covered));
    let mut start = scan.start();
    if let Some(boundary) = &boundary {
        replay.skip(boundary.group, boundary.terms.clone());
        start = boundary.chain;
    }
    let mut end = scan.for_each_frame_from(start, |frame| replay.apply(frame))?;
    if options.on_damage == OnDamage::Refuse {
        scan.refuse_missing_end(&end)?;
    }
    let found = match end.fault {
        Fault::Blank | Fault::Stale => Found::Nothing,
        Fault::Broken { .. } => Found::Broken,
    };
    let mut verdict = decide(found, end.later);
    let is_refused = verdict == Verdict::Refuse;
    if is_refused {
        // Never truncate to an empty log.
        if options.on_damage == OnDamage::Refuse || end.frames_count == 0 {
            return Err(scan.damage(&end));
        }
        // Erase to the end of the last file. Any old frame left there could later be read as a successor of new frames.
        end.evidence_end = scan.files.last().map_or(end.evidence_end, file_end);
        verdict = Verdict::Cut;
    }
    if end.frames_count == 0 {
        check_may_be_empty(options, &scan, &end)?;
    }
    let first_file = scan.files.first().map(|file| file_name(file.sequence));
    let mut groups = match replay.finish(&first_file.unwrap_or_default()) {
        // Only a full scan proves that entries are missing.
        Err(_) if boundary.is_some() => return recover(options, storage, None),
        finished => finished?,
    };
    if let Some(boundary) = &boundary
        && !boundary.hide_unknown_terms(&mut groups)
    {
        return recover(options, storage, None);
    }
    let cut = (verdict == Verdict::Cut).then(|| describe_cut(&scan, &end));
    if is_refused {
        copy_aside(storage, &scan, &end)?;
        crate::torn::report_accepted(&end);
    } else if verdict == Verdict::Cut {
        crate::torn::report(storage, &scan, &end);
    }
    make_end_durable(&scan, &end, verdict)?;
    let skipped = boundary.map_or_else(Skipped::default, |it| Skipped::before(it, &scan));
    let (segments, spares) = divide(scan, &end);
    Ok(Recovered {
        groups,
        segments,
        spares,
        chain: end.chain,
        frames_count: end.frames_count,
        records_count: end.records_count,
        cut: cut.or(parted),
        skipped,
    })
}

/// Removes segments that were still being created when the process ended. They hold no data.
fn remove_unfinished(storage: &dyn Storage) -> Result<(), WalError> {
    let names = storage
        .list()
        .map_err(|e| WalError::io("list", "the log's directory", e))?;
    for name in names.iter().filter(|name| is_unfinished_name(name)) {
        storage
            .remove(name)
            .map_err(|e| WalError::io("remove", name.as_str(), e))?;
    }
    Ok(())
}

/// If a segment is missing, renames all later ones to `*.lost`.
fn set_aside_behind_gap(storage: &dyn Storage) -> Result<Option<Cut>, WalError> {
    let names = storage
        .list()
        .map_err(|e| WalError::io("list", "the log's directory", e))?;
    let mut sequences: Vec<u64> = names.iter().filter_map(|name| sequence_of(name)).collect();
    sequences.sort_unstable();
    let follows = |pair: &[u64]| pair.first().map(|one| one + 1) == pair.last().copied();
    let Some(gap) = sequences.windows(2).position(|pair| !follows(pair)) else {
        return Ok(None);
    };
    let behind = sequences.split_off(gap + 1);
    for name in behind.iter().map(|sequence| file_name(*sequence)) {
        storage
            .rename(&name, &format!("{name}.lost"))
            .map_err(|e| WalError::io("put aside", name, e))?;
    }
    storage
        .sync_names()
        .map_err(|e| WalError::io("sync", "the log's directory", e))?;
    Ok(sequences.last().map(|last| Cut {
        file: file_name(last + 1),
        offset: 0,
        reason: format!(
            "the file is missing; {} later segments were renamed to *.lost",
            behind.len()
        ),
    }))
}

/// Copies every file that the truncation may change. That includes spares, which look like segments with damaged
/// headers.
fn copy_aside(storage: &dyn Storage, scan: &Scan, end: &ScanEnd) -> Result<(), WalError> {
    for file in scan
        .files
        .iter()
        .filter(|file| file_end(file) > end.chain.lsn)
    {
        let name = format!("{}.lost", file_name(file.sequence));
        let copied = storage.create(&name).and_then(|copy| {
            let mut piece = vec![0; 256 * BLOCK];
            let mut at = 0;
            while at < file.size_bytes {
                let bytes = in_memory(file.size_bytes - at).min(piece.len());
                let piece = piece.get_mut(..bytes).unwrap_or_default();
                file.file.read_at(piece, at)?;
                copy.write_at(piece, at)?;
                at += on_disk(bytes);
            }
            copy.sync()
        });
        copied.map_err(|e| WalError::io("copy the damaged segment to", name, e))?;
    }
    storage
        .sync_names()
        .map_err(|e| WalError::io("sync", "the log's directory", e))
}

/// Accepts a log without frames only if it is new: its first segment has number 1, and the caller expects no existing
/// log.
fn check_may_be_empty(options: &WalOptions, scan: &Scan, end: &ScanEnd) -> Result<(), WalError> {
    if scan.files.first().is_some_and(|first| first.sequence > 1) {
        return Err(scan.damage(end));
    }
    if options.create == Create::Never {
        return Err(WalError::Missing {
            directory: options.directory.display().to_string(),
        });
    }
    Ok(())
}

fn describe_cut(scan: &Scan, end: &ScanEnd) -> Cut {
    Cut {
        file: end.place.0.clone(),
        offset: end.place.1,
        reason: scan.damage(end).to_string(),
    }
}

/// Makes the recovered end durable: rewrites uncertified frames, erases the truncated ones, and syncs.
fn make_end_durable(scan: &Scan, end: &ScanEnd, verdict: Verdict) -> Result<(), WalError> {
    let (certified, kept) = (end.vouched, end.chain.lsn);
    assert!(
        certified <= kept,
        "ending the log at {kept}, but it is durable up to {certified}"
    );
    // Frames that no later header certifies may exist only in the page cache. After a failed sync their pages may even
    // be marked clean. Only writing them again makes them durable for certain.
    let mut buffer = AlignedBuffer::with_capacity(256 * BLOCK);
    // The certified position may be zero, or lie before the first segment.
    let mut lsn = end
        .vouched
        .max(scan.run.list.first().map_or(Lsn(0), |s| s.header.base));
    while lsn < end.chain.lsn {
        let Some(segment) = scan.run.find(lsn) else {
            break;
        };
        let until = segment.end().min(end.chain.lsn);
        buffer.resize(in_memory(until.0 - lsn.0).min(256 * BLOCK));
        scan.run.read(lsn, buffer.as_mut_slice())?;
        write(
            &*segment.file,
            &segment.name(),
            buffer.as_slice(),
            segment.offset_of(lsn),
        )?;
        lsn = Lsn(lsn.0 + on_disk(buffer.len()));
        buffer.clear();
    }
    if verdict == Verdict::Cut {
        erase(scan, end)?;
    }
    // A segment's header is written with its first frame, so it may be uncertified too.
    for segment in &scan.run.list {
        if segment.end() > end.vouched && segment.header.base < end.chain.lsn {
            write(&*segment.file, &segment.name(), &segment.header.encode(), 0)?;
        }
    }
    for file in scan
        .files
        .iter()
        .filter(|file| file_end(file) > end.vouched)
    {
        let is_part = file.header.is_some() || file.base < end.evidence_end;
        if is_part {
            let name = file_name(file.sequence);
            file.file
                .sync()
                .map_err(|e| WalError::io("sync", name, e))?;
        }
    }
    Ok(())
}

/// Zeroes the truncated region up to the last header found, and at least the next frame's first block. Also zeroes the
/// headers of segments that the log no longer reaches.
fn erase(scan: &Scan, end: &ScanEnd) -> Result<(), WalError> {
    let mut zeros = AlignedBuffer::with_capacity(256 * BLOCK);
    zeros.resize(256 * BLOCK);
    for file in &scan.files {
        let name = file_name(file.sequence);
        if file.header.is_some() && file.base >= end.chain.lsn {
            write(
                &*file.file,
                &name,
                zeros.as_slice().get(..BLOCK).unwrap_or_default(),
                0,
            )?;
        }
        let until = file_end(file).min(Lsn(end.evidence_end.0.max(end.chain.lsn.0 + HEADER_BYTES)));
        let mut lsn = end.chain.lsn.max(file.base);
        while lsn < until {
            let bytes = in_memory(until.0 - lsn.0).min(zeros.len());
            let piece = zeros.as_slice().get(..bytes).unwrap_or_default();
            write(
                &*file.file,
                &name,
                piece,
                lsn.0 - file.base.0 + HEADER_BYTES,
            )?;
            lsn = Lsn(lsn.0 + on_disk(bytes));
        }
    }
    Ok(())
}

fn file_end(file: &FoundFile) -> Lsn {
    Lsn(file
        .base
        .0
        .saturating_add(file.size_bytes.saturating_sub(HEADER_BYTES)))
}

fn write(file: &dyn SegmentFile, name: &str, bytes: &[u8], offset: u64) -> Result<(), WalError> {
    file.write_at(bytes, offset)
        .map_err(|e| WalError::io("write", name, e))
}

/// Splits the files into the log's segments and the spares after them.
fn divide(scan: Scan, end: &ScanEnd) -> (Segments, VecDeque<Spare>) {
    let mut segments = scan.run;
    segments
        .list
        .retain(|segment| segment.header.base < end.chain.lsn);
    let spares = scan
        .files
        .into_iter()
        .skip(segments.list.len())
        .map(|file| Spare {
            sequence: file.sequence,
            size_bytes: file.size_bytes,
            zeroed_bytes: 0,
            file: file.file,
        })
        .collect();
    (segments, spares)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_frames_not_known_to_be_durable_are_truncated() {
        for (found, later, want) in [
            (Found::Nothing, Later::Nothing, Verdict::End),
            (Found::Nothing, Later::Unpromised, Verdict::Cut),
            (Found::Nothing, Later::Promised, Verdict::Refuse),
            (Found::Broken, Later::Nothing, Verdict::Cut),
            (Found::Broken, Later::Unpromised, Verdict::Cut),
            (Found::Broken, Later::Promised, Verdict::Refuse),
        ] {
            assert_eq!(decide(found, later), want, "{found:?} {later:?}");
        }
    }
}
