//! Options that Redis 7.2 to 8.12 and Valkey 8 and 9 added. None has an effect; they are known so that those servers' files
//! load. All can be set at run time, because tools write back what `CONFIG GET *` returned.

use super::{Definition, INT_MAX, LONG_MAX, choice, integer, memory, text, words, yes_no};
use crate::parsers;

const ARRAYS: &str = "Arrays and vector sets are not supported.";
const TUNING: &str = "It tunes internals of Redis or Valkey that Holdfast does not have.";
const TESTING: &str = "It exists for the tests of Redis or Valkey.";
const LUA: &str = "Scripts cannot use the deprecated Lua functions.";
const TRANSPORTS: &str = "RDMA and Multipath TCP are not supported.";
const FULL_SYNC: &str = "A full sync uses one connection.";
const NO_SLOTS: &str = "There is no cluster bus, and moves have `holdfast-move-*` options.";
const BACKUP: &str = "BACKUP is not supported; `holdfast-doctor backup` makes backups.";
const TEMPLATES: &str = "Hashes do not share their field names.";
const HOT_KEYS: &str = "Valkey's sampling of hot keys is not supported.";
const PRIORITY: &str = "All clients have the same priority.";
const NO_FORK: &str = "Snapshots never fork.";
const COMPRESSION: &str = "The replication stream is not compressed.";
const ONE_CERTIFICATE: &str = "The server has one certificate.";

