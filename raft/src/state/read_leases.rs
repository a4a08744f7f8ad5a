//! The read leases that this node has granted, and the commits that wait for their holders. See
//! "Read leases" in `docs/internals/invariants.md`.
//!
//! The server grants leases and tells the holders what each batch changes. This crate keeps the two
//! promises behind a lease: the transport withholds the acknowledgements that would commit a batch
//! of which a holder knows nothing, and this node helps to elect nobody while a lease runs.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use holdfast_wal::mutants::{Mutant, has};
use tokio::sync::Notify;

use crate::state::lease::Lease;

/// The longest lease, and so the longest time for which a dead holder delays a commit.
const LEASE_MAX: Duration = Duration::from_millis(360);

/// Names the holder of a read lease. No other process may use the same id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HolderId(pub u64);

/// The read leases of one node. Every method may be called from any thread.
#[derive(Debug)]
pub struct ReadLeases {
    lease: Lease,
    /// Spares the lock to a node that has never granted a lease.
    is_used: AtomicBool,
    state: Mutex<State>,
    /// A holder has answered, or has returned its lease.
    released: Notify,
}

#[derive(Debug, Default)]
struct State {
    /// When each lease ends, on the lease clock.
    ends: BTreeMap<HolderId, Duration>,
    /// In the order of their batches.
    holds: Vec<Hold>,
    /// The number of live [`NoGrants`] guards.
    guards_count: usize,
    last_delayed_batch: u64,
    delayed_count: u64,
}

/// A batch that one holder has yet to confirm.
#[derive(Debug)]
struct Hold {
    holder: HolderId,
    batch: u64,
    /// No entry of the batch has a lower index.
    first_index: u64,
    /// The end of the holder's lease when the batch was sealed. A renewal does not move it, because
    /// the holder gets the renewal after the notice.
    until: Duration,
    /// Whether an acknowledgement has been withheld for it.
    is_delaying: bool,
}

/// Declines all requests for a lease until it is dropped.
#[derive(Debug)]
pub(crate) struct NoGrants<'a>(&'a ReadLeases);

impl ReadLeases {
    pub(crate) fn new(lease: Lease) -> Self {
        Self {
            lease,
            is_used: AtomicBool::new(false),
            state: Mutex::default(),
            released: Notify::new(),
        }
    }

    /// The state without what has expired, and the time.
    fn current(&self) -> (MutexGuard<'_, State>, Duration) {
        let mut state = self.lock();
        let now = self.lease.now();
        state.ends.retain(|_, end| *end > now);
        state.holds.retain(|hold| hold.until > now);
        (state, now)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Grants or renews a lease for what is left of this leader's own, and returns its length.
    /// A sole voter grants none, because it commits alone and leads at once after a restart.
    #[must_use]
    pub fn grant(&self, term: u64, holder: HolderId) -> Option<Duration> {
        // Whoever ends the leader's lease and then takes this lock sees every grant.
        let mut state = self.lock();
        let mut remaining = self.lease.remaining();
        if has(Mutant::ReadLeaseOutlastsLeaders) {
            remaining = remaining.and(Some(LEASE_MAX));
        }
        if has(Mutant::SoleVoterGrantsLeases) {
            remaining = remaining.or(Some(LEASE_MAX));
        }
        let left = remaining?.min(LEASE_MAX);
        if state.guards_count > 0 || !self.lease.is_valid_in(term) {
            return None;
        }
        self.is_used.store(true, Ordering::SeqCst);
        let end = state.ends.entry(holder).or_default();
        *end = (self.lease.now() + left).max(*end);
        Some(left)
    }

    /// Whether a holder may still be using a lease.
    #[must_use]
    pub fn is_held_by(&self, holder: HolderId) -> bool {
        self.current().0.ends.contains_key(&holder)
    }

    /// The number of leases that may still be in use.
    #[must_use]
    pub fn count(&self) -> usize {
        self.current().0.ends.len()
    }

    /// Keeps a batch from committing until each holder has confirmed it, or its present lease has
    /// ended. Call it before proposing the batch, with the end of the log.
    pub fn hold_commit(&self, batch: u64, log_end: u64) {
        let state = &mut *self.current().0;
        let holds = state.ends.iter().map(|(holder, end)| Hold {
            holder: *holder,
            batch,
            first_index: log_end,
            until: *end,
            is_delaying: false,
        });
        state.holds.extend(holds);
    }

    /// Records that a holder knows what the batches through `batch` change.
    pub fn confirm(&self, holder: HolderId, batch: u64) {
        let is_open = |hold: &Hold| hold.holder != holder || hold.batch > batch;
        self.lock().holds.retain(is_open);
        self.released.notify_waiters();
    }

    /// Ends a lease that its holder has stopped using.
    pub fn end(&self, holder: HolderId) {
        self.lock().ends.remove(&holder);
        self.confirm(holder, u64::MAX);
    }

    /// The oldest batch whose commit waits for this holder.
    #[must_use]
    pub fn delayed_by(&self, holder: HolderId) -> Option<u64> {
        let (state, _) = self.current();
        let mut holds = state.holds.iter();
        let delaying = holds.find(|hold| hold.holder == holder && hold.is_delaying);
        delaying.map(|hold| hold.batch)
    }

    /// How many batches a follower has acknowledged before all holders had confirmed them.
    #[must_use]
    pub fn delayed_count(&self) -> u64 {
        self.lock().delayed_count
    }

    /// Whether openraft must not learn yet that a follower has the entries through `index`.
    pub(crate) fn withholds(&self, index: u64) -> bool {
        self.is_used.load(Ordering::SeqCst) && self.delay_of(index).is_some()
    }

    /// Waits until [`Self::withholds`] is false.
    pub(crate) async fn until_confirmed(&self, index: u64) {
        self.wait_out(|| self.delay_of(index)).await;
    }

    /// How long an acknowledgement must wait if no holder answers.
    fn delay_of(&self, index: u64) -> Option<Duration> {
        if has(Mutant::CommitIgnoresHolders) {
            return None;
        }
        let (mut state, now) = self.current();
        let (state, mut until) = (&mut *state, None);
        for hold in state.holds.iter_mut().filter(|it| it.first_index <= index) {
            hold.is_delaying = true;
            until = until.max(Some(hold.until));
            if hold.batch > state.last_delayed_batch {
                state.last_delayed_batch = hold.batch;
                state.delayed_count += 1;
            }
        }
        until.map(|until| until - now)
    }

    /// Checks that this node may vote or campaign.
    pub(crate) fn check_election(&self) -> Result<(), &'static str> {
        if has(Mutant::VotesDuringReadLeases) {
            return Ok(());
        }
        match self.count() > 0 {
            true => Err("the read leases that this node has granted have not ended"),
            false => Ok(()),
        }
    }

