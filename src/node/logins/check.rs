//! Finds out whether this node has the committed rules of a user.
//!
//! The follower sends the user's name and a digest of its rules. If the leader has the same, the
//! check costs one round trip, however far the follower is behind. Otherwise the follower first
//! applies the leader's read index. The leader answers during a pause or a script too, because an
//! operator must log in to end those.

use std::rc::Rc;
use std::time::Duration;

use super::provisional::{self, Known};
use super::{has_authority, logged_rules, restart};
use crate::client::acl::DEFAULT_USER;
use crate::client::acl::rule::digest_of;
use crate::client::forwarding::trunk::{Message, Trunk};
use crate::client::forwarding::trunks::Route;
use crate::client::forwarding::upstream::{Request, disconnect};
use crate::client::forwarding::user_checks::{self, Ticket, UserAnswer};
use crate::client::session::login::{Check, LoggedRules};
use crate::client::session::{Session, SessionId};
use crate::node::core::Core;
use crate::node::probes;
use crate::node::routing::send;
use crate::platform::clock;
use crate::raft_group::read_index;
use crate::raft_group::replication::Phase;

/// The pause before a question is repeated.
const BACKOFF: Duration = Duration::from_millis(10);
/// A longer name is not sent. The follower then waits for the read index.
const NAME_BYTES_MAX: usize = 1 << 10;

/// Why a command needs current rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Need<'a> {
    /// It logs in as this user.
    Login(&'a [u8]),
    /// This node would refuse it.
    Denial,
    /// The same, for a command about the node itself.
    LocalDenial,
    /// The session's login is unconfirmed.
    Confirmation,
}

/// How far a check has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// The node has every acknowledged change of the user.
    Current,
    /// The session is woken when there is more to know.
    Pending,
    /// The leader has other rules, and this node has not caught up in time.
    Outdated,
    /// No leader has answered in time.
    Unknown,
}

/// The leader's answer to a follower.
pub(crate) fn answer(core: &Core, name: &[u8], digest: Option<&str>) -> UserAnswer {
    let (keyspace, replication) = (core.group.keyspace(), core.group.replication());
    let is_same = keyspace.dirty.need_of_users() <= replication.committed()
        && digest == Some(&rules_digest(&logged_rules(core, name)));
    let answer = match is_same {
        true => UserAnswer::Same,
        false => UserAnswer::At(replication.acknowledged_end()),
    };
    // The lease is checked last, so that it covers the answer.
    match replication.may_serve() {
        true => answer,
        false => UserAnswer::Declined,
    }
}

fn rules_digest(rules: &LoggedRules) -> String {
    rules.as_deref().map(digest_of).unwrap_or_default()
}

/// Asks about the default user of a new connection, before its first command.
pub(super) fn begin_early(core: &Core, session: &mut Session) {
    let Some(trunk) = answering_trunk(core) else {
        return;
    };
    let mut check = new_check(session, DEFAULT_USER);
    let ticket = ask(core, &trunk, DEFAULT_USER, Some(session.id));
    check.asked = ticket.map(|ticket| (ticket, logged_rules(core, DEFAULT_USER)));
    check.has_sent_digest = is_comparable(core, DEFAULT_USER);
    session.login.check = Some(check);
}

/// Whether the running command has found this user's rules to be current.
pub(super) fn has_passed(session: &Session, name: &[u8]) -> bool {
    session.login.check.as_ref().is_some_and(|check| {
        check.has_passed && *check.user == *name && check.command_end == session.usage.command_end()
    })
}

/// Begins or continues the check for the session's next command.
pub(super) fn advance(core: &mut Core, session: &mut Session, need: Need<'_>) -> Outcome {
    if has_authority(core) {
        return Outcome::Current;
    }
    // It soon has its lease again, or steps down.
    if core.group.phase() == Phase::Leading {
        return Outcome::Pending;
    }
    // The earlier commands may change the user. Their replies wake the session.
    if follows_unanswered_commands(session) {
        return Outcome::Pending;
    }
    let mut check = take_check(session, need);
    let outcome = poll(core, session, &mut check, need);
    check.has_passed = outcome == Outcome::Current;
    if check.has_passed {
        provisional::settle(core, Known::User(&check.user), check.began, Some(session));
    }
    if check.has_passed && *check.user == *DEFAULT_USER {
        restart::note_caught_up(core);
    }
    session.login.check = Some(check);
    // An older leader that is paused does not answer, and the command must not wait for that.
    let upstream = session.upstream.as_deref();
    if outcome == Outcome::Unknown && upstream.is_some_and(|it| !it.has_no_pending_replies()) {
        disconnect::leave(core, session);
    }
    outcome
}

fn follows_unanswered_commands(session: &Session) -> bool {
    session.upstream.as_deref().is_some_and(|upstream| {
        // The other retries come after a retried command.
        let follows_retries = !upstream.retries.is_empty() && !session.progress.is_retrying();
        follows_retries || upstream.awaits_more_than_user_checks()
    })
}

/// The check for the next command. A question counts only if it was sent after the command had
/// arrived, or for a confirmation, after the login.
fn take_check(session: &mut Session, need: Need<'_>) -> Box<Check> {
    let earlier = session.login.check.take();
    let name = match need {
        Need::Login(name) => name,
        _ => &session.user.name,
    };
    let is_usable = |check: &Check| {
        let answer = check.asked.as_ref().map(|(ticket, _)| ticket.answer());
        check.command_end == session.usage.command_end()
            || need == Need::Confirmation && answer == Some(None)
    };
    let earlier = earlier.filter(|check| *check.user == *name && is_usable(check));
    let mut check = earlier.unwrap_or_else(|| new_check(session, name));
    check.command_end = session.usage.command_end();
    check
}

