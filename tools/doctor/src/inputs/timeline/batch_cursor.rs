//! `BatchCursor`: reads the valid batches of a timeline from an index on, and can follow a running
//! node. It reads on after a gap, so a caller that needs every batch must check.

use bytes::Bytes;
use holdfast_engine::lineage::Verdict;

use super::batches::Chain;
use super::{Entries, Next, Timeline};
use crate::base::error::DoctorError;
use crate::base::progress::Interrupt;
use crate::inputs::log::KIND_PROPOSAL;
use crate::inputs::newer;

/// A valid batch.
pub(crate) struct Batch {
    /// The index of its last entry.
    pub(crate) index: u64,
    pub(crate) time_ms: i64,
    pub(crate) body: Bytes,
}

pub(crate) struct BatchCursor<'t> {
    timeline: &'t dyn Timeline,
    entries: Box<dyn Entries + 't>,
    chain: Chain,
    next_index: u64,
    /// The index after the last gap.
    pub(crate) resumed_at: Option<u64>,
    /// The error for the first entry that could not be used.
    loss: Option<DoctorError>,
}

impl<'t> BatchCursor<'t> {
    /// `chain` is the state of the batch chain before the entry `first`.
    pub(crate) fn open(
        timeline: &'t dyn Timeline,
        first: u64,
        chain: Chain,
    ) -> Result<Self, DoctorError> {
        Ok(Self {
            timeline,
            entries: timeline.entries(first)?,
            chain,
            next_index: first,
            resumed_at: None,
            loss: None,
        })
    }

    /// The next batch up to the index `last`, if one is committed by now and can be read.
    pub(crate) fn next(
        &mut self,
        last: u64,
        interrupt: &Interrupt,
    ) -> Result<Option<Batch>, DoctorError> {
        match self.read(last, interrupt) {
            Err(newer @ DoctorError::Unsupported { .. }) => {
                self.loss.get_or_insert(newer);
                Ok(None)
            }
            other => other,
        }
    }

    fn read(&mut self, last: u64, interrupt: &Interrupt) -> Result<Option<Batch>, DoctorError> {
        while self.next_index <= last {
            let index = self.next_index;
            let entry = match self.entries.next(interrupt)? {
                Next::Entry(entry) => entry,
                Next::End => break,
                Next::Gap { resumes_at, .. } => {
                    self.lose(index, "is missing");
                    (self.next_index, self.resumed_at) = (resumes_at, Some(resumes_at));
                    self.chain = Chain::default();
                    continue;
                }
                Next::Damaged(what) => {
                    self.lose(index, &format!("is damaged: {what}"));
                    break;
                }
            };
            self.next_index = index.saturating_add(1);
            newer::check_entry(self.timeline.location(), &entry)?;
            if entry.kind.0 != KIND_PROPOSAL {
                continue;
            }
            match self.chain.judge(&entry.payload) {
                Ok(Verdict::Valid { time_ms, body, .. }) => {
                    return Ok(Some(Batch {
                        index,
                        time_ms,
                        body: body.joined(),
                    }));
                }
                Ok(Verdict::Incomplete | Verdict::Void(_)) => {}
                Err(error) => self.lose(index, &format!("is damaged: {error}")),
            }
        }
        Ok(None)
    }

    fn lose(&mut self, index: u64, why: &str) {
        self.loss.get_or_insert(DoctorError::NothingDone {
            path: self.timeline.location().to_path_buf(),
            what: format!("entry {index} {why}; use another node's directory"),
        });
    }

    /// Fails if an entry was missing, damaged or of a newer format since the last call.
    pub(crate) fn check_is_complete(&mut self) -> Result<(), DoctorError> {
        self.loss.take().map_or(Ok(()), Err)
    }
}
