//! A follower's read lease, and the keys that its leader is changing. Both belong to one trunk,
//! whose messages arrive in order. See "Read leases" in `docs/internals/invariants.md`.
//!
//! Times are microseconds of `clock::monotonic_us`, which counts while the host is suspended.

use holdfast_engine::clock::SLEW_PERCENT;
use holdfast_wal::mutants::{Mutant, has};
use serde::{Deserialize, Serialize};

/// The share of a lease that its holder uses. The rest is a margin for clock drift.
const USED_PERCENT: i64 = 60;
/// A lease in use is renewed after this share of its length: 50 ms at most.
const RENEWAL_PERCENT: i64 = 14;
/// The pause after a request that was declined.
const RETRY_US: i64 = 50_000;
/// A follower keeps its lease for this long after the last read.
const IDLE_US_MAX: i64 = 2_000_000;
/// The leader's time and the length of a lease are both rounded down.
const ROUNDING_MS: i64 = 2;

/// A lease, as the leader grants it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LeaseGrant {
    pub(crate) length_ms: u32,
    /// The holder gets a notice of every batch after this one.
    pub(crate) floor: u64,
    /// The leader's time.
    pub(crate) time_ms: i64,
}

/// What a batch changes.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Notice {
    pub(crate) batch: u64,
    /// The cells of its keys. `None` stands for all keys.
    pub(crate) cells: Option<Vec<u16>>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Request {
    #[default]
    None,
    SentAt(i64),
    /// The lease was returned after the request. That ends at the leader whatever it grants.
    Withdrawn,
}

/// The holder's side of a trunk's lease.
#[derive(Debug, Default)]
pub(crate) struct ReadLease {
    /// The last grant, and until when it may be used.
    held: Option<(LeaseGrant, i64)>,
    request: Request,
    next_request_us: i64,
    wanted_until_us: i64,
    /// For each cell, the last batch that changes one of its keys. Empty until the first notice.
    marks: Vec<u64>,
    /// The last batch that may change any key.
    mark_of_all: u64,
}

impl LeaseGrant {
    /// A time that the leader's clock does not reach during the lease. That clock jumps only with a
    /// batch that marks all keys, so `log_ms`, the time of the applied log, covers a jump.
    pub(crate) fn horizon_ms(self, log_ms: i64) -> i64 {
        let span_ms = i64::from(self.length_ms) * (100 + SLEW_PERCENT) / 100 + ROUNDING_MS;
        self.time_ms.max(log_ms).saturating_add(span_ms)
    }
}

impl ReadLease {
    /// The lease, if it may be used now.
    pub(crate) fn valid_at(&self, now_us: i64) -> Option<LeaseGrant> {
        let held = self.held.filter(|(_, until_us)| now_us < *until_us);
        held.map(|(grant, _)| grant)
    }

    /// The batch that must be applied before the keys in these cells are read.
    pub(crate) fn required_batch(&self, cells: impl Iterator<Item = u16>) -> u64 {
        let marks = cells.filter_map(|cell| self.marks.get(usize::from(cell)));
        marks.copied().fold(self.mark_of_all, u64::max)
    }

    /// Notes a read that could use a lease.
    pub(crate) const fn note_read(&mut self, now_us: i64) {
        self.wanted_until_us = now_us + IDLE_US_MAX;
    }

    /// Whether there was such a read recently.
    pub(crate) const fn has_readers(&self, now_us: i64) -> bool {
        now_us < self.wanted_until_us
    }

    /// Returns whether a request is due, which the caller then sends.
    pub(crate) fn begin_request(&mut self, now_us: i64) -> bool {
        let is_due = self.request == Request::None && now_us >= self.next_request_us;
        if is_due {
            self.request = Request::SentAt(now_us);
            self.next_request_us = now_us + RETRY_US;
        }
        is_due
    }

