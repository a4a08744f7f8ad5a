//! The state of Redis replicas: servers that follow this node with SYNC or PSYNC. They do not
//! vote, and no acknowledgement waits for them. `node::push::replicas` feeds them.
//!
//! A replica gets the next snapshot and then every effect after that snapshot's batch. The stream
//! goes through the session's reply queue, so nothing reaches a replica before it is committed.
//!
//! Queued output is bounded by `client-output-buffer-limit`. It does not count against
//! `maxmemory`, because every eviction would add another DEL to it.

mod encode;
pub(crate) mod options;
mod stream;
mod translate;

use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use holdfast_config::ReplicaFormat;
use holdfast_engine::Keyspace;
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_resp::encode_command;
use tracing::{info, warn};

use crate::client::Clients;
use crate::client::forwarding::frame::FrameKind;
use crate::client::session::{BufferLimit, Session, SessionId};
use crate::platform::allocator::{self, Exemption};
use crate::platform::clock;
use stream::{Stream, Unit};

/// How often a replica that waits for its snapshot is sent a newline, so that it does not time out.
const KEEPALIVE_INTERVAL: Duration = Duration::from_millis(500);

/// All replicas, and the position of the replication stream.
#[derive(Debug, Default)]
pub(crate) struct ReplicaLinks {
    sessions: Vec<SessionId>,
    /// One stream for each format that a replica uses.
    streams: Vec<Stream>,
    /// The replication offset when the last stream ended.
    final_offset: u64,
    /// The PUBLISH commands of the running command, transaction or script.
    published: Vec<Bytes>,
    grouping: Grouping,
    pinged: Option<Instant>,
    kept_alive: Option<Instant>,
}

/// How the effects of the running command appear in the stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Grouping {
    /// Wrapped in MULTI and EXEC if there are several, as Redis does.
    #[default]
    Atomic,
    /// One by one: they are only removals of expired keys and fields.
    Separate,
}

/// One replica.
#[derive(Debug)]
pub struct Replica {
    stage: Stage,
    handshake: SyncCommand,
    format: ReplicaFormat,
    /// The stream between the start of its snapshot and the end of the transfer, in chunks, each
    /// with the batch that it depends on.
    backlog: Vec<(u64, Bytes)>,
    backlog_bytes: usize,
    backlog_memory: Exemption,
    /// The offset that it has acknowledged.
    pub acknowledged: u64,
}

/// The command with which a replica asked for the stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SyncCommand {
    Sync,
    /// It expects a FULLRESYNC line with the name and the offset of the stream.
    Psync,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    AwaitingSnapshot,
    SnapshotStarted,
    /// The snapshot is saved, and is being opened or converted.
    SnapshotSaved,
    ReceivingSnapshot,
    Online,
}

impl Replica {
    /// Its state as INFO shows it.
    pub const fn state(&self) -> &'static str {
        match self.stage {
            Stage::AwaitingSnapshot | Stage::SnapshotStarted | Stage::SnapshotSaved => {
                "wait_bgsave"
            }
            Stage::ReceivingSnapshot => "send_bulk",
            Stage::Online => "online",
        }
    }
}

impl ReplicaLinks {
    /// The replication offset. Streams in different formats differ in length; this is the longest.
    pub(crate) fn offset(&self) -> u64 {
        let offsets = self.streams.iter().map(|stream| stream.offset);
        offsets.max().unwrap_or(self.final_offset)
    }

    /// How much of its stream a replica has not acknowledged.
    pub(crate) fn lag_bytes(&self, replica: &Replica) -> u64 {
        let stream = self
            .streams
            .iter()
            .find(|stream| stream.format == replica.format);
        stream.map_or(0, |stream| {
            stream.offset.saturating_sub(replica.acknowledged)
        })
    }

    fn stream_mut(&mut self, format: ReplicaFormat) -> &mut Stream {
        let at = self
            .streams
            .iter()
            .position(|stream| stream.format == format);
        let at = at.unwrap_or_else(|| {
            self.streams.push(Stream::new(format, self.offset()));
            self.streams.len() - 1
        });
        &mut self.streams[at]
    }

    /// The sessions of all replicas, oldest first.
    pub(crate) fn sessions(&self) -> &[SessionId] {
        &self.sessions
    }

    /// Turns a session into a replica that waits for the next snapshot.
    pub(crate) fn attach(
        &mut self,
        session: &mut Session,
        handshake: SyncCommand,
        format: ReplicaFormat,
    ) {
        info!(address = %session.address(), ?format, "a replica requested a full synchronization");
        session.replica = Some(Box::new(Replica {
            stage: Stage::AwaitingSnapshot,
            handshake,
            format,
            backlog: Vec::new(),
            backlog_bytes: 0,
            backlog_memory: Exemption::default(),
            acknowledged: 0,
        }));
        self.forget(session.id);
        self.sessions.push(session.id);
        let stream = self.stream_mut(format);
        stream.sessions.push(session.id);
        stream.logged.clear();
    }

