//! Starts a simulated node by the steps of `server::run`. Where a real start blocks on its peers, this
//! one returns, so that the simulation can let them run.

use std::cell::RefCell;
use std::io;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use holdfast_config::Config;
use holdfast_config::start::{Program, Start};
use holdfast_engine::level::FormatLevel;
use holdfast_raft::simulation::{self as raft_node, Relay, Started};
use holdfast_raft::{Accept, Dial, Loss, Options};
use holdfast_wal::storage::SimulatedDisk;
use holdfast_wal::{Covered, Recovery, Stepper, Wal, WalError, WalOptions};
use tokio::runtime::Runtime;
use tokio::sync::mpsc::unbounded_channel;
use tokio::task::{JoinHandle, LocalSet};

use super::{Exit, Node, Tuning};
use crate::client::acl::configured::ConfiguredUsers;
use crate::node;
use crate::platform::simulation::WallClock;
use crate::raft_group::peer_options::Transport;
use crate::server::start::{Claim, Survey, surveyor};
use crate::server::startup::{self, StartPoint};
use crate::server::{ServerError, TASKS_PER_POLL, recovery, self_repair, tasks, validation};
use crate::storage::first_log;
use crate::storage::identity::{Identity, IdentityError};
use crate::storage::marker::{Marker, Markers};

/// What a node is started with.
pub struct Setup {
    /// The command line, without the program's name.
    pub arguments: Vec<String>,
    /// Replaces the fixed sizes of the write path.
    pub tuning: Tuning,
    /// Puts the files of the log's directory on a simulated disk.
    pub mount_log: Box<dyn Fn() -> SimulatedDisk>,
    /// Has the last word on Raft's options.
    pub adjust: Box<dyn Fn(&mut Options)>,
    /// The peer port.
    pub accept: Arc<dyn Accept>,
    /// Opens connections to peers.
    pub dial: Arc<dyn Dial>,
    /// The wall clock now, in milliseconds since the Unix epoch.
    pub wall_ms: i64,
}

/// How far a start has come.
pub enum Progress {
    /// The caller must step the log, and [`pass`](Node::pass) the events on.
    Running(Box<(Node, Started)>),
    /// It waits for its peers.
    Waiting(Box<Waiting>),
    /// The process has ended.
    Ended(Exit),
}

/// A process that has no open log, and waits for its peers.
pub struct Waiting {
    /// Why it asks to be replaced. Without one, it surveys its peers for `--force-new-cluster`.
    pub cause: Option<String>,
    task: JoinHandle<Result<Survey, Exit>>,
    wall_clock: WallClock,
    runtime: Runtime,
}

impl Waiting {
    /// Lets this much of its time pass. Returns whether the wait is over.
    pub fn run(&self, time: Duration) -> bool {
        self.wall_clock.select();
        self.runtime
            .block_on(async { tokio::time::sleep(time).await });
        self.task.is_finished()
    }

    /// Goes on after the wait.
    pub fn resume(self, setup: &Setup) -> Progress {
        match self.runtime.block_on(self.task) {
            Ok(Ok(survey)) => setup.start_after(Some(survey)),
            Ok(Err(exit)) => Progress::Ended(exit),
            Err(panic) => Progress::Ended(Exit::Failed(panic.to_string())),
        }
    }
}

impl Setup {
    /// Starts the process.
    pub fn start(&self) -> Progress {
        self.start_after(None)
    }

    fn start_after(&self, survey: Option<Survey>) -> Progress {
        let failed = |error: ServerError| Progress::Ended(Exit::Failed(error.to_string()));
        self.try_start(survey).unwrap_or_else(failed)
    }

    fn try_start(&self, survey: Option<Survey>) -> Result<Progress, ServerError> {
        let (runtime, _) = self.clocks()?;
        let _entered = runtime.enter();
        let mut config = parse(&self.arguments).map_err(ServerError::Cluster)?;
        config.replication.tune(self.tuning);
        let users = validation::run(&config)?;
        if config.once.force_new_cluster
            && survey.is_none()
            && let Some(identity) = identity_of(&config.dir)
            && let Some(asker) = surveyor(&config, &identity, |_, _| Ok(self.transport()))?
        {
            return self.wait(None, async move { Ok(asker.survey().await) });
        }
        let survey = survey.unwrap_or_default();
        let claim = Claim::acquire(&mut config, |_, _| Ok(self.transport()), &|_| {
            Ok(survey.clone())
        })?;
        let generations = recovery::list_snapshots(&config, &claim.identity)?;
        let start = |point| self.start_from(&config, &users, &claim, &point);
        recovery::start(&config, &claim, &generations, &start).or_else(|error| {
            let (error, asks_for_repair) = claim.fail(&config, error);
            let Some(applicant) =
                self_repair::applicant(&config, &claim).filter(|_| asks_for_repair)
            else {
                return Err(error);
            };
            let dir = claim.anchor.clone();
            self.wait(Some(error.to_string()), async move {
                let ordered = self_repair::await_removal(&applicant, &dir).await;
                Err(ordered.map_or_else(|it| Exit::Failed(it.to_string()), |()| Exit::Restart))
            })
        })
    }

