//! The identity file, which ties a data directory to one node and one cluster and is checked at
//! every start. Its version is the directory's format level, so an older release refuses it.
//!
//! A directory with a log but without a valid identity is refused, and never treated as new. See
//! "Node identity and bootstrap" in `docs/internals/invariants.md`. `holdfast_metadata` has its format.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use holdfast_engine::level::{FormatLevel, NewerFormat, newer_identity};
use holdfast_metadata::{IDENTITY_FILE, IdentityFields, IdentityText};
use holdfast_wal::durable;
use thiserror::Error;

use crate::platform::random::random_u64;
use crate::storage::data_files::LOG_DIRECTORY;

pub(crate) use holdfast_metadata::parse_id as parse_hex;

const TEMPORARY: &str = "identity.new";

/// The id of a new node without `node-id`.
pub(crate) const DEFAULT_NODE_ID: u64 = 1;
/// The prefix of the folders that `--rejoin` moves the node's files to.
pub(crate) const SET_ASIDE_PREFIX: &str = "set-aside-";

/// What to do about an identity file that is damaged or missing.
const REMEDY: &str = "on a single node, put back a copy of that file alone, or import a backup into a new directory; \
    replace a member of a cluster: start it with --rejoin, then run RAFT REPLACE (docs/runbooks/lost-disk.md#damaged-disk)";

/// The contents of the identity file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// This node's id in its cluster.
    pub(crate) node_id: u64,
    /// Random per data directory; every segment of its log carries it.
    pub log_id: [u8; 16],
    /// The seed of the keyspace's hash: part of the replicated state.
    pub(crate) hash_seed: u64,
    /// The node's cluster, once it has joined one.
    pub cluster_id: Option<[u8; 16]>,
    /// The node's cluster before `--force-new-cluster`.
    pub former_cluster_id: Option<[u8; 16]>,
}

/// The node or cluster that a log and its snapshots belong to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Owner {
    /// The id of this data directory's log.
    pub(crate) log_id: [u8; 16],
    /// The node's cluster.
    pub(crate) cluster_id: Option<[u8; 16]>,
    /// The node's previous cluster, whose snapshots remain valid here.
    pub(crate) former_cluster_id: Option<[u8; 16]>,
}

impl Owner {
    /// The id that new snapshots carry. In a cluster it is the cluster's, so that members can
    /// exchange snapshots.
    pub(crate) fn name(&self) -> [u8; 16] {
        self.cluster_id.unwrap_or(self.log_id)
    }

    /// Whether a snapshot with this id belongs to this log. A snapshot may predate the cluster.
    pub(crate) fn has_name(&self, name: [u8; 16]) -> bool {
        name == self.log_id || [self.cluster_id, self.former_cluster_id].contains(&Some(name))
    }
}

/// Why a data directory cannot be used.
#[derive(Debug, Error)]
pub enum IdentityError {
    /// An I/O error.
    #[error("cannot {doing} {}: {source}", path.display())]
    Io {
        /// The operation that failed.
        doing: &'static str,
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The identity file is corrupt.
    #[error("{} is damaged: {expected} expected in line {line}, found {found:?}; {REMEDY}", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The line number, starting at 1.
        line: usize,
        /// What the line should contain.
        expected: &'static str,
        /// What the line contains.
        found: String,
    },
    /// A newer version wrote this file of the directory.
    #[error("{}: {source}; nothing was changed", path.display())]
    Newer {
        /// The file.
        path: PathBuf,
        /// Its format.
        source: NewerFormat,
    },
    /// The directory belongs to another node.
    #[error("{} belongs to node {found}, not to node {expected} (node-id)", path.display())]
    OtherNode {
        /// The file.
        path: PathBuf,
        /// The configured `node-id`.
        expected: u64,
        /// The stored node id.
        found: u64,
    },
    /// The configured directory is not there.
    #[error("the data directory {} does not exist; check `dir` and its volume, or create the directory for a new node", .0.display())]
    NoDirectory(PathBuf),
    /// Another process has locked the directory.
    #[error("{} is in use by another process", .0.display())]
    InUse(PathBuf),
    /// A new directory contains another server's data.
    #[error("{} holds data of another server ({found}): add `--import {}` to load it, or name another directory with `--dir`", .dir.display(), .dir.display())]
    Foreign {
        /// The directory.
        dir: PathBuf,
        /// The name of the file or folder with that data.
        found: String,
    },
    /// The directory has a log but no identity file.
    #[error("{} holds a log but no identity file; {REMEDY}", .0.display())]
    Missing(PathBuf),
}

