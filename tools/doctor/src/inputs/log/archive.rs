//! Summarizes archived segments, and checks that they are intact and contiguous.

use std::path::Path;

use holdfast_wal::WalError;
use holdfast_wal::archive::{ArchivedSegment, History};

use super::origin::GROUP;
use super::summary::{End, LogSummary};
use crate::base::error::DoctorError;
use crate::base::progress::Interrupt;
use crate::inputs::log::Origin;
use crate::inputs::newer;

/// Summarizes an archive.
///
/// # Errors
/// If it cannot be read, or holds several logs.
pub fn summary_of_archive(path: &Path, interrupt: &Interrupt) -> Result<LogSummary, DoctorError> {
    let (summary, gaps) = read(path, interrupt)?;
    let is_whole = gaps.iter().all(|gap| gap.is_open_end);
    let faults: Vec<String> = gaps.into_iter().map(|gap| gap.what).collect();
    Ok(LogSummary {
        end: match is_whole {
            true => End::Clean,
            false => End::Damaged,
        },
        fault: faults.join("; "),
        ..summary
    })
}

/// A range of entries that cannot be read from the archive.
struct Gap {
    /// Whether the entries may continue in the live log.
    is_open_end: bool,
    what: String,
}

/// Whether the entries after `reached` all begin in the archive's final run of contiguous segments.
/// Their frame may then continue in the live log.
fn may_go_on(archived: &[ArchivedSegment], reached: u64) -> bool {
    let ends_before = |one: &ArchivedSegment| {
        let indexes = one.indexes.as_ref();
        indexes.is_none_or(|indexes| *indexes.end() <= reached)
    };
    let at = archived.iter().position(|one| !ends_before(one));
    let tail = archived.get(at.unwrap_or(archived.len())..);
    let tail = tail.unwrap_or_default();
    let follows = |pair: &[ArchivedSegment]| {
        let [one, next] = pair else { return true };
        one.sequence.checked_add(1) == Some(next.sequence)
    };
    let begins_in = |one: &ArchivedSegment| {
        let indexes = one.indexes.as_ref();
        indexes.is_none_or(|indexes| *indexes.start() <= reached.saturating_add(1))
    };
    tail.first().is_none_or(begins_in) && tail.windows(2).all(follows)
}

/// Reads the whole archive. Returns its summary and its gaps.
fn read(path: &Path, interrupt: &Interrupt) -> Result<(LogSummary, Vec<Gap>), DoctorError> {
    let history = Origin::open(path, None, &[])?.history()?;
    let archived = history.archived();
    let mut summary = LogSummary {
        segments: archived.len(),
        ..LogSummary::default()
    };
    if let Some(last) = archived.last() {
        summary.place = (last.file_name(), 0);
    }
    let mut gaps = Vec::new();
    let Some(end) = last_archived(archived) else {
        return Ok((summary, gaps));
    };
    let mut due = start_behind(archived, 0);
    while let Some(start) = due.filter(|start| *start <= end) {
        let (reached, why) = read_run(path, &history, start, end, &mut summary, interrupt)?;
        if reached == Some(end) {
            break;
        }
        let behind = reached.map_or(start, |reached| reached + 1);
        let is_open_end = may_go_on(archived, behind - 1);
        if is_open_end {
            let what = format!(
                "entries {behind} to {end}, which cannot be restored from the archive alone"
            );
            gaps.push(Gap { is_open_end, what });
            break;
        }
        due = start_behind(archived, behind.max(start + 1));
        let until = due.map_or(end, |next| next - 1);
        let what = format!("entries {behind} to {until} are missing or damaged: {why}");
        gaps.push(Gap { is_open_end, what });
    }
    Ok((summary, gaps))
}

/// Reads contiguous entries from `start`. Returns the last index read and the reason for stopping.
fn read_run(
    path: &Path,
    history: &History,
    start: u64,
    end: u64,
    summary: &mut LogSummary,
    interrupt: &Interrupt,
) -> Result<(Option<u64>, String), DoctorError> {
    let (mut last, mut supported) = (None, Ok(()));
    let visited = history.for_each_entry(GROUP, start..=end, |entry| {
        interrupt.check().map_err(|_| WalError::Closed)?;
        supported = newer::check_entry(path, &entry);
        if supported.is_err() {
            return Err(WalError::Closed);
        }
        summary.records += 1;
        summary.add_entry(&entry);
        last = Some(entry.index);
        Ok(())
    });
    interrupt.check()?;
    supported?;
    let why = match visited {
        Ok(end) => end.reason,
        Err(error @ WalError::Newer { .. }) => return Err(newer::log_error(path, &error)),
        Err(error) => error.to_string(),
    };
    Ok((last, why))
}

/// The first index of the first segment that begins at or after `index`.
fn start_behind(archived: &[ArchivedSegment], index: u64) -> Option<u64> {
    let starts = archived.iter().filter_map(|one| one.indexes.as_ref());
    starts
        .map(|range| *range.start())
        .find(|start| *start >= index)
}

/// The last archived index, according to the segment file names.
fn last_archived(archived: &[ArchivedSegment]) -> Option<u64> {
    let mut ranges = archived.iter().rev().filter_map(|one| one.indexes.as_ref());
    ranges.next().map(|range| *range.end())
}
