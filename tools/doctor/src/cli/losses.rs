//! `--allow-loss`, for the subcommands that write the keys of their inputs to new files.

use std::path::Path;

use clap::Args;
use holdfast_files::{Losses, Names, OnLoss};

use crate::base::error::DoctorError;
use crate::base::report::without_controls;
use crate::inputs::detect::recognise;

/// Whether the user accepts inputs that are known to lack data.
#[derive(Args, Clone, Copy, Debug)]
pub(super) struct AllowLoss {
    /// Go on although other files beside an input have data that it lacks
    #[arg(long)]
    allow_loss: bool,
}

impl AllowLoss {
    /// Refuses all losses of the inputs at once, before anything is written.
    pub(super) fn check(self, inputs: &[&Path], output: &Path) -> Result<(), DoctorError> {
        // The last words of the command name what it has accepted.
        if self.allow_loss {
            return Ok(());
        }
        let mut losses = Losses::default();
        let is_of_redis = |input: &&&Path| recognise(input).is_ok_and(|kind| !kind.is_of_log());
        for input in inputs.iter().filter(is_of_redis) {
            losses.extend(Losses::of_path(input, &Names::default()).iter());
        }
        let accepted = losses.accept(OnLoss::Refuse);
        accepted
            .map(drop)
            .map_err(|lossy| DoctorError::NothingDone {
                path: output.to_owned(),
                what: without_controls(&format!("not written, because {lossy}")),
            })
    }
}
