//! Parses the text of a path. Spaces may stand between tokens.
//!
//! ```text
//! path    = "$" segment*
//! segment = "." (name | "*") | ".." (name | "*" | bracket) | "."? bracket
//! bracket = "[" (slice | integer ("," integer)* | string ("," string)* | "*" | "?" or) "]"
//! or      = and ("||" and)*
//! and     = test ("&&" test)*
//! test    = "(" or ")" | term (operator term)?
//! term    = ("@" | "$") (name | "*")? segment* | number | string | "true" | "false" | "null"
//! ```

use super::{Filter, Operator, Segment, Term};
use crate::error::JsonError;
use crate::values::json::{Node, Text};

const OPERATORS: [(&str, Operator); 7] = [
    (">=", Operator::GreaterOrEqual),
    (">", Operator::Greater),
    ("<=", Operator::LessOrEqual),
    ("<", Operator::Less),
    ("==", Operator::Equal),
    ("!=", Operator::NotEqual),
    ("=~", Operator::Matches),
];

/// Parses a whole path, whose filters and parentheses may nest `depth_max` deep.
pub(super) fn segments(text: &[u8], depth_max: usize) -> Result<Vec<Segment>, JsonError> {
    let mut parser = Parser {
        text,
        at: 0,
        depth_left: depth_max,
    };
    parser.expect("$", "'$'")?;
    let segments = parser.segments()?;
    match parser.peek() {
        None => Ok(segments),
        Some(_) => Err(parser.error("EOI, '.', '..', '['")),
    }
}

struct Parser<'a> {
    text: &'a [u8],
    at: usize,
    depth_left: usize,
}

impl<'a> Parser<'a> {
    fn segments(&mut self) -> Result<Vec<Segment>, JsonError> {
        let mut segments = Vec::from_iter(self.name_or_wildcard());
        loop {
            let descends = self.accept("..");
            if descends {
                segments.push(Segment::Descendants);
            }
            let has_dot = descends || self.accept(".");
            if self.accept("[") {
                segments.push(self.bracket()?);
                self.expect("]", "']'")?;
            } else if has_dot {
                let segment = self.name_or_wildcard();
                segments.push(segment.ok_or_else(|| self.error("<string>, '*'"))?);
            } else {
                return Ok(segments);
            }
        }
    }

    fn name_or_wildcard(&mut self) -> Option<Segment> {
        if self.accept("*") {
            return Some(Segment::Children);
        }
        let name = self.take_while(|byte| {
            byte.is_ascii_alphanumeric() || !byte.is_ascii() || b"-_`~+#%$^/:".contains(&byte)
        });
        (!name.is_empty()).then(|| Segment::Names(vec![Text::new(name)]))
    }

    fn bracket(&mut self) -> Result<Segment, JsonError> {
        if self.accept("?") {
            return Ok(Segment::Filter(Box::new(self.nested_filter()?)));
        }
        if self.accept("*") {
            return Ok(Segment::Children);
        }
        match self.peek() {
            Some(b'"' | b'\'') => self.list(",", Self::string).map(Segment::Names),
            Some(b':' | b'-' | b'0'..=b'9') => self.indexes_or_slice(),
            _ => Err(self.error(
                "'<string>[,<string>,...]', '<number>', ['start:end:steps'], '*', '[?(filter_expression)]'",
            )),
        }
    }

    fn indexes_or_slice(&mut self) -> Result<Segment, JsonError> {
        let start = match self.peek() {
            Some(b':') => 0,
            _ => match self.list(",", Self::integer)? {
                indexes if indexes.len() == 1 && self.peek() == Some(b':') => indexes[0],
                indexes => return Ok(Segment::Indexes(indexes)),
            },
        };
        self.expect(":", "':'")?;
        let end = match self.peek() {
            Some(b':' | b']') => i64::MAX,
            _ => self.integer()?,
        };
        let mut step = 1;
        if self.accept(":") && matches!(self.peek(), Some(b'1'..=b'9')) {
            step = usize::try_from(self.integer()?).unwrap_or(usize::MAX);
        }
        Ok(Segment::Slice { start, end, step })
    }

    /// An index. One that is too large for 64 bits is outside every array, like the nearest that fits.
    fn integer(&mut self) -> Result<i64, JsonError> {
        let text = self.integer_text()?;
        let nearest = match text.starts_with('-') {
            true => i64::MIN,
            false => i64::MAX,
        };
        Ok(text.parse().unwrap_or(nearest))
    }

