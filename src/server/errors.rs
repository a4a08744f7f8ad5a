//! Why a node cannot start.

use std::io;
use std::path::PathBuf;

use holdfast_net::bind::BindError;
use holdfast_net::tls::TlsError;
use holdfast_raft::RaftError;
use holdfast_wal::WalError;
use rustix::io::Errno;
use thiserror::Error;

use super::start::Failure;
use crate::client::acl::configured::UserConfigError;
use crate::storage::identity::IdentityError;
use crate::storage::snapshot::{InstallError, reader};

/// Why the server could not start.
#[derive(Debug, Error)]
pub enum ServerError {
    /// The data directory cannot be used.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The log cannot be used.
    #[error(transparent)]
    Raft(#[from] RaftError),
    /// The log is damaged.
    #[error("{source}; nothing was changed; look at it with `holdfast-doctor check {}`; import a backup into a new directory, or abandon the damaged part: with --accept-data-loss on a single node, or with --rejoin if the other nodes have a quorum; the last survivor of a cluster needs --force-new-cluster --accept-data-loss (docs/runbooks/lost-disk.md#lost-quorum)", path.display())]
    Log {
        /// The log's directory.
        path: PathBuf,
        /// The damage.
        source: RaftError,
    },
    /// Even with `--accept-data-loss` there is no intact data to start from.
    #[error("cannot recover with --accept-data-loss: no intact snapshot or log to start from: {0}")]
    Beyond(Box<ServerError>),
    /// A listener cannot be opened.
    #[error("cannot listen on {address}: {source}")]
    Listen {
        /// The address.
        address: String,
        /// The cause.
        source: io::Error,
    },
    /// There is no port and no Unix socket.
    #[error("no client could connect: `port` and `tls-port` are 0, and there is no `unixsocket`")]
    Nowhere,
    /// The configured users are invalid.
    #[error(transparent)]
    Users(#[from] UserConfigError),
    /// `--export` was given for a directory that no node has used.
    #[error("{} holds no Holdfast data: name the data directory with --dir", .0.display())]
    NothingToExport(PathBuf),
    /// An earlier import was interrupted.
    #[error("an import into {} was not finished: start with --import or --replicaof again, or remove the directory", .0.display())]
    Unfinished(PathBuf),
    /// A `--rejoin` was interrupted while it moved the node's files.
    #[error("an earlier --rejoin on {} was interrupted: start with --rejoin again to finish it", .0.display())]
    UnfinishedRejoin(PathBuf),
    /// The data directory cannot be changed.
    #[error("cannot write to the data directory: {0}")]
    Directory(io::Error),
    /// `dbfilename` names a file that the node did not leave there.
    #[error(
        "{} is not this node's own, and would not be loaded; move it out of the directory to start with the node's \
         data, or start on an empty directory with --import and its path to use its data",
        .0.display()
    )]
    ForeignDump(PathBuf),
    /// The snapshots cannot be listed.
    #[error("cannot list the snapshots in {}: {source}", path.display())]
    Snapshots {
        /// The data directory.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The snapshot cannot be used.
    #[error("{}: {source}; nothing was changed; look at it with `holdfast-doctor check {}`; on a single node, import a backup into a new directory; on a member of a cluster, use --rejoin (docs/runbooks/lost-disk.md#damaged-disk)", path.display(), path.display())]
    Snapshot {
        /// The snapshot's file.
        path: PathBuf,
        /// The reason.
        source: InstallError,
    },
    /// The snapshot is intact, but has keys in this database, which is beyond `databases`.
    #[error(
        "the snapshot has keys in database {0}, which this node does not have: raise `databases`"
    )]
    TooFewDatabases(u64),
    /// TLS is configured but cannot be set up.
    #[error("TLS: {0}")]
    Tls(#[from] TlsError),
    /// The cluster options are invalid, or conflict with other options.
    #[error("{0}")]
    Cluster(String),
    /// The async runtime cannot be created.
    #[error("cannot start the async runtime: {0}")]
    Runtime(io::Error),
}

impl From<BindError> for ServerError {
    fn from(BindError { address, source }: BindError) -> Self {
        Self::Listen { address, source }
    }
}

impl ServerError {
    /// The error for a snapshot that failed to load. An unknown database number may itself be
    /// corruption, so the file is checked before the configuration is blamed.
    pub(super) fn of_snapshot(path: PathBuf, source: InstallError) -> Self {
        match source {
            InstallError::Database(number) => match reader::check(&path, reader::ReadMode::Start) {
                Ok(()) => Self::TooFewDatabases(number),
                Err(source) => Self::Snapshot { path, source },
            },
            source => Self::Snapshot { path, source },
        }
    }

    /// Whether the stored data is at fault, so that starting from other files may help.
    pub(super) const fn is_damage(&self) -> bool {
        matches!(self, Self::Log { .. } | Self::Snapshot { .. })
    }

    /// What kind of failure this is for the next start.
    pub(super) fn failure(&self) -> Failure {
        match self {
            _ if self.is_damage() => Failure::Damage,
            Self::Raft(error) if is_bad_sector(error) => Failure::Damage,
            Self::Raft(_) => Failure::UnusableLog,
            _ => Failure::Other,
        }
    }
}

fn is_bad_sector(error: &RaftError) -> bool {
    let RaftError::Log { source, .. } = error else {
        return false;
    };
    let cause = source.downcast_ref::<WalError>();
    matches!(cause, Some(WalError::Io { source, .. }) if Errno::from_io_error(source) == Some(Errno::IO))
}
