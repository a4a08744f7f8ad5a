//! Intact files of real servers hold exactly what those servers held, and truncated ones are checked
//! and repaired without a panic.

use std::fs;
use std::path::Path;

use holdfast_doctor::base::error::DoctorError;
use holdfast_doctor::base::memory_bound::MemoryBound;
use holdfast_doctor::base::progress::Interrupt;
use holdfast_doctor::inputs::aof;
use holdfast_doctor::inputs::detect::{InputKind, kind_of, recognise};
use holdfast_doctor::inputs::rdb::{self, RepairPaths};
use holdfast_doctor::model::{Item, Value};
use holdfast_doctor::ops::source::Source;

use crate::samples;
use crate::samples::{bundled_or_external, rows};
use crate::truth::Truth;

/// Samples whose ground truth differs from what a server would load, with the reason.
const OF_THEIR_OWN: [(&str, &str); 4] = [
    (
        "corrupt_empty_keys.rdb",
        "keys without elements, which servers skip",
    ),
    (
        "rdb-preamble.aof",
        "the truth is about the image alone, commands follow",
    ),
    ("rdrcli/12.rdb", "keys come twice, which no server loads"),
    ("rdrcli/89.rdb", "keys come twice, which no server loads"),
];
/// Larger samples take too long without optimisation.
const CUT_BYTES_MAX: usize = 64 << 10;

/// Describes each difference from the ground truth.
fn differences(file: &Path, truth: &Truth) -> Result<Vec<String>, DoctorError> {
    let (mut found, mut wrong) = (0, Vec::new());
    Source::open(file)?.for_each(&Interrupt::default(), &mut |item| {
        let Item::Key(key) = item else { return Ok(()) };
        found += 1;
        let is_of_module = matches!(key.value, Value::Module { .. });
        if !is_of_module && !truth.holds(&key) {
            wrong.push(String::from_utf8_lossy(&key.name).into_owned());
        }
        Ok(())
    })?;
    if found != truth.0.len() {
        wrong.push(format!("{found} keys instead of {}", truth.0.len()));
    }
    Ok(wrong)
}

#[test]
fn intact_samples_match_their_ground_truth() {
    let rows = rows(&["fixture", "generated", "aof-base"]);
    let (mut equal, mut unread, mut different) = (0, Vec::new(), Vec::new());
    for row in rows {
        let truth = samples::path(&row["expected_json"]);
        let is_comparable = OF_THEIR_OWN
            .iter()
            .all(|(name, _)| !row["file"].ends_with(name));
        if !is_comparable || !row["expected_json"].ends_with(".truth.json") || !truth.is_file() {
            continue;
        }
        match differences(&samples::path(&row["file"]), &Truth::read(&truth)) {
            Ok(wrong) if wrong.is_empty() => equal += 1,
            Ok(wrong) => different.push(format!("{}: {wrong:?}", row["file"])),
            Err(error) => unread.push(format!("{}: {error}", row["file"])),
        }
    }
    eprintln!("{equal} equal; not read:\n{}", unread.join("\n"));
    assert!(different.is_empty(), "{}", different.join("\n"));
    assert!(equal >= bundled_or_external(8, 80), "{equal} equal");
}

#[test]
fn truncated_samples_are_checked_and_repaired_without_a_panic() {
    let rows = rows(&["fixture", "generated"]);
    let scratch = tempfile::tempdir().expect("a folder");
    let (input, output) = (scratch.path().join("in"), scratch.path().join("out"));
    let interrupt = Interrupt::default();
    for (number, row) in rows.iter().enumerate() {
        let bytes = fs::read(samples::path(&row["file"])).expect("a sample");
        if bytes.len() > CUT_BYTES_MAX {
            continue;
        }
        // A deterministic offset that varies between samples.
        let at = (number * 7919 + 13) % bytes.len().max(1);
        fs::write(&input, &bytes[..at]).expect("a file");
        let kind = recognise(&input).and_then(|kind| kind_of(&input, kind));
        let is_aof = matches!(kind, Ok(InputKind::Aof));
        let checked = match is_aof {
            true => aof::check(&input, MemoryBound::NONE, &interrupt),
            false => rdb::check(&input, &interrupt),
        };
        let repaired = rdb::repair(
            &input,
            &RepairPaths {
                output: Some(output.clone()),
                ..RepairPaths::default()
            },
            &interrupt,
        );
        for error in [checked.err(), repaired.err()].into_iter().flatten() {
            let is_said = matches!(
                error,
                DoctorError::NothingDone { .. } | DoctorError::Unsupported { .. }
            );
            assert!(is_said, "{} cut at {at}: {error}", row["file"]);
        }
        if output.exists() {
            let again = rdb::check(&output, &interrupt).expect("readable");
            assert_eq!(again.keys.lost, 0, "{} cut at {at}", row["file"]);
            fs::remove_file(&output).expect("it is there");
        }
    }
}
