//! Checks and summaries of intact and damaged logs that `holdfast_wal` wrote.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use holdfast_doctor::base::progress::Interrupt;
use holdfast_doctor::inputs::log::{End, check, summary};
use holdfast_engine::effects::Effects;
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_wal::{Entry, EntryKind, GroupId, Wal, WalOptions};

use crate::program::doctor;
use crate::world::close_log;

const GROUP: GroupId = GroupId(0);
const ENTRIES: u64 = 20;
/// The bytes of a segment's header.
const HEADER_BYTES: usize = 4096;

/// A batch of one part with one command, as the server writes it.
fn batch(index: u64) -> Bytes {
    let mut effects = Effects::default();
    effects.push(DatabaseIndex(0), &[b"SET", b"key", b"value"]);
    let mut bytes = BytesMut::new();
    bytes.extend_from_slice(&[1, 0, 0, 0]);
    bytes.extend_from_slice(&0u32.to_le_bytes());
    bytes.extend_from_slice(&1u32.to_le_bytes());
    bytes.extend_from_slice(&(1000 + index).to_le_bytes());
    bytes.resize(60, 0);
    bytes.extend_from_slice(&effects.take());
    bytes.freeze()
}

/// A log of some batches in a data directory.
fn write_log(folder: &Path) -> PathBuf {
    let mut options = WalOptions::new(folder.join("wal"), *b"log under test!!");
    options.segment_bytes = 1 << 20;
    let (wal, _) = Wal::open(options).expect("an empty directory");
    for index in 1..=ENTRIES {
        let (sender, receiver) = mpsc::channel();
        let entry = Entry {
            index,
            term: 1 + index / 10,
            kind: EntryKind(1),
            payload: batch(index),
        };
        let on_synced = Box::new(move || sender.send(()).expect("the test waits"));
        wal.append(GROUP, vec![entry], on_synced).expect("open");
        receiver
            .recv_timeout(Duration::from_secs(20))
            .expect("durable");
    }
    close_log(wal, folder);
    folder.join("wal/0000000000000001.seg")
}

fn end_of(folder: &Path) -> End {
    let summary = summary(folder, &Interrupt::default());
    summary.expect("a log").end
}

#[test]
fn a_log_is_summarized_without_being_modified() {
    let folder = tempfile::tempdir().expect("a folder");
    let segment = write_log(folder.path());
    let before = fs::read(&segment).expect("a segment");
    let found = summary(folder.path(), &Interrupt::default()).expect("a log");
    assert_eq!(found.entries.get("batch"), Some(&ENTRIES));
    assert_eq!(found.indexes, Some((1, ENTRIES)));
    let terms: Vec<(u64, u64)> = found.terms.into_iter().collect();
    assert_eq!(terms, [(1, 9), (2, 10), (3, 1)]);
    assert_eq!(found.times_ms, Some((1001, 1020)));
    assert_eq!(found.commands.get("SET"), Some(&ENTRIES));
    assert_eq!(found.end, End::Clean);
    // Inspecting the segment alone gives the same result.
    assert_eq!(end_of(&segment), End::Clean);
    assert_eq!(fs::read(&segment).expect("a segment"), before);
}

#[test]
fn durable_damage_is_distinguished_from_a_torn_tail() {
    let folder = tempfile::tempdir().expect("a folder");
    let segment = write_log(folder.path());
    let whole = fs::read(&segment).expect("a segment");
    let change = |at: usize| {
        let mut bytes = whole.clone();
        bytes[at] ^= 0x40;
        fs::write(&segment, bytes).expect("a segment");
    };
    change(HEADER_BYTES + 70);
    assert_eq!(end_of(folder.path()), End::Damaged);
    let wal = folder.path().join("wal");
    let report = check(&wal, &Interrupt::default()).expect("a log");
    assert_eq!(report.findings.len(), 1, "{report:?}");
    assert_eq!(report.findings[0].file, segment);
    let status = |folder: &Path| doctor(&["inspect", "."], folder).status.code();
    assert_eq!(status(folder.path()), Some(1));
    // The last frame is the seal. No later frame proves that it was durable.
    let last = whole.iter().rposition(|byte| *byte != 0).expect("frames");
    change(last);
    assert_eq!(end_of(folder.path()), End::Torn);
    assert_eq!(status(folder.path()), Some(0));
}

#[test]
fn a_truncated_segment_is_read_up_to_the_cut() {
    let folder = tempfile::tempdir().expect("a folder");
    let segment = write_log(folder.path());
    let whole = fs::read(&segment).expect("a segment");
    let last = whole.iter().rposition(|byte| *byte != 0).expect("frames");
    // The second half of the frames is gone, and some bytes of the frame before.
    let kept = last / 2 / HEADER_BYTES * HEADER_BYTES + 100;
    fs::write(&segment, &whole[..kept]).expect("a segment");
    let report = check(&folder.path().join("wal"), &Interrupt::default()).expect("a log");
    let found: Vec<&str> = report
        .findings
        .iter()
        .map(|one| one.found.as_str())
        .collect();
    assert_eq!(
        found.first(),
        Some(&format!("{kept} bytes").as_str()),
        "{report:?}"
    );
    let found = summary(folder.path(), &Interrupt::default()).expect("a log");
    let batches = found.entries.get("batch").copied().unwrap_or(0);
    assert!((1..ENTRIES).contains(&batches), "{found:?}");
}
