//! What sharding changes in an import: a source may be a directory with a dump of each shard, and a
//! shard takes only the keys of its own slots.

use std::path::{Path, PathBuf};

use holdfast_engine::hashing::hash_slot;
use holdfast_engine::slots::backup::{self, Part};
use holdfast_engine::slots::{self, SlotMap};
use holdfast_engine::value::Collection;
use holdfast_engine::value::ValueRef;
use holdfast_engine::values::time_series::TimeSeries;
use holdfast_files::{dumps_in, is_shard_file, leading_fields};

use super::source::SourceError;
use crate::storage::data_files::LOG_DIRECTORY;

/// The files of a directory with one dump for each shard, or `None` if the path is something else.
/// Any directory of RDB files counts for a node in strict mode, and elsewhere only a backup.
///
/// # Errors
/// The files are snapshots of Holdfast's shards, but not one complete backup.
pub(super) fn dumps(
    path: &Path,
    own: Option<&SlotMap>,
) -> Result<Option<Vec<PathBuf>>, SourceError> {
    let files = dumps_in(path).unwrap_or_default();
    if !is_backup(&files) {
        let is_data_directory = path.join("identity").exists() || path.join(LOG_DIRECTORY).is_dir();
        return Ok((own.is_some() && files.len() > 1 && !is_data_directory).then_some(files));
    }
    let refused = |found: String| SourceError::Shards {
        path: path.to_owned(),
        problem: format!("this is not one complete backup: found {found}"),
    };
    let parts = files.iter().map(|file| {
        part_of(file).ok_or_else(|| refused(format!("{}, which names no slots", file.display())))
    });
    match backup::defects(&parts.collect::<Result<Vec<_>, _>>()?).first() {
        Some(defect) => Err(refused(defect.to_string())),
        None => Ok(Some(files)),
    }
}

/// Whether SHARD BACKUP has written these dumps. They then name their slots.
pub(super) fn is_backup(files: &[PathBuf]) -> bool {
    files
        .iter()
        .any(|file| is_shard_file(file) && part_of(file).is_some())
}

/// The slot maps in a directory that is one complete backup of several shards.
pub(super) fn maps_of_backup(path: &Path) -> Vec<SlotMap> {
    let files = dumps(path, None).ok().flatten().filter(|it| it.len() > 1);
    let parts = files.iter().flatten().filter_map(|file| part_of(file));
    parts.map(|part| part.map).collect()
}

fn part_of(file: &Path) -> Option<Part> {
    let [map, cut] = leading_fields(file, [slots::FIELD, backup::FIELD]);
    Some(Part {
        name: file.file_name()?.to_string_lossy().into_owned(),
        map: SlotMap::parse(&map?)?,
        cut,
    })
}

/// Checks that strict mode can hold a key.
pub(super) fn check_key(
    path: &Path,
    database: u32,
    key: &[u8],
    value: ValueRef<'_>,
) -> Result<(), SourceError> {
    let mut rules = TimeSeries::of(value)
        .into_iter()
        .flat_map(TimeSeries::rules);
    let problem = if database != 0 {
        format!(
            "database {database} holds keys, but strict mode has only database 0; `holdfast-doctor filter --db 0` drops the others"
        )
    } else if rules.any(|rule| hash_slot(&rule.destination) != hash_slot(key)) {
        let key = key.escape_ascii();
        format!("a compaction rule of '{key}' crosses slots, which strict mode does not allow")
    } else {
        return Ok(());
    };
    let path = path.to_owned();
    Err(SourceError::Shards { path, problem })
}

/// The error for an append-only file. Its commands may depend on keys that are skipped.
pub(super) fn has_commands(path: &Path) -> SourceError {
    SourceError::Shards {
        path: path.to_owned(),
        problem: "shards import only RDB data, and this has commands; `holdfast-doctor convert` makes an RDB file of it".to_owned(),
    }
}
