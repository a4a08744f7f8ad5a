//! The state of Redis replicas: servers that follow this node with SYNC or PSYNC. They do not
//! vote, and no acknowledgement waits for them. `node::push::replicas` feeds them.
//!
//! A replica gets the next snapshot and then every effect after that snapshot's batch. The stream
//! goes through the session's reply queue, so nothing reaches a replica before it is committed.
//!
//! Queued output is bounded by `client-output-buffer-limit`. It does not count against
//! `maxmemory`, because every eviction would add another DEL to it.

mod deadlines;
pub(crate) mod delivery;
mod encode;
pub(crate) mod options;
pub(crate) mod position;
pub(crate) mod replconf;
pub(crate) mod replica;
mod stream;
mod translate;
pub(crate) mod uploads;

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use holdfast_engine::Keyspace;
use holdfast_engine::clock::ClockRecord;
use holdfast_engine::effects::Effects;
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_resp::encode_command;
use tracing::info;

use crate::client::session::{Session, SessionId};
use crate::platform::allocator::Exemption;
use crate::platform::clock;
use options::StreamFormat;
use position::Position;
use replica::{Replica, Stage, SyncCommand};
use stream::{Stream, Unit};

/// How long a format that would lose data gets no full sync. Redis asks each second, and each
/// attempt takes a snapshot.
const REFUSAL_TIME: Duration = Duration::from_secs(30);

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
    /// The format that could not hold the data when a replica was last disconnected for that.
    refused: Option<(StreamFormat, Instant)>,
    /// The replicas that may have had keys when this group had none, newest first.
    pub(crate) turned_away: VecDeque<String>,
    pinged: Option<Instant>,
    kept_alive: Option<Instant>,
    /// The clock by which the replicas have their expiry times.
    pub(crate) clock: ClockRecord,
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

    fn stream_mut(&mut self, format: StreamFormat) -> &mut Stream {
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
        format: StreamFormat,
        id: String,
    ) {
        info!(address = %session.address(), format = ?format.data, "a replica requested a synchronization");
        session.replica = Some(Box::new(Replica {
            stage: Stage::AwaitingSnapshot,
            handshake,
            format,
            backlog: Vec::new(),
            backlog_bytes: 0,
            backlog_memory: Exemption::default(),
            id,
            offset_shift: 0,
            acknowledged: 0,
        }));
        self.forget(session.id);
        self.sessions.push(session.id);
        let stream = self.stream_mut(format);
        stream.sessions.push(session.id);
        stream.logged.clear();
    }

    /// Puts an attached replica online without a snapshot: at its `offset`, it has this node's data.
    pub(crate) fn continue_at(&mut self, session: &mut Session, offset: u64) {
        let replica = session.replica.as_mut().expect("it is attached");
        let stream = self.stream_mut(replica.format);
        stream.selected = None;
        replica.stage = Stage::Online;
        replica.offset_shift = offset.wrapping_sub(stream.offset).cast_signed();
        replica.acknowledge(offset);
        session.out.reply.simple(format!("CONTINUE {}", replica.id));
    }

    /// Notes that a replica's snapshot lacks data.
    pub(crate) fn note_incomplete(&mut self, id: SessionId) {
        if let Some(stream) = self.streams.iter_mut().find(|it| it.sessions.contains(&id)) {
            stream.incomplete.push(id);
        }
    }

    /// Detaches the replicas that lack data, and returns them.
    pub(crate) fn refuse_incomplete(&mut self) -> Vec<SessionId> {
        let mut refused = Vec::new();
        for stream in self.streams.iter().filter(|it| !it.incomplete.is_empty()) {
            self.refused = Some((stream.format, clock::now()));
            refused.extend(&stream.incomplete);
        }
        for &id in &refused {
            self.forget(id);
        }
        refused
    }

    /// Whether this format has just failed to hold the data.
    pub(crate) fn has_refused(&self, format: StreamFormat) -> bool {
        self.refused
            .is_some_and(|(refused, at)| refused == format && clock::elapsed(at) < REFUSAL_TIME)
    }

    /// The position at which a replica has all of this node's data.
    ///
    /// # Errors
    /// Why there is none.
    pub(crate) fn end_for(
        &self,
        id: SessionId,
        replica: &Replica,
    ) -> Result<Position, &'static str> {
        let is_online = (replica.stage, replica.handshake) == (Stage::Online, SyncCommand::Psync);
        let stream = self.streams.iter().find(|it| it.format == replica.format);
        let stream = stream
            .filter(|_| is_online)
            .ok_or("FAILOVER target replica is not online.")?;
        if stream.incomplete.contains(&id) {
            return Err(
                "FAILOVER target lacks data that its format cannot hold; correct holdfast-replica-format or remove that data, and let it sync again",
            );
        }
        Ok(Position {
            id: replica.id.clone(),
            offset: stream.offset.saturating_add_signed(replica.offset_shift),
        })
    }

    pub(super) fn forget(&mut self, id: SessionId) {
        self.sessions.retain(|&known| known != id);
        self.final_offset = self.offset();
        self.streams.retain_mut(|stream| {
            stream.sessions.retain(|&known| known != id);
            stream.incomplete.retain(|&known| known != id);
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
        buffer_bytes_max: usize,
    ) -> Result<Vec<(StreamFormat, Bytes)>, uploads::NeedsFullSync> {
        if effects.is_empty() && self.published.is_empty() {
            return Ok(Vec::new());
        }
        let published = std::mem::take(&mut self.published);
        let mut rewritten =
            uploads::as_whole_values(keyspace, database, effects, buffer_bytes_max)?;
        let (database, effects) = rewritten
            .as_mut()
            .map_or((database, effects), Effects::take_unit);
        let mut shown = deadlines::in_wall_time(keyspace, database, effects);
        let (database, effects) = shown
            .as_mut()
            .map_or((database, effects), Effects::take_unit);
        let unit = Unit {
            database,
            effects,
            grouping: self.grouping,
            published: &published,
        };
        let streams = self.streams.iter_mut();
        let chunks = streams.map(|stream| (stream.format, stream.encode(keyspace, unit)));
        Ok(chunks.filter(|(_, bytes)| !bytes.is_empty()).collect())
    }

    /// The next chunk of each stream if a PING is due, which tells replicas that the link is alive.
    pub(crate) fn ping_if_due(&mut self, period: Duration) -> Vec<(StreamFormat, Bytes)> {
        if self.sessions.is_empty()
            || clock::elapsed(*self.pinged.get_or_insert_with(clock::now)) < period
        {
            return Vec::new();
        }
        self.pinged = Some(clock::now());
        self.append_to_all(b"*1\r\n$4\r\nPING\r\n")
    }

    /// The next chunk of each stream: an encoded command that changes no data.
    pub(crate) fn append_to_all(&mut self, command: &'static [u8]) -> Vec<(StreamFormat, Bytes)> {
        let send = |stream: &mut Stream| {
            stream.offset += command.len() as u64;
            (stream.format, Bytes::from_static(command))
        };
        self.streams.iter_mut().map(send).collect()
    }
}
