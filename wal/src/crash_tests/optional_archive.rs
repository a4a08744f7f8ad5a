//! An optional archive never holds up the log, and tells its owner what the log still has.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::archive::{GROUP, LOG_ID, append, entry, options, purge};
use super::scrub::eventually;
use crate::archive::{Control, History};
use crate::storage::{Crash, SimulatedDisk};
use crate::{Method, Wal};

fn open(disk: &SimulatedDisk, archive: &Path) -> (Wal, Control) {
    let opened = Wal::open_with_optional_archive_on(options(None), disk.clone(), archive);
    let (wal, _) = opened.expect("recovers");
    let control = wal.archive().expect("the log has an archive");
    (wal, control)
}

/// Appends 50 entries, purges them, and waits until their segments have left the log.
fn pass(wal: &Wal, control: &mut Control, first: u64) {
    append(
        wal,
        (first..first + 50).map(|index| entry(index, 1)).collect(),
    );
    purge(wal, first + 49, 1);
    eventually("the segments are released", || {
        control.extent(GROUP).expect("readable").first_index > first + 30
    });
}

#[test]
fn only_a_resumed_archive_takes_segments() {
    let archive = tempfile::tempdir().expect("a directory");
    let (wal, mut control) = open(&SimulatedDisk::new(Method::Fdatasync), archive.path());
    pass(&wal, &mut control, 1);
    assert_eq!(archive.path().read_dir().expect("listed").count(), 0);
    let before = control.extent(GROUP).expect("readable");
    control.resume();
    pass(&wal, &mut control, 51);
    let history = History::open(Some(archive.path()), LOG_ID, None).expect("listed");
    let first = history.archived().first().expect("a segment");
    assert_eq!(first.sequence, before.first_sequence);
    let first_index = first.indexes.as_ref().map(|it| *it.start());
    assert_eq!(first_index, Some(before.first_index));
    assert_eq!(wal.stats().archive, None);
}

#[test]
fn segments_that_cannot_be_archived_are_dropped() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let (wal, mut control) = open(&SimulatedDisk::new(Method::Fdatasync), file.path());
    control.resume();
    pass(&wal, &mut control, 1);
    assert!(control.error().is_some());
}

#[test]
fn the_archive_gives_way_before_the_log_is_exhausted() {
    let archive = tempfile::tempdir().expect("a directory");
    let disk = SimulatedDisk::new(Method::Fdatasync);
    disk.limit_bytes(4 * options(None).segment_bytes);
    let (wal, control) = open(&disk, archive.path());
    let flags = [(); 2].map(|()| Arc::new(AtomicBool::new(false)));
    let [has_given_way, was_exhausted] = flags.clone();
    control.on_full_disk(Box::new(move || {
        disk.limit_bytes(u64::MAX);
        !has_given_way.swap(true, Ordering::Relaxed)
    }));
    wal.on_space_change(Box::new(move |space| {
        was_exhausted.fetch_or(space == crate::Space::ReserveOnly, Ordering::Relaxed);
    }));
    append(&wal, (1..=200).map(|index| entry(index, 1)).collect());
    assert_eq!(flags.map(|it| it.load(Ordering::Relaxed)), [true, false]);
}

#[test]
fn a_purge_past_the_end_is_a_gap_also_after_a_restart() {
    let archive = tempfile::tempdir().expect("a directory");
    let disk = SimulatedDisk::new(Method::Fdatasync);
    let (wal, mut control) = open(&disk, archive.path());
    append(&wal, vec![entry(1, 1)]);
    purge(&wal, 1, 1);
    assert_eq!(control.extent(GROUP).expect("readable").resumed_after, None);
    purge(&wal, 90, 1);
    assert_eq!(
        control.extent(GROUP).expect("readable").resumed_after,
        Some(90)
    );
    wal.close().expect("the disk is well");
    let disk = disk.after_crash(Crash::LosesAll);
    let (_wal, mut control) = open(&disk, archive.path());
    assert_eq!(
        control.extent(GROUP).expect("readable").resumed_after,
        Some(90)
    );
}
