//! Groups of related options, which are fields of [`Config`](crate::Config).

use std::path::PathBuf;
use std::time::Duration;

use holdfast_net::{Address, Stream};
use holdfast_wal::Method;

use crate::{ExportOptions, Renames, file};

/// Who may use a protected command or option.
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

/// One pair of `save`: take a snapshot once both thresholds are reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SavePoint {
    /// Seconds since the last snapshot.
    pub seconds: i64,
    /// Changes since the last snapshot.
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

/// ACL options and configured users.
#[derive(Clone, Debug, Default)]
pub struct AclOptions {
    /// The `user` lines of the configuration file.
    pub user_lines: Vec<file::Line>,
    /// `aclfile`, the alternative to `user` lines.
    pub file: Option<PathBuf>,
    /// `acl-pubsub-default`.
    pub channel_default: ChannelDefault,
    /// `acllog-max-len`.
    pub log_length_max: usize,
    /// `rename-command`, which applies to all users.
    pub renames: Renames,
}

/// `acl-pubsub-default`: the channels that a new user may use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ChannelDefault {
    /// No channels.
    #[default]
    None,
    /// All channels.
    All,
}

/// Command-line flags that apply to one start only.
#[derive(Clone, Debug, Default)]
pub struct StartupFlags {
    /// `--accept-data-loss`: a single node starts even if part of its log is lost.
    pub accept_data_loss: bool,
    /// `--init`: create a new, empty cluster if all listed nodes are empty.
    pub init: bool,
    /// `--rejoin`: set the old data aside and join the cluster as an empty node.
    pub rejoin: bool,
    /// `--force-new-cluster`: form a new cluster with this node as its only member.
    pub force_new_cluster: bool,
    /// `--force-new-cluster` was given, even if it is ignored as a repeat.
    pub names_force: bool,
    /// `--import`.
    pub import: Option<PathBuf>,
    /// `--allow-loss`, for an import or an export.
    pub allows_loss: bool,
    /// `--export` and `--target`.
    pub export: Option<ExportOptions>,
}

/// Options for log segments.
#[derive(Clone, Copy, Debug, Default)]
pub struct LogFiles {
    /// `wal-method`.
    pub method: Method,
    /// `wal-segment-bytes`.
    pub segment_bytes: u64,
    /// `holdfast-log-recycled-bytes`.
    pub recycled_bytes: u64,
}

/// The limits of the default history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HistoryLimits {
    /// `holdfast-history-seconds`; zero turns the history off.
    pub window: Duration,
    /// `holdfast-history-bytes-max`.
    pub(crate) size: SizeLimit,
    /// `holdfast-history-free-bytes-min`.
    pub(crate) free: SizeLimit,
}

/// A size limit that may depend on the file system.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum SizeLimit {
    #[default]
    None,
    Bytes(u64),
    Percent(u64),
}

impl HistoryLimits {
    /// The size limit on a file system of this size, if there is one. A file system may report a size of 0.
    pub fn bytes_max(self, disk_bytes: u64) -> Option<u64> {
        self.size.bytes(disk_bytes)
    }

    /// The space to leave free on a file system of this size.
    pub fn free_bytes_min(self, disk_bytes: u64) -> u64 {
        self.free.bytes(disk_bytes).unwrap_or(0)
    }
}

impl SizeLimit {
    fn bytes(self, disk_bytes: u64) -> Option<u64> {
        match self {
            Self::None => None,
            Self::Bytes(bytes) => Some(bytes),
            Self::Percent(percent) => (disk_bytes > 0).then(|| disk_bytes / 100 * percent),
        }
    }
}

/// Options for the archive of log segments that snapshots cover.
#[derive(Clone, Debug, Default)]
pub struct LogArchive {
    /// `log-archive-dir`, if it is set.
    pub dir: Option<String>,
    /// `log-archive-bytes-max`, if there is a limit.
    pub bytes_max: Option<u64>,
}

/// Options for HOLDFAST EXPORT, HOLDFAST IMPORT and MIGRATE.
#[derive(Clone, Debug, Default)]
pub struct TransferOptions {
    /// `holdfast-files-dir`, if it is set.
    pub dir: Option<String>,
    /// `holdfast-import-skips-modules`, which also applies to `--import`.
    pub skips_modules: bool,
    /// `holdfast-migrations-max`.
    pub migrations_count_max: usize,
}

/// The address that this node advertises.
#[derive(Clone, Debug, Default)]
pub struct Announced {
    /// `announce-ip`; empty for the one in `cluster`.
    pub host: String,
    /// `announce-port`; 0 for the one in `cluster`.
    pub port: u16,
    /// `announce-tls-port`; 0 for the one in `cluster`.
    pub tls_port: u16,
}

/// What is measured for each slot or key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Metrics {
    /// The execution time of commands.
    pub cpu: bool,
    /// The size of requests and replies.
    pub network: bool,
}

