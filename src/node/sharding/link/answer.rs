//! [`Answer`]: a RESP2 reply, as another shard has sent it.

use std::io;

use holdfast_resp::{Reply, parse_i64};

/// The deepest nesting of arrays that is accepted.
const DEPTH_MAX: usize = 16;

/// A reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    Status(String),
    /// Without the leading `-`.
    Error(String),
    Integer(i64),
    Bulk(Vec<u8>),
    Array(Vec<Answer>),
    /// Only for replies that this node makes: RESP2 has no maps.
    Map(Vec<(Answer, Answer)>),
    Null,
}

impl Answer {
    pub(crate) fn ok() -> Self {
        Self::Status("OK".to_owned())
    }

    /// The bytes of a status or a bulk string.
    pub(crate) fn bytes(&self) -> Option<&[u8]> {
        match self {
            Self::Status(text) => Some(text.as_bytes()),
            Self::Bulk(bytes) => Some(bytes),
            _ => None,
        }
    }

    /// Like [`Self::bytes`], if they are UTF-8.
    pub(crate) fn text(&self) -> Option<&str> {
        std::str::from_utf8(self.bytes()?).ok()
    }

    pub(crate) const fn integer(&self) -> Option<i64> {
        match self {
            Self::Integer(value) => Some(*value),
            _ => None,
        }
    }

    pub(crate) fn items(&self) -> Option<&[Self]> {
        match self {
            Self::Array(items) => Some(items),
            _ => None,
        }
    }

    /// Parses the reply at the front of `input`, and advances past it. Returns `None` if it is
    /// incomplete.
    ///
    /// # Errors
    /// The input is not RESP2.
    pub(crate) fn parse(input: &mut &[u8]) -> io::Result<Option<Self>> {
        Self::parse_nested(input, 0)
    }

    fn parse_nested(input: &mut &[u8], depth: usize) -> io::Result<Option<Self>> {
        let malformed = || io::Error::new(io::ErrorKind::InvalidData, "the reply is not RESP2");
        let whole = *input;
        let Some(end) = whole.windows(2).position(|pair| pair == b"\r\n") else {
            return Ok(None);
        };
        let (kind, line) = whole[..end].split_first().ok_or_else(malformed)?;
        *input = &whole[end + 2..];
        let number = || parse_i64(line).ok_or_else(malformed);
        let length = || usize::try_from(number()?).map_err(|_| malformed());
        Ok(Some(match kind {
            b'+' => Self::Status(String::from_utf8_lossy(line).into_owned()),
            b'-' => Self::Error(String::from_utf8_lossy(line).into_owned()),
            b':' => Self::Integer(number()?),
            b'$' | b'*' if line == b"-1" => Self::Null,
            b'$' => {
                let Some((bytes, [_, _, rest @ ..])) = input.split_at_checked(length()?) else {
                    return Ok(None);
                };
                *input = rest;
                Self::Bulk(bytes.to_vec())
            }
            b'*' if depth < DEPTH_MAX => {
                let mut items = Vec::new();
                for _ in 0..length()? {
                    let Some(item) = Self::parse_nested(input, depth + 1)? else {
                        return Ok(None);
                    };
                    items.push(item);
                }
                Self::Array(items)
            }
            _ => return Err(malformed()),
        }))
    }

    pub(crate) fn write(&self, reply: &mut Reply) {
        match self {
            Self::Status(text) => reply.simple(text),
            Self::Error(text) => reply.error(text),
            Self::Integer(value) => reply.integer(*value),
            Self::Bulk(bytes) => reply.bulk(bytes),
            Self::Array(items) => {
                reply.array(items.len());
                items.iter().for_each(|item| item.write(reply));
            }
            Self::Map(pairs) => {
                reply.map(pairs.len());
                for (key, value) in pairs {
                    key.write(reply);
                    value.write(reply);
                }
            }
            Self::Null => reply.null(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_is_read_only_once_it_is_whole() {
        let bytes = b"*6\r\n+OK\r\n-ERR no\r\n:-7\r\n$4\r\na\r\nb\r\n$-1\r\n*0\r\n";
        for end in 0..bytes.len() {
            assert_eq!(Answer::parse(&mut &bytes[..end]).expect("a prefix"), None);
        }
        let mut input = &bytes[..];
        let answer = Answer::parse(&mut input).expect("valid").expect("whole");
        let mut reply = Reply::default();
        answer.write(&mut reply);
        assert_eq!((reply.joined(), input), (&bytes[..], &b""[..]));
    }

    #[test]
    fn other_bytes_are_an_error() {
        for text in ["\r\n", "?\r\n", ":x\r\n", "$-2\r\n", &"*1\r\n".repeat(99)] {
            assert!(Answer::parse(&mut text.as_bytes()).is_err(), "{text}");
        }
    }
}
