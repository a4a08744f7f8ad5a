//! What is learned from all nodes while they run.

use super::*;

/// Sees all that the nodes say.
pub(super) struct Observer {
    pub(super) now_ms: u64,
    pub(super) oracle: Oracle,
    pub(super) trace: Trace,
    /// Nodes that cannot go on, and why.
    pub(super) endings: Vec<(u64, String)>,
    /// The newest membership that is committed.
    pub(super) members: Membership,
    pub(super) members_index: u64,
    /// Where each node was when its digest was last taken.
    pub(super) rested: BTreeMap<u64, u64>,
    pub(super) leaders: BTreeSet<u64>,
    pub(super) installs_count: u64,
}

impl Witness for Observer {
    fn sees(&mut self, node: u64, event: &Event) {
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
                    && entry.index >= self.members_index
                {
                    self.members = members.clone();
                    self.members_index = entry.index;
                }
            }
            Event::LeaderStarted { term } => {
                self.leaders.insert(*term);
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
        let Some(index) = core.applied_index() else {
            return;
        };
        if self.rested.get(&node) == Some(&index) {
            return;
        }
        if let Some(digest) = core.committed_digest(clients::KEYS) {
            self.rested.insert(node, index);
            self.oracle.digest(node, index, digest);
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
        self.endings.push((node, why));
    }
}
