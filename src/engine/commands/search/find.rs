//! FT.SEARCH. Its reply is a flat array in RESP2, and a map in RESP3.

use holdfast_resp::{Protocol, Reply};
use holdfast_search::{Budget, Content, Found, Request, SearchError};

use super::content::ContentWriter;
use super::{command, expire_overdue, named, require_built};
use crate::args::Args;
use crate::command::Arity::AtLeast;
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
    let name = args.next()?;
    require_built(named(context, name)?.ok_or(SearchError::NoSuchIndex)?)?;
    expire_overdue(context, name)?;
    let context = context.looking();
    let index = context
        .keyspace
        .index(name)
        .ok_or(SearchError::NoSuchIndex)?;
    let schema = index.definition.schema();
    let mut budget = Budget::new(context.keyspace.options.search);
    let request = Request::parse(args.take_rest(), schema, &mut budget)?;
    let found = index.index.search(&request, &mut budget)?;
    let mut output = OutputBudget::of(context.keyspace);
    output.spend(found.hits.iter().map(|hit| hit.key.len()).sum())?;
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
    reply.map(5);
    reply.simple("attributes");
    reply.array(0);
    reply.simple("format");
    reply.simple("STRING");
    reply.simple("results");
    reply.array(found.hits.len());
    for hit in &found.hits {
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
    }
    reply.simple("total_results");
    reply.integer(found.total as i64);
    reply.simple("warning");
    reply.array(0);
    Ok(())
}
