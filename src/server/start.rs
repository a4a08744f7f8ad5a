//! A start observes, decides, and only then acts. `docs/internals/start.md` has its decisions as a table.
//!
//! | module | job |
//! |---|---|
//! | `facts` | what a start knows, and the one function that observes the data directory |
//! | `questions` | asks the source of an import, the backup location and the peers |
//! | `decision` | the pure function from facts to steps, or to a refusal |
//! | `steps` | what each step means, and how it is carried out |
//! | `messages` | the words for refusals and notices |
//!
//! Nothing in the directory changes without its lock.

mod decision;
mod facts;
mod messages;
mod questions;
mod steps;
#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::fs::{File, TryLockError};
use std::path::Path;

use holdfast_config::Config;
use holdfast_engine::level::FormatLevel;
use holdfast_raft::{FormatLevels, InitialImport, PeerOptions, SourceKind};
use tracing::warn;

use super::ServerError;
use crate::migration::state::source::role;
use crate::platform::anchor::Anchor;
use crate::raft_group::peer_options::{self, Transport};
use crate::storage::data_files::LOG_DIRECTORY;
use crate::storage::identity::{self, Identity, IdentityError, Owner, failed};
use crate::storage::links;
use crate::storage::marker::{Marker, Markers};
use decision::{Plan, Question, Refusal, Stop, decide};
use facts::{Facts, Flags};
use questions::Surveyor;
use steps::Step;

pub(super) use decision::{Failure, Stage};
pub(super) use facts::Directory;
pub(super) use messages::EXPORT_OF_MEMBER;
pub(super) use questions::survey;
#[cfg(feature = "simulation")]
pub(super) use questions::{Survey, surveyor};

/// Exclusive use of a data directory, until this value is dropped.
#[derive(Debug)]
pub(super) struct Claim {
    /// A forced node has left its cluster here before it has on the disk.
    pub(super) identity: Identity,
    /// Raft's peer options, if `cluster` is set.
    pub(super) peers: Option<PeerOptions>,
    pub(super) format_levels: FormatLevels,
    pub(super) initial_import: InitialImport,
    pub(super) anchor: Anchor,
    facts: Facts,
    /// The directory after the steps so far.
    pub(super) directory: RefCell<Directory>,
    _lock: File,
}

impl Claim {
    /// Decides how the node starts, prepares its directory, and removes the ignored flags from `config`.
    ///
    /// # Errors
    /// A refusal, or the directory or the peer port cannot be used.
    pub(super) fn acquire(
        config: &mut Config,
        open_peer_port: impl FnOnce(&Config, u16) -> Result<Transport, String>,
        survey: Surveyor<'_>,
    ) -> Result<Self, ServerError> {
        let mut facts = Facts::of(config);
        if !Identity::exists(&config.dir) {
            holdfast_files::refuse_unmounted(&config.dir).map_err(failed("create", &config.dir))?;
        }
        // The lock needs the directory, and a refused start must not create it.
        if !config.dir.exists() {
            settle(config, &mut facts, survey)?;
            refuse_missing_directory(config)?;
        }
        let (lock, anchor) = lock(&config.dir)?;
        facts.directory = Directory::observe(config)?;
        let plan = settle(config, &mut facts, survey)?;

        messages::announce(config, &plan);
        messages::announce_growth(config, &facts);
        let mut directory = facts.directory.clone();
        for step in &plan.steps {
            anchor.stop_if_replaced();
            step.take(config, &mut directory)?;
        }
        drop_ignored_flags(config, plan.flags);
        if plan.flags.replicaof && !facts.flags.replicaof {
            let note = directory.primary.as_deref().unwrap_or_default();
            config.set_primary(Some(role::primary_in(note)));
        }
        let mut identity = Identity::load_existing(&config.dir)?;
        if plan.flags.force {
            identity.leave_cluster();
        }
        let format_levels = format_levels(&config.dir, &anchor)?;
        let initial_import = initial_import(config, directory.markers, &anchor);
        initial_import.set_expectation(plan.expectation());
        questions::keep_asking_backup(config, &facts, &initial_import)?;
        let peers = peer_options::peers(
            config,
            &identity,
            &directory.findings,
            &format_levels,
            &initial_import,
            open_peer_port,
        );
        Ok(Self {
            peers: peers.map_err(ServerError::Cluster)?,
            identity,
            format_levels,
            initial_import,
            anchor,
            facts,
            directory: RefCell::new(directory),
            _lock: lock,
        })
    }

    /// The ids of the log as they are now. Raft reports only once that it has given the directory a
    /// cluster, and that may have been in an attempt that then found its snapshot damaged.
    pub(super) fn owner(&self) -> Owner {
        let cluster = self.peers.as_ref().and_then(|it| it.belonging.cluster());
        Owner {
            cluster_id: cluster.map(|it| it.id).or(self.identity.cluster_id),
            ..self.identity.owner()
        }
    }

    /// The markers after the steps so far.
    pub(super) fn markers(&self) -> Markers {
        self.directory.borrow().markers
    }

    /// Decides again, now that the start has come this far, and takes the steps of that stage.
    ///
    /// # Errors
    /// A refusal, or a step has failed.
    pub(super) fn reach(&self, config: &Config, stage: Stage) -> Result<Plan, ServerError> {
        self.anchor.stop_if_replaced();
        let plan = decide(&self.facts, stage).map_err(|stop| match stop {
            Stop::Refuse(refusal) => refuse(config, self.facts.flags, refusal),
            Stop::Ask(question) => unreachable!("{question:?} was answered before the first step"),
        })?;
        for step in &plan.steps {
            step.take(config, &mut self.directory.borrow_mut())?;
        }
        Ok(plan)
    }

