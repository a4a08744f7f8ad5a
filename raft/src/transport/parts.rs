//! Streams a file over a link, for the transfers of snapshots and of volumes. Each side holds one part in memory at a
//! time, and says every second if it is busy with its disk.

use std::fs::{File, OpenOptions};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::{BufMut as _, Bytes};
use holdfast_wal::{durable, uncached};
use tokio::time::Instant;

use crate::transport::frame::{Frame, Link, malformed};
use crate::transport::message::kind;
use crate::transport::{LocalNode, SILENCE_MAX};
use crate::types::runtime::run_blocking;

/// The size of a part. Smaller if the rate limit allows less per second.
const PART_BYTES: u64 = 256 << 10;
/// The receiver syncs after this many bytes, before it writes more. That keeps the log's syncs from
/// queuing behind a large one, and lets the file's length show how much is durable.
const SYNC_BYTES: u64 = 1 << 20;
/// How far back the sender drops the page cache. The kernel frees only whole folios, of up to 2
/// MiB.
const CACHED_BYTES_MAX: u64 = 4 << 20;
/// The timeout for the next part. The sender may have died silently, and the next leader is
/// waiting.
const PART_MAX: Duration = Duration::from_secs(10);
/// How often a busy receiver reports that it is alive.
const BUSY_INTERVAL: Duration = Duration::from_secs(1);

/// Sends the end of a file within the rate limit. The last frame is only queued.
pub(super) async fn send(
    link: &mut Link,
    local: &LocalNode,
    mut file: File,
    bytes: Range<u64>,
) -> io::Result<()> {
    let (began, mut at) = (Instant::now(), bytes.start);
    let rate = local.options.transfer_bytes_per_second;
    let part_bytes = if rate == 0 {
        PART_BYTES
    } else {
        rate.min(PART_BYTES)
    };
    while at < bytes.end {
        let read = run_blocking(move || read_part(file, at, part_bytes)).await;
        let (part, back) = read.inspect_err(|_| local.snapshot_suspected.notify_one())?;
        file = back;
        if part.is_empty() {
            return Err(io::Error::new(
                io::ErrorKind::UnexpectedEof,
                "the snapshot file was truncated",
            ));
        }
        at += part.len() as u64;
        link.push(kind::SNAPSHOT_PART, at, |out| out.put_slice(&part))?;
        flush(link, local).await?;
        pace(began, at - bytes.start, rate).await;
    }
    link.push(kind::SNAPSHOT_END, at, |_| {})
}

/// Receives the rest of a file of this size.
pub(super) async fn receive(
    link: &mut Link,
    local: &LocalNode,
    mut incoming: Incoming,
    size: u64,
) -> io::Result<Incoming> {
    loop {
        let frame = tokio::time::timeout(local.election_timeout.scale(PART_MAX), link.next())
            .await
            .unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))?;
        match frame.kind {
            kind::SNAPSHOT_PART => {
                let end = incoming.length.checked_add(frame.body.len() as u64);
                if end != Some(frame.seq) || frame.seq > size {
                    return Err(malformed(format!(
                        "a snapshot part ends at byte {}, expected {end:?}",
                        frame.seq
                    )));
                }
                incoming = run_blocking(move || incoming.append(&frame.body)).await?;
            }
            kind::SNAPSHOT_END if incoming.length == size => return Ok(incoming),
            other => {
                return Err(malformed(format!(
                    "unexpected frame kind {other} after {} of {size} snapshot bytes",
                    incoming.length
                )));
            }
        }
    }
}

/// Returns the file, its size, and its modification time in Unix nanoseconds.
pub(super) fn open(path: &Path) -> io::Result<(File, u64, u64)> {
    let file = File::open(path)?;
    let metadata = file.metadata()?;
    let written = metadata
        .modified()?
        .duration_since(std::time::UNIX_EPOCH)
        .unwrap_or_default();
    let written_ns = u64::try_from(written.as_nanos()).unwrap_or(u64::MAX);
    Ok((file, metadata.len(), written_ns))
}

fn read_part(mut file: File, at: u64, bytes: u64) -> io::Result<(Vec<u8>, File)> {
    file.seek(SeekFrom::Start(at))?;
    let mut part = Vec::with_capacity(usize::try_from(bytes).unwrap_or_default());
    (&mut file).take(bytes).read_to_end(&mut part)?;
    // Best effort: pages left in the cache only affect latency.
    let _ = uncached::forget(&file, at.saturating_sub(CACHED_BYTES_MAX), at);
    Ok((part, file))
}

/// Sleeps until sending `bytes` is within the rate limit.
async fn pace(began: Instant, bytes: u64, bytes_per_second: u64) {
    if bytes_per_second > 0 {
        let due = Duration::from_secs_f64(bytes as f64 / bytes_per_second as f64);
        tokio::time::sleep_until(began + due).await;
    }
}

pub(super) async fn flush(link: &mut Link, local: &LocalNode) -> io::Result<()> {
    tokio::time::timeout(local.election_timeout.scale(SILENCE_MAX), link.flush())
        .await
        .unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

/// Waits for a frame of the expected kind, and returns its body.
pub(super) async fn expect(link: &mut Link, local: &LocalNode, expected: u8) -> io::Result<Bytes> {
    body_of(next(link, local).await?, expected)
}

/// Waits for a frame. Each "busy" frame restarts the timeout.
pub(super) async fn next(link: &mut Link, local: &LocalNode) -> io::Result<Frame> {
    loop {
        let frame =
            tokio::time::timeout(local.election_timeout.scale(SILENCE_MAX), link.exchange())
                .await
                .unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))?;
        if frame.kind != kind::SNAPSHOT_BUSY {
            return Ok(frame);
        }
    }
}

