//! Compares states restored from snapshots, an archive and the log with those that a simulated node
//! recorded.

use std::assert_matches;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use holdfast_doctor::base::error::DoctorError;
use holdfast_doctor::base::memory_bound::MemoryBound;
use holdfast_doctor::base::progress::Interrupt;
use holdfast_doctor::base::report::Severity;
use holdfast_doctor::encode::format::Form;
use holdfast_doctor::inputs::log;
use holdfast_doctor::inputs::log::Origin;
use holdfast_doctor::ops::diff::diff;
use holdfast_doctor::ops::restore::{OnDamage, RestoreOptions, Restored, Until, restore};
use holdfast_wal::Method;
use holdfast_wal::scan::Scan;
use holdfast_wal::storage::FileStorage;

use crate::world;
use crate::world::{Dice, World};

const STATES: usize = 100;

fn wish(until: Until) -> RestoreOptions {
    RestoreOptions {
        until,
        on_damage: OnDamage::Refuse,
        output: None,
        form: Form::Rdb12,
        bound: MemoryBound::NONE,
    }
}

fn run(origin: &Origin, wish: &RestoreOptions) -> Result<Restored, DoctorError> {
    restore(origin, wish, &Interrupt::default())
}

fn open(data: &Path, archive: &Path) -> Origin {
    Origin::open(data, Some(archive), &[]).expect("a data directory")
}

#[test]
fn restores_to_random_indexes_match_the_recorded_states() {
    let folder = tempfile::tempdir().expect("a folder");
    let world = World::copy_into(folder.path());
    let origin = open(&world.data, &world.archive);
    let mut dice = Dice::new(7);
    let mut snapshots = 0;
    for _ in 0..STATES {
        let index = 1 + dice.below(world.last_index());
        let restored = run(&origin, &wish(Until::Index(index))).expect("reached");
        let was = world.state(index);
        assert_eq!(restored.digest, was.digest, "index {index}");
        assert_eq!(restored.keys, was.keys, "index {index}");
        assert_eq!(restored.last_index, index);
        snapshots += usize::from(restored.snapshot.is_some());
    }
    assert!(snapshots > STATES / 4, "{snapshots} began with a snapshot");
    let newest = run(&origin, &wish(Until::End)).expect("whole");
    assert_eq!(newest.digest, world.state(world.last_index()).digest);
    assert!(newest.is_complete(), "{newest:?}");
}

#[test]
fn a_state_inside_an_import_is_restored_only_by_its_index() {
    let folder = tempfile::tempdir().expect("a folder");
    let world = World::copy_into(folder.path());
    for path in world.snapshots() {
        let mut bytes = fs::read(&path).expect("a snapshot");
        bytes.truncate(bytes.len() - 9);
        bytes.extend(b"\xfa\x09hf-source\x07partial\xff");
        bytes.extend(holdfast_formats::crc64(0, &bytes).to_le_bytes());
        fs::write(path, bytes).expect("written");
    }
    let origin = open(&world.data, &world.archive);
    let error = run(&origin, &wish(Until::End)).expect_err("a refusal");
    assert!(error.to_string().contains("only a part"), "{error}");
    let restored = run(&origin, &wish(Until::Index(world.last_index()))).expect("reached");
    assert!(restored.notes.iter().any(|it| it.contains("only a part")));
}

#[test]
fn restore_writes_the_state_and_never_overwrites_a_file() {
    let folder = tempfile::tempdir().expect("a folder");
    let world = World::copy_into(folder.path());
    let origin = open(&world.data, &world.archive);
    let index = world.last_index() / 2;
    let output = folder.path().join("then.rdb");
    let wish = RestoreOptions {
        output: Some(output.clone()),
        ..wish(Until::Index(index))
    };
    let restored = run(&origin, &wish).expect("reached");
    assert_eq!(restored.losses.len(), 0, "{:?}", restored.losses);
    assert_eq!(restored.keys, world.state(index).keys);
    // Restore the same state from the archive and an external snapshot.
    let moved = folder.path().join("moved.rdb");
    let first = world.snapshots().remove(0);
    fs::copy(first, &moved).expect("copied");
    let archive = Origin::open(&world.archive, None, &[moved]).expect("an archive");
    let again = folder.path().join("again.rdb");
    let of_archive = RestoreOptions {
        output: Some(again.clone()),
        ..wish.clone()
    };
    run(&archive, &of_archive).expect("reached");
    let difference = diff(
        &output,
        &again,
        &Default::default(),
        MemoryBound::NONE,
        &Interrupt::default(),
    );
    assert!(difference.expect("both are whole").is_none());
    assert_matches!(run(&origin, &wish), Err(DoctorError::OutputExists { .. }));
}

