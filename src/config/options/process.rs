//! Options of the process: its log, its place in the system, slow commands, scripts, ACL files.

use super::super::parsers as readers;
use super::super::{ChannelDefault, LastSnapshot, LogLevel};
use super::{Definition, INT_MAX, LONG_MAX, choice, clamped, integer, memory, text, words, yes_no};

const THREADS: &str = "threads are not bound to processors";
const CRASHES: &str = "the process never goes on after a failed assertion";

/// The lines.
pub(super) const OPTIONS: &[Definition] = &[
    choice(
        "loglevel",
        &["debug", "verbose", "notice", "warning"],
        "notice",
    )
    .sets("how much the process logs", |config, value| {
        config.logging.level = match value.number {
            0 => LogLevel::Debug,
            1 => LogLevel::Verbose,
            2 => LogLevel::Notice,
            _ => LogLevel::Warning,
        };
        Ok(())
    }),
    text("logfile", "").at_start().sets(
        "file that the process logs to; empty for its standard error",
        |config, value| {
            config.logging.file = (!value.text.is_empty()).then(|| value.string().into());
            Ok(())
        },
    ),
    text("pidfile", "").at_start().sets(
        "file that holds the process id while it runs; empty for none",
        |config, value| {
            config.pid_file = (!value.text.is_empty()).then(|| value.string().into());
            Ok(())
        },
    ),
    clamped("hz", 1, 500, "10").sets(
        "how often a second time-outs and expiry are looked after",
        |config, value| {
            config.hz = value.unsigned(500);
            Ok(())
        },
    ),
    yes_no("dynamic-hz", "yes").ignored("the core looks after what is due, however many clients"),
    integer("slowlog-log-slower-than", -1, LONG_MAX, "10000").sets(
        "microseconds from which on a command is in the slow log; negative for never",
        |config, value| {
            config.slowlog_slower_than_micros = value.number;
            Ok(())
        },
    ),
    integer("slowlog-max-len", 0, LONG_MAX, "128").sets(
        "commands that the slow log keeps",
        |config, value| {
            config.slowlog_length_max = value.size();
            Ok(())
        },
    ),
    integer("latency-monitor-threshold", 0, LONG_MAX, "0").sets(
        "milliseconds from which on LATENCY keeps an event; 0 for never",
        |config, value| {
            config.latency_threshold_ms = value.unsigned(u64::MAX);
            Ok(())
        },
    ),
    yes_no("latency-tracking", "yes").sets(
        "keep the distribution of each command's duration",
        |config, value| {
            config.latency_tracking = value.is_yes();
            Ok(())
        },
    ),
    words(
        "latency-tracking-info-percentiles",
        readers::percentiles,
        "50 99 99.9",
    )
    .sets(
        "percentiles that INFO latencystats shows",
        |config, value| {
            let text = value.string();
            let percentiles = text.split(' ').filter_map(|word| word.parse().ok());
            config.latency_percentiles = percentiles.collect();
            Ok(())
        },
    ),
    words("shutdown-on-sigterm", readers::shutdown_flags, "default").sets(
        "with `save` SIGTERM takes a snapshot first, and with `force` ends the process even if that fails; the log needs none",
        |config, value| {
            config.on_sigterm = LastSnapshot::of(&value.string());
            Ok(())
        },
    ),
    words("shutdown-on-sigint", readers::shutdown_flags, "default").sets(
        "the same for SIGINT",
        |config, value| {
            config.on_sigint = LastSnapshot::of(&value.string());
            Ok(())
        },
    ),
    integer("shutdown-timeout", 0, INT_MAX, "10")
        .only_default("the end waits for the last writes, for ten seconds at most"),
    yes_no("daemonize", "no")
        .at_start()
        .only_default("the process stays in the foreground; let the service manager start it"),
    choice("supervised", &["no", "auto", "systemd", "upstart"], "no")
        .at_start()
        .only_default("no service manager is told when the node is ready"),
    yes_no("syslog-enabled", "no")
        .at_start()
        .only_default("the log goes to standard error or to `logfile`"),
    text("syslog-ident", "redis")
        .at_start()
        .ignored("see syslog-enabled"),
    choice(
        "syslog-facility",
        &[
            "user", "local0", "local1", "local2", "local3", "local4", "local5", "local6", "local7",
        ],
        "local0",
    )
    .at_start()
    .ignored("see syslog-enabled"),
    yes_no("crash-log-enabled", "yes").ignored(CRASHES),
    yes_no("crash-memcheck-enabled", "yes").ignored(CRASHES),
    integer("watchdog-period", 0, INT_MAX, "0").ignored("INFO tells the longest turn of the core"),
    yes_no("always-show-logo", "no")
        .at_start()
        .only_default("there is none"),
    yes_no("set-proc-title", "yes")
        .at_start()
        .ignored("the process keeps the title that it was started with"),
    words(
        "proc-title-template",
        readers::title,
        "{title} {listen-addr} {server-mode}",
    )
    .ignored("the process keeps the title that it was started with"),
    yes_no("disable-thp", "yes")
        .at_start()
        .only_default("huge pages are always turned off: all clients would wait while one is cleared"),
    yes_no("jemalloc-bg-thread", "yes").ignored("the allocator is mimalloc"),
    choice(
        "oom-score-adj",
        &["no", "yes", "relative", "absolute"],
        "no",
    )
    .only_default("the score of the process is left as it is"),
    words("oom-score-adj-values", readers::oom_scores, "0 200 800").ignored("see oom-score-adj"),
    text("server_cpulist", "").at_start().only_default(THREADS),
    text("bio_cpulist", "").at_start().only_default(THREADS),
    text("aof_rewrite_cpulist", "").at_start().only_default(THREADS),
    text("bgsave_cpulist", "").at_start().only_default(THREADS),
    text("ignore-warnings", "").ignored("no warning can be turned off"),
    integer("busy-reply-threshold", 0, LONG_MAX, "5000")
        .alias("lua-time-limit")
        .sets(
            "milliseconds after which clients are told BUSY; 0 for never",
            |config, value| {
                config.busy_reply_threshold_ms = value.number.unsigned_abs();
                Ok(())
            },
        ),
    memory("holdfast-script-memory-max", 1 << 20, LONG_MAX, "256mb").sets(
        "maximum size of each Lua heap, and of each argument list, reply or encoded value of a script",
        |config, value| {
            config.scripts.memory_bytes_max = value.size();
            Ok(())
        },
    ),
    integer("holdfast-script-steps-max", 0, LONG_MAX, "0").sets(
        "maximum number of Lua instructions per script; 0 for no limit",
        |config, value| {
            config.scripts.steps_max = value.number.unsigned_abs();
            Ok(())
        },
    ),
    memory("holdfast-script-effects-max", 1 << 20, LONG_MAX, "1gb").sets(
        "maximum size of one script's writes in the Raft log",
        |config, value| {
            config.scripts.effects_bytes_max = value.size();
            Ok(())
        },
    ),
    memory("holdfast-script-growth-max", 1 << 20, LONG_MAX, "1gb").sets(
        "maximum memory that one script's commands may allocate for keys, log entries and messages",
        |config, value| {
            config.script_growth_bytes_max = value.size();
            Ok(())
        },
    ),
    integer("holdfast-function-load-timeout", 1, 3_600_000, "500").sets(
        "milliseconds that a library's code may run during FUNCTION LOAD",
        |config, value| {
            config.function_load_timeout_ms = value.number.unsigned_abs();
            Ok(())
        },
    ),
    memory("holdfast-command-output-max", 1 << 20, LONG_MAX, "1gb").sets(
        "bytes that SORT may fetch or store, and that random draws with repetition may answer",
        |config, value| {
            config.command_output_bytes_max = value.size();
            Ok(())
        },
    ),
    text("aclfile", "").at_start().sets(
        "file that defines users; the log takes them over once, and again on ACL LOAD",
        |config, value| {
            config.acl.file = (!value.text.is_empty()).then(|| value.string().into());
            Ok(())
        },
    ),
    integer("acllog-max-len", 0, LONG_MAX, "128").sets(
        "denied commands that ACL LOG keeps",
        |config, value| {
            config.acl.log_length_max = value.size();
            Ok(())
        },
    ),
    choice(
        "acl-pubsub-default",
        &["allchannels", "resetchannels"],
        "resetchannels",
    )
    .sets(
        "channels that new users may use: allchannels or resetchannels",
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
