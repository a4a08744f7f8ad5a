//! Plans the recovery of all shards to one moment: the newest time at which each slot has exactly
//! one owner whose history covers that time.
//!
//! That rule steps back over a gap, and over the handover of a move, when a slot has no owner or,
//! by skewed clocks, two.

use std::collections::BTreeSet;

use holdfast_engine::slots::backup::{self, Defect, Part};
use holdfast_engine::slots::members::ShardState;

use super::ownership::{Ownership, Span, has_write};
use super::report::RecoveryReport;
use super::{ShardPlan, Source, disown, merged, own_slots};
use crate::base::clock::utc_text;
use crate::base::error::DoctorError;
use crate::base::report::shown_path;
use crate::inputs::timeline::batch_cursor::BatchCursor;
use crate::inputs::timeline::batches::Chain;

/// Healthy backups and slot moves cost seconds. To go back further gets a warning.
const USUAL_LOSS_MS_MAX: i64 = 120_000;
const ALTERNATIVE: &str = "look for a later copy of that input, such as a data directory. Shards that are restored to different times can have the credit of a transfer without its debit, so --import takes their backups only with --allow-loss";

pub(super) fn plan<'t>(
    shards: &mut [Ownership<'t>],
    asked_ms: Option<i64>,
    report: &mut RecoveryReport,
) -> Result<Vec<ShardPlan<'t>>, DoctorError> {
    let moment_ms = choose(shards, asked_ms, report)?;
    let is_member = |span: &&Span| !is_retired(span, span.map.shard);
    let members: Vec<_> = shards
        .iter()
        .filter_map(|it| Some((it, it.at(moment_ms).filter(is_member)?)))
        .collect();
    let (mut plans, mut cuts) = (Vec::new(), Vec::new());
    for &(shard, span) in &members {
        let mut map = merged(&span.map, members.iter().map(|it| &it.1.map));
        // By a skewed clock, a hint can be from after the moment.
        for range in members.iter().flat_map(|it| it.1.map.own_ranges()) {
            if !map.ranges_in(range.first, range.last).eq([*range]) {
                map.assign(*range);
            }
        }
        let lost: Vec<_> = own_slots(&map)
            .filter(|slot| !span.map.owns(*slot))
            .collect();
        disown(&mut map, &lost, report);
        // The others would wait for a shard without a file. It has no slots.
        let ids: Vec<_> = map.shards.iter().map(|(id, _)| id).collect();
        for id in ids {
            match members
                .iter()
                .find(|it| it.1.map.shard == id)
                .and_then(|it| it.1.map.shards.get(id))
            {
                Some(own) => map.shards.put(id, own.clone()),
                None => map.shards.set_state(id, ShardState::Retired),
            }
        }
        let cut = Cut::find(shard, span, moment_ms)?;
        report.notes.extend(cut.describe_later_writes(map.shard));
        report.warnings.extend(shard.clock.doubt(moment_ms));
        let sources = vec![Source {
            timeline: shard.timeline,
            indexes: cut.index..=cut.index,
            until_ms: moment_ms,
            slots: own_slots(&map).collect(),
        }];
        plans.push(ShardPlan {
            map,
            moment_ms,
            sources,
        });
        cuts.push(cut);
    }
    let lost_ms = cuts
        .iter()
        .map(|it| it.last_ms - moment_ms)
        .max()
        .unwrap_or(0);
    if asked_ms.is_none() && lost_ms > USUAL_LOSS_MS_MAX {
        report.warnings.push(format!(
            "one input ends early, so the last {} s of the other shards' writes are left out; {ALTERNATIVE}",
            lost_ms / 1000
        ));
    }
    report.moment_ms = Some(moment_ms);
    report.tolerated_skew_ms = tolerated_skew_ms(&cuts);
    Ok(plans)
}

