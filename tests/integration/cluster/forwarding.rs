//! A client of a follower is treated as on a single node, however it reads, writes and leaves.

use rustix::process::Signal;

use crate::harness::{
    await_blocked, cluster, eventually, expect, hand_over, signal, steady_cluster,
};

#[test]
fn a_client_may_send_its_whole_pipeline_first_and_holds_up_nobody() {
    let [leader, follower, other] = cluster(&[]);
    let value = "v".repeat(4000);
    let mut slow = follower.client();
    slow.tell(&format!("SET k {value}\r\nGET k\r\nINCR n\r\n").repeat(2000));
    let mut quick = follower.client();
    eventually("all of it has run", || quick.ask("GET n") == "2000");
    hand_over(&other);
    drop(leader);
    for count in 1..=2000 {
        assert_eq!(slow.next(), "OK");
        assert_eq!(slow.next(), value);
        assert_eq!(slow.next(), count.to_string());
    }
}

#[test]
fn a_half_closed_client_gets_the_element_that_it_pops() {
    let [leader, follower, _other] = steady_cluster(&[]);
    let mut admin = leader.client();
    for _ in 0..20 {
        expect(&mut admin, &[("RPUSH q job", "1")]);
        let mut worker = follower.client();
        worker.tell("BLPOP q 0");
        worker.hang_up();
        assert_eq!(worker.next(), "[q job]");
    }
    let mut worker = follower.client();
    worker.tell("BLPOP q 0");
    worker.hang_up();
    assert_eq!(worker.rest(), b"");
}

#[test]
fn a_client_that_leaves_after_a_leadership_transfer_pops_nothing() {
    let [_leader, follower, other] = cluster(&[]);
    let mut worker = follower.client();
    worker.tell("BLPOP jobs 0\r\nINCR taken");
    await_blocked(&follower, 1);
    hand_over(&follower);
    drop(worker);
    await_blocked(&follower, 0);
    let mut admin = follower.client();
    expect(&mut admin, &[("RPUSH jobs job", "1")]);
    hand_over(&other);
    expect(&mut admin, &[("LLEN jobs", "1"), ("GET taken", "nil")]);
}

#[test]
fn the_clients_of_a_silent_follower_end_at_the_leader() {
    let [leader, follower, _other] = cluster(&[]);
    let mut worker = follower.client();
    worker.tell("BLPOP jobs 0");
    await_blocked(&leader, 1);
    signal(&follower, Signal::STOP);
    await_blocked(&leader, 0);
    let push = [("RPUSH jobs job", "1"), ("LLEN jobs", "1")];
    expect(&mut leader.client(), &push);
    // The client has stayed, so its command continues.
    signal(&follower, Signal::CONT);
    assert_eq!(worker.next(), "[jobs job]");
}

#[test]
fn subscriber_mode_follows_what_the_leader_has_accepted() {
    let [leader, follower, _other] = steady_cluster(&["--busy-reply-threshold", "1"]);
    let mut client = follower.client();
    client.tell("SUBSCRIBE a\r\nGET k\r\nUNSUBSCRIBE\r\nGET k");
    assert_eq!(client.next(), "[subscribe a 1]");
    assert!(client.next().starts_with("ERR Can't execute 'get'"));
    assert_eq!(client.next(), "[unsubscribe a 0]");
    assert_eq!(client.next(), "nil");

    let [mut busy, mut admin] = [leader.client(), leader.client()];
    busy.tell("EVAL \"while true do end\" 0");
    eventually("it is busy", || admin.ask("GET k").starts_with("BUSY"));
    assert!(client.ask("SUBSCRIBE a").starts_with("BUSY"));
    expect(&mut admin, &[("SCRIPT KILL", "OK")]);
    assert!(busy.next().starts_with("ERR Script killed"));
    expect(&mut client, &[("GET k", "nil")]);
}

#[test]
fn a_busy_script_names_its_leader_and_ends_with_it() {
    const ENDLESS: &str = "EVAL \"redis.call('INCR', 'n') while true do end\" 0";
    for (request, queued) in [
        (ENDLESS.to_owned(), &[][..]),
        (format!("ONCE op 60000 {ENDLESS}"), &[]),
        (format!("MULTI\r\n{ENDLESS}\r\nEXEC"), &["OK", "QUEUED"]),
    ] {
        let [mut leader, follower, other] = cluster(&["--busy-reply-threshold", "1"]);
        let [mut caller, mut operator] = [follower.client(), other.client()];
        let advice = format!("only to node {} at ", leader.client().info("raft_node_id"));
        caller.tell(&format!("{request}\r\nEXISTS n"));
        eventually("it is busy", || operator.ask("GET n").starts_with("BUSY"));
        for (command, code) in [
            ("GET n", "BUSY"),
            ("FUNCTION KILL", "BUSY"),
            ("SCRIPT KILL", "UNKILLABLE"),
        ] {
            let reply = operator.ask(command);
            assert!(
                reply.starts_with(code) && reply.contains(&advice),
                "{reply}"
            );
        }
        leader.client().tell("SHUTDOWN NOSAVE");
        leader.await_exit();
        for reply in queued {
            assert_eq!(caller.next(), *reply);
        }
        let reply = caller.next();
        assert!(reply.starts_with("ERR Script stopped"), "{reply}");
        assert_eq!(caller.next(), "0");
        expect(&mut operator, &[("INCR n", "1")]);
    }
}

