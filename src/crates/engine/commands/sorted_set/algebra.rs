//! Union, intersection and difference of sorted sets and plain sets, whose members all score 1.

use std::collections::BTreeMap;

use holdfast_formats::{DecimalBuffer, Element};
use holdfast_resp::Reply;

use super::store::{store, store_resolved};
use super::{write_header, write_member};
use crate::args::Args;
use crate::command::Arity::AtLeast;
use crate::command::{Argument, ArgumentKind, Command, Flags, Group, KeySpec};
use crate::commands::difference::unite_small;
use crate::context::{ReadContext, WriteContext};
use crate::error::CommandError;
use crate::execute::Handler;
use crate::keyspace::Key;
use crate::number::{parse_f64, parse_i64};
use crate::value::ValueRef;
use crate::values::encodings::Encodings;
use crate::values::set::UnexpiredMembers;
use crate::values::sorted_set::{SortedSet, SortedSetRef};

const NUMKEYS: Argument = Argument::integer("numkeys");
const KEYS: Argument = Argument::key("key").multiple();
const STORE_KEYS: Argument = Argument::new("key", ArgumentKind::Key(1)).multiple();
const DESTINATION: Argument = Argument::key("destination");
const WEIGHTS: Argument = Argument::integer("weight")
    .token("WEIGHTS")
    .optional()
    .multiple();
const AGGREGATE: Argument = Argument::one_of(
    "aggregate",
    &[
        Argument::word("sum", "SUM"),
        Argument::word("min", "MIN"),
        Argument::word("max", "MAX"),
        Argument::word("count", "COUNT"),
    ],
)
.token("AGGREGATE")
.optional();
const WITH_SCORES: Argument = Argument::word("withscores", "WITHSCORES").optional();
const READ_SPECS: &[KeySpec] = &[KeySpec::READ.counted()];
const STORE_SPECS: &[KeySpec] = &[KeySpec::OVERWRITE, KeySpec::READ.index(2).counted()];
const UNION_COST: &str = "O(N)+O(M*log(M)) in all members and those of the result";
const INTER_COST: &str = "O(N*K)+O(M*log(M)) in the smallest set, the sets and the result";
const DIFF_COST: &str = "O(L+M*log(M)) in all members and those of the result";

pub(super) const ZUNION: Command<Handler> = Command::read("zunion", Group::SortedSet, zunion)
    .arity(AtLeast(3))
    .keys(READ_SPECS)
    .doc(
        "6.2.0",
        UNION_COST,
        "Returns the union of the sets.",
        &[NUMKEYS, KEYS, WEIGHTS, AGGREGATE, WITH_SCORES],
    );

pub(super) const ZUNIONSTORE: Command<Handler> =
    Command::write("zunionstore", Group::SortedSet, zunionstore)
        .arity(AtLeast(4))
        .flags(Flags::DENY_OOM)
        .keys(STORE_SPECS)
        .doc(
            "2.0.0",
            UNION_COST,
            "Stores the union of the sets.",
            &[DESTINATION, NUMKEYS, STORE_KEYS, WEIGHTS, AGGREGATE],
        );

pub(super) const ZINTER: Command<Handler> = Command::read("zinter", Group::SortedSet, zinter)
    .arity(AtLeast(3))
    .keys(READ_SPECS)
    .doc(
        "6.2.0",
        INTER_COST,
        "Returns the intersection of the sets.",
        &[NUMKEYS, KEYS, WEIGHTS, AGGREGATE, WITH_SCORES],
    );

pub(super) const ZINTERSTORE: Command<Handler> =
    Command::write("zinterstore", Group::SortedSet, zinterstore)
        .arity(AtLeast(4))
        .flags(Flags::DENY_OOM)
        .keys(STORE_SPECS)
        .doc(
            "2.0.0",
            INTER_COST,
            "Stores the intersection of the sets.",
            &[DESTINATION, NUMKEYS, STORE_KEYS, WEIGHTS, AGGREGATE],
        );

