//! Randomly truncated and corrupted append-only files cause no panic, and are intact after a
//! repair.

use holdfast_doctor::base::error::DoctorError;
use holdfast_doctor::base::memory_bound::MemoryBound;
use holdfast_doctor::base::outcome::Outcome;
use holdfast_doctor::base::progress::Interrupt;
use holdfast_doctor::inputs::aof;
use holdfast_doctor::inputs::aof::repair;
use holdfast_doctor::inputs::aof::salvage::SalvageOptions;
use holdfast_doctor::inputs::rdb::RepairPaths;
use proptest::prelude::*;

const COMMANDS: &[&str] = &[
    "SELECT 1",
    "SET a 1",
    "MULTI",
    "RPUSH list x y z",
    "INCRBY n 5",
    "EXEC",
    "HSET h f v",
    "ZADD z 1.5 m",
    "XADD s 1-1 f v",
    "XGROUP CREATE s g 0",
    "PEXPIREAT a 4102444800000",
    "SADD set 1 2 3",
    "FLUSHDB",
    "RESTORE r 0 junk",
    "EVAL redis.call('set',KEYS[1],ARGV[1]) 1 k v",
];

fn file() -> impl Strategy<Value = Vec<u8>> {
    proptest::collection::vec(proptest::sample::select(COMMANDS), 1..40).prop_map(|lines| {
        let mut bytes = Vec::new();
        for line in lines {
            let words: Vec<&str> = line.split(' ').collect();
            bytes.extend(format!("*{}\r\n", words.len()).bytes());
            for word in words {
                bytes.extend(format!("${}\r\n{word}\r\n", word.len()).bytes());
            }
        }
        bytes
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(60))]

    #[test]
    fn damaged_files_are_checked_and_repaired_without_a_panic(
        bytes in file(),
        changes in proptest::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..6),
        end in any::<prop::sample::Index>(),
        is_cut in any::<bool>(),
        past_damage in any::<bool>(),
    ) {
        let mut bytes = bytes;
        // A name with several changed bytes passes for a command of another server.
        let may_be_foreign = changes.len() > 1;
        for (at, byte) in changes {
            let at = at.index(bytes.len());
            bytes[at] = byte;
        }
        if is_cut {
            bytes.truncate(end.index(bytes.len()));
        }
        let folder = tempfile::tempdir().expect("a folder");
        let (input, output) = (folder.path().join("in.aof"), folder.path().join("out.aof"));
        std::fs::write(&input, &bytes).expect("a file");
        let interrupt = Interrupt::default();
        aof::check(&input, MemoryBound::NONE, &interrupt).expect("readable");
        let wish = SalvageOptions { past_damage, ..SalvageOptions::default() };
        let paths = RepairPaths {
            output: Some(output.clone()),
            suspects: past_damage.then(|| folder.path().join("suspects.rdb")),
            ..RepairPaths::default()
        };
        match repair(&input, &paths, wish, MemoryBound::NONE, &interrupt) {
            Ok(_) => {
                let again = aof::check(&output, MemoryBound::NONE, &interrupt).expect("readable");
                let outcome = again.outcome();
                let is_foreign = may_be_foreign && again.is_unknown();
                prop_assert!(outcome == Outcome::Good || is_foreign, "{:?}", outcome);
            }
            Err(DoctorError::NothingDone { .. }) => prop_assert!(!output.exists()),
            Err(error) => prop_assert!(false, "{}", error),
        }
    }
}
