//! The server's configuration: the option table, the redis.conf syntax and the command line.
//!
//! [`Config`] holds typed values for the server to read, and the text of every option for `CONFIG GET`. [`Config::set`] updates
//! both together. This crate does not know the running server.
//!
//! - `options`            the table of all options
//! - `kind`, `parsers`    parse and validate values
//! - `file`, `rewrite`    read the configuration file; `CONFIG REWRITE`
//! - `start`, `help`      the command line; `--help`
//! - `environment`, `secret_file`  options from environment variables; secrets from files
//! - `process_list`       hides the secrets among the arguments
//! - `directives`         applies the lines of all these sources
//! - `spelling`           suggests a name for a mistyped one
//! - `layers`             local, replicated and configured values of an option
//! - `sealed`             encrypts a replicated password
//! - `groups`, `limits`, `logging`, `command_log`, `defrag`, `export`, `user_limits`  the typed parts of [`Config`]
//! - `tuning`             the fixed sizes of the write path
//! - `memory`             the limit on the process; the buffers that scale with a limit
//! - `nodes`, `renames`   the values of `cluster` and `replicaof`; `rename-command`
//! - `data_directory`     finds `dir` for the programs beside a node
//! - `hostname`           finds the node id by the host name
//! - `generate`           the sample configuration, the manual page and completion scripts
//! - `io_threads`         chooses the number of I/O threads
//! - `descriptors`        fits `maxclients` to the limit on open files

mod command_log;
mod data_directory;
mod defrag;
pub mod descriptors;
mod directives;
mod environment;
mod export;
pub mod file;
mod generate;
mod groups;
mod help;
mod hostname;
mod io_threads;
pub mod kind;
pub mod layers;
mod limits;
mod logging;
mod memory;
pub mod nodes;
pub mod options;
mod parsers;
pub mod process_list;
mod renames;
pub mod rewrite;
pub mod sealed;
pub mod secret_file;
mod spelling;
pub mod start;
mod tuning;
mod user_limits;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use holdfast_engine::keyspace::EvictionPolicy;
use holdfast_engine::notify::NotifyClasses;
use holdfast_engine::options::Options;
use holdfast_engine::values::encodings::Encodings;
use holdfast_net::tls::Tls;
use holdfast_net::{Address, Port};
use thiserror::Error;
use tracing::warn;

use kind::{Origin, Value};
use options::{Changes, Definition, Meaning, Settings};

pub use command_log::{CommandLogOptions, EntryLimits, LogLimits};
pub use data_directory::data_directory;
pub use defrag::DefragOptions;
pub use export::{ExportOptions, ExportTarget, ReplicaFormat};
pub use groups::{
    AclOptions, Announced, ChannelDefault, EndpointType, ForwardingLimits, HistoryLimits,
    LagLimits, LastSnapshot, LogArchive, LogFiles, Metrics, MinReplicas, MoveLimits, Permission,
    RedisReplication, SavePoint, ScriptLimits, ShardingOptions, StartupFlags, TransactionLimits,
    TransferOptions,
};
pub use kind::quote;
pub use limits::{ClientsBound, OutputLimit, OutputLimits, ReplicationLimits};
pub use logging::{LevelControl, LogFormat, LogLevel, Logging};
pub use options::HttpOptions;
pub use renames::Renames;
pub use tuning::Tuning;
pub use user_limits::UserLimits;

/// The smallest value of `wal-segment-bytes`.
pub const FIRST_SEGMENT_BYTES: u64 = 1 << 20;

/// Why an option was not set. `Display` gives Redis's text.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum SetError {
    /// No option has this name.
    #[error("unknown option")]
    Unknown,
    /// It can be set only at startup.
    #[error("can't set immutable config")]
    Immutable,
    /// It is protected, and `enable-protected-configs` does not allow this client to set it.
    #[error("can't set protected config")]
    Protected,
    /// The value is invalid.
    #[error("{0}")]
    Refused(String),
}

