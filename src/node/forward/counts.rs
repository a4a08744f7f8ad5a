//! INFO on a node that follows, for a client whose commands run at the leader: what only a leader counts is fetched first
//! (`info/leader_counts.rs`). `route` asks here.
//!
//! No connection is made for it: whoever only watches this node never waits for another.

use crate::client::forwarding::upstream::What;
use crate::client::session::Session;
use crate::node::exec::dispatch::Flow;

/// Has INFO wait until the leader has answered, or the connection to it has ended. `None`: it may run.
pub(crate) fn fetch(session: &mut Session, arguments: &[&[u8]]) -> Option<Flow> {
    let upstream = session.upstream.as_ref()?;
    if upstream.has_pending() {
        return Some(Flow::Park);
    }
    let is_wanted = shows_leader_counts(arguments.get(1..)?);
    if !is_wanted || !upstream.is_linked() || upstream.counts_reply.is_some() {
        return None;
    }
    let mut upstream = session.upstream.take()?;
    upstream.push(session, What::Counts, &[&[b"RAFT", b"COUNTS"]]);
    session.upstream = Some(upstream);
    Some(Flow::Park)
}

/// Whether INFO with these arguments includes a section with counters that only the leader keeps.
fn shows_leader_counts(sections: &[&[u8]]) -> bool {
    const NAMES: [&[u8]; 5] = [b"clients", b"stats", b"default", b"all", b"everything"];
    let is_one = |section: &&[u8]| NAMES.iter().any(|name| name.eq_ignore_ascii_case(section));
    sections.is_empty() || sections.iter().any(is_one)
}
