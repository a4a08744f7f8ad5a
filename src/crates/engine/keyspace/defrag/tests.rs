//! Tests passes with an allocator that has each block alone in a sparse page.

use super::*;
use crate::captured::CapturedKeys;
use crate::commands::testing::Harness;
use crate::digest::{self, Digest};
use crate::keyspace::{DatabaseIndex, Walk};
use crate::relocate::{Page, STEP_BYTES};

const BLOCK_BYTES: usize = 1024;

fn sparse(block: Block<'_>) -> Option<Page> {
    Some(Page {
        address: block.as_ptr().addr(),
        block_bytes: BLOCK_BYTES,
        used_bytes: BLOCK_BYTES,
        bytes: 64 * BLOCK_BYTES,
    })
}

fn full(block: Block<'_>) -> Option<Page> {
    sparse(block).map(|page| Page {
        used_bytes: page.bytes,
        ..page
    })
}

fn run_pass(keyspace: &mut Keyspace, find_page: FindPage) -> Counts {
    let (mut pass, mut counts) = (DefragPass::new(find_page), Counts::default());
    while pass.step(keyspace, &mut counts) {}
    counts
}

fn write(harness: &mut Harness, line: &str) {
    let words: Vec<_> = line.split(' ').map(str::as_bytes).collect();
    let changes_before = harness.keyspace.changes_count;
    harness.execute_unreplicated(&words);
    assert!(harness.keyspace.changes_count > changes_before, "{line}");
}

fn all_encodings() -> Harness {
    let mut harness = Harness::new();
    let text = "x".repeat(40);
    for count in [1, 50, 3000] {
        write(&mut harness, &format!("JSON.SET json{count} $ []"));
        for n in 1..=count {
            for line in [
                format!("SET key{n} {text} EX {n}"),
                format!("APPEND string{count} {text}"),
                format!("HSET hash{count} f{n} {text}"),
                format!("HSETEX expiring{count} EX {n} FIELDS 1 f{n} {text}"),
                format!("SADD integers{count} {n}"),
                format!("SADD set{count} m{n}"),
                format!("ZADD zset{count} {n} {text}{n}"),
                format!("RPUSH list{count} {text}{n}"),
                format!("XADD stream{count} {n} f {text}"),
                format!("TS.ADD series{count} {n} 1"),
                format!(r#"JSON.ARRAPPEND json{count} $ {{"{text}":"{text}"}}"#),
            ] {
                write(&mut harness, &line);
            }
        }
    }
    harness
}

#[test]
fn a_pass_moves_every_encoding_and_changes_nothing() {
    let mut harness = all_encodings();
    harness.wait_ms(60_000);
    let state = |keyspace: &Keyspace| {
        let keys: BTreeSet<_> = (keyspace.databases[0].iter())
            .map(|it| {
                (
                    it.key().to_vec(),
                    it.access(),
                    it.allocated_bytes(),
                    it.value().encoding_name(),
                )
            })
            .collect();
        (digest::of_keyspace(keyspace), keyspace.changes_count, keys)
    };
    let before = state(&harness.keyspace);
    assert_eq!(run_pass(&mut harness.keyspace, full).hits, 0);
    let counts = run_pass(&mut harness.keyspace, sparse);
    assert_eq!(counts.key_hits, harness.keyspace.keys_count());
    assert_eq!(state(&harness.keyspace), before);
    harness.keyspace.check_indexes("");
}

#[test]
fn fields_keep_their_order() {
    let mut harness = all_encodings();
    let fields = |keyspace: &Keyspace| {
        let entry = keyspace.peek(DatabaseIndex(0), keyspace.key(b"hash3000"));
        let crate::value::ValueRef::Hash(hash) = entry.unwrap().value() else {
            panic!("it is a hash");
        };
        format!("{:?}", hash.iter().collect::<Vec<_>>())
    };
    let before = fields(&harness.keyspace);
    run_pass(&mut harness.keyspace, sparse);
    assert_eq!(fields(&harness.keyspace), before);
}

#[test]
fn steps_are_bounded_within_one_slot_and_within_one_value() {
    const COUNT: u64 = 20_000;
    for template in ["SET {tag}# v", "HSET hash # v", "SADD set m#"] {
        let mut harness = Harness::new();
        for n in 0..COUNT {
            write(&mut harness, &template.replace('#', &n.to_string()));
        }
        let (mut pass, mut counts) = (DefragPass::new(sparse), Counts::default());
        let mut hits = 0;
        while pass.step(&mut harness.keyspace, &mut counts) {
            assert!(
                counts.hits as usize <= STEP_BYTES / BLOCK_BYTES,
                "{template}"
            );
            hits += std::mem::take(&mut counts).hits;
        }
        assert!(hits > COUNT, "{template}: {hits}");
    }
}

#[test]
fn a_pass_ends_although_its_value_is_replaced() {
    for line in ["SET hash v", "DEL hash", "FLUSHALL"] {
        let mut harness = Harness::new();
        for n in 0..3000 {
            write(&mut harness, &format!("HSET hash {n} v"));
        }
        let mut pass = DefragPass::new(sparse);
        pass.step(&mut harness.keyspace, &mut Counts::default());
        assert!(pass.within_value.is_some());
        write(&mut harness, line);
        assert!((0..100).any(|_| !pass.step(&mut harness.keyspace, &mut Counts::default())));
    }
}

#[test]
fn a_snapshot_in_progress_gets_each_key_once() {
    let keyspace = &mut all_encodings().keyspace;
    let before = digest::of_keys(keyspace);
    keyspace.begin_capture(usize::MAX);
    while keyspace.walk_capture(300) != Walk::Done {
        run_pass(keyspace, sparse);
    }
    run_pass(keyspace, sparse);
    let captured = keyspace.take_captured(CapturedKeys::default());
    let digests = captured.iter().map(|key| key.digest());
    assert_eq!(digests.fold(Digest::default(), Digest::plus), before);
}
