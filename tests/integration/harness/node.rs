//! [`Node`]: a server with default settings. It listens on a Unix socket, so it needs no port.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use super::{Client, eventually};

const DATA: &str = "data";

/// A running server. Dropping the value kills it.
pub(crate) struct Node {
    process: Child,
    folder: TempDir,
}

impl Drop for Node {
    fn drop(&mut self) {
        // The process may have exited already.
        drop(self.process.kill());
        drop(self.process.wait());
    }
}

impl Node {
    /// Starts a single node with an empty data directory.
    pub(crate) fn start() -> Self {
        Self::start_with(&[])
    }

    /// Like [`Self::start`], with further options.
    pub(crate) fn start_with(options: &[&str]) -> Self {
        Self::start_on(tempfile::tempdir().expect("a folder"), options)
    }

    fn start_on(folder: TempDir, options: &[&str]) -> Self {
        let process = command(folder.path(), options)
            .stderr(Stdio::null())
            .spawn()
            .expect("the server starts");
        let node = Self { process, folder };
        let mut probe = None;
        eventually("the node serves", || {
            probe = node.try_client();
            probe.as_mut().is_some_and(|it| it.ask("PING") == "PONG")
        });
        // Until the server has closed it, the probe counts as a client.
        let probe = probe.expect("connected");
        probe.hang_up();
        probe.rest();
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
        self.signal(Signal::TERM);
    }

    pub(crate) fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.process), signal).expect("it is this one's child");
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
    std::fs::create_dir_all(folder.join(DATA)).expect("a data directory");
    let mut command = Command::new(env!("CARGO_BIN_EXE_holdfast"));
    command
        .args(["--port", "0", "--save", "", "--wal-segment-bytes", "1mb"])
        .env("HOLDFAST_COMPATIBILITY", "7")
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
