//! The Sentinel port, what every node reports of dead members, and PING without a quorum.

use crate::harness::{Client, Host, Node, eventually, expect, free_ports};

/// A node with its client port and its Sentinel port.
pub(super) struct Member {
    pub(super) node: Node,
    pub(super) port: u16,
    sentinel_port: u16,
}

impl Member {
    pub(super) fn sentinel(&self) -> Client {
        Client::connect_tcp(self.sentinel_port)
    }

    pub(super) fn leads(&self) -> bool {
        self.node.client().ask("ROLE").starts_with("[master")
    }
}

fn start_member(port: u16, sentinel_port: u16, options: &[&str]) -> Member {
    let own = format!("--bind 127.0.0.1 --port {port} --sentinel-port {sentinel_port}");
    let options: Vec<&str> = own.split(' ').chain(options.iter().copied()).collect();
    Member {
        node: Node::start_with(&options),
        port,
        sentinel_port,
    }
}

fn start_alone(options: &[&str]) -> Member {
    let [port, sentinel_port] = free_ports();
    start_member(port, sentinel_port, options)
}

/// Three members that know each other's Sentinel ports, the leader last.
pub(super) fn start_cluster(options: &[&str]) -> [Member; 3] {
    let ports = free_ports::<9>();
    let member = |at: usize| format!("{}=127.0.0.1:{}:{}", at + 1, ports[at], ports[at + 3]);
    let list = [0, 1, 2].map(member).join(" ");
    let start = |at: usize| {
        let id = (at + 1).to_string();
        let cluster = ["--node-id", &id, "--cluster", &list, "--init"];
        start_member(ports[at], ports[at + 6], &[&cluster[..], options].concat())
    };
    let mut members = std::thread::scope(|scope| {
        let starting = [0, 1, 2].map(|at| scope.spawn(move || start(at)));
        starting.map(|thread| thread.join().expect("the node starts"))
    });
    for member in &members {
        eventually("writes succeed", || {
            member.node.client().ask("SET k v") == "OK"
        });
        eventually("it knows the other Sentinels", || {
            let master = member.sentinel().ask("SENTINEL MASTER mymaster");
            master.contains("num-other-sentinels 2")
        });
    }
    members.sort_by_cached_key(Member::leads);
    members
}

/// The flags of the node with this port in a SENTINEL reply.
fn flags_of(reply: &str, port: u16) -> Option<&str> {
    let (_, fields) = reply.split_once(&format!(" port {port} runid "))?;
    fields.split(' ').nth(2)
}

/// Reads messages until one comes on this channel, and returns the rest of it.
fn next_on(subscriber: &mut Client, channel: &str) -> String {
    let start = format!("[pmessage * {channel} ");
    loop {
        if let Some(rest) = subscriber.next().strip_prefix(&start) {
            return rest.trim_end_matches(']').to_owned();
        }
    }
}

