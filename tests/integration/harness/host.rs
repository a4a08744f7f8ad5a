//! [`Host`]: a server whose files, user, limits and restarts the test controls.

use std::fs::{self, File};
use std::os::unix::fs::chown;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use super::formation::form;
use super::{Client, eventually, free_ports};

const NOBODY: u32 = 65534;

/// A folder and a server in it, started from a shell that first runs `prelude`. If the tests run as root, the server does not.
pub(crate) struct Host {
    folder: TempDir,
    pub(crate) prelude: &'static str,
    pub(crate) user: Option<u32>,
    pub(crate) options: Vec<String>,
    pub(crate) process: Option<Child>,
}

impl Drop for Host {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() {
            eprint!("{}", self.log());
        }
    }
}

impl Host {
    pub(crate) fn new(prelude: &'static str) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let is_given_away = chown(folder.path(), Some(NOBODY), Some(NOBODY)).is_ok();
        let options = "--port 0 --unixsocket socket --dir data --wal-segment-bytes 1mb";
        Self {
            folder,
            prelude,
            user: is_given_away.then_some(NOBODY),
            options: options.split(' ').map(String::from).collect(),
            process: None,
        }
    }

    /// A single node whose empty directory has an older format level, not started yet.
    pub(crate) fn at_level(level: u32) -> Self {
        let host = Self::new("true");
        host.put_identity(level);
        host
    }

    /// Writes the identity of [`Self::at_level`], which differs only in the level.
    pub(crate) fn put_identity(&self, level: u32) {
        let (log_id, seed) = ("5a".repeat(16), "07".repeat(8));
        let body =
            format!("holdfast-identity {level}\nnode-id 1\nlog-id {log_id}\nhash-seed {seed}\n");
        let checksum = crc32fast::hash(body.as_bytes());
        self.put("data/identity", &format!("{body}crc32 {checksum:08x}\n"));
    }

    /// Like [`Self::at_level`], with a log but no keys. An unused directory would form a cluster at the newest level.
    pub(crate) fn used_at_level(level: u32) -> Self {
        let mut host = Self::at_level(level);
        let mut client = host.start(&[]);
        assert_eq!([client.ask("SET k v"), client.ask("DEL k")], ["OK", "1"]);
        host
    }

    /// Three members of a new cluster, with `--init`, not started yet. The test replaces nodes itself, unless it turns self-repair on.
    pub(crate) fn members(prelude: &'static str, options: &[&str]) -> [Self; 3] {
        let ports = free_ports::<3>();
        let member = |id: usize| format!("{id}=127.0.0.1:{id}:{}", ports[id - 1]);
        let members = [1, 2, 3].map(member).join(" ");
        ["1", "2", "3"].map(|id| {
            let mut host = Self::new(prelude);
            let own = [
                "--node-id",
                id,
                "--cluster",
                &members,
                "--bind",
                "127.0.0.1",
                "--init",
                "--holdfast-self-repair",
                "no",
            ];
            host.options
                .extend(own.iter().chain(options).map(|&it| it.to_owned()));
            host
        })
    }

    /// Three started members of a new cluster, the leader first.
    pub(crate) fn cluster(prelude: &'static str, options: &[&str]) -> [Self; 3] {
        let mut hosts = Self::members(prelude, options);
        form(&mut hosts);
        Self::leader_first(hosts)
    }

    /// Like [`Self::cluster`], but slower: `--init` forms the cluster.
    pub(crate) fn bootstrap(options: &[&str]) -> [Self; 3] {
        let mut hosts = Self::members("true", options);
        for host in &mut hosts {
            host.spawn(&[]);
        }
        Self::leader_first(hosts)
    }

    fn leader_first(mut hosts: [Self; 3]) -> [Self; 3] {
        eventually("a node leads", || {
            let leader = hosts.iter().position(|host| {
                let client = Client::connect(&host.path("socket"));
                client.is_some_and(|mut client| client.ask("ROLE").starts_with("[master"))
            });
            leader.map(|at| hosts.swap(0, at)).is_some()
        });
        hosts
    }

