//! What a subcommand has left undone, and the exit status that follows from it.
//!
//! **Status 0 means that all that was asked for is done.** So every subcommand returns a `Shortfall`,
//! and only `main` makes a status of it. A warning is for what changes nothing about that, such as a
//! risk in a result that is complete. What cannot be undone is refused before the first write.

use std::process::ExitCode;

use super::stdio::note;

/// What a command was asked for and has not done. The default is nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[must_use]
pub struct Shortfall {
    /// Each part that is not done, as a sentence.
    parts: Vec<String>,
    /// The worst verdict of the reports that the command has printed.
    reported: Outcome,
}

impl Shortfall {
    /// Adds parts that are not done.
    pub(crate) fn with(mut self, parts: impl IntoIterator<Item = String>) -> Self {
        self.parts.extend(parts);
        self
    }

    /// What two steps of one command have left undone.
    pub(crate) fn and(mut self, other: Self) -> Self {
        self.reported = self.reported.max(other.reported);
        self.with(other.parts)
    }

    /// The rule for the exit status.
    #[must_use]
    pub fn outcome(&self) -> Outcome {
        match self.parts.is_empty() {
            true => self.reported,
            false => self.reported.max(Outcome::Damaged),
        }
    }

    /// Names the parts on standard error.
    pub fn say(&self) {
        for part in &self.parts {
            note(&format!("NOT DONE: {part}"));
        }
    }
}

/// The verdict of a printed report, which has the details.
impl From<Outcome> for Shortfall {
    fn from(reported: Outcome) -> Self {
        let parts = Vec::new();
        Self { parts, reported }
    }
}

/// The verdict on an input or a command, from best to worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    /// Everything is good, or nothing was lost.
    #[default]
    Good,
    /// Something is damaged, was lost, or is not done.
    Damaged,
    /// The command line is invalid.
    WrongUsage,
    /// The input's kind or version is not supported.
    Unsupported,
    /// Nothing could be done.
    NothingDone,
}

impl Outcome {
    /// The program's exit status.
    #[must_use]
    pub fn status(self) -> u8 {
        match self {
            Self::Good => 0,
            Self::Damaged => 1,
            Self::WrongUsage => 2,
            Self::Unsupported => 3,
            Self::NothingDone => 4,
        }
    }
}

impl From<Outcome> for ExitCode {
    fn from(outcome: Outcome) -> Self {
        Self::from(outcome.status())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_status_is_0_only_if_nothing_is_left_undone() {
        for (reported, parts_count, want) in [
            (Outcome::Good, 0, 0),
            (Outcome::Good, 1, 1),
            (Outcome::Damaged, 0, 1),
            (Outcome::NothingDone, 2, 4),
        ] {
            let step = Shortfall::from(reported).with(vec!["a key".to_owned(); parts_count]);
            assert_eq!(step.outcome().status(), want);
            assert_eq!(Shortfall::default().and(step.clone()), step);
            assert_eq!(step.clone().and(Shortfall::default()), step);
        }
    }
}