pub(super) const OPTIONS: &[Definition] = &[
    text("unixsocketgroup", "")
        .only_default("The Unix socket belongs to the group of the server process."),
    yes_no("hide-user-data-from-log", "no")
        .only_default("The server log has no values, but errors may name a key or a user."),
    choice(
        "log-timestamp-format",
        &["legacy", "iso8601", "milliseconds"],
        "legacy",
    )
    .only("iso8601", "The server log always has ISO 8601 times."),
    yes_no("lua-enable-insecure-api", "no")
        .alias("lua-enable-deprecated-api")
        .only_default(LUA),
    choice("rdb-version-check", &["strict", "relaxed"], "strict")
        .only_default("A newer RDB version is read if all its records are known."),
    integer("aof-load-corrupt-tail-max-size", 0, LONG_MAX, "0")
        .only_default("Acknowledged writes are never dropped without `--accept-data-loss`."),
    yes_no("import-mode", "no")
        .only_default("Expiry and eviction pause only during an import and under REPLICAOF."),
    yes_no("extended-redis-compatibility", "no")
        .only("yes", "The server always identifies itself as Redis."),
    text("availability-zone", "").only_default("No availability zone is announced."),
    text("hash-seed", "")
        .only_default("The hash seed is random, and the same on all nodes of a cluster."),
    yes_no("lazyexpire-nested-arbitrary-keys", "yes").only_default(
        "Commands remove the expired keys that they meet, also in transactions and scripts.",
    ),
    yes_no("key-memory-histograms", "no").only_default("There are no histograms of key sizes."),
    text("preload-file", "").sets("It must be empty: `--import` loads a file.", |_, value| {
        let refusal = || "not supported; use --import".to_owned();
        value.text.is_empty().ok_or_else(refusal)
    }),
    text("backupdirname", "backupdir").only_default(BACKUP),
    integer("backup-sealed-ttl", 0, LONG_MAX, "0").only_default(BACKUP),
    yes_no("bitmap-default-roaring", "no").only_default("Bitmaps are always strings."),
    integer("hash-min-template-entries", 0, LONG_MAX, "0").only_default(TEMPLATES),
    integer("hash-max-template-entries", 0, LONG_MAX, "0").only_default(TEMPLATES),
    integer("hash-rdb-load-min-template-entries", 0, LONG_MAX, "0").only_default(TEMPLATES),
    integer("hash-rdb-load-max-template-entries", 0, LONG_MAX, "0").only_default(TEMPLATES),
    integer(
        "hash-rdb-load-template-disassembly-threshold",
        0,
        LONG_MAX,
        "0",
    )
    .only_default(TEMPLATES),
    yes_no("off-cpu-tracking", "yes").only(
        "no",
        "The time that commands wait for a CPU is not measured.",
    ),
    yes_no("stream-stats", "no").only_default("There are no histograms of streams."),
    integer("hotkeys-top-k", 0, 1000, "0").only_default(HOT_KEYS),
    integer("hotkeys-sampling-percentage", 1, 100, "1").ignored(HOT_KEYS),
    integer("hotkeys-window-seconds", 1, 300, "1").ignored(HOT_KEYS),
    // A size with a unit, or a percentage.
    text("maxmemory-scripts", "0").only_default("Scripts have no memory limit of their own."),
    integer("maxclients-reserved", 0, LONG_MAX, "0").only_default(PRIORITY),
    text("priority-subnets", "").only_default(PRIORITY),
    integer("priority-preemptive-poll-interval-us", 0, LONG_MAX, "2000").ignored(PRIORITY),
    yes_no("forkless-infrastructure-enabled", "no").ignored(NO_FORK),
    choice(
        "forkless-policy",
        &["require-fork", "prefer-forkless"],
        "require-fork",
    )
    .ignored(NO_FORK),
    // A level in Redis, and a codec in Valkey.
    text("repl-compression", "no").only_default(COMPRESSION),
    integer("repl-compression-max-latency", 0, INT_MAX, "100").ignored(COMPRESSION),
    yes_no("repl-throttling-enabled", "no")
        .only_default("Writes are not slowed down for replicas."),
    text("tls-expected-peer-name", "")
        .only_default("The certificate of a peer is not checked for this name."),
    text("tls-groups", "").only_default("The groups for the key exchange cannot be chosen."),
    text("tls-alt-cert-file", "").only_default(ONE_CERTIFICATE),
    text("tls-alt-key-file", "").only_default(ONE_CERTIFICATE),
    text("tls-alt-key-file-pass", "").only_default(ONE_CERTIFICATE),
    integer("array-slice-size", 256, 65_536, "4096").ignored(ARRAYS),
    integer("array-sparse-kmax", 0, 256, "10").ignored(ARRAYS),
    integer("array-sparse-kmin", 0, 256, "5").ignored(ARRAYS),
    yes_no("vset-force-single-threaded-execution", "no").ignored(ARRAYS),
    integer("lookahead", 1, INT_MAX, "16").ignored(TUNING),
    integer("prefetch-batch-max-size", 0, 128, "16").ignored(TUNING),
    integer("max-new-connections-per-cycle", 1, 1000, "10").ignored(TUNING),
    integer("max-new-tls-connections-per-cycle", 1, 1000, "1").ignored(TUNING),
    integer("events-per-io-thread", 0, INT_MAX, "2")
        .ignored(TUNING)
        .hidden(),
    words("io-threads-client-types", parsers::bind, "all").ignored(TUNING),
    yes_no("config-rewrite-source-aware", "no")
        .ignored(TUNING)
        .hidden(),
    yes_no("io-threads-always-active", "no")
        .ignored(TUNING)
        .hidden(),
    integer("min-io-threads-avoid-copy-reply", 0, INT_MAX, "7")
        .ignored(TUNING)
        .hidden(),
    integer("min-string-size-avoid-copy-reply", 0, INT_MAX, "16384")
        .ignored(TUNING)
        .hidden(),
    integer(
        "min-string-size-avoid-copy-reply-threaded",
        0,
        INT_MAX,
        "65536",
    )
    .ignored(TUNING)
    .hidden(),
    yes_no("use-exit-on-panic", "no").ignored(TESTING).hidden(),
    yes_no("enable-debug-assert", "no")
        .ignored(TESTING)
        .hidden(),
    text("debug-context", "").ignored(TESTING).hidden(),
    yes_no("mptcp", "no").only_default(TRANSPORTS),
    yes_no("repl-mptcp", "no").only_default(TRANSPORTS),
    integer("rdma-port", 0, 65_535, "0").only_default(TRANSPORTS),
    words("rdma-bind", parsers::bind, "").only_default(TRANSPORTS),
    integer("rdma-rx-size", 0, INT_MAX, "1048576").ignored(TRANSPORTS),
    integer("rdma-completion-vector", -1, INT_MAX, "-1").ignored(TRANSPORTS),
    yes_no("dual-channel-replication-enabled", "no").only_default(FULL_SYNC),
    yes_no("repl-rdb-channel", "yes")
        .only("no", FULL_SYNC)
        .hidden(),
    memory("replica-full-sync-buffer-limit", 0, LONG_MAX, "0").ignored(FULL_SYNC),
    text("cluster-announce-human-nodename", "").ignored(NO_SLOTS),
    integer("cluster-blacklist-ttl", 0, LONG_MAX, "60").ignored(NO_SLOTS),
    integer("cluster-compatibility-sample-ratio", 0, 100, "0").ignored(NO_SLOTS),
    choice(
        "cluster-config-save-behavior",
        &["sync", "best-effort"],
        "sync",
    )
    .ignored(NO_SLOTS),
    yes_no("cluster-bus-port-protected-mode", "yes").ignored(NO_SLOTS),
    integer("cluster-replica-priority", 0, INT_MAX, "0").ignored(NO_SLOTS),
    integer("cluster-databases", 1, INT_MAX, "1").ignored(NO_SLOTS),
    integer("cluster-manual-failover-timeout", 1, INT_MAX, "5000").ignored(NO_SLOTS),
    integer("cluster-message-gossip-perc", 1, 100, "10")
        .ignored(NO_SLOTS)
        .hidden(),
    integer("cluster-ping-interval", 0, LONG_MAX, "0")
        .ignored(NO_SLOTS)
        .hidden(),
    integer("cluster-slot-migration-log-max-len", 0, LONG_MAX, "1000").ignored(NO_SLOTS),
    memory(
        "cluster-slot-migration-handoff-max-lag-bytes",
        0,
        LONG_MAX,
        "1mb",
    )
    .ignored(NO_SLOTS),
    integer(
        "cluster-slot-migration-write-pause-timeout",
        0,
        LONG_MAX,
        "10000",
    )
    .ignored(NO_SLOTS),
    integer(
        "cluster-slot-migration-max-archived-tasks",
        1,
        INT_MAX,
        "32",
    )
    .ignored(NO_SLOTS)
    .hidden(),
    integer(
        "cluster-slot-migration-sync-buffer-drain-timeout",
        0,
        LONG_MAX,
        "60000",
    )
    .ignored(NO_SLOTS)
    .hidden(),
    // A size with a unit, or -1.
    text("slot-migration-max-failover-repl-bytes", "0").ignored(NO_SLOTS),
];
