//! A node for the deterministic simulation in `tests/simulation`: the keyspace, the write path and
//! snapshots, without sockets.
//!
//! Everything that decides what is committed, released or rolled back is the server's own code:
//! [`Replication`], `ReplyQueue`, the engine and the snapshot files. Only the glue of `node::exec`
//! and `node::tasks` is repeated here, for sessions that send plain commands. Nothing here reads a
//! clock or waits.

mod snapshots;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use holdfast_config::ReplicationLimits;
use holdfast_engine::commands::CommandTable;
use holdfast_engine::comparison::{self, Cursor};
use holdfast_engine::digest::{self, Digest};
use holdfast_engine::hashing::{HashSeed, hash_slot};
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::values::encodings::Encodings;
use holdfast_engine::{Caller, Engine, Keyspace};
use holdfast_raft::{Event, Raft, SnapshotFiles};
use holdfast_resp::{Protocol, Reply};

use crate::client::refusal::Refusal;
use crate::client::reply_queue::ReplyQueue;
use crate::shard::replication::{Change, Phase, Replication};
use crate::shard::snapshots::Snapshots;
use crate::shard::snapshots::simulated::Saving;
use crate::storage::identity::Owner;
use crate::storage::snapshot::files;

pub use crate::shard::cluster::check_payload;
pub use snapshots::newest_snapshot;

/// How Raft finds and checks the snapshots that it sends to followers.
pub const SNAPSHOT_FILES: SnapshotFiles = crate::storage::snapshot::TRANSFER_FILES;

/// One log entry of a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    /// The batch's term, incarnation and sequence number.
    pub id: (u64, u32, u64),
    /// The id of the batch that this one was executed on.
    pub before: (u64, u32, u64),
    /// This entry's part number, and the number of parts.
    pub part: (u32, u32),
    /// The effects, as commands.
    pub body: Bytes,
}

/// Decodes an entry's payload.
#[must_use]
pub fn batch_of(payload: &Bytes) -> Option<Batch> {
    let (header, body) = holdfast_engine::batch::BatchHeader::decode(payload).ok()?;
    let plain = |id: holdfast_engine::batch::BatchId| (id.epoch.term, id.epoch.incarnation, id.seq);
    Some(Batch {
        id: plain(header.id),
        before: plain(header.prev),
        part: (header.part, header.parts),
        body,
    })
}

/// The outcome of submitting a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Taken {
    /// The command was executed or refused, and its reply is in the session's queue.
    Answered,
    /// Too much is uncommitted. The command must be submitted again.
    Parked,
}

/// What a session has received.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Received {
    /// The replies, encoded as RESP.
    pub bytes: Vec<u8>,
    /// The connection was closed after these replies.
    pub ended: bool,
}

#[derive(Debug)]
struct Session {
    out: ReplyQueue,
    ended: bool,
}

impl Session {
    fn new() -> Self {
        Self {
            out: ReplyQueue::new(Protocol::Resp2),
            ended: false,
        }
    }
}

/// A simulated node.
#[derive(Debug)]
pub struct Node {
    replication: Replication,
    keyspace: Keyspace,
    table: CommandTable,
    dir: PathBuf,
    sessions: BTreeMap<u64, Session>,
    snapshots: Snapshots,
    saving: Option<Saving>,
    is_save_requested: bool,
    published: Vec<u64>,
    consistency_check: (u64, Cursor),
}

impl Node {
    /// Starts a node from the newest snapshot in its directory, if there is one.
    ///
    /// # Errors
    /// The snapshot cannot be read.
    pub fn start(
        raft: Raft,
        dir: &Path,
        log_id: [u8; 16],
        cluster: Option<holdfast_raft::ClusterId>,
        seed: u64,
    ) -> Result<Self, String> {
        let owner = Owner {
            log_id,
            cluster_id: cluster.map(|cluster| cluster.id),
            former_cluster_id: None,
        };
        let encodings = Encodings {
            seed: HashSeed(cluster.map_or(seed, |cluster| cluster.seed)),
            ..Encodings::default()
        };
        let mut node = Self {
            replication: Replication::new(
                raft,
                ReplicationLimits::default(),
                dir.to_owned(),
                owner,
            ),
            keyspace: Keyspace::new(1, encodings, seed),
            table: CommandTable::default(),
            dir: dir.to_owned(),
            sessions: BTreeMap::new(),
            snapshots: Snapshots::default(),
            saving: None,
            is_save_requested: false,
            published: Vec::new(),
            consistency_check: (0, Cursor::default()),
        };
        files::remove_temporaries(dir).map_err(|error| error.to_string())?;
        let generations = files::list(dir).map_err(|error| error.to_string())?;
        if let Some(generation) = generations.into_iter().next() {
            node.load(&generation.path.clone(), generation)?;
        }
        Ok(node)
    }

