//! Recovers shards from the histories of a whole deployment.
//!
//! A plan says which log position each slot comes from. `restore` then rebuilds those states, and
//! writes one file for each shard.
//!
//! | file | job |
//! |---|---|
//! | `ownership` | reads which slots a shard has owned, and when |
//! | `one_moment` | plans all shards at one moment |
//! | `last_state` | plans one shard, with each of its slots at its last state |
//! | `report` | what was recovered, and what is in doubt |

mod last_state;
mod one_moment;
mod ownership;
mod report;

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::path::Path;

use holdfast_engine::hashing::hash_slot;
use holdfast_engine::slots::recovery::MOMENT_FIELD;
use holdfast_engine::slots::{self, LAST_SLOT, SlotMap, SlotRange};
use holdfast_files::shard_file_name;

use self::ownership::Ownership;
use self::report::{RecoveryReport, ShardReport, SourceReport};
use super::restore::{OnDamage, RestoreOptions, Target, Until, output};
use super::selection::{Selection, slots_text};
use crate::base::clock::utc_text;
use crate::base::error::DoctorError;
use crate::base::memory_bound::MemoryBound;
use crate::base::output_folder::OutputFolder;
use crate::base::progress::Interrupt;
use crate::base::report::shown_path;
use crate::encode::format::Form;
use crate::encode::loss_text;
use crate::inputs::timeline::Timeline;

/// What to recover.
#[derive(Clone, Copy)]
pub(crate) enum Goal {
    /// All shards, at this wall time or else at the newest possible one.
    Deployment(Option<i64>),
    /// One shard, while the others live on.
    Shard(u32),
}

/// The contents of one shard's file.
struct ShardPlan<'t> {
    map: SlotMap,
    moment_ms: i64,
    /// The first also gives the state other than keys.
    sources: Vec<Source<'t>>,
}

/// Slots that one replay rebuilds.
struct Source<'t> {
    timeline: &'t dyn Timeline,
    /// A slot that was given away within these indexes is taken as it was then.
    indexes: RangeInclusive<u64>,
    /// The time until which the last of the slots was there.
    until_ms: i64,
    slots: BTreeSet<u16>,
}

/// Writes the directory `output`, which appears only when it is complete.
pub(crate) fn recover(
    timelines: &[Box<dyn Timeline>],
    goal: Goal,
    output: &Path,
    bound: MemoryBound,
    interrupt: &Interrupt,
) -> Result<RecoveryReport, DoctorError> {
    let folder = OutputFolder::create(output)?;
    let shards = timelines
        .iter()
        .map(|it| Ownership::read(&**it, i64::MAX, interrupt));
    let mut shards = shards.collect::<Result<Vec<_>, _>>()?;
    shards.sort_by_key(Ownership::shard);
    check_belong_together(&shards)?;
    let mut report = RecoveryReport::default();
    report
        .warnings
        .extend(shards.iter().filter_map(|it| it.damage.clone()));
    if !matches!(goal, Goal::Deployment(Some(_))) {
        let replaced = shards.iter().filter(|it| was_replaced(it, &shards));
        report.warnings.extend(replaced.map(|it| {
            let (input, shard) = (shown_path(it.timeline.location()), it.shard());
            format!("{input} is from before an earlier recovery of shard {shard}, and lacks all writes since; look for a newer backup")
        }));
    }
    let plans = match goal {
        Goal::Deployment(time_ms) => one_moment::plan(&mut shards, time_ms, &mut report)?,
        Goal::Shard(shard) => vec![last_state::plan(&mut shards, shard, &mut report)?],
    };
    for plan in plans {
        let name = shard_file_name(plan.map.shard);
        let path = folder.temporary_path().join(&name);
        let keys = plan.write(goal, &path, bound, &mut report, interrupt)?;
        report.shards.push(ShardReport {
            shard: plan.map.shard,
            file: shown_path(&output.join(name)),
            keys,
            sources: plan.sources.iter().map(Source::report).collect(),
        });
    }
    folder.finish()?;
    Ok(report)
}

/// The state of cluster mode at the end of a timeline. `None` if it has none, or cannot be read.
pub(crate) fn last_slot_map(
    timeline: &dyn Timeline,
    interrupt: &Interrupt,
) -> Result<Option<SlotMap>, DoctorError> {
    let read = Ownership::read(timeline, i64::MAX, interrupt);
    interrupt.check()?;
    Ok(read.ok().map(|it| it.last().map.clone()))
}

