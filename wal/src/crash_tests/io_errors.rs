//! Failing writes, failing syncs and a full disk.

use std::assert_matches;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use super::model::{GROUPS, Model, Run, Step, open, options, script};
use crate::storage::{Crash, SimulatedDisk, Storage as _};
use crate::{Failure, LogPosition, Method, Space, Wal, WalError};

#[test]
fn after_a_failed_write_or_sync_nothing_is_reported_durable() {
    for (number, is_sync) in (0..40).flat_map(|number| [(number, true), (number, false)]) {
        let disk = SimulatedDisk::new(Method::Fdatasync);
        let failures = Arc::new(Mutex::new(Vec::new()));
        let (seen, reported) = (Arc::clone(&failures), Arc::new(AtomicUsize::new(0)));
        let count_at_failure = Arc::new(AtomicUsize::new(usize::MAX));
        let (count, at) = (Arc::clone(&reported), Arc::clone(&count_at_failure));
        let mut options = options();
        options.failure = Failure::Call(Arc::new(move |error| {
            at.store(count.load(Ordering::SeqCst), Ordering::SeqCst);
            seen.lock()
                .expect("no test panics in it")
                .push(error.to_string());
        }));
        let (wal, _) = Wal::open_on(options, disk.clone()).expect("an empty disk");
        let mut run = Run::new(wal, Model::new(), Arc::clone(&reported));
        run.step(1, &Step::State(1)).expect("open");
        run.wait();
        if is_sync {
            disk.fail_sync_after(number);
        } else {
            disk.fail_write_after(number);
        }
        let refused = script()
            .iter()
            .find_map(|(which, step)| run.step(*which, step).err());
        let context = format!("failure {number}, of a sync: {is_sync}");
        let closed = run.wal.clone().close();
        let failures = failures.lock().expect("no test panics in it").clone();
        if let Some(error) = refused {
            assert_matches!(error, WalError::Failed { .. }, "{context}: {error}");
        }
        if !failures.is_empty() {
            assert_eq!(failures.len(), 1, "{context}");
            assert!(
                failures[0].contains("simulated"),
                "{context}: {}",
                failures[0]
            );
            assert_matches!(closed, Err(WalError::Failed { .. }), "{context}");
            let after = reported.load(Ordering::SeqCst);
            assert_eq!(after, count_at_failure.load(Ordering::SeqCst), "{context}");
        }
        let reported = reported.load(Ordering::SeqCst);
        for crash in [Crash::LosesAll, Crash::KeepsAll, Crash::Random(number)] {
            let (wal, _) = open(&disk.after_crash(crash)).expect("recovers");
            run.model
                .matching(&wal, reported)
                .unwrap_or_else(|e| panic!("{context}: {e}"));
        }
    }
}

#[test]
fn a_full_disk_is_reported_early_and_a_purge_frees_space() {
    let disk = SimulatedDisk::new(Method::Fdatasync);
    // A purge frees the log in steps of 64 KiB: this holds two of them, however the frames fall.
    disk.limit_bytes(16 * options().segment_bytes);
    let mut options = options();
    // Appends that are in flight when the disk fills also use the reserve.
    options.reserve_count = 2;
    let (wal, _) = Wal::open_on(options, disk.clone()).expect("an empty disk");
    let (sender, receiver) = mpsc::channel();
    let sender = Mutex::new(sender);
    wal.on_space_change(Box::new(move |space| {
        // The test may have dropped the receiver.
        let _ = sender.lock().expect("no test panics in it").send(space);
    }));
    let mut run = Run::new(wal, Model::new(), Arc::default());
    run.step(1, &Step::State(1)).expect("open");
    let mut appended = 0;
    while run.wal.space() != Space::ReserveOnly {
        run.step(0, &Step::Append(1000))
            .expect("a full disk is no failure");
        run.wait();
        appended += 1;
        assert!(appended < 1000, "the disk never got full");
    }
    let wait_until_told = |wanted| {
        let told = || receiver.recv_timeout(Duration::from_secs(10));
        while told().expect("the change is told") != wanted {}
    };
    wait_until_told(Space::ReserveOnly);
    run.step(0, &Step::Append(10))
        .expect("the reserve takes it");
    run.wait();
    let last = run.wal.bounds(GROUPS[0]).last.expect("not empty");
    run.step(0, &Step::Purge(last.index - 1))
        .expect("the reserve takes it");
    run.wait();
    wait_until_told(Space::Plenty);
    assert_eq!(
        run.wal.bounds(GROUPS[0]).purged,
        Some(LogPosition {
            index: last.index - 1,
            term: 1
        })
    );
    run.wal.clone().close().expect("nothing failed");
    let (wal, _) = open(&disk.after_crash(Crash::LosesAll)).expect("recovers");
    run.model
        .matching(&wal, run.model.after.len() - 1)
        .expect("whole");
}

