//! The leader's side of a self-repair: it records the repair, removes the member, adds the empty node,
//! and promotes it. Each step follows from the record and the membership alone, so any later leader
//! can take the next one.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::{Duration, Instant};

use holdfast_engine::repairs::{self, Repair, Role, Stage};
use holdfast_raft::{Change, ChangeError, Membership, RepairRequest, Verdict};
use holdfast_wal::mutants::{Mutant, has};
use tracing::{debug, error, warn};

use super::rules::{self, Case, Objection};
use crate::node::core::{Core, Shared};
use crate::node::effects::completion;
use crate::node::files;
use crate::node::tasks::admin::change;
use crate::platform::clock;
use crate::platform::rare::Rare;
use crate::raft_group::peer_options::is_responsive;
use crate::storage::marker::Marker;

/// How long a member must have been silent, before it is replaced, so that a restart does not remove
/// it.
const SILENCE_MIN: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The answer that makes a node ask again.
const LATER: Verdict = Verdict::Undecided(None);

/// What the task remembers between its steps.
#[derive(Debug, Default)]
struct Memory {
    /// This node's term as the leader, and when it got the first request in it.
    asked_since: Option<(u64, Instant)>,
    /// The commit index at the previous step. Under load a follower always lacks the newest entries.
    committed_index: Option<u64>,
}

/// Takes one step at a time, until the process exits.
pub(crate) async fn run(shared: Shared) {
    let raft = shared.borrow().group.raft().clone();
    let due = Rc::clone(&shared.borrow().features.repair.due);
    let mut memory = Memory::default();
    loop {
        tokio::select! {
            biased;
            request = raft.repair_request() => {
                let (Ok(verdict) | Err(verdict)) = decide(&shared, &request, &mut memory).await;
                request.answer(verdict);
            }
            () = due.notified() => {
                invite(&shared).await;
                remove_named(&shared).await;
                complete(&shared, &mut memory).await;
            }
        }
    }
}

async fn decide(
    shared: &Shared,
    request: &RepairRequest,
    memory: &mut Memory,
) -> Result<Verdict, Verdict> {
    let (id, raft) = (request.id, shared.borrow().group.raft().clone());
    check_leader(&shared.borrow())?;
    if raft.membership().voters.len() > 1 {
        // Every membership change first completes the one that a former leader left unfinished. This
        // change does only that.
        step(shared, Change::Promote { id: raft.id() }).await?;
        return Err(LATER);
    }
    let member = silent_member(&shared.borrow(), request, memory)?;
    let repair = admit(&mut shared.borrow_mut(), id, member)?;
    assert_eq!(
        repair.stage,
        Stage::Running,
        "node {id} is replaced without a running repair"
    );
    // This also commits the membership that the verdict rests on, and proves that a majority of all
    // voters answers without the node.
    commit(shared, repair).await.ok_or(LATER)?;
    check_leader(&shared.borrow())?;
    if silent_member(&shared.borrow(), request, memory)?.is_some() {
        step(shared, Change::Remove { id }).await?;
    }
    if request.has_joined {
        return Ok(Verdict::SetAside);
    }
    let peer_address = request.peer_address.clone();
    step(shared, Change::Add { id, peer_address }).await?;
    Ok(Verdict::Added)
}

fn check_leader(core: &Core) -> Result<(), Verdict> {
    let (group, by_hand) = (&core.group, "follow the runbook \"Dead node\"");
    let reason = if !may_log(core) || group.raft().is_changing() || super::must_invite(core) {
        return Err(LATER);
    } else if !core.config.repairs_itself() {
        format!("`holdfast-self-repair` is off on the leader, or its secret is optional; {by_hand}")
    } else if group.replication().is_quorum_out_of_space() {
        "the other nodes' disks are full".to_owned()
    } else {
        return Ok(());
    };
    Err(Verdict::Refused(reason))
}

fn may_log(core: &Core) -> bool {
    core.group.may_log_control() && core.group.may_serve()
}