#[test]
fn the_sentinel_port_is_a_sentinel_and_nothing_else() {
    let member = start_alone(&[]);
    let mut client = member.sentinel();
    assert!(client.ask("INFO").contains("\r\nredis_mode:sentinel\r\n"));
    assert!(client.ask("HELLO").ends_with("mode sentinel modules []]"));
    let address = format!("[127.0.0.1 {}]", member.port);
    expect(
        &mut client,
        &[
            ("PING", "PONG"),
            ("ROLE", "[sentinel [mymaster]]"),
            ("CLIENT SETNAME me", "OK"),
            ("CLIENT SETINFO LIB-NAME x", "OK"),
            ("CLIENT GETNAME", "me"),
            ("sentinel get-master-addr-by-name mymaster", &address),
            ("SENTINEL GET-MASTER-ADDR-BY-NAME other", "nil"),
            ("SENTINEL REPLICAS mymaster", "[]"),
            ("SENTINEL MASTER other", "ERR No such master with that name"),
            (
                "SENTINEL MASTER",
                "ERR wrong number of arguments for 'sentinel|master' command",
            ),
            (
                "SENTINEL FAILOVER mymaster",
                "NOGOODSLAVE No suitable replica to promote",
            ),
            ("SENTINEL SET mymaster parallel-syncs 1", "OK"),
            (
                "SENTINEL SET mymaster x 1",
                "ERR Unknown option or number of arguments for SENTINEL SET 'x'",
            ),
            (
                "SENTINEL MONITOR mymaster 127.0.0.1 1 1",
                "ERR Duplicate master name.",
            ),
            ("SENTINEL RESET other*", "0"),
            ("SENTINEL FLUSHCONFIG", "OK"),
            (
                "CLIENT KILL TYPE normal",
                "ERR unknown subcommand 'KILL'. Try CLIENT HELP.",
            ),
            (
                "PUBLISH a b",
                "ERR Only HELLO messages are accepted by Sentinel instances.",
            ),
        ],
    );
    for line in [
        "GET k",
        "CONFIG GET *",
        "CONFIG x",
        "MULTI",
        "SHUTDOWN",
        "ONCE a 9 INCR n",
    ] {
        assert!(
            client.ask(line).starts_with("ERR unknown command"),
            "{line}"
        );
    }
}

#[test]
fn the_sentinel_port_publishes_only_sentinel_events() {
    let member = start_alone(&[]);
    let mut client = member.sentinel();
    expect(&mut client, &[("PSUBSCRIBE *", "[psubscribe * 1]")]);
    assert!(client.ask("ROLE").starts_with("ERR Can't execute 'role'"));
    let publish = [("PUBLISH news x", "0"), ("PUBLISH +switch-master x", "0")];
    expect(&mut member.node.client(), &publish);
    expect(&mut member.sentinel(), &[("SENTINEL RESET *", "1")]);
    let reset = format!(
        "[pmessage * +reset-master master mymaster 127.0.0.1 {}]",
        member.port
    );
    assert_eq!(client.next(), reset);
    let end = [
        ("PING", "[pong ]"),
        ("PUNSUBSCRIBE", "[punsubscribe * 0]"),
        ("PING", "PONG"),
    ];
    expect(&mut client, &end);
}

#[test]
fn rename_command_does_not_apply_to_the_sentinel_port() {
    let member = start_alone(&["--rename-command", "SENTINEL", "XS"]);
    let reply = member.sentinel().ask("SENTINEL FAILOVER mymaster");
    assert!(reply.starts_with("NOGOODSLAVE"), "{reply}");
}

#[test]
fn the_sentinel_port_has_its_own_password() {
    let member = start_alone(&["--sentinel-requirepass", "watch"]);
    let mut admin = member.node.client();
    expect(&mut admin, &[("CONFIG SET requirepass data", "OK")]);
    let wrong = member.node.client().ask("AUTH watch");
    assert!(wrong.starts_with("WRONGPASS"), "{wrong}");
    let no_auth = "NOAUTH Authentication required.";
    expect(
        &mut member.sentinel(),
        &[
            ("SENTINEL FAILOVER mymaster", no_auth),
            ("PSUBSCRIBE *", no_auth),
            ("AUTH data", &wrong),
            ("AUTH other watch", &wrong),
            ("AUTH watch", "OK"),
            (
                "SENTINEL FAILOVER mymaster",
                "NOGOODSLAVE No suitable replica to promote",
            ),
        ],
    );
    let hello = member.sentinel().ask("HELLO 2 AUTH default watch");
    assert!(hello.contains("mode sentinel"), "{hello}");
    expect(
        &mut admin,
        &[("CONFIG SET sentinel-requirepass \"\"", "OK")],
    );
    expect(&mut member.sentinel(), &[("PING", "PONG")]);
}

#[test]
fn sentinel_clients_count_against_maxclients() {
    let member = start_alone(&[]);
    let [mut admin, mut first] = [member.node.client(), member.sentinel()];
    expect(&mut first, &[("PING", "PONG")]);
    expect(&mut admin, &[("CONFIG SET maxclients 2", "OK")]);
    assert_eq!(
        member.sentinel().next(),
        "ERR max number of clients reached"
    );
}

