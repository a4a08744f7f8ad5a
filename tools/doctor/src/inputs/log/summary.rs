//! Counts the records of a log, and predicts how a starting node would treat its end.
//!
//! It uses the server's own log reader, so the two cannot disagree. Nothing is written.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

use holdfast_engine::comparison;
use holdfast_engine::control::{changes_data, is_control};
use holdfast_engine::effects::{Piece, next_piece};
use holdfast_wal::archive::{FrameCursor, Step};
use holdfast_wal::scan::{Later, Scan, ScanEnd};
use holdfast_wal::{Entry, Fault, Record, WalError};
use serde::Serialize;

use super::origin::GROUP;
use super::read_only::ReadOnly;
use crate::base::error::DoctorError;
use crate::base::outcome::Outcome;
use crate::base::progress::{Interrupt, Progress};
use crate::base::report::shown_path;
use crate::inputs::newer;

/// The kinds of entries, as the raft crate numbers them.
pub(crate) const KIND_PROPOSAL: u8 = 1;
pub(super) const KIND_BLANK: u8 = 2;
pub(crate) const KIND_MEMBERSHIP: u8 = 3;
/// The size of a batch header. The part count is at offset 8 and the leader's time at offset 12.
const BATCH_HEADER_BYTES: usize = 60;

/// The header fields and body of a batch entry.
pub(super) struct Batch<'p> {
    /// The number of entries that the batch spans.
    pub(super) parts: u32,
    /// The leader's time.
    pub(super) time_ms: i64,
    /// The part of the batch's effects that is in this entry.
    pub(super) body: &'p [u8],
}

impl<'p> Batch<'p> {
    pub(super) fn of(payload: &'p [u8]) -> Option<Self> {
        Some(Self {
            parts: number_at(payload, 8).map(u32::from_le_bytes)?,
            time_ms: number_at(payload, 12).map(i64::from_le_bytes)?,
            body: payload.get(BATCH_HEADER_BYTES..)?,
        })
    }
}

/// How a log ends, which determines what a starting node does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum End {
    /// After a whole frame.
    #[default]
    Clean,
    /// At a bad frame that no later one certifies as synced. A node truncates it.
    Torn,
    /// At damage to synced data. A node refuses to start.
    Damaged,
}

/// A summary of a Raft log.
#[derive(Clone, Debug, Default, Serialize)]
pub struct LogSummary {
    /// How many segments there are.
    pub segments: usize,
    /// The number of frames. Each is one write and sync.
    pub frames: u64,
    /// How many records.
    pub records: u64,
    /// The number of entries of each kind.
    pub entries: BTreeMap<&'static str, u64>,
    /// How many entries of each term.
    pub terms: BTreeMap<u64, u64>,
    /// The indexes of the first and the last entry.
    pub indexes: Option<(u64, u64)>,
    /// The last vote: its term and node.
    pub vote: Option<(u64, u64)>,
    /// How often votes were written.
    pub votes: u64,
    /// The number of truncation records.
    pub truncations: u64,
    /// The last index that was purged.
    pub purged: Option<u64>,
    /// The last index recorded as committed. Later entries may be committed too.
    pub committed: Option<u64>,
    /// The leader's time of the first and the last batch, in Unix milliseconds.
    pub times_ms: Option<(i64, i64)>,
    /// The number of occurrences of each command, in single-entry batches only.
    pub commands: BTreeMap<String, u64>,
    /// How it ends.
    pub end: End,
    /// The segment name and byte offset of the end.
    pub place: (String, u64),
    /// Why it ends there.
    pub fault: String,
}

/// Reads a log to its end.
///
/// # Errors
/// If it cannot be read or is not a log.
pub fn summary(path: &Path, interrupt: &Interrupt) -> Result<LogSummary, DoctorError> {
    let storage = ReadOnly::open(path).map_err(DoctorError::io("read", path))?;
    let id = storage.log_id().map_err(DoctorError::io("read", path))?;
    let id = id.ok_or_else(|| DoctorError::NothingDone {
        path: path.to_path_buf(),
        what: "no segment has an intact header".to_owned(),
    })?;
    if !storage.is_live() {
        let scanned = scan(path, &storage, id, interrupt);
        let is_clean = matches!(&scanned, Ok(summary) if summary.end == End::Clean);
        // A node may have started meanwhile.
        if is_clean || !storage.is_live() {
            return scanned;
        }
    }
    follow(path, &storage, id, interrupt)
}

