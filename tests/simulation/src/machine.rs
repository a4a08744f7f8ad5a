//! A simulated machine with one node. Its process can be killed, its disk can lose unsynced data,
//! and its clocks can drift or step.
//!
//! The process runs the node's real tasks on its own runtime, whose clock advances only in
//! [`Machine::run`]. The node runs only inside calls from the world, on the world's thread.

mod disks;

use std::collections::VecDeque;
use std::error::Error;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use holdfast::raft_group::replication::Phase;
use holdfast::server::simulation::{self as server, Node, Setup};
use holdfast::storage::identity::Identity;
use holdfast_raft::simulation::{self as raft_node, Promise};
use holdfast_raft::{Create, Event, Events, Failure, Options, Raft};
use holdfast_wal::storage::{Crash, SimulatedDisk};
use holdfast_wal::{Method, Seal, Stepper, Wal};
use tokio::time::Instant;

use crate::chance::Chance;
use crate::hosts::member_of;
use crate::network::{Network, Parting, SimulatedAccept, Stream, address_of};
pub(crate) use disks::Disk;
use disks::Waiter;

/// The time at which all clocks begin, in milliseconds since 1970.
pub(crate) const EPOCH_MS: i64 = 1_700_000_000_000;
/// An idle log is sealed after this.
const SEAL_AFTER_MS: u64 = 30;

/// The node options that vary between runs.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Entries that the log keeps in memory, in bytes.
    pub tail_bytes_max: usize,
    /// How much log is retained for lagging followers.
    pub lagging_log_bytes_max: u64,
    /// The limit on committed payloads queued for the core.
    pub events_bytes_max: usize,
    /// Whether the log has several frames in flight, as on a slow disk.
    pub overlaps_writes: bool,
}

/// The durable log state, which must survive a crash.
#[derive(Clone, Copy, Debug, Default)]
struct Durable {
    promise: Promise,
    /// The log may have been truncated since, so recovery may find it shorter.
    is_cut: bool,
}

/// A running process.
struct Process {
    node: Node,
    /// Clients that have connected, and that the node has not accepted yet.
    backlog: Vec<Stream>,
    events: Events,
    raft: Raft,
    log: Log,
    /// The world time and local time at startup, or at the last change of clock rate.
    anchor_ms: (u64, u64),
    /// The local time.
    clock_ms: u64,
    began: Instant,
    saved_index: Option<u64>,
}

/// The log of a process, and the I/O that its threads would do.
struct Log {
    stepper: Stepper,
    wal: Wal,
    /// The frames in flight, in log order.
    written: VecDeque<Written>,
    idle_since_ms: u64,
    has_failed: Arc<AtomicBool>,
}

/// A frame in flight.
struct Written {
    /// `None` once it is synced.
    sync_due_ms: Option<u64>,
    /// The state that is durable once it and all earlier frames are synced.
    durable: Durable,
}

/// A node with its process, disk and clock.
pub struct Machine {
    /// Its number, which also tells its group and its node's id.
    pub id: u64,
    /// World milliseconds per 1,000 local milliseconds. Above 1,000 the clock is slow.
    pub rate_permille: u64,
    /// The percentage of ticks in which the core is too busy to apply Raft events.
    pub lag_percent: u64,
    /// Until when its process is stopped.
    pub paused_until_ms: u64,
    /// How long its syncs take.
    pub sync_ms: (u64, u64),
    /// What its next power loss leaves of unsynced data, if chance is not to decide.
    pub next_power_loss: Option<Crash>,
    /// The hosts that it is started with.
    pub list: Vec<u64>,
    /// The further options that it is started with.
    pub options: Vec<(&'static str, &'static str)>,
    /// The host whose node id it is started with by mistake.
    pub(crate) twin_of: Option<u64>,
    /// How far its wall clock is ahead of the true time.
    wall_offset_ms: i64,
    network: Network,
    settings: Settings,
    dir: tempfile::TempDir,
    disk: SimulatedDisk,
    dir_id: [u8; 16],
    /// Whether it may bootstrap a cluster. After losing its first disk it must rejoin instead.
    may_form: bool,
    durable: Durable,
    chance: Chance,
    /// Whether its log is gone, although the other files are there.
    is_damaged: bool,
    process: Option<Process>,
    waiter: Option<Waiter>,
}

