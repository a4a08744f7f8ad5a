//! The errors of INCRBYDECIMAL and HINCRBYDECIMAL.

use thiserror::Error;

use super::CommandError;

/// Why an amount cannot be added exactly.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub(crate) enum AmountError {
    #[error("ERR amount is not a decimal number of up to 80 digits, without an exponent")]
    Increment,
    #[error("ERR value is not a decimal number of up to 80 digits, without an exponent")]
    Value,
    #[error("ERR the result would have more than 80 digits")]
    TooLong,
}

impl From<AmountError> for CommandError {
    fn from(error: AmountError) -> Self {
        Self::from_text(error)
    }
}
