//! `maxmemory-clients`: a bound on what all connections take together. Beyond it the largest are closed,
//! as a single one cannot know that it is too large; CLIENT NO-EVICT spares a connection.
//!
//! What always holds: while there is a bound, `Sessions::counted_bytes` is the sum of what its sessions
//! were last seen to take. A connection's task counts it after each turn.

use tracing::warn;

use crate::client::describe::total_bytes;
use crate::client::session::{Closing, Session, SessionId};
use crate::node::core::Core;

use holdfast_config::ClientsBound;

/// A bound below this would leave no connection to set a better one.
const BYTES_MIN: usize = 128 * 1024;

/// How many bytes all connections may take; none for any number.
fn clients_bytes_max(core: &Core) -> Option<usize> {
    let bytes = match core.config.clients_bound {
        ClientsBound::Bytes(bytes) => bytes,
        ClientsBound::Percent(percent) => core.config.maxmemory / 100 * percent,
    };
    (bytes > 0).then(|| bytes.max(BYTES_MIN))
}

/// Counts what a session takes that is being worked on, and closes the largest if all take too much.
pub(crate) fn count_session(core: &mut Core, session: &mut Session) {
    let Some(bytes_max) = clients_bytes_max(core) else {
        return;
    };
    let bytes = match session.closing {
        Closing::Now => 0, // it may be one that was closed for the others' sake
        Closing::No | Closing::AfterReplies => countable_bytes(session),
    };
    let others = core.clients.sessions().counted_bytes - session.counted_bytes;
    session.counted_bytes = bytes;
    core.clients.sessions_mut().counted_bytes = others + bytes;
    if core.clients.sessions().counted_bytes > bytes_max {
        close_largest(core, Some(session), bytes_max);
    }
}

/// Counts all sessions anew: the bound has changed.
pub(crate) fn count_sessions(core: &mut Core) {
    let bytes_max = clients_bytes_max(core);
    let counted: usize = core
        .clients
        .sessions()
        .iter()
        .map(|one| one.counted_bytes)
        .sum();
    // What the session was last seen to take that is running and so not among them: it takes that back itself.
    let mut sum = core.clients.sessions().counted_bytes - counted;
    for session in core.clients.sessions_mut().iter_mut() {
        session.counted_bytes = match bytes_max {
            Some(_) => countable_bytes(session),
            None => 0,
        };
        sum += session.counted_bytes;
    }
    core.clients.sessions_mut().counted_bytes = sum;
    if let Some(bytes_max) = bytes_max
        && sum > bytes_max
    {
        close_largest(core, None, bytes_max);
    }
}

fn close_largest(core: &mut Core, mut running: Option<&mut Session>, bytes_max: usize) {
    let all = core.clients.sessions().iter().chain(running.as_deref());
    let mut largest: Vec<(usize, SessionId)> = all
        .filter(|one| !one.no_evict && one.replica.is_none() && one.closing != Closing::Now)
        .map(|one| (one.counted_bytes, one.id))
        .collect();
    largest.sort_unstable_by(|one, other| other.cmp(one));
    for (bytes, id) in largest {
        if core.clients.sessions().counted_bytes <= bytes_max {
            return;
        }
        let session = match &mut running {
            Some(session) if session.id == id => session,
            _ => match core.clients.sessions_mut().get_mut(id) {
                Some(session) => session,
                None => continue,
            },
        };
        warn!(
            id = id.0,
            bytes, "connection closed: all take more than maxmemory-clients"
        );
        session.closing = Closing::Now;
        session.counted_bytes = 0;
        session.wake();
        core.clients.sessions_mut().counted_bytes -= bytes;
        core.process.stats_mut().evicted_clients += 1;
    }
}

/// Replicas are bounded by their own limits.
fn countable_bytes(session: &Session) -> usize {
    if session.replica.is_some() {
        0
    } else {
        total_bytes(session)
    }
}
