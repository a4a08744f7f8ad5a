//! Finds out whether this node has the committed rules of a user.
//!
//! The follower sends the user's name and a digest of its rules. If the leader has the same, the
//! check costs one round trip, however far the follower is behind. Otherwise the follower first
//! applies the leader's read index. The leader answers during a pause or a script too, because an
//! operator must log in to end those.

use std::time::Duration;

use super::{has_authority, logged_rules};
use crate::client::acl::DEFAULT_USER;
use crate::client::acl::rule::digest_of;
use crate::client::forwarding::questions::{Answer, UserAnswer};
use crate::client::forwarding::trunk::Trunk;
use crate::client::requests::LoginCheck;
use crate::client::session::Session;
use crate::client::session::login::{Check, LoggedRules};
use crate::node::access::users::{self, loan};
use crate::node::cluster::questions::{Progress, Subject};
use crate::node::cluster::{probes, questions};
use crate::node::core::Core;
use crate::node::settings::provisional;
use crate::node::settings::provisional::Known;
use crate::platform::clock;
use crate::raft_group::read_index;

/// The pause before a question is repeated.
const BACKOFF: Duration = Duration::from_millis(10);
/// A longer name is not sent. The follower then waits for the read index.
const NAME_BYTES_MAX: usize = 1 << 10;
/// In place of the digest of a default user without logged rules: the follower has no password, and may yet
/// borrow one. A leader with a password declines, so the login waits for that.
const OPEN: &str = "open";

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
    let rules = logged_rules(core, name);
    let has_same_rules = match (digest, &rules) {
        (Some(OPEN), None) if !users::is_open(core) => return UserAnswer::Declined,
        (Some(OPEN), None) => true,
        _ => digest == Some(&rules_digest(&rules)),
    };
    let is_same = has_same_rules && keyspace.dirty.need_of_users() <= replication.committed();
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
    if let Some(trunk) = questions::trunk(core) {
        let mut check = new_check(DEFAULT_USER);
        ask(core, &trunk, session, &mut check);
        session.login.check = Some(check);
    }
}

/// Whether the running command has found this user's rules to be current.
pub(super) fn has_passed(session: &Session, name: &[u8]) -> bool {
    let both = session.requests.current().zip(session.login.check.as_ref());
    both.is_some_and(|(it, check)| it.login_check == LoginCheck::Passed && *check.user == *name)
}

/// Begins or continues the check for the session's next command.
pub(super) fn advance(core: &mut Core, session: &mut Session, need: Need<'_>) -> Outcome {
    if has_authority(core) {
        return Outcome::Current;
    }
    // It soon has its lease again, or steps down.
    if core.group.is_leading() {
        return Outcome::Pending;
    }
    // The earlier commands may change the user. Their replies wake the session.
    if session.requests.awaits_replies() {
        return Outcome::Pending;
    }
    let mut check = take_check(session, need);
    let outcome = poll(core, session, &mut check, need);
    if outcome == Outcome::Current {
        session.requests.current_mut().login_check = LoginCheck::Passed;
        provisional::settle(core, Known::User(&check.user), check.began, Some(session));
    } else if outcome == Outcome::Unknown && need == Need::Denial {
        // The command has had its wait for a leader, and gets no second one in routing.
        let current = session.requests.current_mut();
        current.leaderless_since.get_or_insert(check.began);
    }
    session.login.check = Some(check);
    outcome
}

/// The check for the next command. A question counts only if it was sent after the command had
/// arrived, or for a confirmation, after the login.
fn take_check(session: &mut Session, need: Need<'_>) -> Box<Check> {
    let own = &mut session.requests.current_mut().login_check;
    let is_usable = std::mem::replace(own, LoginCheck::Begun) != LoginCheck::Earlier
        || need == Need::Confirmation && session.login.awaits_answer();
    let name = match need {
        Need::Login(name) => name,
        _ => &session.user.name,
    };
    let earlier = session.login.check.take();
    let earlier = earlier.filter(|check| is_usable && *check.user == *name);
    earlier.unwrap_or_else(|| new_check(name))
}

fn new_check(name: &[u8]) -> Box<Check> {
    Box::new(Check {
        user: name.into(),
        began: clock::now(),
        asked: None,
        has_sent_digest: false,
    })
}

fn poll(core: &mut Core, session: &mut Session, check: &mut Check, need: Need<'_>) -> Outcome {
    // A node that is behind may have applied a change that a later one undoes.
    check.asked.take_if(|(ticket, rules)| {
        ticket.answer() == Some(&Answer::Same) && *rules != logged_rules(core, &check.user)
    });
    let ticket = check.asked.as_ref().map(|(ticket, _)| ticket);
    let waited = clock::elapsed(check.began);
    match questions::progress(core, ticket, Subject::Users) {
        Progress::Current(_) => return Outcome::Current,
        Progress::Behind(end) if waited < election_wait(core) => {
            read_index::wait_for(&mut core.group, end, session.id);
            return Outcome::Pending;
        }
        Progress::Behind(_) | Progress::Stalled if check.has_sent_digest => {
            return Outcome::Outdated;
        }
        Progress::Behind(_) | Progress::Stalled => return Outcome::Unknown,
        Progress::Asked => {}
        Progress::Unanswered | Progress::Refused(_) => match check.asked.take() {
            Some(_) => session.wake_in(BACKOFF),
            None if let Some(trunk) = questions::trunk(core) => ask(core, &trunk, session, check),
            None => {}
        },
    }
    let is_silent = !core.group.hears_leader() || waited >= core.group.raft().leader_timeout();
    let is_over = match need {
        // This node learns late that a quorum is back, so a leader that it hears gets time to answer.
        Need::Login(_) | Need::Denial => {
            is_silent && lacks_quorum(core) || waited >= election_wait(core)
        }
        // An election must not delay commands about the node. The others wait in routing.
        Need::LocalDenial | Need::Confirmation => is_silent,
    };
    match is_over {
        true => Outcome::Unknown,
        false => Outcome::Pending,
    }
}

fn ask(core: &Core, trunk: &Trunk, session: &Session, check: &mut Check) {
    let rules = logged_rules(core, &check.user);
    // This node's configuration may override the logged rules until the log has it.
    check.has_sent_digest =
        check.user.len() <= NAME_BYTES_MAX && !core.clients.users().has_unlogged_definitions();
    let user = match *check.user == *DEFAULT_USER && rules.is_none() && loan::is_awaited(core) {
        true => Some((DEFAULT_USER, OPEN.to_owned())),
        false => (check.has_sent_digest).then(|| (&*check.user, rules_digest(&rules))),
    };
    let ticket = questions::ask_about_user(trunk, user, Some(session.id));
    check.asked = ticket.map(|ticket| (ticket, rules));
}

/// Whether it is pointless to wait for an election.
pub(crate) fn lacks_quorum(core: &Core) -> bool {
    core.group.replication().owner().cluster_id.is_none()
        || core.has_given_up_on_leader()
        || probes::lacks_quorum(core)
}

fn election_wait(core: &Core) -> Duration {
    let round_trip_max = core.group.raft().leader_timeout();
    core.config.forwarding.leader_wait.max(round_trip_max)
}
