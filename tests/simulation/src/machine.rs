//! One node and the machine that it runs on: a process that can be killed, a disk that can lose what was not synced, a clock
//! that may be slow or fast.
//!
//! The process is a runtime of its own, whose clock stands still but for [`Machine::run`], and in it the node's own tasks.
//! What always holds: whatever the node does happens inside of a call of the world's, on its thread.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use holdfast::server::simulation::{self as server, Node, Received, Taken};
use holdfast::shard::replication::Phase;
use holdfast_raft::simulation::{self as raft_node, Promise};
use holdfast_raft::{
    Belonging, ClusterId, Event, Events, Failure, Listed, Options, PeerClocks, PeerOptions, Raft,
};
use holdfast_wal::storage::{Crash, SimulatedDisk};
use holdfast_wal::{Method, Seal, Stepper, Wal};
use tokio::runtime::Runtime;
use tokio::time::Instant;

use crate::chance::Chance;
use crate::network::{Network, Parting, SimulatedAccept};
use crate::reads::Desk;

/// The time at which all clocks begin, in milliseconds since 1970.
const EPOCH_MS: i64 = 1_700_000_000_000;
/// An idle log is sealed after this.
const SEAL_AFTER_MS: u64 = 30;
/// How often a server looks after what happens without a command.
const LOOK_INTERVAL_MS: u64 = 100;
/// How often a leader has its followers compare keys.
const COMPARE_INTERVAL_MS: u64 = 1000;

/// What a node is set to.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Entries that the log keeps in memory, in bytes.
    pub tail_bytes_max: usize,
    /// How long the log waits for laggards.
    pub lagging_log_bytes_max: u64,
    /// Committed payloads that wait for the core.
    pub events_bytes_max: usize,
}

/// A command on its way to a node.
#[derive(Clone, Debug)]
pub struct Command {
    /// The connection that it comes over.
    pub session: u64,
    /// Its words.
    pub words: Vec<Vec<u8>>,
    /// It is a linearizable read, to be executed by this node even if it follows.
    pub reads_here: bool,
}

/// What a machine's log promised before it went down.
#[derive(Clone, Copy, Debug, Default)]
struct Durable {
    promise: Promise,
    /// Entries were dropped again since: what is found may be shorter.
    is_cut: bool,
}

/// A process that runs.
struct Process {
    node: Node,
    events: Events,
    raft: Raft,
    stepper: Stepper,
    wal: Wal,
    /// When it began, on the world's clock.
    began_ms: u64,
    /// How far its own clock is.
    clock_ms: u64,
    began: Instant,
    sync_due_ms: Option<u64>,
    /// What the log promises once the frame that was written is synced.
    written: Option<Durable>,
    idle_since_ms: u64,
    looked_after_ms: u64,
    compared_ms: u64,
    has_failed: Arc<AtomicBool>,
    runtime: Runtime,
}

/// See the module.
pub struct Machine {
    /// Its node's id.
    pub id: u64,
    /// A thousandth of a world's millisecond per tick of its clock.
    pub rate_permille: u64,
    /// In so many of a hundred ticks its core is too busy to learn what Raft says.
    pub lag_percent: u64,
    /// Until when its process is stopped.
    pub paused_until_ms: u64,
    /// How long its syncs take.
    pub sync_ms: (u64, u64),
    /// Commands that have not been executed.
    pub inbox: VecDeque<Command>,
    /// Reads that wait for word from the leader.
    pub(crate) desk: Desk,
    /// The nodes that it is started with.
    pub list: Vec<Listed>,
    network: Network,
    settings: Settings,
    dir: tempfile::TempDir,
    disk: SimulatedDisk,
    dir_id: [u8; 16],
    /// It has its first disk: with another one it is started to rejoin.
    may_form: bool,
    cluster: Arc<Mutex<Option<ClusterId>>>,
    durable: Durable,
    chance: Chance,
    process: Option<Process>,
}

/// What a node said, for the world to judge.
pub trait Witness {
    /// Raft says this to the core, which has not taken it in.
    fn sees(&mut self, node: u64, event: &Event);
    /// The core has taken in what there was.
    fn rests(&mut self, node: u64, core: &Node);
    /// A snapshot that ends with this entry was published.
    fn published(&mut self, node: u64, index: u64);
    /// The log did not keep what it had promised.
    fn broken_promise(&mut self, node: u64, what: String);
    /// The node cannot go on.
    fn ended(&mut self, node: u64, why: String);
}

