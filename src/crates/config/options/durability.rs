//! Options for the Raft log and snapshots, and Redis's RDB and AOF options.
//!
//! No option weakens durability: a write is always fsynced before it is acknowledged.

use std::time::Duration;

use holdfast_engine::options::DumpFormat;
use holdfast_engine::origin::JsonModule;
use holdfast_wal::Method;

use super::{Definition, INT_MAX, LONG_MAX, choice, integer, memory, text, words, yes_no};
use crate::SavePoint;
use crate::groups::SizeLimit;
use crate::kind::{Kind, Value};
use crate::parsers;

const IMPORT_NAME: &str =
    "Holdfast writes no AOF. An import of a directory looks for append-only files under this name.";
const LOG: &str =
    "There is no AOF. The Raft log is always on, and is fsynced before a write is acknowledged.";
const SLOWNESS: &str = "Saving and loading are never delayed for tests.";
const SNAPSHOT: &str = "Snapshots are always checksummed and fsynced.";

pub(super) const OPTIONS: &[Definition] = &[
    text("dir", "data").protected().sets(
        "Data directory, which holds the log, the snapshots and the node's identity. Any but the default must exist. It cannot change while the node runs.",
        |config, value| {
            let dir = std::path::PathBuf::from(value.string());
            if config.is_running && dir != config.dir {
                return Err("the data directory cannot be changed while the node runs".to_owned());
            }
            config.dir = dir;
            Ok(())
        },
    ),
    Definition::new("holdfast-file-mode", Kind::Octal, "0").at_start_unlike_redis().sets(
        "Permissions of data files in octal, such as 600; directories also get the matching search bits. 0 means 640, or less \
         if the umask is stricter.",
        |config, value| {
            let mode: u32 = value.unsigned(0o777);
            if mode != 0 && mode & 0o711 != 0o600 {
                return Err("the owner must be able to read and write, and nobody to execute".to_owned());
            }
            config.file_mode = (mode != 0).then_some(mode);
            Ok(())
        },
    ),
    text("dbfilename", "dump.rdb").protected().sets(
        "Name of a copy of the newest snapshot, in `dir`; empty saves its disk space and writes.",
        |config, value| {
            if value.text.contains(&b'/') {
                return Err("dbfilename can't be a path, just a filename".to_owned());
            }
            config.dump_file = value.string();
            Ok(())
        },
    ),
    words("save", parsers::save, "3600 1 300 100 60 10000").sets(
        "Pairs of seconds and changes: take a snapshot once that much time has passed with that many changes. Durability does \
         not depend on snapshots, so unless this is set, a large one waits up to an hour for as much log.",
        |config, value| {
            config.save_points = SavePoint::read(&value.text);
            Ok(())
        },
    ),
    memory("holdfast-snapshot-log-bytes", 0, LONG_MAX, "1gb").sets(
        "Take a snapshot once this much has been written to the log since the last one; 0 disables it. Unless this is set, a \
         larger snapshot waits up to an hour for as much log.",
        |config, value| {
            config.snapshot_log_bytes = value.unsigned(u64::MAX);
            Ok(())
        },
    ),
    integer("holdfast-snapshot-log-seconds", 0, INT_MAX, "0").sets(
        "Take a snapshot this many seconds after the last one if anything has changed; 0 disables it.",
        |config, value| {
            config.snapshot_log_seconds = value.number;
            Ok(())
        },
    ),
    memory("holdfast-snapshot-rate-limit", 0, LONG_MAX, "0").sets(
        "Maximum bytes per second for writing a snapshot; 0 means no limit.",
        |config, value| {
            config.snapshot_rate_bytes_max = value.unsigned(u64::MAX);
            Ok(())
        },
    ),
    integer("holdfast-snapshot-generations", 1, 16, "2").sets(
        "Number of snapshots to keep, along with the log since the oldest. With two or more, a damaged snapshot loses no data.",
        |config, value| {
            config.snapshot_generations = value.size();
            Ok(())
        },
    ),
    integer("holdfast-disk-check-seconds", 0, INT_MAX, "86400").sets(
        "Seconds between the starts of two background checks of the snapshots, the log and the history; 0 disables them.",
        |config, value| {
            config.disk_check_period = Duration::from_secs(value.unsigned(u64::MAX));
            Ok(())
        },
    ),
    memory("holdfast-disk-check-rate-limit", 0, LONG_MAX, "8mb").sets(
        "Maximum bytes per second that the background check reads; 0 means no limit.",
        |config, value| {
            config.disk_check_rate_bytes_max = value.unsigned(u64::MAX);
            Ok(())
        },
    ),
    yes_no("stop-writes-on-bgsave-error", "yes")
        .only("no", "Writes continue after a failed snapshot, because the log keeps them."),
    choice("rdbcompression", &["yes", "no", "lzf", "lz4", "zstd"], "yes").sets(
        "Whether strings in snapshots are compressed. Valkey's codecs all mean `yes`.",
        |config, value| {
            config.rdb_compression = *value.text != *b"no";
            Ok(())
        },
    ),
    yes_no("rdbchecksum", "yes").at_start().only_default(SNAPSHOT),
    yes_no("rdb-del-sync-files", "no").ignored(SNAPSHOT),
    yes_no("rdb-save-incremental-fsync", "yes").only_default(SNAPSHOT),
    integer("rdb-key-save-delay", i32::MIN as i64, INT_MAX, "0")
        .ignored(SLOWNESS)
        .hidden(),
    integer("key-load-delay", i32::MIN as i64, INT_MAX, "0")
        .ignored(SLOWNESS)
        .hidden(),
    memory(
        "loading-process-events-interval-bytes",
        1024,
        INT_MAX,
        "2mb",
    )
    .ignored("Clients are served while data is loading.")
    .hidden(),
    choice("sanitize-dump-payload", &["no", "yes", "clients"], "no")
        .only("yes", "RESTORE always validates its payload."),
    yes_no("appendonly", "yes").only_default(LOG),
    choice("appendfsync", &["everysec", "always", "no"], "always").only_default(LOG),
    yes_no("no-appendfsync-on-rewrite", "no").only_default(LOG),
    text("appendfilename", "appendonly.aof")
        .at_start()
        .ignored(IMPORT_NAME),
    text("appenddirname", "appendonlydir").at_start().ignored(IMPORT_NAME),
    integer("auto-aof-rewrite-percentage", 0, INT_MAX, "100").ignored(LOG),
    memory("auto-aof-rewrite-min-size", 0, LONG_MAX, "64mb").ignored(LOG),
    yes_no("aof-load-truncated", "yes")
        .only_default("An unacknowledged partial write at the end of the log is always truncated. Any other damage to what the startup reads stops it."),
    yes_no("aof-use-rdb-preamble", "yes").ignored(LOG),
    yes_no("aof-timestamp-enabled", "no").only_default(LOG),
    yes_no("aof-rewrite-incremental-fsync", "yes").ignored(LOG),
    yes_no("aof-disable-auto-gc", "no").only_default(LOG),
    memory("wal-segment-bytes", 1 << 20, 1 << 40, "64mb").at_start_unlike_redis().sets(
        "Size of a log segment file, rounded down to a multiple of 4 KiB. Segments are preallocated. Unless this is set, they start at 1 MiB and grow to the default with the write rate.",
        |config, value| {
            config.log_files.segment_bytes = value.unsigned(u64::MAX) & !4095;
            Ok(())
        },
    ),
    memory("holdfast-log-recycled-bytes", 0, LONG_MAX, "1gb").at_start_unlike_redis().sets(
        "Maximum total size of obsolete log segments that are kept for reuse. A new segment costs twice the disk writes of a \
         reused one.",
        |config, value| {
            config.log_files.recycled_bytes = value.unsigned(u64::MAX);
            Ok(())
        },
    ),
    integer("holdfast-clock-ahead-max", 0, INT_MAX, "2592000").at_start_unlike_redis().sets(
        "A single node with expiring keys refuses to start if its clock is more than this many seconds ahead of the log. \
         With 0, a start of all nodes sets the log's time forward to the leader's clock, which can expire keys early.",
        |config, value| {
            config.clock_ahead_max = match value.unsigned(u64::MAX) {
                0 => Duration::MAX,
                seconds => Duration::from_secs(seconds),
            };
            Ok(())
        },
    ),
    yes_no("holdfast-import-skips-modules", "no").sets(
        "Whether an import skips and logs unsupported data: values of modules, search indexes, arrays and vector sets. \
         Otherwise the first of them fails the import.",
        |config, value| {
            config.transfers.skips_modules = value.is_yes();
            Ok(())
        },
    ),
    yes_no("holdfast-import-search-indexes", "no").sets(
        "Whether an import or REPLICAOF creates the search indexes of Redis that fit exactly, and skips and logs the others.",
        |config, value| {
            config.imports_search_indexes = value.is_yes();
            Ok(())
        },
    ),
    text("holdfast-import-json-module", "auto").replicated().sets(
        "The JSON module whose commands an import or REPLICAOF replays, unless the primary names it: `valkey`, or a version \
         of RedisJSON such as `2.8.3`. `auto` infers it from the source's RDB data.",
        |config, value| {
            config.engine.source_json = JsonModule::parse(&value.string())?;
            Ok(())
        },
    ),
    choice("holdfast-dump-format", &["redis", "valkey"], "redis").replicated().sets(
        "Whose payload DUMP and MIGRATE write for a hash with field TTLs: that of Redis 7.4 or of Valkey 9. RESTORE reads both.",
        |config, value| {
            config.engine.dump_format = match value.number {
                0 => DumpFormat::Redis,
                _ => DumpFormat::Valkey,
            };
            Ok(())
        },
    ),
    text("holdfast-files-dir", "").at_start_unlike_redis().sets(
        "Directory in which HOLDFAST EXPORT and HOLDFAST IMPORT may write and read files, relative to `dir`; empty disables \
         both.",
        |config, value| {
            config.transfers.dir = Some(value.string()).filter(|dir| !dir.is_empty());
            Ok(())
        },
    ),
    text("holdfast-backup-location", "").at_start_unlike_redis().sets(
        "Directory or S3 URL of this group's backup. If a backup is there, new data directories need `--import`, and \
         never become an empty database.",
        |config, value| {
            config.backup_location = (!value.text.is_empty()).then(|| value.string().into());
            Ok(())
        },
    ),
    integer("holdfast-history-seconds", 0, INT_MAX, "86400").sets(
        "How far back the node keeps the history from which `holdfast-doctor` restores; 0 deletes it and keeps none. \
         `log-archive-dir` takes its place if that is set.",
        |config, value| {
            config.history.window = Duration::from_secs(value.unsigned(u64::MAX));
            Ok(())
        },
    ),
    Definition::new("holdfast-history-bytes-max", Kind::MemoryOrPercent, "0").sets(
        "Size limit of the history, in bytes or as a percentage of the file system of `dir`. Above it, the oldest base is \
         deleted with its log. With 0, only the free space limits it.",
        |config, value| {
            config.history.size = size_limit(value);
            Ok(())
        },
    ),
    Definition::new("holdfast-history-free-bytes-min", Kind::MemoryOrPercent, "15%").sets(
        "Space that the history leaves free, in bytes or as a percentage of the file system of `dir`. On a crowded disk it \
         may still take half of what other files leave.",
        |config, value| {
            config.history.free = size_limit(value);
            Ok(())
        },
    ),
    text("log-archive-dir", "").at_start_unlike_redis().sets(
        "Directory in which log segments are archived once a snapshot covers them, relative to `dir`. It replaces the default \
         history, has no age limit, and never gives way: a segment is not deleted before it is archived.",
        |config, value| {
            config.log_archive.dir = Some(value.string()).filter(|dir| !dir.is_empty());
            Ok(())
        },
    ),
    memory("log-archive-bytes-max", 0, LONG_MAX, "0").at_start_unlike_redis().sets(
        "Size limit of `log-archive-dir`. Above it, the oldest base is deleted with its log, but never the newest; 0 means no limit.",
        |config, value| {
            let bytes_max = value.unsigned(u64::MAX);
            config.log_archive.bytes_max = (bytes_max > 0).then_some(bytes_max);
            Ok(())
        },
    ),
    choice("wal-method", &["auto", "fdatasync", "direct"], "auto")
        .at_start_unlike_redis()
        .sets(
            "How the log is made durable: `fdatasync`, `direct` I/O, or chosen automatically.",
            |config, value| {
                config.log_files.method = match value.number {
                    1 => Method::Fdatasync,
                    2 => Method::Direct,
                    _ => Method::Auto,
                };
                Ok(())
            },
        ),
    integer("wal-overlap-iops", 0, 1_000_000, "2500").sets(
        "On a slow disk, the log overlaps up to four direct writes while it stays below this many writes a second. Keep it under \
         the volume's IOPS limit. 0 turns overlapping off.",
        |config, value| {
            config.overlap_iops = u32::try_from(value.number).unwrap_or(u32::MAX);
            Ok(())
        },
    ),
    yes_no("holdfast-busy-poll", "no").sets(
        "Whether the command thread and the log writer spin while they wait for a commit. With idle cores, that lowers the latency \
         of writes.",
        |config, value| {
            config.busy_poll = value.is_yes();
            Ok(())
        },
    ),
    memory("holdfast-uncommitted-bytes-max", 1 << 20, LONG_MAX, "64mb")
        .at_start_unlike_redis()
        .sets(
            "Maximum size of uncommitted writes. Above it, further writes wait. Unless this is set, it is at most a sixteenth of \
             the container's memory.",
            |config, value| {
                config.replication.uncommitted_bytes_max = value.size();
                Ok(())
            },
        ),
];

fn size_limit(value: &Value) -> SizeLimit {
    match value.unsigned(u64::MAX) {
        0 => SizeLimit::None,
        percent if value.text.ends_with(b"%") => SizeLimit::Percent(percent),
        bytes => SizeLimit::Bytes(bytes),
    }
}
