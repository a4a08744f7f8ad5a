//! Servers for these tests. Each listens on loopback only and is killed when it is dropped.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::authority::Authority;

const PATIENCE: Duration = Duration::from_secs(60);
const REPORT: &str = "reload-report";

/// A running server.
pub(crate) struct Node {
    process: Child,
    folder: Arc<TempDir>,
    options: Vec<String>,
    /// Its plain port.
    pub(crate) port: u16,
    /// Its TLS port.
    pub(crate) tls_port: u16,
}

impl Drop for Node {
    fn drop(&mut self) {
        self.end();
    }
}

impl Node {
    /// A single node with a certificate from this CA.
    pub(crate) fn start(authority: &Authority, more: &[&str]) -> Self {
        let mut options = authority.options();
        options.extend(more.iter().map(|&word| word.to_owned()));
        let folder = Arc::new(tempfile::tempdir().expect("a folder"));
        let node = Self::run(folder, options, free_port(), free_port());
        node.await_service();
        node
    }

    /// Nodes that speak TLS with each other and with clients.
    pub(crate) fn cluster(authority: &Authority, count: usize, overrides: &[&str]) -> Vec<Self> {
        let options = [&["--tls-replication", "yes"], overrides].concat();
        Self::members(authority, count, &options)
    }

    /// The nodes of a cluster, each with a TLS port.
    pub(crate) fn members(authority: &Authority, count: usize, overrides: &[&str]) -> Vec<Self> {
        let ports: Vec<[u16; 3]> = (0..count)
            .map(|_| [free_port(), free_port(), free_port()])
            .collect();
        let listed = ports
            .iter()
            .zip(1..)
            .map(|([port, peer, tls], id)| format!("{id}=127.0.0.1:{port}:{peer}/{tls}"));
        let listed = listed.collect::<Vec<_>>().join(" ");
        let start = |(&[port, _, tls_port], id): (&[u16; 3], u64)| {
            let id = id.to_string();
            let more = [
                "--cluster",
                &listed,
                "--node-id",
                &id,
                "--holdfast-leader-wait-ms",
                "25000",
            ];
            let mut options = authority.options();
            options.extend(more.iter().chain(overrides).map(|&word| word.to_owned()));
            options.extend((count >= 3).then(|| "--init".to_owned()));
            let folder = Arc::new(tempfile::tempdir().expect("a folder"));
            Self::run(folder, options, port, tls_port)
        };
        let nodes: Vec<_> = ports.iter().zip(1..).map(start).collect();
        if count < 3 {
            eventually("RAFT INIT", || nodes[0].replies("RAFT INIT", b'+'));
        }
        nodes.iter().for_each(Self::await_service);
        nodes
    }

    /// Restarts this node after `end`, with more options.
    pub(crate) fn again(&self, more: &[impl AsRef<str>]) -> Self {
        let mut options = self.options.clone();
        options.extend(more.iter().map(|word| word.as_ref().to_owned()));
        Self::run(Arc::clone(&self.folder), options, self.port, self.tls_port)
    }

    /// Restarts this node after `end`, without an option and its value.
    pub(crate) fn again_without(&self, option: &str) -> Self {
        let mut options = self.options.clone();
        let at = options.iter().position(|it| it == option).expect("given");
        options.drain(at..at + 2);
        Self::run(Arc::clone(&self.folder), options, self.port, self.tls_port)
    }

    fn run(folder: Arc<TempDir>, options: Vec<String>, port: u16, tls_port: u16) -> Self {
        let log = std::fs::File::options()
            .create(true)
            .append(true)
            .open(folder.path().join("log"))
            .expect("a log");
        std::fs::create_dir_all(folder.path().join("data")).expect("a data directory");
        let process = Command::new(env!("CARGO_BIN_EXE_holdfast"))
            .env("HOLDFAST_COMPATIBILITY", "7")
            .args([
                "--port",
                &port.to_string(),
                "--tls-port",
                &tls_port.to_string(),
            ])
            .args([
                "--bind",
                "127.0.0.1",
                "--save",
                "",
                "--wal-segment-bytes",
                "1mb",
            ])
            .arg("--dir")
            .arg(folder.path().join("data"))
            .args(&options)
            .env("HOLDFAST_RELOAD_REPORT", folder.path().join(REPORT))
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("a log"))
            .stderr(log)
            .spawn()
            .expect("the server starts");
        Self {
            process,
            folder,
            options,
            port,
            tls_port,
        }
    }

    /// PING would not do: a new member answers it before it has a leader, and then loads.
    pub(crate) fn await_service(&self) {
        eventually("the node serves", || self.replies("DBSIZE", b':'));
    }

    /// Whether the reply to this command starts with `kind`.
    fn replies(&self, command: &str, kind: u8) -> bool {
        let mut answer = [0; 1];
        let asked = TcpStream::connect(("127.0.0.1", self.port)).and_then(|mut stream| {
            stream.write_all(format!("{command}\r\n").as_bytes())?;
            stream.read_exact(&mut answer)
        });
        asked.is_ok() && answer == [kind]
    }

    /// Kills it.
    pub(crate) fn end(&mut self) {
        // The process may have exited already.
        drop(self.process.kill());
        drop(self.process.wait());
    }

    /// Sends it SIGHUP.
    pub(crate) fn hang_up(&self) {
        kill_process(Pid::from_child(&self.process), Signal::HUP).expect("it runs");
    }

    /// Sends it SIGHUP, and returns the line that it reports to the systemd unit.
    pub(crate) fn reload(&self) -> String {
        let path = self.folder.path().join(REPORT);
        std::fs::write(&path, "").expect("emptied");
        self.hang_up();
        let read = || std::fs::read_to_string(&path).expect("a report");
        eventually("the report", || !read().is_empty());
        read()
    }

    /// What it has logged.
    pub(crate) fn log(&self) -> String {
        let path: PathBuf = self.folder.path().join("log");
        std::fs::read_to_string(path).expect("a log")
    }

    /// A raw TCP connection to one of its ports.
    pub(crate) fn tcp(&self, port: u16) -> TcpStream {
        let stream = TcpStream::connect(("127.0.0.1", port)).expect("the node listens");
        let timeout = Some(Duration::from_secs(30));
        stream.set_read_timeout(timeout).expect("a socket");
        stream
    }
}

/// A free port that no other test of this run gets, from the range of the Python suites
/// (docs/internals/testing.md).
pub(crate) fn free_port() -> u16 {
    static COUNT: AtomicU16 = AtomicU16::new(0);
    let first = std::env::var("HOLDFAST_PROOF_PORT").ok();
    let first: u16 = first.and_then(|port| port.parse().ok()).unwrap_or(7821);
    loop {
        let port = first + COUNT.fetch_add(1, Ordering::Relaxed);
        if let Ok(listener) = TcpListener::bind(("127.0.0.1", port)) {
            // A child that another test has just forked would keep it listening. Only Linux supports this.
            let _ = rustix::net::shutdown(&listener, rustix::net::Shutdown::Read);
            return port;
        }
    }
}

/// Polls until `condition` holds, and panics after a timeout.
pub(crate) fn eventually(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !condition() {
        assert!(Instant::now() < deadline, "timed out waiting until: {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}
