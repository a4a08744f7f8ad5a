//! Checks and repairs arbitrary bytes as an RDB or AOF file. Neither may panic, and the repaired
//! file must be intact.
#![no_main]

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use holdfast_doctor::base::error::DoctorError;
use holdfast_doctor::base::memory_bound::MemoryBound;
use holdfast_doctor::base::outcome::Outcome;
use holdfast_doctor::base::progress::Interrupt;
use holdfast_doctor::inputs::aof;
use holdfast_doctor::inputs::aof::salvage::SalvageOptions;
use holdfast_doctor::inputs::detect::{InputKind, kind_of, recognise};
use holdfast_doctor::inputs::rdb::{self, RepairPaths};
use tempfile::TempDir;

static FOLDER: LazyLock<TempDir> = LazyLock::new(|| tempfile::tempdir().expect("a folder"));

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let interrupt = Interrupt::default();
    let input = FOLDER.path().join("input");
    let output = fresh("output");
    let paths = RepairPaths {
        output: Some(output.clone()),
        suspects: Some(fresh("suspects")),
        ..RepairPaths::default()
    };
    fs::write(&input, bytes).expect("a file");
    let kind = recognise(&input).and_then(|kind| kind_of(&input, kind));
    let is_aof = matches!(kind, Ok(InputKind::Aof | InputKind::AofDirectory));
    let check = |path: &Path| match is_aof {
        true => aof::check(path, MemoryBound::NONE, &interrupt),
        false => rdb::check(path, &interrupt),
    };
    match check(&input) {
        // An unknown type is legitimately reported as unsupported.
        Ok(_) | Err(DoctorError::Unsupported { .. }) => {}
        Err(error) => panic!("{error}"),
    }
    let repaired = if is_aof {
        let wish = SalvageOptions {
            past_damage: bytes.len().is_multiple_of(2),
            ..SalvageOptions::default()
        };
        aof::repair(&input, &paths, wish, MemoryBound::NONE, &interrupt).map(drop)
    } else {
        match rdb::summarise(&input, &interrupt) {
            Ok(_) | Err(DoctorError::Unsupported { .. }) => {}
            Err(error) => panic!("{error}"),
        }
        rdb::repair(&input, &paths, &interrupt).map(drop)
    };
    match repaired {
        Ok(()) if output.exists() => {
            let report = check(&output).expect("the file can be read");
            // A newer server's data stays. So do unknown commands, unless the repair went past damage.
            let is_unknown = report.is_unknown() && !bytes.len().is_multiple_of(2);
            let is_kept = is_aof && (is_unknown || report.outcome() == Outcome::Unsupported);
            assert!(
                is_kept || report.outcome() == Outcome::Good,
                "{}",
                report.to_text()
            );
        }
        Ok(()) => {}
        Err(DoctorError::NothingDone { .. } | DoctorError::Unsupported { .. }) => {
            assert!(!output.exists(), "a half-written file");
        }
        Err(error) => panic!("{error}"),
    }
});

/// A path in the scratch folder, with any previous file removed.
fn fresh(name: &str) -> PathBuf {
    let path = FOLDER.path().join(name);
    match fs::remove_file(&path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => panic!("{error}"),
        _ => path,
    }
}
