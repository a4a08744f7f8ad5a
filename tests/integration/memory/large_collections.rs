//! Snapshots and exports need no copy of a large collection.

use crate::harness::{Client, Host, eventually, expect};

const LEN: usize = 24_000;
const ELEMENT_BYTES: usize = 2_000;
const LEN_PER_SCRIPT: usize = 1_000;

/// Runs `call` for each `i` in `range`. `v` is a distinct element.
fn repeat(client: &mut Client, range: &str, call: &str) {
    let body = format!(
        "local x = ('x'):rep({ELEMENT_BYTES}) for i = {range} do local v = i .. x redis.call({call}) end"
    );
    assert_eq!(client.ask(&format!("EVAL \"{body}\" 0")), "nil", "{call}");
}

/// The most memory in use until INFO has `text`.
fn most_used_until(client: &mut Client, text: &str) -> usize {
    let mut most = 0;
    eventually(text, || {
        most = most.max(client.info("used_memory"));
        client.ask("INFO").contains(text)
    });
    most
}

fn assert_no_copy(add: &str, change: &str) {
    let mut host = Host::new("true");
    host.put("files/empty", "");
    let options = [
        "--enable-debug-command",
        "yes",
        "--holdfast-files-dir",
        "../files",
        "--save",
        "",
    ];
    let mut client = host.start(&options);
    for first in (0..LEN).step_by(LEN_PER_SCRIPT) {
        repeat(
            &mut client,
            &format!("{first}, {}", first + LEN_PER_SCRIPT - 1),
            add,
        );
    }
    most_used_until(&mut client, "rdb_bgsave_in_progress:0");
    let bytes_max = client.info("used_memory") + LEN * ELEMENT_BYTES / 2;
    assert!(client.ask("BGSAVE").ends_with("started"));
    repeat(&mut client, &format!("0, {LEN} - 1, 50"), change);
    let saving = most_used_until(&mut client, "rdb_bgsave_in_progress:0");
    assert!(saving < bytes_max, "{saving} of {bytes_max}");
    assert!(client.ask("INFO").contains("rdb_last_bgsave_status:ok"));

    let digest = client.ask("DEBUG DIGEST-VALUE key");
    assert!(digest.starts_with('['), "{digest}");
    host.kill();
    let mut client = host.start(&options);
    expect(&mut client, &[("DEBUG DIGEST-VALUE key", &digest)]);
    assert!(
        client
            .ask("HOLDFAST EXPORT out.rdb ALLOWLOSS")
            .ends_with("started")
    );
    let exporting = most_used_until(&mut client, "export_last_status:ok");
    assert!(exporting < bytes_max, "{exporting} of {bytes_max}");
}

#[test]
fn a_stream_is_not_copied() {
    let add = "'xadd', 'key', '*', 'field', v";
    assert_no_copy(add, add);
}

#[test]
fn a_hash_is_not_copied_by_scattered_writes() {
    assert_no_copy("'hset', 'key', v, 1", "'hincrby', 'key', v, 1");
}

#[test]
fn a_sorted_set_is_not_copied_by_scattered_writes() {
    assert_no_copy("'zadd', 'key', i, v", "'zincrby', 'key', 7, v");
}

#[test]
fn a_hash_with_field_ttls_is_not_copied() {
    let set = "'hsetex', 'key', 'ex', 9999, 'fields', 1, i, v";
    assert_no_copy(set, set);
}
