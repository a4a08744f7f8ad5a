//! `client-output-buffer-limit`: how much a client may leave unread. `connection` and `delivery` close one that has more.

use std::time::{Duration, Instant};

use tracing::warn;

use crate::client::session::{Closing, Session};

use holdfast_config::{OutputLimit, OutputLimits};

/// What a client that nobody knows may leave unread, beside what its socket holds.
const UNAUTHENTICATED_OUTPUT_BYTES_MAX: usize = 1024;

/// Those of a session's class.
pub(crate) fn output_limit(limits: &OutputLimits, session: &Session) -> OutputLimit {
    if session.replica.is_some() {
        limits.replica
    } else if session.subscriptions.is_empty() {
        limits.normal
    } else {
        limits.pubsub
    }
}

/// Whether a session's output has grown beyond what its class allows.
pub(crate) fn exceeds_output_limit(limits: &OutputLimits, session: &mut Session) -> bool {
    if !session.may_run_commands()
        && session.out.len_since_reset() > UNAUTHENTICATED_OUTPUT_BYTES_MAX
    {
        return true;
    }
    let limit = output_limit(limits, session);
    let bytes = session.out.len();
    if limit.soft_bytes == 0 || bytes < limit.soft_bytes {
        session.over_soft_limit_since = None;
    } else {
        let since = *session
            .over_soft_limit_since
            .get_or_insert_with(Instant::now);
        if since.elapsed() > Duration::from_secs(limit.soft_seconds) {
            return true;
        }
    }
    bytes >= limit.bytes_max()
}

/// Ends a session that has reached its limit, without what it has not read.
pub(crate) fn close_for_output(session: &mut Session) {
    warn!(
        id = session.id.0,
        "connection closed: client-output-buffer-limit reached"
    );
    session.closing = Closing::Now;
}
