//! The errors of the ledger as those of commands.

use holdfast_ledger::LedgerError;

use super::CommandError;

impl From<LedgerError> for CommandError {
    fn from(error: LedgerError) -> Self {
        match error {
            LedgerError::WrongType => Self::WrongType,
            LedgerError::OutOfMemory => Self::OutOfMemory,
            LedgerError::Exhausted => Self::StreamExhausted,
            _ => Self::from_text(error),
        }
    }
}
