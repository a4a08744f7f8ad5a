//! Finds the pages of an append-only file that parse, but are not what the server wrote there.

use std::ops::Range;

use memchr::memmem;

use super::plan::{Plan, Reason};
use crate::inputs::seam;

pub(super) const REPEATED: &str = "a block of commands that is repeated";
pub(super) const STALE: &str =
    "pages with the timestamps of an older file, which are read as zeros";

/// The least that a disk loses.
const SECTOR: [u8; 512] = [0; 512];
/// So many bytes behind a fault are looked for before it, in at most so many places.
const NEEDLE_BYTES: usize = 64;
const CANDIDATES_MAX: usize = 1 << 16;

/// The blocks that are directly followed by a copy, with damage where the two meet.
pub(super) fn repeated(bytes: &[u8], plan: &Plan) -> Vec<Range<usize>> {
    let (mut blocks, mut from) = (Vec::new(), 0);
    for dropped in &plan.dropped {
        let at = match dropped.reason {
            Reason::Damaged(fault) | Reason::Cut(fault) => fault.at.min(dropped.range.end),
            _ => dropped.range.end,
        };
        // The copy begins near the fault, and a short one may end before the next command.
        let find = |at: usize| block_before(&bytes[from..], at.checked_sub(from)?);
        if let Some(block) = find(dropped.range.end).or_else(|| find(at)) {
            blocks.push(from + block.start..from + block.end);
            from += block.end;
        } else {
            from = from.max(dropped.range.start);
        }
    }
    blocks
}

/// The block whose copy includes offset `at`.
fn block_before(bytes: &[u8], at: usize) -> Option<Range<usize>> {
    let (before, behind) = bytes.split_at(at);
    let mut twins = memmem::rfind_iter(before, behind.get(..NEEDLE_BYTES)?).take(CANDIDATES_MAX);
    let block = twins.find_map(|twin| {
        let pairs = before[..twin].iter().rev().zip(before.iter().rev());
        let back = pairs.take_while(|(one, other)| one == other).count();
        let block = twin - back..at - back;
        bytes[block.end..]
            .starts_with(&bytes[block.clone()])
            .then_some(block)
    })?;
    // Where the commands themselves repeat, a lost block looks the same.
    let half = &bytes[block.start..][..block.len() / 2];
    let is_unique = memmem::find(bytes, half) == Some(block.start)
        && memmem::rfind(&bytes[..block.end], half) == Some(block.start);
    (is_unique && block.len() >= SECTOR.len()).then_some(block)
}

/// The pages behind damage whose timestamps all precede those before it.
pub(super) fn stale(bytes: &[u8], plan: &Plan) -> Vec<Range<usize>> {
    let damaged = damaged(plan);
    let seconds = |range: Range<u64>| {
        let index = |at| plan.timestamps.partition_point(|it| (it.1 as u64) < at);
        plan.timestamps[index(range.start)..index(range.end)]
            .iter()
            .map(|it| it.0)
    };
    let began = damaged.first().and_then(|it| seconds(0..it.start).min());
    let ends = damaged.iter().skip(1).map(|next| next.end);
    let stretches = damaged.iter().zip(ends.chain([bytes.len() as u64]));
    let stale = stretches.filter_map(|(damage, end)| {
        let start = seam::boundary_in(damage)?;
        (seconds(start..end).max()? < began?).then_some(start as usize..end as usize)
    });
    stale.collect()
}

/// The ranges that may be from elsewhere, which nothing proves.
pub(super) fn foreign(bytes: &[u8], plan: &Plan) -> Vec<Range<u64>> {
    let range = seam::foreign_range(&seam::causes(bytes, &damaged(plan)));
    // Without any damage, a clock that was set back is the likelier cause.
    let step = step_back(plan).filter(|_| !plan.dropped.is_empty());
    range
        .into_iter()
        .chain(step.map(|at| at..u64::MAX))
        .collect()
}

/// The first page boundary at which the time may fall behind the file's start. Pages of an older
/// file leave no other trace if their commands happen to line up.
pub(super) fn step_back(plan: &Plan) -> Option<u64> {
    let (began, _) = plan.timestamps.first()?;
    let pair = plan.timestamps.windows(2).find(|pair| pair[1].0 < *began)?;
    seam::boundary_in(&(pair[0].1 as u64 + 1..pair[1].1 as u64))
}

fn damaged(plan: &Plan) -> Vec<Range<u64>> {
    let dropped = plan.dropped.iter();
    let broken = dropped.filter(|it| {
        !matches!(
            it.reason,
            Reason::HalfTransaction | Reason::LoneExec | Reason::Checksum
        )
    });
    broken
        .map(|it| it.range.start as u64..it.range.end as u64)
        .collect()
}

/// Whether a value is text, except for whole sectors of zeros.
pub(super) fn is_zeroed_text(value: &[u8]) -> bool {
    const TEXT_BYTES_MIN: usize = 16;
    // A sector of zeros covers one of these bytes.
    let mut samples = value.iter().step_by(SECTOR.len());
    if value.len() < SECTOR.len()
        || !samples.any(|it| *it == 0)
        || memmem::find(value, &SECTOR).is_none()
    {
        return false;
    }
    let is_control = |byte: &u8| byte.is_ascii_control() && !byte.is_ascii_whitespace();
    // The zeros may cut a character at either end.
    let is_text = |run: &[u8]| !run.iter().any(is_control) && run.utf8_chunks().nth(4).is_none();
    let mut runs = value.chunk_by(|one, next| (*one == 0) == (*next == 0));
    runs.clone()
        .any(|run| run[0] != 0 && run.len() >= TEXT_BYTES_MIN)
        && runs.all(|run| match run[0] {
            0 => run.len().is_multiple_of(SECTOR.len()),
            _ => is_text(run),
        })
}
