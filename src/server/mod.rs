//! Starts a node, runs it until it is told to exit, and shuts it down. [`run`] is the entry point.
//!
//! | module | job |
//! |---|---|
//! | `command_line`, `banner` | parse the options; write the first log line |
//! | `own_entry` | finds the node's id and address in `cluster` |
//! | `validation`, `check_config` | check the options together, for a start and for `--check-config` |
//! | `peer_tls` | keeps the default of TLS between nodes from splitting a running cluster |
//! | `production` | says what the configuration lacks for production |
//! | `start` | claims the data directory, and makes every decision of a start |
//! | `permissions` | keeps the data files private |
//! | `recovery` | falls back to older data if a snapshot or the log is damaged |
//! | `self_repair` | asks the cluster to replace a member that cannot start |
//! | `startup` | opens the log and builds the node's state |
//! | `addresses` | records where the node runs, for its backup |
//! | `file_system` | warns if the log is on a copy-on-write file system |
//! | `tasks`, `timed`, `cron` | spawn and time the background tasks; periodic work |
//! | `listeners`, `admission`, `runtime_files` | accept clients; the pidfile and the Unix socket |
//! | `shutdown` | handles signals and drains the clients |
//! | `supervision` | reports the state to systemd |
//! | `errors`, `mistakes` | why a node cannot start; whether its configuration is the cause |
//! | `unwritable` | names the path and the user if a start lacks a permission |
//! | `simulation` | starts a node in the deterministic simulation |

mod addresses;
mod admission;
pub mod banner;
pub mod check_config;
pub mod command_line;
mod cron;
mod errors;
mod file_system;
mod listeners;
pub mod mistakes;
mod own_entry;
mod peer_tls;
mod permissions;
pub mod production;
mod recovery;
mod runtime_files;
mod self_repair;
mod sentinel;
mod shutdown;
#[cfg(feature = "simulation")]
pub mod simulation;
mod start;
mod startup;
mod supervision;
mod tasks;
pub mod unwritable;
mod validation;

use std::cell::RefCell;
use std::rc::Rc;

use holdfast_config::Config;
use holdfast_http::HttpServer;
use holdfast_raft::Events;
use tokio::sync::mpsc::unbounded_channel;
use tracing::info;

use crate::client::acl::configured::ConfiguredUsers;
use crate::client::io_threads::IoThreads;
use crate::migration::export;
use crate::monitoring;
use crate::node::access::users::loan;
use crate::node::core::Shared;
use crate::node::exec::memory::process_memory;
use crate::node::listeners::listen_all;
use crate::node::log_space;
use crate::node::process::Shutdown;
use crate::node::settings;
use crate::node::settings::memory_limit;
use crate::node::tasks::load::StartupLoad;
use crate::node::tasks::probes;
use crate::node::timed;
use crate::platform::systemd::{Stage, Systemd};
use crate::raft_group::peer_options;
use crate::repair::RESTART_CODE;
use listeners::listen_unix;
use permissions::Umasks;
use runtime_files::RuntimeFiles;
use start::Claim;
use startup::StartPoint;

pub use errors::ServerError;

/// How many ready tasks run before the runtime polls sockets and wake-ups from other threads.
const TASKS_PER_POLL: u32 = 61;

/// Runs a node until it is told to exit. Returns the process's exit code.
///
/// # Errors
/// The node could not start, and has served no data.
pub fn run(config: Config) -> Result<i32, ServerError> {
    let (file, umask) = (config.file.clone(), permissions::current_umask());
    let arguments = config.arguments.clone();
    let code = run_supervised(config)?;
    if code == RESTART_CODE {
        self_repair::restart(&arguments, file.as_deref(), umask);
    }
    Ok(code)
}

fn run_supervised(config: Config) -> Result<i32, ServerError> {
    let Some(systemd) = Systemd::connect(&config).map(Rc::new) else {
        return run_with(config, None);
    };
    systemd.report(Stage::Loading, "Opening the log");
    run_with(config, Some(&systemd))
        .inspect_err(|error| systemd.report(Stage::Failed, &format!("Cannot start: {error}")))
}

fn run_with(mut config: Config, systemd: Option<&Rc<Systemd>>) -> Result<i32, ServerError> {
    startup::disable_huge_pages();
    let users = validation::run(&config)?;
    let umasks = Umasks::install(config.file_mode);
    memory_limit::read_at_start(&mut config);
    production::log_summary(&config, &users);
    let claim = Claim::acquire(&mut config, peer_options::open_peer_port, &start::survey)?;
    loan::check_file(&config).map_err(ServerError::Cluster)?;
    peer_tls::record(&config);
    // Before the log is opened, which can take longer than a liveness probe waits.
    let http = monitoring::start(&config)?;
    let generations = recovery::list_snapshots(&config, &claim.identity)?;
    let start = |point: StartPoint| {
        run_from(
            &config,
            &users,
            &claim,
            umasks,
            systemd,
            http.clone(),
            point,
        )
    };
    recovery::start(&config, &claim, &generations, &start).or_else(|error| {
        let (error, asks_for_repair) = claim.fail(&config, error);
        let Some(applicant) = self_repair::applicant(&config, &claim).filter(|_| asks_for_repair)
        else {
            return Err(error);
        };
        if let Some(systemd) = systemd {
            systemd.report(Stage::Loading, &format!("Waiting to be replaced: {error}"));
        }
        self_repair::run(&claim, &applicant, &error)
    })
}

