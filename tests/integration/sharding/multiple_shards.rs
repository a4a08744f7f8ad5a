//! Several shards: joining, redirects, PUBLISH, SHARD EACH, and shards that are lost.

use crate::harness::{
    Group, Host, Node, await_blocked, deployment, eventually, expect, free_ports, hand_over,
};

const LIBRARY: &str =
    "\"#!lua name=one\\nredis.register_function('one', function() return 1 end)\"";

fn add(group: &Group) -> String {
    format!("SHARD ADD {} NOREBALANCE", group.addresses[0])
}

#[test]
fn only_an_empty_group_joins_and_it_gets_the_definitions() {
    let secret = ["--cluster-secret", "the-common-secret"];
    let small = [&secret[..], &["--proto-max-bulk-len", "1mb"]].concat();
    let [one, two] = [(1, &secret[..]), (2, &small)].map(|(at, it)| Group::start(at, 1, it));
    let stranger = Group::start(3, 1, &["--cluster-secret", "a-different-secret"]);
    let (mut first, mut second) = (one.client(), two.client());
    let large = "local s = '' for i = 1, 11 do s = s .. s .. string.rep(' ', 1024) end return s";
    let large = first.ask(&format!("EVAL \"{large}\" 0"));
    let length = large.len();
    let load = format!("*3\r\n$6\r\nSCRIPT\r\n$4\r\nLOAD\r\n${length}\r\n{large}");
    let sha = first.ask(&load);
    expect(
        &mut first,
        &[
            ("SET a 1", "OK"),
            ("ACL SETUSER ann on >secret +get", "OK"),
            (&format!("FUNCTION LOAD {LIBRARY}"), "one"),
            (
                "SHARD ADD nowhere",
                "ERR 'nowhere' is not host:port[:peer-port]",
            ),
            (
                "SHARD PEER INSPECT 1",
                "ERR only other shards can send SHARD PEER",
            ),
        ],
    );
    let refusal = first.ask(&add(&two));
    assert!(refusal.contains("SHARD MODE STRICT"), "{refusal}");
    expect(
        &mut first,
        &[
            ("SHARD INIT", "OK"),
            ("SHARD MODE STRICT", "OK"),
            ("DEL a", "1"),
        ],
    );
    expect(&mut second, &[("SET b 1", "OK"), ("ACL SETUSER old", "OK")]);
    for (group, reason) in [
        (&two, "must be empty"),
        (&stranger, "another cluster secret"),
        (&one, "a node of this group"),
    ] {
        let refusal = first.ask(&add(group));
        assert!(refusal.contains(reason), "{refusal}");
    }
    expect(&mut second, &[("DEL b", "1")]);
    expect(&mut first, &[(&add(&two), "[2]"), (&add(&two), "[2]")]);
    assert!(first.ask("SHARD MODE OPEN").contains("a single shard"));
    expect(
        &mut second,
        &[
            ("ACL LIST", &first.ask("ACL LIST")),
            ("FCALL one 0", "1"),
            (&format!("SCRIPT EXISTS {sha}"), "[1]"),
        ],
    );
    let other = Group::start(4, 1, &secret);
    let refusal = other.client().ask(&add(&two));
    assert!(refusal.contains("another deployment"), "{refusal}");
}

#[test]
fn a_node_without_a_peer_port_says_so() {
    let node = Node::start();
    let refusal = node.client().ask("SHARD ADD 127.0.0.1:1:1");
    assert!(refusal.contains("no peer port"), "{refusal}");
}

#[test]
fn a_single_node_with_data_becomes_the_first_shard() {
    let mut host = Host::new("true");
    let mut client = host.start(&["--cluster-enabled", "yes"]);
    expect(
        &mut client,
        &[("SET a 1", "OK"), ("SHARD MODE STRICT", "OK")],
    );
    let two = Group::start(2, 1, &[]);
    let [port] = free_ports();
    let listed = format!("1=127.0.0.1:11:{port}");
    let mut client = host.start(&["--cluster", &listed, "--bind", "127.0.0.1"]);
    eventually("it joins", || client.ask(&add(&two)) == "[2]");
    two.await_reply("GET a", "MOVED 15495 127.0.0.1:11");
    expect(&mut client, &[("GET a", "1")]);
}

#[test]
fn a_wait_on_two_slots_ends_when_strict_mode_begins() {
    let [one, two, three] = [1, 2, 3].map(|at| Group::start(at, 1, &["--cluster-enabled", "yes"]));
    for (group, line, reply) in [
        (&one, "SHARD MODE STRICT", "OK"),
        (&two, &add(&three), "[2]"),
    ] {
        let mut blocked = group.client();
        blocked.tell("BLMOVE a b LEFT RIGHT 0");
        await_blocked(&group.hosts[0], 1);
        expect(&mut group.client(), &[(line, reply)]);
        assert!(blocked.next().starts_with("CROSSSLOT "), "{line}");
    }
}