    pub(super) fn forget(&mut self, id: SessionId) {
        self.sessions.retain(|&known| known != id);
        self.final_offset = self.offset();
        self.streams.retain_mut(|stream| {
            stream.sessions.retain(|&known| known != id);
            !stream.sessions.is_empty()
        });
    }

    pub(crate) const fn set_grouping(&mut self, grouping: Grouping) {
        self.grouping = grouping;
    }

    /// Queues a PUBLISH command behind the effects of the running command.
    pub(crate) fn publish(&mut self, command: &[&[u8]]) {
        if !self.sessions.is_empty() {
            let mut bytes = BytesMut::new();
            encode_command(command, &mut bytes);
            self.published.push(bytes.freeze());
        }
    }

    /// The next chunk of each stream: these effects, then the queued PUBLISH commands. `keyspace` is
    /// in the state after the effects.
    pub(crate) fn encode(
        &mut self,
        keyspace: &Keyspace,
        database: Option<DatabaseIndex>,
        effects: &[u8],
    ) -> Vec<(ReplicaFormat, Bytes)> {
        if effects.is_empty() && self.published.is_empty() {
            return Vec::new();
        }
        let unit = Unit {
            database,
            effects,
            grouping: self.grouping,
            published: &self.published,
        };
        let streams = self.streams.iter_mut();
        let chunks = streams.map(|stream| (stream.format, stream.encode(keyspace, unit)));
        let chunks = chunks.filter(|(_, bytes)| !bytes.is_empty()).collect();
        self.published.clear();
        chunks
    }

    /// The next chunk of each stream if a PING is due, which tells replicas that the link is alive.
    pub(crate) fn ping_if_due(&mut self, period: Duration) -> Vec<(ReplicaFormat, Bytes)> {
        if self.sessions.is_empty()
            || clock::elapsed(*self.pinged.get_or_insert_with(clock::now)) < period
        {
            return Vec::new();
        }
        self.pinged = Some(clock::now());
        let mut ping = BytesMut::new();
        encode_command(&[b"PING"], &mut ping);
        let ping = ping.freeze();
        let send = |stream: &mut Stream| {
            stream.offset += ping.len() as u64;
            (stream.format, ping.clone())
        };
        self.streams.iter_mut().map(send).collect()
    }
}

/// A chunk of the replication stream. It leaves once batch `required_seq` has committed.
#[derive(Debug)]
pub(crate) struct Chunk<'a> {
    pub(crate) bytes: &'a [u8],
    pub(crate) required_seq: u64,
}

/// A snapshot has started: the replicas that wait for one collect the stream from here on.
pub(crate) fn on_snapshot_started(clients: &mut Clients, run_id: &str, committed: u64) {
    let links = &mut clients.replicas;
    for id in links.sessions.clone() {
        let Some(session) = clients.sessions.get_mut(id) else {
            continue;
        };
        let Some(replica) = in_stage(session, Stage::AwaitingSnapshot) else {
            continue;
        };
        replica.stage = Stage::SnapshotStarted;
        let stream = links.stream_mut(replica.format);
        if replica.handshake == SyncCommand::Psync {
            let header = format!("FULLRESYNC {run_id} {}", stream.offset);
            session.out.reply.simple(header);
            session.out.finish_as(FrameKind::Push, 0, committed);
            session.wake();
        }
        // This replica has not seen the last SELECT, so the stream repeats it.
        stream.selected = None;
    }
}

/// Sends a newline to the replicas that wait for their snapshot, if one is due. It is not part of
/// the stream.
pub(crate) fn keep_waiting_alive(clients: &mut Clients, committed: u64) {
    let links = &mut clients.replicas;
    if links.sessions.is_empty()
        || links
            .kept_alive
            .is_some_and(|at| clock::elapsed(at) < KEEPALIVE_INTERVAL)
    {
        return;
    }
    links.kept_alive = Some(clock::now());
    let newline = Chunk {
        bytes: b"\n",
        required_seq: 0,
    };
    let is_waiting =
        |replica: &Replica| !matches!(replica.stage, Stage::ReceivingSnapshot | Stage::Online);
    for &id in &links.sessions {
        if let Some(session) = clients.sessions.get_mut(id)
            && session.replica.as_deref().is_some_and(is_waiting)
        {
            enqueue(session, &newline, committed);
            session.wake();
        }
    }
}

/// A snapshot has been saved. Returns the replicas to send it to, by format.
pub(crate) fn on_snapshot_saved(clients: &mut Clients) -> Vec<(ReplicaFormat, Vec<SessionId>)> {
    let mut is_receiver = |id: &SessionId| {
        let session = clients.sessions.get_mut(*id);
        let replica = session.and_then(|session| in_stage(session, Stage::SnapshotStarted));
        replica
            .map(|replica| replica.stage = Stage::SnapshotSaved)
            .is_some()
    };
    let mut by_format = Vec::new();
    for stream in &clients.replicas.streams {
        let receivers: Vec<_> = stream
            .sessions
            .iter()
            .copied()
            .filter(&mut is_receiver)
            .collect();
        if !receivers.is_empty() {
            by_format.push((stream.format, receivers));
        }
    }
    by_format
}

