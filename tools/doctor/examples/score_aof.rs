//! Scores the repair of every damaged AOF sample, by kind of damage. The baseline is an ideal
//! repair that drops only the damaged commands.
//!
//! `cargo run -p holdfast-doctor --example score_aof -- SAMPLES`, where SAMPLES is the folder that
//! holds `public/aof`. The baseline replays the intact file without the commands that lost a byte.
//! A key counts as wrong if it differs from the baseline and is not reported as suspect.

use std::collections::{BTreeMap, HashMap};
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

use holdfast_doctor::base::error::DoctorError;
use holdfast_doctor::base::memory_bound::MemoryBound;
use holdfast_doctor::base::progress::Interrupt;
use holdfast_doctor::base::report::KeyName;
use holdfast_doctor::inputs::aof::item::Item;
use holdfast_doctor::inputs::aof::layout::Layout;
use holdfast_doctor::inputs::aof::plan::UnknownCommands;
use holdfast_doctor::inputs::aof::replay::Replay;
use holdfast_doctor::inputs::aof::salvage::{SalvageOptions, salvage};
use holdfast_doctor::inputs::aof::scan::{Piece, Scan};
use holdfast_doctor::model::{Key, digest};

#[derive(Clone, Copy, Default)]
struct Score {
    files: u64,
    possible: u64,
    equal: u64,
    suspect: u64,
    wrong: u64,
}

impl Score {
    fn add(&mut self, other: Self) {
        self.files += other.files;
        self.possible += other.possible;
        self.equal += other.equal;
        self.suspect += other.suspect;
        self.wrong += other.wrong;
    }

    fn print(&self, name: &str) {
        let share = |part: u64| 100.0 * part as f64 / self.possible.max(1) as f64;
        println!(
            "{name:26} {:5} {:8} {:8.2} {:8.2} {:8.3}",
            self.files,
            self.possible,
            share(self.equal),
            share(self.suspect),
            share(self.wrong)
        );
    }
}

fn main() {
    let samples = PathBuf::from(std::env::args().nth(1).expect("the folder of samples"));
    let mut by_damage: BTreeMap<String, Score> = BTreeMap::new();
    let mut kinds = sorted(&samples.join("public/aof"));
    kinds.retain(|kind| kind.join("base").exists());
    for kind in kinds {
        for damaged in sorted(&kind) {
            let name = damaged.file_name().expect("a name").to_string_lossy();
            // The tests cover the samples with a damaged manifest or base file.
            let is_of_commands = !name.starts_with("base") && !name.starts_with("manifest");
            if damaged.is_dir() && is_of_commands && Layout::of(&damaged).is_ok() {
                let score = score(&kind.join("base"), &damaged);
                by_damage.entry(name.into_owned()).or_default().add(score);
            }
        }
    }
    println!("damage                     files possible  equal %  suspect  wrong %");
    let (mut sum, mut visible) = (Score::default(), Score::default());
    for (name, score) in &by_damage {
        score.print(name);
        sum.add(*score);
        if !name.starts_with("flip") {
            visible.add(*score);
        }
    }
    sum.print("all");
    visible.print("without flips in values");
}

fn sorted(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).expect("a folder");
    let mut paths: Vec<PathBuf> = entries
        .map(|entry| entry.expect("an entry").path())
        .collect();
    paths.sort();
    paths
}

type EachKey<'e> = &'e mut dyn FnMut(Key) -> Result<(), DoctorError>;

