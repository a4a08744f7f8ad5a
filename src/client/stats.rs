//! Server statistics: the counters of INFO, and what finds expensive commands and keys.
//!
//! - `command_log`: the slow log, and the logs of large requests and replies
//! - `hot_keys`, `top_keys`: HOTKEYS
//! - `slots`: the metrics of CLUSTER SLOT-STATS

pub(crate) mod command_log;
pub(crate) mod hot_keys;
mod slots;
pub(crate) mod slow_calls;
mod top_keys;

use std::collections::HashMap;
use std::time::{Duration, Instant};

use holdfast_config::{Config, LogLimits, Metrics};
use holdfast_engine::CommandError;
use holdfast_engine::command::Flags;
use holdfast_engine::slots::LAST_SLOT;

use crate::client::registry::Registered;
use crate::client::session::{BufferLimit, Session, Usage};
use crate::platform::clock;
use crate::platform::rates::{Rates, Traffic};
use command_log::{CommandLog, request_bytes, request_bytes_max};
use hot_keys::HotKeys;
use slots::SlotStats;
use slow_calls::SlowCalls;

/// How many error codes get a counter of their own. Further codes count only in the total, so that
/// scripts cannot grow the table without bound.
const ERROR_CODES_MAX: usize = 128;
/// Longer error codes are truncated.
const ERROR_CODE_BYTES_MAX: usize = 256;

/// Counters since the process started or since `CONFIG RESETSTAT`.
#[derive(Debug)]
pub(crate) struct Stats {
    /// When the process started.
    pub(crate) since: Instant,
    /// Connections accepted.
    pub(crate) connections: u64,
    /// Connections refused by `maxclients`.
    pub(crate) connections_rejected: u64,
    /// Connections closed by `maxmemory-clients`.
    pub(crate) evicted_clients: u64,
    /// Commands executed.
    pub(crate) commands: u64,
    /// Commands and bytes per second.
    pub(crate) rates: Rates,
    /// Error replies by error code.
    pub(crate) errors: HashMap<Box<str>, u64>,
    /// Error replies in total.
    pub(crate) errors_count: u64,
    /// Network traffic of client connections.
    pub(crate) traffic: Traffic,
    /// Time spent on active expiry.
    pub(crate) expiry_took: Duration,
    /// The longest time that one task has occupied the command thread, in microseconds.
    pub(crate) longest_turn_micros: u64,
    /// Memory in use before the first command, in bytes.
    pub(crate) used_at_start_bytes: usize,
    /// The slow log.
    pub(crate) slowlog: CommandLog,
    pub(crate) large_requests: CommandLog,
    pub(crate) large_replies: CommandLog,
    pub(crate) slow_calls: SlowCalls,
    /// The running or last collection of HOTKEYS.
    pub(crate) hot_keys: Option<Box<HotKeys>>,
    /// Set while `cluster-slot-stats-enabled` names a metric.
    pub(crate) slots: Option<SlotStats>,
    pub(crate) strict_violations: StrictViolations,
    pub(crate) activity: Activity,
}

/// Counters of what connections and background tasks have done.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Activity {
    /// Connections closed by `client-query-buffer-limit`.
    pub(crate) closed_for_input: u64,
    /// Connections closed by `client-output-buffer-limit`.
    pub(crate) closed_for_output: u64,
    /// Keys removed by active expiry.
    pub(crate) expired_keys: u64,
    /// Hash fields removed by active expiry.
    pub(crate) expired_fields: u64,
    /// Scripts dropped from EVAL's cache because it was full.
    pub(crate) evicted_scripts: u64,
    /// Time slices in which a connection's input was parsed.
    pub(crate) slices: u64,
    /// The slices that ran at least one command.
    pub(crate) pipelines: u64,
    /// The commands of those slices.
    pub(crate) pipelined_commands: u64,
    /// Reads that this node has answered under a read lease.
    pub(crate) leased_reads: u64,
    /// Reads for which it has needed the leader, although read leases are on.
    pub(crate) unleased_reads: u64,
}

impl Activity {
    /// Counts one time slice of a connection.
    pub(crate) fn count_slice(&mut self, commands_count: usize) {
        self.slices += 1;
        self.pipelines += u64::from(commands_count > 0);
        self.pipelined_commands += commands_count as u64;
    }

    /// Counts a connection that has ended, if a buffer limit ended it.
    pub(crate) const fn count_closed(&mut self, usage: &Usage) {
        match usage.exceeded_limit() {
            Some(BufferLimit::Input) => self.closed_for_input += 1,
            Some(BufferLimit::Output) => self.closed_for_output += 1,
            None => {}
        }
    }
}

/// What one call has cost, or several.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Cost {
    pub(crate) nanos: u64,
    pub(crate) request_bytes: u64,
    pub(crate) reply_bytes: u64,
}

impl Cost {
    const fn add(&mut self, more: Self) {
        self.nanos += more.nanos;
        self.request_bytes += more.request_bytes;
        self.reply_bytes += more.reply_bytes;
    }

    /// The execution time. It is rounded up, because most commands take less than a microsecond.
    pub(crate) const fn micros(self) -> u64 {
        self.nanos.div_ceil(1000)
    }

    pub(crate) const fn network_bytes(self) -> u64 {
        self.request_bytes + self.reply_bytes
    }
}

/// The commands that ran in open mode, and that strict mode would have refused.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct StrictViolations {
    /// Those with keys in several slots.
    pub(crate) cross_slot: u64,
    /// Those with keys, sent to a follower.
    pub(crate) redirects: u64,
    /// Those that use another database, or are not allowed at all.
    pub(crate) other: u64,
}

