//! Finds the entries of a damaged log that continue a snapshot, and copies them to a new log.
//!
//! Recovery stops at the first damage, even if that destroyed nothing that the snapshot lacks. This
//! reads every intact frame instead. It changes no file of the damaged log.
//!
//! Invariant: the entries follow the snapshot without a gap. Damage between two of them is passed only
//! within one term, because the lost frames may have replaced an earlier leader's entries.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

use rustix::io::Errno;

use crate::frame::FrameHeader;
use crate::record::Record;
use crate::scan::Scan;
use crate::segment::{BLOCK, HEADER_BYTES, SegmentHeader, file_name, sequence_of};
use crate::segments::{LiveSegment, Segments};
use crate::storage::{PlainSegment, ReadableFile, ReadableStorage, SegmentFile, Storage};
use crate::{Entry, GroupId, LogPosition, Lsn, Wal, WalError};

/// How much is appended before the copy waits for a sync.
const COPY_STEP_BYTES: usize = 4 << 20;
/// How often that wait checks for a full disk.
const SHORTAGE_INTERVAL: Duration = Duration::from_secs(10);

/// The intact entries of one group after a snapshot.
pub struct Salvage {
    /// Each unbroken run of readable segments.
    runs: Vec<Scan>,
    /// A segment's header is lost, which ends a recovery even if its frames are intact.
    lacks_header: bool,
    group: GroupId,
    snapshot: LogPosition,
    /// The last entry of each term, in order.
    term_ends: Vec<LogPosition>,
    /// Whether some of the entries lie behind damage.
    passes_damage: bool,
}

/// What a reader of the frames meets.
enum Step {
    Record(Record),
    Damage,
}

impl Salvage {
    /// Reads the log in `directory`. `snapshot` is the snapshot's last entry.
    ///
    /// # Errors
    /// `Io`, or `Newer` for a record of an unknown kind.
    pub fn find(
        directory: &Path,
        log_id: [u8; 16],
        group: GroupId,
        snapshot: LogPosition,
    ) -> Result<Self, WalError> {
        let (runs, lacks_header) = readable_runs(&Folder(directory.to_owned()), log_id)?;
        let mut salvage = Self {
            runs,
            lacks_header,
            group,
            snapshot,
            term_ends: Vec::new(),
            passes_damage: false,
        };
        let mut sequel = Sequel::new(snapshot);
        salvage.for_each(|step| {
            sequel.take(&step);
            Ok(())
        })?;
        (salvage.term_ends, salvage.passes_damage) = (sequel.term_ends, sequel.passes_damage);
        Ok(salvage)
    }

    /// The last of the entries, if there is any.
    pub fn last(&self) -> Option<LogPosition> {
        self.term_ends.last().copied()
    }

    /// Whether a cut at the first damage would drop some of the entries.
    pub const fn passes_damage(&self) -> bool {
        self.passes_damage
    }

    /// Makes the empty log `target` continue the snapshot with the entries. They are durable once
    /// `target` has synced a later record.
    ///
    /// # Errors
    /// `Io`, also for a full disk, or any error of `target`.
    pub fn copy_to(&self, target: &Wal) -> Result<(), WalError> {
        target.purge(self.group, self.snapshot)?;
        let (mut next, mut entries, mut bytes) = (self.snapshot.index + 1, Vec::new(), 0);
        self.for_each(|step| {
            // An index and a term identify an entry, wherever it lies.
            if let Step::Record(Record::Entry(entry)) = step
                && entry.index == next
                && self.term_at(next) == Some(entry.term)
            {
                next += 1;
                bytes += entry.payload.len() + size_of::<Entry>();
                entries.push(entry);
            }
            if bytes >= COPY_STEP_BYTES {
                bytes = 0;
                self.append(target, std::mem::take(&mut entries))?;
            }
            Ok(())
        })?;
        if self.term_at(next).is_some() {
            let cause = io::Error::other(format!("entry {next} is no longer readable"));
            return Err(WalError::io("read", "the damaged log", cause));
        }
        self.append(target, entries)
    }

    fn term_at(&self, index: u64) -> Option<u64> {
        let end = self.term_ends.iter().find(|end| index <= end.index);
        end.map(|end| end.term)
    }

    fn append(&self, target: &Wal, entries: Vec<Entry>) -> Result<(), WalError> {
        if entries.is_empty() {
            return Ok(());
        }
        let (synced, is_synced) = channel();
        let on_synced = Box::new(move || synced.send(()).unwrap_or_default());
        target.append(self.group, entries, on_synced)?;
        loop {
            let cause = match (is_synced.recv_timeout(SHORTAGE_INTERVAL), target.shortage()) {
                (Ok(()), _) => return Ok(()),
                (Err(RecvTimeoutError::Timeout), None) => continue,
                (Err(_), Some(shortage)) => shortage.to_string(),
                (Err(RecvTimeoutError::Disconnected), None) => "the log has failed".to_owned(),
            };
            return Err(WalError::io(
                "write",
                "the new log",
                io::Error::other(cause),
            ));
        }
    }

