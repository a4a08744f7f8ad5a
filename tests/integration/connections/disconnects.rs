//! How connections close: at shutdown, after `timeout`, at a limit, and when the client disconnects.

use crate::harness::{Node, eventually, expect};

#[test]
fn every_command_executed_before_shutdown_is_answered() {
    let mut node = Node::start();
    let writers = [node.client(), node.client(), node.client()]
        .map(|client| std::thread::spawn(|| client.flood_to_the_end("INCR count")));
    let mut client = node.client();
    eventually("writes flow", || {
        client.info("total_commands_processed") > 5000
    });
    node.terminate();
    let counts = writers.map(|writer| writer.join().expect("it counts"));
    assert_eq!(node.start_again().code(), Some(0));
    let answered: usize = counts.iter().sum();
    assert_eq!(node.client().ask("GET count"), answered.to_string());
}

#[test]
fn a_client_that_reads_a_long_reply_does_not_time_out() {
    const PART_BYTES: usize = 64 << 10;
    const PARTS: usize = 250;
    let node = Node::start();
    let mut client = node.client();
    client.ask(&format!("SETRANGE large {} x", PARTS * PART_BYTES));
    expect(&mut client, &[("CONFIG SET timeout 2", "OK")]);
    client.tell("GET large");
    for _ in 0..PARTS {
        client.skip_slowly(PART_BYTES);
    }
}

#[test]
fn a_client_with_a_waiting_command_does_not_time_out() {
    let node = Node::start();
    let mut client = node.client();
    // In one write, so that the client is never idle under the timeout.
    client.tell("CONFIG SET timeout 2\r\nCLIENT PAUSE 4000 WRITE\r\nSET a 1");
    assert_eq!([(); 3].map(|()| client.next()), ["OK"; 3]);
}

#[test]
fn a_disconnected_client_pops_nothing_whatever_it_sent_last() {
    let node = Node::start();
    let [mut client, mut waiter] = [node.client(), node.client()];
    waiter.tell("BRPOP jobs 0");
    eventually("it waits", || client.info("blocked_clients") == 1);
    waiter.tell(&"PING\r\n".repeat(10_000));
    drop(waiter);
    eventually("it is missed", || client.info("blocked_clients") == 0);
    expect(&mut client, &[("LPUSH jobs one", "1"), ("LLEN jobs", "1")]);
}

#[test]
fn a_disconnected_client_with_a_pending_reply_pops_nothing() {
    let node = Node::start();
    let [mut client, mut waiter] = [node.client(), node.client()];
    client.ask("SETRANGE large 8000000 x");
    waiter.tell("GET large\r\nBRPOP jobs 0");
    waiter.hang_up();
    eventually("it waits", || client.info("blocked_clients") == 1);
    expect(&mut client, &[("LPUSH jobs one", "1"), ("LLEN jobs", "1")]);
}

#[test]
fn a_killed_client_gets_no_element_and_no_message() {
    let node = Node::start();
    let [mut client, mut killed, mut next, mut listener] = std::array::from_fn(|_| node.client());
    let kill = format!("CLIENT KILL ID {}", killed.ask("CLIENT ID"));
    for (count, waiter) in (1..).zip([&mut killed, &mut next]) {
        waiter.tell("BRPOP jobs 0");
        eventually("it waits", || client.info("blocked_clients") == count);
    }
    listener.ask("SUBSCRIBE news");
    expect(
        &mut client,
        &[
            ("MULTI", "OK"),
            (&kill, "QUEUED"),
            ("CLIENT KILL TYPE pubsub", "QUEUED"),
            ("LPUSH jobs one two", "QUEUED"),
            ("PUBLISH news none", "QUEUED"),
            ("EXEC", "[1 1 2 0]"),
            ("LRANGE jobs 0 -1", "[two]"),
        ],
    );
    assert_eq!(next.next(), "[jobs one]");
}

