//! FT.SEARCH, whose reply is a flat array in RESP2 and a map in RESP3, and FT.TAGVALS.

use holdfast_resp::{Protocol, Reply};
use holdfast_search::{Budget, Content, Found, Request};

use super::content::ContentWriter;
use super::{command, searchable};
use crate::args::Args;
use crate::command::Arity::{AtLeast, Exactly};
use crate::command::{Argument, Command, Flags};
use crate::commands::output_budget::OutputBudget;
use crate::context::WriteContext;
use crate::error::CommandError;
use crate::execute::Handler;

pub(super) const SEARCH: Command<Handler> =
    command("ft.search", Handler::Write(search), Flags::READONLY)
        .arity(AtLeast(3))
        .doc(
            "1.0.0",
            "O(N) where N is the number of documents that the most selective condition matches",
            "Returns the documents of an index that match a query.",
            &[
                Argument::string("index"),
                Argument::string("query"),
                Argument::word("nocontent", "NOCONTENT").optional(),
                Argument::word("verbatim", "VERBATIM").optional(),
                Argument::word("withscores", "WITHSCORES").optional(),
                Argument::block(
                    "return",
                    &[
                        Argument::integer("count"),
                        Argument::string("field").multiple(),
                    ],
                )
                .token("RETURN")
                .optional(),
                Argument::block("sortby", &[Argument::string("field"), DIRECTION])
                    .token("SORTBY")
                    .optional(),
                Argument::block(
                    "limit",
                    &[Argument::integer("offset"), Argument::integer("count")],
                )
                .token("LIMIT")
                .optional(),
                Argument::block("params", &[Argument::integer("count"), PARAMETER])
                    .token("PARAMS")
                    .optional(),
                Argument::integer("milliseconds")
                    .token("TIMEOUT")
                    .optional(),
                Argument::integer("dialect").token("DIALECT").optional(),
            ],
        );

pub(super) const TAGVALS: Command<Handler> =
    command("ft.tagvals", Handler::Write(tagvals), Flags::READONLY)
        .arity(Exactly(3))
        .doc(
            "1.0.0",
            "O(N) where N is the number of tags",
            "Returns the different tags of an indexed field.",
            &[Argument::string("index"), Argument::string("field")],
        );

const DIRECTION: Argument = Argument::one_of(
    "order",
    &[Argument::word("asc", "ASC"), Argument::word("desc", "DESC")],
)
.optional();
const PARAMETER: Argument = Argument::block(
    "parameter",
    &[Argument::string("name"), Argument::string("value")],
)
.multiple();

fn search(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (context, index) = searchable(context, args.next()?)?;
    let schema = index.definition.schema();
    let mut budget = Budget::new(context.keyspace.options.search);
    let request = Request::parse(args.take_rest(), schema, &mut budget)?;
    let found = index.index.search(&request, &mut budget)?;
    let mut output = OutputBudget::of(context.keyspace);
    let keys_bytes = found.hits.iter().map(|hit| hit.key.len()).sum();
    output.spend(keys_bytes)?;
    budget.spend_bytes(keys_bytes)?;
    let content = match request.content {
        Content::Nothing => None,
        _ => Some(ContentWriter::new(
            context, schema, &request, budget, output,
        )?),
    };
    match reply.protocol() {
        Protocol::Resp2 => write_array(&request, &found, content, reply),
        Protocol::Resp3 => write_map(&request, &found, content, reply),
    }
}

fn write_array(
    request: &Request<'_>,
    found: &Found<'_>,
    mut content: Option<ContentWriter<'_>>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let hit_len = 1 + usize::from(request.has_scores) + usize::from(content.is_some());
    reply.array(1 + found.hits.len() * hit_len);
    reply.integer(found.total as i64);
    for hit in &found.hits {
        reply.bulk(hit.key);
        if request.has_scores {
            reply.double(hit.score);
        }
        if let Some(content) = &mut content {
            content.write(hit, reply)?;
        }
    }
    Ok(())
}

fn write_map(
    request: &Request<'_>,
    found: &Found<'_>,
    mut content: Option<ContentWriter<'_>>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    write_results(found.total, &found.hits, reply, |hit, reply| {
        reply.map(2 + usize::from(request.has_scores) + usize::from(content.is_some()));
        reply.simple("id");
        reply.bulk(hit.key);
        if request.has_scores {
            reply.simple("score");
            reply.double(hit.score);
        }
        if let Some(content) = &mut content {
            reply.simple("extra_attributes");
            content.write(hit, reply)?;
        }
        reply.simple("values");
        reply.array(0);
        Ok(())
    })
}

/// The map of RESP3 around the results of a search or an aggregation.
pub(super) fn write_results<T>(
    total: usize,
    results: &[T],
    reply: &mut Reply,
    mut write: impl FnMut(&T, &mut Reply) -> Result<(), CommandError>,
) -> Result<(), CommandError> {
    reply.map(5);
    reply.simple("attributes");
    reply.array(0);
    reply.simple("format");
    reply.simple("STRING");
    reply.simple("results");
    reply.array(results.len());
    results.iter().try_for_each(|it| write(it, reply))?;
    reply.simple("total_results");
    reply.integer(total as i64);
    reply.simple("warning");
    reply.array(0);
    Ok(())
}

fn tagvals(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (context, index) = searchable(context, args.next()?)?;
    let mut budget = Budget::new(context.keyspace.options.search);
    let tags = index.index.tags(args.next()?, &mut budget)?;
    let bytes = tags.iter().map(|tag| tag.len()).sum();
    OutputBudget::of(context.keyspace).spend(bytes)?;
    budget.spend_bytes(bytes)?;
    reply.set(tags.len());
    for tag in tags {
        reply.bulk(tag);
    }
    Ok(())
}
