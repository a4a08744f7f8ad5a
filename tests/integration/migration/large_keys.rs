//! Keys that arrive in pieces: what imports store, and what is left after a failure in between.

use std::fs;

use holdfast_formats::rdb::{Compression, DumpWriter, KeyAttributes, RdbWriter};

use crate::harness::{Client, Host, cluster, eventually, expect, hand_over, write_megabytes};

const OPTIONS: &[&str] = &[
    "--holdfast-files-dir",
    "../files",
    "--enable-debug-command",
    "yes",
];
pub(crate) const DIGESTS: &str = "DEBUG DIGEST-VALUE {a}list {a}set {a}hash {a}zset {a}stream";

/// Stores about 1.5 MB of each type of collection.
pub(crate) fn fill(client: &mut Client) {
    let script = "for i = 1, 3000 do local v = i .. ('x'):rep(500) \
        redis.call('rpush', '{a}list', v) redis.call('sadd', '{a}set', v) redis.call('hset', '{a}hash', i, v) \
        redis.call('zadd', '{a}zset', i % 10, v) redis.call('xadd', '{a}stream', i, 'f', v) end";
    expect(
        client,
        &[
            (&format!("EVAL \"{script}\" 1 {{a}}"), "nil"),
            ("HEXPIRE {a}hash 9999 FIELDS 3 1 2 3", "[1 1 1]"),
            ("PEXPIREAT {a}set 4000000000000", "1"),
            ("SADDEX {a}set EX 9999 MEMBERS 2 brief 7", "1"),
            ("BLESS SET {a}set NO-EVICT", "1"),
            ("XGROUP CREATE {a}stream group $", "OK"),
            ("XCLAIM {a}stream group worker 0 7 FORCE JUSTID", "[7-0]"),
        ],
    );
}

/// The step that stages one member of the set `key`.
pub(super) fn piece(step: &str, member: &str) -> String {
    let mut payload = DumpWriter::new(Compression::Lzf);
    let mut writer = payload.value();
    writer
        .set_members(1)
        .and_then(|()| writer.member(member.as_bytes()))
        .expect("memory");
    writer.finish();
    format!(
        "RESTORE key 0 \"{}\" PIECES {step} id",
        payload.finish().escape_ascii()
    )
}

const END: &str = "RESTORE key 0 2 PIECES END id REPLACE";

fn await_uploads(hosts: &[Host], count: usize) {
    for mut client in hosts.iter().map(Host::client) {
        eventually("the uploads are as expected", || {
            client.info("unfinished_uploads") == count
        });
    }
}

fn importer(mut host: Host) -> (Host, Client) {
    host.put("files/input", "");
    let client = host.start(OPTIONS);
    (host, client)
}

fn save_as_input(host: &Host, client: &mut Client) {
    eventually("it saves", || client.ask("SAVE") == "OK");
    fs::write(
        host.path("files/input"),
        fs::read(host.path("data/dump.rdb")).expect("a snapshot"),
    )
    .expect("a file");
}

/// Returns the error, if any.
fn import(client: &mut Client, mode: &str) -> Option<String> {
    expect(
        client,
        &[(
            &format!("HOLDFAST IMPORT input {mode}"),
            "Background import started",
        )],
    );
    eventually("the import ends", || {
        client.info("transfer_in_progress") == 0
    });
    let info = client.ask("INFO persistence");
    info.lines()
        .find_map(|line| Some(line.strip_prefix("import_last_error:")?.to_owned()))
}

#[test]
fn every_type_is_imported() {
    let (mut host, mut client) = importer(Host::new("true"));
    fill(&mut client);
    expect(
        &mut client,
        &[
            ("SADDEX small EX 9999 MEMBERS 1 1", "1"),
            ("BLESS SET small NO-EVICT", "1"),
        ],
    );
    let digest = client.ask("DEBUG DIGEST");
    save_as_input(&host, &mut client);
    assert_eq!(host.start(OPTIONS).info("blessed_keys"), 2);
    let mut client = host.client();
    for mode in ["FLUSH", "REPLACE"] {
        expect(&mut client, &[("SET {a}list other", "OK")]);
        assert_eq!(import(&mut client, mode), None);
        assert_eq!(client.ask("DEBUG DIGEST"), digest);
        assert_eq!(client.info("blessed_keys"), 2);
    }
    assert_eq!(host.start(OPTIONS).ask("DEBUG DIGEST"), digest);
}

#[test]
fn data_that_needs_level_ten_is_refused_before_the_flush() {
    let (host, mut source) = importer(Host::new("true"));
    let (old_host, mut client) = importer(Host::used_at_level(9));
    expect(&mut client, &[("SET old 1", "OK")]);
    for write in ["SADDEX s EX 9999 MEMBERS 1 a", "BLESS SET s NO-EVICT"] {
        expect(
            &mut source,
            &[("FLUSHALL", "OK"), ("SADD s a", "1"), (write, "1")],
        );
        save_as_input(&host, &mut source);
        fs::copy(host.path("files/input"), old_host.path("files/input")).expect("a file");
        let error = import(&mut client, "FLUSH").expect("an error");
        assert!(error.contains("RAFT UPGRADE"), "{error}");
        expect(&mut client, &[("GET old", "1")]);
    }
}

