//! Decides when the leader logs a higher format level.
//!
//! It may do so only if no member's log can receive the entry before that member's directory is
//! marked with the level. See "Format level" in `docs/internals/invariants.md`.

use holdfast_engine::control;
use holdfast_engine::level::FormatLevel;
use holdfast_engine::source::{self, Source};
use holdfast_raft::FORMAT_LEVEL_MAX;
use tracing::info;

use crate::shard::Shard;

const _: () = assert!(FormatLevel::NEWEST.0 == FORMAT_LEVEL_MAX);

/// Adds the effect that raises the level to the open batch, if one is due and this node may write.
pub(crate) fn log_if_due(shard: &mut Shard) {
    let starts_import = precedes_initial_import(shard);
    let level = FormatLevel(match shard.replication.has_batches() && !starts_import {
        true => shard.format_levels.agreed(),
        // A new cluster gets its level before any member connects to another.
        false => shard.format_levels.directory(),
    });
    if !shard.may_log_control() || level <= shard.keyspace.format_level() {
        return;
    }
    if shard.replication.effects.is_empty() {
        // No key changes, so no consistency check has to follow.
        shard.consistency.batch = shard.keyspace.dirty.filling();
    }
    control::log_level(&mut shard.keyspace, &mut shard.replication.effects, level);
    info!(%level, "raising the format level");
    if starts_import {
        source::log(
            &mut shard.keyspace,
            &mut shard.replication.effects,
            Source::AWAITED,
        );
    }
}

/// Whether the cluster was bootstrapped for an import, but the keyspace lacks the batch that says so.
/// That batch also raises the level.
pub(crate) fn precedes_initial_import(shard: &Shard) -> bool {
    shard.keyspace.format_level() < FormatLevel::TWO && shard.initial_import.is_required()
}

/// The newest level that node `id` supports, if this node has heard from it.
pub(crate) fn supported_by(shard: &Shard, id: u64) -> Option<FormatLevel> {
    match id == shard.raft().id() {
        true => Some(FormatLevel::NEWEST),
        false => shard.format_levels.of_peer(id).map(FormatLevel),
    }
}

/// Whether the leader is too old to raise the level to the newest that this node supports.
pub(crate) fn is_leader_older(shard: &Shard) -> bool {
    let leader = shard.replication.live_leader();
    let level = leader.and_then(|(id, _)| supported_by(shard, *id));
    level.is_some_and(|level| level < FormatLevel::NEWEST)
}
