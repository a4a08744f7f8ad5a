//! `FrameCursor` reads a log's frames in order, from the archive into the live segments, while a process may be
//! writing, archiving, recycling and pruning them. It takes no lock and writes nothing.
//!
//! Invariants: every delivered frame was verified by its checksums. A frame counts as damaged only if it cannot be
//! read after something else has certified it as durable, and its file still exists. So neither a write in progress
//! nor a recycled or pruned segment is ever reported as damage.

use std::collections::VecDeque;
use std::fs::File;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::segment_files::{Form, OpenSegment, SegmentFiles, found};
use crate::frame::{Chain, Fault, FrameHeader};
use crate::record::Record;
use crate::scan::{FoundFile, Later, Scan};
use crate::segment::{BLOCK, HEADER_BYTES};
use crate::segments::{Frame, Segments};
use crate::storage::PlainSegment;
use crate::{GroupId, Lsn, WalError};

/// A cursor over the frames of a log and its archives.
pub struct FrameCursor {
    files: SegmentFiles,
    /// The segment in which the next frame begins, or from which to look for one.
    sequence: u64,
    /// Where the next frame belongs. `None` at the start of a segment, whose header tells.
    chain: Option<Chain>,
    /// Where the previous segment ended, unless there was a break.
    segment_base: Option<Lsn>,
    /// The open segments, from `sequence` on.
    window: VecDeque<OpenSegment>,
    /// The segment in which the last frame began, and how far the frame after it may reach.
    last_frame: Option<(u64, Lsn)>,
    /// Where the last `End` was reported, and whether the space after it has been searched.
    last_end: Option<(Lsn, bool)>,
}

/// What a cursor found next.
pub enum Step {
    /// The next frame.
    Frame(Frame),
    /// The segments with these sequence numbers are missing between others. The cursor continues after them.
    Missing(RangeInclusive<u64>),
    /// The segment was removed while it was being read. The cursor continues with the oldest one that is left.
    Overtaken,
    /// Durable data is damaged. The cursor continues at the next valid frame.
    Damage {
        /// The file.
        path: PathBuf,
        /// The byte position in the uncompressed segment.
        offset: u64,
        /// What was expected and found there.
        fault: Fault,
    },
    /// There are no more frames for now. A later call continues here.
    End,
}

impl FrameCursor {
    /// Starts at the last segment that begins before the final version of entry `index`, or at the oldest one.
    /// `archives` are directories of archives, and `wal` is the log's own directory.
    ///
    /// # Errors
    /// `Io` if a directory or file cannot be opened; `Newer`.
    pub fn open(
        archives: &[PathBuf],
        log_id: [u8; 16],
        wal: Option<&Path>,
        (group, index): (GroupId, u64),
    ) -> Result<Self, WalError> {
        let mut cursor = Self {
            files: SegmentFiles::new(archives, log_id, wal),
            sequence: 0,
            chain: None,
            segment_base: None,
            window: VecDeque::new(),
            last_frame: None,
            last_end: None,
        };
        let start = cursor.find_start(group, index)?;
        cursor.jump_to(start);
        Ok(cursor)
    }

    fn find_start(&mut self, group: GroupId, index: u64) -> Result<u64, WalError> {
        let live = self.files.list_live()?;
        for sequence in live.iter().rev() {
            self.jump_to(*sequence);
            self.window.extend(self.files.open_live(*sequence)?);
            if let Some(chain) = self.window.front().and_then(first_frame_of)
                && let Ok(frame) = self.read(chain)?
                && last_index_before(&frame, group) < Some(index)
            {
                return Ok(*sequence);
            }
        }
        let (mut oldest, mut start) = (live.first().copied(), None);
        for segment in self.files.list_archived()? {
            let first = segment.indexes.as_ref().map(|range| *range.start());
            oldest = Some(oldest.unwrap_or(u64::MAX).min(segment.sequence));
            if first.is_some_and(|first| first <= index) {
                start = Some(segment.sequence);
            }
        }
        Ok(start.or(oldest).unwrap_or(1))
    }

    fn jump_to(&mut self, sequence: u64) {
        self.sequence = sequence;
        self.chain = None;
        self.segment_base = None;
        self.window.clear();
    }

