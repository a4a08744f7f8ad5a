//! A RESP3 client that returns replies as JSON, in the form that `tests/servers/resp3.py` records:
//! bytes are the characters U+0000 to U+00FF, maps are objects and sets are sorted arrays.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use serde_json::{Map, Value as Json, json};

const REPLY_TIMEOUT: Duration = Duration::from_secs(120);

/// One connection.
pub(crate) struct Client(BufReader<UnixStream>);

impl Client {
    /// Returns `None` while nothing listens on the socket, or the node does not accept HELLO yet.
    pub(crate) fn connect(socket: &Path) -> Option<Self> {
        let stream = UnixStream::connect(socket).ok()?;
        let timeout = Some(REPLY_TIMEOUT);
        stream.set_read_timeout(timeout).expect("an open socket");
        let mut client = Self(BufReader::new(stream));
        let hello = client.ask(&["HELLO", "3"]);
        (hello["proto"] == 3).then_some(client)
    }

    /// Sends a command and returns its reply. An error becomes `{"error": text}`.
    pub(crate) fn ask(&mut self, words: &[&str]) -> Json {
        let mut command = format!("*{}\r\n", words.len()).into_bytes();
        for word in words {
            command.extend(format!("${}\r\n", word.chars().count()).bytes());
            command.extend(word.chars().map(|c| u8::try_from(c).expect("a byte")));
            command.extend(b"\r\n");
        }
        let stream = self.0.get_mut();
        stream.write_all(&command).expect("the server reads");
        self.read()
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

    fn read(&mut self) -> Json {
        let mut line = Vec::new();
        let read = self.0.read_until(b'\n', &mut line);
        read.expect("the server answers");
        let [kind, rest @ .., b'\r', b'\n'] = line.as_slice() else {
            panic!("the server closed the connection");
        };
        let rest = characters(rest);
        let count = || rest.parse::<usize>().expect("a length");
        match kind {
            b'-' => json!({ "error": rest }),
            b'+' | b',' | b'(' => json!(rest),
            b':' => json!(rest.parse::<i64>().expect("an integer")),
            b'#' => json!(rest == "t"),
            b'_' => Json::Null,
            b'$' => json!(self.read_text(count())),
            b'=' => json!(self.read_text(count())["txt:".len()..]),
            b'*' => (0..count()).map(|_| self.read()).collect(),
            b'~' => {
                let mut members: Vec<_> = (0..count()).map(|_| self.read()).collect();
                members.sort_by_key(text_of);
                members.into()
            }
            b'%' => {
                let pairs = (0..count()).map(|_| (text_of(&self.read()), self.read()));
                pairs.collect::<Map<_, _>>().into()
            }
            _ => panic!("not RESP3: {}", characters(&line)),
        }
    }

    fn read_text(&mut self, length: usize) -> String {
        let mut bytes = vec![0; length + 2];
        self.0.read_exact(&mut bytes).expect("a whole reply");
        characters(&bytes[..length])
    }
}

fn characters(bytes: &[u8]) -> String {
    bytes.iter().copied().map(char::from).collect()
}

fn text_of(json: &Json) -> String {
    json.as_str()
        .map_or_else(|| json.to_string(), str::to_owned)
}
