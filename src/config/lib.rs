//! The configuration in force: typed values that the rest of the server reads, and beside them the
//! text of every option. Only [`Config::set`] changes either, so that both always agree.
//!
//! - `options` the table of all options · `kind`, `words` how their values are read
//! - `file` the syntax of redis.conf · `start` the command line · `help` what `--help` prints
//! - `rewrite` `CONFIG REWRITE` · `descriptors` `maxclients` · `renames` `rename-command`

pub mod descriptors;
mod export;
pub mod file;
mod groups;
mod help;
pub mod kind;
mod limits;
mod logging;
pub mod nodes;
pub mod options;
mod parsers;
mod renames;
pub mod rewrite;
pub mod start;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use holdfast_engine::keyspace::EvictionPolicy;
use holdfast_engine::notify::NotifyClasses;
use holdfast_engine::values::encodings::Encodings;
use holdfast_net::tls::Tls;
use holdfast_net::{Address, Port};
use thiserror::Error;
use tracing::warn;

use kind::{Origin, Value};
use options::{Changes, Definition, Meaning, Settings};

pub use export::{ExportOptions, ExportTarget};
pub use groups::{
    AclOptions, Announced, ChannelDefault, ForThisStart, Laggards, LastSnapshot, LogArchive,
    LogFiles, MinReplicas, Permission, RedisReplication, SavePoint, ScriptLimits,
    TransactionLimits, TransferOptions,
};
pub use kind::quote;
pub use limits::{ClientsBound, OutputLimit, OutputLimits, ReplicationLimits};
pub use logging::{LevelControl, LogFormat, LogLevel, Logging};
pub use renames::Renames;

/// Why an option was not set. `Display` is the reason in Redis's words.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum SetError {
    /// No option has this name.
    #[error("unknown option")]
    Unknown,
    /// It is read at start only.
    #[error("can't set immutable config")]
    Immutable,
    /// It names a file, and `enable-protected-configs` does not allow this client to set it.
    #[error("can't set protected config")]
    Protected,
    /// The value is refused.
    #[error("{0}")]
    Refused(String),
}

