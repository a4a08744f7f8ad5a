//! Runs the current server on a copy of a fixture's data directories.

use std::fs::{self, File};
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use tempfile::TempDir;

use crate::client::Client;
use crate::fixtures;

const START_TIMEOUT: Duration = Duration::from_secs(180);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The nodes of one fixture. Dropping the value kills them.
pub(crate) struct Nodes {
    folder: TempDir,
    count: usize,
    processes: Vec<Child>,
}

impl Nodes {
    /// The single-node fixture.
    pub(crate) fn single() -> Self {
        Self::open("single", 1)
    }

    /// The three-node fixture, on other ports than those in its membership.
    pub(crate) fn cluster() -> Self {
        Self::open("cluster", 3)
    }

    /// Any fixture with `count` nodes.
    pub(crate) fn open(fixture: &str, count: usize) -> Self {
        let folder = tempfile::tempdir().expect("a temporary folder");
        fixtures::unpack(fixture, folder.path());
        let mut nodes = Self {
            folder,
            count,
            processes: Vec::new(),
        };
        nodes.restart();
        nodes
    }

    /// Kills the nodes and starts them on new ports.
    pub(crate) fn restart(&mut self) {
        self.kill();
        let ports = free_ports(2 * self.count);
        let (client_ports, peer_ports) = ports.split_at(self.count);
        let members: Vec<_> = (1..)
            .zip(client_ports.iter().zip(peer_ports))
            .map(|(id, (port, peer_port))| format!("{id}=127.0.0.1:{port}:{peer_port}"))
            .collect();
        for (id, port) in (1..).zip(client_ports) {
            let mut command = Command::new(env!("CARGO_BIN_EXE_holdfast"));
            command
                .args(["--bind", "127.0.0.1", "--port", &port.to_string()])
                .args(["--save", "", "--wal-segment-bytes", "1mb"])
                .args(["--enable-debug-command", "yes"])
                // The fixtures age, and their keys have TTLs.
                .args(["--holdfast-clock-ahead-max", "0"])
                .arg("--unixsocket")
                .arg(self.path("socket", id))
                .arg("--dir")
                .arg(self.path("node", id))
                .stderr(File::create(self.path("log", id)).expect("a log file"));
            if self.count > 1 {
                command.args(["--node-id", &id.to_string()]);
                command.args(["--cluster", &members.join(" ")]);
                command.args(["--cluster-secret", "fixture"]);
            }
            let process = command.spawn().expect("the server starts");
            self.processes.push(process);
        }
    }

    /// A new connection to each node, the leader's first, once all have applied the leader's log.
    pub(crate) fn clients(&mut self) -> Vec<Client> {
        self.wait_for(Self::try_clients)
    }

    /// Polls until `attempt` succeeds. Fails with the nodes' logs if one exits or time runs out.
    pub(crate) fn wait_for<T>(&mut self, attempt: impl Fn(&Self) -> Option<T>) -> T {
        let deadline = Instant::now() + START_TIMEOUT;
        loop {
            assert!(Instant::now() < deadline, "timed out:\n{}", self.logs());
            let has_exited = |process: &mut Child| !matches!(process.try_wait(), Ok(None));
            if self.processes.iter_mut().any(has_exited) {
                // Another process may take a port between `free_ports` and the node's start.
                let logs = self.logs();
                assert!(logs.contains("Address already in use"), "{logs}");
                self.restart();
            } else if let Some(result) = attempt(self) {
                return result;
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// One attempt of [`Self::clients`].
    pub(crate) fn try_clients(&self) -> Option<Vec<Client>> {
        let connect = |id| Client::connect(&self.path("socket", id));
        let mut clients: Vec<_> = (1..=self.count).map(connect).collect::<Option<_>>()?;
        let is_leader = |client: &mut Client| client.info_field("raft_phase") == "leading";
        let leader = clients.iter_mut().position(is_leader)?;
        clients.swap(0, leader);
        let last_index = clients[0].info_field("raft_last_log_index");
        let is_current = |client: &mut Client| {
            client.info_field("raft_applied_index") == last_index
                && client.info_field("loading") == "0"
        };
        clients.iter_mut().all(is_current).then_some(clients)
    }

    /// A node's `node` directory, `socket` or `log`.
    pub(crate) fn path(&self, kind: &str, id: usize) -> PathBuf {
        self.folder.path().join(format!("{kind}-{id}"))
    }

    fn logs(&self) -> String {
        let log = |id| fs::read_to_string(self.path("log", id)).expect("a log file");
        (1..=self.count).map(log).collect::<Vec<_>>().join("\n")
    }

    fn kill(&mut self) {
        for mut process in self.processes.drain(..) {
            // It may have exited already.
            drop(process.kill());
            drop(process.wait());
        }
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        self.kill();
    }
}

fn free_ports(count: usize) -> Vec<u16> {
    let bind = |_| TcpListener::bind("127.0.0.1:0").expect("a free port");
    let listeners: Vec<_> = (0..count).map(bind).collect();
    let port = |listener: &TcpListener| listener.local_addr().expect("it is bound").port();
    listeners.iter().map(port).collect()
}
