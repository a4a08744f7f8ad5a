//! Transfers a snapshot to a follower that is too far behind to catch up from the log.
//!
//! 1. The sender offers a file.
//! 2. The receiver reports how much of that exact file it already has.
//! 3. The sender streams the rest. Each side holds one part in memory at a time.
//! 4. The receiver verifies and installs the file, reporting every second that it is busy, and
//!    responds with its vote.
//!
//! The partial file is named after the offer, so synced data survives a reconnect or a restart.

use std::fs::{File, OpenOptions};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::{BufMut as _, Bytes};
use holdfast_wal::{durable, uncached};
use openraft::alias::SnapshotOf;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::SnapshotPosition;
use crate::state::leadership::Leadership;
use crate::storage::state_machine::{self, OpenRaft, SnapshotFile};
use crate::storage::term_history::Run;
use crate::transport::admission::Admission;
use crate::transport::frame::{Frame, Link, malformed};
use crate::transport::handshake::Caller;
use crate::transport::message::{self, kind};
use crate::transport::{LocalNode, SILENCE_MAX};
use crate::types::runtime::run_blocking;
use crate::types::{LogId, TypeConfig, Vote};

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
/// How often a receiver checks whether its server has finished starting.
const SERVER_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The name prefix of a partially received file.
const INCOMING_PREFIX: &str = "incoming-";
const INCOMING_SUFFIX: &str = ".tmp";

/// The snapshot that a sender offers.
#[derive(Debug, Serialize, Deserialize)]
struct Offer {
    term: u64,
    leader: u64,
    position: SnapshotPosition,
    size: u64,
    /// The file's modification time, in Unix nanoseconds. Distinguishes files with the same
    /// position.
    written_ns: u64,
    /// The terms of the sender's committed entries.
    terms: Vec<Run>,
}

impl Offer {
    fn vote(&self) -> Vote {
        Vote::new_committed(self.term, self.leader)
    }

    /// Refuses positions that openraft would treat as a broken invariant.
    fn check(&self) -> io::Result<()> {
        let at = &self.position;
        let terms_rise = [at.membership_term, at.term, self.term].is_sorted();
        if terms_rise && [at.membership_index, at.index, message::INDEX_MAX].is_sorted() {
            return Ok(());
        }
        Err(malformed(format!(
            "invalid snapshot position: index {}, term {}",
            at.index, at.term
        )))
    }

    /// The name of the partial file for this offer.
    fn file_name(&self, from: &[u8; 16]) -> String {
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(from);
        hasher.update(&self.size.to_le_bytes());
        hasher.update(&self.written_ns.to_le_bytes());
        hasher.update(&self.position.term.to_le_bytes());
        let index = self.position.index;
        format!(
            "{INCOMING_PREFIX}{index:020}-{:08x}{INCOMING_SUFFIX}",
            hasher.finalize()
        )
    }
}

/// Sends `snapshot`, and returns the receiver's vote.
///
/// # Errors
/// The file cannot be read, the receiver refuses it, or the connection breaks.
pub(crate) async fn send(
    link: &mut Link,
    local: &LocalNode,
    vote: Vote,
    snapshot: &SnapshotOf<TypeConfig, SnapshotFile>,
) -> io::Result<Vote> {
    let position = state_machine::position_of(&snapshot.meta)
        .ok_or_else(|| malformed("a snapshot without a position"))?;
    let path = (local.options.snapshots.path)(&local.options.dir, position.index);
    let suspect = |_: &io::Error| local.snapshot_suspected.notify_one();
    let checked = local.check_snapshot_position(path.clone(), position.clone());
    checked.await.inspect_err(suspect)?;
    let (mut file, size, written_ns) = run_blocking(move || open(&path)).await?;
    let offer = Offer {
        term: vote.leader_id.term,
        leader: vote.leader_id.voted_for,
        position,
        size,
        written_ns,
        terms: local.terms.runs(),
    };
    let text = serde_json::to_vec(&offer).map_err(io::Error::other)?;
    link.push(kind::SNAPSHOT_OFFER, 0, |out| out.put_slice(&text))?;
    let silence_max = local.election_timeout.scale(SILENCE_MAX);
    let mut at = number(&answer(link, kind::SNAPSHOT_ACCEPT, silence_max).await?)?;
    if at > size {
        return Err(malformed(format!(
            "the receiver claims to have {at} of {size} bytes"
        )));
    }
    tracing::info!(
        size,
        from = at,
        index = offer.position.index,
        "sending a snapshot"
    );
    let (began, first) = (Instant::now(), at);
    let rate = local.options.transfer_bytes_per_second;
    let part_bytes = if rate == 0 {
        PART_BYTES
    } else {
        rate.min(PART_BYTES)
    };
    while at < size {
        let read = run_blocking(move || read_part(file, at, part_bytes)).await;
        let (part, back) = read.inspect_err(suspect)?;
        file = back;
        if part.is_empty() {
            return Err(io::Error::new(
                io::ErrorKind::UnexpectedEof,
                "the snapshot file was truncated",
            ));
        }
        at += part.len() as u64;
        link.push(kind::SNAPSHOT_PART, at, |out| out.put_slice(&part))?;
        flush(link, silence_max).await?;
        pace(began, at - first, rate).await;
    }
    link.push(kind::SNAPSHOT_END, at, |_| {})?;
    let installed = answer(link, kind::SNAPSHOT_INSTALLED, silence_max).await;
    message::take_vote_alone(installed.inspect_err(suspect)?, &vote)
}

