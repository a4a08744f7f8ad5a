//! Double-buffered group commit: splits many busy writers into two groups that alternate.
//!
//! Such clients otherwise converge on one batch. The command thread then idles during the sync, and
//! the disk idles while the next batch fills. A batch that is sealed with half of the clients is
//! synced while the other half is served. Smaller groups cost more in syncs than they gain
//! (`docs/internals/performance.md`).

use std::time::{Duration, Instant};

use crate::client::session::WriterMark;

/// Writers are counted over periods of this length.
const PERIOD: Duration = Duration::from_millis(50);
/// A smaller group does not keep the command thread busy for the duration of a sync.
const GROUP_CLIENTS_MIN: usize = 8;
/// A lower rate than this, 10,000 commands a second, is not worth busy-polling.
const COMMANDS_MIN: usize = 500;
/// Clients that average fewer commands in a period pause between their writes.
const COMMANDS_PER_CLIENT_MIN: usize = 4;

/// Counts the distinct writers of the current period and of the open batch.
#[derive(Debug, Default)]
pub(super) struct DoubleBuffer {
    period: Option<Instant>,
    period_clients_count: usize,
    commands_count: usize,
    /// Half the number of writers in the previous period, if they were busy.
    group_size: Option<usize>,
    batch: u64,
    batch_clients_count: usize,
}

impl DoubleBuffer {
    /// Records that a client added commands to `batch`. Returns whether the batch now holds half of
    /// the writers.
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
            (self.batch, self.batch_clients_count) = (batch, 0);
        }
        self.commands_count += commands_count;
        self.period_clients_count += usize::from(client.period != self.period);
        self.batch_clients_count += usize::from(client.batch != batch);
        (client.period, client.batch) = (self.period, batch);
        self.is_filled(batch)
    }

    fn begin_period(&mut self, now: Instant) {
        let clients_count = std::mem::take(&mut self.period_clients_count);
        let commands_count = std::mem::take(&mut self.commands_count);
        let is_busy = commands_count >= COMMANDS_MIN.max(clients_count * COMMANDS_PER_CLIENT_MIN);
        let group_size = clients_count.div_ceil(2);
        self.group_size = (is_busy && group_size >= GROUP_CLIENTS_MIN).then_some(group_size);
        self.period = Some(now);
    }

    /// Whether `batch` holds half of the writers.
    pub(super) fn is_filled(&self, batch: u64) -> bool {
        self.batch == batch
            && self
                .group_size
                .is_some_and(|half| self.batch_clients_count >= half)
    }

    /// Whether two groups of writers are alternating.
    pub(super) fn is_active(&self, now: Instant) -> bool {
        self.group_size.is_some() && self.period.is_some_and(|began| now < began + PERIOD)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many clients fill a batch, after a period in which each of them wrote twice.
    fn sealed_by(clients_count: usize, commands_count: usize) -> Option<usize> {
        let (mut buffer, began) = (DoubleBuffer::default(), Instant::now());
        let mut clients = vec![WriterMark::default(); clients_count];
        let mut round = |batch, now| {
            clients
                .iter_mut()
                .position(|client| buffer.add(client, commands_count, batch, now))
        };
        assert_eq!((round(1, began), round(2, began)), (None, None));
        let sealed_by = round(3, began + PERIOD).map(|position| position + 1);
        assert_eq!(buffer.is_active(began + PERIOD), sealed_by.is_some());
        assert!(!buffer.is_filled(4), "the next batch is empty");
        assert!(!buffer.is_active(began + 2 * PERIOD), "they have stopped");
        sealed_by
    }

    #[test]
    fn a_batch_is_sealed_with_half_of_the_clients_unless_they_are_few() {
        let sealed_by = [50, 51, 4].map(|clients_count| sealed_by(clients_count, 64));
        assert_eq!(sealed_by, [Some(25), Some(26), None]);
    }

    #[test]
    fn occasional_writers_are_not_split_into_groups() {
        assert_eq!((sealed_by(50, 4), sealed_by(50, 5)), (None, Some(25)));
        assert_eq!((sealed_by(900, 1), sealed_by(900, 2)), (None, Some(450)));
    }
}
