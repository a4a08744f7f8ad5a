//! Groups of related options, which are fields of [`Config`](crate::Config).

use std::path::PathBuf;
use std::time::Duration;

use holdfast_net::{Address, Stream};
use holdfast_wal::Method;

use crate::{ExportOptions, Renames, file};

/// Who may use commands that look into the process or stop it: `enable-debug-command`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Permission {
    /// Nobody.
    #[default]
    No,
    /// Clients on this machine.
    Local,
    /// Everybody.
    Yes,
}

impl Permission {
    /// Whether the client on this connection has the permission.
    pub fn allows(self, stream: &Stream) -> bool {
        match self {
            Self::Yes => true,
            Self::Local => stream.peer().is_none_or(|peer| peer.ip().is_loopback()),
            Self::No => false,
        }
    }
}

/// A snapshot is due after more than so many seconds, if so much has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SavePoint {
    /// Seconds since the last one.
    pub seconds: i64,
    /// Changes since the last one.
    pub changes: u64,
}

impl SavePoint {
    /// Reads pairs of seconds and changes.
    pub(crate) fn read(text: &[u8]) -> Vec<Self> {
        let text = String::from_utf8_lossy(text);
        let words: Vec<&str> = text.split_whitespace().collect();
        let (pairs, _) = words.as_chunks::<2>();
        let point = |[seconds, changes]: &[&str; 2]| {
            Some(Self {
                seconds: seconds.parse().ok()?,
                changes: changes.parse().ok()?,
            })
        };
        pairs.iter().filter_map(point).collect()
    }
}

/// What the configuration says of users.
#[derive(Clone, Debug, Default)]
pub struct AclOptions {
    /// Lines of the file that define them.
    pub user_lines: Vec<file::Line>,
    /// `aclfile`: where they are defined, in place of `user` lines.
    pub file: Option<PathBuf>,
    /// `acl-pubsub-default`.
    pub channel_default: ChannelDefault,
    /// `acllog-max-len`.
    pub log_length_max: usize,
    /// `rename-command`, which holds for all of them.
    pub renames: Renames,
}

/// What users may do with channels about whom nothing is said (`acl-pubsub-default`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ChannelDefault {
    /// Nothing.
    #[default]
    None,
    /// Everything.
    All,
}

/// What is no option, and holds for one start.
#[derive(Clone, Debug, Default)]
pub struct ForThisStart {
    /// Serve although a part of the data is lost, if this node alone cannot without.
    pub accept_data_loss: bool,
    /// Put the data directory's content aside and join the cluster afresh.
    pub rejoin: bool,
    /// Make a new cluster of this node alone.
    pub force_new_cluster: bool,
    /// That was asked for, be it in vain.
    pub names_force: bool,
    /// What to import.
    pub import: Option<PathBuf>,
    /// Where to export to, before the process ends.
    pub export: Option<ExportOptions>,
}

/// How the log is written.
#[derive(Clone, Copy, Debug, Default)]
pub struct LogFiles {
    /// `wal-method`: how it reaches the disk.
    pub method: Method,
    /// `wal-segment-bytes`: the size of a file.
    pub segment_bytes: u64,
    /// `holdfast-log-recycled-bytes`: files that are used again, in bytes at most.
    pub recycled_bytes: u64,
}

/// Where files of the log are kept once snapshots hold what is in them.
#[derive(Clone, Debug, Default)]
pub struct LogArchive {
    /// `log-archive-dir`, if it is set.
    pub dir: Option<String>,
    /// `log-archive-bytes-max`, if there is a limit.
    pub bytes_max: Option<u64>,
}

/// What HOLDFAST EXPORT, HOLDFAST IMPORT and MIGRATE may do.
#[derive(Clone, Debug, Default)]
pub struct TransferOptions {
    /// `holdfast-files-dir`: where clients may have files written and read.
    pub dir: Option<String>,
    /// `holdfast-import-skips-modules`, which `--import` follows, too.
    pub skips_modules: bool,
    /// `holdfast-migrations-max`: MIGRATE commands under way at once.
    pub migrations_count_max: usize,
}

/// Where clients and other nodes are told to find this one.
#[derive(Clone, Debug, Default)]
pub struct Announced {
    /// `announce-ip`; empty for the one in `cluster`.
    pub host: String,
    /// `announce-port`; 0 for the one in `cluster`.
    pub port: u16,
    /// `announce-tls-port`; 0 for the one in `cluster`.
    pub tls_port: u16,
}

/// What one transaction may take.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TransactionLimits {
    /// `holdfast-transaction-bytes-max`: bytes of the commands that it queues.
    pub queued_bytes_max: usize,
    /// `holdfast-transaction-effects-max`: bytes of effects, beyond which it begins no further write.
    pub effects_bytes_max: usize,
}

/// What one script may take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScriptLimits {
    /// `holdfast-script-memory-max`: bytes that each of the two Lua states may use.
    pub memory_bytes_max: usize,
    /// `holdfast-script-steps-max`: steps of the interpreter; 0 for any number.
    pub steps_max: u64,
    /// `holdfast-script-effects-max`: bytes of effects.
    pub effects_bytes_max: usize,
}

impl Default for ScriptLimits {
    fn default() -> Self {
        Self {
            memory_bytes_max: 256 << 20,
            steps_max: 0,
            effects_bytes_max: 1 << 30,
        }
    }
}

/// How many followers a leader must hear from to take writes; 0 for any number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MinReplicas {
    /// `min-replicas-to-write`.
    pub count: usize,
    /// `min-replicas-max-lag`: seconds within which they must have answered; 0 asks for no followers at all.
    pub lag_seconds: u64,
}

/// Whether a snapshot is taken before the process ends. The log holds all that was acknowledged in any case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LastSnapshot {
    /// None is.
    None,
    /// The process ends even if it fails.
    Tried,
    /// The process stays if it fails.
    Required,
}

impl LastSnapshot {
    /// By SHUTDOWN's flags SAVE and FORCE.
    pub const fn by_flags(saves: bool, is_forced: bool) -> Self {
        match (saves, is_forced) {
            (false, _) => Self::None,
            (true, true) => Self::Tried,
            (true, false) => Self::Required,
        }
    }

    pub(crate) fn of(flags: &str) -> Self {
        let has = |flag| flags.split(' ').any(|word| word == flag);
        Self::by_flags(has("save"), has("force"))
    }
}

/// Redis's own replication, in both directions.
#[derive(Clone, Debug, Default)]
pub struct RedisReplication {
    /// `repl-ping-replica-period`: seconds between two signs of life to a Redis replica.
    pub ping_seconds: u64,
    /// `replicaof`.
    pub primary: Option<Address>,
    /// `bind-source-addr`.
    pub source: Option<String>,
    /// `masteruser`; empty for the default user.
    pub user: Vec<u8>,
    /// `masterauth`; empty for none.
    pub password: Vec<u8>,
    /// `repl-timeout`: for how long the primary may be silent.
    pub timeout: Duration,
    /// `replica-serve-stale-data`.
    pub serves_stale_data: bool,
}

/// What is done about nodes that are slow or behind.
#[derive(Clone, Copy, Debug, Default)]
pub struct Laggards {
    /// `holdfast-transfer-rate-limit`, in bytes a second; 0 for none.
    pub transfer_rate_bytes_max: u64,
    /// `holdfast-lagging-log-bytes-max`.
    pub lagging_log_bytes_max: u64,
    /// `holdfast-leader-sync-max`: a leader hands over when a sync takes longer; zero for never.
    pub leader_sync_max: Duration,
}
