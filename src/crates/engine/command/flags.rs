//! Command flags and ACL categories: sets of bits with the names that Redis gives them.
//! Source: the reply of `COMMAND INFO` and the ACL documentation of Redis 7.0.

use super::Group;

/// A set of command flags.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Flags(u64);

impl Flags {
    /// No flag.
    pub const NONE: Self = Self(0);
    /// May change the keyspace.
    pub const WRITE: Self = Self::bit(0);
    /// Reads the keyspace only.
    pub const READONLY: Self = Self::bit(1);
    /// Refused when memory is over `maxmemory`.
    pub const DENY_OOM: Self = Self::bit(2);
    /// An administrator's command.
    pub const ADMIN: Self = Self::bit(3);
    /// Publish or subscribe.
    pub const PUBSUB: Self = Self::bit(4);
    /// Not from scripts.
    pub const NO_SCRIPT: Self = Self::bit(5);
    /// May block the session.
    pub const BLOCKING: Self = Self::bit(6);
    /// Allowed while the data is loading.
    pub const LOADING: Self = Self::bit(7);
    /// Allowed on a replica with stale data.
    pub const STALE: Self = Self::bit(8);
    /// Not shown by MONITOR.
    pub const SKIP_MONITOR: Self = Self::bit(9);
    /// Not in the slow log.
    pub const SKIP_SLOWLOG: Self = Self::bit(10);
    /// Allowed while a slot is imported.
    pub const ASKING: Self = Self::bit(11);
    /// Constant or logarithmic time.
    pub const FAST: Self = Self::bit(12);
    /// Allowed before authentication.
    pub const NO_AUTH: Self = Self::bit(13);
    /// Reaches replicas though it changes no key.
    pub const MAY_REPLICATE: Self = Self::bit(14);
    /// Its key specifications may find no key.
    pub const NO_MANDATORY_KEYS: Self = Self::bit(15);
    /// Refused unless enabled by the configuration.
    pub const PROTECTED: Self = Self::bit(16);
    /// May touch keys that are not in its arguments.
    pub const TOUCHES_ARBITRARY_KEYS: Self = Self::bit(17);
    /// Allowed while a long script runs.
    pub const ALLOW_BUSY: Self = Self::bit(18);
    /// Not inside MULTI.
    pub const NO_MULTI: Self = Self::bit(19);
    /// About this node only: a follower does not forward it to the leader.
    pub const LOCAL: Self = Self::bit(20);
    /// Refused during an asynchronous load, while the previous data is still served.
    pub const NO_ASYNC_LOADING: Self = Self::bit(21);

    // These steer dispatch. Redis has no names for them, so `COMMAND INFO` does not show them.

