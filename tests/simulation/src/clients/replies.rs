//! Parses RESP2 replies, and says what they mean for the history.

use std::fmt;

use bytes::{Buf as _, BytesMut};

use super::Request;
use crate::history::{Act, Answer};
use crate::network::node_of;

/// The error codes which promise that a command was not executed.
const DEFINITE_ERRORS: &[&str] = &["CLUSTERDOWN", "LOADING", "UNBLOCKED", "EXECABORT", "MOVED"];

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
    /// Removes the first reply from the input, if it is complete.
    pub(super) fn take(input: &mut BytesMut) -> Result<Option<Self>, String> {
        let mut rest = &input[..];
        let reply = Self::parse(&mut rest)?;
        if reply.is_some() {
            input.advance(input.len() - rest.len());
        }
        Ok(reply)
    }

    fn parse(input: &mut &[u8]) -> Result<Option<Self>, String> {
        let Some(end) = input.windows(2).position(|pair| pair == b"\r\n") else {
            return Ok(None);
        };
        let line = String::from_utf8_lossy(&input[..end]).into_owned();
        input.advance(end + 2);
        let malformed = || format!("the reply {line:?} is malformed");
        let (mark, text) = line.split_at_checked(1).ok_or_else(malformed)?;
        let length = || text.parse::<usize>().map_err(|_| malformed());
        Ok(Some(match mark {
            "+" => Self::Status(text.to_owned()),
            "-" => Self::Error(text.to_owned()),
            ":" => Self::Number(text.parse().map_err(|_| malformed())?),
            "$" | "*" if text == "-1" => Self::Value(None),
            "$" => {
                let Some((value, rest)) = input.split_at_checked(length()? + 2) else {
                    return Ok(None);
                };
                *input = rest;
                let value = value.strip_suffix(b"\r\n").ok_or_else(malformed)?;
                Self::Value(Some(value.to_vec()))
            }
            "*" => {
                let mut elements = Vec::new();
                for _ in 0..length()? {
                    let Some(element) = Self::parse(input)? else {
                        return Ok(None);
                    };
                    elements.push(element);
                }
                Self::Array(elements)
            }
            _ => return Err(malformed()),
        }))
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

    /// The answer, if this is an error that faults may cause.
    pub(crate) fn failure(&self) -> Option<Answer> {
        let Self::Error(text) = self else {
            return None;
        };
        match text.split(' ').next()? {
            "UNKNOWN" => Some(Answer::Unknown),
            code if DEFINITE_ERRORS.contains(&code) => Some(Answer::Refused(text.clone())),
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
