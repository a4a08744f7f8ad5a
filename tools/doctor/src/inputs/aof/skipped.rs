//! `Skipped`: the commands that a replay could not execute, counted by name and error.
//!
//! The replayed keys lack the effects of these commands, so callers must report them.

use std::collections::BTreeMap;
use std::path::Path;

use holdfast_engine::CommandError;
use holdfast_engine::origin::is_script_call;

use super::command_names;
use crate::base::report::{Finding, Severity, printable, words_text};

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
            | CommandError::FieldsMissing
            | CommandError::NotAnInteger
            | CommandError::NotAFloat
            | CommandError::InvalidStreamId
            | CommandError::TrimLimitExact
            | CommandError::DumpTrailer
            | CommandError::DumpData
    )
}

impl Fate {
    /// A tag and a text, for a spill file.
    pub(super) fn words(&self) -> [&[u8]; 2] {
        match self {
            Self::NotExecuted => [b"not executed", b""],
            Self::Rejected(error) => [b"rejected", error.as_bytes()],
            Self::Failed(error) => [b"failed", error.as_bytes()],
            Self::Reduced(detail) => [b"reduced", detail.as_bytes()],
        }
    }

    pub(super) fn of_words(tag: &[u8], text: &[u8]) -> Self {
        let text = String::from_utf8_lossy(text).into_owned();
        match tag {
            b"rejected" => Self::Rejected(text),
            b"failed" => Self::Failed(text),
            b"reduced" => Self::Reduced(text),
            _ => Self::NotExecuted,
        }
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

    /// One line of description for each kind.
    pub(crate) fn lines(&self) -> impl Iterator<Item = String> {
        self.iter().map(|(kind, count)| describe(kind, count))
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
                Fate::Reduced(_) => None,
            }
        })
    }

    /// One finding for each kind. A command of a known server or of a module is a warning, as the
    /// file is intact. One with arguments that are not understood has the severity `of_rejection`.
    pub(super) fn findings(
        &self,
        path: &Path,
        of_rejection: Severity,
    ) -> impl Iterator<Item = Finding> {
        self.iter().map(move |(kind, count)| {
            let is_known = command_names::is_known(&kind.0) || command_names::is_of_module(&kind.0);
            Finding {
                file: path.to_path_buf(),
                offset: 0,
                end: None,
                severity: match kind {
                    (_, Fate::Rejected(_)) => of_rejection,
                    _ if is_known => Severity::Warning,
                    _ => Severity::Unsupported,
                },
                expected: "commands that the doctor can replay".to_owned(),
                found: describe(kind, count),
                keys: Vec::new(),
            }
        })
    }
}

fn describe((name, fate): &Kind, count: u64) -> String {
    let name = words_text(std::iter::once(name.as_slice()));
    let fate = match fate {
        Fate::NotExecuted => "that only a server can execute".to_owned(),
        Fate::Rejected(error) | Fate::Failed(error) => {
            format!("that fail: {}", printable(error.as_bytes()))
        }
        Fate::Reduced(detail) => format!("whose replay loses this: {detail}"),
    };
    format!("{count} `{name}` commands {fate}")
}
