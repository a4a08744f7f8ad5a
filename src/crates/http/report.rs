//! [`Report`]: what the command thread tells the HTTP thread about the node.
//!
//! A report holds no keys, values or secrets, so any part of it may be shown. `/status.json` has
//! the parts that the status page draws.

use serde::Serialize;

/// The state of a node at one moment.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Report {
    /// Why the node cannot serve, if it cannot.
    #[serde(skip)]
    pub not_ready: Option<NotReady>,
    /// Why the node refuses writes although it serves.
    pub write_refusal: Option<String>,
    /// This node's Raft group.
    pub raft: RaftState,
    /// Commands, connections and traffic.
    pub clients: Clients,
    /// Keys and memory.
    pub data: Data,
    /// The Raft log and the snapshots.
    pub storage: Storage,
    /// The restorable window.
    pub history: History,
    /// Where the time of writes has gone.
    #[serde(skip)]
    pub writes: WriteTimes,
    /// The shards, in cluster mode.
    pub sharding: Option<Sharding>,
    /// Recent events, oldest first.
    pub events: Vec<Event>,
}

/// Why a node cannot serve.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct NotReady {
    /// One word, for programs.
    pub code: &'static str,
    /// One sentence, for people.
    pub message: String,
}

impl NotReady {
    /// A reason with this code and message.
    pub fn new(code: &'static str, message: impl Into<String>) -> Self {
        let message = message.into();
        Self { code, message }
    }
}

/// A node's part in its Raft group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// It executes the commands.
    Leader,
    /// A voter that follows a leader, or waits for one.
    #[default]
    Follower,
    /// A voter that runs for election.
    Candidate,
    /// A member without a vote.
    Learner,
}

/// A Raft group, as one of its nodes sees it.
#[derive(Clone, Debug, Default, Serialize)]
pub struct RaftState {
    /// This node's id.
    pub node_id: u64,
    /// Names the group; the same at all of its members.
    pub group: String,
    /// This node's role.
    pub role: Role,
    /// The current term.
    pub term: u64,
    /// The leader, if it is this node or was heard from recently.
    pub leader: Option<u64>,
    /// How often this node has seen one leader follow another.
    pub leader_changes_count: u64,
    /// The last entry in the log.
    pub last_index: Option<u64>,
    /// The last entry known to be committed.
    pub committed_index: Option<u64>,
    /// The last applied entry.
    pub applied_index: Option<u64>,
    /// All members, this node included.
    pub members: Vec<Member>,
}

/// A member of a Raft group.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Member {
    /// Its id in the group.
    pub id: u64,
    /// Where clients reach it.
    pub address: String,
    /// Its role.
    pub role: Role,
    /// Whether it answers; `None` if this node cannot tell.
    pub is_up: Option<bool>,
    /// How many entries of the leader's log it lacks, if that is known.
    pub lag_entries: Option<u64>,
}

/// What clients have done since the start, or since `CONFIG RESETSTAT`.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Clients {
    /// Open connections.
    pub connected_count: u64,
    /// `maxclients`.
    pub connected_count_max: u64,
    /// Connections that wait in a blocking command on this node.
    pub blocked_count: u64,
    /// Accepted connections.
    pub accepted_count: u64,
    /// Refused connections.
    pub rejected_count: u64,
    /// Bytes from clients.
    pub received_bytes: u64,
    /// Bytes to clients.
    pub sent_bytes: u64,
    /// Executed commands.
    pub commands_count: u64,
    /// Those of them that may write.
    pub writes_count: u64,
    /// The commands that have been called.
    #[serde(skip)]
    pub commands: Vec<Calls>,
    /// Error replies by code. The codes come from a fixed list.
    #[serde(skip)]
    pub errors: Vec<(&'static str, u64)>,
}

/// The calls of one command.
#[derive(Clone, Debug)]
pub struct Calls {
    /// Its name in the command table.
    pub name: &'static str,
    /// Executions.
    pub count: u64,
    /// Their total time.
    pub seconds: f64,
    /// Calls that were refused or that failed.
    pub errors_count: u64,
}

/// The keyspace and its memory.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Data {
    /// Keys in all databases.
    pub keys_count: u64,
    /// Keys that this node has expired.
    pub expired_count: u64,
    /// Keys that this node has evicted.
    pub evicted_count: u64,
    /// Allocated memory.
    pub used_bytes: u64,
    /// `maxmemory`; 0 for no limit.
    pub used_bytes_max: u64,
    /// Whether keys are evicted at that limit.
    pub evicts: bool,
    /// The ledgers that this node knows to be broken.
    pub broken_ledgers_count: u64,
    /// The volumes of ledgers that are missing or damaged on this node.
    pub damaged_volumes_count: u64,
}

