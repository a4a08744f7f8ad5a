//! Decides whether writes may use more memory under a limit on the whole process.
//!
//! The data must leave a reserve for the buffers of the log, of a snapshot and of the next start.
//! Those and partly empty pages may take half of it. Memory that is freed takes a while to reach the
//! kernel, so writes wait for that before any is refused.

use std::time::{Duration, Instant};

/// The reserve is this much, plus a part of the limit for page tables and fragmentation.
const RESERVE_BYTES_MIN: usize = 24 << 20;
const RESERVE_DIVISOR: usize = 32;
/// It never takes more than this part of a small limit.
const SMALL_LIMIT_DIVISOR: usize = 3;
/// What a follower that catches up holds of the leader's entries, and the most that this takes of a limit.
const CATCH_UP_BYTES: usize = 12 << 20;
const CATCH_UP_DIVISOR: usize = 8;
/// Refusals end once there is this much room, so that they do not come and go with every buffer.
const RESUME_BYTES: usize = 1 << 20;
/// How long writes wait for resident memory to fall. The purge thread runs twice in this time.
const WAIT: Duration = Duration::from_millis(1500);
/// A write is copied into its key, its batch and the log's frame.
const WRITE_COPIES_COUNT: usize = 3;

/// One measurement.
#[derive(Clone, Copy, Debug)]
pub(super) struct Usage {
    /// What counts against `maxmemory`, as the allocator rounds it. It falls with each delete.
    pub(super) data_bytes: usize,
    /// All that the kernel cannot drop: the process's private memory, swapped or not.
    pub(super) resident_bytes: usize,
    /// Whether values are being freed in the background.
    pub(super) is_freeing: bool,
    /// Whether to wait for the end of a defragmentation or a snapshot, which lowers resident memory.
    pub(super) will_shrink: bool,
    /// Other nodes pause their log while they wait, so they must not wait again after each delete.
    pub(super) is_leading: bool,
}

/// What happens to a write that needs memory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum State {
    /// It runs.
    #[default]
    Open,
    /// It waits.
    Waiting { until: Instant },
    /// It is refused, since the node had this much data.
    Full { data_bytes: usize },
}

impl State {
    pub(super) fn next(self, limit_bytes: usize, usage: Usage, now: Instant) -> Self {
        let needed_bytes = match self {
            Self::Full { .. } => RESUME_BYTES,
            Self::Open | Self::Waiting { .. } => 1,
        };
        let Usage { data_bytes, .. } = usage;
        let waiting = Self::Waiting { until: now + WAIT };
        match self {
            _ if room_bytes(limit_bytes, usage) >= needed_bytes => Self::Open,
            _ if usage.is_freeing => waiting,
            _ if data_bytes >= data_bytes_max(limit_bytes) => Self::Full { data_bytes },
            _ if usage.will_shrink => waiting,
            Self::Open => waiting,
            Self::Waiting { until } if now >= until => Self::Full { data_bytes },
            Self::Full { .. } if !usage.is_leading => self,
            Self::Full { data_bytes: then } if data_bytes + RESUME_BYTES <= then => waiting,
            Self::Waiting { .. } | Self::Full { .. } => self,
        }
    }
}

/// How much more the process may allocate.
pub(super) fn room_bytes(limit_bytes: usize, usage: Usage) -> usize {
    let resident_bytes_max = limit_bytes - reserve_bytes(limit_bytes) / 2;
    let for_data = data_bytes_max(limit_bytes).saturating_sub(usage.data_bytes);
    for_data.min(resident_bytes_max.saturating_sub(usage.resident_bytes))
}

pub(super) fn data_bytes_max(limit_bytes: usize) -> usize {
    limit_bytes - reserve_bytes(limit_bytes)
}

/// The limit for a node of a cluster. It may have to catch up, or help another to, while it is full.
pub(super) fn without_catch_up(limit_bytes: usize) -> usize {
    limit_bytes - CATCH_UP_BYTES.min(limit_bytes / CATCH_UP_DIVISOR)
}