    fn for_each(
        &self,
        mut visit: impl FnMut(Step) -> Result<(), WalError>,
    ) -> Result<(), WalError> {
        if self.lacks_header {
            visit(Step::Damage)?;
        }
        for_each_step(&self.runs, self.group, visit)
    }
}

/// Visits the records of a group in every intact frame of the log in `directory`, in order.
///
/// # Errors
/// `Io`, or `Newer` for a record of an unknown kind.
pub fn for_each_intact_record(
    directory: &Path,
    log_id: [u8; 16],
    group: GroupId,
    mut visit: impl FnMut(Record),
) -> Result<(), WalError> {
    let (runs, _) = readable_runs(&Folder(directory.to_owned()), log_id)?;
    for_each_step(&runs, group, |step| {
        if let Step::Record(record) = step {
            visit(record);
        }
        Ok(())
    })
}

fn for_each_step(
    runs: &[Scan],
    wanted: GroupId,
    mut visit: impl FnMut(Step) -> Result<(), WalError>,
) -> Result<(), WalError> {
    for scan in runs {
        let mut frames = scan.frames();
        loop {
            let Ok(frame) = frames.next()? else {
                visit(Step::Damage)?;
                if frames.pass_damage()? {
                    continue;
                }
                break;
            };
            for item in frame.records() {
                let (group, record) = item?;
                if group == wanted {
                    visit(Step::Record(record))?;
                }
            }
        }
    }
    Ok(())
}

/// Follows the records, and keeps the entries that continue the snapshot.
struct Sequel {
    snapshot: LogPosition,
    term_ends: Vec<LogPosition>,
    has_met_damage: bool,
    /// There was damage since the last entry.
    is_after_damage: bool,
    passes_damage: bool,
    /// The log has another entry than the snapshot at its index.
    contradicts: bool,
}

impl Sequel {
    const fn new(snapshot: LogPosition) -> Self {
        Self {
            snapshot,
            term_ends: Vec::new(),
            has_met_damage: false,
            is_after_damage: false,
            passes_damage: false,
            contradicts: false,
        }
    }

    fn take(&mut self, step: &Step) {
        match step {
            Step::Damage => (self.has_met_damage, self.is_after_damage) = (true, true),
            Step::Record(Record::TruncateAfter(index)) => self.truncate_after(index.unwrap_or(0)),
            Step::Record(Record::Entry(Entry { index, term, .. })) => {
                self.add(LogPosition {
                    index: *index,
                    term: *term,
                });
            }
            Step::Record(_) => {}
        }
    }

    fn add(&mut self, entry: LogPosition) {
        // The truncation before an entry that replaces others may be lost.
        self.truncate_after(entry.index.saturating_sub(1));
        if entry.index == self.snapshot.index {
            self.contradicts = entry.term != self.snapshot.term;
        }
        let last = self.term_ends.last().copied();
        let continues = match last {
            Some(last) if self.is_after_damage => entry.term == last.term,
            _ => entry.term >= last.unwrap_or(self.snapshot).term,
        };
        let next = last.unwrap_or(self.snapshot).index.saturating_add(1);
        if entry.index == next && continues && !self.contradicts {
            self.term_ends.pop_if(|end| end.term == entry.term);
            self.term_ends.push(entry);
            self.is_after_damage = false;
            self.passes_damage |= self.has_met_damage;
        }
    }

    fn truncate_after(&mut self, index: u64) {
        let kept_count = self.term_ends.partition_point(|end| end.index <= index);
        let cut = self.term_ends.drain(kept_count..).next();
        let before = self.term_ends.last().unwrap_or(&self.snapshot).index;
        if let Some(cut) = cut.filter(|_| before < index) {
            self.term_ends.push(LogPosition { index, ..cut });
        }
    }
}

/// Segment files as they are: the lost end of a short one reads as zeros.
pub(crate) struct Folder(pub(crate) PathBuf);

impl ReadableStorage for Folder {
    fn names(&self) -> io::Result<Vec<String>> {
        let name = |entry: std::fs::DirEntry| entry.file_name().to_string_lossy().into_owned();
        self.0.read_dir()?.map(|entry| entry.map(name)).collect()
    }

    fn open_to_read(&self, name: &str) -> io::Result<Arc<dyn SegmentFile>> {
        Ok(Arc::new(Lenient(PlainSegment::open(&self.0.join(name))?)))
    }
}

/// A segment in which a block that the disk cannot read is zeros, and thus damage like any other.
struct Lenient(PlainSegment);

impl ReadableFile for Lenient {
    fn whole_bytes(&self) -> io::Result<u64> {
        Ok(self.0.whole_bytes)
    }

    fn fill_from(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        if self.0.fill_from(buffer, offset).is_ok() {
            return Ok(());
        }
        for (block, at) in buffer.chunks_mut(BLOCK).zip((offset..).step_by(BLOCK)) {
            match self.0.fill_from(block, at) {
                Err(error) if Errno::from_io_error(&error) == Some(Errno::IO) => block.fill(0),
                result => result?,
            }
        }
        Ok(())
    }
}