/// The transfer of a snapshot starts, so no more newlines may be sent.
pub(crate) fn on_transfer_started(clients: &mut Clients, id: SessionId) {
    let session = clients.sessions.get_mut(id);
    if let Some(replica) = session.and_then(|session| in_stage(session, Stage::SnapshotSaved)) {
        replica.stage = Stage::ReceivingSnapshot;
    }
}

/// A snapshot has failed: disconnects the replicas that waited for it.
pub(crate) fn on_snapshot_failed(clients: &mut Clients) {
    for &id in &clients.replicas.sessions {
        if let Some(session) = clients.sessions.get_mut(id)
            && in_stage(session, Stage::SnapshotStarted).is_some()
        {
            session.close_now();
        }
    }
}

/// A replica has been sent its snapshot: its backlog follows, and then the live stream.
pub(crate) fn on_snapshot_sent(clients: &mut Clients, id: SessionId, committed: u64) {
    let Some(session) = clients.sessions.get_mut(id) else {
        return;
    };
    let Some(replica) = &mut session.replica else {
        return;
    };
    replica.stage = Stage::Online;
    replica.backlog_bytes = 0;
    replica.backlog_memory.end();
    let mut awaited = Vec::new();
    for (required_seq, bytes) in std::mem::take(&mut replica.backlog) {
        let bytes = &bytes;
        if enqueue(
            session,
            &Chunk {
                bytes,
                required_seq,
            },
            committed,
        ) {
            awaited.push(required_seq);
        }
    }
    session.wake();
    info!(address = %session.address(), "a replica is online");
    for seq in awaited {
        clients.await_commit(seq, id);
    }
}

/// Gives a chunk to every replica of its format whose snapshot does not contain it. A replica whose backlog
/// grows beyond `backlog_bytes_max` is disconnected; 0 means no limit.
pub(crate) fn broadcast(
    clients: &mut Clients,
    format: ReplicaFormat,
    chunk: &Chunk<'_>,
    committed: u64,
    backlog_bytes_max: usize,
) {
    for at in 0..clients.replicas.sessions.len() {
        let id = clients.replicas.sessions[at];
        // A replica that is missing here is running a command, and such commands have no effects.
        let Some(session) = clients.sessions.get_mut(id) else {
            continue;
        };
        let Some(replica) = session.replica.as_mut().filter(|it| it.format == format) else {
            continue;
        };
        match replica.stage {
            Stage::AwaitingSnapshot => {}
            Stage::SnapshotStarted | Stage::SnapshotSaved | Stage::ReceivingSnapshot => {
                replica.backlog_bytes += chunk.bytes.len();
                if backlog_bytes_max > 0 && replica.backlog_bytes > backlog_bytes_max {
                    warn!(
                        address = %session.address(),
                        "disconnecting a replica: the writes during its snapshot exceed client-output-buffer-limit"
                    );
                    session.exceeded_limit = Some(BufferLimit::Output);
                    session.close_now();
                } else {
                    let bytes_before = allocator::thread_bytes();
                    let bytes = Bytes::copy_from_slice(chunk.bytes);
                    replica.backlog.push((chunk.required_seq, bytes));
                    replica.backlog_memory.extend_since(bytes_before);
                }
            }
            Stage::Online => {
                if enqueue(session, chunk, committed) {
                    clients.await_commit(chunk.required_seq, id);
                } else {
                    clients.wake_later(id);
                }
            }
        }
    }
}

/// The bytes that wait to be sent to replicas.
pub(crate) fn queued_bytes(clients: &Clients) -> usize {
    let queued = |session: &Session| {
        let replica = session.replica.as_ref();
        session.out.len() + replica.map_or(0, |replica| replica.backlog_bytes)
    };
    let ids = clients.replicas.sessions.iter();
    ids.filter_map(|&id| clients.sessions.get(id))
        .map(queued)
        .sum()
}

/// Appends a chunk to a replica's output. Returns whether the session starts to wait for its batch.
pub(crate) fn enqueue(session: &mut Session, chunk: &Chunk<'_>, committed: u64) -> bool {
    let bytes_before = allocator::thread_bytes();
    session.out.reply.raw(chunk.bytes);
    session.out.message_memory.extend_since(bytes_before);
    session
        .out
        .finish_as(FrameKind::Push, chunk.required_seq, committed)
}

fn in_stage(session: &mut Session, stage: Stage) -> Option<&mut Replica> {
    let replica = session.replica.as_deref_mut();
    replica.filter(|replica| replica.stage == stage)
}