#[test]
fn restore_to_a_time_gives_the_last_state_at_that_time() {
    let folder = tempfile::tempdir().expect("a folder");
    let world = World::copy_into(folder.path());
    let origin = open(&world.data, &world.archive);
    let mut dice = Dice::new(5);
    for _ in 0..20 {
        let index = 1 + dice.below(world.last_index());
        let time_ms = world.state(index).time_ms;
        let restored = run(&origin, &wish(Until::TimeMs(time_ms))).expect("reached");
        let last = world.last_of_time(time_ms);
        assert_eq!(restored.digest, world.state(last).digest, "{time_ms}");
    }
}

#[test]
fn restore_falls_back_to_an_older_snapshot_if_the_newest_is_damaged() {
    let folder = tempfile::tempdir().expect("a folder");
    let world = World::copy_into(folder.path());
    let newest = world.snapshots().pop().expect("snapshots");
    let mut bytes = fs::read(&newest).expect("a snapshot");
    let middle = bytes.len() / 2;
    bytes[middle..middle + 40].fill(0xee);
    fs::write(&newest, bytes).expect("damaged");
    let restored = run(&open(&world.data, &world.archive), &wish(Until::End)).expect("reached");
    assert_eq!(restored.digest, world.state(world.last_index()).digest);
    let passed_over = restored.notes.iter().any(|note| note.contains("damaged"));
    assert!(passed_over, "{:?}", restored.notes);
}

/// The file and offset of the last frame that a later one proves durable. The only frame after it
/// may be the seal, whose loss costs no data.
fn last_durable_frame(data: &Path) -> (PathBuf, usize) {
    let folder = data.join("wal");
    let storage = FileStorage::open(&folder, Method::default()).expect("a log");
    let scan = Scan::open(&storage, world::LOG_ID).expect("a log");
    let mut frames = Vec::new();
    let end = scan.for_each_frame(|frame| {
        let (file, offset) = frame.place();
        let header = frame.header();
        frames.push((header.lsn.0 + header.extent(), folder.join(file), offset));
        Ok(())
    });
    let vouched = end.expect("a log").vouched;
    let (_, file, offset) = frames
        .into_iter()
        .rfind(|(frame_end, ..)| *frame_end <= vouched.0)
        .expect("frames");
    (file, usize::try_from(offset).expect("small"))
}

#[test]
fn damage_in_the_log_is_refused_or_kept_as_lossy() {
    let folder = tempfile::tempdir().expect("a folder");
    let world = World::copy_into(folder.path());
    let (segment, frame) = last_durable_frame(&world.data);
    let mut bytes = fs::read(&segment).expect("a segment");
    bytes[frame + 70] ^= 0x40;
    fs::write(&segment, bytes).expect("damaged");
    let origin = open(&world.data, &world.archive);
    let refused = run(&origin, &wish(Until::End));
    assert_matches!(refused, Err(DoctorError::NothingDone { .. }));
    let output = folder.path().join("saved.rdb");
    let keep = RestoreOptions {
        on_damage: OnDamage::KeepWhatIsBefore,
        output: Some(output.clone()),
        ..wish(Until::End)
    };
    let restored = run(&origin, &keep).expect("something is whole");
    assert!(!restored.is_complete());
    assert!(restored.last_index < world.last_index());
    assert_eq!(restored.digest, world.state(restored.last_index).digest);
    assert!(output.exists());
}

#[test]
fn a_truncated_segment_restores_the_state_before_the_cut() {
    let folder = tempfile::tempdir().expect("a folder");
    let world = World::copy_into(folder.path());
    let (segment, frame) = last_durable_frame(&world.data);
    let file = File::options().write(true).open(&segment);
    let cut = file.expect("a segment").set_len(frame as u64 + 70);
    cut.expect("shorter");
    let keep = RestoreOptions {
        on_damage: OnDamage::KeepWhatIsBefore,
        ..wish(Until::End)
    };
    let restored = run(&open(&world.data, &world.archive), &keep).expect("something is whole");
    assert!(restored.last_index < world.last_index(), "{restored:?}");
    assert!(!restored.is_complete(), "{restored:?}");
    assert_eq!(restored.digest, world.state(restored.last_index).digest);
}

#[test]
fn log_damage_before_the_snapshot_loses_nothing() {
    let folder = tempfile::tempdir().expect("a folder");
    let world = World::copy_into(folder.path());
    let newest = world.snapshots().pop().expect("a snapshot");
    // The newest snapshot already covers the oldest segments.
    let entries = fs::read_dir(world.data.join("wal")).expect("a log");
    let mut segments: Vec<PathBuf> = entries
        .map(|entry| entry.expect("an entry").path())
        .collect();
    segments.sort();
    let first = segments.first().expect("a segment");
    let mut bytes = fs::read(first).expect("a segment");
    bytes[4096 + 70] ^= 0x40;
    fs::write(first, bytes).expect("damaged");
    let origin = Origin::open(&world.data, None, &[]).expect("a log");
    let keep = RestoreOptions {
        on_damage: OnDamage::KeepWhatIsBefore,
        ..wish(Until::End)
    };
    let restored = run(&origin, &keep).expect("all that counts is whole");
    assert_eq!(
        restored.last_index,
        world.last_index(),
        "{newest:?}: {restored:?}"
    );
    assert_eq!(restored.digest, world.state(restored.last_index).digest);
}

