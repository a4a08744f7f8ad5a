//! Blocked and paused commands: permissions are checked again when they resume, and each is recorded once.

use crate::harness::{Client, Node, eventually, expect, leader_and_follower};

const NO_KEY: &str =
    "NOPERM this user has no permissions to access one of the keys used as arguments";

/// A blocking command on the key `src`, a write that wakes it, and a read that gives 1 if the element is still there.
const BLOCKING: [(&str, &str, &str); 11] = [
    ("BLPOP src 0", "RPUSH src a", "LLEN src"),
    ("BRPOP other src 0", "RPUSH src a", "LLEN src"),
    ("BRPOPLPUSH src other 0", "RPUSH src a", "LLEN src"),
    ("BLMOVE src other LEFT LEFT 0", "RPUSH src a", "LLEN src"),
    ("BLMPOP 0 2 other src LEFT", "RPUSH src a", "LLEN src"),
    ("BZPOPMIN src 0", "ZADD src 1 a", "ZCARD src"),
    ("BZPOPMAX other src 0", "ZADD src 1 a", "ZCARD src"),
    ("BZMPOP 0 1 src MIN", "ZADD src 1 a", "ZCARD src"),
    (
        "XREAD BLOCK 0 STREAMS src $",
        "XADD src 1-1 f v",
        "XLEN src",
    ),
    (
        "XREAD BLOCK 0 STREAMS src 0",
        "XADD src 1-1 f v",
        "XLEN src",
    ),
    (
        "XREADGROUP GROUP g c BLOCK 0 STREAMS src >",
        "XADD src 1-1 f v",
        "EVAL \"return #redis.call('XREADGROUP','GROUP','g','d','STREAMS','src','>')[1][2]\" 0",
    ),
];

/// Empties the data and the statistics, and logs in as the user `u`, who may do everything.
fn log_in(mut client: Client) -> Client {
    for line in [
        "FLUSHALL",
        "ACL SETUSER u reset on nopass ~* +@all",
        "AUTH u x",
        "CONFIG SET slowlog-log-slower-than 0",
        "CONFIG RESETSTAT",
        "SLOWLOG RESET",
        "ACL LOG RESET",
    ] {
        assert_eq!(client.ask(line), "OK", "{line}");
    }
    client
}

/// Sends a command and returns once it is blocked.
fn block(client: &mut Client, admin: &mut Client, line: &str) {
    if line.starts_with("XREADGROUP") {
        expect(admin, &[("XGROUP CREATE src g $ MKSTREAM", "OK")]);
    }
    let before = admin.info("blocked_clients");
    client.tell(line);
    eventually(line, || admin.info("blocked_clients") > before);
}

fn name_of(line: &str) -> String {
    line.split(' ').next().expect("a name").to_lowercase()
}

/// The `calls`, `rejected_calls` and `failed_calls` of a command.
fn counters(admin: &mut Client, name: &str) -> [usize; 3] {
    let (info, prefix) = (admin.ask("INFO commandstats"), format!("cmdstat_{name}:"));
    let line = info.lines().find_map(|line| line.strip_prefix(&prefix));
    ["calls=", "rejected_calls=", "failed_calls="].map(|field| {
        let value = line.and_then(|line| line.split(',').find_map(|one| one.strip_prefix(field)));
        value.map_or(0, |value| value.parse().expect("a number"))
    })
}

/// Checks that commandstats, the slow log and the latency histogram each hold one call.
fn expect_recorded_once(admin: &mut Client, line: &str, failed_count: usize) {
    let name = name_of(line);
    assert_eq!(counters(admin, &name), [1, 0, failed_count], "{line}");
    let slowlog = admin.ask("SLOWLOG GET -1");
    let entries_count = slowlog.to_lowercase().matches(&format!("[{name} ")).count();
    assert_eq!(entries_count, 1, "{slowlog}");
    assert!(slowlog.contains(&format!("[{line}]")), "{slowlog}");
    let histogram = admin.ask(&format!("LATENCY HISTOGRAM {name}"));
    assert!(histogram.contains("[calls 1 "), "{histogram}");
}

