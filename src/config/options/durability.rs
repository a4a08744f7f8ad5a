//! Options of the log, of snapshots, and those of Redis's RDB and AOF files.
//!
//! None of Redis's can weaken the promise: whatever they say, a write is in the log and synced
//! before its reply leaves.

use std::time::Duration;

use holdfast_wal::Method;

use super::super::kind::Kind;
use super::super::parsers as readers;
use super::super::{LogFormat, SavePoint};
use super::{Definition, INT_MAX, LONG_MAX, choice, integer, memory, text, words, yes_no};

const LOG: &str = "there is no AOF: the log is always on, and synced before each reply";
const SLOWNESS: &str = "saving and loading are never slowed down";
const SNAPSHOT: &str = "snapshots of Holdfast are always checksummed and synced";

/// The lines.
pub(super) const OPTIONS: &[Definition] = &[
    text("dir", "data").protected().sets(
        "data directory: log, snapshots and the node's identity",
        |config, value| {
            let dir = std::path::PathBuf::from(value.string());
            if config.is_running && dir != config.dir {
                return Err("the data directory of a running node does not change".to_owned());
            }
            config.dir = dir;
            Ok(())
        },
    ),
    Definition::new("holdfast-file-mode", Kind::Octal, "0").at_start_unlike_redis().sets(
        "mode of data files in octal, such as 600; directories also get the matching search bits. 0 means 640, or less if the umask says so",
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
        "second name of the newest snapshot in the data directory; empty for none",
        |config, value| {
            if value.text.contains(&b'/') {
                return Err("dbfilename can't be a path, just a filename".to_owned());
            }
            config.dump_file = value.string();
            Ok(())
        },
    ),
    words("save", readers::save, "3600 1 300 100 60 10000").sets(
        "a snapshot is taken after so many seconds with so many changes; none is needed for durability",
        |config, value| {
            config.save_points = SavePoint::read(&value.text);
            Ok(())
        },
    ),
    memory("holdfast-snapshot-log-bytes", 0, LONG_MAX, "1gb").sets(
        "a snapshot is taken once so much was written to the log since the last one; 0 for never",
        |config, value| {
            config.snapshot_log_bytes = value.unsigned(u64::MAX);
            Ok(())
        },
    ),
    integer("holdfast-snapshot-log-seconds", 0, INT_MAX, "0").sets(
        "a snapshot is taken so many seconds after the last one, if anything changed; 0 for never",
        |config, value| {
            config.snapshot_log_seconds = value.number;
            Ok(())
        },
    ),
    memory("holdfast-snapshot-rate-limit", 0, LONG_MAX, "0").sets(
        "bytes a second that a snapshot is written with at most; 0 for no limit",
        |config, value| {
            config.snapshot_rate_bytes_max = value.unsigned(u64::MAX);
            Ok(())
        },
    ),
    integer("holdfast-snapshot-generations", 1, 16, "2").sets(
        "snapshots that are kept, with the log from the oldest on: so damage to the newest costs nothing",
        |config, value| {
            config.snapshot_generations = value.size();
            Ok(())
        },
    ),
    yes_no("stop-writes-on-bgsave-error", "yes")
.only("no", "a snapshot that fails loses nothing: writes go on, and the log keeps them"),
    yes_no("rdbcompression", "yes").sets(
        "whether SAVE and BGSAVE compress strings",
        |config, value| {
            config.rdb_compression = value.is_yes();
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
    .ignored("clients are served while a file is read")
    .hidden(),
    choice("sanitize-dump-payload", &["no", "yes", "clients"], "no")
        .only("yes", "what RESTORE is given is always checked"),
    yes_no("appendonly", "no").only("yes", LOG),
    choice("appendfsync", &["everysec", "always", "no"], "everysec").only("always", LOG),
    yes_no("no-appendfsync-on-rewrite", "no").only_default(LOG),
    text("appendfilename", "appendonly.aof")
        .at_start()
        .ignored(LOG),
    text("appenddirname", "appendonlydir").at_start().ignored(LOG),
    integer("auto-aof-rewrite-percentage", 0, INT_MAX, "100").ignored(LOG),
    memory("auto-aof-rewrite-min-size", 0, LONG_MAX, "64mb").ignored(LOG),
    yes_no("aof-load-truncated", "yes")
        .only_default("a torn tail that was never acknowledged is cut; other damage is always refused"),
    yes_no("aof-use-rdb-preamble", "yes").ignored(LOG),
    yes_no("aof-timestamp-enabled", "no").only_default(LOG),
    yes_no("aof-rewrite-incremental-fsync", "yes").ignored(LOG),
    yes_no("aof-disable-auto-gc", "no").only_default(LOG),
    memory("wal-segment-bytes", 1 << 20, 1 << 40, "64mb").at_start_unlike_redis().sets(
        "size of the files that the log is cut into, rounded down to 4 KiB; some of them are always prepared ahead",
        |config, value| {
            config.log_files.segment_bytes = value.unsigned(u64::MAX) & !4095;
            Ok(())
        },
    ),
    memory("holdfast-log-recycled-bytes", 0, LONG_MAX, "1gb").at_start_unlike_redis().sets(
        "files of the log up to this size are used again once a snapshot holds what is in them; new ones cost the disk twice as much",
        |config, value| {
            config.log_files.recycled_bytes = value.unsigned(u64::MAX);
            Ok(())
        },
    ),
    integer("holdfast-clock-ahead-max", 0, INT_MAX, "2592000").at_start_unlike_redis().sets(
        "seconds that the clock of a node alone may be ahead of the log at a start while keys have deadlines; 0 to believe any clock. Among several nodes, another one's clock must agree within ten minutes",
        |config, value| {
            config.clock_ahead_max = match value.unsigned(u64::MAX) {
                0 => Duration::MAX,
                seconds => Duration::from_secs(seconds),
            };
            Ok(())
        },
    ),
    yes_no("holdfast-import-skips-modules", "no").sets(
        "whether an import leaves out what belongs to modules that are not here, and names it in the log; else the first such key ends it",
        |config, value| {
            config.transfers.skips_modules = value.is_yes();
            Ok(())
        },
    ),
    text("holdfast-files-dir", "").at_start_unlike_redis().sets(
        "directory, from the data directory on, in which HOLDFAST EXPORT and IMPORT may write and read files; empty for none",
        |config, value| {
            config.transfers.dir = Some(value.string()).filter(|dir| !dir.is_empty());
            Ok(())
        },
    ),
    text("log-archive-dir", "").at_start_unlike_redis().sets(
        "directory, from the data directory on, in which files of the log are kept once snapshots hold what is in them; empty for none. The log lets go of no file that is not kept there",
        |config, value| {
            config.log_archive.dir = Some(value.string()).filter(|dir| !dir.is_empty());
            Ok(())
        },
    ),
    memory("log-archive-bytes-max", 0, LONG_MAX, "0").at_start_unlike_redis().sets(
        "the oldest files in log-archive-dir are removed when there are more bytes than this; 0 for no limit",
        |config, value| {
            let bytes_max = value.unsigned(u64::MAX);
            config.log_archive.bytes_max = (bytes_max > 0).then_some(bytes_max);
            Ok(())
        },
    ),
    choice("wal-method", &["auto", "fdatasync", "direct"], "auto")
        .at_start_unlike_redis()
        .sets(
            "how the log reaches the disk: auto, fdatasync or direct",
            |config, value| {
                config.log_files.method = match value.number {
                    1 => Method::Fdatasync,
                    2 => Method::Direct,
                    _ => Method::Auto,
                };
                Ok(())
            },
        ),
    memory("holdfast-batch-bytes-target", 1 << 10, 1 << 30, "256kb")
        .at_start_unlike_redis()
        .sets(
            "size at which a batch of effects is closed before its turn ends",
            |config, value| {
                config.replication.batch_bytes_target = value.size();
                Ok(())
            },
        ),
    integer("holdfast-batches-in-flight-max", 1, 1024, "2")
        .at_start_unlike_redis()
        .sets(
            "batches that may be proposed and not committed; one while a node that is alone is busy",
            |config, value| {
                config.replication.batches_in_flight_max = value.size();
                Ok(())
            },
        ),
    memory("holdfast-uncommitted-bytes-max", 1 << 20, LONG_MAX, "64mb")
        .at_start_unlike_redis()
        .sets(
            "effects that may be uncommitted before writes wait",
            |config, value| {
                config.replication.uncommitted_bytes_max = value.size();
                Ok(())
            },
        ),
    choice("log-format", &["human", "json"], "human")
        .at_start_unlike_redis()
        .sets("form of the lines of the process's log", |config, value| {
            config.logging.format = if value.number == 1 {
                LogFormat::Json
            } else {
                LogFormat::Human
            };
            Ok(())
        }),
];