/// The digests of all keys of a state.
fn contents(each_key: impl Fn(EachKey<'_>) -> Result<(), DoctorError>) -> HashMap<KeyName, u128> {
    let mut found = HashMap::new();
    let each = each_key(&mut |key| {
        let digest = digest(&key);
        let name = KeyName {
            database: key.database,
            key: key.name,
        };
        found.insert(name, digest);
        Ok(())
    });
    each.expect("never fails");
    found
}

fn score(base: &Path, damaged: &Path) -> Score {
    let possible = contents(|each| without_damage(base, damaged).for_each_key(each));
    let layout = Layout::of(damaged).expect("append-only files");
    let salvage = salvage(
        UnknownCommands::Dropped,
        &layout,
        SalvageOptions::ALL,
        MemoryBound::NONE,
        &Interrupt::default(),
    )
    .expect("readable");
    let found = contents(|each| salvage.state.for_each_key(each));
    let mut score = Score {
        files: 1,
        possible: possible.len() as u64,
        ..Score::default()
    };
    for (name, value) in &found {
        if possible.get(name) == Some(value) {
            score.equal += 1;
        } else if salvage.suspects.contains(name) {
            score.suspect += 1;
        } else {
            score.wrong += 1;
        }
    }
    score
}

/// Replays the intact files without the commands that lost a byte.
fn without_damage(base: &Path, damaged: &Path) -> Replay {
    let whole = Layout::of(base).expect("append-only files");
    let parts = Layout::of(damaged).expect("append-only files");
    // Concatenate the files, because one sample splits the same commands across two.
    let behind: Vec<u8> = parts
        .parts
        .iter()
        .flat_map(|part| read(&parts.path(part)))
        .collect();
    let before: Vec<u8> = whole
        .parts
        .iter()
        .flat_map(|part| read(&whole.path(part)))
        .collect();
    let lost = lost_bytes(&before, &behind);
    let mut state = Replay::default();
    let mut start = 0;
    for part in &whole.parts {
        let path = whole.path(part);
        let bytes = read(&path);
        let alone = Layout::of(&path).expect("an append-only file");
        let of_file = salvage(
            UnknownCommands::Dropped,
            &alone,
            SalvageOptions::ALL,
            MemoryBound::NONE,
            &Interrupt::default(),
        )
        .expect("whole");
        let at = of_file.files.first().map_or(0, |file| file.at);
        state.begin_file();
        put_image(&bytes[..at], &mut state);
        let mut scan = Scan::new(&bytes, at);
        while let Some(piece) = scan.next_piece() {
            if let Piece::Item(Item::Command, range) = piece {
                let is_lost = |gap: &Range<usize>| {
                    gap.start < start + range.end && start + range.start < gap.end
                };
                let words: Vec<&[u8]> = scan.words().collect();
                // A lost EXEC can be inferred from the commands after it.
                let is_exec = words
                    .first()
                    .is_some_and(|name| name.eq_ignore_ascii_case(b"exec"));
                let is_end = start + range.end == before.len();
                if !lost.iter().any(is_lost) || (is_exec && !is_end) {
                    state.execute(&words);
                }
            }
        }
        start += bytes.len();
    }
    state
}

fn put_image(image: &[u8], state: &mut Replay) {
    if image.is_empty() {
        return;
    }
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("image.rdb");
    fs::write(&path, image).expect("a file");
    let source = holdfast_doctor::ops::source::Source::open(&path).expect("an image");
    let put = source.for_each(&Interrupt::default(), &mut |item| {
        state.put_item(item);
        Ok(())
    });
    put.expect("whole");
}

fn read(path: &Path) -> Vec<u8> {
    fs::read(path).expect("a file")
}

/// The byte ranges of the intact file that the damaged one lacks: each changed byte if the sizes
/// are equal, otherwise the range between the common prefix and the common suffix.
fn lost_bytes(before: &[u8], behind: &[u8]) -> Vec<Range<usize>> {
    if before.len() == behind.len() {
        let pairs = before.iter().zip(behind).enumerate();
        let changed = pairs.filter(|(_, (one, other))| one != other);
        return changed.map(|(at, _)| at..at + 1).collect();
    }
    let pairs = before.iter().zip(behind);
    let start = pairs.take_while(|(one, other)| one == other).count();
    let room = before.len().min(behind.len()) - start;
    let pairs = before.iter().rev().zip(behind.iter().rev()).take(room);
    let end = pairs.take_while(|(one, other)| one == other).count();
    let lost = start..before.len() - end;
    // A pure insertion loses nothing.
    Some(lost)
        .filter(|lost| !lost.is_empty())
        .into_iter()
        .collect()
}