/// Groups the readable segments into runs. Also returns whether a header is lost.
fn readable_runs(storage: &dyn Storage, log_id: [u8; 16]) -> Result<(Vec<Scan>, bool), WalError> {
    let names = storage.list();
    let names = names.map_err(|source| WalError::io("list", "the log's directory", source))?;
    let mut sequences: Vec<u64> = names.iter().filter_map(|name| sequence_of(name)).collect();
    sequences.sort_unstable();
    let (mut runs, mut lacks_header) = (Vec::<Scan>::new(), false);
    for sequence in sequences {
        let name = file_name(sequence);
        let failed = |source| WalError::io("read", name.as_str(), source);
        let file = storage.open(&name).map_err(failed)?;
        let end = runs.last().map_or(Lsn(0), |scan| scan.run.end());
        let stored = stored_header(&*file, log_id, sequence).map_err(failed)?;
        let is_intact = stored.is_some();
        let header = match stored {
            None => header_from_frames(&*file, log_id, sequence).map_err(failed)?,
            stored => stored,
        };
        lacks_header |= runs.is_empty() && !is_intact;
        // A recycled spare has the frames of an earlier position.
        let Some(header) = header.filter(|it| it.base >= end) else {
            continue;
        };
        lacks_header |= !is_intact;
        if runs.is_empty() || header.base > end {
            let (run, files) = (Segments::default(), Vec::new());
            runs.push(Scan { log_id, run, files });
        }
        let scan = runs.last_mut().expect("a run was just added");
        scan.run.list.push(Arc::new(LiveSegment { header, file }));
    }
    runs.retain(|scan| scan.run.list.iter().any(|it| it.first_chain().is_some()));
    Ok((runs, lacks_header))
}

fn stored_header(
    file: &dyn SegmentFile,
    log_id: [u8; 16],
    sequence: u64,
) -> io::Result<Option<SegmentHeader>> {
    if file.size_bytes()? < HEADER_BYTES {
        return Ok(None);
    }
    let mut block = [0; BLOCK];
    file.read_at(&mut block, 0)?;
    let header = SegmentHeader::decode(&block);
    Ok(header.filter(|it| (it.log_id, it.sequence) == (log_id, sequence)))
}

/// Rebuilds a lost header from the first intact frame header, which knows its position.
fn header_from_frames(
    file: &dyn SegmentFile,
    log_id: [u8; 16],
    sequence: u64,
) -> io::Result<Option<SegmentHeader>> {
    let segment_bytes = file.size_bytes()? / HEADER_BYTES * HEADER_BYTES;
    let mut block = [0; BLOCK];
    for offset in (HEADER_BYTES..segment_bytes).step_by(BLOCK) {
        file.read_at(&mut block, offset)?;
        if let Ok((frame, _)) = FrameHeader::decode(&block, &log_id)
            && let Some(base) = frame.lsn.0.checked_sub(offset - HEADER_BYTES)
        {
            return Ok(Some(SegmentHeader {
                sequence,
                segment_bytes,
                nonce: frame.nonce,
                log_id,
                base: Lsn(base),
                first_frame: Some(frame.lsn),
                first_frame_sequence: frame.sequence,
                previous_checksum: frame.previous_checksum,
                durable_through: frame.durable_through,
            }));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_entries_that_certainly_continue_the_snapshot_are_kept() {
        // An entry is `term.index`, `x` is damage, and `<n` truncates. The snapshot ends at 2.5.
        for (steps, want, passes_damage) in [
            ("2.4 x 2.6 2.7 3.8", "2.7 3.8", true),
            ("x 3.6", "3.6", true),
            ("2.5 x 2.7", "", false),
            ("2.6 x 2.8", "2.6", false),
            ("2.6 x 2.7", "2.7", true),
            ("2.6 x 3.7 3.8", "2.6", false),
            ("2.6 2.7 2.8 <6 3.7", "2.6 3.7", false),
            ("2.6 2.7 x 3.6", "3.6", true),
            ("2.6 <4", "", false),
            ("1.5 2.6", "", false),
            ("1.5 1.6 <4 2.5 2.6", "2.6", false),
        ] {
            let mut sequel = Sequel::new(LogPosition { index: 5, term: 2 });
            let number = |text: &str| text.parse::<u64>().expect(steps);
            for word in steps.split(' ') {
                match (word.split_once('.'), word.strip_prefix('<')) {
                    (Some((term, index)), _) => sequel.add(LogPosition {
                        index: number(index),
                        term: number(term),
                    }),
                    (_, Some(index)) => sequel.truncate_after(number(index)),
                    _ => sequel.take(&Step::Damage),
                }
            }
            let ends = Vec::from_iter(sequel.term_ends.iter().map(ToString::to_string));
            assert_eq!(
                (&*ends.join(" "), sequel.passes_damage),
                (want, passes_damage),
                "{steps}"
            );
        }
    }
}