/// The identity file of a data directory.
pub(crate) fn path(dir: &Path) -> PathBuf {
    dir.join(IDENTITY_FILE)
}

/// The format level of a data directory. Without an identity file it is 1.
///
/// # Errors
/// The file is invalid or cannot be read.
pub(crate) fn format_level(dir: &Path) -> Result<FormatLevel, IdentityError> {
    Ok(Identity::read(dir)?.map_or(FormatLevel::ONE, |(_, level)| level))
}

/// Raises the format level of a data directory durably.
///
/// # Errors
/// The identity file is missing or invalid, or cannot be replaced.
pub(crate) fn raise_format_level(dir: &Path, level: FormatLevel) -> Result<(), IdentityError> {
    let stored = Identity::read(dir)?;
    let (identity, current) = stored.ok_or_else(|| IdentityError::Missing(dir.to_owned()))?;
    identity.store_at(dir, level.max(current))
}

/// Whether a file in the data directory is the identity, judged by its name.
pub(crate) fn is_own_name(name: &str) -> bool {
    [IDENTITY_FILE, TEMPORARY].contains(&name)
}

/// The name of a file or folder in a new data directory with data that Redis or Valkey would load.
///
/// # Errors
/// The directory cannot be read.
pub(crate) fn foreign_data(dir: &Path) -> Result<Option<String>, IdentityError> {
    let is_data = |path: &Path| {
        let extension = path.extension().and_then(|extension| extension.to_str());
        matches!(extension, Some("rdb" | "aof" | "manifest"))
    };
    let entries = |dir: &Path| -> io::Result<Vec<PathBuf>> {
        let paths = fs::read_dir(dir)?.map(|entry| entry.map(|entry| entry.path()));
        paths.collect()
    };
    for path in entries(dir).map_err(failed("read", dir))? {
        let holds_data = if !path.is_dir() {
            is_data(&path)
        } else if is_set_aside(&path) || path.ends_with("lost+found") {
            false
        } else {
            match entries(&path) {
                Ok(inner) => inner.iter().any(|inner| is_data(inner)),
                // Ignore another user's folder, unless it has the name that Redis uses.
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                    path.ends_with("appendonlydir")
                }
                Err(error) => return Err(failed("read", &path)(error)),
            }
        };
        if holds_data {
            let found = path.file_name().unwrap_or_default();
            return Ok(Some(found.to_string_lossy().into_owned()));
        }
    }
    Ok(None)
}

impl Identity {
    /// Whether the directory has an identity file.
    pub(crate) fn exists(dir: &Path) -> bool {
        dir.join(IDENTITY_FILE).exists()
    }

    /// The owner of the directory's log and snapshots.
    pub(crate) fn owner(&self) -> Owner {
        Owner {
            log_id: self.log_id,
            cluster_id: self.cluster_id,
            former_cluster_id: self.former_cluster_id,
        }
    }

    /// Reads the directory's identity, or creates one for a new directory. `node_id` is the
    /// configured id, if any.
    ///
    /// # Errors
    /// See [`IdentityError`]. Nothing was changed.
    #[cfg(test)]
    fn load_or_create(dir: &Path, node_id: Option<u64>) -> Result<Self, IdentityError> {
        Self::load_or_create_at(dir, node_id, FormatLevel::ONE)
    }

    /// Like [`Self::load_or_create`], but a new directory gets this format level.
    pub(crate) fn load_or_create_at(
        dir: &Path,
        node_id: Option<u64>,
        level: FormatLevel,
    ) -> Result<Self, IdentityError> {
        match Self::load(dir, node_id)? {
            Some(identity) => Ok(identity),
            None => Self::create(dir, node_id.unwrap_or(DEFAULT_NODE_ID), level),
        }
    }

    /// Reads the identity of a directory that must have one.
    pub(crate) fn load_existing(dir: &Path) -> Result<Self, IdentityError> {
        Self::load(dir, None)?.ok_or_else(|| IdentityError::Missing(dir.to_owned()))
    }

