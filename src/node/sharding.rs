//! Cluster mode: this Raft group as the one shard that owns all hash slots.
//!
//! - here: whether the mode is on, and changes of the replicated [`SlotMap`]
//! - `members`: the nodes and their addresses, as cluster clients see them
//! - `strict`: what strict mode refuses, and open mode counts

pub(crate) mod members;
pub(crate) mod strict;

use std::borrow::Cow;

use holdfast_engine::level::FormatLevel;
use holdfast_engine::slots::{self, SlotMap, SlotMode};
use tracing::info;

use crate::node::core::Core;
use crate::node::exec::completion;
use crate::shard::Shard;

/// Whether cluster mode is on.
#[inline]
pub(crate) const fn is_on(core: &Core) -> bool {
    core.shard.keyspace().slots.is_some() | core.config.sharding.is_enabled
}

/// Whether the rules of Redis Cluster are enforced.
pub(crate) fn is_strict(core: &Core) -> bool {
    let map = core.shard.keyspace().slots.as_ref();
    map.is_some_and(|map| map.mode == SlotMode::Strict)
}

/// `redis_mode` in INFO, and `mode` in HELLO.
pub(crate) const fn server_mode(core: &Core) -> &'static str {
    if is_on(core) { "cluster" } else { "standalone" }
}

/// The state, if cluster mode is on. With `cluster-enabled`, a node acts on the first state before
/// that is logged, so that the option also works at format level 1 and on a replica.
pub(crate) fn slot_map(core: &Core) -> Option<Cow<'_, SlotMap>> {
    match &core.shard.keyspace().slots {
        Some(map) => Some(Cow::Borrowed(map)),
        None => is_on(core).then(|| Cow::Owned(first_map(&core.shard))),
    }
}

/// The state with which this group starts a deployment.
pub(crate) fn first_map(shard: &Shard) -> SlotMap {
    SlotMap::first(u128::from_be_bytes(shard.replication().owner().name()))
}

/// The shard's id in CLUSTER replies: 40 hex digits.
pub(crate) fn shard_id(map: &SlotMap) -> String {
    format!("{:032x}{:08x}", map.deployment, map.shard)
}

/// On the leader, logs a state unless it is the current one.
pub(crate) fn log(shard: &mut Shard, map: SlotMap) {
    if shard.keyspace().slots.as_ref() != Some(&map) {
        info!(
            shard = map.shard,
            mode = map.mode.name(),
            "logging the state of cluster mode"
        );
        let engine = shard.engine();
        slots::log(engine.keyspace, engine.effects, map);
    }
}

/// Logs the state that `cluster-enabled` asks for, as soon as this node may. Called by the cron task.
pub(crate) fn log_if_due(core: &mut Core) {
    let keyspace = core.shard.keyspace();
    if core.config.sharding.is_enabled
        && keyspace.slots.is_none()
        && keyspace.format_level() >= FormatLevel::TWO
        && core.may_write_in_background()
        && !core.shard.replication().is_log_full()
    {
        let map = first_map(&core.shard);
        log(&mut core.shard, map);
        completion::propagate(core);
    }
}
