//! Commands that run on a follower, but whose replies depend on the leader.
//!
//! For some, the follower holds its reply until the leader confirms (RAFT ADMITS) that it would accept
//! the command. The leader may be busy with a script or out of memory. If it never answers, the local
//! reply stands.

use holdfast_engine::Caller;
use holdfast_engine::command::{Flags, Routing};

use super::barrier;
use super::scripts::{self, Stage};
use super::send::{connect, open_link, take_silence};
use crate::client::calls::Call;
use crate::client::registry::Registered;
use crate::client::requests::Purpose;
use crate::client::session::Session;
use crate::node::admission::waiting;
use crate::node::core::Core;
use crate::node::exec::flow::Flow;
use crate::node::exec::{call, transaction};

/// A PING with a longer message is answered locally: thousands of replies may wait for the leader.
const PING_BYTES_MAX: usize = 1024;

/// Returns `None` if the command needs nothing from the leader, or already has it. Except for SELECT,
/// only a session with a link asks, so a client that just monitors this node waits for no other.
pub(super) fn consult_leader(
    core: &mut Core,
    session: &mut Session,
    command: &Registered,
    arguments: &[&[u8]],
) -> Option<Flow> {
    if !session.login.is_confirmed() {
        return None;
    }
    if session.link().is_none() {
        // A client that selects a database is about to use it. Connecting before the reply keeps its
        // first command from being overtaken by later commands of other clients.
        let has_connected = command.selects_database() && open_link(core, session).is_ok();
        return has_connected.then(|| run_and_check(core, session, command, arguments));
    }
    // The reply must reflect the client's own writes, such as key counts or a new user.
    if command.has(Flags::READS_OWN_WRITES)
        && session.upstream.as_ref()?.has_written
        && let Some(flow) = barrier::attempt(core, session)
    {
        return Some(flow);
    }
    match command.rules.routing {
        // PING shows whether commands are being served.
        Routing::Probes => {
            let is_short = arguments.iter().all(|word| word.len() <= PING_BYTES_MAX);
            let may_ask = is_short && session.subscriptions.is_empty();
            return may_ask.then(|| run_and_check(core, session, command, arguments));
        }
        _ if session.requests.awaits_replies() => return None,
        Routing::ReportsCounts if lacks_leader_counts(session, &arguments[1..]) => {
            session.send_to_leader(Purpose::Counts, &[&[b"RAFT", b"COUNTS"]]);
        }
        Routing::Resets => session.reset_at_leader(),
        _ => {}
    }
    waiting::for_replies(session)
}

/// Whether INFO has a section with counters that only the leader keeps, and has not fetched them.
fn lacks_leader_counts(session: &Session, sections: &[&[u8]]) -> bool {
    const NAMES: [&[u8]; 5] = [b"clients", b"stats", b"default", b"all", b"everything"];
    let is_one = |section: &&[u8]| NAMES.iter().any(|name| name.eq_ignore_ascii_case(section));
    let request = session.requests.current();
    (sections.is_empty() || sections.iter().any(is_one))
        && request.is_none_or(|it| it.leader_counts.is_none())
}

/// Queues a command of a transaction, subject to the leader's admission check.
pub(super) fn queue(core: &mut Core, session: &mut Session, call: &Call<'_>) -> Option<Flow> {
    if call.command.has(Flags::LOCAL) || !core.group.hears_leader() {
        return None;
    }
    if let Some(flow) = connect(core, session) {
        return Some(flow);
    }
    scripts::send_ahead(session, call, Stage::Queued);
    let reply_start = session.out.reply.len();
    transaction::queue(core, session, call);
    Some(request_admission(session, call.command, reply_start))
}

/// Runs a command locally, and holds its reply for the admission check.
fn run_and_check(
    core: &mut Core,
    session: &mut Session,
    command: &Registered,
    arguments: &[&[u8]],
) -> Flow {
    let reply_start = session.out.reply.len();
    call::call(core, session, command, arguments, Caller::default());
    session.end_caching_choice(command);
    request_admission(session, command, reply_start)
}

/// Holds the reply that starts at `reply_start` until the leader has answered. An error from the
/// leader replaces it.
fn request_admission(session: &mut Session, command: &Registered, reply_start: usize) -> Flow {
    let reply = session.take_reply(reply_start);
    let purpose = Purpose::Admission((!take_silence(session)).then_some(reply));
    let name = command.full_name.as_bytes();
    session.requests.end_current();
    session.send_to_leader(purpose, &[&[b"RAFT", b"ADMITS", name]]);
    Flow::Go
}
