//! The filters of CLIENT LIST and CLIENT KILL, and the fields that CLIENT INFO has since Redis 7.0.

use crate::harness::{Client, Node, eventually, expect, leader_and_follower};

fn field(line: &str, name: &str) -> String {
    let mut fields = line.split_whitespace().filter_map(|it| it.split_once('='));
    let (_, value) = fields.find(|(known, _)| *known == name).expect(name);
    value.to_owned()
}

/// The names of the named clients that match, sorted.
fn listed(client: &mut Client, filters: &str) -> String {
    let list = client.ask(&format!("CLIENT LIST {filters}"));
    let mut names: Vec<_> = list.lines().map(|line| field(line, "name")).collect();
    names.sort();
    names.concat()
}

#[test]
fn each_filter_and_its_negation_select_the_right_clients() {
    let node = Node::start();
    let [mut a, mut b, mut c] = [(); 3].map(|()| node.client());
    let ids = [&mut a, &mut b]
        .map(|client| client.ask("CLIENT ID"))
        .join(" ");
    expect(
        &mut a,
        &[
            ("CLIENT SETNAME a", "OK"),
            ("ACL SETUSER u on nopass +@all", "OK"),
        ],
    );
    for line in [
        "CLIENT SETNAME b",
        "AUTH u x",
        "SELECT 7",
        "CLIENT CAPA other REDIRECT",
        "CLIENT SETINFO LIB-NAME lib",
        "CLIENT SETINFO LIB-VER 1",
        "CLIENT NO-TOUCH ON",
        "MULTI",
    ] {
        expect(&mut b, &[(line, "OK")]);
    }
    expect(
        &mut c,
        &[
            ("CLIENT SETNAME c", "OK"),
            ("SUBSCRIBE x", "[subscribe x 1]"),
        ],
    );
    for (filter, matching, others) in [
        (format!("ID {ids}").as_str(), "ab", "c"),
        ("TYPE pubsub", "c", "ab"),
        ("TYPE primary", "", "abc"),
        ("USER u", "b", "ac"),
        ("NAME b", "b", "ac"),
        ("LIB-NAME lib", "b", "ac"),
        ("LIB-NAME \"\"", "", "abc"),
        ("LIB-VER 1", "b", "ac"),
        ("DB 7", "b", "ac"),
        ("CAPA r", "b", "ac"),
        ("FLAGS Tx", "b", "ac"),
        ("FLAGS TP", "", "abc"),
        ("ADDR 127.0.0.1:1", "", "abc"),
        ("LADDR 127.0.0.1:1", "", "abc"),
        ("IP 127.0.0.1", "", "abc"),
    ] {
        assert_eq!(listed(&mut a, filter), matching, "{filter}");
        assert_eq!(listed(&mut a, &format!("NOT-{filter}")), others, "{filter}");
    }
    assert_eq!(listed(&mut a, &format!("ID {ids} DB 0")), "a");
    assert_eq!(listed(&mut a, "SKIPME yes NOT-NAME c"), "b");
    assert_eq!(listed(&mut a, "NOT-NAME a NOT-NAME b"), "ac");
    assert_eq!(listed(&mut a, &format!("ID {ids} ID 9999")), "ab");
    assert_eq!(listed(&mut a, "IDLE 9999"), "");
    eventually("they are idle", || {
        listed(&mut a, "IDLE 1 MAXAGE 1 SKIPME yes") == "bc"
    });
    expect(&mut a, &[(&format!("CLIENT KILL ID {ids} 9999"), "1")]);
    assert_eq!(listed(&mut a, ""), "ac");
}

#[test]
fn a_bad_filter_kills_nobody() {
    let node = Node::start();
    let (mut client, mut other) = (node.client(), node.client());
    for (filter, error) in [
        ("IDLE x", "idle is not an integer or out of range"),
        ("IDLE 0", "idle should be greater than 0"),
        ("DB x", "DB is not an integer or out of range"),
        ("NOT-DB 16", "NOT-DB number should be between 0 and 15"),
        ("FLAGS Z", "Unknown flags found in the provided filter: Z"),
        ("NOT-CAPA z", "Unknown capa found in the NOT-CAPA filter: z"),
        ("NOT-USER nobody", "No such user 'nobody'"),
        ("NOT-MAXAGE 1", "syntax error"),
        ("DB 0 NAME", "syntax error"),
        ("SKIPME maybe", "syntax error"),
    ] {
        for action in ["LIST", "KILL"] {
            let line = format!("CLIENT {action} {filter}");
            assert_eq!(client.ask(&line), format!("ERR {error}"), "{line}");
        }
    }
    let unsupported = "ERR import-mode is not supported; use REPLICAOF or HOLDFAST IMPORT";
    expect(
        &mut other,
        &[
            ("CLIENT IMPORT-SOURCE OFF", "OK"),
            (
                "CLIENT IMPORT-SOURCE ON",
                "ERR Server is not in import mode",
            ),
            ("CONFIG SET import-mode yes", "OK"),
            ("CLIENT IMPORT-SOURCE ON", unsupported),
        ],
    );
}

#[test]
fn client_info_counts_traffic_commands_and_watched_keys() {
    let node = Node::start();
    let mut client = node.client();
    expect(
        &mut client,
        &[("WATCH a b a", "OK"), ("CLIENT CAPA redirect", "OK")],
    );
    let info = client.ask("CLIENT INFO");
    let names = ["watch", "capa", "tot-net-in", "tot-net-out", "tot-cmds"];
    assert_eq!(
        names.map(|name| field(&info, name)),
        ["2", "r", "48", "10", "2"]
    );
}

#[test]
fn a_client_of_a_follower_is_judged_by_its_current_name() {
    let hosts = leader_and_follower(&[]);
    let mut client = hosts[1].client();
    // The leader learns the first name only.
    expect(
        &mut client,
        &[
            ("CLIENT SETNAME old", "OK"),
            ("DEL k", "0"),
            ("CLIENT SETNAME new", "OK"),
        ],
    );
    let mut admin = hosts[0].client();
    eventually("it is listed", || listed(&mut admin, "NAME new") == "new");
    expect(&mut admin, &[("CLIENT KILL NAME old", "0")]);
    expect(&mut client, &[("DEL k", "0")]);
    eventually("it is killed", || {
        admin.ask("CLIENT KILL NAME new");
        listed(&mut hosts[1].client(), "NAME new NODE LOCAL").is_empty()
    });
    assert_eq!(client.rest(), b"");
}

#[test]
fn a_repeated_id_filter_kills_each_client() {
    let node = Node::start();
    let mut others = [node.client(), node.client()];
    let [one, two] = others.each_mut().map(|client| client.ask("CLIENT ID"));
    assert_eq!(
        node.client().ask(&format!("CLIENT KILL ID {one} ID {two}")),
        "2"
    );
}

#[test]
fn a_readonly_connection_has_its_flag() {
    let node = Node::start();
    let mut client = node.client();
    for (line, flags) in [("READONLY", " flags=Ur "), ("READWRITE", " flags=U ")] {
        assert_eq!(client.ask(line), "OK");
        assert!(client.ask("CLIENT INFO").contains(flags), "{line}");
    }
}