    fn integer_text(&mut self) -> Result<&'a str, JsonError> {
        let has_sign = self.peek() == Some(b'-');
        let start = self.at;
        self.at += usize::from(has_sign);
        match self.take_while(|byte| byte.is_ascii_digit()) {
            [] | [b'0', _, ..] => Err(self.error("'<number>'")),
            _ => Ok(self.ascii_since(start)),
        }
    }

    /// A quoted string. A backslash escapes only the quote and itself.
    fn string(&mut self) -> Result<Text, JsonError> {
        let Some(quote @ (b'"' | b'\'')) = self.peek() else {
            return Err(self.error("<string>"));
        };
        self.at += 1;
        let mut bytes = Vec::new();
        loop {
            bytes.extend_from_slice(self.take_while(|byte| byte != quote && byte != b'\\'));
            match self.text[self.at..] {
                [b'\\', escaped, ..] if escaped == quote || escaped == b'\\' => {
                    bytes.push(escaped);
                    self.at += 2;
                }
                [byte, ..] if byte == quote => {
                    self.at += 1;
                    return Ok(Text::new(&bytes));
                }
                _ => return Err(self.error("a closing quote, an escaped quote or backslash")),
            }
        }
    }

    fn nested_filter(&mut self) -> Result<Filter, JsonError> {
        self.depth_left = self.depth_left.checked_sub(1).ok_or(JsonError::TooDeep)?;
        let alternatives = self.list("||", |parser| {
            Ok(combine(parser.list("&&", Self::test)?, Filter::And))
        })?;
        self.depth_left += 1;
        Ok(combine(alternatives, Filter::Or))
    }

    fn test(&mut self) -> Result<Filter, JsonError> {
        if self.accept("(") {
            let filter = self.nested_filter()?;
            self.expect(")", "')', '&&', '||'")?;
            return Ok(filter);
        }
        let left = self.term()?;
        match OPERATORS.iter().find(|(token, _)| self.accept(token)) {
            Some(&(_, operator)) => Ok(Filter::Compare(left, operator, self.term()?)),
            None => Ok(Filter::Exists(left)),
        }
    }

    fn term(&mut self) -> Result<Term, JsonError> {
        if self.accept("@") {
            self.segments().map(Term::Current)
        } else if self.accept("$") {
            self.segments().map(Term::Root)
        } else {
            self.literal().map(Term::Literal)
        }
    }

    fn literal(&mut self) -> Result<Node, JsonError> {
        match self.peek() {
            Some(b'"' | b'\'') => self.string().map(Node::String),
            Some(b'-' | b'0'..=b'9') => self.number(),
            _ if self.accept("true") => Ok(Node::Bool(true)),
            _ if self.accept("false") => Ok(Node::Bool(false)),
            _ if self.accept("null") => Ok(Node::Null),
            _ => Err(self.error("'@', '$', '<number>', <string>, true, false, null")),
        }
    }

    fn number(&mut self) -> Result<Node, JsonError> {
        let start = self.at;
        self.integer_text()?;
        if let [b'.', b'0'..=b'9', ..] = self.text[self.at..] {
            self.at += 1;
            self.take_while(|byte| byte.is_ascii_digit());
        }
        let text = self.ascii_since(start);
        let integer = text.parse().map(Node::Integer);
        let float = || {
            text.parse()
                .map(|number: f64| number.clamp(f64::MIN, f64::MAX))
        };
        let number = integer.or_else(|_| float().map(Node::Float));
        number.map_err(|_| self.error("'<number>'"))
    }

    /// One or more items with a separator between them.
    fn list<T>(
        &mut self,
        separator: &str,
        item: fn(&mut Self) -> Result<T, JsonError>,
    ) -> Result<Vec<T>, JsonError> {
        let mut items = vec![item(self)?];
        while self.accept(separator) {
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// Skips spaces and returns the next byte.
    fn peek(&mut self) -> Option<u8> {
        self.take_while(|byte| byte == b' ');
        self.text.get(self.at).copied()
    }

    fn accept(&mut self, token: &str) -> bool {
        self.peek();
        let is_next = self.text[self.at..].starts_with(token.as_bytes());
        if is_next {
            self.at += token.len();
        }
        is_next
    }

    fn expect(&mut self, token: &str, expected: &'static str) -> Result<(), JsonError> {
        self.accept(token).ok_or_else(|| self.error(expected))
    }

    fn take_while(&mut self, takes: impl Fn(u8) -> bool) -> &'a [u8] {
        let rest = &self.text[self.at..];
        let len = rest.iter().take_while(|byte| takes(**byte)).count();
        self.at += len;
        &rest[..len]
    }

    fn ascii_since(&self, start: usize) -> &'a str {
        str::from_utf8(&self.text[start..self.at]).expect("a number is ASCII")
    }

    fn error(&self, expected: &'static str) -> JsonError {
        let at = u32::try_from(self.at).unwrap_or(u32::MAX);
        JsonError::PathSyntax { at, expected }
    }
}

/// Joins operands with an operator. A single operand needs none.
fn combine(operands: Vec<Filter>, operator: fn(Vec<Filter>) -> Filter) -> Filter {
    match <[Filter; 1]>::try_from(operands) {
        Ok([only]) => only,
        Err(operands) => operator(operands),
    }
}
