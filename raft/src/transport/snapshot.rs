//! Transfers a snapshot to a follower that is too far behind to catch up from the log.
//!
//! 1. The sender offers a file.
//! 2. The receiver reports how much of that exact file it already has.
//! 3. The sender streams the rest. Each side holds one part in memory at a time.
//! 4. The receiver verifies the file, and fetches those of its volumes that it lacks.
//! 5. It installs the file, reporting every second that it is busy, and responds with its vote.
//!
//! The partial file is named after the offer, so synced data survives a reconnect or a restart.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::{BufMut as _, Bytes};
use openraft::alias::SnapshotOf;
use serde::{Deserialize, Serialize};

use crate::SnapshotPosition;
use crate::state::leadership::Leadership;
use crate::storage::state_machine::{self, OpenRaft, SnapshotFile};
use crate::storage::term_history::Run;
use crate::transport::admission::Admission;
use crate::transport::frame::{Frame, Link, malformed};
use crate::transport::handshake::Caller;
use crate::transport::message::{self, kind};
use crate::transport::parts::{self, Incoming};
use crate::transport::{LocalNode, volumes};
use crate::types::runtime::run_blocking;
use crate::types::{LogId, TypeConfig, Vote};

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

/// A snapshot that is about to be sent. Its file is open, so it stays readable if it is deleted.
pub(crate) struct Outgoing {
    file: File,
    offer: Offer,
}

impl Outgoing {
    /// # Errors
    /// The file cannot be read, or is not this snapshot of this cluster.
    pub(crate) async fn open(
        local: &LocalNode,
        vote: Vote,
        snapshot: &SnapshotOf<TypeConfig, SnapshotFile>,
    ) -> io::Result<Self> {
        let position = state_machine::position_of(&snapshot.meta)
            .ok_or_else(|| malformed("a snapshot without a position"))?;
        let path = (local.options.snapshots.path)(&local.options.dir, position.index);
        let suspect = |_: &io::Error| local.snapshot_suspected.notify_one();
        let checked = local.check_snapshot_position(path.clone(), position.clone());
        checked.await.inspect_err(suspect)?;
        let (file, size, written_ns) = run_blocking(move || parts::open(&path)).await?;
        let offer = Offer {
            term: vote.leader_id.term,
            leader: vote.leader_id.voted_for,
            position,
            size,
            written_ns,
            terms: local.terms.runs(),
        };
        Ok(Self { file, offer })
    }
}

/// Sends a snapshot, and returns the receiver's vote.
///
/// # Errors
/// The file cannot be read, the receiver refuses it, or the connection breaks.
pub(crate) async fn send(
    link: &mut Link,
    local: &LocalNode,
    Outgoing { file, offer }: Outgoing,
) -> io::Result<Vote> {
    let size = offer.size;
    let text = serde_json::to_vec(&offer).map_err(io::Error::other)?;
    link.push(kind::SNAPSHOT_OFFER, 0, |out| out.put_slice(&text))?;
    let at = parts::number(&parts::expect(link, local, kind::SNAPSHOT_ACCEPT).await?)?;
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
    parts::send(link, local, file, at..size).await?;
    let installed = serve_until_installed(link, local).await;
    let suspect = |_: &io::Error| local.snapshot_suspected.notify_one();
    message::take_vote_alone(installed.inspect_err(suspect)?, &offer.vote())
}

/// Sends the volumes that the receiver asks for, and returns its last answer.
async fn serve_until_installed(link: &mut Link, local: &LocalNode) -> io::Result<Bytes> {
    loop {
        let frame = parts::next(link, local).await?;
        if frame.kind != kind::VOLUME_WANTED {
            return parts::body_of(frame, kind::SNAPSHOT_INSTALLED);
        }
        if !volumes::send(link, local, &frame.body).await? {
            local.snapshot_suspected.notify_one();
        }
    }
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
    let opening = run_blocking(move || {
        remove_others(&dir, &name)?;
        Incoming::open(dir.join(name), size)
    });
    let incoming = opening.await?;
    let resumed_at = incoming.length;
    tracing::info!(
        size,
        resumed_at,
        index = offer.position.index,
        "receiving a snapshot"
    );
    link.push(kind::SNAPSHOT_ACCEPT, 0, |out| out.put_u64_le(resumed_at))?;
    link.flush().await?;
    let incoming = parts::receive(link, local, incoming, size).await?;
    let path = run_blocking(move || incoming.finish()).await?;
    let (check, received) = (local.options.snapshots.check, path.clone());
    let checking = parts::while_busy(link, async {
        run_blocking(move || check(&received))
            .await
            .map_err(damaged)?;
        local
            .check_snapshot_position(path.clone(), offer.position.clone())
            .await
    });
    let checked = checking.await;
    if checked.is_ok() {
        // After a failure the file stays, and keeps the volumes that have arrived for the next attempt.
        volumes::fetch_lacking(link, local, path.clone()).await?;
    }
    let installed = parts::while_busy(link, async {
        checked?;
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
    let vote = offer.vote();
    if admission.check_positions(&vote, [last].into_iter()).await? {
        admission.truncate_for_snapshot(vote, last).await?;
    }
    let installed = raft.install_full_snapshot(vote, snapshot).await;
    Ok(installed.map_err(io::Error::other)?.vote)
}
