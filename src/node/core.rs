//! The core: everything that the one thread of commands works on. Tasks of that thread share it
//! through [`Shared`] and borrow it between two awaits only.
//!
//! What always holds: a reply leaves through [`crate::client::reply_queue::Outgoing`] only; whatever executes
//! a command ends in [`Core::settle`], which holds, wakes, publishes and closes the batch.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Instant;

use bytes::BytesMut;
use holdfast_config::Config;
use holdfast_engine::Keyspace;
use holdfast_engine::command::Flags;
use holdfast_engine::commands::CommandTable as EngineTable;
use holdfast_engine::comparison::Cursor;
use holdfast_net::{Address, Port};
use holdfast_raft::Event;
use holdfast_resp::encode_command;
use tokio::sync::mpsc::UnboundedSender;
use tracing::{error, info};

use crate::client::acl::Users;
use crate::client::forwarding::frame::Piece;
use crate::client::pubsub::PubSub;
use crate::client::registry::{Found, Registered, Registry};
use crate::client::session::{Blocked, Closing, Session, SessionId};
use crate::client::sessions::Sessions;
use crate::client::stats::Stats;
use crate::commands::debug::DebugSwitches;
use crate::commands::raft::ChangeAnswer;
use crate::node::clients::push::Late;
use crate::node::clients::replicas::ReplicaLinks;
use crate::node::clients::sentinel;
use crate::node::clients::tracking::Tracking;
use crate::node::exec::blocking::BlockedKeys;
use crate::node::exec::scripts::Scripts;
use crate::node::forward::route;
use crate::node::tasks::eviction::Eviction;
use crate::node::tasks::expiry::Expiry;
use crate::platform::latency::LatencyMonitor;
use crate::platform::lazy_free::Reaper;
use crate::server::Listening;
use crate::shard::clock::LeaderClock;
use crate::shard::group_commit::Turns;
use crate::shard::leadership::{HandOver, Wish};
use crate::shard::loading::Loading;
use crate::shard::replication::{Change, Phase, Replication, ReplicationError};
use crate::shard::sync_waits::SyncWaits;
use crate::shard::watch::Watches;
use crate::storage::snapshot::Snapshots;
use crate::transfer::import::primary::Primary;
use crate::transfer::jobs::Transfers;
use crate::transfer::migration::Migrations;

/// The core, as the tasks of its thread share it.
pub type Shared = Rc<RefCell<Core>>;

/// What a client is told whose write was executed and whose outcome this node will not learn.
pub(crate) const UNKNOWN_OUTCOME: &str = "UNKNOWN the outcome of this command is not known: this node lost its leadership before the commit";