/// The options of cluster mode. An empty text or a port of 0 is not set.
#[derive(Clone, Debug, Default)]
pub struct ShardingOptions {
    /// `cluster-slot-stats-enabled`.
    pub slot_metrics: Metrics,
    /// `cluster-enabled`.
    pub is_enabled: bool,
    /// `holdfast-import-as-shard`; `None` for `auto` and `copy`.
    pub imports_as_shard: Option<bool>,
    /// Whether `holdfast-import-as-shard` is `copy`.
    pub imports_as_copy: bool,
    /// `holdfast-series-queries-per-shard`.
    pub answers_series_per_shard: bool,
    /// `holdfast-rebalance-slot-keys-max`.
    pub rebalance_slot_keys_max: usize,
    /// `holdfast-backup-wait-max-ms`.
    pub backup_wait_max: Duration,
    /// `holdfast-backup-pause-max-ms`.
    pub backup_pause_max: Duration,
    /// `cluster-announce-ip`.
    pub ip: String,
    /// `cluster-announce-hostname`.
    pub hostname: String,
    /// `cluster-announce-port`.
    pub port: u16,
    /// `cluster-announce-tls-port`.
    pub tls_port: u16,
    /// `cluster-announce-bus-port`.
    pub bus_port: u16,
    /// `cluster-announce-client-ipv4`.
    pub client_ipv4: String,
    /// `cluster-announce-client-ipv6`.
    pub client_ipv6: String,
    /// `cluster-announce-client-port`.
    pub client_port: u16,
    /// `cluster-announce-client-tls-port`.
    pub client_tls_port: u16,
    /// `cluster-preferred-endpoint-type`.
    pub endpoint_type: EndpointType,
    /// `holdfast-shard-link-timeout-ms`.
    pub link_timeout: Duration,
    /// `holdfast-shard-publish-bytes-max`.
    pub relay_bytes_max: usize,
    /// The `holdfast-move-*` options.
    pub moves: MoveLimits,
}

/// Limits on one move of slots between shards.
#[derive(Clone, Copy, Debug, Default)]
pub struct MoveLimits {
    /// `holdfast-move-backlog-bytes-max`.
    pub backlog_bytes_max: usize,
    /// `holdfast-move-freeze-max-ms`.
    pub freeze_max: Duration,
    /// `holdfast-move-clock-skew-max-ms`.
    pub clock_skew_max: Duration,
}

/// What cluster clients are told to connect to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EndpointType {
    /// A node's address.
    #[default]
    Ip,
    /// Its host name.
    Hostname,
    /// The host that the client already uses.
    Unknown,
}

/// Limits on one transaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TransactionLimits {
    /// `holdfast-transaction-bytes-max`.
    pub queued_bytes_max: usize,
    /// `holdfast-transaction-effects-max`. Above it, a transaction starts no further write.
    pub effects_bytes_max: usize,
}

/// How commands reach the leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ForwardingLimits {
    /// `holdfast-leader-wait-ms`.
    pub leader_wait: Duration,
}

/// Limits on one script.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScriptLimits {
    /// `holdfast-script-memory-max`: bytes that each of the two Lua states may use.
    pub memory_bytes_max: usize,
    /// `holdfast-script-steps-max`; 0 means no limit.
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

/// How many followers must be responding for the leader to accept writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MinReplicas {
    /// `min-replicas-to-write`.
    pub count: usize,
    /// `min-replicas-max-lag`; 0 disables the check.
    pub lag_seconds: u64,
}

/// Whether to take a snapshot at shutdown. The log holds every acknowledged write either way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LastSnapshot {
    /// No snapshot.
    None,
    /// Take one, and exit even if it fails.
    Tried,
    /// Take one, and keep running if it fails.
    Required,
}

impl LastSnapshot {
    /// From the SAVE and FORCE flags of SHUTDOWN.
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

/// Options for Redis replication, as a replica and as a primary.
#[derive(Clone, Debug, Default)]
pub struct RedisReplication {
    /// `repl-ping-replica-period`.
    pub ping_seconds: u64,
    /// `replicaof`.
    pub primary: Option<Address>,
    /// `bind-source-addr`.
    pub source: Option<String>,
    /// `masteruser`; empty for the default user.
    pub user: Vec<u8>,
    /// `masterauth`; empty for none.
    pub password: Vec<u8>,
    /// `repl-timeout`.
    pub timeout: Duration,
    /// `replica-serve-stale-data`.
    pub serves_stale_data: bool,
}

/// Limits for slow and lagging nodes.
#[derive(Clone, Copy, Debug, Default)]
pub struct LagLimits {
    /// `holdfast-transfer-rate-limit`, in bytes per second; 0 means no limit.
    pub transfer_rate_bytes_max: u64,
    /// `holdfast-lagging-log-bytes-max`.
    pub lagging_log_bytes_max: u64,
    /// `holdfast-leader-sync-max`; zero means no limit.
    pub leader_sync_max: Duration,
}
