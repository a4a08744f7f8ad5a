//! A node for the deterministic simulation in `tests/simulation`.
//!
//! It is the server's own [`Core`], with the server's own tasks and connections. They share one
//! thread with Raft, on a runtime whose clock advances only inside [`Node::run`]. The simulation
//! supplies the disk of the log and all streams; `platform::simulation` has the rest.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::error::Error;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use holdfast_config::kind::Origin;
use holdfast_config::{Config, LastSnapshot};
use holdfast_engine::digest::{self, Digest};
use holdfast_engine::hashing::hash_slot;
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::level::FormatLevel;
use holdfast_engine::repairs::Stage;
use holdfast_engine::slots::SlotMap;
use holdfast_net::Stream;
use holdfast_raft::simulation::{Relay, Started};
use holdfast_raft::{Accept, Dial, Event, HolderId, Loss, Options};
use holdfast_wal::storage::SimulatedDisk;
use tokio::runtime::{EnterGuard, Runtime};
use tokio::sync::mpsc::unbounded_channel;
use tokio::task::{AbortHandle, JoinHandle, LocalSet};

use super::directory::Claim;
use super::startup::{self, StartPoint};
use super::{ServerError, listeners, self_repair, shutdown, tasks};
use crate::client::acl::configured::ConfiguredUsers;
use crate::node::core::{Core, Shared};
use crate::node::repair::{self, RESTART_CODE};
use crate::node::routing::leased_reads;
use crate::node::sharding::{link, moves};
use crate::platform::simulation::WallClock;
use crate::raft_group::leadership::{self, TransferRequest};
use crate::raft_group::replication::Phase;
use crate::raft_group::snapshots::{self, Purpose};
use crate::storage::identity::{Identity, IdentityError};
use crate::storage::snapshot::files;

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

/// The identity of node `id`'s data directory. An empty directory gets a new one.
///
/// # Errors
/// The identity file cannot be read or written.
pub fn identity_of(dir: &Path, id: u64) -> Result<Identity, IdentityError> {
    Identity::load_or_create_at(dir, Some(id), FormatLevel::ONE)
}

/// Whether the next start sets the directory's files aside. The simulation then replaces the log's disk.
#[must_use]
pub fn will_set_aside(dir: &Path) -> bool {
    crate::storage::set_aside::is_ordered(dir)
}

/// A process that could not use its directory, and waits to be replaced. [`Node::start`] returns it
/// as its error.
#[derive(Debug, thiserror::Error)]
#[error("it waits to be replaced: {cause}")]
pub struct Waiting {
    cause: ServerError,
    task: JoinHandle<std::io::Result<()>>,
    runtime: Runtime,
}

impl Waiting {
    /// Lets this much of its time pass. Returns whether it wants to be started again.
    pub fn run(&self, time: Duration) -> bool {
        self.runtime
            .block_on(async { tokio::time::sleep(time).await });
        self.task.is_finished()
    }

    /// The error of a failed start.
    fn after(cause: ServerError, config: &Config, claim: &Claim) -> Box<dyn Error> {
        let applicant = self_repair::after_failure(config, claim, &cause);
        let (Some(applicant), Ok(runtime)) = (applicant, paused_runtime()) else {
            return cause.into();
        };
        let dir = config.dir.clone();
        let task = runtime.spawn(async move { self_repair::await_removal(&applicant, &dir).await });
        Box::new(Self {
            cause,
            task,
            runtime,
        })
    }
}

/// What a node is started with.
pub struct Setup {
    /// The node's id.
    pub id: u64,
    /// A real directory, for the identity file and the snapshots.
    pub dir: PathBuf,
    /// The disk of the log.
    pub disk: SimulatedDisk,
    /// The words of the `cluster` option.
    pub members: Vec<String>,
    /// Further options. With any, the node also probes the other members to compare them.
    pub options: Vec<(&'static str, &'static str)>,
    /// The peer port.
    pub accept: Arc<dyn Accept>,
    /// Opens connections to peers.
    pub dial: Arc<dyn Dial>,
    /// The wall clock at the start, in milliseconds since the Unix epoch.
    pub wall_ms: i64,
}

