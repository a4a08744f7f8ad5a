//! The state of Redis replicas: servers that follow this node with SYNC or PSYNC. They do not
//! vote, and no acknowledgement waits for them. `node::clients::replicas` feeds them.
//!
//! A replica gets the next snapshot and then every effect after that snapshot's batch. The stream
//! goes through the session's reply queue, so nothing reaches a replica before it is committed.
//!
//! Queued output is bounded by `client-output-buffer-limit`. It does not count against
//! `maxmemory`, because every eviction would add another DEL to it.

mod encode;

use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_resp::encode_command;
use tracing::{info, warn};

use crate::client::Clients;
use crate::client::forwarding::frame::FrameKind;
use crate::client::session::{Session, SessionId};
use crate::platform::allocator::{self, Exemption};
use encode::{encode_unit, select};

/// All replicas, and the position of the replication stream.
#[derive(Debug, Default)]
pub(crate) struct ReplicaLinks {
    sessions: Vec<SessionId>,
    /// The database that the stream has selected.
    selected: Option<DatabaseIndex>,
    /// The replication offset: the length of the stream so far.
    offset: u64,
    /// The PUBLISH commands of the running command, transaction or script.
    published: Vec<Bytes>,
    grouping: Grouping,
    pinged: Option<Instant>,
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
    ReceivingSnapshot,
    Online,
}

impl Replica {
    /// Its state as INFO shows it.
    pub const fn state(&self) -> &'static str {
        match self.stage {
            Stage::AwaitingSnapshot | Stage::SnapshotStarted => "wait_bgsave",
            Stage::ReceivingSnapshot => "send_bulk",
            Stage::Online => "online",
        }
    }
}

impl ReplicaLinks {
    /// The replication offset.
    pub(crate) const fn offset(&self) -> u64 {
        self.offset
    }

    /// The sessions of all replicas, oldest first.
    pub(crate) fn sessions(&self) -> &[SessionId] {
        &self.sessions
    }

    /// Turns a session into a replica that waits for the next snapshot.
    pub(crate) fn attach(&mut self, session: &mut Session, handshake: SyncCommand) {
        info!(address = %session.address(), "a replica requested a full synchronization");
        session.replica = Some(Box::new(Replica {
            stage: Stage::AwaitingSnapshot,
            handshake,
            backlog: Vec::new(),
            backlog_bytes: 0,
            backlog_memory: Exemption::default(),
            acknowledged: 0,
        }));
        self.forget(session.id);
        self.sessions.push(session.id);
    }

    pub(super) fn forget(&mut self, id: SessionId) {
        self.sessions.retain(|&known| known != id);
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

    /// The next chunk of the stream: these effects, then the queued PUBLISH commands.
    pub(crate) fn encode(&mut self, database: Option<DatabaseIndex>, effects: &[u8]) -> Bytes {
        let is_transaction = self.grouping == Grouping::Atomic;
        let mut stream = encode_unit(database, effects, is_transaction, &mut self.selected);
        for message in self.published.drain(..) {
            if self.selected.is_none() {
                select(DatabaseIndex::default(), &mut self.selected, &mut stream);
            }
            stream.extend_from_slice(&message);
        }
        self.offset += stream.len() as u64;
        stream.freeze()
    }

    /// The next chunk of the stream if a PING is due, which tells replicas that the link is alive.
    pub(crate) fn ping_if_due(&mut self, period: Duration) -> Option<Bytes> {
        if self.sessions.is_empty()
            || self.pinged.get_or_insert_with(Instant::now).elapsed() < period
        {
            return None;
        }
        self.pinged = Some(Instant::now());
        let mut ping = BytesMut::new();
        encode_command(&[b"PING"], &mut ping);
        self.offset += ping.len() as u64;
        Some(ping.freeze())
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
    for &id in &links.sessions {
        let Some(session) = clients.sessions.get_mut(id) else {
            continue;
        };
        let Some(replica) = in_stage(session, Stage::AwaitingSnapshot) else {
            continue;
        };
        replica.stage = Stage::SnapshotStarted;
        if replica.handshake == SyncCommand::Psync {
            let header = format!("FULLRESYNC {run_id} {}", links.offset);
            session.out.reply.simple(header);
            session.out.finish_as(FrameKind::Push, 0, committed);
            session.wake();
        }
        // This replica has not seen the last SELECT, so the stream repeats it.
        links.selected = None;
    }
}

/// A snapshot has been saved. Returns the replicas to send it to.
pub(crate) fn on_snapshot_saved(clients: &mut Clients) -> Vec<SessionId> {
    let mut receivers = Vec::new();
    for &id in &clients.replicas.sessions {
        if let Some(session) = clients.sessions.get_mut(id)
            && let Some(replica) = in_stage(session, Stage::SnapshotStarted)
        {
            replica.stage = Stage::ReceivingSnapshot;
            receivers.push(id);
        }
    }
    receivers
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

/// Gives a chunk to every replica whose snapshot does not contain it. A replica whose backlog
/// grows beyond `backlog_bytes_max` is disconnected; 0 means no limit.
pub(crate) fn broadcast(
    clients: &mut Clients,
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
        let Some(replica) = &mut session.replica else {
            continue;
        };
        match replica.stage {
            Stage::AwaitingSnapshot => {}
            Stage::SnapshotStarted | Stage::ReceivingSnapshot => {
                replica.backlog_bytes += chunk.bytes.len();
                if backlog_bytes_max > 0 && replica.backlog_bytes > backlog_bytes_max {
                    warn!(
                        address = %session.address(),
                        "disconnecting a replica: the writes during its snapshot exceed client-output-buffer-limit"
                    );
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
