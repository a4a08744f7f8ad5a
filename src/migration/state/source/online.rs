//! Keeps a group from serving what is left of a HOLDFAST IMPORT that has stopped halfway.
//!
//! The import's first and last batch log its [`Stage`]. A leader that finds it running, and does not run it, logs the
//! interruption.

use holdfast_engine::imports::{self, Stage};
use tracing::error;

use crate::node::core::Core;

/// The error for a command that needs the data.
pub(super) const INTERRUPTED: &str = "LOADING an import has stopped halfway, so only a part of the data is here: \
    repeat HOLDFAST IMPORT or SHARD IMPORT with FLUSH or REPLACE, or send FLUSHALL";

/// Logs that this leader begins to import. After an interruption, the group serves only once that has ended.
pub(crate) fn begin(core: &mut Core, before: Stage) {
    core.features.migration.source_mut().importing_term = core.group.leading_term();
    match before.is_partial() {
        true => log(core, Stage::Interrupted),
        false => log(core, Stage::Running),
    }
}

/// Logs that the keyspace may be served.
pub(crate) fn end(core: &mut Core) {
    log(core, Stage::Ended);
}

/// Notes that this node's import has stopped, whether or not it has logged its end.
pub(crate) fn stop(core: &mut Core) {
    core.features.migration.source_mut().importing_term = None;
    sync(core);
    super::lead(core);
}

/// Whether the keyspace holds a partial import that is no longer running, as far as this node knows.
pub(crate) fn is_interrupted(core: &Core) -> bool {
    let is_importing_here =
        || core.features.migration.source().importing_term == core.group.leading_term();
    match core.group.keyspace().import {
        Stage::Running => core.group.is_leading() && !is_importing_here(),
        stage => stage.is_partial(),
    }
}

pub(super) fn sync(core: &mut Core) {
    let is_interrupted = is_interrupted(core);
    core.features
        .migration
        .set_import_interrupted(is_interrupted);
}

/// On the leader, tells the followers of an interruption.
pub(super) fn lead(core: &mut Core) {
    if core.group.keyspace().import == Stage::Running && is_interrupted(core) {
        error!("ALARM: {}", INTERRUPTED.trim_start_matches("LOADING "));
        log(core, Stage::Interrupted);
    }
}

fn log(core: &mut Core, stage: Stage) {
    let engine = core.group.engine();
    if engine.keyspace.import != stage {
        imports::log(engine.keyspace, engine.effects, stage);
    }
    sync(core);
}