    /// Runs the commands that the session has queued (EXEC).
    pub const RUNS_TRANSACTION: Self = Self::bit(22);
    /// Runs at once inside MULTI.
    pub const NEVER_QUEUED: Self = Self::bit(23);
    /// Runs a script or a function.
    pub const RUNS_SCRIPT: Self = Self::bit(24);
    /// Calls a function that may write, which only its compiled library can tell.
    pub const CALLS_FUNCTION: Self = Self::bit(25);
    /// Subscribes or unsubscribes, and is confirmed by push messages.
    pub const CHANGES_SUBSCRIPTIONS: Self = Self::bit(26);
    /// Allowed in the subscriber mode of RESP2.
    pub const ALLOW_SUBSCRIBED: Self = Self::bit(27);
    /// Allowed on the connection of a Redis replica.
    pub const ALLOW_REPLICA: Self = Self::bit(28);
    /// Has side effects outside the Raft log, so a follower cannot tell from the log whether it
    /// ran.
    pub const ACTS_OUTSIDE_LOG: Self = Self::bit(29);
    /// A follower sends it in order to forward another command, so ACL rules do not apply there.
    pub const SENT_BY_FOLLOWER: Self = Self::bit(30);
    /// A follower sends it to set up a forwarded session, so it is not refused as BUSY there.
    pub const SETS_UP_SESSION: Self = Self::bit(31);
    /// A server command without side effects: it can run again after a lease check has failed.
    pub const REPEATABLE: Self = Self::bit(32);
    /// Counts as a read when its held reply fails, although it reads no key.
    pub const REPORTS_STATUS: Self = Self::bit(33);
    /// Does not count as the next command after CLIENT CACHING.
    pub const KEEPS_CACHING_CHOICE: Self = Self::bit(34);
    /// Stays blocked when this node steps down.
    pub const OUTLASTS_LEADERSHIP: Self = Self::bit(35);
    /// Changes nothing that outlives the session, so a lost reply is not an unknown outcome.
    /// Implied by `READONLY` and `CHANGES_SUBSCRIPTIONS`.
    pub const SAFE_TO_RETRY: Self = Self::bit(36);
    /// Forwarded despite `LOCAL`, because it concerns the client's session at the leader.
    pub const USES_LEADER_SESSION: Self = Self::bit(37);
    /// Forwarded despite `LOCAL` while a leader is known, and run locally otherwise.
    pub const PREFERS_LEADER: Self = Self::bit(38);
    /// Changes the client's connection, so it cannot be part of a forwarded transaction.
    pub const CHANGES_CONNECTION: Self = Self::bit(39);
    /// Runs on a follower only after that node has applied the session's own writes.
    pub const READS_OWN_WRITES: Self = Self::bit(40);
    /// Reports or changes idle times or access counts, which only the leader knows.
    pub const REPORTS_IDLE_TIME: Self = Self::bit(41);
    /// A read whose reply depends on the leader's clock, even if no key is about to expire.
    pub const REPORTS_TIME: Self = Self::bit(62);
    /// A server command that a Redis primary may send in its replication stream.
    pub const ALLOW_FROM_PRIMARY: Self = Self::bit(42);
    /// Runs the command that follows its own arguments (ONCE).
    pub const WRAPS_COMMAND: Self = Self::bit(48);
    /// Runs a read of its key, which its arguments name (ASSERT).
    pub const ASSERTS: Self = Self::bit(46);
    /// Changes data without the undo log, so a transaction or script that can roll back refuses it.
    pub const IRREVERSIBLE: Self = Self::bit(49);
    /// It changes no key but is logged, so it needs disk space like a write.
    pub const LOGGED: Self = Self::bit(50);
    /// Its effects are about as large as its arguments, so it needs no savepoint on a tight disk.
    pub const LOGS_ARGUMENTS: Self = Self::bit(51);
    /// Its effect adds to or takes from whatever value is there, and never stands for a result that
    /// was computed from that value. The doctor may replay it on the value from before a flush.
    pub const ACCUMULATES: Self = Self::bit(43);
    /// A server command that leaves nothing for a rollback to undo, or for a ONCE record to repeat.
    pub const CHANGES_NOTHING: Self = Self::bit(52);
    /// Makes its transaction or script roll back at an error.
    pub const MAKES_ATOMIC: Self = Self::bit(53);
    /// Its first argument is the source of a script.
    pub const SENDS_SCRIPT: Self = Self::bit(54);
    /// Names scripts by their SHA-1: in its first argument with `RUNS_SCRIPT`, and otherwise in all.
    pub const NAMES_SCRIPT: Self = Self::bit(55);
    /// Allowed while a cluster loads a primary's full sync, which would not overwrite its change.
    pub const ALLOW_FULL_SYNC: Self = Self::bit(56);
    /// Allowed after an interrupted import, so that an operator can end that state.
    pub const ALLOW_INTERRUPTED_IMPORT: Self = Self::bit(44);
    /// A write that consumers need, so it is allowed on the stream of a change rule.
    pub const ALLOW_CHANGE_STREAM: Self = Self::bit(57);
    /// Changes only consumer groups, so it is allowed on the journal of a ledger.
    pub const ALLOW_JOURNAL: Self = Self::bit(63);
    /// Allowed in SHARD EACH.
    pub const ALLOW_EACH_SHARD: Self = Self::bit(58);
    /// Allowed on a group that stands in the place of a lost shard, to empty it for SHARD ADD.
    pub const ALLOW_STRANGER: Self = Self::bit(59);
    /// In the audit trail, although it changes only the keys that it names.
    pub const AUDITED: Self = Self::bit(45);
    /// Left out of the audit trail despite `ADMIN`: it only reports, concerns statistics, or is sent by
    /// other nodes.
    pub const UNAUDITED: Self = Self::bit(47);
    /// Tells cluster clients where the slots are.
    pub const DESCRIBES_SHARDS: Self = Self::bit(60);
    /// A follower shows it to its own monitors, although it also sends it to the leader.
    pub const SHOWN_BY_FOLLOWER: Self = Self::bit(61);

