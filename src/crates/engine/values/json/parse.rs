//! Parses JSON text (RFC 8259) with RedisJSON's error messages.
//!
//! `serde_json` does not fit: without a feature that would apply to the whole workspace, it may
//! change the last bit of a float, so a node that loaded a snapshot would differ from the others.
//! Its nesting limit is also fixed.

use std::sync::Arc;

use super::array::Array;
use super::object::Object;
use super::{DEPTH_MAX, Limits, Node, Precision, Text};
use crate::error::JsonError;

const VALUE_CUT: &str = "EOF while parsing a value";
const STRING_CUT: &str = "EOF while parsing a string";
const OBJECT_CUT: &str = "EOF while parsing an object";
const BAD_NUMBER: &str = "invalid number";
const BAD_ESCAPE: &str = "invalid escape";
const LONE_SURROGATE: &str = "lone leading surrogate in hex escape";

/// Parses one value. With a `precision`, the leading numbers of each array are rounded to it.
pub(crate) fn parse(
    text: &[u8],
    limits: Limits,
    precision: Option<Precision>,
) -> Result<Node, JsonError> {
    let mut parser = Parser::new(text, limits, precision)?;
    let node = parser.value(limits.depth_max.min(DEPTH_MAX))?;
    match parser.next_token() {
        None => Ok(node),
        Some(_) => Err(parser.error("trailing characters")),
    }
}

/// The text without whatever follows its first value. Malformed text is returned whole.
pub(crate) fn first_value(text: &[u8], limits: Limits) -> &[u8] {
    let end = Parser::new(text, limits, None).and_then(|mut parser| {
        parser.value(limits.depth_max.min(DEPTH_MAX))?;
        Ok(parser.at)
    });
    end.ok().and_then(|end| text.get(..end)).unwrap_or(text)
}

struct Parser<'a> {
    text: &'a str,
    at: usize,
    /// A tree can be many times larger than its text, so the limit applies while it grows.
    bytes_left: usize,
    precision: Option<Precision>,
    unescaped: Vec<u8>,
}

impl<'a> Parser<'a> {
    fn new(
        text: &'a [u8],
        limits: Limits,
        precision: Option<Precision>,
    ) -> Result<Self, JsonError> {
        Ok(Self {
            text: str::from_utf8(text).map_err(|_| JsonError::NotUtf8)?,
            at: 0,
            bytes_left: limits.bytes_max,
            precision,
            unescaped: Vec::new(),
        })
    }

    fn value(&mut self, depth_left: usize) -> Result<Node, JsonError> {
        let inner_depth = depth_left.checked_sub(1).ok_or(JsonError::TooDeep);
        let scalar = match self.next_token() {
            None => return Err(self.error(VALUE_CUT)),
            Some(b'[') => return self.array(inner_depth?),
            Some(b'{') => return self.object(inner_depth?),
            Some(b'"') => Node::String(self.string()?),
            Some(b'n') => self.word(b"ull", Node::Null)?,
            Some(b't') => self.word(b"rue", Node::Bool(true))?,
            Some(b'f') => self.word(b"alse", Node::Bool(false))?,
            Some(b'-' | b'0'..=b'9') => self.number()?,
            Some(_) => return Err(self.error("expected value")),
        };
        self.spend(scalar.bytes())?;
        Ok(scalar)
    }

    fn array(&mut self, depth_left: usize) -> Result<Node, JsonError> {
        self.spend(size_of::<Node>() + Array::default().bytes())?;
        let mut elements = Vec::new();
        let mut precision = self.precision;
        while self.has_item(b']', elements.len())? {
            let mut element = self.value(depth_left)?;
            match precision.zip(element.as_f64()) {
                Some((precision, number)) => element = self.narrow(number, precision)?,
                None => precision = None,
            }
            elements.push(element);
        }
        Ok(Node::Array(Arc::new(Array::new(elements))))
    }