fn new_check(session: &Session, name: &[u8]) -> Box<Check> {
    Box::new(Check {
        user: name.into(),
        command_end: session.usage.command_end(),
        began: clock::now(),
        asked: None,
        has_sent_digest: false,
        has_passed: false,
    })
}

fn poll(core: &mut Core, session: &mut Session, check: &mut Check, need: Need<'_>) -> Outcome {
    let rules = logged_rules(core, &check.user);
    let asked = check.asked.as_ref();
    match asked.map(|(ticket, then)| (ticket.answer(), *then == rules)) {
        Some((Some(UserAnswer::Same), true)) => return Outcome::Current,
        Some((Some(UserAnswer::At(end)), _)) => return catch_up(core, session, check, end),
        Some((None, _)) => {}
        Some((Some(UserAnswer::Declined), _)) => {
            check.asked = None;
            session.wake_in(BACKOFF);
        }
        // A node that is behind may have applied a change that a later one undoes.
        Some((Some(UserAnswer::Same), false)) | None => {
            let ticket = ask_leader(core, session, &check.user);
            check.asked = ticket.map(|ticket| (ticket, rules));
            check.has_sent_digest =
                answering_trunk(core).is_some() && is_comparable(core, &check.user);
        }
    }
    let (replication, waited) = (core.group.replication(), clock::elapsed(check.began));
    let is_over = match need {
        Need::Login(_) | Need::Denial => lacks_quorum(core) || waited >= election_wait(core),
        // An election must not delay commands about the node. The others wait in routing.
        Need::LocalDenial | Need::Confirmation => {
            replication.live_leader().is_none() || waited >= replication.raft().leader_timeout()
        }
    };
    match is_over {
        true => Outcome::Unknown,
        false => Outcome::Pending,
    }
}

/// Waits until `end` entries are applied.
fn catch_up(core: &mut Core, session: &Session, check: &Check, end: u64) -> Outcome {
    if has_applied(core, end) {
        return Outcome::Current;
    }
    if !read_index::is_stalled(&core.group) && clock::elapsed(check.began) < election_wait(core) {
        read_index::wait_for(&mut core.group, end, session.id);
        return Outcome::Pending;
    }
    match check.has_sent_digest {
        true => Outcome::Outdated,
        false => Outcome::Unknown,
    }
}

/// Whether the user table reflects this many entries, and none that may be uncommitted.
pub(super) fn has_applied(core: &Core, end: u64) -> bool {
    core.group.phase() == Phase::Following
        && core.group.replication().applied_end() >= end
        && core.clients.users().unreplayed.is_none()
}

/// Whether it is pointless to wait for a leader.
pub(crate) fn lacks_quorum(core: &Core) -> bool {
    let wait = core.config.forwarding.leader_wait;
    core.group.replication().owner().cluster_id.is_none()
        || core.group.has_lacked_leader_for(wait)
        || probes::lacks_quorum(core)
}

fn election_wait(core: &Core) -> Duration {
    let round_trip_max = core.group.raft().leader_timeout();
    core.config.forwarding.leader_wait.max(round_trip_max)
}

/// The trunk to the leader, if that answers these questions.
pub(crate) fn answering_trunk(core: &Core) -> Option<Rc<Trunk>> {
    match route(core)? {
        Route::Trunk(trunk) if trunk.user_checks.is_supported() => Some(trunk),
        Route::Trunk(_) | Route::Dedicated => None,
    }
}

pub(super) fn route(core: &Core) -> Option<Route> {
    let (leader, _) = core.group.replication().live_leader()?;
    core.clients.trunks().route_to(*leader)
}

/// Whether the logged rules say all about a user. This node's configuration may override them
/// until the log has it.
fn is_comparable(core: &Core, name: &[u8]) -> bool {
    name.len() <= NAME_BYTES_MAX && !core.clients.users().has_unlogged_definitions()
}

fn ask(core: &Core, trunk: &Trunk, name: &[u8], session: Option<SessionId>) -> Option<Ticket> {
    if !is_comparable(core, name) {
        return ask_read_index(trunk, session);
    }
    let ticket = trunk.user_checks.add(session)?;
    let digest = rules_digest(&logged_rules(core, name));
    Message::CheckUser(name.into(), Some(digest)).send(&trunk.multiplexer);
    Some(ticket)
}

/// Asks without a digest, so the answer is never [`UserAnswer::Same`].
pub(super) fn ask_read_index(trunk: &Trunk, session: Option<SessionId>) -> Option<Ticket> {
    let ticket = trunk.user_checks.add(session)?;
    Message::CheckUser(Vec::new(), None).send(&trunk.multiplexer);
    Some(ticket)
}

/// Returns `None` if there is no way to ask now.
fn ask_leader(core: &Core, session: &mut Session, name: &[u8]) -> Option<Ticket> {
    if let Some(trunk) = answering_trunk(core) {
        return ask(core, &trunk, name, Some(session.id));
    }
    route(core)?;
    // An older leader tells its read index, and only to a session.
    let mut upstream = session.upstream.take().unwrap_or_default();
    let is_open = upstream.is_connected() || send::open_link(core, session, &mut upstream).is_ok();
    let ticket = is_open.then(|| {
        let (ticket, promise) = user_checks::question();
        let request = Request::UserCheck(promise);
        upstream.push(session.settings(), request, &[&[b"RAFT", b"INDEX"]]);
        ticket
    });
    session.upstream = Some(upstream);
    ticket
}
