//! What a start knows. [`Directory::observe`] is the only code of a start that reads a marker, and it
//! changes nothing.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use holdfast_config::Config;
use holdfast_engine::level::FormatLevel;

use super::questions::Survey;
use crate::migration::import;
use crate::raft_group::peer_options::{Findings, is_applicant};
use crate::storage::data_files::{self, LOG_DIRECTORY};
use crate::storage::identity::{self, Identity, IdentityError, failed};
use crate::storage::marker::{Marker, Markers};
use crate::storage::{newer, set_aside};

/// The markers that describe a directory whose files were set aside, and so stay in it.
pub(super) const STAYING: [Marker; 2] = [Marker::REJOINED, Marker::REPLACEMENT];

/// All that a decision depends on. An answer is `None` until its question has been asked.
#[derive(Clone, Debug, Default)]
pub(super) struct Facts {
    pub(super) role: Role,
    pub(super) flags: Flags,
    /// As the start has found it.
    pub(super) directory: Directory,
    /// Whether the source of `--import` is there, or why not.
    pub(super) source: Option<Result<(), String>>,
    /// Whether the backup location has a backup, or why that is unknown.
    pub(super) backup: Option<Result<bool, String>>,
    /// The peers that have answered.
    pub(super) peers: Option<Survey>,
}

/// What the lasting options make of the node.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Role {
    /// The number of nodes in `cluster`.
    pub(super) listed_count: usize,
    pub(super) has_self_repair: bool,
    /// It can ask for its own repair.
    pub(super) is_applicant: bool,
    pub(super) has_backup_location: bool,
}

/// The flags for one start, and `replicaof`.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Flags {
    pub(super) rejoin: bool,
    pub(super) force: bool,
    pub(super) accept_loss: bool,
    pub(super) import: bool,
    pub(super) export: bool,
    pub(super) replicaof: bool,
}

/// The state of a data directory. The default is an empty one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(in crate::server) struct Directory {
    pub(super) identity: Stored,
    pub(in crate::server) markers: Markers,
    pub(super) staging: Staging,
    /// It has files of a node, other than [`STAYING`].
    pub(super) has_files: bool,
    /// Its format level, if that is below the oldest that this version writes.
    pub(super) old_level: Option<u32>,
    /// Its last import was the one that the flags ask for.
    pub(super) has_same_import: bool,
    /// Without an identity: the name of a file or folder with another server's data.
    pub(super) foreign_data: Option<String>,
    /// The newest set-aside folder with the data of a node.
    pub(super) earlier_data: Option<PathBuf>,
    /// The note of [`Marker::REPLICA`].
    pub(super) primary: Option<String>,
    pub(super) findings: Findings,
}

/// What the identity file says.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) enum Stored {
    #[default]
    Nothing,
    /// It is damaged, or missing beside a log.
    Unusable,
    /// The node has never been in a cluster.
    Unjoined,
    Member,
    /// `--force-new-cluster` has taken the node out of its cluster.
    Former,
}

/// On whose behalf files are about to be set aside, or have been in part.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) enum Staging {
    #[default]
    Nobody,
    Rejoin,
    /// The cluster has removed this directory.
    Repair,
}

impl Facts {
    /// The facts that the options give, with an empty directory.
    pub(super) fn of(config: &Config) -> Self {
        let role = Role {
            listed_count: config.cluster.len(),
            has_self_repair: config.repairs_itself(),
            is_applicant: is_applicant(config),
            has_backup_location: config.backup_location.is_some(),
        };
        let flags = Flags {
            rejoin: config.once.rejoin,
            force: config.once.force_new_cluster,
            accept_loss: config.once.accept_data_loss,
            import: config.once.import.is_some(),
            export: config.once.export.is_some(),
            replicaof: config.redis_replication.primary.is_some(),
        };
        Self {
            role,
            flags,
            ..Self::default()
        }
    }
}

impl Role {
    pub(super) const fn is_member(self) -> bool {
        self.listed_count > 0
    }
}

