//! Reading filters: BF.EXISTS, BF.MEXISTS, BF.INFO, BF.CARD, BF.DEBUG.

use holdfast_resp::{Protocol, Reply};

use crate::args::Args;
use crate::command::Arity::{AtLeast, Exactly};
use crate::command::{Argument, Command, Group, KeySpec};
use crate::context::ReadContext;
use crate::error::CommandError;
use crate::execute::Handler;
use crate::values::bloom::{BloomFilter, Growth};

pub(super) const EXISTS: Command<Handler> = Command::read("bf.exists", Group::Module, exists)
    .arity(Exactly(3))
    .keys(&[KeySpec::READ])
    .fast()
    .doc(
        "1.0.0",
        "O(k) where k is the number of hashes",
        "Checks whether an item may be in a Bloom filter.",
        &[Argument::key("key"), Argument::string("item")],
    );

pub(super) const MEXISTS: Command<Handler> = Command::read("bf.mexists", Group::Module, mexists)
    .arity(AtLeast(3))
    .keys(&[KeySpec::READ])
    .fast()
    .doc(
        "1.0.0",
        "O(k * n) where k is the number of hashes and n that of items",
        "Checks which items may be in a Bloom filter.",
        &[Argument::key("key"), Argument::string("item").multiple()],
    );

pub(super) const INFO: Command<Handler> = Command::read("bf.info", Group::Module, info)
    .arity(AtLeast(2))
    .keys(&[KeySpec::READ])
    .fast()
    .doc(
        "1.0.0",
        "O(1)",
        "Returns information about a Bloom filter.",
        &[
            Argument::key("key"),
            Argument::one_of(
                "single_value",
                &[
                    Argument::word("capacity", "CAPACITY"),
                    Argument::word("size", "SIZE"),
                    Argument::word("filters", "FILTERS"),
                    Argument::word("items", "ITEMS"),
                    Argument::word("expansion", "EXPANSION"),
                ],
            )
            .optional(),
        ],
    );

pub(super) const CARD: Command<Handler> = Command::read("bf.card", Group::Module, card)
    .arity(Exactly(2))
    .keys(&[KeySpec::PEEK])
    .fast()
    .doc(
        "2.4.4",
        "O(1)",
        "Returns how many items were added to a Bloom filter.",
        &[Argument::key("key")],
    );

pub(super) const DEBUG: Command<Handler> = Command::read("bf.debug", Group::Module, debug)
    .arity(Exactly(2))
    .keys(&[KeySpec::READ])
    .doc(
        "1.0.0",
        "O(N) where N is the number of filters in a row",
        "Returns information about each sub-filter of a Bloom filter.",
        &[Argument::key("key")],
    );

fn exists(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (key, item) = (context.key(args.next()?), args.next()?);
    // As in Redis, a key of another type counts as an empty filter.
    let filter = context.get::<BloomFilter>(key).ok().flatten();
    reply.boolean(filter.is_some_and(|filter| filter.contains(item)));
    Ok(())
}

fn mexists(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (key, items) = (context.key(args.next()?), args.take_rest());
    let filter = context.get::<BloomFilter>(key).ok().flatten();
    reply.array(items.len());
    for item in items {
        reply.boolean(filter.is_some_and(|filter| filter.contains(item)));
    }
    Ok(())
}

fn card(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let filter = context.get::<BloomFilter>(key)?;
    integer(reply, filter.map_or(0, BloomFilter::items_count));
    Ok(())
}

fn integer(reply: &mut Reply, number: u64) {
    reply.integer(i64::try_from(number).unwrap_or(i64::MAX));
}

fn debug(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let filter = context.get::<BloomFilter>(key)?;
    let filter = filter.ok_or(CommandError::BloomNotFound)?;
    reply.array(1 + filter.filters_count());
    reply.bulk_display(format_args!("size:{}", filter.items_count()));
    for (shape, len, _) in filter.parts() {
        reply.bulk_display(format_args!(
            "bytes:{} bits:{} hashes:{} hashwidth:64 capacity:{} size:{len} ratio:{}",
            shape.bytes(),
            shape.bits,
            shape.hashes,
            shape.capacity,
            shape.error_rate,
        ));
    }
    Ok(())
}

/// A BF.INFO field: its option keyword, its name in replies, and a function that writes its value.
type Fact = (&'static str, &'static str, fn(&BloomFilter, &mut Reply));

const FACTS: [Fact; 5] = [
    ("CAPACITY", "Capacity", |filter, reply| {
        integer(reply, filter.capacity());
    }),
    ("SIZE", "Size", |filter, reply| {
        integer(reply, filter.stated_bytes());
    }),
    ("FILTERS", "Number of filters", |filter, reply| {
        integer(reply, filter.filters_count() as u64);
    }),
    ("ITEMS", "Number of items inserted", |filter, reply| {
        integer(reply, filter.items_count());
    }),
    (
        "EXPANSION",
        "Expansion rate",
        |filter, reply| match filter.growth() {
            Growth::Times(times) => integer(reply, times.into()),
            Growth::Never => reply.null(),
        },
    ),
];

fn info(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let filter = context.get::<BloomFilter>(key)?;
    let filter = filter.ok_or(CommandError::BloomNotFound)?;
    if args.is_done() {
        reply.map(FACTS.len());
        for (_, name, write) in FACTS {
            reply.simple(name);
            write(filter, reply);
        }
        return Ok(());
    }
    let fact = FACTS.into_iter().find(|(word, _, _)| args.accept(word));
    let (_, name, write) = fact.ok_or(CommandError::BloomFact)?;
    args.finish()
        .map_err(|_| CommandError::WrongArity("bf.info".into()))?;
    // RESP2 omits the name when a single field is requested.
    match reply.protocol() {
        Protocol::Resp2 => reply.array(1),
        Protocol::Resp3 => {
            reply.map(1);
            reply.simple(name);
        }
    }
    write(filter, reply);
    Ok(())
}
