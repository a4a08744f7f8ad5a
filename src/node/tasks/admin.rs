//! The tasks behind FAILOVER and the RAFT commands: one transfers leadership, the other answers
//! the sessions that wait for a transfer or a membership change.
//!
//! A transfer fails no command. New commands wait, every executed one is committed and answered,
//! the successor gets a `briefing` and takes over, and the waiting commands are forwarded to it. If
//! Sentinel clients listen, `handover` first gives them time to leave.

use std::time::{Duration, Instant};

use holdfast_engine::CommandError;
use holdfast_engine::level::FormatLevel;
use holdfast_raft::{Change, ChangeError};
use holdfast_resp::Reply;
use tokio::sync::oneshot;
use tracing::{info, warn};

use super::commit;
use crate::client::session::SessionId;
use crate::node::cluster::description::Description;
use crate::node::cluster::priority;
use crate::node::core::{Core, Shared};
use crate::node::effects::completion;
use crate::node::exec::blocking;
use crate::node::features;
use crate::node::routing::briefing;
use crate::node::routing::step_down;
use crate::platform::clock;
use crate::raft_group::leadership::{self, TransferRequest, TransferStage};
use crate::raft_group::{RaftGroup, format_level};

/// How long writes may wait for a successor that is about to be ready.
const SUCCESSOR_MAX: Duration = Duration::from_secs(1);
/// How long commands may wait for the earlier ones to commit.
const DRAIN_MAX: Duration = Duration::from_secs(2);
/// How long this node waits to learn that it is no longer the leader.
const STEP_DOWN_MAX: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// The pause before the voters are asked again when none of them could take over.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

const ABORTED: &str = "the transfer was aborted";

/// Carries out leadership transfers, one at a time, until the process exits.
pub(crate) async fn run_transfers(shared: Shared) {
    let mut requests = shared.borrow_mut().group.leadership_mut().take_requests();
    while let Some(request) = requests.recv().await {
        let outcome = transfer(&shared, request).await;
        match &outcome {
            Ok(()) => info!("leadership was transferred"),
            Err(error) => warn!(%error, "the leadership transfer failed"),
        }
        let core = &mut *shared.borrow_mut();
        core.group.leadership_mut().finish();
        features::on_transfer_ended(core);
        match request.requester {
            Some(id) if request.moves_requester && outcome.is_ok() => {
                step_down::move_blocked_command(core, id);
            }
            requester => core.group.leadership().report(requester, outcome),
        }
        core.clients.wake_parked_and_forwarding();
    }
}

