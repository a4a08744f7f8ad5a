//! CLIENT KILL, REPLY, TRACKING, PAUSE and INFO.

use crate::harness::{Node, eventually, expect};

#[test]
fn client_kill_maxage_must_be_a_positive_integer() {
    let node = Node::start();
    let [mut one, mut other] = [node.client(), node.client()];
    expect(
        &mut one,
        &[
            (
                "CLIENT KILL MAXAGE 0",
                "ERR maxage should be greater than 0",
            ),
            (
                "CLIENT KILL MAXAGE -1",
                "ERR maxage should be greater than 0",
            ),
            (
                "CLIENT KILL MAXAGE x",
                "ERR maxage is not an integer or out of range",
            ),
            ("CLIENT KILL MAXAGE 1000", "0"),
        ],
    );
    expect(&mut other, &[("PING", "PONG")]);
}

#[test]
fn client_reply_also_silences_commands_that_wait() {
    let node = Node::start();
    let [mut one, mut other] = [node.client(), node.client()];
    let skipped = "CLIENT REPLY SKIP\r\nBLPOP nothing 0.01\r\nECHO next";
    assert_eq!(one.ask(skipped), "next");
    let off = "CLIENT REPLY OFF\r\nBLPOP nothing 0.01\r\nCLIENT REPLY ON";
    assert_eq!(one.ask(off), "OK");
    assert_eq!(
        one.ask("ECHO ready\r\nCLIENT REPLY SKIP\r\nBLPOP list 0\r\nECHO served"),
        "ready"
    );
    eventually("it waits", || {
        other.ask("INFO clients").contains("blocked_clients:1")
    });
    expect(&mut other, &[("RPUSH list a", "1")]);
    assert_eq!(one.next(), "served");
}

#[test]
fn bcast_tracking_without_a_prefix_covers_all_keys_despite_earlier_prefixes() {
    let node = Node::start();
    let [mut one, mut listener] = [node.client(), node.client()];
    let id = listener.ask("CLIENT ID");
    listener.ask("SUBSCRIBE __redis__:invalidate");
    let on = format!("CLIENT TRACKING ON REDIRECT {id} BCAST");
    expect(
        &mut one,
        &[
            (&format!("{on} PREFIX foo"), "OK"),
            (&on, "OK"),
            ("SET other 1", "OK"),
        ],
    );
    assert_eq!(listener.next(), "[message __redis__:invalidate [other]]");
    assert!(one.ask("CLIENT TRACKINGINFO").ends_with("prefixes [ foo]]"));
}

#[test]
fn client_pause_refuses_extra_arguments() {
    let wrong = "ERR unknown subcommand or wrong number of arguments for 'PAUSE'. Try CLIENT HELP.";
    let node = Node::start();
    expect(
        &mut node.client(),
        &[
            ("CLIENT PAUSE 1 ALL x", wrong),
            ("CLIENT PAUSE 1 all", "OK"),
        ],
    );
}

#[test]
fn a_unix_socket_client_has_the_socket_path_as_its_address() {
    let node = Node::start_with(&["--slowlog-log-slower-than", "0"]);
    let [mut client, mut monitor] = [node.client(), node.client()];
    let setting = client.ask("CONFIG GET unixsocket");
    let path = &setting["[unixsocket ".len()..setting.len() - 1];
    expect(&mut monitor, &[("MONITOR", "OK")]);
    assert!(
        client
            .ask("CLIENT INFO")
            .contains(&format!(" addr={path}:0 "))
    );
    assert!(monitor.next().contains(&format!("[0 unix:{path}]")));
    assert!(client.ask("SLOWLOG GET 1").contains(&format!(" {path}:0 ")));
}
