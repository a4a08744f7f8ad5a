//! Several frames in flight, which reach the disk in any order or not at all.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, mpsc};
use std::time::{Duration, Instant};

use super::model::{Model, Run, Step, open_to_read, options};
use crate::mutants::{Mutant, choose_for_this_thread};
use crate::storage::{Crash, SimulatedDisk, SplitMix64};
use crate::{Method, Seal, Stepper, Wal, WalError, WalOptions};

const TIMEOUT: Duration = Duration::from_secs(60);

fn with_segments_of(segment_bytes: u64) -> WalOptions {
    WalOptions {
        segment_bytes,
        ..options()
    }
}

/// A log without threads whose frames overlap.
struct Stepped {
    disk: SimulatedDisk,
    run: Run,
    stepper: Stepper,
}

impl Stepped {
    /// A new log with one durable frame.
    fn new(segment_bytes: u64) -> Self {
        let disk = SimulatedDisk::new(Method::Direct);
        let mut log = Self::recover(disk, segment_bytes, &Model::new(), 0).expect("a new log");
        log.start(&Step::Append(10));
        log.stepper.sync();
        log
    }

    fn recover(
        disk: SimulatedDisk,
        segment_bytes: u64,
        model: &Model,
        reported: usize,
    ) -> Result<Self, String> {
        let opened = Wal::open_stepped(with_segments_of(segment_bytes), disk.clone());
        let (wal, _, mut stepper) = opened.map_err(|error| error.to_string())?;
        let steps = model.matching(&wal, reported)?;
        stepper.overlap();
        stepper.keep();
        let run = Run::new(wal, model.cut_to(steps), Arc::default());
        Ok(Self { disk, run, stepper })
    }

    /// Queues a step, and starts its frame if it may.
    fn start(&mut self, step: &Step) {
        self.run.step(0, step).expect("the log is open");
        self.stepper.write();
    }

    /// A new log with `count` appends in flight, after two durable ones. The second one has written the zeros.
    fn with_in_flight(count: usize, segment_bytes: u64) -> Self {
        let mut log = Self::new(segment_bytes);
        log.start(&Step::Append(10));
        log.stepper.sync();
        (0..count).for_each(|_| log.start(&Step::Append(10)));
        assert_eq!(log.stepper.unsynced_count(), count);
        log
    }

    fn reported(&self) -> usize {
        self.run.reported.load(Ordering::SeqCst)
    }
}

fn any_step(chance: &mut SplitMix64) -> Step {
    match chance.below(20) {
        0 => Step::Purge(1 + chance.next() % 20),
        1 => Step::Append(chance.below(20_000)),
        2 | 3 => Step::Truncate(1 + chance.next() % 3),
        4 | 5 => Step::State(chance.next()),
        _ => Step::Append(chance.below(500)),
    }
}

/// Starts and syncs frames at random, and recovers from a power failure after each move. Now and then it continues
/// with the recovered log. Returns the most writes that were in flight.
fn explore(seed: u64) -> Result<usize, String> {
    const SEGMENT_BYTES: u64 = 96 << 10;
    let (mut chance, mut most) = (SplitMix64(seed), 0);
    let mut log = Stepped::new(SEGMENT_BYTES);
    for _ in 0..250 {
        let unsynced_count = log.stepper.unsynced_count();
        most = most.max(unsynced_count);
        if chance.below(5) < 3 {
            log.start(&any_step(&mut chance));
        } else {
            log.stepper.sync_nth(chance.below(unsynced_count));
        }
        log.stepper.keep();
        let disk = log.stepper.with_writes_in_flight(&log.disk);
        let crashed = disk.after_crash(Crash::Random(chance.next()));
        let recovered = Stepped::recover(crashed, SEGMENT_BYTES, &log.run.model, log.reported())?;
        if chance.below(40) == 0 {
            log = recovered;
        }
    }
    Ok(most)
}

#[test]
fn durable_steps_survive_frames_that_complete_or_tear_in_any_order() {
    let explored = |seed| explore(seed).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
    assert_eq!((0..8).map(explored).max(), Some(4));
}

#[test]
fn late_zeros_and_early_completions_are_detected() {
    for bug in [Mutant::ZerosEraseFrame, Mutant::FramesCompleteTogether] {
        choose_for_this_thread(Some(bug));
        let is_detected = (0..8).any(|seed| explore(seed).is_err());
        choose_for_this_thread(None);
        assert!(is_detected, "{bug:?}");
    }
}

#[test]
fn a_frame_behind_a_lost_one_stays_lost_when_that_is_written_again() {
    let mut log = Stepped::with_in_flight(2, 128 << 10);
    log.stepper.sync_nth(1);
    let crashed = log.disk.after_crash(Crash::LosesAll);
    let mut again = Stepped::recover(crashed, 128 << 10, &log.run.model, 2).expect("a torn tail");
    // The same bytes make the same checksum, to which the old successor is chained.
    again.run.model = log.run.model.clone();
    again.run.model.after.truncate(3);
    again.start(&Step::Append(10));
    let disk = again.stepper.with_writes_in_flight(&again.disk);
    let without_zeros = disk.after_crash(Crash::TearsLastWriteAt(4096));
    let (wal, _) = open_to_read(&without_zeros).expect("a log");
    assert_eq!(log.run.model.matching(&wal, 2), Ok(3));
}