impl Stats {
    /// Creates zeroed counters and empty command logs.
    pub(crate) fn new(config: &Config) -> Self {
        let mut stats = Self {
            since: clock::now(),
            connections: 0,
            connections_rejected: 0,
            evicted_clients: 0,
            commands: 0,
            rates: Rates::default(),
            errors: HashMap::new(),
            errors_count: 0,
            traffic: Traffic::default(),
            expiry_took: Duration::ZERO,
            longest_turn_micros: 0,
            strict_violations: StrictViolations::default(),
            activity: Activity::default(),
            used_at_start_bytes: crate::platform::allocator::used_bytes(),
            slowlog: CommandLog::default(),
            large_requests: CommandLog::default(),
            large_replies: CommandLog::default(),
            slow_calls: SlowCalls::default(),
            hot_keys: None,
            slots: None,
        };
        stats.configure(config);
        stats
    }

    /// Counts an error reply under its error code.
    pub(crate) fn count_error(&mut self, text: &str) {
        self.errors_count += 1;
        let code = text.split(' ').next().unwrap_or("ERR");
        // A script chooses its own error codes, and they are kept until CONFIG RESETSTAT.
        let code = &code[..code.floor_char_boundary(ERROR_CODE_BYTES_MAX)];
        // The code becomes the name of an INFO field.
        let code = code.replace(|it| matches!(it, ':' | '#') || may_break_line(it), "_");
        if let Some(count) = self.errors.get_mut(code.as_str()) {
            *count += 1;
        } else if self.errors.len() < ERROR_CODES_MAX {
            self.errors.insert(code.into(), 1);
        }
    }

    /// Counts an error reply to a session, and reports it to the follower if the session is
    /// forwarded.
    pub(crate) fn count_error_for(&mut self, session: &Session, text: &str) {
        self.count_error(text);
        if let Some(passed) = &session.passed {
            passed.note_refusal(text);
        }
    }

    /// Counts a command's error and returns its text. Returns `None` for a script error that is
    /// already counted.
    pub(crate) fn count_error_of(&mut self, error: &CommandError) -> Option<String> {
        let was_counted = matches!(error, CommandError::Script { counted: true, .. });
        let text = (!was_counted).then(|| error.to_string())?;
        self.count_error(&text);
        Some(text)
    }

    /// Counts an executed command and adds it to the slow log if it was slow.
    pub(crate) fn record_command(
        &mut self,
        command: &Registered,
        micros: u64,
        arguments: &[&[u8]],
        session: &Session,
    ) {
        self.commands += 1;
        // A call without arguments is part of another one, which gets the entry.
        if self.slowlog.takes(micros) && !command.has(Flags::SKIP_SLOWLOG) && !arguments.is_empty()
        {
            self.slowlog.add(micros, arguments, session);
            self.slow_calls.note(micros);
            command.slow_calls.note(micros);
        }
    }

    /// Adds a client's command to the logs of large requests and replies that take it.
    #[inline]
    pub(crate) fn record_sizes(
        &mut self,
        command: &Registered,
        arguments: &[&[u8]],
        reply_bytes: usize,
        session: &Session,
    ) {
        if self.large_requests.takes(request_bytes_max(arguments))
            || self.large_replies.takes(reply_bytes as u64)
        {
            self.record_large(command, arguments, reply_bytes, session);
        }
    }

    #[cold]
    fn record_large(
        &mut self,
        command: &Registered,
        arguments: &[&[u8]],
        reply_bytes: usize,
        session: &Session,
    ) {
        if command.has(Flags::SKIP_SLOWLOG) {
            return;
        }
        let bytes = request_bytes(arguments);
        if self.large_requests.takes(bytes) {
            self.large_requests.add(bytes, arguments, session);
        }
        if self.large_replies.takes(reply_bytes as u64) {
            self.large_replies
                .add(reply_bytes as u64, arguments, session);
        }
    }

    /// Applies the options of the command logs and of the slot statistics.
    pub(crate) fn configure(&mut self, config: &Config) {
        let options = &config.command_log;
        let slow = LogLimits {
            threshold: config.slowlog_slower_than_micros,
            length_max: config.slowlog_length_max,
        };
        self.slowlog.configure(slow, options.entry);
        self.large_requests
            .configure(options.requests, options.entry);
        self.large_replies.configure(options.replies, options.entry);
        let metrics = config.sharding.slot_metrics;
        if self
            .slots
            .as_ref()
            .map(SlotStats::metrics)
            .unwrap_or_default()
            != metrics
        {
            self.slots = (metrics != Metrics::default()).then(|| SlotStats::new(metrics));
        }
    }

    /// Records how long a task has occupied the command thread.
    pub(crate) fn record_task_time(&mut self, took: Duration) {
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        self.longest_turn_micros = self.longest_turn_micros.max(micros);
    }

    /// Samples the rates. Called several times a second.
    pub(crate) fn sample_rates(&mut self) {
        self.rates
            .sample(clock::now(), self.commands, &self.traffic);
    }

    /// Resets the counters for `CONFIG RESETSTAT`.
    pub(crate) fn reset(&mut self) {
        self.connections = 0;
        self.connections_rejected = 0;
        self.evicted_clients = 0;
        self.commands = 0;
        self.rates = Rates::default();
        self.errors.clear();
        self.errors_count = 0;
        self.traffic = Traffic::default();
        self.longest_turn_micros = 0;
        self.slow_calls.reset();
        if let Some(slots) = &mut self.slots {
            slots.reset(0..=LAST_SLOT);
        }
        self.strict_violations = StrictViolations::default();
        self.activity = Activity::default();
    }
}

/// Whether a client that parses INFO may take this character for the end of a line.
pub(crate) fn may_break_line(character: char) -> bool {
    character.is_control() || matches!(character, '\u{2028}' | '\u{2029}')
}