    /// Reads the directory's identity, if it has one.
    pub(crate) fn load(dir: &Path, node_id: Option<u64>) -> Result<Option<Self>, IdentityError> {
        let Some((identity, _)) = Self::read(dir)? else {
            return Ok(None);
        };
        match node_id {
            Some(expected) if expected != identity.node_id => Err(IdentityError::OtherNode {
                path: path(dir),
                expected,
                found: identity.node_id,
            }),
            _ => Ok(Some(identity)),
        }
    }

    fn read(dir: &Path) -> Result<Option<(Self, FormatLevel)>, IdentityError> {
        let path = path(dir);
        match fs::read(&path) {
            Ok(bytes) => match newer_identity(&bytes) {
                Some(source) => Err(IdentityError::Newer { path, source }),
                None => Self::parse(&bytes, &path).map(Some),
            },
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(failed("read", &path)(error)),
        }
    }

    fn create(dir: &Path, node_id: u64, level: FormatLevel) -> Result<Self, IdentityError> {
        if dir.join(LOG_DIRECTORY).exists() {
            return Err(IdentityError::Missing(dir.to_owned()));
        }
        let mut log_id = [0; 16];
        let (high, low) = log_id.split_at_mut(8);
        high.copy_from_slice(&random_u64().to_le_bytes());
        low.copy_from_slice(&random_u64().to_le_bytes());
        let identity = Self {
            node_id,
            log_id,
            hash_seed: random_u64(),
            cluster_id: None,
            former_cluster_id: None,
        };
        identity.store_at(dir, level)?;
        Ok(identity)
    }

    /// Leaves the cluster. Once this is stored, the node bootstraps a cluster with a new id.
    pub(crate) fn leave_cluster(&mut self) {
        self.former_cluster_id = self.cluster_id.take().or(self.former_cluster_id);
    }

    /// Replaces the identity file atomically and durably, and keeps its format level.
    ///
    /// # Errors
    /// An I/O error. The file then holds either the old or the new identity. That of another directory,
    /// which has taken this one's path, is never replaced.
    pub(crate) fn store(&self, dir: &Path) -> Result<(), IdentityError> {
        match Self::read(dir)? {
            Some((stored, level)) if stored.log_id == self.log_id => self.store_at(dir, level),
            Some(_) => {
                let cause = io::Error::other("it belongs to another data directory");
                Err(failed("replace", &path(dir))(cause))
            }
            None => self.store_at(dir, FormatLevel::ONE),
        }
    }

    pub(crate) fn store_at(&self, dir: &Path, level: FormatLevel) -> Result<(), IdentityError> {
        let text = self.text(level);
        durable::replace(
            &dir.join(IDENTITY_FILE),
            &dir.join(TEMPORARY),
            text.as_bytes(),
        )
        .map_err(|error| failed(error.doing, &error.path)(error.source))
    }

    fn text(&self, level: FormatLevel) -> String {
        let fields = IdentityFields {
            level,
            node_id: self.node_id,
            log_id: self.log_id,
            hash_seed: self.hash_seed,
            cluster_id: self.cluster_id,
            former_cluster_id: self.former_cluster_id,
        };
        fields.to_text()
    }

    fn parse(bytes: &[u8], path: &Path) -> Result<(Self, FormatLevel), IdentityError> {
        let text = IdentityText(String::from_utf8_lossy(bytes).into_owned());
        let fields = text.parse().map_err(|line| IdentityError::Damaged {
            path: path.to_owned(),
            line: line.number,
            expected: line.expected,
            found: line.found,
        })?;
        let identity = Self {
            node_id: fields.node_id,
            log_id: fields.log_id,
            hash_seed: fields.hash_seed,
            cluster_id: fields.cluster_id,
            former_cluster_id: fields.former_cluster_id,
        };
        Ok((identity, fields.level))
    }
}

/// Whether a folder holds the files that an earlier `--rejoin` set aside.
fn is_set_aside(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default();
    name.as_encoded_bytes()
        .starts_with(SET_ASIDE_PREFIX.as_bytes())
}

