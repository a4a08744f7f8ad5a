//! A cursor reads a log on real files while it is written, archived, recycled and pruned.

use std::path::Path;
use std::sync::mpsc;
use std::thread;

use holdfast_wal::archive::{ArchiveOptions, FrameCursor, Step};
use holdfast_wal::{Entry, EntryKind, GroupId, LogPosition, Record, Wal, WalOptions};

const GROUP: GroupId = GroupId(0);
const LOG_ID: [u8; 16] = *b"log under test!!";
const LAST_INDEX: u64 = 400;

/// Some entries span several segments.
fn entry(index: u64) -> Entry {
    let bytes = if index.is_multiple_of(23) { 40_000 } else { 50 };
    Entry {
        index,
        term: 1,
        kind: EntryKind(1),
        payload: index.to_le_bytes().repeat(bytes / 8).into(),
    }
}

fn open_log(folder: &Path, bytes_max: Option<u64>) -> Wal {
    let mut options = WalOptions::new(folder.join("wal"), LOG_ID);
    options.segment_bytes = 16 << 10;
    options.archive = Some(ArchiveOptions {
        directory: folder.join("archive"),
        bytes_max,
    });
    Wal::open(options).expect("an empty directory").0
}

/// Appends each entry in a frame of its own, and purges all but the last few.
fn write_all(wal: &Wal) {
    for index in 1..=LAST_INDEX {
        let (sender, receiver) = mpsc::channel();
        let on_synced = Box::new(move || sender.send(()).expect("the test waits"));
        wal.append(GROUP, vec![entry(index)], on_synced)
            .expect("open");
        receiver.recv().expect("durable");
        if index.is_multiple_of(5) {
            let index = index - 2;
            wal.purge(GROUP, LogPosition { index, term: 1 })
                .expect("open");
        }
    }
}

fn open_cursor(folder: &Path, index: u64) -> FrameCursor {
    let wal = folder.join("wal");
    FrameCursor::open(
        &[folder.join("archive")],
        LOG_ID,
        Some(&wal),
        (GROUP, index),
    )
    .expect("a log")
}

/// The indexes up to the current end. `None` stands for removed segments.
fn read_to_end(cursor: &mut FrameCursor) -> Vec<Option<u64>> {
    let mut found = Vec::new();
    loop {
        match cursor.next_step().expect("readable") {
            Step::Frame(frame) => {
                for record in frame.records() {
                    if let (_, Record::Entry(read)) = record.expect("valid") {
                        assert_eq!(read, entry(read.index));
                        found.push(Some(read.index));
                    }
                }
            }
            Step::Overtaken => found.push(None),
            Step::End => return found,
            Step::Missing(sequences) => panic!("segments {sequences:?} are missing"),
            Step::Damage { path, fault, .. } => panic!("{}: {fault:?}", path.display()),
        }
    }
}

#[test]
fn a_live_cursor_reads_every_entry_once() {
    let folder = tempfile::tempdir().expect("a directory");
    let wal = open_log(folder.path(), None);
    let (mut cursor, mut late) = (open_cursor(folder.path(), 1), open_cursor(folder.path(), 1));
    let mut found = Vec::new();
    thread::scope(|scope| {
        let writer = scope.spawn(|| write_all(&wal));
        while !writer.is_finished() {
            found.extend(read_to_end(&mut cursor));
            thread::yield_now();
        }
    });
    found.extend(read_to_end(&mut cursor));
    let all: Vec<_> = (1..=LAST_INDEX).map(Some).collect();
    assert_eq!(found, all);
    assert_eq!(read_to_end(&mut late), all);
    for index in [1, 23, 24, 200, LAST_INDEX] {
        let found = read_to_end(&mut open_cursor(folder.path(), index));
        assert!(all.ends_with(&found), "from {index}: {found:?}");
        let first = found[0].expect("an entry");
        assert!(first <= index && index < first + 5, "{index} from {first}");
    }
}

#[test]
fn pruning_and_recycling_are_not_reported_as_damage() {
    let folder = tempfile::tempdir().expect("a directory");
    let wal = open_log(folder.path(), Some(2000));
    let read_all = || {
        let found = read_to_end(&mut open_cursor(folder.path(), 1));
        for pair in found.windows(2) {
            if let [Some(one), Some(next)] = pair {
                assert_eq!(one + 1, *next, "{found:?}");
            }
        }
        found
    };
    thread::scope(|scope| {
        let writer = scope.spawn(|| write_all(&wal));
        while !writer.is_finished() {
            read_all();
        }
    });
    assert_eq!(read_all().last(), Some(&Some(LAST_INDEX)));
}
