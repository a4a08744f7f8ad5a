//! Limits, and the ways in which a connection on an I/O thread ends.

use super::{array, field, start};
use crate::harness::{Client, Node, eventually, expect};

/// A new connection, and the command that lists it.
fn listed(node: &Node) -> (Client, String) {
    let mut client = node.client();
    let list = format!("CLIENT LIST ID {}", client.ask("CLIENT ID"));
    (client, list)
}

fn await_end(observer: &mut Client, list: &str) {
    eventually("it is closed", || observer.ask(list).is_empty());
}

#[test]
fn a_client_that_has_closed_pops_nothing_whichever_thread_is_faster() {
    let node = start(&[]);
    let mut client = node.client();
    for round in 0..20 {
        let (mut waiter, list) = listed(&node);
        waiter.tell("BRPOP jobs 0");
        eventually("it waits", || client.ask(&list).contains("flags=bU"));
        if round % 2 == 0 {
            waiter.tell("PING");
        }
        waiter.hang_up();
        expect(
            &mut client,
            &[("LPUSH jobs one", "1"), ("RPOP jobs", "one")],
        );
    }
}

#[test]
fn a_paused_command_runs_only_if_its_client_stays() {
    let node = start(&[]);
    let [mut client, mut leaving, mut staying] = [node.client(), node.client(), node.client()];
    client.ask("LPUSH jobs one two");
    expect(&mut client, &[("CLIENT PAUSE 600000 WRITE", "OK")]);
    leaving.tell("RPOP jobs");
    staying.tell("RPOP jobs");
    eventually("both wait", || client.info("blocked_clients") == 2);
    leaving.hang_up();
    expect(&mut client, &[("CLIENT UNPAUSE", "OK")]);
    assert_eq!(staying.next(), "one");
    assert_eq!(leaving.rest(), b"");
    expect(&mut client, &[("LLEN jobs", "1")]);
}

#[test]
fn all_replies_arrive_before_an_orderly_close() {
    let node = start(&[]);
    node.client().ask("SETRANGE large 2999999 x");
    for (last, reply) in [
        ("QUIT", "+OK"),
        ("*1\r\n!4", "-ERR Protocol error: expected '$', got '!'"),
        ("PING", "+PONG"),
    ] {
        let mut client = node.client();
        let get = array(&["GET", "large"]);
        client.tell(&format!("SET a 1\r\n{get}\r\n{last}"));
        if last == "PING" {
            client.hang_up();
        }
        assert_eq!((&*client.next(), client.next().len()), ("OK", 3_000_000));
        assert_eq!(client.rest(), format!("{reply}\r\n").as_bytes());
    }
}

#[test]
fn complete_commands_meet_the_limits_of_unauthenticated_clients() {
    let node = start(&[]);
    expect(
        &mut node.client(),
        &[("CONFIG SET requirepass secret", "OK")],
    );
    let long = array(&["EXISTS"; 11]);
    for (input, error) in [
        (&*long, "multibulk length"),
        ("*1\r\n$16385", "bulk length"),
    ] {
        let error = format!("ERR Protocol error: unauthenticated {error}");
        let mut client = node.client();
        client.tell_if_open(input);
        assert_eq!(client.next(), error);
    }
    let mut client = node.client();
    let login = array(&["AUTH", "secret"]);
    assert_eq!(client.ask(&format!("{login}\r\n{long}")), "OK");
    assert_eq!(client.next(), "0");
}

#[test]
fn the_query_buffer_limit_covers_a_long_argument_and_a_blocked_client() {
    let node = start(&["--client-query-buffer-limit", "1mb"]);
    let mut observer = node.client();
    for beginning in ["*1\r\n$9000000", "BRPOP jobs 0"] {
        let (mut client, list) = listed(&node);
        client.tell_if_open(&format!("{beginning}\r\n{}", "PING\r\n".repeat(500_000)));
        await_end(&mut observer, &list);
    }
}

#[test]
fn unread_output_counts_against_the_limit_wherever_it_waits() {
    let node = start(&["--client-output-buffer-limit", "pubsub 100kb 0 0"]);
    let (mut publisher, (mut subscriber, list)) = (node.client(), listed(&node));
    subscriber.ask("SUBSCRIBE news");
    let publish = format!("PUBLISH news {}", "x".repeat(10_000));
    while publisher.ask(&publish) == "1" {}
    await_end(&mut publisher, &list);
}

#[test]
fn clients_are_evicted_for_their_input_and_their_output() {
    let node = start(&["--maxmemory-clients", "3mb"]);
    let mut observer = node.client();
    observer.ask("SETRANGE large 500000 x");
    let argument = format!("*1\r\n$9000000\r\n{}", "x".repeat(4_000_000));
    for (count, input) in (1..).zip([argument, "GET large\r\n".repeat(30)]) {
        let (mut client, list) = listed(&node);
        client.tell_if_open(&input);
        await_end(&mut observer, &list);
        assert_eq!(observer.info("evicted_clients"), count);
    }
}

#[test]
fn a_client_that_does_not_read_can_be_killed_and_times_out() {
    let node = start(&[]);
    node.client().ask("SETRANGE large 8000000 x");
    // The observer is blocked while the timeout is set, and so is never idle itself.
    let timeout = "CONFIG SET timeout 1\r\nBLPOP nothing 1\r\nCONFIG SET timeout 0";
    for order in ["CLIENT KILL TYPE normal", timeout] {
        let (mut observer, (mut client, list)) = (node.client(), listed(&node));
        client.tell("GET large");
        eventually("it is behind", || field(&observer.ask(&list), "omem") > 0);
        eventually("it is closed", || {
            observer.tell(order);
            order.lines().for_each(|_| drop(observer.next()));
            observer.ask(&list).is_empty()
        });
        assert!(client.rest().len() < 8_000_000);
    }
}

#[test]
fn shutdown_delivers_the_reply_of_every_executed_command() {
    let mut node = start(&[]);
    let increment = array(&["INCR", "count"]);
    let writers = [node.client(), node.client(), node.client()];
    let answered: usize = std::thread::scope(|scope| {
        let writers = writers.map(|client| scope.spawn(|| client.flood_to_the_end(&increment)));
        let mut client = node.client();
        eventually("writes flow", || {
            client.info("total_commands_processed") > 5000
        });
        node.terminate();
        writers.map(|it| it.join().expect("it counts")).iter().sum()
    });
    assert_eq!(node.start_again().code(), Some(0));
    assert_eq!(node.client().ask("GET count"), answered.to_string());
}
