//! Decides whether a new cluster that imports the data of one shard becomes that shard.
//!
//! By default it does so only at the shard's address. A copy that is restored elsewhere, for a test
//! or an audit, must not take the place of the real shard. In cluster mode it must not take all slots
//! either, so there it becomes that shard of a separate deployment: see `claims::detach`.

use std::path::Path;

use holdfast_engine::number::parse_i64;
use holdfast_engine::slots::members::{ShardNode, ShardState};
use holdfast_engine::slots::recovery::{MOMENT_FIELD, Recovery};
use holdfast_engine::slots::{self, SlotMap, backup};
use holdfast_files::{Losses, Names, leading_fields, locate, shard_file_name};

use super::source::SourceError;
use super::{files, in_background, shards, wait_until};
use crate::node::core::{Core, Shared};
use crate::platform::digest;
use crate::raft_group::clock::leader_wall_ms;
use crate::shards as sharding;
use crate::shards::link::wire::Destination;
use crate::shards::peers::maps;
use crate::shards::plans::import::is_for_all_shards;
use crate::shards::plans::report;
use crate::shards::{claims, link, strangers};

/// The map of the shard that this group becomes by importing `path`, if any, and what it then lacks of the other shards.
///
/// # Errors
/// The group must become a shard and cannot, the shard still runs, or this group is another shard.
pub(super) async fn to_adopt(
    shared: &Shared,
    path: &Path,
) -> Result<(Option<SlotMap>, Losses), SourceError> {
    let refused = |problem: String| SourceError::Shards {
        path: path.to_owned(),
        problem,
    };
    // Data from before the first SHARD ADD names no address, so only a poll can tell.
    wait_until(shared, |core| !strangers::awaits_polls(core)).await;
    refuse_all_shards(shared, path).await?;
    let (source, names) = (path.to_owned(), files::names(&shared.borrow().config));
    let now_ms = leader_wall_ms(&shared.borrow().group);
    let found = in_background(move || map_in(&source, &names, None, now_ms)).await?;
    let chosen = choose(&shared.borrow(), found.clone());
    let Some(map) = chosen.map_err(refused)? else {
        return Ok((None, lacks_others(&shared.borrow(), found.as_ref())));
    };
    for address in addresses(&map) {
        if link::belongs_to(shared, address, Destination::of(&map)).await {
            return Err(refused(format!(
                "shard {} still has a node at {address}; recover from that node, which loses less, or stop it",
                map.shard
            )));
        }
    }
    let losses = lacks_common_moment(shared, &map).await;
    Ok((Some(map), losses))
}

/// The loss of a database that is no shard, and takes the data of one.
fn lacks_others(core: &Core, found: Option<&SlotMap>) -> Losses {
    let is_wanted = core.config.sharding.imports_as_shard == Some(false);
    let part = found.filter(|map| has_others(map) && !is_wanted);
    let mut losses = Losses::default();
    losses.extend(part.map(|map| only_a_part(map, "import the files of all shards")));
    losses
}

/// Shards that are lost together must come back at one moment, or a transfer between them may be there
/// in part. So a shard that runs must not have gone back to another moment, and if one does not run, the
/// data must be of a cut through all shards.
async fn lacks_common_moment(shared: &Shared, map: &SlotMap) -> Losses {
    let (mut losses, own, deployment) = (Losses::default(), map.recovery(), map.deployment);
    for (shard, record) in map.shards.live().filter(|(id, _)| *id != map.shard) {
        let (to, mut answering) = (Destination { deployment, shard }, Vec::new());
        for node in &record.nodes {
            if link::belongs_to(shared, &node.peer_address, to).await {
                answering.push(node.peer_address.clone());
                break;
            }
        }
        let fault = if answering.is_empty() {
            let is_of_cut = own.is_some_and(|it| it.cut != 0);
            (!is_of_cut).then_some("does not answer, and may come back at")
        } else {
            let other = report::recovery_of(shared, to, &answering).await;
            let conflicts = own
                .zip(other)
                .is_some_and(|(own, other)| own.conflicts_with(other));
            conflicts.then_some("was recovered to")
        };
        losses.extend(fault.map(|fault| {
            format!(
                "shard {shard} {fault} another moment than this data of shard {}; if both were lost, stop all shards, \
                 and import the files of one run of `holdfast-doctor recover`, as in {}",
                map.shard,
                strangers::RUNBOOK
            )
        }));
    }
    losses
}

/// Refuses the files of all shards at the address of one. Each shard would do the same, and serve every key.
///
/// # Errors
/// This group is in the place of one of those shards, and is no member of a deployment.
pub(super) async fn refuse_all_shards(shared: &Shared, path: &Path) -> Result<(), SourceError> {
    let source = path.to_owned();
    let maps = in_background(move || shards::maps_of_backup(&source)).await?;
    let core = &*shared.borrow();
    let is_member = |map: &SlotMap| {
        let own = core.group.keyspace().slots.as_ref();
        own.is_some_and(|own| !sharding::is_alone(own) || own.deployment == map.deployment)
    };
    let may_be_shard =
        !core.config.cluster.is_empty() && core.config.sharding.imports_as_shard != Some(false);
    let is_own = |map: &&SlotMap| may_be_shard && !is_member(map) && is_in_place_of(core, map);
    let Some(&SlotMap { shard, .. }) = maps.iter().find(is_own) else {
        return Ok(());
    };
    Err(SourceError::Shards {
        path: path.to_owned(),
        problem: format!(
            "this is the data of all shards, and this group has the address of shard {shard}; start it with `--import {}` \
             as in {}, or add `--holdfast-import-as-shard no` to merge all shards into one separate database",
            path.join(shard_file_name(shard)).display(),
            strangers::RUNBOOK
        ),
    })
}

