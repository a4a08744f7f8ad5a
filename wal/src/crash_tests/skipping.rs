//! Recovery that skips the segments which a snapshot covers must end as a full recovery does.

use std::sync::Arc;

use bytes::Bytes;
use proptest::prelude::*;

use super::corruption::sealed_after;
use super::model::{GROUPS, Model, Run, Step, open_to_read, options};
use super::power_loss::moments;
use crate::storage::{Crash, SimulatedDisk};
use crate::{Covered, Entry, EntryKind, GroupId, Method, Recovery, Seal, Stepper, Wal, WalError};

const GROUP: GroupId = GROUPS[0];

fn open_skipping(disk: &SimulatedDisk, index: u64) -> Result<(Wal, Recovery, Stepper), WalError> {
    let covered = Covered {
        group: GROUP,
        index,
    };
    Wal::open_stepped_skipping(options(), disk.clone(), Some(covered))
}

fn sync(stepper: &mut Stepper) {
    while stepper.has_work(Seal::Due) {
        stepper.keep();
        stepper.write();
        stepper.sync();
    }
    stepper.keep();
}

fn check_all(wal: &Wal) -> Result<(), WalError> {
    while wal.check_skipped()? {}
    Ok(())
}

fn on_one_group(steps: impl IntoIterator<Item = Step>) -> Vec<(usize, Step)> {
    let steps = steps.into_iter().map(|step| (0, step));
    std::iter::once((1, Step::State(0))).chain(steps).collect()
}

/// Thirty entries of one term in many segments.
fn plain_log() -> (SimulatedDisk, Model) {
    sealed_after(on_one_group(vec![Step::Append(700); 30]))
}

/// Recovers two copies of a disk, one with a snapshot at `index`. Returns that log, and whether it skipped frames.
fn recover_both_ways(disk: &SimulatedDisk, index: u64) -> (Wal, bool) {
    let (full_disk, disk) = (disk.copy(), disk.copy());
    let (full, expected) = open_to_read(&full_disk).expect("a crash is no damage");
    let (wal, found, _) = open_skipping(&disk, index).expect("a crash is no damage");
    assert_eq!(
        (&found.groups, &found.cut),
        (&expected.groups, &expected.cut)
    );
    assert!(!wal.is_skipped(GROUP, index), "the snapshot's last entry");
    let bounds = full.bounds(GROUP);
    let indexes = bounds.purged.map_or(1, |it| it.index + 1)..u64::MAX;
    let entries = full
        .read(GROUP, indexes.clone(), usize::MAX)
        .expect("intact");
    for entry in &entries {
        assert_eq!(wal.term_at(GROUP, entry.index), Some(entry.term));
    }
    assert_eq!(
        wal.read(GROUP, indexes, usize::MAX).expect("intact"),
        entries
    );
    let [full_disk, disk] = [full_disk, disk].map(|it| it.after_crash(Crash::LosesAll));
    for (name, _) in full_disk.files() {
        assert!(disk.bytes(&name) == full_disk.bytes(&name), "{name}");
    }
    (wal, found.frames_count < expected.frames_count)
}

#[test]
fn durable_steps_survive_a_crash_before_each_operation() {
    use Step::{Append, Hint, Purge, State, Truncate};
    let round = [
        Append(900),
        Append(30_000),
        Hint(1),
        Append(5000),
        Append(9),
        Append(9),
        Truncate(2),
        State(2),
        Append(40),
        Purge(1),
    ];
    let steps = on_one_group(round.iter().cycle().take(30).cloned());
    for (method, wait_every) in [(Method::Fdatasync, 1), (Method::Direct, 4)] {
        let disk = SimulatedDisk::new(method);
        let (moments, model) = moments(&disk, Model::new(), &steps, wait_every);
        let mut skipped_count = 0;
        for (seed, moment) in (0..).zip(&moments) {
            for (crash, index) in [
                (Crash::LosesAll, seed % 14),
                (Crash::KeepsAll, u64::MAX),
                (Crash::Random(seed), u64::MAX),
            ] {
                let (wal, has_skipped) = recover_both_ways(&moment.disk.after_crash(crash), index);
                let found = model.matching(&wal, moment.reported);
                found.unwrap_or_else(|e| panic!("{method}, operation {seed}, {crash:?}: {e}"));
                skipped_count += usize::from(has_skipped);
            }
        }
        assert!(skipped_count > moments.len(), "{skipped_count} skipped");
    }
}

#[test]
fn the_log_may_change_before_its_check() {
    use Step::{Append, Purge, PurgePast, Truncate};
    let (sealed, model) = plain_log();
    for step in [
        Append(1),
        Truncate(20),
        Truncate(30),
        Purge(9),
        Purge(29),
        PurgePast(2),
    ] {
        let disk = sealed.copy();
        let (wal, _, mut stepper) = open_skipping(&disk, 28).expect("intact");
        assert!(wal.is_skipped(GROUP, 20));
        let mut run = Run::new(wal, model.clone(), Arc::default());
        for step in [&step, &Append(9000), &Append(9000)] {
            run.step(0, step).expect("the disk is well");
            sync(&mut stepper);
        }
        let all = run.model.after.len() - 1;
        assert_eq!(run.model.matching(&run.wal, all), Ok(all), "{step:?}");
        check_all(&run.wal).expect("a recycled segment is no damage");
        let (wal, _) = recover_both_ways(&disk.after_crash(Crash::LosesAll), 28);
        assert_eq!(run.model.matching(&wal, all), Ok(all), "{step:?}");
    }
}

