//! In a planned transfer, the leader *briefs* its successor on all that will still be on its way after
//! the election. So the successor serves at once, and no command waits for a slow node or shard.
//!
//! | The briefing names | The successor |
//! |---|---|
//! | The subscribers | Counts them until they arrive or leave |
//! | The prefixes of BCAST clients | Keeps the changed keys under them in its backlog |
//! | The shards that are still owed messages | Relays its own messages after those |
//!
//! A briefing has a connection of its own, on which the former leader keeps the last list current.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use bytes::BytesMut;
use holdfast_net::Stream;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, warn};

use crate::client::filter::{ClientFilter, ClientType};
use crate::client::forwarding::handback::Briefing;
use crate::client::forwarding::survey::{Action, Found, Survey};
use crate::client::session::{Closing, SessionId};
use crate::node::cluster::introduction::Introduction;
use crate::node::core::{Core, Shared};
use crate::node::features;
use crate::node::features::Answer;
use crate::node::features::Shards;
use crate::node::features::Wire;
use crate::node::push::tracking;
use crate::node::routing::survey;

/// How often the former leader says which shards it still owes messages.
const REPORT_INTERVAL: Duration = Duration::from_millis(20);
/// How often the successor asks whether the subscribers that it expects still exist.
const SURVEY_INTERVAL: Duration = Duration::from_millis(50);

// ---- the leader --------------------------------------------------------------------------------

/// Briefs node `to`, and waits at most this long for its confirmation. No command may run meanwhile.
pub(crate) async fn give(shared: &Shared, to: u64, wait: Duration) {
    let briefing = compose(&shared.borrow());
    if briefing == Briefing::default() {
        return;
    }
    let term = shared.borrow().group.replication().term();
    let delivered = timeout(wait, deliver(shared, to, term, &briefing)).await;
    match delivered.unwrap_or_else(|elapsed| Err(elapsed.into())) {
        Ok(wire) => {
            tokio::task::spawn_local(report(Rc::clone(shared), wire, term));
        }
        Err(error) => warn!(
            to, %error,
            "cannot tell the successor about subscribers, BCAST clients and unsent messages"
        ),
    }
}

fn compose(core: &Core) -> Briefing {
    let subscribers = core.clients.sessions().iter().filter(|session| {
        let is_broadcast = session
            .tracking
            .as_ref()
            .is_some_and(|it| it.is_broadcast());
        session.closing == Closing::No
            && (is_broadcast || features::is_subscribed_elsewhere(session))
    });
    let term = core.group.replication().term();
    Briefing {
        subscribers: (subscribers.map(|it| (it.id, it.subscriptions.listed()))).collect(),
        prefixes: core.clients.tracking().prefixes().map(Box::from).collect(),
        owed_shards: features::shards_owed_messages(core, term),
    }
}

async fn deliver(shared: &Shared, to: u64, term: u64, briefing: &Briefing) -> io::Result<Wire> {
    let (done, connecting) = oneshot::channel();
    let introduction = Introduction::Briefing { briefing: term }.encode();
    let raft = shared.borrow().group.raft().clone();
    raft.connect_client(to, introduction, |result| drop(done.send(result)));
    let stream = Stream::of_peer(connecting.await.map_err(io::Error::other)??)?;
    let mut wire = wire(&shared.borrow(), stream, BytesMut::new());
    send(&wire, briefing).await?;
    wire.receive().await?;
    Ok(wire)
}

/// Reports the shards that are owed messages of this term or an earlier one, and at last `None`. It
/// goes on while subscribers may be on their way, so that the successor notices if this node exits.
async fn report(shared: Shared, wire: Wire, term: u64) {
    let began = Instant::now();
    loop {
        sleep(REPORT_INTERVAL).await;
        let report = {
            let core = shared.borrow();
            let owed = features::shards_owed_messages(&core, term);
            let has_failed = core.group.leading_term() == Some(term)
                && !core.group.leadership().is_transferring();
            let is_over = began.elapsed() >= core.config.forwarding.leader_wait
                && (owed.is_empty() || has_failed);
            (!is_over).then_some(owed)
        };
        if send(&wire, &report).await.is_err() || report.is_none() {
            return;
        }
    }
}

// ---- the successor -----------------------------------------------------------------------------

/// Serves the connection on which node `from`, the leader of `term`, briefs this one.
pub(crate) fn accept(shared: &Shared, (from, term): (u64, u64), stream: Stream, input: BytesMut) {
    let (wire, shared) = (wire(&shared.borrow(), stream, input), Rc::clone(shared));
    tokio::task::spawn_local(async move {
        if let Err(error) = listen(&shared, wire, term).await {
            debug!(node = from, %error, "the former leader is gone, and so are its subscribers");
            let clients = &mut shared.borrow_mut().clients;
            (clients.pubsub_mut()).stop_expecting(|id| id.belongs_to(from));
        }
    });
}

