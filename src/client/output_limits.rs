//! `client-output-buffer-limit`: how much output a client may leave unread before it is closed.

use std::time::Duration;

use tracing::warn;

use crate::client::session::{BufferLimit, Closing, Session};
use crate::platform::clock;

use holdfast_config::{OutputLimit, OutputLimits};

/// How much output an unauthenticated client may leave unread, in addition to the socket buffer.
const UNAUTHENTICATED_OUTPUT_BYTES_MAX: usize = 1024;

/// The limit for the session's class: replica, subscriber or normal.
pub(crate) fn output_limit(limits: &OutputLimits, session: &Session) -> OutputLimit {
    if session.replica.is_some() {
        limits.replica
    } else if session.subscriptions.is_empty() {
        limits.normal
    } else {
        limits.pubsub
    }
}

/// Whether the session's output exceeds the hard limit, or has exceeded the soft limit for too
/// long.
pub(crate) fn exceeds_output_limit(limits: &OutputLimits, session: &mut Session) -> bool {
    let bytes = session.unsent_bytes();
    if !session.may_run_commands()
        && bytes.min(session.out.written_since_reset()) > UNAUTHENTICATED_OUTPUT_BYTES_MAX
    {
        return true;
    }
    let limit = output_limit(limits, session);
    if limit.soft_bytes == 0 || bytes < limit.soft_bytes {
        session.over_soft_limit_since = None;
    } else {
        let since = *session.over_soft_limit_since.get_or_insert_with(clock::now);
        if clock::elapsed(since) > Duration::from_secs(limit.soft_seconds) {
            return true;
        }
    }
    bytes >= limit.bytes_max()
}

/// Closes a session that has reached its limit. Its unsent output is dropped.
pub(crate) fn close_for_output(session: &mut Session) {
    warn!(
        id = session.id.0,
        "connection closed: client-output-buffer-limit reached"
    );
    session.closing = Closing::Now;
    session.usage.note_exceeded(BufferLimit::Output);
}
