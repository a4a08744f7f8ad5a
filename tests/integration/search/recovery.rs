//! Indexes on followers, and across restarts, failovers, snapshots and imports.

use std::fs;
use std::io::{self, Write};
use std::net::TcpStream;

use super::{COUNT, CREATE, FIND, for_many, transaction};
use crate::harness::{
    Client, Host, cluster, eventually, expect, free_ports, names_in, write_megabytes,
};

const PATIENT: [&str; 2] = ["--holdfast-leader-wait-ms", "60000"];

fn stale_reader(host: &Host) -> Client {
    let mut client = host.client();
    eventually("it serves", || client.ask("READONLY") == "OK");
    client
}

#[test]
fn a_restart_rebuilds_the_indexes_of_the_log_and_of_a_snapshot() {
    let mut host = Host::new("true");
    let mut client = host.start(&PATIENT);
    expect(&mut client, &[CREATE]);
    for_many(&mut client, "HSET", "user bob");
    expect(
        &mut host.start(&PATIENT),
        &[
            (COUNT, "[3000]"),
            ("SAVE", "OK"),
            ("HSET s:7 user ann", "0"),
        ],
    );
    expect(
        &mut host.start(&PATIENT),
        &[
            (COUNT, "[3000]"),
            (FIND, "[1 s:7]"),
            ("FT.DROPINDEX i", "OK"),
        ],
    );
    expect(
        &mut host.start(&PATIENT),
        &[("FT._LIST", "[]"), ("DBSIZE", "3000")],
    );
}

#[test]
fn a_restarted_node_is_ready_only_with_complete_indexes() {
    let ([port], mut host) = (free_ports(), Host::new("true"));
    let probe = || {
        let mut stream = TcpStream::connect(("127.0.0.1", port))?;
        stream.write_all(b"GET /ready HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")?;
        io::read_to_string(stream)
    };
    let mut client = host.start(&[]);
    let tags: Vec<_> = (0..200).map(|it| it.to_string()).collect();
    for_many(&mut client, "HSET", &format!("user {}", tags.join(",")));
    expect(&mut client, &[CREATE]);
    let mut client = host.start(&["--http-port", &port.to_string()]);
    eventually("it is ready", || {
        probe().is_ok_and(|it| it.starts_with("HTTP/1.1 200"))
    });
    assert_eq!(transaction(&mut client, &[COUNT]), "[[3000]]");
}

#[test]
fn added_fields_hold_in_the_log_and_in_a_snapshot() {
    let mut host = Host::new("true");
    let mut client = host.start(&PATIENT);
    for_many(&mut client, "HSET", "separator 0.01");
    let total = (
        "FT.AGGREGATE i @separator>0 GROUPBY 0 REDUCE SUM 1 @separator AS s",
        "[1 [s 30]]",
    );
    expect(
        &mut client,
        &[
            CREATE,
            ("FT.ALTER i SCHEMA ADD separator NUMERIC", "OK"),
            total,
        ],
    );
    expect(&mut host.start(&PATIENT), &[total, ("SAVE", "OK")]);
    expect(&mut host.start(&PATIENT), &[total]);
}

#[test]
fn followers_search_their_own_index_and_keep_it_in_a_failover() {
    let mut hosts = cluster(&[]);
    let mut client = hosts[2].client();
    expect(&mut client, &[CREATE]);
    for_many(&mut client, "HSET", "user bob");
    expect(
        &mut client,
        &[("HSET s:1 user ann", "0"), (FIND, "[1 s:1]")],
    );
    let mut readers = [1, 2].map(|at| stale_reader(&hosts[at]));
    for reader in &mut readers {
        eventually("it has the write", || reader.ask(FIND) == "[1 s:1]");
    }
    // Only a follower's own index can answer while the leader runs no command.
    expect(&mut hosts[0].client(), &[("CLIENT PAUSE 600000 ALL", "OK")]);
    expect(&mut readers[0], &[(COUNT, "[3000]")]);
    hosts[0].kill();
    expect(
        &mut client,
        &[
            ("RENAME s:1 s:2", "OK"),
            (FIND, "[1 s:2]"),
            (COUNT, "[2999]"),
        ],
    );
    eventually("it has the write", || readers[1].ask(FIND) == "[1 s:2]");
}

#[test]
fn an_installed_snapshot_replaces_the_indexes() {
    let mut hosts = cluster(&[
        // With one node down, any stall of the other follower would depose the leader.
        "--holdfast-election-timeout-ms",
        "3000",
        "--holdfast-snapshot-generations",
        "1",
        "--holdfast-lagging-log-bytes-max",
        "0",
    ]);
    let mut client = hosts[0].client();
    expect(
        &mut client,
        &[("FT.CREATE old SCHEMA a TAG", "OK"), ("WAIT 2 0", "2")],
    );
    hosts[2].kill();
    expect(&mut client, &[("FT.DROPINDEX old", "OK"), CREATE]);
    for_many(&mut client, "HSET", "user bob");
    let missed = client.info("raft_applied_index");
    write_megabytes(&mut client, 4);
    expect(&mut client, &[("SAVE", "OK")]);
    eventually("the log is purged", || {
        !client
            .ask("INFO persistence")
            .contains("log_purged_index:-1")
            && client.info("log_purged_index") >= missed
    });
    hosts[2].spawn(&[]);
    let mut reader = stale_reader(&hosts[2]);
    eventually("it has the definitions", || reader.ask("FT._LIST") == "[i]");
    expect(&mut reader, &[(COUNT, "[3000]")]);
}

#[test]
fn an_import_restores_the_indexes_and_an_export_lists_them_as_lost() {
    let (mut source, mut host) = (Host::new("true"), Host::new("true"));
    expect(
        &mut source.start(&[]),
        &[CREATE, ("HSET s:1 user ann", "1"), ("SAVE", "OK")],
    );
    let data = source.path("data");
    let name = names_in(&data)
        .into_iter()
        .rfind(|it| it.starts_with("snapshot-"));
    let bytes = fs::read(data.join(name.expect("a snapshot"))).expect("read");
    host.put("files/in.rdb", "");
    fs::write(host.path("files/in.rdb"), bytes).expect("written");
    let mut client = host.start(&[
        "--import",
        "files/in.rdb",
        "--holdfast-files-dir",
        "../files",
    ]);
    expect(
        &mut client,
        &[
            (FIND, "[1 s:1]"),
            ("DEL s:1", "1"),
            (
                "HOLDFAST IMPORT in.rdb REPLACE",
                "Background import started",
            ),
        ],
    );
    eventually("it imports", || {
        client.ask("INFO").contains("import_last_status:ok")
    });
    expect(
        &mut client,
        &[
            (FIND, "[1 s:1]"),
            ("HOLDFAST EXPORT out.rdb", "Background export started"),
        ],
    );
    eventually("it exports", || {
        client.ask("INFO").contains("search indexes=1")
    });
}
