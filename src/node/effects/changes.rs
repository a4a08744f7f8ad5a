//! When the leader fills change streams. `holdfast_engine::changes` does the work. See
//! "Change streams" in `docs/internals/invariants.md`.

use holdfast_engine::changes;
use holdfast_wal::mutants::{Mutant, has};
use tracing::warn;

use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::log_space;
use crate::node::log_space::SMALL_WRITE_BYTES;
use crate::node::{features, files};
use crate::raft_group::replication::Phase;
use crate::storage::marker::Marker;

/// How far the change streams have been told of a recovery.
#[derive(Debug, Default)]
pub(crate) struct Recovery {
    /// Whether the data directory has the marker `rewound`.
    pub(crate) is_rewound: bool,
    /// The batch that tells them, until it has committed.
    seq: Option<u64>,
}

/// Whether any database has a rule.
#[inline]
pub(crate) fn are_captured(core: &Core) -> bool {
    !core.group.keyspace().change_rules.is_empty()
}

/// Names the session's user in the entries of the command that it has just run.
#[inline]
pub(crate) fn attribute(core: &mut Core, session: &Session) {
    if core.group.keyspace().has_pending_changes() {
        // The writes of a replica are those of its primary, which names no user.
        let user = (!core.has_primary()).then_some(&*session.user.name);
        core.group.keyspace_mut().attribute_changes(user);
    }
}

/// Appends the entries of all changes so far, unless their transaction or script is still running.
#[inline]
pub(crate) fn append(core: &mut Core) {
    if core.group.keyspace().has_pending_changes() {
        append_pending(core);
    }
}

#[inline(never)]
fn append_pending(core: &mut Core) {
    if core.execution.is_inside_command() || core.group.replication().is_held_open() {
        return;
    }
    if has(Mutant::ChangeInNextBatch) {
        core.group.seal_batch();
    }
    match core.group.phase() {
        Phase::Leading => changes::append_entries(&mut core.group.engine()),
        // A node that steps down during a script drops the script's effects.
        _ => core.group.keyspace_mut().discard_pending_changes(),
    }
}

/// Whether a command line is an XGROUP for a group that a stream waits for.
#[cold]
pub(crate) fn names_awaited_group(core: &Core, session: &Session, line: &[&[u8]]) -> bool {
    let (&[name, _, key, group, ..], keyspace) = (line, core.group.keyspace()) else {
        return false;
    };
    let rule = keyspace
        .change_rules
        .iter()
        .find(|it| it.fills(session.database, key));
    name.eq_ignore_ascii_case(b"xgroup")
        && rule.is_some_and(|rule| rule.awaited_groups(keyspace).any(|it| it == group))
}

/// Whether the freeze of a slot move also stops expiry.
pub(crate) fn freeze_stops_expiry(core: &Core) -> bool {
    if has(Mutant::ExpiryInFrozenRange) {
        return false;
    }
    are_captured(core)
}

/// Whether active expiry has to wait. In a frozen range it would abort the move, and on a full disk
/// its entries could exceed the log's reserve.
pub(crate) fn hold_expiry(core: &Core) -> bool {
    are_captured(core)
        && (features::is_deciding_move(core) && freeze_stops_expiry(core)
            || log_space::holds_writes(core)
            || log_space::check_can_grow(core).is_err())
}

/// Runs a read or a rollback. Neither can be refused, so on a tight disk it removes only as many
/// expired keys as have room for their entries.
pub(crate) fn bounding_expiry<R>(core: &mut Core, work: impl FnOnce(&mut Core) -> R) -> R {
    if are_captured(core) && log_space::is_tight(core) {
        let has_room =
            log_space::unchecked_bytes(core) > 0 || log_space::fits(core, SMALL_WRITE_BYTES);
        let bytes_max = if has_room { SMALL_WRITE_BYTES } else { 0 };
        core.group.keyspace_mut().options.expiry_entries_bytes_max = Some(bytes_max);
    }
    let result = work(core);
    core.group.keyspace_mut().options.expiry_entries_bytes_max = None;
    result
}

/// Tells the consumers if this node's start may have dropped writes. Called when it starts to lead,
/// which it does first: it is the only voter then.
pub(crate) fn log_recovery(core: &mut Core) {
    if core.recovery.is_rewound {
        changes::mark_recovery(&mut core.group.engine());
        core.recovery.seq = Some(core.group.keyspace().dirty.need_of_all());
    }
}

/// Removes the marker once [`log_recovery`] has committed. Called after each commit.
#[inline]
pub(crate) fn finish_recovery(core: &mut Core) {
    let committed = core.group.committed();
    let seq = &mut core.recovery.seq;
    if seq.take_if(|seq| *seq <= committed).is_none() {
        return;
    }
    core.recovery.is_rewound = false;
    let dir = core.config.dir.clone();
    files::thread(core).spawn(move || {
        if let Err(error) = Marker::REWOUND.remove(&dir) {
            warn!(%error, "cannot remove the file `rewound`; change consumers will be told of the recovery again");
        }
    });
}
