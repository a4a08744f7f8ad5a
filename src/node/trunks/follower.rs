//! Keeps a trunk open to whichever node leads.

use std::io;
use std::rc::Rc;
use std::time::Duration;

use bytes::BytesMut;
use holdfast_net::Stream;
use holdfast_net::mux::{Driver, Event};
use holdfast_wal::mutants::{Mutant, has};
use tokio::sync::oneshot;
use tokio::time::Instant;
use tracing::{debug, warn};

use super::keep_alive_timer;
use super::silence::{SILENCE_MAX, Watchdog};
use crate::client::forwarding::trunk::{KEEP_ALIVE_INTERVAL, Message, Trunk, TrunkId};
use crate::client::forwarding::trunks::Outage;
use crate::node::admission::waiting;
use crate::node::cluster::introduction::Introduction;
use crate::node::core::{Core, Shared};
use crate::node::features;
use crate::node::routing::leased_reads;
use crate::node::routing::resolve;
use crate::node::routing::survey;
use crate::platform::random::random_u64;
use crate::platform::rare::Rare;

/// The pause after a failed attempt. It starts short because a node that has just been elected is
/// about to serve, and doubles with each attempt.
const BACKOFF_MIN: Duration = Duration::from_millis(2);
/// A trunk to a node that no longer leads is given up after this much silence.
const FORMER_LEADER_SILENCE_MAX: Duration = KEEP_ALIVE_INTERVAL.saturating_mul(3);

/// Opens trunks until the process exits.
pub(crate) async fn run(shared: Shared) {
    let changed = shared.borrow().clients.trunks().changed();
    let mut backoff = BACKOFF_MIN;
    loop {
        let unconnected = unconnected_leader(&shared.borrow());
        let mut pause = KEEP_ALIVE_INTERVAL;
        track_outage(&mut shared.borrow_mut(), unconnected);
        if let Some(leader) = unconnected {
            let wait = shared.borrow().group.raft().scale_timeout(SILENCE_MAX);
            let opened = tokio::select! {
                biased;
                opened = open(&shared, leader) => opened,
                () = until_replaced(&shared, leader) => continue,
                () = tokio::time::sleep(wait) => Err(io::ErrorKind::TimedOut.into()),
            };
            match opened {
                Ok(trunk) => {
                    start_using(&mut shared.borrow_mut(), trunk);
                    backoff = BACKOFF_MIN;
                    continue;
                }
                Err(error) => note_failure(&mut shared.borrow_mut(), leader, &error),
            }
            (pause, backoff) = (backoff, (backoff * 2).min(KEEP_ALIVE_INTERVAL));
        }
        // A silent leader that is heard again causes no notification, hence the timeout.
        if tokio::time::timeout(pause, changed.notified())
            .await
            .is_ok()
        {
            backoff = BACKOFF_MIN;
        }
    }
}

fn live_leader(core: &Core) -> Option<u64> {
    core.group.live_leader().map(|(id, _)| *id)
}

/// The leader, if it is another node and clients have no trunk to it.
fn unconnected_leader(core: &Core) -> Option<u64> {
    live_leader(core).filter(|leader| core.clients.trunks().usable_to(*leader).is_none())
}

/// Begins, continues or ends the time in which this node has a leader and no trunk to it.
fn track_outage(core: &mut Core, unconnected: Option<u64>) {
    let outage = &mut core.clients.trunks_mut().outage;
    *outage = unconnected.map(|_| {
        outage.take().unwrap_or_else(|| Outage {
            since: Instant::now(),
            error: None,
            is_reported: false,
        })
    });
}

fn note_failure(core: &mut Core, leader: u64, error: &io::Error) {
    debug!(leader, %error, "cannot connect to the leader");
    let wait = core.config.forwarding.leader_wait;
    let Some(outage) = &mut core.clients.trunks_mut().outage else {
        return;
    };
    outage.error = Some(error.to_string());
    if outage.since.elapsed() >= wait && !std::mem::replace(&mut outage.is_reported, true) {
        warn!(
            leader, %error,
            "this node hears from the leader but cannot connect to it, and refuses commands; \
             check that it can resolve and reach the leader's peer address"
        );
    }
}

/// Returns when `leader` no longer leads.
async fn until_replaced(shared: &Shared, leader: u64) {
    let changed = shared.borrow().clients.trunks().changed();
    while live_leader(&shared.borrow()) == Some(leader) {
        drop(tokio::time::timeout(KEEP_ALIVE_INTERVAL, changed.notified()).await);
    }
}

/// Opens a trunk. No command is sent before the leader has accepted it, so none can arrive after a
/// request for its end mark.
async fn open(shared: &Shared, leader: u64) -> io::Result<Rc<Trunk>> {
    let id = TrunkId(random_u64());
    let (done, connecting) = oneshot::channel();
    let introduction = Introduction::Trunk { trunk: id }.encode();
    let raft = shared.borrow().group.raft().clone();
    raft.connect_client(leader, introduction, |result| drop(done.send(result)));
    let stream = connecting.await.map_err(io::Error::other)??;
    let mut driver = Driver::new(Stream::of_peer(stream)?, BytesMut::new());
    if Message::parse(&next_message(&mut driver).await?) != Some(Message::Accepted) {
        return Err(io::Error::other("the node has not accepted the connection"));
    }
    let trunk = Rc::new(Trunk::new(id, leader, driver.multiplexer().clone()));
    // The same socket write carries the CLIENT KILL requests that this node has missed. They precede
    // its clients' commands.
    let mut watchdog = Watchdog::default();
    while let Some(json) = received_message(&mut driver).await? {
        on_message(&mut shared.borrow_mut(), &trunk, &mut watchdog, &json);
    }
    let driving = drive(Rc::clone(shared), Rc::clone(&trunk), driver, watchdog);
    tokio::task::spawn_local(driving);
    Ok(trunk)
}

