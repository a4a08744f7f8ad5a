//! Checks the Raft log of one group, and extracts the effects of valid batches.
//!
//! It records each committed entry as the first node to apply it reported it, and computes
//! independently which batches take effect. It shares only the batch header parser with the server.

use std::collections::BTreeMap;

use bytes::Bytes;
use holdfast::server::simulation::{Batch, batch_of};
use holdfast_raft::{EntryKind, Event};
use holdfast_resp::read_command;

use crate::hosts::member_of;

/// A committed entry, which must be the same on all nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Known {
    term: u64,
    kind: EntryKind,
}

/// One effect of a batch.
#[derive(Debug)]
pub(super) struct Effect {
    pub(super) database: u32,
    pub(super) words: Vec<Vec<u8>>,
}

/// The log of one group.
#[derive(Debug, Default)]
pub(super) struct Log {
    log: Vec<Known>,
    last_valid: (u64, u32, u64),
    parts: Option<(Batch, Vec<u8>)>,
    digests: BTreeMap<u64, (String, u64)>,
    /// The leader of each term.
    leaders: BTreeMap<u64, u64>,
    /// Per node: the next index that it must apply, if known.
    next: BTreeMap<u64, Option<u64>>,
    /// Per node: the term of its last applied entry, if that was its own blank entry.
    own_blank: BTreeMap<u64, u64>,
    /// The results that the oracle has not collected yet.
    pub(super) news: News,
}

/// The results of checking events and digests.
#[derive(Debug, Default)]
pub(super) struct News {
    /// The effects of a newly committed batch.
    pub(super) effects: Vec<Effect>,
    pub(super) void_count: u64,
    pub(super) compared_count: u64,
    pub(super) violations: Vec<String>,
}

impl Log {
    fn violated(&mut self, what: String) {
        self.news.violations.push(what);
    }

    pub(super) const fn entries_count(&self) -> usize {
        self.log.len()
    }

    pub(super) fn restarted(&mut self, node: u64) {
        self.next.insert(node, None);
        self.own_blank.remove(&node);
    }

    /// Records and checks a node's Raft event.
    pub(super) fn sees(&mut self, node: u64, event: &Event) {
        match event {
            Event::Committed(entry) => {
                self.check_order(node, entry.index);
                let is_own =
                    matches!(entry.kind, EntryKind::Blank { leader } if leader == member_of(node));
                if is_own {
                    self.own_blank.insert(node, entry.term);
                } else {
                    self.own_blank.remove(&node);
                }
                let known = Known {
                    term: entry.term,
                    kind: entry.kind.clone(),
                };
                self.learn(node, entry.index, known);
            }
            Event::LeaderStarted { term } => self.begins_to_lead(node, *term),
            Event::Install { position, .. } => {
                self.next.insert(node, Some(position.index + 1));
                self.own_blank.remove(&node);
                let term = self.term_of(position.index);
                if term.is_some_and(|term| term != position.term) {
                    let what = format!(
                        "node {node} is sent a snapshot at {} of term {}, where the log has term {term:?}",
                        position.index, position.term
                    );
                    self.violated(what);
                }
            }
            _ => {}
        }
    }

    fn term_of(&self, index: u64) -> Option<u64> {
        let index = usize::try_from(index).ok()?;
        self.log.get(index).map(|known| known.term)
    }

    /// Checks that a node applies every entry once, in order.
    fn check_order(&mut self, node: u64, index: u64) {
        let next = self.next.entry(node).or_default();
        let expected = *next;
        *next = Some(index + 1);
        if expected.is_some_and(|expected| expected != index) {
            self.violated(format!(
                "node {node} learned entry {index}, where {expected:?} was due"
            ));
        }
    }

    /// Checks that a term has at most one leader, which starts only after its own blank entry.
    fn begins_to_lead(&mut self, node: u64, term: u64) {
        let leader = *self.leaders.entry(term).or_insert(node);
        if leader != node {
            self.violated(format!("nodes {leader} and {node} both led in term {term}"));
        }
        if self.own_blank.get(&node) != Some(&term) {
            self.violated(format!(
                "node {node} began to lead in term {term}, and not behind its own blank entry"
            ));
        }
    }

    /// Records a committed entry, and checks that all nodes agree on it.
    fn learn(&mut self, node: u64, index: u64, entry: Known) {
        let at = usize::try_from(index).unwrap_or(usize::MAX);
        match self.log.get(at) {
            Some(known) if *known == entry => {}
            Some(known) => {
                let what = format!(
                    "node {node} learned at {index} term {} {}, where another node learned term {} {}",
                    entry.term,
                    words_of(&entry.kind),
                    known.term,
                    words_of(&known.kind)
                );
                self.violated(what);
            }
            None if at == self.log.len() => {
                if let EntryKind::Normal(payload) = &entry.kind {
                    self.judge(index, payload);
                }
                self.log.push(entry);
            }
            None => self.violated(format!(
                "node {node} learned entry {index}, and nobody has learned those from {} on",
                self.log.len()
            )),
        }
    }

    /// Accepts a batch only on top of the last valid one. See "Batch chain" in
    /// `docs/internals/invariants.md`.
    fn judge(&mut self, index: u64, payload: &Bytes) {
        let Some(batch) = batch_of(payload) else {
            return self.violated(format!("entry {index} is no batch"));
        };
        if batch.before != self.last_valid || batch.id <= self.last_valid {
            self.parts = None;
            self.news.void_count += 1;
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
        match self.digests.get(&index) {
            None => {
                self.digests.insert(index, (digest, node));
            }
            Some((known, _)) if *known == digest => self.news.compared_count += 1,
            Some((known, other)) => {
                let what = format!(
                    "at entry {index} node {node} has the digest {digest}, node {other} had {known}"
                );
                self.violated(what);
            }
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
