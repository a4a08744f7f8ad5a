//! Sends one heartbeat to a follower.
//!
//! openraft waits only one heartbeat interval for the response, and would never hear from a follower
//! that is further away. So heartbeats stay in flight beyond their interval, and a recent response
//! to an earlier one stands in for a response that is still on its way. That makes the follower look
//! fresher to openraft than it is. The lease does not depend on openraft's view: see
//! `state/promises.rs`.

use std::time::Duration;

use futures_util::Stream;
use openraft::AnyError;
use openraft::errors::{NetworkError, RPCError};
use openraft::raft::{AppendEntriesRequest, StreamAppendError, StreamAppendResult};
use tokio::time::Instant;

use super::appends::Appends;
use super::{Peer, Rpc};
use crate::types::TypeConfig;

/// Sends the heartbeat in `input`, for whose response openraft waits `wait` from `began`. The peer
/// must be connected.
pub(super) async fn send(
    peer: &mut Peer,
    input: impl Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin,
    began: Instant,
    wait: Duration,
) -> Rpc<StreamAppendResult<TypeConfig>> {
    let due = began + wait * 9 / 10;
    let age_max = peer.election_timeout().duration();
    let mut appends = Appends::new(peer, input);
    let mut acknowledged = None;
    while let Ok(Some(answer)) = tokio::time::timeout_at(due, appends.next()).await {
        let sent_at = appends.last_answered_sent_at();
        match answer? {
            // openraft would take it for a conflict at this heartbeat's position.
            Err(StreamAppendError::Conflict(_)) if sent_at < began => break,
            Err(refusal) => return Ok(Err(refusal)),
            Ok(matching) if sent_at >= began => return Ok(Ok(matching)),
            Ok(matching) => {
                appends.peer().leadership.changed.notify_one();
                acknowledged = (sent_at.elapsed() < age_max).then_some(Ok(matching));
            }
        }
    }
    acknowledged
        .ok_or_else(|| RPCError::Network(NetworkError::new(&AnyError::error("no answer yet"))))
}
