//! The errors of change streams.

use thiserror::Error;

use super::CommandError;

/// Why a rule, or a write to its stream, is refused.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub(crate) enum ChangesError {
    #[error("ERR the name of a change stream must not be empty or contain braces")]
    Name,
    #[error("ERR a change stream needs a PREFIX; an empty one matches every key")]
    NoPrefix,
    #[error("ERR OPS must be a comma-separated list of put, ttl, del, expired, evicted and flush")]
    Ops,
    #[error("ERR VALUES must be NONE, NEW, OLD or BOTH")]
    Values,
    #[error("ERR MAXLEN must be a positive integer")]
    Length,
    #[error("ERR this change stream has a different rule; end it with CHANGES DROP first")]
    OtherRule,
    #[error("ERR too many change streams; see holdfast-changes-rules-max")]
    TooManyRules,
    #[error("ERR too many prefixes; see holdfast-changes-prefixes-max")]
    TooManyPrefixes,
    #[error("ERR a change stream cannot have a TTL; remove it with PERSIST first")]
    HasTtl,
    #[error("ERR the last id of this stream is too high for a change stream")]
    LastId,
    #[error(
        "ERR this stream has entries that are not changes, which a rule would trim; choose another name"
    )]
    ForeignEntries,
    #[error(
        "REWOUND the data was recovered, and may lack changes that this group has read from '{0}'; rebuild what depends on them, and read again"
    )]
    Rewound(Box<str>),
    #[error(
        "ERR the key is a change stream, which clients can only read, acknowledge and trim; see CHANGES DROP"
    )]
    Protected,
    #[error("ERR a database with a change stream cannot be swapped; see CHANGES DROP")]
    Swap,
}

impl From<ChangesError> for CommandError {
    fn from(error: ChangesError) -> Self {
        Self::from_text(error)
    }
}
