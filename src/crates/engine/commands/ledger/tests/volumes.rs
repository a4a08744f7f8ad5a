//! Old entries leave memory, and every command still answers from them.

mod gaps;

use std::collections::BTreeMap;
use std::io;

use holdfast_formats::rdb::StreamId;

use super::indexes::Indexes;
use super::values::{MIXED, all_spellings, old_level_wallet};
use super::{Harness, START_MS, old_wallet, uuid, wallet};
use crate::commands::ledger::{prepare, prepare_queued};
use crate::commands::random_tests::Random;
use crate::ledger::volumes;
use crate::ledger::{inspect, is_upkeep_due};
use holdfast_ledger::Summary;
use holdfast_ledger::journal::{Stored, entries_in};
use holdfast_ledger::volume::{self, Builder, Bytes, Files, Volume, VolumeName};
use holdfast_ledger::{EntryReader, Recall};

const JOURNAL: &str = "hf-ledger:{w}:journal";
/// Long enough to forget an id.
const MINUTE_MS: i64 = 60_000;

/// Does what a server does for a ledger with a tiny journal and a short memory.
pub(super) struct Node {
    pub(super) harness: Harness,
    pub(super) files: Folder,
    pub(super) indexes: Indexes,
}

#[derive(Default)]
pub(super) struct Folder(pub(super) BTreeMap<VolumeName, Vec<u8>>);

impl Files for Folder {
    fn open(&self, name: VolumeName) -> io::Result<Bytes<'_>> {
        Ok(volume::in_memory(
            self.0.get(&name).ok_or(io::ErrorKind::NotFound)?,
        ))
    }
}

impl Node {
    pub(super) fn of(mut harness: Harness) -> Self {
        let limits = &mut harness.keyspace.options.ledger;
        (limits.journal_bytes, limits.id_ms) = (1024, 1000);
        Self {
            harness,
            files: Folder::default(),
            indexes: Indexes::default(),
        }
    }

    /// `ann` pays `bob` a cent with each id of `uuid(0, number)`, and the ledger forgets them.
    pub(super) fn with_old_payments(count: u32) -> Self {
        let mut node = Self::of(wallet());
        node.pay(count);
        node.pass_ms(MINUTE_MS);
        node
    }

    pub(super) fn pay(&mut self, count: u32) {
        for number in 0..count {
            self.harness.book(&format!(
                "LEDGER.TRANSFER w {} ann bob 0.01 REF r{number}",
                uuid(0, number)
            ));
        }
    }

    pub(super) fn pass_ms(&mut self, ms: i64) {
        self.harness.pass_ms(ms);
        let volumes = &mut self.harness.keyspace.volumes;
        for unwritten in Vec::from_iter(volumes.to_write().cloned()) {
            let (volume, file) = (unwritten.volume, unwritten.file());
            assert_eq!(
                self.harness.replica.volumes.get(&volume).unwrap().file(),
                file
            );
            self.files.0.insert(volume.name(), file.into_owned());
            volumes.note_written(&volume);
        }
        volumes.release();
    }

    /// Prepares a line, and reads what it asks for. Returns whether it has asked.
    fn read_for(&mut self, line: &str) -> bool {
        let words = Vec::from_iter(line.split(' ').map(str::as_bytes));
        prepare(&self.harness.keyspace, self.harness.database, &words);
        let recall = self.harness.keyspace.ledger_recall.get_mut();
        let has_questions = recall.has_questions();
        recall.read(&self.indexes.beside(&self.files));
        has_questions
    }

    pub(super) fn call(&mut self, line: &str) -> String {
        assert!((0..4).any(|_| !self.read_for(line)), "{line} keeps asking");
        let reply = self.harness.texts(line);
        *self.harness.keyspace.ledger_recall.get_mut() = Recall::default();
        reply
    }

    pub(super) fn summary(&self) -> Summary {
        inspect(
            &self.harness.keyspace,
            self.harness.database,
            b"w",
            Summary::of,
        )
        .unwrap()
    }

    pub(super) fn entries(&self) -> Vec<Stored<'static>> {
        let mut reader = inspect(
            &self.harness.keyspace,
            self.harness.database,
            b"w",
            EntryReader::of,
        )
        .unwrap();
        let mut all: Vec<Stored<'static>> = Vec::new();
        loop {
            let block = reader
                .block_after(all.last().map_or(StreamId::MIN, |it| it.id), &self.files)
                .unwrap();
            if block.is_empty() {
                return all;
            }
            all.extend(
                entries_in(&block)
                    .unwrap()
                    .into_iter()
                    .map(Stored::into_owned),
            );
        }
    }
}

