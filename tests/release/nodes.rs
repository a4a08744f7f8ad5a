//! Runs the current server on a copy of a fixture's data directories.

use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use tempfile::TempDir;

use crate::client::Client;
use crate::fixtures;

/// The format level to which the first leader raises an older directory.
pub(crate) const OLDEST_RUNNING_LEVEL: u8 = 9;
/// The format level of a new group, and after RAFT UPGRADE.
pub(crate) const NEWEST_LEVEL: u8 = 10;

const START_TIMEOUT: Duration = Duration::from_secs(180);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The nodes of one fixture. Dropping the value kills them.
pub(crate) struct Nodes {
    folder: TempDir,
    count: usize,
    /// Whether the nodes have the option `cluster`.
    are_members: bool,
    /// A member that is not started.
    dead_id: Option<usize>,
    options: Vec<String>,
    /// Those of each node, by id.
    ports: Vec<Ports>,
    processes: Vec<Child>,
}

struct Ports {
    client: u16,
    peer: u16,
    http: u16,
}

/// An HTTP response.
pub(crate) struct Response {
    /// The status line and the headers.
    pub(crate) head: String,
    pub(crate) body: String,
}

impl Nodes {
    /// A release's single node.
    pub(crate) fn single(release: &str) -> Self {
        Self::open(&format!("{release}/single"), 1)
    }

    /// A release's three nodes, on other ports than those in their membership.
    pub(crate) fn cluster(release: &str) -> Self {
        Self::open(&format!("{release}/cluster"), 3)
    }

    /// Like [`Self::cluster`], but member `dead_id` stays down until [`Self::revive`].
    pub(crate) fn cluster_without(release: &str, dead_id: usize) -> Self {
        let mut nodes = Self::unpack(&format!("{release}/cluster"), 3);
        nodes.dead_id = Some(dead_id);
        nodes.restart();
        nodes
    }

    /// A shard of one node. It does not reach the other shards.
    pub(crate) fn shard(fixture: &str) -> Self {
        let mut nodes = Self::unpack(fixture, 1);
        nodes.are_members = true;
        nodes.restart();
        nodes
    }

    /// Any fixture with `count` nodes.
    pub(crate) fn open(fixture: &str, count: usize) -> Self {
        let mut nodes = Self::unpack(fixture, count);
        nodes.restart();
        nodes
    }

    /// Like [`Self::open`], but the nodes are not started yet.
    pub(crate) fn unpack(fixture: &str, count: usize) -> Self {
        let nodes = Self::empty(count);
        fixtures::unpack(fixture, nodes.folder.path());
        nodes
    }

    /// Nodes without data, which are not started yet.
    pub(crate) fn empty(count: usize) -> Self {
        Self {
            folder: tempfile::tempdir().expect("a temporary folder"),
            count,
            are_members: count > 1,
            dead_id: None,
            options: Vec::new(),
            ports: Vec::new(),
            processes: Vec::new(),
        }
    }

    /// Like [`Self::restart`], with these further options from now on.
    pub(crate) fn restart_with(&mut self, options: &[&str]) {
        self.options = options.iter().copied().map(str::to_owned).collect();
        self.restart();
    }

    /// Kills the nodes and starts them on new ports.
    pub(crate) fn restart(&mut self) {
        self.kill();
        self.ports = free_ports(self.count);
        self.processes = self.running_ids().map(|id| self.spawn(id)).collect();
    }

    /// Starts the dead member, while the others keep running.
    pub(crate) fn revive(&mut self) {
        let id = self.dead_id.take().expect("a member is dead");
        self.processes.push(self.spawn(id));
    }

    /// Starts a node, with the fixture's `node.conf` if it has one.
    fn spawn(&self, id: usize) -> Child {
        let (ports, config_file) = (&self.ports[id - 1], self.folder.path().join("node.conf"));
        std::fs::create_dir_all(self.path("node", id)).expect("a data directory");
        let mut command = Command::new(env!("CARGO_BIN_EXE_holdfast"));
        command
            .args(config_file.exists().then_some(&config_file))
            .args(["--bind", "127.0.0.1", "--port", &ports.client.to_string()])
            .args(["--save", "", "--wal-segment-bytes", "1mb"])
            .args(["--http-port", &ports.http.to_string()])
            .args(&self.options)
            .args(["--enable-debug-command", "yes"])
            // Some INFO fields exist only for commands that have entered the slow log.
            .args(["--slowlog-log-slower-than", "0"])
            // The fixtures age. Their keys have TTLs, and their ledgers would forget ids.
            .args(["--holdfast-clock-ahead-max", "0"])
            .args(["--holdfast-ledger-id-seconds", &i32::MAX.to_string()])
            .arg("--unixsocket")
            .arg(self.path("socket", id))
            .arg("--dir")
            .arg(self.path("node", id))
            .stderr(File::create(self.path("log", id)).expect("a log file"));
        if self.are_members {
            let members: Vec<_> = (1..)
                .zip(&self.ports)
                .map(|(id, ports)| format!("{id}=127.0.0.1:{}:{}", ports.client, ports.peer))
                .collect();
            command.args(["--node-id", &id.to_string()]);
            command.args(["--cluster", &members.join(" ")]);
            command.args(["--cluster-secret", "fixture"]);
            // A repair would hide that a node cannot read its files.
            command.args(["--holdfast-self-repair", "no"]);
        }
        command.spawn().expect("the server starts")
    }