impl Machine {
    /// A machine that is off, with an empty disk.
    #[must_use]
    pub fn new(
        id: u64,
        network: Network,
        list: Vec<Listed>,
        settings: Settings,
        chance: Chance,
    ) -> Self {
        let mut machine = Self {
            id,
            rate_permille: 1000,
            lag_percent: 0,
            paused_until_ms: 0,
            sync_ms: (0, 4),
            inbox: VecDeque::new(),
            desk: Desk::default(),
            network,
            list,
            settings,
            dir: directory(),
            disk: SimulatedDisk::new(Method::Fdatasync),
            dir_id: [0; 16],
            may_form: true,
            cluster: Arc::default(),
            durable: Durable::default(),
            chance,
            process: None,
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
        self.cluster = Arc::default();
        self.durable = Durable::default();
    }

    fn name_disk(&mut self) {
        let (high, low) = (self.chance.number(), self.chance.number());
        self.dir_id = (u128::from(high) << 64 | u128::from(low)).to_le_bytes();
    }

    /// Whether its process is there, stopped or not.
    #[must_use]
    pub const fn is_up(&self) -> bool {
        self.process.is_some()
    }

    /// Names the disk that it has now.
    #[must_use]
    pub const fn dir_id(&self) -> [u8; 16] {
        self.dir_id
    }

    /// Whether its disk belongs to a cluster.
    #[must_use]
    pub fn has_cluster(&self) -> bool {
        let cluster = self.cluster.lock();
        cluster.unwrap_or_else(PoisonError::into_inner).is_some()
    }

    /// The last entry that its core has executed.
    #[must_use]
    pub fn applied_index(&self) -> Option<u64> {
        self.process.as_ref()?.node.applied_index()
    }

    /// The core, if the process is there.
    #[must_use]
    pub fn core(&mut self) -> Option<&mut Node> {
        self.process.as_mut().map(|process| &mut process.node)
    }

    /// Its handle, if the process is there.
    #[must_use]
    pub fn raft(&self) -> Option<&Raft> {
        self.process.as_ref().map(|process| &process.raft)
    }

    /// Whether it believes that it leads, and nobody else can.
    #[must_use]
    pub fn may_serve(&self) -> bool {
        self.process.as_ref().is_some_and(|process| {
            let _entered = process.runtime.enter();
            process.node.may_serve()
        })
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
        match self.try_start(now_ms) {
            Ok((process, recovered)) => {
                self.check_promise(recovered, witness);
                self.process = Some(process);
                self.network.listen(self.id);
            }
            Err(error) => witness.ended(self.id, format!("it does not start: {error}")),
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

    fn try_start(&self, now_ms: u64) -> Result<(Process, Promise), String> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .build()
            .map_err(|error| error.to_string())?;
        let has_failed = Arc::new(AtomicBool::new(false));
        let mut options = self.options(&has_failed);
        options.snapshot = server::newest_snapshot(self.dir.path())?;
        let started = runtime.block_on(raft_node::start(options, self.disk.clone()));
        let started = started.map_err(|error| error.to_string())?;
        let entered = runtime.enter();
        let cluster = *self.cluster.lock().unwrap_or_else(PoisonError::into_inner);
        let node = Node::start(
            started.raft.clone(),
            self.dir.path(),
            self.dir_id,
            cluster,
            self.id,
        )?;
        let began = Instant::now();
        drop(entered);
        let process = Process {
            node,
            events: started.events,
            raft: started.raft,
            stepper: started.stepper,
            wal: started.wal,
            began_ms: now_ms,
            clock_ms: 0,
            began,
            sync_due_ms: None,
            written: None,
            idle_since_ms: now_ms,
            looked_after_ms: now_ms,
            compared_ms: now_ms,
            has_failed,
            runtime,
        };
        Ok((process, started.recovered))
    }

    fn options(&self, has_failed: &Arc<AtomicBool>) -> Options {
        let mut options = Options::new(self.id, self.dir.path().to_owned(), self.dir_id);
        options.wal.segment_bytes = 64 << 10;
        options.wal.spares_count = 2;
        options.wal.reserve_count = 2;
        options.wal.frame_bytes_max = 16 << 10;
        options.wal.tail_bytes_max = self.settings.tail_bytes_max;
        let failed = Arc::clone(has_failed);
        options.wal.failure =
            Failure::Call(Arc::new(move |_| failed.store(true, Ordering::SeqCst)));
        options.events_bytes_max = self.settings.events_bytes_max;
        options.lagging_log_bytes_max = self.settings.lagging_log_bytes_max;
        let stored = Arc::clone(&self.cluster);
        let cluster = *stored.lock().unwrap_or_else(PoisonError::into_inner);
        let persist = move |cluster: &ClusterId| {
            *stored.lock().unwrap_or_else(PoisonError::into_inner) = Some(*cluster);
            Ok(())
        };
        options.peers = Some(PeerOptions {
            list: self.list.clone(),
            may_form: self.may_form,
            secret: b"simulated".to_vec(),
            belonging: Arc::new(Belonging::new(cluster, Box::new(persist))),
            accept: Some(Arc::new(SimulatedAccept {
                network: self.network.clone(),
                node: self.id,
            })),
            dial: Arc::new(self.network.dial_of(self.id)),
            seed: self.id,
            dir: self.dir.path().to_owned(),
            check_payload: server::check_payload,
            snapshots: server::SNAPSHOT_FILES,
            transfer_bytes_per_second: 0,
            clocks: PeerClocks::new(|| 0),
        });
        options
    }

    /// Ends its process at once. With the machine, what was not synced is lost, all of it or by chance.
    pub fn crash(&mut self, parting: Parting) {
        let Some(process) = self.process.take() else {
            return;
        };
        self.network.part(self.id, parting);
        let left = raft_node::promise_of(&process.wal).unwrap_or_default();
        let written_end = process.written.map(|written| written.promise.end);
        let end = self.durable.promise.end;
        self.durable.is_cut |= left.end < end || written_end.is_some_and(|written| written < end);
        let Process {
            node,
            events,
            raft,
            stepper,
            wal,
            runtime,
            ..
        } = process;
        drop(runtime);
        drop((node, events, raft, stepper, wal));
        self.inbox.clear();
        self.desk.clear();
        let crash = match parting {
            Parting::Process => Crash::KeepsAll,
            Parting::Machine if self.chance.percent(40) => Crash::LosesAll,
            Parting::Machine => Crash::Random(self.chance.number()),
        };
        self.disk = self.disk.after_crash(crash);
        if parting == Parting::Machine {
            self.lose_received();
        }
    }

    /// Of snapshots that were being received, a part was not synced.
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

    /// The sync that comes next fails.
    pub fn fail_sync(&self) {
        self.disk.fail_sync_after(0);
    }

    /// Whether its disk has failed: the process must go.
    #[must_use]
    pub fn disk_has_failed(&self) -> bool {
        self.process
            .as_ref()
            .is_some_and(|process| process.has_failed.load(Ordering::SeqCst))
    }

    /// Lets the process run until the world's clock is at `now_ms`.
    pub fn run(&mut self, now_ms: u64, witness: &mut dyn Witness) {
        if self.paused_until_ms > now_ms {
            return;
        }
        let _span = tracing::error_span!("node", id = self.id, at_ms = now_ms).entered();
        let was_paused = std::mem::take(&mut self.paused_until_ms) > 0;
        let Some(process) = &mut self.process else {
            return;
        };
        let clock_ms = (now_ms - process.began_ms) * 1000 / self.rate_permille;
        let passed = Duration::from_millis(clock_ms.saturating_sub(process.clock_ms));
        process.clock_ms = process.clock_ms.max(clock_ms);
        if was_paused {
            // The clock has gone on, and nothing that should have happened has.
            process.runtime.block_on(tokio::time::advance(passed));
        }
        let until = process.began + Duration::from_millis(process.clock_ms);
        self.step_disk(now_ms);
        self.execute();
        let Some(process) = &mut self.process else {
            return;
        };
        process
            .runtime
            .block_on(async { tokio::time::sleep_until(until).await });
        if self.chance.percent(self.lag_percent) {
            return;
        }
        if let Err(why) = process.learn(self.id, now_ms, witness) {
            witness.ended(self.id, why);
        }
    }

    fn step_disk(&mut self, now_ms: u64) {
        let Some(process) = &mut self.process else {
            return;
        };
        let _entered = process.runtime.enter();
        if process.sync_due_ms.is_some_and(|due| due <= now_ms) {
            process.sync(&mut self.durable);
        }
        process.stepper.keep();
        if process.sync_due_ms.is_some() {
            return;
        }
        let is_idle = now_ms >= process.idle_since_ms + SEAL_AFTER_MS;
        let seal = if is_idle { Seal::Due } else { Seal::NotYet };
        if !process.stepper.has_work(seal) {
            return;
        }
        process.idle_since_ms = now_ms;
        process.stepper.write();
        // What the log says in memory is what the frame says, if all that was queued is in it.
        let is_behind = process.stepper.is_behind();
        let promise = raft_node::promise_of(&process.wal).unwrap_or_default();
        process.written = Some(Durable {
            promise: if is_behind {
                self.durable.promise
            } else {
                promise
            },
            is_cut: is_behind,
        });
        let took = self.chance.between(self.sync_ms.0, self.sync_ms.1);
        if took == 0 {
            process.sync(&mut self.durable);
        } else {
            process.sync_due_ms = Some(now_ms + took);
        }
    }

    fn execute(&mut self) {
        let Some(process) = &mut self.process else {
            return;
        };
        let _entered = process.runtime.enter();
        let clock_ms = i64::try_from(process.began_ms + process.clock_ms).unwrap_or_default();
        process.node.tick(EPOCH_MS + clock_ms);
        self.desk.work(self.id, &mut process.node);
        while let Some(command) = self.inbox.pop_front() {
            if command.reads_here && process.node.phase() == Phase::Following {
                self.desk.take(command);
                continue;
            }
            let words: Vec<&[u8]> = command.words.iter().map(Vec::as_slice).collect();
            if process.node.command(command.session, &words) == Taken::Parked {
                self.inbox.push_front(command);
                break;
            }
        }
        process.node.close_turn();
    }

    /// What a session has received.
    pub fn receive(&mut self, session: u64) -> Option<Received> {
        if self.paused_until_ms > 0 {
            return None;
        }
        let process = self.process.as_mut()?;
        Some(process.node.receive(session))
    }

    /// A client has gone.
    pub fn hang_up(&mut self, session: u64) {
        if let Some(process) = &mut self.process {
            process.node.hang_up(session);
        }
        self.inbox.retain(|command| command.session != session);
        self.desk.forget(session);
    }
}

impl Process {
    fn sync(&mut self, durable: &mut Durable) {
        self.sync_due_ms = None;
        self.stepper.sync();
        if self.has_failed.load(Ordering::SeqCst) {
            return;
        }
        if let Some(written) = self.written.take() {
            *durable = written;
        }
    }

    fn learn(&mut self, id: u64, now_ms: u64, witness: &mut dyn Witness) -> Result<(), String> {
        let _entered = self.runtime.enter();
        let mut events = Vec::new();
        self.events.drain(&mut events);
        for event in events {
            witness.sees(id, &event);
            self.node.learn(event)?;
        }
        self.node.learned();
        if now_ms >= self.looked_after_ms + LOOK_INTERVAL_MS {
            self.looked_after_ms = now_ms;
            self.node.look_after();
            if now_ms >= self.compared_ms + COMPARE_INTERVAL_MS {
                self.compared_ms = now_ms;
                self.node.compare();
            }
        }
        self.node.end_turn()?;
        for index in self.node.take_published() {
            witness.published(id, index);
        }
        witness.rests(id, &self.node);
        Ok(())
    }
}

/// A directory for snapshots, in memory where there is such a thing.
fn directory() -> tempfile::TempDir {
    let in_memory = std::path::Path::new("/dev/shm");
    let made = if in_memory.is_dir() {
        tempfile::tempdir_in(in_memory)
    } else {
        tempfile::tempdir()
    };
    made.expect("the real machine has room for a directory")
}
