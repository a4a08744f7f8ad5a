//! Which disks have synced each entry. None may count as committed before a quorum has it. The workloads
//! accept no reply or message that the committed entries do not explain, so none precedes that either.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use holdfast_raft::{Entry, EntryKind, Membership, Raft};

use super::World;
use crate::disk::Record;
use crate::hosts::{Group, group_of};
use crate::machine::{DirId, Machine};
use crate::oracle::Database;
use crate::rules::Rule;

#[derive(Debug, Default)]
pub(super) struct Quorums {
    /// For a group, an index and a term: the directories that have synced the entry, and whether they still have it.
    holders: BTreeMap<(Group, u64, u64), BTreeMap<DirId, bool>>,
    /// By host: the highest term of a vote on its disk.
    terms: BTreeMap<u64, u64>,
    rollbacks: BTreeMap<Database, Rollback>,
}

/// The directories of a database have forgotten entries.
#[derive(Clone, Copy, Debug)]
struct Rollback {
    /// The first of them.
    from: u64,
    /// One has forgotten a vote or a membership too, so even an entry that a quorum still has may be lost.
    is_unbounded: bool,
}

impl Quorums {
    pub(super) fn roll_back(
        &mut self,
        database: Database,
        id: DirId,
        from: u64,
        is_unbounded: bool,
    ) {
        for (_, holders) in self.holders.iter_mut().filter(|it| it.0.1 >= from) {
            holders.entry(id).and_modify(|it| *it = false);
        }
        let rollback = self
            .rollbacks
            .entry(database)
            .or_insert(Rollback { from, is_unbounded });
        rollback.from = rollback.from.min(from);
        rollback.is_unbounded |= is_unbounded;
    }
}

impl World<'_> {
    /// Takes what a node's disk has synced. No entry may precede the vote of its term, and no purge its snapshot.
    pub(super) fn check_synced(&mut self, host: u64) {
        // What a start has found is not in the order of its syncs.
        let is_recovered = !self.machines[&host].disk.has_read_log();
        if is_recovered {
            self.quorums
                .terms
                .insert(host, self.machines[&host].synced().term);
        }
        for record in self.machine(host).take_synced() {
            let what = match record {
                _ if is_recovered => None,
                Record::Entry { index, term } if term > self.quorums.terms[&host] => Some(format!(
                    "n{host} syncs entry {index} before a vote in its term {term}"
                )),
                Record::Purge(end) => {
                    self.host(host).has_purged = true;
                    self.fault_of_purge(host, end)
                }
                _ => None,
            };
            self.oracle.judge(Rule::Durability.forbid(what));
            self.note_record(host, record);
        }
    }

    fn fault_of_purge(&self, host: u64, end: u64) -> Option<String> {
        let snapshot_end = self.machines[&host].disk.synced_snapshot_end();
        let fault = match end.cmp(&snapshot_end) {
            Ordering::Greater => "no synced snapshot has",
            Ordering::Equal if self.owes_fallback(host, end) => {
                "the fallback from its newest snapshot needs"
            }
            _ => return None,
        };
        Some(format!(
            "n{host} purges the entries before {end}, which {fault}"
        ))
    }

    fn note_record(&mut self, host: u64, record: Record) {
        match record {
            Record::Entry { index, term } => {
                let holders = self.quorums.holders.entry((group_of(host), index, term));
                let id = self.machines[&host].dir_id();
                holders.or_default().extend(id.map(|it| (it, true)));
            }
            Record::Vote(term) => {
                let highest = self.quorums.terms.entry(host).or_default();
                *highest = term.max(*highest);
            }
            _ => {}
        }
    }

    /// Checks an entry that no node has reported before. A later membership, which is not committed yet, may count.
    pub(super) fn check_quorum(&mut self, host: u64, database: Database, entry: &Entry) {
        let (log, none) = (self.oracle.log(database), BTreeMap::new());
        if log.has_known(entry) {
            return;
        }
        let holders = self
            .quorums
            .holders
            .get(&(log.group, entry.index, entry.term));
        let has_it = |id: &DirId| holders.unwrap_or(&none).contains_key(id);
        let own = match &entry.kind {
            EntryKind::Membership(members) => members,
            _ => &log.members,
        };
        let running = self.machines_of(log.group).filter_map(Machine::raft);
        if !is_quorum(own, has_it)
            && !running
                .map(Raft::membership)
                .any(|it| is_quorum(&it, has_it))
        {
            let synced = self
                .machines_of(log.group)
                .filter(|it| it.dir_id().as_ref().is_some_and(has_it));
            let (index, synced) = (entry.index, Vec::from_iter(synced.map(|it| it.id)));
            let what = format!(
                "n{host} takes entry {index} for committed, but of the voters {:?} only {synced:?} have synced it",
                own.voters
            );
            self.oracle.violated(Rule::Durability, what);
        }
    }

    /// A member that has synced an entry of a later term in the place of a committed one.
    pub(super) fn overwritten_entry(&self) -> Option<String> {
        self.quorums.holders.iter().find_map(|(&(group, index, term), holders)| {
            let committed = self.oracle.log_of(group)?.term_of(index)?;
            let has_it = |it: &&Machine| it.dir_id().is_some_and(|id| holders.get(&id) == Some(&true));
            let host = self.sound_members(group).filter(|_| term > committed).find(has_it)?.id;
            Some(format!("n{host} has entry {index} of term {term}, but that of term {committed} is committed"))
        })
    }

    /// Whether old copies have left a committed entry without a quorum. See "Old copies" in the manual.
    pub(super) fn may_lose_entries(&self, database: Database) -> bool {
        let log = self.oracle.log(database);
        let is_exposed = |(index, term)| {
            let holders = self.quorums.holders.get(&(log.group, index, term));
            !is_quorum(&log.members, |id| {
                holders.and_then(|it| it.get(id)) == Some(&true)
            })
        };
        self.quorums
            .rollbacks
            .get(&database)
            .is_some_and(|rollback| {
                let mut entries = (rollback.from..).map_while(|it| Some((it, log.term_of(it)?)));
                rollback.is_unbounded || entries.any(is_exposed)
            })
    }
}

fn is_quorum(members: &Membership, has_it: impl Fn(&DirId) -> bool) -> bool {
    let counts = |id: &&u64| members.nodes.get(id).is_some_and(|it| has_it(&it.dir_id));
    let mut sets = members.voters.iter();
    !members.voters.is_empty() && sets.all(|it| 2 * it.iter().filter(counts).count() > it.len())
}
