//! Decides when the leader logs a higher format level.
//!
//! It may do so only if no member's log can receive the entry before that member's directory is
//! marked with the level. See "Format level" in `docs/internals/invariants.md`.

use holdfast_engine::control;
use holdfast_engine::level::FormatLevel;
use holdfast_engine::source::{self, Source};
use holdfast_raft::{FORMAT_LEVEL_MAX, FORMAT_LEVEL_MIN};
use tracing::info;

use crate::raft_group::RaftGroup;

const _: () = assert!(FormatLevel::NEWEST.0 == FORMAT_LEVEL_MAX);
const _: () = assert!(FormatLevel::OLDEST_WRITTEN.0 == FORMAT_LEVEL_MIN);

/// Logs the level that this leader writes at, if the log lacks it. That must be its first effect.
/// Returns the level that the log had.
pub(crate) fn start_leading(group: &mut RaftGroup) -> FormatLevel {
    let found = group.keyspace.format_level();
    let starts_import = precedes_initial_import(group);
    let level = match group.replication.has_batches() && !starts_import {
        true => group.format_levels.agreed(),
        // A new cluster gets its level before any member connects to another.
        false => group.format_levels.directory(),
    };
    log(group, FormatLevel(level));
    if starts_import {
        let effects = &mut group.replication.effects;
        source::log(&mut group.keyspace, effects, Source::AWAITED);
    }
    found
}

/// Logs the level that RAFT UPGRADE has prepared, if one is due and this node may write.
pub(crate) fn log_if_due(group: &mut RaftGroup) {
    if group.may_log_control() {
        log(group, FormatLevel(group.format_levels.agreed()));
    }
}

fn log(group: &mut RaftGroup, level: FormatLevel) {
    if level <= group.keyspace.format_level() {
        return;
    }
    let directory = FormatLevel(group.format_levels.directory());
    assert!(
        level <= directory,
        "logging format level {level} in a directory of level {directory}"
    );
    if group.replication.effects.is_empty() {
        // No key changes, so no consistency check has to follow.
        group.consistency.batch = group.keyspace.dirty.filling();
    }
    control::log_level(&mut group.keyspace, &mut group.replication.effects, level);
    info!(%level, "raising the format level");
}

/// Whether the keyspace has data of an old level, which no leader has raised as far as this node knows.
pub(crate) fn awaits_raise(group: &RaftGroup) -> bool {
    group.keyspace.format_level() < FormatLevel::OLDEST_WRITTEN && group.replication.has_batches()
}

/// Whether the cluster was bootstrapped for an import, but the keyspace lacks the batch that says so.
/// That batch also logs the first level.
pub(crate) fn precedes_initial_import(group: &RaftGroup) -> bool {
    group.keyspace.format_level() == FormatLevel::default() && group.initial_import.is_required()
}

/// The newest level that node `id` supports, if this node has heard from it.
pub(crate) fn supported_by(group: &RaftGroup, id: u64) -> Option<FormatLevel> {
    match id == group.raft().id() {
        true => Some(FormatLevel::NEWEST),
        false => group.format_levels.of_peer(id).map(FormatLevel),
    }
}

/// Whether the leader is too old to raise the level to the newest that this node supports.
pub(crate) fn is_leader_older(group: &RaftGroup) -> bool {
    let leader = group.live_leader();
    let level = leader.and_then(|(id, _)| supported_by(group, *id));
    level.is_some_and(|level| level < FormatLevel::NEWEST)
}
