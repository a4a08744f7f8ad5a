//! Exports the data as an RDB file or an append-only directory that Redis can load. HOLDFAST EXPORT
//! does this while the node serves; `--export` does it at startup and then exits.
//!
//! An export takes a snapshot, which `storage::export` converts for the target server on another
//! thread. It never overwrites a file, and the output gets its final name only after it has been
//! synced and read back. A key that the target cannot hold fails it, unless the user allows the loss.
//! The volumes of its ledgers are copied beside it.

use std::fs::File;
use std::io;
use std::path::Path;
use std::time::Duration;

use holdfast_config::ExportOptions;
use holdfast_engine::imports;
use tracing::{error, info, warn};

use crate::migration::state::queue::Jobs;
use crate::node::core::{Core, Shared};
use crate::node::files;
use crate::raft_group::RaftGroup;
use crate::raft_group::snapshots::{self, Purpose};
use crate::storage::export::convert::{self, Job, Output};
use crate::storage::export::{ExportError, Exported, refuse_existing};

/// How often to check whether the log is loaded or the snapshot has finished.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Exports while the node serves.
pub(crate) async fn run(shared: Shared, options: ExportOptions) {
    let result = export(&shared, &options).await;
    record_result(shared.borrow_mut().features.migration.queue_mut(), result);
}

/// Exports the data directory once it is loaded, and exits.
pub(crate) async fn run_and_exit(shared: Shared, options: ExportOptions) {
    while !shared.borrow().group.may_serve() {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let result = export(&shared, &options).await;
    let exit_code = i32::from(result.is_err());
    let mut core = shared.borrow_mut();
    record_result(core.features.migration.queue_mut(), result);
    core.process.request_shutdown(exit_code, "export finished");
}

/// The lowest exit status of a process that stops now. A signal may have interrupted `--export`.
pub(crate) fn exit_code_min(core: &Core) -> i32 {
    let result = &core.features.migration.queue().last_export;
    if core.config.once.export.is_some() && result.is_none() {
        error!("the export was interrupted");
        return 1;
    }
    i32::from(core.config.once.export.is_some() && matches!(result, Some(Err(_))))
}

fn record_result(jobs: &mut Jobs, result: Result<Exported, ExportError>) {
    match &result {
        Ok(done) => {
            let path = done.path.display();
            info!(%path, keys = done.keys_count, bytes = done.bytes, index = done.index, "exported");
            for loss in done.losses.iter() {
                warn!(what = loss.name, count = loss.count, keys = %loss.named(), "the export omits data that its target does not support");
            }
        }
        Err(error) => error!(%error, "export failed"),
    }
    jobs.last_export = Some(result.map_err(|error| error.to_string()));
}

async fn export(shared: &Shared, options: &ExportOptions) -> Result<Exported, ExportError> {
    let path = options.path.clone();
    files::run(shared, move || refuse_existing(&path)).await?;
    let ends_at = snapshots::request(&mut shared.borrow_mut().group, Purpose::Save);
    while shared.borrow().group.snapshots().facts.ended_count < ends_at {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let prepare = prepare(&shared.borrow().group, options)?;
    let written = tokio::task::spawn_blocking(move || convert::run(prepare()?));
    written.await.unwrap_or(Err(ExportError::Died))
}

/// Returns the function that opens the last snapshot for the conversion.
fn prepare(
    group: &RaftGroup,
    options: &ExportOptions,
) -> Result<impl FnOnce() -> Result<Job, ExportError> + use<>, ExportError> {
    let facts = &group.snapshots().facts;
    let published = match (&facts.last_error, &facts.last_published) {
        (None, Some(published)) => published,
        (error, _) => {
            let why = error.clone().unwrap_or_default();
            return Err(ExportError::NoSnapshot(why));
        }
    };
    let path = published.generation.path.clone();
    let open = |path: &Path| {
        let file = File::open(path)?;
        let size = file.metadata()?.len();
        io::Result::Ok((file, size))
    };
    let (encodings, options) = (group.keyspace().encodings, options.clone());
    let folder = group.volumes().folder().clone();
    Ok(move || {
        if let [Some(_)] = holdfast_files::leading_fields(&path, [imports::FIELD.as_bytes()]) {
            let why = "an import is unfinished, so only a part of the data is here";
            return Err(ExportError::NoSnapshot(why.to_owned()));
        }
        let (snapshot, size) = open(&path).map_err(|source| ExportError::Io {
            action: "open",
            path,
            source,
        })?;
        Ok(Job {
            snapshot,
            size,
            folder,
            encodings,
            target: options.target,
            allows_loss: options.allows_loss,
            output: Output::at(&options.path),
        })
    })
}
