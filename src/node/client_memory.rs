//! `maxmemory-clients`: a limit on the memory of all connections together. Above it, the largest
//! connections are closed, except those with CLIENT NO-EVICT.
//!
//! While the limit is set, `Sessions::counted_bytes` is the sum of the sessions' last measured
//! sizes. A connection's task measures its session after each poll.

use holdfast_config::{ClientsBound, Config};
use tracing::warn;

use crate::client::describe::total_bytes;
use crate::client::session::{Closing, Session, SessionId};
use crate::node::core::Core;

/// A lower limit would close even the connection that tries to raise it.
const BYTES_MIN: usize = 128 * 1024;

/// The limit in bytes, if there is one.
fn clients_bytes_max(config: &Config) -> Option<usize> {
    let bytes = match config.clients_bound {
        ClientsBound::Bytes(bytes) => bytes,
        ClientsBound::Percent(percent) => config.maxmemory / 100 * percent,
    };
    (bytes > 0).then(|| bytes.max(BYTES_MIN))
}

/// Measures the running session, and closes the largest sessions if the limit is exceeded.
pub(crate) fn count_session(core: &mut Core, session: &mut Session) {
    let Some(bytes_max) = clients_bytes_max(&core.config) else {
        return;
    };
    let bytes = match session.closing {
        Closing::Now => 0, // It may have been evicted, and is no longer counted then.
        Closing::No | Closing::AfterReplies => countable_bytes(session),
    };
    let others = core.clients.sessions().counted_bytes - session.usage.counted_bytes();
    session.usage.set_counted_bytes(bytes);
    core.clients.sessions_mut().counted_bytes = others + bytes;
    if core.clients.sessions().counted_bytes > bytes_max {
        close_largest(core, Some(session), bytes_max);
    }
}

/// Measures all sessions again, after the limit has changed.
pub(crate) fn count_sessions(core: &mut Core) {
    let bytes_max = clients_bytes_max(&core.config);
    let counted: usize = core
        .clients
        .sessions()
        .iter()
        .map(|one| one.usage.counted_bytes())
        .sum();
    // Start from the share of the running session, which is not in the table and updates its own.
    let mut sum = core.clients.sessions().counted_bytes - counted;
    for session in core.clients.sessions_mut().iter_mut() {
        let bytes = match bytes_max {
            Some(_) => countable_bytes(session),
            None => 0,
        };
        session.usage.set_counted_bytes(bytes);
        sum += bytes;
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
        .map(|one| (one.usage.counted_bytes(), one.id))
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
            bytes, "connection closed: total client memory exceeds maxmemory-clients"
        );
        session.closing = Closing::Now;
        session.usage.set_counted_bytes(0);
        session.wake();
        core.clients.sessions_mut().counted_bytes -= bytes;
        core.stats.evicted_clients += 1;
    }
}

/// Replicas are not counted, because they have their own output limit.
fn countable_bytes(session: &Session) -> usize {
    if session.replica.is_some() {
        0
    } else {
        total_bytes(session)
    }
}
