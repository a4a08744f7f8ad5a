//! What clients of one server see of each other: channels, connections, and what is told of them.

mod acl_rules;
mod atomic;
mod batches;
mod blocked;
mod client_filters;
mod compatibility;
mod conditional;
mod database_permissions;
mod diagnostics;
mod ends;
mod expired_fields;
mod host;
mod http;
mod import;
mod info;
mod installation;
mod io_threads;
mod key_permissions;
mod maxmemory;
mod node;
mod once;
mod profiling;
mod removal;
mod save_cancel;
mod scripts;
mod sentinel;
mod settings;
mod sharding;
mod staging;

use std::os::unix::process::ExitStatusExt as _;

use node::{Client, Node, eventually};

/// The signal of a process that ends itself because it cannot go on.
const ABORTED: i32 = 6;

/// Sends each line and compares its reply.
fn expect(client: &mut Client, cases: &[(&str, &str)]) {
    for (line, reply) in cases {
        assert_eq!(client.ask(line), *reply, "{line}");
    }
}

/// Nothing was pushed to a subscriber before the answer to its PING.
fn expect_silence(subscriber: &mut Client) {
    assert_eq!(subscriber.ask("PING"), "[pong ]");
}

#[test]
fn shard_channels_reach_whoever_listens_to_them() {
    let node = Node::start();
    let [mut one, mut two, mut other] = [node.client(), node.client(), node.client()];
    assert_eq!(one.ask("SSUBSCRIBE a b a"), "[ssubscribe a 1]");
    assert_eq!(one.next(), "[ssubscribe b 2]");
    assert_eq!(one.next(), "[ssubscribe a 2]");
    expect(&mut two, &[("SSUBSCRIBE b", "[ssubscribe b 1]")]);
    expect(
        &mut other,
        &[
            ("PUBSUB SHARDNUMSUB a b c", "[a 1 b 2 c 0]"),
            ("PUBSUB SHARDNUMSUB", "[]"),
            ("PUBSUB SHARDCHANNELS [a]", "[a]"),
            ("PUBSUB SHARDCHANNELS c*", "[]"),
            ("SPUBLISH a first", "1"),
            ("SPUBLISH b second", "2"),
            ("SPUBLISH c third", "0"),
        ],
    );
    let mut channels = other.ask("PUBSUB SHARDCHANNELS");
    if channels == "[b a]" {
        // They have no order.
        channels = "[a b]".into();
    }
    assert_eq!(channels, "[a b]");
    assert_eq!(one.next(), "[smessage a first]");
    assert_eq!(one.next(), "[smessage b second]");
    assert_eq!(two.next(), "[smessage b second]");
    expect_silence(&mut one);
    expect_silence(&mut two);
}

#[test]
fn shard_channels_are_left_one_by_one_or_all_at_once() {
    let node = Node::start();
    let [mut one, mut other] = [node.client(), node.client()];
    expect(
        &mut one,
        &[
            ("SUNSUBSCRIBE", "[sunsubscribe nil 0]"),
            ("SUNSUBSCRIBE a", "[sunsubscribe a 0]"),
            ("SSUBSCRIBE a", "[ssubscribe a 1]"),
            ("SSUBSCRIBE b", "[ssubscribe b 2]"),
            ("SSUBSCRIBE c", "[ssubscribe c 3]"),
            ("SUNSUBSCRIBE b", "[sunsubscribe b 2]"),
            ("SUNSUBSCRIBE b", "[sunsubscribe b 2]"),
        ],
    );
    expect(&mut other, &[("SPUBLISH b x", "0"), ("SPUBLISH c x", "1")]);
    assert_eq!(one.next(), "[smessage c x]");
    let mut left = [one.ask("SUNSUBSCRIBE"), one.next()];
    left.sort_unstable();
    assert!(left[0].starts_with("[sunsubscribe a "), "{left:?}");
    assert!(left[1].starts_with("[sunsubscribe c "), "{left:?}");
    // Whoever listens to nothing may do anything again.
    expect(&mut one, &[("GET a", "nil")]);
    expect(&mut other, &[("PUBSUB SHARDCHANNELS", "[]")]);
}

