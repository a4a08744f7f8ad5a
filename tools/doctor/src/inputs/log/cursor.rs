//! `LogCursor` reads the committed entries of a data directory or an archive, while a node may be
//! writing to it.
//!
//! In a cluster, an entry is committed once the log says so. On a single node it is committed once
//! it is durable.

use std::ops::RangeInclusive;
use std::path::PathBuf;

use holdfast_wal::archive::{FrameCursor, Step};
use holdfast_wal::{Entry, Fault, Frame, Record, WalError};

use super::committed::CommitTracker;
use super::origin::{GROUP, Origin};
use super::summary::KIND_MEMBERSHIP;
use crate::base::error::DoctorError;
use crate::base::progress::Interrupt;
use crate::base::report::{FINDINGS_MAX, Finding, Severity, shown_path};
use crate::inputs::newer;
use crate::inputs::timeline::{CommitWait, Entries, Next, Timeline as _};

pub(super) struct LogCursor<'o> {
    origin: &'o Origin,
    frames: FrameCursor,
    tracker: CommitTracker,
    /// The index of the next entry to deliver.
    due: u64,
    /// Without an identity file: whether everything seen so far is that of a single node.
    seems_single_node: bool,
    /// The first damage that may have cost an entry which has not been delivered.
    damage: Option<Damage>,
    findings: Vec<Finding>,
    /// The checksum of the last frame.
    last_checksum: Option<u32>,
    has_chain_break: bool,
}

struct Damage {
    what: String,
    /// The index of the first entry after it.
    resumed_at: Option<u64>,
}

impl<'o> LogCursor<'o> {
    pub(super) fn open(origin: &'o Origin, first: u64) -> Result<Self, DoctorError> {
        // Without a base, this can be inferred only from membership entries, read from the start of
        // the log.
        let seems_single_node = origin.is_single_node()?.is_none()
            && match origin.owner_of_newest_base() {
                Some(owner) => owner == origin.log_id(),
                None => first <= 1,
            };
        Ok(Self {
            origin,
            frames: origin.frames(first)?,
            tracker: CommitTracker::from_index(first),
            due: first,
            seems_single_node,
            damage: None,
            findings: Vec::new(),
            last_checksum: None,
            has_chain_break: false,
        })
    }

    /// The last index of the log. On a running node, waits briefly until it is committed.
    pub(super) fn horizon(mut self, interrupt: &Interrupt) -> Result<u64, DoctorError> {
        while self.advance(interrupt)? {}
        let last = self.tracker.last_index();
        let is_open =
            |cursor: &Self| cursor.tracker.commit_index() < last.min(cursor.tracker.last_index());
        if is_open(&self) && !self.is_single_node()? && self.origin.is_live() {
            let wait = CommitWait::start();
            while is_open(&self) && (self.advance(interrupt)? || wait.pause()) {}
        }
        // After damage, the true end is unknown.
        Ok(last
            .filter(|_| self.findings.is_empty())
            .unwrap_or(u64::MAX))
    }

    /// Reads one step of the log. Returns false at its end.
    fn advance(&mut self, interrupt: &Interrupt) -> Result<bool, DoctorError> {
        interrupt.check()?;
        let step = self.frames.next_step();
        match step.map_err(|error| self.failed(&error))? {
            Step::Frame(frame) => {
                self.add(&frame)?;
                return Ok(true);
            }
            Step::End => return Ok(false),
            Step::Overtaken => {}
            Step::Missing(sequences) => self.note_missing(&sequences),
            Step::Damage {
                path,
                offset,
                fault,
            } => self.note_damage(path, offset, fault),
        }
        self.commit_if_single_node()?;
        self.tracker.interrupt();
        Ok(true)
    }

    fn add(&mut self, frame: &Frame) -> Result<(), DoctorError> {
        let previous = self.last_checksum.replace(frame.checksum());
        self.has_chain_break |= previous.is_some_and(|it| it != frame.header().previous_checksum);
        for record in frame.records() {
            let (group, record) = record.map_err(|error| self.failed(&error))?;
            if group != GROUP {
                continue;
            }
            newer::check_record(self.origin.path(), &record)?;
            match &record {
                Record::Entry(entry) => {
                    self.seems_single_node &= !names_other_nodes(entry);
                    if let Some(damage) = &mut self.damage {
                        damage.resumed_at.get_or_insert(entry.index);
                    }
                    // Damage before the requested entries is irrelevant.
                    self.damage.take_if(|_| entry.index < self.due);
                }
                // If earlier entries are missing, their memberships are unknown, and there is no
                // base to rely on.
                Record::Checkpoint(checkpoint) if self.due <= 1 => {
                    self.seems_single_node &= checkpoint.last_index <= self.tracker.last_index();
                }
                _ => {}
            }
            self.tracker.add(record);
        }
        Ok(())
    }

