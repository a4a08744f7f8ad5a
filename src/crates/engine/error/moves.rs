//! Why a slot move is refused or aborted. `TRYAGAIN` marks transient errors, and `ERR` those that
//! need operator action.

use thiserror::Error;

use super::{ClusterError, CommandError};
use crate::level::FormatLevel;

/// Why a slot move does not happen. The source keeps the slots.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[expect(missing_docs, reason = "the text of each variant says what it is")]
pub enum MoveError {
    #[error("TRYAGAIN shard {0} is busy with another move")]
    Busy(u32),
    #[error("TRYAGAIN shard {shard} takes part in no move now: {reason}")]
    Unavailable { shard: u32, reason: &'static str },
    #[error("TRYAGAIN the leader of a shard changed during the move")]
    LeaderChanged,
    #[error("TRYAGAIN the link to the target failed: {0}")]
    Link(String),
    #[error("TRYAGAIN a flush, an eviction, MIGRATE or a script changed the slots during the move")]
    Changed,
    #[error("TRYAGAIN writes to the slots outran the copy; see holdfast-move-backlog-bytes-max")]
    Backlog,
    #[error(
        "TRYAGAIN the target did not confirm the last writes in time; see holdfast-move-freeze-max-ms"
    )]
    FreezeTimeout,
    #[error("TRYAGAIN the source cannot start a thread: {0}")]
    Thread(String),
    #[error("TRYAGAIN the source cannot read the ledger volume {0}")]
    Volume(String),

    #[error("ERR this shard does not own slot {slot} at epoch {epoch}")]
    NotOwner { slot: u16, epoch: u64 },
    #[error("ERR shard {0} cannot be the target of this move")]
    Target(u32),
    #[error("ERR shard {0} knows a newer owner of these slots")]
    Stale(u32),
    #[error("ERR shard {0} has a Redis replica, which could not follow a move; disconnect it")]
    Replica(u32),
    #[error(
        "ERR the change streams, ACL users or function libraries of shards {0} and {1} differ; make them equal with SHARD EACH, as the warnings of SHARD STATUS say"
    )]
    Definitions(u32, u32),
    #[error(
        "ERR the source is at format level {level}, and shard {shard} is not; upgrade its nodes, then run RAFT UPGRADE there"
    )]
    FormatLevel { shard: u32, level: FormatLevel },
    #[error("ERR shard {shard} has no room for {bytes} more bytes below its maxmemory")]
    Memory { shard: u32, bytes: usize },
    #[error(
        "ERR the clock of shard {shard} differs from the source's by {ms} ms; see holdfast-move-clock-skew-max-ms"
    )]
    Clock { shard: u32, ms: u64 },
    #[error("ERR the target's copy differs from the source's: {found}, not {expected}")]
    Differs { expected: String, found: String },
    #[error("ERR a write failed on the target's copy: {0}")]
    EffectFailed(String),
    #[error("ERR malformed message of a slot move")]
    Malformed,
    /// The target's own `MoveError`.
    #[error("{0}")]
    Refused(String),
}

impl From<MoveError> for CommandError {
    fn from(error: MoveError) -> Self {
        ClusterError::Move(error).into()
    }
}
