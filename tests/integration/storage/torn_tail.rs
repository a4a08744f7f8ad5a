//! A start that truncates the end of the log.

use std::fs;

use holdfast_wal::SegmentHeader;

use crate::harness::{Host, expect, files_with, host_with_shim, position_in};

const LOGGED: [&str; 2] = ["--logfile", "server.log"];
const SEGMENT: &str = "data/wal/0000000000000001.seg";
const WARNING: &str = "the log ends in a torn frame, and is truncated at byte";
const BLOCK: usize = 4096;

/// The warning takes longer to write than the rest of a start.
const SLOW_WARNING: &str = r#"
#define _GNU_SOURCE
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>
ssize_t write(int fd, const void *bytes, size_t count) {
    if (memmem(bytes, count, "in a torn frame", 15)) usleep(500000);
    return syscall(SYS_write, fd, bytes, count);
}"#;

/// Ends the log with the frame that holds `last`, and damages the one that holds `torn`. The frames behind that one
/// certify nothing, as if all had been in flight together. Returns where the torn one begins.
fn tear(host: &Host, torn: &str, last: &str) -> usize {
    let mut bytes = fs::read(host.path(SEGMENT)).expect("a segment");
    let log_id = SegmentHeader::decode(&bytes).expect("a header").log_id;
    let [torn, last] = [torn, last].map(|text| position_in(&bytes, text).expect("logged"));
    let (start, end) = (torn / BLOCK * BLOCK, last.next_multiple_of(BLOCK));
    bytes[torn] ^= 1;
    bytes[end..].fill(0);
    for header in bytes[start + BLOCK..end].chunks_mut(BLOCK) {
        header[40..48].fill(0);
        let checksum = crc32fast::hash(&[&log_id[..], &header[..56]].concat());
        header[56..60].copy_from_slice(&checksum.to_le_bytes());
    }
    fs::write(host.path(SEGMENT), bytes).expect("written");
    start
}

#[test]
fn a_torn_tail_is_reported_and_kept_until_a_purge() {
    let mut host = host_with_shim(SLOW_WARNING);
    let copies = |host: &Host| files_with(&host.path("data/wal"), "torn-");
    expect(&mut host.start(&LOGGED), &[("SET kept 1", "OK")]);
    for (round, last) in [(1, "torn"), (2, "behind"), (3, "behind")] {
        let mut client = host.start(&LOGGED);
        assert_eq!(client.ask(&format!("SET a torn-{round}")), "OK");
        assert_eq!(client.ask(&format!("SET b behind-{round}")), "OK");
        host.kill();
        let offset = tear(&host, &format!("torn-{round}"), &format!("{last}-{round}"));
        expect(
            &mut host.start(&LOGGED),
            &[("MGET kept a b", "[1 nil nil]")],
        );
        let line = format!("{WARNING} {offset} of 0000000000000001.seg");
        assert!(host.log().contains(&line), "{}", host.log());
        assert_eq!(host.log().matches(WARNING).count(), round);
        assert_eq!(copies(&host).len(), round);
    }
    for (copy, text) in copies(&host).iter().zip(["orn-1", "behind-2", "behind-3"]) {
        assert!(position_in(&fs::read(copy).expect("a copy"), text).is_some());
    }
    expect(&mut host.client(), &[("HOLDFAST HISTORY PURGE", "OK")]);
    assert_eq!(copies(&host).len(), 0);
}

#[test]
fn a_new_copy_displaces_the_oldest_of_eight() {
    let mut host = Host::new("true");
    expect(&mut host.start(&[]), &[("SET a torn-write", "OK")]);
    host.kill();
    let name = |number: usize| format!("data/wal/torn-{number}.frames");
    (1..=8).for_each(|number| host.put(&name(number), "earlier"));
    tear(&host, "torn-write", "torn-write");
    expect(&mut host.start(&[]), &[("GET a", "nil")]);
    let kept = (1..=10).filter(|number| host.path(&name(*number)).exists());
    assert_eq!(Vec::from_iter(kept), Vec::from_iter(2..=9));
}
