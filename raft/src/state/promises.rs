//! The promises on which the leader's lease rests.
//!
//! A follower that acknowledges a request promises not to vote for its election timeout. Each
//! promise is recorded with the send time of that very request, and with the timeout that the
//! follower announced on that very connection. So a late response cannot vouch for a later request,
//! and a follower that restarts with a longer timeout does not extend what it promised before.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use crate::types::ElectionTimeout;

/// One acknowledgement.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Promise {
    pub(crate) term: u64,
    /// When the acknowledged request was sent.
    pub(crate) sent_at: Instant,
    /// How long the response took.
    pub(crate) latency: Duration,
    pub(crate) timeout: ElectionTimeout,
}

/// No other node can be elected within `timeout` after `since`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct QuorumPromise {
    pub(crate) since: Instant,
    pub(crate) timeout: ElectionTimeout,
}

/// The latest promise of each follower.
#[derive(Debug, Default)]
pub(crate) struct Promises(Mutex<BTreeMap<u64, Promise>>);

impl Promises {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Promise>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a promise of node `id`, unless it has made a later one on another connection.
    pub(crate) fn note(&self, id: u64, promise: Promise) {
        let mut all = self.lock();
        let known = all.entry(id).or_insert(promise);
        if (promise.term, promise.sent_at) >= (known.term, known.sent_at) {
            *known = promise;
        }
    }

    /// The latency of the latest acknowledgement from node `id`.
    pub(crate) fn latency(&self, id: u64) -> Option<Duration> {
        self.lock().get(&id).map(|promise| promise.latency)
    }

    /// The shortest election timeout among the followers, learners included, in `term`.
    pub(crate) fn shortest_timeout(&self, term: u64) -> Option<ElectionTimeout> {
        let all = self.lock();
        let in_term = all.values().filter(|promise| promise.term == term);
        in_term.map(|promise| promise.timeout).min()
    }

    /// What a quorum of every voter set has promised to `leader` in `term`. The timeout is the
    /// shortest of all voters. `None` without a quorum, or if the leader is the only voter.
    pub(crate) fn of_quorum(
        &self,
        leader: u64,
        term: u64,
        voter_sets: &[BTreeSet<u64>],
    ) -> Option<QuorumPromise> {
        let all = self.lock();
        let of = |id: &u64| all.get(id).filter(|promise| promise.term == term);
        let mut since: Option<Instant> = None;
        for voters in voter_sets {
            let needed_count = voters.len() / 2 + usize::from(!voters.contains(&leader));
            if needed_count == 0 {
                continue;
            }
            let times = || voters.iter().filter_map(of).map(|promise| promise.sent_at);
            let has_quorum = |at: &Instant| times().filter(|it| it >= at).count() >= needed_count;
            let latest = times().filter(has_quorum).max()?;
            since = Some(since.map_or(latest, |since| since.min(latest)));
        }
        let promises = voter_sets.iter().flatten().filter_map(of);
        Some(QuorumPromise {
            since: since?,
            timeout: promises.map(|promise| promise.timeout).min()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What node 1 may rely on in term 7, in milliseconds. An ack is `(node, term, sent, timeout)`.
    fn promised(acks: &[(u64, u64, u64, u32)], sets: &[&[u64]]) -> Option<(u128, u32)> {
        let (promises, origin) = (Promises::default(), Instant::now());
        for &(id, term, sent_ms, timeout_ms) in acks {
            let promise = Promise {
                term,
                sent_at: origin + Duration::from_millis(sent_ms),
                latency: Duration::ZERO,
                timeout: ElectionTimeout::from_millis(timeout_ms),
            };
            promises.note(id, promise);
        }
        let sets: Vec<_> = sets
            .iter()
            .map(|set| set.iter().copied().collect())
            .collect();
        let quorum = promises.of_quorum(1, 7, &sets)?;
        Some((
            (quorum.since - origin).as_millis(),
            quorum.timeout.as_millis(),
        ))
    }

    #[test]
    fn every_voter_set_needs_a_quorum_and_the_shortest_timeout_counts() {
        let acks = [
            (2, 7, 50, 900),
            (3, 7, 40, 600),
            (4, 7, 30, 200),
            (5, 6, 90, 100),
        ];
        assert_eq!(
            promised(&acks, &[&[1, 2, 3]]),
            Some((50, 600)),
            "4 is a learner"
        );
        assert_eq!(
            promised(&acks, &[&[1, 2, 3, 4]]),
            Some((40, 200)),
            "4 was promoted"
        );
        assert_eq!(promised(&acks, &[&[1, 2, 3], &[1, 4, 6]]), Some((30, 200)));
        assert_eq!(promised(&acks, &[&[1], &[1, 2]]), Some((50, 900)));
        assert_eq!(
            promised(&acks, &[&[2, 3]]),
            Some((40, 600)),
            "1 is being removed"
        );
        assert_eq!(
            promised(&acks, &[&[1, 2, 3], &[1, 5, 6]]),
            None,
            "5 acked another term"
        );
        assert_eq!(promised(&acks, &[&[1]]), None);
    }

    #[test]
    fn a_timeout_counts_only_for_the_requests_that_it_was_announced_for() {
        let (long, short) = ((2, 7, 10, 5000), (2, 7, 20, 200));
        assert_eq!(promised(&[long, short], &[&[1, 2]]), Some((20, 200)));
        assert_eq!(
            promised(&[short, long], &[&[1, 2]]),
            Some((20, 200)),
            "a late response"
        );
    }
}
