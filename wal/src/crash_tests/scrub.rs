//! A scrub leaves no old frame in any file, and a crash during it loses no entry.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;

use super::archive::{GROUP, PATIENCE, append, entry, open, options, purge};
use crate::storage::{Crash, SimulatedDisk};
use crate::{Entry, Method, Scrub, ScrubStage, Wal};

const SECRET: &[u8] = b"a secret that was deleted";

pub(super) fn eventually(what: &str, mut condition: impl FnMut() -> bool) {
    let began = Instant::now();
    while !condition() {
        assert!(began.elapsed() < PATIENCE, "{what}");
        std::thread::sleep(Duration::from_millis(1));
    }
}

fn secret(index: u64) -> Entry {
    Entry {
        payload: Bytes::from(SECRET.repeat(100)),
        ..entry(index, 1)
    }
}

fn has_secret(disk: &SimulatedDisk) -> bool {
    let holds = |name: &str| {
        disk.bytes(name)
            .windows(SECRET.len())
            .any(|it| it == SECRET)
    };
    disk.files().iter().any(|(name, _)| holds(name))
}

/// Leaves secrets in the entries up to `last`, both in the log and in recycled spares.
fn fill(wal: &Wal, last: u64) {
    append(wal, (1..=60).map(secret).collect());
    purge(wal, 55, 1);
    append(wal, (61..=last).map(secret).collect());
}

fn rotate(wal: &Wal) -> Scrub {
    let mut scrub = wal.scrub();
    eventually("the log rotates", || {
        scrub.advance() != ScrubStage::Rotating
    });
    scrub
}

#[test]
fn a_scrub_erases_the_old_frames_wherever_the_log_stands_in_its_segment() {
    for last in 61..80 {
        let (wal, log, archive) = open(None);
        fill(&wal, last);
        let waiting = || wal.stats().archive.map(|it| it.waiting_count);
        eventually("segments are archived", || waiting() == Some(0));
        let archived = archive.files();
        let mut scrub = rotate(&wal);
        append(&wal, vec![entry(last + 1, 1)]);
        assert_eq!(scrub.advance(), ScrubStage::Purging);
        purge(&wal, last, 1);
        eventually("the scrub ends", || scrub.advance() == ScrubStage::Done);
        drop(scrub);
        wal.close().expect("the disks are well");
        assert!(!has_secret(&log), "{last}");
        assert_eq!(archive.files(), archived);
        let (wal, _) =
            Wal::open_on(options(None), log.after_crash(Crash::LosesAll)).expect("recovers");
        let kept = wal.read(GROUP, last + 1..last + 2, usize::MAX);
        assert_eq!(kept.expect("readable"), [entry(last + 1, 1)]);
    }
}

#[test]
fn a_log_that_is_purged_already_is_scrubbed_without_another_purge() {
    let (wal, log, _) = open(None);
    fill(&wal, 62);
    purge(&wal, 62, 1);
    let mut scrub = wal.scrub();
    eventually("the scrub ends", || scrub.advance() == ScrubStage::Done);
    drop(scrub);
    wal.close().expect("the disks are well");
    assert!(!has_secret(&log));
}

#[test]
fn a_crash_at_any_moment_of_a_scrub_loses_no_entry() {
    for method in [Method::Fdatasync, Method::Direct] {
        let log = SimulatedDisk::new(method);
        let (wal, _) = Wal::open_on(options(None), log.clone()).expect("an empty disk");
        fill(&wal, 68);
        let moments = Arc::new(Mutex::new(Vec::new()));
        let seen = Arc::clone(&moments);
        log.observe(Arc::new(move |disk| {
            let copy = disk.copy();
            seen.lock().expect("no test panics in it").push(copy);
        }));
        let mut scrub = rotate(&wal);
        append(&wal, vec![entry(69, 1)]);
        purge(&wal, 68, 1);
        eventually("the scrub ends", || scrub.advance() == ScrubStage::Done);
        wal.close().expect("the disk is well");
        let moments = std::mem::take(&mut *moments.lock().expect("no test panics in it"));
        assert!(moments.len() > 5, "{}", moments.len());
        let crashes = [Crash::LosesAll, Crash::KeepsAll].into_iter();
        for crash in crashes.chain((0..6).map(Crash::Random)) {
            for (number, disk) in moments.iter().enumerate() {
                let context = format!("moment {number} of {method}, {crash:?}");
                let opened = Wal::open_to_read(options(None), disk.after_crash(crash));
                let (wal, _) = opened.expect(&context);
                let purged = wal.bounds(GROUP).purged.expect(&context).index;
                let kept = wal.read(GROUP, purged + 1..69, usize::MAX).expect(&context);
                let want: Vec<_> = (purged + 1..69).map(secret).collect();
                assert!([55, 68].contains(&purged) && kept == want, "{context}");
            }
        }
    }
}
