//! Builds that would pass `maxmemory`.

use std::assert_matches;
use std::fs;

use super::{COUNT, CREATE, for_many};
use crate::harness::{Client, Host, cluster, eventually, expect, names_in};

const PATIENT: [&str; 2] = ["--holdfast-leader-wait-ms", "60000"];
const FAILED: &str = "OOM the build of this index failed";

/// Fields of an index that copies the 1.5 MB of [`fill`] 40 times.
fn copies() -> String {
    String::from_iter((0..40).map(|it| format!(" user AS u{it} TAG")))
}

/// Writes the keys, and sets a limit that leaves about 20 MB. Returns that limit.
fn fill(client: &mut Client) -> usize {
    let limit = client.info("used_memory") + (24 << 20);
    for_many(client, "HSET", &format!("user {}", "x".repeat(500)));
    expect(client, &[(&format!("CONFIG SET maxmemory {limit}"), "OK")]);
    limit
}

#[test]
fn a_build_that_does_not_fit_fails_on_every_node_while_writes_continue() {
    let mut hosts = cluster(&[]);
    let mut client = hosts[2].client();
    let limit = fill(&mut client);
    let create = format!("FT.CREATE i PREFIX 1 s: SCHEMA{}", copies());
    expect(&mut client, &[(&create, "OK")]);
    eventually("it fails", || {
        expect(&mut client, &[("SET session 1", "OK")]);
        client.ask("FT.INFO i").contains("OOM failure")
    });
    for host in &hosts {
        let mut reader = host.client();
        expect(&mut reader, &[("READONLY", "OK")]);
        eventually("it knows", || reader.ask(COUNT).starts_with(FAILED));
        eventually("it is freed", || reader.info("used_memory") < limit);
    }
    hosts[0].kill();
    eventually("a new leader writes", || {
        client.ask("SET session 2") == "OK"
    });
    assert!(client.ask(COUNT).starts_with(FAILED));
    expect(&mut client, &[("DBSIZE", "3001")]);
}

#[test]
fn a_restart_keeps_the_decision_on_a_build() {
    let mut host = Host::new("true");
    let mut client = host.start(&PATIENT);
    fill(&mut client);
    let create = format!("FT.CREATE large PREFIX 1 s: SCHEMA{}", copies());
    let count = "FT.SEARCH large * LIMIT 0 0";
    expect(&mut client, &[CREATE, (COUNT, "[3000]"), (&create, "OK")]);
    assert!(client.ask(count).starts_with(FAILED));
    let alter = format!("FT.ALTER i SCHEMA ADD{}", copies());
    expect(&mut client, &[(&alter, "OK"), (COUNT, "[3000]")]);
    // First from the log without a limit, then from a snapshot with one that nothing fits in.
    for limit in ["0", "1"] {
        client = host.start(&[&PATIENT[..], &["--maxmemory", limit]].concat());
        expect(&mut client, &[(COUNT, "[3000]"), ("SAVE", "OK")]);
        assert!(client.ask(count).starts_with(FAILED));
        assert!(client.ask("FT.INFO i").contains("after FT.ALTER failed"));
    }
    expect(
        &mut client,
        &[
            ("CONFIG SET maxmemory 0", "OK"),
            (&create, "OK"),
            (count, "[3000]"),
        ],
    );
}

#[test]
fn a_build_that_cannot_fit_fails_before_a_key_is_evicted() {
    for policy in ["volatile-lru", "allkeys-lru"] {
        let mut host = Host::new("true");
        let mut client = host.start(&[&PATIENT[..], &["--maxmemory-policy", policy]].concat());
        fill(&mut client);
        let create = format!("FT.CREATE i PREFIX 1 s: SCHEMA{}", copies());
        expect(
            &mut client,
            &[("SET session 1 EX 1000", "OK"), (&create, "OK")],
        );
        assert!(client.ask(COUNT).starts_with(FAILED), "{policy}");
        expect(&mut client, &[("DBSIZE", "3001")]);
    }
}

#[test]
fn a_full_cache_makes_room_for_a_new_index() {
    for policy in ["volatile-lru", "allkeys-lru"] {
        let mut host = Host::new("true");
        let mut client = host.start(&[&PATIENT[..], &["--maxmemory-policy", policy]].concat());
        let limit = client.info("used_memory") + (12 << 20);
        let values = format!("user {} other {}", "x".repeat(1000), "y".repeat(4000));
        for_many(&mut client, "HSET", &values);
        for_many(&mut client, "EXPIRE", "1000");
        expect(
            &mut client,
            &[(&format!("CONFIG SET maxmemory {limit}"), "OK")],
        );
        eventually("it is full", || client.info("evicted_keys") > 0);
        expect(&mut client, &[CREATE]);
        let count = client.ask(COUNT);
        let count = count.trim_matches(['[', ']']).parse::<usize>();
        assert_matches!(count, Ok(500..3000), "{policy}: {count:?}");
    }
}

#[test]
fn an_import_fails_each_time_that_its_index_does_not_fit() {
    let (mut source, mut host) = (Host::new("true"), Host::new("true"));
    let mut client = source.start(&PATIENT);
    for_many(&mut client, "HSET", &format!("user {}", "x".repeat(500)));
    let create = format!("FT.CREATE i PREFIX 1 s: SCHEMA{}", copies());
    expect(
        &mut client,
        &[(&create, "OK"), (COUNT, "[3000]"), ("SAVE", "OK")],
    );
    let data = source.path("data");
    let name = names_in(&data)
        .into_iter()
        .rfind(|it| it.starts_with("snapshot-"));
    host.put("files/in.rdb", "");
    fs::copy(
        data.join(name.expect("a snapshot")),
        host.path("files/in.rdb"),
    )
    .expect("copied");
    client = host.start(&["--holdfast-files-dir", "../files"]);
    let limit = fill(&mut client);
    for attempt in 0..2 {
        let import = (
            "HOLDFAST IMPORT in.rdb REPLACE",
            "Background import started",
        );
        expect(&mut client, &[import]);
        eventually("it ends", || client.info("transfer_in_progress") == 0);
        let info = client.ask("INFO");
        assert!(info.contains("import_last_status:err"), "{attempt}: {info}");
        assert!(client.ask(COUNT).starts_with(FAILED));
        eventually("it is freed", || {
            client.info("used_memory") < limit - (8 << 20)
        });
    }
}
