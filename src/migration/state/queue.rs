//! The imports and exports that clients request: one at a time, and the results that INFO shows.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use holdfast_config::ExportOptions;
use holdfast_engine::digest::Digest;
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::options::Compatibility;
use holdfast_engine::origin::Origin;
use tokio::sync::mpsc::UnboundedReceiver;

use crate::client::session::SessionId;
use crate::node::files::import_options::ImportOptions;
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
