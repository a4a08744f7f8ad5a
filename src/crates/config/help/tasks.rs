//! The options of `--help` by task, the most common first. The option table has its own order, by topic.

use crate::options::{self, Definition, Meaning};

/// Each task's options. A final `*` stands for any text, and an option belongs to the first task that names it.
const TASKS: &[(&str, &str)] = &[
    (
        "Start a node",
        "dir bind port unixsocket* maxmemory maxmemory-policy holdfast-compatibility databases logfile loglevel \
         log-format pidfile supervised",
    ),
    (
        "Run a cluster",
        "cluster node-id* peer-port holdfast-self-repair* holdfast-heartbeat-* \
         holdfast-election-* holdfast-leader-wait-ms holdfast-read-leases replica-priority min-replicas-*",
    ),
    (
        "Control access",
        "requirepass cluster-secret* aclfile acl* protected-mode holdfast-audit-* holdfast-file-mode enable-*",
    ),
    ("Encrypt connections", "tls-*"),
    (
        "Back up, and keep a history",
        "holdfast-backup-location holdfast-history-* log-archive-* save dbfilename holdfast-snapshot-* \
         rdbcompression holdfast-disk-check-*",
    ),
    ("Monitor a node", "http-* slowlog-* commandlog-* latency-*"),
    (
        "Connect clients",
        "maxclients timeout balancer-port announce-* sentinel-* notify-keyspace-events tcp-* client-* \
         maxmemory-clients tracking-*",
    ),
    ("Stop a node", "shutdown-* holdfast-shutdown-*"),
    (
        "Move data from and to Redis",
        "replicaof master* holdfast-accept-failover holdfast-files-dir holdfast-import-* holdfast-dump-format \
         holdfast-replica-* holdfast-psync-command repl* holdfast-migrations-max",
    ),
    (
        "Run shards",
        "cluster-enabled cluster-* holdfast-shard-* holdfast-move-* holdfast-rebalance-* holdfast-backup-* \
         holdfast-series-*",
    ),
    (
        "Limit commands and scripts",
        "holdfast-ledger-* holdfast-once-* holdfast-transaction-* busy-reply-threshold holdfast-script-* \
         holdfast-function-* holdfast-changes-* holdfast-json-* holdfast-search-* holdfast-command-* proto-* \
         stream-idmp-*",
    ),
    (
        "Tune memory",
        "holdfast-maxmemory-users holdfast-process-memory-max maxmemory-* lfu-* active* hash-* list-* set-* \
         zset-* hll-* stream-*",
    ),
    ("Tune threads, disks and replication", "io-threads* wal-* *"),
];

/// Each task's title and options. Every option with an effect is in exactly one.
pub(super) fn all() -> Vec<(&'static str, Vec<&'static Definition>)> {
    let has_effect = |it: &&Definition| matches!(it.meaning, Meaning::Applied(_));
    let mut left: Vec<_> = options::all().filter(has_effect).collect();
    let mut tasks = Vec::new();
    for (title, patterns) in TASKS {
        let mut own = Vec::new();
        for pattern in patterns.split(' ') {
            own.extend(left.extract_if(.., |it| is_named(it, pattern)));
        }
        tasks.push((*title, own));
    }
    tasks
}

fn is_named(option: &Definition, pattern: &str) -> bool {
    match pattern.strip_suffix('*') {
        Some(prefix) => option.name.starts_with(prefix),
        None => option.name == pattern,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_pattern_names_an_option_of_its_task() {
        for ((title, patterns), (_, options)) in TASKS.iter().zip(all()) {
            for pattern in patterns.split(' ') {
                let is_used = options.iter().any(|it| is_named(it, pattern));
                assert!(is_used, "{title}: {pattern}");
            }
        }
    }
}
