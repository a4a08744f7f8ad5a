//! What a read of old entries costs, and that no state of an index or a volume makes it wrong or short.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;

use holdfast_ledger::EntryReader;
use holdfast_ledger::volume::{self, Bytes, Files, IndexName, Merge, VolumeName};

use super::volumes::{Folder, Node, file_of};
use super::{old_wallet, uuid, wallet};
use crate::ledger::{inspect, shrink_largest_journal};

/// The merged indexes of a node, and what it has read.
#[derive(Default)]
pub(super) struct Indexes {
    files: RefCell<BTreeMap<IndexName, Vec<u8>>>,
    opened_count: Cell<usize>,
    reads_count: Cell<usize>,
}

struct Disk<'a>(&'a Indexes, &'a Folder);

impl Indexes {
    pub(super) fn beside<'a>(&'a self, volumes: &'a Folder) -> impl Files {
        Disk(self, volumes)
    }

    fn counted<'a>(&'a self, bytes: Bytes<'a>) -> Bytes<'a> {
        self.opened_count.update(|it| it + 1);
        Box::new(move |buffer, at| {
            self.reads_count.update(|it| it + 1);
            bytes(buffer, at)
        })
    }
}

impl Files for Disk<'_> {
    fn open(&self, name: VolumeName) -> io::Result<Bytes<'_>> {
        Ok(self.0.counted(self.1.open(name)?))
    }

    fn open_index(&self, name: IndexName) -> Option<Bytes<'_>> {
        let file = self.0.files.borrow().get(&name)?.clone();
        let read = move |buffer: &mut [u8], at| volume::in_memory(&file)(buffer, at);
        Some(self.0.counted(Box::new(read)))
    }

    fn discard_index(&self, name: IndexName) {
        self.0.files.borrow_mut().remove(&name);
    }
}

impl Node {
    /// Returns how many indexes could not be made.
    pub(super) fn merge_indexes(&self) -> usize {
        let (keyspace, database) = (&self.harness.keyspace, self.harness.database);
        let reader = inspect(keyspace, database, b"w", EntryReader::lazy).unwrap();
        let create = |merge: Merge<'_>| {
            let (name, size, mut file) = (merge.name(), merge.bytes(), Vec::new());
            merge.write(|it| io::Write::write_all(&mut file, it))?;
            assert_eq!(file.len() as u64, size);
            self.indexes.files.borrow_mut().insert(name, file);
            Ok(())
        };
        let disk = self.indexes.beside(&self.files);
        let (mut in_use, errors) = reader.index_journal().merge(&disk, &create);
        in_use.sort_unstable();
        assert!(self.indexes.files.borrow().keys().eq(&in_use));
        errors.len()
    }

    /// The reply, the files that were opened for it, and the reads.
    fn measure(&mut self, line: &str) -> (String, usize, usize) {
        self.indexes.opened_count.take();
        self.indexes.reads_count.take();
        let (reply, it) = (self.call(line), &self.indexes);
        (reply, it.opened_count.get(), it.reads_count.get())
    }
}

#[test]
fn a_search_opens_a_few_files_of_each_tier() {
    let mut node = Node::with_old_payments(1900);
    let lines = [0, 700, 1400, 9999].map(|number| {
        let (id, reference) = (uuid(0, number), format!("r{number}"));
        [
            format!("LEDGER.GET w {id}"),
            format!("LEDGER.TRANSFER w {id} ann bob 0.01 REF {reference}"),
            format!("LEDGER.FIND w {reference}"),
        ]
    });
    let before = Vec::from_iter(lines.iter().flatten().map(|it| node.measure(it)));
    let count = node.summary().volumes.len();
    assert!(count > 256 && before[0].1 == count, "{count} {before:?}");
    assert_eq!(node.merge_indexes(), 0);
    let groups_count: usize = (0..6).map(|tier| (count >> (2 * tier)) & 3).sum();
    for (line, before) in lines.iter().flatten().zip(before) {
        let (reply, opened_count, _) = node.measure(line);
        assert_eq!(reply, before.0);
        assert!(opened_count <= groups_count + 2, "{line}: {opened_count}");
    }
}

#[test]
fn a_statement_reads_each_page_once() {
    let mut node = Node::of(wallet());
    node.harness.keyspace.options.ledger.journal_bytes = 64 << 10;
    node.pay(1000);
    node.pass_ms(1);
    let cursor = format!("{}:0", node.entries()[150].id);
    let (_, opened_count, reads_count) =
        node.measure(&format!("LEDGER.STATEMENT w bob COUNT 100 CURSOR {cursor}"));
    // The header, the table, and two or three pages with their rows.
    assert!(
        opened_count == 1 && reads_count <= 8,
        "{opened_count} {reads_count}"
    );
}

#[test]
fn a_damaged_index_changes_no_answer_and_is_made_again() {
    let mut node = Node::with_old_payments(45);
    node.merge_indexes();
    let good = node.indexes.files.borrow().clone();
    let (name, file) = good.first_key_value().unwrap();
    let lines = [
        format!("LEDGER.GET w {}", uuid(0, 1)),
        "LEDGER.FIND w r2".into(),
    ];
    let right = lines.clone().map(|it| node.call(&it));
    for at in 0..file.len() {
        let mut flipped = file.clone();
        flipped[at] ^= 1 << (at % 8);
        for bytes in [&flipped, &file[..at]] {
            for (line, right) in lines.iter().zip(&right) {
                node.indexes.files.borrow_mut().insert(*name, bytes.into());
                assert_eq!(node.call(line), *right, "{at}");
            }
        }
    }
    node.merge_indexes();
    assert_eq!(*node.indexes.files.borrow(), good);
}

