//! The way out: an RDB file, or an append-only directory with its manifest, that Redis loads. HOLDFAST
//! EXPORT asks for one while the node serves; `--export` makes one of a data directory and ends.
//!
//! An export is a snapshot (`crate::storage::snapshot`) that is written once more, on a thread, in the form of the
//! server that it is for: `losses` knows what that lacks, `converting` writes. What always holds: nothing
//! that exists is replaced; an output has its name only once it was synced and read back; what the
//! target cannot hold is named and counted.

use std::fs::File;
use std::io;
use std::path::Path;
use std::time::Duration;

use holdfast_config::ExportOptions;
use tracing::{error, info, warn};

use crate::node::core::{Core, Shared};
use crate::shard::snapshots::{self, Purpose};
use crate::storage::export::convert::{self, Job, Output};
use crate::storage::export::{ExportError, Exported, refuse_existing};

/// How often it is looked whether the snapshot is there.
const POLL: Duration = Duration::from_millis(5);

/// Exports while the node serves.
pub(crate) async fn run(shared: Shared, options: ExportOptions) {
    let result = export(&shared, &options).await;
    note(&mut shared.borrow_mut(), result);
}

/// Exports what the data directory holds once it is loaded, and ends the process.
pub(crate) async fn run_and_exit(shared: Shared, options: ExportOptions) {
    while !shared.borrow().shard.replication().may_serve() {
        tokio::time::sleep(POLL).await;
    }
    let result = export(&shared, &options).await;
    let exit_code = i32::from(result.is_err());
    let mut core = shared.borrow_mut();
    note(&mut core, result);
    core.process
        .request_shutdown(exit_code, "the export has ended");
}

fn note(core: &mut Core, result: Result<Exported, ExportError>) {
    match &result {
        Ok(done) => {
            let path = done.path.display();
            info!(%path, keys = done.keys_count, bytes = done.bytes, index = done.index, "exported");
            for loss in done.losses.iter() {
                warn!(what = loss.name, count = loss.count, keys = %loss.named(), "the export does not hold it");
            }
        }
        Err(error) => error!(%error, "nothing was exported"),
    }
    core.transfers.jobs_mut().last_export = Some(result.map_err(|error| error.to_string()));
}

async fn export(shared: &Shared, options: &ExportOptions) -> Result<Exported, ExportError> {
    refuse_existing(&options.path)?;
    let ends_at = snapshots::request(&mut shared.borrow_mut().shard, Purpose::Save);
    while shared.borrow().shard.snapshots().facts.ended_count < ends_at {
        tokio::time::sleep(POLL).await;
    }
    let job = job(&shared.borrow(), options)?;
    let written = tokio::task::spawn_blocking(move || convert::run(job));
    written.await.unwrap_or(Err(ExportError::Died))
}

/// What the thread needs. The snapshot is opened here: a newer one may take its place meanwhile.
fn job(core: &Core, options: &ExportOptions) -> Result<Job, ExportError> {
    let facts = &core.shard.snapshots().facts;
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
    let (snapshot, size) = open(&path).map_err(|source| ExportError::Io {
        action: "open",
        path,
        source,
    })?;
    Ok(Job {
        snapshot,
        size,
        encodings: core.shard.keyspace().encodings,
        target: options.target,
        output: Output::at(&options.path),
    })
}