/// The member that the request would displace, if there is one.
fn silent_member(
    core: &Core,
    request: &RepairRequest,
    memory: &mut Memory,
) -> Result<Option<(u128, Role)>, Verdict> {
    let raft = core.group.raft();
    let dir_id = raft.membership().nodes.get(&request.id).map(|it| it.dir_id);
    if dir_id != request.silent_dir_id {
        return Err(LATER);
    }
    let Some(dir_id) = dir_id else {
        return Ok(None);
    };
    let status = raft.status();
    memory.asked_since.take_if(|(term, _)| *term != status.term);
    let first = (status.term, clock::now());
    let (_, asked_since) = *memory.asked_since.get_or_insert(first);
    let peer = status.peers.iter().find(|it| it.id == request.id);
    let silence = peer.ok_or(LATER)?.silence;
    let mut silence = silence.unwrap_or_else(|| clock::elapsed(asked_since));
    if has(Mutant::RepairDisplacesMember) {
        silence = Duration::MAX;
    }
    if silence < raft.scale_timeout(SILENCE_MIN) {
        return Err(LATER);
    }
    let role = match status.voters.contains(&request.id) {
        true => Role::Voter,
        false => Role::Learner,
    };
    Ok(Some((u128::from_be_bytes(dir_id), role)))
}

/// Applies the rules, and reports what is new.
fn admit(core: &mut Core, id: u64, member: Option<(u128, Role)>) -> Result<Repair, Verdict> {
    core.group.update_time();
    let (keyspace, per_day_max) = (core.group.keyspace(), core.config.repairs_per_day_max);
    let case = Case {
        id,
        member,
        now_ms: keyspace.now_ms(),
        per_day_max,
    };
    let known = keyspace.repairs.get(&id).cloned();
    let reason = match rules::admit(&keyspace.repairs, case) {
        Ok(repair) => {
            if known.as_ref() != Some(&repair) {
                Rare::RepairBegun.note();
                let text = format!("node {id} has no usable data, and is being replaced");
                core.cluster.journal.warn(text);
            }
            return Ok(repair);
        }
        Err(Objection::NoMember) => format!(
            "node {id} is not a member; to make it one, run RAFT ADD while it has an empty directory"
        ),
        Err(Objection::Other(other)) => {
            format!("node {other} is repaired first; if it is gone, run RAFT REMOVE {other}")
        }
        Err(Objection::TooOften(repair)) => {
            let text = format!(
                "node {id} needs a repair, but has reached `holdfast-self-repairs-per-day` \
                 ({per_day_max}); replace its disk, and follow the runbook \"Dead node\""
            );
            if known.is_none_or(|it| it.stage != Stage::Halted) {
                Rare::RepairHalted.note();
                error!("ALARM: {text}");
                core.cluster.journal.keep_warning(&text);
                log(core, repair);
            }
            text
        }
    };
    Err(Verdict::Refused(reason))
}

async fn step(shared: &Shared, step: Change) -> Result<(), Verdict> {
    change(shared, step.clone()).await.map_err(|error| {
        debug!(?step, %error, "a step of a self-repair failed");
        match error {
            ChangeError::NotLeader | ChangeError::Unknown => LATER,
            error => Verdict::Refused(error.to_string()),
        }
    })
}

/// Carries out RAFT REMOVE for nodes with an open repair. The repair is ended first, or it would add
/// the node again.
async fn remove_named(shared: &Shared) {
    let take = |core: &mut Core| std::mem::take(&mut core.features.repair.removals);
    let removals = take(&mut shared.borrow_mut());
    for (id, session) in removals {
        let ended = ended(&shared.borrow(), id);
        let outcome = match commit(shared, ended).await {
            None => Err(ChangeError::NotLeader),
            Some(()) => match change(shared, Change::Remove { id }).await {
                Err(ChangeError::NoMember(_)) => Ok(()),
                outcome => outcome,
            },
        };
        let core = shared.borrow();
        core.group.leadership().report(Some(session), outcome);
    }
}

/// After `--force-new-cluster`, lets the dropped members return.
async fn invite(shared: &Shared) {
    if !super::must_invite(&shared.borrow()) || !may_log(&shared.borrow()) {
        return;
    }
    let invitations = invitations(&shared.borrow());
    for repair in invitations {
        if commit(shared, repair).await.is_none() {
            return;
        }
    }
    let dir = shared.borrow().config.dir.clone();
    if let Err(error) = files::run(shared, move || Marker::INVITATION_DUE.remove(&dir)).await {
        warn!(%error, "cannot remove the file `invitation-due`; delete it before the next start");
    }
    shared.borrow_mut().features.repair.must_invite = false;
}

