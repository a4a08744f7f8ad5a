//! Clients that pipeline writes go to the log in two halves.
//!
//! Left to themselves they end up in one batch: then the core is idle while that is synced, and the disk while the next one fills.
//! A batch that is closed when half of them are in it is synced while the other half is served. Smaller groups cost more syncs than
//! they gain (benches/RESULTS.md).

use std::time::{Duration, Instant};

/// Such clients are counted anew for each period of this length.
const PERIOD: Duration = Duration::from_millis(50);
/// Fewer clients than this do not keep the core busy for as long as a sync takes.
const HALF_MIN: usize = 8;

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Halves {
    period: Option<Instant>,
    period_count: usize,
    /// Half as many as there were in the period before.
    half_count: usize,
    batch: u64,
    batch_count: usize,
}

/// In which period and batch a client was counted last.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Counted {
    period: Option<Instant>,
    batch: u64,
}

impl Halves {
    /// A client has added to `batch`. Returns whether that holds half of them now.
    pub(super) fn add(&mut self, client: &mut Counted, batch: u64, now: Instant) -> bool {
        if self.period.is_none_or(|began| now >= began + PERIOD) {
            self.period = Some(now);
            self.half_count = std::mem::take(&mut self.period_count).div_ceil(2);
        }
        if self.batch != batch {
            (self.batch, self.batch_count) = (batch, 0);
        }
        self.period_count += usize::from(client.period != self.period);
        self.batch_count += usize::from(client.batch != batch);
        (client.period, client.batch) = (self.period, batch);
        (HALF_MIN..=self.batch_count).contains(&self.half_count)
    }

    /// Whether there are two halves that take turns.
    pub(super) fn take_turns(&self, now: Instant) -> bool {
        self.half_count >= HALF_MIN && self.period.is_some_and(|began| now < began + PERIOD)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// With which of so many clients a batch is closed, once they have all been seen twice.
    fn closed_by(clients_count: usize) -> Option<usize> {
        let (mut halves, began) = (Halves::default(), Instant::now());
        let mut clients = vec![Counted::default(); clients_count];
        let mut round = |batch, now| {
            clients
                .iter_mut()
                .position(|client| halves.add(client, batch, now))
        };
        assert_eq!((round(1, began), round(2, began)), (None, None));
        let closed_by = round(3, began + PERIOD).map(|position| position + 1);
        assert_eq!(halves.take_turns(began + PERIOD), closed_by.is_some());
        assert!(!halves.take_turns(began + 2 * PERIOD), "they have stopped");
        closed_by
    }

    #[test]
    fn a_batch_is_closed_with_half_of_the_clients_unless_they_are_few() {
        assert_eq!([50, 51, 4].map(closed_by), [Some(25), Some(26), None]);
    }
}
