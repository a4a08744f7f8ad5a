//! Who may speak to this node, decided once for each connection; and what this node may not do yet.

use std::io;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver as _;
use tokio::time::Instant;

use crate::RaftError;
use crate::node::OpenRaft;
use crate::peer::frame::malformed;
use crate::peer::hello::Caller;
use crate::peer::standing::MembershipAt;
use crate::peer::{Here, Purpose};
use crate::store::LogStore;

/// A century of elections, one a second, does not take a cluster so many terms ahead of a node.
const TERM_LEAP_MAX: u64 = 1 << 32;

/// See the module.
#[derive(Clone)]
pub(crate) struct Gate {
    here: Here,
    raft: OpenRaft,
    store: LogStore,
    /// A node forgets at a restart whom it promised a lease: until the longest such promise is over it grants no vote.
    votes_from: Instant,
}

impl Gate {
    /// A gate that grants votes after `silence`.
    pub(crate) fn new(here: Here, raft: OpenRaft, store: LogStore, silence: Duration) -> Self {
        Self {
            here,
            raft,
            store,
            votes_from: Instant::now() + silence,
        }
    }

    /// Whether this node may take part in an election.
    pub(crate) fn may_vote(&self) -> bool {
        Instant::now() >= self.votes_from
    }

    /// Refuses a term that no cluster has come to. Terms never go back: behind the last one nobody could be elected again.
    pub(crate) fn check_term(&self, term: u64) -> io::Result<()> {
        if term <= TERM_LEAP_MAX || term - TERM_LEAP_MAX <= self.store.voted_in() {
            return Ok(());
        }
        Err(malformed(format!("term {term} is too far ahead")))
    }

    /// Lets a caller in, or says why not. May make the directory a part of the caller's cluster.
    pub(crate) fn admit(&self, caller: &Caller) -> Result<(), String> {
        let here = &self.here;
        if caller.to != here.id {
            return Err(format!("this is node {}, not node {}", here.id, caller.to));
        }
        if let (Some(theirs), Some(ours)) = (caller.about.cluster, here.options.belonging.cluster())
            && theirs != ours
        {
            return Err(format!(
                "node {} belongs to cluster {theirs}, node {} to cluster {ours}",
                caller.id, here.id
            ));
        }
        if let Some(expected) = caller.about.expected_dir_id
            && expected != here.dir_id
        {
            if let Some(theirs) = caller.about.cluster {
                here.standing.sought_by(theirs);
            }
            return Err(format!(
                "node {} runs on another data directory than the membership says: it was wiped or replaced; \
                 see RAFT REPLACE and --rejoin",
                here.id
            ));
        }
        self.check_membership(caller)?;
        match (caller.about.cluster, here.options.belonging.cluster()) {
            (Some(_), Some(_)) => Ok(()),
            _ if caller.purpose == Purpose::Probe => Ok(()),
            // Who names this very directory has it in its membership: pristine, this node joins.
            (Some(theirs), None) if caller.about.expected_dir_id.is_some() => {
                here.adopt(theirs).map_err(|error| error.to_string())
            }
            _ => Err(format!("node {} is in no cluster", caller.id)),
        }
    }

    /// Refuses who was a member, and has not heard that it is none any more. A change that may still be undone does not count:
    /// whoever it would remove may lead yet.
    pub(crate) async fn check_removal(&self, caller: &Caller) -> Result<(), String> {
        let (id, Some(named_at)) = (caller.id, caller.about.named_at) else {
            return Ok(());
        };
        let removed = self.raft.with_raft_state(move |state| {
            let committed = state.membership_state.committed();
            let is_member = committed.membership().get_node(&id).is_some();
            !is_member && MembershipAt::of(committed) > Some(named_at)
        });
        if removed.await.map_err(|error| error.to_string())? {
            return Err(format!(
                "node {id} was removed from the cluster; to take it in again, start it with --rejoin and see RAFT ADD"
            ));
        }
        Ok(())
    }

    /// Whether this node still holds what it has confirmed to the caller.
    ///
    /// # Errors
    /// It does not, and must stop: with its vote, entries could be lost that were acknowledged with its help.
    pub(crate) fn check_memory(&self, caller: &Caller) -> Result<(), RaftError> {
        let Some(confirmed) = caller.about.confirmed else {
            return Ok(());
        };
        // A later leader may have made void what was not committed; before that, this node has noted its term.
        let is_there = self.store.end() > confirmed.index;
        if is_there || self.store.voted_in() > confirmed.term {
            return Ok(());
        }
        Err(RaftError::Forgotten {
            node: self.here.id,
            leader: caller.id,
            confirmed: confirmed.index,
        })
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
        let is_successor = caller.about.named_at > MembershipAt::of(members);
        if known.dir_id == caller.about.dir_id || is_successor {
            return Ok(());
        }
        Err(format!(
            "node {} is known by another data directory: it was wiped or replaced; see RAFT REPLACE and --rejoin",
            caller.id
        ))
    }
}
