//! Directories with one RDB file for each shard: the dumps of a Redis Cluster, or a backup of
//! Holdfast's shards.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use holdfast_formats::aof::{self, AofStart};
use holdfast_formats::rdb::Record;

use crate::error::FilesError;
use crate::open::open;
use crate::scan::{entries_of, without_compression};

/// The RDB files in a directory, compressed or not, in the order of their names.
///
/// # Errors
/// The directory cannot be read.
pub fn dumps_in(dir: &Path) -> Result<Vec<PathBuf>, FilesError> {
    let mut names = entries_of(dir)?;
    names.retain(|name| without_compression(name).ends_with(b".rdb"));
    let paths = names.iter().map(|name| dir.join(OsStr::from_bytes(name)));
    Ok(paths.collect())
}

/// The name of a shard's file in a backup.
#[must_use]
pub fn shard_file_name(shard: u32) -> String {
    format!("shard-{shard}.rdb")
}

/// Whether a path has a name that [`shard_file_name`] gives, compressed or not.
#[must_use]
pub fn is_shard_file(path: &Path) -> bool {
    let name = without_compression(path.file_name().unwrap_or_default().as_bytes());
    let number = name.strip_prefix(b"shard-");
    let number = number.and_then(|rest| rest.strip_suffix(b".rdb"));
    number.is_some_and(|number| number.iter().all(u8::is_ascii_digit))
}

/// The values of some auxiliary fields that precede the keys of an RDB file. The search ends at
/// damage, which whoever reads the whole file reports.
#[must_use]
pub fn leading_fields<const N: usize>(path: &Path, names: [&[u8]; N]) -> [Option<Vec<u8>>; N] {
    let mut values = [const { None }; N];
    for_each_leading_field(path, |name, value| {
        if let Some(at) = names.iter().position(|wanted| *wanted == name) {
            values[at] = Some(value);
        }
    });
    values
}

/// Visits the name and the value of each field that [`leading_fields`] can find.
pub fn for_each_leading_field(path: &Path, mut visit: impl FnMut(&[u8], Vec<u8>)) {
    let start = open(path).ok().and_then(|file| aof::open(file, None).ok());
    let Some(AofStart::Preamble(mut rdb)) = start else {
        return;
    };
    while let Ok(Some(record)) = rdb.next_record() {
        match record {
            Record::Aux { name, value } => visit(&name, value),
            Record::Key(_) => break,
            _ => {}
        }
    }
}
