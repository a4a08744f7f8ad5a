//! Closes clients that have been idle for `timeout`, and frees the input buffers of other idle
//! clients. Called by the server's cron.
//!
//! A session is idle while no bytes cross its socket and it is not waiting for the server.

use std::time::{Duration, Instant};

use crate::client::session::Session;
use crate::node::core::Core;
use crate::platform::clock;

/// How often sessions are checked.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// An idle session keeps its input buffer for this long.
const INPUT_RETENTION: Duration = Duration::from_secs(2);
/// A TLS client must complete its handshake within this time.
const HANDSHAKE_MAX: Duration = Duration::from_secs(10);

/// Checks all sessions, at most once per [`IDLE_CHECK_INTERVAL`].
pub(crate) fn check_sessions(core: &mut Core, last_check: &mut Instant) {
    let now = clock::now();
    if now.duration_since(*last_check) < IDLE_CHECK_INTERVAL {
        return;
    }
    *last_check = now;
    let timeout = Duration::from_secs(core.config.timeout_seconds);
    core.clients
        .sessions_mut()
        .visit_and_settle(now, |session| {
            let idle = now.duration_since(session.active);
            let is_waiting = waits_for_server(session);
            let output_idle = session.io.sample_output(now, is_waiting);
            // Only a client's own node knows whether a command is on its way.
            let is_idle =
                !timeout.is_zero() && idle.min(output_idle) > timeout && !session.is_forwarded();
            let is_handshake_overdue = idle > HANDSHAKE_MAX && session.stream.is_handshaking();
            if is_idle || is_handshake_overdue {
                session.close_now();
            } else if idle > INPUT_RETENTION
                && session.input_bytes == 0
                && session.input_free_bytes > 0
            {
                session.gives_input_back = true;
                session.wake();
            }
        });
}

/// Whether the client is waiting for the server. A client that leaves replies unread is not.
fn waits_for_server(session: &Session) -> bool {
    let listens = session.origin.is_shard()
        || !session.subscriptions.is_empty()
        || session.is_monitor
        || session.is_replica();
    let expects_reply =
        session.io.has_backlog() || session.out.is_holding() || session.requests.has_forwarded();
    listens || session.blocked.is_some() || expects_reply && !session.is_sending()
}