/// The Raft log and the snapshots.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Storage {
    /// The size of the log's files.
    pub log_bytes: u64,
    /// Bytes written to the log.
    pub log_written_bytes: u64,
    /// How long the fsync in progress has taken; 0 if there is none.
    pub fsync_running_seconds: f64,
    /// Snapshots that have succeeded.
    pub snapshots_count: u64,
    /// Snapshots that have failed.
    pub snapshot_failures_count: u64,
    /// Whether the last snapshot failed.
    pub has_snapshot_failed: bool,
    /// Whether a snapshot is being written.
    pub is_snapshot_running: bool,
    /// The last snapshot that this process wrote.
    pub last_snapshot: Option<Snapshot>,
}

/// A snapshot that has been written.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Snapshot {
    /// When it was finished, in Unix seconds.
    pub at_seconds: i64,
    /// Its size.
    pub bytes: u64,
    /// How long it took to write and verify.
    pub seconds: f64,
}

/// The history, from which earlier states can be restored. Times are Unix milliseconds.
#[derive(Clone, Debug, Default, Serialize)]
pub struct History {
    /// `on`, `off`, `no-space` or `too-large`.
    pub state: &'static str,
    /// The configured length of the window.
    pub target_seconds: u64,
    /// The oldest state that can be restored.
    pub earliest_ms: Option<i64>,
    /// Every state from this one on can be restored.
    pub gapless_from_ms: Option<i64>,
    /// Its size on disk.
    pub bytes: u64,
}

/// Whether the history can keep its window at the current write rate.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct HistoryForecast {
    /// `met`, `growing`, `will-be-short`, `short` or `no-target`.
    pub outlook: &'static str,
    /// The window that fits into the available space, up to the target.
    pub seconds: u64,
    /// The size that the target needs.
    pub needed_bytes: u64,
    /// The size that the history can keep.
    pub available_bytes: u64,
}

/// The stages of a write, as distributions over batches.
#[derive(Clone, Debug, Default)]
pub struct WriteTimes {
    /// From the first command of a batch until the batch is sealed.
    pub execute: Histogram,
    /// One write and fsync of this node's log.
    pub fsync: Histogram,
    /// From the seal until a quorum has synced the batch. This includes the leader's fsync.
    pub commit: Histogram,
}

/// A distribution of durations.
#[derive(Clone, Debug, Default)]
pub struct Histogram {
    /// Upper bounds in seconds, each with the count above the previous bound. The last is infinite.
    pub buckets: Vec<(f64, u64)>,
    /// The total of all durations.
    pub seconds: f64,
}

impl Histogram {
    pub(crate) fn count(&self) -> u64 {
        self.buckets.iter().map(|(_, count)| count).sum()
    }
}

/// The deployment that this node's shard belongs to.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Sharding {
    /// This node's shard.
    pub shard: u32,
    /// `open` or `strict`.
    pub mode: &'static str,
    /// All shards, this one included.
    pub shards: Vec<Shard>,
    /// The slot moves of this shard.
    pub moves: Moves,
}

/// One shard.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Shard {
    /// Its id.
    pub id: u32,
    /// The first and last slot of each range that it owns.
    pub ranges: Vec<(u16, u16)>,
    /// Whether its leader answers; `None` if this node cannot tell.
    pub is_up: Option<bool>,
    /// Its members. Those of this node's shard are in [`RaftState::members`] instead.
    pub members: Vec<Member>,
}

impl Shard {
    pub(crate) fn slots_count(&self) -> u64 {
        let length = |(first, last): &(u16, u16)| u64::from(last.saturating_sub(*first)) + 1;
        self.ranges.iter().map(length).sum()
    }
}

/// The slot moves of one shard.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Moves {
    /// Whether slots are moving to or from this shard.
    pub is_running: bool,
    /// Moves to other shards that this node has finished.
    pub finished_count: u64,
    /// Moves to other shards that this node has aborted.
    pub aborted_count: u64,
    /// Keys that this node has sent to other shards.
    pub keys_count: u64,
    /// The slots that this shard's plan has still to move.
    pub pending_slots_count: u64,
}

/// Something that an operator should know of.
#[derive(Clone, Debug, Serialize)]
pub struct Event {
    /// When it happened, in Unix milliseconds.
    pub at_ms: i64,
    /// Whether it needs attention.
    pub is_warning: bool,
    /// One line of plain text.
    pub text: String,
}

