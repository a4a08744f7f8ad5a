//! Cluster mode: this Raft group as one shard of a deployment.
//!
//! - here: whether the mode is on, and changes of the replicated [`SlotMap`]
//! - `members`: the nodes and their addresses, as cluster clients see them
//! - `strict`: what strict mode refuses, and open mode counts
//! - `link`, `background`: requests to other shards, and the commands that wait for them
//! - `accept`: the other side of those requests
//! - `peers`: what is known about other shards, and how it spreads
//! - `moves`: moving slots to another shard
//! - `plans`: rebalancing, removing shards, and backups and imports of all shards
//! - `pinned`: the slots of change streams, which move last
//! - `relay`: PUBLISH across shards
//! - `claims`, `ownerless`: outdated claims to slots, and slots without an owner
//! - `strangers`: a group at the address of a shard that it is not
//! - `watermark`: shows a recovery how long this shard was idle
//! - `commands`, `info`, `events`: CLUSTER and SHARD; INFO cluster; lines for the status page

pub(crate) mod accept;
pub(crate) mod background;
pub(crate) mod claims;
pub(crate) mod commands;
pub(crate) mod events;
pub(crate) mod info;
pub(crate) mod link;
mod members;
pub(crate) mod moves;
pub(crate) mod ownerless;
pub(crate) mod peers;
mod pinned;
pub(crate) mod plans;
pub(crate) mod relay;
pub(crate) mod series;
pub(crate) mod strangers;
pub(crate) mod strict;
mod watermark;

use std::borrow::Cow;
use std::cell::RefCell;
use std::rc::{Rc, Weak};

use holdfast_engine::slots::members::ShardState;
use holdfast_engine::slots::{self, SlotMap, SlotMode, SlotRange};
use tokio::task::LocalSet;
use tracing::{error, info, warn};

use crate::client::acl::older_words::compared_form;
use crate::client::acl::shared_password;
use crate::node::core::{Core, Shared};
use crate::node::effects::completion;
use crate::node::effects::internal;
use crate::node::{features, timed};
use crate::platform::digest::digest;
use crate::raft_group::RaftGroup;
use crate::raft_group::role::Space;
pub(crate) use members::redirect;

/// The state of cluster mode that is not replicated.
#[derive(Debug, Default)]
pub(crate) struct Sharding {
    pub(crate) links: link::Links,
    pub(crate) moves: moves::Moves,
    pub(crate) relay: relay::Relay,
    peers: peers::Peers,
    plans: plans::Plans,
    /// See [`is_fenced`].
    pub(crate) is_fenced: bool,
    pub(crate) evidence: strangers::Evidence,
    /// The slots that this node, as the leader, has found its shard to have lost.
    lost_ranges: Vec<SlotRange>,
    watermark: Option<watermark::Watermark>,
    /// Lets a command start a task.
    core: Weak<RefCell<Core>>,
}

/// Spawns the tasks that talk to other shards.
pub(crate) fn spawn_tasks(local: &LocalSet, shared: &Shared) {
    shared.borrow_mut().features.shards.core = Rc::downgrade(shared);
    local.spawn_local(relay::run(Rc::clone(shared)));
    local.spawn_local(plans::driver::run(Rc::clone(shared)));
    if !shared.borrow().config.cluster.is_empty() {
        strangers::start(&mut shared.borrow_mut());
        let moves = moves::run(Rc::clone(shared));
        local.spawn_local(timed::task(Rc::clone(shared), "slot-move", moves));
        local.spawn_local(peers::run(Rc::clone(shared)));
        local.spawn_local(peers::maps::run(Rc::clone(shared)));
    }
}

/// Called when this node starts to lead, before it serves.
pub(crate) fn start_leading(core: &mut Core) {
    claims::check(core);
    strangers::start_leading(core);
    moves::start_leading(core);
    // A primary could fill other databases and the slots of other shards.
    if !features::is_source_logged(core) && core.has_primary() && is_strict(core) {
        error!(
            "`replicaof` is not allowed in strict mode; start without it, and run SHARD MODE OPEN first"
        );
        features::use_primary(core, None);
        core.process
            .request_shutdown(1, "`replicaof` in strict mode");
    }
}

/// Whether cluster mode is on.
#[inline]
pub(crate) const fn is_on(core: &Core) -> bool {
    core.group.keyspace().slots.is_some() | core.config.sharding.is_enabled
}

/// Whether the rules of Redis Cluster are enforced.
pub(crate) fn is_strict(core: &Core) -> bool {
    let map = core.group.keyspace().slots.as_ref();
    map.is_some_and(|map| map.mode == SlotMode::Strict)
}

/// `redis_mode` in INFO, and `mode` in HELLO.
pub(crate) const fn server_mode(core: &Core) -> &'static str {
    if is_on(core) { "cluster" } else { "standalone" }
}