/// Any call or question. Most use a new id, and the others one of any age.
fn draw(random: &mut Random, ids: &mut Vec<String>, earlier: &[String], after_ms: i64) -> String {
    let number = ids.len() as u32;
    let new = match random.below(8) {
        0 => format!("order:{number}"),
        _ => uuid(after_ms, number),
    };
    ids.push(new.clone());
    let recent = ids[ids.len() - 1 - random.index(ids.len().min(12))]
        .to_uppercase()
        .replace("ORDER", "order");
    let any = ids[random.index(ids.len())].clone();
    let old = if random.below(2) == 0 { recent } else { any };
    let (amount, reference) = (random.below(9) + 1, random.below(40));
    let (account, ms) = (
        ["ann", "bob"][random.index(2)],
        START_MS + random.below(after_ms as u64).cast_signed(),
    );
    match random.below(20) {
        0..3 => format!(
            "LEDGER.TRANSFER w {new} cash ann {amount} AND ann bob 1 REF r{reference} DATE 2026-01-0{amount}"
        ),
        3 => format!("LEDGER.TRANSFER w {new} ann bob {amount}0 MEMO large"),
        4 => format!("LEDGER.HOLD w {new} cash bob {amount} REF r{reference}"),
        5 => format!("LEDGER.HOLD w {new} cash bob {amount} PX {amount}000"),
        6 | 7 => format!(
            "LEDGER.TRANSFER w {new} cash bob {} AGAINST {old}",
            amount / 4 + 1
        ),
        8 => format!(
            "LEDGER.CAPTURE w {old}{}",
            ["", " 0", " 1"][random.index(3)]
        ),
        9 => format!("LEDGER.VOID w {old}"),
        10 => format!("LEDGER.REVERSE w {new} {old} FORCE"),
        11 => format!(
            "LEDGER.REVERSE w {new} {old} AMOUNTS {}",
            ["1 0.5", "2 2 0"][random.index(2)]
        ),
        12 | 13 => format!("LEDGER.GET w {old}"),
        14 => format!("LEDGER.FIND w r{reference} COUNT {amount}"),
        15 => format!("LEDGER.STATEMENT w {account} TO {ms} COUNT {amount}"),
        16 => format!("LEDGER.BALANCE w {account} AT {ms}"),
        _ => earlier[random.index(earlier.len())].clone(),
    }
}

#[test]
fn a_ledger_with_volumes_answers_like_one_that_forgets_nothing() {
    let (mut lean, mut whole, mut random) =
        (Node::of(wallet()), Node::of(wallet()), Random(0x5eed));
    whole.harness.keyspace.options.ledger = Default::default();
    let (mut ids, mut lines, mut too_old_count) =
        (Vec::new(), vec!["LEDGER.GET w in".to_owned()], 0);
    for step in 1..6000 {
        lean.pass_ms(50);
        whole.pass_ms(50);
        if step % 100 == 0 {
            lean.merge_indexes();
        }
        let line = draw(&mut random, &mut ids, &lines, 50 * step);
        let reply = lean.call(&line);
        if reply.starts_with("-TOOOLD") {
            let id = line.split(' ').nth(2).unwrap();
            let state = whole.call(&format!("LEDGER.GET w {id}"));
            assert!(
                state.contains("$-1") && !state.contains("time"),
                "{line}: {state}"
            );
            too_old_count += 1;
        } else {
            assert_eq!(reply, whole.call(&line), "{line}");
        }
        lines.push(line);
    }
    let summary = lean.summary();
    assert!(
        too_old_count > 100 && summary.volumes.len() > 100,
        "{too_old_count} {summary:?}"
    );
    assert!(summary.journal_bytes < 16 << 10 && lean.harness.keyspace.volumes.is_empty());
    assert_eq!(lean.entries(), whole.entries());
}

