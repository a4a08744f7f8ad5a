//! Records survive restarts and failovers, and ONCE works through a follower.

use super::{block, transact};
use crate::harness::{Client, Node, cluster, eventually, expect, steady_cluster};

const INCR: &str = "ONCE a 600000 INCR n";

#[test]
fn a_record_survives_a_restart_from_the_log_and_from_a_snapshot() {
    let mut node = Node::start();
    expect(&mut node.client(), &[(INCR, "1")]);
    for shutdown in ["SHUTDOWN NOSAVE", "SHUTDOWN SAVE"] {
        node.client().tell(shutdown);
        node.start_again();
        expect(&mut node.client(), &[(INCR, "1"), ("GET n", "1")]);
    }
}

/// Evicts all that each policy allows, and checks that the record of [`INCR`] is left.
fn expect_record_to_be_spared(client: &mut Client) {
    for policy in [
        "volatile-lru",
        "volatile-lfu",
        "volatile-lrm",
        "volatile-random",
        "volatile-ttl",
        "allkeys-lru",
        "allkeys-lfu",
        "allkeys-lrm",
        "allkeys-random",
    ] {
        let limit = format!("CONFIG SET maxmemory-policy {policy} maxmemory 1");
        expect(client, &[("SET cache v EX 6000", "OK"), (&limit, "OK")]);
        eventually("nothing is left to evict", || {
            client.ask("SET more v EX 6000").starts_with("OOM")
        });
        expect(
            client,
            &[
                ("CONFIG SET maxmemory 0", "OK"),
                ("EXISTS cache", "0"),
                ("SET n 5", "OK"),
                (INCR, "1"),
                ("GET n", "5"),
            ],
        );
    }
}

#[test]
fn eviction_spares_a_record_that_is_new_or_from_the_log_or_from_a_snapshot() {
    let mut node = Node::start();
    expect(&mut node.client(), &[(INCR, "1")]);
    expect_record_to_be_spared(&mut node.client());
    for shutdown in ["SHUTDOWN NOSAVE", "SHUTDOWN SAVE"] {
        node.client().tell(shutdown);
        node.start_again();
        expect_record_to_be_spared(&mut node.client());
    }
}

#[test]
fn a_retry_at_a_survivor_gets_the_reply_of_the_dead_leader() {
    let [leader, follower, _other] = cluster(&[]);
    let mut client = follower.client();
    expect(&mut leader.client(), &[(INCR, "1")]);
    expect(&mut client, &[(INCR, "1")]);
    assert_eq!(transact(&mut client, "b", &["INCR n"]), "[OK 2]");

    drop(leader);
    eventually("another node leads", || follower.client().ask(INCR) == "1");
    let mut client = follower.client();
    assert_eq!(transact(&mut client, "b", &["INCR n"]), "[OK 2]");
    expect(&mut client, &[("GET n", "2")]);
}

#[test]
fn a_blocked_command_keeps_its_key_through_a_leadership_transfer() {
    let [leader, follower, _other] = steady_cluster(&[]);
    let mut admin = leader.client();
    let pop = "ONCE a 600000 BLPOP q 600";
    let read = "ONCE b 600000 XREAD BLOCK 600000 STREAMS s $";
    let mut waiting = [&follower, &leader].map(|node| [node.client(), node.client()]);
    for [popper, reader] in &mut waiting {
        block(popper, &mut admin, pop);
        block(reader, &mut admin, read);
    }
    expect(&mut admin, &[("FAILOVER TIMEOUT 50000", "OK")]);
    eventually("the leader follows", || {
        admin.ask("ROLE").starts_with("[slave")
    });

    expect(
        &mut admin,
        &[("RPUSH q x y", "2"), ("XADD s 1-1 f v", "1-1")],
    );
    let (popped, entry) = ("[q x]", "[[s [[1-1 [f v]]]]]");
    for [popper, reader] in &mut waiting {
        assert_eq!([popper.next(), reader.next()], [popped, entry]);
    }
    expect(&mut admin, &[(pop, popped), (read, entry), ("LLEN q", "1")]);
}
