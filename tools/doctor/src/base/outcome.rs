//! The result of a subcommand, and its exit status.

use std::process::ExitCode;

/// How a command ended, if it could do its work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Everything is good, or nothing was lost.
    Good,
    /// Something is damaged, or was lost.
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