    /// The next frame, or why there is none. It never waits.
    ///
    /// # Errors
    /// `Io` if a directory or file cannot be opened; `Newer`.
    pub fn next_step(&mut self) -> Result<Step, WalError> {
        loop {
            if self.window.is_empty() {
                self.window.extend(self.files.open(self.sequence)?);
            }
            let Some(current) = self.window.front() else {
                match self.explain_absence(self.sequence, self.segment_base)? {
                    Some(step) => return Ok(step),
                    None => continue,
                }
            };
            self.chain = self.chain.or_else(|| first_frame_of(current));
            let Some(chain) = self.chain.filter(|chain| chain.lsn < current.segment.end()) else {
                match self.leave_segment() {
                    Some(damage) => return Ok(damage),
                    None => continue,
                }
            };
            let step = match self.read(chain)? {
                Ok(frame) => Some(self.deliver(chain, frame)),
                Err(_) => self.explain_fault(chain)?,
            };
            if let Some(step) = step {
                return Ok(step);
            }
        }
    }

    /// Whether every segment from this cursor's to that of `later` has a file.
    ///
    /// # Errors
    /// `Io` if a directory cannot be read.
    pub fn has_segments_up_to(&mut self, later: &Self) -> Result<bool, WalError> {
        let sequences = self.files.list()?;
        Ok((self.sequence..=later.sequence).all(|sequence| sequences.contains(&sequence)))
    }

    /// Makes the delivered frames durable, in case the writer has not synced the last one yet.
    ///
    /// # Errors
    /// `Io`.
    pub fn sync(&self) -> Result<(), WalError> {
        use std::io::ErrorKind::{InvalidInput, ReadOnlyFilesystem};
        let Some((first, _)) = self.last_frame else {
            return Ok(());
        };
        for path in (first..=self.sequence).filter_map(|sequence| self.files.live_path(sequence)) {
            let synced = found(File::open(&path), &path)?.map(|file| file.sync_data());
            // A file system that cannot sync has no writer.
            if let Some(Err(error)) = synced
                && !matches!(error.kind(), InvalidInput | ReadOnlyFilesystem)
            {
                return Err(WalError::io("sync", path.display().to_string(), error));
            }
        }
        Ok(())
    }

    fn deliver(&mut self, chain: Chain, frame: Frame) -> Step {
        self.chain = Some(Chain {
            lsn: Lsn(chain.lsn.0.saturating_add(frame.header().extent())),
            sequence: chain.sequence.saturating_add(1),
            checksum: frame.checksum(),
        });
        self.last_frame = Some((self.sequence, frame.header().reach()));
        Step::Frame(frame)
    }

    /// Moves on to the next segment, and verifies the checksum of an archived one.
    fn leave_segment(&mut self) -> Option<Step> {
        self.sequence = self.sequence.saturating_add(1);
        self.chain = None;
        let left = self.window.pop_front()?;
        self.segment_base = Some(left.segment.end());
        checksum_damage(&left)
    }

    fn stream(&self) -> Segments {
        let list = self.window.iter().map(|open| Arc::clone(&open.segment));
        Segments {
            list: list.collect(),
        }
    }

    /// Reads the frame at `chain`, and opens the segments into which it continues.
    fn read(&mut self, chain: Chain) -> Result<Result<Frame, Fault>, WalError> {
        let log_id = self.files.log_id;
        let announced = self.stream().announced_end(&log_id, &chain);
        let end = announced.unwrap_or(chain.lsn);
        while let Some(last) = self.window.back().map(|open| Arc::clone(&open.segment))
            && last.end() < end
        {
            let next = self.files.open(last.header.sequence.saturating_add(1))?;
            let (what, found) = match next {
                Some(next) if next.segment.header.base == last.end() => {
                    self.window.push_back(next);
                    continue;
                }
                Some(next) => (
                    "start of the next segment",
                    next.segment.header.base.to_string(),
                ),
                None => (CONTINUATION, "none".to_owned()),
            };
            return Ok(Err(Fault::broken(what, last.end().to_string(), found)));
        }
        let check = |header: &FrameHeader, nonce| header.check_place(&chain, nonce);
        let read = self.stream().read_frame(&log_id, chain.lsn, check);
        Ok(read.unwrap_or_else(|error| Err(unreadable(&error))))
    }