async fn listen(shared: &Shared, mut wire: Wire, term: u64) -> io::Result<()> {
    let mut briefing: Briefing = receive(&mut wire).await?;
    let owed = Rc::new(RefCell::new(std::mem::take(&mut briefing.owed_shards)));
    {
        let core = &mut *shared.borrow_mut();
        features::follow_relay(core, term, &owed);
        core.clients.backlog_mut().keep_briefing(briefing);
        for node in core.group.raft().membership().nodes.into_keys() {
            tokio::task::spawn_local(forget_departed(Rc::clone(shared), node));
        }
    }
    wire.send_answer(&Answer::ok()).await?;
    while let Some(shards) = receive::<Option<Shards>>(&mut wire).await? {
        owed.replace(shards);
    }
    Ok(())
}

/// Opens the backlog as this node begins to serve, and acts on its briefing if it has one.
pub(crate) fn start_leading(core: &mut Core) {
    let backlog = core.clients.backlog_mut();
    let briefing = backlog.take_briefing();
    backlog.begin(core.group.replication().term(), briefing.prefixes);
    for (id, lists) in briefing.subscribers {
        core.clients.pubsub_mut().expect(id, lists.into());
    }
    tracking::follow_changes(core);
    if !core.group.has_other_members() {
        expire(core, Duration::ZERO);
    }
}

/// Whether a further transfer should wait, because sessions would miss this node's backlog.
pub(crate) fn awaits_sessions(core: &Core) -> bool {
    let (age, wait) = (
        core.clients.backlog().age(),
        core.group.raft().leader_timeout(),
    );
    !core.clients.pubsub().expected().is_empty() && age.is_some_and(|age| age < wait)
}

/// Gives up on the sessions that have been on their way for this long.
pub(crate) fn expire(core: &mut Core, wait: Duration) {
    core.clients.backlog_mut().close_after(wait);
    if !core.clients.backlog().is_open() {
        core.clients.pubsub_mut().stop_expecting(|_| true);
        tracking::follow_changes(core);
    }
}

/// Stops expecting the subscribers of a node that have closed or reset their connections on the way.
async fn forget_departed(shared: Shared, node: u64) {
    loop {
        sleep(SURVEY_INTERVAL).await;
        let mut missing: BTreeSet<_> = (shared.borrow().clients.pubsub().expected().iter())
            .filter_map(|(id, wanted)| (id.belongs_to(node) && !wanted.is_empty()).then_some(*id))
            .collect();
        if missing.is_empty() {
            if !shared.borrow().clients.backlog().has_briefing() {
                return;
            }
        } else if let Some(found) = subscribers_of(&shared, node).await {
            for subscriber in found {
                missing.remove(&SessionId(subscriber.id));
            }
            let clients = &mut shared.borrow_mut().clients;
            (clients.pubsub_mut()).stop_expecting(|id| missing.contains(&id));
        }
    }
}

/// `None` if the node does not answer.
async fn subscribers_of(shared: &Shared, node: u64) -> Option<Vec<Found>> {
    let asked = Survey {
        action: Action::List,
        filter: ClientFilter {
            kind: Some(ClientType::PubSub),
            ..ClientFilter::default()
        },
        caller: 0,
    };
    let (wait, answer) = {
        let core = &mut *shared.borrow_mut();
        if node == core.group.raft().id() {
            return Some(survey::run_here(core, &asked));
        }
        let trunks = core.clients.trunks_mut();
        let trunk = trunks.accepted().iter().rfind(|it| it.follower == node)?;
        let trunk = trunk.multiplexer.clone();
        let answer = trunks.surveys.send(&asked, Some(&trunk));
        (core.group.raft().leader_timeout(), answer)
    };
    timeout(wait, answer).await.ok()?.ok()
}

// ---- the connection ----------------------------------------------------------------------------

fn wire(core: &Core, stream: Stream, input: BytesMut) -> Wire {
    Wire {
        stream,
        input,
        silence_max: features::link_timeout(core),
    }
}

async fn send(wire: &Wire, value: &impl Serialize) -> io::Result<()> {
    let json = serde_json::to_vec(value)?;
    wire.send_answer(&Answer::Bulk(json)).await
}

async fn receive<T: DeserializeOwned>(wire: &mut Wire) -> io::Result<T> {
    let answer = wire.receive().await?;
    Ok(serde_json::from_slice(answer.bytes().unwrap_or_default())?)
}
