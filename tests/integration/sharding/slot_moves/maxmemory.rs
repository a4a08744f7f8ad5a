//! Slot moves between shards that are close to `maxmemory`.

use super::{await_move, await_status, begin_move, two_shards};
use crate::harness::{Host, eventually, expect};
use crate::memory::background_jobs::{
    LARGE_BYTES, expect_no_eviction_until, fill_memory, limit_memory,
};

#[test]
fn a_move_evicts_nothing_on_either_shard() {
    let hosts = two_shards(&[]);
    let [mut source, mut target] = hosts.each_ref().map(Host::client);
    let slot = source.ask("CLUSTER KEYSLOT other");
    let first_move = format!("SHARD MOVE {slot} {slot} 2");
    expect(
        &mut source,
        &[("SET other bob EX 9999", "OK"), (&first_move, "OK")],
    );
    eventually("it has moved", || target.ask("GET other") == "bob");
    await_status(&hosts[0], "state stable");
    fill_memory(&mut source);
    limit_memory(&mut target);
    begin_move(&hosts, 1);
    expect_no_eviction_until(&mut source, "EXISTS {a}", "MOVED");
    await_move(&hosts, 1);
    expect(&mut target, &[("EXISTS {a}", "1"), ("GET other", "bob")]);
}

#[test]
fn writes_to_a_moving_collection_evict_nothing() {
    let hosts = two_shards(&[]);
    let mut source = hosts[0].client();
    limit_memory(&mut source);
    let (fields, field) = (LARGE_BYTES / 8000, "'{a}', i, v");
    let write = format!(
        "EVAL \"local v = ('x'):rep(8000) for i = 1, {fields} do redis.call('hset', {field}) end\" 1 {{a}}"
    );
    expect(
        &mut source,
        &[(&write, "nil"), ("SET session alice EX 9999", "OK")],
    );
    begin_move(&hosts, 1);
    eventually("the key is captured", || {
        source.info("mem_not_counted_for_evict") > LARGE_BYTES || source.ask("DBSIZE") == "1"
    });
    let reply = source.ask(&write.replace("'x'", "'y'"));
    assert!(!reply.contains("OOM"), "{reply}");
    expect_no_eviction_until(&mut source, "EXISTS {a}", "MOVED");
}

#[test]
fn a_slot_of_many_keys_moves_once_the_target_has_freed_enough() {
    let hosts = two_shards(&["--rdbcompression", "no"]);
    let [mut source, mut target] = hosts.each_ref().map(Host::client);
    let fill = |tag: &str| {
        format!(
            "EVAL \"for i = 1, 6000 do redis.call('set', KEYS[1] .. i, ('x'):rep(4000)) end\" 1 {tag}"
        )
    };
    let [first, second] = ["b", "a"].map(|tag| {
        let slot = source.ask(&format!("CLUSTER KEYSLOT {tag}"));
        format!("SHARD MOVE {slot} {slot} 2")
    });
    let [slow, fast] =
        ["64kb", "0"].map(|it| format!("CONFIG SET holdfast-snapshot-rate-limit {it}"));
    expect(&mut source, &[(&fill("{a}"), "nil"), (&fill("{b}"), "nil")]);
    limit_memory(&mut target);
    expect(&mut source, &[(&first, "OK")]);
    eventually("it has moved", || target.ask("EXISTS {b}1") == "1");
    await_status(&hosts[0], "state stable");
    // The move may have started a snapshot.
    eventually("no snapshot is due", || target.ask("SAVE") == "OK");
    expect(&mut target, &[(&slow, "OK")]);
    assert!(target.ask("BGSAVE").ends_with("started"));
    expect(&mut source, &[(&second, "OK")]);
    await_status(&hosts[0], "until it has freed old keys");
    expect(&mut target, &[("FLUSHDB ASYNC", "OK"), (&fast, "OK")]);
    eventually("it has moved", || target.ask("EXISTS {a}1") == "1");
    expect(&mut target, &[("DBSIZE", "6000")]);
}
