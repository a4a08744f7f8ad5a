//! [`Client`]: sends inline commands, and returns replies as text.

use std::io::{BufRead as _, Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use holdfast_resp::{Token, fold_reply};
use rustix::net::{RecvFlags, recv};

use super::{RespClient, TIMEOUT};

/// Long enough for the server to fill the socket meanwhile.
const PAUSE: Duration = Duration::from_millis(20);
const REPLIES_PER_PAUSE: usize = 5000;
/// Deeper than any reply that a test asks for.
const DEPTH_MAX: usize = 2000;

/// One connection.
pub(crate) struct Client(RespClient<UnixStream>);

impl Client {
    /// Connects to a Unix socket, if a server listens there.
    pub(crate) fn connect(socket: &Path) -> Option<Self> {
        let stream = UnixStream::connect(socket).ok()?;
        stream.set_read_timeout(Some(TIMEOUT)).expect("a socket");
        stream.set_write_timeout(Some(TIMEOUT)).expect("a socket");
        Some(Self(RespClient::new(stream)))
    }

    /// Connects to a TCP port on the loopback address.
    pub(crate) fn connect_tcp(port: u16) -> Self {
        let stream = std::net::TcpStream::connect(("127.0.0.1", port)).expect("the node listens");
        stream.set_read_timeout(Some(TIMEOUT)).expect("a socket");
        // Reading, writing and shutting down are the same calls for both kinds of socket.
        Self(RespClient::new(std::os::fd::OwnedFd::from(stream).into()))
    }

    /// Sends a line and returns what comes next.
    pub(crate) fn ask(&mut self, line: &str) -> String {
        self.tell(line);
        self.next()
    }

    /// Sends a line in one write.
    pub(crate) fn tell(&mut self, line: &str) {
        let stream = self.0.stream.get_mut();
        let sent = stream.write_all(format!("{line}\r\n").as_bytes());
        sent.expect("the server reads");
    }

    /// Sends a line to a server that may have closed the connection already.
    pub(crate) fn tell_if_open(&mut self, line: &str) {
        drop(
            self.0
                .stream
                .get_mut()
                .write_all(format!("{line}\r\n").as_bytes()),
        );
    }

    /// Sends a line many times without waiting for replies, which must all be the same, and reads them with pauses.
    pub(crate) fn flood(&mut self, line: &str, count: usize, reply: &str) {
        let mut stream = self.0.stream.get_ref().try_clone().expect("a socket");
        let text = format!("{line}\r\n").repeat(count);
        std::thread::scope(|scope| {
            scope.spawn(move || stream.write_all(text.as_bytes()).expect("the server reads"));
            for number in 1..=count {
                assert_eq!(self.next(), reply, "reply {number}");
                if number.is_multiple_of(REPLIES_PER_PAUSE) {
                    std::thread::sleep(PAUSE);
                }
            }
        });
    }

    /// Sends a line again and again until the connection ends. Returns how many lines came back.
    pub(crate) fn flood_to_the_end(self, line: &str) -> usize {
        let mut stream = self.0.stream.get_ref().try_clone().expect("a socket");
        let text = format!("{line}\r\n").repeat(100);
        std::thread::scope(|scope| {
            scope.spawn(move || while stream.write_all(text.as_bytes()).is_ok() {});
            self.0.stream.lines().map_while(Result::ok).count()
        })
    }

    /// Half-closes the connection.
    pub(crate) fn hang_up(&self) {
        let ended = self.0.stream.get_ref().shutdown(std::net::Shutdown::Write);
        ended.expect("the connection is open");
    }

    /// Reads until EOF.
    pub(crate) fn rest(mut self) -> Vec<u8> {
        let mut rest = Vec::new();
        self.0
            .stream
            .read_to_end(&mut rest)
            .expect("the server ends it");
        rest
    }

    /// Discards `bytes` bytes of input, and pauses.
    pub(crate) fn skip_slowly(&mut self, bytes: usize) {
        self.0
            .stream
            .read_exact(&mut vec![0; bytes])
            .expect("the connection is open");
        std::thread::sleep(PAUSE);
    }

    /// The value of a numeric INFO field.
    pub(crate) fn info(&mut self, name: &str) -> usize {
        number_in(&self.ask("INFO everything"), name)
    }

    /// The next reply or message as text. An aggregate has its elements in brackets.
    pub(crate) fn next(&mut self) -> String {
        let reply = self.0.receive().expect("the server answers");
        fold_reply(&mut &reply[..], DEPTH_MAX, to_text).expect("a reply")
    }

    /// Whether neither input nor EOF is pending. The pool of redis-py checks this before each use.
    pub(crate) fn is_open(&self) -> bool {
        let flags = RecvFlags::PEEK | RecvFlags::DONTWAIT;
        let peeked = recv(self.0.stream.get_ref(), &mut [0_u8; 1], flags);
        peeked == Err(rustix::io::Errno::AGAIN)
    }
}

fn to_text(token: Token<'_>, elements: Vec<String>) -> Option<String> {
    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
    Some(match token {
        Token::Simple(line) | Token::Error(line) | Token::Double(line) | Token::BigNumber(line) => {
            text(line.trim_ascii_end())
        }
        Token::Bulk(bytes) | Token::Verbatim(_, bytes) => text(bytes),
        Token::Integer(value) => value.to_string(),
        Token::Boolean(value) => value.to_string(),
        Token::Null | Token::NullBulk | Token::NullArray => "nil".into(),
        Token::Array(_) | Token::Map(_) | Token::Set(_) | Token::Push(_) => {
            format!("[{}]", elements.join(" "))
        }
        _ => return None,
    })
}

/// The value of a numeric field in a reply to INFO.
pub(crate) fn number_in(info: &str, name: &str) -> usize {
    let mut fields = info.lines().filter_map(|line| line.split_once(':'));
    let (_, text) = fields.find(|field| field.0 == name).expect("INFO has it");
    text.parse().expect("a number")
}

/// Sends each line and compares its reply.
pub(crate) fn expect(client: &mut Client, cases: &[(&str, &str)]) {
    for (line, reply) in cases {
        assert_eq!(client.ask(line), *reply, "{line}");
    }
}

/// Checks that a subscriber has no pending message.
pub(crate) fn expect_silence(subscriber: &mut Client) {
    assert_eq!(subscriber.ask("PING"), "[pong ]");
}
