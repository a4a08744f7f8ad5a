//! Claims to slots that may be out of date, and slots that nobody claims.
//!
//! `--force-new-cluster` and a restore can bring back the claim to a slot that has moved on. Both
//! give the group a new cluster id, so a shard whose record names another id is *fenced*: it serves
//! no keys until it has compared maps with all other shards.

use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::slots::members::{ShardRecord, ShardState};
use holdfast_engine::slots::moves::{Side, Step};
use holdfast_engine::slots::{SlotMap, SlotMode, SlotRange};
use tracing::{debug, error, info, warn};

use super::link::Answer;
use super::moves::clients;
use super::peers::maps;
use crate::node::core::{Core, Shared};
use crate::node::effects::completion;
use crate::node::effects::internal;
use crate::node::timed;
use crate::platform::digest;
use crate::shards;

/// How far an epoch rises when slots are taken without a move. A lost log may have raised it by one.
const SEIZURE_STEP: u64 = 2;

/// In a shard's record, a cluster id that no group has.
const NO_GROUP: u128 = 0;

const INTERRUPTED: &str = "TRYAGAIN this node cannot write now; nothing was changed";

/// Whether this shard's claims were made by another cluster.
pub(super) fn are_unverified(core: &Core) -> bool {
    let map = core.group.keyspace().slots.as_ref();
    let record = map.and_then(|map| map.shards.get(map.shard));
    record.is_some_and(|it| it.group != shards::group_id(&core.group) && it.state.is_live())
}

/// Fences a node that starts to lead, unless its claims are verified.
pub(super) fn check(core: &mut Core) {
    core.features.shards.is_fenced = are_unverified(core);
    if core.features.shards.is_fenced {
        warn!("this shard was recovered, and serves no keys until all other shards have answered");
    }
}

/// Lifts the fence of a former leader whose successor has verified the claims.
pub(super) fn review(core: &mut Core) {
    if core.features.shards.is_fenced && !core.group.is_leading() {
        core.features.shards.is_fenced = are_unverified(core);
    }
}

/// Turns a saved map into that of a separate deployment, which has no address of the original. SHARD ADD
/// then tells its shards of each other.
///
/// The files of one cut get the same id. Its upper half stays, so that the doctor knows whose backups it may take over.
pub(crate) fn detach(mut saved: SlotMap) -> SlotMap {
    let cut = saved.recovery().map_or(0, |it| it.cut);
    let id = [&saved.deployment.to_be_bytes()[..], &cut.to_be_bytes()];
    saved.deployment ^= u128::from(digest::digest(id));
    for (shard, record) in saved.shards.clone().iter() {
        // Any record that the shard itself logs has a higher version.
        let unknown = ShardRecord {
            version: 0,
            state: record.state,
            group: NO_GROUP,
            nodes: Vec::new(),
        };
        saved.shards.put(shard, unknown);
    }
    saved
}

/// On the leader, makes this group the shard whose data it has imported. `saved` is that data's map.
pub(crate) fn adopt(core: &mut Core, saved: &SlotMap) {
    // The plan is outdated, and the keys of an incoming move were not imported.
    let mut map = saved
        .common_part(saved.shard)
        .with_recovery(saved.recovery());
    map.shards.set_state(map.shard, ShardState::Active);
    // The target may still wait for this decision, with the only copy of the keys.
    if let Some(open) = saved.open_move().filter(|it| it.side == Side::Giving) {
        map.apply_step(Step::Give, *open);
    }
    let shard = map.shard;
    if map.shards.get(shard).is_some_and(|it| it.nodes.is_empty()) {
        map.shards
            .put(shard, maps::own_record(core, ShardState::Active));
        warn!(
            shard,
            "this group is a shard of a restored deployment, and serves once SHARD ADD has named all others"
        );
    } else {
        warn!(
            shard,
            "this group replaces a lost shard; writes since its backup are lost"
        );
    }
    mark_unverified(&mut map);
    shards::log(&mut core.group, map);
    // Shards that were added after the backup can reach this one only from now on.
    shards::strangers::start(core);
    shards::start_leading(core);
}

/// Whether `ours` is from before the deployment grew. A shard that is alone gives out the next id
/// itself, so only an old copy of it can hear of a new shard from others.
pub(super) fn predates(ours: &SlotMap, theirs: &SlotMap) -> bool {
    shards::is_alone(ours) && ours.shards.get(theirs.shard).is_none()
}

/// Makes every leader with this map verify its claims.
pub(super) fn mark_unverified(map: &mut SlotMap) {
    if let Some(logged) = map.shards.get(map.shard) {
        let record = ShardRecord {
            version: logged.version + 1,
            group: NO_GROUP,
            ..logged.clone()
        };
        map.shards.put(map.shard, record);
        if !shards::is_alone(map) {
            map.mode = SlotMode::Strict;
        }
    }
}