/// Receives a node's events for checking.
pub trait Witness {
    /// Raft has emitted an event, which the core has not applied yet.
    fn sees(&mut self, node: u64, event: &Event);
    /// The node has finished its work for this tick.
    fn rests(&mut self, node: u64, core: &Node);
    /// A snapshot that ends with this entry was published.
    fn published(&mut self, node: u64, index: u64);
    /// The recovered log lacks a synced vote or entry.
    fn broken_promise(&mut self, node: u64, what: String);
    /// The node has exited or failed to start.
    fn ended(&mut self, node: u64, why: String);
}

impl Machine {
    /// A machine that is off, with an empty disk.
    #[must_use]
    pub fn new(
        id: u64,
        network: Network,
        list: Vec<u64>,
        settings: Settings,
        chance: Chance,
    ) -> Self {
        let mut machine = Self {
            id,
            rate_permille: 1000,
            lag_percent: 0,
            paused_until_ms: 0,
            sync_ms: (0, 4),
            next_power_loss: None,
            wall_offset_ms: 0,
            network,
            list,
            options: Vec::new(),
            settings,
            dir: directory(),
            disk: SimulatedDisk::new(Method::Fdatasync),
            dir_id: [0; 16],
            may_form: true,
            durable: Durable::default(),
            chance,
            twin_of: None,
            is_damaged: false,
            process: None,
            waiter: None,
        };
        machine.name_disk();
        machine
    }

    /// Gives it an empty disk. It must be off.
    pub fn wipe(&mut self) {
        assert!(self.process.is_none(), "node {} runs", self.id);
        self.dir = directory();
        self.disk = SimulatedDisk::new(Method::Fdatasync);
        self.name_disk();
        self.may_form = false;
        self.durable = Durable::default();
    }

    fn name_disk(&mut self) {
        self.dir_id = self.identity().log_id;
    }

    fn node_id(&self) -> u64 {
        member_of(self.twin_of.unwrap_or(self.id))
    }

    fn identity(&self) -> Identity {
        server::identity_of(self.dir.path(), self.node_id())
            .expect("the real disk has room for a file")
    }

    /// Whether its process exists, even if paused.
    #[must_use]
    pub const fn is_up(&self) -> bool {
        self.process.is_some()
    }

    /// The id of its current data directory.
    #[must_use]
    pub const fn dir_id(&self) -> [u8; 16] {
        self.dir_id
    }

    /// Whether its disk belongs to a cluster.
    #[must_use]
    pub fn has_cluster(&self) -> bool {
        self.dir_id != [0; 16] && self.identity().cluster_id.is_some()
    }

    /// The last entry that its core has executed.
    #[must_use]
    pub fn applied_index(&self) -> Option<u64> {
        self.process.as_ref()?.node.applied_index()
    }

    /// The Raft state that its log has synced, or has recovered at the start.
    #[must_use]
    pub const fn synced(&self) -> Promise {
        self.durable.promise
    }

    /// The core, if the node is up.
    #[must_use]
    pub fn core(&self) -> Option<&Node> {
        self.process.as_ref().map(|process| &process.node)
    }

    /// The Raft handle, if the node is up.
    #[must_use]
    pub fn raft(&self) -> Option<&Raft> {
        self.process.as_ref().map(|process| &process.raft)
    }

    /// Whether it is the leader and holds a lease.
    #[must_use]
    pub fn may_serve(&self) -> bool {
        self.core().is_some_and(Node::may_serve)
    }

    /// Whether it runs, and has given up waiting for a leader.
    pub(crate) fn lacks_quorum(&self) -> bool {
        self.core().is_some_and(Node::lacks_quorum)
    }

    /// Whether it believes that it leads.
    #[must_use]
    pub fn leads(&self) -> bool {
        self.process
            .as_ref()
            .is_some_and(|process| process.node.phase() == Phase::Leading)
    }

