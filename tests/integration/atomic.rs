//! ATOMIC and ASSERT: a transaction or script that fails changes nothing, and nobody hears of it.

mod recovery;
mod refusals;
mod scripts;

use crate::harness::{Client, Node, eventually, expect, expect_silence};

pub(crate) const WRONG_TYPE: &str =
    "WRONGTYPE Operation against a key holding the wrong kind of value";
/// An assertion that never holds.
pub(crate) const FAIL: &str = "ASSERT {a}absent EXISTS EQ 1";

const SETUP: &[&str] = &[
    "SET string 10 EX 100000",
    "HSET hash f 1 g 2",
    "HEXPIRE hash 100000 FIELDS 1 g",
    "SADD set x y",
    "ZADD sorted 1 x 2 y",
    "XADD stream 1-1 f v",
    "XGROUP CREATE stream group 0",
];
/// Each succeeds after [`SETUP`] and the ones before it.
const WRITES: &[&str] = &[
    "INCRBY string 5",
    "PERSIST string",
    "PUBLISH news first",
    "HDEL hash g",
    "RPUSH list x",
    "SMOVE set other x",
    "EVAL \"redis.call('ZINCRBY', 'sorted', 5, 'x') redis.call('PUBLISH', 'news', 'second')\" 0",
    "XADD stream 2-1 f v",
    "XREADGROUP GROUP group reader STREAMS stream >",
    "MOVE set 1",
    "RENAME sorted string",
    "SPUBLISH news third",
];

/// Queues the lines in a transaction, and returns the reply of EXEC.
pub(crate) fn transact(client: &mut Client, lines: &[&str]) -> String {
    queue(client, lines);
    client.ask("EXEC")
}

fn queue(client: &mut Client, lines: &[&str]) {
    expect(client, &[("MULTI", "OK")]);
    for line in lines {
        assert_eq!(client.ask(line), "QUEUED", "{line}");
    }
}

fn set_up(client: &mut Client) {
    let reply = transact(client, SETUP);
    assert_eq!(reply, "[OK 2 [1] 2 2 1-1 OK]");
}

/// Everything that [`WRITES`] may change.
fn contents(client: &mut Client) -> [String; 2] {
    ["DEBUG DIGEST", "XINFO STREAM stream FULL"].map(|line| client.ask(line))
}

/// Fails a transaction of [`WRITES`] at each position, in each way.
fn fail_at_every_position(client: &mut Client) {
    let failures = [
        (FAIL, "ASSERT failed"),
        ("LPUSH stream x", WRONG_TYPE),
        ("EVAL \"return {err = 'OWN text'}\" 0", "OWN text"),
    ];
    for at in 0..=WRITES.len() {
        for (failing, error) in failures {
            let lines = [&WRITES[..at], &[failing], &WRITES[at..], &["ATOMIC"]].concat();
            let wanted = format!("ROLLEDBACK {} {error}", at + 1);
            assert_eq!(transact(client, &lines), wanted);
        }
    }
}

#[test]
fn a_failure_at_any_position_is_invisible_to_other_clients() {
    let node = Node::start_with(&["--notify-keyspace-events", "KEA"]);
    let [mut client, mut subscriber, mut watcher, mut waiter] = [(); 4].map(|()| node.client());
    set_up(&mut client);
    let before = contents(&mut client);
    subscriber.ask("PSUBSCRIBE *");
    subscriber.ask("SSUBSCRIBE news");
    expect(&mut watcher, &[("WATCH string hash list stream", "OK")]);
    waiter.tell("BLPOP list 0");
    eventually("it waits", || client.info("blocked_clients") == 1);

    fail_at_every_position(&mut client);
    assert_eq!(contents(&mut client), before);
    expect_silence(&mut subscriber);
    assert_eq!(transact(&mut watcher, &["GET string"]), "[10]");
    assert_eq!(client.info("blocked_clients"), 1);
    let errors = client.ask("INFO errorstats");
    assert!(errors.contains("ROLLEDBACK:count=39\r"), "{errors}");
}

