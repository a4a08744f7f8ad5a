//! HOLDFAST IMPORT: files of other servers into a node that serves meanwhile.
//!
//! What always holds: it is said how it ended, in INFO and the log; what was executed before an error
//! stays, as each key came as a whole.

use holdfast_engine::keyspace::DatabaseIndex;
use tokio::sync::mpsc;
use tracing::{error, info, warn};

use super::execute::read_and_execute;
use super::source::{self, Commands, SourceError};
use super::{BATCHES_WAITING_MAX, ImportError, until};
use crate::node::core::{Core, Shared};
use crate::node::exec::{blocking, completion, reload};
use crate::node::transfers::jobs::{Counts, ImportOptions, Imported, Present};
use crate::shard::replication::Phase;

/// Imports while the node serves.
pub(crate) async fn run(shared: Shared, wish: ImportOptions) {
    let result = import(&shared, &wish).await;
    let path = wish.path;
    let result = match result {
        Ok(counts) => {
            info!(
                path = %path.display(),
                keys = counts.keys,
                commands = counts.commands,
                expired = counts.expired,
                skipped = counts.skipped,
                digest = %counts.digest,
                "imported; the keys of images were compared with what was read"
            );
            Ok(Imported { path, counts })
        }
        Err(error) => {
            error!(path = %path.display(), %error, "the import failed; what was executed before stays");
            Err(error.to_string())
        }
    };
    shared.borrow_mut().transfers.jobs_mut().last_import = Some(result);
}

fn settings(core: &Core, wish: &ImportOptions) -> source::Settings {
    let commands = match wish.present {
        Present::Replaced => Commands::Refused,
        Present::Absent | Present::Flushed => Commands::Executed,
    };
    source::Settings::new(core, &wish.path, commands)
}

/// Reads all of the source and keeps nothing: before data make room for it, it must be whole.
pub(super) async fn look_through(settings: source::Settings) -> Result<(), ImportError> {
    let (sender, mut receiver) = mpsc::channel(BATCHES_WAITING_MAX);
    let reader = tokio::task::spawn_blocking(move || source::read(&settings, &sender));
    while receiver.recv().await.is_some() {}
    reader.await.unwrap_or(Err(SourceError::Died))?;
    Ok(())
}

async fn import(shared: &Shared, wish: &ImportOptions) -> Result<Counts, ImportError> {
    if wish.present == Present::Flushed {
        let settings = settings(&shared.borrow(), wish);
        look_through(settings).await?;
    }
    let settings = {
        let mut core = shared.borrow_mut();
        if core.shard.phase() != Phase::Leading {
            return Err(ImportError::Stopped);
        }
        match wish.present {
            Present::Absent if !core.shard.keyspace().is_empty() => {
                return Err(ImportError::NotEmpty);
            }
            Present::Absent | Present::Replaced => {}
            Present::Flushed => {
                let flushed = reload::execute(&mut core, DatabaseIndex(0), &[b"FLUSHALL"]);
                flushed.map_err(|source| ImportError::Failed {
                    name: "FLUSHALL".to_owned(),
                    source,
                })?;
                blocking::serve_touched_keys(&mut core);
                completion::propagate(&mut core);
            }
        }
        // Who leads next begins without it.
        core.shard.keyspace_mut().hides_only = wish.present != Present::Replaced;
        settings(&core, wish)
    };
    let executed = read_and_execute(shared, settings, wish.present).await;
    shared.borrow_mut().shard.keyspace_mut().hides_only = false;
    let (tally, counts) = executed?;
    if tally.users_left > 0 {
        let users = tally.users_left;
        warn!(
            users,
            "users in the file are not taken into a node that serves"
        );
    }
    let (need, term) = {
        let core = shared.borrow();
        let need = core.shard.replication().executed_seq(core.shard.keyspace());
        // What is in the batch that is being filled comes after all that is at a boundary.
        (need + 1, core.shard.replication().term())
    };
    until(shared, |core| {
        let is_idle = core.shard.replication().uncommitted_bytes() == 0;
        core.shard.replication().is_applied_through(need)
            || is_idle
            || core.shard.replication().term() != term
    })
    .await;
    if shared.borrow().shard.replication().term() != term {
        return Err(ImportError::Stopped);
    }
    Ok(counts)
}
