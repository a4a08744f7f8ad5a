//! Inspecting values: JSON.TYPE, JSON.STRLEN, JSON.ARRLEN, JSON.ARRINDEX, JSON.OBJLEN, JSON.OBJKEYS
//! and JSON.DEBUG.
//!
//! RedisJSON's commands differ in what they reply for a missing key, a missing path and a value of
//! another type. [`Cases`] describes that for each.

use holdfast_resp::{Protocol, Reply};

use super::arguments::{
    KEY, KEY_AND_PATH, PATH, PER_MATCH, PathArgument, VALUE, document_of, integer, limits, operand,
    unless_malformed, wrong_arity,
};
use super::array::nearest;
use super::output::Output;
use super::reader;
use crate::args::Args;
use crate::command::Arity::{AtLeast, Exactly};
use crate::command::{Argument, Categories, Command, Group, KeySpec};
use crate::context::ReadContext;
use crate::error::{CommandError, JsonError};
use crate::execute::Handler;
use crate::values::json::{Budget, Document, Node, View, clamp};

pub(super) const TYPE: Command<Handler> = reader("json.type", type_name).arity(AtLeast(2)).doc(
    "1.0.0",
    PER_MATCH,
    "Returns the types of the JSON values at a path.",
    KEY_AND_PATH,
);

pub(super) const STRLEN: Command<Handler> = reader("json.strlen", strlen).arity(AtLeast(2)).doc(
    "1.0.0",
    PER_MATCH,
    "Returns the lengths in bytes of the strings at a path.",
    KEY_AND_PATH,
);

pub(super) const ARRLEN: Command<Handler> = reader("json.arrlen", arrlen).arity(AtLeast(2)).doc(
    "1.0.0",
    PER_MATCH,
    "Returns the lengths of the arrays at a path.",
    KEY_AND_PATH,
);

const RANGE: &[Argument] = &[
    Argument::integer("start"),
    Argument::integer("stop").optional(),
];

pub(super) const ARRINDEX: Command<Handler> =
    reader("json.arrindex", arrindex).arity(AtLeast(4)).doc(
        "1.0.0",
        "O(N) where N is the size of the arrays",
        "Returns the first index of a JSON value in each array at a path, or -1.",
        &[KEY, PATH, VALUE, Argument::block("range", RANGE).optional()],
    );

pub(super) const OBJLEN: Command<Handler> = reader("json.objlen", objlen).arity(AtLeast(2)).doc(
    "1.0.0",
    PER_MATCH,
    "Returns the number of members of each object at a path.",
    KEY_AND_PATH,
);

pub(super) const OBJKEYS: Command<Handler> = reader("json.objkeys", objkeys).arity(AtLeast(2)).doc(
    "1.0.0",
    "O(N) where N is the number of members",
    "Returns the member names of each object at a path.",
    KEY_AND_PATH,
);

pub(super) const DEBUG: Command<Handler> = Command::container("json.debug", Group::Module)
    .categories(Categories::JSON)
    .doc(
        "1.0.0",
        "Depends on the subcommand.",
        "Inspects how JSON values are stored.",
        &[],
    )
    .subcommands(&[
        reader("memory", memory)
            .arity(AtLeast(3))
            .keys(&[KeySpec::READ.index(2)])
            .doc(
                "1.0.0",
                PER_MATCH,
                "Returns the memory in bytes of the JSON values at a path.",
                KEY_AND_PATH,
            ),
        Command::new("help", Group::Module, Handler::Read(help))
            .categories(Categories::JSON.with(Categories::READ))
            .arity(Exactly(2))
            .doc("1.0.0", "O(1)", "Lists the subcommands.", &[]),
    ]);

/// The errors of a command; `None` stands for a null reply.
struct Cases {
    /// The key is missing, with a JSONPath.
    no_key: Option<JsonError>,
    /// The key is missing, with a legacy path.
    legacy_no_key: Option<JsonError>,
    /// A legacy path matches nothing. Where that is no error, neither is a malformed path.
    legacy_no_match: Option<JsonError>,
    /// A legacy path matches a value of another type.
    legacy_other_type: Option<JsonError>,
}

impl Cases {
    const NULLS: Self = Self {
        no_key: None,
        legacy_no_key: None,
        legacy_no_match: None,
        legacy_other_type: None,
    };

