//! Puts the node together: data directory, log, core thread, listeners; runs until it is told to
//! end, and ends in order.

mod admission;
pub mod command_line;
mod cron;
mod directory;
mod listeners;
mod permissions;
mod recovery;
mod rejoin;
mod runtime_files;
mod shutdown;
#[cfg(feature = "simulation")]
pub mod simulation;
mod timed;

use std::cell::RefCell;
use std::io;
use std::path::PathBuf;
use std::rc::Rc;

use holdfast_config::Config;
use holdfast_engine::Keyspace;
use holdfast_engine::values::encodings::Encodings;
use holdfast_net::Port;
use holdfast_net::bind::BindError;
use holdfast_net::tls::TlsError;
use holdfast_raft::{ArchiveOptions, Events, Loss, Options, PeerOptions, Raft, RaftError};
use thiserror::Error;
use tokio::sync::mpsc::unbounded_channel;
use tracing::{info, warn};

use crate::client::acl::configured::{ConfiguredUsers, UserConfigError};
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
use crate::storage::identity::{Identity, IdentityError};
use crate::storage::marker::Marker;
use crate::storage::snapshot::files::{self, Generation};
use crate::storage::snapshot::{InstallError, reader};
use crate::storage::{data_files, first_log};
use crate::transfer::import::{self, primary};
use crate::transfer::{export, jobs, migration};
use directory::Claim;
use listeners::{accept, accept_at, listen_unix};
use permissions::Umasks;
use runtime_files::OwnFiles;

/// How many ready tasks run before sockets and other threads are looked at again.
const TASKS_PER_POLL: u32 = 61;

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
    Users(#[from] UserConfigError),
    /// An export was asked for, and no node has ever run here.
    #[error("{} holds no data of this server: name the data directory with --dir", .0.display())]
    NothingToExport(PathBuf),
    /// An import was begun and not finished.
    #[error("an import into {} was not finished: give --import or --replicaof once more, or remove the directory", .0.display())]
    Unfinished(PathBuf),
    /// A `--rejoin` was interrupted while it moved the node's files.
    #[error("an earlier --rejoin on {} was interrupted: start with --rejoin again to finish it", .0.display())]
    UnfinishedRejoin(PathBuf),
    /// The data directory cannot be changed.
    #[error("cannot write to the data directory: {0}")]
    Directory(io::Error),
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
    /// The snapshot is sound, and has keys in this database.
    #[error("there are keys in database {0}, and this node has fewer: raise `databases`")]
    TooFewDatabases(u64),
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

impl From<BindError> for ServerError {
    fn from(BindError { address, source }: BindError) -> Self {
        Self::Listen { address, source }
    }
}

impl ServerError {
    /// A snapshot did not load. The number of a database may be what is damaged in it.
    fn of_snapshot(path: PathBuf, source: InstallError) -> Self {
        match source {
            InstallError::Database(number) => match reader::check(&path, reader::ReadMode::Start) {
                Ok(()) => Self::TooFewDatabases(number),
                Err(source) => Self::Snapshot { path, source },
            },
            source => Self::Snapshot { path, source },
        }
    }

    /// Whether it is the files' fault, so that a start from other files may help.
    const fn is_damage(&self) -> bool {
        matches!(self, Self::Log { .. } | Self::Snapshot { .. })
    }
}

/// Runs a node until it is told to end. Returns the status for the operating system.
///
/// # Errors
/// The node could not start; nothing was served.
pub fn run(mut config: Config) -> Result<i32, ServerError> {
    refuse_huge_pages();
    if let Some(loaded) = config.tls.load()? {
        config.tls.credentials.replace(loaded);
    }
    let umasks = Umasks::install(config.file_mode);
    let claim = Claim::of(&mut config)?;
    let (identity, peers) = (&claim.identity, &claim.peers);
    let failed = |source| ServerError::Snapshots {
        path: config.dir.clone(),
        source,
    };
    files::remove_temporaries(&config.dir).map_err(failed)?;
    files::restore_from_dump(&config.dir, &config.dump_file, identity.owner()).map_err(failed)?;
    let generations = files::list(&config.dir).map_err(failed)?;
    let start = |beginning: Beginning| run_from(&config, identity, peers, umasks, beginning);
    let result = start(Beginning::with(generations.first(), Loss::Nothing));
    let result = match result {
        // The log was kept from the older snapshot on, for this.
        Err(ServerError::Snapshot { .. }) => recovery::try_older(result, &generations, &start),
        result => result,
    };
    match result {
        Err(error) if config.once.accept_data_loss && error.is_damage() => {
            let is_alone = peers.is_none() && identity.cluster_id.is_none();
            recovery::accept_loss(error, &config, is_alone, &generations, &start)
        }
        result => result,
    }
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
    options.lagging_log_bytes_max = config.laggards.lagging_log_bytes_max;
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
    umasks: Umasks,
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
        let place = files::position_of(generation).map_err(|source| ServerError::Snapshot {
            path: generation.path.clone(),
            source,
        })?;
        options.snapshot = Some(place.position);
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
    core.shard.snapshots_mut().facts.last_error = passed_over;
    core.clients.users_mut().is_loading = Marker::USERS.is_set(&config.dir);
    core.clients.users_mut().configured = ConfiguredUsers::read(config, core.execution.registry())?;
    reconfigure::apply(&mut core);
    let shared = Rc::new(RefCell::new(core));
    let local = tokio::task::LocalSet::new();
    local.spawn_local(admin::run_transfers(Rc::clone(&shared)));
    local.spawn_local(admin::run_answers(Rc::clone(&shared)));
    local.spawn_local(crate::node::forward::accept::run(
        Rc::clone(&shared),
        passed,
    ));
    local.spawn_local(wait::run(Rc::clone(&shared)));
    let mut own_files = OwnFiles::new(umasks);
    let result = local.block_on(&runtime, serve(&shared, events, generation, &mut own_files));
    raft.shutdown();
    drop(own_files);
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
            let path = config.dir.join(data_files::LOG_DIRECTORY);
            ServerError::Log { path, source }
        } else {
            ServerError::Raft(source)
        }
    })
}

