//! The core of a node in a simulation: the data, the write path and the snapshots of a server, without its sockets.
//!
//! `tests/simulation` calls it, on a runtime whose time it makes. What decides what is committed, valid, released or rolled back
//! is the server's own: [`Replication`], `ReplyQueue`, the engine, snapshots. Only what `core.rs` and `dispatch.rs` do around them
//! is repeated here, for sessions that send plain commands. What always holds: nothing here reads a clock or waits.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use holdfast_config::ReplicationLimits;
use holdfast_engine::commands::CommandTable;
use holdfast_engine::comparison::{self, Cursor};
use holdfast_engine::digest::{self, Digest};
use holdfast_engine::hashing::{HashSeed, hash_slot};
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::values::encodings::Encodings;
use holdfast_engine::{Caller, Engine, Keyspace};
use holdfast_raft::{Event, Raft, SnapshotFiles, SnapshotPosition};
use holdfast_resp::{Protocol, Reply};

use crate::client::refusal::Refusal;
use crate::client::reply_queue::ReplyQueue;
use crate::shard::replication::{Change, Phase, Replication};
use crate::shard::snapshots::Snapshots;
use crate::shard::snapshots::simulated::{Saving, note_published};
use crate::storage::identity::Owner;
use crate::storage::snapshot::files::{self, Generation};
use crate::storage::snapshot::reader::{self, LoadProgress};

pub use crate::shard::cluster::check_payload;

/// What the nodes send to each other where the log does not reach.
pub const SNAPSHOT_FILES: SnapshotFiles = crate::storage::snapshot::TRANSFER_FILES;

/// A batch, as the log holds it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    /// Term, incarnation and number.
    pub id: (u64, u32, u64),
    /// The same of the batch that it was executed on.
    pub before: (u64, u32, u64),
    /// Which part of how many this is.
    pub part: (u32, u32),
    /// The effects, as commands.
    pub body: Bytes,
}

/// Reads an entry's payload.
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

/// What a data directory says of the snapshot to begin with.
///
/// # Errors
/// It cannot be read.
pub fn newest_snapshot(dir: &Path) -> Result<Option<SnapshotPosition>, String> {
    let found = files::list(dir).map_err(|error| error.to_string())?;
    let Some(generation) = found.first() else {
        return Ok(None);
    };
    let place = files::position_of(generation).map_err(|error| error.to_string())?;
    Ok(Some(place.position))
}

/// What became of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Taken {
    /// It was executed or refused: the reply stands in the session's queue.
    Answered,
    /// Too much is uncommitted: it is to be given again.
    Parked,
}

/// What a session has received.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Received {
    /// Replies, in the words of the protocol.
    pub bytes: Vec<u8>,
    /// The connection has ended behind them.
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

/// See the module.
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
    compared: (u64, Cursor),
}

