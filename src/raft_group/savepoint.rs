//! A point in the open batch to which the leader can roll back: the keyspace through its undo log,
//! and the effects by truncation. See "Rollbacks" in `docs/internals/invariants.md`.

use holdfast_engine::effects::Mark;
use holdfast_engine::{Engine, Keyspace};
use holdfast_wal::mutants::{Mutant, has};

use super::RaftGroup;
use super::replication::{ReplicationError, receipts};
use super::snapshots::capture;

/// The state before an atomic transaction or script. No batch may be sealed while it exists.
#[derive(Debug)]
#[must_use = "release it or roll back to it"]
pub struct Savepoint(Mark);

impl Savepoint {
    /// Starts to save what commands change.
    pub fn new(engine: Engine<'_>) -> Self {
        engine.keyspace.open_undo_log();
        Self(engine.effects.mark())
    }

    /// Keeps the changes.
    pub(crate) fn release(self, keyspace: &mut Keyspace) {
        keyspace.close_undo_log();
    }

    /// Takes back the changes and their effects. Only the expiry of keys and fields stays.
    pub fn roll_back(self, engine: Engine<'_>) {
        let Engine { keyspace, effects } = engine;
        let had_effects = effects.has_grown_since(self.0);
        if !has(Mutant::RollbackKeepsTap) {
            effects.fault_tap_past(self.0);
        }
        effects.truncate(self.0);
        let restored = keyspace.undo();
        if !has(Mutant::RollbackRevivesExpired) {
            keyspace.expire_restored(effects, restored);
        }
        // The restored keys are still dirty, and the reply waits too. An empty batch would never
        // be sealed, so neither would be answered.
        if had_effects {
            if has(Mutant::RollbackLeavesBatchEmpty) {
                return;
            }
            receipts::open_batch(Engine { keyspace, effects });
        }
    }
}

/// Takes back the changes after `mark` without an undo log: drops their effects, and rebuilds the
/// keyspace from the others.
///
/// # Errors
/// The log cannot be replayed. The process must exit.
pub(crate) fn roll_back_by_replay(
    group: &mut RaftGroup,
    mark: Mark,
) -> Result<(), ReplicationError> {
    // A snapshot in progress would keep the old keys in memory.
    capture::cancel(group);
    let Engine { keyspace, effects } = group.engine();
    effects.fault_tap();
    effects.truncate(mark);
    keyspace.discard_pending_changes();
    keyspace.notices.clear();
    group.replication.rebuild_in_place(&mut group.keyspace)?;
    // The keys are still dirty, and an empty batch would never be sealed.
    receipts::open_batch(group.engine());
    Ok(())
}
