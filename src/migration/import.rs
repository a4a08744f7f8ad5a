//! Imports the data of a Redis or Valkey server. Everything goes through the log, like any other
//! write. This file implements `--import`, which fills an empty single node before it serves.
//!
//! - `initial`: `--import` on a new cluster.
//! - `restore`: HOLDFAST RESTORE, which does the same without a restart.
//! - `backup`: restores a backup as the source of `--import`.
//! - `outdated`: refuses a source that the group's backup has succeeded.
//! - `online`: HOLDFAST IMPORT, while the node serves.
//! - `primary`: REPLICAOF, from a running server.
//! - `source`, `files`, `modules`: find and read the input on a separate thread.
//! - `item`: one piece of that input.
//! - `data_directory`: refuses a node's snapshot without the log that continues it.
//! - `execute`, `commands`, `libraries`, `scripts`: execute the input in short time slices.
//! - `state`: users, settings and change rules, and what is left behind.
//! - `ledgers`: keeps an import and the node's ledgers apart.
//! - `volumes`: the old entries of the source's ledgers.
//! - `upload`: stores large keys in pieces.
//! - `shards`: directories with a dump of each shard, and what strict mode refuses.
//! - `cluster_nodes`, `coverage`: the nodes of a Redis Cluster, and the slots that a copy of it lacks.
//! - `identity`: whether a new cluster becomes the shard whose data it imports.
//! - `losses`: refuses a source that is known to lack data.
//! - `dry_run`: checks the input before the node's data is erased for it.
//!
//! A marker file records an unfinished `--import`, and the directory is not served until an import
//! has finished. Unsupported data fails the import and is never dropped silently.

pub(crate) mod backup;
mod cluster_nodes;
mod commands;
mod coverage;
mod data_directory;
mod dry_run;
mod execute;
mod files;
mod identity;
mod indexes;
pub(crate) mod initial;
mod item;
mod ledgers;
mod libraries;
mod losses;
mod modules;
pub(crate) mod online;
pub(crate) mod outdated;
pub(crate) mod primary;
pub(crate) mod restore;
mod scripts;
mod shards;
mod source;
mod state;
mod upload;
mod volumes;

use std::future::poll_fn;
use std::io;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use holdfast_config::Config;
use holdfast_engine::CommandError;
use holdfast_engine::changes::{self, Rules};
use holdfast_engine::digest::{self, Digest};
use holdfast_engine::keyspace::{DatabaseIndex, Entry};
use holdfast_engine::pieces::SharedValue;
use holdfast_engine::state::Route;
use holdfast_files::{Losses, OnLoss};
use thiserror::Error;
use tracing::{error, info};

use crate::migration;
use crate::migration::state::queue::Counts;
use crate::node::core::{Core, Shared};
use crate::node::effects::completion;
use crate::node::effects::internal;
use crate::node::files::import_options::Present;
use crate::platform::allocator;
use crate::raft_group::snapshots::{self, Purpose};
use crate::storage::marker::{Marker, Markers};
use backup::Input;
use execute::{Tally, read_and_execute};
use losses::Reading;
use source::{Commands, SourceError};

/// How often progress is logged.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);
/// How often to check whether backpressure has ended or a batch has committed.
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// The number of batches that may wait for the command thread.
const BATCHES_WAITING_MAX: usize = 16;
/// The final check hashes values with more parts on another thread.
const HASHED_IN_PLACE_WEIGHT_MAX: usize = 8;
/// A suggested `maxmemory` exceeds the estimate by this part of it, and by room for buffers.
const MARGIN_DIVISOR: usize = 8;
const MARGIN_BYTES: usize = 16 << 20;

