//! Starts a node, runs it until it is told to exit, and shuts it down. [`run`] is the entry point.
//!
//! | module | job |
//! |---|---|
//! | `command_line`, `banner` | parse the options; write the first log line |
//! | `directory`, `rejoin`, `permissions` | claim and prepare the data directory |
//! | `recovery` | falls back to older data if a snapshot or the log is damaged |
//! | `startup` | opens the log and builds the node's state |
//! | `tasks`, `timed`, `cron` | spawn and time the background tasks; periodic work |
//! | `listeners`, `admission`, `runtime_files` | accept clients; the pidfile and the Unix socket |
//! | `shutdown` | handles signals and drains the clients |
//! | `errors` | why a node cannot start |
//! | `simulation` | a node without sockets, for the deterministic simulation |

mod admission;
pub mod banner;
pub mod command_line;
mod cron;
mod directory;
mod errors;
mod listeners;
mod permissions;
mod recovery;
mod rejoin;
mod runtime_files;
mod shutdown;
#[cfg(feature = "simulation")]
pub mod simulation;
mod startup;
mod timed;

use std::cell::RefCell;
use std::rc::Rc;

use holdfast_config::Config;
use holdfast_net::Port;
use holdfast_raft::{Events, Loss, PeerOptions};
use tokio::sync::mpsc::unbounded_channel;
use tracing::info;

use crate::client::acl::configured::ConfiguredUsers;
use crate::commands;
use crate::node::core::{Core, Shared};
use crate::node::exec::scripts::suspended;
use crate::node::execution::Execution;
use crate::node::listeners::listen;
use crate::node::process::Shutdown;
use crate::node::reconfigure;
use crate::node::tasks::{admin, commit, events, eviction, expiry, snapshot, wait};
use crate::shard::Shard;
use crate::shard::replication::Replication;
use crate::storage::identity::Identity;
use crate::storage::marker::Marker;
use crate::storage::snapshot::files::{self, Generation};
use crate::transfer::import::{self, primary};
use crate::transfer::{export, jobs, migration};
use directory::Claim;
use listeners::{accept, accept_tcp, listen_unix};
use permissions::Umasks;
use runtime_files::RuntimeFiles;
use startup::{StartPoint, disable_huge_pages, keyspace, raft_options, start_raft};

pub use errors::ServerError;

/// How many ready tasks run before the runtime polls sockets and wake-ups from other threads.
const TASKS_PER_POLL: u32 = 61;

/// Runs a node until it is told to exit. Returns the process's exit code.
///
/// # Errors
/// The node could not start, and has served no data.
pub fn run(mut config: Config) -> Result<i32, ServerError> {
    disable_huge_pages();
    if let Some(loaded) = config.tls.load()? {
        config.tls.credentials.replace(loaded);
    }
    let umasks = Umasks::install(config.file_mode);
    let claim = Claim::acquire(&mut config)?;
    let (identity, peers) = (&claim.identity, &claim.peers);
    let failed = |source| ServerError::Snapshots {
        path: config.dir.clone(),
        source,
    };
    files::remove_temporaries(&config.dir).map_err(failed)?;
    files::restore_from_dump(&config.dir, &config.dump_file, identity.owner()).map_err(failed)?;
    let generations = files::list(&config.dir).map_err(failed)?;
    let start = |start_point: StartPoint| run_from(&config, identity, peers, umasks, start_point);
    let result = start(StartPoint::with(generations.first(), Loss::Nothing));
    let result = match result {
        // The log is retained from the older snapshot on for exactly this case.
        Err(ServerError::Snapshot { .. }) => recovery::try_older(result, &generations, &start),
        result => result,
    };
    match result {
        Err(error) if config.once.accept_data_loss && error.is_damage() => {
            let is_single_node = peers.is_none() && identity.cluster_id.is_none();
            recovery::accept_loss(error, &config, is_single_node, &generations, &start)
        }
        result => result,
    }
}

