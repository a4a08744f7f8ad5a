//! FT.AGGREGATE. It keeps no cursor: the first reply has all rows, so they are of one moment.

use holdfast_resp::{Protocol, Reply};
use holdfast_search::{Aggregation, Budget, Index, Row, SearchError, Table};

use super::content::ContentWriter;
use super::find::write_results;
use super::loader::Loader;
use super::{command, searchable};
use crate::args::Args;
use crate::command::Arity::AtLeast;
use crate::command::{Argument, Command, Flags};
use crate::commands::output_budget::OutputBudget;
use crate::context::WriteContext;
use crate::error::CommandError;
use crate::execute::Handler;

pub(super) const AGGREGATE: Command<Handler> =
    command("ft.aggregate", Handler::Write(aggregate), Flags::READONLY)
        .arity(AtLeast(3))
        .doc(
            "1.1.0",
            "O(N) where N is the number of documents that match",
            "Groups, reduces and sorts the documents of an index that match a query.",
            &[
                Argument::string("index"),
                Argument::string("query"),
                Argument::block("load", &[COUNT, PROPERTIES])
                    .token("LOAD")
                    .optional(),
                Argument::block("groupby", &[COUNT, PROPERTIES, REDUCE])
                    .token("GROUPBY")
                    .optional(),
                Argument::string("condition").token("FILTER").optional(),
                Argument::block("sortby", &[COUNT, PROPERTIES])
                    .token("SORTBY")
                    .optional(),
                Argument::block("limit", &[Argument::integer("offset"), COUNT])
                    .token("LIMIT")
                    .optional(),
                Argument::string("option").multiple().optional(),
            ],
        );

const COUNT: Argument = Argument::integer("count");
const PROPERTIES: Argument = Argument::string("property").multiple();
const REDUCE: Argument = Argument::block(
    "reducer",
    &[
        Argument::word("reduce", "REDUCE"),
        Argument::string("function"),
        COUNT,
        Argument::string("property").optional(),
        Argument::string("name").token("AS").optional(),
    ],
)
.multiple()
.optional();

/// The id of a cursor that has no more rows.
const EXHAUSTED: i64 = 0;

fn aggregate(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (context, index) = searchable(context, args.next()?)?;
    let schema = index.definition.schema();
    let mut budget = Budget::new(context.keyspace.options.search);
    let aggregation = Aggregation::parse(args.take_rest(), schema, &mut budget)?;
    let request = &aggregation.request;
    let mut loader = Loader::new(context, schema, request, aggregation.sources(), &mut budget)?;
    let mut loaded = OutputBudget::of(context.keyspace);
    let table =
        aggregation.run::<CommandError>(&index.index, &mut budget, |hit, budget, set| {
            if !loader.is_empty() {
                loader.load(
                    hit.key,
                    &hit.distances,
                    budget,
                    |column, value, count, budget| {
                        if count > 1 {
                            aggregation.allow_first_match(column, hit.key)?;
                        }
                        let bytes = value.text().map_or(0, <[u8]>::len);
                        budget.spend_bytes(bytes)?;
                        loaded.spend(bytes).map(|()| set(column, value))
                    },
                )?;
            }
            Ok(())
        })?;
    for name in &table.unseen {
        let loader = Loader::new(context, schema, request, [((), &name[..])], &mut budget)?;
        require_in_some_document(name, loader, &index.index, &mut budget)?;
    }
    let output = OutputBudget::of(context.keyspace);
    let mut content = ContentWriter::new(context, schema, request, budget, output)?;
    if aggregation.has_cursor {
        reply.array(2);
    }
    write_table(&table, reply, |row, reply| {
        content.write_row(&Vec::from_iter(aggregation.pairs(row)), row.key, reply)
    })?;
    if aggregation.has_cursor {
        reply.integer(EXHAUSTED);
    }
    Ok(())
}

/// Tells an optional field from a misspelled one. `loader` loads only that name.
fn require_in_some_document(
    name: &[u8],
    mut loader: Loader<'_, ()>,
    index: &Index,
    budget: &mut Budget,
) -> Result<(), SearchError> {
    for key in index.keys() {
        let mut is_found = false;
        let loaded = loader.load(key, &[], budget, |(), _, _, _| {
            is_found = true;
            Ok(())
        });
        loaded.map_err(|_| SearchError::not_in_matches(name))?;
        if is_found {
            return Ok(());
        }
    }
    Err(SearchError::not_in_documents(name))
}

fn write_table(
    table: &Table<'_>,
    reply: &mut Reply,
    mut write: impl FnMut(&Row<'_>, &mut Reply) -> Result<(), CommandError>,
) -> Result<(), CommandError> {
    match reply.protocol() {
        Protocol::Resp2 => {
            reply.array(1 + table.rows.len());
            reply.integer(table.total as i64);
            table.rows.iter().try_for_each(|row| write(row, reply))
        }
        Protocol::Resp3 => write_results(table.total, &table.rows, reply, |row, reply| {
            reply.map(2);
            reply.simple("extra_attributes");
            write(row, reply)?;
            reply.simple("values");
            reply.array(0);
            Ok(())
        }),
    }
}
