//! A RESP3 client that returns replies as JSON, in the form that `tests/servers/resp3.py` records:
//! bytes are the characters U+0000 to U+00FF, maps are objects and sets are sorted arrays.

use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use holdfast_resp::{RespClient, Token, fold_reply};
use serde_json::{Map, Value as Json, json};

const DEPTH_MAX: usize = 32;
const REPLY_TIMEOUT: Duration = Duration::from_secs(120);

/// One connection.
pub(crate) struct Client(RespClient<UnixStream>);

impl Client {
    /// Returns `None` while nothing listens on the socket, or the node does not accept HELLO yet.
    pub(crate) fn connect(socket: &Path) -> Option<Self> {
        let stream = UnixStream::connect(socket).ok()?;
        let timeout = Some(REPLY_TIMEOUT);
        stream.set_read_timeout(timeout).expect("an open socket");
        let mut client = Self(RespClient::new(stream));
        let hello = client.ask(&["HELLO", "3"]);
        (hello["proto"] == 3).then_some(client)
    }

    /// Sends a command and returns its reply. An error becomes `{"error": text}`.
    pub(crate) fn ask(&mut self, words: &[&str]) -> Json {
        let byte = |character| u8::try_from(character).expect("a byte");
        let words = words.iter().map(|word| word.chars().map(byte).collect());
        let words: Vec<Vec<u8>> = words.collect();
        let reply = self.0.call(&words).expect("the server answers");
        fold_reply(&mut &reply[..], DEPTH_MAX, to_json).expect("a RESP3 reply")
    }

    /// The text of `INFO everything`.
    pub(crate) fn info(&mut self) -> String {
        match self.ask(&["INFO", "everything"]) {
            Json::String(text) => text,
            other => panic!("INFO answered {other}"),
        }
    }

    /// The value of one INFO field.
    pub(crate) fn info_field(&mut self, name: &str) -> String {
        let info = self.info();
        let mut fields = info.lines().filter_map(|line| line.split_once(':'));
        let field = fields.find(|field| field.0 == name);
        field.expect("INFO has the field").1.to_owned()
    }
}

fn to_json(token: Token<'_>, mut elements: Vec<Json>) -> Option<Json> {
    Some(match token {
        Token::Error(text) => json!({ "error": characters(text) }),
        Token::Simple(text)
        | Token::Double(text)
        | Token::BigNumber(text)
        | Token::Bulk(text)
        | Token::Verbatim(_, text) => json!(characters(text)),
        Token::Integer(value) => json!(value),
        Token::Boolean(value) => json!(value),
        Token::Null => Json::Null,
        Token::Array(_) => elements.into(),
        Token::Set(_) => {
            elements.sort_by_key(text_of);
            elements.into()
        }
        Token::Map(_) => {
            let entry = |pair: &[Json]| (text_of(&pair[0]), pair[1].clone());
            elements.chunks(2).map(entry).collect::<Map<_, _>>().into()
        }
        _ => return None,
    })
}

fn characters(bytes: &[u8]) -> String {
    bytes.iter().copied().map(char::from).collect()
}

fn text_of(json: &Json) -> String {
    json.as_str()
        .map_or_else(|| json.to_string(), str::to_owned)
}
