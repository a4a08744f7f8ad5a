//! The arguments that the JSON commands share: keys, paths, values and indexes.

use std::borrow::Cow;

use crate::args::Args;
use crate::command::Argument;
use crate::error::{CommandError, JsonError};
use crate::keyspace::{Keyspace, Mode};
use crate::number::parse_i64;
use crate::value::{Collection, ValueRef};
use crate::values::json::{self, Budget, Document, Limits, Node, Path, Precision, View};

pub(super) const KEY: Argument = Argument::key("key");
pub(super) const PATH: Argument = Argument::string("path");
pub(super) const VALUE: Argument = Argument::string("json");
pub(super) const KEY_AND_PATH: &[Argument] = &[KEY, PATH.optional()];
pub(super) const PER_MATCH: &str =
    "O(1) for a path to one value, O(N) for a path that searches N values";

/// The limits in force. Replay has none, because the leader's settings may have been wider.
pub(super) fn limits(keyspace: &Keyspace) -> Limits {
    match keyspace.mode() {
        Mode::Replay => Limits::WIDEST,
        _ => keyspace.options.json,
    }
}

/// The document in a key, if the key exists.
pub(crate) fn document_of(value: Option<ValueRef<'_>>) -> Result<Option<&Document>, JsonError> {
    let document = value.map(|value| Document::of(value).ok_or(JsonError::KeyType));
    document.transpose()
}

/// The next argument, which must be there.
pub(super) fn required<'a>(args: &mut Args<'a>) -> Result<&'a [u8], CommandError> {
    args.next().map_err(|_| wrong_arity(args))
}

pub(super) fn wrong_arity(args: &Args<'_>) -> CommandError {
    let name = String::from_utf8_lossy(args.name()).to_ascii_lowercase();
    CommandError::WrongArity(name.into())
}

pub(super) fn utf8(word: &[u8]) -> Result<&[u8], JsonError> {
    str::from_utf8(word)
        .map(str::as_bytes)
        .map_err(|_| JsonError::NotUtf8)
}

pub(super) fn integer(word: &[u8]) -> Result<i64, JsonError> {
    parse_i64(word).ok_or(JsonError::NotAnInteger)
}

/// Parses a value that a command computes with. RedisJSON gives these errors a code.
pub(super) fn operand(text: &[u8], limits: Limits) -> Result<Node, JsonError> {
    json::parse(text, limits, None).map_err(|error| match error {
        JsonError::Text(problem) => JsonError::Operand(problem),
        other => other,
    })
}

/// A value that a command stores.
pub(super) struct NewValue<'a> {
    pub(super) node: Node,
    pub(super) depth: usize,
    /// The JSON text to log.
    pub(super) text: Cow<'a, [u8]>,
}

impl<'a> NewValue<'a> {
    pub(super) fn parse(
        text: &'a [u8],
        limits: Limits,
        precision: Option<Precision>,
    ) -> Result<Self, JsonError> {
        let node = json::parse(text, limits, precision)?;
        Ok(Self {
            depth: node.depth(),
            text: precision.map_or(text.into(), |_| node.to_text().into()),
            node,
        })
    }
}

/// A path as the client gave it. Commands parse it only once they have found the key.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PathArgument<'a> {
    pub(super) text: &'a [u8],
}

impl<'a> PathArgument<'a> {
    /// The default path.
    pub(super) const LEGACY_ROOT: Self = Self { text: b"." };

    pub(crate) fn new(text: &'a [u8]) -> Result<Self, JsonError> {
        utf8(text).map(|text| Self { text })
    }

    /// The next argument, or the default if there is none.
    pub(super) fn optional(args: &mut Args<'a>) -> Result<Self, JsonError> {
        args.next().map_or(Ok(Self::LEGACY_ROOT), Self::new)
    }

    /// A legacy path gets one result, and a JSONPath gets an array with one for each match.
    pub(super) const fn is_legacy(self) -> bool {
        !matches!(self.text, [b'$'] | [b'$', b'.' | b'[', ..])
    }

    pub(super) const fn is_root(self) -> bool {
        matches!(self.text, [b'$' | b'.'])
    }

    pub(crate) fn parse(self, budget: &mut Budget) -> Result<Path, JsonError> {
        let prefix: &[u8] = match self.text {
            b"." => return Path::parse(b"$", budget),
            _ if !self.is_legacy() => return Path::parse(self.text, budget),
            [b'.', ..] => b"$",
            _ => b"$.",
        };
        Path::parse(&[prefix, self.text].concat(), budget)
    }

    /// The values that a reply covers: all matches, or the first one of a legacy path.
    pub(super) fn select<'d>(
        self,
        view: &'d View<'_>,
        budget: &mut Budget,
    ) -> Result<Vec<&'d Node>, JsonError> {
        let mut matches = view.select(&self.parse(budget)?, budget)?;
        if self.is_legacy() {
            matches.truncate(1);
        }
        Ok(matches)
    }
}

/// Turns a malformed path into `None`, where RedisJSON ignores one. A limit remains an error.
pub(super) fn unless_malformed<T>(result: Result<T, JsonError>) -> Result<Option<T>, JsonError> {
    match result {
        Err(JsonError::PathSyntax { .. }) => Ok(None),
        other => other.map(Some),
    }
}
