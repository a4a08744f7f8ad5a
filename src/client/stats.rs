//! Server statistics: the counters of INFO, and the slow log.

use std::collections::{HashMap, VecDeque};
use std::time::{Duration, Instant};

use holdfast_config::Config;
use holdfast_engine::CommandError;
use holdfast_engine::command::Flags;

use crate::client::redaction;
use crate::client::registry::Registered;
use crate::client::session::{BufferLimit, OwnedCommand, Session};
use crate::platform::clock;
use crate::platform::rates::{Rates, Traffic};

/// How many error codes get a counter of their own. Further codes count only in the total, so that
/// scripts cannot grow the table without bound.
const ERROR_CODES_MAX: usize = 128;
/// Longer error codes are truncated.
const ERROR_CODE_BYTES_MAX: usize = 256;
const SLOWLOG_ARGUMENTS_MAX: usize = 32;
const SLOWLOG_ARGUMENT_BYTES_MAX: usize = 128;

/// Counters since the process started or since `CONFIG RESETSTAT`.
#[derive(Debug)]
pub struct Stats {
    /// When the process started.
    pub since: Instant,
    /// Connections accepted.
    pub connections: u64,
    /// Connections refused by `maxclients`.
    pub connections_rejected: u64,
    /// Connections closed by `maxmemory-clients`.
    pub evicted_clients: u64,
    /// Commands executed.
    pub commands: u64,
    /// Commands and bytes per second.
    pub rates: Rates,
    /// Error replies by error code.
    pub errors: HashMap<Box<str>, u64>,
    /// Error replies in total.
    pub errors_count: u64,
    /// Network traffic of client connections.
    pub traffic: Traffic,
    /// Time spent on active expiry.
    pub expiry_took: Duration,
    /// The longest time that one task has occupied the command thread, in microseconds.
    pub longest_turn_micros: u64,
    /// Memory in use before the first command, in bytes.
    pub used_at_start_bytes: usize,
    /// The slow log.
    pub slowlog: Slowlog,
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
}

impl Activity {
    /// Counts one time slice of a connection.
    pub(crate) fn count_slice(&mut self, commands_count: usize) {
        self.slices += 1;
        self.pipelines += u64::from(commands_count > 0);
        self.pipelined_commands += commands_count as u64;
    }

    /// Counts a connection that has ended, if a buffer limit ended it.
    pub(crate) const fn count_closed(&mut self, session: &Session) {
        match session.exceeded_limit {
            Some(BufferLimit::Input) => self.closed_for_input += 1,
            Some(BufferLimit::Output) => self.closed_for_output += 1,
            None => {}
        }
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

/// The commands that took longer than `slowlog-log-slower-than`.
#[derive(Debug, Default)]
pub struct Slowlog {
    /// Newest first.
    pub entries: VecDeque<SlowlogEntry>,
    next_id: u64,
    /// The threshold in microseconds. A negative value disables the slow log.
    pub slower_than_micros: i64,
    /// The maximum number of entries.
    pub length_max: usize,
}

/// One slow command.
#[derive(Clone, Debug)]
pub struct SlowlogEntry {
    /// A unique, increasing id.
    pub id: u64,
    /// When the command ran, in Unix seconds.
    pub at_seconds: i64,
    /// The execution time.
    pub micros: u64,
    /// The arguments, truncated and with secrets redacted.
    pub command: OwnedCommand,
    /// The client's address.
    pub address: String,
    /// The client's name.
    pub name: Box<[u8]>,
}

impl Stats {
    /// Creates zeroed counters and an empty slow log.
    pub fn new(config: &Config) -> Self {
        Self {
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
            slowlog: Slowlog {
                slower_than_micros: config.slowlog_slower_than_micros,
                length_max: config.slowlog_length_max,
                ..Slowlog::default()
            },
        }
    }

    /// Counts an error reply under its error code.
    pub fn count_error(&mut self, text: &str) {
        self.errors_count += 1;
        let code = text.split(' ').next().unwrap_or("ERR");
        // A script chooses its own error codes, and they are kept until CONFIG RESETSTAT.
        let code = &code[..code.floor_char_boundary(ERROR_CODE_BYTES_MAX)];
        if let Some(count) = self.errors.get_mut(code) {
            *count += 1;
        } else if self.errors.len() < ERROR_CODES_MAX {
            self.errors.insert(code.into(), 1);
        }
    }

    /// Counts an error reply to a session, and reports it to the follower if the session is
    /// forwarded.
    pub fn count_error_for(&mut self, session: &Session, text: &str) {
        self.count_error(text);
        if let Some(passed) = &session.passed {
            passed.note_refusal(text);
        }
    }

    /// Counts a command's error and returns its text. Returns `None` for a script error that is
    /// already counted.
    pub fn count_error_of(&mut self, error: &CommandError) -> Option<String> {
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
        }
    }

    /// Records how long a task has occupied the command thread.
    pub(crate) fn record_task_time(&mut self, took: Duration) {
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        self.longest_turn_micros = self.longest_turn_micros.max(micros);
    }

    /// Samples the rates. Called several times a second.
    pub fn sample_rates(&mut self) {
        self.rates
            .sample(clock::now(), self.commands, &self.traffic);
    }

    /// Resets the counters for `CONFIG RESETSTAT`.
    pub fn reset(&mut self) {
        self.connections = 0;
        self.connections_rejected = 0;
        self.evicted_clients = 0;
        self.commands = 0;
        self.rates = Rates::default();
        self.errors.clear();
        self.errors_count = 0;
        self.traffic = Traffic::default();
        self.longest_turn_micros = 0;
        self.strict_violations = StrictViolations::default();
        self.activity = Activity::default();
    }
}

impl Slowlog {
    /// Whether a command of this duration belongs in the slow log.
    pub fn takes(&self, micros: u64) -> bool {
        u64::try_from(self.slower_than_micros).is_ok_and(|threshold| micros >= threshold)
    }

    fn add(&mut self, micros: u64, arguments: &[&[u8]], session: &Session) {
        let entry = SlowlogEntry {
            id: self.next_id,
            at_seconds: crate::platform::clock::wall_ms() / 1000,
            micros,
            command: slowlog_arguments(arguments),
            address: session.address(),
            name: session.name.clone(),
        };
        self.next_id += 1;
        self.entries.push_front(entry);
        self.entries.truncate(self.length_max);
    }
}

fn slowlog_arguments(arguments: &[&[u8]]) -> OwnedCommand {
    let count = arguments.len();
    let kept = if count > SLOWLOG_ARGUMENTS_MAX {
        SLOWLOG_ARGUMENTS_MAX - 1
    } else {
        count
    };
    let mut command: OwnedCommand = arguments
        .iter()
        .take(kept)
        .enumerate()
        .map(|(at, argument)| {
            if redaction::is_secret(arguments, at) {
                redaction::REDACTED.into()
            } else {
                truncate_argument(argument)
            }
        })
        .collect();
    if kept < count {
        command.push(
            format!("... ({} more arguments)", count - kept)
                .into_bytes()
                .into(),
        );
    }
    command
}

fn truncate_argument(argument: &[u8]) -> Box<[u8]> {
    match argument.get(..SLOWLOG_ARGUMENT_BYTES_MAX) {
        Some(start) if argument.len() > SLOWLOG_ARGUMENT_BYTES_MAX => {
            let more = argument.len() - SLOWLOG_ARGUMENT_BYTES_MAX;
            [start, format!("... ({more} more bytes)").as_bytes()]
                .concat()
                .into()
        }
        _ => argument.into(),
    }
}