/// The records of the former members, and of the nodes that were on their way back. Each keeps its role.
fn invitations(core: &Core) -> Vec<Repair> {
    let keyspace = core.group.keyspace();
    let (present, former) = (core.group.raft().membership(), former_members(core));
    let former = former.unwrap_or_else(|| {
        warn!("the log names no former members; add any other nodes with RAFT ADD");
        Membership::default()
    });
    let ids = keyspace.repairs.keys().chain(former.nodes.keys());
    let ids: BTreeSet<u64> = ids.copied().collect();
    let record = |id: u64| {
        let (mut repair, is_open) = (ended(core, id), super::is_open(core, id));
        if !present.nodes.contains_key(&id) && (is_open || former.nodes.contains_key(&id)) {
            repair.stage = Stage::Awaited;
            if former.voters.iter().any(|it| it.contains(&id)) {
                repair.role = Role::Voter;
            } else if !is_open {
                repair.role = Role::Learner;
            }
        }
        repair
    };
    ids.into_iter().map(record).collect()
}

/// The members from before this node last became the only one, unless a snapshot has replaced that part
/// of the log.
fn former_members(core: &Core) -> Option<Membership> {
    let raft = core.group.raft();
    let (mut index, mut was_alone) = (core.group.replication().applied_index()?, false);
    loop {
        let members = raft.membership_at(index)?;
        if was_alone && members.nodes.len() > 1 {
            return Some(members);
        }
        was_alone = members.nodes.len() == 1;
        let position = raft.snapshot_position(index)?;
        index = position.membership_index.checked_sub(1)?;
    }
}

/// Promotes the nodes that have caught up, and ends the repairs of those that need no more. That
/// includes a member whose own directory is back before its removal.
async fn complete(shared: &Shared, memory: &mut Memory) {
    let raft = shared.borrow().group.raft().clone();
    let status = raft.status();
    let goal = std::mem::replace(&mut memory.committed_index, status.committed_index);
    let peers = status.peers.iter();
    let ready =
        peers.filter(|it| is_responsive(&raft, it) && it.matched_index >= goal.max(Some(0)));
    for id in ready.map(|it| it.id).chain([status.id]) {
        let is_due = |core: &Core| super::is_open(core, id) && may_log(core) && !raft.is_changing();
        if !is_due(&shared.borrow()) {
            continue;
        }
        let repair = ended(&shared.borrow(), id);
        if repair.role == Role::Voter && step(shared, Change::Promote { id }).await.is_err() {
            continue;
        }
        let core = &mut *shared.borrow_mut();
        if may_log(core) {
            log(core, repair);
            Rare::RepairFinished.note();
            let text = format!("node {id} is a full member again");
            core.cluster.journal.info(text);
        }
    }
}

fn ended(core: &Core, id: u64) -> Repair {
    let known = core.group.keyspace().repairs.get(&id).cloned();
    let mut repair = known.unwrap_or_else(|| Repair::of(id));
    repair.stage = Stage::Ended;
    repair
}

/// Logs a record, and waits for its commit. `None` if this node stops leading first.
async fn commit(shared: &Shared, repair: Repair) -> Option<()> {
    let term = shared.borrow().group.leading_term()?;
    let mut progress = Err(repair);
    loop {
        {
            let core = &mut *shared.borrow_mut();
            core.group.leading_term().filter(|it| *it == term)?;
            progress = match progress {
                Ok(seq) if core.group.committed() >= seq => return Some(()),
                Err(repair) if may_log(core) => Ok(log(core, repair)),
                waiting => waiting,
            };
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns the batch that has the record.
fn log(core: &mut Core, repair: Repair) -> u64 {
    assert!(
        core.group.may_log_control(),
        "{repair:?} is recorded while this node may not log"
    );
    let engine = core.group.engine();
    repairs::log(engine.keyspace, engine.effects, repair);
    let seq = core.group.keyspace().dirty.need_of_all();
    completion::propagate(core);
    seq
}
