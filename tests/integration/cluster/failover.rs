//! What the clients of surviving nodes see when the leader dies or hands over: only a delay.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::ScopedJoinHandle;

use rustix::process::Signal;

use crate::harness::{
    Client, Host, await_blocked, cluster, eventually, expect, hand_over, signal, steady_cluster,
};

/// One round of a client that counts: each reply reveals a lost or repeated command.
fn count_once(client: &mut Client, key: &str, before: usize) {
    let script = "\"return redis.call('INCR', KEYS[1])\"";
    client.tell(&format!(
        "INCR {key}\r\nGET {key}\r\nINCR {key}\r\nEVAL {script} 1 {key}\r\n\
         MULTI\r\nINCR {key}\r\nEXEC"
    ));
    let [one, two, three, four] = [1, 2, 3, 4].map(|step| (before + step).to_string());
    let exec = format!("[{four}]");
    for reply in [&one, &one, &two, &three, "OK", "QUEUED", &exec] {
        assert_eq!(client.next(), reply, "{key}");
    }
}

/// Runs counting clients on both followers before, during and after `disturb`.
fn count_through(disturb: impl FnOnce(&mut Host)) {
    let [mut leader, one, two] = cluster(&[]);
    let (is_over, rounds) = (AtomicBool::new(false), AtomicUsize::new(0));
    std::thread::scope(|scope| {
        let clients = (0..16).map(|number| {
            let mut client = [&one, &two][number % 2].client();
            let (is_over, rounds) = (&is_over, &rounds);
            scope.spawn(move || {
                let mut count = 0;
                while !is_over.load(Ordering::Relaxed) {
                    count_once(&mut client, &format!("n{number}"), count);
                    count += 4;
                    rounds.fetch_add(1, Ordering::Relaxed);
                }
            })
        });
        let clients: Vec<_> = clients.collect();
        let await_rounds = || {
            let goal = rounds.load(Ordering::Relaxed) + 100;
            eventually("the clients count", || {
                rounds.load(Ordering::Relaxed) >= goal
                    || clients.iter().any(ScopedJoinHandle::is_finished)
            });
        };
        await_rounds();
        disturb(&mut leader);
        await_rounds();
        is_over.store(true, Ordering::Relaxed);
    });
}

#[test]
fn writes_in_flight_apply_once_when_the_leader_is_killed() {
    count_through(Host::kill);
}

#[test]
fn writes_in_flight_apply_once_when_the_leader_falls_silent() {
    count_through(|leader| signal(leader, Signal::STOP));
}

#[test]
fn blocked_commands_outlive_the_leader_and_subscribers_learn_of_the_gap() {
    let [mut leader, one, two] = cluster(&[]);
    expect(&mut leader.client(), &[("XADD s 1-1 f v", "1-1")]);
    let clients = [&one, &two].map(|host| {
        let [mut worker, mut reader, mut subscriber] = [(); 3].map(|()| host.client());
        worker.tell("BLPOP jobs 0");
        reader.tell("XREAD BLOCK 0 STREAMS s $");
        let subscriptions = [
            ("SUBSCRIBE news", "[subscribe news 1]"),
            ("PSUBSCRIBE p*", "[psubscribe p* 2]"),
            ("SSUBSCRIBE s", "[ssubscribe s 1]"),
        ];
        expect(&mut subscriber, &subscriptions);
        await_blocked(host, 2);
        (worker, reader, subscriber)
    });
    leader.kill();
    let mut admin = one.client();
    let writes = [("XADD s 2-1 f v", "2-1"), ("RPUSH jobs job job", "2")];
    expect(&mut admin, &writes);
    for (mut worker, mut reader, subscriber) in clients {
        assert_eq!(worker.next(), "[jobs job]");
        assert_eq!(reader.next(), "[[s [[2-1 [f v]]]]]");
        assert_eq!(subscriber.rest(), b"");
    }
}

#[test]
fn the_clients_of_a_former_leader_follow_the_next_ones() {
    let hosts = steady_cluster(&[]);
    let [mut worker, mut subscriber, mut queueing] = [(); 3].map(|()| hosts[0].client());
    worker.tell("BLPOP jobs 0");
    expect(&mut subscriber, &[("SUBSCRIBE a", "[subscribe a 1]")]);
    expect(&mut queueing, &[("MULTI", "OK"), ("INCR n", "QUEUED")]);
    await_blocked(&hosts[0], 1);
    for next in [1, 0, 2] {
        hand_over(&hosts[next]);
        let mut admin = hosts[next].client();
        eventually("it has moved", || admin.ask("PUBSUB NUMSUB a") == "[a 1]");
        expect(&mut admin, &[("PUBLISH a x", "1")]);
        assert_eq!(subscriber.next(), "[message a x]");
    }
    expect(&mut queueing, &[("EXEC", "[1]"), ("RPUSH jobs job", "1")]);
    assert_eq!(worker.next(), "[jobs job]");
}

#[test]
fn each_move_of_a_blocked_command_gets_the_whole_wait_for_a_leader() {
    let hosts = steady_cluster(&["--holdfast-leader-wait-ms", "5000"]);
    let mut worker = hosts[1].client();
    worker.tell("BLPOP jobs 0\r\nINCR taken");
    await_blocked(&hosts[0], 1);
    hand_over(&hosts[1]);
    await_blocked(&hosts[1], 1);
    // This outlasts the wait that began with the first move.
    expect(&mut hosts[1].client(), &[("BLPOP nothing 5", "nil")]);
    hand_over(&hosts[2]);
    expect(&mut hosts[2].client(), &[("RPUSH jobs job", "1")]);
    assert_eq!(worker.next(), "[jobs job]");
    assert_eq!(worker.next(), "1");
}