#[test]
fn a_member_that_has_not_answered_since_the_start_is_still_a_sentinel() {
    // Each node's client port is listed as its id.
    let mut hosts = Host::cluster("true", &[]);
    hosts.sort_by_cached_key(|host| host.client().info("raft_node_id"));
    eventually("it is a member", || {
        hosts[0].client().ask("SET k v") == "OK"
    });
    eventually("it has synced", || hosts[0].client().ask("WAIT 2 0") == "2");
    hosts.iter_mut().for_each(Host::kill);
    let [port] = free_ports();
    hosts[0].spawn(&["--sentinel-port", &port.to_string()]);
    eventually("it knows that the others are down", || {
        hosts[0].client().ask("PING");
        let sentinels = Client::connect_tcp(port).ask("SENTINEL SENTINELS mymaster");
        let flags = [1, 2].map(|distance| flags_of(&sentinels, port + distance));
        flags == [Some("sentinel,s_down,disconnected"); 2]
    });
}

#[test]
fn a_follower_starts_a_failover_on_either_port() {
    let members = start_cluster(&[]);
    let mut subscriber = members[0].sentinel();
    expect(&mut subscriber, &[("PSUBSCRIBE *", "[psubscribe * 1]")]);
    let sentinels = members[0].sentinel().ask("SENTINEL SENTINELS mymaster");
    for other in &members[1..] {
        assert!(
            flags_of(&sentinels, other.sentinel_port).is_some(),
            "{sentinels}"
        );
    }
    let connects: [fn(&Member) -> Client; 2] = [Member::sentinel, |member| member.node.client()];
    for connect in connects {
        let follower = members.iter().find(|member| !member.leads());
        let mut client = connect(follower.expect("a follower"));
        eventually("it starts", || {
            client.ask("SENTINEL FAILOVER mymaster") == "OK"
        });
        let switch = next_on(&mut subscriber, "+switch-master");
        let is_named = |member: &&Member| switch.ends_with(&format!(" {}", member.port));
        let successor = members.iter().find(is_named).expect("a member");
        eventually("the successor leads", || successor.leads());
    }
}

#[test]
fn every_node_reports_a_dead_replica_and_the_last_one_fails_its_probes() {
    let [survivor, dead, leader] = start_cluster(&["--replica-serve-stale-data", "no"]);
    let mut subscriber = survivor.sentinel();
    expect(&mut subscriber, &[("PSUBSCRIBE *", "[psubscribe * 1]")]);
    drop(dead.node);
    let event = format!("slave 127.0.0.1:{0} 127.0.0.1 {0} @ mymaster ", dead.port);
    while !next_on(&mut subscriber, "+sdown").starts_with(&event) {}
    for member in [&survivor, &leader] {
        for mut client in [member.node.client(), member.sentinel()] {
            eventually("the replica is down", || {
                let replicas = client.ask("SENTINEL REPLICAS mymaster");
                flags_of(&replicas, dead.port) == Some("slave,s_down,disconnected")
            });
            eventually("two nodes are left", || {
                client
                    .ask("SENTINEL CKQUORUM mymaster")
                    .starts_with("OK 2 ")
            });
        }
    }
    let mut reader = survivor.node.client();
    expect(
        &mut reader,
        &[("READONLY", "OK"), ("GET k", "v"), ("PING", "PONG")],
    );

    drop(leader);
    let is_down = |reply: String| reply.starts_with("MASTERDOWN");
    eventually("PING fails", || is_down(reader.ask("PING")));
    assert!(is_down(reader.ask("GET k")));
    assert!(next_on(&mut subscriber, "+odown").ends_with("#quorum 2/2"));
    expect(&mut survivor.sentinel(), &[("PING", "PONG")]);
    let serve = ("CONFIG SET replica-serve-stale-data yes", "OK");
    expect(&mut reader, &[serve, ("PING", "PONG"), ("GET k", "v")]);
}