/// The options of the Sentinel ports.
#[derive(Clone, Debug, Default)]
pub struct SentinelOptions {
    /// `sentinel-port`; 0 for none.
    pub port: u16,
    /// `sentinel-tls-port`; 0 for none.
    pub tls_port: u16,
    /// `announce-sentinel-port`; 0 for none.
    pub announced_port: u16,
    /// `sentinel-requirepass`; empty for none.
    pub password: Vec<u8>,
    /// `sentinel-probe-period-ms`.
    pub probe_period: std::time::Duration,
    /// `sentinel-switch-hold-ms`.
    pub switch_hold: std::time::Duration,
}

/// How this node acts toward the primary that it copies, and toward that server's Sentinels.
#[derive(Clone, Debug, Default)]
pub struct CopyOptions {
    /// `holdfast-accept-failover`.
    pub accepts_failover: bool,
    /// `holdfast-psync-command`.
    pub psync_command: String,
    /// `replica-priority`.
    pub priority: u64,
    /// `replica-announced`.
    pub is_announced: bool,
    /// `replica-announce-ip` and `replica-announce-port`; empty and 0 for none.
    pub announced: Address,
}

/// The current configuration.
#[derive(Clone, Debug)]
pub struct Config {
    /// Every option as text.
    pub settings: Settings,
    /// Ignored options that were set and not yet logged, each with the reason.
    pending_warnings: Vec<(String, &'static str)>,
    /// The program's name and arguments, with the secrets that the process list no longer has. It is not an option.
    pub arguments: Vec<std::ffi::OsString>,
    /// The configuration file, which `CONFIG REWRITE` updates.
    pub file: Option<PathBuf>,
    /// The commit from which the running program was built, if it is known. It is not an option.
    pub commit: Option<&'static str>,
    /// The program was called by the name `redis-server`. It is not an option.
    pub is_called_redis_server: bool,
    /// Startup is over, so options that are fixed at startup can no longer be set.
    pub is_running: bool,
    /// The command-line flags that apply to this start only.
    pub once: StartupFlags,
    /// `--check-config`: the program validates this configuration and does not serve.
    pub is_check_only: bool,
    /// `--import-time`: the moment of a backup that `--import` restores.
    pub import_time: Option<String>,
    /// `--import-setting`: the values that replace the replicated settings of that source.
    pub import_settings: holdfast_engine::settings::Values,
    /// `holdfast-backup-location`.
    pub backup_location: Option<PathBuf>,
    /// ACL options and configured users.
    pub acl: AclOptions,
    /// `tls-auth-clients-user`.
    pub certificate_user: Option<holdfast_net::tls::NameField>,
    /// `holdfast-audit-logins`.
    pub audits_logins: bool,
    /// `holdfast-audit-failures-per-second`.
    pub audit_failures_max: usize,
    /// `maxmemory-clients`.
    pub clients_bound: ClientsBound,
    /// `tracking-table-max-keys`; 0 for no limit.
    pub tracking_keys_count_max: usize,
    /// `bind`. A leading `-` marks an address as optional.
    pub bind: Vec<String>,
    /// `port`; 0 for none.
    pub port: u16,
    /// `balancer-port`; 0 for none.
    pub balancer_port: u16,
    /// The TLS options and the certificates in use.
    pub tls: Tls,
    /// `tls-auto-reload-interval`; zero for never.
    pub tls_reload_interval: Duration,
    /// `unixsocket`.
    pub unix_socket: Option<PathBuf>,
    /// `unixsocketperm`, in octal.
    pub unix_socket_mode: Option<u32>,
    /// `holdfast-file-mode`, if it is set.
    pub file_mode: Option<u32>,
    /// `io-threads`; 0 to choose by the cores.
    io_threads: usize,
    /// `tcp-backlog`.
    pub tcp_backlog: u32,
    /// `tcp-keepalive`, in seconds; 0 for none.
    pub tcp_keepalive_seconds: u32,
    /// `timeout`; 0 means never.
    pub timeout_seconds: u64,
    /// `busy-reply-threshold`; 0 means never.
    pub busy_reply_threshold_ms: u64,
    /// Limits on one script.
    pub scripts: ScriptLimits,
    /// `holdfast-script-growth-max`, in bytes.
    pub script_growth_bytes_max: usize,
    /// `holdfast-script-kept-bytes-max`.
    pub script_kept_bytes_max: usize,
    /// `holdfast-once-reply-bytes-max`.
    pub once_reply_bytes_max: usize,
    /// `holdfast-function-load-timeout`.
    pub function_load_timeout_ms: u64,
    /// The Sentinel ports.
    pub sentinel: SentinelOptions,
    /// The HTTP port.
    pub http: HttpOptions,
    /// Cluster mode.
    pub sharding: ShardingOptions,
    /// `min-replicas-to-write` and `min-replicas-max-lag`.
    pub min_replicas: MinReplicas,
    /// `maxclients`.
    pub clients_max: usize,
    /// `protected-mode`.
    pub protected_mode: bool,
    /// `requirepass`: the passwords of the default user. Empty means no authentication.
    pub passwords: Vec<Box<[u8]>>,
    /// `dir`: the data directory.
    pub dir: PathBuf,
    /// Nobody has chosen `dir`.
    pub has_default_dir: bool,
    /// Whether a start creates `dir`: it has its default value, or a flag says that the node is new.
    pub may_create_dir: bool,
    /// `rdbcompression`.
    pub rdb_compression: bool,
    /// `databases`.
    pub databases_count: u32,
    /// `proto-max-bulk-len`, in bytes.
    pub bulk_bytes_max: usize,
    /// `holdfast-command-output-max`, in bytes.
    pub command_output_bytes_max: usize,
    /// The other options that the handlers of data commands read.
    pub engine: Options,
    /// `client-query-buffer-limit`, in bytes.
    pub query_buffer_bytes_max: usize,
    /// `client-output-buffer-limit`.
    pub output_limits: OutputLimits,
    /// Limits on one transaction.
    pub transactions: TransactionLimits,
    /// How commands reach the leader.
    pub forwarding: ForwardingLimits,
    /// Options for log segments.
    pub log_files: LogFiles,
    /// `holdfast-busy-poll`.
    pub busy_poll: bool,
    /// `wal-overlap-iops`; 0 for one write at a time.
    pub overlap_iops: u32,
    /// Options for import, export and MIGRATE.
    pub transfers: TransferOptions,
    /// `holdfast-import-search-indexes`.
    pub imports_search_indexes: bool,
    /// Options for the log archive.
    pub log_archive: LogArchive,
    /// Limits of the default history.
    pub history: HistoryLimits,
    /// Limits on uncommitted writes.
    pub replication: ReplicationLimits,
    /// `save`.
    pub save_points: Vec<SavePoint>,
    /// `holdfast-snapshot-log-bytes`; 0 for never.
    pub snapshot_log_bytes: u64,
    /// `holdfast-snapshot-log-seconds`; 0 for never.
    pub snapshot_log_seconds: i64,
    /// `holdfast-snapshot-rate-limit`, in bytes per second; 0 means no limit.
    pub snapshot_rate_bytes_max: u64,
    /// `holdfast-snapshot-generations`.
    pub snapshot_generations: usize,
    /// `holdfast-disk-check-seconds`; zero for never.
    pub disk_check_period: Duration,
    /// `holdfast-disk-check-rate-limit`, in bytes per second; 0 means no limit.
    pub disk_check_rate_bytes_max: u64,
    /// `holdfast-read-leases`.
    pub uses_read_leases: bool,
    /// `holdfast-self-repair`.
    allows_self_repair: bool,
    /// `holdfast-self-repairs-per-day`.
    pub repairs_per_day_max: usize,
    /// `dbfilename`.
    pub dump_file: String,
    /// Thresholds of the compact encodings. The hash seed in it is unused: the node's identity has the real one.
    pub encodings: Encodings,
    /// `notify-keyspace-events`.
    pub notify: NotifyClasses,
    /// `lfu-log-factor`.
    pub lfu_log_factor: u32,
    /// `lfu-decay-time`.
    pub lfu_decay_minutes: u32,
    /// `maxmemory`, in bytes; 0 for no limit.
    pub maxmemory: usize,
    /// `maxmemory-samples`.
    pub maxmemory_samples: usize,
    /// `maxmemory-policy`.
    pub maxmemory_policy: EvictionPolicy,
    /// `holdfast-maxmemory-users`.
    pub user_limits: UserLimits,
    /// `holdfast-process-memory-max`. A percentage is of the container's limit, or else of the machine's memory.
    process_bound: ClientsBound,
    /// The container's memory limit at the start, without swap. It is not an option.
    pub container_bytes: Option<usize>,
    /// Active defragmentation.
    pub defrag: DefragOptions,
    /// `slowlog-log-slower-than`, in microseconds; negative: never.
    pub slowlog_slower_than_micros: i64,
    /// `slowlog-max-len`.
    pub slowlog_length_max: usize,
    /// The other options of SLOWLOG, and those of COMMANDLOG.
    pub command_log: CommandLogOptions,
    /// `latency-monitor-threshold`, in milliseconds; 0: never.
    pub latency_threshold_ms: u64,
    /// `latency-tracking`.
    pub latency_tracking: bool,
    /// `latency-tracking-info-percentiles`.
    pub latency_percentiles: Vec<f64>,
    /// Options for the server log.
    pub logging: Logging,
    /// `pidfile`.
    pub pid_file: Option<PathBuf>,
    /// `shutdown-on-sigterm`.
    pub on_sigterm: LastSnapshot,
    /// `shutdown-on-sigint`.
    pub on_sigint: LastSnapshot,
    /// `holdfast-shutdown-drain-ms`.
    pub shutdown_drain: Duration,
    /// `holdfast-shutdown-grace-ms`.
    pub shutdown_grace: Duration,
    /// `enable-debug-command`.
    pub debug_command: Permission,
    /// `enable-protected-configs`.
    pub protected_configs: Permission,
    /// `hz`.
    pub hz: u32,
    /// Options for Redis replication, as a replica and as a primary.
    pub redis_replication: RedisReplication,
    /// The further options of a replica.
    pub copy: CopyOptions,
    /// `holdfast-replica-format`.
    pub replica_format: ReplicaFormat,
    /// `holdfast-replica-allow-loss`.
    pub replica_allows_loss: bool,
    /// `node-id`; `None` uses the id in the data directory.
    pub node_id: Option<u64>,
    /// `node-id-from-hostname`.
    has_id_from_hostname: bool,
    /// The node ids in `cluster`; empty for a single node.
    pub cluster: Vec<u64>,
    /// `cluster-secret`.
    pub cluster_secret: String,
    /// `peer-port`; 0 for the one in `cluster`.
    pub peer_port: u16,
    /// `holdfast-heartbeat-interval-ms`.
    pub heartbeat_interval: Duration,
    /// `holdfast-election-timeout-ms`.
    pub election_timeout: Duration,
    /// Limits for slow and lagging nodes.
    pub laggards: LagLimits,
    /// `holdfast-clock-ahead-max`.
    pub clock_ahead_max: Duration,
    /// The advertised address.
    pub announced: Announced,
}

impl Default for Config {
    /// Every option at its default.
    fn default() -> Self {
        let mut config = Self::unset();
        for definition in options::all() {
            config
                .apply(definition, &definition.default_value())
                .expect("defaults are valid, as a test shows");
        }
        config
    }
}

impl Config {
    /// Placeholder values, before the defaults are applied.
    #[expect(clippy::too_many_lines, reason = "one line for each field")]
    fn unset() -> Self {
        Self {
            settings: Settings::default(),
            pending_warnings: Vec::new(),
            arguments: Vec::new(),
            commit: None,
            file: None,
            is_called_redis_server: false,
            is_running: false,
            once: StartupFlags::default(),
            is_check_only: false,
            import_time: None,
            import_settings: Default::default(),
            backup_location: None,
            acl: AclOptions::default(),
            clients_bound: ClientsBound::Bytes(0),
            tracking_keys_count_max: 0,
            bind: Vec::new(),
            port: 0,
            balancer_port: 0,
            tls: Tls::default(),
            tls_reload_interval: Duration::ZERO,
            unix_socket: None,
            unix_socket_mode: None,
            file_mode: None,
            io_threads: 0,
            tcp_backlog: 0,
            tcp_keepalive_seconds: 0,
            timeout_seconds: 0,
            busy_reply_threshold_ms: 5000,
            scripts: ScriptLimits::default(),
            script_growth_bytes_max: 0,
            script_kept_bytes_max: 0,
            once_reply_bytes_max: 0,
            sentinel: SentinelOptions::default(),
            http: HttpOptions::default(),
            sharding: ShardingOptions::default(),
            function_load_timeout_ms: 0,
            min_replicas: MinReplicas::default(),
            clients_max: 0,
            protected_mode: true,
            passwords: Vec::new(),
            dir: PathBuf::new(),
            has_default_dir: false,
            may_create_dir: false,
            databases_count: 0,
            bulk_bytes_max: 0,
            command_output_bytes_max: 0,
            engine: Options::default(),
            query_buffer_bytes_max: 0,
            output_limits: OutputLimits::default(),
            transactions: TransactionLimits::default(),
            forwarding: ForwardingLimits::default(),
            log_files: LogFiles::default(),
            busy_poll: false,
            overlap_iops: 0,
            transfers: TransferOptions::default(),
            imports_search_indexes: false,
            log_archive: LogArchive::default(),
            history: HistoryLimits::default(),
            replication: ReplicationLimits::default(),
            save_points: Vec::new(),
            snapshot_log_bytes: 0,
            snapshot_log_seconds: 0,
            snapshot_rate_bytes_max: 0,
            snapshot_generations: 1,
            disk_check_period: Duration::ZERO,
            disk_check_rate_bytes_max: 0,
            allows_self_repair: false,
            certificate_user: None,
            audits_logins: false,
            audit_failures_max: 0,
            repairs_per_day_max: 0,
            uses_read_leases: false,
            dump_file: String::new(),
            rdb_compression: false,
            encodings: Encodings::default(),
            notify: NotifyClasses::NONE,
            lfu_log_factor: 0,
            lfu_decay_minutes: 0,
            maxmemory: 0,
            defrag: DefragOptions::default(),
            maxmemory_samples: 0,
            maxmemory_policy: EvictionPolicy::NoEviction,
            user_limits: UserLimits::default(),
            process_bound: ClientsBound::Bytes(0),
            container_bytes: None,
            slowlog_slower_than_micros: 0,
            slowlog_length_max: 0,
            command_log: CommandLogOptions::default(),
            latency_threshold_ms: 0,
            latency_tracking: false,
            latency_percentiles: Vec::new(),
            logging: Logging::default(),
            pid_file: None,
            on_sigterm: LastSnapshot::None,
            on_sigint: LastSnapshot::None,
            shutdown_drain: Duration::ZERO,
            shutdown_grace: Duration::ZERO,
            debug_command: Permission::No,
            protected_configs: Permission::No,
            hz: 0,
            redis_replication: RedisReplication::default(),
            copy: CopyOptions::default(),
            replica_format: ReplicaFormat::Native,
            replica_allows_loss: false,
            node_id: None,
            has_id_from_hostname: false,
            cluster: Vec::new(),
            cluster_secret: String::new(),
            peer_port: 0,
            heartbeat_interval: Duration::ZERO,
            election_timeout: Duration::ZERO,
            laggards: LagLimits::default(),
            clock_ahead_max: Duration::ZERO,
            announced: Announced::default(),
        }
    }

