//! When the server ends a connection: with its process, and after `timeout`.

use crate::expect;
use crate::node::{Node, eventually};

#[test]
fn all_that_was_executed_before_the_end_is_answered() {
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
fn who_takes_a_long_reply_is_not_idle() {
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
fn whose_command_waits_is_not_idle() {
    let node = Node::start_with(&["--timeout", "2"]);
    expect(
        &mut node.client(),
        &[("CLIENT PAUSE 4000 WRITE", "OK"), ("SET a 1", "OK")],
    );
}
