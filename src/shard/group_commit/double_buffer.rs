//! Many clients that write without a pause go to the log in two halves.
//!
//! Left to themselves they end up in one batch: then the core is idle while that is synced, and the disk while the next one fills.
//! A batch that is closed when half of them are in it is synced while the other half is served. Smaller groups cost more syncs than
//! they gain (docs/internals/performance.md).

use std::time::{Duration, Instant};

use crate::client::session::WriterMark;

/// Such clients are counted anew for each period of this length.
const PERIOD: Duration = Duration::from_millis(50);
/// Fewer clients than this do not keep the core busy for as long as a sync takes.
const HALF_MIN: usize = 8;
/// Fewer commands in a period, 10,000 a second, are not worth a core that looks out for more.
const COMMANDS_MIN: usize = 500;
/// Clients that send fewer in a period, on average, do not write again as soon as they are answered.
const COMMANDS_EACH_MIN: usize = 4;

/// See the module.
#[derive(Debug, Default)]
pub(super) struct DoubleBuffer {
    period: Option<Instant>,
    period_count: usize,
    commands_count: usize,
    /// Half as many clients as there were in the period before, if they were busy.
    half_count: Option<usize>,
    batch: u64,
    batch_count: usize,
}

impl DoubleBuffer {
    /// A client has added to `batch` with so many commands. Returns whether that holds half of them now.
    pub(super) fn add(
        &mut self,
        client: &mut WriterMark,
        commands_count: usize,
        batch: u64,
        now: Instant,
    ) -> bool {
        if self.period.is_none_or(|began| now >= began + PERIOD) {
            self.begin_period(now);
        }
        if self.batch != batch {
            (self.batch, self.batch_count) = (batch, 0);
        }
        self.commands_count += commands_count;
        self.period_count += usize::from(client.period != self.period);
        self.batch_count += usize::from(client.batch != batch);
        (client.period, client.batch) = (self.period, batch);
        self.is_filled(batch)
    }

    fn begin_period(&mut self, now: Instant) {
        let clients_count = std::mem::take(&mut self.period_count);
        let commands_count = std::mem::take(&mut self.commands_count);
        let is_busy = commands_count >= COMMANDS_MIN.max(clients_count * COMMANDS_EACH_MIN);
        let half_count = clients_count.div_ceil(2);
        self.half_count = (is_busy && half_count >= HALF_MIN).then_some(half_count);
        self.period = Some(now);
    }

    /// Whether `batch` holds one of two halves.
    pub(super) fn is_filled(&self, batch: u64) -> bool {
        self.batch == batch && self.half_count.is_some_and(|half| self.batch_count >= half)
    }

    /// Whether there are two halves that take turns.
    pub(super) fn is_active(&self, now: Instant) -> bool {
        self.half_count.is_some() && self.period.is_some_and(|began| now < began + PERIOD)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// With which of so many clients a batch is closed, once they have all been seen twice with so many commands.
    fn closed_by(clients_count: usize, commands_count: usize) -> Option<usize> {
        let (mut halves, began) = (DoubleBuffer::default(), Instant::now());
        let mut clients = vec![WriterMark::default(); clients_count];
        let mut round = |batch, now| {
            clients
                .iter_mut()
                .position(|client| halves.add(client, commands_count, batch, now))
        };
        assert_eq!((round(1, began), round(2, began)), (None, None));
        let closed_by = round(3, began + PERIOD).map(|position| position + 1);
        assert_eq!(halves.is_active(began + PERIOD), closed_by.is_some());
        assert!(!halves.is_filled(4), "the next batch is empty");
        assert!(!halves.is_active(began + 2 * PERIOD), "they have stopped");
        closed_by
    }

    #[test]
    fn a_batch_is_closed_with_half_of_the_clients_unless_they_are_few() {
        let closed_by = [50, 51, 4].map(|clients_count| closed_by(clients_count, 64));
        assert_eq!(closed_by, [Some(25), Some(26), None]);
    }

    #[test]
    fn clients_that_write_now_and_then_have_no_halves() {
        assert_eq!((closed_by(50, 4), closed_by(50, 5)), (None, Some(25)));
        assert_eq!((closed_by(900, 1), closed_by(900, 2)), (None, Some(450)));
    }
}