/// All state of the core thread.
#[derive(Debug)]
pub struct Core {
    /// The configuration in force.
    pub config: Config,
    /// All data.
    pub keyspace: Keyspace,
    /// The engine's own commands, for replay.
    pub engine_table: EngineTable,
    /// Every command that clients can send.
    pub registry: Rc<Registry>,
    /// The write path.
    pub replication: Replication,
    /// The leader's time.
    pub clock: LeaderClock,
    /// All sessions.
    pub sessions: Sessions,
    /// Channels and their subscribers.
    pub pubsub: PubSub,
    /// Keys and the sessions that wait for them.
    pub blocked: BlockedKeys,
    /// Keys and the sessions that watch them.
    pub watches: Watches,
    /// Sessions that cache what they read.
    pub(crate) tracking: Tracking,
    /// Sessions that MONITOR feeds.
    pub monitors: Vec<SessionId>,
    /// Who may do what.
    pub users: Users,
    /// Counters for INFO and the slow log.
    pub stats: Stats,
    /// Events that took long, for LATENCY.
    pub latency: LatencyMonitor,
    /// Redis servers that follow this one.
    pub replicas: ReplicaLinks,
    /// Snapshots.
    pub snapshots: Snapshots,
    /// Exports and imports.
    pub transfers: Transfers,
    /// The link to a server that this one copies.
    pub(crate) primary: Primary,
    /// Keys on their way to other servers.
    pub migrations: Migrations,
    /// About how large the log was when this process started.
    pub log_bytes_at_start: u64,
    /// Whether an import is under way: nothing is served before it is finished.
    pub importing: bool,
    /// Whether a snapshot is to be taken before the process ends.
    pub saves_at_end: bool,
    /// The load of a snapshot at start.
    pub loading: Loading,
    /// What DEBUG has switched.
    pub debug: DebugSwitches,
    /// Where large values are freed.
    pub reaper: Reaper,
    /// Whether keys expire without being looked at (`DEBUG SET-ACTIVE-EXPIRE`).
    pub active_expiry: bool,
    /// How far that is.
    pub(crate) expiry: Expiry,
    /// How far room is made below `maxmemory`.
    pub(crate) eviction: Eviction,
    /// Where clients connect, once they can.
    pub(crate) listening: Option<Listening>,
    /// When the running command began: where the one before it ended, so that a command costs one
    /// look at the clock. Whoever calls commands outside of a pipeline sets it before.
    pub(crate) command_began: Instant,
    /// A handler runs that has the whole core, as those of EXEC and scripts do. Whatever it calls, its effects stay one unit:
    /// no batch is closed, no replica is fed, and no key is evicted.
    pub(crate) is_amid_command: bool,
    /// A transaction or a script has begun to run commands, and has not been settled.
    pub(crate) is_unit_open: bool,
    /// When good replicas were counted last, and how many there were, if their number matters.
    pub(crate) good_replicas_seen: Option<(Instant, Option<usize>)>,
    /// How far the comparison of nodes is.
    pub compared: Compared,
    /// When idle sessions were last looked for.
    pub idle_checked: Instant,
    /// Scripts and functions.
    pub scripts: Scripts,
    /// Whether commands wait because of CLIENT PAUSE.
    pub pause: crate::commands::client::Pause,
    /// Names this run of the process, in 40 hexadecimal digits.
    pub run_id: String,
    /// Bytes in use before the first key.
    pub startup_bytes: usize,
    /// Why the process ends, once it does.
    pub shutdown: Option<Shutdown>,
    /// The process is about to end: nothing more is executed, so that all that was can be answered.
    pub(crate) is_draining: bool,
    /// Leadership is being handed over: commands wait.
    pub hand_over: Option<HandOver>,
    /// When this node last tried to hand leadership over because of its disk.
    pub(crate) gave_way_at: Option<Instant>,
    /// Takes what is to become of leadership.
    pub(crate) hand_over_wishes: UnboundedSender<Wish>,
    /// Takes what became of changes of the cluster.
    pub(crate) change_answers: UnboundedSender<ChangeAnswer>,
    /// Sessions that WAIT.
    pub(crate) sync_waits: SyncWaits,
    /// Sessions that wait until so many entries are executed here.
    pub(crate) applied_waiters: Vec<(u64, SessionId)>,
    /// How many were executed when one of them began to wait, and when that was.
    pub(crate) behind_since: Option<(u64, Instant)>,
    /// The leader that Sentinel's clients were last told of.
    pub(crate) announced_leader: BTreeMap<Port, Address>,
    /// Batches and the sessions with replies held for them, oldest batch first.
    waiting: VecDeque<(u64, Vec<SessionId>)>,
    /// Sessions whose write command waits for room in the queue of uncommitted work.
    parked: Vec<SessionId>,
    /// Messages for sessions that were executing when they were made.
    pub(crate) late: Vec<Late>,
    /// Sessions that were given something to send while another one ran.
    to_flush: Vec<SessionId>,
    /// When batches are closed.
    pub(crate) turns: Turns,
}

/// How far the comparison of nodes is.
#[derive(Debug)]
pub struct Compared {
    /// When the last step was logged.
    pub at: Instant,
    /// In which batch.
    pub batch: u64,
    /// Where the next one begins.
    pub cursor: Cursor,
}

impl Default for Compared {
    fn default() -> Self {
        Self {
            at: Instant::now(),
            batch: 0,
            cursor: Cursor::default(),
        }
    }
}

/// How the process is to end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shutdown {
    /// The status for the operating system.
    pub exit_code: i32,
    /// What the last line of the log says.
    pub reason: String,
}

/// Where the core says what its tasks are to do.
#[derive(Debug)]
pub struct Outlets {
    pub(crate) hand_over_wishes: UnboundedSender<Wish>,
    pub(crate) change_answers: UnboundedSender<ChangeAnswer>,
}

