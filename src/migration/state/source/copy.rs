//! The one state of a copy, as every node reports it.
//!
//! The node that copies keeps it in `Primary::copy`, and logs each change. A
//! later leader goes on from the logged state. Until its copy has been complete, a single node logs only the position.

use holdfast_engine::copies::{self, CopyState, Position, Skipping, Stage};
use holdfast_engine::source::{Contents, Source};

use super::{cluster_nodes, contents, holds_data, is_logged};
use crate::node::core::Core;

const NOTE_BYTES_MAX: usize = 64 << 10;

/// The state, as far as this node knows.
pub(crate) fn state(core: &Core) -> CopyState {
    let Some((host, port)) = primary(core) else {
        return ended(core);
    };
    let mut state = core.features.migration.primary().copy.clone();
    if is_logged(core) && !core.group.is_leading() {
        state = inherited(core);
    } else if core.config.transfers.skips_modules {
        state.skipping = state.skipping.max(Skipping::Allowed);
    }
    if state.stage == Stage::None {
        state.stage = Stage::Copying;
    }
    state.source = format!("{host}:{port}");
    state.is_of_cluster = cluster_nodes(&core.group).is_some();
    let logged = &core.group.keyspace().copy;
    (state.is_imported, state.note) = (logged.is_imported, logged.note.clone());
    if state.positions.is_empty() {
        state.positions.clone_from(&logged.positions);
    }
    state
}

fn primary(core: &Core) -> Option<(&str, u16)> {
    let logged = core.group.keyspace().source.as_ref();
    let configured = core.config.redis_replication.primary.as_ref();
    match is_logged(core) {
        true => logged.and_then(Source::primary),
        false => configured.map(|it| (it.host.as_str(), it.port)),
    }
}

/// The state without a primary. Up to 0.7.0, a restart promoted a single node as well as a command does.
fn ended(core: &Core) -> CopyState {
    let keyspace = core.group.keyspace();
    let mut state = keyspace.copy.clone();
    if matches!(state.stage, Stage::Complete | Stage::Promoted)
        || state.stage != Stage::None && holds_data(keyspace)
    {
        state.stage = Stage::Promoted;
        state.positions.clear();
    } else {
        state = CopyState::default();
        state.is_imported = keyspace.copy.is_imported;
    }
    state
}

/// The state of a running copy, by the log. A failure is reported until a full sync has completed.
pub(super) fn inherited(core: &Core) -> CopyState {
    let mut state = core.group.keyspace().copy.clone();
    if matches!(state.stage, Stage::None | Stage::Promoted) {
        state = CopyState::default();
    }
    state.stage = match (state.stage, contents(&core.group)) {
        (stage @ (Stage::Failed | Stage::Copying), _) => stage,
        (_, Contents::Copy) => Stage::Complete,
        (_, Contents::Own | Contents::Partial) => Stage::Copying,
    };
    state
}

/// On the leader, logs the state if it has changed.
pub(crate) fn record(core: &mut Core) {
    let state = state(core);
    let is_due = is_logged(core) || !core.has_primary() || state.stage == Stage::Complete;
    // A hand-over that Redis refuses must leave the state as it was.
    if is_due && core.features.migration.failover().running_state().is_none() {
        log(core, state);
    }
}

/// On the leader, logs that the group has data from files or from a backup.
pub(crate) fn note_import(core: &mut Core) {
    let mut state = core.group.keyspace().copy.clone();
    state.is_imported = true;
    log(core, state);
}

/// On the leader, logs that the data is that of a primary at this position.
pub(crate) fn note_position(core: &mut Core, position: Position) {
    let mut state = core.group.keyspace().copy.clone();
    state.positions = vec![position];
    core.features.migration.primary_mut().copy.positions = state.positions.clone();
    log(core, state);
}

/// On the leader, logs the note of the doctor's `migrate`, which lasts as long as the state.
///
/// # Errors
/// Why it cannot be kept.
pub(crate) fn set_note(core: &mut Core, note: &[u8]) -> Result<(), &'static str> {
    if state(core).stage == Stage::None {
        return Err("a note belongs to a copy, and there is none");
    } else if note.len() > NOTE_BYTES_MAX || !note.iter().all(u8::is_ascii_alphanumeric) {
        return Err("a note has up to 65536 letters and digits");
    }
    let mut state = core.group.keyspace().copy.clone();
    state.note = String::from_utf8_lossy(note).into_owned();
    log(core, state);
    Ok(())
}

/// Whether the group has been given data from elsewhere: by an import, a restore or a copy.
pub(crate) fn has_outside_data(core: &Core) -> bool {
    let state = state(core);
    state.is_imported || matches!(state.stage, Stage::Complete | Stage::Promoted)
}

/// Whether the node has a primary that it cannot copy, because the data here is its own. An unanswered
/// FAILOVER leaves it in this state.
pub(crate) fn is_in_doubt(core: &Core) -> bool {
    let has_own_data = match is_logged(core) {
        true => contents(&core.group) == Contents::Own && holds_data(core.group.keyspace()),
        false => core.features.migration.primary().has_own_data,
    };
    has_own_data && state(core).stage == Stage::Failed
}

/// On the leader, replaces the logged state.
pub(crate) fn log(core: &mut Core, state: CopyState) {
    let engine = core.group.engine();
    if engine.keyspace.copy != state {
        copies::log(engine.keyspace, engine.effects, state);
    }
}