pub(super) const ZINTERCARD: Command<Handler> =
    Command::read("zintercard", Group::SortedSet, zintercard)
        .arity(AtLeast(3))
        .keys(READ_SPECS)
        .doc(
            "7.0.0",
            "O(N*K) in the smallest set and the sets",
            "Counts the members in the intersection of the sets.",
            &[
                NUMKEYS,
                KEYS,
                Argument::integer("limit").token("LIMIT").optional(),
            ],
        );

pub(super) const ZDIFF: Command<Handler> = Command::read("zdiff", Group::SortedSet, zdiff)
    .arity(AtLeast(3))
    .keys(READ_SPECS)
    .doc(
        "6.2.0",
        DIFF_COST,
        "Returns the members of the first set that are in none of the others.",
        &[NUMKEYS, KEYS, WITH_SCORES],
    );

pub(super) const ZDIFFSTORE: Command<Handler> =
    Command::write("zdiffstore", Group::SortedSet, zdiffstore)
        .arity(AtLeast(4))
        .flags(Flags::DENY_OOM)
        .keys(STORE_SPECS)
        .logs_arguments()
        .doc(
            "6.2.0",
            DIFF_COST,
            "Stores the members of the first set that are in none of the others.",
            &[DESTINATION, NUMKEYS, STORE_KEYS],
        );

/// A set operation.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Algebra {
    Union,
    Intersection,
    Difference,
}

/// How a member's scores from several sets are combined.
#[derive(Clone, Copy)]
enum Aggregate {
    Sum,
    Min,
    Max,
    /// The sum of the weights of the sets that have the member.
    Count,
}

impl Aggregate {
    fn read(args: &mut Args<'_>) -> Result<Self, CommandError> {
        if args.accept("SUM") {
            Ok(Self::Sum)
        } else if args.accept("MIN") {
            Ok(Self::Min)
        } else if args.accept("MAX") {
            Ok(Self::Max)
        } else if args.accept("COUNT") {
            Ok(Self::Count)
        } else {
            Err(CommandError::Syntax)
        }
    }

    /// What one set contributes.
    fn weighted(self, score: f64, weight: f64) -> f64 {
        match self {
            Self::Count => weight,
            Self::Sum | Self::Min | Self::Max => score * weight,
        }
    }

    fn of(self, one: f64, two: f64) -> f64 {
        match self {
            // The sum of opposite infinities is NaN, which becomes 0.
            Self::Sum | Self::Count => number_or_zero(one + two),
            Self::Min => one.min(two),
            Self::Max => one.max(two),
        }
    }
}

const fn number_or_zero(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score }
}

/// The input sets and options of a set operation.
struct Operands<'a> {
    sources: Vec<Source<'a>>,
    weights: Vec<f64>,
    aggregate: Aggregate,
    with_scores: bool,
    /// The line has AGGREGATE COUNT, even if a later AGGREGATE overrides it.
    names_count: bool,
}

/// Reads `numkeys key [key …]`.
fn read_keys<'a>(args: &mut Args<'a>, name: &'static str) -> Result<&'a [&'a [u8]], CommandError> {
    let count = parse_i64(args.next()?).ok_or(CommandError::NotAnInteger)?;
    let count = usize::try_from(count).ok().filter(|&count| count > 0);
    args.take(count.ok_or(CommandError::NoInputKeys(name))?)
}

impl<'a> Operands<'a> {
    /// Reads the options after the keys.
    fn read(
        args: &mut Args<'_>,
        sources: Vec<Source<'a>>,
        algebra: Algebra,
        is_stored: bool,
    ) -> Result<Self, CommandError> {
        let mut operands = Self {
            weights: vec![1.0; sources.len()],
            sources,
            aggregate: Aggregate::Sum,
            with_scores: false,
            names_count: false,
        };
        let scores_count = algebra != Algebra::Difference;
        while !args.is_done() {
            if scores_count && args.remaining() > operands.weights.len() && args.accept("WEIGHTS") {
                for weight in &mut operands.weights {
                    *weight = parse_f64(args.next()?).ok_or(CommandError::WeightNotAFloat)?;
                }
            } else if scores_count && args.remaining() >= 2 && args.accept("AGGREGATE") {
                operands.aggregate = Aggregate::read(args)?;
                operands.names_count |= matches!(operands.aggregate, Aggregate::Count);
            } else if !is_stored && args.accept("WITHSCORES") {
                operands.with_scores = true;
            } else {
                return Err(CommandError::Syntax);
            }
        }
        Ok(operands)
    }