/// The configuration in force.
#[derive(Clone, Debug)]
pub struct Config {
    /// Every option as text.
    pub settings: Settings,
    /// Options that were set and are not followed, each with what is done instead, until that has been logged.
    unfollowed: Vec<(&'static str, &'static str)>,
    /// The file that it was read from, which `CONFIG REWRITE` writes.
    pub file: Option<PathBuf>,
    /// The node serves: what can only be chosen at start is refused.
    pub is_running: bool,
    /// What the command line asks for this start.
    pub once: ForThisStart,
    /// Users, as far as they are configured.
    pub acl: AclOptions,
    /// `maxmemory-clients`.
    pub clients_bound: ClientsBound,
    /// `tracking-table-max-keys`; 0 for no limit.
    pub tracking_keys_count_max: usize,
    /// `bind`: addresses to listen on; a leading `-` lets one be missing.
    pub bind: Vec<String>,
    /// `port`; 0 for none.
    pub port: u16,
    /// Where TLS is spoken, and with what.
    pub tls: Tls,
    /// `unixsocket`.
    pub unix_socket: Option<PathBuf>,
    /// `unixsocketperm`, in octal.
    pub unix_socket_mode: Option<u32>,
    /// `holdfast-file-mode`, if it is set.
    pub file_mode: Option<u32>,
    /// `tcp-backlog`.
    pub tcp_backlog: u32,
    /// `tcp-keepalive`, in seconds; 0 for none.
    pub tcp_keepalive_seconds: u32,
    /// `timeout`: idle clients are closed after so many seconds; 0 for never.
    pub timeout_seconds: u64,
    /// `busy-reply-threshold`: a script that runs for so long makes the node answer BUSY; 0 for never.
    pub busy_reply_threshold_ms: u64,
    /// What one script may take.
    pub scripts: ScriptLimits,
    /// `holdfast-script-growth-max`, in bytes.
    pub script_growth_bytes_max: usize,
    /// `holdfast-function-load-timeout`.
    pub function_load_timeout_ms: u64,
    /// `min-replicas-to-write` and `min-replicas-max-lag`.
    pub min_replicas: MinReplicas,
    /// `maxclients`.
    pub clients_max: usize,
    /// `protected-mode`.
    pub protected_mode: bool,
    /// `requirepass`: passwords of the default user; none for no authentication.
    pub passwords: Vec<Box<[u8]>>,
    /// `dir`: the data directory.
    pub dir: PathBuf,
    /// `rdbcompression`.
    pub rdb_compression: bool,
    /// `databases`.
    pub databases_count: u32,
    /// `proto-max-bulk-len`, in bytes.
    pub bulk_bytes_max: usize,
    /// `holdfast-command-output-max`, in bytes.
    pub command_output_bytes_max: usize,
    /// `client-query-buffer-limit`, in bytes.
    pub query_buffer_bytes_max: usize,
    /// `client-output-buffer-limit`.
    pub output_limits: OutputLimits,
    /// Replies held for one client before it is not read any more, in bytes.
    pub held_bytes_max: usize,
    /// What one transaction may take.
    pub transactions: TransactionLimits,
    /// The log's files.
    pub log_files: LogFiles,
    /// What comes from other servers, and goes to them.
    pub transfers: TransferOptions,
    /// Where files of the log are kept.
    pub log_archive: LogArchive,
    /// Bounds of uncommitted work.
    pub replication: ReplicationLimits,
    /// `save`.
    pub save_points: Vec<SavePoint>,
    /// `holdfast-snapshot-log-bytes`; 0 for never.
    pub snapshot_log_bytes: u64,
    /// `holdfast-snapshot-log-seconds`; 0 for never.
    pub snapshot_log_seconds: i64,
    /// `holdfast-snapshot-rate-limit`, in bytes a second; 0 for none.
    pub snapshot_rate_bytes_max: u64,
    /// `holdfast-snapshot-generations`.
    pub snapshot_generations: usize,
    /// `dbfilename`: a second name of the newest snapshot, in `dir`.
    pub dump_file: String,
    /// Thresholds of the compact encodings; the seed is not the configuration's.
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
    /// `slowlog-log-slower-than`, in microseconds; negative: never.
    pub slowlog_slower_than_micros: i64,
    /// `slowlog-max-len`.
    pub slowlog_length_max: usize,
    /// `latency-monitor-threshold`, in milliseconds; 0: never.
    pub latency_threshold_ms: u64,
    /// `latency-tracking`.
    pub latency_tracking: bool,
    /// `latency-tracking-info-percentiles`.
    pub latency_percentiles: Vec<f64>,
    /// What the process logs, and where.
    pub logging: Logging,
    /// `pidfile`.
    pub pid_file: Option<PathBuf>,
    /// `shutdown-on-sigterm`.
    pub on_sigterm: LastSnapshot,
    /// `shutdown-on-sigint`.
    pub on_sigint: LastSnapshot,
    /// `enable-debug-command`.
    pub debug_command: Permission,
    /// `enable-protected-configs`.
    pub protected_configs: Permission,
    /// `hz`: how often a second the core looks after time-outs and expiry.
    pub hz: u32,
    /// Servers that follow this one by Redis's protocol, and the one that this follows.
    pub redis_replication: RedisReplication,
    /// `node-id`; none for what the data directory says.
    pub node_id: Option<u64>,
    /// `cluster`: the ids of the listed nodes; none for a node that stays alone.
    pub cluster: Vec<u64>,
    /// `cluster-secret`.
    pub cluster_secret: String,
    /// `peer-port`; 0 for the one in `cluster`.
    pub peer_port: u16,
    /// What is done about nodes that are slow or behind.
    pub laggards: Laggards,
    /// `holdfast-clock-ahead-max`: how far a node alone believes its clock to be ahead of the log.
    pub clock_ahead_max: Duration,
    /// What others are told of this node's place.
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
    /// What no option has been applied to yet.
    #[expect(clippy::too_many_lines, reason = "one line for each field")]
    fn unset() -> Self {
        Self {
            settings: Settings::default(),
            unfollowed: Vec::new(),
            file: None,
            is_running: false,
            once: ForThisStart::default(),
            acl: AclOptions::default(),
            clients_bound: ClientsBound::Bytes(0),
            tracking_keys_count_max: 0,
            bind: Vec::new(),
            port: 0,
            tls: Tls::default(),
            unix_socket: None,
            unix_socket_mode: None,
            file_mode: None,
            tcp_backlog: 0,
            tcp_keepalive_seconds: 0,
            timeout_seconds: 0,
            busy_reply_threshold_ms: 5000,
            scripts: ScriptLimits::default(),
            script_growth_bytes_max: 0,
            function_load_timeout_ms: 0,
            min_replicas: MinReplicas::default(),
            clients_max: 0,
            protected_mode: true,
            passwords: Vec::new(),
            dir: PathBuf::new(),
            databases_count: 0,
            bulk_bytes_max: 0,
            command_output_bytes_max: 0,
            query_buffer_bytes_max: 0,
            output_limits: OutputLimits::default(),
            held_bytes_max: 0,
            transactions: TransactionLimits::default(),
            log_files: LogFiles::default(),
            transfers: TransferOptions::default(),
            log_archive: LogArchive::default(),
            replication: ReplicationLimits::default(),
            save_points: Vec::new(),
            snapshot_log_bytes: 0,
            snapshot_log_seconds: 0,
            snapshot_rate_bytes_max: 0,
            snapshot_generations: 1,
            dump_file: String::new(),
            rdb_compression: false,
            encodings: Encodings::default(),
            notify: NotifyClasses::NONE,
            lfu_log_factor: 0,
            lfu_decay_minutes: 0,
            maxmemory: 0,
            maxmemory_samples: 0,
            maxmemory_policy: EvictionPolicy::NoEviction,
            slowlog_slower_than_micros: 0,
            slowlog_length_max: 0,
            latency_threshold_ms: 0,
            latency_tracking: false,
            latency_percentiles: Vec::new(),
            logging: Logging::default(),
            pid_file: None,
            on_sigterm: LastSnapshot::None,
            on_sigint: LastSnapshot::None,
            debug_command: Permission::No,
            protected_configs: Permission::No,
            hz: 0,
            redis_replication: RedisReplication::default(),
            node_id: None,
            cluster: Vec::new(),
            cluster_secret: String::new(),
            peer_port: 0,
            laggards: Laggards::default(),
            clock_ahead_max: Duration::ZERO,
            announced: Announced::default(),
        }
    }