/// Figures from the operating system. They are read apart from the report, since that may block.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Resources {
    /// The resident set size.
    pub resident_bytes: u64,
    /// User and system time of the process.
    pub cpu_seconds: f64,
    /// The file system of the data directory, if it can be read.
    pub disk: Option<Disk>,
}

/// The space on a file system.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Disk {
    /// What this process may still use.
    pub free_bytes: u64,
    /// Its size.
    pub size_bytes: u64,
}

/// Unused resident memory, and the work to recover it.
#[derive(Clone, Copy, Debug, Default)]
pub struct Fragmentation {
    /// Resident memory that is not allocated.
    pub bytes: u64,
    /// How long defragmentation has been running in total.
    pub defrag_time: std::time::Duration,
}

/// What this node has refused since its start, on all ports.
#[derive(Clone, Copy, Debug, Default)]
pub struct Refusals {
    /// Logins with a wrong password, or as an unknown or disabled user.
    pub logins_count: u64,
    /// Commands for which the user lacked a permission.
    pub commands_count: u64,
}

/// The self-repairs of this node's group.
#[derive(Clone, Copy, Debug, Default)]
pub struct Repairs {
    /// The nodes that are being repaired.
    pub running_count: u64,
    /// The nodes that the rate limit has refused.
    pub halted_count: u64,
    /// The repairs that have ever begun. `None` until this node has caught up.
    pub begun_count: Option<u64>,
}

/// Faults of this node's files that do not stop it at once.
#[derive(Clone, Copy, Debug, Default)]
pub struct DiskFaults {
    /// Whether the last attempt to archive the log has failed. `None` without `log-archive-dir`.
    pub is_archive_failing: Option<bool>,
    /// How often the background check has found a damaged file.
    pub damaged_count: u64,
}

/// The options that need attention. It has their names, but not their values.
#[derive(Clone, Debug, Default, Serialize)]
pub struct OptionStates {
    /// They should be the same on all members, and are not.
    pub differing: Vec<&'static str>,
    /// The ways to get in without the password that is set.
    pub password_bypasses_count: u64,
}

/// One of the checks for production.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct ProductionCheck {
    /// Its name, for programs.
    pub name: &'static str,
    /// Whether this node fails it.
    pub is_failing: bool,
    /// What is wrong if it fails, and the cure.
    pub advice: &'static str,
    /// Its page of the manual.
    pub page: &'static str,
}

/// Each change stream, search index and ledger. It has their names, but not their prefixes.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Catalog {
    /// Ordered by database and name.
    pub change_streams: Vec<ChangeStream>,
    /// Ordered by name.
    pub indexes: Vec<SearchIndex>,
    /// If there are many, only those that need attention and the largest.
    pub ledgers: Vec<Ledger>,
}

/// One ledger on this node.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Ledger {
    /// Its name, escaped.
    pub name: String,
    /// The number of its database.
    pub database: u32,
    /// All entries that it has ever had.
    pub entries_count: u64,
    /// Those in neither memory nor a volume.
    pub missing_count: u64,
    /// The memory of its keys.
    pub memory_bytes: u64,
    /// The size of its volumes.
    pub disk_bytes: u64,
    /// The consumer group that keeps old entries in memory.
    pub holding_group: Option<String>,
}

/// One change stream on this shard.
#[derive(Clone, Debug, Default, Serialize)]
pub struct ChangeStream {
    /// The name of its rule.
    pub name: String,
    /// The number of its database.
    pub database: u32,
    /// The entries that it holds.
    pub entries_count: u64,
    /// The age of the first of them, or 0.
    pub oldest_age_ms: u64,
    /// Its consumer groups.
    pub groups_count: usize,
    /// The groups that have yet to return to it.
    pub awaited_groups_count: usize,
    /// What keeps it from working as it was probably meant to.
    pub warning: Option<&'static str>,
}

/// One search index on this node.
#[derive(Clone, Debug, Default, Serialize)]
pub struct SearchIndex {
    /// Its name.
    pub name: String,
    /// The keys that are indexed.
    pub documents_count: usize,
    /// The keys that could not be indexed.
    pub failures_count: usize,
    /// From 0 to 1, while it is being built.
    pub build_progress: Option<f64>,
    /// What keeps it from working as it was probably meant to.
    pub warning: Option<&'static str>,
}

/// The totals of the change streams.
#[derive(Clone, Copy, Debug, Default)]
pub struct ChangeStreams {
    /// The number of rules.
    pub rules_count: u64,
    /// The entries in their streams.
    pub entries_count: u64,
    /// The age of the oldest entry that waits for a consumer.
    pub oldest_age: std::time::Duration,
}
