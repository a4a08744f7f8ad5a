//! A script that a connection has sent with EVAL stays available to it until SCRIPT FLUSH.

use holdfast_engine::scripts::ScriptSha;

use crate::harness::{Client, Host, cluster, eventually, expect, hand_over, steady_cluster};

const NOSCRIPT: &str = "NOSCRIPT No matching script. Please use EVAL.";

/// The ways to send a script. `$` stands for its source code.
const WAYS: [&[&str]; 8] = [
    &["EVAL $ 0"],
    &["EVAL_RO $ 0"],
    &["ONCE $ 600000 EVAL $ 0"],
    &["ONCE refused 0 EVAL $ 0"],
    &["MULTI", "EVAL $ 0", "DISCARD"],
    &["MULTI", "EVAL $ 0", "GET", "EXEC"],
    &["MULTI", "ASSERT none EXISTS EQ 1", "EVAL $ 0", "EXEC"],
    &["WATCH watched", "INCR watched", "MULTI", "EVAL $ 0", "EXEC"],
];

fn body(number: usize) -> String {
    format!("return({number})")
}

fn evalsha(number: usize) -> String {
    let sha = ScriptSha::of(body(number).as_bytes());
    format!("EVALSHA {} 0", sha.as_str())
}

fn eval(client: &mut Client, number: usize) {
    let reply = client.ask(&format!("EVAL {} 0", body(number)));
    assert_eq!(reply, number.to_string());
}

/// A client for each node and way. Each has sent the script that returns its position.
fn senders(hosts: &[Host]) -> Vec<Client> {
    let mut clients = Vec::new();
    for host in hosts {
        // INFO waits until the node has applied this write, and so any flush before it.
        let mut writer = host.client();
        assert_eq!(writer.ask("SET ready 1"), "OK");
        assert_eq!(writer.info("loading"), 0);
        for lines in WAYS {
            let mut client = host.client();
            for line in lines {
                client.ask(&line.replace('$', &body(clients.len())));
            }
            clients.push(client);
        }
    }
    clients
}

fn expect_kept(clients: &mut [Client]) {
    for (number, client) in clients.iter_mut().enumerate() {
        expect(client, &[("MULTI", "OK"), (&evalsha(number), "QUEUED")]);
        assert_eq!(client.ask("EXEC"), format!("[{number}]"));
    }
}

fn expect_flushed(clients: &mut [Client]) {
    for (number, client) in clients.iter_mut().enumerate() {
        assert_eq!(client.ask(&evalsha(number)), NOSCRIPT, "client {number}");
    }
}

#[test]
fn a_script_outlasts_a_transfer_and_a_crash_whether_or_not_it_has_run() {
    let mut hosts = cluster(&[]);
    assert_eq!(hosts[0].client().ask("SCRIPT FLUSH"), "OK");
    let mut clients = senders(&hosts);
    expect_kept(&mut clients);
    hand_over(&hosts[1]);
    expect_kept(&mut clients);
    hand_over(&hosts[2]);
    assert_eq!(hosts[2].client().ask("SCRIPT FLUSH"), "OK");
    let mut clients = senders(&hosts[..2]);
    hosts[2].kill();
    expect_kept(&mut clients);
}

#[test]
fn a_flush_reaches_the_connections_of_all_nodes() {
    let hosts = cluster(&[]);
    let mut clients = senders(&hosts);
    hand_over(&hosts[1]);
    assert_eq!(hosts[1].client().ask("SCRIPT FLUSH"), "OK");
    expect_flushed(&mut clients);
    hand_over(&hosts[0]);
    expect_flushed(&mut clients);

    for (number, client) in clients.iter_mut().enumerate() {
        eval(client, number);
    }
    hand_over(&hosts[2]);
    expect_kept(&mut clients);
}

#[test]
fn a_leader_knows_of_a_flush_from_its_snapshot() {
    let mut hosts = cluster(&[]);
    let mut clients = senders(&hosts[2..]);
    expect(
        &mut hosts[0].client(),
        &[("SCRIPT FLUSH", "OK"), ("SAVE", "OK")],
    );
    hand_over(&hosts[1]);
    let mut restarted = hosts[0].start(&[]);
    eventually("it serves", || restarted.ask("DEL ready") == "0");
    hand_over(&hosts[0]);
    expect_flushed(&mut clients);
}

#[test]
fn the_scripts_of_other_connections_do_not_evict_it() {
    let hosts = steady_cluster(&[]);
    let mut clients = senders(&hosts);
    let mut other = hosts[0].client();
    for number in 1000..=1500 {
        eval(&mut other, number);
    }
    assert_eq!(other.ask(&evalsha(1000)), NOSCRIPT);
    expect_kept(&mut clients);
}

#[test]
fn at_the_limit_the_connection_that_has_sent_the_most_loses_its_unused_scripts() {
    let hosts = steady_cluster(&["--holdfast-script-kept-bytes-max", "4kb"]);
    let [mut steady, mut churning] = [(); 2].map(|()| hosts[2].client());
    eval(&mut steady, 0);
    for number in 1..=50 {
        eval(&mut churning, number);
        assert_eq!(churning.ask(&evalsha(1)), "1");
    }
    hand_over(&hosts[1]);
    assert_eq!(steady.ask(&evalsha(0)), "0");
    let replies = [1, 2, 50].map(|number| churning.ask(&evalsha(number)));
    assert_eq!(replies, ["1", NOSCRIPT, "50"]);
}

#[test]
fn scripts_in_use_outlast_the_one_offs_of_connections_that_have_sent_fewer() {
    let hosts = steady_cluster(&["--holdfast-script-kept-bytes-max", "4kb"]);
    let mut library = hosts[2].client();
    for number in 0..6 {
        eval(&mut library, number);
        assert_eq!(library.ask(&evalsha(number)), number.to_string());
    }
    let mut others = [(); 6].map(|()| hosts[2].client());
    for number in 10..40 {
        eval(&mut others[number % 6], number);
    }
    hand_over(&hosts[1]);
    assert_eq!(others[10 % 6].ask(&evalsha(10)), NOSCRIPT);
    for number in 0..6 {
        assert_eq!(library.ask(&evalsha(number)), number.to_string());
    }
}

#[test]
fn only_eval_with_permission_brings_a_script_in() {
    let hosts = cluster(&[]);
    for host in &hosts[..2] {
        let mut client = host.client();
        let user = "ACL SETUSER app on nopass ~* +@all -eval";
        expect(&mut client, &[(user, "OK"), ("AUTH app any", "OK")]);
        for (line, start) in [
            ("EVAL $ 0", "NOPERM"),
            ("ONCE key 1000 EVAL $ 0", "NOPERM"),
            ("RAFT SCRIPT $", "ERR"),
            ("MULTI", "OK"),
            ("RAFT SCRIPT $", "ERR"),
            ("EXEC", "EXECABORT"),
        ] {
            let reply = client.ask(&line.replace('$', &body(1)));
            assert!(reply.starts_with(start), "{line}: {reply}");
        }
        assert_eq!(client.ask(&evalsha(1)), NOSCRIPT);
    }
}
