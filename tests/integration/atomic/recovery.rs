//! A rollback leaves no trace in the log, in a running snapshot or on another node.

use super::{FAIL, WRITES, contents, fail_at_every_position, set_up, transact};
use crate::harness::{Host, Node, cluster, eventually, expect, expect_silence};

/// With the default timeout, a short stall ends the lease and fails the replies that the leader holds.
const OPTIONS: [&str; 4] = [
    "--holdfast-election-timeout-ms",
    "2000",
    "--enable-debug-command",
    "yes",
];
const ENDLESS: &str = "EVAL \"redis.call('ATOMIC') redis.call('INCR', 'string') redis.call('RPUSH', 'jobs', 'x') while true do end\" 0";

#[test]
fn a_restart_finds_the_transactions_that_succeeded_and_no_others() {
    let mut node = Node::start();
    let mut client = node.client();
    set_up(&mut client);
    fail_at_every_position(&mut client);
    // One batch, with a rollback between two writes in another database.
    client.tell(&format!(
        "SELECT 2\r\nINCR a\r\nSELECT 3\r\nMULTI\r\nINCR a\r\n{FAIL}\r\nEXEC\r\nINCR b\r\nSELECT 0"
    ));
    let replies = [(); 9].map(|()| client.next()).join(", ");
    let wanted = "OK, 1, OK, OK, QUEUED, QUEUED, ROLLEDBACK 2 ASSERT failed, 1, OK";
    assert_eq!(replies, wanted);
    assert!(transact(&mut client, &[&["ATOMIC"], WRITES].concat()).starts_with("[OK 15 "));
    let digest = client.ask("DEBUG DIGEST");
    client.tell("SHUTDOWN NOSAVE");
    node.start_again();
    expect(&mut node.client(), &[("DEBUG DIGEST", &digest)]);
}

#[test]
fn a_snapshot_that_runs_during_rollbacks_has_the_old_contents() {
    let mut node = Node::start_with(&["--rdbcompression", "no"]);
    let mut client = node.client();
    set_up(&mut client);
    // The throttled writer stops the walk before it has reached most keys.
    expect(
        &mut client,
        &[
            ("DEBUG POPULATE 3000 filler 10000", "OK"),
            ("CONFIG SET holdfast-snapshot-rate-limit 1", "OK"),
        ],
    );
    let before = contents(&mut client);
    expect(&mut client, &[("BGSAVE", "Background saving started")]);
    eventually("it runs", || client.info("current_save_keys_total") > 0);
    fail_at_every_position(&mut client);
    let [walked, total] =
        ["processed", "total"].map(|it| client.info(&format!("current_save_keys_{it}")));
    assert!(walked < total, "{walked} of {total}");
    expect(
        &mut client,
        &[("CONFIG SET holdfast-snapshot-rate-limit 0", "OK")],
    );
    eventually("it ends", || client.info("rdb_saves") == 1);
    client.tell("SHUTDOWN NOSAVE");
    node.start_again();
    assert_eq!(contents(&mut node.client()), before);
}

#[test]
fn a_follower_forwards_blocks_and_never_sees_a_failed_one() {
    let [leader, follower, other] = cluster(&OPTIONS);
    let [mut client, mut subscriber] = [follower.client(), other.client()];
    set_up(&mut client);
    let before = contents(&mut leader.client());
    expect(&mut subscriber, &[("SUBSCRIBE news", "[subscribe news 1]")]);
    fail_at_every_position(&mut client);
    assert_eq!(contents(&mut leader.client()), before);
    expect_silence(&mut subscriber);

    let reply = transact(&mut client, &["ATOMIC", "SELECT 1"]);
    assert!(reply.starts_with("ROLLEDBACK 2 ERR 'select'"), "{reply}");
    expect(&mut client, &[("GET string", "10")]);
    assert!(transact(&mut client, &[&["ATOMIC"], WRITES].concat()).starts_with("[OK 15 "));
    assert_eq!(subscriber.next(), "[message news first]");
    let once = ["ONCE r 600000", "INCR n", "ASSERT m EXISTS EQ 1"];
    assert_eq!(transact(&mut client, &once), "ROLLEDBACK 3 ASSERT failed");
    expect(&mut client, &[("SET m 1", "OK")]);

    let digest = leader.client().ask("DEBUG DIGEST");
    drop(leader);
    for node in [&follower, &other] {
        eventually("it serves", || node.client().ask("GET m") == "1");
        eventually("it is equal", || {
            node.client().ask("DEBUG DIGEST") == digest
        });
        assert_eq!(
            transact(&mut node.client(), &once),
            "ROLLEDBACK 3 ASSERT failed"
        );
    }
}

#[test]
fn a_leader_that_steps_down_during_an_atomic_script_keeps_nothing_of_it() {
    let options = [&OPTIONS[..], &["--busy-reply-threshold", "1"]].concat();
    let [leader, mut second, mut third] = Host::cluster("true", &options);
    let mut client = leader.client();
    eventually("it serves", || client.ask("SET string 10") == "OK");
    let [mut running, mut waiting] = [leader.client(), leader.client()];
    waiting.tell("BLPOP jobs 0");
    eventually("it waits", || {
        client.ask("INFO clients").contains("blocked_clients:1")
    });
    running.tell(ENDLESS);
    eventually("it runs", || client.ask("GET string").starts_with("BUSY"));
    second.kill();
    third.kill();
    eventually("it ends", || {
        leader
            .client()
            .ask("SCRIPT EXISTS x")
            .starts_with("CLUSTERDOWN")
    });
    // Not UNKNOWN: it has popped nothing, and has waited in vain for a leader.
    assert!(waiting.next().starts_with("CLUSTERDOWN"));
    second.spawn(&[]);
    third.spawn(&[]);
    for host in [&leader, &second, &third] {
        eventually("it serves", || host.client().ask("GET string") == "10");
    }
    let lines = ["INCR string", "ASSERT string GET EQ 11"];
    assert_eq!(transact(&mut leader.client(), &lines), "[11 OK]");
    let digest = |host: &Host| host.client().ask("DEBUG DIGEST");
    eventually("all are equal", || digest(&leader) == digest(&second));
}
