//! The log starts small, and its segments grow with the write rate.

use std::fs;

use crate::harness::{Host, eventually, write_megabytes};

const MIB: u64 = 1 << 20;

/// The sizes of the segments, spares included.
fn segment_sizes(host: &Host) -> Vec<u64> {
    let entries = fs::read_dir(host.path("data/wal"))
        .expect("the log")
        .flatten();
    let segments = entries.filter(|it| it.file_name().to_string_lossy().ends_with(".seg"));
    segments
        .filter_map(|it| Some(it.metadata().ok()?.len()))
        .collect()
}

#[test]
fn a_new_log_is_small_and_takes_a_value_larger_than_all_its_segments() {
    let mut host = Host::new("true");
    host.options
        .retain(|it| it != "--wal-segment-bytes" && it != "1mb");
    let mut client = host.start(&[]);
    eventually("the spares exist", || segment_sizes(&host).len() >= 5);
    assert_eq!(segment_sizes(&host), [MIB; 5]);
    let script = "\"return redis.call('SET', 'big', string.rep('x', 20000000))\"";
    assert_eq!(client.ask(&format!("EVAL {script} 0")), "OK");
    assert!(segment_sizes(&host).iter().any(|size| *size > MIB));
    let mut client = host.start(&[]);
    assert_eq!(client.ask("STRLEN big"), "20000000");
}

#[test]
fn a_segment_size_that_is_set_stays_fixed() {
    let mut host = Host::new("true");
    host.options
        .extend(["--wal-segment-bytes", "2mb"].map(String::from));
    write_megabytes(&mut host.start(&[]), 10);
    let sizes = segment_sizes(&host);
    assert!(
        sizes.len() > 5 && sizes.iter().all(|size| *size == 2 * MIB),
        "{sizes:?}"
    );
}