    /// Starts its process.
    pub fn start(&mut self, now_ms: u64, witness: &mut dyn Witness) {
        assert!(self.process.is_none(), "node {} runs", self.id);
        if self.is_waiting() {
            return;
        }
        if self.will_set_aside() {
            self.replace_log();
        }
        let started = self.try_start(now_ms);
        self.name_disk();
        match started.map_err(<dyn Error>::downcast::<server::Waiting>) {
            Err(Ok(waiting)) => {
                self.waiter = Some(Waiter::new(waiting, now_ms));
                self.network.listen(self.id);
            }
            Ok((process, recovered)) => {
                self.check_promise(recovered, witness);
                self.process = Some(process);
                self.network.listen(self.id);
            }
            Err(Err(error)) => witness.ended(self.id, format!("it does not start: {error}")),
        }
    }

    fn check_promise(&mut self, found: Promise, witness: &mut dyn Witness) {
        let promised = self.durable.promise;
        let is_same = found.voted_for == promised.voted_for || found.leads;
        let keeps_vote = found.term > promised.term || (found.term == promised.term && is_same);
        let is_kept = keeps_vote && (self.durable.is_cut || found.end >= promised.end);
        if !is_kept {
            let what = format!("the log promised {promised:?}, and holds {found:?}");
            witness.broken_promise(self.id, what);
        }
        self.durable = Durable {
            promise: found,
            is_cut: false,
        };
    }

    fn try_start(&self, now_ms: u64) -> Result<(Process, Promise), Box<dyn Error>> {
        // The client port is never used, so it may equal the peer port.
        let member = |host: &u64| {
            let id = if *host == self.id {
                self.node_id()
            } else {
                member_of(*host)
            };
            format!("{id}={}:1", address_of(*host))
        };
        let listed = self.list.iter().filter(|it| Some(**it) != self.twin_of);
        let setup = Setup {
            id: self.node_id(),
            dir: self.dir.path().to_owned(),
            disk: self.disk.clone(),
            members: listed.map(member).collect(),
            options: self.options.clone(),
            accept: Arc::new(SimulatedAccept {
                network: self.network.clone(),
                node: self.id,
            }),
            dial: Arc::new(self.network.dial_of(self.id)),
            wall_ms: EPOCH_MS + i64::try_from(now_ms)? + self.wall_offset_ms,
        };
        let has_failed = Arc::new(AtomicBool::new(false));
        let (node, started) = Node::start(setup, |options| self.adjust(options, &has_failed))?;
        if self.settings.overlaps_writes {
            started.stepper.overlap();
        }
        let entered = node.enter();
        let began = Instant::now();
        drop(entered);
        let process = Process {
            node,
            backlog: Vec::new(),
            events: started.events,
            raft: started.raft,
            log: Log {
                stepper: started.stepper,
                wal: started.wal,
                written: VecDeque::new(),
                idle_since_ms: now_ms,
                has_failed,
            },
            anchor_ms: (now_ms, 0),
            clock_ms: 0,
            began,
            saved_index: None,
        };
        Ok((process, started.recovered))
    }

    /// Raft's options, with limits small enough for a minute of traffic to reach them.
    fn adjust(&self, options: &mut Options, has_failed: &Arc<AtomicBool>) {
        options.wal.segment_bytes = 64 << 10;
        options.wal.spares_count = 2;
        options.wal.reserve_count = 2;
        options.wal.frame_bytes_max = 16 << 10;
        options.wal.tail_bytes_max = self.settings.tail_bytes_max;
        if self.is_damaged {
            options.wal.create = Create::Never;
        }
        let failed = Arc::clone(has_failed);
        options.wal.failure =
            Failure::Call(Arc::new(move |_| failed.store(true, Ordering::SeqCst)));
        if let Some(peers) = &mut options.peers {
            peers.may_form = self.may_form;
        }
        options.events_bytes_max = self.settings.events_bytes_max;
        options.lagging_log_bytes_max = self.settings.lagging_log_bytes_max;
    }

    /// Whether `/ready` would succeed.
    pub(crate) fn is_ready(&self) -> bool {
        self.core().is_some_and(|it| it.why_not_ready().is_none())
    }

    /// Asks the process to shut down gracefully.
    pub(crate) fn shut_down(&mut self) {
        if let Some(process) = &mut self.process {
            process.node.shut_down();
        }
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.core().is_some_and(Node::is_stopping)
    }

    /// Whether its shutdown is complete, in which case the process must be stopped.
    pub(crate) fn has_exited(&self) -> bool {
        self.core().is_some_and(Node::has_exited)
    }