    /// Stops granting, and waits until no lease runs. A holder returns its lease when a renewal is
    /// declined.
    pub(crate) async fn end_all(&self) -> NoGrants<'_> {
        self.lock().guards_count += 1;
        let guard = NoGrants(self);
        let longest = || {
            let (state, now) = self.current();
            state.ends.values().max().map(|end| *end - now)
        };
        self.wait_out(longest).await;
        guard
    }

    async fn wait_out(&self, time_left: impl Fn() -> Option<Duration>) {
        loop {
            let released = self.released.notified();
            let Some(left) = time_left() else { return };
            drop(tokio::time::timeout(left, released).await);
        }
    }
}

impl Drop for NoGrants<'_> {
    fn drop(&mut self) {
        self.0.lock().guards_count -= 1;
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;
    use crate::state::lease::Awake;

    const TERM: u64 = 7;
    const HOLDERS: [HolderId; 2] = [HolderId(1), HolderId(2)];

    /// Two leases that do not expire during a test.
    fn granted() -> ReadLeases {
        let lease = Lease::new();
        lease.begin(TERM);
        let day = Duration::from_secs(86_400);
        lease.renew(Instant::now(), day, &mut Awake::default());
        let leases = ReadLeases::new(lease);
        for holder in HOLDERS {
            assert_eq!(leases.grant(TERM, holder), Some(LEASE_MAX));
            leases.lock().ends.insert(holder, day);
        }
        leases
    }

    #[test]
    fn a_batch_waits_for_every_holder_and_earlier_entries_do_not() {
        let leases = granted();
        let withheld = || [9, 10, 11].map(|index| leases.withholds(index));
        leases.hold_commit(1, 10);
        leases.hold_commit(2, 11);
        leases.confirm(HOLDERS[0], 2);
        assert_eq!(withheld(), [false, true, true]);
        assert_eq!(HOLDERS.map(|it| leases.delayed_by(it)), [None, Some(1)]);
        leases.confirm(HOLDERS[1], 1);
        assert_eq!(withheld(), [false, false, true]);
        leases.end(HOLDERS[1]);
        assert_eq!(withheld(), [false; 3]);
        assert_eq!(leases.delayed_count(), 2);
    }

    #[tokio::test]
    async fn no_lease_is_granted_without_a_limited_leader_lease_or_during_a_change() {
        let leases = granted();
        assert_eq!(leases.grant(TERM - 1, HOLDERS[0]), None);
        assert!(leases.check_election().is_err());
        HOLDERS.into_iter().for_each(|it| leases.end(it));
        assert_eq!(leases.check_election(), Ok(()));
        let guard = leases.end_all().await;
        assert_eq!(leases.grant(TERM, HOLDERS[0]), None);
        drop(guard);
        assert_eq!(leases.grant(TERM, HOLDERS[0]), Some(LEASE_MAX));
        leases.lease.hold_unlimited();
        assert_eq!(leases.grant(TERM, HOLDERS[0]), None);
    }
}