pub(crate) fn failed(doing: &'static str, path: &Path) -> impl Fn(io::Error) -> IdentityError {
    let path = path.to_owned();
    move |source| IdentityError::Io {
        doing,
        path: path.clone(),
        source,
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn a_directory_keeps_its_identity() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let first = Identity::load_or_create(dir.path(), None).expect("made");
        assert_eq!(
            Identity::load_or_create(dir.path(), None).expect("read"),
            first
        );
    }

    #[test]
    fn the_format_level_outlasts_other_changes_and_never_falls() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let mut identity = Identity::load_or_create(dir.path(), None).expect("made");
        assert_eq!(format_level(dir.path()).expect("read"), FormatLevel::ONE);
        raise_format_level(dir.path(), FormatLevel::NEWEST).expect("written");
        identity.cluster_id = Some([1; 16]);
        identity.store(dir.path()).expect("written");
        raise_format_level(dir.path(), FormatLevel::ONE).expect("written");
        let stored = Identity::read(dir.path()).expect("read");
        assert_eq!(stored, Some((identity, FormatLevel::NEWEST)));
    }

    #[test]
    fn another_servers_data_is_found() {
        for (name, is_data) in [
            ("dump.rdb", true),
            ("appendonly.aof", true),
            ("appendonlydir/appendonly.aof.manifest", true),
            ("redis.conf", false),
            ("lost+found/dump.rdb", false),
            ("set-aside-1/dump.rdb", false),
            ("notes/readme.txt", false),
        ] {
            let dir = tempfile::tempdir().expect("a temporary directory");
            let path = dir.path().join(name);
            fs::create_dir_all(path.parent().expect("a parent")).expect("made");
            fs::write(&path, b"x").expect("written");
            let found = foreign_data(dir.path()).expect("read");
            assert_eq!(found.is_some(), is_data, "{name}");
        }
    }

    #[test]
    fn the_identity_of_another_directory_is_not_replaced() {
        let dirs = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
        let [own, other] =
            (dirs.each_ref()).map(|it| Identity::load_or_create(it.path(), None).expect("made"));
        own.store(dirs[1].path()).expect_err("refused");
        assert_eq!(
            Identity::load_existing(dirs[1].path()).expect("read"),
            other
        );
    }

    #[test]
    fn a_changed_byte_is_refused_wherever_it_is() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        Identity::load_or_create(dir.path(), None).expect("made");
        let path = dir.path().join(IDENTITY_FILE);
        let whole = fs::read(&path).expect("read");
        for at in 0..whole.len() {
            let mut damaged = whole.clone();
            damaged[at] ^= 1;
            fs::write(&path, &damaged).expect("written");
            assert!(
                Identity::load_or_create(dir.path(), None).is_err(),
                "byte {at}"
            );
        }
    }

    #[test]
    fn a_log_without_an_identity_is_not_an_empty_directory() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        fs::create_dir(dir.path().join("wal")).expect("made");
        assert_matches!(
            Identity::load_or_create(dir.path(), None),
            Err(IdentityError::Missing(_))
        );
    }

    #[test]
    fn another_nodes_directory_is_refused() {
        let dir = tempfile::tempdir().expect("a directory");
        Identity::load_or_create(dir.path(), Some(3)).expect("made");
        assert_matches!(
            Identity::load_or_create(dir.path(), Some(4)),
            Err(IdentityError::OtherNode { found: 3, .. })
        );
    }

    #[test]
    fn a_forced_cluster_accepts_the_snapshots_of_its_predecessor() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut identity = Identity::load_or_create(dir.path(), None).expect("made");
        identity.cluster_id = Some([1; 16]);
        identity.store(dir.path()).expect("written");
        identity.leave_cluster();
        identity.store(dir.path()).expect("written");
        let read = Identity::load_or_create(dir.path(), None).expect("read");
        assert_eq!(read, identity);
        let joined = Identity {
            cluster_id: Some([2; 16]),
            ..read
        };
        joined.store(dir.path()).expect("written");
        let owner = Identity::load_or_create(dir.path(), None)
            .expect("read")
            .owner();
        assert_eq!(owner.name(), [2; 16]);
        assert!(
            owner.has_name([1; 16]) && owner.has_name(joined.log_id) && !owner.has_name([3; 16])
        );
    }
}