    /// This node's role in the group.
    #[must_use]
    pub const fn phase(&self) -> Phase {
        self.replication.phase()
    }

    /// Whether this node is the leader and holds a valid lease.
    #[must_use]
    pub fn may_serve(&self) -> bool {
        self.replication.may_serve()
    }

    /// The index of the last applied entry.
    #[must_use]
    pub const fn applied_index(&self) -> Option<u64> {
        self.replication.applied_index()
    }

    /// The digest of these keys' slots and the total key count, if the keyspace holds only
    /// committed data.
    #[must_use]
    pub fn committed_digest(&self, keys: &[&[u8]]) -> Option<String> {
        let is_committed = self.replication.uncommitted_bytes() == 0
            && self.phase() != Phase::Loading
            && self.saving.is_none();
        if !is_committed {
            return None;
        }
        let database = DatabaseIndex(0);
        let slots: BTreeSet<u16> = keys.iter().map(|key| hash_slot(key)).collect();
        let digest = slots
            .into_iter()
            .map(|slot| digest::of_slot(&self.keyspace, database, slot))
            .fold(Digest::default(), Digest::plus);
        let count = self.keyspace.len(database);
        Some(format!("{digest} of {count} keys"))
    }

    /// Sets the time that commands see, given the node's own clock.
    pub fn tick(&mut self, clock_ms: i64) {
        let log_time_ms = self.replication.log_time_ms();
        let now_ms = match self.phase() {
            Phase::Following => log_time_ms,
            _ => clock_ms.max(log_time_ms),
        };
        self.keyspace.set_now_ms(now_ms);
    }

    /// Applies one Raft event.
    ///
    /// # Errors
    /// The process must exit.
    pub fn learn(&mut self, event: Event) -> Result<(), String> {
        if let Event::Install {
            position,
            path,
            ticket,
        } = event
        {
            let installed = self.install(&position, &path);
            ticket.done(installed.clone());
            return installed;
        }
        let learned = self
            .replication
            .apply_event(event, &mut self.keyspace, &self.table);
        let change = learned.map_err(|error| error.to_string())?;
        self.on_change(change);
        Ok(())
    }

    /// Releases replies and seals the open batch, after all ready events have been applied.
    pub fn learned(&mut self) {
        self.release();
        self.replication.seal(&mut self.keyspace);
        self.begin_save_if_due();
    }

    fn on_change(&mut self, change: Option<Change>) {
        match change {
            None | Some(Change::Committed) => self.fix_snapshot_position(),
            Some(Change::Leading) => {}
            Some(Change::Frozen) => self.fail_held(),
            Some(Change::RolledBack) => {
                if self
                    .saving
                    .as_ref()
                    .is_some_and(|saving| saving.position.is_none())
                {
                    self.abort_save();
                }
                self.fail_held();
            }
        }
    }

    fn release(&mut self) {
        if !self.replication.may_serve() {
            return;
        }
        let committed = self.replication.committed();
        for session in self.sessions.values_mut() {
            session.out.release(committed);
        }
    }

    fn fail_held(&mut self) {
        for session in self.sessions.values_mut() {
            if session.out.is_holding() {
                session.out.fail_held();
                session.ended = true;
            }
        }
    }

    /// The periodic work of the cron task.
    pub fn look_after(&mut self) {
        let change = self.replication.check_lease(&self.keyspace);
        self.on_change(change);
        self.replication.propose_again();
        self.release();
    }

    /// Logs one step of the consistency check.
    pub fn compare(&mut self) {
        let executed = self.replication.executed_seq(&self.keyspace);
        if !self.may_serve()
            || executed == self.consistency_check.0
            || !self.replication.effects.is_empty()
            || self.replication.is_full()
        {
            return;
        }
        self.consistency_check.0 = self.keyspace.dirty.filling();
        comparison::log_step(
            &self.keyspace,
            &mut self.consistency_check.1,
            &mut self.replication.effects,
        );
    }