    /// Kills the process. A power loss also drops all unsynced data, or a random part of it.
    pub fn crash(&mut self, parting: Parting) {
        if let Some(waiter) = self.waiter.take() {
            self.network.part(self.id, parting);
            drop(waiter);
            // Its failed start has locked the log.
            self.disk = self.disk.after_crash(Crash::KeepsAll);
        }
        let Some(process) = self.process.take() else {
            return;
        };
        self.network.part(self.id, parting);
        let left = raft_node::promise_of(&process.log.wal).unwrap_or_default();
        let end = self.durable.promise.end;
        let may_cut = |it: &Written| it.durable.is_cut || it.durable.promise.end < end;
        self.durable.is_cut |= left.end < end || process.log.written.iter().any(may_cut);
        self.disk = process.log.stepper.with_writes_in_flight(&self.disk);
        drop(process);
        let crash = match parting {
            Parting::Exit | Parting::Process => Crash::KeepsAll,
            Parting::Machine if let Some(crash) = self.next_power_loss.take() => crash,
            Parting::Machine if self.chance.percent(40) => Crash::LosesAll,
            Parting::Machine => Crash::Random(self.chance.number()),
        };
        self.disk = self.disk.after_crash(crash);
        if parting == Parting::Machine {
            self.lose_received();
        }
    }

    /// Truncates incoming snapshot files at random, to model the loss of unsynced data.
    fn lose_received(&mut self) {
        let Ok(entries) = std::fs::read_dir(self.dir.path()) else {
            return;
        };
        let mut paths: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
        paths.sort();
        for path in paths {
            let name = path.file_name().map(|name| name.to_string_lossy());
            if !name.is_some_and(|name| name.starts_with("incoming-")) {
                continue;
            }
            let Ok(file) = std::fs::OpenOptions::new().write(true).open(&path) else {
                continue;
            };
            let length = file.metadata().map_or(0, |metadata| metadata.len());
            let kept = length * self.chance.below(101) / 100;
            file.set_len(kept).expect("the real disk has room for less");
        }
    }

    /// Changes the clock rate.
    pub fn set_rate(&mut self, now_ms: u64, rate_permille: u64) {
        if let Some(process) = &mut self.process {
            process.anchor_ms = (now_ms, process.clock_at(now_ms, self.rate_permille));
        }
        self.rate_permille = rate_permille;
    }

    /// Steps its wall clock to this offset from the true time.
    pub fn set_wall_offset(&mut self, offset_ms: i64) {
        let before_ms = std::mem::replace(&mut self.wall_offset_ms, offset_ms);
        if let Some(process) = &mut self.process {
            process.node.step_wall_clock(offset_ms - before_ms);
        }
    }

    /// Makes the next sync fail.
    pub fn fail_sync(&self) {
        self.disk.fail_sync_after(0);
    }

    /// Whether its disk has failed, in which case the process must be stopped.
    #[must_use]
    pub fn disk_has_failed(&self) -> bool {
        self.process
            .as_ref()
            .is_some_and(|process| process.log.has_failed.load(Ordering::SeqCst))
    }

    /// Lets the process run until the world's clock is at `now_ms`.
    pub fn run(&mut self, now_ms: u64, witness: &mut dyn Witness) {
        if self.paused_until_ms > now_ms {
            return;
        }
        let _span = tracing::error_span!("node", id = self.id, at_ms = now_ms).entered();
        let was_paused = std::mem::take(&mut self.paused_until_ms) > 0;
        if let Some(waiter) = &mut self.waiter {
            waiter.run(now_ms);
        }
        let Some(process) = &mut self.process else {
            return;
        };
        let clock_ms = process.clock_at(now_ms, self.rate_permille);
        let passed = Duration::from_millis(clock_ms.saturating_sub(process.clock_ms));
        process.clock_ms = process.clock_ms.max(clock_ms);
        if was_paused {
            // Jump the clock: time passed during the pause, but no timer fired.
            process.node.run(tokio::time::advance(passed));
        }
        let until = process.began + Duration::from_millis(process.clock_ms);
        self.step_disk(now_ms);
        let Some(process) = &mut self.process else {
            return;
        };
        let is_lagging = self.chance.percent(self.lag_percent);
        process.run(until, is_lagging, |event| witness.sees(self.id, event));
        process.report(self.id, witness);
    }

