//! The parser's position in a query, and the smallest parts of the language. There is no token
//! stream, because a byte means different things in text, in a tag and in a range.

use super::{Dialect, Probe, Syntax};
use crate::arguments::is;
use crate::error::{SearchError, excerpt};
use crate::limits::Budget;
use crate::schema::Schema;
use crate::text;

/// The punctuation that has a meaning. Any other separates words, like a space.
const OPERATORS: &[u8] = b"\"|(){}[]:;-~*%@$";

pub(super) struct Parser<'a> {
    pub(super) query: &'a [u8],
    pub(super) at: usize,
    pub(super) depth: usize,
    /// Whether a bare stopword is a condition here.
    pub(super) keeps_stopwords: bool,
    pub(super) schema: &'a Schema,
    pub(super) syntax: &'a Syntax<'a>,
    pub(super) budget: &'a mut Budget,
    pub(super) probes: Vec<Probe>,
}

impl<'a> Parser<'a> {
    pub(super) fn rest(&self) -> &'a [u8] {
        &self.query[self.at..]
    }

    pub(super) fn take(&mut self, len: usize) -> &'a [u8] {
        let taken = &self.rest()[..len];
        self.at += len;
        taken
    }

    pub(super) fn error(&self) -> SearchError {
        let near = match self.rest() {
            [] => "the end".to_owned(),
            rest => excerpt(rest),
        };
        SearchError::Syntax { at: self.at, near }
    }

    pub(super) fn skip_spaces(&mut self) {
        self.at = self.query.len() - self.rest().trim_ascii_start().len();
    }

    /// Skips what separates words, and returns the next byte.
    pub(super) fn peek(&mut self) -> Option<u8> {
        loop {
            let rest = self.rest();
            let byte = *rest.first()?;
            let starts_word = text::word_len(&rest[..rest.len().min(2)]) > 0;
            if starts_word
                || OPERATORS.contains(&byte)
                || self.is_at_quote()
                || rest.starts_with(b"=>")
            {
                return Some(byte);
            }
            self.at += 1;
        }
    }

    /// Consumes `symbol` if it follows directly.
    pub(super) fn accept_adjacent(&mut self, symbol: &str) -> bool {
        let is_next = self.rest().starts_with(symbol.as_bytes());
        self.at += if is_next { symbol.len() } else { 0 };
        is_next
    }

    /// Consumes `symbol` if it follows after any spaces.
    pub(super) fn accept(&mut self, symbol: &str) -> bool {
        self.skip_spaces();
        self.accept_adjacent(symbol)
    }

    pub(super) fn expect(&mut self, symbol: &str) -> Result<(), SearchError> {
        if self.accept(symbol) {
            Ok(())
        } else {
            Err(self.error())
        }
    }

    /// Consumes all of `symbols`, in any case, or nothing.
    pub(super) fn accept_all(&mut self, symbols: &[&str]) -> bool {
        self.skip_spaces();
        let mut rest = self.rest();
        for symbol in symbols {
            rest = rest.trim_ascii_start();
            if !rest
                .split_off(..symbol.len())
                .is_some_and(|it| is(it, symbol))
            {
                return false;
            }
        }
        self.at = self.query.len() - rest.len();
        true
    }

    /// The word that follows directly, without its escapes.
    pub(super) fn word(&mut self) -> Result<Vec<u8>, SearchError> {
        match text::word_len(self.rest()) {
            0 => Err(self.error()),
            len => Ok(text::unescape(self.take(len))),
        }
    }

    /// A single quote that is never closed is an apostrophe.
    pub(super) fn is_at_quote(&self) -> bool {
        match self.rest() {
            [b'\'', rest @ ..] => {
                self.syntax.dialect == Dialect::Two && len_until(rest, b"'").is_some()
            }
            rest => rest.starts_with(b"\""),
        }
    }

    /// The text between the quote that follows and its partner, with its escapes.
    pub(super) fn quoted(&mut self) -> Result<&'a [u8], SearchError> {
        let (quote, inside) = self.rest().split_at(1);
        let len = len_until(inside, quote).ok_or_else(|| self.error())?;
        self.at += len + 2;
        Ok(&inside[..len])
    }

    /// The value of the parameter whose name follows a `$`.
    pub(super) fn parameter(&mut self) -> Result<&'a [u8], SearchError> {
        let name = self.word()?;
        let value = self.syntax.parameters.get(&name[..]).copied();
        let value = value.ok_or_else(|| SearchError::NoParameter(excerpt(&name)))?;
        self.budget.spend(value.len())?;
        Ok(value)
    }

    /// A number, a name or a parameter's value.
    pub(super) fn operand(&mut self) -> Result<&'a [u8], SearchError> {
        if self.accept("$") {
            return self.parameter();
        }
        match len_until(self.rest(), b" \t\r\n,;|()]}=").unwrap_or(self.rest().len()) {
            0 => Err(self.error()),
            len => Ok(self.take(len)),
        }
    }

    /// The position of the field whose name follows an `@` or a `|`.
    pub(super) fn field(&mut self) -> Result<usize, SearchError> {
        let at = self.at - 1;
        let mut name = self.word()?;
        // LangChain.js does not escape the dot in `@metadata.user`.
        while self.accept_adjacent(".") {
            name.push(b'.');
            name.extend(self.word()?);
        }
        self.budget.spend(self.schema.fields.len())?;
        let unknown = || SearchError::UnknownField {
            at,
            name: excerpt(&name),
        };
        self.schema.position(&name).ok_or_else(unknown)
    }

    pub(super) fn refuse_wildcard(&self) -> Result<(), SearchError> {
        match self.rest() {
            [b'w', b'\'' | b'"', ..] => Err(SearchError::Unsupported(
                "wildcard matching (w'...')".into(),
            )),
            _ => Ok(()),
        }
    }
}

/// The position of the first of `ends` that is not escaped.
pub(crate) fn len_until(text: &[u8], ends: &[u8]) -> Option<usize> {
    let mut at = 0;
    loop {
        match text.get(at)? {
            b'\\' => at += 2,
            byte if ends.contains(byte) => return Some(at),
            _ => at += 1,
        }
    }
}
