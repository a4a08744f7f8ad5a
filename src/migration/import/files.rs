//! The files to import for a path. `holdfast_files` decides what a directory holds.

use std::path::{Path, PathBuf};

use holdfast_config::Config;
use holdfast_files::{DataSet, FilesError, ManifestState, Names, OnlyPart, locate};
use tracing::info;

use super::source::SourceError;

/// The file names that the user has configured.
pub(super) fn names(config: &Config) -> Names {
    let given = |option| config.settings.given_text(option).map(<[u8]>::to_vec);
    Names {
        rdb: given("dbfilename"),
        append_file: given("appendfilename"),
        append_dir: given("appenddirname"),
    }
}

/// The files to read for a path, in replay order.
pub(super) fn files_of(path: &Path, names: &Names) -> Result<Vec<PathBuf>, SourceError> {
    let located = locate(path, names)?;
    if let Some(part) = OnlyPart::of(path).filter(|it| it.builds_on_others) {
        return Err(SourceError::Incomplete {
            path: path.to_owned(),
            defect: part.to_string(),
            others: Vec::new(),
        });
    }
    if let DataSet::MultiPart(files) = &located.data {
        if let ManifestState::Damaged(source) = files.manifest {
            return Err(SourceError::Manifest {
                path: files.manifest_path(),
                source,
            });
        }
        if let Some(defect) = files.defect() {
            return Err(SourceError::Incomplete {
                path: located.data.path(),
                defect,
                others: located.others,
            });
        }
    }
    for other in &located.others {
        info!(path = %other.display(), "not importing this other data set of the directory");
    }
    Ok(located.data.files())
}

impl From<FilesError> for SourceError {
    fn from(error: FilesError) -> Self {
        match error {
            FilesError::Io { path, source } => Self::Io { path, source },
            FilesError::Nothing(path) => Self::Nothing(path),
            error => Self::Files(error),
        }
    }
}