    /// Sets one option.
    ///
    /// # Errors
    /// The option is unknown or its value refused; nothing was changed.
    pub fn set(&mut self, name: &[u8], words: &[&[u8]], origin: Origin) -> Result<(), SetError> {
        let (place, definition) = options::find(name).ok_or(SetError::Unknown)?;
        if self.is_running && definition.changes == Changes::AtStart {
            return Err(SetError::Immutable);
        }
        let before = self.settings.at(place);
        let value = definition
            .kind
            .read(&before.text, words, origin)
            .map_err(SetError::Refused)?;
        let is_fixed = self.is_running && definition.changes == Changes::AtStartUnlikeRedis;
        if is_fixed && value != *before {
            let reason = format!("{} is read at start only", definition.name);
            return Err(SetError::Refused(reason));
        }
        self.apply(definition, &value).map_err(SetError::Refused)?;
        let name = definition.name;
        self.unfollowed.retain(|(known, _)| *known != name);
        self.unfollowed
            .extend(definition.warning(&value).map(|why| (name, why)));
        self.settings.set(place, value);
        Ok(())
    }

    /// Sets `replicaof`, which a running node changes by the command of that name only.
    pub fn set_primary(&mut self, address: Option<Address>) {
        let (place, _) = options::find(b"replicaof").expect("it is in the table");
        let text = address
            .as_ref()
            .map(|Address { host, port }| format!("{host} {port}"));
        self.settings
            .set(place, Value::new(text.unwrap_or_default().into_bytes(), 0));
        self.redis_replication.primary = address;
    }

    fn apply(&mut self, definition: &Definition, value: &Value) -> Result<(), String> {
        match definition.meaning {
            Meaning::Applied(apply) => apply(self, value),
            Meaning::Ignored { .. } => Ok(()),
        }
    }

    /// Logs the options that were set since the last time and do not do what they do in Redis: one line for each reason.
    pub fn warn_of_unfollowed(&mut self) {
        let mut by_reason = BTreeMap::<_, Vec<_>>::new();
        for (name, why) in self.unfollowed.drain(..) {
            by_reason.entry(why).or_default().push(name);
        }
        for (why, names) in by_reason {
            warn!(options = names.join(" "), why, "accepted, and not followed");
        }
    }

    /// The number of a client port; 0 if it is disabled.
    pub const fn port_number(&self, port: Port) -> u16 {
        match port {
            Port::Plain => self.port,
            Port::Tls => self.tls.port,
        }
    }

    /// The port of clients: the one for TLS if there is no other.
    pub const fn client_port(&self) -> u16 {
        if self.port == 0 {
            self.tls.port
        } else {
            self.port
        }
    }

    /// The port that clients are told for this node: the announced one, or else `otherwise`.
    pub const fn told_port(&self, told: Port, otherwise: u16) -> u16 {
        let serves_both = self.port != 0 && self.tls.port != 0;
        let announced = match told {
            Port::Tls if serves_both || self.announced.tls_port != 0 => self.announced.tls_port,
            Port::Plain | Port::Tls => self.announced.port,
        };
        if announced == 0 { otherwise } else { announced }
    }
}