impl Setup {
    fn config(&self) -> Result<Config, Box<dyn Error>> {
        let mut config = Config::default();
        config.node_id = Some(self.id);
        config.dir.clone_from(&self.dir);
        let members: Vec<&[u8]> = self.members.iter().map(String::as_bytes).collect();
        config.set(b"cluster", &members, Origin::First)?;
        config.cluster_secret = "simulated".to_owned();
        // The second one holds the keys of an incoming move.
        config.databases_count = 2;
        // Short enough for many faults to outlast it.
        config.sharding.link_timeout = Duration::from_millis(1500);
        // The snapshot writer and the log measure real time.
        config.snapshot_rate_bytes_max = 0;
        config.laggards.leader_sync_max = Duration::ZERO;
        for (name, value) in &self.options {
            config.set(name.as_bytes(), &[value.as_bytes()], Origin::First)?;
        }
        Ok(config)
    }
}

/// A simulated server process. Dropping it is a `kill -9`.
pub struct Node {
    tasks: LocalSet,
    shared: Shared,
    relay: Relay,
    wall_clock: WallClock,
    stopping: Option<Stopping>,
    runtime: Runtime,
}

/// A graceful shutdown in progress.
struct Stopping {
    /// A panic ends the task too, but does not set this.
    is_complete: Rc<Cell<bool>>,
    /// Stands for the task that accepts clients, which the shutdown ends.
    acceptor: AbortHandle,
}

impl Node {
    /// Starts a node as `server::run` does. `adjust` has the last word on Raft's options. The
    /// caller must step the returned log, and [`pass`](Self::pass) the returned events on.
    ///
    /// # Errors
    /// The log or the data directory cannot be opened.
    pub fn start(
        setup: Setup,
        adjust: impl FnOnce(&mut Options),
    ) -> Result<(Self, Started), Box<dyn Error>> {
        let runtime = paused_runtime()?;
        let entered = runtime.enter();
        let wall_clock = WallClock::starting_at(setup.wall_ms);
        wall_clock.select();
        let mut config = setup.config()?;
        let claim = Claim::acquire(&mut config, |_, _| Ok((setup.accept, setup.dial)))?;
        let (identity, peers) = (&claim.identity, claim.peers.as_ref());
        files::remove_temporaries(&config.dir)?;
        let start_point = StartPoint::with(files::list(&config.dir)?.first(), Loss::Nothing);
        let failed = |error| Waiting::after(error, &config, &claim);
        let mut options =
            startup::raft_options(&config, identity, peers, &start_point).map_err(failed)?;
        let (clients, forwarded) = unbounded_channel();
        options.clients = Some(clients);
        adjust(&mut options);
        let (keyspace, load) = startup::begin_load(&config, identity, &start_point);
        let started = runtime.block_on(holdfast_raft::simulation::start(options, setup.disk));
        let started = started.map_err(|source| failed(startup::error_of(&config, source)))?;
        let users = ConfiguredUsers::default();
        let core = startup::build_core(&config, users, &claim, &started.raft, keyspace);
        let shared = Rc::new(RefCell::new(core));
        let (relay, events) = Relay::open();
        let tasks = LocalSet::new();
        tasks::spawn_cluster_tasks(&tasks, &shared, forwarded);
        tasks::spawn_repair_tasks(&tasks, &shared, &claim);
        let spawning = tasks.enter();
        tasks::spawn_node_tasks(&shared, &config, events, load);
        if !setup.options.is_empty() {
            tasks.spawn_local(crate::node::probes::run(Rc::clone(&shared)));
        }
        drop((spawning, entered));
        let node = Self {
            tasks,
            shared,
            relay,
            wall_clock,
            stopping: None,
            runtime,
        };
        Ok((node, started))
    }

    /// Runs the node's tasks until `future` is done. Its clock advances whenever they all wait.
    pub fn run<T>(&self, future: impl Future<Output = T>) -> T {
        self.wall_clock.select();
        self.tasks.block_on(&self.runtime, future)
    }

