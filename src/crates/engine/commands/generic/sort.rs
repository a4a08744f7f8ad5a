//! SORT and SORT_RO: sort a list, set or sorted set, with optional lookups in other keys.
//!
//! With STORE, the result is logged as DEL and RPUSH, because set order, the keys that a pattern
//! names and the collation may differ between nodes.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::ops::Range;

use holdfast_formats::Element;
use holdfast_resp::Reply;

use super::sort_options::{SortOptions, sort_keys};
use super::sort_patterns::Pattern;
use crate::args::Args;
use crate::command::Arity::AtLeast;
use crate::command::{
    Argument, ArgumentKind, Categories, Command, Flags, Group, KeySpec, Reach, UnnamedKeys,
};
use crate::commands::output_budget::OutputBudget;
use crate::context::{Caller, ReadContext, WriteContext};
use crate::error::CommandError;
use crate::execute::Handler;
use crate::keyspace::Key;
use crate::notify::NotifyClasses;
use crate::value::{Collection, ValueRef};
use crate::values::direction::Direction;
use crate::values::list::{End, ListValue};
use crate::values::set::UnexpiredMembers;
use crate::values::sorted_set::SortedSetRef;

const CATEGORIES: Categories = Categories::SET
    .with(Categories::SORTED_SET)
    .with(Categories::LIST)
    .with(Categories::DANGEROUS);

pub(super) const SORT: Command<Handler> = Command::write("sort", Group::Generic, sort)
    .arity(AtLeast(2))
    .flags(Flags::DENY_OOM)
    .categories(CATEGORIES)
    .not_among(Categories::KEYSPACE)
    .keys(&[KeySpec::READ, KeySpec::READ.unknown(), KeySpec::OVERWRITE.unknown()])
    .key_finder(sort_keys)
    .unnamed_keys(UnnamedKeys::ReadsAny)
    .reach(Reach::Patterns)
    .doc(
        "1.0.0",
        COMPLEXITY,
        "Sorts a list, a set or a sorted set; returns or stores the elements, or the values that GET patterns select.",
        &[
            Argument::key("key"),
            BY,
            LIMIT,
            GET,
            ORDER,
            ALPHA,
            Argument::new("destination", ArgumentKind::Key(2)).token("STORE").optional(),
        ],
    );

pub(super) const SORT_RO: Command<Handler> = Command::read("sort_ro", Group::Generic, sort_ro)
    .arity(AtLeast(2))
    .categories(CATEGORIES)
    .not_among(Categories::KEYSPACE)
    .keys(&[KeySpec::READ, KeySpec::READ.unknown()])
    .unnamed_keys(UnnamedKeys::ReadsAny)
    .reach(Reach::Patterns)
    .doc(
        "7.0.0",
        COMPLEXITY,
        "Sorts a list, a set or a sorted set; returns the elements, or the values that GET patterns select.",
        &[Argument::key("key"), BY, LIMIT, GET, ORDER, ALPHA],
    );

const COMPLEXITY: &str =
    "O(N+M*log(M)) where N is the number of elements and M the number of those returned";
const BY: Argument = Argument::new("pattern", ArgumentKind::KeyPattern(1))
    .token("BY")
    .optional();
const LIMIT: Argument = Argument::block(
    "offset_count",
    &[Argument::integer("offset"), Argument::integer("count")],
)
.token("LIMIT")
.optional();
const GET: Argument = Argument {
    multiple: true,
    multiple_token: true,
    ..Argument::new("pattern", ArgumentKind::KeyPattern(1))
        .token("GET")
        .optional()
};
const ORDER: Argument = Argument::one_of(
    "order",
    &[Argument::word("asc", "ASC"), Argument::word("desc", "DESC")],
)
.optional();
const ALPHA: Argument = Argument::word("sorting", "ALPHA").optional();

/// The result items in order. `None` marks a GET lookup that found nothing.
type Output = Vec<Option<Vec<u8>>>;

fn sort(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let options = SortOptions::read(args)?;
    check_confined(context.caller, &options)?;
    let output = sorted(&context.reading(&[key]), key, &options)?;
    match options.store {
        None => reply_output(&output, reply),
        Some(target) => {
            let target = context.key(target);
            reply.integer(i64::try_from(output.len()).unwrap_or(i64::MAX));
            store(context, target, output);
        }
    }
    Ok(())
}

