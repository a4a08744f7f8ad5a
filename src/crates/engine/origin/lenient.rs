//! Commands that their source has logged, but that would fail here as they are.

use super::{Line, owned};
use crate::number::parse_i64;
use crate::value::{Collection, ValueRef};
use crate::values::bloom::{BloomFilter, Growth};
use crate::values::time_series::TimeSeries;

/// Before Redis 7.2, the smallest count of LREM removes all occurrences.
pub(super) fn lrem(words: &[&[u8]]) -> Option<Line> {
    let &[name, key, count, element] = words else {
        return None;
    };
    (parse_i64(count)? == i64::MIN).then(|| owned(&[name, key, b"0", element]))
}

/// RedisBloom also logs a BF.ADD that finds a non-scaling filter full. BF.MADD does not fail then.
pub(super) fn bloom_add(value: Option<ValueRef<'_>>, words: &[&[u8]]) -> Option<Line> {
    let &[_, key, item] = words else {
        return None;
    };
    let is_fixed = matches!(BloomFilter::of(value?)?.growth(), Growth::Never);
    is_fixed.then(|| owned(&[b"BF.MADD", key, item]))
}

/// Gives TS.INCRBY or TS.DECRBY a timestamp, if it has none. The last sample may be later than
/// `now_ms`, because the source's clock may be ahead.
pub(super) fn increment(value: Option<ValueRef<'_>>, now_ms: i64, words: &[&[u8]]) -> Option<Line> {
    let (head, options) = words.split_at_checked(3)?;
    let mut options = options.to_vec();
    let is_option = |word: &&[u8]| word.eq_ignore_ascii_case(b"timestamp");
    if let Some(at) = options.iter().position(is_option) {
        options.get(at + 1).filter(|time| **time == b"*")?;
        options.drain(at..at + 2);
    }
    let last = value.and_then(TimeSeries::of).and_then(TimeSeries::last);
    let now_ms = u64::try_from(now_ms).unwrap_or(0);
    let time = last.map_or(now_ms, |last| last.ms.max(now_ms)).to_string();
    let timestamp: [&[u8]; 2] = [b"TIMESTAMP", time.as_bytes()];
    Some(owned(&[head, &timestamp, &options].concat()))
}
