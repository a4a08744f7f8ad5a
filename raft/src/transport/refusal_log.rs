//! Logs refused peer connections, with rate limiting because peers keep retrying.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// How often the same reason is logged again.
const REPEAT_INTERVAL: Duration = Duration::from_secs(30);
/// Stands for any unauthenticated peer. Real node ids start at 1.
pub(crate) const UNAUTHENTICATED: u64 = 0;
/// The limit on tracked nodes, because callers choose their ids.
const NODES_TRACKED_MAX: usize = 1024;

/// Which side refuses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Side {
    /// This node refuses the other.
    Local,
    /// The other node refuses this one, or is not the expected node.
    Remote,
}

/// The last logged reason per node and side. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct RefusalLog(Arc<Mutex<BTreeMap<(Side, u64), Logged>>>);

#[derive(Debug)]
struct Logged {
    reason: String,
    at: Instant,
}

impl RefusalLog {
    /// Logs a refusal, unless the same one was logged recently.
    pub(crate) fn log(&self, side: Side, node: u64, reason: &str) {
        if !self.should_log(side, node, reason) {
            return;
        }
        // The reason can contain untrusted text, and a newline would forge a log line.
        let reason = reason.replace(char::is_control, " ");
        match side {
            Side::Local => tracing::warn!(node, "refused a peer: {reason}"),
            Side::Remote => tracing::warn!(node, "a peer refused this node: {reason}"),
        }
    }

    fn should_log(&self, side: Side, node: u64, reason: &str) -> bool {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        let known = all.get(&(side, node));
        // An unauthenticated peer can cause any number of different reasons.
        let is_same = |logged: &Logged| node == UNAUTHENTICATED || logged.reason == reason;
        let is_repeat = known.is_some_and(|logged| {
            is_same(logged) && now.duration_since(logged.at) < REPEAT_INTERVAL
        });
        if is_repeat || known.is_none() && all.len() >= NODES_TRACKED_MAX {
            return false;
        }
        let reason = reason.to_owned();
        all.insert((side, node), Logged { reason, at: now });
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_reasons_and_unauthenticated_peers_are_rate_limited() {
        let refusal_log = RefusalLog::default();
        assert!(refusal_log.should_log(Side::Local, 1, "wiped"));
        assert!(!refusal_log.should_log(Side::Local, 1, "wiped"));
        assert!(refusal_log.should_log(Side::Remote, 1, "wiped"));
        assert!(refusal_log.should_log(Side::Local, 1, "another cluster"));
        assert!(refusal_log.should_log(Side::Local, UNAUTHENTICATED, "kind 7 asks nothing"));
        assert!(!refusal_log.should_log(Side::Local, UNAUTHENTICATED, "kind 8 asks nothing"));
        for id in 2..2 * NODES_TRACKED_MAX as u64 {
            refusal_log.should_log(Side::Local, id, "wiped");
        }
        assert!(
            !refusal_log.should_log(Side::Local, u64::MAX, "wiped"),
            "ids are no bound"
        );
        assert!(refusal_log.should_log(Side::Local, 1, "something new of a node that is known"));
    }
}
