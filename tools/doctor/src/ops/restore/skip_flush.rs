//! `restore --skip-flush`: replays the effects after a flush on the values from before it, and puts
//! each key back if the server still has what the log says.
//!
//! Those effects were decided on the flushed state, so the result is a repair and not a past state.
//!
//! | file | job |
//! |---|---|
//! | `merge` | the repaired and the expected keys, and those that cannot be repaired |
//! | `rules` | which effects keep their meaning on an old value |
//! | `doubts` | finds the transactions that the old values might have prevented |
//! | `deletion` | finds the DEL of a stream, which is skipped like a flush |
//! | `earlier` | finds the damage of a flush shortly before the chosen one |
//! | `once` | finds the requests that ran twice, because the flush removed their ONCE records |

mod deletion;
mod doubts;
mod earlier;
mod merge;
mod once;
mod rules;

use self::merge::Merge;
use super::into::{OnExisting, Restorer};
use super::target::Rebuilt;
use crate::base::error::DoctorError;
use crate::base::memory_bound::MemoryBound;
use crate::base::os_memory::used_bytes;
use crate::base::progress::{Interrupt, Progress};
use crate::base::report::printable;
use crate::inputs::timeline::Timeline;
use crate::inputs::timeline::batch_cursor::{Batch, BatchCursor};
use crate::inputs::timeline::wall_clock::WallClock;
use crate::model::memory_estimate::memory_of;
use crate::model::stored::Stored;
use crate::ops::selection::Selection;

pub(crate) use deletion::{DeletedStreams, before_deletion};
pub(crate) use earlier::check_earlier_flushes;

/// What to do with the keys of a transaction that the old values might have prevented.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum OnDoubt {
    LeaveAlone,
    Repair,
}

pub(crate) struct Repair<'t> {
    on_doubt: OnDoubt,
    timeline: &'t dyn Timeline,
    clock: &'t WallClock,
    interrupt: &'t Interrupt,
    bound: MemoryBound,
    batches: BatchCursor<'t>,
    /// How many changes of the next batch precede the flush.
    applied_count: usize,
    merge: Merge,
}

impl<'t> Repair<'t> {
    /// Starts from the state just before the flush. `removed` selects keys of the flushed databases.
    /// With `deleted`, the state is from before those streams were deleted, and only they are repaired.
    ///
    /// # Errors
    /// A key belongs to a ledger, the keys do not fit into memory, or the later log is incomplete or cannot be followed.
    pub(crate) fn new(
        state: &mut Rebuilt<'t>,
        removed: &Selection,
        deleted: Option<DeletedStreams>,
        bound: MemoryBound,
        on_doubt: OnDoubt,
    ) -> Result<Self, DoctorError> {
        let mut repair = Self::start(state, Merge::new(removed, deleted), bound)?;
        repair.on_doubt = on_doubt;
        repair.refuse_ledger()?;
        repair.catch_up(state)?;
        state.warnings.extend(repair.merge.warnings());
        Ok(repair)
    }

    fn start(
        state: &mut Rebuilt<'t>,
        mut merge: Merge,
        bound: MemoryBound,
    ) -> Result<Self, DoctorError> {
        let (mut bytes, mut largest) = (0, 0);
        state.for_each_part(&mut |part, _| {
            part.for_each_stored(&mut |key| {
                if part.is_change_stream(key.database(), key.name()) {
                    merge
                        .change_streams
                        .insert((key.database(), key.name().to_vec()));
                    return Ok(());
                }
                let key_bytes = match &key {
                    _ if !merge.wants(&key) => 0,
                    Stored::Decoded(key) => memory_of(key),
                    Stored::Large(key) => key.entry.allocated_bytes() as u64,
                };
                (bytes, largest) = (bytes + key_bytes, key_bytes.max(largest));
                merge.add_old(key);
                check_memory(bound, bytes, largest)
            })
        })?;
        Ok(Self {
            on_doubt: OnDoubt::LeaveAlone,
            timeline: state.timeline,
            clock: WallClock::of(state.timeline, state.interrupt)?,
            interrupt: state.interrupt,
            bound,
            batches: state.later_batches()?,
            applied_count: state.next_batch.as_ref().map_or(0, |it| it.changes_count),
            merge,
        })
    }