#[test]
fn a_transaction_that_succeeds_looks_like_one_without_atomic() {
    let observe = |first: &str| {
        let node = Node::start_with(&["--notify-keyspace-events", "KEA"]);
        let [mut client, mut subscriber, mut watcher, mut waiter] = [(); 4].map(|()| node.client());
        set_up(&mut client);
        subscriber.ask("PSUBSCRIBE *");
        subscriber.ask("SSUBSCRIBE news");
        expect(&mut watcher, &[("WATCH hash", "OK")]);
        waiter.tell("BLPOP list 0");
        eventually("it waits", || client.info("blocked_clients") == 1);
        let mut seen = vec![transact(&mut client, &[&[first], WRITES].concat())];
        assert_eq!(waiter.next(), "[list x]");
        assert_eq!(transact(&mut watcher, &["GET string"]), "nil");
        subscriber.tell("PING");
        let messages = std::iter::repeat_with(|| subscriber.next());
        seen.extend(messages.take_while(|message| message != "[pong ]"));
        seen.push(client.ask("DEBUG DIGEST-VALUE string hash other"));
        seen
    };
    let plain = observe("UNWATCH");
    assert!(plain.contains(&"[smessage news third]".to_owned()));
    assert_eq!(observe("ATOMIC"), plain);
}

#[test]
fn assert_compares_the_reply_of_a_read_in_order_with_the_writes() {
    let node = Node::start();
    let mut client = node.client();
    set_up(&mut client);
    let transfer = ["DECRBY string 6", "INCRBY b 6", "ASSERT string GET GE 0"];
    assert_eq!(transact(&mut client, &transfer), "[4 6 OK]");
    assert_eq!(
        transact(&mut client, &transfer),
        "ROLLEDBACK 3 ASSERT failed"
    );
    expect(&mut client, &[("MGET string b", "[4 6]")]);

    let not_scalar = "ERR ASSERT needs a command that replies with a string, an integer or nil";
    let not_number = "ERR ASSERT needs numbers for LT, LE, GT and GE, but";
    for protocol in ["HELLO 2", "HELLO 3"] {
        let mut client = node.client();
        client.tell(&format!("CLIENT REPLY SKIP\r\n{protocol}"));
        for (line, error) in [
            ("assert hash hget f eq 1", None),
            ("ASSERT hash TYPE EQ hash", None),
            ("ASSERT hash HEXISTS other EQ 0", None),
            ("ASSERT sorted ZSCORE y GT 1.5", None),
            ("ASSERT absent GET NE x", None),
            ("ASSERT absent PFCOUNT EQ 0", None),
            ("ASSERT absent GET LT 1", Some("ASSERT failed")),
            ("ASSERT hash GET NE x", Some(WRONG_TYPE)),
            ("ASSERT set SMEMBERS NE x", Some(not_scalar)),
            (
                "ASSERT hash TYPE GT 1",
                Some(&format!("{not_number} the reply is not a number")),
            ),
            (
                "ASSERT string GET GT x",
                Some(&format!("{not_number} the operand is not a number")),
            ),
        ] {
            let wanted = error.map_or("[OK]".into(), |it| format!("ROLLEDBACK 1 {it}"));
            assert_eq!(transact(&mut client, &[line]), wanted, "{line}");
        }
    }
}

#[test]
fn an_assert_that_may_log_a_cached_count_waits_for_a_write_pause() {
    let node = Node::start();
    let [mut client, mut admin] = [node.client(), node.client()];
    expect(&mut admin, &[("PFADD h x", "1")]);
    queue(&mut client, &["ASSERT h PFCOUNT EQ 1"]);
    expect(&mut admin, &[("CLIENT PAUSE 600000 WRITE", "OK")]);
    assert_eq!(transact(&mut admin, &["ASSERT h EXISTS EQ 1"]), "[OK]");
    client.tell("EXEC");
    eventually("it waits", || admin.info("blocked_clients") == 1);
    expect(&mut admin, &[("CLIENT UNPAUSE", "OK")]);
    assert_eq!(client.next(), "[OK]");
}

