//! The copies of keys that background jobs make do not count against `maxmemory`.

use std::assert_matches;
use std::time::{Duration, Instant};

use crate::harness::{Client, Host, Node, eventually, expect, free_ports, number_in};

/// The size of the key `{a}`.
pub(crate) const LARGE_BYTES: usize = 24 << 20;

/// Sets a `maxmemory` that fits one and a half of `{a}`, with a policy that spares that key.
pub(crate) fn limit_memory(client: &mut Client) {
    let bytes_max = counted_bytes(client) + LARGE_BYTES * 3 / 2;
    let line = format!("CONFIG SET maxmemory {bytes_max} maxmemory-policy volatile-lru");
    expect(client, &[(&line, "OK")]);
}

/// Stores `{a}`, and a session that would be evicted if `{a}` counted twice.
pub(crate) fn fill_memory(client: &mut Client) {
    limit_memory(client);
    let large = format!("SETRANGE {{a}} {} x", LARGE_BYTES - 1);
    assert_eq!(client.ask(&large), LARGE_BYTES.to_string());
    expect(client, &[("SET session alice EX 9999", "OK")]);
}

/// Runs commands, each of which enforces `maxmemory`, until `line` has `text` in its reply.
pub(crate) fn expect_no_eviction_until(client: &mut Client, line: &str, text: &str) {
    eventually(text, || {
        assert_eq!(client.ask("GET session"), "alice");
        client.ask(line).contains(text)
    });
    assert_eq!(client.info("evicted_keys"), 0);
}

pub(super) fn counted_bytes(client: &mut Client) -> usize {
    let info = client.ask("INFO memory");
    number_in(&info, "used_memory") - number_in(&info, "mem_not_counted_for_evict")
}

#[test]
fn a_snapshot_an_export_and_an_import_evict_nothing() {
    let mut host = Host::new("true");
    host.put("files/empty", "");
    let mut client = host.start(&["--holdfast-files-dir", "../files"]);
    fill_memory(&mut client);
    let before = counted_bytes(&mut client);
    assert!(client.ask("BGSAVE").ends_with("started"));
    expect_no_eviction_until(&mut client, "INFO", "rdb_bgsave_in_progress:0");
    assert!(client.ask("HOLDFAST EXPORT out.rdb").ends_with("started"));
    expect_no_eviction_until(&mut client, "INFO", "export_last_status:ok");
    let import = client.ask("HOLDFAST IMPORT out.rdb FLUSH");
    assert!(import.ends_with("started"), "{import}");
    eventually("it imports", || {
        client.ask("INFO").contains("import_last_status:ok")
    });
    assert_eq!(client.info("evicted_keys"), 0);
    expect(&mut client, &[("EXISTS {a} session", "2")]);
    eventually("the keys count in full again", || {
        counted_bytes(&mut client).abs_diff(before) < LARGE_BYTES / 4
    });
}

#[test]
fn migrate_evicts_nothing() {
    let [port] = free_ports().map(|port: u16| port.to_string());
    let target = Node::start_with(&["--bind", "127.0.0.1", "--port", &port]);
    expect(&mut target.client(), &[("DBSIZE", "0")]);
    let source = Node::start();
    let (mut mover, mut client) = (source.client(), source.client());
    fill_memory(&mut client);
    mover.tell(&format!("MIGRATE 127.0.0.1 {port} {{a}} 0 60000"));
    expect_no_eviction_until(&mut client, "EXISTS {a}", "0");
    assert_eq!(mover.next(), "OK");
}

#[test]
fn a_snapshot_exempts_only_what_a_large_list_or_stream_has_lost() {
    for (add, replace) in [
        ("c('rpush', 'k', v)", "c('lpop', 'k') c('rpush', 'k', v)"),
        ("c('rpush', 'k', v)", "c('lset', 'k', i, v)"),
        (
            "c('xadd', 'k', '*', 'f', v)",
            "c('xadd', 'k', 'maxlen', 3000, '*', 'f', v)",
        ),
    ] {
        let node = Node::start_with(&[
            "--rdbcompression",
            "no",
            "--holdfast-snapshot-rate-limit",
            "64kb",
        ]);
        let mut client = node.client();
        let repeat = |count: usize, body: &str| {
            format!(
                "EVAL \"local c, v = redis.call, ('x'):rep(8000) for i = 1, {count} do {body} end\" 1 k"
            )
        };
        expect(&mut client, &[("DBSIZE", "0")]);
        let empty = counted_bytes(&mut client);
        expect(&mut client, &[(&repeat(3000, add), "nil")]);
        assert!(client.ask("BGSAVE").ends_with("started"));
        for (line, live_bytes) in [
            (repeat(1, replace), LARGE_BYTES),
            (repeat(1500, replace), LARGE_BYTES),
            ("DEL k".to_owned(), 0),
        ] {
            assert_matches!(&*client.ask(&line), "nil" | "1");
            eventually(&line, || {
                counted_bytes(&mut client).abs_diff(empty + live_bytes) < LARGE_BYTES / 4
            });
            assert_eq!(client.info("rdb_bgsave_in_progress"), 1);
        }
    }
}

#[test]
fn snapshots_leave_no_counted_memory_behind() {
    let node = Node::start_with(&["--holdfast-history-seconds", "0"]);
    let mut client = node.client();
    let [before, _] = [10, 100].map(|count| {
        for _ in 0..count {
            expect(&mut client, &[("SET k v", "OK"), ("SAVE", "OK")]);
        }
        counted_bytes(&mut client)
    });
    eventually("the memory is back", || {
        counted_bytes(&mut client) < before + (500 << 10)
    });
}

#[test]
fn the_forecast_of_the_history_takes_no_counted_memory() {
    let node = Node::start();
    let mut client = node.client();
    // It compresses a sample of the log every two seconds, in buffers of a megabyte.
    let (began, mut before) = (Instant::now(), usize::MAX);
    for count in 0..1000 {
        expect(&mut client, &[("SET k v", "OK")]);
        loop {
            let counted = counted_bytes(&mut client);
            let rise = counted.saturating_sub(std::mem::replace(&mut before, counted));
            // The node is still starting at first.
            assert!(count < 100 || rise < 500 << 10, "{rise}");
            if began.elapsed() > Duration::from_millis(5 * count) {
                break;
            }
        }
    }
}
