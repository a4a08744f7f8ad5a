//! Asks the leader whether this node is current, for reads and logins. The question goes on the trunk
//! after the command has arrived, and the asker watches the [`progress`] of its ticket.

use std::rc::Rc;

use crate::client::forwarding::questions::{Answer, Ticket};
use crate::client::forwarding::trunk::{Message, Trunk};
use crate::client::session::{Session, SessionId};
use crate::node::core::Core;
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
pub(crate) fn join_round(trunk: &Trunk, session: &mut Session) -> Ticket {
    let received_bytes = session.received_bytes();
    let round = &mut session.upstream.get_or_insert_default().round;
    round.take_if(|(_, received_bytes)| *received_bytes < session.usage.command_end());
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

/// The trunk to the leader, if that is another node and there is one.
pub(crate) fn trunk(core: &Core) -> Option<Rc<Trunk>> {
    let &(leader, _) = core.group.live_leader()?;
    core.clients.trunks().usable_to(leader)
}