    /// Sets one option.
    ///
    /// # Errors
    /// The option is unknown or immutable, or the value is invalid. Nothing was changed.
    pub fn set(&mut self, name: &[u8], words: &[&[u8]], origin: Origin) -> Result<(), SetError> {
        let (index, definition) = options::find(name).ok_or(SetError::Unknown)?;
        if self.is_running && definition.changes == Changes::AtStart {
            return Err(SetError::Immutable);
        }
        let before = self.settings.at(index);
        let value = definition
            .kind
            .read(&before.text, words, origin)
            .map_err(SetError::Refused)?;
        let is_fixed = self.is_running && definition.changes == Changes::AtStartUnlikeRedis;
        if is_fixed && value != *before {
            let reason = format!("{} can only be set at startup", definition.name);
            return Err(SetError::Refused(reason));
        }
        self.apply(definition, &value).map_err(SetError::Refused)?;
        let name = definition.name;
        self.pending_warnings.retain(|(known, _)| known != name);
        self.pending_warnings
            .extend(definition.warning(&value).map(|why| (name.to_owned(), why)));
        // To repeat a default must not count as giving it.
        if is_fixed {
            return Ok(());
        }
        self.settings.set(index, value);
        if self.is_running {
            self.settings.note_changed(index);
        }
        Ok(())
    }

