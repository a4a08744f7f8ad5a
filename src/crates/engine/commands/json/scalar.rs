//! Changing numbers, booleans and strings: JSON.NUMINCRBY, JSON.NUMMULTBY, JSON.NUMPOWBY,
//! JSON.TOGGLE and JSON.STRAPPEND.

use std::collections::BTreeMap;

use holdfast_resp::{Protocol, Reply};

use super::arguments::{KEY, PATH, PER_MATCH, PathArgument, limits, operand, utf8};
use super::editor::Resize;
use super::output::{Output, write_number};
use super::targets::{Shape, Targets};
use super::writer;
use crate::args::Args;
use crate::command::Arity::{AtLeast, Exactly};
use crate::command::{Argument, Command, Flags};
use crate::context::WriteContext;
use crate::error::{CommandError, JsonError};
use crate::execute::Handler;
use crate::values::json::{Location, Node, Step};

const ARITHMETIC: &[Argument] = &[KEY, PATH, Argument::double("number")];

pub(super) const NUMINCRBY: Command<Handler> = writer("json.numincrby", |context, args, reply| {
    calculate(context, args, reply, &ADD)
})
.arity(Exactly(4))
.doc(
    "1.0.0",
    PER_MATCH,
    "Adds to the numbers at a path.",
    ARITHMETIC,
);

pub(super) const NUMMULTBY: Command<Handler> = writer("json.nummultby", |context, args, reply| {
    calculate(context, args, reply, &MULTIPLY)
})
.arity(Exactly(4))
.doc(
    "1.0.0",
    PER_MATCH,
    "Multiplies the numbers at a path.",
    ARITHMETIC,
);

pub(super) const NUMPOWBY: Command<Handler> = writer("json.numpowby", |context, args, reply| {
    calculate(context, args, reply, &RAISE)
})
.arity(Exactly(4))
.doc(
    "1.0.0",
    PER_MATCH,
    "Raises the numbers at a path to a power.",
    ARITHMETIC,
);

pub(super) const TOGGLE: Command<Handler> = writer("json.toggle", toggle).arity(Exactly(3)).doc(
    "2.0.0",
    PER_MATCH,
    "Negates the booleans at a path.",
    &[KEY, PATH],
);

pub(super) const STRAPPEND: Command<Handler> = writer("json.strappend", strappend)
    .arity(AtLeast(3))
    .flags(Flags::DENY_OOM)
    .doc(
        "1.0.0",
        PER_MATCH,
        "Appends a JSON string to the strings at a path.",
        &[KEY, PATH.optional(), Argument::string("json-string")],
    );

/// Two integers give an integer, and any other pair gives a float.
struct Operation {
    event: &'static str,
    on_integers: fn(i128, i128) -> Option<i128>,
    on_floats: fn(f64, f64) -> f64,
}

const ADD: Operation = Operation {
    event: "json.numincrby",
    on_integers: i128::checked_add,
    on_floats: |left, right| left + right,
};
const MULTIPLY: Operation = Operation {
    event: "json.nummultby",
    on_integers: i128::checked_mul,
    on_floats: |left, right| left * right,
};
const RAISE: Operation = Operation {
    event: "json.numpowby",
    on_integers: |base, exponent| base.checked_pow(exponent.try_into().ok()?),
    on_floats: f64::powf,
};

impl Operation {
    /// RedisJSON has packed arrays of numbers with rules of their own: integers stay exact up to
    /// `u64::MAX`, and an infinite result is an overflow.
    fn apply(&self, location: &Location, left: &Node, right: &Node) -> Result<Node, JsonError> {
        let is_element = matches!(location.0.last(), Some(Step::Index(_)));
        let exact = |node: &Node| match *node {
            Node::Integer(number) => Some(i128::from(number)),
            Node::Unsigned(number) if is_element => Some(i128::from(number)),
            _ => None,
        };
        if let Some((left, right)) = exact(left).zip(exact(right)) {
            let result = (self.on_integers)(left, right).ok_or(JsonError::Overflow)?;
            return match (i64::try_from(result), u64::try_from(result)) {
                (Ok(result), _) => Ok(Node::Integer(result)),
                (_, Ok(result)) if is_element => Ok(Node::Unsigned(result)),
                _ => Err(JsonError::Overflow),
            };
        }
        let operands = left.as_f64().zip(right.as_f64());
        let (left, right) = operands.ok_or(JsonError::NotANumber)?;
        match (self.on_floats)(left, right) {
            result if result.is_finite() => Ok(Node::Float(result)),
            _ if is_element => Err(JsonError::Overflow),
            _ => Err(JsonError::NotFinite),
        }
    }
}

