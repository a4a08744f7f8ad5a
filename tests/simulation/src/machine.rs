//! A simulated machine with one node. Its process can be killed, its disk can lose unsynced data,
//! and its clocks can drift or step.
//!
//! The process runs the node's real tasks on its own runtime, whose clock advances only in
//! [`Machine::run`]. The node runs only inside calls from the world, on the world's thread.

mod log;
mod process;
mod start;
mod tuning;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use holdfast::raft_group::replication::Phase;
use holdfast::server::simulation::{Exit, Node, Waiting, identity_of};
use holdfast::storage::identity::Identity;
use holdfast_raft::Raft;
use holdfast_raft::simulation::Promise;
use holdfast_wal::storage::Crash;

use crate::chance::Chance;
use crate::disk::{Disk, Image, Record};
use crate::hosts::member_of;
use crate::network::{Network, Parting, Stream};
pub(crate) use log::Durable;
use process::Process;
pub(crate) use process::Seen;
pub(crate) use start::arguments_of;
pub(crate) use tuning::tune;

/// The time at which all clocks begin, in milliseconds since 1970.
pub(crate) const EPOCH_MS: i64 = 1_700_000_000_000;
/// How long a sync of a healthy disk takes at most.
const SYNC_MS_MAX: u64 = 4;
/// For how many ticks a starved process runs between two waits. The first only moves its clock.
const STARVED_TICKS_COUNT: u64 = 3;

pub(crate) type Machines = BTreeMap<u64, Machine>;
pub(crate) type DirId = [u8; 16];

/// What differs between plans, and is no option of the server.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Hardware {
    /// An entry must fit into one segment, because a simulated log cannot wait for a second.
    pub(crate) segment_bytes: u64,
    /// Entries that the log keeps in memory, in bytes.
    pub(crate) tail_bytes_max: usize,
    /// The limit on committed payloads queued for the command thread.
    pub(crate) events_bytes_max: usize,
    /// The share of ticks in which the command thread is too busy for Raft's events.
    pub(crate) busy_percent: u64,
    /// Whether the log has several frames in flight, as on a slow disk.
    pub(crate) overlaps_writes: bool,
}

/// The faults that a machine has now.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Trouble {
    /// Its process is not started again.
    pub(crate) is_kept_down: bool,
    pub(crate) is_paused: bool,
    pub(crate) is_lagging: bool,
    /// Its process waits for a CPU again and again, each time for up to this long.
    pub(crate) starved_ms: u64,
    pub(crate) is_disk_full: bool,
    /// No sync of its log ends.
    pub(crate) is_disk_stalled: bool,
    /// A sync takes from half of this time to all of it.
    pub(crate) slow_sync_ms: Option<u64>,
}

/// What has become of a machine's process. After the last three, it must be [ended](Machine::end).
#[derive(Debug)]
pub(crate) enum News {
    Nothing,
    Started {
        /// What its log had synced, if it lacks a part of that.
        forgotten: Option<Promise>,
    },
    /// It cannot use its directory, for this reason.
    AwaitsRepair(String),
    Exited(Exit),
    LogFailed,
    /// Its power has failed in the middle of a sync.
    Torn,
}

enum State {
    Off,
    Waiting(Box<Waiting>),
    Running(Box<Process>),
}

/// A node with its process, disk and clock.
pub(crate) struct Machine {
    /// Its number, which also tells its group.
    pub(crate) id: u64,
    pub(crate) node_id: u64,
    /// The entries of `cluster`, the options and the flags of its next start. Only the flags are then dropped.
    pub(crate) list: Vec<String>,
    pub(crate) options: BTreeMap<String, String>,
    pub(crate) flags: Vec<String>,
    /// The options and flags of its last start.
    given: BTreeMap<String, String>,
    /// Its starts have `--init` until it has been in a cluster.
    has_joined: bool,
    pub(crate) trouble: Trouble,
    /// World milliseconds per 1,000 local milliseconds. Above 1,000 the clock is slow.
    pub(crate) rate_permille: u64,
    /// How far its wall clock is ahead of the true time.
    wall_offset_ms: i64,
    /// The world's time at which its clock was last read, and that reading in microseconds.
    clock: (u64, u64),
    was_paused: bool,
    /// While it is starved: when its wait ends, and for how many ticks it has run since.
    turn: (u64, u64),
    hardware: Hardware,
    network: Network,
    state: State,
    pub(crate) disk: Disk,
    identity: Option<Identity>,
    /// What the log of each directory that it has had must hold.
    owed: BTreeMap<DirId, Durable>,
    has_log_failed: Arc<AtomicBool>,
    seed: u64,
    starts_count: u64,
    chance: Chance,
}

impl Default for Hardware {
    fn default() -> Self {
        Self {
            segment_bytes: 64 << 10,
            tail_bytes_max: 1 << 20,
            events_bytes_max: 1 << 20,
            busy_percent: 0,
            overlaps_writes: false,
        }
    }
}

