//! Fetches the counters that only the leader keeps, for INFO on a follower (see
//! `commands/info/leader_counts.rs`).
//!
//! Only a session that is already connected to the leader does this, so a client that just monitors
//! this node never waits for another node.

use crate::client::forwarding::upstream::Request;
use crate::client::session::Session;
use crate::node::exec::dispatch::Flow;
use crate::node::waiting;

/// Parks INFO until the leader has answered or the connection has ended. Returns `None` once INFO
/// can run.
pub(super) fn fetch(session: &mut Session, arguments: &[&[u8]]) -> Option<Flow> {
    let upstream = session.upstream.as_ref()?;
    if upstream.has_pending() {
        return Some(waiting::for_replies(session));
    }
    let is_wanted = shows_leader_counts(arguments.get(1..)?);
    if !is_wanted || !upstream.is_connected() || upstream.counts_reply.is_some() {
        return None;
    }
    let mut upstream = session.upstream.take()?;
    upstream.push(
        session.settings(),
        Request::Counts,
        &[&[b"RAFT", b"COUNTS"]],
    );
    session.upstream = Some(upstream);
    Some(waiting::for_replies(session))
}

/// Whether INFO with these arguments includes a section with counters that only the leader keeps.
fn shows_leader_counts(sections: &[&[u8]]) -> bool {
    const NAMES: [&[u8]; 5] = [b"clients", b"stats", b"default", b"all", b"everything"];
    let is_one = |section: &&[u8]| NAMES.iter().any(|name| name.eq_ignore_ascii_case(section));
    sections.is_empty() || sections.iter().any(is_one)
}