#[test]
fn a_reversal_counts_what_went_back_while_it_waited_for_the_disk() {
    let mut node = Node::with_old_payments(50);
    let reverse = |id: &str| format!("LEDGER.REVERSE w {id} {}", uuid(0, 1));
    while node.read_for(&reverse("slow")) {}
    let waiting = node.harness.keyspace.ledger_recall.take();
    assert!(node.call(&reverse("fast")).starts_with("17"));
    for number in 0..50 {
        node.harness
            .book(&format!("LEDGER.TRANSFER w {number} cash bob 1"));
        node.pass_ms(1);
    }
    node.harness.keyspace.ledger_recall.replace(waiting);
    assert!(
        node.harness
            .texts(&reverse("slow"))
            .starts_with("-REFUSED exceeds")
    );
}

#[test]
fn a_command_that_was_not_prepared_changes_nothing() {
    let (mut node, id) = (Node::with_old_payments(50), uuid(0, 1));
    node.harness.expect_starts(&[
        (
            &format!("LEDGER.TRANSFER w {id} ann bob 0.01 REF r1"),
            "-ARCHIVED",
            false,
        ),
        (&format!("LEDGER.VOID w {id}"), "-ARCHIVED", false),
        (&format!("LEDGER.REVERSE w r {id}"), "-ARCHIVED", false),
        ("LEDGER.STATEMENT w bob", "-ARCHIVED", false),
        ("LEDGER.FIND w r1", "-ARCHIVED", false),
        (&format!("XTRIM {JOURNAL} MAXLEN 0"), ":0", false),
    ]);
    assert!(!node.read_for(&format!(
        "LEDGER.TRANSFER w {} ann bob 1",
        uuid(MINUTE_MS, 0)
    )));
}

#[test]
fn no_damage_of_a_volume_gives_a_wrong_answer() {
    let (mut node, id) = (Node::with_old_payments(20), uuid(0, 1));
    let lines = [
        format!("LEDGER.GET w {id}"),
        "LEDGER.FIND w r1".into(),
        "LEDGER.STATEMENT w bob".into(),
    ];
    let right = lines.clone().map(|it| node.call(&it));
    let name = node.summary().volumes[0].name();
    let good = node.files.0[&name].clone();
    for at in 0..good.len() {
        let mut flipped = good.clone();
        flipped[at] ^= 1 << (at % 8);
        for bytes in [&flipped, &good[..at]] {
            assert!(volume::verify(bytes).is_err(), "{at}");
            node.files.0.insert(name, bytes.to_vec());
            for (line, right) in lines.iter().zip(&right) {
                let reply = node.call(line);
                assert!(
                    reply == *right || reply.starts_with("-IOERR"),
                    "{at} {line}: {reply}"
                );
            }
        }
    }
    node.files.0.remove(&name);
    assert!(
        node.call(&format!("LEDGER.VOID w {id}"))
            .starts_with("-IOERR the volume")
    );
}

#[test]
fn entries_stay_until_every_consumer_has_acknowledged_them() {
    let mut node = Node::of(wallet());
    node.harness.run(&format!("XGROUP CREATE {JOURNAL} mail 0"));
    node.harness
        .run(&format!("XGROUP CREATE {JOURNAL} holdfast-journal 0"));
    node.pay(50);
    node.pass_ms(1);
    assert!(!is_upkeep_due(&node.harness.keyspace));
    node.harness
        .run(&format!("XREADGROUP GROUP mail me STREAMS {JOURNAL} >"));
    node.pass_ms(1000);
    let summary = node.summary();
    assert_eq!(
        (summary.volumes.len(), summary.holding_group),
        (0, Some(b"mail".to_vec()))
    );
    for entry in node.entries() {
        node.harness
            .run(&format!("XACK {JOURNAL} mail {}", entry.id));
    }
    node.pass_ms(1000);
    let summary = node.summary();
    assert!(
        summary.volumes.len() > 3 && summary.holding_group.is_none(),
        "{summary:?}"
    );
    assert_eq!(
        volumes::named_by(&node.harness.keyspace).len(),
        summary.volumes.len()
    );
    node.harness.run("LEDGER.DROP w");
    assert_eq!(volumes::named_by(&node.harness.keyspace), []);
}

