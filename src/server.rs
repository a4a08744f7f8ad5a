//! Puts the node together: data directory, log, core thread, listeners; runs until it is told to
//! end, and ends in order.

mod damaged;
mod first_log;
mod listening;

use std::cell::RefCell;
use std::io;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::{Duration, Instant};

use holdfast_engine::Keyspace;
use holdfast_engine::comparison;
use holdfast_engine::values::encodings::Encodings;
use holdfast_raft::{
    ArchiveOptions, Event as RaftEvent, Events, Loss, Options, PeerOptions, Raft, RaftError,
};
use thiserror::Error;
use tokio::sync::mpsc::unbounded_channel;
use tracing::{error, info, warn};

use crate::acl::marker;
use crate::acl::seeds::{SeedError, Seeds};
use crate::commands::raft::answer_changes;
use crate::config::Config;
use crate::core::{Core, Outlets, Shared, Shutdown};
use crate::forward::passed;
use crate::identity::{self, Identity, IdentityError};
use crate::latency::Event;
use crate::reaper::Reaper;
use crate::replication::{Phase, Replication, ReplicationError};
use crate::scripting::suspended;
use crate::session::{Closing, Session};
use crate::snapshot::files::{self, Generation};
use crate::snapshot::saving::Purpose;
use crate::snapshot::{InstallError, saving};
use crate::tls::TlsError;
use crate::turns::Lull;
use crate::{cluster, export, hand_over, import, loading, migration, transfers, turns, waiting};
pub(crate) use listening::{Listening, Port, listen};
use listening::{accept, accept_at, listen_unix};

/// How many ready tasks run before sockets and other threads are looked at again.
const TASKS_PER_POLL: u32 = 61;
/// Expired keys that one tick of the core removes.
const EXPIRED_PER_TICK_MAX: usize = 256;
/// How often nodes compare a part of their keys.
const COMPARE_INTERVAL: Duration = Duration::from_secs(1);
/// How often idle sessions are looked for.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// An idle session keeps its input buffer for so long.
const KEEPS_INPUT: Duration = Duration::from_secs(2);
/// Clients that speak TLS have agreed on a connection within this time, or lose it.
const HANDSHAKE_MAX: Duration = Duration::from_secs(10);
/// How long the end of the process waits for replies to leave.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