/// What a running database lacks if the data of one of several shards is all that it is to hold.
pub(super) async fn losses_of_one_shard(
    shared: &Shared,
    path: &Path,
) -> Result<Losses, SourceError> {
    let (own, names) = {
        let core = &*shared.borrow();
        let own = sharding::slot_map(core).map(std::borrow::Cow::into_owned);
        if own.as_ref().is_some_and(|own| !sharding::is_alone(own)) && !is_for_all_shards(core) {
            return Ok(Losses::default());
        }
        (own, files::names(&core.config))
    };
    let source = path.to_owned();
    let found = in_background(move || map_in(&source, &names, own.as_ref(), 0)).await?;
    Ok(lacks_others(&shared.borrow(), found.as_ref()))
}

fn choose(core: &Core, found: Option<SlotMap>) -> Result<Option<SlotMap>, String> {
    let has_peer_port = !core.config.cluster.is_empty();
    let stays_shard = sharding::is_on(core) || core.config.sharding.imports_as_copy;
    match (core.config.sharding.imports_as_shard, found) {
        (Some(true), _) if !has_peer_port => Err(
            "`holdfast-import-as-shard yes` needs `cluster`, which may list only this node"
                .to_owned(),
        ),
        (Some(true), None) => Err(
            "`holdfast-import-as-shard yes` needs the backup or the snapshot of one whole shard"
                .to_owned(),
        ),
        (Some(true), map) => Ok(map),
        (None, Some(map)) if has_peer_port && is_in_place_of(core, &map) => Ok(Some(map)),
        (None, Some(map)) if has_peer_port && let Some(other) = listed_as(core, &map) => {
            Err(format!(
                "this is the data of shard {}, and lists this group's address as shard {other}; import the file of shard {other}, \
             or add `--holdfast-import-as-shard no` for a separate database",
                map.shard
            ))
        }
        (None, Some(map)) if stays_shard && has_others(&map) => match has_peer_port {
            true => Ok(Some(claims::detach(map))),
            false => Err(only_a_part(&map, "set `cluster`, which a shard needs")),
        },
        (Some(false) | None, _) => Ok(None),
    }
}

fn has_others(map: &SlotMap) -> bool {
    sharding::other_shards(map).next().is_some()
}

fn only_a_part(map: &SlotMap, remedy: &str) -> String {
    format!(
        "this is the data of shard {} alone, and the keys of the other shards would read as missing; {remedy}, \
         or set `holdfast-import-as-shard no` to serve all slots from this part; see {}",
        map.shard,
        strangers::RUNBOOK
    )
}

/// The map in the source, if that is one shard's data. The import itself reports a bad source.
fn map_in(path: &Path, names: &Names, own: Option<&SlotMap>, now_ms: i64) -> Option<SlotMap> {
    if shards::dumps(path, own).ok()?.is_some() {
        return None;
    }
    let files = locate(path, names).ok()?.data.files();
    let file = files.first()?;
    let [of_snapshot, restored] = leading_fields(file, [slots::FIELD, slots::RESTORED_FIELD]);
    let map = SlotMap::parse(&of_snapshot.or(restored)?)?;
    (!sharding::is_retired(&map)).then(|| map.with_recovery(recovery_from(file, now_ms)))
}

fn recovery_from(file: &Path, imported_ms: i64) -> Option<Recovery> {
    let [moment, log_time, cut] =
        leading_fields(file, [MOMENT_FIELD, b"hf-log-time", backup::FIELD]);
    Some(Recovery {
        moment_ms: parse_i64(&moment.or(log_time)?)?,
        imported_ms,
        cut: cut.map_or(0, |cut| digest::digest([&*cut])),
    })
}

fn is_in_place_of(core: &Core, map: &SlotMap) -> bool {
    let own = maps::own_record(core, ShardState::Active).nodes;
    let is_own = |address: &str| own.iter().any(|node| node.peer_address == address);
    addresses(map).any(is_own) || strangers::mistaken_for(core) == Some(Destination::of(map))
}

/// The shard that had one of this group's addresses.
fn listed_as(core: &Core, map: &SlotMap) -> Option<u32> {
    let own = maps::own_record(core, ShardState::Active).nodes;
    let is_own = |node: &ShardNode| own.iter().any(|it| it.peer_address == node.peer_address);
    let found = map
        .shards
        .live()
        .find(|(_, record)| record.nodes.iter().any(is_own));
    found.map(|(shard, _)| shard)
}

/// The peer addresses that the shard had.
fn addresses(map: &SlotMap) -> impl Iterator<Item = &str> {
    let nodes = map
        .shards
        .get(map.shard)
        .into_iter()
        .flat_map(|it| &it.nodes);
    nodes.map(|node| node.peer_address.as_str())
}