/// Reads a log that a node is writing. An incomplete tail is not damage.
fn follow(
    path: &Path,
    storage: &ReadOnly,
    id: [u8; 16],
    interrupt: &Interrupt,
) -> Result<LogSummary, DoctorError> {
    let failed = |error: WalError| newer::log_error(path, &error);
    let mut summary = LogSummary {
        segments: storage.len(),
        fault: "a node is writing to it".to_owned(),
        ..LogSummary::default()
    };
    let cursor = FrameCursor::open(&[], id, Some(storage.folder()), (GROUP, 0));
    let mut cursor = cursor.map_err(failed)?;
    // Stop after the last listed segment, because the node may write faster than this reads.
    while Some(summary.place.0.as_str()) <= storage.last_name() {
        interrupt.check()?;
        let fault = match cursor.next_step().map_err(failed)? {
            Step::Frame(frame) => {
                for record in frame.records() {
                    let (_, record) = record.map_err(failed)?;
                    newer::check_record(path, &record)?;
                    summary.add(&record);
                }
                let (name, offset) = frame.place();
                summary.place = (name.to_owned(), offset + frame.header().extent());
                summary.frames += 1;
                continue;
            }
            Step::Overtaken => continue,
            Step::End => break,
            Step::Missing(sequences) => format!("segment {:016x} is missing", sequences.start()),
            Step::Damage {
                path,
                offset,
                fault,
            } => {
                let name = path.file_name().unwrap_or_default().to_string_lossy();
                summary.place = (name.into_owned(), offset);
                fault_text(&fault)
            }
        };
        (summary.end, summary.fault) = (End::Damaged, fault);
        break;
    }
    Ok(summary)
}

/// Reads a log as a starting node would.
fn scan(
    path: &Path,
    storage: &ReadOnly,
    id: [u8; 16],
    interrupt: &Interrupt,
) -> Result<LogSummary, DoctorError> {
    let failed = |error: WalError| newer::log_error(path, &error);
    let mut summary = LogSummary {
        segments: storage.len(),
        ..LogSummary::default()
    };
    let scan = Scan::open(storage, id).map_err(failed)?;
    let size = storage.bytes().map_err(DoctorError::io("read", path))?;
    let progress = Progress::new("Reading the log", size, interrupt);
    let (mut broken, mut read, mut stopped) = (None, 0, None);
    let mut is_sealed = false;
    let end = scan.for_each_frame(|frame| {
        read += frame.header().extent();
        if let Err(error) = progress.at(read) {
            stopped = Some(error);
            return Err(WalError::Closed);
        }
        is_sealed = true;
        for record in frame.records() {
            match record {
                Ok((_, record)) => {
                    if let Err(error) = newer::check_record(path, &record) {
                        stopped = Some(error);
                        return Err(WalError::Closed);
                    }
                    is_sealed &= is_of_seal(&record);
                    summary.add(&record);
                }
                Err(error @ WalError::Newer { .. }) => return Err(error),
                Err(error) => {
                    broken.get_or_insert(error.to_string());
                }
            }
        }
        Ok(())
    });
    if let Some(error) = stopped {
        return Err(error);
    }
    let end = end.map_err(failed)?;
    summary.end_at(&end, is_sealed);
    let cut = storage.cut().map_err(DoctorError::io("read", path))?;
    if summary.end != End::Damaged
        && let Some((file, found, whole)) = cut.first()
    {
        // The missing bytes may have held acknowledged writes.
        summary.end = End::Damaged;
        let file = shown_path(file);
        summary.fault = format!("{file} has {found} of its {whole} bytes");
    }
    if let Some(what) = broken {
        summary.end = End::Damaged;
        summary.fault = what;
    }
    Ok(summary)
}

/// Whether reports show an effect. Of the control effects they show the consistency check, the
/// steps of slot moves, the rules of change streams and the definitions of search indexes.
pub(super) fn is_shown(words: &[&[u8]]) -> bool {
    !is_control(words) || words[0] == comparison::EFFECT || changes_data(words[0])
}

/// Whether a record may be in a frame that only seals those before it.
const fn is_of_seal(record: &Record) -> bool {
    matches!(record, Record::CommittedHint(_) | Record::Checkpoint(_))
}

impl LogSummary {
    fn add(&mut self, record: &Record) {
        self.records += 1;
        match record {
            Record::Entry(entry) => self.add_entry(entry),
            Record::State(bytes) => {
                self.votes += 1;
                self.vote = vote_of(bytes).or(self.vote);
            }
            Record::TruncateAfter(_) => self.truncations += 1,
            Record::Purge(position) => self.purged = Some(position.index),
            Record::CommittedHint(hint) => self.committed = index_of(hint).or(self.committed),
            Record::Checkpoint(checkpoint) => {
                let hint = checkpoint.committed_hint.as_deref().and_then(index_of);
                self.committed = hint.or(self.committed);
                let vote = checkpoint.state.as_deref().and_then(vote_of);
                self.vote = vote.or(self.vote);
                self.purged = checkpoint.purged.map(|purged| purged.index).or(self.purged);
            }
        }
    }