    /// Sets an option to a value that only this machine has, and that `CONFIG REWRITE` therefore does not save.
    ///
    /// # Errors
    /// The option is unknown, or the value is invalid.
    pub fn set_derived(&mut self, name: &str, text: &str) -> Result<(), SetError> {
        let (index, definition) = options::find(name.as_bytes()).ok_or(SetError::Unknown)?;
        let value = definition
            .kind
            .read(b"", &[text.as_bytes()], Origin::Command);
        let value = value.map_err(SetError::Refused)?;
        self.apply(definition, &value).map_err(SetError::Refused)?;
        self.settings.set_derived(index, value);
        Ok(())
    }

    /// Sets `replicaof`. At run time only the REPLICAOF command changes it.
    pub fn set_primary(&mut self, address: Option<Address>) {
        let (index, _) = options::find(b"replicaof").expect("it is in the table");
        let text = address
            .as_ref()
            .map(|Address { host, port }| format!("{host} {port}"));
        self.settings
            .set(index, Value::new(text.unwrap_or_default().into_bytes(), 0));
        self.redis_replication.primary = address;
    }

    fn apply(&mut self, definition: &Definition, value: &Value) -> Result<(), String> {
        match definition.meaning {
            Meaning::Applied(apply) => apply(self, value),
            Meaning::Ignored { .. } => Ok(()),
        }
    }