/// Whether `theirs` shows that another group has since been recovered as this shard.
pub(super) fn is_replaced(core: &Core, ours: &SlotMap, theirs: &SlotMap) -> bool {
    let records = ours
        .shards
        .get(ours.shard)
        .zip(theirs.shards.get(ours.shard));
    let is_outranked = records.is_some_and(|(own, known)| {
        known.group != own.group && known.version >= own.version && known.state.is_live()
    });
    is_outranked && !are_unverified(core)
}

/// Lifts the fence if all other shards answer.
pub(super) async fn verify(shared: &Shared) {
    let others = match ask_all(shared, &[]).await {
        Ok(others) => others,
        Err(error) => return debug!(%error, "cannot verify this shard's slots"),
    };
    let core = &mut *shared.borrow_mut();
    let Some(mut map) = current_map(core, &others, &[]) else {
        return;
    };
    // Any remaining range with a higher epoch belongs to an unfinished move whose record this shard has
    // lost.
    for theirs in &others {
        let outdated = overlaps(&map, theirs).filter(|(own, hint)| hint.epoch > own.epoch);
        for (own, hint) in outdated.collect::<Vec<_>>() {
            let (owner, epoch) = (own.owner, hint.epoch + 1);
            map.assign(SlotRange {
                owner,
                epoch,
                ..hint
            });
        }
    }
    if let Some(logged) = map.shards.get(map.shard) {
        let record = ShardRecord {
            version: logged.version + 1,
            ..maps::own_record(core, logged.state)
        };
        map.shards.put(map.shard, record);
    }
    shards::log_and_propagate(core, map);
    core.features.shards.is_fenced = false;
    info!("all other shards have answered; this shard serves its slots");
}

/// The slots of this shard that have moved, according to another shard's map, with their new owners.
pub(super) fn superseded(ours: &SlotMap, theirs: &SlotMap) -> Vec<SlotRange> {
    let has_moved_on = |(own, hint): &(SlotRange, SlotRange)| {
        if hint.owner == ours.shard {
            false
        } else if hint.owner == theirs.shard {
            // Two shards may have run SHARD CLAIM at once. The lower id wins.
            (hint.epoch, own.owner) > (own.epoch, hint.owner)
        } else {
            // The next epoch may be that of a lost move whose target never took the keys.
            hint.epoch > own.epoch + 1
        }
    };
    let lost = overlaps(ours, theirs).filter(has_moved_on);
    lost.map(|(_, hint)| hint).collect()
}

/// Each own range of `ours`, with each part of it as `theirs` knows it.
fn overlaps<'a>(
    ours: &'a SlotMap,
    theirs: &'a SlotMap,
) -> impl Iterator<Item = (SlotRange, SlotRange)> + 'a {
    ours.own_ranges().flat_map(move |own| {
        let hints = theirs.ranges_in(own.first, own.last);
        hints.map(move |hint| (*own, hint))
    })
}

/// On the leader, logs the new owners of own slots, and deletes their keys. A shard that the others
/// have forgotten keeps the keys, because there is no other copy.
pub(super) fn give_up(core: &mut Core, lost: &[SlotRange]) {
    for range in lost {
        let Some(mut map) = core.group.keyspace().slots.clone() else {
            return;
        };
        let keys_in = |slot| core.group.keyspace().slot_len(DatabaseIndex(0), slot);
        let keys: usize = (range.first..=range.last).map(keys_in).sum();
        error!(%range, keys, "ALARM: these slots belong to another shard; dropping an outdated claim");
        map.assign(*range);
        let is_forgotten = shards::is_retired(&map);
        shards::log(&mut core.group, map);
        clients::on_give(core, range.first..=range.last);
        clients::on_done(core);
        if !is_forgotten {
            timed::part(core, "slot-flush", |core| {
                (range.first..=range.last).for_each(|slot| delete_keys(core, slot));
            });
        }
        completion::propagate(core);
    }
}

fn delete_keys(core: &mut Core, slot: u16) {
    let database = DatabaseIndex(0);
    let entries = core.group.keyspace().iter_slot(database, slot);
    let keys: Vec<Box<[u8]>> = entries.map(|entry| entry.key().into()).collect();
    for key in keys {
        internal::execute(core, database, &[b"UNLINK", &key]).expect("UNLINK takes any key");
    }
}