/// The result of the command whose lower-case name ends with `verb`, unless it fails.
pub(crate) fn arithmetic(
    verb: &[u8],
    location: &Location,
    left: &Node,
    right: &Node,
) -> Option<Node> {
    let mut operations = [ADD, MULTIPLY, RAISE].into_iter();
    let operation = operations.find(|it| it.event.as_bytes().ends_with(verb))?;
    operation.apply(location, left, right).ok()
}

fn calculate(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
    operation: &Operation,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let path = PathArgument::new(args.next()?)?;
    // A bad operand is an error only if there is a number to apply it to.
    let right = operand(utf8(args.next()?)?, limits(context.keyspace));
    // A number that matches twice is changed twice, and the second change may overflow.
    let mut planned: BTreeMap<Location, Node> = BTreeMap::new();
    let targets = Targets::find(context, key, path, |_, location, node| {
        if node.as_f64().is_none() {
            return Ok(false);
        }
        let left = planned.entry(location.clone()).or_insert(node.clone());
        *left = operation.apply(location, left, right.as_ref().map_err(Clone::clone)?)?;
        Ok(true)
    })?;
    let shape = match reply.protocol() {
        Protocol::Resp2 => Shape::of(path),
        Protocol::Resp3 => Shape::All,
    };
    let targets = targets.or_error(shape, "does not contains a number")?;
    let results = targets.edit(context, operation.event, |editor, location| {
        editor.replace(location, |left| {
            operation.apply(location, left, right.as_ref().ok()?).ok()
        })
    });
    match (reply.protocol(), shape) {
        (Protocol::Resp3, _) => results.reply(shape, reply, write_number),
        (_, Shape::Last) => results.reply(shape, reply, |reply, it| reply.bulk(&it.to_text())),
        (_, Shape::All) => {
            let null = Node::Null;
            let numbers = results.iter().map(|result| result.unwrap_or(&null));
            Output::new(reply, usize::MAX).text(|printer| printer.array(numbers))?;
        }
    }
    Ok(())
}

fn toggle(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let path = PathArgument::new(args.next()?)?;
    let shape = Shape::of(path);
    let negated = |node: &Node| match node {
        Node::Bool(value) => Some(Node::Bool(!value)),
        _ => None,
    };
    let targets = Targets::find(context, key, path, |_, _, node| Ok(negated(node).is_some()))?;
    let targets = targets.or_error(shape, "not a bool")?;
    let results = targets.edit(context, "json.toggle", |editor, location| {
        editor.replace(location, negated)
    });
    results.reply(shape, reply, |reply, node| match shape {
        Shape::Last => reply.bulk(&node.to_text()),
        Shape::All => reply.integer(matches!(node, Node::Bool(true)).into()),
    });
    Ok(())
}

fn strappend(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let path = match args.remaining() {
        1 => PathArgument::LEGACY_ROOT,
        _ => PathArgument::new(args.next()?)?,
    };
    let (shape, text) = (Shape::of(path), utf8(args.next()?)?);
    let suffix = operand(text, limits(context.keyspace)).and_then(|node| {
        node.as_text()
            .cloned()
            .ok_or(JsonError::ValueType("string"))
    });
    let targets = Targets::find(context, key, path, |allowance, _, node| {
        if node.as_text().is_none() {
            return Ok(false);
        }
        let suffix = suffix.as_ref().map_err(Clone::clone)?;
        allowance.resize(Resize::adding(suffix.len()))?;
        Ok(true)
    })?;
    let targets = targets.or_error(shape, "not a string")?;
    let results = targets.edit(context, "json.strappend", |editor, location| {
        let len = editor.edit(location, |node| match (node, &suffix) {
            (Node::String(string), Ok(suffix)) => {
                string.append(suffix.as_bytes());
                Some(string.len())
            }
            _ => None,
        })?;
        editor.log("JSON.STRAPPEND", &location.to_path(), &[text]);
        Some(len)
    });
    results.reply_lengths(shape, reply);
    Ok(())
}