#[test]
fn the_log_leaves_the_requested_disk_space_free() {
    let disk = SimulatedDisk::new(Method::Fdatasync);
    let segment_bytes = options().segment_bytes;
    disk.limit_bytes(20 * segment_bytes);
    let (wal, _) = open(&disk).expect("an empty disk");
    wal.leave_free(8 * segment_bytes);
    let mut run = Run::new(wal, Model::new(), Arc::default());
    run.step(1, &Step::State(1)).expect("open");
    let free_when_full = |run: &mut Run| {
        while run.wal.space() != Space::ReserveOnly {
            run.step(0, &Step::Append(1000)).expect("there is room");
            run.wait();
            std::thread::yield_now();
        }
        disk.free_bytes().expect("it is known") / segment_bytes
    };
    assert_eq!(free_when_full(&mut run), 8);
    run.wal.leave_free(0);
    while run.wal.space() == Space::ReserveOnly {
        std::thread::sleep(Duration::from_millis(1));
    }
    assert_eq!(free_when_full(&mut run), 0);
}

#[test]
fn appends_that_exceed_the_reserve_take_the_space_that_was_to_stay_free() {
    let disk = SimulatedDisk::new(Method::Fdatasync);
    let segment_bytes = options().segment_bytes;
    disk.limit_bytes(40 * segment_bytes);
    let (wal, _) = open(&disk).expect("an empty disk");
    wal.leave_free(40 * segment_bytes);
    let mut run = Run::new(wal, Model::new(), Arc::default());
    let segments_count = (options().spares_count + options().reserve_count + 3) as u64;
    for _ in 0..segments_count * segment_bytes / 1000 {
        run.step(0, &Step::Append(1000)).expect("it is queued");
    }
    run.wait();
    let used_count = 40 - disk.free_bytes().expect("it is known") / segment_bytes;
    assert!(used_count >= segments_count, "{used_count}");
    assert_eq!(run.wal.space(), Space::ReserveOnly);
}

#[test]
fn a_log_closes_although_its_writer_waits_for_disk_space() {
    let disk = SimulatedDisk::new(Method::Fdatasync);
    disk.limit_bytes(4 * options().segment_bytes);
    let (wal, _) = open(&disk).expect("an empty disk");
    let mut run = Run::new(wal.clone(), Model::new(), Arc::default());
    for _ in 0..100 {
        run.step(0, &Step::Append(1000)).expect("it is queued");
    }
    let closed = wal.close();
    assert_matches!(closed, Err(WalError::Failed { .. }));
    let (wal, _) = open(&disk.after_crash(Crash::LosesAll)).expect("a full disk is no damage");
    let kept = run.model.matching(&wal, 1);
    assert!(kept.is_ok(), "{kept:?}");
}

#[test]
fn recycled_segments_are_kept_until_their_space_is_needed() {
    let disk = SimulatedDisk::new(Method::Fdatasync);
    let mut options = options();
    options.recycled_max = 6;
    let needed = options.spares_count + options.reserve_count;
    let (wal, _) = Wal::open_on(options, disk.clone()).expect("an empty disk");
    let mut run = Run::new(wal, Model::new(), Arc::default());
    run.step(1, &Step::State(1)).expect("open");
    let fill = |run: &mut Run| {
        for _ in 0..200 {
            run.step(0, &Step::Append(1000)).expect("there is room");
            run.wait();
        }
        // Write nothing after this: another frame might start a segment and use up a spare.
        run.step(0, &Step::Purge(199)).expect("there is room");
    };
    let spares = |run: &Run, wanted: usize| {
        // The preallocator thread gets there asynchronously.
        while run.wal.stats().spares_count != wanted {
            std::thread::sleep(Duration::from_millis(1));
        }
    };
    fill(&mut run);
    spares(&run, 6);
    run.wal.give_space_back();
    spares(&run, needed);
    fill(&mut run);
    run.wait();
    spares(&run, needed);
    let (wal, _) = open(&disk.after_crash(Crash::LosesAll)).expect("recovers");
    run.model
        .matching(&wal, run.model.after.len() - 1)
        .expect("whole");
}

#[test]
fn a_failed_sync_ends_the_process_with_a_clear_last_message() {
    use std::os::unix::process::ExitStatusExt;
    const SIGABRT: i32 = 6;
    let ended = std::process::Command::new(std::env::current_exe().expect("this test runs"))
        .args([
            "--exact",
            "crash_tests::io_errors::child_process_with_a_failing_sync",
            "--ignored",
            "--nocapture",
        ])
        .output()
        .expect("this test binary can be run again");
    assert_eq!(ended.status.signal(), Some(SIGABRT), "{:?}", ended.status);
    let message = String::from_utf8_lossy(&ended.stderr);
    let said = "the write-ahead log has failed: sync 0000000000000001.seg: simulated sync failure";
    assert!(message.contains(said), "{message}");
}

#[test]
#[ignore = "aborts; run by the test above in a process of its own"]
fn child_process_with_a_failing_sync() {
    let disk = SimulatedDisk::new(Method::Fdatasync);
    let options = crate::WalOptions {
        failure: Failure::Abort,
        ..options()
    };
    let (wal, _) = Wal::open_on(options, disk.clone()).expect("an empty disk");
    let mut run = Run::new(wal, Model::new(), Arc::default());
    run.step(1, &Step::State(1)).expect("open");
    run.wait();
    // Wait for all spares, or the failing sync could be the preallocator's.
    while run.wal.stats().spares_count < 2 {
        std::thread::yield_now();
    }
    disk.fail_sync_after(0);
    run.step(0, &Step::Append(1))
        .expect("the failure comes later");
    run.wait();
}
