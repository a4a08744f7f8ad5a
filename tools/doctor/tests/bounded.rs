//! Replays and comparisons that exceed `--memory` give the same results. Those that cannot be
//! partitioned fail with an error that names the limit.

use std::assert_matches;
use std::fs;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

use holdfast_doctor::base::error::DoctorError;
use holdfast_doctor::base::memory_bound::{Bytes, MemoryBound};
use holdfast_doctor::base::os_memory::{Counting, used_bytes};
use holdfast_doctor::base::progress::Interrupt;
use holdfast_doctor::base::text_options::TextOptions;
use holdfast_doctor::encode::format::Form;
use holdfast_doctor::inputs::aof;
use holdfast_doctor::inputs::aof::salvage::SalvageOptions;
use holdfast_doctor::inputs::rdb::RepairPaths;
use holdfast_doctor::model::{Item, digest};
use holdfast_doctor::ops::convert::{Changes, Conversion};
use holdfast_doctor::ops::diff::diff;
use holdfast_doctor::ops::selection::Selection;
use holdfast_doctor::ops::source::Source;
use holdfast_formats::rdb::{Compression, KeyAttributes, RdbWriter};

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// The smallest limit that `--memory` accepts.
const BOUND: MemoryBound = MemoryBound {
    bytes_max: Bytes(16 << 20),
};
/// Enough keys to exceed the memory that `BOUND` allows for keys.
const KEYS: u32 = 40_000;

/// Serializes the tests, and must be taken first in each. Memory is counted per process, so
/// concurrent tests would distort each other's limits.
fn alone() -> MutexGuard<'static, ()> {
    static TURN: Mutex<()> = Mutex::new(());
    TURN.lock().unwrap_or_else(PoisonError::into_inner)
}

fn command(text: &mut Vec<u8>, line: &str) {
    let words: Vec<&str> = line.split(' ').collect();
    text.extend(format!("*{}\r\n", words.len()).bytes());
    for word in words {
        text.extend(format!("${}\r\n{word}\r\n", word.len()).bytes());
    }
}

/// Writes an AOF with every kind of command that affects partitioning.
fn write_file(path: &Path) {
    let mut text = Vec::new();
    let mut add = |line: String| command(&mut text, &line);
    add("FUNCTION LOAD #!lua\u{a0}name=f".to_owned());
    for number in 0..KEYS {
        let long = "x".repeat(300);
        add(format!("SET key:{number} {long}{number}"));
        match number % 1000 {
            1 => add(format!("RENAME key:{number} moved:{number}")),
            2 => add(format!("DEL key:{number} key:{} none", number / 2)),
            3 => add(format!("MSET a:{number} 1 b:{number} 2")),
            4 => add(format!("SADD s:{number} a b")),
            5 => add(format!("SUNIONSTORE t:{number} s:{} s:1", number - 1)),
            6 => {
                for line in ["MULTI", "SELECT 20", "INCR n", "SELECT 0", "EXEC"] {
                    add(line.to_owned());
                }
            }
            7 => add(format!("COPY key:{number} copy:{number} DB 3")),
            8 => add(format!("CF.ADD f:{number} x")),
            10 => add(format!("JSON.SET j:{number} $ 1")),
            9 => add(format!("PEXPIREAT key:{number} 4102444800000")),
            _ => {}
        }
        if number == KEYS / 2 {
            add("SELECT 3".to_owned());
            add("FLUSHDB".to_owned());
            add("SWAPDB 3 20".to_owned());
            add("SELECT 0".to_owned());
        }
    }
    fs::write(path, text).expect("a file");
}

/// The sum of the digests of all keys, and how many there are.
fn sum(path: &Path, bound: MemoryBound) -> (u128, u64) {
    let (mut sum, mut keys) = (0u128, 0);
    let source = Source::open(path).expect("a file").within(bound);
    let each = source.for_each(&Interrupt::default(), &mut |item| {
        if let Item::Key(key) = item {
            let place = u128::from(key.database) + 1;
            sum = sum.wrapping_add(digest(&key).wrapping_mul(place));
            keys += 1;
        }
        Ok(())
    });
    each.expect("whole");
    (sum, keys)
}

