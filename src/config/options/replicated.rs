//! The options that `CONFIG SET` replicates in a cluster: those that decide what a command does on the leader.
//!
//! Their values are written to the Raft log and to snapshots, so none may be a path or an address. The only
//! secret is the login for a primary, which is replicated only between REPLICAOF and REPLICAOF NO ONE.

use holdfast_engine::level::FormatLevel;

/// The login for a primary. A node neither logs nor announces these values.
pub const PRIMARY_LOGIN: [&str; 2] = holdfast_engine::settings::PRIMARY_LOGIN;

pub(super) const NAMES: &[&str] = &[
    "acl-pubsub-default",
    "busy-reply-threshold",
    "hash-max-listpack-entries",
    "hash-max-listpack-value",
    "hll-sparse-max-bytes",
    "holdfast-changes-prefixes-max",
    "holdfast-changes-rules-max",
    "holdfast-changes-value-bytes-max",
    "holdfast-command-output-max",
    "holdfast-compatibility",
    "holdfast-dump-format",
    "holdfast-function-load-timeout",
    "holdfast-import-json-module",
    "holdfast-json-bytes-max",
    "holdfast-json-depth-max",
    "holdfast-json-path-steps-max",
    "holdfast-migrations-max",
    "holdfast-once-reply-bytes-max",
    "holdfast-script-effects-max",
    "holdfast-script-growth-max",
    "holdfast-script-memory-max",
    "holdfast-script-steps-max",
    "holdfast-search-depth-max",
    "holdfast-search-fields-max",
    "holdfast-search-indexes-max",
    "holdfast-search-steps-max",
    "holdfast-series-queries-per-shard",
    "holdfast-transaction-bytes-max",
    "holdfast-transaction-effects-max",
    "lfu-decay-time",
    "lfu-log-factor",
    "list-max-listpack-size",
    "masterauth",
    "masteruser",
    "maxmemory",
    "maxmemory-policy",
    "maxmemory-samples",
    "min-replicas-max-lag",
    "min-replicas-to-write",
    "notify-keyspace-events",
    "proto-max-bulk-len",
    "set-max-intset-entries",
    "set-max-listpack-entries",
    "set-max-listpack-value",
    "stream-idmp-duration",
    "stream-idmp-maxsize",
    "stream-node-max-bytes",
    "stream-node-max-entries",
    "tracking-table-max-keys",
    "zset-max-listpack-entries",
    "zset-max-listpack-value",
];

/// The format level at which every node understands this canonical value of a replicated option.
///
/// `set-max-listpack-*` and `stream-idmp-*` stay at level 2, because its nodes accept them in
/// `CONFIG SET` and have nothing that they would change. So does
/// `holdfast-series-queries-per-shard`: older nodes always answer per shard.
#[must_use]
pub fn level_of_value(name: &[u8], value: &[u8]) -> FormatLevel {
    let is_new = match name {
        b"holdfast-compatibility"
        | b"holdfast-json-bytes-max"
        | b"holdfast-json-depth-max"
        | b"holdfast-json-path-steps-max" => true,
        b"holdfast-dump-format" | b"holdfast-import-json-module" => return FormatLevel::FOUR,
        _ if name.starts_with(b"holdfast-changes-") => return FormatLevel::FOUR,
        b"maxmemory-policy" => value.ends_with(b"-lrm"),
        _ if name.starts_with(b"holdfast-search-") => return FormatLevel::FOUR,
        b"notify-keyspace-events" => value.iter().any(|letter| b"aocSTIV".contains(letter)),
        _ => false,
    };
    if is_new {
        FormatLevel::THREE
    } else {
        FormatLevel::TWO
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::{Changes, Meaning, find};

    #[test]
    fn replicated_options_have_canonical_names_and_apply_at_run_time() {
        for name in NAMES {
            let (_, option) = find(name.as_bytes()).expect(name);
            assert_eq!((option.name, option.changes), (*name, Changes::AtRunTime));
            assert!(matches!(option.meaning, Meaning::Applied(_)), "{name}");
        }
    }
}
