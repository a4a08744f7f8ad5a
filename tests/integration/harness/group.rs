//! Small Raft groups for the tests of several shards. Clients use their Unix sockets; the client
//! ports that they are listed with only tell the nodes apart.

use super::formation::form;
use super::{Client, Host, await_service, eventually, free_ports};

/// One Raft group. Node `n` of group `g` is listed with client port `10 * g + n`.
pub(crate) struct Group {
    /// In the order of their ids.
    pub(crate) hosts: Vec<Host>,
    /// Each node as `host:port:peer-port`.
    pub(crate) addresses: Vec<String>,
}

impl Group {
    /// Starts a group, and waits until it takes writes.
    pub(crate) fn start(number: usize, size: usize, options: &[&str]) -> Self {
        let hosts = (0..size).map(|_| Host::new("true"));
        Self::start_on(number, hosts.collect(), options)
    }

    /// Like [`Self::start`], on existing hosts.
    pub(crate) fn start_on(number: usize, hosts: Vec<Host>, options: &[&str]) -> Self {
        let size = hosts.len();
        let address = |id| {
            let [peer_port] = free_ports();
            format!("127.0.0.1:{}:{peer_port}", 10 * number + id)
        };
        let addresses: Vec<_> = (1..=size).map(address).collect();
        let listed = addresses
            .iter()
            .zip(1..)
            .map(|(it, id)| format!("{id}={it}"));
        let listed = listed.collect::<Vec<_>>().join(" ");
        let configure = |(mut host, id): (Host, usize)| {
            let id = id.to_string();
            let own = ["--node-id", &id, "--cluster", &listed];
            let common = "--bind 127.0.0.1 --holdfast-leader-wait-ms 50000 \
                          --holdfast-shard-link-timeout-ms 20000 --holdfast-self-repair no";
            let words = own.into_iter().chain(common.split(' '));
            host.options
                .extend(words.chain(options.iter().copied()).map(String::from));
            host
        };
        let mut hosts: Vec<_> = hosts.into_iter().zip(1..).map(configure).collect();
        if size >= 3 {
            form(&mut hosts);
        } else {
            for host in &mut hosts {
                host.spawn(&[]);
            }
            eventually("it forms a cluster", || {
                let mut client = hosts[0].client();
                client.ask("RAFT INIT") == "OK" || client.ask("PING") == "PONG"
            });
        }
        await_service(&hosts);
        Self { hosts, addresses }
    }

    /// A client of the first node.
    pub(crate) fn client(&self) -> Client {
        self.hosts[0].client()
    }

    /// Waits until the first node's reply to `line` contains `text`.
    pub(crate) fn await_reply(&self, line: &str, text: &str) {
        let what = format!("{line} shows {text}");
        eventually(&what, || self.client().ask(line).contains(text));
    }
}

/// Shards 1 to `N`, of one node each, that know each other. The first owns all slots.
pub(crate) fn deployment<const N: usize>(options: &[&str]) -> [Group; N] {
    let groups: [Group; N] = std::array::from_fn(|at| Group::start(at + 1, 1, options));
    for (group, id) in groups.iter().zip(1..).skip(1) {
        let add = format!("SHARD ADD {} NOREBALANCE", group.addresses[0]);
        assert_eq!(groups[0].client().ask(&add), format!("[{id}]"));
    }
    for group in &groups {
        group.await_reply("INFO cluster", &format!("shards_known:{N}\r"));
    }
    groups
}