#[test]
fn indexes_and_change_streams_see_an_imported_key_once() {
    let (host, mut client) = importer(Host::new("true"));
    fill(&mut client);
    expect(&mut client, &[("HSET {a}hash color red", "1")]);
    save_as_input(&host, &mut client);
    expect(
        &mut client,
        &[
            ("FLUSHALL", "OK"),
            ("FT.CREATE index SCHEMA color TAG", "OK"),
            ("CHANGES CREATE feed PREFIX {a}", "OK"),
        ],
    );
    assert_eq!(import(&mut client, "REPLACE"), None);
    expect(
        &mut client,
        &[
            ("XLEN feed", "5"),
            ("FT.SEARCH index @color:{red} NOCONTENT", "[1 {a}hash]"),
        ],
    );
}

/// A file with the set `key`, whose members have 10 kB each.
fn file_with_set(members: &[usize]) -> Vec<u8> {
    let mut file = RdbWriter::new(Vec::new(), Compression::None).expect("memory");
    let mut writer = file.key(b"key", KeyAttributes::default()).expect("memory");
    writer.set_members(members.len()).expect("memory");
    for member in members {
        writer
            .member(format!("{member:x<9999}\n").as_bytes())
            .expect("memory");
    }
    writer.finish();
    file.finish().expect("memory")
}

#[test]
fn a_value_that_turns_out_to_be_damaged_replaces_nothing() {
    let (host, mut client) = importer(Host::new("true"));
    let repeated = file_with_set(&(0..200).chain([0]).collect::<Vec<_>>());
    expect(&mut client, &[("SET key old", "OK")]);
    for file in [&repeated[..], &repeated[..1_500_000]] {
        fs::write(host.path("files/input"), file).expect("a file");
        for mode in ["FLUSH", "REPLACE"] {
            assert!(import(&mut client, mode).is_some());
            expect(&mut client, &[("GET key", "old")]);
            await_uploads(std::slice::from_ref(&host), 0);
        }
    }
}

#[test]
fn a_key_is_replaced_only_if_both_values_fit() {
    let (host, mut client) = importer(Host::new("true"));
    fs::write(
        host.path("files/input"),
        file_with_set(&Vec::from_iter(0..3000)),
    )
    .expect("a file");
    let limit = "CONFIG SET maxmemory 45mb maxmemory-policy allkeys-lru";
    expect(
        &mut client,
        &[("SETRANGE key 29999999 x", "30000000"), (limit, "OK")],
    );
    assert!(import(&mut client, "REPLACE").is_some_and(|error| error.contains("no room")));
    expect(
        &mut client,
        &[("TYPE key", "string"), ("CONFIG SET maxmemory 90mb", "OK")],
    );
    assert_eq!(import(&mut client, "REPLACE"), None);
    expect(&mut client, &[("SCARD key", "3000")]);
    assert_eq!(client.info("evicted_keys"), 0);
}

#[test]
fn a_restart_finishes_or_drops_the_upload_in_its_snapshot() {
    let (mut host, mut client) = importer(Host::new("true"));
    expect(
        &mut client,
        &[(&piece("BEGIN", "a"), "OK"), ("DBSIZE", "0")],
    );
    save_as_input(&host, &mut client);
    expect(
        &mut client,
        &[
            (&piece("ADD", "b"), "OK"),
            (END, "OK"),
            (&piece("BEGIN", "c"), "OK"),
        ],
    );
    let mut client = host.start(OPTIONS);
    expect(&mut client, &[("SORT key ALPHA", "[a b]")]);
    await_uploads(std::slice::from_ref(&host), 0);
    assert_eq!(import(&mut client, "FLUSH"), None);
    expect(&mut client, &[("DBSIZE", "0")]);
}

#[test]
fn a_lost_client_a_rollback_and_a_failover_leave_the_old_value() {
    let hosts = cluster(&["--holdfast-election-timeout-ms", "2000"]);
    let begin = |host: &Host| {
        let mut client = host.client();
        expect(
            &mut client,
            &[(&piece("BEGIN", "a"), "OK"), (&piece("ADD", "b"), "OK")],
        );
        await_uploads(&hosts, 1);
        client
    };
    expect(&mut hosts[0].client(), &[("SET key old", "OK")]);
    for host in &hosts[..2] {
        drop(begin(host));
        await_uploads(&hosts, 0);
    }
    let mut client = begin(&hosts[0]);
    expect(
        &mut client,
        &[
            ("MULTI", "OK"),
            (END, "QUEUED"),
            ("ASSERT key SCARD EQ 0", "QUEUED"),
        ],
    );
    assert!(client.ask("EXEC").starts_with("ROLLEDBACK"));
    await_uploads(&hosts, 0);
    let mut client = begin(&hosts[2]);
    hand_over(&hosts[1]);
    assert!(client.ask(END).starts_with("NOUPLOAD"));
    await_uploads(&hosts, 0);
    expect(&mut client, &[("GET key", "old")]);
}

#[test]
fn a_follower_gets_the_first_pieces_from_a_snapshot() {
    let mut hosts = cluster(&[
        "--logfile",
        "server.log",
        "--holdfast-lagging-log-bytes-max",
        "0",
        "--holdfast-election-timeout-ms",
        "2000",
    ]);
    hosts[2].kill();
    let mut client = hosts[1].client();
    expect(&mut client, &[(&piece("BEGIN", "a"), "OK")]);
    for _ in 0..3 {
        write_megabytes(&mut client, 1);
        eventually("it saves", || hosts[0].client().ask("SAVE") == "OK");
    }
    hosts[2].start(&[]);
    hosts[2].await_log("snapshot loaded");
    await_uploads(&hosts, 1);
    expect(&mut client, &[(&piece("ADD", "b"), "OK"), (END, "OK")]);
    hand_over(&hosts[2]);
    expect(&mut client, &[("SORT key ALPHA", "[a b]")]);
}
