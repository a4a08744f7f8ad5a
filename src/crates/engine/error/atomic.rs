//! The errors of ATOMIC, ASSERT and the conditions of EXEC.

use thiserror::Error;

use super::CommandError;

/// Why ATOMIC or ASSERT is refused, or fails its transaction.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[expect(missing_docs, reason = "the text of each variant says what it is")]
pub enum AtomicError {
    #[error("ERR ATOMIC is only allowed in a transaction or a script")]
    Misplaced,
    #[error("ERR ATOMIC must come before the script writes or publishes")]
    AfterWrite,
    #[error("ERR '{0}' cannot be rolled back, so it is not allowed with ATOMIC or ASSERT")]
    Irreversible(&'static str),
    #[error(
        "ERR '{0}' cannot be rolled back, so it is not allowed in a transaction that changes a ledger and other keys"
    )]
    IrreversibleBesidePayment(&'static str),
    #[error(
        "ERR the commands of this transaction allocate more memory than holdfast-script-growth-max allows"
    )]
    GrownTooMuch,

    #[error("EXECABORT Transaction discarded because of: invalid check condition syntax")]
    ConditionSyntax,
    #[error(
        "EXECABORT Transaction discarded because of: {}",
        CommandError::WrongType
    )]
    ConditionType,

    #[error("ASSERT failed")]
    AssertFailed,
    #[error("ERR ASSERT is only allowed in a transaction")]
    AssertMisplaced,
    #[error("ERR ASSERT must end with EQ, NE, LT, LE, GT or GE, and an operand")]
    AssertOperator,
    #[error("ERR ASSERT needs a read-only command whose only key is its first argument, not '{0}'")]
    AssertCommand(&'static str),
    #[error("ERR ASSERT needs a command that replies with a string, an integer or nil")]
    AssertReply,
    #[error("ERR ASSERT needs numbers for LT, LE, GT and GE, but {0} is not a number")]
    AssertNotANumber(&'static str),
}

impl From<AtomicError> for CommandError {
    fn from(error: AtomicError) -> Self {
        Self::from_text(error)
    }
}
