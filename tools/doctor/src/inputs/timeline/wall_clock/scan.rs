//! Reads the log after a base, for its clock records or for the index at a log time.

use holdfast_engine::batch::BatchId;
use holdfast_engine::clock::ClockRecords;
use holdfast_engine::lineage::Verdict;

use crate::base::error::DoctorError;
use crate::base::progress::Interrupt;
use crate::inputs::log::KIND_PROPOSAL;
use crate::inputs::timeline::batches::{Chain, clock_records, for_each_change, raises_level};
use crate::inputs::timeline::{Entries, Next, Timeline};

/// The state at a log time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Candidate {
    /// The index of the last change.
    Index(u64),
    /// The data set did not exist yet.
    BeforeCreation,
    /// The history begins later.
    Pruned,
    InGap,
}

/// All records that apply to a timeline.
pub(super) fn read_records(
    timeline: &dyn Timeline,
    interrupt: &Interrupt,
) -> Result<ClockRecords, DoctorError> {
    let bases = timeline.bases()?;
    let oldest_ms = bases.first().map_or(0, |base| base.time_ms);
    let (mut start, mut records) = ((0, BatchId::default()), ClockRecords::default());
    for base in bases.iter().rev() {
        if let Some(position) = timeline.position(base, interrupt)? {
            (start, records) = ((base.index, position.batch), position.clock_records);
            if records.reach_back_to(oldest_ms) {
                break;
            }
        }
    }
    let mut batches = Batches::after(timeline, start, interrupt)?;
    while let Some(batch) = batches.next(interrupt)? {
        for record in clock_records(&batch.body) {
            records.push(record);
        }
    }
    Ok(records)
}

pub(super) fn candidate_at(
    timeline: &dyn Timeline,
    log_ms: i64,
    interrupt: &Interrupt,
) -> Result<Candidate, DoctorError> {
    let (mut start, mut last) = ((0, BatchId::default()), None);
    let bases = timeline.bases()?;
    for base in bases.iter().rev().filter(|base| base.time_ms <= log_ms) {
        if let Some(batch) = timeline.last_batch(base, interrupt)? {
            start = (base.index, batch);
            last = (base.time_ms > 0).then_some(base.index);
            break;
        }
    }
    let mut batches = Batches::after(timeline, start, interrupt)?;
    while let Some(batch) = batches.next(interrupt)?.filter(|_| !batches.has_met_gap) {
        if batch.time_ms > log_ms {
            if last.is_none() && raises_level(&batch.body) {
                return Ok(Candidate::BeforeCreation);
            }
            break;
        }
        if last.is_none() || for_each_change(&batch.body, &mut |_, _| Err(())).is_err() {
            last = Some(batch.index);
        }
    }
    Ok(match last {
        None => Candidate::Pruned,
        Some(_) if batches.has_met_gap => Candidate::InGap,
        Some(index) => Candidate::Index(index),
    })
}

struct Batch {
    index: u64,
    time_ms: i64,
    body: bytes::Bytes,
}

/// The valid batches after a base. Damage and newer formats are left for the replay to report.
struct Batches<'t> {
    entries: Box<dyn Entries + 't>,
    chain: Chain,
    index: u64,
    horizon: u64,
    has_met_gap: bool,
}

impl<'t> Batches<'t> {
    fn after(
        timeline: &'t dyn Timeline,
        (index, batch): (u64, BatchId),
        interrupt: &Interrupt,
    ) -> Result<Self, DoctorError> {
        Ok(Self {
            horizon: timeline.horizon(interrupt)?,
            entries: timeline.entries(index.saturating_add(1))?,
            chain: Chain::after(batch),
            index,
            has_met_gap: false,
        })
    }

    fn next(&mut self, interrupt: &Interrupt) -> Result<Option<Batch>, DoctorError> {
        while self.index < self.horizon {
            let entry = match self.entries.next(interrupt) {
                Ok(Next::Entry(entry)) => entry,
                Ok(Next::Gap { .. }) => {
                    (self.chain, self.has_met_gap) = (Chain::default(), true);
                    continue;
                }
                Ok(Next::End | Next::Damaged(_)) | Err(DoctorError::Unsupported { .. }) => break,
                Err(error) => return Err(error),
            };
            self.index = entry.index;
            if entry.kind.0 == KIND_PROPOSAL
                && let Ok(Verdict::Valid { time_ms, body, .. }) = self.chain.judge(&entry.payload)
            {
                return Ok(Some(Batch {
                    index: entry.index,
                    time_ms,
                    body: body.joined(),
                }));
            }
        }
        Ok(None)
    }
}