#[test]
fn a_seal_waits_for_all_frames_and_certifies_them() {
    let mut log = Stepped::with_in_flight(3, 128 << 10);
    while log.stepper.has_work(Seal::Due) {
        log.stepper.write();
        log.stepper.sync();
    }
    for frame in 1..=5 {
        let disk = log.disk.copy();
        disk.rot(
            &crate::segment::file_name(1),
            frame * 4096 + 70,
            |byte| !byte,
            1,
        );
        assert!(
            matches!(open_to_read(&disk), Err(WalError::Corrupt { .. })),
            "frame {frame}"
        );
    }
}

#[test]
fn purges_large_frames_and_new_segments_wait_for_the_frames_in_flight() {
    for (step, segment_bytes, want) in [
        (Step::State(1), 128 << 10, 2),
        (Step::Truncate(1), 128 << 10, 2),
        (Step::Purge(1), 128 << 10, 1),
        (Step::Append(128 << 10), 128 << 10, 1),
        (Step::Append(1 << 20), 2 << 20, 1),
        (Step::Append(7 << 20), 128 << 10, 1),
    ] {
        let mut log = Stepped::with_in_flight(1, segment_bytes);
        log.start(&step);
        assert_eq!(log.stepper.unsynced_count(), want, "{step:?}");
    }
}

#[test]
fn no_frame_overlaps_during_a_scrub() {
    let mut log = Stepped::with_in_flight(1, 128 << 10);
    log.stepper.shared.set_scrub_before(2);
    log.start(&Step::Append(10));
    assert_eq!(log.stepper.unsynced_count(), 1);
}

#[test]
fn no_frame_completes_after_any_write_has_failed() {
    for failing in 0..3 {
        let mut log = Stepped::with_in_flight(3, 128 << 10);
        log.disk.fail_write_after(0);
        for position in [failing, 0, 0] {
            log.stepper.sync_nth(position);
        }
        assert_eq!(log.reported(), 2);
        assert!(matches!(log.run.wal.close(), Err(WalError::Failed { .. })));
        let (wal, _) = open_to_read(&log.disk.copy()).expect("at worst a torn tail");
        log.run.model.matching(&wal, 2).expect("a prefix");
    }
}

/// A log with threads, after enough slow writes to judge its disk.
fn on_slow_disk(method: Method, iops: u32) -> (SimulatedDisk, Run) {
    let disk = SimulatedDisk::new(method);
    disk.observe(Arc::new(|_| std::thread::sleep(Duration::from_millis(1))));
    let (wal, _) = Wal::open_on(with_segments_of(512 << 10), disk.clone()).expect("a new log");
    wal.allow_overlap(iops);
    let mut run = Run::new(wal, Model::new(), Arc::default());
    // The frames after these write no zeros.
    for steps in 1..=40 {
        run.step(0, &Step::Append(10)).expect("the log is open");
        wait_until(|| run.reported.load(Ordering::SeqCst) == steps);
    }
    (disk, run)
}

fn wait_until(condition: impl Fn() -> bool) {
    let began = Instant::now();
    while !condition() {
        assert!(began.elapsed() < TIMEOUT, "timed out");
        std::thread::sleep(Duration::from_millis(1));
    }
}

#[test]
fn frames_overlap_only_with_direct_writes_and_a_budget() {
    for (method, iops) in [(Method::Fdatasync, 2500), (Method::Direct, 0)] {
        assert!(
            !on_slow_disk(method, iops).1.wal.is_overlapping(),
            "{method}"
        );
    }
}

#[test]
fn threads_write_past_a_hanging_frame_and_report_nothing_before_it() {
    let (disk, mut run) = on_slow_disk(Method::Direct, 2500);
    let (release, released) = mpsc::channel::<()>();
    let gate = Arc::new(Mutex::new(Some(released)));
    let gate_of_disk = Arc::clone(&gate);
    disk.observe(Arc::new(move |_| {
        if std::thread::current().name() == Some("wal-writer") {
            let first = gate_of_disk.lock().expect("no panic").take();
            first.inspect(|released| _ = released.recv());
        }
    }));
    run.step(0, &Step::Append(10)).expect("the log is open");
    wait_until(|| gate.lock().expect("no panic").is_none());
    for frame in 42..=44 {
        run.step(0, &Step::Append(10)).expect("the log is open");
        wait_until(|| disk.bytes(&crate::segment::file_name(1))[frame * 4096] != 0);
    }
    assert_eq!(run.reported.load(Ordering::SeqCst), 40);
    assert!(run.wal.stats().sync_running > Duration::ZERO);
    assert!(run.wal.overlapping_bytes() >= 4096);
    drop(release);
    run.wal.clone().close().expect("the disk is well");
    assert_eq!(run.reported.load(Ordering::SeqCst), 44);
    assert_eq!(run.wal.overlapped_count(), 3);
    assert_eq!(run.wal.overlapping_bytes(), 0);
    let (wal, _) = open_to_read(&disk.after_crash(Crash::LosesAll)).expect("a sealed log");
    assert_eq!(run.model.matching(&wal, 44), Ok(44));
}