    /// Replies for each match. `write` returns false, and writes nothing, for another type.
    fn reply(
        self,
        context: &ReadContext<'_>,
        (document, path): (Option<&Document>, PathArgument<'_>),
        reply: &mut Reply,
        mut write: impl FnMut(&mut Output<'_, '_>, &mut Budget, &Node) -> Result<bool, CommandError>,
    ) -> Result<(), CommandError> {
        let budget = &mut Budget::new(limits(context.keyspace));
        let mut output = Output::new(reply, context.keyspace.output_bytes_max);
        let view = document.map(View::new);
        let error = match view.as_ref().map(|view| path.select(view, budget)) {
            None if path.is_legacy() => self.legacy_no_key,
            None => self.no_key,
            Some(matches) if path.is_legacy() => {
                let matches = match self.legacy_no_match {
                    Some(_) => matches?,
                    None => unless_malformed(matches)?.unwrap_or_default(),
                };
                match matches.first() {
                    None => self.legacy_no_match,
                    Some(node) if write(&mut output, budget, node)? => return Ok(()),
                    Some(_) => self.legacy_other_type,
                }
            }
            Some(matches) => {
                let matches = matches?;
                output.reply.array(matches.len());
                for node in matches {
                    if !write(&mut output, budget, node)? {
                        output.reply.null();
                    }
                }
                return Ok(());
            }
        };
        reply.null();
        error.map_or(Ok(()), |error| Err(error.into()))
    }

    /// Replies with the number that `measure` gives for each match of `key [path]`.
    fn reply_sizes(
        self,
        context: &ReadContext<'_>,
        args: &mut Args<'_>,
        reply: &mut Reply,
        measure: fn(&Node) -> Option<usize>,
    ) -> Result<(), CommandError> {
        self.reply(
            context,
            subject(context, args)?,
            reply,
            |output, _, node| {
                let size = measure(node);
                Ok(size.map(|size| output.reply.integer(size as i64)).is_some())
            },
        )
    }
}

/// The document and the path of `key [path]`.
fn subject<'d, 'a>(
    context: &ReadContext<'d>,
    args: &mut Args<'a>,
) -> Result<(Option<&'d Document>, PathArgument<'a>), CommandError> {
    let key = context.key(args.next()?);
    let path = PathArgument::optional(args)?;
    Ok((document_of(context.value(key))?, path))
}

fn type_name(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    if reply.protocol() == Protocol::Resp3 {
        reply.array(1);
    }
    Cases::NULLS.reply(
        context,
        subject(context, args)?,
        reply,
        |output, _, node| output.bulk(node.type_name().as_bytes()).map(|()| true),
    )
}

fn strlen(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let cases = Cases {
        no_key: Some(JsonError::NoKey),
        legacy_no_key: None,
        legacy_no_match: Some(JsonError::NoMatch),
        legacy_other_type: Some(JsonError::ValueType("string")),
    };
    cases.reply_sizes(context, args, reply, |node| Some(node.as_text()?.len()))
}

fn arrlen(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let cases = Cases {
        no_key: Some(JsonError::NoKey),
        legacy_no_key: None,
        legacy_no_match: Some(JsonError::NoMatch),
        legacy_other_type: Some(JsonError::NoMatchOr("not an array")),
    };
    cases.reply_sizes(context, args, reply, |node| Some(node.as_array()?.len()))
}

fn objlen(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let cases = Cases {
        no_key: Some(JsonError::NoMatchOr("not an object")),
        legacy_no_key: None,
        legacy_no_match: None,
        legacy_other_type: Some(JsonError::ValueType("object")),
    };
    cases.reply_sizes(context, args, reply, |node| Some(node.as_object()?.len()))
}

fn objkeys(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let cases = Cases {
        no_key: Some(JsonError::NoKey),
        legacy_no_key: None,
        legacy_no_match: None,
        legacy_other_type: Some(JsonError::NoMatchOr("not an object")),
    };
    cases.reply(
        context,
        subject(context, args)?,
        reply,
        |output, budget, node| {
            let Some(object) = node.as_object() else {
                return Ok(false);
            };
            budget.spend(object.len())?;
            output.reply.array(object.len());
            object
                .iter()
                .try_for_each(|(name, _)| output.bulk(name.as_bytes()))?;
            Ok(true)
        },
    )
}

fn arrindex(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let subject = subject(context, args)?;
    let text = args.next()?;
    let start = args.next().map_or(Ok(0), integer)?;
    // A stop of 0 means the end.
    let stop = match args.next().map_or(Ok(0), integer)? {
        0 => i64::MAX,
        stop => stop,
    };
    args.finish().map_err(|_| wrong_arity(args))?;
    let wanted = operand(text, limits(context.keyspace))?;
    let cases = Cases {
        no_key: Some(JsonError::NoMatch),
        legacy_no_key: Some(JsonError::NoMatch),
        legacy_no_match: Some(JsonError::NoMatch),
        legacy_other_type: Some(JsonError::ValueType("array")),
    };
    cases.reply(context, subject, reply, |output, budget, node| {
        let Some(array) = node.as_array() else {
            return Ok(false);
        };
        let mut found = -1;
        let range = nearest(start, array.len()).unwrap_or(0)..clamp(stop, array.len());
        for (index, element) in range.filter_map(|index| Some((index, array.get(index)?))) {
            budget.spend_bytes(element.bytes().min(wanted.bytes()))?;
            if element.has_type_and_value_of(&wanted) {
                found = index as i64;
                break;
            }
        }
        output.reply.integer(found);
        Ok(true)
    })
}

fn memory(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let cases = Cases {
        no_key: None,
        legacy_no_key: None,
        legacy_no_match: Some(JsonError::NoMatch),
        legacy_other_type: None,
    };
    match subject(context, args)? {
        (None, path) if path.is_legacy() => reply.integer(0),
        (None, _) => reply.array(0),
        subject => cases.reply(context, subject, reply, |output, _, node| {
            output.reply.integer(node.bytes() as i64);
            Ok(true)
        })?,
    }
    Ok(())
}

fn help(_: &ReadContext<'_>, _: &mut Args<'_>, reply: &mut Reply) -> Result<(), CommandError> {
    reply.array(2);
    reply.bulk(b"MEMORY <key> [path] - reports memory usage");
    reply.bulk(b"HELP                - this message");
    Ok(())
}
