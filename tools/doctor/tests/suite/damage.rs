//! Arbitrary damage to an RDB file never causes a panic, and keys reported as good are correct.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use holdfast_doctor::base::error::DoctorError;
use holdfast_doctor::base::progress::Interrupt;
use holdfast_doctor::base::report::KeyName;
use holdfast_doctor::inputs::rdb::{Method, RepairPaths, check, contents, repair};
use holdfast_engine::saved::FIELD_DEADLINES;
use holdfast_formats::Listpack;
use holdfast_formats::rdb::{Compression, KeyAttributes, RdbReader, RdbWriter, Record};
use proptest::prelude::*;

const KEYS: u32 = 120;

/// A file of strings, hashes, sets and sorted sets in two databases.
fn file() -> Vec<u8> {
    let mut writer = RdbWriter::new(Vec::new(), Compression::Lzf).expect("memory");
    writer.aux(b"redis-ver", b"7.0.15").expect("memory");
    for database in 0..2u64 {
        writer.select_db(database).expect("memory");
        writer.resize_db(u64::from(KEYS), 0).expect("memory");
        for number in 0..KEYS {
            put_key(&mut writer, number, database);
        }
    }
    writer.finish().expect("memory")
}

fn put_key(writer: &mut RdbWriter<Vec<u8>>, number: u32, database: u64) {
    let key = format!("kind{}:{number:04}", number % 4);
    let attributes = KeyAttributes {
        expires_at_ms: number
            .is_multiple_of(5)
            .then_some(1_900_000_000_000 + i64::from(number)),
        ..KeyAttributes::default()
    };
    let mut value = writer.key(key.as_bytes(), attributes).expect("memory");
    let text = |index: u32| {
        format!(
            "text {database} {number} {}",
            index.wrapping_mul(2_654_435_761)
        )
    };
    match number % 4 {
        0 => value.string(text(0).as_bytes()).expect("memory"),
        1 => {
            let mut hash = Listpack::new();
            for field in 0..4 {
                hash.push_back(format!("field {field}").as_bytes());
                hash.push_back(text(field).as_bytes());
            }
            value.hash_packed(hash.view()).expect("memory");
        }
        2 => {
            value.set_members(6).expect("memory");
            for member in 0..6 {
                value.member(text(member).as_bytes()).expect("memory");
            }
        }
        _ => {
            value.zset_pairs(5).expect("memory");
            for member in 0..5 {
                let score = f64::from(member) * 1.5;
                value
                    .scored(text(member).as_bytes(), score)
                    .expect("memory");
            }
        }
    }
    value.finish();
}

/// Repairs `bytes`. Returns the good keys, the suspect keys and the repair method.
fn repaired(
    bytes: &[u8],
) -> (
    BTreeMap<KeyName, u64>,
    BTreeMap<KeyName, u64>,
    Option<Method>,
) {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("bad.rdb");
    fs::write(&path, bytes).expect("a file");
    let interrupt = Interrupt::default();
    match check(&path, &interrupt) {
        // A damaged version digit can look like a future version.
        Err(DoctorError::Unsupported { .. }) => assert_ne!(bytes[..9], file()[..9]),
        checked => drop(checked.expect("the file can be read")),
    }
    let paths = RepairPaths {
        output: Some(folder.path().join("good.rdb")),
        suspects: Some(folder.path().join("suspects.rdb")),
        ..RepairPaths::default()
    };
    let report = repair(&path, &paths, &interrupt).expect("the file can be read");
    let read = |path: &Path| match path.exists() {
        true => contents(path).expect("a file").expect("outputs are good"),
        false => BTreeMap::new(),
    };
    let [good, suspects] = [paths.output, paths.suspects].map(|path| read(&path.expect("given")));
    (good, suspects, Some(report.method))
}

/// How many keys of `file` a repair of `bad` keeps, in any database.
fn kept(bad: &[u8]) -> usize {
    let (good, suspects, _) = repaired(bad);
    let names = good.keys().chain(suspects.keys());
    names.filter(|name| name.key.starts_with(b"kind")).count()
}

