//! The leader's lease: until when no other node can lead. It is the lease of one term: a core that is still busy with an
//! earlier leadership of its own node must not take a later one's for it, as it has not applied what came between.
//!
//! The core checks it for each reply that rests on no batch of its own (RULES.md 3), so the check is one atomic load for a
//! sole voter. The raft thread is the only writer.

mod clock;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use holdfast_wal::mutants::{Mutant, has};
use openraft::Instant as _;
use openraft::alias::InstantOf;

pub(crate) use clock::Awake;
use clock::Clock;

use crate::types::TypeConfig;

/// The value while no lease is held.
const NONE: u64 = 0;
/// The value of a sole voter that leads: nobody else can.
const UNLIMITED: u64 = u64::MAX;

/// A cheap, lock-free view of this node's lease. Clones see the same lease.
#[derive(Clone, Debug)]
pub struct Lease {
    clock: Clock,
    shared: Arc<Shared>,
}

/// Written in the order `valid_until_ns` none, `term`, `valid_until_ns`; read in the order `valid_until_ns`, `term`.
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

    /// True if this node leads in `term` and at the moment of the call no other node can have committed anything that this one
    /// has not proposed.
    #[must_use]
    pub fn is_valid_in(&self, term: u64) -> bool {
        let holds = match self.shared.valid_until_ns.load(Ordering::Acquire) {
            NONE => false,
            UNLIMITED => true,
            _ if has(Mutant::ReadsWithoutLease) => true,
            until => self.clock.now() < Duration::from_nanos(until),
        };
        holds && self.shared.term.load(Ordering::Acquire) == term
    }

    /// This node leads in `term`; the lease does not hold yet.
    pub(crate) fn begin(&self, term: u64) {
        self.end();
        self.shared.term.store(term, Ordering::Release);
    }

    /// For how long it still holds; `None` if for ever.
    #[must_use]
    pub fn remaining(&self) -> Option<Duration> {
        match self.shared.valid_until_ns.load(Ordering::Acquire) {
            UNLIMITED => None,
            until => Some(Duration::from_nanos(until).saturating_sub(self.clock.now())),
        }
    }

    /// A sole voter leads: the lease holds until [`Lease::end`].
    pub(crate) fn hold_unlimited(&self) {
        self.shared
            .valid_until_ns
            .store(UNLIMITED, Ordering::Release);
    }

    /// The lease holds for `length` from `acked` on, unless the host was suspended since.
    pub(crate) fn renew(&self, acked: InstantOf<TypeConfig>, length: Duration, awake: &mut Awake) {
        // The clock is read before the age is, so that the sum can only be early.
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

    /// This node does not lead.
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
