//! Parses sorted set ranges (bounds, direction, offset and limit) and converts them to ranks.

use std::ops::Range;

use holdfast_formats::DecimalBuffer;

use crate::args::Args;
use crate::commands::index_range::IndexRange;
use crate::error::CommandError;
use crate::number::parse_f64;
use crate::values::direction::Direction;
use crate::values::sorted_set::{LexBound, LexRange, ScoreBound, ScoreRange, SortedSetRef};

/// The type of a range's bounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum By {
    Index,
    Score,
    Lex,
}

/// Reads `min` and `max` as scores.
pub(super) fn parse_scores(min: &[u8], max: &[u8]) -> Result<ScoreRange, CommandError> {
    Ok(ScoreRange {
        min: score_bound(min)?,
        max: score_bound(max)?,
    })
}

fn score_bound(text: &[u8]) -> Result<ScoreBound, CommandError> {
    let (text, is_exclusive) = match text.strip_prefix(b"(") {
        Some(text) => (text, true),
        None => (text, false),
    };
    // Redis parses bounds more leniently than scores: it allows leading whitespace, reads an empty
    // string as zero, and rounds out-of-range values.
    let rounded = |text| str::from_utf8(text).ok()?.parse::<f64>().ok();
    let score = match text.trim_ascii_start() {
        _ if text.is_empty() => 0.0,
        text => (parse_f64(text).or_else(|| rounded(text)))
            .filter(|score| !score.is_nan())
            .ok_or(CommandError::ScoreBound)?,
    };
    Ok(if is_exclusive {
        ScoreBound::Exclusive(score)
    } else {
        ScoreBound::Inclusive(score)
    })
}

/// Reads `min` and `max` as lexicographic bounds.
pub(super) fn parse_lex<'a>(min: &'a [u8], max: &'a [u8]) -> Result<LexRange<'a>, CommandError> {
    Ok(LexRange {
        min: lex_bound(min)?,
        max: lex_bound(max)?,
    })
}

const fn lex_bound(text: &[u8]) -> Result<LexBound<'_>, CommandError> {
    match text {
        b"-" => Ok(LexBound::Smallest),
        b"+" => Ok(LexBound::Greatest),
        [b'[', member @ ..] => Ok(LexBound::Inclusive(member)),
        [b'(', member @ ..] => Ok(LexBound::Exclusive(member)),
        _ => Err(CommandError::LexBound),
    }
}

/// The ranks, in ascending order, of the members in the range.
///
/// The set is in lexicographic order only if all scores are equal. Otherwise Redis leaves the
/// result unspecified. This then scans from the lowest score, as Redis does for a listpack, so that
/// the result is the same in every encoding and on every node.
pub(super) fn ranks_by_lex(set: SortedSetRef<'_>, range: &LexRange<'_>) -> Range<usize> {
    let score_at = |rank| set.at_rank(rank).map(|(_, score)| score);
    if score_at(0) == score_at(set.len().saturating_sub(1)) {
        return set.ranks_by_lex(range);
    }
    let mut text = DecimalBuffer::new();
    let start = set
        .iter()
        .position(|(member, _)| match range.min {
            LexBound::Smallest => true,
            LexBound::Greatest => false,
            LexBound::Inclusive(min) => member.to_bytes(&mut text) >= min,
            LexBound::Exclusive(min) => member.to_bytes(&mut text) > min,
        })
        .unwrap_or(set.len());
    let count = set
        .range(start..set.len(), Direction::Forward)
        .take_while(|(member, _)| match range.max {
            LexBound::Smallest => false,
            LexBound::Greatest => true,
            LexBound::Inclusive(max) => member.to_bytes(&mut text) <= max,
            LexBound::Exclusive(max) => member.to_bytes(&mut text) < max,
        })
        .count();
    start..start + count
}

#[derive(Clone, Copy, Debug)]
enum Bounds<'a> {
    Index(IndexRange),
    Score(ScoreRange),
    Lex(LexRange<'a>),
}