impl Directory {
    /// Looks at the configured directory.
    ///
    /// # Errors
    /// It cannot be read, belongs to another node, or has files of a newer version. No flag gets past these.
    pub(in crate::server) fn observe(config: &Config) -> Result<Self, IdentityError> {
        let dir = &config.dir;
        if let Some((path, source)) = newer::find(dir, &config.dump_file) {
            return Err(IdentityError::Newer { path, source });
        }
        let mut found = Self::of_node(dir, config.node_id)?;
        found.staging = staging(dir).map_err(failed("list", dir))?;
        found.has_files = !files_to_move(config)?.is_empty();
        if !matches!(found.identity, Stored::Nothing | Stored::Unusable) {
            let level = identity::format_level(dir)?;
            found.old_level = (level < FormatLevel::OLDEST_WRITTEN).then_some(level.0);
        }
        let note = fs::read(Marker::IMPORTED.path(dir));
        found.has_same_import = note.is_ok_and(|note| import::is_named_by(&note, config));
        if found.identity == Stored::Nothing {
            found.foreign_data = identity::foreign_data(dir)?;
        }
        found.earlier_data = earlier_data(dir);
        let note = |marker: Marker| marker.note(dir).map_err(failed("read", &marker.path(dir)));
        found.primary = note(Marker::REPLICA)?.filter(|it| !it.is_empty());
        found.findings = Findings {
            copy: note(Marker::CLUSTER_COPY)?,
            forced_out: note(Marker::FORCED_OUT)?,
        };
        Ok(found)
    }

    /// Only the identity and the markers.
    fn of_node(dir: &Path, node_id: Option<u64>) -> Result<Self, IdentityError> {
        let identity = match Identity::load(dir, node_id) {
            Err(error @ IdentityError::OtherNode { .. }) => return Err(error),
            Ok(None) if !dir.join(LOG_DIRECTORY).exists() => Stored::Nothing,
            Ok(None) | Err(_) => Stored::Unusable,
            Ok(Some(it)) if it.cluster_id.is_some() => Stored::Member,
            Ok(Some(it)) if it.former_cluster_id.is_some() => Stored::Former,
            Ok(Some(_)) => Stored::Unjoined,
        };
        Ok(Self {
            identity,
            markers: Markers::read(dir).map_err(failed("read", dir))?,
            ..Self::default()
        })
    }

    pub(super) const fn has(&self, marker: Marker) -> bool {
        self.markers.has(marker)
    }

    /// Whether it has neither joined a cluster nor served alone.
    pub(super) const fn is_new(&self) -> bool {
        match self.identity {
            Stored::Nothing => true,
            // Releases up to 0.4.0 did not mark a directory that `--rejoin` had emptied.
            Stored::Unjoined => {
                (self.has(Marker::UNUSED) || self.has(Marker::REJOINED)) && !self.has(Marker::COPY)
            }
            Stored::Unusable | Stored::Member | Stored::Former => false,
        }
    }
}

/// The node's files, except [`STAYING`].
pub(super) fn files_to_move(config: &Config) -> Result<Vec<PathBuf>, IdentityError> {
    let staying = STAYING.map(|it| it.path(&config.dir));
    let mut paths = data_files::list(config).map_err(failed("list", &config.dir))?;
    paths.retain(|path| !staying.contains(path));
    Ok(paths)
}

fn staging(dir: &Path) -> io::Result<Staging> {
    let folder = set_aside::staging_folder(dir);
    if !folder.exists() || folder.read_dir()?.next().is_none() {
        return Ok(Staging::Nobody);
    }
    Ok(match set_aside::is_of_repair(Markers::read(&folder)?) {
        true => Staging::Repair,
        false => Staging::Rejoin,
    })
}

fn earlier_data(dir: &Path) -> Option<PathBuf> {
    let is_new = |folder: &Path| Directory::of_node(folder, None).is_ok_and(|it| it.is_new());
    let mut folders = set_aside::folders(dir).ok()?.into_iter();
    folders.rfind(|it| it.join(LOG_DIRECTORY).is_dir() && !is_new(it))
}