/// Why an import failed.
#[derive(Debug, Error)]
pub(crate) enum ImportError {
    /// The files cannot be read, or hold unsupported data.
    #[error(transparent)]
    Source(#[from] SourceError),
    /// The doctor cannot be run, or has failed.
    #[error("cannot restore the backup: {0}")]
    Backup(String),
    /// The keyspace is not empty.
    #[error("the data directory holds data already; an import needs an empty one")]
    NotEmpty,
    /// A full synchronization would replace data that clients have written to this node.
    #[error(
        "this node has data of its own that a full sync would replace; unless the other server takes the writes now, run REPLICAOF NO ONE, which keeps the data; copy only into a new node"
    )]
    OwnData,
    /// A command succeeded on the primary but failed on this node.
    #[error(
        "`{name}` from the primary failed on this node, so replication stopped before it, possibly inside a transaction: {error}"
    )]
    Diverged {
        /// The command.
        name: &'static str,
        /// Its error reply.
        error: String,
    },
    /// A marker file cannot be written.
    #[error("cannot write to the data directory: {0}")]
    Mark(#[source] io::Error),
    /// A command of an append-only file or a primary is unknown.
    #[error("this version does not support the command `{0}`")]
    Unknown(String),
    /// A command writes data that this server cannot hold.
    #[error("`{name}`: {source}")]
    Unsupported {
        /// The command.
        name: String,
        /// The key and the kind of data.
        source: modules::Unsupported,
    },
    /// A function library does not compile, or conflicts with another.
    #[error("the function library `{name}` cannot be loaded: {error}")]
    Library {
        /// Its name.
        name: String,
        /// The error of FUNCTION LOAD.
        error: String,
    },
    /// The RDB data of a primary cannot be loaded.
    #[error("cannot load the primary's data: {0}")]
    PrimaryData(String),
    /// A key or a command cannot be executed.
    #[error("`{name}` failed: {source}")]
    Failed {
        /// The command, with its key.
        name: String,
        /// Its error.
        source: CommandError,
    },
    /// A socket or thread cannot be created.
    #[error("cannot create a session for the import: {0}")]
    Session(#[source] io::Error),
    /// `maxmemory` is reached.
    #[error("maxmemory is reached, and an import evicts no key; raise it")]
    Memory,
    /// An imported key differs from the input.
    #[error("the imported key {0:?} differs from the input")]
    Key(String),
    /// The imported keyspace differs from the input.
    #[error(
        "found {found} keys with digest {found_digest}, but the input has {expected} with digest {expected_digest}"
    )]
    Differs {
        /// Keys read.
        expected: u64,
        /// Their digest.
        expected_digest: String,
        /// Keys in the keyspace.
        found: u64,
        /// Their digest.
        found_digest: String,
    },
    /// The node lost leadership.
    #[error("the node lost leadership during the import")]
    Stopped,
}

impl ImportError {
    fn unknown(command: &[&[u8]]) -> Self {
        let name = String::from_utf8_lossy(command.first().copied().unwrap_or_default());
        Self::Unknown(format!("{name:.128}"))
    }
}

/// Whether the last import into this directory is unfinished.
fn is_unfinished(dir: &Path) -> bool {
    Marker::UNFINISHED.is_set(dir)
}

/// Whether the note of a finished import names the one that the flags ask for.
pub(crate) fn is_named_by(note: &[u8], config: &Config) -> bool {
    // The note is empty if the disk was full. `--import-time` alone may have been removed since.
    note_of(config).is_some_and(|asked| note.is_empty() || note.starts_with(asked.as_bytes()))
}

/// The source of `--import` and any `--import-time`, a line each.
fn note_of(config: &Config) -> Option<String> {
    let source = backup::normalized(config.once.import.as_ref()?);
    let time = config.import_time.iter().map(|it| format!("{it}\n"));
    Some(format!("{}\n{}", source.display(), String::from_iter(time)))
}

const fn on_loss_of(config: &Config) -> OnLoss {
    match config.once.allows_loss {
        true => OnLoss::Allow,
        false => OnLoss::Refuse,
    }
}

/// Starts to serve the imported data.
fn end_import(core: &mut Core) {
    core.features.migration.set_loading_import(false);
    // A snapshot spares the next start from replaying the whole import.
    snapshots::request(&mut core.group, Purpose::Save);
}

