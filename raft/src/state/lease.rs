//! The leader lease: the time until which no other node can become leader.
//!
//! A lease belongs to one term. A server that is still working in an earlier term must not rely on
//! a later term's lease, because it has not applied the entries in between.
//!
//! The server checks the lease for every reply that does not wait for a batch of its own (see
//! "Leader lease" in `docs/internals/invariants.md`). The check is therefore lock-free, and reads
//! no clock on a sole voter. Only `Leadership` writes the lease.

mod clock;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use holdfast_wal::mutants::{Mutant, has};
use tokio::time::Instant;

pub(crate) use clock::{Awake, Clock};

/// No lease is held.
const NONE: u64 = 0;
/// The lease of a sole voter, which no other node can replace.
const UNLIMITED: u64 = u64::MAX;

/// A cheap, lock-free view of this node's lease. Clones see the same lease.
#[derive(Clone, Debug)]
pub struct Lease {
    clock: Clock,
    shared: Arc<Shared>,
}

/// A new term is written in this order: clear `valid_until_ns`, set `term`, set `valid_until_ns`.
/// Readers load `valid_until_ns` first, then `term`.
#[derive(Debug, Default)]
struct Shared {
    valid_until_ns: AtomicU64,
    term: AtomicU64,
}

impl Lease {
    pub(crate) fn new() -> Self {
        Self {
            clock: Clock::start(),
            shared: Arc::default(),
        }
    }

    /// Whether this node is the leader in `term` and, at the time of the call, no other node can
    /// have committed anything that this node did not propose.
    #[must_use]
    pub fn is_valid_in(&self, term: u64) -> bool {
        let mut valid_until_ns = self.shared.valid_until_ns.load(Ordering::Acquire);
        if has(Mutant::ReadsWithoutLease) && valid_until_ns != NONE {
            valid_until_ns = UNLIMITED;
        }
        let holds = match valid_until_ns {
            NONE => false,
            UNLIMITED => true,
            until => self.clock.now() < Duration::from_nanos(until),
        };
        holds && self.shared.term.load(Ordering::Acquire) == term
    }

    /// Starts leadership in `term`, without a valid lease yet.
    pub(crate) fn begin(&self, term: u64) {
        self.end();
        let previous = self.shared.term.swap(term, Ordering::Release);
        assert!(
            previous <= term,
            "a lease for term {term} after one for term {previous}"
        );
    }

    /// The time left on the lease, or `None` if it is unlimited.
    #[must_use]
    pub fn remaining(&self) -> Option<Duration> {
        match self.shared.valid_until_ns.load(Ordering::Acquire) {
            UNLIMITED => None,
            until => Some(Duration::from_nanos(until).saturating_sub(self.clock.now())),
        }
    }

    /// The time on the lease clock.
    pub(crate) fn now(&self) -> Duration {
        self.clock.now()
    }

    /// Holds the lease until [`Lease::end`]. Only for a sole voter.
    pub(crate) fn hold_unlimited(&self) {
        self.shared
            .valid_until_ns
            .store(UNLIMITED, Ordering::Release);
    }

    /// Extends the lease to `acked + length`, unless the host was suspended since `acked`.
    pub(crate) fn renew(&self, acked: Instant, length: Duration, awake: &mut Awake) {
        // Read the clock before the age, so that a delay between the two can only shorten the
        // lease.
        let now = self.clock.now();
        let awake_for = awake.duration(now, self.clock.running());
        let age = acked.elapsed();
        if age < awake_for {
            self.hold_until(now + length.saturating_sub(age));
        }
    }

    fn hold_until(&self, until: Duration) {
        let until = u64::try_from(until.as_nanos())
            .unwrap_or(UNLIMITED - 1)
            .min(UNLIMITED - 1);
        self.shared.valid_until_ns.store(until, Ordering::Release);
    }

    /// Invalidates the lease.
    pub(crate) fn end(&self) {
        self.shared.valid_until_ns.store(NONE, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_holds_until_its_end_and_no_longer() {
        let lease = Lease::new();
        let view = lease.clone();
        assert!(!view.is_valid_in(0), "a new lease is not held");
        lease.begin(7);
        assert!(!view.is_valid_in(7), "a term that begins has no lease yet");
        lease.hold_until(Duration::from_secs(60));
        assert!(view.is_valid_in(7));
        lease.hold_until(lease.clock.now());
        assert!(!view.is_valid_in(7), "a lease in the past is not held");
        lease.hold_unlimited();
        assert!(view.is_valid_in(7));
        assert!(!view.is_valid_in(6), "an earlier leadership is over");
        lease.end();
        assert!(!view.is_valid_in(7));
    }
}
