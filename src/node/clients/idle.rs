//! Sessions that do nothing: `timeout` closes them, and the others give their buffers back. Called by `periodic`.
//!
//! A session is idle while nothing goes over its socket in either direction, and it does not wait for this server.

use std::time::{Duration, Instant};

use crate::client::session::Session;
use crate::node::core::Core;

/// How often idle sessions are looked for.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// An idle session keeps its input buffer for so long.
const KEEPS_INPUT: Duration = Duration::from_secs(2);
/// Clients that speak TLS have agreed on a connection within this time, or lose it.
const HANDSHAKE_MAX: Duration = Duration::from_secs(10);

/// Once a second: closes those whose time is over, and takes the input buffers of the others.
pub(crate) fn check_sessions(core: &mut Core, last_check: &mut Instant) {
    let now = Instant::now();
    if now.duration_since(*last_check) < IDLE_CHECK_INTERVAL {
        return;
    }
    *last_check = now;
    let timeout = Duration::from_secs(core.config.timeout_seconds);
    for session in core.clients.sessions_mut().iter_mut() {
        let idle = now.duration_since(session.active);
        if std::mem::take(&mut session.was_sent_to) || waits_for_server(session) {
            session.attended = now;
        }
        let unattended = now.duration_since(session.attended);
        let is_idle = !timeout.is_zero() && idle.min(unattended) > timeout;
        let is_stranger = idle > HANDSHAKE_MAX && session.stream.is_handshaking();
        if is_idle || is_stranger {
            session.close_now();
        } else if idle > KEEPS_INPUT && session.input_bytes == 0 && session.input_free_bytes > 0 {
            session.gives_input_back = true;
            session.wake();
        }
    }
}

/// Whether it is this server's turn to say something. With replies that the client does not take, it is not.
fn waits_for_server(session: &Session) -> bool {
    let listens = !session.subscriptions.is_empty() || session.is_monitor || session.is_replica();
    let is_owed = session.has_backlog
        || session.out.is_holding()
        || session
            .upstream
            .as_ref()
            .is_some_and(|one| one.has_pending());
    listens || session.blocked.is_some() || is_owed && session.out.sendable().is_empty()
}