fn truth(bytes: &[u8]) -> BTreeMap<KeyName, u64> {
    let (good, ..) = repaired(bytes);
    assert_eq!(good.len(), 2 * KEYS as usize);
    good
}

#[test]
fn a_zeroed_range_loses_only_its_keys_and_their_neighbours() {
    let bytes = file();
    let truth = truth(&bytes);
    for (start, length) in [(500, 300), (3000, 64), (9000, 1000)] {
        let mut bad = bytes.clone();
        bad[start..start + length].fill(0);
        let (good, suspects, method) = repaired(&bad);
        assert_eq!(method, Some(Method::Collected));
        for (name, value) in &good {
            assert_eq!(truth.get(name), Some(value), "{name:?}");
        }
        let lost = truth.len() - good.len() - suspects.len();
        let shortest_record = 30;
        assert!(
            lost <= length / shortest_record + 2,
            "{lost} lost of {length} bytes"
        );
    }
}

/// Each case can mislead a repair into dropping many intact records.
#[test]
fn a_corrupt_length_or_type_loses_only_its_own_record() {
    let flips: [(&str, &[(usize, u8)]); 11] = [
        (
            "a key's length makes the next 17 records look like its members",
            &[(15922, 5), (16417, 5), (291, 6)],
        ),
        (
            "a string becomes a list of the next 200 records",
            &[(839, 0), (854, 0), (0, 0)],
        ),
        (
            "a key's length reaches over the next 25 records",
            &[(2933, 6), (4369, 5), (20980, 6)],
        ),
        (
            "the same, behind other damage",
            &[(3891, 2), (910, 7), (19959, 6), (2913, 7)],
        ),
        (
            "a sorted set's scores change their form",
            &[(4426, 0), (100, 3), (101, 4)],
        ),
        (
            "the third key, before keys have a known look",
            &[(233, 2), (3000, 3), (3501, 3)],
        ),
        ("the first key and another", &[(43, 0), (3000, 3)]),
        (
            "the size behind a selection",
            &[(18250, 6), (1984, 6), (12498, 7)],
        ),
        (
            "the last key of a database reaches into the next",
            &[(12354, 4), (13223, 1), (0, 0)],
        ),
        (
            "a database takes the number of the next",
            &[(28, 0), (0, 0), (0, 1)],
        ),
        (
            "a selection becomes an end mark",
            &[(12495, 0), (0, 0), (0, 1)],
        ),
    ];
    for (what, flips) in flips {
        let mut bad = file();
        for (at, bit) in flips {
            bad[*at] ^= 1u8 << bit;
        }
        let kept = kept(&bad);
        assert!(kept + flips.len() >= 2 * KEYS as usize, "{what}: {kept}");
    }
}

/// Field TTLs left in front of a different key would make the whole file fail to import.
#[test]
fn field_ttls_are_kept_or_dropped_with_their_hash() {
    let mut writer = RdbWriter::new(Vec::new(), Compression::None).expect("memory");
    for number in 0..KEYS {
        let name = format!("hash:{number}");
        writer
            .aux(FIELD_DEADLINES, name.as_bytes())
            .expect("memory");
        let key = writer.key(name.as_bytes(), KeyAttributes::default());
        let mut value = key.expect("memory");
        value.hash_pairs(1).expect("memory");
        value.pair(b"field", &[b'v'; 40]).expect("memory");
        value.finish();
    }
    let mut bad = writer.finish().expect("memory");
    let damaged = bad.len() / 2;
    bad[damaged..damaged + 100].fill(b'?');

    let folder = tempfile::tempdir().expect("a folder");
    let [path, output] = ["bad.rdb", "good.rdb"].map(|name| folder.path().join(name));
    fs::write(&path, &bad).expect("a file");
    let paths = RepairPaths {
        output: Some(output.clone()),
        ..RepairPaths::default()
    };
    repair(&path, &paths, &Interrupt::default()).expect("the file can be read");
    let good = fs::read(output).expect("it was written");
    let mut reader = RdbReader::new(good.as_slice(), None).expect("it is good");
    let (mut deadlines, mut keys) = (None, 0);
    while let Some(record) = reader.next_record().expect("it is good") {
        match record {
            Record::Aux { value, .. } => assert_eq!(deadlines.replace(value), None),
            Record::Key(record) => {
                assert_eq!(deadlines.take(), Some(record.key));
                keys += 1;
            }
            _ => {}
        }
    }
    assert!(keys < KEYS && keys > KEYS - 6, "{keys} keys");
}