impl Core {
    /// A core that has not learned anything from the log yet.
    pub fn new(
        config: Config,
        keyspace: Keyspace,
        replication: Replication,
        reaper: Reaper,
        outlets: Outlets,
    ) -> Self {
        let registry = Rc::new(Registry::new());
        Self {
            stats: Stats::new(&config),
            users: Users::new(&registry, &config),
            config,
            keyspace,
            engine_table: EngineTable::default(),
            registry,
            replication,
            clock: LeaderClock::start(),
            sessions: Sessions::default(),
            pubsub: PubSub::default(),
            blocked: BlockedKeys::default(),
            watches: Watches::default(),
            tracking: Tracking::default(),
            monitors: Vec::new(),
            latency: LatencyMonitor::default(),
            replicas: ReplicaLinks::default(),
            snapshots: Snapshots::default(),
            transfers: Transfers::default(),
            primary: Primary::default(),
            migrations: Migrations::default(),
            log_bytes_at_start: 0,
            importing: false,
            saves_at_end: false,
            loading: Loading::default(),
            debug: DebugSwitches::default(),
            reaper,
            active_expiry: true,
            expiry: Expiry::default(),
            eviction: Eviction::default(),
            listening: None,
            command_began: Instant::now(),
            is_amid_command: false,
            is_unit_open: false,
            good_replicas_seen: None,
            compared: Compared::default(),
            idle_checked: Instant::now(),
            scripts: Scripts::default(),
            pause: Default::default(),
            run_id: crate::storage::identity::random_hex(),
            startup_bytes: crate::platform::allocator::used_bytes(),
            shutdown: None,
            is_draining: false,
            hand_over: None,
            gave_way_at: None,
            hand_over_wishes: outlets.hand_over_wishes,
            change_answers: outlets.change_answers,
            sync_waits: SyncWaits::default(),
            applied_waiters: Vec::new(),
            behind_since: None,
            announced_leader: BTreeMap::new(),
            waiting: VecDeque::new(),
            parked: Vec::new(),
            late: Vec::new(),
            to_flush: Vec::new(),
            turns: Turns::default(),
        }
    }

    /// Sets the time at which commands run now.
    pub fn tick(&mut self) {
        if self.scripts.is_busy() {
            return; // time stands still for a script, as in Redis
        }
        let now_ms = match self.replication.phase() {
            // Whatever is read on a follower is read at the log's time (RULES.md 15).
            Phase::Following => self.replication.log_time_ms(),
            _ => self.clock.now_ms(),
        };
        self.keyspace.set_now_ms(now_ms);
    }

    // ---- after a command -----------------------------------------------------------------------

    /// Ends what a session did: its reply is held or released, and all that the command caused is
    /// carried out. `need` is the batch that the reply depends on.
    pub fn settle(&mut self, session: &mut Session, need: u64) {
        // What a user was allowed, or refused, depends on the rules; and so does all else, but for
        // the few microseconds in which changed rules are not committed it costs nothing to say so.
        let need = match self.replication.phase() {
            Phase::Leading => need.max(self.keyspace.dirty.need_of_users()),
            Phase::Following => 0, // all that was executed here is committed
            _ => need,
        };
        let committed = self.replication.committed();
        let is_first = match &session.passed {
            None if session.blocked.is_some() => {
                session.out.finish_as(Piece::Waits, need, committed)
            }
            None => session.out.finish(need, committed),
            Some(passed) => {
                let is_open = session.blocked.is_some(); // it has no reply yet
                let piece = if is_open { Piece::Waits } else { Piece::Reply };
                let report = passed.take_report();
                session.out.finish_reported(&report, piece, need, committed)
            }
        };
        if is_first {
            self.wait_for(need, session.id);
        }
        if self.is_unit_open {
            self.end_unit(Some(session));
        }
        self.settle_effects();
        self.deliver_late(session);
    }

    /// Carries out what commands caused beside replies. Amid a command that is left to its end, which comes here too.
    pub fn settle_effects(&mut self) {
        if self.is_amid_command {
            return;
        }
        if self.is_unit_open {
            self.end_unit(None);
        }
        self.feed_replicas();
        if !self.keyspace.discarded.is_empty() {
            let discarded = std::mem::take(&mut self.keyspace.discarded);
            self.reaper.free(discarded);
        }
        if !self.keyspace.notices.is_empty() {
            self.publish_notices();
        }
        if self.keyspace.changed.any() {
            self.note_changed_keys(None);
        }
        if self.tracking.has_due() {
            self.send_invalidations();
        }
        if !self.replication.effects.is_empty() {
            self.schedule_close();
        }
    }

    /// Has a session woken once the running one is done.
    pub(crate) fn flush_later(&mut self, id: SessionId) {
        self.to_flush.push(id);
    }

    pub(crate) fn wait_for(&mut self, need: u64, id: SessionId) {
        match self
            .waiting
            .iter_mut()
            .rev()
            .find(|(batch, _)| *batch <= need)
        {
            Some((batch, ids)) if *batch == need => ids.push(id),
            _ => {
                let at = self.waiting.partition_point(|(batch, _)| *batch < need);
                self.waiting.insert(at, (need, vec![id]));
            }
        }
    }

