//! Runs CLIENT LIST and CLIENT KILL on this node and on the others. A node that does not answer in
//! time is left out, so that these commands work while the cluster does not. It gets a kill later.

use std::collections::BTreeSet;

use holdfast_net::mux::Multiplexer;
use tokio::sync::oneshot;
use tokio::time::Instant;
use tracing::{info, warn};

use crate::client::describe::describe;
use crate::client::forwarding::frame::FrameKind;
use crate::client::forwarding::survey::{Action, Found, Survey};
use crate::client::forwarding::trunk::Message;
use crate::client::session::{Session, SessionId};
use crate::node::core::{Core, Shared};
use crate::node::exec::blocking;
use crate::platform::clock;

/// The answers that other nodes have yet to give.
#[derive(Debug)]
pub(crate) struct Answers {
    survey: Survey,
    /// Each with its node.
    awaited: Vec<(u64, oneshot::Receiver<Vec<Found>>)>,
    deadline: Instant,
}

impl Answers {
    pub(crate) fn is_empty(&self) -> bool {
        self.awaited.is_empty()
    }

    /// Adds the answers that arrive in time to `found`.
    pub(crate) async fn add_to(self, mut found: Vec<Found>) -> Vec<Found> {
        for (node, answer) in self.awaited {
            if let Ok(Ok(more)) = tokio::time::timeout_at(self.deadline, answer).await {
                found.extend(more);
            } else if self.survey.kills_on(node) {
                warn!(
                    node,
                    "a node has not answered CLIENT KILL; check with CLIENT LIST when it is back"
                );
            }
        }
        found
    }
}

/// Describes a session that has matched.
pub(crate) fn found(action: Action, session: &Session) -> Found {
    Found {
        id: session.id.0,
        is_forwarded: session.is_forwarded(),
        line: match action {
            Action::List => describe(session),
            Action::Kill => String::new(),
        },
    }
}

/// Lists or closes the matching sessions of this node, apart from the caller's.
pub(crate) fn run_here(core: &mut Core, survey: &Survey) -> Vec<Found> {
    let node = core.group.raft().id();
    let sessions = core.clients.sessions();
    let candidates: Vec<_> = match &survey.filter.ids {
        Some(ids) => BTreeSet::from_iter(ids)
            .into_iter()
            .filter_map(|&id| sessions.get(SessionId(id)))
            .collect(),
        None => sessions.iter().collect(),
    };
    let matching: Vec<_> = candidates
        .into_iter()
        .filter(|one| one.id.0 != survey.caller && survey.filter.matches(node, one))
        .map(|one| (one.id, found(survey.action, one)))
        .collect();
    if survey.action.closes() {
        for &(id, _) in &matching {
            if let Some(mut session) = core.clients.sessions_mut().take(id) {
                kill(core, &mut session);
                core.clients.sessions_mut().put_back(session);
            }
        }
    }
    matching.into_iter().map(|(_, found)| found).collect()
}

fn kill(core: &mut Core, session: &mut Session) {
    if session.is_forwarded() {
        session.out.finish_as(FrameKind::Killed, 0, 0);
        // If the send fails, the follower sees the link close with replies pending, and tells its
        // client that they will not arrive.
        drop(session.send(&mut core.stats.traffic));
    }
    session.close_now();
    // Disconnect now, so that the leader learns of it before any later command.
    session.upstream = None;
    let subscriptions = std::mem::take(&mut session.subscriptions);
    core.clients.pubsub_mut().forget(session.id, &subscriptions);
}

/// Sends a survey on: from a follower to the leader, and from the leader to each follower but
/// `origin`.
pub(crate) fn ask_others(core: &mut Core, survey: &Survey, origin: u64) -> Answers {
    let (trunks, replication) = (core.clients.trunks_mut(), core.group.replication());
    let (mut wait, mut awaited) = (replication.raft().leader_timeout(), Vec::new());
    if core.group.is_leading() {
        let (own_id, members) = (replication.raft().id(), replication.raft().membership());
        for &node in members.nodes.keys() {
            if node == own_id || node == origin {
                continue;
            }
            let mut accepted = trunks.accepted().iter();
            let trunk = accepted.find(|it| it.follower == node && !it.multiplexer.is_broken());
            let trunk = trunk.map(|it| it.multiplexer.clone());
            let answer = (trunks.surveys).send_to_follower(survey, node, trunk.as_ref());
            awaited.push((node, answer));
        }
    } else if let Some((leader, _)) = replication.live_leader()
        && let Some(trunk) = trunks.usable_to(*leader)
    {
        awaited.push((
            *leader,
            trunks.surveys.send(survey, Some(&trunk.multiplexer)),
        ));
        wait *= 2;
    }
    Answers {
        survey: survey.clone(),
        awaited,
        deadline: Instant::now() + wait,
    }
}

/// Sends a follower's new trunk the kills that the node has not answered.
pub(crate) fn repeat_kills(core: &Core, node: u64, trunk: &Multiplexer) {
    let missed = core.clients.trunks().surveys.missed_by(node, clock::now());
    if !missed.is_empty() {
        let count = missed.len();
        info!(
            node,
            count, "repeating CLIENT KILL on a node that had not answered"
        );
    }
    for kill in missed {
        kill.send(trunk);
    }
}

/// Answers the leader's survey.
pub(crate) fn answer_leader(core: &mut Core, trunk: &Multiplexer, number: u64, survey: &Survey) {
    Message::Found(number, run_here(core, survey)).send(trunk);
}

/// Answers the survey of follower `origin`, for this node and all other followers.
pub(crate) fn answer_follower(
    core: &mut Core,
    (origin, trunk): (u64, Multiplexer),
    number: u64,
    survey: &Survey,
) {
    let found = run_here(core, survey);
    let others = core
        .group
        .is_leading()
        .then(|| ask_others(core, survey, origin));
    tokio::task::spawn_local(async move {
        let found = match others {
            Some(others) => others.add_to(found).await,
            None => found,
        };
        Message::Found(number, found).send(&trunk);
    });
}

/// Replies to the clients whose surveys have ended, until the process exits.
pub(crate) async fn run_completions(shared: Shared) {
    let mut completions = {
        let core = &mut *shared.borrow_mut();
        core.clients
            .trunks_mut()
            .surveys
            .completions
            .take_receiver()
    };
    while let Some(completion) = completions.recv().await {
        let (core, id) = (&mut *shared.borrow_mut(), completion.caller);
        // CLIENT UNBLOCK may have ended the wait.
        if !core.clients.sessions().is_blocked_in(id, "client") {
            continue;
        }
        match completion.reply {
            Ok(encoded) => blocking::unblock_with(core, id, |reply| reply.raw(&encoded)),
            Err(error) => blocking::unblock_with_error(core, id, &error.to_string()),
        }
        if let Some(session) = core.clients.sessions_mut().get_mut(id)
            && completion.closes
        {
            session.close_after_replies();
        }
    }
}
