//! `cjson.decode`: JSON to Lua values.

use std::borrow::Cow;

use super::{ARRAY_METATABLE, DEPTH_LIMIT, Invalid, Settings, number};
use crate::ffi::{Frame, Room, Table};
use crate::native::{NativeError, Returned, Value, text};

/// Pushes the value of a document.
pub(super) fn read(frame: &Frame<'_>, json: &[u8], settings: &Settings) -> Returned {
    if let [0, ..] | [_, 0, ..] = json {
        return text("JSON parser does not support UTF-16 or UTF-32");
    }
    let mut reader = Reader {
        frame,
        json,
        at: 0,
        start_of_last: 0,
        wrong_at: 0,
        settings,
    };
    reader.value(0)?;
    match reader.token()? {
        Token::End => Ok(()),
        _ => reader.expected("the end"),
    }
}

/// A JSON token.
#[derive(Debug)]
enum Token<'a> {
    ObjectBegin,
    ObjectEnd,
    ArrayBegin,
    ArrayEnd,
    Colon,
    Comma,
    String(Cow<'a, [u8]>),
    Number(f64),
    Boolean(bool),
    Null,
    End,
    Invalid(&'static str),
}

impl Token<'_> {
    /// The name that lua-cjson uses in errors.
    const fn name(&self) -> &'static str {
        match self {
            Self::ObjectBegin => "T_OBJ_BEGIN",
            Self::ObjectEnd => "T_OBJ_END",
            Self::ArrayBegin => "T_ARR_BEGIN",
            Self::ArrayEnd => "T_ARR_END",
            Self::Colon => "T_COLON",
            Self::Comma => "T_COMMA",
            Self::String(_) => "T_STRING",
            Self::Number(_) => "T_NUMBER",
            Self::Boolean(_) => "T_BOOLEAN",
            Self::Null => "T_NULL",
            Self::End => "T_END",
            Self::Invalid(what) => what,
        }
    }
}

struct Reader<'a> {
    frame: &'a Frame<'a>,
    json: &'a [u8],
    at: usize,
    /// The offset of the last token.
    start_of_last: usize,
    /// The offset to report in an error.
    wrong_at: usize,
    settings: &'a Settings,
}