#[test]
fn concurrent_shard_adds_at_different_shards_agree_on_the_ids() {
    let [one, two] = deployment(&[]);
    let [three, four] = [3, 4].map(|number| Group::start(number, 1, &[]));
    let mut clients = [&one, &two, &one, &two].map(Group::client);
    for (client, group) in clients.iter_mut().zip([&three, &four, &four, &three]) {
        client.tell(&add(group));
    }
    let mut ids = clients.map(|mut client| client.next());
    assert_eq!((&ids[0], &ids[1]), (&ids[3], &ids[2]));
    ids.sort();
    assert_eq!(ids, ["[3]", "[3]", "[4]", "[4]"]);
    for group in [&one, &two, &three, &four] {
        group.await_reply("CLUSTER INFO", "cluster_known_nodes:4\r");
    }
}

#[test]
fn groups_that_add_each_other_at_once_can_still_be_joined() {
    let [one, two] = [1, 2].map(|number| Group::start(number, 1, &[]));
    let mut clients = [&one, &two].map(Group::client);
    for (client, other) in clients.iter_mut().zip([&two, &one]) {
        client.tell(&add(other));
    }
    let replies = clients.map(|mut client| client.next());
    let repeated = one.client().ask(&add(&two));
    assert!(repeated.starts_with('['), "{repeated} after {replies:?}");
    for group in [&one, &two] {
        group.await_reply("INFO cluster", "shards_known:2\r");
    }
}

#[test]
fn an_add_that_loses_its_group_to_a_rival_leaves_this_group_free() {
    let [one, two, three, slow] = [1, 2, 3, 4].map(|number| Group::start(number, 1, &[]));
    // The pause stops the command between inspecting `two` and asking it to join.
    expect(&mut slow.client(), &[("CLIENT PAUSE 60000 WRITE", "OK")]);
    let mut client = one.client();
    client.tell(&format!(
        "SHARD ADD {} {}",
        two.addresses[0], slow.addresses[0]
    ));
    two.await_reply("INFO commandstats", "shard|peer");
    expect(&mut two.client(), &[(&add(&three), "[2]")]);
    expect(&mut slow.client(), &[("CLIENT UNPAUSE", "OK")]);
    let refusal = client.next();
    assert!(refusal.contains("another deployment"), "{refusal}");
    expect(&mut two.client(), &[(&add(&one), "[3]")]);
}

#[test]
fn every_node_of_a_new_shard_needs_a_password_if_this_one_has_one() {
    let options = [
        "--cluster-secret",
        "the-common-secret",
        "--holdfast-election-timeout-ms",
        "2000",
    ];
    let [one, two] = [1, 2].map(|size| Group::start(size, size, &options));
    let protect = [
        ("CONFIG SET-LOCAL requirepass word", "OK"),
        ("AUTH word", "OK"),
    ];
    let mut client = one.client();
    expect(&mut client, &protect);
    let mut others = [0, 1].map(|at| two.hosts[at].client());
    for (other, id) in others.iter_mut().zip(1..) {
        let refusal = client.ask(&add(&two));
        let reason = format!("node {id} would serve the keys without a password");
        assert!(refusal.contains(&reason), "{refusal}");
        expect(other, &protect);
    }
    expect(&mut client, &[(&add(&two), "[2]")]);
    let mut await_status = |text| eventually(text, || client.ask("SHARD STATUS").contains(text));
    await_status("warnings []");
    expect(&mut others[1], &[("CONFIG SET requirepass \"\"", "OK")]);
    await_status("node 2 of shard 2 asks for no password");
}

#[test]
fn a_first_password_closes_the_nodes_of_a_shard_and_is_no_difference_between_users() {
    let [one, two] = deployment(&["--cluster-secret", "the-common-secret"]);
    let mut client = one.client();
    expect(&mut client, &[("CONFIG SET requirepass word", "OK")]);
    let mut status = String::new();
    eventually("the open shard is reported", || {
        status = client.ask("SHARD STATUS");
        status.contains("of shard 2 asks for no password")
    });
    assert!(!status.contains("different users"), "{status}");
    let each = "SHARD EACH CONFIG SET requirepass word";
    expect(&mut client, &[(each, "[1 OK 2 OK]")]);
    for host in one.hosts.iter().chain(&two.hosts) {
        assert!(host.client().ask("DBSIZE").starts_with("NOAUTH"));
    }
}