fn choose(
    shards: &mut [Ownership<'_>],
    asked_ms: Option<i64>,
    report: &mut RecoveryReport,
) -> Result<i64, DoctorError> {
    let is_removed = |id| shards.iter().any(|it| is_retired(it.last(), id));
    let shortest = shards
        .iter()
        .min_by_key(|it| (is_removed(it.shard()), it.last().until_ms));
    let shortest = shortest.expect("the command line needs an input");
    let (end_ms, path) = (
        shortest.last().until_ms,
        shortest.timeline.location().to_path_buf(),
    );
    let ends = format!("{} ends first, at {}", shown_path(&path), utc_text(end_ms));
    match asked_ms.filter(|it| *it > end_ms) {
        Some(asked_ms) => report.warnings.push(format!(
            "the requested time {} is not covered by all inputs: {ends}",
            utc_text(asked_ms)
        )),
        None => report.notes.push(ends),
    }
    let wanted_ms = asked_ms.map_or(end_ms, |it| it.min(end_ms));
    shards
        .iter_mut()
        .try_for_each(|it| it.reach_back(wanted_ms))?;
    let Some(obstacle) = obstacle_at(shards, wanted_ms) else {
        return Ok(wanted_ms);
    };
    let why = format!("at {} {obstacle}", utc_text(wanted_ms));
    // Without one of the shards, the search would go back to before that shard was added.
    if !matches!(obstacle, Obstacle::NotGiven(_)) {
        for since_ms in [wanted_ms, i64::MIN] {
            shards
                .iter_mut()
                .try_for_each(|it| it.reach_back(since_ms))?;
            let ends: BTreeSet<_> = shards
                .iter()
                .flat_map(|it| &it.spans)
                .map(|it| it.until_ms)
                .collect();
            if let Some(&found_ms) = ends
                .range(..wanted_ms)
                .rfind(|it| obstacle_at(shards, **it).is_none())
            {
                let remark = format!(
                    "{why}, so the recovery point is {} ms earlier",
                    wanted_ms - found_ms
                );
                match obstacle {
                    Obstacle::Handover(..) if wanted_ms - found_ms <= USUAL_LOSS_MS_MAX => {
                        report.notes.push(remark);
                    }
                    _ => report.warnings.push(remark),
                }
                return Ok(found_ms);
            }
        }
    }
    let what = match obstacle {
        Obstacle::NotGiven(_) => format!(
            "{why}; add that shard's backup or data directory to the command. If it has none, recover each of the others with --shard"
        ),
        _ => format!(
            "this input has no moment in common with all other shards: {why}; {ALTERNATIVE}"
        ),
    };
    Err(DoctorError::NothingDone { path, what })
}

fn is_retired(span: &Span, shard: u32) -> bool {
    span.map
        .shards
        .get(shard)
        .is_some_and(|it| it.state == ShardState::Retired)
}

/// Why the deployment cannot be recovered to some time.
#[derive(Clone, Copy, Debug, thiserror::Error)]
enum Obstacle {
    #[error("shard {0} had slots, but its backup is not among the inputs")]
    NotGiven(u32),
    #[error("no input has data from cluster mode at that time")]
    TooEarly,
    #[error("the history of shard {0} has a gap at that time, or begins later")]
    NotCovered(u32),
    #[error("slots {0}-{1} were changing owners")]
    Handover(u16, u16),
}

/// The most serious obstacle at a time.
fn obstacle_at(shards: &[Ownership<'_>], time_ms: i64) -> Option<Obstacle> {
    let part = |span: &Span| Part {
        name: String::new(),
        map: span.map.clone(),
        cut: None,
    };
    let parts: Vec<_> = shards
        .iter()
        .filter_map(|it| it.at(time_ms))
        .map(part)
        .collect();
    let mut found = parts.is_empty().then_some(Obstacle::TooEarly);
    for defect in backup::defects(&parts) {
        match defect {
            Defect::Unowned { shard, .. } if parts.iter().all(|it| it.map.shard != shard) => {
                if shards.iter().all(|it| it.shard() != shard) {
                    return Some(Obstacle::NotGiven(shard));
                }
                found = Some(Obstacle::NotCovered(shard));
            }
            Defect::Unowned { slots, shard } if were_lost(shards, &parts, shard, slots) => {}
            Defect::Unowned { slots, .. } | Defect::OwnedTwice { slots, .. } => {
                found.get_or_insert(Obstacle::Handover(slots.0, slots.1));
            }
            Defect::Deployments(..) | Defect::Cuts(..) => {}
        }
    }
    found
}

/// Whether slots have no owner because `shard` lost them in an earlier recovery. If they have
/// had an owner since, they are in a handover that skewed clocks hide.
fn were_lost(
    shards: &[Ownership<'_>],
    parts: &[Part],
    shard: u32,
    (first, last): (u16, u16),
) -> bool {
    let mut moves = parts.iter().filter_map(|it| it.map.open_move());
    let are_owned_after = |time_ms| {
        let mut spans = shards.iter().flat_map(|it| &it.spans);
        spans.any(|it| it.until_ms > time_ms && (first..=last).any(|slot| it.map.owns(slot)))
    };
    parts
        .iter()
        .filter(|it| it.map.shard == shard)
        .filter_map(|it| it.map.recovery())
        .any(|recovery| !are_owned_after(recovery.imported_ms))
        && !moves.any(|open| open.first <= last && first <= open.last)
}

/// Where the moment divides one shard's log.
#[derive(Debug, Default)]
struct Cut {
    index: u64,
    /// No write before the cut is later than this, and none after it is earlier than `next_ms`.
    written_ms: i64,
    next_ms: i64,
    /// The batches with writes after it, and the time of the last.
    later_count: u64,
    last_ms: i64,
}

impl Cut {
    fn find(shard: &Ownership<'_>, span: &Span, moment_ms: i64) -> Result<Self, DoctorError> {
        let after = |index, written_ms| Self {
            index,
            written_ms,
            next_ms: shard.last().until_ms + 1,
            later_count: 0,
            last_ms: moment_ms,
        };
        let mut cut = after(span.first_index, span.written_ms);
        let mut batches = BatchCursor::open(shard.timeline, cut.index + 1, Chain::default())?;
        while let Some(batch) = batches.next(shard.last().last_index, shard.interrupt)? {
            let (time_ms, is_write) = (shard.clock.wall_ms(batch.time_ms), has_write(&batch));
            if time_ms <= moment_ms && batch.index <= span.last_index {
                cut = after(batch.index, if is_write { time_ms } else { cut.written_ms });
            } else if is_write {
                cut.next_ms = cut.next_ms.min(time_ms);
                cut.later_count += 1;
                cut.last_ms = time_ms;
            }
        }
        if batches.resumed_at.is_some() {
            cut.next_ms = cut.next_ms.min(span.until_ms + 1);
        }
        Ok(cut)
    }

    fn describe_later_writes(&self, shard: u32) -> Option<String> {
        let (count, since) = (self.later_count, utc_text(self.next_ms));
        (count > 0).then(|| format!("shard {shard}: {count} later batches of writes are left out; `history --since {since}` lists them"))
    }
}

/// The least skew at which a recovered write can really have followed one that another shard lacks.
fn tolerated_skew_ms(cuts: &[Cut]) -> Option<i64> {
    let distances = cuts.iter().enumerate().flat_map(|(position, kept)| {
        let others = cuts.iter().enumerate().filter(move |it| it.0 != position);
        others.map(|(_, lost)| (lost.next_ms - kept.written_ms).max(0))
    });
    distances.min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skew_matters_only_between_writes_of_different_shards() {
        let cuts = [(99, 101), (60, 130), (10, 500)].map(|(written_ms, next_ms)| Cut {
            written_ms,
            next_ms,
            ..Cut::default()
        });
        assert_eq!(tolerated_skew_ms(&cuts), Some(31));
        assert_eq!(tolerated_skew_ms(&cuts[..1]), None);
    }
}