fn sort_ro(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let options = SortOptions::read(args)?;
    check_confined(context.caller, &options)?;
    if options.store.is_some() {
        return Err(CommandError::Syntax);
    }
    reply_output(&sorted(context, key, &options)?, reply);
    Ok(())
}

/// Refuses BY and GET lookups unless the user may read all keys, because ACL cannot check the keys
/// of a pattern in advance.
fn check_confined(caller: Caller, options: &SortOptions<'_>) -> Result<(), CommandError> {
    if !caller.is_confined {
        return Ok(());
    }
    if options.by.is_some_and(|pattern| pattern.contains(&b'*')) {
        return Err(CommandError::SortDenied("BY"));
    }
    if !options.get.is_empty() {
        return Err(CommandError::SortDenied("GET"));
    }
    Ok(())
}

fn reply_output(output: &Output, reply: &mut Reply) {
    reply.array(output.len());
    for item in output {
        reply.bulk_or_null(item.as_deref());
    }
}

fn store(context: &mut WriteContext<'_>, target: Key<'_>, output: Output) {
    let was_there = context.exists(target);
    if was_there {
        context.log(&[b"DEL", target.bytes]);
    }
    if output.is_empty() {
        if was_there {
            context.remove(target);
            context.changed(target, NotifyClasses::GENERIC, "del");
        }
        return;
    }
    let mut list = ListValue::empty();
    let encodings = context.encodings();
    let mut effect: Vec<&[u8]> = vec![b"RPUSH", target.bytes];
    for item in &output {
        let item = item.as_deref().unwrap_or_default();
        list.push(End::Back, item, &encodings);
        effect.push(item);
    }
    context.overwrite(target, list.into_value());
    context.log(&effect);
    context.log_blessing(target);
    context.changed(target, NotifyClasses::LIST, "sortstore");
}

