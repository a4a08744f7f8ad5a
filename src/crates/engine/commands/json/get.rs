//! Reading values: JSON.GET, JSON.MGET and JSON.RESP.

use std::collections::BTreeSet;

use holdfast_resp::{Protocol, Reply};

use super::arguments::{
    KEY, KEY_AND_PATH, PATH, PathArgument, document_of, limits, required, unless_malformed, utf8,
};
use super::output::{Format, Output};
use super::reader;
use crate::args::Args;
use crate::command::Arity::AtLeast;
use crate::command::{Argument, Command, KeySpec};
use crate::commands::output_budget::Repeats;
use crate::context::ReadContext;
use crate::error::{CommandError, JsonError};
use crate::execute::Handler;
use crate::values::json::{Budget, Document, Layout, Node, Printer, View};

const COMPLEXITY: &str = "O(N) where N is the size of the values that are searched and returned";
const FORMATS: &[Argument] = &[
    Argument::word("string", "STRING"),
    Argument::word("expand1", "EXPAND1"),
    Argument::word("expand", "EXPAND"),
];

pub(super) const GET: Command<Handler> = reader("json.get", get).arity(AtLeast(2)).doc(
    "1.0.0",
    COMPLEXITY,
    "Returns the JSON values at one or more paths.",
    &[
        KEY,
        Argument::string("indent").token("INDENT").optional(),
        Argument::string("newline").token("NEWLINE").optional(),
        Argument::string("space").token("SPACE").optional(),
        Argument::one_of("format", FORMATS)
            .token("FORMAT")
            .optional(),
        PATH.optional().multiple(),
    ],
);

pub(super) const MGET: Command<Handler> = reader("json.mget", mget)
    .arity(AtLeast(3))
    .keys(&[KeySpec::READ.range(-2, 1)])
    .doc(
        "1.0.0",
        COMPLEXITY,
        "Returns the JSON values at one path in several keys.",
        &[KEY.multiple(), PATH],
    );

pub(super) const RESP: Command<Handler> = reader("json.resp", resp).arity(AtLeast(2)).doc(
    "1.0.0",
    COMPLEXITY,
    "Returns the JSON values at a path as RESP types.",
    KEY_AND_PATH,
);

/// The arguments of JSON.GET after the key.
struct Query<'a> {
    layout: Layout<'a>,
    format: Format,
    paths: Vec<PathArgument<'a>>,
}

impl<'a> Query<'a> {
    fn read(args: &mut Args<'a>, protocol: Protocol) -> Result<Self, CommandError> {
        let (mut layout, mut format, mut paths) = (Layout::default(), Format::String, Vec::new());
        while !args.is_done() {
            if args.accept("INDENT") {
                layout.indent = utf8(required(args)?)?;
            } else if args.accept("NEWLINE") {
                layout.newline = utf8(required(args)?)?;
            } else if args.accept("SPACE") {
                layout.space = utf8(required(args)?)?;
            } else if args.accept("FORMAT") {
                if protocol == Protocol::Resp2 && paths.is_empty() {
                    return Err(JsonError::FormatNeedsResp3.into());
                }
                format = match Format::parse(required(args)?)? {
                    Format::Strings => return Err(JsonError::ReplyFormat.into()),
                    _ if protocol == Protocol::Resp2 => Format::String,
                    format => format,
                };
            } else if !args.accept("NOESCAPE") {
                paths.push(PathArgument::new(args.next()?)?);
            }
        }
        if paths.is_empty() {
            paths.push(PathArgument::LEGACY_ROOT);
        }
        Ok(Self {
            layout,
            format,
            paths,
        })
    }
}

fn get(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let query = Query::read(args, reply.protocol())?;
    let Some(view) = &document_of(context.value(key))?.map(View::new) else {
        reply.null();
        return Ok(());
    };
    let budget = &mut Budget::new(limits(context.keyspace));
    let mut output = Output::new(reply, context.keyspace.output_bytes_max);
    output.layout = query.layout;
    match (query.format, query.paths.as_slice()) {
        (Format::String, [path]) if path.is_root() => {
            output.text(|printer| print_whole(printer, *path, view.document))
        }
        (Format::String, [path]) => {
            let matches = path.select(view, budget)?;
            spend_on_repeats(budget, view, &matches)?;
            output.text(|printer| print_matches(printer, *path, &matches))
        }
        (Format::String, paths) => write_by_path(&mut output, view, paths, budget),
        (format, paths) => {
            let mut selected = Vec::with_capacity(paths.len());
            for path in paths {
                selected.push(select_all(*path, view, budget)?.unwrap_or_default());
            }
            spend_on_repeats(budget, view, &selected.concat())?;
            if format == Format::Expand1 {
                output.check_layout(selected.iter().flatten().copied())?;
            }
            output.reply.array(paths.len());
            for matches in selected {
                output.reply.array(matches.len());
                matches
                    .iter()
                    .try_for_each(|node| output.value(node, format))?;
            }
            Ok(())
        }
    }
}