    /// Replays what has been committed since the last call.
    fn catch_up(&mut self, state: &mut Rebuilt<'_>) -> Result<(), DoctorError> {
        self.replay_to(self.timeline.horizon(self.interrupt)?)?;
        self.refuse_ledger()?;
        if self.on_doubt == OnDoubt::Repair {
            return Ok(());
        }
        if std::mem::take(&mut self.merge.doubts.has_unchecked) {
            state.for_each_part(&mut |part, _| {
                self.merge.doubts.check(part);
                Ok(())
            })?;
        }
        self.merge.give_up_doubtful();
        Ok(())
    }

    /// A ledger's keys are right only together, as they were at one moment.
    fn refuse_ledger(&self) -> Result<(), DoctorError> {
        let Some(key) = &self.merge.ledger_key else {
            return Ok(());
        };
        Err(DoctorError::NothingDone {
            path: self.timeline.location().to_path_buf(),
            what: format!(
                "--skip-flush cannot repair {}, which belongs to a ledger; restore the whole ledger to one moment \
                 without --skip-flush, and give --skip-flush a --pattern that leaves its keys out",
                printable(key)
            ),
        })
    }

    fn replay_to(&mut self, last: u64) -> Result<(), DoctorError> {
        let (used_before, mut largest) = (used_bytes(), 0);
        let progress = Progress::of_entries("Replaying the later changes", self.interrupt);
        while let Some(batch) = self.batches.next(last, self.interrupt)? {
            progress.at(batch.index)?;
            self.add(&batch)?;
            let bytes = used_bytes().saturating_sub(used_before);
            if check_memory(self.bound, bytes, largest).is_err() {
                largest = self.merge.actual.largest_key_bytes();
                check_memory(self.bound, bytes, largest)?;
            }
        }
        self.batches.check_is_complete()
    }

    fn add(&mut self, batch: &Batch) -> Result<(), DoctorError> {
        let added = self
            .merge
            .add_batch(batch, std::mem::take(&mut self.applied_count));
        added.map_err(|what| DoctorError::NothingDone {
            path: self.timeline.location().to_path_buf(),
            what: format!(
                "cannot skip the flush: entry {} {what}; --before-flush restores the old values",
                batch.index
            ),
        })
    }

    /// Gives all keys to the restorer. One that has changed meanwhile is brought up to date and
    /// tried again, up to `attempts_max` times in all.
    pub(crate) fn put_all(
        &mut self,
        state: &mut Rebuilt<'_>,
        restorer: &mut Restorer<'_>,
        attempts_max: u32,
    ) -> Result<(), DoctorError> {
        for ((database, name), reason) in &self.merge.conflicts {
            restorer.tally.note(*database, name, reason.clone());
        }
        restorer.tally.kept += self.merge.already_restored.len() as u64;
        self.merge.repaired.for_each_stored(&mut |key| {
            self.put(key, restorer);
            self.interrupt.check()
        })?;
        let mut unexpected = restorer.take_unexpected();
        for _ in 1..attempts_max {
            if unexpected.is_empty() {
                break;
            }
            self.catch_up(state)?;
            for id in unexpected {
                let (database, name) = (id.0, id.1.as_slice());
                match (
                    self.merge.conflicts.get(&id),
                    self.merge.repaired.key(database, name),
                ) {
                    (Some(reason), _) => restorer.tally.note(database, name, reason.clone()),
                    (None, Some(key)) => self.put(key, restorer),
                    (None, None) => restorer.tally.kept += 1,
                }
            }
            unexpected = restorer.take_unexpected();
        }
        for (database, name) in unexpected {
            restorer
                .tally
                .note(database, &name, self.merge.why_unexpected(&name));
        }
        Ok(())
    }

    fn put(&self, key: Stored<'_>, restorer: &mut Restorer<'_>) {
        let shown = |at| self.clock.deadline(at);
        let expected = self.merge.actual.key(key.database(), key.name());
        let mut expected = expected.map(|it| Box::new(it.decode()));
        if let Some(expected) = &mut expected {
            expected.translate_deadlines(shown);
        }
        key.with_deadlines(shown, |key| restorer.put(key, OnExisting::Expect(expected)));
    }
}

fn check_memory(bound: MemoryBound, bytes: u64, largest_key_bytes: u64) -> Result<(), DoctorError> {
    let what = "--skip-flush holds the selected keys in memory; it can run for one range of --slots at a time";
    let bytes_max = bound.keys_bytes_max();
    match bytes > bytes_max
        && !(bound.exempts_largest_key() && bytes - bytes_max <= largest_key_bytes)
    {
        true => Err(bound.exceeded(what.to_owned())),
        false => Ok(()),
    }
}
