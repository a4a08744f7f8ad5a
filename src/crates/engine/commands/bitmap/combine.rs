//! BITOP: bitwise operations on strings. Shorter strings are padded with zeros.
//!
//! Older Redis replicas know only AND, OR, XOR and NOT. The other operations are logged as a sequence of
//! those where one exists, because the result may be large. Otherwise the result is logged.

use holdfast_resp::Reply;

use crate::args::Args;
use crate::command::Arity::AtLeast;
use crate::command::{Argument, ArgumentKind, Command, Flags, Group, KeySpec};
use crate::context::{ReadContext, WriteContext};
use crate::error::{CommandError, DataError};
use crate::execute::Handler;
use crate::keyspace::Key;
use crate::notify::NotifyClasses;
use crate::value::Value;
use crate::values::string::{IntegerText, StringValue};

pub(super) const BITOP: Command<Handler> = Command::write("bitop", Group::Bitmap, bitop)
    .arity(AtLeast(4))
    .flags(Flags::DENY_OOM)
    .keys(&[
        KeySpec::OVERWRITE.index(2),
        KeySpec::READ.index(3).range(-1, 1),
    ])
    .doc(
        "2.6.0",
        "O(N) where N is the number of bytes of all strings",
        "Combines strings bit by bit and stores the outcome; returns its length in bytes.",
        &[
            Argument::one_of(
                "operation",
                &[
                    Argument::word("and", "AND"),
                    Argument::word("or", "OR"),
                    Argument::word("xor", "XOR"),
                    Argument::word("not", "NOT"),
                    Argument::word("diff", "DIFF"),
                    Argument::word("diff1", "DIFF1"),
                    Argument::word("andor", "ANDOR"),
                    Argument::word("one", "ONE"),
                ],
            ),
            Argument::key("destkey"),
            Argument::new("key", ArgumentKind::Key(1)).multiple(),
        ],
    );

#[derive(Clone, Copy, PartialEq, Eq)]
enum Operation {
    And,
    Or,
    Xor,
    Not,
    /// The bits of the first source that no other has.
    Diff,
    /// The bits of the other sources that the first lacks.
    Diff1,
    /// The bits of the first source that any other has.
    AndOr,
    /// The bits that exactly one source has.
    One,
}

impl Operation {
    /// Reads the operation, and checks it against the number of sources that follow the target.
    fn read(args: &mut Args<'_>) -> Result<Self, CommandError> {
        let names = [
            ("AND", Self::And),
            ("OR", Self::Or),
            ("XOR", Self::Xor),
            ("NOT", Self::Not),
            ("DIFF", Self::Diff),
            ("DIFF1", Self::Diff1),
            ("ANDOR", Self::AndOr),
            ("ONE", Self::One),
        ];
        let found = names.into_iter().find(|(name, _)| args.accept(name));
        let (name, operation) = found.ok_or(CommandError::Syntax)?;
        let has_one_source = args.remaining() == 2;
        match operation {
            Self::Not if !has_one_source => Err(CommandError::NotOfSeveral),
            Self::Diff | Self::Diff1 | Self::AndOr if has_one_source => {
                Err(DataError::SingleSource(name).into())
            }
            _ => Ok(operation),
        }
    }

    fn apply(self, first: &[u8], others: &[&[u8]]) -> Vec<u8> {
        let any_other = || fold(Vec::new(), others, |one, two| one | two);
        match self {
            Self::And => fold(first.to_vec(), others, |one, two| one & two),
            Self::Or => fold(first.to_vec(), others, |one, two| one | two),
            Self::Xor => fold(first.to_vec(), others, |one, two| one ^ two),
            Self::Not => first.iter().map(|byte| !byte).collect(),
            Self::Diff => fold(any_other(), &[first], |any, first| first & !any),
            Self::Diff1 => fold(any_other(), &[first], |any, first| any & !first),
            Self::AndOr => fold(any_other(), &[first], |any, first| any & first),
            Self::One => exactly_one(first, others),
        }
    }
}

/// Combines `result` with each of `strings` in turn.
fn fold(mut result: Vec<u8>, strings: &[&[u8]], combine: impl Fn(u8, u8) -> u8) -> Vec<u8> {
    for bytes in strings {
        result.resize(result.len().max(bytes.len()), 0);
        let (shared, alone) = result.split_at_mut(bytes.len());
        for (one, two) in shared.iter_mut().zip(*bytes) {
            *one = combine(*one, *two);
        }
        for one in alone {
            *one = combine(*one, 0);
        }
    }
    result
}

fn exactly_one(first: &[u8], others: &[&[u8]]) -> Vec<u8> {
    let (mut any, mut several) = (first.to_vec(), Vec::new());
    for bytes in others {
        any.resize(any.len().max(bytes.len()), 0);
        several.resize(any.len(), 0);
        for ((any, several), byte) in any.iter_mut().zip(&mut several).zip(*bytes) {
            *several |= *any & byte;
            *any |= byte;
        }
    }
    fold(any, &[&several], |any, several| any & !several)
}

fn bitop(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let operation = Operation::read(args)?;
    let (target, names) = (context.key(args.next()?), args.take_rest());
    let sources: Vec<_> = names.iter().map(|name| context.key(name)).collect();
    let combined = combine(&context.reading(&sources), &sources, operation)?;
    reply.integer(i64::try_from(combined.len()).unwrap_or(i64::MAX));
    if !combined.is_empty() {
        log(context, operation, target.bytes, names, &combined);
        let value = Value::String(StringValue::Edited(combined));
        context.overwrite(target, value);
        context.changed(target, NotifyClasses::STRING, "set");
    } else if context.remove(target) {
        context.changed(target, NotifyClasses::GENERIC, "del");
        log(context, operation, target.bytes, names, &[]);
    }
    Ok(())
}

fn combine(
    context: &ReadContext<'_>,
    sources: &[Key<'_>],
    operation: Operation,
) -> Result<Vec<u8>, CommandError> {
    let mut texts: Vec<_> = sources.iter().map(|_| IntegerText::default()).collect();
    let mut strings = Vec::with_capacity(sources.len());
    for (&source, text) in sources.iter().zip(&mut texts) {
        strings.push(match context.string(source)? {
            Some(string) => string.bytes(text),
            None => &[],
        });
    }
    let (first, others) = strings.split_first().ok_or(CommandError::Syntax)?;
    Ok(operation.apply(first, others))
}

fn log(
    context: &mut WriteContext<'_>,
    operation: Operation,
    target: &[u8],
    sources: &[&[u8]],
    result: &[u8],
) {
    let (first, others) = (sources[0], &sources[1..]);
    let with_first = [target, first];
    let steps: &[(&str, &[&[u8]])] = match operation {
        Operation::And | Operation::Or | Operation::Xor | Operation::Not => {
            return context.log_as_given();
        }
        _ if result.is_empty() => return context.log(&[b"DEL", target]),
        Operation::One if sources.len() <= 2 => &[("XOR", sources)],
        // The first step writes the target, and the later ones need the first source unchanged.
        Operation::Diff if target != first => {
            &[("OR", others), ("AND", &with_first), ("XOR", &with_first)]
        }
        Operation::Diff1 if target != first => &[("OR", sources), ("XOR", &with_first)],
        Operation::AndOr if target != first => &[("OR", others), ("AND", &with_first)],
        _ => return context.log(&[b"SET", target, result]),
    };
    for &(name, keys) in steps {
        let head: [&[u8]; 3] = [b"BITOP", name.as_bytes(), target];
        context.log(&[&head[..], keys].concat());
    }
}