    /// Warns about the ignored options that were set since the last call, with one line per reason.
    pub fn warn_of_unfollowed(&mut self) {
        let mut by_reason = BTreeMap::<_, Vec<_>>::new();
        for (name, why) in self.pending_warnings.drain(..) {
            by_reason.entry(why).or_default().push(name);
        }
        for (why, names) in by_reason {
            warn!(
                options = names.join(" "),
                why, "these options are accepted but have no effect"
            );
        }
    }

    /// The size of a new log's first segments. They grow to `wal-segment-bytes`, unless that option was set.
    pub fn first_segment_bytes(&self) -> u64 {
        match self.settings.given_text("wal-segment-bytes") {
            Some(_) => self.log_files.segment_bytes,
            None => FIRST_SEGMENT_BYTES.min(self.log_files.segment_bytes),
        }
    }

    /// The secret that is still accepted from other nodes during a rotation. It is empty for `cluster-secret-optional`.
    pub fn previous_cluster_secret(&self) -> Option<String> {
        let text = |name| self.settings.text(name).unwrap_or_default();
        let previous = text("cluster-secret-previous");
        let is_rotating = !previous.is_empty() || text("cluster-secret-optional") == b"yes";
        is_rotating.then(|| String::from_utf8_lossy(previous).into_owned())
    }

