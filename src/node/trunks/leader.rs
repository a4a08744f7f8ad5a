//! Serves the trunk of one follower: makes a session for each channel, and ends them all when the
//! follower is gone.

use std::io;
use std::rc::Rc;
use std::time::Duration;

use holdfast_net::mux::{Channel, Driver, Event};
use holdfast_raft::{HolderId, PeerStatus};
use tokio::time::Instant;
use tracing::{debug, info};

use super::grants::Grantor;
use super::keep_alive_timer;
use super::silence::KeepAlives;
use crate::client::forwarding::receipt::Journal;
use crate::client::forwarding::trunk::{Message, TrunkId};
use crate::client::forwarding::trunks::{AcceptedTrunk, Waiver};
use crate::node::cluster::introduction::ClientIdentity;
use crate::node::core::{Core, Shared};
use crate::node::logins::check;
use crate::node::push::receipts;
use crate::node::routing::follower_reads;
use crate::node::routing::resolve;
use crate::node::routing::survey;
use crate::node::settings::edits;
use crate::node::trunks::accept;
use crate::raft_group::peer_options::is_responsive;
use crate::raft_group::replication::holders::Holder;

/// How often a node that has just been elected checks whether it serves.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Runs until the trunk ends. A node that is not the leader closes it at once.
pub(super) async fn serve(shared: Shared, follower: u64, id: TrunkId, mut driver: Driver) {
    let Some(term) = serving_term(&shared).await else {
        return;
    };
    let multiplexer = driver.multiplexer().clone();
    Message::Accepted.send(&multiplexer);
    survey::repeat_kills(&shared.borrow(), follower, &multiplexer);
    let mut grantor = Grantor::new(Holder {
        id: HolderId(id.0),
        node: follower,
        multiplexer: multiplexer.clone(),
    });
    let trunk = AcceptedTrunk {
        id,
        follower,
        multiplexer,
        may_have_listeners: true,
        waiver: Waiver::None,
    };
    shared.borrow_mut().clients.trunks_mut().accept(trunk);
    receipts::update_waiver(&mut shared.borrow_mut(), id);
    let (mut keep_alive, mut keep_alives) = (keep_alive_timer(), KeepAlives::default());
    let error: io::Error = loop {
        let event = tokio::select! {
            biased;
            event = driver.next() => event,
            _ = keep_alive.tick() => {
                if is_gone(&shared.borrow(), follower, driver.silence()) {
                    info!(node = follower, "a follower is silent: closing its clients' sessions");
                    break io::ErrorKind::TimedOut.into();
                }
                keep_alives.send(&driver);
                receipts::update_waiver(&mut shared.borrow_mut(), id);
                continue;
            }
            () = grantor.next_check() => {
                grantor.check(&mut shared.borrow_mut());
                continue;
            }
        };
        let handled = match event {
            Ok(Event::Opened(channel, json)) => open(&shared, (id, term), channel, &json).await,
            Ok(Event::Message(json)) => {
                on_message(&mut shared.borrow_mut(), id, &mut grantor, &json);
                Ok(())
            }
            Err(error) => Err(error),
        };
        if let Err(error) = handled {
            break error;
        }
    };
    grantor.on_trunk_end(&mut shared.borrow_mut());
    debug!(node = follower, %error, "a forwarding connection has ended");
}

/// The term in which this node leads. A node that has just been elected first waits for a quorum to
/// commit its first entry.
async fn serving_term(shared: &Shared) -> Option<u64> {
    let began = Instant::now();
    loop {
        {
            let group = &shared.borrow().group;
            if group.is_leading() {
                return Some(group.replication().term());
            }
            let is_overdue = began.elapsed() >= group.raft().leader_timeout();
            if !group.replication().is_about_to_lead() || is_overdue {
                return None;
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Whether neither the trunk nor Raft hears the follower. Either alone may just be slow: the trunk
/// during a long command, and Raft during a long fsync.
fn is_gone(core: &Core, follower: u64, silence: Duration) -> bool {
    let raft = core.group.raft();
    let is_heard = |peer: &PeerStatus| peer.id == follower && is_responsive(raft, peer);
    silence >= raft.leader_timeout() && !raft.status().peers.iter().any(is_heard)
}

/// Starts the session of a new channel.
async fn open(
    shared: &Shared,
    (trunk, term): (TrunkId, u64),
    channel: Channel,
    json: &[u8],
) -> io::Result<()> {
    let identity: ClientIdentity = serde_json::from_slice(json)?;
    if accept::close_earlier_session(&mut shared.borrow_mut(), &identity) {
        // Its task removes it, which frees the client's id.
        tokio::task::yield_now().await;
    }
    if let Some(frame) = accept::refusal(&mut shared.borrow_mut(), &identity) {
        // If there is no room for it, the follower sees only that the channel closes.
        drop(channel.stream().try_write(&frame));
        return Ok(());
    }
    let bytes_max = shared
        .borrow()
        .config
        .replication
        .tuning()
        .receipt_bytes_max;
    let journal = Rc::new(Journal::new(trunk, channel, bytes_max));
    accept::start_session(shared, identity, term, journal);
    Ok(())
}

fn on_message(core: &mut Core, trunk: TrunkId, grantor: &mut Grantor, json: &[u8]) {
    let origin = (grantor.holder.node, grantor.holder.multiplexer.clone());
    match Message::parse(json) {
        Some(Message::Resolve(id)) => resolve::end_trunk(core, id),
        Some(Message::Survey(number, asked)) => {
            survey::answer_follower(core, origin, number, &asked);
        }
        Some(Message::Found(number, found)) => {
            core.clients.trunks_mut().surveys.on_answer(number, found);
        }
        Some(Message::ReadRound) => Message::ReadGrant(follower_reads::grant(core)).send(&origin.1),
        Some(Message::AskForLease) => grantor.answer(core),
        Some(Message::Noticed(batch)) => grantor.on_noticed(core, batch),
        Some(Message::ReturnLease) => grantor.on_return(core),
        Some(Message::CheckUser(name, digest)) => {
            Message::UserChecked(check::answer(core, &name, digest.as_deref())).send(&origin.1);
        }
        Some(Message::EditUsers(basis, changes)) => edits::log_if_current(core, &basis, &changes),
        Some(Message::NoListeners) => core.clients.trunks_mut().note_no_listeners(origin.0),
        Some(Message::Waiver) => {
            if let Some(trunk) = core.clients.trunks_mut().accepted_mut(trunk) {
                trunk.waiver = Waiver::Granted;
            }
        }
        Some(
            Message::Accepted
            | Message::Transferring
            | Message::Retired
            | Message::Unheard
            | Message::Busy(_)
            | Message::Lease(_)
            | Message::Notice(_)
            | Message::RecallLease
            | Message::AskForWaiver
            | Message::EndWaiver
            | Message::UserChecked(_)
            | Message::ReadGrant(_),
        )
        | None => {}
    }
}