    /// Executes one command. A session is created by its first command.
    pub fn command(&mut self, session: u64, arguments: &[&[u8]]) -> Taken {
        let refusal = match self.phase() {
            Phase::Loading => Some(Refusal::Loading),
            Phase::Following | Phase::Frozen => Some(Refusal::NoLeader),
            Phase::Leading if self.replication.is_full() => return Taken::Parked,
            Phase::Leading => None,
        };
        let found = self.sessions.entry(session).or_insert_with(Session::new);
        let out = &mut found.out;
        let reply_start = out.reply.len();
        let mut required_seq = 0;
        if let Some(refusal) = refusal {
            out.reply.error(refusal.to_string());
        } else {
            required_seq = execute(
                &mut self.keyspace,
                &mut self.replication,
                &self.table,
                arguments,
                &mut out.reply,
            );
            let is_committed = required_seq <= self.replication.committed();
            if is_committed && !self.replication.may_serve() {
                out.reply.truncate(reply_start);
                out.reply.error(Refusal::NoLeader.to_string());
                required_seq = 0;
            }
        }
        out.finish(required_seq, self.replication.committed());
        Taken::Answered
    }

    /// The leader's id, if the leader is another node that was heard from recently.
    #[must_use]
    pub fn leader(&self) -> Option<u64> {
        self.replication.live_leader().map(|(id, _)| *id)
    }

    /// The leader's reply to `RAFT INDEX`, or `None` without a valid lease.
    #[must_use]
    pub fn acknowledged_end(&self) -> Option<u64> {
        let end = self.replication.acknowledged_end();
        self.may_serve().then_some(end)
    }

    /// Executes a linearizable read on a follower, given the leader's read index. Returns `false`
    /// if this node has not applied that far yet.
    pub fn read_at(&mut self, end: u64, session: u64, arguments: &[&[u8]]) -> bool {
        let is_caught_up = self.applied_index().map_or(0, |index| index + 1) >= end;
        if !is_caught_up || self.phase() == Phase::Loading {
            return false;
        }
        let found = self.sessions.entry(session).or_insert_with(Session::new);
        let required_seq = execute(
            &mut self.keyspace,
            &mut self.replication,
            &self.table,
            arguments,
            &mut found.out.reply,
        );
        found.out.finish(required_seq, self.replication.committed());
        true
    }

    /// Refuses a command without executing it.
    pub fn refuse(&mut self, session: u64) {
        let found = self.sessions.entry(session).or_insert_with(Session::new);
        found.out.reply.error(Refusal::NoLeader.to_string());
        found.out.finish(0, self.replication.committed());
    }

    /// Executes a read against the local keyspace, including uncommitted writes.
    #[must_use]
    pub fn peek(&mut self, arguments: &[&[u8]]) -> Vec<u8> {
        let mut reply = Reply::new(Protocol::Resp2);
        execute(
            &mut self.keyspace,
            &mut self.replication,
            &self.table,
            arguments,
            &mut reply,
        );
        reply.joined().to_vec()
    }

    /// Ends an event-loop iteration by sealing the open batch.
    pub fn close_turn(&mut self) {
        self.replication.seal(&mut self.keyspace);
        self.begin_save_if_due();
    }

    /// Ends the last event-loop iteration before simulated time advances.
    ///
    /// # Errors
    /// A snapshot cannot be written, because of a bug or because the real disk is full.
    pub fn end_turn(&mut self) -> Result<(), String> {
        self.close_turn();
        self.step_save()
    }

    /// What a session has received since the last call.
    pub fn receive(&mut self, session: u64) -> Received {
        let Some(found) = self.sessions.get_mut(&session) else {
            return Received::default();
        };
        let mut bytes = Vec::new();
        while let part @ [_, ..] = found.out.sendable() {
            bytes.extend_from_slice(part);
            found.out.advance(part.len());
        }
        let ended = found.ended;
        if ended {
            self.sessions.remove(&session);
        }
        Received { bytes, ended }
    }

    /// Closes a session from the client's side.
    pub fn hang_up(&mut self, session: u64) {
        self.sessions.remove(&session);
    }
}

/// Executes one engine command. Returns the sequence number that its reply requires.
fn execute(
    keyspace: &mut Keyspace,
    replication: &mut Replication,
    table: &CommandTable,
    arguments: &[&[u8]],
    reply: &mut Reply,
) -> u64 {
    let Some((handler, skip)) = table.find(arguments) else {
        unreachable!("{arguments:?} is not an engine command");
    };
    let mut engine = Engine {
        keyspace,
        effects: &mut replication.effects,
    };
    let database = DatabaseIndex(0);
    engine
        .execute(handler, arguments, skip, database, Caller::default(), reply)
        .need
}
