//! FT.CREATE, FT.ALTER, FT.DROPINDEX and FT._LIST.

use holdfast_resp::Reply;
use holdfast_search::SearchError;

use super::{command, named, require_built};
use crate::args::Args;
use crate::command::Arity::{AtLeast, Exactly};
use crate::command::{Argument, Categories, Command, Flags};
use crate::context::WriteContext;
use crate::control::{BUILD, INDEX};
use crate::error::CommandError;
use crate::execute::Handler;
use crate::notify::NotifyClasses;
use crate::search::{Build, DATABASE, Definition};
use crate::slots::SlotMap;
use crate::slots::members::ShardState;

/// FT.CREATE itself looks at up to this many keys, so an index of a small database is ready at once.
pub(super) const FIRST_KEYS_COUNT: usize = 256;
/// An index that is complete by then, with keys of up to this size in all, counts like any write.
const SMALL_BYTES_MAX: usize = 64 << 10;

const DEFINES: Flags = Flags::WRITE.with(Flags::IRREVERSIBLE);

pub(super) const CREATE: Command<Handler> = command("ft.create", Handler::Write(create), DEFINES)
    .flags(Flags::DENY_OOM)
    .arity(AtLeast(5))
    .doc(
        "1.0.0",
        "O(N) where N is the number of fields; existing keys are indexed in the background",
        "Creates a search index of hashes or JSON documents.",
        &[
            Argument::string("index"),
            Argument::one_of(
                "type",
                &[
                    Argument::word("hash", "HASH"),
                    Argument::word("json", "JSON"),
                ],
            )
            .token("ON")
            .optional(),
            Argument::block(
                "prefixes",
                &[
                    Argument::integer("count"),
                    Argument::string("prefix").multiple(),
                ],
            )
            .token("PREFIX")
            .optional(),
            Argument::block(
                "stopwords",
                &[
                    Argument::integer("count"),
                    Argument::string("word").multiple(),
                ],
            )
            .token("STOPWORDS")
            .optional(),
            Argument::word("schema", "SCHEMA"),
            Argument::block("field", FIELD).multiple(),
        ],
    );

pub(super) const ALTER: Command<Handler> = command("ft.alter", Handler::Write(alter), DEFINES)
    .flags(Flags::DENY_OOM)
    .categories(Categories::DANGEROUS)
    .arity(AtLeast(6))
    .doc(
        "1.0.0",
        "O(N) where N is the number of fields; the index is built again in the background",
        "Adds fields to a search index.",
        &[
            Argument::string("index"),
            Argument::word("schema", "SCHEMA"),
            Argument::word("add", "ADD"),
            Argument::block("field", FIELD).multiple(),
        ],
    );

const FIELD: &[Argument] = &[
    Argument::string("identifier"),
    Argument::string("name").token("AS").optional(),
    Argument::one_of(
        "type",
        &[
            Argument::word("tag", "TAG"),
            Argument::word("text", "TEXT"),
            Argument::word("numeric", "NUMERIC"),
            Argument::word("vector", "VECTOR"),
        ],
    ),
    Argument::string("option").multiple().optional(),
];

pub(super) const DROPINDEX: Command<Handler> =
    command("ft.dropindex", Handler::Write(dropindex), DEFINES)
        .categories(Categories::DANGEROUS)
        .arity(AtLeast(2))
        .doc(
            "2.0.0",
            "O(1), or with DD O(N) where N is the number of documents",
            "Removes a search index, and with DD its documents.",
            &[
                Argument::string("index"),
                Argument::word("dd", "DD").optional(),
            ],
        );

pub(super) const LIST: Command<Handler> =
    command("ft._list", Handler::Write(list), Flags::READONLY)
        .categories(Categories::ADMIN)
        .arity(Exactly(1))
        .doc(
            "2.0.0",
            "O(N) where N is the number of indexes",
            "Returns the names of the search indexes.",
            &[],
        );

fn create(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let words = args.take_rest();
    let definition = Definition::parse_within(words, context.keyspace.options.json)?;
    check_may_create(context, &definition)?;
    start_index(context, &definition, None);
    reply.ok();
    Ok(())
}