    /// Makes this node's clocks the thread's, until the guard is dropped.
    pub fn enter(&self) -> EnterGuard<'_> {
        self.wall_clock.select();
        self.runtime.enter()
    }

    fn with_core<T>(&self, act: impl FnOnce(&mut Core) -> T) -> T {
        let _entered = self.enter();
        act(&mut self.shared.borrow_mut())
    }

    /// Queues Raft's events for the task that applies them.
    pub fn pass(&self, events: impl IntoIterator<Item = Event>) {
        self.relay.pass(events);
    }

    /// Accepts a client's connection.
    pub fn accept(&self, stream: Stream) {
        let _entered = (self.enter(), self.tasks.enter());
        listeners::open_session(&self.shared, stream);
    }

    /// Begins a graceful shutdown without a snapshot, unless one has begun.
    pub fn shut_down(&mut self) {
        if self.is_stopping() {
            return;
        }
        self.with_core(|core| {
            core.process
                .request_clean_shutdown(LastSnapshot::None, "SIGTERM");
        });
        let _entered = self.runtime.enter();
        let (shared, accepting) = (Rc::clone(&self.shared), std::future::pending());
        let accepting = self.tasks.spawn_local(accepting);
        let acceptor = accepting.abort_handle();
        let is_complete = Rc::new(Cell::new(false));
        self.stopping = Some(Stopping {
            is_complete: Rc::clone(&is_complete),
            acceptor,
        });
        self.tasks.spawn_local(async move {
            shutdown::run(&shared, Some(accepting)).await;
            is_complete.set(true);
        });
    }

    /// Whether a graceful shutdown has begun.
    #[must_use]
    pub const fn is_stopping(&self) -> bool {
        self.stopping.is_some()
    }

    /// Whether clients can still connect.
    #[must_use]
    pub fn is_listening(&self) -> bool {
        let stopping = self.stopping.as_ref();
        stopping.is_none_or(|it| !it.acceptor.is_finished())
    }

    /// Whether the graceful shutdown is complete.
    #[must_use]
    pub fn has_exited(&self) -> bool {
        let stopping = self.stopping.as_ref();
        stopping.is_some_and(|it| it.is_complete.get())
    }

    /// Whether it has given up waiting for a leader, so that its own users decide logins.
    pub fn lacks_quorum(&self) -> bool {
        self.with_core(|core| crate::node::logins::check::lacks_quorum(core))
    }

    /// Why `/ready` would fail, if it would.
    pub fn why_not_ready(&self) -> Option<String> {
        self.with_core(|core| crate::node::monitoring::why_not_ready(core))
    }

    /// Sets the wall clock forward, or back if `ms` is negative.
    pub const fn step_wall_clock(&mut self, ms: i64) {
        self.wall_clock.step(ms);
    }

    /// Requests a snapshot, as BGSAVE does.
    pub fn request_save(&self) {
        self.with_core(|core| snapshots::request(&mut core.group, Purpose::Save));
    }

    /// Starts a leadership transfer, as FAILOVER does.
    pub fn request_transfer(&self, to: u64) {
        let request = TransferRequest {
            to: Some(to),
            ..TransferRequest::default()
        };
        self.with_core(|core| leadership::request_transfer(&mut core.group, request));
    }

    /// Sends `SHARD PEER` with these arguments to another shard, and ignores the reply.
    pub fn call_shard(&self, shard: u32, arguments: Vec<Vec<u8>>) {
        let shared = Rc::clone(&self.shared);
        self.tasks.spawn_local(async move {
            let arguments: Vec<&[u8]> = arguments.iter().map(Vec::as_slice).collect();
            let answer = link::call(&shared, shard, &arguments).await;
            tracing::debug!(shard, ?answer, "a repeated request is answered");
        });
    }

    /// The state of cluster mode, if one is logged.
    #[must_use]
    pub fn slot_map(&self) -> Option<SlotMap> {
        self.shared.borrow().group.keyspace().slots.clone()
    }

    /// The stage of the slot move that this node takes part in, as in `INFO cluster`.
    #[must_use]
    pub fn move_stage(&self) -> Option<&'static str> {
        self.with_core(|core| moves::stage(core))
    }

    /// The number of keys in databases 0 and 1.
    #[must_use]
    pub fn key_counts(&self) -> [usize; 2] {
        let group = &self.shared.borrow().group;
        [0, 1].map(|index| group.keyspace().len(DatabaseIndex(index)))
    }

    /// This node's role in the group.
    #[must_use]
    pub fn phase(&self) -> Phase {
        self.shared.borrow().group.phase()
    }

    /// Whether this node is the leader and holds a valid lease.
    #[must_use]
    pub fn may_serve(&self) -> bool {
        self.with_core(|core| core.group.replication().may_serve())
    }

    /// The read lease that this node may use now: the node that has granted it, and its id there.
    #[must_use]
    pub fn read_lease(&self) -> Option<(u64, HolderId)> {
        let trunk = self.with_core(|core| leased_reads::leased_trunk(core))?;
        Some((trunk.leader, HolderId(trunk.id.0)))
    }

    /// Whether this node has a read lease on record that it has granted.
    #[must_use]
    pub fn has_granted(&self, holder: HolderId) -> bool {
        self.with_core(|core| core.group.raft().read_leases().is_held_by(holder))
    }

    /// How many reads this process has answered under a read lease.
    #[must_use]
    pub fn leased_reads_count(&self) -> u64 {
        self.shared.borrow().process.stats().activity.leased_reads
    }

    /// The index of the last applied entry.
    #[must_use]
    pub fn applied_index(&self) -> Option<u64> {
        self.shared.borrow().group.replication().applied_index()
    }

    /// The index of the last snapshot that this process has published.
    #[must_use]
    pub fn saved_index(&self) -> Option<u64> {
        let core = self.shared.borrow();
        let published = core.group.snapshots().facts.last_published.as_ref();
        published.map(|published| published.generation.index)
    }

    /// Why the process wants to exit, unless it was asked to.
    #[must_use]
    pub fn exit_reason(&self) -> Option<String> {
        let core = self.shared.borrow();
        let shutdown = core.process.shutdown().filter(|_| !self.is_stopping());
        shutdown.map(|it| it.reason.clone())
    }

    /// Whether the process wants to be started again, as a step of its repair.
    #[must_use]
    pub fn wants_restart(&self) -> bool {
        let core = self.shared.borrow();
        let shutdown = core.process.shutdown();
        shutdown.is_some_and(|it| it.exit_code == RESTART_CODE)
    }

    /// The nodes whose repair is at this stage.
    #[must_use]
    pub fn repairs_at(&self, stage: Stage) -> Vec<u64> {
        repair::nodes_at(&self.shared.borrow(), stage).collect()
    }

    /// Whether clients are kept out until data has been imported.
    #[must_use]
    pub fn awaits_import(&self) -> bool {
        crate::node::source::awaits_import(&self.shared.borrow().group)
    }

    /// The digest of all keys in all databases.
    #[must_use]
    pub fn whole_digest(&self) -> String {
        digest::of_keyspace(self.shared.borrow().group.keyspace()).to_string()
    }

    /// The digest of these keys' slots, the key counts and the state of cluster mode, if the
    /// keyspace holds only committed data.
    #[must_use]
    pub fn committed_digest(&self, keys: &[&[u8]]) -> Option<String> {
        let group = &self.shared.borrow().group;
        if group.replication().uncommitted_bytes() > 0 || group.phase() == Phase::Loading {
            return None;
        }
        let keyspace = group.keyspace();
        let slots: BTreeSet<u16> = keys.iter().map(|key| hash_slot(key)).collect();
        let [owned, staged] = [0, 1].map(|index| {
            let of_slot = |slot: &u16| digest::of_slot(keyspace, DatabaseIndex(index), *slot);
            let digests = slots.iter().map(of_slot);
            digests.fold(Digest::default(), Digest::plus)
        });
        let counts = self.key_counts();
        let map = keyspace.slots.as_ref().map(SlotMap::to_string);
        Some(format!("{owned} and {staged} of {counts:?} keys, {map:?}"))
    }
}

fn paused_runtime() -> std::io::Result<Runtime> {
    tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .event_interval(super::TASKS_PER_POLL)
        .global_queue_interval(super::TASKS_PER_POLL)
        .build()
}