async fn next_message(driver: &mut Driver) -> io::Result<Vec<u8>> {
    match driver.next().await? {
        Event::Message(json) => Ok(json),
        Event::Opened(..) => Err(io::Error::other("the leader has opened a channel")),
    }
}

/// The next message, if it has arrived already.
async fn received_message(driver: &mut Driver) -> io::Result<Option<Vec<u8>>> {
    tokio::select! {
        biased;
        message = next_message(driver) => message.map(Some),
        () = std::future::ready(()) => Ok(None),
    }
}

fn start_using(core: &mut Core, trunk: Rc<Trunk>) {
    // The node may lead a later term, whose event is still queued behind entries.
    let status = core.group.raft().status();
    if status.leader.is_some() {
        waiting::on_leader(core, status.term);
    }
    core.clients.trunks_mut().add_opened(trunk);
    resolve::advance(core);
    core.clients.wake_parked_and_forwarding();
}

/// Moves a trunk's frames until it breaks or is no longer needed.
async fn drive(shared: Shared, trunk: Rc<Trunk>, mut driver: Driver, mut watchdog: Watchdog) {
    let changed = shared.borrow().clients.trunks().changed();
    let mut keep_alive = keep_alive_timer();
    let requests = tokio::task::spawn_local(request_read_rounds(Rc::clone(&trunk)));
    let reason = loop {
        tokio::select! {
            biased;
            message = next_message(&mut driver) => match message {
                Ok(json) => on_message(&mut shared.borrow_mut(), &trunk, &mut watchdog, &json),
                Err(error) => break error.to_string(),
            },
            _ = keep_alive.tick() => {
                trunk.multiplexer.send(&[]);
                leased_reads::keep_up(&shared.borrow(), &trunk);
                let mut is_dead = watchdog.is_dead(&shared, &trunk, driver.silence());
                if has(Mutant::SilentTrunkKept) {
                    is_dead = false;
                }
                if is_dead {
                    warn!(leader = trunk.leader, "replacing a silent connection to the leader");
                    Rare::SilentTrunkReplaced.note();
                    break "it carries nothing".to_owned();
                }
            }
            () = changed.notified() => {}
        }
        let leads = live_leader(&shared.borrow()) == Some(trunk.leader);
        if !trunk.is_usable() && !trunk.multiplexer.has_channels() {
            break "its last client has moved".to_owned();
        }
        // While Raft hears the leader, silence may only mean that a command is slow.
        let is_superseded = !leads || !trunk.is_usable();
        let silence_max = shared
            .borrow()
            .group
            .raft()
            .scale_timeout(FORMER_LEADER_SILENCE_MAX);
        if is_superseded && driver.silence() >= silence_max {
            break "the node is silent".to_owned();
        }
    };
    debug!(
        leader = trunk.leader,
        reason, "the forwarding connection has ended"
    );
    drop(driver);
    requests.abort();
    for id in trunk.questions.abort() {
        shared.borrow().clients.wake(id);
    }
    changed.notify_waiters();
}

async fn request_read_rounds(trunk: Rc<Trunk>) {
    loop {
        trunk.questions.begin_round().await;
        Message::ReadRound.send(&trunk.multiplexer);
    }
}

fn on_message(core: &mut Core, trunk: &Trunk, watchdog: &mut Watchdog, json: &[u8]) {
    match Message::parse(json) {
        Some(Message::Unheard) => watchdog.note_complaint(),
        Some(Message::Busy(script)) => *trunk.busy_script.borrow_mut() = script,
        Some(Message::Retired) => {
            trunk.retire();
            leased_reads::give_back(trunk);
            core.clients.trunks().changed().notify_waiters();
        }
        Some(Message::Survey(number, asked)) => {
            survey::answer_leader(core, &trunk.multiplexer, number, &asked);
        }
        Some(Message::Found(number, found)) => {
            core.clients.trunks_mut().surveys.on_answer(number, found);
        }
        Some(Message::ReadGrant(grant)) => {
            for id in trunk.questions.finish_round(grant) {
                core.clients.wake(id);
            }
        }
        Some(Message::AskForWaiver) => trunk.grant_waiver(),
        Some(Message::EndWaiver) => trunk.end_waiver(),
        Some(Message::Lease(grant)) => leased_reads::on_answer(trunk, grant),
        Some(Message::Notice(notice)) => leased_reads::on_notice(trunk, &notice),
        Some(Message::RecallLease) => leased_reads::give_back(trunk),
        Some(Message::UserChecked(answer)) => {
            for id in trunk.questions.finish_about_user(answer) {
                core.clients.wake(id);
            }
        }
        Some(Message::Transferring) if !features::has_sentinel_listeners(core) => {
            Message::NoListeners.send(&trunk.multiplexer);
        }
        Some(
            Message::Accepted
            | Message::Resolve(_)
            | Message::ReadRound
            | Message::AskForLease
            | Message::Noticed(_)
            | Message::ReturnLease
            | Message::Waiver
            | Message::CheckUser(..)
            | Message::EditUsers(..)
            | Message::Transferring
            | Message::NoListeners,
        )
        | None => {}
    }
}