fn check_revoked_permissions(connect: impl Fn() -> Client) {
    let mut admin = connect();
    for (line, wake, count) in BLOCKING {
        let name = name_of(line);
        let no_command = format!("NOPERM this user has no permissions to run the '{name}' command");
        let mut revocations = vec![
            ("resetkeys ~other".to_owned(), NO_KEY),
            ("resetkeys ~other %W~src".to_owned(), NO_KEY),
            (format!("-{name}"), &no_command),
        ];
        if line.contains("other") {
            revocations.push(("resetkeys ~src".to_owned(), NO_KEY));
        }
        for (rules, refusal) in revocations {
            let mut client = log_in(connect());
            block(&mut client, &mut admin, line);
            expect(&mut admin, &[(&format!("ACL SETUSER u {rules}"), "OK")]);
            admin.ask(wake);
            assert_eq!(client.next(), refusal, "{line} after {rules}");
            assert_eq!(counters(&mut admin, &name), [0, 1, 0], "{line}");
            assert_eq!(admin.info("blocked_clients"), 0, "{line}");
            expect(&mut admin, &[(count, "1"), ("EXISTS other", "0")]);
            expect(&mut client, &[("PING", "PONG")]);
        }
    }
}

#[test]
fn a_blocked_command_is_refused_once_its_user_has_lost_a_permission() {
    let node = Node::start();
    check_revoked_permissions(|| node.client());
}

fn check_statistics(connect: impl Fn() -> Client) {
    let mut admin = connect();
    for (line, wake, _) in BLOCKING {
        let mut client = log_in(connect());
        block(&mut client, &mut admin, line);
        assert_eq!(counters(&mut admin, &name_of(line)), [0, 0, 0], "{line}");
        if !line.starts_with("XREADGROUP") {
            // A value of another type leaves the client blocked.
            expect(&mut admin, &[("SET src text", "OK"), ("DEL src", "1")]);
        }
        admin.ask(wake);
        let reply = client.next();
        assert!(reply == "a" || reply.contains("src"), "{line}: {reply}");
        expect_recorded_once(&mut admin, line, 0);
    }
    for line in ["BLPOP src 0.01", "WAIT 5 10"] {
        log_in(connect()).ask(line);
        expect_recorded_once(&mut admin, line, 0);
    }
    for (mode, failed_count) in [("TIMEOUT", 0), ("ERROR", 1)] {
        let mut client = log_in(connect());
        let id = client.ask("CLIENT ID");
        block(&mut client, &mut admin, "BLPOP src 0");
        expect(&mut admin, &[(&format!("CLIENT UNBLOCK {id} {mode}"), "1")]);
        client.next();
        expect_recorded_once(&mut admin, "BLPOP src 0", failed_count);
        assert_eq!(admin.info("total_error_replies"), failed_count);
    }
    let (mut client, line) = (log_in(connect()), "BLMOVE src other LEFT LEFT 0");
    block(&mut client, &mut admin, line);
    expect(&mut admin, &[("SET other 1", "OK"), ("RPUSH src a", "1")]);
    assert!(client.next().starts_with("WRONGTYPE"));
    expect_recorded_once(&mut admin, line, 1);
    assert_eq!(admin.info("total_error_replies"), 1);
}

#[test]
fn a_blocked_command_is_recorded_once_when_its_wait_ends() {
    let node = Node::start();
    check_statistics(|| node.client());
}

fn check_paused_command(connect: impl Fn() -> Client) {
    let (mut admin, mut client) = (connect(), log_in(connect()));
    expect(&mut admin, &[("RPUSH src a", "1")]);
    expect(&mut admin, &[("CLIENT PAUSE 600000 WRITE", "OK")]);
    client.tell("LPOP src");
    eventually("it is paused", || {
        admin.ask("CLIENT LIST").contains("cmd=lpop")
    });
    let revoke = "ACL SETUSER u resetkeys";
    expect(&mut admin, &[(revoke, "OK"), ("CLIENT UNPAUSE", "OK")]);
    assert_eq!(client.next(), NO_KEY);
    expect(&mut admin, &[("LLEN src", "1")]);
}

#[test]
fn a_paused_command_is_refused_once_its_user_has_lost_the_key() {
    let node = Node::start();
    check_paused_command(|| node.client());
}

#[test]
fn commands_that_wait_through_a_follower_are_checked_and_recorded_in_the_same_way() {
    let [_leader, follower] = leader_and_follower(&["--save", ""]);
    check_revoked_permissions(|| follower.client());
    check_statistics(|| follower.client());
    check_paused_command(|| follower.client());
}

