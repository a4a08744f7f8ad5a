//! Crashes, I/O errors and bit rot while archiving. Archive and log together must always hold every entry.

use std::assert_matches;
use std::path::Path;
use std::sync::{Arc, Mutex, mpsc};
use std::time::{Duration, Instant};

use bytes::Bytes;

use crate::archive::{ArchiveOptions, ArchiveStats, History, directory_of};
use crate::storage::{Crash, SimulatedDisk};
use crate::{Entry, EntryKind, GroupId, LogPosition, Method, Wal, WalError, WalOptions};

pub(super) const GROUP: GroupId = GroupId(0);
pub(super) const LOG_ID: [u8; 16] = *b"log under test!!";
pub(super) const PATIENCE: Duration = Duration::from_secs(30);

pub(super) fn options(bytes_max: Option<u64>) -> WalOptions {
    let mut options = WalOptions::new("simulated", LOG_ID);
    options.segment_bytes = 32 << 10;
    options.frame_bytes_max = 8 << 10;
    options.spares_count = 1;
    options.reserve_count = 1;
    let directory = "archive".into();
    options.archive = Some(ArchiveOptions {
        directory,
        bytes_max,
    });
    options
}

/// A log and its archive on empty disks.
pub(super) fn open(bytes_max: Option<u64>) -> (Wal, SimulatedDisk, SimulatedDisk) {
    let disk = || SimulatedDisk::new(Method::Fdatasync);
    let (log, archive) = (disk(), disk());
    let opened = Wal::open_archiving_on(options(bytes_max), log.clone(), archive.clone());
    (opened.expect("empty disks").0, log, archive)
}

/// An incompressible payload that depends only on the index and the term.
pub(super) fn entry(index: u64, term: u64) -> Entry {
    let mut mixed = index.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ term;
    let mut payload = Vec::new();
    for _ in 0..80 + index % 300 {
        mixed ^= mixed << 13;
        mixed ^= mixed >> 7;
        mixed ^= mixed << 17;
        payload.extend_from_slice(&mixed.to_le_bytes());
    }
    Entry {
        index,
        term,
        kind: EntryKind(1),
        payload: Bytes::from(payload),
    }
}

pub(super) fn append(wal: &Wal, entries: Vec<Entry>) {
    let (sender, receiver) = mpsc::channel();
    let on_synced = Box::new(move || sender.send(()).expect("the test waits"));
    wal.append(GROUP, entries, on_synced).expect("open");
    receiver.recv_timeout(PATIENCE).expect("it becomes durable");
}

/// Purges, and makes that durable.
pub(super) fn purge(wal: &Wal, index: u64, term: u64) {
    wal.purge(GROUP, LogPosition { index, term }).expect("open");
    let (sender, receiver) = mpsc::channel();
    let on_synced = Box::new(move || sender.send(()).expect("the test waits"));
    wal.save_state(GROUP, Bytes::from_static(b"vote"), on_synced)
        .expect("open");
    receiver.recv_timeout(PATIENCE).expect("it becomes durable");
}

/// Waits until the archive satisfies a condition.
fn wait_until(wal: &Wal, wanted: impl Fn(&ArchiveStats) -> bool) {
    let began = Instant::now();
    loop {
        let stats = wal.stats().archive.expect("the log has an archive");
        if wanted(&stats) {
            return;
        }
        assert!(began.elapsed() < PATIENCE, "{stats:?}");
        std::thread::sleep(Duration::from_millis(1));
    }
}

fn pour(disk: &SimulatedDisk, directory: &Path) {
    std::fs::create_dir_all(directory).expect("a directory of the test's own");
    for (name, _) in disk.files() {
        std::fs::write(directory.join(&name), disk.bytes(&name)).expect("written");
    }
}

/// The terms of the entries from index 1 on, read from the archive and the log.
fn history(log: &SimulatedDisk, archive: &SimulatedDisk, until: u64) -> Result<Vec<u64>, String> {
    let directory = tempfile::tempdir().expect("a directory of the test's own");
    let (kept, wal) = (directory.path().join("kept"), directory.path().join("wal"));
    pour(archive, &directory_of(&kept, &LOG_ID));
    pour(log, &wal);
    let found = History::open(Some(&kept), LOG_ID, Some(&wal)).map_err(|e| e.to_string())?;
    let mut terms = Vec::new();
    let end = found.for_each_entry(GROUP, 1..=until, |found| {
        assert_eq!(found, entry(found.index, found.term));
        terms.push(found.term);
        Ok(())
    });
    let end = end.map_err(|error| error.to_string())?;
    if end.last_index == Some(until) {
        Ok(terms)
    } else {
        Err(format!("ends at {:?}: {}", end.last_index, end.reason))
    }
}

