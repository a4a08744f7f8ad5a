//! Peer admission: which peers may connect, and which of their requests reach openraft.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use holdfast_wal::mutants::{Mutant, has};
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::raft::{AppendEntriesRequest, VoteRequest};

use crate::RaftError;
use crate::storage::log_store::{LeaderProcess, LogStore};
use crate::storage::state_machine::OpenRaft;
use crate::storage::term_history::Run;
use crate::transport::announced::Announced;
use crate::transport::divergence::DivergenceCheck;
use crate::transport::frame::malformed;
use crate::transport::guards::Test;
use crate::transport::handshake::Caller;
use crate::transport::membership_status::MembershipAt;
use crate::transport::position_check::PositionCheck;
use crate::transport::{LocalNode, Purpose, message, standing};
use crate::types::{EntryPayload, LogId, Payload, TypeConfig, Vote};

/// The checks on incoming connections and requests. Clones share their state.
#[derive(Clone)]
pub(crate) struct Admission {
    local: LocalNode,
    raft: OpenRaft,
    pub(super) store: LogStore,
    position_check: Arc<Mutex<PositionCheck>>,
    pub(super) divergence: DivergenceCheck,
}

impl Admission {
    pub(crate) fn new(local: LocalNode, raft: OpenRaft, store: LogStore) -> Self {
        Self {
            divergence: DivergenceCheck::new(raft.clone(), store.clone(), local.terms.clone()),
            local,
            raft,
            store,
            position_check: Arc::default(),
        }
    }

    /// Checks that the vote names the caller itself and has a plausible term.
    pub(crate) fn check_vote(&self, caller: &Caller, vote: &Vote) -> io::Result<()> {
        let named = vote.leader_id.voted_for;
        if named != caller.id || named == self.local.id {
            return Err(malformed(format!("it claims to be node {named}")));
        }
        message::check_leap(self.store.current_term(), vote)
    }

    /// Like [`Self::check_vote`], for a caller that says that it leads.
    pub(crate) fn check_leader(
        &self,
        caller: &Caller,
        announced: &Announced,
        vote: &Vote,
    ) -> io::Result<LeaderProcess> {
        self.check_vote(caller, vote)?;
        let leader = LeaderProcess {
            term: vote.leader_id.term,
            node: caller.id,
            started_ms: announced.started_ms.unwrap_or_default(),
        };
        self.divergence.check_leader(leader).map(|()| leader)
    }

    /// Refuses a leader whose committed entries have other terms or contents than this node's. A
    /// stale one is left to openraft.
    pub(crate) fn check_history(&self, vote: &Vote, theirs: &[Run]) -> io::Result<()> {
        match self.is_current(vote) {
            true => self
                .divergence
                .check_history(vote.leader_id.voted_for, theirs),
            false => Ok(()),
        }
    }

    /// Whether the vote's term is at least this node's current term.
    pub(crate) fn is_current(&self, vote: &Vote) -> bool {
        vote.leader_id.term >= self.store.current_term()
    }

    /// Whether entries have waited for this node's disk for a whole election timeout.
    pub(crate) fn is_disk_hanging(&self) -> bool {
        self.store.stalled_for() >= self.local.election_timeout.duration()
    }

    /// Refuses entries that could not be applied, or that contradict known log positions. An
    /// accepted request must be passed to openraft, because its positions are now recorded.
    pub(crate) async fn check_append(
        &self,
        caller: &Caller,
        announced: &Announced,
        request: &mut AppendEntriesRequest<TypeConfig>,
    ) -> io::Result<()> {
        let leader = self.check_leader(caller, announced, &request.vote)?;
        if leader.term > self.position_check().term() {
            self.check_history(&request.vote, &caller.info.terms)?;
        }
        for entry in &request.entries {
            if let EntryPayload::Normal(Payload(payload)) = &entry.payload {
                let checked = (self.local.options.check_payload)(payload);
                let index = entry.log_id.index;
                checked.map_err(|error| malformed(format!("entry {index}: {error}")))?;
            }
        }
        let entries = request.entries.iter().map(|entry| entry.log_id);
        let positions = request.prev_log_id.into_iter().chain(entries);
        let positions = positions.chain(request.leader_commit);
        if self.check_positions(&request.vote, positions).await? {
            self.store.note_leader(leader);
        } else {
            // openraft tells a stale leader about the newer term, but would still trust its commit
            // index.
            request.leader_commit = None;
        }
        Ok(())
    }

