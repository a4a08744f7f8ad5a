//! Runs CLIENT LIST and CLIENT KILL on this node and on the others. A node that does not answer in
//! time is left out, so that these commands work while the cluster does not.

use holdfast_net::mux::Multiplexer;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::client::describe::describe;
use crate::client::forwarding::frame::FrameKind;
use crate::client::forwarding::survey::{Action, Found, Survey};
use crate::client::forwarding::trunk::Message;
use crate::client::forwarding::trunks::Route;
use crate::client::session::Session;
use crate::node::core::{Core, Shared};
use crate::node::exec::blocking;
use crate::raft_group::replication::Phase;

/// The answers that other nodes have yet to give.
#[derive(Debug)]
pub(crate) struct Answers {
    awaited: Vec<oneshot::Receiver<Vec<Found>>>,
    deadline: Instant,
}

impl Answers {
    pub(crate) fn is_empty(&self) -> bool {
        self.awaited.is_empty()
    }

    /// Adds the answers that arrive in time to `found`.
    pub(crate) async fn add_to(self, mut found: Vec<Found>) -> Vec<Found> {
        for answer in self.awaited {
            if let Ok(Ok(more)) = tokio::time::timeout_at(self.deadline, answer).await {
                found.extend(more);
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
    let sessions = core.clients.sessions().iter();
    let matching: Vec<_> = sessions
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
        drop(session.send(&mut core.process.stats_mut().traffic));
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
    let (trunks, replication) = (core.clients.trunks(), core.group.replication());
    let hop = replication.raft().leader_timeout();
    let (others, wait): (Vec<Multiplexer>, _) = if replication.phase() == Phase::Leading {
        let followers = trunks.accepted().iter();
        let others = followers.filter(|one| one.follower != origin && !one.multiplexer.is_broken());
        (others.map(|one| one.multiplexer.clone()).collect(), hop)
    } else {
        let route = (replication.live_leader()).and_then(|(leader, _)| trunks.route_to(*leader));
        match route {
            Some(Route::Trunk(trunk)) => (vec![trunk.multiplexer.clone()], hop * 2),
            Some(Route::Dedicated) | None => (Vec::new(), hop),
        }
    };
    let surveys = &mut core.clients.trunks_mut().surveys;
    Answers {
        awaited: others.iter().map(|to| surveys.send(survey, to)).collect(),
        deadline: Instant::now() + wait,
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
    let others = (core.group.phase() == Phase::Leading).then(|| ask_others(core, survey, origin));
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
