//! Refuses a source that is known to lack data, before any of it is served.
//!
//! Some losses show in the files beside the source, or in its slot map. The reader finds the others,
//! and itself fails at its end if it has found any. [`check`] makes one list of both.

use holdfast_files::{Losses, OnLoss};
use tracing::warn;

use super::source::{self, Settings, SourceError};
use super::{data_directory, in_background, shards};

/// When the reader's own refusal would come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reading {
    /// Before clients see a key: nothing is served yet, or a dry run comes first.
    Unseen,
    /// Too late, so the source is read once more.
    Served,
}

/// Runs before an import changes anything. `losses` are those that the caller has found.
pub(super) async fn check(
    settings: Settings,
    mut losses: Losses,
    reading: Reading,
) -> Result<(), SourceError> {
    let check_all = move || {
        let path = &settings.path;
        losses.extend(data_directory::check(&settings)?);
        if shards::dumps(path, settings.slots.as_ref())?.is_none() {
            losses.extend(Losses::of_path(path, &settings.names).iter());
        }
        // A pipe can be read only once.
        if (reading == Reading::Served || settings.on_loss == OnLoss::Refuse && !losses.is_empty())
            && (path.is_file() || path.is_dir())
        {
            match source::read_into(&settings, &mut |_| Ok(())) {
                Err(SourceError::Lossy(found)) => losses.extend(found.0.iter()),
                Err(error @ (SourceError::Volume(_) | SourceError::GapsTooEarly(_))) => {
                    return Err(error);
                }
                Err(error) if !losses.is_empty() => return Err(error),
                // The import itself reports the faults of its files.
                _ => {}
            }
        }
        log_accepted(&losses.accept(settings.on_loss)?);
        Ok(())
    };
    in_background(check_all).await?
}

pub(super) fn log_accepted(losses: &Losses) {
    for loss in losses.iter() {
        warn!(loss, "importing despite this loss");
    }
}