    fn is_single_node(&self) -> Result<bool, DoctorError> {
        Ok(self
            .origin
            .is_single_node()?
            .unwrap_or(self.seems_single_node))
    }

    /// The identity is read after the entries, so the node was single when it wrote them.
    fn commit_if_single_node(&mut self) -> Result<(), DoctorError> {
        if self.is_single_node()? && self.tracker.first_pending().is_some() {
            self.frames.sync().map_err(|error| self.failed(&error))?;
            self.tracker.commit_all();
        }
        Ok(())
    }

    fn note_missing(&mut self, sequences: &RangeInclusive<u64>) {
        let (first, last) = (sequences.start(), sequences.end());
        self.note(Finding {
            file: self.origin.path().to_path_buf(),
            offset: 0,
            end: None,
            // Not damage on a node: its history may have been disabled for a while.
            severity: match self.origin.is_current() {
                true => Severity::Warning,
                false => Severity::Damage,
            },
            expected: "contiguous segments".to_owned(),
            found: format!("segments {first:016x} to {last:016x} are missing"),
            keys: Vec::new(),
        });
    }

    fn note_damage(&mut self, file: PathBuf, offset: u64, fault: Fault) {
        let (expected, found) = match fault {
            Fault::Blank => ("a frame".to_owned(), "zeros".to_owned()),
            Fault::Stale => (
                "a frame".to_owned(),
                "a stale frame in a recycled segment".to_owned(),
            ),
            Fault::Broken {
                what,
                expected,
                found,
                ..
            } => (format!("{expected} ({what})"), found),
        };
        let path = shown_path(&file);
        let what = format!("{path} at byte {offset}: expected {expected}, found {found}");
        let damage = self.damage.get_or_insert(Damage {
            what,
            resumed_at: None,
        });
        damage.resumed_at = None;
        self.note(Finding {
            file,
            offset,
            end: None,
            severity: Severity::Damage,
            expected,
            found,
            keys: Vec::new(),
        });
    }

    fn note(&mut self, finding: Finding) {
        if self.findings.len() < FINDINGS_MAX {
            self.findings.push(finding);
        }
    }

    fn failed(&self, error: &WalError) -> DoctorError {
        newer::log_error(self.origin.path(), error)
    }

    /// The next committed entry that has been read, or the gap before it.
    fn deliver(&mut self) -> Option<Next> {
        let index = self.tracker.peek_committed()?.index;
        if index > self.due {
            return Some(self.gap_until(index));
        }
        self.damage
            .take_if(|damage| damage.resumed_at.is_some_and(|at| at <= index));
        self.due = index.saturating_add(1);
        self.tracker.pop_committed().map(Next::Entry)
    }

    fn gap_until(&mut self, resumes_at: u64) -> Next {
        self.due = resumes_at;
        self.tracker.ignore_before(resumes_at);
        Next::Gap {
            resumes_at,
            damage: self.damage.as_ref().map(|damage| damage.what.clone()),
        }
    }

    /// What to report when everything has been read and delivered.
    fn end(&mut self) -> Next {
        let after_log = self.tracker.last_index().map(|last| last.saturating_add(1));
        let next = self.tracker.first_pending().or(after_log);
        if let Some(next) = next.filter(|next| *next > self.due) {
            return self.gap_until(next);
        }
        match &self.damage {
            Some(damage) if damage.resumed_at.is_none() => Next::Damaged(damage.what.clone()),
            _ => Next::End,
        }
    }
}

impl Entries for LogCursor<'_> {
    fn next(&mut self, interrupt: &Interrupt) -> Result<Next, DoctorError> {
        loop {
            if let Some(next) = self.deliver() {
                return Ok(next);
            }
            if !self.advance(interrupt)? {
                self.commit_if_single_node()?;
                return Ok(self.deliver().unwrap_or_else(|| self.end()));
            }
        }
    }

    fn take_uncommitted(&mut self) -> Vec<Entry> {
        self.tracker.take_pending()
    }

    fn take_findings(&mut self) -> Vec<Finding> {
        std::mem::take(&mut self.findings)
    }

    fn take_chain_break(&mut self) -> bool {
        std::mem::take(&mut self.has_chain_break)
    }
}

/// Whether an entry is a membership of more than one node.
fn names_other_nodes(entry: &Entry) -> bool {
    let count = || {
        let membership: serde_json::Value = serde_json::from_slice(&entry.payload).ok()?;
        Some(membership.get("nodes")?.as_object()?.len())
    };
    entry.kind.0 == KIND_MEMBERSHIP && count() != Some(1)
}
