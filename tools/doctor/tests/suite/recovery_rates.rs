//! The recovery rate and the error rate of RDB repair.

use std::collections::HashSet;
use std::fs;
use std::ops::Range;

use holdfast_doctor::base::report::KeyName;
use holdfast_formats::rdb::{
    Compression, FileVersion, KeyAttributes, Part, RdbReader, RdbWriter, Record, Refused,
};

use crate::samples;
use crate::samples::{bundled_or_external, rows};
use crate::scoring::{Sample, Score};

/// At most one in this many good keys (0.05 %) may be wrong or absent from the original.
const KEYS_PER_ERROR_MIN: u64 = 2000;
const KEYS: u64 = 400;

#[test]
fn damaged_samples_are_repaired_within_the_limits() {
    let check = bundled_or_external::<fn()>(check_bundled, check_external);
    check();
}

fn check_external() {
    let mut sum = Score::default();
    for sample in Sample::all(&samples::path("public/corrupt")) {
        let score = sample.score();
        let is_cut = sample.fault.starts_with("trunc");
        assert!(
            !is_cut || (score.good == score.untouched && score.suspect_ghosts == 0),
            "{}: {score}",
            sample.path.display()
        );
        sum.add(&score);
    }
    eprintln!("{sum}");
    assert_eq!(sum.files, 402, "{sum}");
    assert!(sum.unwritten <= 34, "{sum}");
    assert_limits(&sum, 91);
}

/// These files have too few keys for meaningful rates, so only truncation is tested.
fn check_bundled() {
    for row in rows(&["generated"]) {
        check_cuts(&fs::read(samples::path(&row["file"])).expect("a sample"));
    }
}

#[test]
fn a_cut_leaves_every_whole_key_good_and_invents_none() {
    for name_of in [prefixed, uuid] {
        check_cuts(&file(name_of));
    }
}

fn check_cuts(bytes: &[u8]) {
    for part in 1..=20 {
        let at = bytes.len() * part / 21;
        let score = score(bytes, at..bytes.len(), &[]);
        assert_eq!(score.good, score.untouched, "cut at {at}: {score}");
        let errors = score.wrong + score.ghosts + score.suspect_ghosts;
        assert_eq!(errors, 0, "cut at {at}: {score}");
    }
}

#[test]
fn one_damaged_stretch_leaves_the_other_keys_good() {
    for name_of in [prefixed, uuid] {
        let sum = score_stretches(&file(name_of), 8);
        eprintln!("{sum}");
        // One offset destroys the header of the embedded RDB file, whose keys then make the rest
        // suspect.
        assert_limits(&sum, 85);
    }
}

#[test]
fn the_records_of_the_newest_servers_are_recovered_like_others() {
    let mut sum = Score::default();
    for name in ["redis-8.12.rdb", "valkey-9.2-paths.rdb"] {
        let bytes = fs::read(samples::newest(name)).expect("a fixture");
        check_cuts(&bytes);
        sum.add(&score_stretches(&bytes, 4));
    }
    eprintln!("{sum}");
    // One file has too few keys for the limit on errors.
    assert_limits(&sum, 85);
}

fn assert_limits(sum: &Score, good_percent_min: u64) {
    assert!(sum.good * 100 >= sum.untouched * good_percent_min, "{sum}");
    let errors = sum.wrong + sum.ghosts;
    assert!(errors * KEYS_PER_ERROR_MIN <= sum.written, "{sum}");
}

/// Zeroes, overwrites and removes byte ranges at `places` evenly spaced offsets.
fn score_stretches(bytes: &[u8], places: usize) -> Score {
    let mut sum = Score::default();
    for place in 1..=places {
        let at = bytes.len() * place / (places + 1);
        let garbage = |count| {
            (0..count)
                .map(|index| mix(at as u64 + index) as u8)
                .collect()
        };
        let stretches: [(usize, Vec<u8>); 4] = [
            (512, vec![0; 512]),
            (1000, garbage(1000)),
            (64, garbage(64)),
            (180, Vec::new()),
        ];
        for (length, with) in stretches {
            let score = score(bytes, at..bytes.len().min(at + length), &with);
            if score.good + 3 < score.untouched || score.wrong + score.ghosts > 0 {
                eprintln!("{length} bytes at {at}: {score}");
            }
            sum.add(&score);
        }
    }
    sum
}