    /// Records a start that has failed. Returns its error, and whether the node asks to be replaced.
    pub(super) fn fail(&self, config: &Config, error: ServerError) -> (ServerError, bool) {
        self.anchor.stop_if_replaced();
        let plan = decide(&self.facts, Stage::Failed(error.failure()));
        let plan = plan.expect("the same facts have let the start begin");
        for step in &plan.steps {
            if let Err(error) = step.take(config, &mut self.directory.borrow_mut()) {
                warn!(%error, ?step, "cannot record the failed start");
            }
        }
        let error = messages::explain_failure(error, &self.facts, &plan);
        (error, plan.asks_for_repair)
    }
}

/// For `--check-config`: refuses an `--import` that a start would need, and cannot read.
pub(super) fn check_source(config: &Config) -> Result<(), ServerError> {
    let Err(why) = questions::look_for_source(config) else {
        return Ok(());
    };
    let mut facts = Facts::of(config);
    facts.directory = Directory::observe(config).unwrap_or_default();
    match decide(&facts, Stage::Locked) {
        Err(Stop::Ask(Question::Source)) => {
            Err(messages::error(config, Refusal::MissingSource(why)))
        }
        _ => Ok(()),
    }
}

/// A mistyped `dir`, or one on a missing volume, must not become an empty database. A path that cannot
/// be created either has an error of its own.
pub(super) fn refuse_missing_directory(config: &Config) -> Result<(), IdentityError> {
    let dir = &config.dir;
    let is_missing = matches!(dir.try_exists(), Ok(false)) && links::refuse_dangling(dir).is_ok();
    match is_missing && !config.may_create_dir {
        true => Err(IdentityError::NoDirectory(dir.clone())),
        false => Ok(()),
    }
}

/// Gets the answers that the decision asks for, until it is made.
fn settle(config: &Config, facts: &mut Facts, survey: Surveyor<'_>) -> Result<Plan, ServerError> {
    loop {
        match decide(facts, Stage::Locked) {
            Ok(plan) => return Ok(plan),
            Err(Stop::Ask(question)) => questions::answer(config, question, facts, survey)?,
            Err(Stop::Refuse(refusal)) => return Err(refuse(config, facts.flags, refusal)),
        }
    }
}

fn refuse(config: &Config, given: Flags, refusal: Refusal) -> ServerError {
    let marker = refusal.record(given);
    let error = messages::error(config, refusal);
    let Some(marker) = marker else {
        return error;
    };
    let recorded = Step::Set(marker).take(config, &mut Directory::default());
    messages::explain_record(config, &error, marker, recorded)
}

fn drop_ignored_flags(config: &mut Config, acting: Flags) {
    let once = &mut config.once;
    once.names_force = once.force_new_cluster;
    (once.force_new_cluster, once.accept_data_loss) = (acting.force, acting.accept_loss);
    if !acting.import {
        (once.import, config.import_time) = (None, None);
    }
}

/// An old directory counts as raised, as it will be before Raft runs.
fn format_levels(dir: &Path, anchor: &Anchor) -> Result<FormatLevels, IdentityError> {
    let level = identity::format_level(dir)?.max(FormatLevel::OLDEST_WRITTEN);
    let anchor = anchor.clone();
    let persist = move |level| {
        let raised = identity::raise_format_level(anchor.checked_path(), FormatLevel(level));
        raised.map_err(std::io::Error::other)
    };
    Ok(FormatLevels::new(level.0, Box::new(persist)))
}

/// What the directory and the options say about the cluster's first data.
fn initial_import(config: &Config, markers: Markers, anchor: &Anchor) -> InitialImport {
    if config.cluster.is_empty() {
        return InitialImport::default();
    }
    let (marker, anchor) = (Marker::INITIAL_IMPORT, anchor.clone());
    let persist = move |is_required| match is_required {
        true => marker.set(anchor.checked_path()),
        false => marker.remove(anchor.checked_path()),
    };
    let stored = InitialImport::new(markers.has(marker), Box::new(persist));
    match (&config.once.import, &config.redis_replication.primary) {
        (Some(_), _) => stored.with_source(SourceKind::Import),
        (None, Some(_)) => stored.with_source(SourceKind::Primary),
        (None, None) => stored,
    }
}

/// Locks the directory itself. The log has its own lock, but may not exist yet or be about to be
/// set aside.
fn lock(dir: &Path) -> Result<(File, Anchor), IdentityError> {
    holdfast_wal::create_directory(dir).map_err(failed("create", dir))?;
    let file = File::open(dir).map_err(failed("open", dir))?;
    let is_in_use = match file.try_lock() {
        Err(TryLockError::WouldBlock) => true,
        // Network file systems cannot lock directories, and the doctor takes only the log's lock.
        Ok(()) | Err(TryLockError::Error(_)) => {
            let wal = dir.join(LOG_DIRECTORY);
            holdfast_wal::is_in_use(&wal).map_err(failed("check the lock of", &wal))?
        }
    };
    if is_in_use {
        return Err(IdentityError::InUse(dir.to_owned()));
    }
    // A killed process may have left a step unsynced, which this start will take for done.
    holdfast_wal::durable::sync(&file).map_err(failed("sync", dir))?;
    let anchor = Anchor::of(dir, &file).map_err(failed("inspect", dir))?;
    Ok((file, anchor))
}
