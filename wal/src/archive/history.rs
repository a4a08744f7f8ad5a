//! A read-only view of an archive and the live log as one log, for offline tools.
//!
//! Invariants: nothing is written. Every delivered entry was verified by its frame's checksums. Each index is delivered
//! once, in its final version, even if truncations left earlier versions behind.

use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::io::{self, Read};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use super::streaming::Streaming;
use super::{ArchivedSegment, directory_of, files_in};
use crate::fields::on_disk;
use crate::frame::Fault;
use crate::record::{RawRecord, Record};
use crate::scan::{Frames, Scan};
use crate::segment::{BLOCK, SegmentHeader, file_name, sequence_of};
use crate::segments::Frame;
use crate::storage::{PlainFile, PlainSegment, ReadableFile, ReadableStorage, SegmentFile};
use crate::{Entry, GroupId, WalError};

/// This many files keep their decompression state. Seeking backwards restarts decompression.
const OPEN_COUNT_MAX: usize = 2;

/// The remaining segments of a log, archived or live.
pub struct History {
    log_id: [u8; 16],
    archived: Vec<ArchivedSegment>,
    files: BTreeMap<u64, Location>,
    unpacking: Arc<Mutex<VecDeque<Unpacking>>>,
}

/// Where and why a history ends.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HistoryEnd {
    /// The last index that was delivered, if any was.
    pub last_index: Option<u64>,
    /// What stopped the read, with file and offset. Empty if the whole range was delivered.
    pub reason: String,
}

#[derive(Clone)]
enum Location {
    Archived(PathBuf),
    Live(PathBuf),
}

impl History {
    /// Lists a log's segments. `archive` is the directory of all archives. `wal` is the log's own directory, which no
    /// process may have open ([`crate::is_in_use`]); [`super::FrameCursor`] reads a log that is in use.
    ///
    /// # Errors
    /// `Io` if a directory cannot be read.
    pub fn open(
        archive: Option<&Path>,
        log_id: [u8; 16],
        wal: Option<&Path>,
    ) -> Result<History, WalError> {
        let mut files = BTreeMap::new();
        if let Some(wal) = wal {
            for (name, path) in files_in(wal)? {
                files.extend(sequence_of(&name).map(|sequence| (sequence, Location::Live(path))));
            }
        }
        let mut archived = Vec::new();
        if let Some(archive) = archive {
            for (name, path) in files_in(&directory_of(archive, &log_id))? {
                if let Some(segment) = ArchivedSegment::of_name(&name) {
                    // A crash between archiving and reuse leaves two identical copies.
                    files.insert(segment.sequence, Location::Archived(path));
                    archived.push(segment);
                }
            }
        }
        archived.sort_by_key(|segment| segment.sequence);
        Ok(History {
            log_id,
            archived,
            files,
            unpacking: Arc::default(),
        })
    }

    /// The segments that are archived, in order.
    pub fn archived(&self) -> &[ArchivedSegment] {
        &self.archived
    }

    /// Delivers the entries of `group` in this range, in order, as far as they exist.
    ///
    /// # Errors
    /// `OutOfOrder` if there is a gap; `Io`, `Corrupt`, and any error of `visit`. Damage ends the history and is
    /// reported in `HistoryEnd`.
    pub fn for_each_entry(
        &self,
        group: GroupId,
        indexes: RangeInclusive<u64>,
        mut visit: impl FnMut(Entry) -> Result<(), WalError>,
    ) -> Result<HistoryEnd, WalError> {
        let scan = Scan::open(&self.run_from(*indexes.start()), self.log_id)?;
        let mut survivors = Survivors::find(&mut Needed::of(&scan, group, &indexes))?;
        let mut due = *indexes.start();
        let mut last_index = None;
        let mut frames = Needed::of(&scan, group, &indexes);
        let fault = loop {
            let frame = match frames.next()? {
                Ok(frame) => frame,
                Err(fault) => break fault,
            };
            for raw in frame.raw_records().iter().filter(|raw| raw.group == group) {
                frame.check_kind(raw)?;
                if raw.truncation().is_some() {
                    survivors.pass_truncation();
                }
                let Some(index) = raw.entry_index() else {
                    continue;
                };
                if !survivors.has(index) || index < due {
                    continue;
                }
                if index > due {
                    if let (None, Some(fault)) = (last_index, frames.passed.take()) {
                        // The missing entries were in the damaged frames.
                        return Ok(frames.end(None, &fault));
                    }
                    return Err(WalError::OutOfOrder {
                        group,
                        expected: due,
                        found: index,
                    });
                }
                let Record::Entry(entry) = frame.decode(raw)? else {
                    continue;
                };
                visit(entry)?;
                last_index = Some(index);
                if index == *indexes.end() {
                    let reason = String::new();
                    return Ok(HistoryEnd { last_index, reason });
                }
                due = due.saturating_add(1);
            }
        };
        Ok(frames.end(last_index, &fault))
    }

    /// The contiguous run of segments that holds the final version of this index and all later entries.
    fn run_from(&self, index: u64) -> Run {
        let holds = |segment: &&ArchivedSegment| {
            let indexes = segment.indexes.as_ref();
            indexes.is_some_and(|indexes| *indexes.start() <= index)
        };
        let first = match self.archived.iter().rev().find(holds) {
            Some(segment) => segment.sequence,
            None => self.files.keys().next().copied().unwrap_or(0),
        };
        let mut files = BTreeMap::new();
        for (due, (sequence, place)) in (first..).zip(self.files.range(first..)) {
            if *sequence != due {
                break;
            }
            files.insert(*sequence, place.clone());
        }
        Run {
            files,
            unpacking: Arc::clone(&self.unpacking),
        }
    }
}

