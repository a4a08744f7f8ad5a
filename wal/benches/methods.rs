//! Measures the disk's durable write latency by method, size and queue depth. The default of `wal-method` rests on
//! these figures.
//!
//! Run `cargo bench -p holdfast-wal --bench methods -- DIRECTORY` with a directory on the disk to be measured. Disk
//! speed drifts, so the methods alternate in short time slices. All write sequentially to one zero-filled file.

#![expect(unsafe_code, reason = "io_uring lends a buffer to the kernel")]

use std::fs::{File, OpenOptions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use io_uring::{IoUring, opcode, types};

const SLICE: Duration = Duration::from_millis(100);
const SLICES_COUNT: u32 = 9;
const FILE_BYTES: u64 = 64 << 20;
const BLOCK_BYTES: usize = 4096;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Method {
    /// A write to the page cache and `fdatasync`, by a thread for each write in flight.
    Fdatasync,
    /// `O_DIRECT` and `O_DSYNC`, by a thread for each write in flight.
    Direct,
    /// The same writes, all submitted by one thread to io_uring.
    Ring,
}

fn main() -> io::Result<()> {
    let directory = std::env::args().skip(1).find(|word| !word.starts_with('-'));
    let directory = directory.unwrap_or_else(|| env!("CARGO_TARGET_TMPDIR").to_string());
    let disk = Disk::zeroed(Path::new(&directory))?;
    let mut methods = vec![Method::Fdatasync, Method::Direct];
    match IoUring::new(1) {
        Ok(_) => methods.push(Method::Ring),
        Err(error) => println!("io_uring is NOT measured: {error}"),
    }
    let memory = vec![1; (256 << 10) + BLOCK_BYTES];
    let aligned = &memory[memory.as_ptr().align_offset(BLOCK_BYTES)..];
    for bytes in [BLOCK_BYTES, 64 << 10, 256 << 10] {
        for in_flight in [1, 2, 4] {
            let mut times = vec![Vec::new(); methods.len()];
            for _ in 0..SLICES_COUNT {
                for (method, times) in methods.iter().zip(&mut times) {
                    times.extend(disk.slice(*method, &aligned[..bytes], in_flight)?);
                }
            }
            for (method, times) in methods.iter().zip(times) {
                report(*method, bytes, in_flight, times);
            }
        }
    }
    Ok(())
}

fn report(method: Method, bytes: usize, in_flight: u32, mut times: Vec<Duration>) {
    times.sort_unstable();
    let percentile = |percent: usize| times[(times.len() - 1) * percent / 100].as_micros();
    println!(
        "{:9} {bytes:6} B, {in_flight} in flight  {:6.0}/s  p50 {:5} us  p99 {:5} us",
        format!("{method:?}"),
        times.len() as f64 / (SLICE * SLICES_COUNT).as_secs_f64(),
        percentile(50),
        percentile(99),
    );
}

/// The file that is written to.
struct Disk {
    path: PathBuf,
    written_bytes: AtomicU64,
    _directory: tempfile::TempDir,
}

impl Disk {
    fn zeroed(parent: &Path) -> io::Result<Self> {
        let directory = tempfile::tempdir_in(parent)?;
        let path = directory.path().join("segment");
        let file = File::create(&path)?;
        // Larger writes would leave larger pages in the cache, which are written back whole.
        for offset in (0..FILE_BYTES).step_by(BLOCK_BYTES) {
            file.write_all_at(&[0; BLOCK_BYTES], offset)?;
        }
        file.sync_all()?;
        Ok(Self {
            path,
            written_bytes: AtomicU64::new(0),
            _directory: directory,
        })
    }

    /// Where the next write goes: a multiple of its size, so that none passes the end.
    fn next_offset(&self, bytes: &[u8]) -> u64 {
        let size = bytes.len() as u64;
        self.written_bytes.fetch_add(size, Ordering::Relaxed) / size * size % FILE_BYTES
    }

    /// Writes for one slice; returns how long each write took.
    fn slice(&self, method: Method, bytes: &[u8], in_flight: u32) -> io::Result<Vec<Duration>> {
        let flags = match method {
            Method::Fdatasync => 0,
            Method::Direct | Method::Ring => libc::O_DIRECT | libc::O_DSYNC,
        };
        let mut options = OpenOptions::new();
        let file = options.write(true).custom_flags(flags).open(&self.path)?;
        let ends = Instant::now() + SLICE;
        if method == Method::Ring {
            return Ok(self.submit_until(ends, &file, bytes, in_flight));
        }
        let write = || self.write_until(ends, &file, bytes, method);
        std::thread::scope(|scope| {
            let threads: Vec<_> = (0..in_flight).map(|_| scope.spawn(write)).collect();
            let times = threads.into_iter().map(|one| one.join().expect("no panic"));
            Ok(times.collect::<io::Result<Vec<_>>>()?.concat())
        })
    }

    fn write_until(
        &self,
        ends: Instant,
        file: &File,
        bytes: &[u8],
        method: Method,
    ) -> io::Result<Vec<Duration>> {
        let mut times = Vec::new();
        while Instant::now() < ends {
            let began = Instant::now();
            file.write_all_at(bytes, self.next_offset(bytes))?;
            if method == Method::Fdatasync {
                file.sync_data()?;
            }
            times.push(began.elapsed());
        }
        Ok(times)
    }

    fn submit_until(
        &self,
        ends: Instant,
        file: &File,
        bytes: &[u8],
        in_flight: u32,
    ) -> Vec<Duration> {
        let mut ring = IoUring::new(in_flight).expect("there was one before");
        let size = u32::try_from(bytes.len()).expect("less than a megabyte");
        let (mut began, mut times) = (Vec::new(), Vec::new());
        loop {
            while began.len() - times.len() < in_flight as usize && Instant::now() < ends {
                let write = opcode::Write::new(types::Fd(file.as_raw_fd()), bytes.as_ptr(), size);
                let write = write.offset(self.next_offset(bytes)).build();
                let write = write.user_data(began.len() as u64);
                began.push(Instant::now());
                // SAFETY: the kernel only reads `bytes`, and this function returns when all writes are complete.
                unsafe { ring.submission().push(&write) }.expect("a place for each in flight");
            }
            if began.len() == times.len() {
                return times;
            }
            ring.submit_and_wait(1).expect("the ring works");
            for done in ring.completion() {
                assert_eq!(done.result(), size.cast_signed(), "the disk works");
                times.push(began[done.user_data() as usize].elapsed());
            }
        }
    }
}
