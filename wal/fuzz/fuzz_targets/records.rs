//! Overwrites a log with arbitrary bytes. The log must open or be refused, and if it opens, it must survive reads,
//! writes and reopening.
//!
//! The first input byte can disable checksums, so that the input reaches the record decoder.

#![no_main]

use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use holdfast_wal::mutants::{Mutant, choose_for_this_thread};
use holdfast_wal::storage::{Crash, SimulatedDisk, Storage as _};
use holdfast_wal::{
    Entry, EntryKind, Failure, GroupId, LogPosition, Method, OnDamage, Seal, Stepper, Wal,
    WalOptions,
};

const SEGMENT_BYTES: usize = 16 << 10;

/// A log of three segments with every kind of record.
static WHOLE: LazyLock<SimulatedDisk> = LazyLock::new(|| {
    let disk = SimulatedDisk::new(Method::Fdatasync);
    let (wal, _, mut stepper) =
        Wal::open_stepped(options(OnDamage::Refuse), disk.clone()).expect("an empty disk");
    for index in 0..40u64 {
        append(
            &wal,
            index,
            vec![b'a'; 40 * usize::try_from(index + 1).expect("small")],
        );
        let on_synced = Box::new(|| {});
        match index % 8 {
            1 => wal
                .save_state(GroupId(0), Bytes::from_static(b"vote"), on_synced)
                .expect("open"),
            2 => wal.hint_committed(GroupId(0), Bytes::from_static(b"hint")),
            3 => {
                wal.truncate_after(GroupId(0), Some(index - 1))
                    .expect("open");
                append(&wal, index, vec![b'b'; 700]);
            }
            5 => {
                let upto = LogPosition {
                    index: index / 4,
                    term: 1,
                };
                wal.purge(GroupId(0), upto).expect("open");
            }
            _ => {}
        }
        step(&mut stepper);
    }
    disk
});

fn options(on_damage: OnDamage) -> WalOptions {
    let mut options = WalOptions::new("simulated", *b"log under attack");
    options.segment_bytes = SEGMENT_BYTES as u64;
    options.spares_count = 0;
    options.reserve_count = 1;
    options.compress_from_bytes = Some(600);
    options.on_damage = on_damage;
    options.failure = Failure::Call(Arc::new(|error| panic!("the disk is whole: {error}")));
    options
}

fn append(wal: &Wal, index: u64, payload: Vec<u8>) {
    let entry = Entry {
        index,
        term: 1,
        kind: EntryKind(1),
        payload: Bytes::from(payload),
    };
    wal.append(GroupId(0), vec![entry], Box::new(|| {}))
        .expect("open");
}

fn step(stepper: &mut Stepper) {
    stepper.keep();
    while stepper.has_work(Seal::NotYet) {
        stepper.write();
        stepper.sync();
        stepper.keep();
    }
}

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let [choice, low, high, patch @ ..] = input else {
        return;
    };
    let disk = WHOLE.copy();
    let mut names = disk.list().expect("a disk in memory");
    names.sort();
    let name = &names[usize::from(choice >> 4) % names.len()];
    let at = usize::from(u16::from_le_bytes([*low, *high])) % SEGMENT_BYTES;
    let patch = &patch[..patch.len().min(SEGMENT_BYTES - at)];
    let file = disk.open(name).expect("it is listed");
    file.write_at(patch, at as u64).expect("memory takes it");
    file.sync().expect("memory takes it");
    let is_checked = choice & 1 == 0;
    choose_for_this_thread((!is_checked).then_some(Mutant::ChecksumsIgnored));
    let on_damage = if choice & 2 == 0 {
        OnDamage::Refuse
    } else {
        OnDamage::Cut
    };
    let Ok((wal, recovery, mut stepper)) = Wal::open_stepped(options(on_damage), disk.clone())
    else {
        return;
    };
    for (group, bounds) in recovery.groups {
        let first = bounds.purged.map_or(0, |purged| purged.index + 1);
        // Whether each entry is readable is not promised where checksums do not count.
        let read = wal.read(group, first..u64::MAX, 1 << 20);
        assert!(read.is_ok() || !is_checked, "{read:?}");
    }
    if is_checked {
        let next = wal.bounds(GroupId(0)).last.map_or(0, |last| last.index + 1);
        append(&wal, next, vec![b'c'; 100]);
        step(&mut stepper);
        drop((wal, stepper));
        let again = Wal::open_stepped(options(OnDamage::Refuse), disk.after_crash(Crash::LosesAll));
        let (wal, ..) = again.expect("what was written after a recovery is whole");
        assert_eq!(
            wal.bounds(GroupId(0)).last.map(|last| last.index),
            Some(next)
        );
    }
});