#[test]
fn find_gives_all_that_follows_a_lost_volume_and_then_fails() {
    let mut node = Node::of(wallet());
    for number in 0..120 {
        let line = format!("LEDGER.TRANSFER w {number} cash bob 1 REF order");
        node.harness.book(&line);
    }
    node.pass_ms(1);
    let (lost, entries) = (node.summary().volumes[5], node.entries());
    let later_count = entries.iter().filter(|it| it.id > lost.last).count();
    let later = Vec::from_iter((0..120).rev().take(later_count).map(|it| it.to_string()));
    let file = node.files.0.remove(&lost.name()).unwrap();
    for errors_count in [1, 0] {
        assert_eq!(node.merge_indexes(), errors_count);
        node.files.0.remove(&lost.name());
        for count in [1, 7, 1000] {
            let (mut cursor, mut found) = ("0".to_owned(), Vec::new());
            while !cursor.starts_with("-IOERR") {
                let reply = node.call(&format!(
                    "LEDGER.FIND w order COUNT {count} CURSOR {cursor}"
                ));
                let mut words = reply.split(' ').map(str::to_owned);
                cursor = words.next().filter(|it| it != "0").unwrap();
                found.extend(words.filter(|_| !reply.starts_with('-')));
            }
            assert_eq!(found, later);
        }
        node.files.0.insert(lost.name(), file.clone());
    }
}

#[test]
fn find_needs_no_entries_of_the_release_without_references() {
    let mut node = Node::of(old_wallet());
    node.harness.replay_old("capture");
    let archive = node.entries();
    node.harness.replay_old("capture is archived and forgotten");
    node.pass_ms(1);
    let (volume, file) = file_of(&archive[..3]);
    let next = archive[3].id.to_string();
    assert_eq!(node.call("LEDGER.FIND w order").trim(), "0");
    for (file, next) in [(&file_of(&archive[3..]).1, "+"), (&file, &next)] {
        let words = [
            b"LEDGER.VOLUME",
            &b"w"[..],
            file,
            b"BEFORE",
            next.as_bytes(),
        ];
        assert_eq!(node.harness.run_words(&words), "+OK");
    }
    node.pass_ms(1);
    node.files.0.remove(&volume.name()).unwrap();
    node.harness
        .book("LEDGER.TRANSFER w sale cash bob 1 REF order");
    assert_eq!(node.call("LEDGER.FIND w order"), "0 sale");
    let reply = node.call(&format!("LEDGER.VOID w {}", uuid(0, 2)));
    assert!(reply.starts_with("-IOERR"), "{reply}");
}

#[test]
fn find_is_not_short_after_a_trim_of_entries_with_references() {
    let (mut node, journal) = (Node::of(wallet()), "hf-ledger:{w}:journal");
    for id in ["p0", "p1"] {
        node.harness
            .book(&format!("LEDGER.TRANSFER w {id} cash bob 1 REF order"));
    }
    node.harness
        .run(&format!("XGROUP CREATE {journal} holdfast-journal $"));
    assert_eq!(node.harness.run(&format!("XTRIM {journal} MAXLEN 1")), ":5");
    let page = node.call("LEDGER.FIND w order");
    let cursor = page.strip_suffix(" p1").filter(|it| *it != "0").unwrap();
    let reply = node.call(&format!("LEDGER.FIND w order CURSOR {cursor}"));
    assert!(reply.starts_with("-ARCHIVED"), "{reply}");
}

#[test]
fn the_largest_journal_shrinks_first_unless_a_consumer_needs_it() {
    let mut harness = wallet();
    for (ledger, count) in [("held", 120), ("large", 60), ("small", 25)] {
        harness.run(&format!("LEDGER.OPEN {ledger} a EUR OVERDRAFT UNLIMITED"));
        harness.run(&format!("LEDGER.OPEN {ledger} b EUR"));
        for id in 0..count {
            let memo = "m".repeat(1000);
            harness.book(&format!("LEDGER.TRANSFER {ledger} {id} a b 1 MEMO {memo}"));
        }
    }
    harness.run("XGROUP CREATE hf-ledger:{held}:journal mail 0");
    assert!((200_000..230_000).contains(&harness.keyspace.journal_bytes()));
    let mut lengths = Vec::new();
    while shrink_largest_journal(&mut harness.engine(), |_| true) {
        let length = |it| harness.run(&format!("XLEN hf-ledger:{{{it}}}:journal"));
        lengths.push(["held", "large", "small"].map(length).join(""));
    }
    assert_eq!(lengths[..3], [":122:31:27", ":122:16:27", ":122:16:14"]);
    assert!(harness.keyspace.journal_bytes() < 33_000);

    let journal = "hf-ledger:{held}:journal";
    harness.run(&format!(
        "XREADGROUP GROUP mail me COUNT 50 NOACK STREAMS {journal} >"
    ));
    harness.pass_ms(1000);
    while shrink_largest_journal(&mut harness.engine(), |_| true) {}
    let length: u32 = harness.run(&format!("XLEN {journal}"))[1..]
        .parse()
        .unwrap();
    assert!((72..88).contains(&length), "{length}");
}
