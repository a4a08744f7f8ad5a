//! The imports and exports that clients request: one at a time, and the results that INFO shows.

use std::collections::BTreeSet;
use std::path::{Component, Path, PathBuf};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use holdfast_config::{Config, ExportOptions};
use holdfast_engine::digest::Digest;
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::options::Compatibility;
use holdfast_engine::origin::Origin;
use holdfast_engine::{Args, CommandError};
use tokio::sync::mpsc::UnboundedReceiver;

use crate::client::session::{Session, SessionId};
use crate::node::core::Core;
use crate::node::files::inputs::{self, Input};
use crate::platform::mailbox::Mailbox;
use crate::storage::export::Exported;

/// An import or export that a client has requested.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Job {
    /// HOLDFAST EXPORT.
    Export(ExportOptions),
    /// HOLDFAST IMPORT.
    Import(ImportOptions),
}

impl Job {
    /// The file or directory to read or write.
    #[must_use]
    pub(crate) const fn path(&self) -> &PathBuf {
        match self {
            Self::Export(options) => &options.path,
            Self::Import(options) => &options.path,
        }
    }
}

/// The running job, and the results of the last ones.
#[derive(Debug, Default)]
pub(crate) struct Jobs {
    /// The running job and its start time.
    pub(crate) underway: Option<(Job, Instant)>,
    /// The result of the last export.
    pub(crate) last_export: Option<Result<Exported, String>>,
    /// The result of the last import.
    pub(crate) last_import: Option<Result<Imported, String>>,
    /// The keys and commands that the running or last import has executed.
    pub(crate) items_count: u64,
    /// The keys of other shards that it has skipped.
    pub(crate) foreign_count: Arc<AtomicU64>,
    /// The slots whose dump seems to be missing from its files.
    pub(crate) missing_slots: Arc<OnceLock<String>>,
    /// The last script that the running import has started.
    pub(crate) script: Option<LoggedScript>,
    /// Whether an import is reading input that may contain commands.
    pub(crate) replays_commands: bool,
    /// The ledgers that the running import is known to leave alone. `None` until it has begun.
    pub(crate) kept_ledgers: Option<Arc<Ledgers>>,
    requests: Mailbox<Job>,
}

/// Names of ledgers, with their databases.
pub(crate) type Ledgers = BTreeSet<(DatabaseIndex, Box<[u8]>)>;

/// A script call from an append-only file.
#[derive(Debug)]
pub(crate) struct LoggedScript {
    pub(crate) session: SessionId,
    pub(crate) origin: Origin,
    /// The command at which it was stopped, because that may have had another result at the source.
    pub(crate) stopped_at: Option<&'static str>,
}

impl Jobs {
    /// Whether a running import may bring keys of this ledger.
    pub(crate) fn may_import(&self, database: DatabaseIndex, ledger: &[u8]) -> bool {
        let kept = self.kept_ledgers.as_ref();
        kept.is_some_and(|it| !it.contains(&(database, ledger.into())))
    }

    /// Whether this is the session of an imported script.
    pub(crate) fn runs_script_in(&self, session: SessionId) -> bool {
        self.script.as_ref().is_some_and(|it| it.session == session)
    }

    /// Whether an import is running.
    pub(crate) const fn is_importing(&self) -> bool {
        matches!(&self.underway, Some((Job::Import(_), _)))
    }

    /// Starts a job. Returns `false` if one is already running.
    pub(crate) fn begin(&mut self, job: Job) -> bool {
        if self.underway.is_some() {
            return false;
        }
        self.underway = Some((job.clone(), Instant::now()));
        self.requests.send(job);
        true
    }

    pub(crate) const fn take_requests(&mut self) -> UnboundedReceiver<Job> {
        self.requests.take_receiver()
    }
}

/// Resolves the path of the running command inside `holdfast-files-dir`.
pub(crate) fn resolve_path(
    core: &Core,
    session: &Session,
    name: &[u8],
) -> Result<Resolved, CommandError> {
    let location = Location::new(&core.config, name)?;
    inputs::value(core, session, &location).ok_or(CommandError::PathOutside)
}

/// A client's path in `holdfast-files-dir`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Location {
    root: PathBuf,
    name: PathBuf,
}

/// A path that stays inside `holdfast-files-dir`.
#[derive(Clone, Debug)]
pub(crate) struct Resolved {
    pub(crate) path: PathBuf,
    /// The files of shards in it, if it is a directory.
    pub(crate) shard_files: Vec<PathBuf>,
}

impl Location {
    pub(crate) fn new(config: &Config, name: &[u8]) -> Result<Self, CommandError> {
        let dir = config.transfers.dir.as_ref();
        let root = config.dir.join(dir.ok_or(CommandError::NoFilesDir)?);
        let name = std::str::from_utf8(name).map_err(|_| CommandError::PathOutside)?;
        let is_plain = |part: Component<'_>| matches!(part, Component::Normal(_));
        if name.is_empty() || !Path::new(name).components().all(is_plain) {
            return Err(CommandError::PathOutside);
        }
        let name = name.into();
        Ok(Self { root, name })
    }
}

impl Input for Location {
    type Value = Option<Resolved>;

    /// Resolves symbolic links, which could point outside the directory.
    fn fetch(&self) -> Self::Value {
        let root = self
            .root
            .canonicalize()
            .unwrap_or_else(|_| self.root.clone());
        let path = root.join(&self.name);
        let existing = path.ancestors().find_map(|part| part.canonicalize().ok());
        existing.filter(|existing| existing.starts_with(&root))?;
        let entries = path.read_dir().into_iter().flatten().flatten();
        let files = entries.map(|entry| entry.path());
        let shard_files = files
            .filter(|it| holdfast_files::is_shard_file(it))
            .collect();
        Some(Resolved { path, shard_files })
    }
}

/// What an import does with existing data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Present {
    /// The keyspace must be empty.
    #[default]
    Absent,
    /// Existing data is flushed first.
    Flushed,
    /// Existing data stays, but imported keys replace keys of the same name.
    Replaced,
}

impl Present {
    /// Takes FLUSH or REPLACE from the arguments, if one comes next.
    pub(crate) fn accept(args: &mut Args<'_>) -> Self {
        if args.accept("FLUSH") {
            Self::Flushed
        } else if args.accept("REPLACE") {
            Self::Replaced
        } else {
            Self::Absent
        }
    }
}

/// The arguments of HOLDFAST IMPORT.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ImportOptions {
    /// A file or a directory.
    pub(crate) path: PathBuf,
    /// What to do with existing data.
    pub(crate) present: Present,
}

/// The result of a successful import.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Imported {
    /// The file or directory that was read.
    pub(crate) path: PathBuf,
    /// What was read and verified.
    pub(crate) counts: Counts,
}

/// Totals of what an import has read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counts {
    /// Keys read from RDB data.
    pub(crate) keys: u64,
    /// Keys in RDB data that had already expired.
    pub(crate) expired: u64,
    /// Values and key metadata of unsupported modules, skipped on request.
    pub(crate) skipped: u64,
    /// The mode of the source, if it is known.
    pub(crate) compatibility: Option<Compatibility>,
    /// Commands read from append-only files.
    pub(crate) commands: u64,
    /// The digest of the keys read from RDB data.
    pub(crate) digest: Digest,
    /// The database that is selected when a primary's stream resumes after its RDB file.
    pub(crate) stream_database: i64,
}