    fn narrow(&self, number: f64, precision: Precision) -> Result<Node, JsonError> {
        let error = || self.error(&format!("value out of range for {}", precision.name));
        precision.narrow(number).map(Node::Float).ok_or_else(error)
    }

    fn object(&mut self, depth_left: usize) -> Result<Node, JsonError> {
        let mut object = Object::default();
        self.spend(size_of::<Node>() + object.bytes())?;
        while self.has_item(b'}', object.len())? {
            let name = self.name()?;
            object.set(name, self.value(depth_left)?);
        }
        object.shrink();
        Ok(Node::Object(Arc::new(object)))
    }

    /// Reads a member's name and the colon after it.
    fn name(&mut self) -> Result<Text, JsonError> {
        match self.next_token() {
            Some(b'"') => {}
            Some(_) => return Err(self.error("key must be a string")),
            None => return Err(self.error(VALUE_CUT)),
        }
        let name = self.string()?;
        self.spend(name.bytes())?;
        match self.next_token() {
            Some(b':') => Ok(name),
            Some(_) => Err(self.error("expected `:`")),
            None => Err(self.error(OBJECT_CUT)),
        }
    }

    /// Reads the comma before an item, or the byte that closes the container.
    fn has_item(&mut self, close: u8, items_count: usize) -> Result<bool, JsonError> {
        match self.next_token() {
            None if close == b'}' => Err(self.error(OBJECT_CUT)),
            None => Err(self.error("EOF while parsing a list")),
            Some(byte) if byte == close => Ok(false),
            Some(_) if items_count == 0 => {
                self.at -= 1;
                Ok(true)
            }
            Some(b',') => {
                self.skip_whitespace();
                match self.accept(close) {
                    true => Err(self.error("trailing comma")),
                    false => Ok(true),
                }
            }
            Some(_) => Err(self.error(&format!("expected `,` or `{}`", char::from(close)))),
        }
    }

    fn word(&mut self, rest: &[u8], node: Node) -> Result<Node, JsonError> {
        for &expected in rest {
            if self.next_or(VALUE_CUT)? != expected {
                return Err(self.error("expected ident"));
            }
        }
        Ok(node)
    }

    /// Reads a number whose first byte is already read.
    fn number(&mut self) -> Result<Node, JsonError> {
        self.at -= 1;
        let start = self.at;
        self.accept(b'-');
        if !self.accept(b'0') {
            self.digits()?;
        } else if self.peek().is_some_and(|byte| byte.is_ascii_digit()) {
            self.at += 1;
            return Err(self.error(BAD_NUMBER));
        }
        let integer_end = self.at;
        if self.accept(b'.') {
            self.digits()?;
        }
        if self.accept(b'e') || self.accept(b'E') {
            self.at += usize::from(matches!(self.peek(), Some(b'+' | b'-')));
            self.digits()?;
        }
        let text = &self.text[start..self.at];
        if self.at == integer_end && text != "-0" {
            let signed = text.parse().map(Node::Integer);
            if let Ok(integer) = signed.or_else(|_| text.parse().map(Node::Unsigned)) {
                return Ok(integer);
            }
        }
        match text.parse::<f64>() {
            Ok(number) if number.is_finite() => Ok(Node::Float(number)),
            _ => Err(self.error("number out of range")),
        }
    }

    fn digits(&mut self) -> Result<(), JsonError> {
        if !self.next_or(VALUE_CUT)?.is_ascii_digit() {
            return Err(self.error(BAD_NUMBER));
        }
        self.skip_while(|byte| byte.is_ascii_digit());
        Ok(())
    }