/// Runs `--import`, and exits the process if it fails.
pub(crate) async fn run_at_startup(shared: Shared, path: PathBuf, markers: Markers) {
    match import_all(&shared, &path, markers).await {
        Ok(counts) => {
            log_success(&counts);
            end_import(&mut shared.borrow_mut());
        }
        Err(error) => exit_after(&shared, &path, &error),
    }
}

fn log_success(counts: &Counts) {
    info!(
        keys = counts.keys,
        commands = counts.commands,
        expired = counts.expired,
        skipped = counts.skipped,
        "imported"
    );
}

fn exit_after(shared: &Shared, path: &Path, error: &ImportError) {
    error!(path = %path.display(), %error, "import failed; exiting");
    let process = &mut shared.borrow_mut().process;
    process.request_shutdown(1, "the import failed");
}

async fn import_all(shared: &Shared, path: &Path, markers: Markers) -> Result<Counts, ImportError> {
    wait_until(shared, |core| core.group.may_serve()).await;
    if markers.has(Marker::UNFINISHED) {
        info!("removing the keys of an unfinished import");
        let mut core = shared.borrow_mut();
        changes::replace(&mut core.group.engine(), &Rules::default());
        let flushed = internal::execute(&mut core, DatabaseIndex(0), &[b"FLUSHALL"]);
        flushed.map_err(|source| ImportError::Failed {
            name: "FLUSHALL".to_owned(),
            source,
        })?;
        completion::propagate(&mut core);
    } else if !shared.borrow().group.keyspace().is_empty() {
        return Err(ImportError::NotEmpty);
    }
    let time = shared.borrow().config.import_time.clone();
    outdated::check(shared, path, time.as_deref()).await?;
    in_directory(shared, |dir| Marker::UNFINISHED.set(dir))
        .await
        .map_err(ImportError::Mark)?;
    let input = Input::fetch(shared, path, time).await?;
    // A single node becomes no shard.
    let (_, losses) = identity::to_adopt(shared, input.path()).await?;
    let on_loss = on_loss_of(&shared.borrow().config);
    let (tally, counts) =
        load_and_verify(shared, input.path(), Present::Absent, losses, on_loss).await?;
    state::finish(&mut shared.borrow_mut(), &tally.state, Route::Recovery)?;
    migration::state::source::online::end(&mut shared.borrow_mut());
    completion::propagate(&mut shared.borrow_mut());
    wait_until(shared, |core| {
        core.group.replication().uncommitted_bytes() == 0
    })
    .await;
    let note = note_of(&shared.borrow().config).unwrap_or_default();
    let finish = move |dir: &Path| {
        Marker::IMPORTED.set_with_note(dir, &note)?;
        Marker::UNUSED.remove(dir)?;
        Marker::UNFINISHED.remove(dir)
    };
    let finished = in_directory(shared, finish).await;
    finished.map_err(ImportError::Mark)?;
    input.report(&mut shared.borrow_mut(), &counts);
    Ok(counts)
}

/// Loads a source into the empty keyspace, waits for the commit, and checks the result.
async fn load_and_verify(
    shared: &Shared,
    path: &Path,
    present: Present,
    losses: Losses,
    on_loss: OnLoss,
) -> Result<(Tally, Counts), ImportError> {
    let mut settings =
        source::Settings::new(&shared.borrow(), path, Commands::Executed, Route::Recovery);
    settings.now_ms = settings.clock.log_ms_at(settings.wall_ms);
    settings.on_loss = on_loss;
    losses::check(settings.clone(), losses, Reading::Unseen).await?;
    let executed = read_and_execute(shared, settings.clone(), present).await;
    if matches!(executed, Err(ImportError::Memory)) {
        log_needed_memory(shared, settings).await;
    }
    let (tally, counts) = executed?;
    wait_until(shared, |core| {
        core.group.replication().uncommitted_bytes() == 0
    })
    .await;
    verify_keyspace(shared, &counts).await?;
    Ok((tally, counts))
}

