//! Starts of a data directory in which something is damaged: from an older snapshot, which costs nothing, or
//! with a loss that was accepted. `server::run` calls it.
//!
//! Always holds: what a loss gives up is kept beside, a cluster's data is never given up by one node, and only damage is a
//! reason to try something else.

use holdfast_config::Config;
use holdfast_raft::Loss;
use tracing::error;

use super::{Beginning, ServerError};
use crate::storage::snapshot::files::{self, Generation};
use crate::storage::snapshot::reader;

/// Starts from the newest of the older snapshots that lets the node start.
pub(super) fn try_older(
    mut result: Result<i32, ServerError>,
    generations: &[Generation],
    start: &impl Fn(Beginning) -> Result<i32, ServerError>,
) -> Result<i32, ServerError> {
    // Without any, a log from which nothing was purged still holds all.
    for generation in generations.iter().skip(1).map(Some).chain([None]) {
        if let Err(error) = &result {
            let older = generation.map(|generation| generation.path.display().to_string());
            let older = older.unwrap_or_else(|| "the log alone".to_owned());
            error!(%error, older, "ALARM: the newest snapshot is damaged, trying what is older");
        }
        let beginning = Beginning {
            passed_over: result.as_ref().err().map(ToString::to_string),
            ..Beginning::with(generation, Loss::Nothing)
        };
        match start(beginning) {
            Err(error) if error.is_damage() => error!(%error, "that does not help"),
            ended => {
                result = ended;
                break;
            }
        }
    }
    result
}

/// Starts with what can be had of a directory that a node alone refused: first without what is behind the
/// damage in the log, then without the log, from the newest snapshot that is whole.
pub(super) fn accept_loss(
    error: ServerError,
    config: &Config,
    is_alone: bool,
    generations: &[Generation],
    start: &impl Fn(Beginning) -> Result<i32, ServerError>,
) -> Result<i32, ServerError> {
    if !is_alone {
        let reason = format!(
            "{error}; --accept-data-loss is for a node alone: in a cluster, --rejoin takes the data of the others, and \
             --force-new-cluster goes on without them"
        );
        return Err(ServerError::Cluster(reason));
    }
    let is_of_log = matches!(error, ServerError::Log { .. });
    error!(%error, "ALARM: data loss is accepted");
    let mut last = error;
    if is_of_log {
        match start(Beginning::with(generations.first(), Loss::Tail)) {
            Err(error) if error.is_damage() => last = error,
            ended => return ended,
        }
    }
    for generation in generations {
        if let Err(source) = reader::check(&generation.path, reader::ReadMode::Start) {
            let path = generation.path.clone();
            last = ServerError::Snapshot { path, source };
            error!(error = %last, "the snapshot does not help");
            continue;
        }
        files::set_aside_newer(&config.dir, generation, &config.dump_file)
            .map_err(ServerError::Directory)?;
        match start(Beginning::with(Some(generation), Loss::All)) {
            Err(error) if error.is_damage() => last = error,
            ended => return ended,
        }
    }
    Err(ServerError::Beyond(Box::new(last)))
}
