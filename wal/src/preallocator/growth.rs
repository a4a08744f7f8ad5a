//! Chooses the size of new segments for a log that starts small.
//!
//! The size follows the write rate, and never falls: a retired segment of another size cannot be recycled. The reserve
//! is counted in segments, so they also grow as far as they can before the disk fills up.

use std::time::{Duration, Instant};

/// The write rate is measured over this long.
const WINDOW: Duration = Duration::from_secs(600);
/// Segments grow until a window's writes fill about this many.
const SEGMENTS_PER_WINDOW: u64 = 2;
/// Segments grow only to a size of which the disk holds this many more. A small disk must still hold all the spares.
const SEGMENTS_FREE_MIN: u64 = 8;

/// The size of new segments, and the measurements that raise it.
#[derive(Debug)]
pub(super) struct Growth {
    segment_bytes: u64,
    segment_bytes_max: u64,
    window_began: Option<Instant>,
    /// The size of the segments that the writer took in this window.
    window_bytes: u64,
    taken_count: u64,
}

impl Growth {
    /// Sizes from `first_bytes` up to `segment_bytes_max`.
    pub(super) fn new(first_bytes: u64, segment_bytes_max: u64) -> Self {
        Self {
            segment_bytes: first_bytes.min(segment_bytes_max),
            segment_bytes_max,
            window_began: None,
            window_bytes: 0,
            taken_count: 0,
        }
    }

    pub(super) const fn segment_bytes(&self) -> u64 {
        self.segment_bytes
    }

    pub(super) const fn is_finished(&self) -> bool {
        self.segment_bytes == self.segment_bytes_max
    }

    /// Notes that the writer has taken a segment of this size.
    pub(super) fn note_taken(&mut self, size_bytes: u64, now: Instant) {
        if self.window_began.is_none_or(|began| now - began >= WINDOW) {
            (self.window_began, self.window_bytes) = (Some(now), 0);
        }
        self.window_bytes = self.window_bytes.saturating_add(size_bytes);
        self.taken_count += 1;
    }

    /// Raises the size if that is due. The log may take `free_bytes` more of the disk.
    pub(super) fn advance(&mut self, free_bytes: u64) {
        // A log that has not filled a segment stays small on any disk.
        if self.taken_count < 2 {
            return;
        }
        let affordable = round_down(free_bytes / SEGMENTS_FREE_MIN);
        let is_disk_short = affordable <= self.segment_bytes_max;
        let wanted = if is_disk_short {
            affordable
        } else {
            round_down(self.window_bytes / SEGMENTS_PER_WINDOW)
        };
        self.segment_bytes = wanted.clamp(self.segment_bytes, self.segment_bytes_max);
    }
}

/// Rounds down to a power of two.
fn round_down(bytes: u64) -> u64 {
    bytes.checked_ilog2().map_or(0, |exponent| 1 << exponent)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// The size in MiB after `count` segments were taken, `pause` apart.
    fn size_after(count: u32, pause: Duration, free_bytes: u64) -> u64 {
        let (mut growth, began) = (Growth::new(MIB, 64 * MIB), Instant::now());
        for number in 0..count {
            growth.note_taken(growth.segment_bytes(), began + pause * number);
            growth.advance(free_bytes);
        }
        growth.segment_bytes() / MIB
    }

    #[test]
    fn the_size_follows_the_write_rate_and_the_free_space() {
        let (second, hour) = (Duration::from_secs(1), Duration::from_secs(3600));
        for (count, pause, free_bytes, want) in [
            (3, second, u64::MAX, 1),
            (4, second, u64::MAX, 2),
            (100, second, u64::MAX, 64),
            (100, hour, u64::MAX, 1),
            (100, second, 100 * MIB, 8),
            (100, second, 0, 1),
            (1, hour, 900 * MIB, 1),
            (2, hour, 900 * MIB, 64),
        ] {
            let size = size_after(count, pause, free_bytes);
            assert_eq!(size, want, "{count} {pause:?} {free_bytes}");
        }
    }
}
