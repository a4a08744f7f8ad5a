//! Bit rot in durable data, and missing files.

use super::model::{Model, Run, Step, open, open_to_read, options, script};
use crate::storage::SimulatedDisk;
use crate::{Method, OnDamage, Wal, WalError};

/// A disk with a log that was closed cleanly, so its last frame is sealed.
fn sealed() -> (SimulatedDisk, Model) {
    sealed_after(script())
}

pub(super) fn sealed_after(steps: Vec<(usize, Step)>) -> (SimulatedDisk, Model) {
    let disk = SimulatedDisk::new(Method::Direct);
    let (wal, _) = open(&disk).expect("an empty disk");
    let mut run = Run::new(wal, Model::new(), std::sync::Arc::default());
    for (which, step) in steps {
        run.step(which, &step).expect("the disk is well");
        run.wait();
    }
    run.wal.close().expect("the disk is well");
    (disk, run.model)
}

/// Opens a damaged log: it must be intact, or refused with the file name and the defect.
fn whole_or_refused(disk: &SimulatedDisk, model: &Model, context: &str) -> Option<(String, u64)> {
    let all = model.after.len() - 1;
    match open_to_read(disk) {
        Ok((wal, _)) => {
            model
                .matching(&wal, all)
                .unwrap_or_else(|e| panic!("{context}: {e}"));
            None
        }
        Err(WalError::Corrupt {
            file,
            offset,
            what,
            expected,
            found,
        }) => {
            assert!(
                !what.is_empty() && expected != found,
                "{context}: {what} {expected} {found}"
            );
            Some((file, offset))
        }
        Err(error) => panic!("{context}: {error}"),
    }
}

#[test]
fn a_flipped_bit_in_a_sealed_log_is_harmless_or_refused() {
    let (disk, model) = sealed();
    let mut refused_count = 0;
    for (name, size) in disk.files() {
        let bytes = disk.bytes(&name);
        for offset in 0..size {
            // Long runs of equal bytes are payload or padding: a sample of them is enough.
            let is_dull = offset > 0 && bytes[offset] == bytes[offset - 1] && offset % 61 != 0;
            if is_dull {
                continue;
            }
            let rotten = disk.copy();
            rotten.rot(&name, offset, |byte| byte ^ (1 << (offset % 8)), 1);
            let context = format!("{name} byte {offset}");
            if let Some((file, at)) = whole_or_refused(&rotten, &model, &context) {
                refused_count += 1;
                let at = usize::try_from(at).expect("small");
                assert!(
                    file <= name && (file < name || at <= offset),
                    "{context}: {file} {at}"
                );
            }
        }
    }
    assert!(refused_count > 100, "{refused_count} refused");
}

#[test]
fn a_zeroed_sector_in_a_sealed_log_is_harmless_or_refused() {
    let (disk, model) = sealed();
    let mut refused_count = 0;
    for (name, size) in disk.files() {
        for offset in (0..size).step_by(512) {
            for length in [512, 4096] {
                let rotten = disk.copy();
                rotten.rot(&name, offset, |_| 0, length);
                let context = format!("{name} byte {offset}, {length} bytes");
                refused_count += usize::from(whole_or_refused(&rotten, &model, &context).is_some());
            }
        }
    }
    assert!(refused_count > 10, "{refused_count} refused");
}

#[test]
fn a_missing_segment_between_others_is_refused() {
    let (disk, model) = sealed();
    let names: Vec<String> = disk.files().into_iter().map(|(name, _)| name).collect();
    for name in &names[..names.len() - 1] {
        let damaged = disk.copy();
        damaged.lose_file(name);
        let is_refused = match open(&damaged) {
            Err(WalError::Corrupt { .. }) => true,
            // The first files may hold only purged entries.
            Ok((wal, _)) => {
                model.matching(&wal, model.after.len() - 1).expect("whole");
                false
            }
            Err(error) => panic!("{name}: {error}"),
        };
        assert!(is_refused || *name == names[0], "{name}");
    }
}

#[test]
fn missing_newest_segments_are_refused() {
    let (disk, model) = sealed();
    let names: Vec<String> = disk.files().into_iter().map(|(name, _)| name).collect();
    let mut refused_count = 0;
    for kept in 1..names.len() {
        let shortened = disk.copy();
        for name in &names[kept..] {
            shortened.lose_file(name);
        }
        match open(&shortened) {
            Err(WalError::Corrupt { .. }) => refused_count += 1,
            // Only spares were lost.
            Ok((wal, _)) => {
                model.matching(&wal, model.after.len() - 1).expect("whole");
            }
            Err(error) => panic!("{kept} files: {error}"),
        }
    }
    assert!(refused_count > 2, "{refused_count} of {names:?}");
}

