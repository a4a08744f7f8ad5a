//! `Target`: a state that is asked for. `Rebuilt`: its keys, which can be read repeatedly.

use std::collections::BTreeSet;

use bytes::Bytes;
use holdfast_engine::batch::BatchId;
use holdfast_engine::digest::Digest;
use holdfast_engine::slots::SlotMap;
use holdfast_files::{Losses, OnLoss};

use super::replay::Tail;
use super::scope::Scope;
use super::state::State;
use super::supply::Supply;
use super::{OnDamage, RestoreOptions, Restored, Until, rebuild};
use crate::base::clock::utc_text;
use crate::base::error::DoctorError;
use crate::base::memory_bound::MemoryBound;
use crate::base::progress::Interrupt;
use crate::inputs::aof::build::Built;
use crate::inputs::aof::replay::Replay;
use crate::inputs::timeline::batch_cursor::BatchCursor;
use crate::inputs::timeline::batches::Chain;
use crate::inputs::timeline::wall_clock::WallClock;
use crate::inputs::timeline::{Next, Timeline};
use crate::inputs::volumes::{Delivery, LedgerVolume, Volumes};
use crate::model::stored::Stored;
use crate::ops::selection::{Selection, slots_text};

#[derive(Clone)]
pub(crate) struct Target<'t> {
    pub(super) timeline: &'t dyn Timeline,
    pub(super) options: RestoreOptions,
    pub(super) tail: Tail,
    scope: Scope,
    pub(super) interrupt: &'t Interrupt,
}

/// The first changes of a batch. No index or time names the state after them.
#[derive(Clone, Debug, Default)]
pub(super) struct BatchStart {
    pub(super) index: u64,
    pub(super) time_ms: i64,
    pub(super) changes_count: usize,
    /// The changes, in pieces that are batch bodies of their own.
    pub(super) bodies: Vec<Bytes>,
}

impl<'t> Target<'t> {
    /// The rebuilt state will have at least the keys of `needed`.
    pub(crate) fn new(
        timeline: &'t dyn Timeline,
        options: &RestoreOptions,
        needed: &Selection,
        interrupt: &'t Interrupt,
    ) -> Self {
        let tail = match (options.until, options.on_damage) {
            (Until::Index(_), _) | (_, OnDamage::KeepWhatIsBefore) => Tail::Logged,
            (Until::TimeMs(_) | Until::End, OnDamage::Refuse) => Tail::Committed,
        };
        Self {
            timeline,
            options: options.clone(),
            tail,
            scope: Scope::of(needed),
            interrupt,
        }
    }

    pub(crate) fn rebuild(&self) -> Result<Rebuilt<'t>, DoctorError> {
        self.rebuild_and_add(&|_| Ok(0))
    }

    /// Rebuilds the target, and goes on to the index `last`. A slot that is given away meanwhile
    /// keeps its keys as they were then.
    pub(crate) fn rebuild_keeping_slots(&self, last: u64) -> Result<Rebuilt<'t>, DoctorError> {
        self.rebuild_and_add(&|state| {
            let mut batches = batches_after(self.timeline, state.boundary)?;
            let mut effects_count = 0;
            while let Some(batch) = batches.next(last, self.interrupt)? {
                batches.check_is_complete()?;
                effects_count += state.execute_keeping_slots(&batch.body, batch.time_ms)?;
            }
            batches.check_is_complete().map(|()| effects_count)
        })
    }

    /// Rebuilds the state within a batch, in place of the target's own.
    pub(super) fn rebuild_within(&self, start: &BatchStart) -> Result<Rebuilt<'t>, DoctorError> {
        let mut before = self.clone();
        before.options.until = Until::Index(start.index.saturating_sub(1));
        before.tail = Tail::Logged;
        let mut rebuilt = before.rebuild_and_add(&|state| {
            start
                .bodies
                .iter()
                .map(|body| state.execute(body, start.time_ms))
                .sum()
        })?;
        rebuilt.next_batch = Some(start.clone());
        Ok(rebuilt)
    }

    /// `add` executes further effects, and returns their number.
    fn rebuild_and_add(
        &self,
        add: &dyn Fn(&mut State) -> Result<u64, DoctorError>,
    ) -> Result<Rebuilt<'t>, DoctorError> {
        let (timeline, interrupt) = (self.timeline, self.interrupt);
        let mut scope = self.scope.clone();
        loop {
            let (mut state, mut restored) =
                rebuild::reach(timeline, &self.options, &scope, self.tail, interrupt)?;
            restored.effects += add(&mut state)?;
            if let Some(wider) = state.scope.for_next_pass() {
                scope = wider;
                continue;
            }
            return Ok(Rebuilt {
                timeline,
                interrupt,
                bound: self.options.bound,
                boundary: state.boundary,
                slots: state.slots.take(),
                is_partial: state.is_partial(),
                moment_ms: match self.options.until {
                    Until::TimeMs(time_ms) => time_ms,
                    Until::Index(_) | Until::End => restored.time_ms.unwrap_or(0),
                },
                built: state.finish(&mut restored)?,
                restored,
                next_batch: None,
                warnings: Vec::new(),
                not_done: Vec::new(),
            });
        }
    }
}