    /// Takes those that wait for the newest batch, if it is this one.
    pub(crate) fn take_waiting_for(&mut self, batch: u64) -> Vec<SessionId> {
        let newest = self.waiting.pop_back_if(|(need, _)| *need == batch);
        newest.map(|(_, ids)| ids).unwrap_or_default()
    }

    /// Wakes the sessions that were given something while others ran.
    pub fn flush_others(&mut self) {
        while let Some(id) = self.to_flush.pop() {
            if let Some(session) = self.sessions.get(id) {
                session.wake();
            }
        }
    }

    // ---- waiting -------------------------------------------------------------------------------

    /// How many clients wait for a commit.
    pub(crate) fn waiting_count(&self) -> usize {
        self.waiting.iter().map(|(_, ids)| ids.len()).sum()
    }

    /// Remembers a session whose write command found the queue of uncommitted work full.
    pub fn park(&mut self, id: SessionId) {
        self.parked.push(id);
    }

    // ---- what the log says ---------------------------------------------------------------------

    /// Takes in what Raft has to say.
    ///
    /// # Errors
    /// The process must stop.
    pub fn learn(&mut self, events: &mut Vec<Event>) -> Result<(), ReplicationError> {
        for event in events.drain(..) {
            let names_leader = matches!(event, Event::LeaderKnown { .. });
            let change = self
                .replication
                .learn(event, &mut self.keyspace, &self.engine_table)?;
            self.act_on(change)?;
            if names_leader {
                if self.replication.leader_now().is_some() {
                    self.end_pause(); // it was this node's
                }
                self.wake_passing();
                self.announce_leader();
            }
        }
        self.sync_users();
        self.wake_applied();
        self.release();
        if !self.keyspace.discarded.is_empty() {
            self.settle_effects();
        }
        self.feed_replicas();
        if !self.replication.effects.is_empty() {
            self.wake_closer();
        }
        self.begin_save_if_due();
        Ok(())
    }

    pub(crate) fn act_on(&mut self, change: Option<Change>) -> Result<(), ReplicationError> {
        match change {
            None | Some(Change::Committed) => self.place_save(),
            Some(Change::Leading) => self.begin_leading(),
            Some(Change::Frozen) => self.freeze()?,
            Some(Change::RolledBack) => {
                self.drop_unplaced_save();
                self.drop_suspended();
                self.fail_held();
            }
        }
        Ok(())
    }

    /// Sends the replies whose batches are committed, and lets parked sessions go on.
    pub fn release(&mut self) {
        if !self.replication.may_serve() {
            return;
        }
        let committed = self.replication.committed();
        while let Some((need, _)) = self.waiting.front()
            && *need <= committed
        {
            let (_, ids) = self
                .waiting
                .pop_front()
                .expect("its front was just looked at");
            for id in ids {
                self.release_session(id, committed);
            }
        }
        if !self.parked.is_empty() && !self.replication.is_full() {
            for id in std::mem::take(&mut self.parked) {
                if let Some(session) = self.sessions.get(id) {
                    session.wake();
                }
            }
        }
    }

    fn release_session(&mut self, id: SessionId, committed: u64) {
        let Some(session) = self.sessions.get_mut(id) else {
            return;
        };
        // Its task reads nothing more from a client for which so much is held, and asks for no wake-up.
        let was_full = session.out.len() >= self.config.held_bytes_max;
        session.out.release(committed);
        let sent = session.send(&mut self.stats.traffic);
        // The session's own task deals with a full socket, a broken one and an end that waited.
        let may_be_over = session.is_ending();
        if !matches!(sent, Ok(true)) || may_be_over || was_full || session.blocked.is_some() {
            session.wake();
        }
    }

    fn begin_leading(&mut self) {
        self.keyspace.hides_only = self.has_primary();
        self.announce_leader();
        self.wake_passing();
        self.begin_time();
        self.tick();
        crate::node::tasks::eviction::follow_new_limit(self);
        let keys = self.keyspace.keys_count();
        if let Err(error) = self.record_configured_users() {
            error!(%error, "ALARM: the users of the configuration are not taken over");
        }
        self.sync_users();
        self.settle_effects();
        info!(keys, "ready to accept commands");
    }

