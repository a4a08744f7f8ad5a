//! Tests of seeking, skipping values, and salvaging damaged values.

use std::assert_matches;
use std::io::Cursor;

use super::model::Builder;
use crate::Listpack;
use crate::rdb::{
    Checksum, Completeness, Compression, KeyAttributes, RdbReader, RdbWriter, Record, SalvagedKind,
};
use crate::samples::{bundled_or_external, files};

/// Where each record of a good file begins.
fn starts(bytes: &[u8]) -> Vec<u64> {
    let mut reader = RdbReader::new(bytes, None).expect("a good file");
    let mut starts = vec![reader.position()];
    while let Some(record) = reader.next_record().expect("a good file") {
        if let Record::Key(_) = record {
            reader
                .read_value(&mut Builder::default())
                .expect("a good file");
        }
        starts.push(reader.position());
    }
    starts
}

/// Seeks to each of `starts` in reverse order and skips one record. Returns the end offsets.
fn starts_again(bytes: &[u8], starts: &[u64]) -> Vec<u64> {
    let whole = RdbReader::new(bytes, None).expect("a good file");
    let (version, dialect) = (whole.version(), whole.dialect());
    let mut reader = RdbReader::resume(Cursor::new(bytes), None, 0, version, dialect);
    let mut again = vec![];
    for start in starts.iter().rev() {
        reader.seek(*start).expect("memory");
        match reader.next_record().expect("a good file") {
            Some(Record::Key(_)) => reader.pass_over_value().expect("a good file"),
            Some(_) => {}
            None => assert_eq!(reader.checksum(), Some(Checksum::NotCompared)),
        }
        again.push(reader.position());
    }
    again.reverse();
    again
}

fn file_of(write: impl FnOnce(&mut RdbWriter<Vec<u8>>)) -> Vec<u8> {
    let mut writer = RdbWriter::new(Vec::new(), Compression::Lzf).expect("memory");
    write(&mut writer);
    writer.finish().expect("memory")
}

fn put_hash(writer: &mut RdbWriter<Vec<u8>>, key: &str, hash: &Listpack) {
    let mut value = writer
        .key(key.as_bytes(), KeyAttributes::default())
        .expect("memory");
    value.hash_packed(hash.view()).expect("memory");
    value.finish();
}

#[test]
fn skipping_finds_the_end_of_every_value_in_every_version() {
    let mut checked = 0;
    for file in files(&["gen"], ".rdb") {
        let bytes = std::fs::read(&file).expect("a sample");
        let starts = starts(&bytes);
        let Some((_, records)) = starts.split_last() else {
            continue;
        };
        let (first, ends) = starts.split_first().expect("not empty");
        assert!(*first == 9);
        let again = starts_again(&bytes, records);
        assert_eq!(
            again[..again.len() - 1],
            ends[..ends.len() - 1],
            "{}",
            file.display()
        );
        checked += 1;
    }
    assert!(
        checked >= bundled_or_external(4, 21),
        "only {checked} files"
    );
}

#[test]
fn salvage_ignores_redundant_fields_of_a_packed_block() {
    let mut hash = Listpack::new();
    for text in ["field", "value", "number", "12345"] {
        hash.push_back(text.as_bytes());
    }
    let file = file_of(|writer| put_hash(writer, "h", &hash));
    let at = file
        .windows(hash.bytes().len())
        .position(|window| window == hash.bytes())
        .expect("not compressed");
    // Damage the total size, the count, the first back length, and the first string's length.
    for (offset, want) in [(0, 4), (4, 4), (12, 4), (6, 0)] {
        let mut bad = file.clone();
        bad[at + offset] ^= 0x3f;
        let mut reader = RdbReader::new(bad.as_slice(), None).expect("the header is good");
        let record = reader.next_record().expect("the key is good");
        assert_matches!(record, Some(Record::Key(_)));
        let salvaged = reader
            .salvage_value(u64::MAX, 1 << 20)
            .expect("a collection");
        assert_eq!(salvaged.kind, SalvagedKind::Hash);
        assert_eq!(salvaged.elements.len(), want, "{offset}");
        let whole = salvaged.completeness == Completeness::Whole;
        assert_eq!(whole, want == 4, "{offset}");
    }
}

#[test]
fn salvage_returns_the_elements_before_the_damage_within_its_limits() {
    let file = file_of(|writer| {
        let key = writer.key(b"s", KeyAttributes::default());
        let mut value = key.expect("memory");
        value.set_members(3).expect("memory");
        for member in ["one", "two", "three"] {
            value.member(member.as_bytes()).expect("memory");
        }
        value.finish();
    });
    let at = file.windows(5).position(|window| window == b"three");
    let cut = &file[..at.expect("not compressed") + 2];
    let behind_one = file.windows(3).position(|window| window == b"two");
    let behind_one = behind_one.expect("not compressed") as u64 - 1;
    for (until, bytes_max, want) in [
        (u64::MAX, 1 << 20, 2),
        (u64::MAX, 30, 1),
        (u64::MAX, 0, 0),
        (behind_one, 1 << 20, 1),
        (behind_one - 1, 1 << 20, 0),
    ] {
        let mut reader = RdbReader::new(cut, None).expect("the header is good");
        reader.next_record().expect("the key is good");
        let salvaged = reader
            .salvage_value(until, bytes_max)
            .expect("a collection");
        assert_eq!(salvaged.elements.len(), want);
        assert_eq!(salvaged.completeness, Completeness::Part);
    }
}

#[test]
fn salvage_of_a_packed_block_stops_at_the_end_offset() {
    let file = b"REDIS0011\x14\x01s\x0d\x0d\0\0\0\x02\0\x81a\x02\x81b\x02\xff";
    for (excess, want) in [(0, 2), (1, 2), (2, 1), (5, 0)] {
        let mut reader = RdbReader::new(&file[..], None).expect("the header is good");
        reader.next_record().expect("the key is good");
        let salvaged = reader
            .salvage_value(file.len() as u64 - excess, 1 << 20)
            .expect("a set");
        assert_eq!(salvaged.elements.len(), want, "{excess}");
        assert_eq!(salvaged.completeness == Completeness::Whole, excess == 0);
    }
}