    pub(super) fn add_entry(&mut self, entry: &Entry) {
        let kind = match entry.kind.0 {
            KIND_PROPOSAL => "batch",
            KIND_BLANK => "blank",
            KIND_MEMBERSHIP => "membership",
            _ => "unknown",
        };
        *self.entries.entry(kind).or_default() += 1;
        *self.terms.entry(entry.term).or_default() += 1;
        let first = self.indexes.map_or(entry.index, |(first, _)| first);
        self.indexes = Some((first, entry.index));
        if kind == "batch" {
            self.add_batch(&entry.payload);
        }
    }

    fn add_batch(&mut self, payload: &[u8]) {
        let Some(batch) = Batch::of(payload) else {
            return;
        };
        let first = self.times_ms.map_or(batch.time_ms, |(first, _)| first);
        self.times_ms = Some((first, batch.time_ms));
        let mut rest = batch.body;
        // Of a batch in several parts, a command may begin in one and end in the next.
        let is_whole = batch.parts == 1;
        let mut words = Vec::new();
        while is_whole && !rest.is_empty() {
            words.clear();
            let Ok((piece, length)) = next_piece(rest, &mut words) else {
                return;
            };
            if let (Piece::Command, Some(name)) = (piece, words.first())
                && is_shown(&words)
            {
                let name = String::from_utf8_lossy(name).to_ascii_uppercase();
                *self.commands.entry(name).or_default() += 1;
            }
            rest = rest.get(length..).unwrap_or_default();
        }
    }

    /// Classifies the end of the log. A cleanly closed log ends with a seal frame. Any bytes may
    /// follow it, including the middle of a stale frame in a recycled segment.
    fn end_at(&mut self, end: &ScanEnd, is_sealed: bool) {
        self.frames = end.frames_count;
        self.place = end.place.clone();
        let is_promised = end.later == Later::Promised || end.vouched > end.chain.lsn;
        let is_blank = match end.fault {
            Fault::Blank | Fault::Stale => true,
            Fault::Broken { at, .. } => is_sealed && at == 0,
        };
        self.end = match (is_promised, is_blank && end.later == Later::Nothing) {
            (true, _) => End::Damaged,
            (false, true) => End::Clean,
            (false, false) => End::Torn,
        };
        self.fault = fault_text(&end.fault);
    }

    /// `Damaged` if a node would refuse to start on this log.
    #[must_use]
    pub fn outcome(&self) -> Outcome {
        match self.end {
            End::Clean | End::Torn => Outcome::Good,
            End::Damaged => Outcome::Damaged,
        }
    }

    /// Formats the summary as human-readable text.
    #[must_use]
    pub fn to_text(&self) -> String {
        let mut text = format!(
            "{} segments, {} frames, {} records\n",
            self.segments, self.frames, self.records
        );
        for (kind, count) in &self.entries {
            let _ = writeln!(text, "entries: {count} of kind {kind}");
        }
        for (term, count) in &self.terms {
            let _ = writeln!(text, "term {term}: {count} entries");
        }
        if let Some((first, last)) = self.indexes {
            let _ = writeln!(text, "indexes: {first} to {last}");
        }
        if let Some(purged) = self.purged {
            let _ = writeln!(text, "purged through index {purged}");
        }
        if let Some(committed) = self.committed {
            let _ = writeln!(text, "recorded as committed through index {committed}");
        }
        if let Some((term, node)) = self.vote {
            let _ = writeln!(text, "last vote: term {term} for node {node}");
        }
        if let Some((first, last)) = self.times_ms {
            let _ = writeln!(text, "batch times: {first} to {last} (Unix ms)");
        }
        for (name, count) in &self.commands {
            let _ = writeln!(text, "command {name}: {count}");
        }
        let (segment, at) = &self.place;
        let end = match self.end {
            End::Clean => "the log ends cleanly",
            End::Torn => {
                "the log ends in a torn frame that no later one certifies as synced: a node truncates it"
            }
            End::Damaged => "the log is DAMAGED in its fsynced part: a node refuses to start",
        };
        let _ = writeln!(text, "{end} at byte {at} of {segment} ({})", self.fault);
        text
    }
}

fn fault_text(fault: &Fault) -> String {
    match fault {
        Fault::Blank => "unwritten space".to_owned(),
        Fault::Stale => "a stale frame in a recycled segment".to_owned(),
        Fault::Broken {
            what,
            expected,
            found,
            ..
        } => format!("{what}: expected {expected}, found {found}"),
    }
}

/// The term and node of a vote, if the state's record has one.
fn vote_of(state: &[u8]) -> Option<(u64, u64)> {
    let flags = state.get(1).copied()?;
    let term = number_at(state, 2).map(u64::from_le_bytes)?;
    let node = number_at(state, 10).map(u64::from_le_bytes)?;
    (flags != 0).then_some((term, node))
}

/// The index in a commit hint, which is a term followed by an index.
fn index_of(hint: &[u8]) -> Option<u64> {
    number_at(hint, 8).map(u64::from_le_bytes)
}

fn number_at<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..)?.first_chunk::<N>().copied()
}
