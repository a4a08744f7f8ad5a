//! Stored values count fully towards `maxmemory`, and refused replies take no memory.

use crate::harness::{Client, Node};

/// Runs `call` in a script for each `i` up to 2,000. `v` is a distinct string of 200 bytes.
fn fill(client: &mut Client, call: &str) {
    let body = format!("for i = 1, 2000 do local v = ('x'):rep(200) .. i redis.call({call}) end");
    assert_eq!(client.ask(&format!("EVAL \"{body}\" 0")), "nil", "{call}");
}

/// Checks that `write` allocates most of what the key `copy` takes on a node that loads it.
fn assert_allocates(client: &mut Client, write: &str) {
    let before = client.info("used_memory");
    let reply = client.ask(write);
    let grown = client.info("used_memory").saturating_sub(before);
    let usage = client.ask("MEMORY USAGE copy SAMPLES 0");
    let usage: usize = usage.parse().expect(&reply);
    assert!(usage > 400_000, "{write:.40}: {usage}");
    assert!(grown > usage / 2, "{write:.40}: {grown} of {usage}");
}

#[test]
fn a_copy_shares_no_memory_with_its_source() {
    const COPIES: usize = 20;
    let node = Node::start();
    let mut client = node.client();
    client.ask("JSON.SET json $ {}");
    client.ask("BF.RESERVE bloom 0.01 400000");
    for (command, key, rest) in [
        ("hset", "hash", "i, v"),
        ("rpush", "list", "v"),
        ("sadd", "set", "v"),
        ("zadd", "zset", "i, v"),
        ("xadd", "stream", "'*', 'f', v"),
        ("json.set", "json", "v, cjson.encode({v})"),
        ("bf.add", "bloom", "v"),
    ] {
        fill(&mut client, &format!("'{command}', '{key}', {rest}"));
        let before = client.info("used_memory");
        for number in 0..COPIES {
            assert_eq!(client.ask(&format!("COPY {key} {key}{number}")), "1");
        }
        let grown = client.info("used_memory").saturating_sub(before);
        assert!(grown > COPIES * 300_000, "{key}: {grown}");
        let mut digest = |key: &str| client.ask(&format!("DEBUG DIGEST-VALUE {key}"));
        let original = digest(key);
        assert!(original.starts_with('['), "{original}");
        assert_eq!(digest(&format!("{key}0")), original);
    }
}

#[test]
fn an_empty_bloom_filter_takes_its_whole_size() {
    let node = Node::start();
    assert_allocates(&mut node.client(), "BF.RESERVE copy 0.01 10000000");
}

#[test]
fn a_json_value_is_copied_for_each_match() {
    let value = format!("[{}0]", "0,".repeat(5000));
    for command in ["SET", "MERGE", "ARRAPPEND"] {
        let node = Node::start();
        let mut client = node.client();
        client.ask(&format!("JSON.SET copy $ [{}[]]", "[],".repeat(200)));
        assert_allocates(&mut client, &format!("JSON.{command} copy $[*] {value}"));
    }
}

#[test]
#[cfg(target_os = "linux")]
fn a_json_layout_beyond_the_output_limit_takes_no_memory() {
    let node = Node::start();
    let mut client = node.client();
    let status = format!("/proc/{}/status", client.info("process_id"));
    client.ask(&format!("JSON.SET j $ [{}[0]]", "[0],".repeat(12_000)));
    let script = "redis.setresp(3) return redis.call('json.get', 'j', 'format', ARGV[1], \
                  'indent', (' '):rep(1e5), '$[*]')";
    for format in ["STRING", "EXPAND1"] {
        let reply = client.ask(&format!("EVAL \"{script}\" 0 {format}"));
        assert!(reply.contains("holdfast-command-output-max"), "{reply}");
    }
    let status = std::fs::read_to_string(status).expect("the node runs");
    let mut words = status.split_whitespace().skip_while(|it| *it != "VmHWM:");
    let peak_kib: usize = words.nth(1).and_then(|it| it.parse().ok()).expect(&status);
    assert!(peak_kib < 500 << 10, "{peak_kib}");
}
