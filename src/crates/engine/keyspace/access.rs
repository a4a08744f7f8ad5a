//! The 24-bit access clock of each key: seconds for LRU and LRM, a decaying logarithmic counter for LFU.
//! The scheme (16 bits of minutes, 8 bits of counter, probabilistic increments) is the one that
//! Redis documents for `maxmemory-policy`, so that OBJECT FREQ and IDLETIME mean the same.

use holdfast_formats::rdb::KeyAttributes;

use super::entry::Entry;
use super::{DatabaseIndex, Key, Keyspace};

const CLOCK_MASK: u32 = (1 << 24) - 1;
const COUNTER_OF_NEW_KEYS: u32 = 5;

/// The values of `maxmemory-policy`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names are those of the configuration")]
pub enum EvictionPolicy {
    VolatileLru,
    AllKeysLru,
    VolatileLfu,
    AllKeysLfu,
    VolatileRandom,
    AllKeysRandom,
    VolatileTtl,
    #[default]
    NoEviction,
    VolatileLrm,
    AllKeysLrm,
}

impl EvictionPolicy {
    /// Whether it is an LFU policy.
    pub const fn counts_uses(self) -> bool {
        matches!(self, Self::VolatileLfu | Self::AllKeysLfu)
    }

    /// Whether a read protects a key from eviction: an LRU or LFU policy.
    pub const fn counts_reads(self) -> bool {
        self.counts_uses() || matches!(self, Self::VolatileLru | Self::AllKeysLru)
    }

    /// Whether only writes count as a use: least recently modified.
    pub const fn counts_only_writes(self) -> bool {
        matches!(self, Self::VolatileLrm | Self::AllKeysLrm)
    }

    /// Whether it evicts only keys with a TTL.
    pub const fn is_volatile(self) -> bool {
        matches!(
            self,
            Self::VolatileLru
                | Self::VolatileLfu
                | Self::VolatileLrm
                | Self::VolatileRandom
                | Self::VolatileTtl
        )
    }
}

/// A key's LRU or LFU data, as stored in RDB files. Only the field of the current policy is set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// The idle time in seconds.
    pub idle_seconds: Option<u32>,
    /// The logarithmic LFU counter.
    pub frequency: Option<u8>,
    /// Whether BLESS protects it from eviction.
    pub is_blessed: bool,
}

impl Usage {
    /// What an RDB file has before a key with this usage and expiry time.
    #[must_use]
    pub fn attributes(self, expires_at_ms: Option<i64>) -> KeyAttributes {
        KeyAttributes {
            expires_at_ms,
            idle_seconds: self.idle_seconds.map(u64::from),
            frequency: self.frequency,
            is_blessed: self.is_blessed,
        }
    }
}

/// The current time and the eviction settings, used to update and interpret access clocks.
#[derive(Clone, Debug)]
pub struct AccessClock {
    /// The eviction policy.
    pub policy: EvictionPolicy,
    /// `lfu-log-factor`: how slowly the counter grows.
    pub lfu_log_factor: u32,
    /// `lfu-decay-time`: minutes per decrement of the counter; 0 disables decay.
    pub lfu_decay_minutes: u32,
    seconds: u32,
    minutes: u32,
}

impl Default for AccessClock {
    fn default() -> Self {
        Self {
            policy: EvictionPolicy::default(),
            lfu_log_factor: 10,
            lfu_decay_minutes: 1,
            seconds: 0,
            minutes: 0,
        }
    }
}

impl AccessClock {
    /// Sets the time, in milliseconds since 1970.
    pub fn set_now_ms(&mut self, now_ms: i64) {
        let seconds = u64::try_from(now_ms).unwrap_or(0) / 1000;
        self.seconds = (seconds as u32) & CLOCK_MASK;
        self.minutes = ((seconds / 60) as u32) & 0xffff;
    }

    /// The clock of a key that is created now.
    pub const fn fresh(&self) -> u32 {
        if self.policy.counts_uses() {
            self.minutes << 8 | COUNTER_OF_NEW_KEYS
        } else {
            self.seconds
        }
    }

    /// Records an access to a key.
    pub(super) fn touch(&self, entry: &Entry, random: impl FnOnce() -> u64) {
        if self.policy.counts_uses() {
            let counter = self.grown(self.counter(entry), random);
            entry.set_access(self.minutes << 8 | counter);
        } else if !self.policy.counts_only_writes() {
            entry.set_access(self.seconds);
        }
    }

    fn grown(&self, counter: u32, random: impl FnOnce() -> u64) -> u32 {
        if counter >= 255 {
            return 255;
        }
        let above = counter.saturating_sub(COUNTER_OF_NEW_KEYS);
        let odds = u64::from(above) * u64::from(self.lfu_log_factor) + 1;
        if random().is_multiple_of(odds) {
            counter + 1
        } else {
            counter
        }
    }

    /// The LFU counter of a key, decayed to now.
    pub fn counter(&self, entry: &Entry) -> u32 {
        let access = entry.access();
        let elapsed = self.minutes.wrapping_sub(access >> 8) & 0xffff;
        let lost = elapsed.checked_div(self.lfu_decay_minutes).unwrap_or(0);
        (access & 0xff).saturating_sub(lost)
    }

    /// A key's idle time or LFU counter, if the policy uses one.
    pub fn usage(&self, entry: &Entry) -> Usage {
        let keeps_idle_time = self.policy.counts_only_writes()
            || matches!(
                self.policy,
                EvictionPolicy::AllKeysLru | EvictionPolicy::VolatileLru
            );
        let counter = || u8::try_from(self.counter(entry)).unwrap_or(u8::MAX);
        Usage {
            idle_seconds: keeps_idle_time.then(|| self.idle_seconds(entry)),
            frequency: self.policy.counts_uses().then(counter),
            is_blessed: entry.is_blessed(),
        }
    }

    /// For how many seconds a key has not been used.
    pub fn idle_seconds(&self, entry: &Entry) -> u32 {
        self.seconds.wrapping_sub(entry.access()) & CLOCK_MASK
    }

    /// The clock of a key with this idle time (`RESTORE … IDLETIME`).
    pub const fn idle_since(&self, seconds: u32) -> u32 {
        self.seconds.wrapping_sub(seconds) & CLOCK_MASK
    }

    /// The clock of a key with this LFU counter (`RESTORE … FREQ`).
    pub const fn with_counter(&self, counter: u8) -> u32 {
        self.minutes << 8 | counter as u32
    }
}

impl Keyspace {
    /// Counts a change of a key. Under an LRM policy, it resets the key's idle time.
    #[inline]
    pub(super) fn count_change(&mut self, index: DatabaseIndex, key: Key<'_>) {
        self.changes_count += 1;
        if self.access.policy.counts_only_writes()
            && let Some(entry) = self.stored(index, key)
        {
            entry.set_access(self.access.seconds);
        }
    }
}
