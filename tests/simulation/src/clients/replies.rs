//! Parses replies, and tells the errors that faults may cause.

use std::fmt;

use bytes::{Buf as _, BytesMut};
use holdfast_resp::{ReplyError, Token, fold_reply};

use crate::network::node_of;

/// The error codes which promise that a command was not executed.
const DEFINITE_ERRORS: &[&str] = &[
    "CLUSTERDOWN",
    "LOADING",
    "UNBLOCKED",
    "EXECABORT",
    "MOVED",
    "MISCONF",
    "OOM",
    "BUSY",
];
/// So do these errors: under an eviction policy, and after the loss of a leader during a slow script.
const DEFINITE_TEXTS: [&str; 2] = [
    "ERR ONCE is not allowed while its records can be evicted",
    "ERR Script stopped",
];
/// These stand for the reply on a connection that has ended, and on one that has said nothing in time.
const CLOSED: &str = "CLOSED";
const SILENT: &str = "SILENT";
/// The deepest nesting of a reply.
const DEPTH_MAX: usize = 16;

/// One reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Reply {
    /// A simple string, or a double or a boolean of RESP3.
    Status(String),
    Error(String),
    Number(i64),
    /// A bulk string, or either kind of nil.
    Value(Option<Vec<u8>>),
    Array(Vec<Reply>),
}

/// What an error that faults may cause says about its command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    /// It was not executed, and never will be.
    Refused,
    /// It may have been executed, or may be later.
    Unknown,
}

impl Reply {
    /// What a client takes for the reply when none can come.
    pub(crate) fn lost() -> Self {
        Self::Error(CLOSED.to_owned())
    }

    /// What it takes for the reply when it stops waiting.
    pub(crate) fn silence() -> Self {
        Self::Error(SILENT.to_owned())
    }

    pub(crate) fn is_lost(&self) -> bool {
        matches!(self.code(), CLOSED | SILENT)
    }

    /// Removes the first reply from the input, if it is complete.
    pub(crate) fn take(input: &mut BytesMut) -> Result<Option<Self>, String> {
        let mut rest = &input[..];
        match fold_reply(&mut rest, DEPTH_MAX, Self::from_token) {
            Ok(reply) => {
                input.advance(input.len() - rest.len());
                Ok(Some(reply))
            }
            Err(ReplyError::Incomplete) => Ok(None),
            Err(error) => Err(format!("{error}: {}", input.escape_ascii())),
        }
    }

    fn from_token(token: Token<'_>, elements: Vec<Self>) -> Option<Self> {
        Some(match token {
            Token::Simple(text) | Token::Double(text) => {
                Self::Status(String::from_utf8_lossy(text).into_owned())
            }
            Token::Error(text) => Self::Error(String::from_utf8_lossy(text).into_owned()),
            Token::Integer(number) => Self::Number(number),
            Token::NullBulk | Token::NullArray | Token::Null => Self::Value(None),
            Token::Boolean(holds) => Self::Status(holds.to_string()),
            Token::Bulk(value) | Token::Verbatim(_, value) => Self::Value(Some(value.to_vec())),
            Token::Array(_) | Token::Push(_) | Token::Map(_) | Token::Set(_) => {
                Self::Array(elements)
            }
            _ => return None,
        })
    }

    /// The node that a MOVED names.
    pub(crate) fn redirect(&self) -> Result<Option<u64>, String> {
        match self {
            Self::Error(text) if text.starts_with("MOVED ") => {
                let node = text.split(' ').nth(2).and_then(node_of);
                node.map(Some)
                    .ok_or_else(|| format!("{text} names no node"))
            }
            _ => Ok(None),
        }
    }

    /// The value of a field, if this is a map in the form of RESP2.
    pub(crate) fn field(&self, name: &str) -> Option<&Self> {
        let Self::Array(all) = self else {
            return None;
        };
        all.chunks(2).find_map(|pair| match pair {
            [Self::Value(Some(key)), value] if key == name.as_bytes() => Some(value),
            _ => None,
        })
    }

    /// The first word of an error. It is empty for any other reply.
    pub(crate) fn code(&self) -> &str {
        match self {
            Self::Error(text) => text.split(' ').next().unwrap_or_default(),
            _ => "",
        }
    }

    /// The error that a ROLLEDBACK names.
    pub(crate) fn cause_of_rollback(&self) -> Option<Self> {
        self.rollback().map(|it| it.1)
    }

    /// The same, after the position of its command.
    pub(crate) fn rollback(&self) -> Option<(usize, Self)> {
        let Self::Error(text) = self else {
            return None;
        };
        let (position, cause) = text.strip_prefix("ROLLEDBACK ")?.split_once(' ')?;
        Some((position.parse().ok()?, Self::Error(cause.to_owned())))
    }

    pub(crate) fn failure(&self) -> Option<Failure> {
        let Self::Error(text) = self else {
            return None;
        };
        let is_definite = DEFINITE_ERRORS.contains(&self.code())
            || DEFINITE_TEXTS.iter().any(|it| text.starts_with(it));
        match self.code() {
            "UNKNOWN" | CLOSED | SILENT => Some(Failure::Unknown),
            _ => is_definite.then_some(Failure::Refused),
        }
    }
}

impl fmt::Display for Reply {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Status(text) | Self::Error(text) => formatter.write_str(text),
            Self::Number(number) => write!(formatter, "{number}"),
            Self::Value(None) => formatter.write_str("nil"),
            Self::Value(Some(value)) => write!(formatter, "{}", value.escape_ascii()),
            Self::Array(all) => {
                let all: Vec<String> = all.iter().map(Self::to_string).collect();
                write!(formatter, "[{}]", all.join(" "))
            }
        }
    }
}