fn open(path: &Path) -> io::Result<(File, u64, u64)> {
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

async fn flush(link: &mut Link, silence_max: Duration) -> io::Result<()> {
    tokio::time::timeout(silence_max, link.flush())
        .await
        .unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

/// Waits for a frame of the expected kind. Each "busy" frame restarts the timeout.
async fn answer(link: &mut Link, expected: u8, silence_max: Duration) -> io::Result<Bytes> {
    loop {
        let frame = tokio::time::timeout(silence_max, link.exchange())
            .await
            .unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))?;
        match frame.kind {
            kind::SNAPSHOT_BUSY => {}
            kind::UNAVAILABLE => {
                return Err(io::Error::other(
                    String::from_utf8_lossy(&frame.body).into_owned(),
                ));
            }
            found if found == expected => return Ok(frame.body),
            found => {
                return Err(malformed(format!(
                    "got frame kind {found} in a snapshot transfer, expected {expected}"
                )));
            }
        }
    }
}

/// Decodes a body that is one `u64`.
fn number(body: &Bytes) -> io::Result<u64> {
    let bytes = body
        .as_ref()
        .try_into()
        .map_err(|_| malformed("expected an 8-byte number"))?;
    Ok(u64::from_le_bytes(bytes))
}

/// A file that is being received.
struct Incoming {
    file: File,
    path: PathBuf,
    length: u64,
}

