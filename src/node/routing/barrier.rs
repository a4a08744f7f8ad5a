//! Parks a command that must see a write until this node is current.
//!
//! It asks with RAFT INDEX on the session's own link, so the leader holds or refuses the question as it
//! would the session's commands. Reads and logins ask on the trunk instead (`cluster::questions`).

use super::send;
use crate::client::forwarding::questions::{Promise, Ticket};
use crate::client::refusal::Refusal;
use crate::client::requests::{Purpose, Wait};
use crate::client::session::Session;
use crate::node::admission::waiting;
use crate::node::cluster::questions::{Progress, Subject, progress};
use crate::node::core::Core;
use crate::node::effects::hiding;
use crate::node::exec::flow;
use crate::node::exec::flow::Flow;

/// Parks a command until this node is current, and fails it if that cannot be. Returns `None` once it
/// can run.
pub(super) fn require(core: &mut Core, session: &mut Session) -> Option<Flow> {
    wait(core, session).unwrap_or_else(|error| {
        let reply_start = session.out.reply.len();
        session.out.reply.raw(&error);
        Some(flow::finish(core, session, reply_start, 0))
    })
}

/// Like [`require`], but the command runs anyway if this node cannot catch up.
pub(super) fn attempt(core: &mut Core, session: &mut Session) -> Option<Flow> {
    let flow = wait(core, session).unwrap_or(None);
    if let (None, Some(upstream)) = (flow, &mut session.upstream) {
        upstream.has_written = false;
    }
    flow
}

fn wait(core: &mut Core, session: &mut Session) -> Result<Option<Flow>, Vec<u8>> {
    let error = |refusal: Refusal| Err(format!("-{refusal}\r\n").into_bytes());
    let ticket = session.requests.current_mut().read_index.as_ref();
    let wait = match progress(core, ticket, Subject::Keys) {
        Progress::Current(_) => {
            hiding::update(core);
            return Ok(None);
        }
        Progress::Refused(error) => return Err(error),
        Progress::Behind(_) | Progress::Stalled if core.has_given_up_on_leader() => {
            return error(Refusal::NoLeader);
        }
        Progress::Stalled => return error(Refusal::Loading),
        Progress::Behind(end) => Wait::Applied(end),
        // The read index must cover the session's own commands.
        Progress::Unanswered if !session.requests.awaits_replies() => {
            if let Some(flow) = send::connect(core, session) {
                return Ok(Some(flow));
            }
            session.requests.current_mut().read_index = Some(ask_for_index(session));
            Wait::Replies
        }
        Progress::Unanswered | Progress::Asked => Wait::Replies,
    };
    Ok(Some(waiting::park(core, session, wait)))
}

/// Asks for the read index on the session's link, which must be open.
fn ask_for_index(session: &mut Session) -> Ticket {
    let mut promise = Promise::default();
    let ticket = promise.join(None);
    session.send_to_leader(Purpose::Question(promise), &[&[b"RAFT", b"INDEX"]]);
    ticket
}
