//! The data of a Redis or Valkey server into this one, through the log like any other write: `--import
//! PATH` into a node that has none, before it serves; HOLDFAST IMPORT while it does (`running`); REPLICAOF from a server that runs (`primary`).
//!
//! `source` reads the files on a thread of its own, `modules` knows what is left out of them by wish; `executing` executes its items in short turns. Of
//! `--import`, always holds: a directory into which an import was begun and not
//! finished says so in a file, and is not served before one was finished; what cannot be kept ends
//! the import, it is never left out silently.

mod execute;
mod files;
mod modules;
pub(crate) mod online;
pub(crate) mod primary;
mod scripts;
pub(crate) mod source;

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use holdfast_engine::CommandError;
use holdfast_engine::digest::{self, Digest};
use holdfast_engine::keyspace::DatabaseIndex;
use thiserror::Error;
use tracing::{error, info};

use crate::node::core::{Core, Shared};
use crate::node::exec::{completion, reload};
use crate::node::transfers::jobs::{Counts, Present};
use crate::shard::snapshots::{self, Purpose};
use crate::storage::marker::Marker;
use execute::{Tally, read_and_execute};
use source::{Commands, SourceError};

/// How often the log tells how far it is.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);
/// How often it is looked whether there is room again, or all is committed.
const POLL: Duration = Duration::from_millis(1);
/// Batches of items that may wait for the core.
const BATCHES_WAITING_MAX: usize = 16;

/// Why nothing was imported.
#[derive(Debug, Error)]
pub enum ImportError {
    /// The files cannot be read, or hold what cannot be kept.
    #[error(transparent)]
    Source(#[from] SourceError),
    /// There are data already.
    #[error("the data directory holds data already; an import needs an empty one")]
    NotEmpty,
    /// A primary's data would take the place of what clients have written here.
    #[error(
        "this node holds data of its own, which the primary's would replace; if they may go: REPLICAOF NO ONE, FLUSHALL, FUNCTION FLUSH, and REPLICAOF again"
    )]
    OwnData,
    /// A command that has succeeded at the primary has failed here.
    #[error(
        "the primary's `{name}` failed here, so the copy ends before it, perhaps within a transaction: {error}"
    )]
    Diverged {
        /// The command.
        name: &'static str,
        /// What it answered.
        error: String,
    },
    /// The file that guards an import cannot be written.
    #[error("cannot write to the data directory: {0}")]
    Mark(#[source] io::Error),
    /// A command of an append-only file or a primary is unknown.
    #[error("the command `{0}` is not known to this version")]
    Unknown(String),
    /// A key or a command cannot be executed.
    #[error("`{name}` failed: {source}")]
    Failed {
        /// The command, with its key.
        name: String,
        /// Its error.
        source: CommandError,
    },
    /// The system has no socket or thread to spare.
    #[error("cannot make a session to run commands in: {0}")]
    Session(#[source] io::Error),
    /// `maxmemory` is reached.
    #[error("maxmemory is reached, and nothing can be evicted")]
    Memory,
    /// A key is not what was read.
    #[error("the key {0:?} is not what was read")]
    Key(String),
    /// What is there now is not what was read.
    #[error(
        "{found} keys with digest {found_digest} are there, but {expected} with {expected_digest} were read"
    )]
    Differs {
        /// Keys read.
        expected: u64,
        /// Their digest.
        expected_digest: String,
        /// Keys there.
        found: u64,
        /// Their digest.
        found_digest: String,
    },
    /// The node stopped leading.
    #[error("the node stopped serving meanwhile")]
    Stopped,
}

impl ImportError {
    fn unknown(command: &[&[u8]]) -> Self {
        let name = String::from_utf8_lossy(command.first().copied().unwrap_or_default());
        Self::Unknown(format!("{name:.128}"))
    }
}

/// Whether the last import into this directory was not finished.
pub fn is_unfinished(dir: &Path) -> bool {
    Marker::UNFINISHED.is_set(dir)
}

/// All is there, and is served.
fn end_import(core: &mut Core) {
    core.transfers.finish_loading_import();
    // The next start need not replay all of it.
    snapshots::request(&mut core.shard, Purpose::Save);
}

/// Imports, and ends the process if that fails.
pub(crate) async fn run_at_startup(shared: Shared, path: PathBuf) {
    match import_all(&shared, &path).await {
        Ok(counts) => {
            info!(
                keys = counts.keys,
                commands = counts.commands,
                expired = counts.expired,
                skipped = counts.skipped,
                "imported"
            );
            end_import(&mut shared.borrow_mut());
        }
        Err(error) => {
            error!(path = %path.display(), %error, "the import failed; nothing is served");
            shared
                .borrow_mut()
                .process
                .request_shutdown(1, "the import failed");
        }
    }
}

async fn import_all(shared: &Shared, path: &Path) -> Result<Counts, ImportError> {
    until(shared, |core| core.shard.replication().may_serve()).await;
    let dir = shared.borrow().config.dir.clone();
    if is_unfinished(&dir) {
        info!("an earlier import was not finished: its keys are removed");
        let mut core = shared.borrow_mut();
        let flushed = reload::execute(&mut core, DatabaseIndex(0), &[b"FLUSHALL"]);
        flushed.map_err(|source| ImportError::Failed {
            name: "FLUSHALL".to_owned(),
            source,
        })?;
        completion::propagate(&mut core);
    } else if !shared.borrow().shard.keyspace().is_empty() {
        return Err(ImportError::NotEmpty);
    }
    Marker::UNFINISHED.set(&dir).map_err(ImportError::Mark)?;
    let settings = source::Settings {
        now_ms: crate::platform::clock::wall_ms(),
        ..source::Settings::new(&shared.borrow(), path, Commands::Executed)
    };
    let (tally, counts) = read_and_execute(shared, settings, Present::Absent).await?;
    until(shared, |core| {
        core.shard.replication().uncommitted_bytes() == 0
    })
    .await;
    compare(shared, &counts, &tally)?;
    Marker::UNFINISHED.remove(&dir).map_err(ImportError::Mark)?;
    Ok(counts)
}

async fn until(shared: &Shared, is_so: impl Fn(&Core) -> bool) {
    while !is_so(&shared.borrow()) {
        tokio::time::sleep(POLL).await;
    }
}

/// Compares what is there with what an image held. After commands, and after deadlines that have come
/// meanwhile, there is nothing to compare with.
fn compare(shared: &Shared, counts: &Counts, tally: &Tally) -> Result<(), ImportError> {
    if counts.commands > 0 || tally.has_lapsed() {
        return Ok(());
    }
    let core = shared.borrow();
    let digest = digest::of_keys(core.shard.keyspace());
    differs(counts, core.shard.keyspace().keys_count(), digest)
}

fn differs(counts: &Counts, keys: u64, digest: Digest) -> Result<(), ImportError> {
    if (keys, digest) == (counts.keys, counts.digest) {
        return Ok(());
    }
    Err(ImportError::Differs {
        expected: counts.keys,
        expected_digest: counts.digest.to_string(),
        found: keys,
        found_digest: digest.to_string(),
    })
}
