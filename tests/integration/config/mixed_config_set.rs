//! CONFIG SET of node-local and replicated options at a follower sets all of them or none.

use std::net::TcpListener;

use rustix::process::Signal;

use crate::atomic::transact;
use crate::harness::{Client, cluster, eventually, leader_and_follower, signal};

const BOTH: &str = "CONFIG SET maxmemory-samples 9 timeout 777";
const OLD: [&str; 2] = ["[maxmemory-samples 5]", "[timeout 0]"];
const NEW: [&str; 2] = ["[maxmemory-samples 9]", "[timeout 777]"];

fn values(client: &mut Client) -> [String; 2] {
    ["maxmemory-samples", "timeout"].map(|name| client.ask(&format!("CONFIG GET {name}")))
}

#[test]
fn a_refusal_by_either_node_changes_nothing() {
    let [leader, follower] = leader_and_follower(&["--busy-reply-threshold", "10"]);
    let (mut runner, mut killer, mut client) =
        (leader.client(), leader.client(), follower.client());
    runner.tell("EVAL 'while true do end' 0");
    eventually("it is busy", || killer.ask("GET k").starts_with("BUSY"));
    assert!(client.ask(BOTH).starts_with("BUSY"));
    assert_eq!(killer.ask("SCRIPT KILL"), "OK");
    runner.next();
    assert_eq!(values(&mut client), OLD);

    let taken = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = taken.local_addr().expect("bound").port();
    assert!(
        client
            .ask(&format!("{BOTH} port {port}"))
            .contains("Unable to listen")
    );
    assert_eq!(values(&mut client), OLD);

    let lines = [
        "ECHO \"-a\\r\\n\"",
        "MGET a b",
        &format!("CONFIG SET port {port}"),
        BOTH,
    ];
    let reply = transact(&mut client, &lines);
    assert!(
        reply.starts_with("[-a\r\n [nil nil] ERR CONFIG SET failed"),
        "{reply}"
    );
    assert!(reply.ends_with("no node-local ones) OK]"), "{reply}");
    assert_eq!(values(&mut client), NEW);
    assert_eq!(values(&mut killer), [NEW[0], OLD[1]]);
}

#[test]
fn a_command_that_moves_to_the_next_leader_keeps_its_local_options() {
    let [leader, follower, _other] = cluster(&[]);
    let mut client = follower.client();
    assert_eq!(client.ask("SET k v"), "OK");
    signal(&leader, Signal::STOP);
    assert_eq!(client.ask(BOTH), "OK");
    assert_eq!(values(&mut client), NEW);
}
