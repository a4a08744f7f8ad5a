//! Reads the log after a base, for its clock records or for the index at a log time.

use holdfast_engine::batch::BatchId;
use holdfast_engine::clock::ClockRecords;

use crate::base::error::DoctorError;
use crate::base::progress::Interrupt;
use crate::inputs::timeline::Timeline;
use crate::inputs::timeline::batch_cursor::BatchCursor;
use crate::inputs::timeline::batches::{Chain, clock_records, for_each_change, raises_level};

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
    let horizon = timeline.horizon(interrupt)?;
    let mut batches = batches_after(timeline, start)?;
    while let Some(batch) = batches.next(horizon, interrupt)? {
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
    let horizon = timeline.horizon(interrupt)?;
    let mut batches = batches_after(timeline, start)?;
    while let Some(batch) = batches.next(horizon, interrupt)?
        && batches.resumed_at.is_none()
    {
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
        Some(_) if batches.resumed_at.is_some() => Candidate::InGap,
        Some(index) => Candidate::Index(index),
    })
}

/// The batches after a base. Damage and newer formats are left for the replay to report.
fn batches_after(
    timeline: &dyn Timeline,
    (index, batch): (u64, BatchId),
) -> Result<BatchCursor<'_>, DoctorError> {
    BatchCursor::open(timeline, index.saturating_add(1), Chain::after(batch))
}