    const NAMES: &[(Self, &'static str)] = &[
        (Self::WRITE, "write"),
        (Self::READONLY, "readonly"),
        (Self::DENY_OOM, "denyoom"),
        (Self::ADMIN, "admin"),
        (Self::PUBSUB, "pubsub"),
        (Self::NO_SCRIPT, "noscript"),
        (Self::BLOCKING, "blocking"),
        (Self::LOADING, "loading"),
        (Self::STALE, "stale"),
        (Self::SKIP_MONITOR, "skip_monitor"),
        (Self::SKIP_SLOWLOG, "skip_slowlog"),
        (Self::ASKING, "asking"),
        (Self::FAST, "fast"),
        (Self::NO_AUTH, "no_auth"),
        (Self::MAY_REPLICATE, "may_replicate"),
        (Self::NO_MANDATORY_KEYS, "no_mandatory_keys"),
        (Self::PROTECTED, "protected"),
        (Self::TOUCHES_ARBITRARY_KEYS, "touches_arbitrary_keys"),
        (Self::ALLOW_BUSY, "allow_busy"),
        (Self::NO_ASYNC_LOADING, "no_async_loading"),
        (Self::NO_MULTI, "no_multi"),
    ];

    const fn bit(position: u32) -> Self {
        Self(1 << position)
    }

    /// The union of both sets.
    pub const fn with(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// This set, less the flags of `other`.
    pub const fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    /// Whether every flag of `other` is in it.
    #[inline]
    pub const fn has(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    /// The names that `COMMAND INFO` prints.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        Self::NAMES
            .iter()
            .filter(move |(flag, _)| self.has(*flag))
            .map(|&(_, name)| name)
    }
}

/// A set of ACL categories.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Categories(u32);

impl Categories {
    /// No category.
    pub const NONE: Self = Self(0);
    /// Changes or lists the keyspace as such.
    pub const KEYSPACE: Self = Self(1);
    /// Reads keys.
    pub const READ: Self = Self(1 << 1);
    /// Writes keys.
    pub const WRITE: Self = Self(1 << 2);
    /// Sets.
    pub const SET: Self = Self(1 << 3);
    /// Sorted sets.
    pub const SORTED_SET: Self = Self(1 << 4);
    /// Lists.
    pub const LIST: Self = Self(1 << 5);
    /// Hashes.
    pub const HASH: Self = Self(1 << 6);
    /// Strings.
    pub const STRING: Self = Self(1 << 7);
    /// Bitmaps.
    pub const BITMAP: Self = Self(1 << 8);
    /// HyperLogLog.
    pub const HYPERLOGLOG: Self = Self(1 << 9);
    /// Geographic sets.
    pub const GEO: Self = Self(1 << 10);
    /// Streams.
    pub const STREAM: Self = Self(1 << 11);
    /// Publish and subscribe.
    pub const PUBSUB: Self = Self(1 << 12);
    /// Administration.
    pub const ADMIN: Self = Self(1 << 13);
    /// Fast commands.
    pub const FAST: Self = Self(1 << 14);
    /// Commands that are not fast.
    pub const SLOW: Self = Self(1 << 15);
    /// May block.
    pub const BLOCKING: Self = Self(1 << 16);
    /// Potentially dangerous commands.
    pub const DANGEROUS: Self = Self(1 << 17);
    /// The connection.
    pub const CONNECTION: Self = Self(1 << 18);
    /// Transactions.
    pub const TRANSACTION: Self = Self(1 << 19);
    /// Scripts and functions.
    pub const SCRIPTING: Self = Self(1 << 20);
    /// JSON documents.
    pub const JSON: Self = Self(1 << 21);
    /// Search indexes.
    pub const SEARCH: Self = Self(1 << 22);
    /// Ledgers.
    pub const LEDGER: Self = Self(1 << 23);

    /// Every category with its name, in the order of `ACL CAT`.
    pub const NAMES: &[(Self, &'static str)] = &[
        (Self::KEYSPACE, "keyspace"),
        (Self::READ, "read"),
        (Self::WRITE, "write"),
        (Self::SET, "set"),
        (Self::SORTED_SET, "sortedset"),
        (Self::LIST, "list"),
        (Self::HASH, "hash"),
        (Self::STRING, "string"),
        (Self::BITMAP, "bitmap"),
        (Self::HYPERLOGLOG, "hyperloglog"),
        (Self::GEO, "geo"),
        (Self::STREAM, "stream"),
        (Self::PUBSUB, "pubsub"),
        (Self::ADMIN, "admin"),
        (Self::FAST, "fast"),
        (Self::SLOW, "slow"),
        (Self::BLOCKING, "blocking"),
        (Self::DANGEROUS, "dangerous"),
        (Self::CONNECTION, "connection"),
        (Self::TRANSACTION, "transaction"),
        (Self::SCRIPTING, "scripting"),
        (Self::JSON, "json"),
        (Self::SEARCH, "search"),
        (Self::LEDGER, "ledger"),
    ];

    /// The union of both sets.
    pub const fn with(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// This set without the categories of `other`.
    pub const fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    /// Whether every category of `other` is in it.
    pub const fn has(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    /// The categories that Redis derives from a command's flags and group.
    pub const fn derived(flags: Flags, group: Group) -> Self {
        let mut all = Self::of_group(group);
        if flags.has(Flags::WRITE) {
            all = all.with(Self::WRITE);
        }
        if flags.has(Flags::READONLY) && !matches!(group, Group::Scripting) {
            all = all.with(Self::READ);
        }
        if flags.has(Flags::ADMIN) {
            all = all.with(Self::ADMIN).with(Self::DANGEROUS);
        }
        if flags.has(Flags::PUBSUB) {
            all = all.with(Self::PUBSUB);
        }
        if flags.has(Flags::BLOCKING) {
            all = all.with(Self::BLOCKING);
        }
        if flags.has(Flags::FAST) {
            all.with(Self::FAST)
        } else {
            all.with(Self::SLOW)
        }
    }

    const fn of_group(group: Group) -> Self {
        match group {
            Group::Generic => Self::KEYSPACE,
            Group::String => Self::STRING,
            Group::List => Self::LIST,
            Group::Set => Self::SET,
            Group::SortedSet => Self::SORTED_SET,
            Group::Hash => Self::HASH,
            Group::PubSub => Self::PUBSUB,
            Group::Transactions => Self::TRANSACTION,
            Group::Connection => Self::CONNECTION,
            Group::Scripting => Self::SCRIPTING,
            Group::HyperLogLog => Self::HYPERLOGLOG,
            Group::Geo => Self::GEO,
            Group::Stream => Self::STREAM,
            Group::Bitmap => Self::BITMAP,
            Group::Server | Group::Cluster | Group::Sentinel | Group::Module => Self::NONE,
        }
    }
}
