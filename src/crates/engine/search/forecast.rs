//! Projects the size of a pending index, so that no key is evicted for one that would fail anyway.
//!
//! The start of a build is a sample, which does not count against `maxmemory`. It shows what a byte
//! of the keys costs in the index, and random keys show how many such bytes there are.

use super::{DATABASE, Maintained, build};
use crate::effects::Effects;
use crate::keyspace::{EvictionPolicy, Keyspace};

/// A sample ends at this fraction of `maxmemory`, but not below [`SAMPLE_BYTES_MIN`].
const SAMPLES_PER_LIMIT: usize = 64;
const SAMPLE_BYTES_MIN: usize = 1 << 20;
/// How many random keys stand for the database.
const DRAWS_COUNT: usize = 1024;

/// The memory of a node that is over its limit.
#[derive(Clone, Copy, Debug)]
pub struct Memory {
    /// What counts against the limit.
    pub used_bytes: usize,
    /// `maxmemory`.
    pub bytes_max: usize,
    /// The policy in force.
    pub policy: EvictionPolicy,
}

/// How an index has grown during its build.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Growth {
    now: Point,
    /// The last two points at which it had doubled, the older one first.
    doublings: [Point; 2],
    /// Whether it has been projected since then.
    is_projected: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct Point {
    keys_bytes: usize,
    index_bytes: usize,
}

impl Growth {
    /// Notes a step that has allocated `added_bytes`. `keys_bytes` is the size of all keys so far.
    pub(crate) const fn record(&mut self, keys_bytes: usize, added_bytes: isize) {
        self.now = Point {
            keys_bytes,
            index_bytes: self.now.index_bytes.saturating_add_signed(added_bytes),
        };
        if self.now.index_bytes / 2 > self.doublings[1].index_bytes {
            self.doublings = [self.doublings[1], self.now];
            self.is_projected = false;
        }
    }

    /// Its size with keys of this size in all. Only recent growth is extrapolated, because the first
    /// keys also pay for empty tables and for common words.
    fn projected_bytes(&self, keys_bytes: usize) -> usize {
        let (now, from) = (self.now, self.doublings[0]);
        let recent_bytes = now.index_bytes.saturating_sub(from.index_bytes);
        let left_bytes = keys_bytes.saturating_sub(now.keys_bytes);
        let rest = scaled(recent_bytes, left_bytes, now.keys_bytes - from.keys_bytes);
        now.index_bytes.saturating_add(rest)
    }
}

/// The memory of the pending indexes of which too little is built to project their size.
#[must_use]
pub fn sampled_bytes(keyspace: &Keyspace, bytes_max: usize) -> usize {
    let samples = keyspace.indexes().filter(|it| is_sample(it, bytes_max));
    samples.map(|it| it.growth.now.index_bytes).sum()
}

/// On the leader, discards a pending index for which eviction cannot make room, and logs that.
/// Returns whether there was one. It looks again only when an index has doubled.
pub fn fail_oversized(keyspace: &mut Keyspace, effects: &mut Effects, memory: Memory) -> bool {
    let is_due = |index: &Maintained| {
        index.build.is_pending()
            && !index.growth.is_projected
            && !is_sample(index, memory.bytes_max)
    };
    let oversized = keyspace
        .indexes()
        .find(|it| is_due(it) && !can_fit(keyspace, it, memory))
        .map(|it| (it.definition.clone(), it.fallback()));
    if let Some((definition, previous)) = oversized {
        build::fail(keyspace, effects, &definition, previous);
        return true;
    }
    for index in keyspace.indexes_mut().filter(|it| is_due(it)) {
        index.growth.is_projected = true;
    }
    false
}

fn is_sample(index: &Maintained, bytes_max: usize) -> bool {
    index.build.is_pending()
        && index.build_position.is_some()
        && index.growth.now.index_bytes < SAMPLE_BYTES_MIN.max(bytes_max / SAMPLES_PER_LIMIT)
}

/// The whole index must be below the limit. So must all that a volatile policy cannot evict, which
/// includes the index's share for the keys without a TTL.
fn can_fit(keyspace: &Keyspace, index: &Maintained, memory: Memory) -> bool {
    let (mut covered_bytes, mut lasting_bytes) = (0, 0);
    let drawn = (0..DRAWS_COUNT).filter_map(|_| keyspace.random_entry(DATABASE));
    for entry in drawn.filter(|it| index.definition.covers(it.key())) {
        let bytes = entry.budget_bytes();
        covered_bytes += bytes;
        lasting_bytes += bytes * usize::from(entry.expires_at_ms().is_none());
    }
    let keys_bytes = match index.build_position {
        Some(_) => scaled(covered_bytes, keyspace.len(DATABASE), DRAWS_COUNT),
        None => 0,
    };
    let whole_bytes = index.growth.projected_bytes(keys_bytes);
    let kept_bytes = || {
        let others = memory
            .used_bytes
            .saturating_sub(index.growth.now.index_bytes);
        others.saturating_sub(keyspace.evictable_bytes(memory.policy))
            + scaled(whole_bytes, lasting_bytes, covered_bytes)
    };
    whole_bytes <= memory.bytes_max
        && (!memory.policy.is_volatile() || kept_bytes() <= memory.bytes_max)
}

/// `bytes * part / whole`, or 0 if `whole` is.
fn scaled(bytes: usize, part: usize, whole: usize) -> usize {
    let exact = (bytes as u128 * part as u128).checked_div(whole as u128);
    exact.map_or(0, |it| usize::try_from(it).unwrap_or(usize::MAX))
}
