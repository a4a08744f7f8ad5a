//! Fuzzes JSON lines, and Holdfast data directories and archives with some bytes overwritten. Every
//! input must be read or rejected, and accepted JSON lines must round-trip.
//!
//! The first byte selects the operation. For a patch, the next three select a file and an offset.
#![no_main]

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use holdfast_doctor::base::error::DoctorError;
use holdfast_doctor::base::memory_bound::MemoryBound;
use holdfast_doctor::base::progress::Interrupt;
use holdfast_doctor::base::text_options::TextOptions;
use holdfast_doctor::encode::format::Form;
use holdfast_doctor::inputs::log;
use holdfast_doctor::inputs::log::Origin;
use holdfast_doctor::ops::convert::{Changes, Conversion};
use holdfast_doctor::ops::restore::{OnDamage, RestoreOptions, Until, restore};
use holdfast_doctor::ops::selection::Selection;
use tempfile::TempDir;

#[path = "../../tests/world/mod.rs"]
#[allow(dead_code, reason = "the tests look at more of it")]
mod world;

use world::World;

/// Kept small, so that the fuzzer runs thousands of times a minute.
const BATCHES: u64 = 40;

struct Left {
    folder: TempDir,
    world: World,
    /// Every file of the data directory and the archive.
    files: Vec<PathBuf>,
}

static LEFT: LazyLock<Left> = LazyLock::new(|| {
    let folder = tempfile::tempdir().expect("a folder");
    let world = World::live(folder.path(), 7, BATCHES);
    let mut files = Vec::new();
    list(&world.data, &mut files);
    list(&world.archive, &mut files);
    files.sort();
    Left {
        folder,
        world,
        files,
    }
});

fn list(folder: &Path, files: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(folder).expect("a directory") {
        let path = entry.expect("an entry").path();
        match path.is_dir() {
            true => list(&path, files),
            false => files.push(path),
        }
    }
}

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    match input {
        [choice, lines @ ..] if choice % 2 == 0 => read_lines(lines),
        [choice, file, low, high, patch @ ..] => {
            let at = u16::from_le_bytes([*low, *high]);
            read_patched(choice / 2, usize::from(*file), at.into(), patch);
        }
        _ => {}
    }
});

/// Checks that converting the converted JSON lines again changes nothing.
fn read_lines(lines: &[u8]) {
    let converted = |lines: &[u8]| -> Result<Vec<u8>, DoctorError> {
        let path = LEFT.folder.path().join("lines");
        fs::write(&path, lines).expect("a file");
        let interrupt = Interrupt::default();
        let selection = Selection::default();
        let bound = MemoryBound::NONE;
        let conversion = Conversion {
            inputs: &[&path],
            selection: &selection,
            form: Form::Json,
            bound,
            interrupt: &interrupt,
        };
        let written = conversion.to_stream(
            TextOptions::default(),
            &Changes::default(),
            Vec::new(),
            &path,
        );
        written.map(|(lines, _)| lines)
    };
    let Ok(first) = converted(lines) else {
        return;
    };
    let second = converted(&first).expect("what was written is read");
    assert!(first == second, "other lines come back");
}

/// Patches one file, runs an operation on the directories, and reverts the patch.
fn read_patched(choice: u8, file: usize, at: usize, patch: &[u8]) {
    let path = &LEFT.files[file % LEFT.files.len()];
    let whole = fs::read(path).expect("a file");
    if whole.is_empty() {
        return;
    }
    let at = at % whole.len();
    let patch = &patch[..patch.len().min(whole.len() - at)];
    let file = File::options().write(true).open(path).expect("a file");
    file.write_all_at(patch, at as u64).expect("written");
    look(choice);
    let before = &whole[at..at + patch.len()];
    file.write_all_at(before, at as u64).expect("written");
}

fn look(choice: u8) {
    let interrupt = Interrupt::default();
    let World { data, archive, .. } = &LEFT.world;
    let past = |place: &Path, on_damage| {
        let wish = RestoreOptions {
            until: Until::End,
            on_damage,
            output: None,
            form: Form::Rdb12,
            bound: MemoryBound::NONE,
        };
        let origin = Origin::open(place, Some(archive), &[]);
        origin.and_then(|origin| restore(&origin, &wish, &interrupt).map(drop))
    };
    // Only panics and hangs matter here. The tests check the results.
    let _read_or_refused = match choice % 6 {
        0 => log::check(data, &interrupt).map(drop),
        1 => log::check_archive(archive, &interrupt).map(drop),
        2 => log::list_commands(archive, &Selection::default(), &interrupt, &mut io::sink())
            .map(drop),
        3 => log::list_commands(data, &Selection::default(), &interrupt, &mut io::sink()).map(drop),
        4 => past(data, OnDamage::Refuse),
        _ => past(data, OnDamage::KeepWhatIsBefore),
    };
}