#[test]
fn the_element_of_a_refused_client_goes_to_the_next_one() {
    let node = Node::start();
    let [mut refused, mut next, mut admin] = [log_in(node.client()), node.client(), node.client()];
    block(&mut refused, &mut admin, "BLPOP src 0");
    block(&mut next, &mut admin, "BLPOP src 0");
    admin.ask("ACL SETUSER u resetkeys");
    // A value of another type wakes nobody.
    expect(&mut admin, &[("SET src text", "OK"), ("DEL src", "1")]);
    assert_eq!(admin.info("blocked_clients"), 2);
    expect(&mut admin, &[("RPUSH src a", "1")]);
    assert_eq!(refused.next(), NO_KEY);
    assert_eq!(next.next(), "[src a]");
    let log = admin.ask("ACL LOG");
    let entry = "[[count 1 reason key context toplevel object src username u ";
    assert!(log.starts_with(entry), "{log}");
    assert!(log.contains(" cmd=blpop "), "{log}");
}

#[test]
fn a_blocked_client_is_served_if_the_permission_is_back_in_time() {
    let node = Node::start();
    let [mut client, mut admin] = [log_in(node.client()), node.client()];
    block(&mut client, &mut admin, "BLPOP src 0");
    for line in ["ACL SETUSER u resetkeys", "ACL SETUSER u ~src"] {
        expect(&mut admin, &[(line, "OK")]);
    }
    admin.ask("RPUSH src a");
    assert_eq!(client.next(), "[src a]");
}

#[test]
fn a_blocked_client_of_a_deleted_user_pops_nothing() {
    let node = Node::start();
    let [mut client, mut admin] = [log_in(node.client()), node.client()];
    block(&mut client, &mut admin, "BLPOP src 0");
    assert_eq!(admin.ask("ACL DELUSER u\r\nRPUSH src a"), "1");
    assert_eq!(admin.next(), "1");
    assert_eq!(client.rest(), b"");
    expect(&mut admin, &[("LLEN src", "1")]);
}

#[test]
fn waiters_are_served_in_order_and_those_that_find_nothing_hold_up_no_other_kind() {
    let node = Node::start();
    let mut admin = node.client();
    for group in ["a", "b"] {
        let create = format!("XGROUP CREATE s {group} $ MKSTREAM");
        expect(&mut admin, &[(&create, "OK")]);
    }
    let read = |names| format!("XREADGROUP GROUP {names} COUNT 1 BLOCK 0 STREAMS s >");
    let lines = [
        "BLPOP k 0".to_owned(),
        "BZPOPMIN k 0".to_owned(),
        "XREAD BLOCK 0 STREAMS s 9-9".to_owned(),
        read("a first"),
        read("a second"),
        read("a third"),
        read("b only"),
        "XREAD BLOCK 0 STREAMS s $".to_owned(),
    ];
    let mut clients = lines.map(|line| {
        let (mut client, before) = (node.client(), admin.info("blocked_clients"));
        client.tell(&line);
        eventually(&line, || admin.info("blocked_clients") > before);
        client
    });
    expect(
        &mut admin,
        &[("ZADD k 1 m", "1"), ("XADD s 1-1 f v", "1-1")],
    );
    assert_eq!(clients[1].next(), "[k m 1]");
    for served in [3, 6, 7] {
        assert_eq!(clients[served].next(), "[[s [[1-1 [f v]]]]]");
    }
    assert_eq!(admin.info("blocked_clients"), 4);
    expect(&mut admin, &[("XADD s 2-1 f v", "2-1"), ("DEL s", "1")]);
    assert_eq!(clients[4].next(), "[[s [[2-1 [f v]]]]]");
    assert!(clients[5].next().starts_with("UNBLOCKED"));
    assert_eq!(admin.info("blocked_clients"), 2);
}

#[test]
fn deleting_a_stream_unblocks_xreadgroup_but_not_xread() {
    let node = Node::start();
    let [mut reader, mut consumer, mut other] = [node.client(), node.client(), node.client()];
    other.ask("XGROUP CREATE s g $ MKSTREAM");
    reader.tell("XREAD BLOCK 0 STREAMS s $");
    consumer.tell("XREADGROUP GROUP g c BLOCK 0 STREAMS s >");
    eventually("both wait", || {
        other.ask("INFO clients").contains("blocked_clients:2")
    });
    other.ask("CONFIG RESETSTAT");
    other.ask("DEL s");
    assert!(consumer.next().contains("UNBLOCKED"));
    let stats = other.ask("INFO stats");
    assert!(stats.contains("keyspace_misses:1\r"), "{stats}");
    other.ask("XADD s 1-1 f v");
    assert_eq!(reader.next(), "[[s [[1-1 [f v]]]]]");
}
