//! Resolves the commands on a broken trunk from the log. See "Receipts" in
//! `docs/internals/invariants.md`.
//!
//! Invariant: a forwarded command's effects commit exactly when its receipt does, and no batch after
//! a trunk's end mark has a receipt of that trunk.

use std::rc::Rc;

use crate::client::forwarding::receipt::Receipt;
use crate::client::forwarding::trunk::{Message, Resolution, Resolver, Trunk, TrunkId};
use crate::client::forwarding::trunks::Trunks;
use crate::node::cluster::questions;
use crate::node::core::Core;
use crate::node::effects::completion;
use crate::platform::rare::Rare;
use crate::raft_group::RaftGroup;
use crate::raft_group::replication::receipts::{self, Logged};

/// Asks the current leader for each end mark that clients wait for, unless it has been asked, and
/// gives up on those that are overdue. As the leader, logs the end marks that are due.
pub(crate) fn advance(core: &mut Core) {
    core.clients.trunks_mut().prune();
    for trunk in core.clients.trunks().opened().to_vec() {
        let Resolution::Awaited { since, asked } = trunk.resolution() else {
            continue;
        };
        assert!(
            !trunk.is_usable(),
            "a trunk takes new channels while it awaits its end mark"
        );
        let wait = core.config.forwarding.leader_wait;
        if since.elapsed() >= wait || core.group.has_lacked_leader_for(wait) {
            Rare::EndMarkOverdue.note();
            trunk.end_resolution(Resolution::Failed);
        } else {
            ask(core, &trunk, asked);
        }
    }
    log_end_marks(core);
}

fn ask(core: &mut Core, trunk: &Trunk, asked: Option<Resolver>) {
    let replication = core.group.replication();
    if core.group.is_leading() {
        let resolver = Resolver::ThisNode(replication.term());
        if asked != Some(resolver) {
            trunk.note_asked(resolver);
            core.clients.trunks_mut().marks_due.push(trunk.id);
        }
    } else if let Some(current) = questions::trunk(core)
        && asked != Some(Resolver::Leader(current.id))
    {
        trunk.note_asked(Resolver::Leader(current.id));
        Message::Resolve(trunk.id).send(&current.multiplexer);
    }
}

/// Answers a follower's request: nothing on this trunk executes any more, and its end mark is
/// logged. A trunk to another node belongs to an earlier term, so it has stopped executing already.
pub(crate) fn end_trunk(core: &mut Core, id: TrunkId) {
    let trunks = core.clients.trunks_mut();
    for trunk in trunks.accepted().iter().filter(|trunk| trunk.id == id) {
        trunk.multiplexer.abort();
    }
    trunks.marks_due.push(id);
    log_end_marks(core);
}

fn log_end_marks(core: &mut Core) {
    if !core.group.is_leading() {
        // The followers will ask the next leader.
        return core.clients.trunks_mut().marks_due.clear();
    }
    // A running script may belong to the trunk, and may still write. During a leadership transfer
    // nothing is logged.
    let must_wait = core.execution.scripts().is_busy() || core.group.leadership().holds_commands();
    if must_wait || core.clients.trunks().marks_due.is_empty() {
        return;
    }
    // The receipt of a running command could follow the mark.
    assert!(
        !core.execution.is_inside_command(),
        "an end mark is logged only between commands"
    );
    for id in std::mem::take(&mut core.clients.trunks_mut().marks_due) {
        Rare::EndMarkLogged.note();
        receipts::log_end_mark(core.group.engine(), id);
    }
    completion::propagate(core);
}

/// Makes the Raft group report receipts and end marks only while a client could need them.
pub(crate) fn listen(group: &mut RaftGroup, trunks: &Trunks) {
    let has_clients = |trunk: &Rc<Trunk>| trunk.multiplexer.has_channels();
    let is_listening = trunks.opened().iter().any(has_clients);
    group.replication_mut().receipts.listen(is_listening);
}

/// Passes the receipts and end marks of the batches just applied to their trunks. No client runs in
/// between, so the order within a batch does not matter.
pub(crate) fn take_logged(group: &mut RaftGroup, trunks: &Trunks) {
    let find = |id: TrunkId| trunks.opened().iter().find(|trunk| trunk.id == id);
    for logged in group.replication_mut().receipts.take_logged() {
        match logged {
            Logged::Receipts(bytes) => {
                let mut rest = &bytes[..];
                while let Some(receipt) = Receipt::read(&mut rest) {
                    find(receipt.trunk).inspect(|trunk| trunk.add_receipt(&receipt));
                }
            }
            Logged::EndMark(id) => {
                find(id).inspect(|trunk| trunk.end_resolution(Resolution::Resolved));
            }
        }
    }
}
