//! Passes what the nodes are told to the oracle, and checks their state between ticks.

use std::collections::BTreeMap;

use holdfast::storage::identity::Identity;
use holdfast_raft::{Entry, EntryKind};

use super::World;
use crate::hosts::{COPIES_FROM, group_of, is_copy};
use crate::machine::{DirId, Machine, Seen};
use crate::oracle::{Database, INSPECTION_INTERVAL};
use crate::rules::Rule;
use crate::workloads::Succession;

#[derive(Debug, Default)]
pub(super) struct Observer {
    databases: BTreeMap<Name, Database>,
    /// By host. A restored disk lowers a node's term, but the votes that it was given stay.
    highest_terms: BTreeMap<u64, u64>,
    pub(super) succession: Succession,
}

/// How a directory names its database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Name {
    Cluster(DirId),
    /// A directory in no cluster, and the cluster that it has left.
    Single(DirId, Option<DirId>),
}

impl Name {
    const fn of_single(identity: &Identity) -> Self {
        Self::Single(identity.log_id, identity.former_cluster_id)
    }
}

impl World<'_> {
    /// Takes what a node was told in this tick.
    pub(super) fn observe(&mut self, host: u64, events: &[Seen]) {
        if is_copy(host) {
            return;
        }
        self.check_synced(host);
        for seen in events {
            self.record(host, seen);
            if !matches!(seen, Seen::KnowsLeader { .. })
                && let Some(database) = self.database_of(host, seen)
            {
                self.check_event(host, database, seen);
                self.oracle
                    .sees(database, (host, self.machines[&host].node_id), seen);
            }
        }
        let (machine, database) = (&self.machines[&host], self.hosts[&host].database);
        let Some((index, database)) = machine.applied_index().zip(database) else {
            return;
        };
        // What a start or a snapshot from the leader has left is checked as soon as it can be.
        let is_unchecked = self.hosts[&host].inspected_index.is_none();
        if index.is_multiple_of(INSPECTION_INTERVAL)
            || is_unchecked && self.oracle.log(database).last_index() == Some(index)
        {
            self.inspect(host);
        }
        self.note_progress(host);
    }

    fn record(&mut self, host: u64, seen: &Seen) {
        match *seen {
            Seen::Committed(Entry { index, term, .. }) => {
                self.note(format_args!("n{host} learns {index} of term {term}"));
                self.host(host).learned_from.get_or_insert(index);
            }
            Seen::Decided(_) => {}
            Seen::Snapshot { index, .. } => {
                self.note(format_args!("n{host} installs the snapshot at {index}"));
                self.host(host).inspected_index = None;
                self.host(host).learned_from = None;
            }
            Seen::KnowsLeader { term, leader } => {
                self.observer.succession.note_known(host, (term, leader));
            }
            Seen::Leads { term } => {
                self.note(format_args!("n{host} leads in term {term}"));
                if group_of(host) == 0 {
                    self.observer.succession.note_leader(host, term);
                }
            }
        }
    }

    fn check_event(&mut self, host: u64, database: Database, seen: &Seen) {
        if let Seen::Committed(entry) | Seen::Decided(entry) = seen {
            self.check_quorum(host, database, entry);
        }
        if let Seen::Committed(entry) = seen
            && let EntryKind::Membership(members) = &entry.kind
            && entry.index > self.oracle.log(database).members_index
        {
            self.note(format_args!(
                "the voters are {:?} of {:?}",
                members.voters,
                members.nodes.keys()
            ));
            self.check_members(database, members);
        }
        self.check_identity(host);
    }

    fn check_identity(&mut self, host: u64) {
        let machine = &self.machines[&host];
        if let Some(raft) = machine.raft()
            && raft.leads_in(machine.synced().term)
            && let Some(entry) = raft.membership().nodes.get(&machine.node_id)
            && Some(entry.dir_id) != machine.dir_id()
        {
            let what =
                format!("n{host} leads by a membership that names another directory for its id");
            self.oracle.violated(Rule::LeaderIdentity, what);
        }
    }

    /// The database of a node that has committed an entry.
    fn database_of(&mut self, host: u64, seen: &Seen) -> Option<Database> {
        let (identity, names) = (
            self.machines[&host].identity()?,
            &mut self.observer.databases,
        );
        let name = identity
            .cluster_id
            .map_or(Name::of_single(identity), Name::Cluster);
        // A single node keeps its database when it becomes a cluster.
        let known = names
            .get(&name)
            .copied()
            .or_else(|| names.remove(&Name::of_single(identity)));
        let database = known.unwrap_or_else(|| self.begin_database(host, seen));
        self.observer.databases.insert(name, database);
        if self.host(host).database.replace(database).is_none() {
            self.note_database(host, database);
            if self.is_given_up(&self.machines[&host]) {
                self.workloads.all().for_each(|it| it.disconnect(host));
            }
        }
        Some(database)
    }

    fn begin_database(&mut self, host: u64, seen: &Seen) -> Database {
        let Some(newest) = self.oracle.newest(group_of(host)) else {
            return self.oracle.add_database(group_of(host));
        };
        self.note(format_args!("n{host} begins a new database"));
        let origin = self.judge_fork(host, newest);
        self.note_fork();
        let first = match seen {
            Seen::Committed(entry) | Seen::Decided(entry) => entry.index,
            _ => 0,
        };
        self.oracle.fork(origin, first)
    }

    /// Notes that a node may lack a part of its log. A single one keeps its name all the same.
    pub(super) fn forget_name_of(&mut self, host: u64) {
        if let Some(identity) = self.machines[&host].identity() {
            self.observer.databases.remove(&Name::of_single(identity));
        }
    }

    /// Compares a node's data with what the log gives.
    pub(super) fn inspect(&mut self, host: u64) -> Option<()> {
        let (core, state) = (self.machines[&host].core()?, self.hosts.get_mut(&host)?);
        let (index, database) = (core.applied_index()?, state.database?);
        if state.inspected_index != Some(index) {
            core.inspect(|keyspace| self.oracle.inspect(database, host, index, keyspace))?;
            state.inspected_index = Some(index);
            self.check_volumes(host);
        }
        Some(())
    }

    /// How the deployment has let a copy take part in it.
    fn part_of_copy(&self) -> Option<String> {
        if let Some((caller, copy)) = self.network.called_copy() {
            return Some(format!("n{caller} takes the copy n{copy} for a peer"));
        }
        self.machines.range(COPIES_FROM..).find_map(|(host, copy)| {
            let (original, vote_of) = (&self.machines[&(host - COPIES_FROM)], |it: &Machine| {
                (it.synced().term, it.synced().voted_for)
            });
            let candidacy = (copy.synced().term, copy.node_id);
            let voter = self
                .machines_of(group_of(original.id))
                .find(|it| vote_of(it) == candidacy)?;
            // The node that has replaced the original has the same id.
            let may_be_candidate = |it: &Machine| {
                it.node_id == copy.node_id && self.observer.highest_terms[&it.id] >= candidacy.0
            };
            let is_unused = original.dir_id() == copy.dir_id()
                && !self
                    .machines_of(group_of(original.id))
                    .any(may_be_candidate);
            is_unused.then(|| format!("n{} votes for the copy n{host}", voter.id))
        })
    }

    /// Called in every tick.
    pub(super) fn check_nodes(&mut self) {
        for machine in self.machines.values() {
            let highest = self.observer.highest_terms.entry(machine.id).or_default();
            *highest = machine.synced().term.max(*highest);
        }
        self.oracle.judge(Rule::Copies.forbid(self.part_of_copy()));
        let serving = self.machines.values().filter(|it| it.may_serve());
        let serving = BTreeMap::from_iter(
            serving.filter_map(|it| Some((it.id, self.hosts[&it.id].database?))),
        );
        for (&host, &database) in &serving {
            if let Some((other, _)) = serving.range(..host).find(|it| *it.1 == database) {
                self.oracle.violated(
                    Rule::OneDatabase,
                    format!("n{other} and n{host} both hold the leader's lease"),
                );
            }
        }
        let is_newest = |host: &u64| self.oracle.newest(group_of(*host)) == Some(serving[host]);
        let leaders = serving.keys().copied().filter(is_newest);
        self.observer.succession.note_serving(leaders, self.now_ms);
        self.check_leases(&serving);
        self.check_deletions();
    }
}
