//! Loading in sections gives what loading in one piece gives, or nothing.

use std::io::Write as _;

use holdfast_engine::Keyspace;
use holdfast_engine::batch::BatchId;
use holdfast_engine::keyspace::{DatabaseIndex, Entry};
use holdfast_engine::level::FormatLevel;
use holdfast_formats::rdb::{Compression, KeyAttributes, RdbWriter};
use holdfast_raft::{Membership, SnapshotPosition};

use super::*;
use crate::storage::snapshot::position::{LogPosition, Summary};

const KEYS_COUNT: u64 = 6000;

/// A snapshot of two databases, in which every third key has a TTL. `key_of` gets a key's number and
/// its position in the file, and returns its name and value.
fn snapshot(key_of: impl Fn(u64, u64) -> (String, Vec<u8>)) -> io::Result<Vec<u8>> {
    let mut writer = RdbWriter::with_block_marks(Vec::new(), Compression::None)?;
    let position = LogPosition {
        log_id: [7; 16],
        position: SnapshotPosition {
            index: 9,
            term: 1,
            membership: Membership::default(),
            membership_index: 0,
            membership_term: 0,
        },
        batch: BatchId::default(),
        log_time_ms: 1,
        hash_seed: 0,
    };
    position.write(FormatLevel::ONE, &mut writer)?;
    let mut database = 0;
    for number in 0..KEYS_COUNT {
        writer.mark_block_if_due(database)?;
        if number == KEYS_COUNT / 3 {
            database = 1;
            writer.select_db(database)?;
        }
        let attributes = KeyAttributes {
            expires_at_ms: (number % 3 == 1).then_some(1_000_000 - number as i64),
            ..KeyAttributes::default()
        };
        let (name, bytes) = key_of(number, writer.position());
        let mut value = writer.key(name.as_bytes(), attributes)?;
        value.string(&bytes)?;
        value.finish();
    }
    writer.mark_block(database)?;
    let summary = Summary {
        keys_count: KEYS_COUNT,
        digest: String::new(),
    };
    summary.write(&mut writer)?;
    writer.finish()
}

fn ordinary(number: u64, _: u64) -> (String, Vec<u8>) {
    (format!("key {number}"), format!("{number:-<100}").into())
}

fn empty() -> Replacement {
    Keyspace::new(2, Encodings::default(), 1).replacement()
}

fn in_sections(bytes: &[u8], count: u64) -> Option<Replacement> {
    let mut file = tempfile::tempfile().expect("a temporary file");
    file.write_all(bytes).expect("room");
    let progress = LoadProgress::default();
    let (data, metadata) = load(&file, count, &Encodings::default(), &progress, &empty())?;
    assert_eq!(metadata.position.position.index, 9);
    assert_eq!(progress.keys_count.into_inner(), KEYS_COUNT);
    assert_eq!(progress.read_bytes.into_inner(), bytes.len() as u64);
    Some(data)
}

fn in_one_piece(bytes: &[u8]) -> Replacement {
    let (size, mut data) = (bytes.len() as u64, empty());
    let mut decoder = Decoder::new(bytes, size, &Encodings::default()).expect("a header");
    fill(&mut decoder, None, &mut data, &LoadProgress::default()).expect("intact");
    decoder.end_file(size).expect("intact");
    data
}

/// The digest, and what the indexes of each database say.
fn describe(data: &Replacement) -> String {
    let keyspace = data.keyspace();
    let databases = [0, 1].map(DatabaseIndex).map(|index| {
        let first = keyspace.first_to_expire(index).map(Entry::key);
        let mut scanned = 0;
        keyspace.scan(index, 0, usize::MAX, &mut |_| scanned += 1);
        let counts = [keyspace.len(index), keyspace.volatile_len(index), scanned];
        (counts, keyspace.mean_ttl_ms(index), first)
    });
    format!("{} {databases:?}", data.digest())
}

#[test]
fn any_number_of_sections_gives_the_same_keyspace() {
    let bytes = snapshot(ordinary).expect("memory");
    let whole = describe(&in_one_piece(&bytes));
    for count in [2, 3, 7, 40] {
        let loaded = in_sections(&bytes, count).expect("intact");
        assert_eq!(describe(&loaded), whole, "{count} sections");
    }
}

#[test]
fn a_changed_byte_or_a_missing_end_is_noticed() {
    let bytes = snapshot(ordinary).expect("memory");
    let ends = bytes.len() - 10..bytes.len();
    for at in (0..bytes.len()).step_by(49_999).chain(ends) {
        let mut changed = bytes.clone();
        changed[at] ^= 2;
        assert!(in_sections(&changed, 3).is_none(), "changed at {at}");
        assert!(in_sections(&bytes[..at], 3).is_none(), "cut at {at}");
    }
}

#[test]
fn a_key_in_two_sections_is_noticed() {
    let twice = |number, at| match number {
        2000 | 5999 => ("twice".to_owned(), b"x".to_vec()),
        _ => ordinary(number, at),
    };
    assert!(in_sections(&snapshot(twice).expect("memory"), 2).is_none());
}

#[test]
fn a_value_that_looks_like_a_block_checksum_starts_no_section() {
    let forge = |number: u64, at: u64| {
        // The TTL, the type, the name with its length, and the length of the value.
        let value_at = at + 9 * u64::from(number % 3 == 1) + 1 + 5 + 2;
        let mark = BlockMark {
            start: at,
            length: value_at - at,
            keys: 0,
            database: 1,
            checksum: 0,
        };
        let value = [b"\xfa\x08hf-block\x40\x54", mark.encode().as_bytes()].concat();
        (format!("k{number:03x}"), value)
    };
    let bytes = snapshot(forge).expect("memory");
    assert!(in_sections(&bytes, 2).is_none());
    assert_eq!(in_one_piece(&bytes).keyspace().keys_count(), KEYS_COUNT);
}