#[test]
fn partitioned_replay_matches_in_memory_replay() {
    let _alone = alone();
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("in.aof");
    write_file(&path);
    let whole = sum(&path, MemoryBound::NONE);
    assert!(whole.1 > u64::from(KEYS / 2), "{} keys", whole.1);
    assert_eq!(sum(&path, BOUND), whole);

    let interrupt = Interrupt::default();
    let check = |bound| aof::check(&path, bound, &interrupt).expect("readable");
    let (want, found) = (check(MemoryBound::NONE), check(BOUND));
    assert_eq!(found.to_text(), want.to_text());

    let all = Selection::default();
    let difference = diff(&path, &path, &all, BOUND, &interrupt).expect("whole");
    assert!(difference.is_none());
    assert_eq!(difference.equal, whole.1);

    let output = folder.path().join("out.aof");
    let paths = RepairPaths {
        output: Some(output.clone()),
        suspects: None,
        ..RepairPaths::default()
    };
    let repair = aof::repair(&path, &paths, SalvageOptions::ALL, BOUND, &interrupt);
    let repair = repair.expect("what was written reads back");
    assert_eq!(repair.not_executed.len(), KEYS as usize / 1000);
    assert_eq!(sum(&output, MemoryBound::NONE), whole);
}

#[test]
fn duplicate_keys_are_written_once_when_names_exceed_the_memory_limit() {
    let _alone = alone();
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("in.rdb");
    // The digests of a third of the names fit.
    let bound = MemoryBound {
        bytes_max: Bytes(1 << 20),
    };
    let last = 50_000;
    let file = fs::File::create(&path).expect("made");
    let mut writer = RdbWriter::new(file, Compression::None).expect("written");
    writer.select_db(0).expect("written");
    for number in (0..last).chain([5, 6, last - 1, 30_000, 5]) {
        let name = format!("key:{number}");
        let key = writer.key(name.as_bytes(), KeyAttributes::default());
        let value = key.expect("written").string(b"x");
        value.expect("written");
    }
    writer.finish().expect("written");
    let output = folder.path().join("out.rdb");
    let (all, interrupt) = (Selection::default(), Interrupt::default());
    let conversion = Conversion {
        inputs: &[&path],
        selection: &all,
        form: Form::Rdb10,
        bound,
        interrupt: &interrupt,
    };
    let converted = conversion.to_file(TextOptions::default(), &Changes::default(), &output);
    let converted = converted.expect("written");
    assert_eq!(converted.keys, last);
    let lost = &converted.losses["values of keys that came before"];
    assert_eq!((lost.count, lost.keys[0].as_str()), (5, "key:5"));
    let sums = |bound| sum(&output, bound);
    assert_eq!(sums(bound), sums(MemoryBound::NONE));
}

#[test]
fn data_that_cannot_be_partitioned_fails_with_the_memory_limit() {
    let _alone = alone();
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("in.aof");
    let long = "x".repeat(1000);
    for last in ["EVAL return 0", "SORT l BY w_* STORE l", "APPEND one x"] {
        let mut text = Vec::new();
        for number in 0..30_000 {
            match last.starts_with("APPEND") {
                true => command(&mut text, &format!("RPUSH one {long}")),
                false => command(&mut text, &format!("SET key:{number} {long}")),
            }
        }
        command(&mut text, last);
        fs::write(&path, text).expect("a file");
        let source = Source::open(&path).expect("a file").within(BOUND);
        let error = source.for_each(&Interrupt::default(), &mut |_| Ok(()));
        let error = error.expect_err(last);
        assert_matches!(error, DoctorError::MemoryExceeded { .. }, "{last}");
        let text = error.to_string();
        assert!(
            text.starts_with("more than --memory 16M is needed"),
            "{text}"
        );
    }
}

#[test]
fn commands_that_allocate_from_a_number_stay_within_the_limit() {
    let _alone = alone();
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("in.aof");
    // The size of each value is about 1 MB, or 100 times as much.
    for line in [
        "BF.RESERVE K 0.01 1N",
        "BF.INSERT K CAPACITY 1N ITEMS a",
        "SETRANGE K 1N a",
    ] {
        for (zeros, fits) in [("000000", true), ("00000000", false)] {
            let mut text = Vec::new();
            command(&mut text, "MULTI");
            for number in 0..20 {
                let line = line.replace(" K ", &format!(" {number} "));
                command(&mut text, &line.replace("1N", &format!("1{zeros}")));
            }
            command(&mut text, "EXEC");
            fs::write(&path, text).expect("a file");
            let (before, mut most, mut keys) = (used_bytes(), 0, 0);
            let source = Source::open(&path).expect("a file").within(BOUND);
            let read = source.for_each(&Interrupt::default(), &mut |_| {
                (most, keys) = (most.max(used_bytes().saturating_sub(before)), keys + 1);
                Ok(())
            });
            match fits {
                true => assert_eq!((read.is_ok(), keys), (true, 20), "{line}"),
                false => assert_matches!(read, Err(DoctorError::MemoryExceeded { .. }), "{line}"),
            }
            assert!(most < BOUND.bytes_max.0, "{line}: {most}");
        }
    }
}
