//! Memory and CPU usage of the process, read from `/proc`. A value that cannot be read is zero.

use std::fs::File;
use std::io::{self, Read as _};

/// The CPU time of a process or thread, in seconds.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CpuTime {
    pub(crate) user: f64,
    pub(crate) system: f64,
}

/// The memory of the process that no file backs.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PrivateMemory {
    pub(crate) resident_bytes: usize,
    pub(crate) swapped_bytes: usize,
}

impl PrivateMemory {
    pub(crate) fn read() -> Option<Self> {
        let status = read("/proc/self/status").ok()?;
        Some(Self {
            resident_bytes: bytes_in(&status, "RssAnon:")?,
            swapped_bytes: bytes_in(&status, "VmSwap:").unwrap_or(0),
        })
    }
}

/// The machine's total memory.
pub(crate) fn machine_bytes() -> usize {
    meminfo("MemTotal:")
}

/// The memory that programs can still get without swapping.
pub(crate) fn available_bytes() -> Option<usize> {
    bytes_in(&read("/proc/meminfo").ok()?, "MemAvailable:")
}

/// The machine's unused swap space.
pub(crate) fn free_swap_bytes() -> usize {
    meminfo("SwapFree:")
}

fn meminfo(name: &str) -> usize {
    let text = read("/proc/meminfo").unwrap_or_default();
    bytes_in(&text, name).unwrap_or(0)
}

/// The value of a line that gives a size in KiB.
fn bytes_in(text: &str, name: &str) -> Option<usize> {
    let line = text.lines().find(|line| line.starts_with(name))?;
    Some(field::<usize>(line, 1) * 1024)
}

/// The CPU time of the process, of its terminated children, and of the calling thread.
pub(crate) fn cpu_times() -> [CpuTime; 3] {
    let process = read("/proc/self/stat").unwrap_or_default();
    let thread = read("/proc/thread-self/stat").unwrap_or_default();
    [
        cpu_time(&process, 11),
        cpu_time(&process, 13),
        cpu_time(&thread, 11),
    ]
}

/// Parses the user and system time from field `at` on. Fields are counted from the end of the
/// process name, which may contain spaces.
fn cpu_time(stat: &str, at: usize) -> CpuTime {
    let rest = stat.rsplit_once(") ").map_or("", |(_, rest)| rest);
    let ticks = rustix::param::clock_ticks_per_second() as f64;
    CpuTime {
        user: field::<f64>(rest, at) / ticks,
        system: field::<f64>(rest, at + 1) / ticks,
    }
}

/// These files report a size of 0, so `fs::read_to_string` would read them in many small steps.
fn read(path: &str) -> io::Result<String> {
    let mut text = String::with_capacity(4096);
    File::open(path)?.read_to_string(&mut text)?;
    Ok(text)
}

fn field<T: std::str::FromStr + Default>(line: &str, at: usize) -> T {
    line.split_whitespace()
        .nth(at)
        .and_then(|word| word.parse().ok())
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn process_memory_and_cpu_time_are_reported() {
        let resident_bytes = holdfast_memory::Resident::read().bytes;
        assert!(resident_bytes > 100_000);
        assert!(machine_bytes() > resident_bytes);
        let [process, _, _] = cpu_times();
        assert!(process.user >= 0.0);
        let time = cpu_time("1 (a b) c) S 1 2 3 4 5 6 7 8 9 10 250 50 7 8 0", 11);
        assert_eq!((time.user, time.system), (2.5, 0.5));
    }
}