/// Runs a node from one start point, until it exits or finds that data damaged.
fn run_from(
    config: &Config,
    identity: &Identity,
    peers: &Option<PeerOptions>,
    umasks: Umasks,
    start_point: StartPoint,
) -> Result<i32, ServerError> {
    let StartPoint {
        generation,
        loss,
        fallback_reason,
    } = start_point;
    let mut options = raft_options(config, identity, peers, loss);
    let (clients, forwarded) = unbounded_channel();
    options.clients = Some(clients);
    let segment_bytes = options.wal.segment_bytes;
    if let Some(generation) = &generation {
        let stored = files::position_of(generation).map_err(|source| ServerError::Snapshot {
            path: generation.path.clone(),
            source,
        })?;
        options.snapshot = Some(stored.position);
    }
    let (raft, events) = start_raft(config, options)?;
    umasks.restrict_existing(config, &identity.log_id);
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
    let shard = Shard::new(keyspace, replication);
    let mut core = Core::new(config.clone(), shard, Execution::new(commands::FAMILIES));
    if let Some(peers) = peers {
        core.clients.sessions_mut().number_for(identity.node_id);
        core.shard.clock_mut().set_peer_clocks(peers.clocks.clone());
    }
    let segments = raft.status().wal.segments_count.saturating_sub(1);
    core.shard
        .snapshots_mut()
        .set_log_bytes_at_start(segments as u64 * segment_bytes);
    core.shard.snapshots_mut().facts.last_error = fallback_reason;
    core.clients.users_mut().is_loading = Marker::USERS.is_set(&config.dir);
    core.clients.users_mut().configured = ConfiguredUsers::read(config, core.execution.registry())?;
    reconfigure::apply(&mut core);
    let shared = Rc::new(RefCell::new(core));
    let local = tokio::task::LocalSet::new();
    local.spawn_local(admin::run_transfers(Rc::clone(&shared)));
    local.spawn_local(admin::run_answers(Rc::clone(&shared)));
    local.spawn_local(crate::node::forward::accept::run(
        Rc::clone(&shared),
        forwarded,
    ));
    local.spawn_local(wait::run(Rc::clone(&shared)));
    let mut runtime_files = RuntimeFiles::new(umasks);
    let result = local.block_on(
        &runtime,
        serve(&shared, events, generation, &mut runtime_files),
    );
    raft.shutdown();
    drop(runtime_files);
    result.map(|shutdown| {
        info!(reason = shutdown.reason, "stopped");
        shutdown.exit_code
    })
}

async fn serve(
    shared: &Shared,
    events: Events,
    generation: Option<Generation>,
    runtime_files: &mut RuntimeFiles,
) -> Result<Shutdown, ServerError> {
    let config = shared.borrow().config.clone();
    let plain = listen(&config, Port::Plain)?;
    let tls = listen(&config, Port::Tls)?;
    let unix_listener = listen_unix(&config, runtime_files.socket_mode(&config))?;
    let is_reachable = [&plain, &tls].iter().any(|one| !one.sockets.is_empty());
    if !is_reachable && unix_listener.is_none() && config.once.export.is_none() {
        return Err(ServerError::Nowhere);
    }
    runtime_files.claim(&config);
    directory::record_start(&config)?;
    if config.redis_replication.primary.is_none() && config.once.export.is_none() {
        primary::clear_replica_marker(&config.dir).map_err(ServerError::Directory)?;
    }
    let event_task = timed::spawn(shared, |shared| {
        events::run(shared, events, generation.clone())
    });
    timed::spawn(shared, commit::run);
    timed::spawn(shared, cron::run);
    timed::spawn(shared, expiry::run);
    timed::spawn(shared, eviction::run);
    if config.once.import.is_some() || import::is_unfinished(&config.dir) {
        shared.borrow_mut().transfers.start_loading_import();
    }
    if let Some(path) = config.once.import.clone() {
        tokio::task::spawn_local(import::run_at_startup(Rc::clone(shared), path));
    }
    if let Some(options) = config.once.export.clone() {
        tokio::task::spawn_local(export::run_and_exit(Rc::clone(shared), options));
    }
    timed::spawn(shared, primary::run);
    timed::spawn(shared, jobs::run);
    timed::spawn(shared, migration::run);
    timed::spawn(shared, snapshot::run_capture);
    timed::spawn(shared, snapshot::run_results);
    timed::spawn(shared, suspended::go_on);
    if let Some(listener) = unix_listener {
        tokio::task::spawn_local(accept(Rc::clone(shared), listener));
    }
    tokio::task::spawn_local(accept_tcp(Rc::clone(shared), [plain, tls]));
    let shutdown = shutdown::wait_for_request(shared).await;
    let failure = shared.borrow_mut().shard.loading_mut().failure.take();
    if let Some(source) = failure {
        let path = generation.map(|generation| generation.path);
        return Err(ServerError::of_snapshot(path.unwrap_or_default(), source));
    }
    shutdown::run(shared).await;
    event_task.abort();
    Ok(shutdown)
}