    /// Whether `cluster-secret-optional` is in force.
    pub fn is_secret_optional(&self) -> bool {
        self.previous_cluster_secret()
            .is_some_and(|it| it.is_empty())
    }

    /// Whether self-repair is on. While the secret is optional, it would hand the data to anyone who asks.
    pub fn repairs_itself(&self) -> bool {
        self.allows_self_repair && !self.is_secret_optional()
    }

    /// The number of a client port; 0 if it is disabled.
    pub const fn port_number(&self, port: Port) -> u16 {
        match port {
            Port::Plain => self.port,
            Port::Tls => self.tls.port,
        }
    }

    /// The plain client port, or the TLS port if there is no plain one.
    pub const fn client_port(&self) -> u16 {
        if self.port == 0 {
            self.tls.port
        } else {
            self.port
        }
    }

    /// The port to advertise to clients: the `announce-*` port if it is set, or else `otherwise`.
    pub const fn advertised_port(&self, kind: Port, otherwise: u16) -> u16 {
        let serves_both = self.port != 0 && self.tls.port != 0;
        let announced = match kind {
            Port::Tls if serves_both || self.announced.tls_port != 0 => self.announced.tls_port,
            Port::Plain | Port::Tls => self.announced.port,
        };
        if announced == 0 { otherwise } else { announced }
    }
}