    /// The ids of all nodes but a dead one.
    pub(crate) fn running_ids(&self) -> impl Iterator<Item = usize> {
        (1..=self.count).filter(|id| Some(*id) != self.dead_id)
    }

    /// A new connection to each running node, the leader's first, once all have applied the leader's
    /// log, and any raise of an old format level with it.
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
        let mut clients: Vec<_> = self.running_ids().map(connect).collect::<Option<_>>()?;
        let is_leader = |client: &mut Client| client.info_field("raft_phase") == "leading";
        let leader = clients.iter_mut().position(is_leader)?;
        clients.swap(0, leader);
        let last_index = clients[0].info_field("raft_last_log_index");
        let is_current = |client: &mut Client| {
            let level = client.info_field("raft_format_level").parse::<u8>();
            level.expect("a number") >= OLDEST_RUNNING_LEVEL
                && client.info_field("raft_applied_index") == last_index
                && client.info_field("loading") == "0"
        };
        clients.iter_mut().all(is_current).then_some(clients)
    }

    /// Runs RAFT UPGRADE, at a follower if there is one.
    pub(crate) fn upgrade(&mut self) {
        // An election may interrupt it.
        self.wait_for(|nodes| {
            let reply = nodes.try_clients()?.pop()?.ask(&["RAFT", "UPGRADE"]);
            (reply == "OK").then_some(())
        });
    }

    /// Requests a page from a running node.
    pub(crate) fn get(&self, id: usize, path: &str) -> Response {
        let address = ("127.0.0.1", self.ports[id - 1].http);
        let mut stream = TcpStream::connect(address).expect("the node serves HTTP");
        let request =
            format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).expect("it reads");
        let mut text = String::new();
        stream.read_to_string(&mut text).expect("it answers");
        let (head, body) = text.split_once("\r\n\r\n").expect("a response");
        Response {
            head: head.to_owned(),
            body: body.to_owned(),
        }
    }

    /// The server logs of all nodes since their last start, once they serve.
    pub(crate) fn log_of_start(&mut self) -> String {
        // Another thread writes the log. Once this warning is there, so is everything before it.
        for mut client in self.clients() {
            assert_eq!(client.ask(&["CONFIG", "SET", "appendfsync", "no"]), "OK");
        }
        self.wait_for(|nodes| {
            let logs = nodes.logs();
            let warnings = logs.lines().filter(|line| line.contains("appendfsync"));
            (warnings.count() >= nodes.count).then_some(logs)
        })
    }

    /// A node's `node` directory, `socket` or `log`.
    pub(crate) fn path(&self, kind: &str, id: usize) -> PathBuf {
        self.folder.path().join(format!("{kind}-{id}"))
    }

    fn logs(&self) -> String {
        let log = |id| fs::read_to_string(self.path("log", id)).expect("a log file");
        self.running_ids().map(log).collect::<Vec<_>>().join("\n")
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

fn free_ports(nodes_count: usize) -> Vec<Ports> {
    let bind = |()| TcpListener::bind("127.0.0.1:0").expect("a free port");
    let listeners: Vec<_> = (0..nodes_count).map(|_| [(); 3].map(bind)).collect();
    let port = |listener: &TcpListener| listener.local_addr().expect("it is bound").port();
    let ports = |[client, peer, http]: &[TcpListener; 3]| Ports {
        client: port(client),
        peer: port(peer),
        http: port(http),
    };
    listeners.iter().map(ports).collect()
}

/// Checks all releases at once. At each start, a shard waits seconds for the others, which are not there.
pub(crate) fn side_by_side<'a>(
    releases: impl Iterator<Item = &'a str>,
    check: impl Fn(&str) + Sync,
) {
    let check = &check;
    std::thread::scope(|scope| {
        for release in releases {
            scope.spawn(move || check(release));
        }
    });
}