    /// Takes a grant. It counts from the request, because the leader has granted it after that.
    pub(crate) fn on_grant(&mut self, grant: LeaseGrant, now_us: i64) {
        if has(Mutant::ReadLeaseCountsFromGrant) && matches!(self.request, Request::SentAt(_)) {
            self.request = Request::SentAt(now_us);
        }
        if has(Mutant::ReturnedLeaseRevived) && matches!(self.request, Request::Withdrawn) {
            self.request = Request::SentAt(now_us);
        }
        let asked_us = match std::mem::take(&mut self.request) {
            Request::SentAt(asked_us) => asked_us,
            Request::Withdrawn | Request::None => return,
        };
        let mut used_percent = USED_PERCENT;
        if has(Mutant::ReadLeaseWithoutMargin) {
            used_percent = 100;
        }
        let percent_us = i64::from(grant.length_ms) * 10;
        self.held = Some((grant, asked_us + percent_us * used_percent));
        self.next_request_us = asked_us + percent_us * RENEWAL_PERCENT;
        if has(Mutant::FloorKeptAfterGap) && self.mark_of_all != 0 {
            return;
        }
        self.mark_of_all = self.mark_of_all.max(grant.floor);
    }

    /// Ends a request that the leader has declined.
    pub(crate) const fn on_decline(&mut self) {
        self.request = Request::None;
    }

    /// Marks the keys of a batch. The caller then confirms it.
    pub(crate) fn on_notice(&mut self, notice: &Notice) {
        let Some(cells) = &notice.cells else {
            self.mark_of_all = self.mark_of_all.max(notice.batch);
            return;
        };
        self.marks.resize(usize::from(u16::MAX) + 1, 0);
        for cell in cells {
            self.marks[usize::from(*cell)] = notice.batch;
        }
    }

    /// Stops using the lease, and any that is on its way. Returns whether the leader may have one
    /// on record, and must be told.
    pub(crate) fn give_up(&mut self) -> bool {
        let is_requested = matches!(self.request, Request::SentAt(_));
        if is_requested {
            self.request = Request::Withdrawn;
        }
        self.held.take().is_some() || is_requested
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GRANT: LeaseGrant = LeaseGrant {
        length_ms: 300,
        floor: 7,
        time_ms: 5000,
    };

    #[test]
    fn a_lease_counts_from_its_request_and_keeps_a_margin() {
        let mut lease = ReadLease::default();
        assert!(lease.begin_request(1000));
        assert!(!lease.begin_request(100_000), "one request at a time");
        lease.on_grant(GRANT, 150_000);
        let valid = [180_999, 181_000].map(|now_us| lease.valid_at(now_us));
        assert_eq!(valid, [Some(GRANT), None]);
    }

    #[test]
    fn a_grant_that_crosses_the_return_of_the_lease_is_ignored() {
        let mut lease = ReadLease::default();
        assert!(!lease.give_up());
        assert!(lease.begin_request(0));
        assert!(lease.give_up());
        assert!(!lease.begin_request(RETRY_US), "it would get that grant");
        lease.on_grant(GRANT, RETRY_US);
        assert_eq!(lease.valid_at(RETRY_US), None);
        assert!(lease.begin_request(RETRY_US));
    }

    #[test]
    fn a_read_needs_the_floor_and_the_marks_of_all_its_keys() {
        let mut lease = ReadLease::default();
        assert!(lease.begin_request(0));
        lease.on_grant(GRANT, 0);
        let mut required_after = |batch, cells| {
            lease.on_notice(&Notice { batch, cells });
            [&[1][..], &[1, u16::MAX]].map(|read| lease.required_batch(read.iter().copied()))
        };
        assert_eq!(required_after(8, Some(vec![u16::MAX])), [7, 8]);
        assert_eq!(required_after(9, None), [9, 9]);
    }

    #[test]
    fn the_horizon_covers_a_slewed_clock_and_a_jump() {
        let horizons = [0, 9000].map(|log_ms| GRANT.horizon_ms(log_ms));
        assert_eq!(horizons, [5317, 9317]);
    }
}
