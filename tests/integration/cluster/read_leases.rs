//! `holdfast-read-leases` with real processes: which reads a follower answers itself. The simulation
//! has the races.

use crate::harness::{Client, eventually, expect, steady_cluster};

/// Sends a read, and returns whether it ran under a lease.
fn is_leased(reader: &mut Client, line: &str, reply: &str) -> bool {
    let before = reader.info("read_lease_reads");
    expect(reader, &[(line, reply)]);
    reader.info("read_lease_reads") > before
}

#[test]
fn a_follower_answers_plain_reads_of_named_keys_while_the_option_is_on() {
    let [leader, follower, _other] = steady_cluster(&[]);
    let (mut admin, mut reader) = (leader.client(), follower.client());
    let writes = [
        ("SET plain a", "OK"),
        ("SET session b EX 9000", "OK"),
        ("CONFIG SET holdfast-read-leases yes", "OK"),
    ];
    expect(&mut admin, &writes);
    for (line, reply) in [("GET plain", "a"), ("MGET plain session", "[a b]")] {
        eventually(line, || is_leased(&mut reader, line, reply));
    }
    let fallbacks_count = reader.info("read_lease_fallbacks");
    let others = [
        ("TTL plain", "-1"),
        ("TOUCH plain", "1"),
        ("KEYS plain", "[plain]"),
    ];
    for (line, reply) in others {
        assert!(!is_leased(&mut reader, line, reply), "{line}");
    }
    assert!(reader.info("read_lease_fallbacks") >= fallbacks_count + others.len());

    expect(&mut admin, &[("CONFIG SET holdfast-read-leases no", "OK")]);
    assert!(!is_leased(&mut reader, "GET plain", "a"));
    eventually("the lease ends", || admin.info("read_lease_holders") == 0);
}