#[test]
fn a_long_command_does_not_cost_a_follower_its_connection_to_the_leader() {
    let [leader, follower, _other] = cluster(&["--enable-debug-command", "yes"]);
    // A monitor is closed with that connection.
    let mut monitor = follower.client();
    expect(&mut monitor, &[("MONITOR", "OK")]);
    expect(&mut leader.client(), &[("DEBUG SLEEP 4.5", "OK")]);
    expect(&mut follower.client(), &[("INCR n", "1")]);
    assert!(monitor.next().contains("INCR"));
}

#[test]
fn client_list_and_kill_reach_the_clients_of_all_nodes() {
    let hosts = steady_cluster(&[]);
    let names_at = |at: usize, command: &str| {
        let list = hosts[at].client().ask(command);
        let names = list
            .split(' ')
            .filter_map(|field| field.strip_prefix("name="));
        let mut names: Vec<_> = names.filter(|name| !name.is_empty()).collect();
        names.sort_unstable();
        names.join(" ")
    };
    // One has a session at the leader too, and one has never sent it a command.
    let [mut a, mut b, mut c] = [0, 1, 2].map(|at| hosts[at].client());
    expect(&mut a, &[("CLIENT SETNAME a", "OK")]);
    expect(&mut b, &[("CLIENT SETNAME b", "OK"), ("GET k", "nil")]);
    expect(&mut c, &[("CLIENT SETNAME c", "OK")]);
    for at in 0..3 {
        eventually("all are listed", || names_at(at, "CLIENT LIST") == "a b c");
    }
    assert_eq!(names_at(2, "CLIENT LIST NODE LOCAL"), "c");

    let mut admin = hosts[2].client();
    let kill_b = format!("CLIENT KILL ID {}", b.ask("CLIENT ID"));
    expect(&mut admin, &[(&kill_b, "1")]);
    assert_eq!(b.rest(), b"");
    admin.ask("CLIENT KILL TYPE normal");
    assert_eq!(c.rest(), b"");
    expect(&mut a, &[("PING", "PONG")]);
    admin.ask("CLIENT KILL TYPE normal NODE ALL");
    assert_eq!(a.rest(), b"");
    let kill_self = format!("CLIENT KILL SKIPME no ID {}", admin.ask("CLIENT ID"));
    expect(&mut admin, &[(&kill_self, "1")]);
    assert_eq!(admin.rest(), b"");
}

#[test]
fn a_kill_reaches_a_stalled_follower_when_it_continues() {
    let [leader, _other, follower] = steady_cluster(&["--logfile", "server.log"]);
    let mut client = follower.client();
    expect(&mut client, &[("GET k", "nil")]);
    let kill = format!("CLIENT KILL ID {}", client.ask("CLIENT ID"));
    signal(&follower, Signal::STOP);
    leader.await_log("a follower is silent");
    leader.client().ask(&kill);
    leader.await_log("a node has not answered CLIENT KILL");
    signal(&follower, Signal::CONT);
    assert_eq!(client.rest(), b"");
}

#[test]
fn a_login_in_a_transaction_leaves_later_replies_in_step() {
    let [_leader, follower, _other] = cluster(&[]);
    let mut client = follower.client();
    expect(
        &mut client,
        &[
            ("ACL SETUSER u on >p +@all ~*", "OK"),
            ("MSET a A b B", "OK"),
        ],
    );
    client.tell("MULTI\r\nHELLO 3\r\nHELLO 2\r\nAUTH u p\r\nEXEC\r\nGET a\r\nGET b");
    while client.next() != "A" {}
    assert_eq!(client.next(), "B");
}

#[test]
fn a_protocol_error_comes_after_the_replies_before_it() {
    let [leader, follower, _other] = steady_cluster(&[]);
    for (count, malformed) in [("1", "*1\r\n$999999999999"), ("2", "\"unbalanced")] {
        let mut client = follower.client();
        assert_eq!(client.ask(&format!("INCR n\r\n{malformed}")), count);
        assert!(client.next().starts_with("ERR Protocol error"));
        assert_eq!(client.rest(), b"");
    }
    expect(
        &mut leader.client(),
        &[("CONFIG SET-LOCAL proto-max-bulk-len 1mb", "OK")],
    );
    let large = "x".repeat(3_000_000);
    let set = format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$3000000\r\n{large}");
    assert!(
        follower
            .client()
            .ask(&set)
            .starts_with("ERR Protocol error")
    );
    expect(&mut follower.client(), &[("GET n", "2")]);
}

#[test]
fn local_replies_behind_a_blocked_command_are_bounded() {
    let [_leader, follower, _other] = cluster(&["--client-query-buffer-limit", "1mb"]);
    let (mut client, mut admin) = (follower.client(), follower.client());
    client.tell("BLPOP none 0");
    await_blocked(&follower, 1);
    client.tell_if_open(&"unknown\r\n".repeat(300_000));
    eventually("it is closed", || admin.info("connected_clients") == 1);
}