#[test]
fn shard_each_through_a_follower_sets_a_local_option_on_the_leader() {
    let one = Group::start(1, 3, &["--holdfast-election-timeout-ms", "2000"]);
    let two = Group::start(2, 1, &[]);
    eventually("it joins", || {
        one.hosts[1].client().ask(&add(&two)) == "[2]"
    });
    let is_leader = |host: &&Host| host.client().ask("ROLE").starts_with("[master");
    let (leaders, followers): (Vec<_>, Vec<_>) = one.hosts.iter().partition(is_leader);
    let each = [("SHARD EACH CONFIG SET hz 17", "[1 OK 2 OK]")];
    expect(&mut followers[0].client(), &each);
    for leader in [leaders[0], &two.hosts[0]] {
        expect(&mut leader.client(), &[("CONFIG GET hz", "[hz 17]")]);
    }
}

#[test]
fn the_status_names_the_settings_that_differ_between_shards() {
    let [one, two] = deployment(&[]);
    let set = "CONFIG SET maxmemory-policy allkeys-lru";
    expect(&mut two.client(), &[(set, "OK")]);
    one.await_reply("SHARD STATUS", "SHARD EACH CONFIG GET maxmemory-policy,");
    expect(
        &mut one.client(),
        &[(&format!("SHARD EACH {set}"), "[1 OK 2 OK]")],
    );
    one.await_reply("SHARD STATUS", "warnings []");
}

#[test]
fn foreign_keys_are_redirected_to_the_current_leader_of_their_shard() {
    let one = Group::start(1, 3, &["--holdfast-election-timeout-ms", "2000"]);
    let two = Group::start(2, 1, &[]);
    eventually("it joins", || {
        one.hosts[1].client().ask(&add(&two)) == "[2]"
    });
    for (host, port) in [(&one.hosts[2], 13), (&one.hosts[1], 12)] {
        hand_over(host);
        two.await_reply("GET a", &format!("MOVED 15495 127.0.0.1:{port}"));
    }
    let mut client = two.client();
    for line in [
        "SET a 1",
        "MGET a {a}b",
        "WATCH a",
        "ONCE {a}id 1000 GET a",
        "EVAL \"return 1\" 1 a",
        "SPUBLISH a text",
        "SSUBSCRIBE a",
    ] {
        assert!(client.ask(line).starts_with("MOVED 15495 "), "{line}");
    }
    let undeclared = client.ask("EVAL \"return redis.call('GET', 'a')\" 0");
    assert!(undeclared.contains("non local key"), "{undeclared}");
    assert!(
        client
            .ask("CLUSTER SLOTS")
            .starts_with("[[0 16383 [127.0.0.1 1")
    );
    assert_eq!(client.ask("CLUSTER NODES").lines().count(), 4);
    let announce = "CONFIG SET cluster-announce-ip 192.0.2.1 cluster-announce-port 7";
    expect(&mut client, &[(announce, "OK")]);
    one.await_reply("CLUSTER NODES", " 192.0.2.1:7@");
    one.await_reply("CLUSTER SHARDS", "[slots [] nodes [[id ");
}

#[test]
fn a_shard_is_found_again_after_all_its_addresses_have_changed() {
    let [mut one, mut two] = deployment(&[]);
    one.hosts[0].kill();
    two.hosts[0].kill();
    let [port] = free_ports();
    let listed = format!("1=127.0.0.1:19:{port}");
    one.hosts[0]
        .options
        .extend(["--cluster".to_owned(), listed]);
    one.hosts[0].start(&[]);
    two.hosts[0].start(&[]);
    two.await_reply(&format!("SHARD ADD 127.0.0.1:19:{port} NOREBALANCE"), "[1]");
    two.await_reply("GET a", "MOVED 15495 127.0.0.1:19");
    two.await_reply("SHARD EACH ACL USERS", "[1 [default] 2 [default]]");
}

