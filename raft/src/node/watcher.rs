//! Watches openraft's metrics and passes role changes and follower acknowledgements on to
//! [`Leadership`].

use std::sync::Arc;

use openraft::Instant as _;
use openraft::alias::WatchReceiverOf;
use openraft::async_runtime::watch::{RecvError, WatchReceiver as _};
use openraft::metrics::{RaftDataMetrics, RaftServerMetrics};

use crate::RaftError;
use crate::node::bootstrap;
use crate::node::membership::SILENCE_MAX;
use crate::state::leadership::Leadership;
use crate::state::stall::Stall;
use crate::storage::state_machine::OpenRaft;
use crate::transport::Here;
use crate::types::TypeConfig;
use crate::types::error::fatal;

/// Follows openraft's role and health until its core is gone.
pub(super) async fn watch(raft: OpenRaft, leadership: Arc<Leadership>, here: Option<Here>) {
    let mut server = raft.server_metrics();
    let mut data = raft.data_metrics();
    let (mut has_news, mut stall) = (true, Stall::default());
    loop {
        if has_news {
            observe(&server.borrow_watched(), &leadership, here.as_ref());
        }
        has_news = tokio::select! {
            biased;
            changed = server.changed() => match changed {
                Ok(()) => true,
                Err(_) => break,
            },
            // The answers that made this node the leader came before it was one here, and the next may be a heartbeat away.
            () = leadership.changed.notified() => true,
            // Changes several times with each entry, so it is watched only by those whose lease depends on it.
            changed = next_answers(&mut data, &leadership), if leadership.needs_others() => match changed {
                Ok(()) => false,
                Err(_) => break,
            },
        };
        note_answers(&data.borrow_watched(), &leadership, &mut stall);
    }
    let state = raft.metrics().borrow_watched().running_state.clone();
    let error = state.err().map_or_else(
        || RaftError::Fatal("openraft's core has gone".to_owned()),
        fatal,
    );
    leadership.failed(error);
}

/// Passes on who has answered.
fn note_answers(data: &RaftDataMetrics<TypeConfig>, leadership: &Leadership, stall: &mut Stall) {
    let heard = data.heartbeat.iter().flatten();
    let silent = heard.filter(|(id, at)| {
        **id != leadership.node_id && at.is_none_or(|at| at.into_inner().elapsed() >= SILENCE_MAX)
    });
    leadership.rooms.note_silent(silent.map(|(id, _)| *id));
    let [committed, last] = [data.cluster_committed, data.last_log].map(|at| at.map(|at| at.index));
    let stands_still = stall.has_lasted(committed, last, tokio::time::Instant::now());
    if let Some(acked) = data.last_quorum_acked.filter(|_| !stands_still) {
        leadership.quorum_acked(acked.into_inner());
    }
}

/// Waits for news of the followers, but not for each while the lease is fresh: they come on the way of every write.
async fn next_answers(
    data: &mut WatchReceiverOf<TypeConfig, RaftDataMetrics<TypeConfig>>,
    leadership: &Leadership,
) -> Result<(), RecvError> {
    if let Some(pause) = leadership.lease_is_fresh_for() {
        tokio::time::sleep(pause).await;
    }
    data.changed().await
}

/// Passes on who leads, and among whom.
fn observe(metrics: &RaftServerMetrics<TypeConfig>, leadership: &Leadership, here: Option<&Here>) {
    let members = &metrics.membership_config;
    if let Some(here) = here {
        let named_at = here.standing.named_at();
        here.standing.learn(members, here.id, &here.dir_id);
        let is_settled = members.membership().get_joint_config().len() == 1;
        if is_settled && here.standing.named_at() != named_at {
            bootstrap::warn_of_unlisted(here, members.membership());
        }
        here.whereabouts.learn(members);
    }
    leadership.observed(metrics.state, &metrics.vote);
    let node = |id| members.membership().get_node(&id).cloned();
    let leader = metrics
        .current_leader
        .map(|id| (id, node(id).unwrap_or_default()));
    leadership.leader_known(metrics.vote.leader_id.term, leader);
}