    fn step_disk(&mut self, now_ms: u64) {
        let Some(process) = &mut self.process else {
            return;
        };
        let _entered = process.node.enter();
        let log = &mut process.log;
        log.sync_due(now_ms, &mut self.durable);
        log.stepper.keep();
        let unsynced_count = log.stepper.unsynced_count();
        if unsynced_count > 0 && !(self.settings.overlaps_writes && log.stepper.is_behind()) {
            return;
        }
        let is_idle = now_ms >= log.idle_since_ms + SEAL_AFTER_MS;
        let seal = if is_idle { Seal::Due } else { Seal::NotYet };
        if !log.stepper.has_work(seal) {
            return;
        }
        log.idle_since_ms = now_ms;
        log.stepper.write();
        if log.stepper.unsynced_count() == unsynced_count {
            return;
        }
        // The in-memory state matches the frame only if the frame holds everything queued.
        let is_behind = log.stepper.is_behind();
        let promise = raft_node::promise_of(&log.wal).unwrap_or_default();
        let durable = Durable {
            promise: if is_behind {
                self.durable.promise
            } else {
                promise
            },
            is_cut: is_behind,
        };
        let took = self.chance.between(self.sync_ms.0, self.sync_ms.1);
        log.written.push_back(Written {
            sync_due_ms: Some(now_ms + took),
            durable,
        });
        log.sync_due(now_ms, &mut self.durable);
    }

    /// Opens a client connection, if the node listens.
    pub fn connect(&mut self) -> Option<Stream> {
        let process = self.process.as_mut().filter(|it| it.node.is_listening())?;
        let (client, server) = self.network.connect_client(self.id);
        process.backlog.push(server);
        Some(client)
    }
}

impl Log {
    /// Syncs the frames whose time has come, even if earlier ones take longer.
    fn sync_due(&mut self, now_ms: u64, durable: &mut Durable) {
        let mut position = 0;
        for written in &mut self.written {
            if written.sync_due_ms.take_if(|due| *due <= now_ms).is_some() {
                self.stepper.sync_nth(position);
            }
            position += usize::from(written.sync_due_ms.is_some());
        }
        if self.has_failed.load(Ordering::SeqCst) {
            return;
        }
        while let Some(synced) = self.written.pop_front_if(|it| it.sync_due_ms.is_none()) {
            *durable = synced.durable;
        }
    }
}

impl Process {
    const fn clock_at(&self, now_ms: u64, rate_permille: u64) -> u64 {
        let (world_ms, own_ms) = self.anchor_ms;
        own_ms + (now_ms - world_ms) * 1000 / rate_permille
    }

    /// Runs the node's tasks. While its core lags, Raft's events stay queued.
    fn run(&mut self, until: Instant, is_lagging: bool, mut sees: impl FnMut(&Event)) {
        let (node, events) = (&self.node, &mut self.events);
        for stream in self.backlog.drain(..) {
            node.accept(stream.into_socket());
        }
        node.run(async {
            let mut deadline = pin!(tokio::time::sleep_until(until));
            loop {
                tokio::select! {
                    biased;
                    () = events.ready(), if !is_lagging => {}
                    () = &mut deadline => return,
                }
                let mut ready = Vec::new();
                events.drain(&mut ready);
                ready.iter().for_each(&mut sees);
                node.pass(ready);
            }
        });
    }

    fn report(&mut self, id: u64, witness: &mut dyn Witness) {
        if self.node.wants_restart() {
            return;
        }
        if let Some(why) = self.node.exit_reason() {
            return witness.ended(id, why);
        }
        let saved_index = self.node.saved_index();
        if let Some(index) = saved_index.filter(|_| saved_index != self.saved_index) {
            self.saved_index = saved_index;
            witness.published(id, index);
        }
        witness.rests(id, &self.node);
    }
}

/// A temporary directory for snapshots, in `/dev/shm` if available.
fn directory() -> tempfile::TempDir {
    let in_memory = std::path::Path::new("/dev/shm");
    let made = if in_memory.is_dir() {
        tempfile::tempdir_in(in_memory)
    } else {
        tempfile::tempdir()
    };
    made.expect("the real machine has room for a directory")
}
