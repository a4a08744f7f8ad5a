//! Checks the Raft log of one database, and extracts the effects of valid batches.
//!
//! It records each committed entry as the first node to apply it reported it, and computes
//! independently which batches take effect. It shares only the batch header parser with the server.

use std::collections::BTreeMap;

use bytes::Bytes;
use holdfast::server::simulation::{Batch, batch_of};
use holdfast_raft::{Entry, EntryKind, Membership};
use holdfast_resp::read_command;

use crate::hosts::Group;
use crate::machine::Seen;
use crate::rules::{Rule, Violation};

/// A committed entry, which must be the same on all nodes.
#[derive(Debug)]
struct Known {
    term: u64,
    kind: EntryKind,
    /// When a node first saw it committed.
    seen_ms: u64,
}

/// One effect of a batch.
#[derive(Debug)]
pub(super) struct Effect {
    pub(super) database: u32,
    pub(super) words: Vec<Vec<u8>>,
}

/// The log of one database.
#[derive(Debug, Default)]
pub(crate) struct Log {
    pub(crate) group: Group,
    /// Whether it has taken the place of another. Its beginning may be unknown then, and its batches are not read.
    pub(crate) is_fork: bool,
    entries: BTreeMap<u64, Known>,
    /// The newest committed membership, and its index.
    pub(crate) members: Membership,
    pub(crate) members_index: u64,
    last_valid: (u64, u32, u64),
    parts: Option<(Batch, Vec<u8>)>,
    digests: BTreeMap<u64, (String, u64)>,
    /// The leader of each term.
    leaders: BTreeMap<u64, u64>,
    /// Per node: the next index that it must apply.
    next: BTreeMap<u64, u64>,
    /// The results that the oracle has not collected yet.
    pub(super) news: News,
}

/// The results of checking events and digests.
#[derive(Debug, Default)]
pub(super) struct News {
    pub(super) has_entry: bool,
    /// The effects of a newly committed batch.
    pub(super) effects: Vec<Effect>,
    pub(super) violations: Vec<Violation>,
}

impl Log {
    pub(super) fn new(group: Group, earlier: Option<&Self>) -> Self {
        Self {
            group,
            is_fork: earlier.is_some(),
            ..Self::default()
        }
    }

    pub(crate) fn last_index(&self) -> Option<u64> {
        self.entries.keys().next_back().copied()
    }

    /// When an entry was first seen committed.
    pub(crate) fn seen_ms(&self, index: u64) -> Option<u64> {
        self.entries.get(&index).map(|it| it.seen_ms)
    }

    /// The host that has led the latest term.
    pub(crate) fn leader(&self) -> Option<u64> {
        self.leaders.values().next_back().copied()
    }

    pub(super) fn leaders_count(&self) -> usize {
        self.leaders.len()
    }

    pub(crate) fn is_voter(&self, id: u64) -> bool {
        self.members
            .voters
            .iter()
            .any(|voters| voters.contains(&id))
    }

    fn violated(&mut self, what: String) {
        self.news.violations.push(Rule::Log.broken(what));
    }

    pub(super) fn restarted(&mut self, node: u64) {
        self.next.remove(&node);
    }

    /// Records and checks what the node with this id, on the host `node`, is told.
    pub(super) fn sees(&mut self, (node, id): (u64, u64), seen: &Seen, now_ms: u64) {
        match *seen {
            Seen::Committed(ref entry) => {
                let (index, due) = (entry.index, self.next.insert(node, entry.index + 1));
                if due.is_some_and(|due| due != index) {
                    self.violated(format!(
                        "n{node} learned entry {index}, where {due:?} was due"
                    ));
                }
                self.learn(node, entry, now_ms);
            }
            Seen::Decided(ref entry) => self.learn(node, entry, now_ms),
            Seen::Leads { term } => self.begins_to_lead((node, id), term),
            Seen::Snapshot { term, index } => {
                self.next.insert(node, index + 1);
                if self.entries.get(&index).is_some_and(|it| it.term != term) {
                    self.violated(format!("n{node} is sent a snapshot at {index} of term {term}, which the log contradicts"));
                }
            }
            Seen::KnowsLeader { .. } => {}
        }
    }

