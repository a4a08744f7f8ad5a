//! Collects the events of all nodes during a run.

use super::*;

/// Passes node events to the oracle and the trace.
pub(super) struct Observer {
    pub(super) now_ms: u64,
    pub(super) oracle: Oracle,
    pub(super) trace: Trace,
    /// The nodes that have exited, with the reasons.
    pub(super) endings: Vec<(u64, String)>,
    /// Per group: the newest membership that is committed, and its index.
    members: Vec<(Membership, u64)>,
    /// A key of each slot that the digests cover.
    keys: &'static [&'static [u8]],
    /// Each node's applied index at its last digest.
    pub(super) rested: BTreeMap<u64, u64>,
    pub(super) leaders: BTreeSet<(Group, u64)>,
    pub(super) succession: Succession,
    pub(super) installs_count: u64,
    /// Set while the nodes run on other disks, whose log is not the one that the oracle follows.
    pub(super) is_blind: bool,
    /// While it is set, it gets the reasons of exits, which are then no violations.
    pub(super) expected_endings: Option<Vec<String>>,
}

impl Observer {
    pub(super) fn new(groups_count: usize, trace: Trace) -> Self {
        Self {
            now_ms: 0,
            oracle: Oracle::default(),
            trace,
            endings: Vec::new(),
            members: vec![Default::default(); groups_count],
            keys: match groups_count {
                1 => clients::KEYS,
                _ => clients::TAGS,
            },
            rested: BTreeMap::new(),
            leaders: BTreeSet::new(),
            succession: Succession::default(),
            installs_count: 0,
            is_blind: false,
            expected_endings: None,
        }
    }

    pub(super) fn members(&self, group: Group) -> &Membership {
        &self.members[group].0
    }

    /// The hosts of a group's members.
    pub(super) fn member_hosts(&self, group: Group) -> Vec<u64> {
        let ids = self.members(group).nodes.keys();
        ids.map(|id| host_of(group, *id)).collect()
    }

    /// The disk that the membership expects on a host, if its node is a member.
    pub(super) fn dir_id_of(&self, host: u64) -> Option<[u8; 16]> {
        let node = self.members(group_of(host)).nodes.get(&member_of(host));
        node.map(|node| node.dir_id)
    }
}

impl Witness for Observer {
    fn sees(&mut self, node: u64, event: &Event) {
        if self.is_blind {
            return;
        }
        self.oracle.now_ms = self.now_ms;
        self.oracle.sees(node, event);
        let now_ms = self.now_ms;
        match event {
            Event::Committed(entry) => {
                self.trace.add(
                    now_ms,
                    format_args!("n{node} learns {} of term {}", entry.index, entry.term),
                );
                if let EntryKind::Membership(members) = &entry.kind
                    && entry.index >= self.members[group_of(node)].1
                {
                    self.members[group_of(node)] = (members.clone(), entry.index);
                }
            }
            Event::LeaderKnown {
                term,
                leader: Some((leader, _)),
            } => self.succession.note_known(node, (*term, *leader)),
            Event::LeaderStarted { term } => {
                self.succession.note_leader(node, *term);
                self.leaders.insert((group_of(node), *term));
                self.trace
                    .add(now_ms, format_args!("n{node} leads in term {term}"));
            }
            Event::LeaderStopped { term } => self.trace.add(
                now_ms,
                format_args!("n{node} leads no longer in term {term}"),
            ),
            Event::Install { position, .. } => {
                self.installs_count += 1;
                self.rested.remove(&node);
                self.trace.add(
                    now_ms,
                    format_args!("n{node} installs the snapshot at {}", position.index),
                );
            }
            Event::Rejected { token, reason } => self.trace.add(
                now_ms,
                format_args!("n{node} may not propose {token}: {reason:?}"),
            ),
            _ => {}
        }
    }

    fn rests(&mut self, node: u64, core: &Node) {
        let Some(index) = core.applied_index().filter(|_| !self.is_blind) else {
            return;
        };
        if self.rested.get(&node) == Some(&index) {
            return;
        }
        if let Some(digest) = core.committed_digest(self.keys) {
            self.rested.insert(node, index);
            self.oracle.digest(node, index, digest);
            self.oracle.key_counts(node, index, core.key_counts());
        }
    }

    fn published(&mut self, node: u64, index: u64) {
        self.trace.add(
            self.now_ms,
            format_args!("n{node} has the snapshot at {index}"),
        );
    }

    fn broken_promise(&mut self, node: u64, what: String) {
        self.oracle.violated(format!("node {node}: {what}"));
    }

    fn ended(&mut self, node: u64, why: String) {
        match &mut self.expected_endings {
            Some(reasons) => reasons.push(why),
            None => self.endings.push((node, why)),
        }
    }
}
