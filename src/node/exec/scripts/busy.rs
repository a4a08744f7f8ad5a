//! What the leader tells the clients of followers about a script that has exceeded
//! `busy-reply-threshold`.

use holdfast_engine::CommandError;

use crate::client::forwarding::busy_script::BusyScript;
use crate::client::forwarding::trunk::Message;
use crate::client::session::Session;
use crate::node::core::Core;
use crate::raft_group::peer_options::addressed_members;

/// Tells the caller's follower that this command is busy, so that it goes to no other leader. A frame
/// on the channel could be held behind a reply that waits for the script's batch.
pub(crate) fn announce_start(core: &Core, caller: &Session, command: &[&[u8]]) {
    if let Some(forwarded) = caller.forwarded() {
        let script = BusyScript::new(forwarded.journal.channel().id(), command);
        announce(core, caller, Some(script));
    }
}

/// Tells the caller's follower that the script has ended, unless this node has cut it short by
/// stepping down.
pub(crate) fn announce_end(core: &Core, caller: &Session) {
    if core.group.is_leading() {
        announce(core, caller, None);
    }
}

fn announce(core: &Core, caller: &Session, script: Option<BusyScript>) {
    let id = caller.forwarded().map(|it| it.journal.trunk());
    let mut trunks = core.clients.trunks().accepted().iter();
    if let Some(trunk) = trunks.find(|trunk| Some(trunk.id) == id) {
        Message::Busy(script).send(&trunk.multiplexer);
    }
}

/// Completes an error that advises SHUTDOWN NOSAVE. On a forwarded client's own connection that would
/// stop its follower, and leave the script running.
#[cold]
pub(crate) fn name_leader(core: &Core, session: &Session, error: CommandError) -> CommandError {
    if !session.is_forwarded() {
        return error;
    }
    let id = core.group.raft().id();
    let own = addressed_members(&core.config, core.group.raft()).remove(&id);
    let address = own.map(|node| node.client_address).unwrap_or_default();
    let text = format!(
        "{error} The script runs on the leader: send SHUTDOWN only to node {id} at {address}, \
         not on this connection."
    );
    CommandError::Script {
        text: text.into(),
        counted: false,
    }
}
