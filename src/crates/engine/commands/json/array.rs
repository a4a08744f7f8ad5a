//! Changing arrays: JSON.ARRAPPEND, JSON.ARRINSERT, JSON.ARRPOP and JSON.ARRTRIM.

use holdfast_resp::{Protocol, Reply};

use super::arguments::{
    KEY, NewValue, PATH, PER_MATCH, PathArgument, VALUE, integer, limits, wrong_arity,
};
use super::editor::Resize;
use super::output::{Format, Output};
use super::targets::{Shape, Targets};
use super::writer;
use crate::args::Args;
use crate::command::Arity::{AtLeast, Exactly};
use crate::command::{Argument, Command, Flags};
use crate::context::WriteContext;
use crate::error::{CommandError, JsonError};
use crate::execute::Handler;
use crate::keyspace::Key;
use crate::number::DecimalBuffer;
use crate::values::json::{Node, clamp};

const NOT_AN_ARRAY: &str = "not an array";
const SHIFTING: &str =
    "O(N) for each match, where N is the distance to the nearer end of the array";
const INDEX: Argument = Argument::integer("index");
const FORMATS: &[Argument] = &[
    Argument::word("strings", "STRINGS"),
    Argument::word("expand1", "EXPAND1"),
    Argument::word("expand", "EXPAND"),
];

pub(super) const ARRAPPEND: Command<Handler> = writer("json.arrappend", arrappend)
    .arity(AtLeast(3))
    .flags(Flags::DENY_OOM)
    .doc(
        "1.0.0",
        PER_MATCH,
        "Appends JSON values to the arrays at a path.",
        &[KEY, PATH, VALUE.multiple()],
    );

pub(super) const ARRINSERT: Command<Handler> = writer("json.arrinsert", arrinsert)
    .arity(AtLeast(5))
    .flags(Flags::DENY_OOM)
    .doc(
        "1.0.0",
        SHIFTING,
        "Inserts JSON values before an index in the arrays at a path.",
        &[KEY, PATH, INDEX, VALUE.multiple()],
    );

pub(super) const ARRPOP: Command<Handler> = writer("json.arrpop", arrpop).arity(AtLeast(2)).doc(
    "1.0.0",
    SHIFTING,
    "Removes and returns one element, by default the last, of each array at a path.",
    &[
        KEY,
        Argument::one_of("format", FORMATS)
            .token("FORMAT")
            .optional(),
        Argument::block("path_index", &[PATH, INDEX.optional()]).optional(),
    ],
);

pub(super) const ARRTRIM: Command<Handler> = writer("json.arrtrim", arrtrim).arity(Exactly(5)).doc(
    "1.0.0",
    "O(N) where N is the size of the removed elements",
    "Keeps only an inclusive range of each array at a path.",
    &[
        KEY,
        PATH,
        Argument::integer("start"),
        Argument::integer("stop"),
    ],
);

fn arrappend(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let path = PathArgument::new(args.next()?)?;
    if args.is_done() {
        return Err(wrong_arity(args));
    }
    insert(context, key, path, None, args.rest(), reply)
}

fn arrinsert(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let path = PathArgument::new(args.next()?)?;
    let index = integer(args.next()?)?;
    insert(context, key, path, Some(index), args.rest(), reply)
}