    /// Reads a string whose opening quote is already read.
    fn string(&mut self) -> Result<Text, JsonError> {
        self.unescaped.clear();
        loop {
            let start = self.at;
            self.skip_while(|byte| !matches!(byte, b'"' | b'\\' | ..0x20));
            let plain = &self.text.as_bytes()[start..self.at];
            let end = self.next_or(STRING_CUT)?;
            if end == b'"' && self.unescaped.is_empty() {
                return Ok(Text::new(plain));
            }
            self.unescaped.extend_from_slice(plain);
            match end {
                b'"' => return Ok(Text::new(&self.unescaped)),
                b'\\' => {
                    let mut buffer = [0; 4];
                    let encoded = self.escape()?.encode_utf8(&mut buffer);
                    self.unescaped.extend_from_slice(encoded.as_bytes());
                }
                _ => {
                    let problem = r"control character (\u0000-\u001F) found while parsing a string";
                    return Err(self.error(problem));
                }
            }
        }
    }

    fn escape(&mut self) -> Result<char, JsonError> {
        Ok(match self.next_or(STRING_CUT)? {
            byte @ (b'"' | b'\\' | b'/') => byte.into(),
            b'b' => '\x08',
            b'f' => '\x0c',
            b'n' => '\n',
            b'r' => '\r',
            b't' => '\t',
            b'u' => return self.unicode_escape(),
            _ => return Err(self.error(BAD_ESCAPE)),
        })
    }

    fn unicode_escape(&mut self) -> Result<char, JsonError> {
        let mut code = self.hex_digits()?;
        if (0xd800..0xdc00).contains(&code) {
            if self.next_or(STRING_CUT)? != b'\\' || self.next_or(STRING_CUT)? != b'u' {
                return Err(self.error("unexpected end of hex escape"));
            }
            let low = self.hex_digits()?;
            if !(0xdc00..0xe000).contains(&low) {
                return Err(self.error(LONE_SURROGATE));
            }
            code = 0x10000 + ((code - 0xd800) << 10) + (low - 0xdc00);
        }
        char::from_u32(code).ok_or_else(|| self.error(LONE_SURROGATE))
    }

    fn hex_digits(&mut self) -> Result<u32, JsonError> {
        let mut code = Some(0);
        for _ in 0..4 {
            let digit = char::from(self.next_or(STRING_CUT)?).to_digit(16);
            code = code.zip(digit).map(|(code, digit)| code * 16 + digit);
        }
        code.ok_or_else(|| self.error(BAD_ESCAPE))
    }

    fn spend(&mut self, bytes: usize) -> Result<(), JsonError> {
        let left = self.bytes_left.checked_sub(bytes);
        self.bytes_left = left.ok_or(JsonError::TooLarge)?;
        Ok(())
    }

    fn peek(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
    }

    fn accept(&mut self, byte: u8) -> bool {
        let is_next = self.peek() == Some(byte);
        self.at += usize::from(is_next);
        is_next
    }

    fn next_or(&mut self, problem: &str) -> Result<u8, JsonError> {
        let byte = self.peek().ok_or_else(|| self.error(problem))?;
        self.at += 1;
        Ok(byte)
    }

    /// Reads the next byte that is not whitespace.
    fn next_token(&mut self) -> Option<u8> {
        self.skip_whitespace();
        let byte = self.peek()?;
        self.at += 1;
        Some(byte)
    }

    fn skip_whitespace(&mut self) {
        self.skip_while(|byte| matches!(byte, b' ' | b'\n' | b'\t' | b'\r'));
    }

    fn skip_while(&mut self, skips: impl Fn(u8) -> bool) {
        let rest = &self.text.as_bytes()[self.at..];
        self.at += rest.iter().take_while(|byte| skips(**byte)).count();
    }

    /// An error at the byte that was read last.
    #[cold]
    fn error(&self, problem: &str) -> JsonError {
        let lines = self.text.as_bytes()[..self.at].split(|byte| *byte == b'\n');
        let (line, column) = lines.fold((0, 0), |(count, _), line| (count + 1, line.len()));
        JsonError::Text(format!("{problem} at line {line} column {column}").into())
    }
}