fn check_belong_together(shards: &[Ownership<'_>]) -> Result<(), DoctorError> {
    for (one, next) in shards.iter().zip(shards.iter().skip(1)) {
        let other = shown_path(one.timeline.location());
        if one.last().map.deployment != next.last().map.deployment {
            return Err(next.failed(format!(
                "this input belongs to another deployment than {other}"
            )));
        } else if one.shard() == next.shard() {
            let shard = one.shard();
            return Err(next.failed(format!(
                "this input and {other} both belong to shard {shard}; give only one of them"
            )));
        }
    }
    Ok(())
}

/// Whether another history knows a later Raft group as this shard.
fn was_replaced(shard: &Ownership<'_>, all: &[Ownership<'_>]) -> bool {
    let mut known = all
        .iter()
        .filter_map(|it| it.last().map.shards.get(shard.shard()));
    // The group is 0 until a recovered shard has verified its slots.
    let own = shard
        .last()
        .map
        .shards
        .get(shard.shard())
        .filter(|own| own.group != 0);
    own.is_some_and(|own| {
        known.any(|it| it.version > own.version && ![0, own.group].contains(&it.group))
    })
}

impl ShardPlan<'_> {
    /// Returns the number of keys. Only one source is in memory at a time.
    fn write(
        &self,
        goal: Goal,
        path: &Path,
        bound: MemoryBound,
        report: &mut RecoveryReport,
        interrupt: &Interrupt,
    ) -> Result<u64, DoctorError> {
        let (keys, losses) = output::write_with(path, Form::Rdb17, interrupt, &mut |file| {
            file.add_field(MOMENT_FIELD, &self.moment_ms)?;
            match goal {
                // These files are then like those of a SHARD BACKUP. A cut that is named by its moment
                // tells the server that every shard must import its file.
                Goal::Deployment(_) => {
                    file.add_field(slots::FIELD, &self.map)?;
                    file.add_field(slots::backup::FIELD, &self.moment_ms)?;
                }
                Goal::Shard(_) => file.add_field(slots::RESTORED_FIELD, &self.map)?,
            }
            for (position, source) in self.sources.iter().enumerate() {
                let options = RestoreOptions {
                    until: Until::Index(*source.indexes.start()),
                    on_damage: OnDamage::Refuse,
                    output: None,
                    form: Form::Rdb17,
                    bound,
                };
                let bounds = source
                    .slots
                    .first()
                    .copied()
                    .zip(source.slots.last().copied());
                let needed = Selection {
                    slots: bounds.filter(|_| position > 0),
                    ..Selection::default()
                };
                let target = Target::new(source.timeline, &options, &needed, interrupt);
                let mut state = target.rebuild_keeping_slots(*source.indexes.end())?;
                file.add_state(&mut state, &|_, key| {
                    source.slots.contains(&hash_slot(key.name()))
                })?;
                let lost = state.restored.lost_volumes.iter();
                report
                    .warnings
                    .extend(lost.map(|it| format!("the output lacks {it}")));
                if position == 0 {
                    let notes = state.restored.notes.iter();
                    report
                        .notes
                        .extend(notes.map(|it| format!("shard {}: {it}", self.map.shard)));
                }
            }
            Ok(())
        })?;
        let losses = losses.iter().map(|(what, it)| loss_text::line(what, it));
        report.warnings.extend(losses);
        Ok(keys)
    }
}

impl Source<'_> {
    fn report(&self) -> SourceReport {
        SourceReport {
            input: shown_path(self.timeline.location()),
            slots: slots_text(self.slots.iter().copied()),
            index: *self.indexes.end(),
            time: utc_text(self.until_ms),
        }
    }
}

/// The newest that any of the maps knows about each slot and each shard, as a map for `own.shard`.
fn merged<'m>(own: &SlotMap, all: impl Iterator<Item = &'m SlotMap>) -> SlotMap {
    // Shards are numbered from 1, so this map takes every hint.
    let mut merged = own.common_part(0);
    for map in all {
        merged.learn(map.ranges());
        merged.shards.learn(0, &map.shards);
    }
    merged.common_part(own.shard)
}

/// Keeps a shard from serving slots whose keys are unknown.
fn disown(map: &mut SlotMap, slots: &[u16], report: &mut RecoveryReport) {
    for run in slots.chunk_by(|one, next| one + 1 == *next) {
        let (first, last) = (run[0], run[run.len() - 1]);
        // No shard has this id, so the server finds that the slots have no owner.
        map.assign(SlotRange {
            first,
            last,
            owner: 0,
            epoch: 0,
        });
        report.warnings.push(format!(
            "the recovered files lack slots {first}-{last}, which will have no owner; recover their keys by the \
             lost-shard runbook, or give them up with SHARD CLAIM"
        ));
    }
}

fn own_slots(map: &SlotMap) -> impl Iterator<Item = u16> {
    (0..=LAST_SLOT).filter(|slot| map.owns(*slot))
}
