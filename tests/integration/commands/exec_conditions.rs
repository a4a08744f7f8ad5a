//! The conditions of EXEC: IFEQ, IFNE, NX and XX.

use crate::atomic::WRONG_TYPE;
use crate::harness::{Client, Group, Node, deployment, eventually, expect, leader_and_follower};

const ABORTED: &str = "EXECABORT Transaction discarded because of: ";

fn transact(client: &mut Client, lines: &[&str], conditions: &str) -> String {
    expect(client, &[("MULTI", "OK")]);
    for line in lines {
        expect(client, &[(line, "QUEUED")]);
    }
    client.ask(&format!("EXEC {conditions}"))
}

#[test]
fn a_transaction_runs_only_if_all_conditions_hold_on_the_leader_or_a_follower() {
    let syntax = format!("{ABORTED}invalid check condition syntax");
    let arity = format!("{ABORTED}wrong number of arguments for 'exec' command");
    let wrong_type = format!("{ABORTED}{WRONG_TYPE}");
    for host in &leader_and_follower(&[]) {
        let mut client = host.client();
        assert_eq!(client.ask("FLUSHALL"), "OK");
        expect(
            &mut client,
            &[("MSET n 7 nx xx", "OK"), ("SADD set a", "1")],
        );
        for (conditions, reply) in [
            ("IFEQ n 7", "[1]"),
            ("ifne n 07 IFNE absent 7 NX absent XX set IFEQ nx xx", "[1]"),
            ("IFEQ absent 7", "nil"),
            ("XX n IFNE n 7", "nil"),
            ("NX set", "nil"),
            ("XX absent IFEQ set a", "nil"),
            ("IFNE set a", &wrong_type),
            ("XX absent IFEQ n", &syntax),
            ("XX n n", &syntax),
            ("n", &arity),
        ] {
            assert_eq!(
                transact(&mut client, &["INCR runs"], conditions),
                reply,
                "{conditions}"
            );
            assert_eq!(
                client.ask("DEL runs") == "1",
                reply == "[1]",
                "{conditions}"
            );
        }
        assert_eq!(transact(&mut client, &["SELECT 1"], "NX n"), "nil");
        assert_eq!(
            transact(&mut client, &["SELECT 1", "GET n"], "XX n"),
            "[OK nil]"
        );
    }
}

#[test]
fn an_expired_key_is_absent_and_a_once_record_comes_first() {
    let node = Node::start();
    let mut client = node.client();
    expect(
        &mut client,
        &[("DEBUG SET-ACTIVE-EXPIRE 0", "OK"), ("SET k v PX 1", "OK")],
    );
    eventually("it expires", || transact(&mut client, &[], "NX k") == "[]");
    assert_eq!(client.info("expired_keys"), 1);
    let lines = ["ONCE r 600000", "INCR k"];
    for (conditions, reply) in [("XX k", "nil"), ("NX k", "[OK 1]"), ("NX k", "[OK 1]")] {
        assert_eq!(transact(&mut client, &lines, conditions), reply);
    }
}

#[test]
fn a_condition_needs_read_permission_in_its_own_database() {
    let node = Node::start();
    let mut client = node.client();
    expect(
        &mut client,
        &[
            ("ACL SETUSER u on nopass +@all ~a %W~b db=1", "OK"),
            ("AUTH u x", "OK"),
            ("COMMAND GETKEYS EXEC IFEQ a 1 NX b", "[a b]"),
        ],
    );
    let denied = format!("{ABORTED}NOPERM");
    assert!(transact(&mut client, &["SELECT 1"], "NX a").starts_with(&denied));
    assert_eq!(transact(&mut client, &["SELECT 1"], ""), "[OK]");
    assert!(transact(&mut client, &[], "NX a NX b").starts_with(&denied));
    assert_eq!(transact(&mut client, &[], "NX a"), "[]");
}

#[test]
fn a_condition_belongs_to_the_slot_of_its_transaction() {
    let shards = deployment::<2>(&[]);
    let mut clients = shards.each_ref().map(Group::client);
    let mut replies = clients
        .each_mut()
        .map(|client| transact(client, &[], "NX a"));
    let owner = &mut clients[usize::from(replies[1] == "[]")];
    assert!(transact(owner, &["INCR a"], "NX b").starts_with("CROSSSLOT"));
    replies.sort();
    assert!(
        replies[0].starts_with("MOVED") && replies[1] == "[]",
        "{replies:?}"
    );
}