#[test]
fn only_an_error_reply_is_a_failure() {
    let node = Node::start();
    let mut client = node.client();
    let lines = ["ATOMIC", "GET a", "SETNX a 1", "SETNX a 2", "ATOMIC a"];
    assert_eq!(transact(&mut client, &lines), "[OK nil 1 0 OK]");
    // This handler writes its error itself.
    let full = [
        "ATOMIC",
        "BF.RESERVE f 0.001 1 NONSCALING",
        "BF.ADD f x",
        "BF.ADD f y",
    ];
    assert!(transact(&mut client, &full).starts_with("ROLLEDBACK 4 ERR"));
    expect(&mut client, &[("EXISTS f", "0")]);
    // Without ATOMIC, the other writes stay.
    let reply = transact(&mut client, &["INCR a", "LPUSH a x", "INCR a"]);
    assert_eq!(reply, format!("[2 {WRONG_TYPE} 3]"));
}

#[test]
fn a_key_that_a_failed_transaction_found_expired_expires_once() {
    let node = Node::start_with(&["--notify-keyspace-events", "Ex$"]);
    let [mut client, mut subscriber] = [node.client(), node.client()];
    expect(
        &mut client,
        &[
            ("DEBUG SET-ACTIVE-EXPIRE 0", "OK"),
            ("SET lock owner PX 1", "OK"),
            ("DEBUG SLEEP 0.01", "OK"),
        ],
    );
    subscriber.ask("PSUBSCRIBE *");
    let lines = ["SET report x", "ASSERT lock GET EQ owner"];
    assert_eq!(transact(&mut client, &lines), "ROLLEDBACK 2 ASSERT failed");
    expect(&mut client, &[("DBSIZE", "0")]);
    assert_eq!(client.info("expired_keys"), 1);
    assert_eq!(
        subscriber.next(),
        "[pmessage * __keyevent@0__:expired lock]"
    );
    expect_silence(&mut subscriber);
}

#[test]
fn once_repeats_the_error_of_a_rollback() {
    let node = Node::start();
    let mut client = node.client();
    let lines = [
        "ONCE r 600000",
        "ATOMIC r",
        "DECRBY a 30",
        "ASSERT a GET GE 0",
    ];
    assert_eq!(transact(&mut client, &lines), "ROLLEDBACK 4 ASSERT failed");
    expect(&mut client, &[("SET a 100", "OK")]);
    assert_eq!(transact(&mut client, &lines), "ROLLEDBACK 4 ASSERT failed");
    expect(&mut client, &[("GET a", "100"), ("DEL r", "1")]);
    for _ in 0..2 {
        assert_eq!(transact(&mut client, &lines), "[OK OK 70 OK]");
    }
}

#[test]
fn the_limits_of_a_transaction_roll_it_back() {
    let node = Node::start();
    let mut client = node.client();
    expect(
        &mut client,
        &[
            ("SETRANGE large 2000000 x", "2000001"),
            ("CONFIG SET holdfast-script-growth-max 1mb", "OK"),
        ],
    );
    // Only the changed bytes are saved. A rename saves the whole string, and that copy counts.
    let reply = transact(&mut client, &["ATOMIC", "SETRANGE large 1 x"]);
    assert!(reply.contains("2000001"), "{reply}");
    let lines = ["ATOMIC", "RENAME large other", "INCR n"];
    let reply = transact(&mut client, &lines);
    assert!(reply.starts_with("ROLLEDBACK 3 ERR"), "{reply}");
    assert!(reply.contains("holdfast-script-growth-max"), "{reply}");
    expect(&mut client, &[("STRLEN large", "2000001")]);

    let limits = "CONFIG SET holdfast-script-growth-max 1gb holdfast-transaction-effects-max 1mb";
    let fill = "EVAL \"redis.call('SET', 'other', string.rep('x', 2e6))\" 0";
    expect(&mut client, &[(limits, "OK")]);
    let reply = transact(&mut client, &["ATOMIC", fill, "INCR n"]);
    assert!(reply.starts_with("ROLLEDBACK 3 ERR"), "{reply}");
    assert!(
        reply.contains("holdfast-transaction-effects-max"),
        "{reply}"
    );
    expect(&mut client, &[("EXISTS other n", "0")]);
}