pub(super) fn body_of(frame: Frame, expected: u8) -> io::Result<Bytes> {
    match frame.kind {
        kind::UNAVAILABLE => Err(io::Error::other(
            String::from_utf8_lossy(&frame.body).into_owned(),
        )),
        found if found == expected => Ok(frame.body),
        found => Err(malformed(format!(
            "got frame kind {found} in a snapshot transfer, expected {expected}"
        ))),
    }
}

/// Decodes a body that is one `u64`.
pub(super) fn number(body: &Bytes) -> io::Result<u64> {
    let bytes = body
        .as_ref()
        .try_into()
        .map_err(|_| malformed("expected an 8-byte number"))?;
    Ok(u64::from_le_bytes(bytes))
}

/// A file that is being received.
pub(super) struct Incoming {
    file: File,
    path: PathBuf,
    pub(super) length: u64,
}

impl Incoming {
    /// Begins an empty file, and creates its folder if need be.
    pub(super) fn create(path: PathBuf) -> io::Result<Self> {
        holdfast_wal::create_directory(durable::directory_of(&path))?;
        Self::open(path, 0)
    }

    /// Opens the partial copy of a file of this size, keeping only its synced prefix.
    pub(super) fn open(path: PathBuf, size: u64) -> io::Result<Self> {
        let file = OpenOptions::new().create(true).append(true).open(&path)?;
        let found = file.metadata()?.len();
        let length = if found > size { 0 } else { synced_bytes(found) };
        file.set_len(length)?;
        Ok(Self { file, path, length })
    }

    fn append(mut self, part: &Bytes) -> io::Result<Self> {
        let mut rest: &[u8] = part;
        while !rest.is_empty() {
            let room = SYNC_BYTES - self.length % SYNC_BYTES;
            let count = usize::try_from(room).map_or(rest.len(), |room| room.min(rest.len()));
            let (now, later) = rest.split_at(count);
            self.file.write_all(now)?;
            self.length += count as u64;
            if self.length.is_multiple_of(SYNC_BYTES) {
                self.file.sync_data()?;
                let _ = uncached::forget(&self.file, self.length - SYNC_BYTES, self.length);
            }
            rest = later;
        }
        Ok(self)
    }

    pub(super) fn finish(self) -> io::Result<PathBuf> {
        durable::sync(&self.file)?;
        Ok(self.path)
    }
}

/// How much of a file of this length is certainly synced. A crash or a failed sync may have left
/// anything after that.
const fn synced_bytes(length: u64) -> u64 {
    length.saturating_sub(1) / SYNC_BYTES * SYNC_BYTES
}

/// Runs slow work, and sends "busy" frames meanwhile. The work finishes even if the link breaks,
/// because openraft cannot cancel an install, and needs the file until then.
pub(super) async fn while_busy<T>(
    link: &mut Link,
    work: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    let mut work = std::pin::pin!(work);
    loop {
        tokio::select! {
            biased;
            done = &mut work => return done,
            () = tokio::time::sleep(BUSY_INTERVAL) => {
                if let Err(broken) = send_busy(link).await {
                    return work.await.and(Err(broken));
                }
            }
        }
    }
}

async fn send_busy(link: &mut Link) -> io::Result<()> {
    link.push(kind::SNAPSHOT_BUSY, 0, |_| {})?;
    link.flush().await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_broken_link_does_not_cancel_an_install() {
        let (stream, _) = tokio::io::duplex(64);
        let mut is_installed = false;
        let install = async {
            tokio::time::sleep(3 * BUSY_INTERVAL).await;
            is_installed = true;
            Ok(())
        };
        let result = while_busy(&mut Link::new(Box::new(stream)), install).await;
        assert_eq!(
            result.map_err(|it| it.kind()),
            Err(io::ErrorKind::BrokenPipe)
        );
        assert!(is_installed);
    }

    #[test]
    fn unsynced_snapshot_bytes_are_received_again() {
        let dir = tempfile::tempdir().expect("a directory");
        let resumed_at = |length: u64| {
            let file = File::create(dir.path().join("incoming-1.tmp")).expect("a file");
            file.set_len(length).expect("it has no content");
            let incoming = Incoming::open(dir.path().join("incoming-1.tmp"), 3 * SYNC_BYTES);
            let incoming = incoming.expect("it opens");
            let found = incoming.file.metadata().expect("a file").len();
            assert_eq!(found, incoming.length);
            incoming.length
        };
        assert_eq!(resumed_at(0), 0);
        assert_eq!(resumed_at(SYNC_BYTES), 0, "its sync may have failed");
        assert_eq!(resumed_at(SYNC_BYTES + 1), SYNC_BYTES);
        assert_eq!(resumed_at(3 * SYNC_BYTES), 2 * SYNC_BYTES);
        assert_eq!(
            resumed_at(3 * SYNC_BYTES + 1),
            0,
            "it is longer than the offer"
        );
    }

    #[test]
    fn a_snapshot_is_assembled_from_parts_of_any_size() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut incoming =
            Incoming::open(dir.path().join("incoming-2.tmp"), u64::MAX).expect("it opens");
        let part = Bytes::from(vec![7; in_memory(SYNC_BYTES / 3 * 2)]);
        for _ in 0..4 {
            incoming = incoming.append(&part).expect("there is room");
        }
        let written = std::fs::read(incoming.finish().expect("it syncs")).expect("a file");
        assert!(written.len() == part.len() * 4 && written.iter().all(|byte| *byte == 7));
    }

    fn in_memory(bytes: u64) -> usize {
        usize::try_from(bytes).expect("it fits")
    }
}