/// The state, if cluster mode is on. With `cluster-enabled`, a node acts on the first state before
/// that is logged, so that the option also works on a replica.
pub(crate) fn slot_map(core: &Core) -> Option<Cow<'_, SlotMap>> {
    match &core.group.keyspace().slots {
        Some(map) => Some(Cow::Borrowed(map)),
        None => is_on(core).then(|| Cow::Owned(first_map(&core.group))),
    }
}

/// The state with which this group starts a deployment.
pub(crate) fn first_map(group: &RaftGroup) -> SlotMap {
    SlotMap::first(group_id(group))
}

/// The cluster id of this Raft group.
pub(crate) fn group_id(group: &RaftGroup) -> u128 {
    u128::from_be_bytes(group.replication().owner().name())
}

/// The other shards that have joined and have not retired, in ascending order.
pub(crate) fn other_shards(map: &SlotMap) -> impl Iterator<Item = u32> + '_ {
    let ids = map.shards.live().map(|(id, _)| id);
    ids.filter(|id| *id != map.shard)
}

/// Whether no other shard exists or is joining.
pub(crate) fn is_alone(map: &SlotMap) -> bool {
    let mut records = map.shards.iter();
    records.all(|(id, record)| id == map.shard || record.state == ShardState::Retired)
}

/// Whether this shard has left its deployment.
pub(crate) fn is_retired(map: &SlotMap) -> bool {
    let own = map.shards.get(map.shard);
    own.is_some_and(|record| record.state == ShardState::Retired)
}

/// Whether this leader's claims to its slots may be out of date. It then serves and moves no keys.
#[inline]
pub(crate) fn is_fenced(core: &Core) -> bool {
    core.features.shards.is_fenced
        || core.features.shards.evidence.is_in_doubt() && strangers::mistaken_for(core).is_some()
}

/// Whether this leader refuses or holds commands on keys, because it may not own its slots.
pub(crate) fn may_withhold_keys(core: &Core) -> bool {
    is_fenced(core) || strangers::awaits_polls(core) || strangers::awaits_maps(core)
}

/// The digest of the users, the function libraries and the rules of change streams, which should be
/// the same on all shards.
fn definitions_digest(core: &Core) -> u64 {
    let users = compared_users(core);
    let libraries = core.group.keyspace().scripts.libraries();
    let libraries = libraries.map(|library| &*library.code);
    let rules = compared_rules(core);
    digest(
        users
            .iter()
            .map(Vec::as_slice)
            .chain(libraries)
            .chain(rules.as_deref()),
    )
}

/// `None` without rules, which then add nothing to the digest.
fn compared_rules(core: &Core) -> Option<Vec<u8>> {
    let rules = &core.group.keyspace().change_rules;
    (!rules.is_empty()).then(|| rules.unplaced().encode())
}

/// The name and then the rules of each user. `requirepass` may differ between shards.
fn compared_users(core: &Core) -> Vec<Vec<u8>> {
    let (users, registry) = (&core.group.keyspace().users, core.execution.registry());
    users
        .iter()
        .filter(|(name, rules)| !shared_password::is_shared(name, rules))
        .flat_map(|(name, rules)| [name.to_vec(), compared_form(registry, rules)])
        .collect()
}

/// The shard's id in CLUSTER replies: 40 hex digits.
pub(crate) fn shard_id(map: &SlotMap) -> String {
    format!("{:032x}{:08x}", map.deployment, map.shard)
}

/// On the leader, logs a state unless it is the current one.
pub(crate) fn log(group: &mut RaftGroup, map: SlotMap) {
    if group.keyspace().slots.as_ref() != Some(&map) {
        info!(
            group = map.shard,
            mode = map.mode.name(),
            "logging the state of cluster mode"
        );
        if !is_alone(&map) {
            drop_indexes(group);
        }
        let engine = group.engine();
        slots::log(engine.keyspace, engine.effects, map);
    }
}

/// A search would miss the keys of other shards. Only a backup or a copy from before the first
/// SHARD ADD can still have an index.
fn drop_indexes(group: &mut RaftGroup) {
    let definitions = group.keyspace().index_definitions();
    for name in Vec::from_iter(definitions.map(|it| it.name().to_vec())) {
        let index = name.escape_ascii();
        match internal::record(group, &[b"FT.DROPINDEX", &name]) {
            Ok(_) => {
                warn!(%index, "dropped a search index, because the deployment has other shards");
            }
            Err(error) => {
                error!(%index, %error, "this search index covers only one shard; drop it");
            }
        }
    }
}

/// Whether a background task may log a state now.
pub(crate) fn may_log(core: &Core) -> bool {
    core.may_log_in_background(Space::Ordinary)
}

/// Like [`log`], for a background task.
pub(crate) fn log_and_propagate(core: &mut Core, map: SlotMap) {
    log(&mut core.group, map);
    completion::propagate(core);
}

/// Logs the state that `cluster-enabled` asks for, as soon as this node may. Called by the cron task.
pub(crate) fn log_if_due(core: &mut Core) {
    let keyspace = core.group.keyspace();
    if core.config.sharding.is_enabled && keyspace.slots.is_none() && may_log(core) {
        let map = first_map(&core.group);
        log_and_propagate(core, map);
    }
}