/// Repairs a copy of `bytes` in which a range is replaced.
fn score(bytes: &[u8], range: Range<usize>, with: &[u8]) -> Score {
    let folder = tempfile::tempdir().expect("a folder");
    let [original, damaged] = ["original", "damaged"].map(|name| folder.path().join(name));
    fs::write(&original, bytes).expect("a file");
    let copy = [&bytes[..range.start], with, &bytes[range.end..]].concat();
    fs::write(&damaged, copy).expect("a file");
    Score::of(&damaged, &original, &keys_in(bytes, &range))
}

/// The keys whose records overlap a range.
fn keys_in(bytes: &[u8], range: &Range<usize>) -> HashSet<KeyName> {
    let mut reader = RdbReader::new(bytes, None).expect("an RDB file");
    let (mut keys, mut database) = (HashSet::new(), 0);
    loop {
        let start = reader.position();
        match reader.next_record().expect("intact") {
            Some(Record::SelectDb(number)) => database = number,
            Some(Record::Key(record)) => {
                let read = reader.read_value(&mut |_: Part<'_>| Ok::<(), Refused>(()));
                read.expect("intact");
                if start < range.end as u64 && reader.position() > range.start as u64 {
                    let key = record.key;
                    keys.insert(KeyName { database, key });
                }
            }
            Some(_) => {}
            None => return keys,
        }
    }
}

fn mix(number: u64) -> u64 {
    let number = (number ^ number >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let number = (number ^ number >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    number ^ number >> 31
}

fn prefixed(number: u64) -> String {
    format!("user:{number}")
}

fn uuid(number: u64) -> String {
    let (high, low) = (mix(number + 1), mix(!number));
    format!("{:08x}-{:08x}-{low:016x}", high >> 32, high as u32)
}

/// A file whose healthy values look like damage or like records: MessagePack, a hash with field
/// TTLs, and an RDB file with keys like its own.
fn file(name_of: fn(u64) -> String) -> Vec<u8> {
    let begin = || {
        let version = FileVersion::Redis(12);
        RdbWriter::for_version(Vec::new(), Compression::None, version).expect("memory")
    };
    let put = |writer: &mut RdbWriter<Vec<u8>>, number: u64, text: &[u8]| {
        let name = name_of(number);
        let key = writer.key(name.as_bytes(), KeyAttributes::default());
        let mut value = key.expect("memory");
        value.string(text).expect("memory");
        value.finish();
    };
    let mut backup = begin();
    (KEYS..KEYS + 40).for_each(|number| put(&mut backup, number, b"from an old backup"));
    let backup = backup.finish().expect("memory");

    let mut writer = begin();
    writer.select_db(0).expect("memory");
    writer.resize_db(KEYS + 1, 0).expect("memory");
    for number in 0..KEYS {
        let text = format!("customer number {}", mix(number));
        match number {
            150 => put(&mut writer, number, &backup),
            _ if number % 7 == 0 => put(
                &mut writer,
                number,
                &[b"\x81\xa4name\xd9", text.as_bytes()].concat(),
            ),
            _ => put(&mut writer, number, text.as_bytes()),
        }
        if number == 300 {
            put_hash_with_ttls(&mut writer);
        }
    }
    writer.finish().expect("memory")
}

fn put_hash_with_ttls(writer: &mut RdbWriter<Vec<u8>>) {
    let at_ms = 4_000_000_000_000;
    let key = writer.key(b"sessions", KeyAttributes::default());
    let mut value = key.expect("memory");
    value.expiring_pairs(200, at_ms).expect("memory");
    for number in 0..200 {
        let (field, ttl) = (
            format!("field{number}"),
            (number % 50 == 0).then_some(at_ms),
        );
        let pair = value.expiring_pair(field.as_bytes(), b"some value", ttl);
        pair.expect("memory");
    }
    value.finish();
}
