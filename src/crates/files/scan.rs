//! Lists the data sets in a directory and in its subdirectories, by file names and manifests.
//!
//! Temporary files of servers and the `._*` files of macOS are ignored.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};

use crate::error::FilesError;
use crate::parts::{MANIFEST_ENDING, ManifestState, MultiPart, split_name};

/// The default `dbfilename`.
pub const RDB_NAME: &str = "dump.rdb";
/// The default `appendfilename`.
pub(crate) const APPEND_FILE_NAME: &str = "appendonly.aof";
/// The default `appenddirname`.
pub const APPEND_DIR_NAME: &str = "appendonlydir";

/// The names that the user has configured. `None` stands for an option that was not given.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Names {
    /// `dbfilename`.
    pub rdb: Option<Vec<u8>>,
    /// `appendfilename`.
    pub append_file: Option<Vec<u8>>,
    /// `appenddirname`.
    pub append_dir: Option<Vec<u8>>,
}

impl Names {
    pub(crate) fn rdb(&self) -> &[u8] {
        self.rdb.as_deref().unwrap_or(RDB_NAME.as_bytes())
    }

    pub(crate) fn append_file(&self) -> &[u8] {
        self.append_file
            .as_deref()
            .unwrap_or(APPEND_FILE_NAME.as_bytes())
    }

    pub(crate) fn append_dir(&self) -> &[u8] {
        self.append_dir
            .as_deref()
            .unwrap_or(APPEND_DIR_NAME.as_bytes())
    }
}

/// The data of one server at one time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DataSet {
    /// An RDB file, or an append-only file from before Redis 7.0.
    File(PathBuf),
    /// A multi-part AOF. It may have a [defect](MultiPart::defect).
    MultiPart(MultiPart),
}

impl DataSet {
    /// The path by which a user can name it: the file, the manifest, or the folder if there is none.
    #[must_use]
    pub fn path(&self) -> PathBuf {
        match self {
            Self::File(path) => path.clone(),
            Self::MultiPart(files) if files.manifest == ManifestState::Missing => {
                files.folder.clone()
            }
            Self::MultiPart(files) => files.manifest_path(),
        }
    }

    /// The files that a server would load, in order.
    #[must_use]
    pub fn files(&self) -> Vec<PathBuf> {
        match self {
            Self::File(path) => vec![path.clone()],
            Self::MultiPart(files) => files.listed(),
        }
    }
}

/// The data sets of a directory.
#[derive(Debug, Default)]
pub(crate) struct Found {
    pub(crate) append_only: Vec<DataSet>,
    pub(crate) rdb: Vec<DataSet>,
}

pub(crate) fn scan(dir: &Path, names: &Names) -> Result<Found, FilesError> {
    let entries = entries_of(dir)?;
    let own = multi_parts(dir, &entries)?;
    let mut found = Found::default();
    for name in entries
        .iter()
        .filter(|name| !own.iter().any(|files| files.has(name)))
    {
        let path = dir.join(OsStr::from_bytes(name));
        let plain = without_compression(name);
        if path.is_dir() {
            if name == names.append_dir() {
                found.append_only.extend(in_append_dir(&path, names)?);
            } else if own.is_empty() {
                // Other directories, such as `lost+found`, need not be readable.
                let entries = entries_of(&path).unwrap_or_default();
                let sets = multi_parts(&path, &entries)?.into_iter();
                found.append_only.extend(sets.map(DataSet::MultiPart));
            }
        } else if split_name(name).is_some() {
            // A replaced part that the server has yet to delete.
        } else if plain == names.rdb() || plain.ends_with(b".rdb") && plain != names.append_file() {
            found.rdb.push(DataSet::File(path));
        } else if plain == names.append_file() || plain.ends_with(b".aof") {
            found.append_only.push(DataSet::File(path));
        }
    }
    found
        .append_only
        .extend(own.into_iter().map(DataSet::MultiPart));
    Ok(found)
}

fn in_append_dir(folder: &Path, names: &Names) -> Result<Vec<DataSet>, FilesError> {
    let entries = entries_of(folder)?;
    let mut sets = multi_parts(folder, &entries)?;
    if sets.is_empty() && entries.iter().any(|name| name == names.append_file()) {
        sets.push(MultiPart::read(folder, names.append_file(), &entries)?);
    }
    Ok(sets.into_iter().map(DataSet::MultiPart).collect())
}

/// One set for each manifest, and one for each prefix of files that no manifest accounts for.
pub(crate) fn multi_parts(
    folder: &Path,
    entries: &[Vec<u8>],
) -> Result<Vec<MultiPart>, FilesError> {
    let mut sets = Vec::new();
    for prefix in entries
        .iter()
        .filter_map(|name| name.strip_suffix(MANIFEST_ENDING))
    {
        sets.push(MultiPart::read(folder, prefix, entries)?);
    }
    let is_claimed = |name: &[u8], prefix: &[u8]| {
        sets.iter()
            .any(|files| files.prefix == prefix || files.has(name))
    };
    let unclaimed = entries.iter().filter_map(|name| {
        let (prefix, ..) = split_name(name)?;
        (!is_claimed(name, prefix)).then_some(prefix)
    });
    for prefix in unclaimed.collect::<BTreeSet<_>>() {
        sets.push(MultiPart::read(folder, prefix, entries)?);
    }
    // Other programs write `*.manifest` files too.
    sets.retain(|files| {
        !files.parts.is_empty()
            || files.manifest == ManifestState::Whole
            || files.prefix.ends_with(b".aof")
    });
    Ok(sets)
}

/// The names in a folder, sorted.
pub(crate) fn entries_of(folder: &Path) -> Result<Vec<Vec<u8>>, FilesError> {
    let mut names = Vec::new();
    for entry in fs::read_dir(folder).map_err(FilesError::io(folder))? {
        let name = entry
            .map_err(FilesError::io(folder))?
            .file_name()
            .into_vec();
        if !name.starts_with(b"._") && !name.starts_with(b"temp-") && name != b"__MACOSX" {
            names.push(name);
        }
    }
    names.sort();
    Ok(names)
}

pub(crate) fn without_compression(name: &[u8]) -> &[u8] {
    let endings: [&[u8]; 3] = [b".gz", b".zst", b".zstd"];
    endings
        .iter()
        .find_map(|ending| name.strip_suffix(*ending))
        .unwrap_or(name)
}
