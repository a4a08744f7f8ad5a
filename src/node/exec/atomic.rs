//! Transactions and scripts that roll back on failure (ATOMIC).
//!
//! A block has a savepoint, and holds back what it publishes. It belongs to `Execution`, so it
//! outlasts the suspension of a script. Only a tentative transaction has blocks inside it;
//! otherwise the outermost one decides.

use holdfast_engine::command::{Flags, Group};
use holdfast_engine::error::AtomicError;

use super::once;
use crate::client::registry::Registered;
use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::effects::changes;
use crate::node::push::publish::{self, Publication};
use crate::platform::rare::Rare;
use crate::raft_group::savepoint::Savepoint;

/// What a block covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    Transaction,
    Script,
    /// A script on a tight disk, one that has reached a limit before, or one that may pay. It only rolls
    /// back if the log has no room for its effects, at a limit, or beside a payment.
    TentativeScript,
    /// The same for one command.
    TentativeCommand,
    /// The same for a transaction without ATOMIC. Its scripts may still roll back alone.
    TentativeTransaction,
}

/// The running transaction or script that can roll back.
#[derive(Debug)]
pub(crate) struct Block {
    pub(crate) scope: Scope,
    savepoint: Savepoint,
    pub(crate) held: Held,
}

/// What a transaction or script has published. It is delivered unless that rolls back.
#[derive(Debug, Default)]
pub(crate) struct Held {
    /// In order.
    publications: Vec<Publication>,
    delivery_bytes: usize,
}

impl Held {
    pub(super) const fn is_empty(&self) -> bool {
        self.publications.is_empty()
    }

    pub(super) fn deliver(self, core: &mut Core) {
        for publication in self.publications {
            publish::send(core, publication);
        }
    }

    /// Keeps a publication whose receivers' copies will take `delivery_bytes`.
    pub(crate) fn hold(&mut self, publication: Publication, delivery_bytes: usize) {
        self.publications.push(publication);
        self.delivery_bytes += delivery_bytes;
    }

    /// The memory that delivering the publications will take. It counts as growth already.
    pub(crate) const fn delivery_bytes(&self) -> usize {
        self.delivery_bytes
    }
}

/// Opens a block, unless one is open.
pub(crate) fn begin(core: &mut Core, scope: Scope) {
    if core.execution.can_roll_back() {
        return;
    }
    // These are not part of the block.
    publish::notifications(core);
    let savepoint = Savepoint::new(core.group.engine());
    core.execution.blocks_mut().push(Block {
        scope,
        savepoint,
        held: Held::default(),
    });
}

/// Ends the block of this scope, if there is one: keeps its changes and delivers its messages.
pub(crate) fn commit(core: &mut Core, scope: Scope) {
    let Some(block) = take(core, scope) else {
        return;
    };
    block.savepoint.release(core.group.keyspace_mut());
    if let Some(outer) = core.execution.held_mut() {
        outer.delivery_bytes += block.held.delivery_bytes;
        return outer.publications.extend(block.held.publications);
    }
    assert!(
        !core.group.keyspace().has_undo_log(),
        "{scope:?} publishes while its changes can still be rolled back"
    );
    block.held.deliver(core);
}

/// Ends the block of this scope, if there is one: takes back its changes and drops its messages.
pub(crate) fn roll_back(core: &mut Core, scope: Scope) {
    let Some(block) = take(core, scope) else {
        return;
    };
    if !core.group.is_leading() {
        // A node that steps down during a script drops the whole batch and rebuilds the keyspace.
        // It may have applied the next leader's entries since, which must not be undone.
        return block.savepoint.release(core.group.keyspace_mut());
    }
    Rare::AtomicRollback.note();
    changes::bounding_expiry(core, |core| block.savepoint.roll_back(core.group.engine()));
    assert!(
        core.execution.outer_scope().is_some() || !core.group.keyspace().has_undo_log(),
        "an undo log outlasts the rollback of {scope:?}"
    );
    // Keys may have expired again.
    publish::notifications(core);
}

fn take(core: &mut Core, scope: Scope) -> Option<Block> {
    core.execution
        .blocks_mut()
        .pop_if(|block| block.scope == scope)
}

/// Checks that a block could take back all that a command does.
///
/// # Errors
/// The command acts on whole databases, on scripts, on the connection or on the node.
pub(crate) fn check_reversible(session: &Session, command: &Registered) -> Result<(), AtomicError> {
    // A script's SELECT ends with the script.
    if is_reversible(command) || session.is_script && command.selects_database() {
        return Ok(());
    }
    Err(AtomicError::Irreversible(command.full_name))
}

fn is_reversible(command: &Registered) -> bool {
    if command.has(Flags::CHANGES_NOTHING) || command.has(Flags::WRAPS_COMMAND) {
        return true;
    }
    once::admission::is_about_data(command)
        && !command.has(Flags::IRREVERSIBLE)
        && (command.spec.group != Group::Scripting || command.has(Flags::RUNS_SCRIPT))
}