/// Runs a node from one start point, until it exits or finds that data damaged.
fn run_from(
    config: &Config,
    users: &ConfiguredUsers,
    claim: &Claim,
    umasks: Umasks,
    systemd: Option<&Rc<Systemd>>,
    http: Option<HttpServer>,
    start_point: StartPoint,
) -> Result<i32, ServerError> {
    let identity = &claim.identity;
    let mut options = startup::raft_options(config, claim, &start_point)?;
    let (clients, forwarded) = unbounded_channel();
    options.clients = Some(clients);
    let (keyspace, mut load) = startup::begin_load(config, identity, &start_point);
    let (raft, events) = startup::start_raft(config, claim, options).inspect_err(|_| {
        let may_start_again = config.once.accept_data_loss || start_point.fallback_reason.is_some();
        if let Some(load) = load.take_if(|_| may_start_again) {
            load.discard();
        }
    })?;
    recovery::finish_loss(config, &start_point).map_err(ServerError::Directory)?;
    file_system::warn_if_copy_on_write(config);
    umasks.restrict_existing(config, &identity.log_id);
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let io_threads = IoThreads::start(config.io_threads_count() - 1, &mut runtime);
    let io_threads = Rc::new(io_threads.map_err(ServerError::Runtime)?);
    let runtime = runtime
        .enable_all()
        .event_interval(TASKS_PER_POLL)
        .global_queue_interval(TASKS_PER_POLL)
        .build()
        .map_err(ServerError::Runtime)?;
    let mut core = startup::build_core(config, users.clone(), claim, &raft, keyspace);
    startup::open_history(&mut core, claim, &start_point);
    core.group.snapshots_mut().facts.last_error = start_point.fallback_reason;
    core.clients.set_io_threads(Rc::clone(&io_threads));
    core.features.monitoring.http = http;
    log_space::probe_at_startup(&core);
    monitoring::configure(&core);
    let shared = Rc::new(RefCell::new(core));
    let local = tokio::task::LocalSet::new();
    tasks::spawn_cluster_tasks(&local, &shared, forwarded);
    tasks::spawn_repair_tasks(&local, &shared, claim);
    let mut runtime_files = RuntimeFiles::new(umasks);
    let result = io_threads.block_on(
        &runtime,
        &local,
        serve(&shared, events, load, claim, systemd, &mut runtime_files),
    );
    raft.shutdown();
    // The tasks leave their temporary files to the file thread.
    drop(local);
    crate::node::files::thread(&shared.borrow()).flush();
    drop(runtime_files);
    result.map(|shutdown| {
        info!(reason = shutdown.reason, "stopped");
        shutdown.exit_code
    })
}

/// Opens the listeners, starts the tasks, and serves until shutdown has finished.
async fn serve(
    shared: &Shared,
    events: Events,
    load: Option<StartupLoad>,
    claim: &Claim,
    systemd: Option<&Rc<Systemd>>,
    runtime_files: &mut RuntimeFiles,
) -> Result<Shutdown, ServerError> {
    let config = shared.borrow().config.clone();
    let tcp_listeners = listen_all(&config)?;
    let sentinel_listeners = sentinel::listen(&config)?;
    let unix_listener = listen_unix(&config, runtime_files.socket_mode(&config))?;
    let is_reachable = tcp_listeners.iter().any(|one| !one.sockets.is_empty());
    if !is_reachable && unix_listener.is_none() && config.once.export.is_none() {
        return Err(ServerError::Nowhere);
    }
    runtime_files.claim(&config);
    startup::record_start(&shared.borrow(), claim)?;
    let path = load.as_ref().map(|load| load.generation.path.clone());
    timed::spawn(shared, "cron", process_memory::watch_cgroup);
    let event_task = tasks::spawn_node_tasks(shared, &config, claim.markers(), events, load);
    let unix_acceptor = listeners::spawn(shared, tcp_listeners, unix_listener);
    sentinel::spawn(shared, sentinel_listeners);
    timed::spawn(shared, "monitoring", monitoring::run);
    timed::spawn(
        shared,
        "monitoring",
        crate::node::cluster::predecessors::run,
    );
    if !config.cluster.is_empty() {
        timed::spawn(shared, "monitoring", probes::run);
    }
    timed::spawn(shared, "tls-reload", settings::renewal::start);
    let supervision = systemd.map(|systemd| {
        timed::spawn(shared, "monitoring", |shared| {
            supervision::run(shared, Rc::clone(systemd))
        })
    });
    let mut shutdown = shutdown::wait_for_request(shared).await;
    let failure = shared.borrow_mut().group.loading_mut().failure.take();
    if let Some(source) = failure {
        return Err(ServerError::of_snapshot(path.unwrap_or_default(), source));
    }
    if let (Some(task), Some(systemd)) = (supervision, systemd) {
        task.abort();
        // The service goes on, and systemd would end one that has said that it stops.
        if shutdown.exit_code != RESTART_CODE {
            supervision::report_stopping(Rc::clone(shared), Rc::clone(systemd));
        }
    }
    let exit_code_min = shutdown::run(shared, unix_acceptor).await;
    let of_export = export::exit_code_min(&shared.borrow());
    shutdown.exit_code = shutdown.exit_code.max(exit_code_min).max(of_export);
    event_task.abort();
    if shutdown.exit_code == RESTART_CODE {
        self_repair::exit_on_signals().await;
        if shared.borrow().process.is_told_to_stop() {
            shutdown.exit_code = 0;
        }
    }
    Ok(shutdown)
}
