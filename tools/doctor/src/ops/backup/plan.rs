//! Chooses upkeep from a listing: the next base to upload, chunks to merge, and what has expired.
//!
//! These are pure functions, so any run can continue what another one began.

use std::time::Duration;

use holdfast_wal::archive::Base;

use crate::inputs::backup::catalog::{Catalog, Lack};
use crate::inputs::backup::chunk::Chunk;

/// The newest chunks are merged once there are this many.
const MERGE_COUNT_MIN: usize = 32;
const MERGE_COUNT_MAX: usize = 256;
/// A merge must give a chunk this many times the size of its largest part. That bounds how often an
/// entry is uploaded again.
const MERGE_GROWTH_MIN: u64 = 4;
/// A base is due early once the log after the last one has this size, and the size of that base.
const REPLAY_BYTES_MAX: u64 = 256 << 20;

const STEPS_PER_PERIOD_MIN: i64 = 3;
const STEP_MS_ALWAYS_COUNTED: i64 = 60_000;

/// Whether the backup should get this base of the source.
pub(super) fn is_due(catalog: &Catalog, base: Base, interval: Duration) -> bool {
    if catalog.lacks().contains(&Lack::Base(base)) {
        return true;
    }
    // It must join the entries, or it would begin a range of its own.
    if catalog.chunks_with(base.index).next().is_none() {
        return false;
    }
    let Some((newest, newest_bytes)) = catalog.bases.last_key_value() else {
        return true;
    };
    let is_between = |chunk: &Chunk| newest.index < chunk.first && chunk.last <= base.index;
    let between = catalog.chunks.iter().filter(|(chunk, _)| is_between(chunk));
    let log_bytes: u64 = between.map(|(_, bytes)| bytes).sum();
    let age_ms = u128::try_from(base.log_time_ms.saturating_sub(newest.log_time_ms));
    base.index > newest.index
        && (age_ms.is_ok_and(|age_ms| age_ms >= interval.as_millis())
            || log_bytes >= REPLAY_BYTES_MAX.max(*newest_bytes))
}

/// A chunk, and the chunks whose entries it also has.
pub(super) fn superseded(chunks: &[(Chunk, u64)]) -> Option<(Chunk, Vec<Chunk>)> {
    let mut pairs = chunks.windows(2).map(|pair| (pair[0].0, pair[1].0));
    let larger = pairs.find_map(|(one, two)| match one.supersedes(two) {
        true => Some(one),
        false => two.supersedes(one).then_some(two),
    })?;
    let all = chunks.iter().map(|(chunk, _)| *chunk);
    Some((
        larger,
        all.filter(|chunk| larger.supersedes(*chunk)).collect(),
    ))
}

/// Consecutive small chunks to replace by one. A merge ends at a base, so that retention can delete
/// what is before it.
pub(super) fn merge(chunks: &[(Chunk, u64)], bases: &[u64], bytes_max: u64) -> Option<Vec<Chunk>> {
    let continues = |before: Chunk, (next, bytes): (Chunk, u64)| {
        let has_base = |index: &u64| (before.first..=before.last).contains(index);
        next.first <= before.last + 1
            && next.last > before.last
            && bytes < bytes_max / MERGE_GROWTH_MIN
            && !bases.iter().any(has_base)
    };
    (0..chunks.len()).find_map(|start| {
        let rest = &chunks[start..];
        let (mut count, mut total, mut largest) = (1, rest[0].1, rest[0].1);
        while count < rest.len().min(MERGE_COUNT_MAX)
            && continues(rest[count - 1].0, rest[count])
            && total + rest[count].1 <= bytes_max
        {
            total += rest[count].1;
            largest = largest.max(rest[count].1);
            count += 1;
        }
        let may_grow = count == rest.len() && count < MERGE_COUNT_MIN;
        let is_worth_it = count > 1 && !may_grow && largest * MERGE_GROWTH_MIN <= total;
        is_worth_it.then(|| rest[..count].iter().map(|(chunk, _)| *chunk).collect())
    })
}

