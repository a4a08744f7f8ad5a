//! When the plan has given the server a cause for what would otherwise be wrong.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Excuse {
    /// Writes may get MISCONF, and a read may hide a key whose expiry cannot be logged.
    FullDisk,
    /// Only the latter.
    ClientPause,
    /// Writes may get OOM.
    MemoryLimit,
    /// A key with a TTL may vanish early, unless it is a record of ONCE.
    Eviction,
    /// The nodes' time is not the world's.
    Drift,
    /// The log's time may jump, because a step of most clocks cannot be told from downtime.
    ClockJump,
    /// A call that needs old entries of a ledger may get IOERR.
    DamagedVolume,
    /// A message for another shard may be lost or late.
    BrokenRelay,
}

/// The times at which each excuse holds.
#[derive(Debug, Default)]
pub(crate) struct Excuses(BTreeMap<Excuse, Vec<RangeInclusive<u64>>>);

impl Excuses {
    /// No time may begin before an earlier one.
    pub(crate) fn grant(&mut self, excuse: Excuse, time_ms: RangeInclusive<u64>) {
        let times = self.0.entry(excuse).or_default();
        match times.last_mut().filter(|it| it.end() >= time_ms.start()) {
            Some(last) => *last = *last.start()..=*last.end().max(time_ms.end()),
            None => times.push(time_ms),
        }
    }

    pub(crate) fn revoke(&mut self, excuse: Excuse) {
        self.0.remove(&excuse);
    }

    /// Whether it holds at any moment of this time.
    pub(crate) fn has(&self, excuse: Excuse, time_ms: RangeInclusive<u64>) -> bool {
        let mut times = self.0.get(&excuse).into_iter().flatten();
        times.any(|it| it.start() <= time_ms.end() && time_ms.start() <= it.end())
    }
}
