//! The errors of the stream commands and options that came after Redis 7.0.

use thiserror::Error;

use super::CommandError;

/// Why a stream command fails.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[expect(missing_docs, reason = "the text of each variant says what it is")]
pub enum StreamError {
    #[error("ERR The ID specified in XSETID is smaller than current max_deleted_entry_id")]
    SetIdBelowMaxDeleted,
    #[error("ERR Unbalanced '{0}' list of streams: for each stream key an {1} must be specified.")]
    Unbalanced(&'static str, &'static str),
    #[error("ERR min-idle-time is not an integer or out of range")]
    ClaimTimeNotAnInteger,
    #[error("ERR min-idle-time must be a positive integer")]
    ClaimTimeNegative,
    #[error("ERR {0} must be a positive integer")]
    LimitNotPositive(&'static str),
    #[error("ERR MAXCOUNT must be greater than or equal to COUNT")]
    MaxcountBelowCount,

    // XDELEX and XACKDEL.
    #[error("ERR Number of IDs must be a positive integer")]
    DeleteCount,
    #[error("ERR The `numids` parameter must match the number of arguments")]
    DeleteTooFewIds,
    #[error("ERR IDS option is required")]
    DeleteWithoutIds,

    // XNACK.
    #[error("ERR mode must be SILENT, FAIL, or FATAL")]
    ReleaseMode,
    #[error("ERR numids must be a positive integer")]
    ReleaseCount,
    #[error("ERR number of IDs doesn't match numids")]
    ReleaseTooFewIds,
    #[error("ERR syntax error, expected IDS keyword")]
    ReleaseWithoutIds,
    #[error("ERR Invalid RETRYCOUNT value, must be >= 0")]
    ReleaseRetryCount,
    #[error("ERR Unrecognized XNACK option '{0}'")]
    ReleaseOption(Box<str>),

    // Idempotent producers.
    #[error("ERR syntax error, IDMP/IDMPAUTO specified multiple times")]
    ProducerTwice,
    #[error("ERR syntax error, {0} requires a non-empty {1} ID")]
    EmptyOption(&'static str, &'static str),
    #[error("ERR syntax error, IDMP/IDMPAUTO can be used only with auto-generated IDs")]
    ProducerWithId,
    #[error("ERR {0} ID must be non-empty")]
    EmptyArgument(&'static str),
    #[error("ERR No such message in stream")]
    NoSuchEntry,
    #[error("ERR IID already exists for this producer with a different stream ID")]
    RecordedOtherwise,
    #[error("ERR {0} specified multiple times")]
    SettingTwice(&'static str),
    #[error("ERR {name} must be between {min} and {max} {unit}")]
    SettingRange {
        name: &'static str,
        min: u64,
        max: u64,
        unit: &'static str,
    },
    #[error("ERR At least one parameter must be specified")]
    NoSetting,
}

impl From<StreamError> for CommandError {
    fn from(error: StreamError) -> Self {
        Self::Stream(Box::new(error))
    }
}
