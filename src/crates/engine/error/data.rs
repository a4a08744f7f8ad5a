//! Errors of the commands and options that Redis 8 and Valkey added to the classic data types.

use thiserror::Error;

use crate::subkey::Subkey;

/// The texts are those of Redis 8, or of Valkey 9 for its own options.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[expect(missing_docs, reason = "the text of each variant says what it is")]
pub enum DataError {
    // Conditional writes and MSETEX.
    #[error("ERR must be exactly 16 hexadecimal characters")]
    DigestLength,
    #[error("ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE")]
    UnknownComparison,
    #[error("ERR Key should be of string type if conditions are specified")]
    ComparedNotString,
    #[error("ERR invalid numkeys value")]
    PairsCount,
    #[error("ERR wrong number of key-value pairs")]
    PairsMissing,

    // INCREX.
    #[error("ERR {0} is not an integer or out of range")]
    NotAnInteger(&'static str),
    #[error("ERR {0} is not a valid float")]
    NotAFloat(&'static str),
    #[error("ERR BYFLOAT increment cannot be Infinity")]
    IncrementInfinite,
    #[error("ERR value cannot be Infinity")]
    ValueInfinite,
    #[error("ERR LBOUND can't be greater than UBOUND")]
    BoundsReversed,
    #[error("ERR ENX flag requires an expiration")]
    EnxWithoutTtl,
    #[error("ERR applied increment would overflow")]
    AppliedOverflow,
    #[error("ERR applied increment would be Infinity")]
    AppliedInfinite,

    // Bitmaps.
    #[error("ERR BITOP {0} must be called with at least two source keys.")]
    SingleSource(&'static str),

    // Hashes and sets.
    #[error("ERR missing {} argument", .0.words().keyword)]
    FieldsAbsent(Subkey),
    #[error("ERR {} keyword specified multiple times", .0.words().keyword)]
    FieldsRepeated(Subkey),
    #[error("ERR {keyword} requires at least num{0}s and one {0} argument", keyword = .0.words().keyword)]
    FieldsEmpty(Subkey),
    #[error("ERR wrong number of arguments")]
    FieldsTooFew,
    #[error("ERR Multiple condition flags specified")]
    SeveralConditions,
    #[error("ERR NOVALUES option can only be used in HSCAN")]
    NoValuesOutsideHscan,

    // ZMOVEMEMBER.
    #[error("ERR Mandatory argument MEMBERS is missing")]
    MembersAbsent,
    #[error("ERR The `num-members` parameter must match the number of arguments")]
    MembersTooFew,

    // What the nodes of an older release could not replay.
    #[error("ERR {0} need format level 10; upgrade all nodes, then run RAFT UPGRADE")]
    NeedsUpgrade(&'static str),

    // Geospatial commands.
    #[error("ERR invalid number of vertices")]
    VerticesCount,
    #[error("ERR GEOSEARCH BYPOLYGON must have at least 3 vertices")]
    VerticesTooFew,

    // CLUSTERSCAN.
    #[error("ERR Invalid cursor")]
    ClusterCursor,
    #[error("ERR Cursor slot mismatch with SLOT argument")]
    CursorOfOtherSlot,
    #[error("ERR SLOT option can only be specified once")]
    SlotRepeated,
    #[error("ERR unknown type name '{0}'")]
    UnknownType(Box<str>),
}