#[test]
fn a_shard_channel_is_not_the_channel_of_the_same_name() {
    let node = Node::start();
    let [mut one, mut other] = [node.client(), node.client()];
    expect(
        &mut one,
        &[
            ("SUBSCRIBE a", "[subscribe a 1]"),
            ("PSUBSCRIBE *", "[psubscribe * 2]"),
            ("SSUBSCRIBE a", "[ssubscribe a 1]"),
        ],
    );
    expect(
        &mut other,
        &[
            ("PUBSUB NUMSUB a", "[a 1]"),
            ("PUBSUB SHARDNUMSUB a", "[a 1]"),
            ("SPUBLISH a shard", "1"),
            ("PUBLISH a plain", "2"),
        ],
    );
    assert_eq!(one.next(), "[smessage a shard]");
    assert_eq!(one.next(), "[message a plain]");
    assert_eq!(one.next(), "[pmessage * a plain]");
    expect(&mut one, &[("UNSUBSCRIBE a", "[unsubscribe a 1]")]);
    expect(
        &mut other,
        &[("PUBLISH a plain", "1"), ("SPUBLISH a shard", "1")],
    );
    assert_eq!(one.next(), "[pmessage * a plain]");
    assert_eq!(one.next(), "[smessage a shard]");
}

#[test]
fn subscriptions_end_with_a_reset_and_with_the_connection() {
    let node = Node::start();
    let [mut one, mut two, mut other] = [node.client(), node.client(), node.client()];
    for client in [&mut one, &mut two] {
        expect(client, &[("SSUBSCRIBE a", "[ssubscribe a 1]")]);
    }
    expect(&mut other, &[("SPUBLISH a x", "2")]);
    assert_eq!(one.next(), "[smessage a x]");
    expect(&mut one, &[("RESET", "RESET"), ("GET a", "nil")]);
    expect(&mut other, &[("SPUBLISH a y", "1")]);
    drop(two);
    node::eventually("the server sees the end of the connection", || {
        other.ask("PUBSUB SHARDNUMSUB a") == "[a 0]"
    });
    expect(&mut other, &[("PUBSUB SHARDCHANNELS", "[]")]);
}

#[test]
fn transactions_do_not_subscribe_to_shard_channels() {
    let node = Node::start();
    let mut client = node.client();
    expect(
        &mut client,
        &[
            ("MULTI", "OK"),
            ("SSUBSCRIBE a", "QUEUED"),
            ("SUNSUBSCRIBE a", "QUEUED"),
            ("SUBSCRIBE a", "QUEUED"),
            (
                "EXEC",
                "[ERR SSUBSCRIBE isn't allowed for a DENY BLOCKING client [sunsubscribe a 0] [subscribe a 1]]",
            ),
        ],
    );
}

#[test]
fn channels_are_listed_by_one_pattern() {
    let wrong = |name| {
        format!(
            "ERR unknown subcommand or wrong number of arguments for '{name}'. Try PUBSUB HELP."
        )
    };
    let node = Node::start();
    let mut client = node.client();
    expect(
        &mut client,
        &[
            ("PUBSUB SHARDCHANNELS a b", &wrong("SHARDCHANNELS")),
            ("PUBSUB channels a b", &wrong("channels")),
        ],
    );
}

#[test]
fn lookups_that_find_nothing_are_told_on_both_channels() {
    let node = Node::start();
    let [mut one, mut other] = [node.client(), node.client()];
    expect(
        &mut one,
        &[("PSUBSCRIBE __key*__:*", "[psubscribe __key*__:* 1]")],
    );
    expect(
        &mut other,
        &[
            ("GET a", "nil"),
            ("CONFIG SET notify-keyspace-events KEm", "OK"),
            ("GET b", "nil"),
        ],
    );
    assert_eq!(one.next(), "[pmessage __key*__:* __keyspace@0__:b keymiss]");
    assert_eq!(one.next(), "[pmessage __key*__:* __keyevent@0__:keymiss b]");
}

#[test]
fn no_age_is_no_reason_to_kill_a_client() {
    let node = Node::start();
    let [mut one, mut other] = [node.client(), node.client()];
    expect(
        &mut one,
        &[
            (
                "CLIENT KILL MAXAGE 0",
                "ERR maxage should be greater than 0",
            ),
            (
                "CLIENT KILL MAXAGE -1",
                "ERR maxage should be greater than 0",
            ),
            (
                "CLIENT KILL MAXAGE x",
                "ERR maxage is not an integer or out of range",
            ),
            ("CLIENT KILL MAXAGE 1000", "0"),
        ],
    );
    expect(&mut other, &[("PING", "PONG")]);
}

