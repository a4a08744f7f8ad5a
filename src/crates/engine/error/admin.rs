//! The errors of the commands that inspect a server: CLIENT's filters, COMMANDLOG, HOTKEYS and
//! BGSAVE CANCEL.

use thiserror::Error;

use super::CommandError;

/// Why an administrative command failed.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[expect(missing_docs, reason = "the text of each variant says what it is")]
pub enum AdminError {
    // CLIENT.
    #[error("ERR {0} is not an integer or out of range")]
    FilterNotAnInteger(&'static str),
    #[error("ERR idle should be greater than 0")]
    IdleNotPositive,
    #[error("ERR {filter} number should be between 0 and {last}")]
    FilterDatabase { filter: &'static str, last: u32 },
    #[error("ERR Unknown {what} found in the {filter} filter: {letters}")]
    FilterLetters {
        what: &'static str,
        filter: &'static str,
        letters: Box<str>,
    },
    #[error("ERR Server is not in import mode")]
    NoImportMode,
    #[error("ERR import-mode is not supported; use REPLICAOF or HOLDFAST IMPORT")]
    ImportModeUnsupported,

    // COMMANDLOG.
    #[error("ERR type should be one of the following: slow, large-request, large-reply")]
    CommandLogType,

    // BGSAVE CANCEL.
    #[error("ERR Background saving is currently not in progress or scheduled")]
    NoSaveToCancel,
    #[error("ERR only a snapshot that nothing but BGSAVE has asked for can be cancelled")]
    SaveIsNeeded,

    // HOTKEYS.
    #[error("ERR hotkey tracking session already in progress")]
    AlreadyTracking,
    #[error("ERR hotkey tracking session in progress, stop tracking first")]
    StillTracking,
    #[error("ERR METRICS parameter is required")]
    MetricsRequired,
    #[error("ERR METRICS count must be > 0 and <= 2")]
    MetricsCount,
    #[error("ERR METRICS count does not match number of metric types provided")]
    MetricsMissing,
    #[error("ERR METRICS {0} defined more than once!")]
    MetricRepeated(&'static str),
    #[error("ERR METRICS no valid metrics passed. Supported: CPU|NET")]
    NoValidMetric,
    #[error("ERR {option} must be between 1 and {max}")]
    NotBetween { option: &'static str, max: u32 },
    #[error("ERR SAMPLE ratio must be positive")]
    SampleRatio,
    #[error("ERR SLOTS parameter cannot be used in non-cluster mode")]
    SlotsWithoutCluster,
    #[error("ERR SLOTS parameter already specified")]
    SlotsRepeated,
    #[error("ERR not enough slot numbers provided")]
    SlotsMissing,
    #[error("ERR slot {0} not handled by this node")]
    SlotNotOwned(u16),
    #[error("ERR duplicate slot number")]
    SlotRepeated,
}

impl From<AdminError> for CommandError {
    fn from(error: AdminError) -> Self {
        Self::Admin(Box::new(error))
    }
}
