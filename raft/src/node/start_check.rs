//! The check with which a member starts: is another process this member, and has a member been
//! forced out of this cluster? `guards` decides. This task asks for as long as a question is open,
//! and acts on the verdicts.

use std::sync::Arc;
use std::time::Duration;

use holdfast_wal::durable;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::RaftError;
use crate::node::raft_thread::Parts;
use crate::storage::state_machine::OpenRaft;
use crate::transport::LocalNode;
use crate::transport::guards::{Decision, Members, RUNBOOK, Start, Subject, Verdict};
use crate::transport::peer_check::next_event;
use crate::transport::standing::{self, COPY_FILE, FORCED_OUT_FILE};
use crate::types::StoredMembers;
use crate::types::error::fatal;
use crate::types::runtime::run_blocking;

/// How long a start waits for its answers. It is less than a restarted node waits before it votes.
/// A later answer still counts.
const WAIT_MAX: Duration = Duration::from_millis(700);

/// Starts the task that sets the node's standing, or stops it. An empty directory needs none.
pub(super) fn spawn(raft: &OpenRaft, parts: &Parts) -> Option<JoinHandle<()>> {
    let local = parts.local.clone().filter(|it| it.standing.is_checking())?;
    let (raft, leadership) = (raft.clone(), Arc::clone(&parts.leadership));
    Some(tokio::spawn(async move {
        if let Err(error) = check(&raft, &local).await {
            leadership.failed(error);
            drop(raft.shutdown().await);
        }
    }))
}

/// Once the node acts as a member, a finding stops it. Its next start goes by the marker.
async fn check(raft: &OpenRaft, local: &LocalNode) -> Result<(), RaftError> {
    // First of all: once a forced node has elected itself, Raft forgets the addresses that it had.
    let [first, former] = memberships(raft).await?.map(|it| members_of(&it));
    let mut start = Start {
        first,
        former,
        forced_out: standing::forced_out(&local.options),
        ..Start::default()
    };
    let (check, wait) = (local.check(), local.election_timeout.scale(WAIT_MAX));
    let wait_ends = Instant::now() + wait;
    loop {
        let ended = check.process().attempt_ended.notified();
        let [latest, committed] = memberships(raft).await?;
        start.committed = members_of(local.committed_of(&latest, &committed));
        (start.latest, start.has_waited) = (members_of(&latest), Instant::now() >= wait_ends);
        let Decision { verdict, ask } = check.decide(Subject::Own(&start));
        prove_own_address(local, &start);
        let is_late = !local.standing.is_checking();
        match verdict {
            Verdict::Proceed => local.standing.clear(),
            Verdict::Wait | Verdict::Refuse(_) => {}
            Verdict::Mark(originals) => {
                let is_news = !check.process().is_copy();
                mark(local, originals).await;
                if is_late && is_news {
                    return Err(RaftError::Fatal(format!(
                        "this node has found its original only after its start; start it again, and see {RUNBOOK}"
                    )));
                }
                continue;
            }
            Verdict::Stop(shared) => return Err(shared_address(local, &shared)),
            Verdict::Bar(id) => {
                if start.forced_out.is_none() {
                    record_force(local, id).await;
                }
                let reason = announce_force(local, id);
                if is_late {
                    return Err(RaftError::Fatal(reason));
                }
                local.standing.bar(reason);
            }
        }
        if ask.is_empty() {
            return Ok(());
        }
        let deadline = (!start.has_waited).then_some(wait_ends);
        let due = check.ask(&ask, 0).into_iter().chain(deadline).min();
        next_event(ended, due).await;
    }
}

/// The log may spell this node's address in another way than its list.
fn prove_own_address(local: &LocalNode, start: &Start) {
    let process = &local.options.belonging.process;
    if let Some(own) = start.latest.get(&local.id)
        && let Some(answer) = process.inquiry().replies.answer_at(&own.address)
        && answer.presence.process == process.id()
    {
        local.address_book.prove(&local.dir_id, &own.address);
    }
}

async fn mark(local: &LocalNode, originals: Vec<String>) {
    let (peers, addresses) = (local.options.clone(), originals.clone());
    if let Err(error) = run_blocking(move || standing::mark_as_copy(&peers, &addresses)).await {
        tracing::error!(%error, "ALARM: cannot record that this directory is a copy");
    }
    tracing::warn!(
        ?originals,
        "this data directory is a copy, and its original cluster is running; this node stays apart from it; see {RUNBOOK}"
    );
}

fn shared_address(local: &LocalNode, shared: &str) -> RaftError {
    RaftError::Fatal(format!(
        "this data directory is a copy of one that has answered from another process, and `cluster` \
         names the peer address {shared} of that original's cluster; give the copy a list of its own; if it \
         is meant to take the original's place, stop the original for good and delete {}; see {RUNBOOK}",
        local.options.dir.join(COPY_FILE).display()
    ))
}

async fn record_force(local: &LocalNode, forced: u64) {
    let path = local.options.dir.join(FORCED_OUT_FILE);
    let note = standing::forced_out_note(&local.options, forced);
    if let Err(error) = run_blocking(move || durable::create(&path, note.as_bytes())).await {
        tracing::error!(%error, "ALARM: cannot record that node {forced} was forced");
    }
}

/// Raises the alarm, and returns its reason.
fn announce_force(local: &LocalNode, forced: u64) -> String {
    let reason = format!(
        "node {forced} was forced into a new cluster, so node {} waits for an operator",
        local.id
    );
    tracing::error!(
        "ALARM: {reason}; to join the new cluster, start this node with --rejoin, which sets its data aside; to keep \
         the old cluster instead, stop node {forced} and this node, delete {}, and start node {forced} only with --rejoin; see docs/runbooks/lost-disk.md#lost-quorum",
        local.options.dir.join(FORCED_OUT_FILE).display()
    );
    reason
}

/// The latest membership, and the last one that openraft knows to be committed.
async fn memberships(raft: &OpenRaft) -> Result<[Arc<StoredMembers>; 2], RaftError> {
    let stored = raft.with_raft_state(|state| {
        let stored = &state.membership_state;
        [stored.effective(), stored.committed()].map(Arc::clone)
    });
    stored.await.map_err(fatal)
}

fn members_of(stored: &StoredMembers) -> Members {
    let nodes = stored.membership().nodes();
    nodes.map(|(id, node)| (*id, node.clone())).collect()
}