#[test]
fn publish_and_shard_each_reach_all_shards() {
    let [one, two] = deployment(&[]);
    let mut subscriber = two.client();
    expect(&mut subscriber, &[("SUBSCRIBE news", "[subscribe news 1]")]);
    let mut client = one.client();
    expect(
        &mut client,
        &[("PUBLISH news 1", "0"), ("PUBLISH news 2", "0")],
    );
    assert_eq!(subscriber.next(), "[message news 1]");
    assert_eq!(subscriber.next(), "[message news 2]");

    expect(&mut client, &[("ACL SETUSER ann on nopass +shard", "OK")]);
    two.await_reply("INFO cluster", "shards_with_other_definitions:1\r");
    let each = "SHARD EACH ACL SETUSER ann on nopass +shard";
    expect(&mut client, &[(each, "[1 OK 2 OK]")]);
    two.await_reply("INFO cluster", "shards_with_other_definitions:0\r");
    let load = format!("FUNCTION LOAD {LIBRARY}");
    expect(&mut two.client(), &[(&load, "one")]);
    let failure = client.ask(&format!("SHARD EACH {load}"));
    assert!(failure.starts_with("ERR failed on 1 of 2 shards: shard 2: "));
    for other in ["FLUSHALL SYNC", "FLUSHALL", "ACL"] {
        let refusal = client.ask(&format!("SHARD EACH {other}"));
        assert!(refusal.contains("runs only"), "{refusal}");
    }
    expect(&mut client, &[("FCALL one 0", "1"), ("AUTH ann any", "OK")]);
    assert!(client.ask(each).starts_with("NOPERM "));
}

#[test]
fn transfers_in_either_shard_lose_no_relayed_message() {
    let patient = ["--holdfast-election-timeout-ms", "2000"];
    let groups = [1, 2].map(|number| Group::start(number, 3, &patient));
    eventually("it joins", || {
        groups[0].client().ask(&add(&groups[1])) == "[2]"
    });
    let subscribe = |host: &Host| {
        let mut client = host.client();
        expect(&mut client, &[("SUBSCRIBE news", "[subscribe news 1]")]);
        client
    };
    let mut subscribers: Vec<_> = groups[1].hosts.iter().map(subscribe).collect();
    let mut publisher = groups[0].client();
    for (at, group) in [1, 2, 0].into_iter().flat_map(|at| [(at, 0), (at, 1)]) {
        let count = std::thread::scope(|scope| {
            let transfer = scope.spawn(|| hand_over(&groups[group].hosts[at]));
            let mut count = 0;
            while count == 0 || !transfer.is_finished() {
                let reply = publisher.ask(&format!("PUBLISH news {count}"));
                assert_eq!(reply, "0");
                count += 1;
            }
            count
        });
        for subscriber in &mut subscribers {
            for number in 0..count {
                assert_eq!(subscriber.next(), format!("[message news {number}]"));
            }
        }
    }
}

#[test]
fn a_recovered_shard_serves_only_after_the_others_have_answered() {
    let [mut one, mut two] = deployment(&[]);
    expect(&mut one.client(), &[("SET a 1", "OK")]);
    two.hosts[0].kill();
    one.await_reply("INFO cluster", "shards_down:1\r");
    one.await_reply("CLUSTER INFO", "cluster_state:ok\r");
    one.hosts[0].start(&["--force-new-cluster"]);
    one.await_reply("GET a", "CLUSTERDOWN this shard was recovered");
    two.hosts[0].start(&[]);
    eventually("it serves", || one.client().ask("GET a") == "1");
}

#[test]
fn a_forgotten_shard_loses_its_slots_even_if_it_returns() {
    let [mut one, two, three] = deployment(&[]);
    expect(&mut one.client(), &[("SET a 1", "OK")]);
    let mut client = two.client();
    assert!(client.ask("SHARD FORGET 1").contains("add DATALOSS"));
    expect(&mut client, &[("SHARD CLAIM 0 16383 DATALOSS", "0")]);
    one.hosts[0].kill();
    two.await_reply("CLUSTER INFO", "cluster_slots_fail:16384\r");
    expect(
        &mut client,
        &[("SHARD FORGET 1 DATALOSS", "16384"), ("GET a", "nil")],
    );
    three.await_reply("GET a", "MOVED 15495 127.0.0.1:21");
    three.await_reply("CLUSTER INFO", "cluster_known_nodes:2\r");
    one.hosts[0].start(&[]);
    one.await_reply("GET a", "MOVED 15495 127.0.0.1:21");
    expect(&mut one.client(), &[("DBSIZE", "1"), ("FLUSHALL", "OK")]);
    expect(&mut three.client(), &[(&add(&one), "[4]")]);
}

#[test]
fn replicaof_at_startup_does_not_bypass_strict_mode() {
    let mut host = Host::new("true");
    let mut client = host.start(&["--cluster-enabled", "yes"]);
    expect(&mut client, &[("SHARD MODE STRICT", "OK")]);
    let primary = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = primary.local_addr().expect("bound").port().to_string();
    let log = host.refusal(&["--replicaof", "127.0.0.1", &port]);
    assert!(log.contains("not allowed in strict mode"), "{log}");
}