    fn freeze(&mut self) -> Result<(), ReplicationError> {
        // What was drained before leadership was handed over can go on at the next leader.
        let is_drained = self.is_handing_over() && self.replication.phase() == Phase::Following;
        if self.scripts.is_busy() {
            self.drop_suspended();
            let (keyspace, table) = (&mut self.keyspace, &self.engine_table);
            if self.replication.drop_open_batch(keyspace, table)?.is_some() {
                self.drop_unplaced_save();
            }
        }
        if is_drained {
            self.move_blocked();
        } else {
            self.fail_blocked("UNBLOCKED this node no longer leads; the command did nothing");
        }
        self.close_replicas();
        self.fail_held();
        self.end_all_caching();
        self.wake_paused();
        // What a session has queued or watched was this leadership's: EXEC says so, even if this node leads again by then.
        self.watches.fail_all();
        self.migrations.void_all();
        for session in self.sessions.iter_mut() {
            if !is_drained && let Some(transaction) = &mut session.transaction {
                transaction.is_broken = true;
            }
        }
        Ok(())
    }

    /// Takes the sessions that wait for room, for the end of a hand-over or for a leader.
    pub(crate) fn take_parked(&mut self) -> Vec<SessionId> {
        std::mem::take(&mut self.parked)
    }

    /// Ends every session that has a reply whose outcome this node will not learn (RULES.md 6).
    fn fail_held(&mut self) {
        self.waiting.clear();
        self.parked.clear();
        for session in self.sessions.iter_mut() {
            if session.out.is_holding() {
                session.out.fail_held();
                session.refuses_input = session.closing == Closing::No;
                session.closing = Closing::AfterReplies;
            } else if sentinel::is_subscribed_elsewhere(session) || session.is_monitor {
                session.closing = Closing::AfterReplies;
            }
            session.wake();
        }
    }

    /// Sessions that wait for what the next leader may bring: those of commands about this node go on waiting.
    fn blocked_by_data(&self) -> Vec<SessionId> {
        let waits = |id: &SessionId| {
            let session = self.sessions.get(*id);
            let Some(blocked) = session.and_then(|session| session.blocked.as_ref()) else {
                return false;
            };
            let words: Vec<&[u8]> = blocked.command.iter().map(AsRef::as_ref).collect();
            // A change of the cluster goes on whoever leads, or is told that it does not.
            let is_own = |command: &Registered| {
                command.has(Flags::LOCAL) || command.full_name.starts_with("raft|")
            };
            let is_own =
                matches!(self.registry.find(&words), Found::Command(command) if is_own(command));
            !is_own && !self.scripts.runs_for(*id) && !self.migrations.runs_for(*id)
        };
        let mut ids = self.sessions.ids();
        ids.retain(waits);
        ids
    }

    /// Has the next leader execute the commands that wait here.
    fn move_blocked(&mut self) {
        for id in self.blocked_by_data() {
            self.move_to_leader(id);
        }
    }

    /// Has the next leader execute the command with which this session waits.
    pub(crate) fn move_to_leader(&mut self, id: SessionId) {
        let Some(mut session) = self.sessions.take(id) else {
            return;
        };
        let command = session.blocked.as_mut().map(Blocked::take_rest);
        self.forget_blocked(&mut session);
        match command {
            Some(command) if session.passed.is_some() => {
                let mut encoded = BytesMut::new();
                encode_command(&command, &mut encoded);
                session.out.reply.raw(&encoded);
                session.out.finish_as(Piece::Changed, 0, 0);
                session.out.finish_as(Piece::Moved, 0, 0);
                session.closing = Closing::AfterReplies;
            }
            Some(command) => {
                let is_silent = route::take_silence(&mut session);
                let upstream = session.upstream.get_or_insert_default();
                upstream.retry(command, is_silent);
            }
            None => {}
        }
        session.wake();
        self.sessions.put_back(session);
    }

    /// Ends the commands that wait for data with this error.
    pub(crate) fn fail_blocked(&mut self, error: &str) {
        for id in self.blocked_by_data() {
            self.unblock_with_error(id, error);
        }
    }

    // ---- ends ----------------------------------------------------------------------------------

    /// Asks for the end of the process.
    pub fn request_shutdown(&mut self, exit_code: i32, reason: &str) {
        self.shutdown.get_or_insert_with(|| Shutdown {
            exit_code,
            reason: reason.to_owned(),
        });
    }

    /// Forgets a session: its socket is closed when its task ends.
    pub fn remove_session(&mut self, id: SessionId) {
        let Some(mut session) = self.sessions.remove(id) else {
            return;
        };
        self.forget_blocked(&mut session);
        self.unwatch(&mut session);
        self.pubsub.forget(id, &session.subscriptions);
        self.monitors.retain(|&monitor| monitor != id);
        if session.tracking.is_some() {
            self.forget_tracking(id);
        }
        self.replicas.forget(id);
        self.pause.forget(id);
        self.forget_late(id);
    }

    /// Seconds since the process started.
    pub fn uptime_seconds(&self) -> u64 {
        Instant::now().duration_since(self.stats.since).as_secs()
    }
}
