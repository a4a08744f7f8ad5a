//! Finds the files to import for a path: a file, a manifest, or a Redis data directory.

use std::path::{Path, PathBuf};
use std::time::Duration;

use holdfast_formats::aof::Manifest;
use tracing::warn;

use super::source::{SourceError, failed};

/// A server that ends writes `dump.rdb` last, though its append-only file counts: so much later is no sign of another state.
const DUMP_LATER_MAX: Duration = Duration::from_mins(1);

/// The files of a path, in the order in which they count.
pub(super) fn files_of(path: &Path) -> Result<Vec<PathBuf>, SourceError> {
    let files = files_that_count(path)?;
    refuse_older_than_dump(path, &files)?;
    Ok(files)
}

/// A server that was set to keep no append-only file any more leaves its last one behind, and writes `dump.rdb`.
fn refuse_older_than_dump(path: &Path, files: &[PathBuf]) -> Result<(), SourceError> {
    let dump = path.join("dump.rdb");
    if !path.is_dir() || files.contains(&dump) || !dump.exists() {
        return Ok(());
    }
    let written = |path: &PathBuf| {
        let modified = path.metadata().and_then(|metadata| metadata.modified());
        modified.map_err(failed(path))
    };
    let mut last = std::time::SystemTime::UNIX_EPOCH;
    for file in files {
        last = last.max(written(file)?);
    }
    match written(&dump)?.duration_since(last) {
        Ok(later) if later > DUMP_LATER_MAX => Err(SourceError::TwoAges {
            dump,
            files: files.last().cloned().unwrap_or_default(),
            later_seconds: later.as_secs(),
        }),
        _ => Ok(()),
    }
}

fn files_that_count(path: &Path) -> Result<Vec<PathBuf>, SourceError> {
    if !path.metadata().map_err(failed(path))?.is_dir() {
        return match path.extension() {
            Some(extension) if extension == "manifest" => files_of_manifest(path),
            _ => Ok(vec![path.to_owned()]),
        };
    }
    for dir in [path.to_owned(), path.join("appendonlydir")] {
        if let Some(manifest) = manifest_in(&dir)? {
            return files_of_manifest(&manifest);
        }
    }
    // Where both are, the append-only file is what a server would have read.
    for name in ["appendonly.aof", "dump.rdb"] {
        let file = path.join(name);
        if file.exists() {
            return Ok(vec![file]);
        }
    }
    Err(SourceError::Nothing(path.to_owned()))
}

fn manifest_in(dir: &Path) -> Result<Option<PathBuf>, SourceError> {
    if !dir.is_dir() {
        return Ok(None);
    }
    for entry in dir.read_dir().map_err(failed(dir))? {
        let path = entry.map_err(failed(dir))?.path();
        let is_manifest = path.extension().is_some_and(|found| found == "manifest");
        let is_temporary = path
            .file_name()
            .is_some_and(|name| name.as_encoded_bytes().starts_with(b"temp-"));
        if is_manifest && !is_temporary {
            return Ok(Some(path));
        }
    }
    Ok(None)
}

fn files_of_manifest(path: &Path) -> Result<Vec<PathBuf>, SourceError> {
    use std::os::unix::ffi::OsStrExt;
    let text = std::fs::read(path).map_err(failed(path))?;
    let manifest = Manifest::parse(&text).map_err(|source| SourceError::Manifest {
        path: path.to_owned(),
        source,
    })?;
    let dir = path.parent().unwrap_or(Path::new("."));
    if manifest.base.is_none() {
        warn!(path = %path.display(), "the manifest names no base: the data begin with the commands of its other files");
    }
    let files = manifest.base.iter().chain(&manifest.incremental);
    let paths = files.map(|file| dir.join(std::ffi::OsStr::from_bytes(&file.name)));
    Ok(paths.collect())
}