/// `SHARD FORGET`: retires shards that are gone for good, and takes their slots without their keys.
pub(crate) async fn forget(shared: Shared, gone: Vec<u32>) -> Result<Answer, String> {
    let others = ask_all(&shared, &gone).await?;
    let core = &mut *shared.borrow_mut();
    let mut map = current_map(core, &others, &gone).ok_or(INTERRUPTED)?;
    let ranges = map.ranges().iter().filter(|it| gone.contains(&it.owner));
    let mut ranges: Vec<_> = ranges.copied().collect();
    // Slots that a forgotten shard has given away, but whose target will never hear of that.
    for theirs in &others {
        let open = theirs
            .open_move()
            .filter(|it| theirs.is_staging() && gone.contains(&it.peer));
        if let Some(open) = open {
            let given = map.ranges_in(open.first, open.last);
            ranges.extend(given.filter(|it| (it.owner, it.epoch) == (theirs.shard, open.epoch)));
        }
    }
    for shard in &gone {
        map.shards.set_state(*shard, ShardState::Retired);
    }
    warn!(?gone, "forgetting shards; their keys are lost");
    Ok(seize(core, map, &others, &ranges))
}

/// `SHARD CLAIM`: takes the slots of a range that no shard owns.
pub(crate) async fn claim(shared: Shared, first: u16, last: u16) -> Result<Answer, String> {
    // One round could miss a slot that moves meanwhile.
    let earlier = ask_all(&shared, &[]).await?;
    let others = ask_all(&shared, &[]).await?;
    let core = &mut *shared.borrow_mut();
    let map = current_map(core, &others, &[]).ok_or(INTERRUPTED)?;
    let is_unchanged = |(old, new): (&SlotMap, &SlotMap)| old.own_ranges().eq(new.own_ranges());
    let is_moving = |it: &SlotMap| it.open_move().is_some();
    if earlier.iter().chain(&others).chain([&map]).any(is_moving)
        || earlier.len() != others.len()
        || !earlier.iter().zip(&others).all(is_unchanged)
    {
        return Err("TRYAGAIN slots are moving; nothing was changed".to_owned());
    }
    let mut ownerless: Vec<SlotRange> = Vec::new();
    for slot in first..=last {
        if map.owns(slot) || others.iter().any(|theirs| theirs.owns(slot)) {
            continue;
        }
        match ownerless.last_mut() {
            Some(range) if range.last + 1 == slot => range.last = slot,
            _ => ownerless.push(SlotRange {
                first: slot,
                last: slot,
                ..*map.range_of(slot)
            }),
        }
    }
    Ok(seize(core, map, &others, &ownerless))
}

/// Takes ranges at an epoch that no shard has seen, and replies with the number of their slots.
fn seize(core: &mut Core, mut map: SlotMap, others: &[SlotMap], ranges: &[SlotRange]) -> Answer {
    let mut slots_count = 0;
    for &SlotRange { first, last, .. } in ranges {
        let known = others.iter().chain([&map]);
        let epochs = known.flat_map(|it| it.ranges_in(first, last).map(|range| range.epoch));
        let range = SlotRange {
            first,
            last,
            owner: map.shard,
            epoch: epochs.max().unwrap_or_default() + SEIZURE_STEP,
        };
        warn!(%range, "taking slots without their keys");
        map.assign(range);
        slots_count += i64::from(last - first) + 1;
    }
    shards::log_and_propagate(core, map);
    Answer::Integer(slots_count)
}

/// Exchanges maps with every other shard but those that are `gone`, and returns theirs.
async fn ask_all(shared: &Shared, gone: &[u32]) -> Result<Vec<SlotMap>, String> {
    let mut others = Vec::new();
    loop {
        let Some(shard) = next_unasked(&shared.borrow(), &others, gone) else {
            return Ok(others);
        };
        let answered = maps::exchange(shared, shard).await;
        others.push(answered.map_err(|error| format!("ERR shard {shard} must answer: {error}"))?);
    }
}

fn next_unasked(core: &Core, asked: &[SlotMap], gone: &[u32]) -> Option<u32> {
    let mut shards = shards::other_shards(core.group.keyspace().slots.as_ref()?);
    shards.find(|shard| !gone.contains(shard) && asked.iter().all(|it| it.shard != *shard))
}

/// The map, if this node may change it on the strength of these answers.
fn current_map(core: &Core, asked: &[SlotMap], gone: &[u32]) -> Option<SlotMap> {
    let may_change = shards::may_log(core) && next_unasked(core, asked, gone).is_none();
    core.group.keyspace().slots.clone().filter(|_| may_change)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_claim_ends_only_on_proof_that_the_slots_have_moved_on() {
        let map = |shard: u32, range: &str| {
            SlotMap::parse(format!("ab {shard} strict 0-16383:{range}").as_bytes()).expect(range)
        };
        for (shard, range, is_lost) in [
            (3, "3:6", true),
            (3, "3:4", false),
            (3, "3:5", false),
            (1, "1:5", true),
            (3, "4:6", false),
            (3, "4:7", true),
            (3, "2:9", false),
        ] {
            let lost = superseded(&map(2, "2:5"), &map(shard, range));
            assert_eq!(!lost.is_empty(), is_lost, "shard {shard} knows {range}");
        }
    }
}