impl Node {
    /// A node that begins with the newest snapshot of its directory, if there is one.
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
            compared: (0, Cursor::default()),
        };
        files::remove_temporaries(dir).map_err(|error| error.to_string())?;
        let generations = files::list(dir).map_err(|error| error.to_string())?;
        if let Some(generation) = generations.into_iter().next() {
            node.load(&generation.path.clone(), generation)?;
        }
        Ok(node)
    }

    fn load(&mut self, path: &Path, generation: Generation) -> Result<(), String> {
        let (encodings, empty) = (self.keyspace.encodings, self.keyspace.replacement());
        let progress = Arc::new(LoadProgress::default());
        let owner = self.replication.owner();
        let loaded = reader::load(
            path,
            reader::ReadMode::Start,
            &encodings,
            owner,
            &progress,
            empty,
        );
        let (replacement, place) = loaded.map_err(|error| error.to_string())?;
        if place.position.index != generation.index {
            return Err(format!("{} is of another entry", path.display()));
        }
        self.keyspace.install(replacement);
        self.replication.resume_from(&place);
        self.keyspace.set_now_ms(place.log_time_ms);
        self.snapshots.loaded(generation, place.log_id);
        Ok(())
    }

    /// What this node may do.
    #[must_use]
    pub const fn phase(&self) -> Phase {
        self.replication.phase()
    }

    /// Whether it leads and no other node can.
    #[must_use]
    pub fn may_serve(&self) -> bool {
        self.replication.may_serve()
    }

    /// The last entry that it has executed.
    #[must_use]
    pub const fn applied_index(&self) -> Option<u64> {
        self.replication.applied_index()
    }

    /// The digest of what these keys hold, and how many keys there are, if nothing is in them that is not committed.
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

    /// The snapshots that were published since this was last asked, by their last entries.
    pub fn take_published(&mut self) -> Vec<u64> {
        std::mem::take(&mut self.published)
    }

    /// Sets the time at which commands run, as the node's own clock shows it.
    pub fn tick(&mut self, clock_ms: i64) {
        let log_time_ms = self.replication.log_time_ms();
        let now_ms = match self.phase() {
            Phase::Following => log_time_ms,
            _ => clock_ms.max(log_time_ms),
        };
        self.keyspace.set_now_ms(now_ms);
    }

    /// Takes in one thing that Raft says.
    ///
    /// # Errors
    /// The process must stop.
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
        self.act_on(change);
        Ok(())
    }

    fn install(&mut self, position: &SnapshotPosition, path: &Path) -> Result<(), String> {
        self.drop_save();
        self.replication.begin_install();
        self.keyspace.reset();
        let index = position.index;
        let named = files::adopt(&self.dir, path, index).map_err(|error| error.to_string())?;
        self.load(&named.path.clone(), named)?;
        self.replication.end_install();
        Ok(())
    }

    /// What follows once all that Raft had to say was taken in.
    pub fn learned(&mut self) {
        self.release();
        self.replication.seal(&mut self.keyspace);
        self.begin_save_if_due();
    }

    fn act_on(&mut self, change: Option<Change>) {
        match change {
            None | Some(Change::Committed) => self.place_save(),
            Some(Change::Leading) => {}
            Some(Change::Frozen) => self.fail_held(),
            Some(Change::RolledBack) => {
                if self
                    .saving
                    .as_ref()
                    .is_some_and(|saving| saving.place.is_none())
                {
                    self.drop_save();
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

    /// What happens ten times a second without a command.
    pub fn look_after(&mut self) {
        let change = self.replication.check_lease(&self.keyspace);
        self.act_on(change);
        self.replication.propose_again();
        self.release();
    }

    /// Lets all nodes compare a part of their keys.
    pub fn compare(&mut self) {
        let executed = self.replication.executed_seq(&self.keyspace);
        if !self.may_serve()
            || executed == self.compared.0
            || !self.replication.effects.is_empty()
            || self.replication.is_full()
        {
            return;
        }
        self.compared.0 = self.keyspace.dirty.filling();
        comparison::log_step(
            &self.keyspace,
            &mut self.compared.1,
            &mut self.replication.effects,
        );
    }

    /// One command of a session, which begins with its first.
    pub fn command(&mut self, session: u64, words: &[&[u8]]) -> Taken {
        let refusal = match self.phase() {
            Phase::Loading => Some(Refusal::Loading),
            Phase::Following | Phase::Frozen => Some(Refusal::NoLeader),
            Phase::Leading if self.replication.is_full() => return Taken::Parked,
            Phase::Leading => None,
        };
        let found = self.sessions.entry(session).or_insert_with(Session::new);
        let out = &mut found.out;
        let reply_start = out.reply.len();
        let mut need = 0;
        if let Some(refusal) = refusal {
            out.reply.error(refusal.to_string());
        } else {
            need = execute(
                &mut self.keyspace,
                &mut self.replication,
                &self.table,
                words,
                &mut out.reply,
            );
            let is_decided = need <= self.replication.committed();
            if is_decided && !self.replication.may_serve() {
                out.reply.truncate(reply_start);
                out.reply.error(Refusal::NoLeader.to_string());
                need = 0;
            }
        }
        out.finish(need, self.replication.committed());
        Taken::Answered
    }

    /// Who leads, if that is another node which was heard of late.
    #[must_use]
    pub fn leader(&self) -> Option<u64> {
        self.replication.live_leader().map(|(id, _)| *id)
    }

    /// What a leader answers to `RAFT INDEX`; `None` if it may not say.
    #[must_use]
    pub fn acknowledged_end(&self) -> Option<u64> {
        let end = self.replication.acknowledged_end();
        self.may_serve().then_some(end)
    }

    /// A linearizable read on a node that follows, once the leader has said where its log ends. Returns whether this node was
    /// that far.
    pub fn read_at(&mut self, end: u64, session: u64, words: &[&[u8]]) -> bool {
        let is_there = self.applied_index().map_or(0, |index| index + 1) >= end;
        if !is_there || self.phase() == Phase::Loading {
            return false;
        }
        let found = self.sessions.entry(session).or_insert_with(Session::new);
        let need = execute(
            &mut self.keyspace,
            &mut self.replication,
            &self.table,
            words,
            &mut found.out.reply,
        );
        found.out.finish(need, self.replication.committed());
        true
    }

    /// Answers a command that is not executed.
    pub fn refuse(&mut self, session: u64) {
        let found = self.sessions.entry(session).or_insert_with(Session::new);
        found.out.reply.error(Refusal::NoLeader.to_string());
        found.out.finish(0, self.replication.committed());
    }

    /// What any key holds here, committed or not.
    #[must_use]
    pub fn peek(&mut self, words: &[&[u8]]) -> Vec<u8> {
        let mut reply = Reply::new(Protocol::Resp2);
        execute(
            &mut self.keyspace,
            &mut self.replication,
            &self.table,
            words,
            &mut reply,
        );
        reply.joined().to_vec()
    }

    /// A turn has ended: what it filled is proposed.
    pub fn close_turn(&mut self) {
        self.replication.seal(&mut self.keyspace);
        self.begin_save_if_due();
    }

    /// The last turn before time goes on has ended.
    ///
    /// # Errors
    /// A snapshot cannot be written: there is a bug, or the real disk under the simulation is full.
    pub fn end_turn(&mut self) -> Result<(), String> {
        self.close_turn();
        self.step_save()
    }

    /// What a session has received since this was last asked.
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

    /// A client has gone.
    pub fn hang_up(&mut self, session: u64) {
        self.sessions.remove(&session);
    }

    /// Asks for a snapshot.
    pub fn request_save(&mut self) {
        self.is_save_requested = self.saving.is_none();
    }

    fn begin_save_if_due(&mut self) {
        if !self.is_save_requested || !self.replication.is_at_boundary() {
            return;
        }
        self.is_save_requested = false;
        let need = self.replication.executed_seq(&self.keyspace);
        let term = self.replication.term();
        self.saving = Some(Saving::begin(&self.dir, &mut self.keyspace, need, term));
        self.place_save();
    }

    /// Looks whether the last batch of the snapshot in progress is committed: to be asked after each event of the log.
    fn place_save(&mut self) {
        let Some(saving) = &mut self.saving else {
            return;
        };
        if saving.place.is_some() {
            return;
        }
        if self.replication.term() != saving.term {
            return self.drop_save();
        }
        if self.replication.is_applied_through(saving.need) {
            saving.place = self
                .replication
                .log_position(self.keyspace.encodings.seed.0);
            if saving.place.is_none() {
                self.drop_save();
            }
        }
    }

    fn drop_save(&mut self) {
        self.keyspace.end_capture();
        self.saving = None;
    }

    /// Goes on with the snapshot in progress.
    fn step_save(&mut self) -> Result<(), String> {
        let Some(saving) = &mut self.saving else {
            return Ok(());
        };
        saving.step(&mut self.keyspace);
        if !saving.is_complete() {
            return Ok(());
        }
        let Some(saving) = self.saving.take() else {
            return Ok(());
        };
        let generation = saving.write(&self.keyspace)?;
        let index = generation.index;
        let purge_through = note_published(&mut self.snapshots, &self.dir, generation)?;
        self.replication.raft().snapshot_taken(index, purge_through);
        self.published.push(index);
        Ok(())
    }
}

/// Executes one command of the engine; returns the batch that its reply depends on.
fn execute(
    keyspace: &mut Keyspace,
    replication: &mut Replication,
    table: &CommandTable,
    words: &[&[u8]],
    reply: &mut Reply,
) -> u64 {
    let Some((handler, skip)) = table.find(words) else {
        unreachable!("{words:?} is no command of the engine");
    };
    let mut engine = Engine {
        keyspace,
        effects: &mut replication.effects,
    };
    let database = DatabaseIndex(0);
    engine
        .execute(handler, words, skip, database, Caller::default(), reply)
        .need
}