/// Inserts before `index`, or appends.
fn insert(
    context: &mut WriteContext<'_>,
    key: Key<'_>,
    path: PathArgument<'_>,
    index: Option<i64>,
    texts: &[&[u8]],
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let mut limits = limits(context.keyspace);
    let (mut nodes, mut depth, mut bytes) = (Vec::new(), 0, 0);
    for text in texts {
        let value = NewValue::parse(text, limits, None)?;
        limits.bytes_max = limits.bytes_max.saturating_sub(value.node.bytes());
        bytes += value.node.bytes();
        depth = value.depth.max(depth);
        nodes.push(value.node);
    }
    let mut inserted_count = 0;
    let targets = Targets::find(context, key, path, |allowance, location, node| {
        let Some(array) = node.as_array() else {
            return Ok(false);
        };
        if index.is_some_and(|index| index.unsigned_abs() > array.len() as u64) {
            return Err(JsonError::InsertIndex);
        }
        allowance.nest(location.depth() + 1 + depth)?;
        allowance.resize(Resize::adding(bytes))?;
        if let Some(index) = index {
            // The earlier matches may all be this array.
            allowance.shift(index, array.len() + inserted_count)?;
            inserted_count += nodes.len();
        }
        Ok(true)
    })?;
    let targets = targets.or_error(Shape::of(path), NOT_AN_ARRAY)?;
    let (targets, name, event) = match index {
        Some(_) => (
            targets.innermost_first(),
            "JSON.ARRINSERT",
            "json.arrinsert",
        ),
        None => (targets, "JSON.ARRAPPEND", "json.arrappend"),
    };
    let after_path = context.given_words().get(3..).unwrap_or_default();
    let results = targets.edit(context, event, |editor, location| {
        let len = editor.edit(location, |node| {
            let array = node.as_array_mut()?;
            array.insert(clamp(index.unwrap_or(i64::MAX), array.len()), &nodes);
            Some(array.len())
        })?;
        editor.log(name, &location.to_path(), after_path);
        Some(len)
    });
    results.reply_lengths(Shape::of(path), reply);
    Ok(())
}

fn arrpop(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let mut format = Format::Strings;
    if args.remaining() > 1 && args.accept("FORMAT") {
        format = Format::parse(args.next()?)?;
        if format == Format::String {
            return Err(JsonError::ReplyFormat.into());
        }
        if reply.protocol() == Protocol::Resp2 {
            return Err(JsonError::FormatNeedsResp3.into());
        }
    }
    let path = PathArgument::optional(args)?;
    // A bad index is an error only if there is an array to apply it to.
    let index = args.next().map_or(Ok(-1), integer);
    if path.is_legacy() && format != Format::Strings {
        return Err(JsonError::FormatNeedsJsonPath.into());
    }
    let targets = arrays(context, key, path, index.as_ref().ok().copied())?;
    let index = if targets.is_empty() { -1 } else { index? };
    let results = targets.edit(context, "json.arrpop", |editor, location| {
        let popped = editor.edit(location, |node| {
            let array = node.as_array_mut()?;
            array.remove(nearest(index, array.len())?)
        })?;
        let mut text = DecimalBuffer::new();
        editor.log("JSON.ARRPOP", &location.to_path(), &[text.format(index)]);
        Some(popped)
    });
    results.reply(Shape::of(path), reply, |reply, node| {
        let written = Output::new(reply, usize::MAX).value(node, format);
        written.expect("no reply reaches this limit");
    });
    Ok(())
}

fn arrtrim(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let path = PathArgument::new(args.next()?)?;
    let bounds = args.rest();
    let (start, stop) = (integer(args.next()?)?, integer(args.next()?)?);
    let targets = arrays(context, key, path, None)?;
    let results = targets.edit(context, "json.arrtrim", |editor, location| {
        let len = editor.edit(location, |node| {
            let array = node.as_array_mut()?;
            let end = nearest(stop, array.len()).map_or(0, |last| last + 1);
            array.trim(clamp(start, array.len()).min(end)..end);
            Some(array.len())
        })?;
        editor.log("JSON.ARRTRIM", &location.to_path(), bounds);
        Some(len)
    });
    results.reply_lengths(Shape::of(path), reply);
    Ok(())
}

/// The arrays at a path, in an order in which elements can be removed from each. `popped_index` is
/// `None` if elements are removed only from the ends, which shifts nothing.
fn arrays<'k>(
    context: &mut WriteContext<'_>,
    key: Key<'k>,
    path: PathArgument<'_>,
    popped_index: Option<i64>,
) -> Result<Targets<'k>, CommandError> {
    let targets = Targets::find(context, key, path, |allowance, _, node| {
        let Node::Array(array) = node else {
            return Ok(false);
        };
        if let Some(index) = popped_index {
            allowance.shift(index, array.len())?;
        }
        Ok(true)
    })?;
    Ok(targets
        .or_error(Shape::of(path), NOT_AN_ARRAY)?
        .innermost_first())
}

/// The existing position that is nearest to `index`; `None` in an empty array.
pub(super) fn nearest(index: i64, len: usize) -> Option<usize> {
    Some(clamp(index, len).min(len.checked_sub(1)?))
}
