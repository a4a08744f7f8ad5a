//! `Skipped`: the commands that a replay could not execute, counted by name and error.
//!
//! The replayed keys lack the effects of these commands, so callers must report them.

use std::collections::BTreeMap;
use std::path::Path;

use holdfast_engine::CommandError;
use holdfast_engine::origin::is_script_call;
use holdfast_files::NewerServer;
use holdfast_formats::crc64;
use holdfast_formats::rdb::{Part, Refused, restore, restore_functions, with_known_trailer};

use super::command_names;
use crate::base::report::{Finding, Severity, UNKNOWN, printable, words_text};

/// Maximum number of distinct kinds. Further kinds are counted together.
const KINDS_MAX: usize = 100;
const OTHER_NAME: &[u8] = b"(other)";

/// An upper-case command name and the reason that it was skipped.
pub(super) type Kind = (Vec<u8>, Fate);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fate {
    NotExecuted,
    /// The engine does not understand its arguments, and gave this error.
    Rejected(String),
    /// Its payload cannot be read, although that has a valid checksum or a newer version.
    NewerPayload,
    /// The checksum of its payload is wrong.
    ChangedPayload,
    /// It returned this error because of the state of its keys, as it would on a server.
    Failed(String),
    /// It was executed without this detail, which the engine cannot hold.
    Reduced(String),
}

/// Whether an error is about the form of a command, as for an option that the engine lacks.
pub(super) const fn is_rejection(error: &CommandError) -> bool {
    matches!(
        error,
        CommandError::Syntax
            | CommandError::WrongArity(_)
            | CommandError::UnknownSubcommand { .. }
            | CommandError::SubcommandArguments { .. }
            | CommandError::UnsupportedOption(_)
            | CommandError::ClaimUnknownOption(_)
            | CommandError::ClaimOption(_)
            | CommandError::UnknownArgument(_)
            | CommandError::UnknownUnit
            | CommandError::BitfieldType
            | CommandError::BitfieldOverflow
            | CommandError::BloomArgument
            | CommandError::FunctionLoadOption(_)
            | CommandError::FunctionFlushMode
            | CommandError::FunctionPayload
            | CommandError::RestorePolicy
            | CommandError::ScriptFlushMode
            | CommandError::FieldsMissing(_)
            | CommandError::NotAnInteger
            | CommandError::NotAFloat
            | CommandError::InvalidStreamId
            | CommandError::TrimLimitExact
            | CommandError::DumpTrailer
            | CommandError::DumpData
    )
}

impl Fate {
    /// The fate of a command that the engine has rejected with `error`.
    pub(super) fn of_rejection(words: &[&[u8]], error: &str) -> Self {
        let unread = unread_payload(words).and_then(|it| Some((it, it.split_last_chunk::<8>()?)));
        match unread {
            Some((payload, _)) if with_known_trailer(payload).is_some() => Self::NewerPayload,
            None | Some((_, (_, [0, 0, 0, 0, 0, 0, 0, 0]))) => Self::Rejected(error.to_owned()),
            Some((_, (summed, sum))) if crc64(0, summed).to_le_bytes() == *sum => {
                Self::NewerPayload
            }
            Some(_) => Self::ChangedPayload,
        }
    }

    /// A tag and a text, for a spill file.
    pub(super) fn words(&self) -> [&[u8]; 2] {
        match self {
            Self::NotExecuted => [b"not executed", b""],
            Self::Rejected(error) => [b"rejected", error.as_bytes()],
            Self::NewerPayload => [b"newer payload", b""],
            Self::ChangedPayload => [b"changed payload", b""],
            Self::Failed(error) => [b"failed", error.as_bytes()],
            Self::Reduced(detail) => [b"reduced", detail.as_bytes()],
        }
    }

    pub(super) fn of_words(tag: &[u8], text: &[u8]) -> Self {
        let text = String::from_utf8_lossy(text).into_owned();
        match tag {
            b"rejected" => Self::Rejected(text),
            b"newer payload" => Self::NewerPayload,
            b"changed payload" => Self::ChangedPayload,
            b"failed" => Self::Failed(text),
            b"reduced" => Self::Reduced(text),
            _ => Self::NotExecuted,
        }
    }
}

