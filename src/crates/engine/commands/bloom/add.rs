//! Creating filters and adding items: BF.RESERVE, BF.ADD, BF.MADD, BF.INSERT.

use holdfast_resp::Reply;

use crate::args::Args;
use crate::command::Arity::{AtLeast, Exactly};
use crate::command::{Argument, Command, Flags, Group, KeySpec};
use crate::context::WriteContext;
use crate::error::CommandError;
use crate::execute::Handler;
use crate::keyspace::{Expiry, Key};
use crate::notify::NotifyClasses;
use crate::number::{parse_f64, parse_i64};
use crate::value::Collection;
use crate::values::bloom::{Added, BloomFilter, Growth};

const ERROR_RATE: f64 = 0.01;
/// A higher rate than this is lowered to it, as in Redis.
const ERROR_RATE_MAX: f64 = 0.25;
const CAPACITY: u64 = 100;
const CAPACITY_MAX: i64 = 1 << 30;
const EXPANSION: u32 = 2;
const EXPANSION_MAX: i64 = 32_768;

const ITEMS: Argument = Argument::string("item").multiple();
const EXPANSION_ARGUMENT: Argument = Argument::integer("expansion").token("EXPANSION").optional();
const NONSCALING: Argument = Argument::word("nonscaling", "NONSCALING").optional();

pub(super) const RESERVE: Command<Handler> = Command::write("bf.reserve", Group::Module, reserve)
    .arity(AtLeast(4))
    .flags(Flags::DENY_OOM)
    .keys(&[KeySpec::INSERT])
    .fast()
    .logs_arguments()
    .doc(
        "1.0.0",
        "O(1)",
        "Creates an empty Bloom filter.",
        &[
            Argument::key("key"),
            Argument::double("error_rate"),
            Argument::integer("capacity"),
            EXPANSION_ARGUMENT,
            NONSCALING,
        ],
    );

pub(super) const ADD: Command<Handler> = Command::write("bf.add", Group::Module, add)
    .arity(Exactly(3))
    .flags(Flags::DENY_OOM)
    .keys(&[KeySpec::INSERT])
    .fast()
    .logs_arguments()
    .doc(
        "1.0.0",
        "O(k) where k is the number of hashes",
        "Adds an item to a Bloom filter, creating it if needed.",
        &[Argument::key("key"), Argument::string("item")],
    );

pub(super) const MADD: Command<Handler> = Command::write("bf.madd", Group::Module, madd)
    .arity(AtLeast(3))
    .flags(Flags::DENY_OOM)
    .keys(&[KeySpec::INSERT])
    .fast()
    .logs_arguments()
    .doc(
        "1.0.0",
        "O(k * n) where k is the number of hashes and n that of items",
        "Adds items to a Bloom filter, creating it if needed.",
        &[Argument::key("key"), ITEMS],
    );

pub(super) const INSERT: Command<Handler> = Command::write("bf.insert", Group::Module, insert)
    .arity(AtLeast(4))
    .flags(Flags::DENY_OOM)
    .keys(&[KeySpec::INSERT])
    .fast()
    .logs_arguments()
    .doc(
        "1.0.0",
        "O(k * n) where k is the number of hashes and n that of items",
        "Adds items to a Bloom filter, creating it with the given options if needed.",
        &[
            Argument::key("key"),
            Argument::integer("capacity").token("CAPACITY").optional(),
            Argument::double("error").token("ERROR").optional(),
            EXPANSION_ARGUMENT,
            Argument::word("nocreate", "NOCREATE").optional(),
            NONSCALING,
            Argument::string("item").token("ITEMS").multiple(),
        ],
    );

/// The parameters for creating a filter.
#[derive(Clone, Copy, Debug)]
struct Wanted {
    capacity: u64,
    error_rate: f64,
    growth: Growth,
}

impl Default for Wanted {
    fn default() -> Self {
        Self {
            capacity: CAPACITY,
            error_rate: ERROR_RATE,
            growth: Growth::Times(EXPANSION),
        }
    }
}

impl Wanted {
    fn make(self) -> Result<BloomFilter, CommandError> {
        BloomFilter::new(self.capacity, self.error_rate, self.growth)
            .ok_or(CommandError::BloomTooLarge)
    }
}

/// Accepts a rate strictly between 0 and 1, and caps it at `ERROR_RATE_MAX`.
fn checked_rate(rate: f64) -> Option<f64> {
    (rate > 0.0 && rate < 1.0).then(|| rate.min(ERROR_RATE_MAX))
}

fn checked_capacity(capacity: i64) -> Option<u64> {
    (1..=CAPACITY_MAX)
        .contains(&capacity)
        .then(|| capacity.unsigned_abs())
}

fn growth_of(expansion: i64) -> Option<Growth> {
    match u32::try_from(expansion).ok()? {
        0 => Some(Growth::Never),
        times if i64::from(times) <= EXPANSION_MAX => Some(Growth::Times(times)),
        _ => None,
    }
}