#[test]
fn repair_corrects_a_snapshot_from_its_checksum() {
    let folder = tempfile::tempdir().expect("a folder");
    let world = World::copy_into(folder.path());
    let mut snapshots = world.snapshots();
    let newest = snapshots.pop().expect("snapshots");
    for path in snapshots {
        fs::remove_file(path).expect("removed");
    }
    let mut bytes = fs::read(&newest).expect("a snapshot");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 0x21;
    fs::write(&newest, bytes).expect("damaged");
    // Without the archive the log's start is missing, so the damaged snapshot is the only base.
    let origin = Origin::open(&world.data, None, &[]).expect("a data directory");
    assert!(run(&origin, &wish(Until::End)).is_err());
    let keep = RestoreOptions {
        on_damage: OnDamage::KeepWhatIsBefore,
        ..wish(Until::End)
    };
    let restored = run(&origin, &keep).expect("undone");
    assert_eq!(restored.digest, world.state(world.last_index()).digest);
    assert!(restored.is_complete(), "{restored:?}");
}

#[test]
fn a_check_says_what_a_node_would_refuse() {
    let folder = tempfile::tempdir().expect("a folder");
    let world = World::copy_into(folder.path());
    let found = || {
        let report = log::check(&world.data, &Interrupt::default()).expect("a directory");
        let texts = report.findings.iter().map(|finding| &finding.expected);
        texts.cloned().collect::<Vec<String>>().join("; ")
    };
    assert_eq!(found(), "");
    let identity = world.data.join("identity");
    let whole = fs::read_to_string(&identity).expect("text");
    fs::write(&identity, whole.replace("node-id 1", "node-id 2")).expect("changed");
    assert!(found().contains("refuses to start"), "{}", found());
    fs::write(&identity, whole).expect("as it was");
    assert_eq!(found(), "");
    let newest = world.snapshots().pop().expect("snapshots");
    let bytes = fs::read(&newest).expect("a snapshot");
    fs::write(&newest, &bytes[..bytes.len() / 2]).expect("cut");
    assert!(found().contains("skips this snapshot"), "{}", found());
}

#[test]
fn an_archive_tells_which_entries_are_missing() {
    let folder = tempfile::tempdir().expect("a folder");
    let world = World::copy_into(folder.path());
    let damaged = || {
        let report = log::check_archive(&world.archive, &Interrupt::default());
        let mut findings = report.expect("an archive").findings;
        // The last archived frame may continue in the live log.
        findings.retain(|finding| finding.severity != Severity::Note);
        findings
    };
    assert_eq!(damaged(), []);
    let whole = log::summary_of_archive(&world.archive, &Interrupt::default());
    let whole = whole.expect("an archive");
    assert_eq!(whole.indexes.map(|(first, _)| first), Some(1));
    let log = fs::read_dir(&world.archive).expect("logs").next();
    let log = log.expect("a log").expect("an entry").path();
    let files = fs::read_dir(&log).expect("files");
    let mut files: Vec<PathBuf> = files.map(|file| file.expect("an entry").path()).collect();
    files.sort();
    assert!(files.len() > 2, "{files:?}");
    fs::remove_file(&files[1]).expect("removed");
    let findings = damaged();
    assert_eq!(findings.len(), 1, "{findings:?}");
    assert!(findings[0].found.contains("are missing"), "{findings:?}");
    let part = log::summary_of_archive(&world.archive, &Interrupt::default());
    let part = part.expect("an archive");
    assert!(part.records < whole.records);
}

#[test]
fn without_a_snapshot_a_purged_log_needs_its_archive() {
    let folder = tempfile::tempdir().expect("a folder");
    let world = World::copy_into(folder.path());
    for path in world.snapshots() {
        fs::remove_file(path).expect("removed");
    }
    let origin = Origin::open(&world.data, None, &[]).expect("a data directory");
    let refused = run(&origin, &wish(Until::End)).expect_err("the log begins late");
    let text = refused.with_causes();
    assert!(text.contains("entry 1 is missing"), "{text}");
    // With the archive, the log goes back to the beginning.
    let restored = run(&open(&world.data, &world.archive), &wish(Until::End)).expect("all of it");
    assert_eq!(restored.snapshot, None);
    assert_eq!(restored.digest, world.state(world.last_index()).digest);
}
