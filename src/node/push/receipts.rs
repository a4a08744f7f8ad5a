//! Keeps a failover from running a forwarded PUBLISH twice. It gets a receipt, although it changes no
//! data, so its messages and its reply wait for a commit.
//!
//! Publishing goes on while the disk is full, and must not use up the log's reserve. The leader then
//! asks each follower to *waive* these receipts, and logs them only until it has the answer. That
//! follower no longer concludes from a missing receipt that nothing was published.

use crate::client::forwarding::trunk::{Message, TrunkId};
use crate::client::forwarding::trunks::Waiver;
use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::log_space;
use crate::raft_group::replication::receipts;

/// Gives the running command a receipt, if it needs one. Call it before its message is delivered.
pub(super) fn before_publishing(core: &mut Core, session: &mut Session) {
    let Some(forwarded) = session.forwarded() else {
        return;
    };
    if update_waiver(core, forwarded.journal.trunk()) != Waiver::Granted {
        receipts::open_batch(core.group.engine());
        session.need = core.group.keyspace().dirty.filling();
    }
}

/// Requests a trunk's waiver if the log cannot grow, and ends it once it can.
pub(crate) fn update_waiver(core: &mut Core, id: TrunkId) -> Waiver {
    let is_full = log_space::check_can_grow(core).is_err();
    let Some(trunk) = core.clients.trunks_mut().accepted_mut(id) else {
        return Waiver::None;
    };
    let (next, message) = match trunk.waiver {
        Waiver::None if is_full => (Waiver::Requested, Message::AskForWaiver),
        Waiver::Granted if !is_full => (Waiver::None, Message::EndWaiver),
        // The request stays open, so that its answer is not taken for that of a later one.
        Waiver::Requested if !is_full => return Waiver::None,
        unchanged => return unchanged,
    };
    message.send(&trunk.multiplexer);
    trunk.waiver = next;
    next
}