/// Writes one object with a member for each path. One JSONPath among them makes all values arrays.
fn write_by_path(
    output: &mut Output<'_, '_>,
    view: &View<'_>,
    paths: &[PathArgument<'_>],
    budget: &mut Budget,
) -> Result<(), CommandError> {
    let jsonpath = paths.iter().copied().find(|path| !path.is_legacy());
    let shape = jsonpath.unwrap_or(PathArgument::LEGACY_ROOT);
    let mut seen = BTreeSet::new();
    let mut members = Vec::new();
    for path in paths.iter().filter(|path| seen.insert(path.text)) {
        members.extend(select_all(*path, view, budget)?.map(|matches| (path.text, matches)));
    }
    let all = Vec::from_iter(members.iter().flat_map(|(_, matches)| matches).copied());
    spend_on_repeats(budget, view, &all)?;
    output.text(|printer| {
        printer.object(members.into_iter(), |printer, matches| {
            print_matches(printer, shape, &matches)
        })
    })
}

/// All matches, even of a legacy path; `None` if the path is malformed.
fn select_all<'d>(
    path: PathArgument<'_>,
    view: &'d View<'_>,
    budget: &mut Budget,
) -> Result<Option<Vec<&'d Node>>, JsonError> {
    let Some(path) = unless_malformed(path.parse(budget))? else {
        return Ok(None);
    };
    view.select(&path, budget).map(Some)
}

/// Nested or repeated matches can amount to many times the document. What exceeds its size costs steps, so
/// that such a path fails before anything is printed.
fn spend_on_repeats(
    budget: &mut Budget,
    view: &View<'_>,
    matches: &[&Node],
) -> Result<(), JsonError> {
    let sizes = matches.iter().map(|node| node.bytes());
    let bytes = sizes.fold(0, usize::saturating_add);
    budget.spend_bytes(bytes.saturating_sub(view.document.tree_bytes()))
}

fn print_matches(
    printer: &mut Printer<'_>,
    path: PathArgument<'_>,
    matches: &[&Node],
) -> Result<(), CommandError> {
    match path.is_legacy() {
        true => printer.node(matches.first().ok_or(JsonError::NoMatch)?),
        false => printer.array(matches.iter().copied()),
    }
}

/// Like [`print_matches`] for the root, without unpacking it.
fn print_whole(
    printer: &mut Printer<'_>,
    path: PathArgument<'_>,
    document: &Document,
) -> Result<(), CommandError> {
    match path.is_legacy() {
        true => document.print(printer),
        false => printer.container(*b"[]", [document].into_iter(), |printer, it| {
            it.print(printer)
        }),
    }
}

fn mget(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let keys = args.take(args.remaining().saturating_sub(1))?;
    let path = PathArgument::new(args.next()?)?;
    let budget = &mut Budget::new(limits(context.keyspace));
    let parsed = unless_malformed(path.parse(budget))?;
    let mut output = Output::new(reply, context.keyspace.output_bytes_max);
    output.reply.array(keys.len());
    let mut repeats = Repeats::among(context.keyspace, keys);
    for key in keys {
        let document = document_of(context.value(context.key(key))).unwrap_or_default();
        let Some((document, parsed)) = document.zip(parsed.as_ref()) else {
            output.reply.null();
            continue;
        };
        let before = output.bytes_left;
        if path.is_root() {
            budget.spend(1)?;
            output.text(|printer| print_whole(printer, path, document))?;
        } else {
            let view = &View::new(document);
            let matches = view.select(parsed, budget)?;
            spend_on_repeats(budget, view, &matches)?;
            match path.is_legacy() && matches.is_empty() {
                true => output.reply.null(),
                false => output.text(|printer| print_matches(printer, path, &matches))?,
            }
        }
        repeats.note(key, before - output.bytes_left)?;
    }
    Ok(())
}

fn resp(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let path = PathArgument::optional(args)?;
    let Some(view) = &document_of(context.value(key))?.map(View::new) else {
        reply.null();
        return Ok(());
    };
    let budget = &mut Budget::new(limits(context.keyspace));
    let matches = path.select(view, budget)?;
    spend_on_repeats(budget, view, &matches)?;
    if !path.is_legacy() {
        reply.array(matches.len());
    } else if matches.is_empty() {
        return Err(JsonError::NoMatch.into());
    }
    let mut output = Output::new(reply, context.keyspace.output_bytes_max);
    matches.iter().try_for_each(|node| output.tagged(node))
}
