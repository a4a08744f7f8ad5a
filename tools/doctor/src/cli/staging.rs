//! Converts repaired files to another server's format, for `repair --to`.
//!
//! The intermediate files stay in a hidden directory beside the output, which is removed
//! afterwards.

use std::path::Path;

use tempfile::TempDir;

use super::convert::write;
use crate::base::error::DoctorError;
use crate::base::memory_bound::MemoryBound;
use crate::base::outcome::Shortfall;
use crate::base::output_file::{folder_of, refuse_existing};
use crate::base::progress::Interrupt;
use crate::base::text_options::TextOptions;
use crate::encode::format::Form;
use crate::inputs::rdb::RepairPaths;
use crate::ops::convert::{Changes, Conversion};
use crate::ops::selection::Selection;

/// Repaired files that are to be converted.
pub(super) struct Staged {
    folder: TempDir,
    form: Form,
    wanted: RepairPaths,
}

impl Staged {
    /// Creates the staging directory. Returns `None` if the repair has no outputs.
    ///
    /// # Errors
    /// If an output exists, or the folder cannot be made.
    pub(super) fn create(form: Form, wanted: &RepairPaths) -> Result<Option<Self>, DoctorError> {
        for output in [&wanted.output, &wanted.suspects].into_iter().flatten() {
            refuse_existing(output)?;
        }
        let Some(beside) = wanted.output.as_ref().or(wanted.suspects.as_ref()) else {
            return Ok(None);
        };
        let folder = crate::base::output_file::private_folder()
            .prefix(".holdfast-doctor-")
            .suffix(".unfinished")
            .tempdir_in(folder_of(beside))
            .map_err(DoctorError::io(
                "create a temporary directory beside",
                beside,
            ))?;
        Ok(Some(Self {
            folder,
            form,
            wanted: wanted.clone(),
        }))
    }

    /// The staging paths that the repair writes to.
    pub(super) fn paths(&self) -> RepairPaths {
        let place =
            |wanted: &Option<_>, name| wanted.as_ref().map(|_| self.folder.path().join(name));
        RepairPaths {
            output: place(&self.wanted.output, "output"),
            suspects: place(&self.wanted.suspects, "suspects"),
            ..self.wanted
        }
    }

    /// Converts what the repair has written.
    ///
    /// # Errors
    /// If something cannot be read or written.
    pub(super) fn finish(
        self,
        changes: &Changes,
        bound: MemoryBound,
        interrupt: &Interrupt,
    ) -> Result<Shortfall, DoctorError> {
        let repaired = self.paths();
        let mut shortfall = Shortfall::default();
        for (from, to) in [
            (&repaired.output, &self.wanted.output),
            (&repaired.suspects, &self.wanted.suspects),
        ] {
            let (Some(from), Some(to)) = (from, to) else {
                continue;
            };
            // The repair creates no file for an output that would be empty.
            if !Path::exists(from) {
                continue;
            }
            let all = Selection::default();
            let conversion = Conversion {
                inputs: &[from],
                selection: &all,
                form: self.form,
                bound,
                interrupt,
            };
            shortfall = shortfall.and(write(conversion, TextOptions::default(), changes, to)?);
        }
        Ok(shortfall)
    }
}