/// Names the flag with which the import will fit. A store that evicts is always about as large as
/// its limit, so its own backup may need it.
async fn log_needed_memory(shared: &Shared, settings: source::Settings) {
    let keys_bytes = dry_run::measure(shared, settings).await;
    let core = shared.borrow();
    let data_bytes = core.process.startup_bytes() + keys_bytes.unwrap_or(0);
    let bytes = data_bytes.max(core.config.maxmemory);
    let mebibytes = (bytes + bytes / MARGIN_DIVISOR + MARGIN_BYTES) >> 20;
    // The size of indexes, and of what commands write, is unknown.
    let has_indexes = core.group.keyspace().index_definitions().next().is_some();
    let (bound, limit) = match keys_bytes.is_some() && !has_indexes {
        true => ("about", format!("{mebibytes}mb")),
        false => ("more than", "0".to_owned()),
    };
    error!(
        "the import needs {bound} {bytes} bytes; start again with `--import-setting maxmemory {limit}`, and lower the limit afterwards if keys may be evicted"
    );
}

async fn wait_until(shared: &Shared, condition: impl Fn(&Core) -> bool) {
    while !condition(&shared.borrow()) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Runs the steps of `work` only while `condition` holds.
async fn as_long_as<T>(
    shared: &Shared,
    condition: impl Fn(&Core) -> bool,
    work: impl Future<Output = Result<T, ImportError>>,
) -> Result<T, ImportError> {
    let mut work = pin!(work);
    poll_fn(|context| {
        if !condition(&shared.borrow()) {
            return Poll::Ready(Err(ImportError::Stopped));
        }
        work.as_mut().poll(context)
    })
    .await
}

/// Runs `job` with the data directory, on the file thread.
async fn in_directory<T: Send + 'static>(
    shared: &Shared,
    job: impl FnOnce(&Path) -> T + Send + 'static,
) -> T {
    let dir = shared.borrow().config.dir.clone();
    crate::node::files::run(shared, move || job(&dir)).await
}

/// Runs `work` on another thread. Its memory does not count against `maxmemory`.
async fn in_background<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, SourceError> {
    let finished = crate::platform::thread::spawn_blocking(|| allocator::exempt(work)).await;
    finished.map_err(|_| SourceError::Died)
}

/// Compares the keyspace with the digest of the RDB input. That is impossible if commands were
/// executed. Keys that have expired meanwhile count, because nothing removes them during the import.
async fn verify_keyspace(shared: &Shared, counts: &Counts) -> Result<(), ImportError> {
    if counts.commands > 0 {
        return Ok(());
    }
    let (mut keys_count, mut digest) = (0, Digest::default());
    let databases_count = shared.borrow().group.keyspace().stored_databases_count();
    for database in (0..databases_count).map(DatabaseIndex) {
        let mut cursor = Some(0);
        while let Some(from) = cursor {
            let mut shared_keys = Vec::new();
            let mut visit = |entry: &Entry| {
                keys_count += 1;
                match entry.value() {
                    value if value.weight() > HASHED_IN_PLACE_WEIGHT_MAX => {
                        shared_keys.push((
                            entry.key().to_vec(),
                            entry.expires_at_ms(),
                            SharedValue::of(value),
                        ));
                    }
                    _ => digest = digest.plus(digest::of_entry(database, entry)),
                }
            };
            cursor = shared
                .borrow()
                .group
                .keyspace()
                .scan_step(database, from, &mut visit);
            if !shared_keys.is_empty() {
                let digests = shared_keys.into_iter().map(move |(name, at_ms, value)| {
                    digest::of_key(database, &name, at_ms, value.digest())
                });
                digest = in_background(move || digests.fold(digest, Digest::plus)).await?;
            }
            // That has not yielded if the other thread was quick.
            tokio::task::yield_now().await;
        }
    }
    verify_totals(counts, keys_count, digest)
}

fn verify_totals(counts: &Counts, keys: u64, digest: Digest) -> Result<(), ImportError> {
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