/// Sorts the elements, then applies LIMIT and GET.
fn sorted(
    context: &ReadContext<'_>,
    key: Key<'_>,
    options: &SortOptions<'_>,
) -> Result<Output, CommandError> {
    let value = context.value(key);
    let order = Order::of(value, options, context.caller);
    let source = Source::of(context, value)?;
    let (all, range) = (0..source.len(), options.range(source.len()));
    let chosen = match order {
        Order::AsStored if options.descending => source.elements(range, Direction::Backward),
        Order::AsStored => source.elements(range, Direction::Forward),
        Order::ByText => sort_by_text(context, source.elements(all, Direction::Forward), options)?,
        Order::ByNumber => {
            sort_by_number(context, source.elements(all, Direction::Forward), options)?
        }
    };
    let chosen = chosen.into_iter();
    let mut budget = OutputBudget::of(context.keyspace);
    if options.get.is_empty() {
        return match options.store {
            Some(_) => chosen.map(|element| budget.keep(Some(element))).collect(),
            None => Ok(chosen.map(Some).collect()),
        };
    }
    chosen
        .flat_map(|element| {
            let patterns = options.get.iter();
            patterns.map(move |pattern| Pattern::new(pattern).look_up(context, &element))
        })
        .map(|item| budget.keep(item))
        .collect()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Order {
    AsStored,
    ByText,
    ByNumber,
}

impl Order {
    fn of(value: Option<ValueRef<'_>>, options: &SortOptions<'_>, caller: Caller) -> Self {
        let is_unordered = matches!(value, Some(ValueRef::Set(_)));
        if options.is_as_stored() {
            // As in Redis, STORE and scripts get a result that does not depend on the hash seed.
            if is_unordered && (options.store.is_some() || caller.in_script) {
                Self::ByText
            } else {
                Self::AsStored
            }
        } else if options.by_text {
            Self::ByText
        } else {
            Self::ByNumber
        }
    }
}

/// What is sorted.
#[derive(Clone, Copy)]
enum Source<'a> {
    Absent,
    List(&'a ListValue),
    Set(UnexpiredMembers<'a>),
    SortedSet(SortedSetRef<'a>),
}

impl<'a> Source<'a> {
    fn of(context: &ReadContext<'a>, value: Option<ValueRef<'a>>) -> Result<Self, CommandError> {
        match value {
            None => Ok(Self::Absent),
            Some(ValueRef::List(list)) => Ok(Self::List(list)),
            Some(ValueRef::Set(set)) => Ok(Self::Set(context.unexpired(set))),
            Some(ValueRef::SortedSet(set)) => Ok(Self::SortedSet(set)),
            Some(_) => Err(CommandError::WrongType),
        }
    }

    fn len(self) -> usize {
        match self {
            Self::Absent => 0,
            Self::List(list) => list.len(),
            Self::Set(set) => set.len(),
            Self::SortedSet(set) => set.len(),
        }
    }

    /// The elements at these positions, counted in `direction`. A set has no direction.
    fn elements(self, range: Range<usize>, direction: Direction) -> Vec<Vec<u8>> {
        let ranks = match direction {
            Direction::Forward => range.clone(),
            Direction::Backward => self.len() - range.end..self.len() - range.start,
        };
        match self {
            Self::Absent => Vec::new(),
            Self::List(list) => list.range(ranks, direction).map(Element::to_vec).collect(),
            Self::Set(set) => {
                let members = set.in_order().take(range.end).skip(range.start);
                members.map(Element::to_vec).collect()
            }
            Self::SortedSet(set) => {
                let members = set.range(ranks, direction);
                members.map(|(member, _)| member.to_vec()).collect()
            }
        }
    }
}

/// An element's sort key: the result of the BY lookup, or the element itself.
fn weight<'e>(
    context: &ReadContext<'_>,
    element: &'e [u8],
    options: &SortOptions<'_>,
) -> Option<Cow<'e, [u8]>> {
    match options.by.filter(|_| !options.is_as_stored()) {
        Some(pattern) => Pattern::new(pattern)
            .look_up(context, element)
            .map(Cow::Owned),
        None => Some(Cow::Borrowed(element)),
    }
}

fn sort_by_text(
    context: &ReadContext<'_>,
    elements: Vec<Vec<u8>>,
    options: &SortOptions<'_>,
) -> Result<Vec<Vec<u8>>, CommandError> {
    let mut budget = OutputBudget::of(context.keyspace);
    let mut weighed = Vec::with_capacity(elements.len());
    for (position, element) in elements.into_iter().enumerate() {
        let mut text = weight(context, &element, options).map(Cow::into_owned);
        if options.by.is_some() {
            // Each element of a list may name the same large key.
            text = budget.keep(text)?;
        }
        weighed.push(((text, position), element));
    }
    Ok(sort_range(weighed, options, |(one, _), (other, _)| {
        options
            .directed(one.0.cmp(&other.0))
            .then(one.1.cmp(&other.1))
    }))
}

fn sort_by_number(
    context: &ReadContext<'_>,
    elements: Vec<Vec<u8>>,
    options: &SortOptions<'_>,
) -> Result<Vec<Vec<u8>>, CommandError> {
    let mut weighed = Vec::with_capacity(elements.len());
    for element in elements {
        let score = match weight(context, &element, options) {
            Some(text) => score_of(&text).ok_or(CommandError::SortScores)?,
            None => 0.0,
        };
        weighed.push((score, element));
    }
    Ok(sort_range(weighed, options, |one, other| {
        let by_score = one.0.partial_cmp(&other.0).expect("scores are not NaN");
        options.directed(by_score.then_with(|| one.1.cmp(&other.1)))
    }))
}

/// The elements that LIMIT selects. Those after them are not sorted.
fn sort_range<Weight>(
    mut weighed: Vec<(Weight, Vec<u8>)>,
    options: &SortOptions<'_>,
    compare: impl Fn(&(Weight, Vec<u8>), &(Weight, Vec<u8>)) -> Ordering,
) -> Vec<Vec<u8>> {
    let range = options.range(weighed.len());
    if range.end < weighed.len() {
        weighed.select_nth_unstable_by(range.end, &compare);
    }
    weighed[..range.end].sort_unstable_by(&compare);
    weighed.drain(range).map(|(_, element)| element).collect()
}

/// Parses a sort score. Unlike `parse_f64`, it allows leading whitespace and reads an empty string
/// as zero.
fn score_of(text: &[u8]) -> Option<f64> {
    // Redis reads it as a C string: it ends at its first NUL.
    let end = text.iter().position(|byte| *byte == 0);
    let text = end.map_or(text, |end| &text[..end]);
    if text.is_empty() {
        return Some(0.0);
    }
    let is_blank = |byte: &u8| byte.is_ascii_whitespace() || *byte == b'\x0b';
    let start = text.iter().position(|byte| !is_blank(byte))?;
    crate::number::parse_f64(&text[start..])
}