/// A huge page is cleared when it is first touched: milliseconds in which nobody is served, for
/// each two megabytes of growth. Small pages cost microseconds (docs/internals/performance.md).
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
        crate::platform::random::random_u64(),
    )
}

async fn serve(
    shared: &Shared,
    events: Events,
    generation: Option<Generation>,
    own_files: &mut OwnFiles,
) -> Result<Shutdown, ServerError> {
    let config = shared.borrow().config.clone();
    let plain = listen(&config, Port::Plain)?;
    let secured = listen(&config, Port::Tls)?;
    let unix_listener = listen_unix(&config, own_files.socket_mode(&config))?;
    let is_reachable = [&plain, &secured].iter().any(|one| !one.sockets.is_empty());
    if !is_reachable && unix_listener.is_none() && config.once.export.is_none() {
        return Err(ServerError::Nowhere);
    }
    own_files.take_over(&config);
    directory::note_start(&config)?;
    if config.redis_replication.primary.is_none() && config.once.export.is_none() {
        primary::clear_replica_marker(&config.dir).map_err(ServerError::Directory)?;
    }
    let learner = timed::spawn(shared, |shared| {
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
    if let Some(wish) = config.once.export.clone() {
        tokio::task::spawn_local(export::run_and_exit(Rc::clone(shared), wish));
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
    tokio::task::spawn_local(accept_at(Rc::clone(shared), [plain, secured]));
    let shutdown = shutdown::until_shutdown(shared).await;
    let failure = shared.borrow_mut().shard.loading_mut().failure.take();
    if let Some(source) = failure {
        let path = generation.map(|generation| generation.path);
        return Err(ServerError::of_snapshot(path.unwrap_or_default(), source));
    }
    shutdown::end_in_order(shared).await;
    learner.abort();
    Ok(shutdown)
}