    /// The id of a member.
    pub(crate) fn node_id(&self) -> &str {
        let at = self.options.iter().position(|word| word == "--node-id");
        &self.options[at.expect("a member") + 1]
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Writes a file that the server's user owns, as are the folders above it.
    pub(crate) fn put(&self, name: &str, text: &str) {
        let path = self.path(name);
        fs::create_dir_all(path.parent().expect("a parent")).expect("created");
        fs::write(&path, text).expect("written");
        for part in path.ancestors().take_while(|it| *it != self.folder.path()) {
            chown(part, self.user, self.user).expect("given away");
        }
    }

    /// `before` comes first on the command line, so it may start with a configuration file.
    pub(crate) fn command(&self, before: &[&str]) -> Command {
        // Another user may be unable to reach the binary by its path.
        let binary = File::open(env!("CARGO_BIN_EXE_holdfast")).expect("the binary");
        let script = format!("{} && exec /proc/self/fd/0 \"$@\"", self.prelude);
        let mut command = Command::new("sh");
        command
            .args(["-c", &script, "sh"])
            .args(before)
            .args(&self.options);
        command
            .env("HOLDFAST_COMPATIBILITY", "7")
            .current_dir(self.folder.path())
            .stdin(binary)
            .stdout(Stdio::null());
        if let Some(user) = self.user {
            command.uid(user).gid(user);
        }
        command
    }

    pub(crate) fn spawn(&mut self, before: &[&str]) {
        self.kill();
        let process = self.command(before).stderr(Stdio::null()).spawn();
        self.process = Some(process.expect("the server starts"));
    }

    /// Starts the server and returns its only client once it has loaded its data.
    pub(crate) fn start(&mut self, before: &[&str]) -> Client {
        self.spawn(before);
        let mut client = self.client();
        eventually("the node serves", || client.ask("PING") == "PONG");
        client
    }

    /// Runs the server, which must refuse to start. Returns its log.
    pub(crate) fn refusal(&mut self, before: &[&str]) -> String {
        self.kill();
        let output = self.command(before).output().expect("the server starts");
        assert!(!output.status.success());
        String::from_utf8_lossy(&output.stderr).into_owned()
    }

    pub(crate) fn client(&self) -> Client {
        let mut client = None;
        eventually("the node listens", || {
            client = Client::connect(&self.path("socket"));
            client.is_some()
        });
        client.expect("connected")
    }

    /// Sets a port option to a free port, and returns that.
    pub(crate) fn open_port(&self, option: &str) -> u16 {
        let [port] = free_ports();
        let line = format!("CONFIG SET {option} {port}");
        eventually(&line, || self.client().ask(&line) == "OK");
        port
    }

    /// The server log, if `logfile` is `server.log`.
    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.path("server.log")).unwrap_or_default()
    }

    pub(crate) fn await_log(&self, text: &str) {
        eventually(text, || self.log().contains(text));
    }

    pub(crate) fn terminate(&self) {
        let process = self.process.as_ref().expect("it runs");
        kill_process(Pid::from_child(process), Signal::TERM).expect("it is this one's child");
    }

    pub(crate) fn await_exit(&mut self) {
        self.await_status(0);
    }

    pub(crate) fn await_status(&mut self, status: i32) {
        let mut process = self.process.take().expect("it runs");
        assert_eq!(
            process.wait().expect("it is this one's child").code(),
            Some(status)
        );
    }

    pub(crate) fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            // It may have ended by itself.
            drop(process.kill());
            drop(process.wait());
        }
    }
}

/// The names in a folder, sorted.
pub(crate) fn names_in(folder: &Path) -> Vec<String> {
    let entries = fs::read_dir(folder).expect("a folder").flatten();
    let mut names: Vec<String> = entries
        .map(|entry| entry.file_name().to_string_lossy().into_owned())
        .collect();
    names.sort();
    names
}

/// Writes about `count` MB to the log.
pub(crate) fn write_megabytes(client: &mut Client, count: usize) {
    let line = format!("SET filler {}", "x".repeat(50_000));
    for _ in 0..count * 20 {
        assert_eq!(client.ask(&line), "OK");
    }
}
