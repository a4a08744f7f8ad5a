//! Options for the process: the server log, shutdown, latency statistics, scripts and ACL files.

use std::time::Duration;

use super::{Definition, INT_MAX, LONG_MAX, choice, clamped, integer, memory, text, words, yes_no};
use crate::parsers;
use crate::{ChannelDefault, LastSnapshot, LogFormat, LogLevel};

const THREADS: &str = "Threads are not pinned to CPUs.";
const CRASHES: &str = "The process always aborts on a failed assertion.";

pub(super) const OPTIONS: &[Definition] = &[
    choice(
        "loglevel",
        &["debug", "verbose", "notice", "warning", "nothing"],
        "notice",
    )
    .sets("Verbosity of the server log. `nothing` still logs warnings.", |config, value| {
        config.logging.level = match value.number {
            0 => LogLevel::Debug,
            1 => LogLevel::Verbose,
            2 => LogLevel::Notice,
            _ => LogLevel::Warning,
        };
        Ok(())
    }),
    text("logfile", "").at_start().sets(
        "File for the server log; empty means standard error.",
        |config, value| {
            config.logging.file = (!value.text.is_empty()).then(|| value.string().into());
            Ok(())
        },
    ),
    choice("log-format", &["human", "json", "legacy", "logfmt"], "human")
        .at_start_unlike_redis()
        .sets("Format of the server log: text, or one JSON object per line. Valkey's `legacy` and `logfmt` mean `human`.", |config, value| {
            config.logging.format = if value.number == 1 {
                LogFormat::Json
            } else {
                LogFormat::Human
            };
            Ok(())
        }),
    text("pidfile", "").at_start().sets(
        "File that holds the process id while the server runs; empty disables it.",
        |config, value| {
            config.pid_file = (!value.text.is_empty()).then(|| value.string().into());
            Ok(())
        },
    ),
    clamped("hz", 1, 500, "10").sets(
        "How many times per second background tasks such as timeouts and expiry run.",
        |config, value| {
            config.hz = value.unsigned(500);
            Ok(())
        },
    ),
    yes_no("dynamic-hz", "yes").ignored("The frequency of background tasks does not depend on the number of clients."),
    integer("slowlog-log-slower-than", -1, LONG_MAX, "10000").alias("commandlog-execution-slower-than").sets(
        "Commands that take at least this many microseconds enter the slow log; -1 disables it.",
        |config, value| {
            config.slowlog_slower_than_micros = value.number;
            Ok(())
        },
    ),
    integer("slowlog-max-len", 0, LONG_MAX, "128").alias("commandlog-slow-execution-max-len").sets(
        "Maximum number of entries in the slow log.",
        |config, value| {
            config.slowlog_length_max = value.size();
            Ok(())
        },
    ),
    integer("slowlog-entry-max-argc", 2, INT_MAX, "32").sets(
        "Maximum number of arguments in an entry of SLOWLOG or COMMANDLOG.",
        |config, value| {
            config.command_log.entry.arguments_max = value.size();
            Ok(())
        },
    ),
    integer("slowlog-entry-max-string-len", 1, LONG_MAX, "128").sets(
        "Maximum bytes of each argument in an entry of SLOWLOG or COMMANDLOG.",
        |config, value| {
            config.command_log.entry.argument_bytes_max = value.size();
            Ok(())
        },
    ),
    integer("commandlog-request-larger-than", -1, LONG_MAX, "1048576").sets(
        "Commands of at least this many bytes enter the log of large requests; -1 disables it.",
        |config, value| {
            config.command_log.requests.threshold = value.number;
            Ok(())
        },
    ),
    integer("commandlog-large-request-max-len", 0, LONG_MAX, "128").sets(
        "Maximum number of entries in the log of large requests.",
        |config, value| {
            config.command_log.requests.length_max = value.size();
            Ok(())
        },
    ),
    integer("commandlog-reply-larger-than", -1, LONG_MAX, "1048576").sets(
        "Commands with a reply of at least this many bytes enter the log of large replies; -1 disables it.",
        |config, value| {
            config.command_log.replies.threshold = value.number;
            Ok(())
        },
    ),
    integer("commandlog-large-reply-max-len", 0, LONG_MAX, "128").sets(
        "Maximum number of entries in the log of large replies.",
        |config, value| {
            config.command_log.replies.length_max = value.size();
            Ok(())
        },
    ),
    integer("latency-monitor-threshold", 0, LONG_MAX, "0").sets(
        "LATENCY records events that take at least this many milliseconds; 0 disables it.",
        |config, value| {
            config.latency_threshold_ms = value.unsigned(u64::MAX);
            Ok(())
        },
    ),
    yes_no("latency-tracking", "yes").sets(
        "Keep a latency histogram for each command.",
        |config, value| {
            config.latency_tracking = value.is_yes();
            Ok(())
        },
    ),
    words(
        "latency-tracking-info-percentiles",
        parsers::percentiles,
        "50 99 99.9",
    )
    .sets(
        "Percentiles that INFO latencystats reports.",
        |config, value| {
            let text = value.string();
            let percentiles = text.split(' ').filter_map(|word| word.parse().ok());
            config.latency_percentiles = percentiles.collect();
            Ok(())
        },
    ),
    words("shutdown-on-sigterm", parsers::shutdown_flags, "default").sets(
        "With `save`, SIGTERM takes a snapshot first; with `save force`, the process exits even if the snapshot fails. No \
         acknowledged write is lost in any case.",
        |config, value| {
            config.on_sigterm = LastSnapshot::of(&value.string());
            Ok(())
        },
    ),
    words("shutdown-on-sigint", parsers::shutdown_flags, "default").sets(
        "Like `shutdown-on-sigterm`, for SIGINT.",
        |config, value| {
            config.on_sigint = LastSnapshot::of(&value.string());
            Ok(())
        },
    ),
    integer("holdfast-shutdown-drain-ms", 0, INT_MAX, "0").sets(
        "How long an exiting cluster node fails `/ready` but accepts and serves clients as usual, so that a load balancer can \
         take it out. The grace period follows.",
        |config, value| {
            config.shutdown_drain = Duration::from_millis(value.number.unsigned_abs());
            Ok(())
        },
    ),
    integer("holdfast-shutdown-grace-ms", 0, INT_MAX, "1500").sets(
        "How long an exiting cluster node keeps serving, so that it can close each connection between two commands.",
        |config, value| {
            config.shutdown_grace = Duration::from_millis(value.number.unsigned_abs());
            Ok(())
        },
    ),
    integer("shutdown-timeout", 0, INT_MAX, "10")
        .only_default("Shutdown waits at most ten seconds for pending writes."),
    yes_no("daemonize", "no")
        .at_start()
        .only_default("The process stays in the foreground; run it under a service manager."),
    choice("supervised", &["no", "auto", "systemd", "upstart"], "no")
        .at_start()
        .sets(
            "With `systemd` or `auto`, report readiness and status to the service manager at `NOTIFY_SOCKET`. `upstart` has no effect.",
            |_, _| Ok(()), // its users read it from `Config::settings`
        ),
    yes_no("syslog-enabled", "no")
        .at_start()
        .only_default("The server log goes to standard error or to `logfile`."),
    text("syslog-ident", "redis")
        .at_start()
        .ignored("The server log goes to standard error or to `logfile`."),
    choice(
        "syslog-facility",
        &[
            "user", "local0", "local1", "local2", "local3", "local4", "local5", "local6", "local7",
        ],
        "local0",
    )
    .at_start()
    .ignored("The server log goes to standard error or to `logfile`."),
    yes_no("crash-log-enabled", "yes").ignored(CRASHES),
    yes_no("crash-memcheck-enabled", "yes").ignored(CRASHES),
    integer("watchdog-period", 0, INT_MAX, "0").ignored("There is no watchdog; INFO reports the longest event-loop iteration."),
    yes_no("always-show-logo", "no")
        .at_start()
        .only_default("There is no logo."),
    yes_no("set-proc-title", "yes")
        .at_start()
        .ignored("The process list shows the arguments, without their secrets."),
    words(
        "proc-title-template",
        parsers::title,
        "{title} {listen-addr} {server-mode}",
    )
    .ignored("The process list shows the arguments, without their secrets."),
    yes_no("disable-thp", "yes")
        .at_start()
        .only_default("Transparent huge pages are always disabled, because clearing one would stall all clients."),
    yes_no("jemalloc-bg-thread", "yes").ignored("The allocator is mimalloc."),
    choice(
        "oom-score-adj",
        &["no", "yes", "relative", "absolute"],
        "no",
    )
    .only_default("The OOM score of the process is never changed."),
    words("oom-score-adj-values", parsers::oom_scores, "0 200 800").ignored("The OOM score of the process is never changed."),
    text("server_cpulist", "").alias("server-cpulist").at_start_unlike_redis().only_default(THREADS),
    text("bio_cpulist", "").alias("bio-cpulist").at_start_unlike_redis().only_default(THREADS),
    text("aof_rewrite_cpulist", "").alias("aof-rewrite-cpulist").at_start_unlike_redis().only_default(THREADS),
    text("bgsave_cpulist", "").alias("bgsave-cpulist").at_start_unlike_redis().only_default(THREADS),
    text("ignore-warnings", "").ignored("Warnings cannot be suppressed."),
    integer("busy-reply-threshold", 0, LONG_MAX, "5000")
        .alias("lua-time-limit")
        .replicated()
        .sets(
            "Milliseconds that a script may run before other clients get BUSY; 0 means never.",
            |config, value| {
                config.busy_reply_threshold_ms = value.number.unsigned_abs();
                Ok(())
            },
        ),
    memory("holdfast-script-memory-max", 1 << 20, LONG_MAX, "256mb").replicated().sets(
        "Maximum size of each Lua heap, and of each argument list, reply or encoded value of a script.",
        |config, value| {
            config.scripts.memory_bytes_max = value.size();
            Ok(())
        },
    ),
    integer("holdfast-script-steps-max", 0, LONG_MAX, "0").replicated().sets(
        "Maximum number of Lua instructions per script; 0 means no limit.",
        |config, value| {
            config.scripts.steps_max = value.number.unsigned_abs();
            Ok(())
        },
    ),
    memory("holdfast-script-effects-max", 1 << 20, LONG_MAX, "1gb").replicated().sets(
        "Maximum size of what one script writes to the Raft log.",
        |config, value| {
            config.scripts.effects_bytes_max = value.size();
            Ok(())
        },
    ),
    memory("holdfast-script-growth-max", 1 << 20, LONG_MAX, "1gb").replicated().sets(
        "Maximum memory that the commands of one script or atomic transaction may allocate for keys, log entries and messages.",
        |config, value| {
            config.script_growth_bytes_max = value.size();
            Ok(())
        },
    ),
    memory("holdfast-script-kept-bytes-max", 0, LONG_MAX, "8mb").sets(
        "Maximum memory of the scripts from EVAL that all connections of a node keep for EVALSHA across leader changes; 0 keeps none.",
        |config, value| {
            config.script_kept_bytes_max = value.size();
            Ok(())
        },
    ),
    integer("holdfast-function-load-timeout", 1, 3_600_000, "500").replicated().sets(
        "Milliseconds that a library's code may run during FUNCTION LOAD.",
        |config, value| {
            config.function_load_timeout_ms = value.number.unsigned_abs();
            Ok(())
        },
    ),
    memory("holdfast-command-output-max", 1 << 20, LONG_MAX, "1gb").replicated().sets(
        "Maximum size of what SORT fetches or stores, of the values that a reply repeats (MGET of one key many times, or \
         SRANDMEMBER with a negative count), and of what a JSON command returns or logs.",
        |config, value| {
            config.command_output_bytes_max = value.size();
            Ok(())
        },
    ),
    text("aclfile", "").at_start().sets(
        "File that defines ACL users. A start applies its edits to all nodes, and ACL LOAD at the leader the whole file.",
        |config, value| {
            config.acl.file = (!value.text.is_empty()).then(|| value.string().into());
            Ok(())
        },
    ),
    integer("acllog-max-len", 0, LONG_MAX, "128").sets(
        "Maximum number of entries in ACL LOG.",
        |config, value| {
            config.acl.log_length_max = value.size();
            Ok(())
        },
    ),
    yes_no("holdfast-audit-logins", "yes").sets(
        "Write a line to the server log for each successful login too.",
        |config, value| {
            config.audits_logins = value.is_yes();
            Ok(())
        },
    ),
    integer("holdfast-audit-failures-per-second", 0, LONG_MAX, "10").sets(
        "How many failed logins, how many successful ones, and how many denied commands get a line in the server log each second. The rest are counted.",
        |config, value| {
            config.audit_failures_max = value.size();
            Ok(())
        },
    ),
    choice(
        "acl-pubsub-default",
        &["allchannels", "resetchannels"],
        "resetchannels",
    )
    .replicated()
    .sets(
        "Whether new users may use all Pub/Sub channels or none.",
        |config, value| {
            config.acl.channel_default = if value.number == 0 {
                ChannelDefault::All
            } else {
                ChannelDefault::None
            };
            Ok(())
        },
    ),
];