/// The highest `maxmemory` that leaves room for the node's buffers.
pub(super) fn maxmemory_max(limit_bytes: usize) -> usize {
    limit_bytes - RESERVE_BYTES_MIN.min(reserve_bytes(limit_bytes))
}

/// Whether the limit is so near that freed pages must not stay resident.
pub(super) fn is_tight(limit_bytes: usize, resident_bytes: usize) -> bool {
    resident_bytes + 2 * reserve_bytes(limit_bytes) > limit_bytes
}

/// Whether a write with this much input fits. Its copies are brief, so they may use most of the reserve.
pub(super) fn fits_write(limit_bytes: usize, usage: Usage, bytes: usize) -> bool {
    usage.data_bytes + WRITE_COPIES_COUNT * bytes <= limit_bytes - reserve_bytes(limit_bytes) / 2
}

fn reserve_bytes(limit_bytes: usize) -> usize {
    (RESERVE_BYTES_MIN + limit_bytes / RESERVE_DIVISOR).min(limit_bytes / SMALL_LIMIT_DIVISOR)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::platform::clock;

    const LIMIT: usize = 128 << 20;

    const fn using(data_mib: usize, resident_mib: usize) -> Usage {
        Usage {
            data_bytes: data_mib << 20,
            resident_bytes: resident_mib << 20,
            is_freeing: false,
            will_shrink: false,
            is_leading: true,
        }
    }

    #[test]
    fn writes_wait_for_memory_that_may_come_and_are_refused_only_after_that() {
        let now = clock::now();
        let [over, begun, new] = [Duration::ZERO, WAIT / 2, WAIT];
        let [over, begun, new] = [over, begun, new].map(|it| State::Waiting { until: now + it });
        let full = |mib: usize| State::Full {
            data_bytes: mib << 20,
        };
        let freeing = Usage {
            is_freeing: true,
            ..using(100, 110)
        };
        let shrinking = |data_mib| Usage {
            will_shrink: true,
            ..using(data_mib, 114)
        };
        let replaying = Usage {
            is_leading: false,
            ..using(49, 114)
        };
        let barely = Usage {
            data_bytes: (100 << 20) - 1,
            ..using(0, 110)
        };
        for (before, usage, after) in [
            (State::Open, using(99, 113), State::Open),
            (State::Open, barely, State::Open),
            (State::Open, using(100, 105), full(100)),
            (full(100), barely, full(100)),
            (full(100), using(99, 110), State::Open),
            (full(100), freeing, new),
            (over, freeing, new),
            (over, shrinking(50), new),
            (over, shrinking(100), full(100)),
            (State::Open, using(50, 114), new),
            (begun, using(50, 114), begun),
            (begun, using(50, 113), State::Open),
            (over, using(50, 114), full(50)),
            (full(50), using(50, 114), full(50)),
            (full(50), using(49, 114), new),
            (full(50), replaying, full(50)),
        ] {
            assert_eq!(
                before.next(LIMIT, usage, now),
                after,
                "{before:?} {usage:?}"
            );
        }
    }

    #[test]
    fn data_may_take_most_of_a_large_limit() {
        let found = [0, 48, 128, 1024, 32_768].map(|mib| data_bytes_max(mib << 20) >> 20);
        assert_eq!(found, [0, 32, 100, 968, 31_720]);
        let found = [0, 48, 128, 32_768].map(|mib| maxmemory_max(mib << 20) >> 20);
        assert_eq!(found, [0, 32, 104, 32_744]);
        let found = [0, 48, 128].map(|mib| without_catch_up(mib << 20) >> 20);
        assert_eq!(found, [0, 42, 116]);
    }

    #[test]
    fn a_large_write_needs_room_for_its_copies() {
        let found = [8, 9].map(|mib| fits_write(LIMIT, using(90, 95), mib << 20));
        assert_eq!(found, [true, false]);
    }
}