#[test]
fn damage_is_reported_at_the_start_or_by_the_check() {
    let (sealed, model) = plain_log();
    let mut late_count = 0;
    for (name, size) in sealed.files() {
        for offset in (0..size).step_by(4096).flat_map(|at| [at + 9, at + 400]) {
            let disk = sealed.copy();
            disk.rot(&name, offset, |byte| !byte, 1);
            let expected = open_to_read(&disk.copy()).err().map(|it| it.to_string());
            let checked = open_skipping(&disk, 28).and_then(|(wal, _, mut stepper)| {
                check_all(&wal).inspect_err(|_| {
                    late_count += 1;
                    assert!(wal.read(GROUP, 1..2, 1).is_err(), "an unchecked entry");
                    let mut run = Run::new(wal.clone(), model.clone(), Arc::default());
                    run.step(0, &Step::Purge(28)).expect("the log goes on");
                    sync(&mut stepper);
                    check_all(&wal).expect("the damage is purged");
                    let all = run.model.after.len() - 1;
                    assert_eq!(run.model.matching(&wal, all), Ok(all));
                })
            });
            let found = checked.err().map(|it| it.to_string());
            assert_eq!(found, expected, "{name} byte {offset}");
        }
    }
    assert!(late_count > 10, "{late_count} found by the check");
}

#[test]
fn no_damaged_frame_in_a_skipped_segment_prevents_the_start() {
    let (sealed, _) = plain_log();
    let (intact, _) = open_to_read(&sealed.copy()).expect("intact");
    let after_snapshot = |wal: &Wal| wal.read(GROUP, 29..31, usize::MAX).expect("not skipped");
    let mut hidden_count = 0;
    for (name, size) in sealed.files().into_iter().take(7) {
        for offset in (4096..size).step_by(4096) {
            let disk = sealed.copy();
            disk.rot(&name, offset + 9, |byte| !byte, 1);
            let (wal, _, mut stepper) = open_skipping(&disk, 28).expect("the snapshot covers it");
            let purged = wal.bounds(GROUP).purged;
            if let Some(purged) = purged {
                hidden_count += 1;
                assert!(purged.index <= 28, "{purged:?}");
                assert_eq!(Some(purged.term), intact.term_at(GROUP, purged.index));
            }
            for index in purged.map_or(1, |it| it.index + 1)..31 {
                assert_eq!(wal.term_at(GROUP, index), intact.term_at(GROUP, index));
            }
            assert_eq!(after_snapshot(&wal), after_snapshot(&intact));
            assert!(check_all(&wal).is_err(), "{name} byte {offset}");

            // The start has destroyed nothing.
            sync(&mut stepper);
            disk.rot(&name, offset + 9, |byte| !byte, 1);
            let (repaired, _) = open_to_read(&disk.copy()).expect("the damage is undone");
            assert_eq!(repaired.bounds(GROUP), intact.bounds(GROUP));
        }
    }
    assert!(hidden_count > 0, "the search for terms met no damage");
}

#[test]
fn a_missing_segment_is_refused_although_the_snapshot_covers_it() {
    use crate::storage::Storage as _;
    let (sealed, _) = plain_log();
    for sequences in [1..4, 4..5] {
        let disk = sealed.copy();
        for name in sequences.map(crate::segment::file_name) {
            disk.remove(&name).expect("it exists");
        }
        assert!(matches!(
            open_skipping(&disk, 28),
            Err(WalError::Corrupt { .. })
        ));
    }
}

/// A leader can bring back entries that another leader had replaced (figure 8 of the Raft paper).
#[test]
fn terms_are_found_among_entries_that_were_replaced_and_restored() {
    for per_frame in [1, 7, 100] {
        let disk = SimulatedDisk::new(Method::Direct);
        let (wal, _, mut stepper) = open_skipping(&disk, 0).expect("an empty disk");
        for (term, indexes) in [
            (1, 1..9),
            (2, 9..30),
            (3, 12..40),
            (2, 12..25),
            (4, 25..26),
            (5, 26..99),
        ] {
            wal.truncate_after(GROUP, Some(indexes.start - 1))
                .expect("open");
            for index in indexes {
                let (kind, payload) = (EntryKind(1), Bytes::from(vec![7; 200]));
                let entry = Entry {
                    index,
                    term,
                    kind,
                    payload,
                };
                wal.append(GROUP, vec![entry], Box::new(|| {}))
                    .expect("open");
                if index % per_frame == 0 {
                    sync(&mut stepper);
                }
            }
        }
        sync(&mut stepper);
        let skipping = (20..99)
            .step_by(6)
            .filter(|index| recover_both_ways(&disk, *index).1);
        assert!(skipping.count() > 9);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn any_script_survives_any_crash_with_any_snapshot(
        steps in proptest::collection::vec(prop_oneof![
            24 => (0usize..2500).prop_map(Step::Append),
            2 => (2500usize..40_000).prop_map(Step::Append),
            5 => (0u64..6).prop_map(Step::Truncate),
            3 => (1u64..5).prop_map(Step::Purge),
            1 => (1u64..4).prop_map(Step::PurgePast),
        ], 20..80),
        wait_every in 1usize..9,
        seed: u32,
    ) {
        let disk = SimulatedDisk::new(Method::Fdatasync);
        let (moments, model) = moments(&disk, Model::new(), &on_one_group(steps), wait_every);
        for (seed, moment) in (u64::from(seed)..).zip(&moments).step_by(7) {
            let crashed = moment.disk.after_crash(Crash::Random(seed));
            let (wal, _) = recover_both_ways(&crashed, seed % 40);
            prop_assert_eq!(model.matching(&wal, moment.reported).err(), None);
        }
    }
}
