//! `replica-priority 0`: such a node is chosen last, campaigns last, and hands leadership over if it
//! gets it anyway. Among voters that all have 0, it changes nothing. No safety rule depends on it.

use std::time::{Duration, Instant};

use holdfast_raft::Status;
use tracing::info;

use crate::node::core::Core;
use crate::node::features;
use crate::platform::clock;
use crate::raft_group::leadership::{self, TransferRequest};

/// The priority of a member that names none.
pub(crate) const DEFAULT: u64 = 100;
/// The pause after a transfer, in case it fails or the successor gives leadership back.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// A member's `replica-priority`, as far as this node knows.
pub(crate) fn of(core: &Core, id: u64) -> u64 {
    if id == core.group.raft().id() {
        return core.config.copy.priority;
    }
    let description = core.cluster.probes.description(id);
    description.and_then(|it| it.priority).unwrap_or(DEFAULT)
}

/// The other voters that could lead, the best first.
pub(crate) fn successors(core: &Core) -> Vec<u64> {
    let mut successors = core.group.replication().successors();
    successors.sort_by_key(|id| of(core, *id) == 0);
    successors
}

/// Removes the candidates with priority 0 if another voter is up. Returns whether it has removed any.
pub(crate) fn hold_back(core: &Core, candidates: &mut Vec<u64>) -> bool {
    let count = candidates.len();
    let voters = core.group.raft().status().voters;
    if voters.iter().any(|id| is_preferred(core, *id)) {
        candidates.retain(|id| of(core, *id) > 0);
    }
    candidates.len() < count
}

/// Keeps a node with priority 0 from leading.
#[derive(Debug, Default)]
pub(crate) struct Reluctance {
    /// The voter that could take over, and since when.
    successor: Option<(u64, Instant)>,
    /// The commit index at the previous update.
    committed_index: Option<u64>,
    tried_at: Option<Instant>,
}

impl Reluctance {
    /// Called after each round of probes.
    pub(crate) fn update(&mut self, core: &mut Core, status: &Status) {
        let is_reluctant = core.config.copy.priority == 0;
        let is_preferred = |id: &u64| is_preferred(core, *id);
        let prefers_following = is_reluctant && status.voters.iter().any(is_preferred);
        core.group.raft().set_prefers_following(prefers_following);
        // Under load a follower always lacks the newest entries.
        let goal = std::mem::replace(&mut self.committed_index, status.committed_index);
        if !prefers_following || !may_hand_over(core) {
            self.successor = None;
            return;
        }
        let is_current = |id: &u64| {
            let mut peers = status.peers.iter();
            peers.any(|peer| peer.id == *id && peer.matched_index >= goal)
        };
        let mut candidates = core.group.replication().successors();
        candidates.retain(|id| is_preferred(id) && is_current(id));
        let kept = self.successor.filter(|(id, _)| candidates.contains(id));
        self.successor = kept.or_else(|| Some((*candidates.first()?, clock::now())));
        // The previous leader may be stopping, which only its next answer to a probe tells.
        let delay = core.config.sentinel.probe_period.saturating_mul(2);
        if let Some((to, since)) = self.successor
            && clock::elapsed(since) >= delay
            && self
                .tried_at
                .is_none_or(|at| clock::elapsed(at) >= RETRY_INTERVAL)
        {
            info!(to, "`replica-priority` is 0: transferring leadership");
            self.tried_at = Some(clock::now());
            let request = TransferRequest {
                to: Some(to),
                ..TransferRequest::default()
            };
            leadership::request_transfer(&mut core.group, request);
        }
    }
}

/// Whether another member has last said that it could lead, with a priority above 0.
fn is_preferred(core: &Core, id: u64) -> bool {
    let probes = &core.cluster.probes;
    let description = probes.description(id).filter(|_| !probes.has_failed(id));
    of(core, id) > 0 && description.is_some_and(|it| !it.is_loading && !it.is_stopping)
}

/// An import or a copy of Redis needs this very node as the leader, or would have to start again.
fn may_hand_over(core: &Core) -> bool {
    core.group.is_leading()
        && !core.group.leadership().is_transferring()
        && !core.is_quiesced()
        && !core.has_primary()
        && !features::is_import_running(core)
        && !features::is_restoring(core)
        && !features::awaits_import(&core.group)
}