#[test]
fn a_node_without_a_quorum_fails_commands_and_closes_subscribers() {
    let [mut leader, mut other, survivor] = cluster(&[]);
    let [mut client, mut subscriber] = [(); 2].map(|()| survivor.client());
    expect(&mut subscriber, &[("SUBSCRIBE a", "[subscribe a 1]")]);
    let shorter_wait = ("CONFIG SET holdfast-leader-wait-ms 600", "OK");
    expect(&mut client, &[shorter_wait]);
    other.kill();
    leader.kill();
    assert!(client.ask("GET k").starts_with("CLUSTERDOWN"));
    assert_eq!(subscriber.rest(), b"");
}

#[test]
fn a_client_that_leaves_during_an_election_writes_only_with_replies_off_and_pops_nothing() {
    let [mut leader, one, two] = cluster(&[]);
    // Until the third node goes on, there can be no new leader.
    signal(&two, Signal::STOP);
    leader.kill();
    let mut producer = one.client();
    eventually("the leader is missed", || {
        producer
            .ask("INFO replication")
            .contains("master_link_status:down")
    });
    let [mut worker, mut silent] = [one.client(), one.client()];
    worker.tell("INCR started\r\nBLPOP jobs 0");
    worker.hang_up();
    silent.tell("CLIENT REPLY OFF\r\nINCR silent\r\nBLPOP jobs 0");
    silent.hang_up();
    producer.tell("RPUSH jobs job");
    expect(&mut one.client(), &[("ECHO read", "read")]);
    signal(&two, Signal::CONT);
    assert_eq!([worker.rest(), silent.rest()], [b""; 2]);
    assert_eq!(producer.next(), "1");
    let counts = [("LLEN jobs", "1"), ("MGET started silent", "[nil 1]")];
    expect(&mut producer, &counts);
}

#[test]
fn a_client_that_its_node_closes_after_an_election_gets_its_replies() {
    let [mut leader, one, two] = cluster(&[]);
    let mut clients = [&one, &two].map(|host| {
        let mut client = host.client();
        // The winner closes the connections of this library that know it as a replica.
        expect(&mut client, &[("CLIENT SETINFO LIB-NAME SE.Redis", "OK")]);
        assert!(client.ask("INFO replication").contains("role:slave"));
        client
    });
    // Nobody can win until both nodes have read their command, which the ECHO shows.
    signal(&leader, Signal::STOP);
    signal(&two, Signal::STOP);
    assert_eq!(clients[0].ask("ECHO read\r\nINCR one"), "read");
    signal(&one, Signal::STOP);
    signal(&two, Signal::CONT);
    assert_eq!(clients[1].ask("ECHO read\r\nINCR two"), "read");
    signal(&one, Signal::CONT);
    leader.kill();
    assert_eq!(clients.each_mut().map(Client::next), ["1"; 2]);
}

/// Pauses the leader until it has a successor, with commands in its sockets and its listen queue.
fn check_resumed_leader(options: &[&str]) {
    let [leader, one, two] = cluster(options);
    let port = leader.open_port("port");
    let connect = || Client::connect_tcp(port);
    let [mut staying, mut silent, mut plain, mut script, mut multi] = [(); 5].map(|()| {
        let mut client = connect();
        expect(&mut client, &[("GET left", "nil")]);
        client
    });
    signal(&leader, Signal::STOP);
    let leads = |host: &Host| host.client().ask("ROLE").starts_with("[master");
    eventually("another node leads", || leads(&one) || leads(&two));
    let mut queued = connect();
    staying.tell("INCR stayed");
    silent.tell("SELECT 0\r\nCLIENT REPLY OFF\r\nINCR silent");
    plain.tell("INCR left\r\nCLIENT REPLY OFF\r\nINCR left");
    script.tell("EVAL \"return redis.call('INCR', KEYS[1])\" 1 left");
    multi.tell("MULTI\r\nINCR left\r\nEXEC");
    queued.tell("INCR left");
    let leaving = [silent, plain, script, multi, queued];
    leaving.iter().for_each(Client::hang_up);
    signal(&leader, Signal::CONT);
    assert_eq!(staying.next(), "1");
    for client in leaving {
        client.rest();
    }
    expect(&mut staying, &[("MGET left silent", "[nil 1]")]);

    staying.tell("INCR stayed");
    staying.hang_up();
    assert_eq!(staying.rest(), b":2\r\n");
}

#[test]
fn a_resumed_leader_runs_only_the_writes_of_clients_that_stay() {
    check_resumed_leader(&[]);
}

#[test]
fn a_resumed_leader_sees_through_io_threads_that_clients_have_left() {
    check_resumed_leader(&["--io-threads", "2"]);
}

#[test]
fn retried_commands_do_not_wait_for_the_retries_behind_them() {
    let [mut leader, one, two] = cluster(&["--busy-reply-threshold", "1"]);
    let mut readers = [one.client(), two.client()];
    let mut scripts = [one.client(), two.client()];
    for (reader, script) in readers.iter_mut().zip(&mut scripts) {
        expect(reader, &[("READONLY", "OK"), ("WATCH k", "OK")]);
        expect(script, &[("GET k", "nil")]);
    }
    signal(&leader, Signal::STOP);
    for (reader, script) in readers.iter_mut().zip(&mut scripts) {
        reader.tell("GET a\r\nGET b");
        script.tell("EVAL \"for i = 1, 1e6 do end\" 0\r\nGET c");
    }
    expect(&mut two.client(), &[("ECHO read", "read")]);
    leader.kill();
    // Whichever node wins, one script runs for a local client, and one reader stays on a follower.
    for client in readers.iter_mut().chain(&mut scripts) {
        for reply in [client.next(), client.next()] {
            assert!(reply == "nil" || reply.starts_with("BUSY"), "{reply}");
        }
    }
}
