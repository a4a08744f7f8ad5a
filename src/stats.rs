//! Counters for INFO, and the slow log.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use holdfast_config::Config;
use holdfast_engine::CommandError;
use holdfast_engine::command::Flags;
use std::collections::HashMap;

use crate::rates::{Rates, Traffic};
use crate::registry::Registered;
use crate::sensitive;
use crate::session::{OwnedCommand, Session};

/// Kinds of error that are counted one by one; more are counted together, so that scripts or
/// clients cannot make the list grow.
const ERROR_KINDS_MAX: usize = 128;
const SLOWLOG_ARGUMENTS_MAX: usize = 32;
const SLOWLOG_ARGUMENT_BYTES_MAX: usize = 128;

/// What has happened since the process started.
#[derive(Debug)]
pub struct Stats {
    /// When the process started.
    pub since: Instant,
    /// Connections accepted.
    pub connections: u64,
    /// Connections refused because there were too many.
    pub connections_rejected: u64,
    /// Connections closed because all together took too much memory.
    pub evicted_clients: u64,
    /// Commands that ran.
    pub commands: u64,
    /// How fast commands and bytes come and go.
    pub rates: Rates,
    /// Replies that were errors, by code word.
    pub errors: HashMap<Box<str>, u64>,
    /// All replies that were errors.
    pub errors_count: u64,
    /// What went over clients' connections.
    pub traffic: Traffic,
    /// Time spent on removing what has expired.
    pub expiry_took: Duration,
    /// The longest time for which one task kept the core, in microseconds.
    pub longest_turn_micros: u64,
    /// Memory in use before the first command, in bytes.
    pub used_at_start_bytes: usize,
    /// Commands that took long.
    pub slowlog: Slowlog,
}

/// The commands that took longer than `slowlog-log-slower-than`.
#[derive(Debug, Default)]
pub struct Slowlog {
    /// Newest first.
    pub entries: VecDeque<SlowlogEntry>,
    next_id: u64,
    /// From how many microseconds on; negative: never.
    pub slower_than_micros: i64,
    /// How many are kept.
    pub length_max: usize,
}

/// One slow command.
#[derive(Clone, Debug)]
pub struct SlowlogEntry {
    /// Counts up.
    pub id: u64,
    /// When it ran, in seconds since 1970.
    pub at_seconds: i64,
    /// How long it took.
    pub micros: u64,
    /// Its words, shortened.
    pub command: OwnedCommand,
    /// The client's address.
    pub address: String,
    /// The client's name.
    pub name: Box<[u8]>,
}

impl Stats {
    /// Nothing has happened.
    pub fn new(config: &Config) -> Self {
        Self {
            since: Instant::now(),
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
            used_at_start_bytes: crate::allocator::used_bytes(),
            slowlog: Slowlog {
                slower_than_micros: config.slowlog_slower_than_micros,
                length_max: config.slowlog_length_max,
                ..Slowlog::default()
            },
        }
    }

    /// Counts an error reply by its code word.
    pub fn count_error(&mut self, text: &str) {
        self.errors_count += 1;
        let code = text.split(' ').next().unwrap_or("ERR");
        if let Some(count) = self.errors.get_mut(code) {
            *count += 1;
        } else if self.errors.len() < ERROR_KINDS_MAX {
            self.errors.insert(code.into(), 1);
        }
    }

    /// Counts an error that a session is answered; so does the node that the client is connected to.
    pub fn count_error_for(&mut self, session: &Session, text: &str) {
        self.count_error(text);
        if let Some(passed) = &session.passed {
            passed.note_refusal(text);
        }
    }

    /// Counts a command's error, unless it was counted before; its text, if so.
    pub fn count_error_of(&mut self, error: &CommandError) -> Option<String> {
        let was_counted = matches!(error, CommandError::Script { counted: true, .. });
        let text = (!was_counted).then(|| error.to_string())?;
        self.count_error(&text);
        Some(text)
    }

    /// Notes a command that ran.
    pub(crate) fn note_command(
        &mut self,
        command: &Registered,
        micros: u64,
        arguments: &[&[u8]],
        session: &Session,
    ) {
        self.commands += 1;
        if self.slowlog.takes(micros) && !command.has(Flags::SKIP_SLOWLOG) {
            self.slowlog.add(micros, arguments, session);
        }
    }

    /// Notes for how long a task has kept the core.
    pub(crate) fn note_turn(&mut self, took: Duration) {
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        self.longest_turn_micros = self.longest_turn_micros.max(micros);
    }

    /// Samples the rates; called a few times a second.
    pub fn sample_rates(&mut self) {
        self.rates
            .sample(Instant::now(), self.commands, &self.traffic);
    }

    /// `CONFIG RESETSTAT`.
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
    }
}

impl Slowlog {
    /// Whether a command that took so long is slow.
    pub fn takes(&self, micros: u64) -> bool {
        u64::try_from(self.slower_than_micros).is_ok_and(|threshold| micros >= threshold)
    }

    fn add(&mut self, micros: u64, arguments: &[&[u8]], session: &Session) {
        let entry = SlowlogEntry {
            id: self.next_id,
            at_seconds: crate::clock::wall_ms() / 1000,
            micros,
            command: shortened(arguments),
            address: session.address(),
            name: session.name.clone(),
        };
        self.next_id += 1;
        self.entries.push_front(entry);
        self.entries.truncate(self.length_max);
    }
}

fn shortened(arguments: &[&[u8]]) -> OwnedCommand {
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
            if sensitive::is_secret(arguments, at) {
                sensitive::REDACTED.into()
            } else {
                shortened_argument(argument)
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

fn shortened_argument(argument: &[u8]) -> Box<[u8]> {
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
