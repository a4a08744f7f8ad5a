//! Linux system calls that no safe library wraps.

#![expect(unsafe_code, reason = "no library wraps leases or sched_setattr")]

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;

/// The shortest scheduler time slice that the kernel grants, in nanoseconds.
const SLICE_NANOS: u64 = 100_000;

/// The nice value of background work.
const NICE: i32 = 10;

/// Lowers the calling thread's priority below that of the threads that serve clients.
pub(crate) fn lower_priority() -> io::Result<()> {
    let thread = rustix::thread::gettid();
    Ok(rustix::process::setpriority_process(Some(thread), NICE)?)
}

/// Whether no other descriptor has the file open. The kernel grants a write lease only then; the lease is released at
/// once.
pub(crate) fn try_lease(file: &File) -> bool {
    let set = |lease: libc::c_int| {
        // SAFETY: the descriptor is open for as long as `file` is borrowed, and no memory is handed over.
        unsafe { libc::fcntl(file.as_raw_fd(), libc::F_SETLEASE, lease) }
    };
    set(libc::F_WRLCK) == 0 && set(libc::F_UNLCK) == 0
}

/// Asks the scheduler to run this thread as soon as it wakes, unless an operator has set a non-default policy.
///
/// The writer runs for a few microseconds three times per sync, and every client waits for it. On a busy CPU it spent a
/// quarter of its time in the run queue (docs/internals/performance.md). Since Linux 6.12 an unprivileged thread can
/// request a short time slice, which lets it preempt others without a larger CPU share. Older kernels ignore the
/// request.
///
/// # Errors
/// The kernel lacks the system calls, or a sandbox forbids them.
pub(crate) fn ask_for_short_slices() -> io::Result<()> {
    let mut attributes = attributes()?;
    if attributes.sched_policy != libc::SCHED_OTHER.cast_unsigned() {
        return Ok(());
    }
    attributes.sched_runtime = SLICE_NANOS;
    // SAFETY: the kernel reads `attributes.size` bytes, which it has set to no more than the structure has.
    checked(unsafe { libc::syscall(libc::SYS_sched_setattr, 0, &raw const attributes, 0) })
}

fn attributes() -> io::Result<libc::sched_attr> {
    // SAFETY: the structure holds integers only.
    let mut found: libc::sched_attr = unsafe { std::mem::zeroed() };
    let bytes = size_of_val(&found);
    // SAFETY: the kernel writes at most `bytes` bytes there.
    checked(unsafe { libc::syscall(libc::SYS_sched_getattr, 0, &raw mut found, bytes, 0) })?;
    Ok(found)
}

fn checked(result: libc::c_long) -> io::Result<()> {
    match result {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requesting_short_time_slices_changes_no_other_scheduling_attribute() {
        let asking = std::thread::spawn(|| {
            // Not the default, to which a careless request would reset it.
            rustix::process::nice(1)?;
            let before = attributes()?;
            ask_for_short_slices()?;
            attributes().map(|after| (before, after))
        });
        let asked = asking.join().expect("no panic");
        let (before, after) = asked.expect("this test needs sched_getattr and sched_setattr");
        // Kernels before 6.12 report no slice.
        let has_slices = before.sched_runtime > 0 && before.sched_policy == 0;
        let slice = if has_slices {
            SLICE_NANOS
        } else {
            before.sched_runtime
        };
        let others = |it: libc::sched_attr| {
            (
                it.sched_policy,
                it.sched_flags,
                it.sched_nice,
                it.sched_priority,
            )
        };
        assert_eq!(
            (after.sched_runtime, others(after)),
            (slice, others(before))
        );
    }
}
