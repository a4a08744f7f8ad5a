//! [`CommandLog`]: the newest commands whose execution time, request size or reply size reached a
//! threshold. SLOWLOG shows the log of the first kind, and COMMANDLOG all three.

use std::collections::VecDeque;

use holdfast_config::{EntryLimits, LogLimits};

use crate::client::redaction;
use crate::client::session::{OwnedCommand, Session};

/// The most bytes that RESP adds to one argument, or to the whole command.
const FRAMING_BYTES_MAX: usize = 25;

/// One log. Its public fields are named after the slow log; the other logs hold bytes in them.
#[derive(Debug, Default)]
pub(crate) struct CommandLog {
    /// Newest first.
    pub(crate) entries: VecDeque<Entry>,
    next_id: u64,
    /// The threshold. A negative value disables the log.
    slower_than_micros: i64,
    /// The maximum number of entries.
    length_max: usize,
    entry_limits: EntryLimits,
}

/// One logged command.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    /// A unique, increasing id.
    pub(crate) id: u64,
    /// When the command ran, in Unix seconds.
    pub(crate) at_seconds: i64,
    /// The execution time, or the size in a log of large requests or replies.
    pub(crate) micros: u64,
    /// The arguments, truncated and with secrets redacted.
    pub(crate) command: OwnedCommand,
    /// The client's address.
    pub(crate) address: String,
    /// The client's name.
    pub(crate) name: Box<[u8]>,
}

impl CommandLog {
    /// Whether a command of this duration or size belongs in the log.
    #[inline]
    pub(crate) fn takes(&self, amount: u64) -> bool {
        u64::try_from(self.slower_than_micros).is_ok_and(|threshold| amount >= threshold)
    }

    pub(super) fn configure(&mut self, limits: LogLimits, entry_limits: EntryLimits) {
        self.slower_than_micros = limits.threshold;
        self.length_max = limits.length_max;
        self.entry_limits = entry_limits;
        self.entries.truncate(self.length_max);
    }

    #[cold]
    pub(super) fn add(&mut self, amount: u64, arguments: &[&[u8]], session: &Session) {
        let entry = Entry {
            id: self.next_id,
            at_seconds: crate::platform::clock::wall_ms() / 1000,
            micros: amount,
            command: abridge(arguments, self.entry_limits),
            address: session.address(),
            name: session.name.clone(),
        };
        self.next_id += 1;
        self.entries.push_front(entry);
        self.entries.truncate(self.length_max);
    }
}

fn abridge(arguments: &[&[u8]], limits: EntryLimits) -> OwnedCommand {
    let count = arguments.len();
    let kept = if count > limits.arguments_max {
        limits.arguments_max.saturating_sub(1)
    } else {
        count
    };
    let shown = arguments
        .iter()
        .take(kept)
        .enumerate()
        .map(|(at, argument)| {
            if redaction::is_secret(arguments, at) {
                redaction::REDACTED.into()
            } else {
                truncate(argument, limits.argument_bytes_max)
            }
        });
    let more = (kept < count).then(|| format!("... ({} more arguments)", count - kept));
    shown
        .chain(more.map(|text| text.into_bytes().into()))
        .collect()
}

fn truncate(argument: &[u8], bytes_max: usize) -> Box<[u8]> {
    match argument.split_at_checked(bytes_max) {
        Some((start, rest @ [_, ..])) => {
            let more = format!("... ({} more bytes)", rest.len());
            [start, more.as_bytes()].concat().into()
        }
        _ => argument.into(),
    }
}

/// The size of a command as a RESP array.
pub(crate) fn request_bytes(arguments: &[&[u8]]) -> u64 {
    let header = |number: usize| u64::from(number.checked_ilog10().unwrap_or(0)) + 4;
    let bulk = |argument: &&[u8]| header(argument.len()) + argument.len() as u64 + 2;
    header(arguments.len()) + arguments.iter().map(bulk).sum::<u64>()
}

/// An upper bound of [`request_bytes`] that is cheap enough for every command.
#[inline]
pub(super) fn request_bytes_max(arguments: &[&[u8]]) -> u64 {
    let bytes: usize = arguments.iter().map(|argument| argument.len()).sum();
    (bytes + (arguments.len() + 1) * FRAMING_BYTES_MAX) as u64
}