    /// Refuses positions that cannot be in this leader's log. Returns false for a stale leader,
    /// whose positions cannot be checked.
    pub(crate) async fn check_positions(
        &self,
        vote: &Vote,
        positions: impl Iterator<Item = LogId> + Clone,
    ) -> io::Result<bool> {
        let is_new = vote.leader_id.term > self.position_check().term();
        let committed = if is_new {
            self.committed().await?
        } else {
            None
        };
        let mut position_check = self.position_check();
        if vote.leader_id.term < position_check.term().max(self.store.current_term()) {
            return Ok(false);
        }
        let (leader, divergence) = (vote.leader_id.voted_for, &self.divergence);
        divergence.check_positions(leader, positions.clone())?;
        let logged = |index| self.store.term_at(index);
        let all = committed.into_iter().chain(positions.clone());
        position_check
            .check(vote.leader_id, all, logged)
            .inspect_err(|_| divergence.note_refusal(leader, positions))
            .map(|()| true)
    }

    /// Truncates the uncommitted entries if they contradict a snapshot that ends at `last`. The positions of
    /// this leader must have been checked.
    ///
    /// openraft 0.10.2 overlooks a shorter log that ends in a later term, and may truncate a committed
    /// membership. It has no call that truncates, but does so for a request whose predecessor differs.
    pub(crate) async fn truncate_for_snapshot(&self, vote: Vote, last: LogId) -> io::Result<()> {
        let committed = self.committed().await?;
        let (own, _) = self.store.ends();
        let contradicts = match self.store.term_at(last.index) {
            Some(term) => term != last.leader_id.term,
            None => own.is_some_and(|own| own.index < last.index && own > last),
        };
        if contradicts {
            // Only the first entry of a log has term 0.
            let first = committed.map_or(1, |it| it.index.saturating_add(1));
            let request = AppendEntriesRequest {
                vote,
                prev_log_id: Some(LogId::new(0.into(), first)),
                entries: Vec::new(),
                leader_commit: None,
            };
            let refused = self.raft.append_entries(request).await;
            drop(refused.map_err(io::Error::other)?);
        }
        Ok(())
    }

    fn position_check(&self) -> MutexGuard<'_, PositionCheck> {
        self.position_check
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// The last entry known to be committed. A membership is committed once another one follows it.
    async fn committed(&self) -> io::Result<Option<LogId>> {
        let committed = self.raft.with_raft_state(|state| {
            let membership = *state.membership_state.committed().log_id();
            membership.max(state.local_committed().copied())
        });
        committed.await.map_err(io::Error::other)
    }

    /// Lets a learner vote for a candidate that has promoted it, even if the learner's log is
    /// newer.
    ///
    /// A learner cannot campaign, so if it refused while a voter was down, no leader might be
    /// elected. The vote is safe: the learner's acknowledgements count towards a commit only after
    /// its promotion, which would then be in its log. If the promotion arrives between this check
    /// and openraft, anything that it helps to commit is newer than the position substituted here.
    pub(crate) async fn waive_learners_log(
        &self,
        caller: &Caller,
        request: &mut VoteRequest<TypeConfig>,
    ) -> io::Result<()> {
        if has(Mutant::LearnerDefendsLog) {
            return Ok(());
        }
        let (last, _) = self.store.ends();
        if request.last_log_id >= last {
            return Ok(());
        }
        let (id, theirs) = (self.local.id, caller.info.named_at);
        let is_promoted_there_only = self.raft.with_raft_state(move |state| {
            let members = &state.membership_state;
            let mut voters = [members.committed(), members.effective()]
                .into_iter()
                .flat_map(|stored| stored.voter_ids());
            members.effective().membership().get_node(&id).is_some()
                && !voters.any(|voter| voter == id)
                && theirs > MembershipAt::of(members.effective())
        });
        if is_promoted_there_only.await.map_err(io::Error::other)? {
            request.last_log_id = last;
        }
        Ok(())
    }

    /// The first check of a caller: neither process may be a copy of a member of the other's cluster.
    /// The server checks other shards, and `repair` those requests that can change anything.
    pub(crate) async fn check_process(&self, caller: &Caller) -> Result<(), String> {
        let local = &self.local;
        local.standing.allows(caller.purpose).await?;
        if matches!(caller.purpose, Purpose::Shard | Purpose::Repair) {
            return Ok(());
        }
        let addresses = local.address_book.all(|it| *it == caller.info.dir_id);
        local.admit(&caller.info, Test::Caller(&addresses)).await
    }

