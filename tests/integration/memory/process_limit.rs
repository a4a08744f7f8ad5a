//! `holdfast-process-memory-max`: a node stays within the memory of its container, also at a start.

use crate::harness::{Client, Host, eventually, expect, leader_and_follower};

const OOM: &str = "OOM command not allowed when used memory > the container's limit in 'holdfast-process-memory-max'.";
const LIMIT_BYTES: usize = 72 << 20;
const OPTIONS: [&str; 6] = [
    "--holdfast-process-memory-max",
    "72mb",
    "--logfile",
    "server.log",
    "--rdbcompression",
    "no",
];

/// Writes keys of 50 KB until one is refused. Returns how many were not.
fn fill(client: &mut Client) -> usize {
    let value = "v".repeat(50_000);
    let refused = (0..2 * LIMIT_BYTES / value.len()).find(|number| {
        let reply = client.ask(&format!("SET key:{number} {value}"));
        assert!(reply == "OK" || reply == OOM, "{reply}");
        reply == OOM
    });
    refused.expect("a write is refused")
}

/// The most memory that the server has held, without the files that it maps.
fn peak_bytes(host: &Host) -> usize {
    let id = host.process.as_ref().expect("it runs").id();
    let status = std::fs::read_to_string(format!("/proc/{id}/status")).expect("its status");
    let [peak, files] = ["VmHWM:", "RssFile:"].map(|name| {
        let line = status.lines().find_map(|line| line.strip_prefix(name));
        let kib = line.and_then(|it| it.split_whitespace().next()?.parse::<usize>().ok());
        kib.expect("a size") << 10
    });
    peak.saturating_sub(files)
}

#[test]
fn a_full_node_evicts_nothing_restarts_within_its_limit_and_writes_again_after_deletes() {
    let mut host = Host::new("true");
    let mut client = host.start(&OPTIONS);
    expect(
        &mut client,
        &[("CONFIG SET maxmemory-policy allkeys-lru", "OK")],
    );
    let count = fill(&mut client);
    assert!(count * 50_000 > LIMIT_BYTES / 4, "only {count} keys fit");
    assert_eq!(client.info("process_memory_max"), LIMIT_BYTES);
    host.await_log("writes that need memory are refused");
    assert!(peak_bytes(&host) < LIMIT_BYTES);

    let mut client = host.start(&OPTIONS);
    expect(
        &mut client,
        &[("DBSIZE", &count.to_string()), ("SAVE", "OK")],
    );
    assert!(peak_bytes(&host) < LIMIT_BYTES);

    fill(&mut client);
    for number in (0..count).step_by(2) {
        expect(&mut client, &[(&format!("DEL key:{number}"), "1")]);
    }
    expect(&mut client, &[("SET new 1", "OK")]);
    fill(&mut client);
    expect(
        &mut client,
        &[("FLUSHALL ASYNC", "OK"), ("SET new 1", "OK")],
    );
    assert_eq!(client.info("evicted_keys"), 0);
}

#[test]
fn only_the_leader_refuses_and_it_refuses_what_maxmemory_would() {
    const REACHED: &str = "CONFIG SET holdfast-process-memory-max 1mb";
    let hosts = leader_and_follower(&[]);
    let (mut leader, mut follower) = (hosts[0].client(), hosts[1].client());
    expect(&mut follower, &[(REACHED, "OK"), ("MSET a 1 b 2", "OK")]);
    expect(&mut follower, &[("MULTI", "OK"), ("SET new 1", "QUEUED")]);
    expect(&mut leader, &[(REACHED, "OK")]);
    eventually("it is full", || leader.info("process_memory_full") == 1);
    let aborted = format!("EXECABORT Transaction discarded because of: {OOM}");
    expect(
        &mut follower,
        &[
            ("EXEC", &aborted),
            ("SET new 1", OOM),
            ("EVAL \"return redis.pcall('SET', 'new', 1)\" 0", OOM),
            ("EVAL \"#!lua\\nreturn 1\" 0", OOM),
            (
                "EVAL \"redis.call('DEL', 'a') return redis.call('INCR', 'b')\" 0",
                "3",
            ),
            ("GET b", "3"),
            ("DEL b", "1"),
        ],
    );
    assert_eq!(follower.info("process_memory_full"), 0);
    expect(
        &mut leader,
        &[("CONFIG SET maxmemory 1 holdfast-process-memory-max 0", "OK")],
    );
    assert_eq!(leader.info("process_memory_max"), 0);
    let without_unit = leader.ask("CONFIG SET holdfast-process-memory-max 80");
    assert!(without_unit.contains("80 bytes"), "{without_unit}");
    expect(
        &mut leader,
        &[("CONFIG SET maxmemory 0", "OK"), ("SET new 1", "OK")],
    );
}

#[test]
fn a_start_with_a_long_log_stays_within_twice_maxmemory() {
    const MAXMEMORY: [&str; 2] = ["--maxmemory", "24mb"];
    let mut host = Host::new("true");
    let line = format!("SET key {}", "v".repeat(50_000));
    host.start(&MAXMEMORY).flood(&line, 1600, "OK");
    expect(&mut host.start(&MAXMEMORY), &[("STRLEN key", "50000")]);
    let bytes = peak_bytes(&host);
    assert!(bytes < 48 << 20, "{bytes}");
}

#[test]
fn a_node_without_options_has_a_limit_in_or_outside_a_container() {
    let mut host = Host::new("true");
    let mut client = host.start(&[]);
    eventually("a limit is in force", || {
        client.info("process_memory_max") > 0
    });
}
