//! A simulated operator, who sends membership changes to the leader.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use holdfast_raft::{Change, ChangeError, Membership};

use crate::chance::Chance;
use crate::hosts::{group_of, host_of, member_of};
use crate::machine::Machine;
use crate::network::address_of;

/// The timeout after which a change is abandoned, so that another can be tried.
const PATIENCE_MS: u64 = 8000;
/// Removals never leave fewer voters than this.
const VOTERS_MIN: usize = 3;

type Outcome = Arc<Mutex<Option<Result<(), ChangeError>>>>;

/// Runs one membership change at a time.
#[derive(Debug, Default)]
pub(crate) struct Operator {
    underway: Option<(u64, Change, Outcome)>,
    /// A learner that only a random change promotes.
    pub(crate) kept_learner: Option<u64>,
}

/// The kind of change to request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wish {
    /// Finish earlier changes: replace lost disks and promote learners.
    Complete,
    /// Make a random membership change.
    Change,
    /// Transfer leadership.
    Transfer,
}

impl Operator {
    /// The current change and its result, once it has finished or timed out.
    pub(crate) fn outcome(&mut self, now_ms: u64) -> Option<(Change, String)> {
        let (began_ms, change, outcome) = self.underway.as_ref()?;
        let outcome = outcome
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        let words = match outcome {
            Some(Ok(())) => "done".to_owned(),
            Some(Err(error)) => error.to_string(),
            None if now_ms > began_ms + PATIENCE_MS => "given up".to_owned(),
            None => return None,
        };
        let change = change.clone();
        self.underway = None;
        Some((change, words))
    }

    /// Whether a command has no outcome yet.
    pub(crate) const fn is_busy(&self) -> bool {
        self.underway.is_some()
    }

    /// Chooses a change, submits it to the leader, and returns it.
    pub(crate) fn command(
        &mut self,
        now_ms: u64,
        leader: &Machine,
        dirs: &BTreeMap<u64, [u8; 16]>,
        wish: Wish,
        chance: &mut Chance,
    ) -> Option<Change> {
        let raft = leader.raft()?;
        let change = choose(leader.id, &raft.membership(), dirs, wish, chance)?;
        if wish == Wish::Complete
            && matches!(change, Change::Promote { id } if Some(id) == self.kept_learner)
        {
            return None;
        }
        if let Change::Transfer { to } = change {
            leader.core()?.request_transfer(to);
            return Some(change);
        }
        let outcome = Outcome::default();
        let told = Arc::clone(&outcome);
        raft.change(change.clone(), move |result| {
            *told.lock().unwrap_or_else(PoisonError::into_inner) = Some(result);
        });
        self.underway = Some((now_ms, change.clone(), outcome));
        Some(change)
    }
}

/// `dirs` maps each running node to its current directory id.
fn choose(
    leader_host: u64,
    members: &Membership,
    dirs: &BTreeMap<u64, [u8; 16]>,
    wish: Wish,
    chance: &mut Chance,
) -> Option<Change> {
    let leader = member_of(leader_host);
    let address_of = |id| address_of(host_of(group_of(leader_host), id));
    let votes = |id: &u64| members.voters.iter().any(|voters| voters.contains(id));
    let is_stale = |id: &u64| {
        let (known, found) = (members.nodes.get(id), dirs.get(id));
        matches!((known, found), (Some(known), Some(found)) if known.dir_id != *found)
    };
    let voters: Vec<u64> = members.nodes.keys().copied().filter(votes).collect();
    if wish == Wish::Transfer {
        let others: Vec<u64> = voters.into_iter().filter(|id| *id != leader).collect();
        return chance.one_of(&others).map(|to| Change::Transfer { to });
    }
    if let Some(id) = dirs.keys().copied().find(is_stale) {
        let peer_address = address_of(id);
        return Some(Change::Replace { id, peer_address });
    }
    let learner = members.nodes.keys().copied().find(|id| !votes(id));
    if let Some(id) = learner {
        let leaves = wish == Wish::Change && chance.percent(20);
        return Some(if leaves {
            Change::Remove { id }
        } else {
            Change::Promote { id }
        });
    }
    let outside: Vec<u64> = dirs
        .keys()
        .copied()
        .filter(|id| !members.nodes.contains_key(id))
        .collect();
    let may_shrink = wish == Wish::Change && voters.len() > VOTERS_MIN;
    if may_shrink && chance.percent(60) {
        return chance.one_of(&voters).map(|id| Change::Remove { id });
    }
    let id = chance.one_of(&outside)?;
    let is_needed = wish == Wish::Change || voters.len() < VOTERS_MIN;
    is_needed.then(|| Change::Add {
        id,
        peer_address: address_of(id),
    })
}