    /// Why there is no frame at `chain`. `None` if the caller should try again.
    fn explain_fault(&mut self, chain: Chain) -> Result<Option<Step>, WalError> {
        // The order matters: only a read that starts after the evidence was seen can prove damage.
        let is_durable = match self.files.open_live(self.sequence)? {
            Some(live) => self.is_durable(self.sequence, live.segment.header.base, chain.lsn)?,
            None => true,
        };
        self.window.clear();
        self.window.extend(self.files.open(self.sequence)?);
        let fault = match self.read(chain)? {
            Ok(frame) => return Ok(Some(self.deliver(chain, frame))),
            Err(fault) => fault,
        };
        let is_removed = |open: &OpenSegment| !open.path.exists();
        if self.window.is_empty() || self.window.iter().any(is_removed) {
            self.window.clear();
            return Ok(None);
        }
        let is_cut = |open: &OpenSegment| matches!(open.form, Form::Cut);
        let is_damage = match fault {
            _ if self.window.iter().any(is_cut) => true,
            Fault::Broken { what, .. } if what == CONTINUATION => {
                let count = u64::try_from(self.window.len()).unwrap_or(0);
                let (next, base) = (self.sequence.saturating_add(count), self.stream().end());
                let step = self.explain_absence(next, Some(base))?;
                let is_end = matches!(step, Some(Step::End));
                let damage = self
                    .window
                    .iter()
                    .filter(|_| is_end)
                    .find_map(checksum_damage);
                if damage.is_some() {
                    self.jump_to(next);
                }
                return Ok(damage.or(step));
            }
            Fault::Broken { what, .. } => is_durable || what == READABLE,
            Fault::Blank | Fault::Stale => is_durable,
        };
        let Some(current) = self.window.front().filter(|_| is_damage) else {
            return Ok(Some(Step::End));
        };
        let (path, offset) = (current.path.clone(), current.segment.offset_of(chain.lsn));
        self.skip_damage(chain.lsn)?;
        Ok(Some(Step::Damage {
            path,
            offset,
            fault,
        }))
    }

    /// Why the segment that should begin at `base` cannot be opened. `None` if it can by now.
    fn explain_absence(
        &mut self,
        sequence: u64,
        base: Option<Lsn>,
    ) -> Result<Option<Step>, WalError> {
        let is_durable = base.map(|base| self.is_durable(sequence, base, base));
        let is_durable = is_durable.transpose()?.unwrap_or(false);
        let sequences = self.files.list()?;
        let mut resumed = None;
        for later in sequences.range(sequence.saturating_add(1)..) {
            if self.files.open(*later)?.is_some() {
                resumed = Some(*later);
                break;
            }
        }
        // Headers are written in order, so this one was written before any that was seen above.
        if self.files.open(sequence)?.is_some() {
            return Ok(None);
        }
        let path = self.files.existing_path(sequence);
        let is_spare = path.is_some() && path == self.files.live_path(sequence);
        let is_written = is_durable || resumed.is_some() || (path.is_some() && !is_spare);
        if let Some(path) = path.filter(|_| is_written) {
            self.jump_to(sequence.saturating_add(1));
            let (expected, found) = ("a valid header".to_owned(), "none".to_owned());
            return Ok(Some(Step::Damage {
                path,
                offset: 0,
                fault: Fault::broken("header of a segment", expected, found),
            }));
        }
        let Some(resumed) = resumed else {
            return Ok(Some(Step::End));
        };
        self.jump_to(resumed);
        // Old segments are removed oldest first, so only a hole has one before it.
        Ok(Some(
            match self.files.existing_path(sequence.saturating_sub(1)) {
                Some(_) => Step::Missing(sequence..=resumed.saturating_sub(1)),
                None => Step::Overtaken,
            },
        ))
    }