/// Why the server could not start.
#[derive(Debug, Error)]
pub enum ServerError {
    /// The data directory cannot be used.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The log cannot be used.
    #[error(transparent)]
    Raft(#[from] RaftError),
    /// The log is damaged.
    #[error("{source}; nothing was changed; look at it with `holdfast-doctor check {}`; put a copy of the data directory in its place, or give up what is damaged: a node alone with --accept-data-loss, one of a cluster with --rejoin", path.display())]
    Log {
        /// Its directory.
        path: PathBuf,
        /// What is wrong with it.
        source: RaftError,
    },
    /// Data loss was accepted, and still there is nothing that could be served.
    #[error("--accept-data-loss does not help, as nothing whole is left to begin with: {0}")]
    Beyond(Box<ServerError>),
    /// An address cannot be listened on.
    #[error("cannot listen on {address}: {source}")]
    Listen {
        /// The address.
        address: String,
        /// Why.
        source: io::Error,
    },
    /// There is no port and no Unix socket.
    #[error("nobody could connect: `port` and `tls-port` are 0, and there is no `unixsocket`")]
    Nowhere,
    /// The users that the configuration defines are not plain.
    #[error(transparent)]
    Users(#[from] SeedError),
    /// An export was asked for, and no node has ever run here.
    #[error("{} holds no data of this server: name the data directory with --dir", .0.display())]
    NothingToExport(PathBuf),
    /// An import was begun and not finished.
    #[error("an import into {} was not finished: give --import once more, or remove the directory", .0.display())]
    Unfinished(PathBuf),
    /// The snapshots cannot be listed.
    #[error("cannot look for snapshots in {}: {source}", path.display())]
    Snapshots {
        /// The data directory.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// The snapshot cannot be used.
    #[error("{}: {source}; nothing was changed; look at it with `holdfast-doctor check {}`, or put a copy of the data directory in its place", path.display(), path.display())]
    Snapshot {
        /// Its file.
        path: PathBuf,
        /// What is wrong with it.
        source: InstallError,
    },
    /// TLS is wanted and cannot be spoken.
    #[error("TLS: {0}")]
    Tls(#[from] TlsError),
    /// The options about other nodes cannot be followed.
    #[error("{0}")]
    Cluster(String),
    /// The runtime cannot be made.
    #[error("cannot start the core thread: {0}")]
    Runtime(io::Error),
}

/// Runs a node until it is told to end. Returns the status for the operating system.
///
/// # Errors
/// The node could not start; nothing was served.
pub fn run(config: Config) -> Result<i32, ServerError> {
    refuse_huge_pages();
    if let Some(loaded) = config.tls.read(&config.settings)? {
        config.tls.credentials.replace(loaded);
    }
    if config.once.rejoin {
        set_aside(&config)?;
    }
    if config.once.import.is_none() {
        identity::refuse_foreign_data(&config.dir)?;
    }
    if config.once.export.is_some() && !Identity::exists(&config.dir) {
        return Err(ServerError::NothingToExport(config.dir));
    }
    let mut identity = Identity::load_or_create(&config.dir, config.node_id)?;
    if config.once.force_new_cluster {
        identity.leave_cluster(&config.dir)?;
    }
    let peers = cluster::peers(&config, &identity).map_err(ServerError::Cluster)?;
    if config.once.export.is_some() && (peers.is_some() || identity.cluster_id.is_some()) {
        let reason = "--export is for a node alone: what of a cluster's log counts, others decide; ask the running leader with HOLDFAST EXPORT";
        return Err(ServerError::Cluster(reason.to_owned()));
    }
    let failed = |source| ServerError::Snapshots {
        path: config.dir.clone(),
        source,
    };
    if config.once.import.is_none() && import::is_unfinished(&config.dir) {
        return Err(ServerError::Unfinished(config.dir));
    }
    files::remove_temporaries(&config.dir).map_err(failed)?;
    files::restore_first_name(&config.dir, &config.dump_file, identity.owner()).map_err(failed)?;
    let generations = files::list(&config.dir).map_err(failed)?;
    let start = |beginning: Beginning| run_from(&config, &identity, &peers, beginning);
    let result = start(Beginning::with(generations.first(), Loss::Nothing));
    let result = match result {
        // The log was kept from the older snapshot on, for this.
        Err(ServerError::Snapshot { .. }) => damaged::try_older(result, &generations, &start),
        result => result,
    };
    match result {
        Err(error) if config.once.accept_data_loss => {
            let is_alone = peers.is_none() && identity.cluster_id.is_none();
            damaged::accept_loss(error, is_alone, &generations, &start)
        }
        result => result,
    }
}

/// Lets a node whose disk was damaged begin afresh: the cluster has its data.
fn set_aside(config: &Config) -> Result<(), ServerError> {
    if config.cluster.len() < 2 {
        let reason = "--rejoin needs `cluster` with the other nodes: this one's data would be gone";
        return Err(ServerError::Cluster(reason.to_owned()));
    }
    if let Some(aside) = identity::set_aside(&config.dir)? {
        let id = config.node_id.unwrap_or(1);
        warn!(
            aside = %aside.display(),
            "the data directory's content was put aside; tell the cluster with RAFT REPLACE {id} and this node's address, or with RAFT ADD if it was removed"
        );
    }
    Ok(())
}

/// What Raft and its log need to know of the configuration.
fn options_of(
    config: &Config,
    identity: &Identity,
    peers: &Option<PeerOptions>,
    loss: Loss,
) -> Options {
    let mut options = Options::new(identity.node_id, config.dir.clone(), identity.log_id);
    options.peers = peers.clone();
    options.force_alone = config.once.force_new_cluster;
    options.loss = loss;
    options.lagging_log_bytes_max = config.lagging_log_bytes_max;
    options.wal.method = config.log_files.method;
    options.wal.segment_bytes = config.log_files.segment_bytes;
    let recycled_count = config.log_files.recycled_bytes / config.log_files.segment_bytes;
    options.wal.recycled_max = usize::try_from(recycled_count).unwrap_or(usize::MAX);
    let archive = config.log_archive.dir.as_ref();
    options.wal.archive = archive.map(|directory| ArchiveOptions {
        directory: config.dir.join(directory),
        bytes_max: config.log_archive.bytes_max,
    });
    options
}

/// What a node begins with.
#[derive(Clone, Debug, Default)]
struct Beginning {
    /// The snapshot; without one, an empty keyspace.
    generation: Option<Generation>,
    /// What may be lost.
    loss: Loss,
    /// Why it is not the newest snapshot, for INFO.
    passed_over: Option<String>,
}

impl Beginning {
    fn with(generation: Option<&Generation>, loss: Loss) -> Self {
        Self {
            generation: generation.cloned(),
            loss,
            passed_over: None,
        }
    }
}

/// Runs a node.
fn run_from(
    config: &Config,
    identity: &Identity,
    peers: &Option<PeerOptions>,
    beginning: Beginning,
) -> Result<i32, ServerError> {
    let Beginning {
        generation,
        loss,
        passed_over,
    } = beginning;
    let mut options = options_of(config, identity, peers, loss);
    let (clients, passed) = unbounded_channel();
    options.clients = Some(clients);
    let segment_bytes = options.wal.segment_bytes;
    if let Some(generation) = &generation {
        let place = files::place_of(generation).map_err(|source| ServerError::Snapshot {
            path: generation.path.clone(),
            source,
        })?;
        options.snapshot = Some(place.position);
    }
    let (raft, events) = start_raft(config, options)?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .event_interval(TASKS_PER_POLL)
        .global_queue_interval(TASKS_PER_POLL)
        .build()
        .map_err(ServerError::Runtime)?;
    let keyspace = keyspace(config, identity.hash_seed);
    let replication = Replication::new(
        raft.clone(),
        config.replication,
        config.dir.clone(),
        identity.owner(),
    );
    let (hand_over_wishes, wishes) = unbounded_channel();
    let (change_answers, answers) = unbounded_channel();
    let outlets = Outlets {
        hand_over_wishes,
        change_answers,
    };
    let mut core = Core::new(
        config.clone(),
        keyspace,
        replication,
        Reaper::start(),
        outlets,
    );
    if let Some(peers) = peers {
        core.sessions.number_for(identity.node_id);
        core.clock.compare_with(peers.clocks.clone());
    }
    let segments = raft.status().wal.segments_count.saturating_sub(1);
    core.log_bytes_at_start = segments as u64 * segment_bytes;
    core.snapshots.facts.last_error = passed_over;
    core.users.is_unknown = marker::is_set(&config.dir);
    core.users.seeds = Seeds::read(config, &core.registry)?;
    core.take_effect();
    let shared = Rc::new(RefCell::new(core));
    let local = tokio::task::LocalSet::new();
    local.spawn_local(hand_over::attend(Rc::clone(&shared), wishes));
    local.spawn_local(answer_changes(Rc::clone(&shared), answers));
    local.spawn_local(passed::welcome_all(Rc::clone(&shared), passed));
    local.spawn_local(waiting::attend(Rc::clone(&shared)));
    let result = local.block_on(&runtime, serve(&shared, events, generation));
    raft.shutdown();
    if let Some(path) = &config.unix_socket {
        drop(std::fs::remove_file(path)); // nobody listens there any more
    }
    result.map(|shutdown| {
        info!(reason = shutdown.reason, "stopped");
        shutdown.exit_code
    })
}

fn start_raft(config: &Config, options: Options) -> Result<(Raft, Events), ServerError> {
    let started = match options.loss {
        Loss::Nothing => Raft::start_with(options, |wal| first_log::open(&config.dir, wal)),
        _ => Raft::start(options),
    };
    started.map_err(|source| {
        if source.is_damage() {
            let path = config.dir.join("wal");
            ServerError::Log { path, source }
        } else {
            ServerError::Raft(source)
        }
    })
}

/// A huge page is cleared when it is first touched: milliseconds in which nobody is served, for
/// each two megabytes of growth. Small pages cost microseconds (benches/RESULTS.md).
fn refuse_huge_pages() {
    if let Err(error) = rustix::thread::disable_transparent_huge_pages(true) {
        warn!(%error, "transparent huge pages cannot be turned off; growth may stall commands");
    }
}

fn keyspace(config: &Config, hash_seed: u64) -> Keyspace {
    let encodings = Encodings {
        seed: holdfast_engine::hashing::HashSeed(hash_seed),
        ..config.encodings
    };
    Keyspace::new(
        config.databases_count,
        encodings,
        crate::identity::random_u64(),
    )
}

async fn serve(
    shared: &Shared,
    events: Events,
    generation: Option<Generation>,
) -> Result<Shutdown, ServerError> {
    let config = shared.borrow().config.clone();
    let plain = listen(&config, Port::Plain)?;
    let secured = listen(&config, Port::Tls)?;
    let unix_listener = listen_unix(&config)?;
    let is_reachable = [&plain, &secured].iter().any(|one| !one.sockets.is_empty());
    if !is_reachable && unix_listener.is_none() && config.once.export.is_none() {
        return Err(ServerError::Nowhere);
    }
    let learner = tokio::task::spawn_local(learn(Rc::clone(shared), events, generation.clone()));
    tokio::task::spawn_local(turns::close_all(Rc::clone(shared)));
    tokio::task::spawn_local(look_after(Rc::clone(shared)));
    if let Some(path) = config.once.import.clone() {
        shared.borrow_mut().importing = true;
        tokio::task::spawn_local(import::import(Rc::clone(shared), path));
    }
    if let Some(wish) = config.once.export.clone() {
        tokio::task::spawn_local(export::run_and_end(Rc::clone(shared), wish));
    }
    tokio::task::spawn_local(transfers::attend(Rc::clone(shared)));
    tokio::task::spawn_local(migration::attend(Rc::clone(shared)));
    tokio::task::spawn_local(saving::walk(Rc::clone(shared)));
    tokio::task::spawn_local(saving::attend(Rc::clone(shared)));
    tokio::task::spawn_local(suspended::go_on(Rc::clone(shared)));
    if let Some(listener) = unix_listener {
        tokio::task::spawn_local(accept(Rc::clone(shared), listener));
    }
    tokio::task::spawn_local(accept_at(Rc::clone(shared), [plain, secured]));
    let shutdown = until_shutdown(shared).await;
    if let Some(source) = loading::take_failure(shared) {
        let path = generation.map(|generation| generation.path);
        return Err(ServerError::Snapshot {
            path: path.unwrap_or_default(),
            source,
        });
    }
    hand_over::before_end(shared).await;
    save_at_end(shared).await;
    drain(shared).await;
    learner.abort();
    Ok(shutdown)
}

// ---- the core's own tasks ----------------------------------------------------------------------

/// Takes in what Raft says, and lets go of the replies that waited for it.
async fn learn(shared: Shared, mut events: Events, generation: Option<Generation>) {
    if let Some(generation) = generation
        && !loading::load(&shared, generation).await
    {
        return;
    }
    let mut batch = Vec::new();
    loop {
        await_events(&shared, &events).await;
        events.drain(&mut batch);
        let learned = learn_all(&shared, &mut batch).await;
        if let Err(error) = learned {
            error!(%error, "this node cannot go on");
            shared
                .borrow_mut()
                .request_shutdown(1, "replication failed");
            return;
        }
    }
}

/// Takes in events in order; a snapshot among them is installed where it stands.
async fn learn_all(shared: &Shared, events: &mut Vec<RaftEvent>) -> Result<(), ReplicationError> {
    let is_install = |event: &RaftEvent| matches!(event, RaftEvent::Install { .. });
    while let Some(at) = events.iter().position(is_install) {
        let behind = events.split_off(at + 1);
        let installing = events.pop();
        shared.borrow_mut().learn(events)?;
        if let Some(RaftEvent::Install {
            position,
            path,
            ticket,
        }) = installing
        {
            loading::install(shared, position.index, path, ticket).await;
        }
        *events = behind;
    }
    shared.borrow_mut().learn(events)
}

/// Waits for Raft, and spends the lulls that follow turns.
async fn await_events(shared: &Shared, events: &Events) {
    let lull_begins = Rc::clone(&shared.borrow().lull_begins);
    loop {
        tokio::select! {
            biased;
            () = events.ready() => {
                // What the turn waits for may be there: a lull that has not begun is over.
                shared.borrow_mut().lull = None;
                return;
            }
            () = lull_begins.notified() => {}
        }
        let lull = shared.borrow_mut().lull.take();
        match lull {
            Some(Lull::LookOut) => turns::look_out(shared, events).await,
            Some(Lull::Nap) => events.nap(turns::NAP_TIME),
            None => {}
        }
    }
}

/// Expiry, idle clients, rates: what must happen without a command.
async fn look_after(shared: Shared) {
    loop {
        let hz = shared.borrow().config.hz.clamp(1, 500);
        tokio::time::sleep(Duration::from_millis(u64::from(1000 / hz))).await;
        let mut core = shared.borrow_mut();
        if let Err(error) = core.watch_lease() {
            error!(%error, "this node cannot go on");
            core.request_shutdown(1, "replication failed");
            return;
        }
        if !core.debug.cron_is_paused {
            core.look_after();
        }
    }
}

impl Core {
    fn watch_lease(&mut self) -> Result<(), ReplicationError> {
        if self.hand_over.is_some_and(|one| one.is_under_way) {
            // The lease was given away, and commands wait where they are until another node leads, or this one again.
            return Ok(());
        }
        match self.replication.watch_lease(&self.keyspace) {
            Some(change) => self.act_on(Some(change)),
            None => Ok(()),
        }
    }

    fn look_after(&mut self) {
        self.clock.reconsider();
        self.tick();
        self.stats.sample_rates();
        self.replication.propose_again();
        self.release();
        self.report_loading();
        self.make_room_for_snapshots();
        self.save_if_due();
        if self.debug.cron_is_paused || self.scripts.is_busy() {
            return;
        }
        self.note_longest_fsync();
        self.look_after_replicas();
        self.look_after_idle_sessions();
        self.limit_tracking();
        self.end_pause_in_time();
        if self.replication.phase() == Phase::Following {
            self.wake_waiting();
        }
        self.give_way_if_unfit();
        // A key that is overdue may get a later deadline from what is still to be imported.
        let is_importing = self.importing || self.transfers.is_importing();
        let is_open = self.replication.may_serve() && !is_importing && self.hand_over.is_none();
        if is_open && !self.replication.is_full() && !self.pause.is_active() {
            self.expire_due();
            self.compare_nodes();
        }
    }

    /// Once in a while, if there are others and something has changed: lets all nodes compare a part of their keys.
    fn compare_nodes(&mut self) {
        let is_due = self.compared.at.elapsed() >= COMPARE_INTERVAL;
        let executed = self.replication.executed(&self.keyspace);
        let is_alone = self.config.cluster.is_empty();
        if is_alone
            || !is_due
            || executed == self.compared.batch
            || !self.replication.effects.is_empty()
        {
            return;
        }
        self.compared.at = Instant::now();
        self.compared.batch = self.keyspace.dirty.filling();
        let effects = &mut self.replication.effects;
        comparison::log_step(&self.keyspace, &mut self.compared.cursor, effects);
        effects.skip_unit(); // no Redis replica knows this command
        self.settle_effects();
    }

    fn expire_due(&mut self) {
        self.replicas.unit_only_reads = true;
        if self.active_expiry {
            let effects = &mut self.replication.effects;
            let started = Instant::now();
            self.keyspace.expire_due(effects, EXPIRED_PER_TICK_MAX);
            let took = started.elapsed();
            self.stats.expiry_took += took;
            self.note_latency(Event::ExpireCycle, took);
        }
        self.settle_effects();
        if self.keyspace.interest.any_touched() {
            self.after_touch();
        }
        self.flush_others();
    }

    /// Notes that something took as long as this, for LATENCY.
    pub(crate) fn note_latency(&mut self, event: Event, took: Duration) {
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        self.latency
            .note(event, micros, self.config.latency_threshold_ms);
    }

    fn note_longest_fsync(&mut self) {
        // The status is a picture that is drawn on demand: not for a monitor that is off.
        if self.config.latency_threshold_ms > 0 {
            let longest = self.replication.raft().status().wal.sync_max;
            let micros = u64::try_from(longest.as_micros()).unwrap_or(u64::MAX);
            self.latency
                .note_longest_fsync(micros, self.config.latency_threshold_ms);
        }
    }

    /// Once a second: closes those whose time is over, and takes the input buffers of the others.
    fn look_after_idle_sessions(&mut self) {
        let now = Instant::now();
        if now.duration_since(self.idle_checked) < IDLE_CHECK_INTERVAL {
            return;
        }
        self.idle_checked = now;
        let timeout = Duration::from_secs(self.config.timeout_seconds);
        for session in self.sessions.iter_mut() {
            let idle = now.duration_since(session.active);
            let may_idle = session.blocked.is_some()
                || !session.subscriptions.is_empty()
                || session.is_monitor;
            let is_idle = !may_idle && !timeout.is_zero() && idle > timeout;
            let is_stranger = idle > HANDSHAKE_MAX && session.stream.is_handshaking();
            if is_idle || is_stranger {
                session.closing = Closing::Now;
                session.wake();
            } else if idle > KEEPS_INPUT && session.input_bytes == 0 && session.input_free_bytes > 0
            {
                session.gives_input_back = true;
                session.wake();
            }
        }
    }
}

// ---- the end -----------------------------------------------------------------------------------

async fn until_shutdown(shared: &Shared) -> Shutdown {
    use tokio::signal::unix::{SignalKind, signal};
    let (Ok(mut terminate), Ok(mut interrupt), Ok(mut hang_up)) = (
        signal(SignalKind::terminate()),
        signal(SignalKind::interrupt()),
        signal(SignalKind::hangup()),
    ) else {
        warn!("signals cannot be caught; use SHUTDOWN to end the process in order");
        return asked_by_command(shared).await;
    };
    loop {
        tokio::select! {
            _ = terminate.recv() => shared.borrow_mut().request_shutdown(0, "SIGTERM"),
            _ = interrupt.recv() => shared.borrow_mut().request_shutdown(0, "SIGINT"),
            // A terminal that is closed ends no server.
            _ = hang_up.recv() => continue,
            _ = asked_by_command(shared) => {}
        }
        break;
    }
    asked_by_command(shared).await
}

async fn asked_by_command(shared: &Shared) -> Shutdown {
    loop {
        if let Some(shutdown) = shared.borrow().shutdown.clone() {
            return shutdown;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Takes the snapshot that SHUTDOWN asked for. If it fails nothing is lost: the log holds all.
async fn save_at_end(shared: &Shared) {
    {
        let mut core = shared.borrow_mut();
        if !core.saves_at_end || !core.replication.may_serve() {
            return;
        }
        core.request_save(Purpose::Save);
    }
    loop {
        {
            let core = shared.borrow();
            let is_leading = core.replication.phase() == Phase::Leading;
            if !core.snapshots.is_busy() || !is_leading {
                return;
            }
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

fn has_replies_to_come(session: &Session) -> bool {
    let upstream = session.upstream.as_ref();
    !session.out.is_empty() || upstream.is_some_and(|upstream| upstream.owes_soon())
}

/// Lets what was executed be committed and its replies leave.
async fn drain(shared: &Shared) {
    let deadline = Instant::now() + DRAIN_TIMEOUT;
    info!("shutting down: waiting for the last writes to be committed");
    loop {
        {
            let mut core = shared.borrow_mut();
            if core.scripts.is_busy() {
                // What the script did so far is in no batch: the log will hold nothing of it.
                core.replication.effects.take();
            }
            core.close_turn();
            // Who does not lead has told its clients that the outcome is open, and may never learn it itself.
            let is_leading = core.replication.phase() == Phase::Leading;
            let is_busy = is_leading && core.replication.uncommitted_bytes() > 0
                || !core.scripts.is_busy() && core.sessions.iter().any(has_replies_to_come);
            if !is_busy || Instant::now() >= deadline {
                return;
            }
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}