#[test]
fn accepting_data_loss_ends_the_log_at_a_missing_segment() {
    let mut steps = script();
    steps.retain(|(_, step)| !matches!(step, Step::Purge(_)));
    let (disk, model) = sealed_after(steps);
    let names: Vec<String> = disk.files().into_iter().map(|(name, _)| name).collect();
    assert!(names.len() > 3, "{names:?}");
    for pair in names[..names.len() - 1].windows(2) {
        let parted = disk.copy();
        parted.lose_file(&pair[1]);
        let mut options = options();
        options.on_damage = OnDamage::Cut;
        let (wal, recovery) = Wal::open_on(options, parted.clone()).expect("cut");
        // A frame that spans several files is dropped entirely.
        assert!(recovery.cut.expect("told").file <= pair[1]);
        model.matching(&wal, 0).expect("whole steps");
        let last = names.last().expect("files");
        assert!(parted.bytes(&format!("{last}.lost")) == disk.bytes(last));
    }
}

#[test]
fn corruption_of_the_last_unsealed_frame_looks_like_a_torn_tail() {
    let disk = SimulatedDisk::new(Method::Direct);
    let (wal, _): (Wal, _) = open(&disk).expect("an empty disk");
    let mut run = Run::new(wal, Model::new(), std::sync::Arc::default());
    run.step(1, &super::model::Step::State(1)).expect("open");
    run.wait();
    run.step(0, &super::model::Step::Append(10)).expect("open");
    run.wait();
    let unsealed = disk.copy();
    let before = run.model.after.len() - 2;
    // The last frame is that of `wait`; the one before it holds the entry or both were one group.
    // If each write had a frame of its own, the last one is in the second segment.
    let last_in = |(name, _): (String, _)| {
        let last_byte = unsealed.bytes(&name).iter().rposition(|b| *b != 0)?;
        Some((name, last_byte / 4096))
    };
    let used = unsealed.files().into_iter().filter_map(last_in);
    let (name, last_block) = used.max().expect("not empty");
    unsealed.rot(&name, last_block * 4096 + 70, |byte| byte ^ 1, 1);
    let (wal, recovery) = open(&unsealed).expect("cut, not refused: nobody can know");
    assert!(recovery.cut.is_some());
    run.model
        .matching(&wal, before - 1)
        .expect("nothing but the last group is lost");
}

#[test]
fn accepting_data_loss_keeps_the_intact_prefix_and_the_damaged_files() {
    // Truncating a purge record leaves a log without its start, which is still refused.
    let mut steps = script();
    steps.retain(|(_, step)| !matches!(step, Step::Purge(_)));
    let (disk, model) = sealed_after(steps);
    let mut cut_count = 0;
    for (number, (name, size)) in disk.files().into_iter().enumerate() {
        for offset in (1000 + number * 131..size).step_by(1709) {
            let rotten = disk.copy();
            rotten.rot(&name, offset, |byte| byte ^ 0x10, 1);
            if open_to_read(&rotten.copy()).is_ok() {
                continue;
            }
            let context = format!("{name} byte {offset}");
            let mut options = options();
            options.on_damage = OnDamage::Cut;
            // A log with no intact prefix is still refused.
            let opened = Wal::open_on(options, rotten.clone());
            let Ok((wal, recovery)) = opened else {
                continue;
            };
            cut_count += 1;
            let cut = recovery
                .cut
                .unwrap_or_else(|| panic!("{context}: no cut is told"));
            let lost = rotten.bytes(&format!("{}.lost", cut.file));
            let mut before = disk.bytes(&cut.file);
            if cut.file == name {
                before[offset] ^= 0x10;
            }
            assert!(lost == before, "{context}: the copy of {}", cut.file);
            let steps = model
                .matching(&wal, 0)
                .unwrap_or_else(|e| panic!("{context}: {e}"));
            let mut run = Run::new(wal, model.cut_to(steps), std::sync::Arc::default());
            run.step(0, &Step::Append(4000)).expect("the log goes on");
            run.wait();
            run.wal.close().expect("the disk is well");
            let (wal, recovery) = open(&rotten.copy()).unwrap_or_else(|e| panic!("{context}: {e}"));
            assert_eq!(recovery.cut, None, "{context}");
            let all = run.model.after.len() - 1;
            run.model
                .matching(&wal, all)
                .unwrap_or_else(|e| panic!("{context}: {e}"));
        }
    }
    assert!(cut_count > 10, "{cut_count}");
}