    /// Admits a caller, or returns the reason for refusing it. An uninitialized node may join the
    /// caller's cluster here.
    pub(crate) fn admit(&self, caller: &Caller, announced: &Announced) -> Result<(), String> {
        let local = &self.local;
        if caller.to != local.id {
            return Err(format!("this is node {}, not node {}", local.id, caller.to));
        }
        if let (Some(theirs), Some(ours)) = (caller.info.cluster, local.options.belonging.cluster())
            && theirs != ours
        {
            return Err(format!(
                "node {} belongs to cluster {theirs}, node {} to cluster {ours}",
                caller.id, local.id
            ));
        }
        if let Some(expected) = caller.info.expected_dir_id
            && expected != local.dir_id
        {
            if let Some(theirs) = caller.info.cluster {
                local.membership_status.note_former_cluster(theirs);
            }
            return Err(format!(
                "node {} runs on another data directory than the membership says: it was wiped or replaced; \
                 see RAFT REPLACE and --rejoin",
                local.id
            ));
        }
        self.check_membership(caller)?;
        match (caller.info.cluster, local.options.belonging.cluster()) {
            (Some(_), Some(_)) => Ok(()),
            _ if caller.purpose == Purpose::Probe => Ok(()),
            // A caller that names this exact directory has it in its membership, so this node
            // joins.
            (Some(theirs), None) if caller.info.expected_dir_id.is_some() => {
                let marked = match caller.info.presence.is_copy {
                    true => standing::mark_as_copy(&local.options, &[]),
                    false => Ok(()),
                };
                let import = local.initial_import();
                let noted = marked.and_then(|()| import.set_required(announced.initial_import));
                let adopted = noted.and_then(|()| local.adopt(theirs));
                adopted.map_err(|error| error.to_string())
            }
            _ => Err(format!("node {} is in no cluster", caller.id)),
        }
    }

    /// Records an admitted caller's format level. If the caller is in this cluster, raises the
    /// directory to the caller's level, before any entry or snapshot of that level can arrive.
    pub(crate) fn adopt_level(&self, caller: &Caller, announced: &Announced) -> Result<(), String> {
        let levels = self.local.format_levels();
        self.local.note_announced(caller.id, announced);
        let cluster = self.local.options.belonging.cluster();
        if cluster.is_none() || cluster != caller.info.cluster {
            return Ok(());
        }
        let raised = levels.raise(announced.required_level);
        raised.map_err(|error| format!("node {} cannot store the format level: {error}", caller.to))
    }

    /// Refuses a former member that has not learned of its removal. An uncommitted removal does not
    /// count, because that node may still become the leader.
    pub(crate) async fn check_removal(&self, caller: &Caller) -> Result<(), String> {
        let (id, Some(named_at)) = (caller.id, caller.info.named_at) else {
            return Ok(());
        };
        let removed = self.raft.with_raft_state(move |state| {
            let committed = state.membership_state.committed();
            let is_member = committed.membership().get_node(&id).is_some();
            !is_member && MembershipAt::of(committed) > Some(named_at)
        });
        if removed.await.map_err(|error| error.to_string())? {
            return Err(format!(
                "node {id} was removed from the cluster; to add it again, start it with --rejoin and run RAFT ADD"
            ));
        }
        Ok(())
    }

    /// Checks that this node still has the entries that it acknowledged to the caller.
    ///
    /// # Errors
    /// Entries are missing. The node must stop, because its vote could lose writes that were
    /// committed with its acknowledgement.
    pub(crate) fn check_confirmed_entries(&self, caller: &Caller) -> Result<(), RaftError> {
        let Some(confirmed) = caller.info.confirmed else {
            return Ok(());
        };
        // A later leader may have truncated uncommitted entries. This node stores that leader's
        // term first.
        let is_there = self.store.end() > confirmed.index;
        if is_there || self.store.current_term() > confirmed.term {
            return Ok(());
        }
        Err(RaftError::Forgotten {
            node: self.local.id,
            leader: caller.id,
            confirmed: confirmed.index,
        })
    }

    /// Detects a single-node bootstrap that was a mistake.
    ///
    /// # Errors
    /// Another cluster expects this node with its previous directory. The node must stop.
    pub(crate) fn check_single_node_bootstrap(&self, caller: &Caller) -> Result<(), RaftError> {
        let (local, info) = (&self.local, &caller.info);
        let metrics = self.raft.metrics();
        let members = &metrics.borrow_watched().membership_config;
        let was_always_alone = members.log_id().is_some_and(|at| at.index == 0)
            && members.membership().nodes().count() == 1
            && local.membership_status.named_at().is_some();
        let is_sought = caller.to == local.id
            && info.cluster.is_some()
            && info.expected_dir_id.is_some_and(|id| id != local.dir_id);
        match was_always_alone && is_sought {
            true => Err(RaftError::Wiped { node: local.id }),
            false => Ok(()),
        }
    }

    fn check_membership(&self, caller: &Caller) -> Result<(), String> {
        if caller.purpose == Purpose::Probe {
            return Ok(());
        }
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let members = &metrics.membership_config;
        let Some(known) = members.membership().get_node(&caller.id) else {
            return Ok(());
        };
        let is_successor = caller.info.named_at > MembershipAt::of(members);
        if known.dir_id == caller.info.dir_id || is_successor {
            return Ok(());
        }
        Err(format!(
            "node {} is known by another data directory: it was wiped or replaced; see RAFT REPLACE and --rejoin",
            caller.id
        ))
    }
}
