//! KEYS, SCAN and RANDOMKEY. Their replies depend on every key of the database, including keys that
//! they do not return.

use holdfast_resp::Reply;

use crate::args::Args;
use crate::command::Arity::{AtLeast, Exactly};
use crate::command::{Argument, ArgumentKind, Categories, Command, Group, Reach};
use crate::commands::cursors::Scanned;
use crate::commands::scan_options::{self, ScanOptions};
use crate::context::ReadContext;
use crate::error::CommandError;
use crate::execute::Handler;
use crate::keyspace::{Entry, Mode};
use crate::pattern;

/// How many random keys RANDOMKEY tries before it falls back to the key that expires last.
const DRAWS_MAX: usize = 100;

pub(super) const RANDOMKEY: Command<Handler> =
    Command::read("randomkey", Group::Generic, randomkey)
        .tips(&["request_policy:all_shards", "nondeterministic_output"])
        .arity(Exactly(1))
        .reach(Reach::Database)
        .doc(
            "1.0.0",
            "O(1)",
            "Returns a random key of the database.",
            &[],
        );

pub(super) const KEYS: Command<Handler> = Command::read("keys", Group::Generic, keys)
    .tips(&["request_policy:all_shards", "nondeterministic_output_order"])
    .arity(Exactly(2))
    .categories(Categories::DANGEROUS)
    .reach(Reach::Database)
    .doc(
        "1.0.0",
        "O(N) where N is the number of keys in the database",
        "Returns all keys that match a pattern.",
        &[Argument::new("pattern", ArgumentKind::Pattern)],
    );

pub(super) const SCAN: Command<Handler> = Command::read("scan", Group::Generic, scan)
    .tips(&["nondeterministic_output", "request_policy:special"])
    .arity(AtLeast(2))
    .reach(Reach::Database)
    .doc(
        "2.8.0",
        "O(1) for each call, O(N) for a whole walk, where N is the number of keys in the database",
        "Iterates over the keys of the database with a cursor.",
        &[
            Argument::integer("cursor"),
            Argument::new("pattern", ArgumentKind::Pattern)
                .token("MATCH")
                .optional(),
            Argument::integer("count").token("COUNT").optional(),
            Argument::string("type").token("TYPE").optional(),
        ],
    );

/// The first size of SCAN's buffer for its keys.
const SCANNED_BYTES_FIRST: usize = 1024;

/// Whether a client may see the key. An expired key is queued for deletion after the command.
pub(super) fn is_visible(context: &ReadContext<'_>, entry: &Entry) -> bool {
    let is_expired =
        context.keyspace.mode() == Mode::Execute && entry.is_expired(context.keyspace.expiry_ms());
    if is_expired {
        context
            .keyspace
            .peek(context.database, context.key(entry.key()));
    }
    !is_expired && !context.keyspace.hides_all_fields(entry)
}

fn randomkey(
    context: &ReadContext<'_>,
    _args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    context.keyspace.observe_all();
    let draw = |_| context.keyspace.random_entry(context.database);
    let drawn = (0..DRAWS_MAX)
        .map_while(draw)
        .find(|entry| is_visible(context, entry));
    let any = || {
        let last = context.keyspace.last_to_expire(context.database)?;
        if context.keyspace.hides_all_fields(last) {
            // This key is hidden by the TTLs of its elements, so other keys may still be live.
            let mut entries = context.keyspace.iter(context.database);
            return entries.find(|entry| is_visible(context, entry));
        }
        Some(last).filter(|entry| is_visible(context, entry))
    };
    reply.bulk_or_null(drawn.or_else(any).map(Entry::key));
    Ok(())
}

fn keys(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let pattern = args.next()?;
    context.keyspace.observe_all();
    let shows = |it: &Entry| pattern::matches(pattern, it.key()) && is_visible(context, it);
    let entries = context.keyspace.in_order(context.database, shows);
    reply.array_of(|reply| entries.inspect(|entry| reply.bulk(entry.key())).count());
    Ok(())
}

fn scan(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let mut options = ScanOptions::cursor(context.keyspace, args)?;
    let mut type_name = None;
    while !args.is_done() {
        if args.accept("TYPE") {
            type_name = Some(args.next()?);
        } else if !options.accept(args)? {
            return Err(scan_options::unknown(context, args));
        }
    }
    let selects = |entry: &Entry| {
        let own = || entry.value().type_name().as_bytes();
        options.shows(entry.key()) && type_name.is_none_or(|name| name.eq_ignore_ascii_case(own()))
    };
    reply_page(context, &options, selects, reply);
    Ok(())
}

/// Replies with the next cursor, and with those keys of a page that `selects` accepts.
pub(super) fn reply_page(
    context: &ReadContext<'_>,
    options: &ScanOptions<'_>,
    selects: impl Fn(&Entry) -> bool + Copy,
    reply: &mut Reply,
) {
    context.keyspace.observe_all();
    // Buffer the keys: the cursor comes first in the reply, but is known only after the scan.
    let mut keys = Reply::new(reply.protocol());
    keys.reserve(SCANNED_BYTES_FIRST);
    let mut count = 0;
    let next = Scanned::Keys.page(
        context.keyspace,
        (options.from, options.count),
        &mut |from, wanted, admit| {
            context
                .keyspace
                .scan_for(context.database, (from, wanted), selects, &mut |entry| {
                    if admit(entry.key()) && selects(entry) && is_visible(context, entry) {
                        keys.bulk(entry.key());
                        count += 1;
                    }
                })
        },
    );
    reply.array(2);
    reply.bulk_display(next.unwrap_or(0));
    reply.array(count);
    reply.append(&mut keys);
}