fn reserve(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let rate = parse_f64(args.next()?).ok_or(CommandError::BloomRate)?;
    let error_rate = checked_rate(rate).ok_or(CommandError::BloomRateRange)?;
    let capacity = parse_i64(args.next()?).ok_or(CommandError::BloomCapacity)?;
    let capacity = checked_capacity(capacity).ok_or(CommandError::BloomCapacityRange)?;
    let (mut expansion, mut is_fixed) = (None, false);
    while !args.is_done() {
        if args.accept("NONSCALING") {
            is_fixed = true;
        } else if args.accept("EXPANSION") {
            let text = args.peek().ok_or(CommandError::BloomExpansionMissing)?;
            args.next()?;
            let number = parse_i64(text).ok_or(CommandError::BloomExpansion)?;
            expansion = Some(growth_of(number).ok_or(CommandError::BloomExpansionRange)?);
        } else {
            return Err(CommandError::WrongArity("bf.reserve".into()));
        }
    }
    let growth = match (expansion, is_fixed) {
        (Some(Growth::Times(_)), true) => return Err(CommandError::BloomFixedExpands),
        (_, true) => Growth::Never,
        (expansion, false) => expansion.unwrap_or(Growth::Times(EXPANSION)),
    };
    if context.get::<BloomFilter>(key)?.is_some() {
        return Err(CommandError::BloomExists);
    }
    let wanted = Wanted {
        capacity,
        error_rate,
        growth,
    };
    context.put(key, wanted.make()?.into_value(), Expiry::Never);
    context.changed(key, NotifyClasses::MODULE, "bf.reserve");
    context.log_as_given();
    reply.ok();
    Ok(())
}

fn add(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let items = args.take_rest();
    let answers = add_all(context, key, Some(Wanted::default()), items, "bf.add")?;
    match answers.first() {
        Some(Added::Full) => Err(CommandError::BloomFull),
        Some(Added::TooLarge) => Err(CommandError::BloomInsert),
        Some(Added::New | Added::Known) | None => {
            answers.iter().for_each(|&answer| write(reply, answer));
            Ok(())
        }
    }
}

fn madd(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let items = args.take_rest();
    insert_all(context, key, Some(Wanted::default()), items, reply)
}

fn insert(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let (mut wanted, mut may_create, mut is_fixed) = (Wanted::default(), true, false);
    let wrong_arity = || CommandError::WrongArity("bf.insert".into());
    while !args.accept("ITEMS") {
        if args.accept("NOCREATE") {
            may_create = false;
        } else if args.accept("NONSCALING") {
            is_fixed = true;
        } else if args.accept("ERROR") {
            let rate = parse_f64(args.next().map_err(|_| wrong_arity())?);
            wanted.error_rate = rate
                .and_then(checked_rate)
                .ok_or(CommandError::BloomInsertRate)?;
        } else if args.accept("CAPACITY") {
            let capacity = parse_i64(args.next().map_err(|_| wrong_arity())?);
            wanted.capacity = capacity
                .and_then(checked_capacity)
                .ok_or(CommandError::BloomInsertCapacity)?;
        } else if args.accept("EXPANSION") {
            let expansion = parse_i64(args.next().map_err(|_| wrong_arity())?);
            wanted.growth = expansion
                .and_then(growth_of)
                .ok_or(CommandError::BloomInsertExpansion)?;
        } else if args.is_done() {
            return Err(wrong_arity());
        } else {
            return Err(CommandError::BloomArgument);
        }
    }
    if is_fixed {
        wanted.growth = Growth::Never;
    }
    let items = args.take_rest();
    if items.is_empty() {
        return Err(wrong_arity());
    }
    insert_all(context, key, may_create.then_some(wanted), items, reply)
}

/// Adds items and returns the result for each, stopping at the first that does not fit. A missing
/// filter is created from `wanted`, if given.
fn add_all(
    context: &mut WriteContext<'_>,
    key: Key<'_>,
    wanted: Option<Wanted>,
    items: &[&[u8]],
    event: &'static str,
) -> Result<Vec<Added>, CommandError> {
    let is_made = context.get::<BloomFilter>(key)?.is_none();
    if is_made {
        let wanted = wanted.ok_or(CommandError::BloomNotFound)?;
        context.put(key, wanted.make()?.into_value(), Expiry::Never);
    }
    let filter = context.get_mut::<BloomFilter>(key)?;
    let filter = filter.ok_or(CommandError::BloomNotFound)?;
    let mut answers = Vec::with_capacity(items.len());
    for item in items {
        let answer = filter.add(item);
        answers.push(answer);
        if matches!(answer, Added::Full | Added::TooLarge) {
            break;
        }
    }
    if is_made || answers.contains(&Added::New) {
        context.changed(key, NotifyClasses::MODULE, event);
        context.log_as_given();
    }
    Ok(answers)
}

fn insert_all(
    context: &mut WriteContext<'_>,
    key: Key<'_>,
    wanted: Option<Wanted>,
    items: &[&[u8]],
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let answers = add_all(context, key, wanted, items, "bf.insert")?;
    reply.array(answers.len());
    answers.iter().for_each(|&answer| write(reply, answer));
    Ok(())
}

fn write(reply: &mut Reply, answer: Added) {
    match answer {
        Added::New => reply.boolean(true),
        Added::Known => reply.boolean(false),
        Added::Full => reply.error(CommandError::BloomFull.to_string()),
        Added::TooLarge => reply.error(CommandError::BloomInsert.to_string()),
    }
}