impl Machine {
    /// A machine that is off, with an empty disk.
    pub(crate) fn new(id: u64, network: Network, hardware: Hardware, mut chance: Chance) -> Self {
        Self {
            id,
            node_id: member_of(id),
            list: Vec::new(),
            options: BTreeMap::new(),
            flags: Vec::new(),
            given: BTreeMap::new(),
            has_joined: false,
            trouble: Trouble::default(),
            rate_permille: 1000,
            wall_offset_ms: 0,
            clock: (0, 0),
            was_paused: false,
            turn: (0, 0),
            hardware,
            network,
            state: State::Off,
            disk: Disk::new(chance.fork()),
            identity: None,
            owed: BTreeMap::new(),
            has_log_failed: Arc::default(),
            seed: chance.number(),
            starts_count: 0,
            chance,
        }
    }

    /// Lets the process run until the world's clock is at `now_ms`.
    pub(crate) fn run(&mut self, now_ms: u64, seen: &mut Vec<Seen>) -> News {
        let is_paused = self.trouble.is_paused || self.waits_for_cpu(now_ms);
        let was_paused = std::mem::replace(&mut self.was_paused, is_paused);
        if is_paused || self.is_off() {
            return News::Nothing;
        }
        let (mut passed, _span) = (self.advance_clock(now_ms), self.select(now_ms));
        let State::Running(process) = &mut self.state else {
            return self.wait(passed, now_ms);
        };
        if was_paused {
            process.jump(std::mem::take(&mut passed));
            // Its tasks have run meanwhile. After a power cut, the log must sync nothing more.
            if self.disk.is_torn() {
                return News::Torn;
            }
        }
        let (least, most) = self
            .trouble
            .slow_sync_ms
            .map_or((0, SYNC_MS_MAX), |ms| (ms / 2, ms));
        let entered = process.node.enter();
        process.log.is_stalled = self.trouble.is_disk_stalled;
        process
            .log
            .step(now_ms, || self.chance.between(least, most));
        drop(entered);
        if self.has_log_failed.load(Ordering::SeqCst) {
            return News::LogFailed;
        }
        process.log.note_synced();
        // After a pause, either thread may run first.
        let busy_percent = if was_paused {
            50
        } else {
            self.hardware.busy_percent
        };
        let is_busy = self.trouble.is_lagging || self.chance.percent(busy_percent);
        process.run(passed, (!is_busy).then_some(seen));
        let news = process.node.poll_exit().map_or(News::Nothing, News::Exited);
        let has_cluster = self
            .identity
            .as_ref()
            .is_some_and(|it| it.cluster_id.is_some());
        if !seen.is_empty() && !self.list.is_empty() && !has_cluster {
            self.read_identity();
        }
        self.unless_torn(news)
    }

    fn waits_for_cpu(&mut self, now_ms: u64) -> bool {
        if self.trouble.starved_ms == 0 {
            return false;
        }
        if self.turn.1 == STARVED_TICKS_COUNT {
            self.turn = (now_ms + self.chance.below(self.trouble.starved_ms), 0);
        }
        let waits = now_ms < self.turn.0;
        self.turn.1 += u64::from(!waits);
        waits
    }

    fn wait(&mut self, passed: Duration, now_ms: u64) -> News {
        match std::mem::replace(&mut self.state, State::Off) {
            State::Waiting(waiting) if waiting.run(passed) => {
                let progress = waiting.resume(&self.setup(now_ms));
                self.take(progress, now_ms)
            }
            state => {
                self.state = state;
                self.unless_torn(News::Nothing)
            }
        }
    }

    fn unless_torn(&self, news: News) -> News {
        if self.disk.is_torn() {
            News::Torn
        } else {
            news
        }
    }

    /// Returns how much of its own time has passed since the last call.
    fn advance_clock(&mut self, now_ms: u64) -> Duration {
        let (then_ms, then_us) = self.clock;
        self.clock = (
            now_ms,
            then_us + (now_ms - then_ms) * 1_000_000 / self.rate_permille,
        );
        Duration::from_millis(self.clock.1 / 1000 - then_us / 1000)
    }

    /// Gives this thread the machine's disk, name and random numbers. Those depend on nothing that has
    /// happened before, so that a plan without one of its steps stays close to the whole.
    fn select(&mut self, now_ms: u64) -> tracing::span::EnteredSpan {
        self.chance = Chance::new(self.seed ^ now_ms ^ self.starts_count << 40).fork();
        holdfast_raft::simulation::seed(Some(self.chance.number()));
        self.disk.select();
        tracing::error_span!("node", id = self.id, at_ms = now_ms).entered()
    }

    /// Ends its process, if it has one. `crash` decides what the disk keeps of unsynced data.
    pub(crate) fn end(&mut self, parting: Parting, crash: Crash) {
        self.network.part(self.id, parting);
        if let (State::Running(process), Some(id)) = (&self.state, self.dir_id()) {
            self.owed.insert(id, process.log.owed());
            self.disk.land_writes(&process.log.stepper, crash);
        }
        // Before the process is dropped, because its destructors remove files.
        let image = self.disk.image(crash);
        self.disk.select();
        (self.state, self.was_paused) = (State::Off, false);
        self.load(&image);
    }