#[test]
fn a_crash_at_any_moment_of_archiving_loses_no_entry() {
    for method in [Method::Fdatasync, Method::Direct] {
        let (log, archive) = (SimulatedDisk::new(method), SimulatedDisk::new(method));
        let moments = Arc::new(Mutex::new(Vec::new()));
        let durable = Arc::new(Mutex::new(0));
        let (seen, reported, log_now) = (Arc::clone(&moments), Arc::clone(&durable), log.clone());
        archive.observe(Arc::new(move |archive| {
            // This blocks the archiver, so its segment cannot be reused yet.
            let reported = *reported.lock().expect("no test panics in it");
            let moment = (log_now.copy(), archive.copy(), reported);
            seen.lock().expect("no test panics in it").push(moment);
        }));
        let (wal, _) = Wal::open_archiving_on(options(None), log.clone(), archive.clone())
            .expect("empty disks");
        for first in (1..300u64).step_by(20) {
            append(
                &wal,
                (first..first + 20).map(|index| entry(index, 1)).collect(),
            );
            *durable.lock().expect("no test panics in it") = first + 19;
            if first > 40 {
                purge(&wal, first - 40, 1);
            }
        }
        wait_until(&wal, |stats| {
            stats.waiting_count == 0 && stats.segments_count > 5
        });
        wal.close().expect("the disks are well");
        let moments = std::mem::take(&mut *moments.lock().expect("no test panics in it"));
        assert!(moments.len() > 30, "{}", moments.len());
        for (number, (log, archive, reported)) in moments.iter().enumerate() {
            let crash = match number % 3 {
                0 => Crash::LosesAll,
                1 => Crash::KeepsAll,
                _ => Crash::Random(number as u64),
            };
            let (log, archive) = (log.after_crash(crash), archive.after_crash(crash));
            let opened = Wal::open_archiving_on(options(None), log.clone(), archive.clone());
            opened.expect("recovers").0.close().expect("well");
            let found = history(&log, &archive, *reported);
            let expected = Ok(vec![1; usize::try_from(*reported).expect("small")]);
            assert_eq!(found, expected, "moment {number} of {method}, {crash:?}");
        }
    }
}

#[test]
fn the_history_returns_the_replacement_of_a_truncated_entry() {
    let (wal, log, archive) = open(None);
    append(&wal, (1..=90).map(|index| entry(index, 1)).collect());
    wal.truncate_after(GROUP, Some(70)).expect("open");
    append(&wal, (71..=75).map(|index| entry(index, 2)).collect());
    wal.truncate_after(GROUP, Some(73)).expect("open");
    append(&wal, (74..=200).map(|index| entry(index, 3)).collect());
    purge(&wal, 180, 3);
    wait_until(&wal, |stats| {
        stats.waiting_count == 0 && stats.segments_count > 2
    });
    wal.close().expect("the disks are well");
    let terms = history(&log, &archive, 200).expect("all is there");
    let count = |term| terms.iter().filter(|found| **found == term).count();
    assert_eq!((count(1), count(2), count(3)), (70, 3, 127));
}

#[test]
fn a_segment_is_not_reused_before_it_is_archived_and_a_full_archive_is_reported() {
    let (wal, log, archive) = open(None);
    archive.limit_bytes(40 << 10);
    append(&wal, (1..=200).map(|index| entry(index, 1)).collect());
    purge(&wal, 190, 1);
    wait_until(&wal, |stats| stats.error.is_some());
    append(&wal, (201..=300).map(|index| entry(index, 1)).collect());
    assert_eq!(history(&log, &archive, 300), Ok(vec![1; 300]));
    archive.limit_bytes(u64::MAX);
    wait_until(&wal, |stats| {
        stats.error.is_none() && stats.waiting_count == 0
    });
    wal.close().expect("the log's disk is well");
    assert_eq!(history(&log, &archive, 300), Ok(vec![1; 300]));
}

#[test]
fn the_archive_stays_within_its_bound_and_keeps_the_newest() {
    let bytes_max = 100 << 10;
    let (wal, log, archive) = open(Some(bytes_max));
    append(&wal, (1..=600).map(|index| entry(index, 1)).collect());
    purge(&wal, 590, 1);
    wait_until(&wal, |stats| {
        stats.last_index > Some(500) && stats.waiting_count == 0 && stats.bytes <= bytes_max
    });
    let stats = wal.stats().archive.expect("the log has an archive");
    assert!(stats.segments_count > 1, "{stats:?}");
    // Until it is recycled, the first segment is still a part of the history.
    let first = crate::segment::file_name(1);
    wait_until(&wal, |_| log.files().iter().all(|(name, _)| *name != first));
    wal.close().expect("the disks are well");
    let held: usize = archive.files().iter().map(|(_, bytes)| bytes).sum();
    assert!(held as u64 <= bytes_max, "{held} bytes");
    let missing = history(&log, &archive, 600).expect_err("the beginning is gone");
    assert!(missing.contains("expected index 1"), "{missing}");
}

#[test]
fn a_corrupt_archived_segment_ends_the_history_and_is_reported() {
    let (wal, log, archive) = open(None);
    append(&wal, (1..=200).map(|index| entry(index, 1)).collect());
    purge(&wal, 190, 1);
    wait_until(&wal, |stats| {
        stats.waiting_count == 0 && stats.segments_count > 2
    });
    wal.close().expect("the disks are well");
    let (name, bytes) = archive.files().swap_remove(1);
    archive.rot(&name, bytes / 2, |byte| byte ^ 4, 1);
    let found = history(&log, &archive, 200);
    assert_matches!(found, Err(error) if error.contains("0000000000000002"));
}

#[test]
fn two_logs_do_not_write_into_one_archive() {
    let archive = SimulatedDisk::new(Method::Fdatasync);
    let disk = || SimulatedDisk::new(Method::Fdatasync);
    let first = Wal::open_archiving_on(options(None), disk(), archive.clone());
    let second = Wal::open_archiving_on(options(None), disk(), archive.clone());
    assert_matches!(second.err(), Some(WalError::Locked { .. }));
    first.expect("an empty archive").0.close().expect("well");
}
