//! [`Answer`]: a RESP2 reply, as another shard has sent it.

use holdfast_resp::{Reply, ReplyError, Token, fold_reply};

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

    /// Parses the reply at the front of `input`.
    ///
    /// # Errors
    /// The reply is incomplete, too deep or not RESP2.
    pub(crate) fn parse(mut input: &[u8]) -> Result<Self, ReplyError> {
        fold_reply(&mut input, DEPTH_MAX, |token, items| {
            Some(match token {
                Token::Simple(text) => Self::Status(String::from_utf8_lossy(text).into_owned()),
                Token::Error(text) => Self::Error(String::from_utf8_lossy(text).into_owned()),
                Token::Integer(value) => Self::Integer(value),
                Token::NullBulk | Token::NullArray => Self::Null,
                Token::Bulk(bytes) => Self::Bulk(bytes.to_vec()),
                Token::Array(_) => Self::Array(items),
                _ => return None,
            })
        })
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
            assert_eq!(Answer::parse(&bytes[..end]), Err(ReplyError::Incomplete));
        }
        let answer = Answer::parse(bytes).expect("valid");
        let mut reply = Reply::default();
        answer.write(&mut reply);
        assert_eq!(reply.joined(), bytes);
    }

    #[test]
    fn other_bytes_are_an_error() {
        for text in ["\r\n", "?\r\n", ":x\r\n", "$-2\r\n", "_\r\n"] {
            assert_eq!(Answer::parse(text.as_bytes()), Err(ReplyError::Malformed));
        }
        assert_eq!(
            Answer::parse(&b"*1\r\n".repeat(99)),
            Err(ReplyError::TooDeep)
        );
    }
}