/// The start of the retention period, which ends with the newest write. A step between two times in
/// the backup counts for only a part of the period, so a clock that jumps cannot expire all of it.
pub(super) fn cutoff_ms(catalog: &Catalog, now_ms: i64, keep_ms: i64) -> i64 {
    let of_bases = catalog.bases.keys().map(|base| base.log_time_ms);
    let chunks = catalog.chunks.keys();
    let of_chunks = chunks.flat_map(|chunk| [chunk.first_time_ms, chunk.last_time_ms]);
    let known = of_bases.chain(of_chunks).filter(|time_ms| *time_ms > 0);
    let mut times: Vec<i64> = known.map(|time_ms| time_ms.min(now_ms)).collect();
    times.sort_unstable();
    let step_ms_max = (keep_ms / STEPS_PER_PERIOD_MIN).max(STEP_MS_ALWAYS_COUNTED);
    let mut left_ms = keep_ms;
    for pair in times.windows(2).rev() {
        let step_ms = (pair[1] - pair[0]).min(step_ms_max);
        if step_ms >= left_ms {
            return pair[1] - left_ms;
        }
        left_ms -= step_ms;
    }
    i64::MIN
}

/// The bases and chunks that only states before `index` need.
pub(super) fn expired(catalog: &Catalog, index: u64) -> (Vec<Base>, Vec<Chunk>) {
    let bases = catalog.bases.keys().filter(|base| base.index < index);
    let chunks = catalog.chunks.keys().filter(|chunk| chunk.last <= index);
    (bases.copied().collect(), chunks.copied().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHUNK_BYTES: u64 = 4 << 20;

    fn chunk(first: u64, last: u64) -> Chunk {
        Chunk {
            first,
            last,
            ..Chunk::default()
        }
    }

    #[test]
    fn a_day_of_small_uploads_leaves_few_chunks_and_is_rewritten_few_times() {
        const UPLOADS: u64 = 86_400;
        const BYTES: u64 = 300;
        let bases = [21_600, 43_200, 64_800];
        let (mut chunks, mut rewritten, mut count_max) = (Vec::new(), 0, 0);
        for index in 1..=UPLOADS {
            chunks.push((chunk(index, index), BYTES));
            // Upkeep may fall behind.
            while let Some(parts) = (index % 8 == 0)
                .then(|| merge(&chunks, &bases, CHUNK_BYTES))
                .flatten()
            {
                let merged = chunk(parts[0].first, parts[parts.len() - 1].last);
                let bytes = (merged.last - merged.first + 1) * BYTES;
                assert!(bytes <= CHUNK_BYTES);
                assert!(
                    !bases
                        .iter()
                        .any(|base| (merged.first..merged.last).contains(base))
                );
                chunks.retain(|(chunk, _)| !merged.supersedes(*chunk));
                chunks.push((merged, bytes));
                chunks.sort();
                rewritten += bytes;
            }
            count_max = count_max.max(chunks.len());
        }
        assert_eq!(
            chunks.iter().map(|(_, bytes)| bytes).sum::<u64>(),
            UPLOADS * BYTES
        );
        assert!(count_max < 100, "{count_max} chunks");
        assert!(rewritten < 6 * UPLOADS * BYTES, "{rewritten} bytes");
    }

    #[test]
    fn a_clock_that_jumps_expires_only_a_part_of_the_period() {
        const HOUR_MS: i64 = 3_600_000;
        let cutoff = |hours: Vec<i64>| {
            let mut catalog = Catalog::default();
            for (index, hour) in (1..).zip(hours) {
                let log_time_ms = hour * HOUR_MS;
                catalog.bases.insert(Base { index, log_time_ms }, 1);
            }
            cutoff_ms(&catalog, i64::MAX, 30 * HOUR_MS)
        };
        assert_eq!(cutoff((1..=100).collect()), 70 * HOUR_MS);
        assert_eq!(cutoff((1..=100).chain([5000]).collect()), 80 * HOUR_MS);
        assert_eq!(cutoff(vec![1, 2, 5000]), i64::MIN);
    }

    #[test]
    fn a_merge_never_spans_a_gap() {
        let indexes = (1..=10).chain(12..=60);
        let chunks: Vec<_> = indexes.map(|index| (chunk(index, index), 100)).collect();
        let parts = merge(&chunks, &[], CHUNK_BYTES).expect("ten small chunks");
        assert_eq!((parts.len(), parts[9].last), (10, 10));
    }

    #[test]
    fn only_a_chunk_within_another_is_superseded() {
        let sized = |chunks: &[Chunk]| chunks.iter().map(|chunk| (*chunk, 1)).collect::<Vec<_>>();
        assert_eq!(superseded(&sized(&[chunk(1, 5), chunk(3, 8)])), None);
        let chunks = sized(&[chunk(1, 2), chunk(1, 5), chunk(3, 5), chunk(4, 6)]);
        let parts = vec![chunk(1, 2), chunk(3, 5)];
        assert_eq!(superseded(&chunks), Some((chunk(1, 5), parts)));
    }
}
