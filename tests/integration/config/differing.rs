//! Members and shards whose options differ.

use std::io::{Read, Write};
use std::net::TcpStream;

use crate::harness::{Group, Host, cluster, eventually, expect, free_ports, hand_over};

const OUT_OF_RANGE: &str = "ERR DB index is out of range";
const ONE_BYPASS: &str = "\nholdfast_config_password_bypasses 1\n";

fn restart(host: &mut Host, options: &[&str]) {
    host.kill();
    host.options.extend(options.iter().map(ToString::to_string));
    host.spawn(&[]);
    eventually("it serves", || host.client().ask("DEL ready") == "0");
}

fn await_info(host: &Host, line: &str) {
    let has_line = || host.client().ask("INFO raft").lines().any(|it| it == line);
    eventually(line, has_line);
}

fn get(port: u16, path: &str) -> String {
    get_with(port, path, "")
}

fn get_with(port: u16, path: &str, headers: &str) -> String {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("it listens");
    let request =
        format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n{headers}Connection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).expect("sent");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("a response");
    response
}

#[test]
fn a_database_that_a_member_lacks_is_refused_until_it_has_it() {
    let mut hosts = cluster(&[]);
    let [port] = free_ports();
    restart(&mut hosts[1], &["--http-port", &port.to_string()]);
    let mut early = hosts[1].client();
    expect(&mut early, &[("SET k v", "OK"), ("SELECT 9", "OK")]);
    restart(&mut hosts[2], &["--databases", "4"]);
    hand_over(&hosts[0]);
    await_info(&hosts[2], "config_differs_from_leader:databases");
    for host in &hosts {
        await_info(host, "config_differs_between_nodes:databases");
        let mut client = host.client();
        for line in ["SELECT 4", "MOVE k 4", "COPY k c DB 4", "SWAPDB 0 4"] {
            assert_eq!(client.ask(line), OUT_OF_RANGE, "{line}");
        }
        expect(&mut client, &[("SELECT 3", "OK"), ("SET k v", "OK")]);
    }
    for line in ["SET k v", "FLUSHDB", "CHANGES CREATE stream PREFIX k"] {
        assert_eq!(early.ask(line), OUT_OF_RANGE, "{line}");
    }
    let in_script = early.ask("EVAL \"return redis.call('SET', 'k', 'v')\" 0");
    assert!(in_script.starts_with(OUT_OF_RANGE), "{in_script}");
    eventually("the metric and the page show it", || {
        get(port, "/metrics").contains("\nholdfast_config_differing_options 1\n")
            && get(port, "/status.json").contains(r#""differing":["databases"]"#)
    });

    restart(&mut hosts[2], &["--databases", "16"]);
    for host in &hosts {
        await_info(host, "config_differs_between_nodes:");
    }
    expect(&mut early, &[("SET k v", "OK")]);
}

#[test]
fn a_member_that_restarts_with_fewer_databases_keeps_those_with_keys() {
    let mut hosts = cluster(&[]);
    let mut client = hosts[2].client();
    expect(
        &mut client,
        &[
            ("SELECT 5", "OK"),
            ("MSET saved 1 moved 2", "OK"),
            ("READONLY LINEARIZABLE", "OK"),
            ("GET saved", "1"),
            ("SAVE", "OK"),
            ("MOVE moved 9", "1"),
            ("SWAPDB 9 12", "OK"),
        ],
    );
    restart(&mut hosts[2], &["--databases", "2"]);
    hand_over(&hosts[2]);
    for host in &hosts {
        expect(
            &mut host.client(),
            &[
                ("SELECT 5", "OK"),
                ("GET saved", "1"),
                ("SELECT 12", "OK"),
                ("INCRBY moved 0", "2"),
            ],
        );
    }
}

#[test]
fn values_move_to_a_shard_with_lower_limits() {
    let source = Group::start(1, 1, &[]);
    let own = ["--databases", "1", "--client-query-buffer-limit", "1mb"];
    let target = Group::start(2, 3, &own);
    let mut client = source.client();
    let add = format!("SHARD ADD {} NOREBALANCE", target.addresses[0]);
    expect(&mut client, &[(&add, "[2]")]);
    let limits = "CONFIG SET proto-max-bulk-len 1mb holdfast-json-depth-max 1 \
                  holdfast-json-bytes-max 1kb hll-sparse-max-bytes 0 stream-idmp-maxsize 1 \
                  holdfast-command-output-max 1mb";
    expect(&mut target.client(), &[(limits, "OK")]);
    for line in [
        "SETRANGE {a}string 3000000 x",
        &format!("JSON.SET {{a}}json . [[[{}1]]]", "1,".repeat(500)),
        "PFADD {a}counter x y",
        "XADD {a}stream IDMP producer 1 * f v",
        "XADD {a}stream IDMP producer 2 * f v",
    ] {
        let reply = client.ask(line);
        assert!(!reply.starts_with("ERR"), "{line}: {reply}");
    }
    source.await_reply("INFO cluster", "shards_known:2\r");
    let slot = client.ask("CLUSTER KEYSLOT a");
    client.ask(&format!("SHARD MOVE {slot} {slot} 2"));
    source.await_reply("EXISTS {a}string", "MOVED");
    for host in &target.hosts {
        hand_over(host);
        let mut client = host.client();
        eventually("it has the slot", || client.ask("DBSIZE") == "4");
        expect(
            &mut client,
            &[("STRLEN {a}string", "3000001"), ("PFCOUNT {a}counter", "2")],
        );
    }
}

#[test]
fn a_member_whose_password_is_removed_raises_an_alarm_on_every_node() {
    let mut hosts = cluster(&["--cluster-secret", "the-secret", "--logfile", "server.log"]);
    let [port] = free_ports();
    restart(&mut hosts[2], &["--http-port", &port.to_string()]);
    for host in &hosts[..2] {
        eventually("it has the password", || {
            host.client().ask("CONFIG SET requirepass word") == "OK"
        });
    }
    let removal = [("AUTH word", "OK"), ("CONFIG SET requirepass \"\"", "OK")];
    expect(&mut hosts[2].client(), &removal);
    let open = format!("nodes=[{}]", hosts[2].node_id());
    for host in &hosts {
        let is_alarm = |line: &str| line.contains("ALARM: these nodes") && line.ends_with(&open);
        eventually("it names the node", || host.log().lines().any(is_alarm));
    }
    await_bypass(&hosts[2], port);
    hosts[2].spawn(&["--requirepass", "other"]);
    hosts[0].await_log("the alarm about a missing password has ended");
}

#[test]
fn a_requirepass_that_is_not_in_force_is_reported() {
    let (mut hosts, ports) = ([(); 2].map(|()| Host::new("true")), free_ports::<2>());
    let files = ["user default on nopass ~* +@all", "user default on >other"];
    for (at, users) in files.into_iter().enumerate() {
        hosts[at].put("users.acl", users);
        let options = format!(
            "--aclfile users.acl --requirepass word --logfile server.log --http-port {}",
            ports[at]
        );
        hosts[at].spawn(&Vec::from_iter(options.split(' ')));
    }
    hosts[0].await_log("ALARM: anyone can log in despite `requirepass`");
    await_bypass(&hosts[0], ports[0]);
    hosts[1].await_log("`requirepass` is not the password in force");
}

#[test]
fn a_password_beside_an_open_peer_port_counts_as_a_bypass() {
    let mut hosts = cluster(&[]);
    let [port] = free_ports();
    restart(&mut hosts[1], &["--http-port", &port.to_string()]);
    let mut client = hosts[1].client();
    let change = "ACL SETUSER default >word";
    expect(&mut client, &[(change, "OK")]);
    let login = "Authorization: Basic ZGVmYXVsdDp3b3Jk\r\n";
    eventually("the metric shows it", || {
        get_with(port, "/metrics", login).contains(ONE_BYPASS)
    });
}

fn await_bypass(host: &Host, port: u16) {
    eventually("it serves", || host.client().ask("DEL ready") == "0");
    eventually(ONE_BYPASS, || get(port, "/metrics").contains(ONE_BYPASS));
}