    fn start_from(
        &self,
        config: &Config,
        users: &ConfiguredUsers,
        claim: &Claim,
        point: &StartPoint,
    ) -> Result<Progress, ServerError> {
        let (runtime, wall_clock) = self.clocks()?;
        let entered = runtime.enter();
        let mut options = startup::raft_options(config, claim, point)?;
        let (clients, forwarded) = unbounded_channel();
        options.clients = Some(clients);
        (self.adjust)(&mut options);
        let (keyspace, load) = startup::begin_load(config, &claim.identity, point);
        let covered = options.covered();
        let open = |wal| self.open_log(&config.dir, claim.markers(), wal, covered, point.loss);
        let started = startup::with_consent(config, claim, |consent| {
            runtime.block_on(raft_node::start(options, open, consent))
        })?;
        recovery::finish_loss(config, point).map_err(ServerError::Directory)?;
        let core = startup::build_core(config, users.clone(), claim, &started.raft, keyspace);
        let shared = Rc::new(RefCell::new(core));
        let ((relay, events), tasks) = (Relay::open(), LocalSet::new());
        tasks::spawn_cluster_tasks(&tasks, &shared, forwarded);
        tasks::spawn_repair_tasks(&tasks, &shared, claim);
        let spawning = tasks.enter();
        startup::record_start(&shared.borrow(), claim)?;
        tasks::spawn_node_tasks(&shared, config, claim.markers(), events, load);
        if !config.cluster.is_empty() {
            tasks.spawn_local(node::tasks::probes::run(Rc::clone(&shared)));
        }
        drop((spawning, entered));
        let node = Node {
            tasks,
            shared,
            relay,
            wall_clock,
            stopping: None,
            runtime,
        };
        // This installs the snapshot, which has been read already.
        node.run(tokio::task::yield_now());
        let failure = node.with_core(|core| core.group.loading_mut().failure.take());
        match failure.zip(point.generation.clone()) {
            Some((source, generation)) => Err(ServerError::of_snapshot(generation.path, source)),
            None => Ok(Progress::Running(Box::new((node, started)))),
        }
    }

    fn open_log(
        &self,
        dir: &Path,
        markers: Markers,
        options: WalOptions,
        covered: Option<Covered>,
        loss: Loss,
    ) -> Result<(Wal, Recovery, Stepper), WalError> {
        let mut kept = None;
        let mut open = |options| {
            let (wal, recovery, stepper) =
                Wal::open_stepped_skipping(options, (self.mount_log)(), covered)?;
            let stepper = kept.insert(stepper);
            if !markers.has(Marker::LOG_BEGUN) {
                // The start waits for this first frame.
                stepper.keep();
                stepper.write();
                stepper.sync();
            }
            Ok((wal, recovery))
        };
        let (wal, recovery) = match loss {
            Loss::Nothing => first_log::open(dir, markers, options, open),
            _ => open(options),
        }?;
        Ok((wal, recovery, kept.expect("the log is open")))
    }

    fn wait(
        &self,
        cause: Option<String>,
        task: impl Future<Output = Result<Survey, Exit>> + Send + 'static,
    ) -> Result<Progress, ServerError> {
        let (runtime, wall_clock) = self.clocks()?;
        Ok(Progress::Waiting(Box::new(Waiting {
            cause,
            task: runtime.spawn(task),
            wall_clock,
            runtime,
        })))
    }

    fn transport(&self) -> Transport {
        (Arc::clone(&self.accept), Arc::clone(&self.dial))
    }

    /// A runtime whose clock is paused, and a wall clock that follows it. The latter is selected.
    fn clocks(&self) -> Result<(Runtime, WallClock), ServerError> {
        let runtime = paused_runtime().map_err(ServerError::Runtime)?;
        let entered = runtime.enter();
        let wall_clock = WallClock::starting_at(self.wall_ms);
        wall_clock.select();
        drop(entered);
        Ok((runtime, wall_clock))
    }
}

/// Checks a command line without starting a node.
///
/// # Errors
/// What the server would print.
pub fn check_arguments(arguments: &[String]) -> Result<(), String> {
    parse(arguments).map(drop)
}

/// The identity of a data directory, if it has a readable one.
#[must_use]
pub fn identity_of(dir: &Path) -> Option<Identity> {
    Identity::load(dir, None).ok().flatten()
}

/// Gives an empty directory the identity of a single node of the previous release.
///
/// # Errors
/// The identity file cannot be written.
pub fn create_identity(dir: &Path, level: u32) -> Result<Identity, IdentityError> {
    Identity::load_or_create_at(dir, None, FormatLevel(level))
}

fn parse(arguments: &[String]) -> Result<Config, String> {
    let program = Program {
        version: String::new(),
        commands: Vec::new(),
    };
    match holdfast_config::start::start(arguments.iter().map(Into::into), [], &program, |_| None) {
        Ok(Start::Serve(config)) => Ok(*config),
        Ok(Start::Print(_)) => Err("these arguments start no node".to_owned()),
        Err(error) => Err(error.to_string()),
    }
}

fn paused_runtime() -> io::Result<Runtime> {
    tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .event_interval(TASKS_PER_POLL)
        .global_queue_interval(TASKS_PER_POLL)
        .build()
}
