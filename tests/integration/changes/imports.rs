//! Change streams in imports, exports, MIGRATE and REPLICAOF.

use std::fs;

use super::{CREATE, entries, expect_entries, with_rule};
use crate::harness::{Client, Host, Node, eventually, expect, free_ports, names_in};

/// Gives `hosts` the file `files/in.rdb`, with the rule `log`, one entry and a group. The rule `ended`
/// covers two keys that are overdue.
fn give_snapshot(hosts: &[Host]) {
    let mut source = Host::new("true");
    expect(
        &mut source.start(&["--enable-debug-command", "yes"]),
        &[
            ("DEBUG SET-ACTIVE-EXPIRE 0", "OK"),
            ("CHANGES CREATE ended PREFIX s OPS expired VALUES OLD", "OK"),
            ("SET s1 one PX 1", "OK"),
            ("HSETEX s2 PX 1 FIELDS 1 f two", "1"),
            CREATE,
            ("INCR a", "1"),
            ("XGROUP CREATE log g 0", "OK"),
            ("SAVE", "OK"),
        ],
    );
    let data = source.path("data");
    let name = names_in(&data)
        .into_iter()
        .rfind(|it| it.starts_with("snapshot-"));
    let bytes = fs::read(data.join(name.expect("a snapshot"))).expect("read");
    for host in hosts {
        host.put("files/in.rdb", "");
        fs::write(host.path("files/in.rdb"), &bytes).expect("written");
    }
}

fn await_info(client: &mut Client, text: &str) {
    eventually(text, || client.ask("INFO").contains(text));
}

#[test]
fn an_initial_import_restores_the_rules_and_adds_entries_only_for_overdue_keys() {
    // An election would leave the outcome of INCR unknown.
    let members = Host::members("true", &["--holdfast-election-timeout-ms", "2000"]);
    for mut hosts in [vec![Host::new("true")], members.into()] {
        give_snapshot(&hosts);
        for host in &mut hosts {
            host.spawn(&["--import", "files/in.rdb"]);
        }
        let mut client = hosts[0].client();
        eventually("it serves", || client.ask("GET a") == "1");
        expect(&mut client, &[("INCR a", "2")]);
        assert!(client.ask("CHANGES LIST").contains("groups 1"));
        let read = "XREADGROUP GROUP g c STREAMS log 0";
        assert!(client.ask(read).starts_with("REWOUND"));
        expect(&mut client, &[(read, "[[log []]]")]);
        expect_entries(&mut client, &["put a 1 0", "put a 1 2 0"]);
        expect(&mut client, &[("EXISTS s1 s2", "0")]);
        let mut ended = entries(&mut client, "ended", "op key old old:f");
        ended.sort();
        assert_eq!(ended, ["expired s1 one", "expired s2 two"]);
    }
}

#[test]
fn an_online_import_is_captured_and_an_export_loses_the_rules() {
    let mut hosts = [Host::new("true")];
    give_snapshot(&hosts);
    let mut client = hosts[0].start(&["--holdfast-files-dir", "../files"]);
    expect(
        &mut client,
        &[
            CREATE,
            ("HOLDFAST IMPORT in.rdb", "Background import started"),
        ],
    );
    await_info(&mut client, "import_last_status:ok");
    assert_eq!(entries(&mut client, "log", "op key user new"), ["put a 1"]);
    expect(
        &mut client,
        &[
            ("XINFO GROUPS log", "[]"),
            ("HOLDFAST EXPORT out.rdb", "Background export started"),
        ],
    );
    await_info(&mut client, "rules of change streams=1");
}

#[test]
fn a_replica_copies_the_streams_of_its_primary_but_fills_its_own() {
    let [port] = free_ports().map(|port: u16| port.to_string());
    let (primary, replica) = (
        Node::start_with(&["--bind", "127.0.0.1", "--port", &port]),
        Node::start(),
    );
    let (mut writer, mut client) = (primary.client(), replica.client());
    expect(&mut writer, &[CREATE, ("INCR a", "1")]);
    expect(
        &mut client,
        &[CREATE, (&format!("REPLICAOF 127.0.0.1 {port}"), "OK")],
    );
    await_info(&mut client, "master_link_status:up");
    expect(
        &mut writer,
        &[
            ("CHANGES CREATE theirs PREFIX a", "OK"),
            ("XTRIM log MAXLEN 0", "1"),
            ("INCR a", "2"),
        ],
    );
    eventually("it arrives", || client.ask("GET a") == "2");
    assert_eq!(
        entries(&mut client, "log", "op user new"),
        ["flush", "put 1", "put 2"]
    );
    assert_eq!(
        entries(&mut client, "theirs", "op user new"),
        ["put default 2"]
    );
}

#[test]
fn a_migrated_key_is_deleted_in_the_name_of_its_user() {
    let [port] = free_ports().map(|port: u16| port.to_string());
    let (_target, mut receiver) = with_rule(&["--bind", "127.0.0.1", "--port", &port]);
    let (_source, mut client) = with_rule(&[]);
    let migrate = format!("MIGRATE 127.0.0.1 {port} a 0 60000");
    expect(&mut client, &[("SET a 1", "OK"), (&migrate, "OK")]);
    assert_eq!(
        entries(&mut client, "log", "op user old"),
        ["put default", "del default 1"]
    );
    expect_entries(&mut receiver, &["put a 1 0"]);
}