pub(super) fn file_of(entries: &[Stored<'_>]) -> (Volume, Vec<u8>) {
    let mut builder = Builder::default();
    entries.iter().for_each(|it| builder.push(it));
    builder.finish().unwrap()
}

#[test]
fn an_archive_of_an_old_ledger_answers_again_as_volumes() {
    let (mut node, id) = (Node::of(old_wallet()), uuid(0, 1));
    let (hold, entry) = node.harness.replay_old("capture")[0];
    let archive = node.entries();
    node.harness.replay_old("capture is archived and forgotten");
    node.pass_ms(1);
    assert!(node.call("LEDGER.GET w in").starts_with("state booked"));

    let before = archive[3].id.to_string();
    for (entries, next) in [(&archive[3..], "+"), (&archive[..3], &before)] {
        assert!(
            node.call(&format!("LEDGER.VOID w {}", uuid(0, 2)))
                .starts_with("-ARCHIVED")
        );
        let words = [
            b"LEDGER.VOLUME",
            &b"w"[..],
            &file_of(entries).1,
            b"BEFORE",
            next.as_bytes(),
        ];
        assert_eq!(node.harness.run_words(&words), "+OK");
        assert!(node.harness.run_words(&words).starts_with("-CONFLICT"));
        node.pass_ms(1);
    }
    assert_eq!((node.summary().missing_count, node.entries()), (0, archive));
    assert_eq!(node.call(hold), entry);
    assert!(
        node.call(&format!("LEDGER.VOID w {}", uuid(0, 2)))
            .starts_with("-TOOOLD")
    );
    assert!(
        node.call(&format!("LEDGER.REVERSE w r {id}"))
            .starts_with("17")
    );
    assert_eq!(node.call("LEDGER.BALANCE w bob"), "0.00");
}

#[test]
fn a_reference_is_found_in_any_spelling_at_any_age() {
    let (mut node, references) = (Node::of(old_level_wallet()), all_spellings());
    let mut ids = Vec::new();
    for round in ["old", "new"] {
        for (number, reference) in references.iter().enumerate() {
            ids.insert(0, format!("{round}{number}"));
            let line = format!("LEDGER.TRANSFER w {} cash bob 1 REF {reference}", ids[0]);
            node.harness.book(&line);
        }
        node.harness.upgrade();
    }
    for count in [0, 40] {
        node.pay(count);
        for reference in references.iter().filter(|it| !it.starts_with('"')) {
            let found = node.call(&format!("LEDGER.FIND w {reference}"));
            assert_eq!(found, format!("0 {}", ids.join(" ")), "{reference}");
        }
        node.pass_ms(1);
    }
    assert!(
        !node
            .harness
            .texts(&format!("XRANGE {JOURNAL} - +"))
            .contains(MIXED)
    );
    let found = node.call(&format!("LEDGER.FIND w {}", references[0]));
    assert_eq!(found, format!("0 {}", ids.join(" ")));
}

#[test]
fn a_forgotten_uuid_answers_to_its_ulid() {
    let mut node = Node::with_old_payments(40);
    let resend = |id: &str| format!("LEDGER.TRANSFER w {id} ann bob 0.01 REF r1");
    let (ulid, entry) = (
        "01HF7YAT00FAY8VVR000000001",
        node.call(&resend(&uuid(0, 1))),
    );
    assert_eq!(node.call(&resend(ulid)), entry);
    assert!(
        node.call(&format!("LEDGER.VOID w {ulid}"))
            .starts_with("-CONFLICT")
    );
    node.call(&format!("LEDGER.REVERSE w back {ulid}"));
    assert_eq!(node.call("LEDGER.BALANCE w bob"), "0.39");
}

#[test]
fn a_transaction_may_end_an_old_hold_and_then_refer_to_it() {
    for (line, start) in [
        ("LEDGER.REVERSE w back h", "1"),
        (
            "LEDGER.TRANSFER w parcel ann bob 1 AGAINST h",
            "-REFUSED spent",
        ),
    ] {
        let mut node = Node::of(wallet());
        node.harness.book("LEDGER.HOLD w h ann bob 5");
        node.pay(40);
        node.pass_ms(1);
        assert!(!node.read_for(line), "{line}");
        let words = Vec::from_iter(line.split(' ').map(str::as_bytes));
        prepare_queued(&node.harness.keyspace, node.harness.database, &words);
        node.harness
            .keyspace
            .ledger_recall
            .get_mut()
            .read(&node.files);
        node.harness.book("LEDGER.CAPTURE w h");
        node.harness.expect_starts(&[(line, start, true)]);
    }
}