/// The payload of a RESTORE or FUNCTION RESTORE, if it cannot be read.
fn unread_payload<'w>(words: &[&'w [u8]]) -> Option<&'w [u8]> {
    let is = |word: &[u8], name: &str| word.eq_ignore_ascii_case(name.as_bytes());
    match *words {
        [name, _, _, payload, ..] if is(name, "restore") || is(name, "restore-asking") => {
            let read = restore(payload, &mut |_: Part<'_>| Ok::<(), Refused>(()));
            read.is_err().then_some(payload)
        }
        [name, verb, payload, ..] if is(name, "function") && is(verb, "restore") => {
            restore_functions(payload).is_err().then_some(payload)
        }
        _ => None,
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Skipped(BTreeMap<Kind, u64>);

impl Skipped {
    pub(super) fn add(&mut self, mut kind: Kind, count: u64) {
        kind.0.make_ascii_uppercase();
        if self.0.len() >= KINDS_MAX && !self.0.contains_key(&kind) {
            kind = (OTHER_NAME.to_vec(), Fate::NotExecuted);
        }
        let sum = self.0.entry(kind).or_default();
        *sum = sum.saturating_add(count);
    }

    /// Adds the counts of another partition.
    pub(crate) fn extend(&mut self, other: &Self) {
        for (kind, count) in other.iter() {
            self.add(kind.clone(), count);
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Kind, u64)> {
        self.0.iter().map(|(kind, count)| (kind, *count))
    }

    /// One line of description for each kind, in files that a `newer` server may have written.
    pub(crate) fn lines(&self, newer: Option<NewerServer>) -> impl Iterator<Item = String> {
        self.rated(newer, Severity::Unknown).map(|(_, line)| line)
    }

    /// The first kind that an import stops at. A failing script does not stop it.
    pub(super) fn first_refused(&self) -> Option<String> {
        self.0.keys().find_map(|(name, fate)| {
            let shown = words_text(std::iter::once(name.as_slice()));
            match fate {
                _ if is_script_call(name) => None,
                Fate::NotExecuted => Some(format!("it cannot execute `{shown}`")),
                Fate::Rejected(error) | Fate::Failed(error) => {
                    Some(format!("`{shown}` fails: {}", printable(error.as_bytes())))
                }
                Fate::NewerPayload | Fate::ChangedPayload => {
                    Some(format!("it cannot read the payload of a `{shown}`"))
                }
                Fate::Reduced(_) => None,
            }
        })
    }

    /// One finding for each kind. Unless a `newer` server has written the files, a command with
    /// arguments that are not understood has the severity `of_rejection`.
    pub(super) fn findings(
        &self,
        path: &Path,
        newer: Option<NewerServer>,
        of_rejection: Severity,
    ) -> impl Iterator<Item = Finding> {
        self.rated(newer, of_rejection)
            .map(move |(severity, line)| {
                Finding::damage(path, 0, "commands that the doctor can replay", line)
                    .rated(severity)
            })
    }

    fn rated(
        &self,
        newer: Option<NewerServer>,
        of_rejection: Severity,
    ) -> impl Iterator<Item = (Severity, String)> {
        let is_no_failure = |(_, fate): &Kind| !matches!(fate, Fate::Failed(_) | Fate::Reduced(_));
        let has_others = self.0.keys().any(is_no_failure);
        self.iter().map(move |(kind, count)| {
            let severity = severity(kind, newer, of_rejection);
            let why = match (severity, newer) {
                (Severity::Unsupported, Some(server)) => format!("; {server} has written them"),
                (Severity::Unsupported, None) => "; a newer server has written them".to_owned(),
                (Severity::Unknown, _) => format!("; {UNKNOWN}"),
                _ if has_others && matches!(kind.1, Fate::Failed(_)) => {
                    "; perhaps only because other commands are not replayed".to_owned()
                }
                _ => String::new(),
            };
            (severity, describe(kind, count) + &why)
        })
    }
}

/// A command of a known server or of a module is a warning, as the file is intact. So is one that
/// fails on its keys.
fn severity((name, fate): &Kind, newer: Option<NewerServer>, of_rejection: Severity) -> Severity {
    let is_known = command_names::is_known(name) || command_names::is_of_module(name);
    match (fate, newer) {
        (Fate::Failed(_) | Fate::Reduced(_), _) => Severity::Warning,
        (Fate::NotExecuted, _) if is_known => Severity::Warning,
        (Fate::NewerPayload, _) | (Fate::NotExecuted | Fate::Rejected(_), Some(_)) => {
            Severity::Unsupported
        }
        (Fate::ChangedPayload, _) | (Fate::Rejected(_), None) => of_rejection,
        (Fate::NotExecuted, None) => Severity::Unknown,
    }
}

fn describe((name, fate): &Kind, count: u64) -> String {
    let name = words_text(std::iter::once(name.as_slice()));
    let fate = match fate {
        Fate::NotExecuted => "that only a server can execute".to_owned(),
        Fate::Rejected(error) | Fate::Failed(error) => {
            format!("that fail: {}", printable(error.as_bytes()))
        }
        Fate::NewerPayload => "with a payload of an unknown version or type".to_owned(),
        Fate::ChangedPayload => "whose payload does not match its checksum".to_owned(),
        Fate::Reduced(detail) => format!("whose replay loses this: {detail}"),
    };
    format!("{count} `{name}` commands {fate}")
}