pub(crate) struct Rebuilt<'t> {
    pub(super) timeline: &'t dyn Timeline,
    pub(super) interrupt: &'t Interrupt,
    bound: MemoryBound,
    built: Built,
    /// See `State::is_partial`.
    pub(super) is_partial: bool,
    /// The state of cluster mode.
    pub(super) slots: Option<SlotMap>,
    /// The log time at which this was the state.
    pub(super) moment_ms: i64,
    /// See `State::boundary`.
    boundary: (u64, BatchId),
    /// The applied prefix of the next batch.
    pub(super) next_batch: Option<BatchStart>,
    pub(crate) restored: Restored,
    /// Why it may not be what the user wants.
    pub(crate) warnings: Vec<String>,
    /// What the user has asked for and does not get.
    pub(crate) not_done: Vec<String>,
}

/// Receives a partition of the state, and whether it is the first.
type EachPart<'e> = &'e mut dyn FnMut(&Replay, bool) -> Result<(), DoctorError>;

impl<'t> Rebuilt<'t> {
    /// The batches that this state lacks, or has only a prefix of.
    pub(super) fn later_batches(&self) -> Result<BatchCursor<'t>, DoctorError> {
        batches_after(self.timeline, self.boundary)
    }

    /// Visits the state, in one part if it fits into memory. The first complete visit adds the
    /// counts and the digest to the report.
    ///
    /// # Errors
    /// If `each` fails, the log does not apply to this state, or interdependent keys exceed the
    /// memory limit.
    pub(crate) fn for_each_part(&mut self, each: EachPart<'_>) -> Result<(), DoctorError> {
        let (mut parts, mut keys) = (0, 0);
        let mut digest = self.restored.digest.is_empty().then(Digest::default);
        self.built.for_each_part(&mut |part| {
            self.interrupt.check()?;
            if let Some(why) = part.first_failure() {
                return Err(self.failed(format!(
                    "{why}; run again with a larger --memory to find the log entry that fails"
                )));
            }
            let is_first = parts == 0;
            each(part, is_first)?;
            parts += 1;
            keys += part.len();
            // All parts have the same users.
            digest = digest.map(|sum| {
                sum.plus(if is_first {
                    part.digest()
                } else {
                    part.digest_of_keys()
                })
            });
            Ok(())
        })?;
        if let Some(digest) = digest {
            (self.restored.parts, self.restored.keys) = (parts, keys);
            self.restored.digest = digest.to_string();
        }
        Ok(())
    }

    /// Where the volumes that its keys list are. Those of a part are complete once it is visited.
    pub(super) fn volumes(&self) -> Result<Volumes, DoctorError> {
        Ok(Volumes {
            made: self.built.volumes(),
            ..self.timeline.volumes()?
        })
    }

    /// Like [`Self::volumes`], with those that the log before its base can make.
    pub(super) fn supply(&self) -> Result<Supply<'t>, DoctorError> {
        Ok(Supply {
            files: self.volumes()?,
            timeline: self.timeline,
            base_index: self.restored.snapshot.as_ref().map_or(0, |it| it.index),
            bound: self.bound,
            interrupt: self.interrupt,
        })
    }

    /// Visits the state, and reads the volumes of the selected ledgers. The report says if one is lost.
    pub(crate) fn verify(&mut self, selection: &Selection) -> Result<(), DoctorError> {
        let mut listed = Vec::new();
        self.for_each_part(&mut |part, _| {
            listed.extend(part.selected_volumes(selection));
            Ok(())
        })?;
        self.deliver(listed, &Delivery::Verify)
    }

    /// Delivers volumes of a state that has been visited, and adds the lost ones to the report.
    pub(super) fn deliver(
        &mut self,
        mut listed: Vec<LedgerVolume>,
        to: &Delivery,
    ) -> Result<(), DoctorError> {
        if listed.is_empty() {
            return Ok(());
        }
        listed.retain(|it| !to.has(it.volume.name()));
        let losses = self
            .supply()?
            .copy(&listed, &mut |name, file| to.put(name, file))?;
        self.restored.lost_volumes = losses.iter().map(str::to_owned).collect();
        to.note_folder();
        Ok(())
    }

    /// Fails if a delivery has lost volumes, unless the user accepts that.
    pub(super) fn accept_losses(&self, on_loss: OnLoss) -> Result<(), DoctorError> {
        let mut losses = Losses::default();
        losses.extend(&self.restored.lost_volumes);
        let accepted = losses.accept(on_loss).map(drop);
        accepted.map_err(|lossy| self.failed(format!("not restored, because {lossy}")))
    }

    /// Whether a key of this name belonged to this state's shard.
    pub(super) fn owns(&self, name: &[u8]) -> bool {
        self.slots.as_ref().is_none_or(|map| map.owns_key(name))
    }

    /// The other shards that had selected slots.
    pub(crate) fn other_shards(&self, selection: &Selection) -> BTreeSet<u32> {
        let Some(map) = &self.slots else {
            return BTreeSet::new();
        };
        let (first, last) = selection.slots.unwrap_or((0, u16::MAX));
        let ranges = map
            .ranges()
            .iter()
            .filter(|it| it.first <= last && first <= it.last);
        ranges
            .map(|it| it.owner)
            .filter(|owner| *owner != map.shard)
            .collect()
    }

    pub(super) fn has_any(
        &mut self,
        is_wanted: impl Fn(&Stored<'_>) -> bool,
    ) -> Result<bool, DoctorError> {
        let mut is_found = false;
        let visit = self.for_each_part(&mut |part, _| {
            part.for_each_stored(&mut |key| {
                // A change stream is back after each flush, so it does not show that one removed anything.
                is_found = is_wanted(&key) && !part.is_change_stream(key.database(), key.name());
                // Only an error ends a visit.
                if is_found {
                    Err(DoctorError::Interrupted)
                } else {
                    Ok(())
                }
            })
        });
        if is_found {
            Ok(true)
        } else {
            visit.map(|()| false)
        }
    }

    pub(super) fn has_change_stream(&mut self, selection: &Selection) -> Result<bool, DoctorError> {
        let mut is_found = false;
        self.for_each_part(&mut |part, _| {
            for (database, name) in part.keyspace().change_rules.streams() {
                let stream = part.key(database.0.into(), name);
                is_found |= stream.is_some_and(|it| selection.wants_stored(&it));
            }
            Ok(())
        })?;
        Ok(is_found)
    }

    /// Names the selected slots whose keys were on other shards.
    pub(crate) fn name_foreign_slots(&mut self, selection: &Selection) {
        let (Some(map), Some((first, last))) = (&self.slots, selection.slots) else {
            return;
        };
        let foreign = slots_text((first..=last).filter(|slot| !map.owns(*slot)));
        if !foreign.is_empty() {
            self.not_done.push(format!(
 "slots {foreign} are NOT restored, because shard {} did not own them at that moment; `recover --shard` finds each slot's last state",
                map.shard
            ));
        }
    }

    /// Why the log may not have the state of this time.
    pub(crate) fn doubt_about(&self, time_ms: i64) -> Result<Option<String>, DoctorError> {
        let (timeline, last_index) = (self.timeline, self.restored.last_index);
        if !timeline.is_stopped_member() || self.restored.time_ms == Some(time_ms) {
            return Ok(None);
        }
        Ok(
            match timeline.entries(last_index + 1)?.next(self.interrupt)? {
                Next::Entry(_) => None,
                _ => Some(format!(
                    "this node is stopped and its log ends before {}, so it may lack writes; \
                 use a running node's directory, or --to-index {last_index}",
                    utc_text(WallClock::of(timeline, self.interrupt)?.wall_ms(time_ms))
                )),
            },
        )
    }

    pub(crate) fn failed(&self, what: String) -> DoctorError {
        let path = self.timeline.location().to_path_buf();
        DoctorError::NothingDone { path, what }
    }
}

fn batches_after(
    timeline: &dyn Timeline,
    (index, last): (u64, BatchId),
) -> Result<BatchCursor<'_>, DoctorError> {
    BatchCursor::open(timeline, index + 1, Chain::after(last))
}
