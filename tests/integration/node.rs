//! The server that a test runs, and connections to it over a Unix socket: so no ports are needed.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

const DATA: &str = "data";
const PATIENCE: Duration = Duration::from_secs(60);
/// Long enough for the server to fill the socket meanwhile.
const PAUSE: Duration = Duration::from_millis(20);
const REPLIES_PER_PAUSE: usize = 5000;

/// A running server, which ends with its value.
pub(crate) struct Node {
    process: Child,
    folder: TempDir,
}

impl Drop for Node {
    fn drop(&mut self) {
        // It may have ended by itself, which the test has noticed.
        drop(self.process.kill());
        drop(self.process.wait());
    }
}

impl Node {
    /// A node alone, with an empty data directory.
    pub(crate) fn start() -> Self {
        Self::start_with(&[])
    }

    /// The same with further options.
    pub(crate) fn start_with(options: &[&str]) -> Self {
        Self::start_on(tempfile::tempdir().expect("a folder"), options)
    }

    fn start_on(folder: TempDir, options: &[&str]) -> Self {
        let process = command(folder.path(), options)
            .stderr(Stdio::null())
            .spawn()
            .expect("the server starts");
        let node = Self { process, folder };
        eventually("the node serves", || {
            let client = node.try_client();
            client.is_some_and(|mut client| client.ask("PING") == "PONG")
        });
        node
    }

    /// Waits until the process has ended by itself, and starts another one on its data. Returns how the first one ended.
    pub(crate) fn start_again(&mut self) -> ExitStatus {
        let status = self.process.wait().expect("it is this one's child");
        let folder = std::mem::replace(&mut self.folder, tempfile::tempdir().expect("a folder"));
        *self = Self::start_on(folder, &[]);
        status
    }

    /// Its data directory.
    pub(crate) fn directory(&self) -> PathBuf {
        self.folder.path().join(DATA)
    }

    /// Runs another process on the same directory and socket, which must fail. Returns its log.
    pub(crate) fn start_beside(&self, options: &[&str]) -> String {
        let output = command(self.folder.path(), options).output();
        let output = output.expect("the server starts");
        assert!(!output.status.success());
        String::from_utf8_lossy(&output.stderr).into_owned()
    }

    /// Sends SIGTERM.
    pub(crate) fn terminate(&self) {
        kill_process(Pid::from_child(&self.process), Signal::TERM).expect("it is this one's child");
    }

    /// A new connection.
    pub(crate) fn client(&self) -> Client {
        self.try_client().expect("the node listens")
    }

    fn try_client(&self) -> Option<Client> {
        Client::connect(&self.folder.path().join("socket"))
    }
}

fn command(folder: &Path, options: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_holdfast"));
    command
        .args(["--port", "0", "--save", "", "--wal-segment-bytes", "1mb"])
        .args(["--enable-debug-command", "yes"])
        .args(options)
        .arg("--unixsocket")
        .arg(folder.join("socket"))
        .arg("--dir")
        .arg(folder.join(DATA))
        .stdin(Stdio::null())
        .stdout(Stdio::null());
    command
}

/// One connection.
pub(crate) struct Client(BufReader<UnixStream>);

impl Client {
    /// Connects to a Unix socket, if a server listens there.
    pub(crate) fn connect(socket: &Path) -> Option<Self> {
        let stream = UnixStream::connect(socket).ok()?;
        stream.set_read_timeout(Some(PATIENCE)).expect("a socket");
        stream.set_write_timeout(Some(PATIENCE)).expect("a socket");
        Some(Self(BufReader::new(stream)))
    }

    /// Connects to a TCP port on the loopback address.
    pub(crate) fn connect_tcp(port: u16) -> Self {
        let stream = std::net::TcpStream::connect(("127.0.0.1", port)).expect("the node listens");
        stream.set_read_timeout(Some(PATIENCE)).expect("a socket");
        // Reading, writing and shutting down are the same calls for both kinds of socket.
        Self(BufReader::new(std::os::fd::OwnedFd::from(stream).into()))
    }

    /// Sends a line and returns what comes next.
    pub(crate) fn ask(&mut self, line: &str) -> String {
        self.tell(line);
        self.next()
    }

    /// Sends a line.
    pub(crate) fn tell(&mut self, line: &str) {
        let stream = self.0.get_mut();
        write!(stream, "{line}\r\n").expect("the server reads");
    }

    /// Sends a line to a server that may have closed the connection already.
    pub(crate) fn tell_if_open(&mut self, line: &str) {
        drop(self.0.get_mut().write_all(format!("{line}\r\n").as_bytes()));
    }

    /// Sends a line many times without waiting for replies, which must all be the same, and reads them with pauses.
    pub(crate) fn flood(&mut self, line: &str, count: usize, reply: &str) {
        let mut stream = self.0.get_ref().try_clone().expect("a socket");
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
        let mut stream = self.0.get_ref().try_clone().expect("a socket");
        let text = format!("{line}\r\n").repeat(100);
        std::thread::scope(|scope| {
            scope.spawn(move || while stream.write_all(text.as_bytes()).is_ok() {});
            self.0.lines().map_while(Result::ok).count()
        })
    }

    /// Ends its own side of the connection.
    pub(crate) fn hang_up(&self) {
        let ended = self.0.get_ref().shutdown(std::net::Shutdown::Write);
        ended.expect("the connection is open");
    }

    /// All that comes until the connection ends.
    pub(crate) fn rest(mut self) -> Vec<u8> {
        let mut rest = Vec::new();
        self.0.read_to_end(&mut rest).expect("the server ends it");
        rest
    }

    /// Reads so many bytes, whatever they are, and pauses.
    pub(crate) fn skip_slowly(&mut self, bytes: usize) {
        self.0
            .read_exact(&mut vec![0; bytes])
            .expect("the connection is open");
        std::thread::sleep(PAUSE);
    }

    /// A number of INFO.
    pub(crate) fn info(&mut self, name: &str) -> usize {
        number_in(&self.ask("INFO everything"), name)
    }

    /// The next reply or message as text: its parts in brackets if it has some.
    pub(crate) fn next(&mut self) -> String {
        let mut line = String::new();
        self.0.read_line(&mut line).expect("the server answers");
        let line = line.trim_end();
        let (kind, rest) = line.split_at_checked(1).expect("the connection is open");
        let count = rest.parse::<usize>();
        match (kind, count) {
            ("$" | "*", Err(_)) => "nil".into(),
            ("$", Ok(length)) => {
                let mut bytes = vec![0; length + 2];
                self.0.read_exact(&mut bytes).expect("a whole reply");
                String::from_utf8_lossy(&bytes[..length]).into_owned()
            }
            ("*", Ok(count)) => {
                let parts: Vec<_> = (0..count).map(|_| self.next()).collect();
                format!("[{}]", parts.join(" "))
            }
            _ => rest.into(),
        }
    }
}

/// A number in what INFO has answered.
pub(crate) fn number_in(info: &str, name: &str) -> usize {
    let mut fields = info.lines().filter_map(|line| line.split_once(':'));
    let (_, text) = fields.find(|field| field.0 == name).expect("INFO has it");
    text.parse().expect("a number")
}

/// Waits until something holds.
pub(crate) fn eventually(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !condition() {
        let is_over = Instant::now() >= deadline;
        assert!(!is_over, "this does not come to hold: {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}
