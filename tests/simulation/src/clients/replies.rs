//! Parses replies, and says what they mean for the history.

use std::fmt;

use bytes::{Buf as _, BytesMut};
use holdfast_resp::{ReplyError, Token, fold_reply};

use super::Request;
use crate::history::{Act, Answer};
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
];
/// So does this error, under an eviction policy.
const ONCE_REFUSED: &str = "ERR ONCE is not allowed while its records can be evicted";
/// Stands for the reply on a connection that has ended or timed out.
const LOST: &str = "UNKNOWN no reply";
/// The deepest nesting of a reply.
const DEPTH_MAX: usize = 16;

/// One reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Reply {
    Status(String),
    Error(String),
    Number(i64),
    /// A bulk string, or either kind of nil.
    Value(Option<Vec<u8>>),
    Array(Vec<Reply>),
}

impl Reply {
    /// What a client takes for the reply when none can come.
    pub(crate) fn lost() -> Self {
        Self::Error(LOST.to_owned())
    }

    pub(crate) fn is_lost(&self) -> bool {
        matches!(self, Self::Error(text) if text == LOST)
    }

    /// Removes the first reply from the input, if it is complete.
    pub(super) fn take(input: &mut BytesMut) -> Result<Option<Self>, String> {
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
            Token::Simple(text) => Self::Status(String::from_utf8_lossy(text).into_owned()),
            Token::Error(text) => Self::Error(String::from_utf8_lossy(text).into_owned()),
            Token::Integer(number) => Self::Number(number),
            Token::NullBulk | Token::NullArray | Token::Null => Self::Value(None),
            Token::Bulk(value) => Self::Value(Some(value.to_vec())),
            Token::Array(_) | Token::Push(_) | Token::Map(_) => Self::Array(elements),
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

    /// The answer, if this is an error that faults may cause.
    pub(crate) fn failure(&self) -> Option<Answer> {
        match self.code() {
            "UNKNOWN" => Some(Answer::Unknown),
            code if DEFINITE_ERRORS.contains(&code)
                || matches!(self, Self::Error(text) if text.starts_with(ONCE_REFUSED)) =>
            {
                Some(Answer::Refused(self.to_string()))
            }
            _ => None,
        }
    }

    /// The answer to each act of a request, given the request's last reply.
    pub(super) fn answers(self, request: &Request) -> Result<Vec<Answer>, String> {
        let acts = request.acts();
        if let Some(failure) = self.failure() {
            return Ok(vec![failure; acts.len()]);
        }
        let replies = match (request, self) {
            (Request::Transaction(_), Self::Array(replies)) if replies.len() == acts.len() => {
                replies
            }
            (Request::Transaction(_), reply) => return Err(format!("{reply:?} answers EXEC")),
            (_, reply) => vec![reply],
        };
        replies.iter().zip(acts).map(answer).collect()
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

fn answer((reply, act): (&Reply, &Act)) -> Result<Answer, String> {
    let wrong = || format!("{reply:?} answers {act}");
    let value = |reply: &Reply| match reply {
        Reply::Value(value) => Ok(value.clone()),
        _ => Err(wrong()),
    };
    let values = match (act, reply) {
        (Act::Write { .. }, Reply::Status(text)) if text == "OK" => return Ok(Answer::Ok),
        (
            Act::Append { .. } | Act::Count { .. } | Act::Remove { .. } | Act::Push { .. },
            Reply::Number(number),
        ) => return Ok(Answer::Number(*number)),
        (Act::Read { keys }, Reply::Array(all)) if all.len() == keys.len() => all.as_slice(),
        // BLPOP names the key first.
        (Act::Pop { .. }, Reply::Array(pair)) if pair.len() == 2 => &pair[1..],
        (Act::Read { .. }, _) | (Act::Pop { .. }, Reply::Value(None)) => {
            std::slice::from_ref(reply)
        }
        _ => return Err(wrong()),
    };
    let values: Result<_, _> = values.iter().map(value).collect();
    values.map(Answer::Values)
}
