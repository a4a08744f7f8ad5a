//! Lets a ready node lead in place of one that is loading its data.
//!
//! A loading node campaigns after the others have had their turn. It still wins if its log is the
//! longest, and then transfers leadership as soon as a ready voter has caught up.

use std::time::Duration;

use holdfast_raft::{Change, NodeState};
use tracing::{info, warn};

use super::admin;
use crate::node::cluster::priority;
use crate::node::core::Shared;
use crate::platform::clock;
use crate::platform::rare::Rare;
use crate::raft_group::loading;

/// A leader that loads for less than this keeps its leadership.
const INTERVAL: Duration = Duration::from_millis(100);

/// Runs until the process exits.
pub(crate) async fn run(shared: Shared) {
    if shared.borrow().config.cluster.is_empty() {
        return;
    }
    let raft = shared.borrow().group.raft().clone();
    let mut was_blocking = false;
    loop {
        let is_loading = loading::is_underway(&shared.borrow().group);
        raft.set_loading(is_loading);
        let is_blocking = is_loading && raft.status().state == NodeState::Leader;
        if is_blocking && !was_blocking {
            Rare::LoadingNodeLeads.note();
        }
        if is_blocking && was_blocking {
            transfer(&shared).await;
        }
        was_blocking = is_blocking;
        clock::tick(INTERVAL).await;
    }
}

/// Nothing has to be drained, because this node has executed no command in its term.
async fn transfer(shared: &Shared) {
    let successors = priority::successors(&shared.borrow());
    for to in successors {
        if admin::is_loading(shared, to).await == Some(false)
            && admin::change(shared, Change::TryTransfer { to })
                .await
                .is_ok()
            && loading::is_underway(&shared.borrow().group)
        {
            info!(to, "this node is loading: transferring leadership");
            if let Err(error) = admin::change(shared, Change::Transfer { to }).await {
                warn!(to, %error, "the leadership transfer failed");
            }
            return;
        }
    }
}