/// Transfers leadership before the process exits, if there is a successor.
pub(crate) async fn transfer_before_exit(shared: &Shared) {
    // A FAILOVER may be waiting for a node that never answers.
    shared.borrow_mut().group.leadership_mut().abort();
    poll_until(shared, |group| !group.leadership().is_transferring()).await;
    {
        let group = &mut shared.borrow_mut().group;
        if !group.is_leading() || group.replication().successors().is_empty() {
            return;
        }
        // A command that does not commit in time would go unanswered either way.
        let request = TransferRequest {
            is_forced: true,
            ..TransferRequest::default()
        };
        leadership::request_transfer(group, request);
    }
    poll_until(shared, |group| !group.leadership().is_transferring()).await;
    // A closing connection is no longer read, so its client could leave unnoticed.
    while features::has_sentinel_hold(&shared.borrow()) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn transfer(shared: &Shared, request: TransferRequest) -> Result<(), ChangeError> {
    let began = clock::now();
    // Commands wait for the transfer, so it must not outlast the leadership.
    let is_over = |group: &RaftGroup| group.leadership().is_aborted() || !group.is_leading();
    let to = tokio::select! {
        biased;
        prepared = prepare(shared, request, began) => prepared?,
        () = poll_until(shared, is_over) => {
            return Err(match shared.borrow().group.is_leading() {
                true => refused(ABORTED),
                false => ChangeError::NotLeader,
            });
        }
    };
    advance(shared, TransferStage::Told)?;
    features::begin_sentinel_hold(&mut shared.borrow_mut());
    change(shared, Change::Transfer { to }).await?;
    // The step-down arrives as an event in log order. Nothing may run here before it.
    let told = clock::now();
    poll_until(shared, |group| {
        !group.is_leading() || clock::elapsed(told) >= group.raft().scale_timeout(STEP_DOWN_MAX)
    })
    .await;
    info!(to, took = ?clock::elapsed(began), "another node is the leader");
    Ok(())
}

/// The steps that can still be aborted. Returns the successor.
async fn prepare(
    shared: &Shared,
    request: TransferRequest,
    began: Instant,
) -> Result<u64, ChangeError> {
    let has_time = || {
        request
            .timeout
            .is_none_or(|it| clock::elapsed(began) < it / 2)
    };
    while briefing::awaits_sessions(&shared.borrow()) && has_time() {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let to = find_successor(shared, request, began).await?;
    advance(shared, TransferStage::Draining)?;
    shared.borrow_mut().clients.trunks_mut().ask_for_listeners();
    shared
        .borrow_mut()
        .group
        .replication_mut()
        .recall_read_leases();
    let wait_max = shared.borrow().group.raft().scale_timeout(DRAIN_MAX);
    let drain_max = request.timeout.unwrap_or(clock::elapsed(began) + wait_max);
    let mut drained_at = None;
    loop {
        if drain(&mut shared.borrow_mut()) {
            let quiet_for = clock::elapsed(*drained_at.get_or_insert_with(clock::now));
            if quiet_for >= features::quiet_period_before_election(&shared.borrow()) {
                break;
            }
        } else if clock::elapsed(began) >= drain_max {
            if request.is_forced {
                break;
            }
            return Err(refused("the pending writes did not commit in time"));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let time_left = drain_max.saturating_sub(clock::elapsed(began));
    briefing::give(shared, to, time_left.min(wait_max)).await;
    Ok(to)
}

/// The first voter that could take over now. Without a timeout, a request waits only for one that is loading,
/// which would hand leadership back. A forced request takes that one if there is no other.
///
/// A voter with priority 0 is taken only after the others have had time to answer. A new leader has
/// heard from no more than a quorum.
async fn find_successor(
    shared: &Shared,
    request: TransferRequest,
    began: Instant,
) -> Result<u64, ChangeError> {
    let wait_max = shared.borrow().group.raft().scale_timeout(SUCCESSOR_MAX);
    let patience = request.timeout.map_or(wait_max, |it| wait_max.min(it / 2));
    loop {
        let mut candidates = match request.to {
            Some(to) => vec![to],
            None => priority::successors(&shared.borrow()),
        };
        let has_reserve = request.to.is_none()
            && clock::elapsed(began) < patience
            && priority::hold_back(&shared.borrow(), &mut candidates);
        let mut failure = refused("no other voter is reachable and has free disk space");
        let mut loading = None;
        for to in candidates {
            match change(shared, Change::TryTransfer { to }).await {
                Err(error @ ChangeError::NotReady(..)) => failure = error,
                Ok(()) if is_loading(shared, to).await == Some(true) => {
                    loading = loading.or(Some(to));
                }
                tried => return tried.map(|()| to),
            }
        }
        let (failure, wait) = match loading {
            Some(to) if request.is_forced && !has_reserve => return Ok(to),
            Some(to) => (
                ChangeError::NotReady(to, "is still loading its data"),
                wait_max,
            ),
            None => (failure, Duration::ZERO),
        };
        if !has_reserve && clock::elapsed(began) >= request.timeout.unwrap_or(wait) {
            return Err(failure);
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Asks a member, and returns `None` if it does not answer.
pub(super) async fn is_loading(shared: &Shared, id: u64) -> Option<bool> {
    let (sender, answer) = oneshot::channel();
    let report = |answer| drop(sender.send(answer));
    shared.borrow().group.raft().probe(id, report);
    let description = answer.await.ok()??.description;
    // Only a node that has just started lacks a description.
    let description = serde_json::from_slice::<Description>(&description).ok();
    Some(description.is_none_or(|it| it.is_loading))
}

/// Seals the open batch. Returns whether every executed command is committed and released.
fn drain(core: &mut Core) -> bool {
    commit::seal(core);
    let mut sessions = core.clients.sessions().iter();
    core.group.replication().uncommitted_bytes() == 0
        && !core.execution.scripts().is_busy()
        && !features::relay_needs_leadership(core)
        && !sessions.any(|session| session.out.is_holding())
}

fn advance(shared: &Shared, stage: TransferStage) -> Result<(), ChangeError> {
    let has_advanced = shared.borrow_mut().group.leadership_mut().advance(stage);
    has_advanced.ok_or_else(|| refused(ABORTED))
}

pub(crate) async fn change(shared: &Shared, change: Change) -> Result<(), ChangeError> {
    let (sender, outcome) = oneshot::channel();
    let report = move |changed| drop(sender.send(changed));
    shared.borrow().group.raft().change(change, report);
    let outcome = outcome.await;
    outcome.unwrap_or_else(|_| Err(refused("this node is shutting down")))
}

async fn poll_until(shared: &Shared, is_done: impl Fn(&RaftGroup) -> bool) {
    while !is_done(&shared.borrow().group) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn refused(reason: &str) -> ChangeError {
    ChangeError::Refused(reason.to_owned())
}

/// Answers the sessions that wait for a RAFT command, until the process exits.
pub(crate) async fn run_answers(shared: Shared) {
    let mut outcomes = shared.borrow_mut().group.leadership_mut().take_outcomes();
    while let Some((id, outcome)) = outcomes.recv().await {
        let core = &mut *shared.borrow_mut();
        format_level::log_if_due(&mut core.group);
        answer(core, id, outcome);
        completion::propagate(core);
        core.clients.wake_pending();
    }
}

fn answer(core: &mut Core, id: SessionId, outcome: Result<(), ChangeError>) {
    // CLIENT UNBLOCK may have ended the wait.
    if !core.clients.sessions().is_blocked_in(id, "raft") {
        return;
    }
    let raft_error = |text: &str| CommandError::Raft(text.into()).to_string();
    let text = match outcome {
        Ok(()) if is_upgrading(core, id) => {
            let keyspace = core.group.keyspace();
            if core.group.is_leading() && keyspace.format_level() == FormatLevel::NEWEST {
                let required_seq = keyspace.dirty.need_of_all();
                return blocking::unblock_after_commit(core, required_seq, id, Reply::ok);
            }
            raft_error(
                "a change of leader or a busy script interrupted the upgrade; run RAFT UPGRADE again",
            )
        }
        Ok(()) => return blocking::unblock_with(core, id, Reply::ok),
        Err(error @ ChangeError::Unknown) => format!("UNKNOWN {error}"),
        Err(ChangeError::NotLeader) => raft_error(
            "this node is no longer the leader; RAFT STATUS shows whether the change was made",
        ),
        Err(error) => raft_error(&error.to_string()),
    };
    blocking::unblock_with_error(core, id, &text);
}

/// Whether the RAFT command that a session waits in is UPGRADE, whose reply needs a commit.
fn is_upgrading(core: &Core, id: SessionId) -> bool {
    let session = core.clients.sessions().get(id);
    let subcommand = session.and_then(|session| session.blocked.as_ref()?.command.get(1));
    subcommand.is_some_and(|name| name.eq_ignore_ascii_case(b"upgrade"))
}
