//! `log-archive-dir` as the history: it has bases, no age limit, and respects what release 0.1.0 archived.

use std::fs;

use holdfast_wal::archive::ArchivedSegment;

use super::{Kept, await_field, expect_info_to_be_true, write_and_save_times};
use crate::harness::{Host, eventually, names_in};

const ARCHIVE: [&str; 2] = ["--log-archive-dir", "../archive"];

fn bounded(bytes_max: &str) -> Vec<&str> {
    [&ARCHIVE[..], &["--log-archive-bytes-max", bytes_max]].concat()
}

#[test]
fn an_archive_that_is_turned_on_later_and_bounded_begins_with_a_base() {
    let mut host = Host::new("true");
    write_and_save_times(&mut host.start(&[]), 3);
    let oldest = host.path("data/wal/0000000000000001.seg");
    eventually("the log is purged", || !oldest.exists());
    let mut client = host.start(&[&ARCHIVE[..], &["--holdfast-history-seconds", "1"]].concat());
    write_and_save_times(&mut client, 4);
    let kept = Kept::of(&host);
    assert_eq!(kept.archive, host.path("data/../archive"));
    eventually("the default history expires", || {
        !host.path("data/history").exists()
    });
    eventually("it grows", || {
        kept.segments().len() > 2 && kept.bases().len() > 1
    });
    let first = kept.bases()[0].index;
    await_field(&mut client, "gapless_from_index", &first.to_string());
    expect_info_to_be_true(&mut host, &mut client);
    let mut client = host.start(&bounded("700000"));
    eventually("it is pruned", || {
        let counted = client.info("log_archive_segments") == kept.segments().len();
        counted && kept.bytes() <= 700_000 && kept.begins_with_base()
    });
    expect_info_to_be_true(&mut host, &mut client);
    host.start(&bounded("1"));
    eventually("one base is left", || {
        kept.bases().len() == 1 && kept.segments().is_empty()
    });
    host.start(&[]);
    assert!(!host.path("data/archive-path").exists());
    assert_eq!(kept.bases().len(), 1);
}

#[test]
fn an_archive_without_bases_loses_only_the_segments_over_its_limit() {
    let mut host = Host::new("true");
    let mut client = host.start(&ARCHIVE);
    write_and_save_times(&mut client, 6);
    let kept = Kept::of(&host);
    eventually("it grows", || kept.segments().len() > 4);
    host.kill();
    // Release 0.1.0 wrote nothing but segments, and may have deleted the oldest.
    let first = kept.segments()[0].file_name();
    for name in names_in(&kept.folder()) {
        if name == first || ArchivedSegment::of_name(&name).is_none() {
            fs::remove_file(kept.folder().join(name)).expect("removed");
        }
    }
    let (segments, bytes) = (kept.segments(), kept.bytes());
    let (exact, less) = (bytes.to_string(), (bytes - 1).to_string());
    for (options, removed_count) in [(bounded("0"), 0), (bounded(&exact), 0), (bounded(&less), 1)] {
        let mut client = host.start(&options);
        await_field(
            &mut client,
            "segments",
            &(segments.len() - removed_count).to_string(),
        );
        eventually("a base is added", || !kept.bases().is_empty());
        eventually("the rest stays", || {
            kept.segments() == segments[removed_count..]
        });
    }
}

#[test]
fn the_default_history_leaves_an_old_archive_in_its_folder_alone() {
    let mut host = Host::new("true");
    write_and_save_times(&mut host.start(&["--log-archive-dir", "history"]), 3);
    let kept = Kept::of(&host);
    eventually("it grows", || !kept.segments().is_empty());
    host.kill();
    fs::remove_file(kept.folder().join("bases-since-0")).expect("removed");
    let segments = kept.segments();
    let mut client = host.start(&[]);
    write_and_save_times(&mut client, 3);
    eventually("it is reported", || {
        super::field(&mut client, "last_error").contains("0.1.0")
    });
    assert_eq!(kept.segments(), segments);
}
