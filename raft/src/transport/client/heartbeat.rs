//! Sends one heartbeat to a follower.
//!
//! openraft sends the next heartbeat only when the last one has ended, so a distant follower would
//! renew the lease too rarely. A heartbeat therefore ends within its interval but stays in flight,
//! and a recent response to an earlier one stands in for a response that is still on its way. That
//! makes the follower look fresher to openraft than it is. The lease does not depend on openraft's
//! view: see `state/promises.rs`.

use std::time::Duration;

use futures_util::Stream;
use openraft::AnyError;
use openraft::errors::{NetworkError, RPCError};
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};
use tokio::time::Instant;

use super::appends::Appends;
use super::{Peer, Rpc};
use crate::types::TypeConfig;

/// Sends the heartbeat in `input`, and returns within `interval`. The peer must be connected.
pub(super) async fn send(
    peer: &mut Peer,
    input: impl Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin,
    interval: Duration,
) -> Rpc<AppendResult<TypeConfig>> {
    let began = Instant::now();
    let due = began + interval * 9 / 10;
    let age_max = peer.election_timeout().duration();
    let mut appends = Appends::new(peer, input);
    let mut acknowledged = None;
    while let Ok(Some(answer)) = tokio::time::timeout_at(due, appends.next()).await {
        let sent_at = appends.last_answered_sent_at();
        match answer? {
            // openraft would take it for a conflict at this heartbeat's position.
            Err(AppendError::Conflict { .. }) if sent_at < began => break,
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