#[test]
fn who_wants_no_replies_gets_none_of_commands_that_wait() {
    let node = Node::start();
    let [mut one, mut other] = [node.client(), node.client()];
    let skipped = "CLIENT REPLY SKIP\r\nBLPOP nothing 0.01\r\nECHO next";
    assert_eq!(one.ask(skipped), "next");
    let off = "CLIENT REPLY OFF\r\nBLPOP nothing 0.01\r\nCLIENT REPLY ON";
    assert_eq!(one.ask(off), "OK");
    assert_eq!(
        one.ask("ECHO ready\r\nCLIENT REPLY SKIP\r\nBLPOP list 0\r\nECHO served"),
        "ready"
    );
    eventually("it waits", || {
        other.ask("INFO clients").contains("blocked_clients:1")
    });
    expect(&mut other, &[("RPUSH list a", "1")]);
    assert_eq!(one.next(), "served");
}

#[test]
fn broadcasts_without_a_prefix_tell_of_all_keys_whatever_was_asked_for_before() {
    let node = Node::start();
    let [mut one, mut listener] = [node.client(), node.client()];
    let id = listener.ask("CLIENT ID");
    listener.ask("SUBSCRIBE __redis__:invalidate");
    let on = format!("CLIENT TRACKING ON REDIRECT {id} BCAST");
    expect(
        &mut one,
        &[
            (&format!("{on} PREFIX foo"), "OK"),
            (&on, "OK"),
            ("SET other 1", "OK"),
        ],
    );
    assert_eq!(listener.next(), "[message __redis__:invalidate [other]]");
    assert!(one.ask("CLIENT TRACKINGINFO").ends_with("prefixes [ foo]]"));
}

#[test]
fn a_pause_takes_no_more_than_a_mode() {
    let wrong = "ERR unknown subcommand or wrong number of arguments for 'PAUSE'. Try CLIENT HELP.";
    let node = Node::start();
    expect(
        &mut node.client(),
        &[
            ("CLIENT PAUSE 1 ALL x", wrong),
            ("CLIENT PAUSE 1 all", "OK"),
        ],
    );
}

#[test]
fn the_log_of_denials_shows_the_command_of_a_failed_login_as_it_was_typed() {
    let node = Node::start();
    let mut client = node.client();
    for (login, object) in [
        ("AUTH nobody x", "AUTH"),
        ("Auth nobody x", "Auth"),
        ("hello 2 AUTH nobody x", "hello"),
    ] {
        let refused = "WRONGPASS invalid username-password pair or user is disabled.";
        assert_eq!(client.ask(login), refused, "{login}");
        let entry = client.ask("ACL LOG 1");
        assert!(
            entry.contains(&format!(
                " context toplevel object {object} username nobody "
            )),
            "{entry}"
        );
    }
}

#[test]
fn a_client_is_read_again_once_its_held_replies_have_left() {
    let node = Node::start();
    let mut client = node.client();
    let limit = "CONFIG SET holdfast-held-bytes-max 1kb";
    assert_eq!(client.ask(limit), "OK");
    client.flood("SET key value", 100_000, "OK");
    let value = "v".repeat(200);
    assert_eq!(client.ask(&format!("SET key {value}")), "OK");
    client.flood(&format!("GETSET key {value}"), 100_000, &value);
}

#[test]
fn a_bug_ends_the_process_and_loses_nothing() {
    let mut node = Node::start();
    let mut client = node.client();
    expect(&mut client, &[("SET a 1", "OK")]);
    client.tell("DEBUG PANIC");
    let status = node.start_again();
    assert_eq!(status.signal(), Some(ABORTED), "{status}");
    expect(&mut node.client(), &[("GET a", "1")]);
}

#[test]
fn a_key_that_is_gone_is_looked_at_only_by_consumers_of_its_groups() {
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

#[test]
fn a_client_of_the_unix_socket_is_named_by_that() {
    let node = Node::start_with(&["--slowlog-log-slower-than", "0"]);
    let [mut client, mut monitor] = [node.client(), node.client()];
    let setting = client.ask("CONFIG GET unixsocket");
    let path = &setting["[unixsocket ".len()..setting.len() - 1];
    expect(&mut monitor, &[("MONITOR", "OK")]);
    assert!(
        client
            .ask("CLIENT INFO")
            .contains(&format!(" addr={path}:0 "))
    );
    assert!(monitor.next().contains(&format!("[0 unix:{path}]")));
    assert!(client.ask("SLOWLOG GET 1").contains(&format!(" {path}:0 ")));
}
