//! Options for the keyspace: databases, eviction, encodings and notifications.

use std::time::Duration;

use holdfast_engine::keyspace::EvictionPolicy;
use holdfast_engine::notify::NotifyClasses;
use holdfast_engine::options::Compatibility;
use holdfast_engine::values::json;

use super::{Definition, INT_MAX, LONG_MAX, choice, integer, memory, text, words, yes_no};
use crate::kind::Kind;
use crate::memory::process_bound;
use crate::{UserLimits, parsers};

const LAZY: &str = "Large values are always freed in the background.";

pub(super) const OPTIONS: &[Definition] = &[
    integer("databases", 1, INT_MAX, "16").at_start().must_agree().sets(
        "Number of databases.",
        |config, value| {
            config.databases_count = value.unsigned(u32::MAX);
            Ok(())
        },
    ),
    choice("holdfast-compatibility", &["7", "8"], "7").replicated().sets(
        "Whose error texts, encoding names and script rules apply: those of Redis 7.0 or 8.8. It also sets `redis_version`. Unless it is set, the data decides: a new database gets 8, a copy gets its source's mode, and any other keeps its own.",
        |config, value| {
            config.engine.compatibility = match value.number {
                0 => Compatibility::Seven,
                _ => Compatibility::Eight,
            };
            Ok(())
        },
    ),
    integer("holdfast-changes-prefixes-max", 1, 1024, "16").replicated().sets(
        "Maximum number of prefixes of a new change stream. Each write is compared with all prefixes.",
        |config, value| {
            config.engine.changes.prefixes_max = value.size();
            Ok(())
        },
    ),
    integer("holdfast-changes-rules-max", 0, 1024, "16").replicated().sets(
        "Maximum number of change streams in all databases.",
        |config, value| {
            config.engine.changes.rules_max = value.size();
            Ok(())
        },
    ),
    memory("holdfast-changes-value-bytes-max", 0, 16 << 20, "64kb").replicated().sets(
        "Largest value that an entry of a change stream carries. A larger one is marked as omitted.",
        |config, value| {
            config.engine.changes.value_bytes_max = value.size();
            Ok(())
        },
    ),
    memory("holdfast-json-bytes-max", 1 << 10, LONG_MAX, "512mb").replicated().sets(
        "Maximum memory of one JSON document, as `JSON.DEBUG MEMORY` reports it.",
        |config, value| {
            config.engine.json.bytes_max = value.size();
            Ok(())
        },
    ),
    integer("holdfast-json-depth-max", 1, json::DEPTH_MAX as i64, "127").replicated().sets(
        "Maximum nesting of a JSON document, and of the filters and regular expressions in a path.",
        |config, value| {
            config.engine.json.depth_max = value.size();
            Ok(())
        },
    ),
    integer("holdfast-json-path-steps-max", 1000, LONG_MAX, "10000000").replicated().sets(
        "Maximum work of the paths of one JSON command. A step is about one visited value.",
        |config, value| {
            config.engine.json.path_steps_max = value.size();
            Ok(())
        },
    ),
    integer("holdfast-ledger-id-seconds", 1, INT_MAX, "604800").replicated().sets(
        "How long a ledger remembers an id that is a UUIDv7, after its time and its last change. Other ids are kept for good.",
        |config, value| {
            config.engine.ledger.id_ms = value.number * 1000;
            Ok(())
        },
    ),
    memory("holdfast-ledger-journal-bytes", 1 << 10, 1 << 40, "32mb").replicated().sets(
        "How much of a ledger's journal stays in memory. Older entries move to volumes on disk.",
        |config, value| {
            config.engine.ledger.journal_bytes = value.number.cast_unsigned();
            Ok(())
        },
    ),
    integer("holdfast-ledger-legs-max", 1, 1000, "64").replicated().sets(
        "Maximum number of legs of one LEDGER.TRANSFER.",
        |config, value| {
            config.engine.ledger.legs_max = value.size();
            Ok(())
        },
    ),
    memory("holdfast-ledger-memo-bytes-max", 0, 1 << 20, "1kb").replicated().sets(
        "Maximum size of the memo of a transfer or a hold.",
        |config, value| {
            config.engine.ledger.memo_bytes_max = value.size();
            Ok(())
        },
    ),
    memory("holdfast-ledger-name-bytes-max", 36, 4 << 10, "256").replicated().sets(
        "Maximum size of an id, of a REF, and of the name of a ledger, an account or an asset.",
        |config, value| {
            config.engine.ledger.name_bytes_max = value.size();
            Ok(())
        },
    ),
    integer("holdfast-search-depth-max", 1, 128, "64").replicated().sets(
        "Maximum nesting of a search query.",
        |config, value| {
            config.engine.search.depth_max = value.size();
            Ok(())
        },
    ),
    integer("holdfast-search-fields-max", 1, 1024, "50").replicated().sets(
        "Maximum number of fields, and of prefixes, of a new search index.",
        |config, value| {
            config.engine.search.fields_max = value.size();
            Ok(())
        },
    ),
    integer("holdfast-search-indexes-max", 0, 1024, "32").replicated().sets(
        "Maximum number of search indexes. It applies to FT.CREATE.",
        |config, value| {
            config.engine.search.indexes_max = value.size();
            Ok(())
        },
    ),
    integer("holdfast-search-steps-max", 200_000, LONG_MAX, "10000000").replicated().sets(
        "Maximum work of one search. 200,000 steps take roughly a millisecond.",
        |config, value| {
            config.engine.search.steps_max = value.size();
            Ok(())
        },
    ),
    memory("maxmemory", 0, LONG_MAX, "0").replicated().sets(
        "Memory limit. Above it, keys are evicted or writes are refused, as `maxmemory-policy` says; 0 means no limit.",
        |config, value| {
            config.maxmemory = value.size();
            Ok(())
        },
    ),
    choice("maxmemory-policy", POLICIES, "noeviction").replicated().sets(
        "Which keys are evicted at `maxmemory`.",
        |config, value| {
            config.maxmemory_policy = policy(value.number);
            Ok(())
        },
    ),
    integer("maxmemory-samples", 1, INT_MAX, "5").replicated().sets(
        "Number of keys sampled for each eviction.",
        |config, value| {
            config.maxmemory_samples = value.size();
            Ok(())
        },
    ),
    words("holdfast-maxmemory-users", parsers::plain, "").replicated().sets(
        "Lower memory limits for some ACL users, such as `sessions 80% cache 2gb`. While the node uses more, their writes that need memory are refused.",
        |config, value| {
            config.user_limits = UserLimits::parse(&value.text)?;
            Ok(())
        },
    ),
    Definition::new("holdfast-process-memory-max", Kind::MemoryOrPercent, "100%").sets(
        "Memory limit of the whole process, in bytes or as a percentage of its container's or machine's memory. Near it, writes that need \
         memory are refused, unless `maxmemory` is at least 24 MiB lower; 0 means no limit.",
        |config, value| {
            config.process_bound = process_bound(value)?;
            Ok(())
        },
    ),
    integer("maxmemory-eviction-tenacity", 0, 100, "10")
        .ignored("Eviction runs in short time slices, and writes wait until memory is free."),
    integer("lfu-log-factor", 0, INT_MAX, "10").replicated().sets(
        "How slowly a key's LFU counter grows.",
        |config, value| {
            config.lfu_log_factor = value.unsigned(u32::MAX);
            Ok(())
        },
    ),
    integer("lfu-decay-time", 0, INT_MAX, "1").replicated().sets(
        "Minutes after which a key's LFU counter is decremented; 0 means never.",
        |config, value| {
            config.lfu_decay_minutes = value.unsigned(u32::MAX);
            Ok(())
        },
    ),
    integer("hash-max-listpack-entries", 0, LONG_MAX, "512")
        .alias("hash-max-ziplist-entries")
        .replicated()
        .sets("Maximum number of fields in a compactly encoded hash.", |config, value| {
            config.encodings.hash_max_listpack_entries = value.size();
            Ok(())
        }),
    memory("hash-max-listpack-value", 0, LONG_MAX, "64")
        .alias("hash-max-ziplist-value")
        .replicated()
        .sets(
            "Maximum size of a field or value in a compactly encoded hash.",
            |config, value| {
                config.encodings.hash_max_listpack_value = value.size();
                Ok(())
            },
        ),
    integer("list-max-listpack-size", -(1 << 31), INT_MAX, "-2")
        .alias("list-max-ziplist-size")
        .replicated()
        .sets(
            "Maximum number of elements in a list node, or -1 to -5 for a size of 4 to 64 KiB.",
            |config, value| {
                config.encodings.list_max_listpack_size = value.number;
                Ok(())
            },
        ),
    integer("list-compress-depth", 0, INT_MAX, "0")
        .only_default("List nodes are never compressed."),
    integer("set-max-intset-entries", 0, LONG_MAX, "512").replicated().sets(
        "Maximum number of members in a compactly encoded set of integers.",
        |config, value| {
            config.encodings.set_max_intset_entries = value.size();
            Ok(())
        },
    ),
    integer("set-max-listpack-entries", 0, LONG_MAX, "128").replicated().sets(
        "Maximum number of members in a set that counts as a `listpack` with `holdfast-compatibility 8`.",
        |config, value| {
            config.engine.set_max_listpack_entries = value.size();
            Ok(())
        },
    ),
    memory("set-max-listpack-value", 0, LONG_MAX, "64").replicated().sets(
        "Maximum size of a member in a set that counts as a `listpack` with `holdfast-compatibility 8`.",
        |config, value| {
            config.engine.set_max_listpack_value = value.size();
            Ok(())
        },
    ),
    integer("zset-max-listpack-entries", 0, LONG_MAX, "128")
        .alias("zset-max-ziplist-entries")
        .replicated()
        .sets("Maximum number of members in a compactly encoded sorted set.", |config, value| {
            config.encodings.zset_max_listpack_entries = value.size();
            Ok(())
        }),
    memory("zset-max-listpack-value", 0, LONG_MAX, "64")
        .alias("zset-max-ziplist-value")
        .replicated()
        .sets(
            "Maximum size of a member in a compactly encoded sorted set.",
            |config, value| {
                config.encodings.zset_max_listpack_value = value.size();
                Ok(())
            },
        ),
    memory("hll-sparse-max-bytes", 0, LONG_MAX, "3000").replicated().sets(
        "Maximum size of a HyperLogLog in the sparse encoding.",
        |config, value| {
            config.encodings.hll_sparse_max_bytes = value.size();
            Ok(())
        },
    ),
    integer("stream-idmp-duration", 1, 86_400, "100").replicated().sets(
        "For how many seconds a new stream remembers an idempotent id of XADD. XCFGSET changes it for one stream.",
        |config, value| {
            config.engine.idempotence.duration_seconds = value.size() as u64;
            Ok(())
        },
    ),
    integer("stream-idmp-maxsize", 1, 10_000, "100").replicated().sets(
        "How many idempotent ids a new stream remembers for each producer. XCFGSET changes it for one stream.",
        |config, value| {
            config.engine.idempotence.ids_max = value.size() as u64;
            Ok(())
        },
    ),
    memory("stream-node-max-bytes", 0, LONG_MAX, "4096").replicated().sets(
        "Maximum size of a stream node; 0 means no limit.",
        |config, value| {
            config.encodings.stream_node_max_bytes = value.size();
            Ok(())
        },
    ),
    integer("stream-node-max-entries", 0, LONG_MAX, "100").replicated().sets(
        "Maximum number of entries in a stream node; 0 means no limit.",
        |config, value| {
            config.encodings.stream_node_max_entries = value.size();
            Ok(())
        },
    ),
    words("notify-keyspace-events", parsers::notify, "").replicated().sets(
        "Classes of keyspace notifications to publish, as Redis's letters; empty disables them.",
        |config, value| {
            config.notify = NotifyClasses::parse(&value.string())
                .ok_or_else(|| "Invalid event class character.".to_owned())?;
            Ok(())
        },
    ),
    integer("active-expire-effort", 1, 10, "1")
        .ignored("Expired keys are found through an index of expiry times, not by sampling."),
    yes_no("activerehashing", "yes").ignored("Hash tables are never rehashed as a whole."),
    yes_no("lazyfree-lazy-eviction", "no").only("yes", LAZY),
    yes_no("lazyfree-lazy-expire", "no").only("yes", LAZY),
    yes_no("lazyfree-lazy-server-del", "no").only("yes", LAZY),
    yes_no("lazyfree-lazy-user-del", "no").only("yes", LAZY),
    yes_no("lazyfree-lazy-user-flush", "no").only("yes", LAZY),
    yes_no("replica-lazy-flush", "no")
        .alias("slave-lazy-flush")
        .only("yes", LAZY),
    yes_no("activedefrag", "yes").sets(
        "Whether keys and values are moved out of sparse pages, which returns memory to the operating system.",
        |config, value| {
            config.defrag.is_enabled = value.is_yes();
            Ok(())
        },
    ),
    integer("active-defrag-cycle-min", 1, 99, "10").sets(
        "Percentage of the command thread's time for defragmentation at the lower threshold.",
        |config, value| {
            config.defrag.cpu_percent_min = value.size();
            Ok(())
        },
    ),
    integer("active-defrag-cycle-max", 1, 99, "50").sets(
        "Percentage of the command thread's time for defragmentation at the upper threshold.",
        |config, value| {
            config.defrag.cpu_percent_max = value.size();
            Ok(())
        },
    ),
    integer("active-defrag-cycle-us", 0, 100_000, "500").sets(
        "Length of a time slice of defragmentation, in microseconds. A slice that starts late may last up to 5 ms.",
        |config, value| {
            config.defrag.slice = Duration::from_micros(value.unsigned(u64::MAX));
            Ok(())
        },
    ),
    integer("active-defrag-threshold-lower", 0, 1000, "5").sets(
        "Fragmentation at which defragmentation starts, as a percentage of allocated memory.",
        |config, value| {
            config.defrag.lower_percent = value.size();
            Ok(())
        },
    ),
    integer("active-defrag-threshold-upper", 0, 1000, "15").sets(
        "Fragmentation at which defragmentation runs fastest, as a percentage of allocated memory.",
        |config, value| {
            config.defrag.upper_percent = value.size();
            Ok(())
        },
    ),
    memory("active-defrag-ignore-bytes", 1, LONG_MAX, "8mb").sets(
        "Fragmentation below which defragmentation does not start.",
        |config, value| {
            config.defrag.ignored_bytes = value.size();
            Ok(())
        },
    ),
    integer("active-defrag-max-scan-fields", 1, LONG_MAX, "1000")
        .ignored("The steps of defragmentation are bounded by bytes."),
    text("locale-collate", "").ignored("SORT ALPHA compares bytes in every locale."),
];

const POLICIES: &[&str] = &[
    "volatile-lru",
    "volatile-lfu",
    "volatile-random",
    "volatile-ttl",
    "volatile-lrm",
    "allkeys-lru",
    "allkeys-lfu",
    "allkeys-random",
    "allkeys-lrm",
    "noeviction",
];

const fn policy(index: i64) -> EvictionPolicy {
    match index {
        0 => EvictionPolicy::VolatileLru,
        1 => EvictionPolicy::VolatileLfu,
        2 => EvictionPolicy::VolatileRandom,
        3 => EvictionPolicy::VolatileTtl,
        4 => EvictionPolicy::VolatileLrm,
        5 => EvictionPolicy::AllKeysLru,
        6 => EvictionPolicy::AllKeysLfu,
        7 => EvictionPolicy::AllKeysRandom,
        8 => EvictionPolicy::AllKeysLrm,
        _ => EvictionPolicy::NoEviction,
    }
}
