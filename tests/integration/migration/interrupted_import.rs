//! What is left of an interrupted HOLDFAST IMPORT is not served.

use std::fs;

use crate::harness::{
    Client, Host, cluster, eventually, expect, files_with, hand_over, position_in,
};

const OPTIONS: &[&str] = &["--holdfast-files-dir", "../files"];
const INTERRUPTED: &str = "LOADING an import has stopped halfway";
const STARTED: &str = "Background import started";

/// Writes `whole.aof`, and `failing.aof`, whose fault no dry run finds.
fn put_files(host: &Host) {
    let aof = |commands: &[&[&str]]| {
        let mut bytes = bytes::BytesMut::new();
        for words in commands {
            holdfast_resp::encode_command(words, &mut bytes);
        }
        String::from_utf8(bytes.to_vec()).expect("text")
    };
    let (first, second): (&[&str], &[&str]) = (&["SET", "a", "1"], &["SET", "b", "2"]);
    host.put("files/whole.aof", &aof(&[first, second]));
    let fault = [
        "EVAL",
        "redis.call('SETRANGE', 'large', 90000000, 'x')",
        "0",
    ];
    host.put("files/failing.aof", &aof(&[first, &fault, second]));
}

/// Returns once the import has logged its beginning, and a pause holds its keys back.
fn begin_import(client: &mut Client, mode: &str) {
    // In one write, so that the pause begins before the import's task.
    client.tell(&format!(
        "HOLDFAST IMPORT whole.aof {mode}\r\nCLIENT PAUSE 600000 WRITE"
    ));
    assert_eq!([client.next(), client.next()], [STARTED, "OK"]);
    eventually("it has flushed", || client.ask("DBSIZE") == "0");
}

fn import(client: &mut Client, words: &str, status: &str) {
    expect(client, &[(&format!("HOLDFAST IMPORT {words}"), STARTED)]);
    eventually("it ends", || client.info("transfer_in_progress") == 0);
    let info = client.ask("INFO persistence");
    assert!(
        info.contains(&format!("import_last_status:{status}")),
        "{info}"
    );
}

fn await_interruption(host: &Host) -> Client {
    let mut client = host.client();
    eventually("it refuses", || {
        client.ask("DBSIZE").starts_with(INTERRUPTED)
    });
    eventually("it says so", || client.info("loading") == 1);
    for line in [
        "GET a",
        "DEL a",
        "HOLDFAST EXPORT out.rdb",
        "REPLICAOF NO ONE",
        "FLUSHDB",
    ] {
        assert!(client.ask(line).starts_with(INTERRUPTED), "{line}");
    }
    client
}

fn await_keys(hosts: &[Host], want: &str) {
    for host in hosts {
        eventually(want, || host.client().ask("MGET a b old") == want);
    }
}

#[test]
fn a_cluster_serves_nothing_after_a_transfer_until_the_import_is_repeated() {
    let hosts = cluster(OPTIONS);
    hosts.iter().for_each(put_files);
    hand_over(&hosts[0]);
    let mut client = hosts[0].client();
    expect(&mut client, &[("SET old 1", "OK")]);
    begin_import(&mut client, "FLUSH");
    hand_over(&hosts[1]);
    for host in &hosts {
        await_interruption(host);
    }
    hand_over(&hosts[2]);
    import(&mut hosts[2].client(), "whole.aof FLUSH", "ok");
    await_keys(&hosts, "[1 2 nil]");
}

#[test]
fn a_cluster_serves_nothing_after_the_death_of_its_importer_until_it_is_flushed() {
    let mut hosts = cluster(OPTIONS);
    put_files(&hosts[0]);
    hand_over(&hosts[0]);
    let mut client = hosts[0].client();
    expect(&mut client, &[("SET old 1", "OK")]);
    begin_import(&mut client, "FLUSH");
    hosts[0].spawn(&[]);
    let mut clients = hosts.each_ref().map(await_interruption);
    eventually("it is flushed", || clients[0].ask("FLUSHALL") == "OK");
    await_keys(&hosts, "[nil nil nil]");
}

#[test]
fn a_single_node_remembers_an_interruption_in_its_log_and_its_snapshots() {
    for mode in ["FLUSH", ""] {
        let mut host = Host::new("true");
        put_files(&host);
        let mut client = host.start(OPTIONS);
        expect(&mut client, &[("SET old 1", "OK"), ("SAVE", "OK")]);
        if mode.is_empty() {
            expect(&mut client, &[("DEL old", "1")]);
        }
        let dump = fs::read(host.path("data/dump.rdb")).expect("a dump");
        begin_import(&mut client, mode);
        // The audit record comes first, in an entry of its own.
        eventually("it is logged", || {
            files_with(&host.path("data/wal"), ".seg").iter().any(|it| {
                position_in(&fs::read(it).unwrap_or_default(), "HOLDFAST.IMPORT").is_some()
            })
        });
        expect(&mut client, &[("SAVE", "OK")]);
        assert_eq!(fs::read(host.path("data/dump.rdb")).expect("a dump"), dump);
        assert!(
            host.refusal(&["--export", "out.rdb"])
                .contains("only a part")
        );
        let snapshot = files_with(&host.path("data"), "snapshot-0").pop();
        let snapshot = fs::read(snapshot.expect("a snapshot")).expect("readable");
        for (name, bytes) in [("files/part.rdb", snapshot), ("files/whole.rdb", dump)] {
            host.put(name, "");
            fs::write(host.path(name), bytes).expect("written");
        }

        host.spawn(OPTIONS);
        import(&mut await_interruption(&host), "part.rdb REPLACE", "err");
        import(&mut await_interruption(&host), "whole.rdb REPLACE", "ok");
        expect(&mut host.start(OPTIONS), &[("MGET a b old", "[nil nil 1]")]);
    }
}

#[test]
fn an_error_stops_the_service_only_if_the_import_has_flushed() {
    let mut host = Host::new("true");
    put_files(&host);
    let mut client = host.start(&[OPTIONS, &["--maxmemory", "64mb"]].concat());
    import(&mut client, "failing.aof", "err");
    expect(&mut client, &[("MGET a b", "[1 nil]")]);
    import(&mut client, "failing.aof FLUSH", "err");
    await_interruption(&host);
    client.tell("FLUSHALL\r\nINCR a");
    assert_eq!([client.next(), client.next()], ["OK", "1"]);
    expect(&mut host.start(OPTIONS), &[("GET a", "1")]);
}