#[test]
fn a_half_closed_client_gets_the_replies_after_a_save() {
    let node = Node::start();
    let mut client = node.client();
    client.tell("SET before 1\r\nSAVE\r\nSET after 1");
    client.hang_up();
    assert_eq!(client.rest(), b"+OK\r\n".repeat(3));
}

#[test]
fn the_unauthenticated_output_limit_applies_only_to_replies_after_reset() {
    let node = Node::start();
    let mut client = node.client();
    client.ask("SETRANGE value 1999 x");
    expect(&mut client, &[("CONFIG SET requirepass secret", "OK")]);
    assert_eq!(client.ask("INCR n\r\nGET value\r\nRESET"), "1");
    assert_eq!((client.next().len(), &*client.next()), (2000, "RESET"));
    assert!(client.ask("GET value").starts_with("NOAUTH"));

    // Replies after RESET do count. These queue up behind an unread reply.
    let [mut greedy, mut owner] = [node.client(), node.client()];
    expect(
        &mut owner,
        &[
            ("AUTH secret", "OK"),
            ("SETRANGE large 7999999 x", "8000000"),
        ],
    );
    expect(&mut greedy, &[("AUTH secret", "OK")]);
    greedy.tell(&format!(
        "GET large\r\nRESET{}",
        "\r\nGET value".repeat(100)
    ));
    eventually("it is closed", || owner.info("connected_clients") == 2);
}

#[test]
fn a_paused_command_is_dropped_when_its_client_disconnects() {
    let node = Node::start();
    let [mut client, mut paused] = [node.client(), node.client()];
    expect(
        &mut client,
        &[("LPUSH jobs one", "1"), ("CLIENT PAUSE 600000 WRITE", "OK")],
    );
    paused.tell("RPOP jobs");
    eventually("it waits", || client.info("blocked_clients") == 1);
    drop(paused);
    eventually("it is missed", || client.info("connected_clients") == 1);
    assert_eq!(client.info("blocked_clients"), 0);
    expect(&mut client, &[("CLIENT UNPAUSE", "OK"), ("LLEN jobs", "1")]);
}

#[test]
fn a_reply_beyond_the_output_limit_is_not_built() {
    const VALUE_BYTES: usize = 600_000;
    let node = Node::start_with(&["--client-output-buffer-limit", "normal 1mb 0 0"]);
    let [mut client, mut greedy] = [node.client(), node.client()];
    client.ask(&format!("SETRANGE large {} x", VALUE_BYTES - 1));
    assert_eq!(client.ask("GET large").len(), VALUE_BYTES);
    greedy.tell(&format!("MGET{}", " large".repeat(300)));
    assert_eq!(greedy.rest(), b"");
}

#[test]
fn a_silenced_reply_does_not_count_against_the_output_limit() {
    let node = Node::start_with(&["--client-output-buffer-limit", "normal 1mb 0 0"]);
    let mut client = node.client();
    client.ask("SETRANGE large 2000000 x");
    client.tell("CLIENT REPLY SKIP\r\nGET large\r\nCLIENT REPLY OFF\r\nGET large\r\nSET after 1");
    expect(
        &mut client,
        &[("CLIENT REPLY ON", "OK"), ("GET after", "1")],
    );
    client.tell("GET large");
    assert_eq!(client.rest(), b"");
}

#[test]
fn removing_the_password_lifts_the_limits_of_unauthenticated_clients() {
    let node = Node::start();
    let mut owner = node.client();
    expect(&mut owner, &[("CONFIG SET requirepass secret", "OK")]);
    let mut stranger = node.client();
    assert!(stranger.ask("PING").starts_with("NOAUTH"));
    expect(&mut owner, &[("CONFIG SET requirepass \"\"", "OK")]);
    let words = "$1\r\nk\r\n".repeat(20);
    assert_eq!(
        stranger.ask(&format!("*21\r\n$6\r\nEXISTS\r\n{words}")),
        "0"
    );
}
