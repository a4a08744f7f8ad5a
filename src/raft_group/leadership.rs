//! The state of a planned leadership transfer, and the queues to the tasks in
//! `node::tasks::admin`, which carry out transfers and answer membership changes.

use std::time::{Duration, Instant};

use holdfast_raft::ChangeError;
use tokio::sync::mpsc::UnboundedReceiver;
use tracing::warn;

use crate::client::session::SessionId;
use crate::platform::clock;
use crate::platform::mailbox::Mailbox;
use crate::platform::rare::Rare;
use crate::raft_group::RaftGroup;
use crate::raft_group::peer_options::healthy_voters;
use crate::raft_group::replication::Replication;

/// How long a leader with a bad disk waits between two attempts to transfer leadership.
const DISK_RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// The transfer in progress, if any.
#[derive(Debug, Default)]
pub(crate) struct Leadership {
    transfer: Option<LeadershipTransfer>,
    /// When this node last tried to transfer leadership because of its disk.
    disk_attempt_at: Option<Instant>,
    requests: Mailbox<TransferRequest>,
    outcomes: Mailbox<ChangeOutcome>,
}

/// A leadership transfer in progress.
#[derive(Clone, Copy, Debug, Default)]
struct LeadershipTransfer {
    /// How far it has come.
    stage: TransferStage,
    /// It ends at the next step, unless the successor has been told already.
    is_aborted: bool,
}

/// The stages of a leadership transfer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum TransferStage {
    /// Looking for a successor. Writes wait, and reads are served.
    #[default]
    Seeking,
    /// All commands wait until the executed ones have been answered.
    Draining,
    /// The successor has been told to campaign. The transfer can no longer be aborted.
    Told,
}

/// A request for a leadership transfer.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TransferRequest {
    /// The successor; by default the voter with the longest log.
    pub(crate) to: Option<u64>,
    /// The limit for the whole transfer, if it differs from the default.
    pub(crate) timeout: Option<Duration>,
    /// Whether to continue when draining times out.
    pub(crate) is_forced: bool,
    /// The blocked session that waits for the outcome.
    pub(crate) requester: Option<SessionId>,
    /// Whether the requester's command continues at the next leader.
    pub(crate) moves_requester: bool,
}

/// The outcome of a transfer or a membership change, with the session that waits for it.
pub(crate) type ChangeOutcome = (SessionId, Result<(), ChangeError>);

impl Leadership {
    /// The stage of the transfer in progress.
    pub(crate) fn stage(&self) -> Option<TransferStage> {
        self.transfer.map(|transfer| transfer.stage)
    }

    pub(crate) const fn is_transferring(&self) -> bool {
        self.transfer.is_some()
    }

    /// Whether all commands wait for the end of a transfer.
    pub(crate) fn holds_commands(&self) -> bool {
        matches!(
            self.stage(),
            Some(TransferStage::Draining | TransferStage::Told)
        )
    }

    /// The `master_failover_state` field of INFO.
    pub(crate) fn failover_state(&self) -> &'static str {
        match self.stage() {
            None => "no-failover",
            Some(TransferStage::Seeking | TransferStage::Draining) => "waiting-for-sync",
            Some(TransferStage::Told) => "failover-in-progress",
        }
    }

    /// Moves the transfer to its next stage. Returns `false` if it has been aborted.
    pub(crate) fn advance(&mut self, stage: TransferStage) -> bool {
        let transfer = self
            .transfer
            .as_mut()
            .filter(|transfer| !transfer.is_aborted);
        transfer.map(|transfer| transfer.stage = stage).is_some()
    }

    /// Aborts the transfer in progress, if there is one.
    pub(crate) const fn abort(&mut self) {
        if let Some(transfer) = &mut self.transfer {
            transfer.is_aborted = true;
        }
    }

    pub(crate) fn is_aborted(&self) -> bool {
        self.transfer.is_some_and(|transfer| transfer.is_aborted)
    }

    /// The transfer has ended, successfully or not.
    pub(crate) const fn finish(&mut self) {
        self.transfer = None;
    }

    /// Queues the outcome for the session that waits for it.
    pub(crate) fn report(&self, requester: Option<SessionId>, outcome: Result<(), ChangeError>) {
        if let Some(id) = requester {
            self.outcomes.send((id, outcome));
        }
    }

    /// A callback that reports the outcome of a membership change from Raft's thread.
    pub(crate) fn reporter(
        &self,
        id: SessionId,
    ) -> impl FnOnce(Result<(), ChangeError>) + Send + use<> {
        let outcomes = self.outcomes.sender();
        // Nobody receives once the process is exiting.
        move |outcome| drop(outcomes.send((id, outcome)))
    }

    pub(crate) const fn take_requests(&mut self) -> UnboundedReceiver<TransferRequest> {
        self.requests.take_receiver()
    }

    pub(crate) const fn take_outcomes(&mut self) -> UnboundedReceiver<ChangeOutcome> {
        self.outcomes.take_receiver()
    }
}

/// Starts a transfer. The requester is answered when it has ended, or at once if it cannot start.
pub(crate) fn request_transfer(group: &mut RaftGroup, request: TransferRequest) {
    let is_leading = group.is_leading();
    let leadership = &mut group.leadership;
    if leadership.is_transferring() {
        let refused = ChangeError::Refused("a leadership transfer is in progress".to_owned());
        leadership.report(request.requester, Err(refused));
    } else if is_leading {
        leadership.transfer = Some(LeadershipTransfer::default());
        leadership.requests.send(request);
    } else {
        leadership.report(request.requester, Err(ChangeError::NotLeader));
    }
}

/// Transfers leadership if this node's log cannot grow, or if a sync has run for longer than
/// `sync_max` (zero means no limit). Called by the cron task.
pub(crate) fn transfer_if_disk_is_bad(group: &mut RaftGroup, sync_max: Duration) {
    let leadership = &group.leadership;
    let attempt_at = leadership.disk_attempt_at;
    let tried_recently = attempt_at.is_some_and(|at| clock::elapsed(at) < DISK_RETRY_INTERVAL);
    if !group.is_leading() || tried_recently || leadership.is_transferring() {
        return;
    }
    if let Some(problem) = disk_problem(&group.replication, sync_max) {
        Rare::TransferForBadDisk.note();
        warn!("{problem}: transferring leadership");
        group.leadership.disk_attempt_at = Some(clock::now());
        request_transfer(group, TransferRequest::default());
    }
}

/// What is wrong with the disk, if another leader would help.
fn disk_problem(replication: &Replication, sync_max: Duration) -> Option<&'static str> {
    let status = replication.raft().status();
    // Unless the other voters form a quorum, any leader would wait for this disk.
    if healthy_voters(replication.raft(), &status).count() <= status.voters.len() / 2 {
        return None;
    }
    if replication.is_log_full() {
        return Some("the log cannot grow");
    }
    let hangs = !sync_max.is_zero() && status.wal.sync_running > sync_max;
    hangs.then_some("a sync takes longer than holdfast-leader-sync-max")
}