    /// The distinct members of the result with their scores, unordered.
    fn compute(self, algebra: Algebra, encodings: &Encodings) -> Vec<(Vec<u8>, f64)> {
        if algebra == Algebra::Difference {
            return subtract(&self.sources, encodings);
        }
        let mut weighted: Vec<_> = self.sources.into_iter().zip(self.weights).collect();
        // Floating-point sums depend on order, so start with the smallest set, as Redis does.
        weighted.sort_by_key(|(source, _)| source.len());
        match algebra {
            Algebra::Union => unite(&weighted, self.aggregate),
            _ => {
                let mut elements = Vec::new();
                intersect(&weighted, self.aggregate, &mut |member, score| {
                    elements.push((member.to_vec(), score));
                    true
                });
                elements
            }
        }
    }
}

/// An input key: a sorted set, a plain set, or missing.
#[derive(Clone, Copy)]
enum Source<'a> {
    Absent,
    Sorted(SortedSetRef<'a>),
    Plain(UnexpiredMembers<'a>),
}

/// The score of every member of a plain set.
const PLAIN_SCORE: f64 = 1.0;

impl<'a> Source<'a> {
    fn len(self) -> usize {
        match self {
            Self::Absent => 0,
            Self::Sorted(set) => set.len(),
            Self::Plain(set) => set.len(),
        }
    }

    fn score(self, member: &[u8]) -> Option<f64> {
        match self {
            Self::Absent => None,
            Self::Sorted(set) => set.score(member),
            Self::Plain(set) => set.contains(member).then_some(PLAIN_SCORE),
        }
    }

    fn members(self) -> impl Iterator<Item = Element<'a>> {
        self.iter().map(|(member, _)| member)
    }

    fn iter(self) -> Box<dyn Iterator<Item = (Element<'a>, f64)> + 'a> {
        match self {
            Self::Absent => Box::new(std::iter::empty()),
            Self::Sorted(set) => Box::new(set.iter()),
            Self::Plain(set) => Box::new(set.iter().map(|member| (member, PLAIN_SCORE))),
        }
    }
}

fn sources<'a>(
    context: &ReadContext<'a>,
    keys: &[Key<'_>],
) -> Result<Vec<Source<'a>>, CommandError> {
    keys.iter()
        .map(|&key| match context.value(key) {
            None => Ok(Source::Absent),
            Some(ValueRef::SortedSet(set)) => Ok(Source::Sorted(set)),
            Some(ValueRef::Set(set)) => Ok(Source::Plain(context.unexpired(set))),
            Some(_) => Err(CommandError::WrongType),
        })
        .collect()
}

