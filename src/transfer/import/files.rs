//! Finds the files to import for a path: a file, a manifest, or a Redis data directory.

use std::path::{Path, PathBuf};
use std::time::Duration;

use holdfast_formats::aof::Manifest;
use tracing::warn;

use super::source::{SourceError, io_error};

/// Redis writes `dump.rdb` at shutdown, after its append-only file. A dump that is at most this
/// much newer is taken to hold the same data.
const DUMP_LATER_MAX: Duration = Duration::from_mins(1);

/// The files to read for a path, in replay order.
pub(super) fn files_of(path: &Path) -> Result<Vec<PathBuf>, SourceError> {
    let files = find_files(path)?;
    refuse_older_than_dump(path, &files)?;
    Ok(files)
}

/// Refuses a stale append-only file: after `appendonly no`, Redis leaves the last one behind and
/// writes only `dump.rdb`.
fn refuse_older_than_dump(path: &Path, files: &[PathBuf]) -> Result<(), SourceError> {
    let dump = path.join("dump.rdb");
    if !path.is_dir() || files.contains(&dump) || !dump.exists() {
        return Ok(());
    }
    let written = |path: &PathBuf| {
        let modified = path.metadata().and_then(|metadata| metadata.modified());
        modified.map_err(io_error(path))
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

fn find_files(path: &Path) -> Result<Vec<PathBuf>, SourceError> {
    if !path.metadata().map_err(io_error(path))?.is_dir() {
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
    // If both exist, Redis would load the append-only file.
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
    for entry in dir.read_dir().map_err(io_error(dir))? {
        let path = entry.map_err(io_error(dir))?.path();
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
    let text = std::fs::read(path).map_err(io_error(path))?;
    let manifest = Manifest::parse(&text).map_err(|source| SourceError::Manifest {
        path: path.to_owned(),
        source,
    })?;
    let dir = path.parent().unwrap_or(Path::new("."));
    if manifest.base.is_none() {
        warn!(path = %path.display(), "the manifest has no base file; importing only its incremental files");
    }
    let files = manifest.base.iter().chain(&manifest.incremental);
    let paths = files.map(|file| dir.join(std::ffi::OsStr::from_bytes(&file.name)));
    Ok(paths.collect())
}
