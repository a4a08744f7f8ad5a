//! Conditions on the current value of a string (IFEQ, IFNE, IFDEQ, IFDNE), and the commands DIGEST,
//! DELEX and DELIFEQ.
//!
//! The log never has a condition: it gets a plain SET or DEL, or nothing. A failed condition is a
//! read, so its reply waits for the commit of the value that it saw.

use holdfast_resp::Reply;
use twox_hash::XxHash3_64;

use crate::args::Args;
use crate::command::Arity::{AtLeast, Exactly};
use crate::command::{Argument, Command, Group, KeyAccess, KeySpec};
use crate::context::{ReadContext, WriteContext};
use crate::error::{CommandError, DataError};
use crate::execute::Handler;
use crate::keyspace::Key;
use crate::notify::NotifyClasses;
use crate::values::string::{IntegerText, StringRef};

/// The length of a digest in hexadecimal digits.
const DIGEST_LEN: usize = 16;

pub(super) const IFEQ: Argument = Argument::string("ifeq-value").token("IFEQ");
pub(super) const IFNE: Argument = Argument::string("ifne-value").token("IFNE");
pub(super) const IFDEQ: Argument = Argument::integer("ifdeq-digest").token("IFDEQ");
pub(super) const IFDNE: Argument = Argument::integer("ifdne-digest").token("IFDNE");

pub(super) const DIGEST: Command<Handler> = Command::read("digest", Group::String, digest)
    .arity(Exactly(2))
    .keys(&[KeySpec::READ])
    .fast()
    .doc(
        "8.4.0",
        "O(N) where N is the length of the string",
        "Returns the XXH3 hash of a string, for IFDEQ and IFDNE.",
        &[Argument::key("key")],
    );

pub(super) const DELEX: Command<Handler> = Command::write("delex", Group::String, delex)
    .arity(AtLeast(2))
    .keys(&[KeySpec::DELETE.variable_flags()])
    .key_finder(delex_keys)
    .fast()
    .logs_arguments()
    .doc(
        "8.4.0",
        "O(N) where N is the length of the compared string",
        "Deletes a key if its value or digest meets a condition.",
        &[
            Argument::key("key"),
            Argument::one_of("condition", &[IFEQ, IFNE, IFDEQ, IFDNE]).optional(),
        ],
    );

pub(super) const DELIFEQ: Command<Handler> = Command::write("delifeq", Group::String, delifeq)
    .arity(Exactly(3))
    .keys(&[KeySpec::REMOVE])
    .fast()
    .logs_arguments()
    .doc(
        "9.0.0",
        "O(N) where N is the length of the compared string",
        "Deletes a key if it holds the given string.",
        &[Argument::key("key"), Argument::string("value")],
    );

/// How the current value must relate to an operand.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Comparison {
    Equal,
    NotEqual,
    DigestEqual,
    DigestNotEqual,
}

impl Comparison {
    /// The comparison that a keyword names.
    pub(super) fn named(word: &[u8]) -> Option<Self> {
        let keywords = [
            ("IFEQ", Self::Equal),
            ("IFNE", Self::NotEqual),
            ("IFDEQ", Self::DigestEqual),
            ("IFDNE", Self::DigestNotEqual),
        ];
        let is_word = |(keyword, _): &(&str, Self)| word.eq_ignore_ascii_case(keyword.as_bytes());
        keywords.into_iter().find(is_word).map(|(_, it)| it)
    }

    /// Whether it holds for the current value. A missing key differs from every operand.
    pub(super) fn holds(
        self,
        current: Option<StringRef<'_>>,
        operand: &[u8],
    ) -> Result<bool, CommandError> {
        let is_equal = match (current, self) {
            (None, _) => false,
            (Some(string), Self::Equal | Self::NotEqual) => {
                string.bytes(&mut IntegerText::default()) == operand
            }
            (Some(_), _) if operand.len() != DIGEST_LEN => {
                return Err(DataError::DigestLength.into());
            }
            (Some(string), _) => operand.eq_ignore_ascii_case(digest_of(string).as_bytes()),
        };
        Ok(is_equal == matches!(self, Self::Equal | Self::DigestEqual))
    }
}

fn digest_of(string: StringRef<'_>) -> String {
    let hash = XxHash3_64::oneshot(string.bytes(&mut IntegerText::default()));
    format!("{hash:0DIGEST_LEN$x}")
}

fn digest(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let digest = context.string(context.key(args.next()?))?.map(digest_of);
    reply.bulk_or_null(digest.as_ref().map(String::as_bytes));
    Ok(())
}

/// DELEX looks at the value only if it has a condition.
fn delex_keys(words: &[&[u8]]) -> Vec<(usize, KeyAccess)> {
    let mut options = words.iter().skip(2);
    let spec = if options.any(|word| Comparison::named(word).is_some()) {
        KeySpec::DELETE
    } else {
        KeySpec::REMOVE
    };
    words.get(1).map(|_| (1, spec.access)).into_iter().collect()
}

fn delex(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let is_met = match *args.take_rest() {
        [] => context.exists(key),
        // As in Redis, the key is checked before the keyword.
        [keyword, operand] => match context.reading(&[key]).string(key) {
            Ok(None) => false,
            Ok(current) => Comparison::named(keyword)
                .ok_or(DataError::UnknownComparison)?
                .holds(current, operand)?,
            Err(_) => return Err(DataError::ComparedNotString.into()),
        },
        _ => return Err(CommandError::WrongArity("delex".into())),
    };
    reply.integer(i64::from(is_met && delete(context, key)));
    Ok(())
}

fn delifeq(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (key, operand) = (context.key(args.next()?), args.next()?);
    let is_met = Comparison::Equal.holds(context.string(key)?, operand)?;
    reply.integer(i64::from(is_met && delete(context, key)));
    Ok(())
}

/// Deletes a key as DEL does. Returns whether it existed.
pub(super) fn delete(context: &mut WriteContext<'_>, key: Key<'_>) -> bool {
    let existed = context.remove(key);
    if existed {
        context.changed(key, NotifyClasses::GENERIC, "del");
        context.log(&[b"DEL", key.bytes]);
    }
    existed
}