    /// Checks that a term has at most one leader, which starts only after its own blank entry.
    fn begins_to_lead(&mut self, (node, id): (u64, u64), term: u64) {
        let leader = *self.leaders.entry(term).or_insert(node);
        if leader != node {
            self.violated(format!("n{leader} and n{node} both led in term {term}"));
        }
        let last = self
            .next
            .get(&node)
            .and_then(|next| self.entries.get(&(next - 1)));
        if !last.is_some_and(|it| it.term == term && it.kind == EntryKind::Blank { leader: id }) {
            self.violated(format!(
                "n{node} began to lead in term {term}, and not behind its own blank entry"
            ));
        }
    }

    /// Records a committed entry, and checks that all nodes agree on it.
    fn learn(&mut self, node: u64, entry: &Entry, seen_ms: u64) {
        let (index, term) = (entry.index, entry.term);
        if let Some(known) = self.entries.get(&index) {
            if (known.term, &known.kind) != (term, &entry.kind) {
                self.violated(format!(
                    "n{node} learned at {index} term {term} {}, where another node learned term {} {}",
                    words_of(&entry.kind),
                    known.term,
                    words_of(&known.kind)
                ));
            }
            return;
        }
        match &entry.kind {
            _ if !self.is_fork && index != self.entries.len() as u64 => {
                self.violated(format!(
                    "n{node} learned entry {index}, and nobody has learned the one before it"
                ));
            }
            EntryKind::Normal(payload) if !self.is_fork => self.judge(index, payload),
            EntryKind::Membership(members) if index >= self.members_index => {
                (self.members, self.members_index) = (members.clone(), index);
            }
            _ => {}
        }
        self.news.has_entry = true;
        let kind = entry.kind.clone();
        self.entries.insert(
            index,
            Known {
                term,
                kind,
                seen_ms,
            },
        );
    }

    /// Accepts a batch only on top of the last valid one. See "Batch chain" in
    /// `docs/internals/invariants.md`.
    fn judge(&mut self, index: u64, payload: &Bytes) {
        let Some(batch) = batch_of(payload) else {
            return self.violated(format!("entry {index} is no batch"));
        };
        if batch.before != self.last_valid || batch.id <= self.last_valid {
            self.parts = None;

            return;
        }
        let (part, parts) = batch.part;
        let mut body = match self.parts.take() {
            None if part == 0 => Vec::new(),
            Some((before, body)) if before.id == batch.id && before.part.0 + 1 == part => body,
            _ if part == 0 => Vec::new(),
            _ => return,
        };
        body.extend_from_slice(&batch.body);
        if part + 1 < parts {
            self.parts = Some((batch, body));
            return;
        }
        self.last_valid = batch.id;
        self.execute(index, &body);
    }

    fn execute(&mut self, index: u64, body: &[u8]) {
        let mut rest = body;
        let mut database = 0;
        while !rest.is_empty() {
            if let [b'@', a, b, c, d, ref after @ ..] = *rest {
                (database, rest) = (u32::from_le_bytes([a, b, c, d]), after);
                continue;
            }
            let Some((words, after)) = words_at(rest) else {
                return self.violated(format!("the effects of entry {index} are malformed"));
            };
            rest = after;
            self.news.effects.push(Effect { database, words });
        }
    }

    /// Checks that nodes at the same log index have the same data. See "Deterministic effects" and
    /// "Logical digest" in `docs/internals/invariants.md`.
    pub(super) fn digest(&mut self, node: u64, index: u64, digest: String) {
        let (known, other) = self.digests.entry(index).or_insert((digest.clone(), node));
        if *known != digest {
            let what = format!(
                "at entry {index} n{node} has the digest {digest}, and n{other} had {known}"
            );
            self.news.violations.push(Rule::Digest.broken(what));
        }
    }
}

fn words_of(kind: &EntryKind) -> String {
    match kind {
        EntryKind::Normal(payload) => match batch_of(payload) {
            Some(batch) => format!("batch {:?} behind {:?}", batch.id, batch.before),
            None => "no batch".to_owned(),
        },
        EntryKind::Blank { leader } => format!("blank of node {leader}"),
        EntryKind::Membership(membership) => format!("voters {:?}", membership.voters),
    }
}

/// Parses one RESP command. Returns its arguments and the remaining input.
fn words_at(bytes: &[u8]) -> Option<(Vec<Vec<u8>>, &[u8])> {
    let mut words = Vec::new();
    let size = read_command(bytes, &mut words).ok()?;
    let words = words.into_iter().map(<[u8]>::to_vec).collect();
    Some((words, &bytes[size..]))
}