    /// Whether the live files certify `lsn` as durable. It lies in the segment `sequence`, which begins at `base`.
    fn is_durable(&mut self, sequence: u64, base: Lsn, lsn: Lsn) -> Result<bool, WalError> {
        let files = self.live_files_from(sequence, base)?;
        let mut headers = files.iter().filter_map(|file| file.header.as_ref());
        if headers.any(|header| header.durable_through > lsn) {
            return Ok(true);
        }
        // The search reads megabytes. A follower that keeps finding new frames does without it.
        let is_due = self.last_end.is_none_or(|last| last == (lsn, false));
        let was_searched = self.last_end == Some((lsn, true));
        self.last_end = Some((lsn, is_due || was_searched));
        if !is_due {
            return Ok(false);
        }
        let scan = Scan {
            log_id: self.files.log_id,
            run: Segments::default(),
            files,
        };
        let reach = self.last_frame.map_or(lsn, |(_, reach)| reach);
        // A file that is removed meanwhile cannot be read, and certifies nothing.
        let is_promised = matches!(scan.search_after(lsn, reach), Ok((Later::Promised, _)));
        if is_promised {
            self.last_end = None;
        }
        Ok(is_promised)
    }

    /// A live segment and the files after it, with or without a header.
    fn live_files_from(&self, first: u64, mut base: Lsn) -> Result<Vec<FoundFile>, WalError> {
        let mut files = Vec::new();
        for sequence in first..u64::MAX {
            let Some(path) = self.files.live_path(sequence) else {
                break;
            };
            let Some(file) = found(PlainSegment::open(&path), &path)? else {
                break;
            };
            let (size_bytes, open) = (file.whole_bytes, self.files.open_live(sequence)?);
            let has_header = open.is_some();
            files.push(FoundFile {
                sequence,
                file: Arc::new(file),
                size_bytes,
                base,
                header: open.map(|open| open.segment.header.clone()),
            });
            let capacity = size_bytes.saturating_sub(HEADER_BYTES);
            base = Lsn(base.0.saturating_add(capacity));
            // One later header is evidence enough, and there may be thousands of files.
            if has_header && sequence > first.saturating_add(1) {
                break;
            }
        }
        Ok(files)
    }

    /// Moves to the next frame header in the current segment, or else to the next segment.
    fn skip_damage(&mut self, damaged: Lsn) -> Result<(), WalError> {
        let current = self.files.open(self.sequence)?;
        let mut block = [0; BLOCK];
        let mut lsn = Lsn(damaged.0.saturating_add(HEADER_BYTES));
        while let Some(OpenSegment { segment, .. }) = &current
            && lsn < segment.end()
            && segment
                .file
                .read_at(&mut block, segment.offset_of(lsn))
                .is_ok()
        {
            if let Ok((header, _)) = FrameHeader::decode(&block, &self.files.log_id)
                && (header.lsn, header.nonce) == (lsn, segment.header.nonce)
            {
                self.window.clear();
                self.chain = Some(Chain {
                    lsn,
                    sequence: header.sequence,
                    checksum: header.previous_checksum,
                });
                return Ok(());
            }
            lsn = Lsn(lsn.0.saturating_add(HEADER_BYTES));
        }
        self.jump_to(self.sequence.saturating_add(1));
        Ok(())
    }
}

/// What a fault names if a frame continues in a segment that cannot be opened.
const CONTINUATION: &str = "the segment in which a frame continues";
/// What a fault names if a read or the decompression failed.
const READABLE: &str = "contents of a segment";

fn unreadable(error: &dyn std::error::Error) -> Fault {
    Fault::broken(READABLE, "readable data".to_owned(), error.to_string())
}

fn checksum_damage(open: &OpenSegment) -> Option<Step> {
    let Form::Archived(packed) = &open.form else {
        return None;
    };
    let error = packed.finish().err()?;
    Some(Step::Damage {
        path: open.path.clone(),
        offset: 0,
        fault: unreadable(&error),
    })
}

fn first_frame_of(open: &OpenSegment) -> Option<Chain> {
    let header = &open.segment.header;
    header.first_frame.map(|lsn| Chain {
        lsn,
        sequence: header.first_frame_sequence,
        checksum: header.previous_checksum,
    })
}

/// The group's last index before a segment's first frame, from the checkpoint in that frame.
fn last_index_before(frame: &Frame, group: GroupId) -> Option<u64> {
    frame.records().find_map(|record| match record {
        Ok((of, Record::Checkpoint(checkpoint))) if of == group => {
            let purged = checkpoint.purged.map(|purged| purged.index);
            checkpoint.last_index.max(purged)
        }
        _ => None,
    })
}