    /// Replaces its data directory. It must be off.
    pub(crate) fn load(&mut self, image: &Image) {
        assert!(self.is_off(), "n{} runs", self.id);
        self.disk.load(image);
        self.read_identity();
    }

    fn read_identity(&mut self) {
        self.identity = identity_of(&self.disk.path());
        self.has_joined |= self
            .identity
            .as_ref()
            .is_some_and(|it| it.cluster_id.is_some());
    }

    /// Steps its wall clock to this offset from the true time.
    pub(crate) fn set_wall_offset(&mut self, offset_ms: i64) {
        let before_ms = std::mem::replace(&mut self.wall_offset_ms, offset_ms);
        if let State::Running(process) = &mut self.state {
            process.node.step_wall_clock(offset_ms - before_ms);
        }
    }

    /// Whether its wall clock is a minute or more from the true time.
    pub(crate) const fn is_clock_far_off(&self) -> bool {
        self.wall_offset_ms.abs() >= 60_000
    }

    /// Opens a client connection, if the node listens.
    pub(crate) fn connect(&mut self) -> Option<Stream> {
        let State::Running(process) = &mut self.state else {
            return None;
        };
        process.node.is_listening().then(|| {
            let (client, server) = self.network.connect_client(self.id);
            process.backlog.push(server);
            client
        })
    }

    fn process(&self) -> Option<&Process> {
        match &self.state {
            State::Running(process) => Some(process),
            State::Off | State::Waiting(_) => None,
        }
    }

    pub(crate) const fn is_off(&self) -> bool {
        matches!(self.state, State::Off)
    }

    /// Whether its process has an open log, even if it is paused.
    pub(crate) fn is_up(&self) -> bool {
        self.process().is_some()
    }

    pub(crate) const fn identity(&self) -> Option<&Identity> {
        self.identity.as_ref()
    }

    pub(crate) fn dir_id(&self) -> Option<DirId> {
        self.identity().map(|it| it.log_id)
    }

    /// The Raft state that its log has synced.
    pub(crate) fn synced(&self) -> Promise {
        let running = self.process().map(|it| &it.log.durable);
        let durable = running.or_else(|| self.owed.get(&self.dir_id()?));
        durable.map(|it| it.promise).unwrap_or_default()
    }

    /// What its directory must hold if its process ends now.
    pub(crate) fn owed(&self) -> Durable {
        let running = self.process().map(|it| it.log.owed());
        let owed = running.or_else(|| self.owed.get(&self.dir_id()?).copied());
        owed.unwrap_or_default()
    }

    /// Lets its next start find less than it has synced, because the plan has taken that away.
    pub(crate) fn owe(&mut self, owed: Durable) {
        self.owed.extend(self.dir_id().map(|it| (it, owed)));
    }

    /// The records that its disk has synced since the last call. After a start, those are all that it has.
    pub(crate) fn take_synced(&mut self) -> Vec<Record> {
        match &mut self.state {
            State::Running(process) if process.log.has_news => {
                process.log.has_news = false;
                self.disk.read_synced()
            }
            _ => Vec::new(),
        }
    }

    /// Whether it runs, and its log has synced all that it was given.
    pub(crate) fn has_synced_all(&self) -> bool {
        self.process().is_some_and(|it| it.log.is_idle())
    }

    pub(crate) fn core(&self) -> Option<&Node> {
        self.process().map(|process| &process.node)
    }

    pub(crate) fn raft(&self) -> Option<&Raft> {
        self.process().map(|process| &process.raft)
    }

    pub(crate) fn applied_index(&self) -> Option<u64> {
        self.core()?.applied_index()
    }

    /// When the last of its syncs in flight ends.
    pub(crate) fn last_sync_ms(&self) -> Option<u64> {
        self.process()?.log.last_sync_ms()
    }

    /// Whether it believes that it leads.
    pub(crate) fn leads(&self) -> bool {
        self.core().is_some_and(|it| it.phase() == Phase::Leading)
    }

    /// Whether its clock stands still, so that it cannot know what has expired.
    pub(crate) const fn is_paused(&self) -> bool {
        self.trouble.is_paused || self.was_paused
    }

    /// Whether it is the leader and holds a lease.
    pub(crate) fn may_serve(&self) -> bool {
        self.leads() && !self.is_paused() && self.core().is_some_and(Node::may_serve)
    }

    /// Whether it runs, and has recently heard from a leader.
    pub(crate) fn hears_leader(&self) -> bool {
        self.core().is_some_and(Node::hears_leader)
    }

    /// Whether it runs, and has given up waiting for an election.
    pub(crate) fn lacks_quorum(&self) -> bool {
        self.core().is_some_and(Node::lacks_quorum)
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.core().is_some_and(Node::is_stopping)
    }

    /// Whether `/ready` would succeed.
    pub(crate) fn is_ready(&self) -> bool {
        self.core()
            .is_some_and(|it| !it.is_stopping() && it.why_not_ready().is_none())
    }
}
