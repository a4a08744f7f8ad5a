//! Claims the data directory before the log is opened: takes the lock, and carries out `--rejoin`,
//! and plans `--force-new-cluster`.
//!
//! Nothing in the directory changes without the lock.

use std::fs::{File, TryLockError};
use std::path::Path;

use holdfast_config::Config;
use holdfast_engine::level::FormatLevel;
use holdfast_raft::{FormatLevels, InitialImport, PeerOptions};
use tracing::warn;

use super::force::{Force, Survey};
use super::start_flags::{self, GivenFlags};
use super::{ServerError, backup_guard, data_source, rejoin};
use crate::raft_group::peer_options::{self, Transport};
use crate::storage::data_files::LOG_DIRECTORY;
use crate::storage::identity::{self, Identity, IdentityError};
use crate::storage::newer;

/// Exclusive use of a data directory, until this value is dropped.
#[derive(Debug)]
pub(super) struct Claim {
    pub(super) identity: Identity,
    /// Raft's peer options, if `cluster` is set.
    pub(super) peers: Option<PeerOptions>,
    pub(super) format_levels: FormatLevels,
    pub(super) initial_import: InitialImport,
    pub(super) flags: GivenFlags,
    /// If this start forces a new cluster. `identity` has left the old one then, but not yet on the disk.
    pub(super) force: Option<Force>,
    _lock: File,
}

impl Claim {
    /// Claims the configured directory, and creates it if it does not exist.
    ///
    /// # Errors
    /// The directory is in use, belongs to another node or server, or contradicts the options.
    pub(super) fn acquire(
        config: &mut Config,
        open_peer_port: impl FnOnce(&Config, u16) -> Result<Transport, String>,
        survey: impl FnOnce(&Config, &Identity) -> Result<Survey, ServerError>,
    ) -> Result<Self, ServerError> {
        if config.once.export.is_some() && !Identity::exists(&config.dir) {
            return Err(ServerError::NothingToExport(config.dir.clone()));
        }
        if !Identity::exists(&config.dir) {
            holdfast_files::refuse_unmounted(&config.dir)
                .map_err(identity::failed("create", &config.dir))?;
        }
        let lock = lock(&config.dir)?;
        if let Some((path, source)) = newer::find(&config.dir, &config.dump_file) {
            return Err(IdentityError::Newer { path, source }.into());
        }
        // Before any marker changes. `--rejoin` may get past an identity that is merely damaged.
        if let Err(error @ IdentityError::OtherNode { .. }) =
            Identity::load(&config.dir, config.node_id)
        {
            return Err(error.into());
        }
        rejoin::continue_repair(config)?;
        let flags = GivenFlags::disarm(config);
        data_source::check_member(config)?;
        if config.once.rejoin {
            rejoin::run(config)?;
        } else {
            rejoin::refuse_unfinished(&config.dir)?;
        }
        if config.once.import.is_none() {
            identity::refuse_foreign_data(&config.dir)?;
        }
        start_flags::ignore_force_without_data(config)?;
        let expectation = backup_guard::check(config)?;
        // A new member gets its level from its cluster.
        let level = if config.cluster.is_empty() {
            FormatLevel::NEWEST
        } else {
            FormatLevel::ONE
        };
        let mut identity = Identity::load_or_create_at(&config.dir, config.node_id, level)?;
        let format_levels = format_levels(&config.dir)?;
        start_flags::ignore_repeated_force(config, &identity);
        let force = match config.once.force_new_cluster {
            true => Some(Force::plan(
                config,
                survey(config, &identity)?,
                &mut identity,
            )?),
            false => None,
        };
        let initial_import = data_source::initial_import(config);
        backup_guard::apply(config, expectation, &initial_import)?;
        let peers = peer_options::peers(
            config,
            &identity,
            &format_levels,
            &initial_import,
            open_peer_port,
        )
        .map_err(ServerError::Cluster)?;
        if identity.cluster_id.is_some() {
            data_source::refuse_export_of_member(config)?;
        }
        data_source::refuse_unfinished_import(config)?;
        Ok(Self {
            identity,
            peers,
            format_levels,
            initial_import,
            flags,
            force,
            _lock: lock,
        })
    }
}

/// For a directory that no node has used. A mistyped `dir`, or a relative one in another working
/// directory, would otherwise look like a database that has lost its data.
pub(super) fn warn_of_new_database(config: &Config) {
    let gets_data = !config.cluster.is_empty()
        || config.once.import.is_some()
        || config.redis_replication.primary.is_some();
    if !gets_data {
        warn!(
            dir = %config.dir.display(),
            "starting a new, empty database; if you expected data, stop the node, and check `dir` and the working directory"
        );
    }
}

fn format_levels(dir: &Path) -> Result<FormatLevels, IdentityError> {
    let (level, dir) = (identity::format_level(dir)?, dir.to_owned());
    let persist = move |level| {
        identity::raise_format_level(&dir, FormatLevel(level)).map_err(std::io::Error::other)
    };
    Ok(FormatLevels::new(level.0, Box::new(persist)))
}

/// Locks the directory itself. The log has its own lock, but may not exist yet or be about to be
/// set aside.
fn lock(dir: &Path) -> Result<File, IdentityError> {
    holdfast_wal::create_directory(dir).map_err(identity::failed("create", dir))?;
    let file = File::open(dir).map_err(identity::failed("open", dir))?;
    let is_in_use = match file.try_lock() {
        Err(TryLockError::WouldBlock) => true,
        // Network file systems cannot lock directories, and the doctor takes only the log's lock.
        Ok(()) | Err(TryLockError::Error(_)) => {
            let wal = dir.join(LOG_DIRECTORY);
            holdfast_wal::is_in_use(&wal).map_err(identity::failed("check the lock of", &wal))?
        }
    };
    if is_in_use {
        return Err(IdentityError::InUse(dir.to_owned()));
    }
    Ok(file)
}