impl<'a> Reader<'a> {
    fn rest(&self) -> &'a [u8] {
        self.json.get(self.at..).unwrap_or_default()
    }

    /// Fails with "Expected X but found Y" for the last token.
    fn expected<R>(&mut self, what: &str) -> Result<R, NativeError> {
        // Read the token again to get its name.
        let at = self.at;
        self.at = self.start_of_last;
        let found = self.token()?;
        let message = format!(
            "Expected {what} but found {} at character {}",
            found.name(),
            self.wrong_at + 1
        );
        self.at = at;
        text(message)
    }

    fn value(&mut self, depth: usize) -> Returned {
        let token = self.token()?;
        self.value_of(token, depth)
    }

    fn value_of(&mut self, token: Token<'_>, depth: usize) -> Returned {
        self.frame.take_steps(1)?;
        let frame = self.frame;
        match token {
            Token::String(string) => frame.push(Value::String(&string)),
            Token::Number(number) => frame.push(Value::Number(number)),
            Token::Boolean(value) => frame.push(Value::Boolean(value)),
            Token::Null => frame.push(Value::Null),
            Token::ObjectBegin => {
                frame.push_table(Room::Fields(0), |it| self.object(it, depth + 1))
            }
            Token::ArrayBegin => {
                frame.push_table(Room::Elements(0), |it| self.array(it, depth + 1))
            }
            _ => self.expected("value"),
        }
    }

    fn check_depth(&self, depth: usize) -> Result<(), NativeError> {
        if depth <= self.settings.decode_depth_max.min(DEPTH_LIMIT) {
            return Ok(());
        }
        text(format!(
            "Found too many nested data structures ({depth}) at character {}",
            self.at
        ))
    }

    fn object(&mut self, table: Table<'_>, depth: usize) -> Returned {
        self.check_depth(depth)?;
        let mut token = self.token()?;
        if matches!(token, Token::ObjectEnd) {
            return Ok(());
        }
        loop {
            let Token::String(name) = token else {
                return self.expected("object key string");
            };
            if !matches!(self.token()?, Token::Colon) {
                return self.expected("colon");
            }
            self.frame.push(Value::String(&name))?;
            self.value(depth)?;
            table.set_field()?;
            match self.token()? {
                Token::ObjectEnd => return Ok(()),
                Token::Comma => token = self.token()?,
                _ => return self.expected("comma or object end"),
            }
        }
    }

    fn array(&mut self, table: Table<'_>, depth: usize) -> Returned {
        self.check_depth(depth)?;
        if self.settings.marks_arrays {
            self.frame.push_registered(ARRAY_METATABLE)?;
            self.frame.take(|metatable| match metatable.value() {
                Value::Table(metatable) => table.set_metatable(metatable),
                _ => unreachable!("the interpreter registers this table"),
            })?;
        }
        let mut token = self.token()?;
        if matches!(token, Token::ArrayEnd) {
            return Ok(());
        }
        for index in 1.. {
            self.value_of(token, depth)?;
            table.set_element(index)?;
            match self.token()? {
                Token::ArrayEnd => break,
                Token::Comma => token = self.token()?,
                _ => return self.expected("comma or array end"),
            }
        }
        Ok(())
    }

    // ---- tokens --------------------------------------------------------------------------------

    fn token(&mut self) -> Result<Token<'a>, NativeError> {
        let blank = self
            .rest()
            .iter()
            .take_while(|byte| matches!(byte, b' ' | b'\t' | b'\r' | b'\n'));
        self.at += blank.count();
        self.start_of_last = self.at;
        self.wrong_at = self.at;
        let Some(&byte) = self.rest().first() else {
            return Ok(Token::End);
        };
        self.at += 1;
        Ok(match byte {
            b'{' => Token::ObjectBegin,
            b'}' => Token::ObjectEnd,
            b'[' => Token::ArrayBegin,
            b']' => Token::ArrayEnd,
            b':' => Token::Colon,
            b',' => Token::Comma,
            b'"' => self.string()?,
            _ => {
                self.at -= 1;
                self.word()
            }
        })
    }

    fn word(&mut self) -> Token<'a> {
        let rest = self.rest();
        if matches!(rest, [b'-' | b'0'..=b'9', ..]) {
            return if self.settings.decode_invalid == Invalid::Refused && is_extended(rest) {
                Token::Invalid("invalid number")
            } else {
                self.number()
            };
        }
        for (word, token) in [
            ("true", Token::Boolean(true)),
            ("false", Token::Boolean(false)),
            ("null", Token::Null),
        ] {
            if rest.starts_with(word.as_bytes()) {
                self.at += word.len();
                return token;
            }
        }
        if self.settings.decode_invalid != Invalid::Refused && is_extended(rest) {
            return self.number();
        }
        Token::Invalid("invalid token")
    }

    fn number(&mut self) -> Token<'a> {
        match number::prefix(self.rest()) {
            Some((number, bytes)) => {
                self.at += bytes;
                Token::Number(number)
            }
            None => Token::Invalid("invalid number"),
        }
    }

    fn string(&mut self) -> Result<Token<'a>, NativeError> {
        let mut string = Cow::<[u8]>::Borrowed(&[]);
        loop {
            self.frame.take_steps(1)?;
            let plain = self
                .rest()
                .iter()
                .take_while(|&&byte| byte != b'"' && byte != b'\\');
            let count = plain.count();
            let plain = self.rest().get(..count).unwrap_or_default();
            match &mut string {
                Cow::Borrowed(first) => *first = plain,
                Cow::Owned(unescaped) => unescaped.extend_from_slice(plain),
            }
            self.at += count + 1;
            match self.json.get(self.at - 1) {
                Some(b'"') => return Ok(Token::String(string)),
                Some(_) => {}
                None => {
                    self.wrong_at = self.json.len();
                    return Ok(Token::Invalid("unexpected end of string"));
                }
            }
            let backslash = self.at - 1;
            let is_unicode = self.rest().first() == Some(&b'u');
            if !self.escape(string.to_mut()) {
                self.wrong_at = backslash;
                return Ok(Token::Invalid(if is_unicode {
                    "invalid unicode escape code"
                } else {
                    "invalid escape code"
                }));
            }
        }
    }

    /// Decodes the escape after a backslash. Returns false if it is invalid.
    fn escape(&mut self, string: &mut Vec<u8>) -> bool {
        let Some(&code) = self.rest().first() else {
            return false;
        };
        self.at += 1;
        string.push(match code {
            b'"' | b'\\' | b'/' => code,
            b'b' => 0x08,
            b'f' => 0x0c,
            b'n' => b'\n',
            b'r' => b'\r',
            b't' => b'\t',
            b'u' => return self.unicode(string),
            _ => return false,
        });
        true
    }

    fn unicode(&mut self, string: &mut Vec<u8>) -> bool {
        let Some(mut code) = self.four_digits(0) else {
            return false;
        };
        self.at += 4;
        if (0xd800..0xdc00).contains(&code) {
            let is_pair = self.rest().starts_with(b"\\u");
            let low = self
                .four_digits(2)
                .filter(|low| is_pair && (0xdc00..0xe000).contains(low));
            let Some(low) = low else {
                return false;
            };
            self.at += 6;
            code = 0x1_0000 + ((code - 0xd800) << 10) + (low - 0xdc00);
        }
        match char::from_u32(code) {
            Some(character) => {
                string.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
                true
            }
            None => false,
        }
    }

    fn four_digits(&self, skip: usize) -> Option<u32> {
        let digits = self.rest().get(skip..skip + 4)?;
        let digits = std::str::from_utf8(digits).ok()?;
        digits
            .bytes()
            .all(|byte| byte.is_ascii_hexdigit())
            .then_some(())?;
        u32::from_str_radix(digits, 16).ok()
    }
}

/// Whether the text starts with a number that strict JSON forbids: a plus sign, leading zeros,
/// hexadecimal, infinity or NaN.
fn is_extended(text: &[u8]) -> bool {
    let digits = text.trim_prefix(b"-");
    match *digits {
        _ if text.first() == Some(&b'+') => true,
        [b'0', second, ..] => second.is_ascii_digit() || matches!(second, b'x' | b'X'),
        [first, ..] if first <= b'9' => false,
        _ => digits.get(..3).is_some_and(|name| {
            name.eq_ignore_ascii_case(b"inf") || name.eq_ignore_ascii_case(b"nan")
        }),
    }
}