/// A range of a sorted set, with its iteration order.
#[derive(Clone, Copy, Debug)]
pub(super) struct Selection<'a> {
    bounds: Bounds<'a>,
    /// The iteration order.
    pub(super) direction: Direction,
    /// The reply has scores.
    pub(super) with_scores: bool,
    /// Valkey's XX: a missing key gets a null reply.
    pub(super) needs_key: bool,
    /// How many elements to skip. `None`, for a negative offset, skips all of them.
    offset: Option<usize>,
    /// The maximum number of elements.
    limit: usize,
}

/// The parts of a selection that the command name implies.
#[derive(Clone, Copy, Debug)]
pub(super) struct Form {
    /// The type of the bounds, or `None` if an option selects it.
    pub(super) by: Option<By>,
    /// The direction, or `None` if an option selects it.
    pub(super) direction: Option<Direction>,
    /// The result is stored, always with scores, so WITHSCORES is not accepted.
    pub(super) is_stored: bool,
}

impl<'a> Selection<'a> {
    /// Reads the bounds and all options after them.
    pub(super) fn read(args: &mut Args<'a>, form: Form) -> Result<Self, CommandError> {
        let (first, second) = (args.next()?, args.next()?);
        let (mut by, mut direction) = (form.by, form.direction);
        let (mut with_scores, mut needs_key, mut limits) = (false, false, (0, -1));
        while !args.is_done() {
            if !form.is_stored && args.accept("WITHSCORES") {
                with_scores = true;
            } else if !form.is_stored && args.accept("XX") {
                needs_key = true;
            } else if args.remaining() >= 3 && args.accept("LIMIT") {
                limits = (args.next_i64()?, args.next_i64()?);
            } else if direction.is_none() && args.accept("REV") {
                direction = Some(Direction::Backward);
            } else if by.is_none() && args.accept("BYSCORE") {
                by = Some(By::Score);
            } else if by.is_none() && args.accept("BYLEX") {
                by = Some(By::Lex);
            } else {
                return Err(CommandError::Syntax);
            }
        }
        let by = by.unwrap_or(By::Index);
        let direction = direction.unwrap_or(Direction::Forward);
        if by == By::Index && limits.1 != -1 {
            return Err(CommandError::LimitByIndex);
        }
        if by == By::Lex && with_scores {
            return Err(CommandError::ScoresByLex);
        }
        // Reversed score and lex ranges give the upper bound first. Indexes already follow the
        // iteration order.
        let (min, max) = match (by, direction) {
            (By::Score | By::Lex, Direction::Backward) => (second, first),
            _ => (first, second),
        };
        Ok(Self {
            bounds: match by {
                By::Index => Bounds::Index(IndexRange::parse(min, max)?),
                By::Score => Bounds::Score(parse_scores(min, max)?),
                By::Lex => Bounds::Lex(parse_lex(min, max)?),
            },
            direction,
            with_scores,
            needs_key,
            offset: usize::try_from(limits.0).ok(),
            limit: usize::try_from(limits.1).unwrap_or(usize::MAX),
        })
    }

    /// The ranks of the selected members, in ascending order.
    pub(super) fn ranks(&self, set: SortedSetRef<'_>) -> Range<usize> {
        let len = set.len();
        let ranks = match &self.bounds {
            Bounds::Index(range) => {
                let range = range.within(len);
                return match self.direction {
                    Direction::Forward => range,
                    Direction::Backward => len - range.end..len - range.start,
                };
            }
            Bounds::Score(range) => set.ranks_by_score(range),
            Bounds::Lex(range) => ranks_by_lex(set, range),
        };
        let offset = self.offset.unwrap_or(usize::MAX).min(ranks.len());
        let count = self.limit.min(ranks.len() - offset);
        match self.direction {
            Direction::Forward => {
                let start = ranks.start + offset;
                start..start + count
            }
            Direction::Backward => {
                let end = ranks.end - offset;
                end - count..end
            }
        }
    }
}