fn unite(sources: &[(Source<'_>, f64)], aggregate: Aggregate) -> Vec<(Vec<u8>, f64)> {
    let mut scores = BTreeMap::<Vec<u8>, f64>::new();
    let mut text = DecimalBuffer::new();
    for &(source, weight) in sources {
        for (member, score) in source.iter() {
            let score = number_or_zero(aggregate.weighted(score, weight));
            let member = member.to_bytes(&mut text);
            if let Some(known) = scores.get_mut(member) {
                *known = aggregate.of(*known, score);
            } else {
                scores.insert(member.to_vec(), score);
            }
        }
    }
    scores.into_iter().collect()
}

/// Visits the members of the intersection until `visit` returns false. The first set is the
/// smallest.
fn intersect(
    sources: &[(Source<'_>, f64)],
    aggregate: Aggregate,
    visit: &mut dyn FnMut(&[u8], f64) -> bool,
) {
    let Some((&(first, weight), others)) = sources.split_first() else {
        return;
    };
    let mut text = DecimalBuffer::new();
    for (member, score) in first.iter() {
        let member = member.to_bytes(&mut text);
        let start = number_or_zero(aggregate.weighted(score, weight));
        let total = others.iter().try_fold(start, |total, &(source, weight)| {
            let score = source.score(member)?;
            // As in Redis, a NaN product (infinity times zero) resets a sum to 0 and is ignored by
            // MIN and MAX. For the first set and in unions, the product itself becomes 0 instead.
            Some(aggregate.of(total, aggregate.weighted(score, weight)))
        });
        if let Some(total) = total
            && !visit(member, total)
        {
            return;
        }
    }
}

fn subtract(sources: &[Source<'_>], encodings: &Encodings) -> Vec<(Vec<u8>, f64)> {
    let Some((&first, others)) = sources.split_first() else {
        return Vec::new();
    };
    let mut others = others.to_vec();
    let small = unite_small(
        (first, &mut others),
        (Source::len, Source::members),
        encodings,
    );
    others.push(Source::Plain(UnexpiredMembers {
        stored: small.as_ref(),
        hides_at_ms: None,
    }));
    let elements = first.iter().map(|(member, score)| (member.to_vec(), score));
    let is_left = |member: &[u8]| others.iter().all(|other| other.score(member).is_none());
    elements.filter(|(member, _)| is_left(member)).collect()
}

impl Algebra {
    fn answer(
        self,
        context: &ReadContext<'_>,
        args: &mut Args<'_>,
        reply: &mut Reply,
        name: &'static str,
    ) -> Result<(), CommandError> {
        let keys = read_keys(args, name)?;
        let keys: Vec<Key<'_>> = keys.iter().map(|key| context.key(key)).collect();
        // As in Redis, types are checked before options.
        let operands = Operands::read(args, sources(context, &keys)?, self, false)?;
        let with_scores = operands.with_scores;
        let elements = operands.compute(self, &context.keyspace.encodings);
        let set =
            SortedSet::from_elements(elements, &context.keyspace.encodings).unwrap_or_default();
        let set = set.as_ref();
        write_header(reply, set.len(), with_scores);
        for (member, score) in set.iter() {
            write_member(reply, member, score, with_scores);
        }
        Ok(())
    }

    fn store(
        self,
        context: &mut WriteContext<'_>,
        args: &mut Args<'_>,
        reply: &mut Reply,
        name: &'static str,
    ) -> Result<(), CommandError> {
        let destination = context.key(args.next()?);
        let keys = read_keys(args, name)?;
        let keys: Vec<Key<'_>> = keys.iter().map(|key| context.key(key)).collect();
        let encodings = context.encodings();
        let reading = context.reading(&keys);
        let operands = Operands::read(args, sources(&reading, &keys)?, self, true)?;
        // Older Redis replicas cannot replay AGGREGATE COUNT.
        let store = if operands.names_count {
            store_resolved
        } else {
            store
        };
        let elements = operands.compute(self, &encodings);
        store(context, destination, elements, name, reply);
        Ok(())
    }
}

fn zunion(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    Algebra::Union.answer(context, args, reply, "zunion")
}

fn zinter(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    Algebra::Intersection.answer(context, args, reply, "zinter")
}

fn zdiff(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    Algebra::Difference.answer(context, args, reply, "zdiff")
}

fn zunionstore(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    Algebra::Union.store(context, args, reply, "zunionstore")
}

fn zinterstore(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    Algebra::Intersection.store(context, args, reply, "zinterstore")
}

fn zdiffstore(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    Algebra::Difference.store(context, args, reply, "zdiffstore")
}

fn zintercard(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let keys = read_keys(args, "zintercard")?;
    let keys: Vec<Key<'_>> = keys.iter().map(|key| context.key(key)).collect();
    let mut weighted: Vec<_> = sources(context, &keys)?
        .into_iter()
        .map(|source| (source, 1.0))
        .collect();
    let mut limit = 0;
    while !args.is_done() {
        if args.remaining() < 2 || !args.accept("LIMIT") {
            return Err(CommandError::Syntax);
        }
        let wanted = args.next_i64().map_err(|_| CommandError::LimitNegative)?;
        limit = usize::try_from(wanted).map_err(|_| CommandError::LimitNegative)?;
    }
    weighted.sort_by_key(|(source, _)| source.len());
    let mut found = 0;
    intersect(&weighted, Aggregate::Sum, &mut |_, _| {
        found += 1;
        found != limit
    });
    reply.integer(i64::try_from(found).unwrap_or(i64::MAX));
    Ok(())
}