#[test]
fn an_implausible_version_is_damage_and_a_future_one_is_unsupported() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("bad.rdb");
    let mut bad = file();
    // Too many changes for the checksum to correct.
    for at in [2000, 3000, 5000] {
        bad[at] ^= 1;
    }
    for (version, is_supported) in [(b"0210", true), (b"0015", true), (b"0082", false)] {
        bad[5..9].copy_from_slice(version);
        fs::write(&path, &bad).expect("a file");
        let checked = check(&path, &Interrupt::default());
        assert_eq!(checked.is_ok(), is_supported, "{checked:?}");
    }
    let (good, suspects, _) = repaired(&bad);
    let kept = good.len() + suspects.len();
    assert!(kept + 6 >= 2 * KEYS as usize, "{kept}");
}

#[test]
fn a_lost_header_is_found_again_by_the_checksum() {
    let bytes = file();
    let mut bad = bytes.clone();
    bad[..9].fill(0);
    let (good, _, method) = repaired(&bad);
    assert_eq!(method, Some(Method::Undone));
    assert_eq!(good, truth(&bytes));
}

#[test]
fn keys_after_an_overlong_first_record_are_recovered() {
    let mut bad = file();
    // Corrupt the first key's type, before any key pattern is learned, and a later length.
    for (at, bit) in [(21613, 0), (42, 2), (16217, 6)] {
        bad[at] ^= 1u8 << bit;
    }
    let kept = kept(&bad);
    assert!(kept + 3 >= 2 * KEYS as usize, "{kept}");
}

#[test]
fn keys_inside_an_overlong_member_are_recovered() {
    let mut bad = file();
    // A set's second length becomes 13,344, and its other members parse where that ends. With two
    // more changes, the checksum cannot correct it.
    assert!(bad[4714..].starts_with(b"\x0btext 0 46 0"));
    for (at, bit) in [(4714, 3), (0, 5), (3192, 0)] {
        bad[at] ^= 1u8 << bit;
    }
    let kept = kept(&bad);
    assert!(kept + 3 >= 2 * KEYS as usize, "{kept}");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn files_cut_anywhere_lose_what_is_cut_off_and_no_more(place: prop::sample::Index) {
        let bytes = file();
        let cut = place.index(bytes.len());
        let (good, suspects, _) = repaired(&bytes[..cut]);
        let truth = truth(&bytes);
        for (name, value) in &good {
            prop_assert_eq!(truth.get(name), Some(value));
        }
        let saved = good.len() + suspects.len();
        // A record is at most 200 bytes, and the file header at most 300.
        prop_assert!(saved >= cut.saturating_sub(300) / 200, "{} of {} bytes", saved, cut);
    }

    #[test]
    fn flipped_bits_never_panic_and_cost_few_keys(
        flips in proptest::collection::vec((any::<prop::sample::Index>(), 0u32..8), 1..12),
    ) {
        let bytes = file();
        let mut bad = bytes.clone();
        for (place, bit) in &flips {
            let at = place.index(bad.len());
            bad[at] ^= 1u8 << bit;
        }
        let kept = kept(&bad);
        let places: Vec<_> = flips.iter().map(|(at, bit)| (at.index(bad.len()), bit)).collect();
        prop_assert!(kept + 2 * flips.len() + 3 >= 2 * KEYS as usize, "{kept} kept after {places:?}");
    }

    #[test]
    fn random_bytes_never_panic(
        bytes in proptest::collection::vec(any::<u8>(), 0..4000),
        has_header: bool,
    ) {
        let header: &[u8] = if has_header { b"REDIS0011" } else { b"" };
        let (good, ..) = repaired(&[header, &bytes].concat());
        prop_assert!(good.len() < 100);
    }
}
