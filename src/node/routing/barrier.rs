//! Answers "is this node current?" for reads, logins and commands that must see a write. The follower
//! asks the leader after the command has arrived, and watches the [`progress`] of its ticket.
//!
//! Questions about reads and users go on the trunk. RAFT INDEX goes on the session's own link, so the
//! leader holds or refuses it as it would the session's commands.

use super::send;
use crate::client::forwarding::questions::{Answer, Promise, Ticket};
use crate::client::forwarding::trunk::{Message, Trunk};
use crate::client::refusal::Refusal;
use crate::client::requests::{Purpose, Wait};
use crate::client::session::{Session, SessionId};
use crate::node::admission::waiting;
use crate::node::core::Core;
use crate::node::exec::dispatch::{self, Flow};
use crate::node::exec::hiding;
use crate::raft_group::read_index;

/// What has to be current.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Subject {
    Keys,
    Users,
}

/// How far a question has come.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    /// The session is woken when the answer arrives.
    Asked,
    /// It was not asked, or was declined or lost.
    Unanswered,
    /// The leader has sent this error reply.
    Refused(Vec<u8>),
    /// This node has yet to apply so many entries.
    Behind(u64),
    /// It is behind, and has stopped applying the log.
    Stalled,
    /// It has all that was acknowledged before the question. A round also tells the leader's time.
    Current(Option<i64>),
}

/// Asks for the read index and the time. The session keeps its round for the reads that had arrived
/// before it.
pub(super) fn join_round(trunk: &Trunk, session: &mut Session) -> Ticket {
    let round = &mut session.upstream.get_or_insert_default().round;
    round.take_if(|(_, received_bytes)| *received_bytes < session.usage.command_end());
    let received_bytes = session.usage.consumed_bytes() + session.input_bytes as u64;
    let join = || (trunk.questions.join_round(session.id), received_bytes);
    round.get_or_insert_with(join).0.clone()
}

/// Asks whether the user with this name has rules with this digest, for a session or for the node
/// itself. If not, or without them, the answer is the read index. The leader answers during a pause
/// or a script too. Returns `None` if the trunk takes no more questions.
pub(crate) fn ask_about_user(
    trunk: &Trunk,
    user: Option<(&[u8], String)>,
    session: Option<SessionId>,
) -> Option<Ticket> {
    let ticket = trunk.questions.add_about_user(session)?;
    let (name, digest) = user.unzip();
    Message::CheckUser(name.unwrap_or_default().into(), digest).send(&trunk.multiplexer);
    Some(ticket)
}

pub(crate) fn progress(core: &Core, ticket: Option<&Ticket>, subject: Subject) -> Progress {
    // Users that were read ahead, or that this node has changed as a leader, may be uncommitted.
    let reflects_log = subject == Subject::Keys
        || core.group.is_following() && core.clients.users().unreplayed.is_none();
    let has_applied = |end| reflects_log && core.group.replication().applied_end() >= end;
    match ticket.map_or(Some(&Answer::Declined), Ticket::answer) {
        None => Progress::Asked,
        Some(Answer::Declined) => Progress::Unanswered,
        Some(Answer::Refused(error)) => Progress::Refused(error.clone()),
        Some(Answer::Same) => Progress::Current(None),
        Some(&Answer::At { end, time_ms }) if has_applied(end) => Progress::Current(time_ms),
        Some(Answer::At { .. }) if read_index::is_stalled(&core.group) => Progress::Stalled,
        Some(&Answer::At { end, .. }) => Progress::Behind(end),
    }
}

/// Parks a command until this node is current, and fails it if that cannot be. Returns `None` once it
/// can run.
pub(super) fn require(core: &mut Core, session: &mut Session) -> Option<Flow> {
    wait(core, session).unwrap_or_else(|error| {
        let reply_start = session.out.reply.len();
        session.out.reply.raw(&error);
        Some(dispatch::finish(core, session, reply_start, 0))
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