impl Incoming {
    /// Opens the partial file of an offer, keeping only its synced prefix. Removes other partial
    /// files.
    fn open(dir: &Path, name: &str, size: u64) -> io::Result<Self> {
        remove_others(dir, name)?;
        let path = dir.join(name);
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

    fn finish(self) -> io::Result<PathBuf> {
        durable::sync(&self.file)?;
        Ok(self.path)
    }
}

/// How much of a file of this length is certainly synced. A crash or a failed sync may have left
/// anything after that.
const fn synced_bytes(length: u64) -> u64 {
    length.saturating_sub(1) / SYNC_BYTES * SYNC_BYTES
}

/// Whether a file in the data directory is a snapshot that is being received, judged by its name.
pub fn is_incoming_snapshot(name: &str) -> bool {
    let parts = name
        .strip_prefix(INCOMING_PREFIX)
        .and_then(|rest| rest.strip_suffix(INCOMING_SUFFIX)?.split_once('-'));
    parts.is_some_and(|(index, checksum)| {
        (index.len(), checksum.len()) == (20, 8)
            && index.bytes().all(|byte| byte.is_ascii_digit())
            && checksum.bytes().all(|byte| byte.is_ascii_hexdigit())
    })
}

fn remove_others(dir: &Path, name: &str) -> io::Result<()> {
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        let other = entry.file_name();
        let other = other.to_string_lossy();
        if is_incoming_snapshot(&other) && other != name {
            std::fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

/// Receives and installs the snapshot offered on an authenticated link.
///
/// # Errors
/// The offer is invalid, the disk fails, or the connection breaks.
pub(crate) async fn receive(
    link: &mut Link,
    offered: Frame,
    local: &LocalNode,
    raft: &OpenRaft,
    admission: &Admission,
    caller: &Caller,
    leadership: &Leadership,
) -> io::Result<()> {
    let offer = parse_offer(&offered)?;
    admission.check_leader(caller, &link.announced(), &offer.vote())?;
    admission.divergence.check_snapshot(caller.id)?;
    offer.check()?;
    admission.check_history(&offer.vote(), &offer.terms)?;
    let name = offer.file_name(&caller.info.dir_id);
    let (dir, size) = (local.options.dir.clone(), offer.size);
    let mut incoming = run_blocking(move || Incoming::open(&dir, &name, size)).await?;
    let resumed_at = incoming.length;
    tracing::info!(
        size,
        resumed_at,
        index = offer.position.index,
        "receiving a snapshot"
    );
    link.push(kind::SNAPSHOT_ACCEPT, 0, |out| out.put_u64_le(resumed_at))?;
    link.flush().await?;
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
            kind::SNAPSHOT_END if incoming.length == size => break,
            other => {
                return Err(malformed(format!(
                    "unexpected frame kind {other} after {} of {size} snapshot bytes",
                    incoming.length
                )));
            }
        }
    }
    let path = run_blocking(move || incoming.finish()).await?;
    let (check, received) = (local.options.snapshots.check, path.clone());
    let installed = while_busy(link, async {
        run_blocking(move || check(&received))
            .await
            .map_err(damaged)?;
        local
            .check_snapshot_position(path.clone(), offer.position.clone())
            .await?;
        // openraft answers no heartbeat from here until the server has taken the file.
        while leadership.defers_events() {
            tokio::time::sleep(SERVER_POLL_INTERVAL).await;
        }
        install(raft, admission, &offer, path.clone()).await
    });
    let installed = installed.await;
    if path.exists() {
        // The snapshot was no longer needed, or was unusable. The leader offers it again if
        // necessary.
        std::fs::remove_file(&path)?;
    }
    let vote = installed?;
    if vote == offer.vote() {
        local.terms.adopt(offer.terms, offer.position.index);
    }
    link.push(kind::SNAPSHOT_INSTALLED, 0, |out| {
        message::put_vote_alone(out, &vote);
    })?;
    link.flush().await
}

fn parse_offer(offered: &Frame) -> io::Result<Offer> {
    if offered.kind != kind::SNAPSHOT_OFFER {
        return Err(malformed(format!(
            "got frame kind {}, expected a snapshot offer",
            offered.kind
        )));
    }
    serde_json::from_slice(&offered.body).map_err(|error| malformed(error.to_string()))
}

/// Reports a damaged snapshot. Installing it would stop this node, and the leader has or will have
/// an intact one.
fn damaged(error: io::Error) -> io::Error {
    tracing::error!(
        "ALARM: the snapshot that the leader sent is damaged and was rejected: {error}"
    );
    io::Error::new(
        error.kind(),
        format!("the snapshot arrived damaged: {error}"),
    )
}

async fn install(
    raft: &OpenRaft,
    admission: &Admission,
    offer: &Offer,
    path: PathBuf,
) -> io::Result<Vote> {
    let meta = state_machine::meta_of(&offer.position).map_err(io::Error::other)?;
    let snapshot = SnapshotOf::<TypeConfig, SnapshotFile> {
        meta,
        snapshot: SnapshotFile {
            received: Some(path),
        },
    };
    let last = LogId::new(offer.position.term.into(), offer.position.index);
    admission
        .check_positions(&offer.vote(), std::iter::once(last))
        .await?;
    let installed = raft.install_full_snapshot(offer.vote(), snapshot).await;
    Ok(installed.map_err(io::Error::other)?.vote)
}

/// Runs slow work, and sends "busy" frames meanwhile. The work finishes even if the link breaks,
/// because openraft cannot cancel an install, and needs the file until then.
async fn while_busy<T>(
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
            let incoming = Incoming::open(dir.path(), "incoming-1.tmp", 3 * SYNC_BYTES);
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
            Incoming::open(dir.path(), "incoming-2.tmp", u64::MAX).expect("it opens");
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