/// Iterates over the frames that may hold needed entries. Damage before the first such frame is skipped.
struct Needed<'a> {
    frames: Frames<'a>,
    group: GroupId,
    /// The first entry that is needed.
    first: u64,
    has_begun: bool,
    /// The fault that caused frames to be skipped.
    passed: Option<Fault>,
}

impl<'a> Needed<'a> {
    fn of(scan: &'a Scan, group: GroupId, indexes: &RangeInclusive<u64>) -> Self {
        Self {
            frames: scan.frames(),
            group,
            first: *indexes.start(),
            has_begun: false,
            passed: None,
        }
    }

    fn next(&mut self) -> Result<Result<Frame, Fault>, WalError> {
        loop {
            let fault = match self.frames.next()? {
                Ok(frame) => {
                    let is_needed = |raw: &RawRecord| {
                        raw.group == self.group && raw.entry_index() >= Some(self.first)
                    };
                    self.has_begun |= frame.raw_records().iter().any(is_needed);
                    return Ok(Ok(frame));
                }
                Err(fault) => fault,
            };
            if self.has_begun || !self.frames.pass_damage()? {
                return Ok(Err(self.passed.take().unwrap_or(fault)));
            }
            self.passed.get_or_insert(fault);
        }
    }

    fn end(&self, last_index: Option<u64>, fault: &Fault) -> HistoryEnd {
        let reason = self.frames.damage(fault).to_string();
        HistoryEnd { last_index, reason }
    }
}

/// Tracks which entries survive all later truncations.
struct Survivors {
    /// For each remaining truncation, the last index that survives it and all later ones.
    kept: VecDeque<Option<u64>>,
}

impl Survivors {
    fn find(frames: &mut Needed<'_>) -> Result<Survivors, WalError> {
        let mut kept = VecDeque::new();
        while let Ok(frame) = frames.next()? {
            let records = frame.raw_records().iter();
            let of_group = records.filter(|raw| raw.group == frames.group);
            kept.extend(of_group.filter_map(RawRecord::truncation));
        }
        let mut least = Some(u64::MAX);
        for index in kept.iter_mut().rev() {
            least = least.min(*index);
            *index = least;
        }
        Ok(Survivors { kept })
    }

    fn pass_truncation(&mut self) {
        self.kept.pop_front();
    }

    fn has(&self, index: u64) -> bool {
        self.kept.front().is_none_or(|kept| Some(index) <= *kept)
    }
}

/// A run of segment files, under their names in the log's directory.
struct Run {
    files: BTreeMap<u64, Location>,
    unpacking: Arc<Mutex<VecDeque<Unpacking>>>,
}

impl ReadableStorage for Run {
    fn names(&self) -> io::Result<Vec<String>> {
        Ok(self
            .files
            .keys()
            .map(|sequence| file_name(*sequence))
            .collect())
    }

    fn open_to_read(&self, name: &str) -> io::Result<Arc<dyn SegmentFile>> {
        let place = sequence_of(name).and_then(|sequence| self.files.get(&sequence));
        match place {
            None => Err(io::ErrorKind::NotFound.into()),
            Some(Location::Live(path)) => Ok(Arc::new(PlainSegment::open(path)?)),
            Some(Location::Archived(path)) => {
                let path = path.clone();
                let unpacking = Arc::clone(&self.unpacking);
                Ok(Arc::new(Packed { path, unpacking }))
            }
        }
    }
}

/// An archived file. It is opened lazily, because there may be thousands.
struct Packed {
    path: PathBuf,
    unpacking: Arc<Mutex<VecDeque<Unpacking>>>,
}

/// The state of one file's decompression.
pub(super) struct Unpacking {
    path: PathBuf,
    at: u64,
    stream: zstd::stream::read::Decoder<'static, io::BufReader<Streaming>>,
}

impl Unpacking {
    pub(super) fn open(path: &Path) -> io::Result<Unpacking> {
        let file: Arc<dyn SegmentFile> = Arc::new(PlainFile(File::open(path)?));
        Ok(Unpacking {
            path: path.to_path_buf(),
            at: 0,
            stream: zstd::stream::read::Decoder::new(Streaming::new(file)?)?,
        })
    }

    /// Decompresses the rest, which verifies the file's checksum.
    pub(super) fn finish(&mut self) -> io::Result<()> {
        self.at = u64::MAX;
        io::copy(&mut self.stream, &mut io::sink()).map(drop)
    }

    pub(super) fn read(&mut self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        if offset < self.at {
            *self = Unpacking::open(&self.path)?;
        }
        let skipped = offset.saturating_sub(self.at);
        let passed = io::copy(&mut self.stream.by_ref().take(skipped), &mut io::sink())?;
        if passed != skipped {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.stream.read_exact(buffer)?;
        self.at = offset.saturating_add(on_disk(buffer.len()));
        Ok(())
    }
}

impl ReadableFile for Packed {
    fn whole_bytes(&self) -> io::Result<u64> {
        let mut block = [0; BLOCK];
        self.fill_from(&mut block, 0)?;
        let header = SegmentHeader::decode(&block);
        let what = "the archived file has no valid segment header";
        header
            .map(|header| header.segment_bytes)
            .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, what))
    }

    fn fill_from(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let mut all = self
            .unpacking
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let at = all
            .iter()
            .position(|one| one.path == self.path && one.at <= offset);
        let mut one = match at.and_then(|at| all.remove(at)) {
            Some(one) => one,
            None => Unpacking::open(&self.path)?,
        };
        one.read(buffer, offset)?;
        all.push_back(one);
        while all.len() > OPEN_COUNT_MAX {
            all.pop_front();
        }
        Ok(())
    }
}