fn alter(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (name, json_limits) = (args.next()?, context.keyspace.options.json);
    let index = named(context, name)?.ok_or(SearchError::UnknownIndex)?;
    let definition = index
        .definition
        .altered_within(args.take_rest(), json_limits)?;
    let fallback = index.fallback();
    if definition.schema().fields.len() > context.keyspace.options.search.fields_max {
        return Err(SearchError::TooManyFields.into());
    }
    context.keyspace.drop_index(name);
    context.log(&[INDEX, b"DROP", name]);
    start_index(context, &definition, fallback);
    reply.ok();
    Ok(())
}

fn start_index(
    context: &mut WriteContext<'_>,
    definition: &Definition,
    fallback: Option<Definition>,
) {
    context.keyspace.create_index(definition.clone());
    context.log(&[&[INDEX, b"CREATE"], &definition.words()[..]].concat());
    let name = definition.name();
    context.keyspace.build_index(name, FIRST_KEYS_COUNT);
    let is_small = context
        .keyspace
        .index(name)
        .is_some_and(|it| it.build_position.is_none() && it.visited_bytes <= SMALL_BYTES_MAX);
    if !is_small {
        let build = Build::Pending(fallback);
        context.log(&[&[BUILD], &build.words(name)[..]].concat());
        context.keyspace.set_index_build(name, build);
    }
}

fn check_may_create(
    context: &mut WriteContext<'_>,
    definition: &Definition,
) -> Result<(), SearchError> {
    let (limits, schema) = (context.keyspace.options.search, definition.schema());
    let others = context.keyspace.indexes();
    let others_count = others.filter(|it| it.definition != *definition).count();
    if context.database != DATABASE {
        Err(SearchError::CreateInOtherDatabase)
    } else if context
        .keyspace
        .slots
        .as_ref()
        .is_some_and(has_other_shards)
    {
        Err(SearchError::Sharded)
    } else if named(context, definition.name())?
        .is_some_and(|it| !it.build.has_failed() || it.definition != *definition)
    {
        // A failed build may be repeated. Another definition would need the right to drop this one.
        Err(SearchError::IndexExists)
    } else if others_count >= limits.indexes_max {
        Err(SearchError::TooManyIndexes)
    } else if schema.fields.len().max(schema.prefixes.len()) > limits.fields_max {
        Err(SearchError::TooManyFields)
    } else {
        Ok(())
    }
}

/// Whether another shard owns slots, or may come to own some.
fn has_other_shards(map: &SlotMap) -> bool {
    let mut others = map.shards.iter().filter(|it| it.0 != map.shard);
    map.ranges().iter().any(|range| range.owner != map.shard)
        || others.any(|(_, record)| record.state != ShardState::Retired)
}

fn dropindex(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let name = args.next()?;
    // Older versions of redis-py send an empty argument in place of DD.
    let deletes = !args.accept("") && args.accept("DD");
    args.finish()?;
    named(context, name)?.ok_or(SearchError::UnknownIndex)?;
    let mut documents = Vec::new();
    if deletes {
        require_built(context.keyspace, name)?;
        documents = current_documents(context, name);
    }
    context.keyspace.drop_index(name);
    context.log(&[INDEX, b"DROP", name]);
    for document in &documents {
        let key = context.key(document);
        if context.remove(key) {
            context.changed(key, NotifyClasses::GENERIC, "del");
            context.log(&[b"DEL", key.bytes]);
        }
    }
    reply.ok();
    Ok(())
}

/// The keys that a search would find now. Expiry can add some: the field that did not fit may be gone.
fn current_documents(context: &mut WriteContext<'_>, name: &[u8]) -> Vec<Box<[u8]>> {
    while context.keyspace.overdue_in_index(name).next().is_some() {
        context.expire_indexed(name);
    }
    let index = context.keyspace.index(name).into_iter();
    index
        .flat_map(|it| it.index.keys())
        .map(Box::from)
        .collect()
}

fn list(
    context: &mut WriteContext<'_>,
    _args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    context.keyspace.observe_indexes();
    let definitions = context.keyspace.indexes().map(|it| &it.definition);
    let visible: Vec<_> = definitions
        .filter(|_| context.database == DATABASE)
        .collect();
    reply.set(visible.len());
    for definition in visible {
        reply.bulk(definition.name());
    }
    Ok(())
}
