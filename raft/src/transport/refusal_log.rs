//! Why other nodes are refused, or refuse this one, told in the log once in a while: they come again and again.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// How often the log repeats a reason.
const TELL_INTERVAL: Duration = Duration::from_secs(30);
/// Who has not proved to be a node; those are counted from 1.
pub(crate) const STRANGER: u64 = 0;
/// Of so many nodes at most: ids are what callers say.
const NODES_TOLD_MAX: usize = 1024;

/// Which side refuses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Side {
    /// This node refuses the other.
    Here,
    /// The other refuses this node, or is not whom this node looks for.
    There,
}

/// What was told. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Refusals(Arc<Mutex<BTreeMap<(Side, u64), Told>>>);

#[derive(Debug)]
struct Told {
    reason: String,
    at: Instant,
}

impl Refusals {
    /// Tells it, unless that was done a moment ago.
    pub(crate) fn tell(&self, side: Side, node: u64, reason: &str) {
        if !self.is_news(side, node, reason) {
            return;
        }
        // Strangers have a say in it, and a line end would begin a line of theirs.
        let reason = reason.replace(char::is_control, " ");
        match side {
            Side::Here => tracing::warn!(node, "refused a peer: {reason}"),
            Side::There => tracing::warn!(node, "a peer does not take this node in: {reason}"),
        }
    }

    fn is_news(&self, side: Side, node: u64, reason: &str) -> bool {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        let known = all.get(&(side, node));
        // A stranger can think of as many reasons as it likes.
        let is_same = |told: &Told| node == STRANGER || told.reason == reason;
        let is_old =
            known.is_some_and(|told| is_same(told) && now.duration_since(told.at) < TELL_INTERVAL);
        if is_old || known.is_none() && all.len() >= NODES_TOLD_MAX {
            return false;
        }
        let reason = reason.to_owned();
        all.insert((side, node), Told { reason, at: now });
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_is_told_once_and_strangers_are_heard_once_in_a_while() {
        let refusals = Refusals::default();
        assert!(refusals.is_news(Side::Here, 1, "wiped"));
        assert!(!refusals.is_news(Side::Here, 1, "wiped"));
        assert!(refusals.is_news(Side::There, 1, "wiped"));
        assert!(refusals.is_news(Side::Here, 1, "another cluster"));
        assert!(refusals.is_news(Side::Here, STRANGER, "kind 7 asks nothing"));
        assert!(!refusals.is_news(Side::Here, STRANGER, "kind 8 asks nothing"));
        for id in 2..2 * NODES_TOLD_MAX as u64 {
            refusals.is_news(Side::Here, id, "wiped");
        }
        assert!(
            !refusals.is_news(Side::Here, u64::MAX, "wiped"),
            "ids are no bound"
        );
        assert!(refusals.is_news(Side::Here, 1, "something new of a node that is known"));
    }
}
