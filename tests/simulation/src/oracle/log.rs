//! Checks the Raft log of one database, and extracts the effects of valid batches.
//!
//! It records each committed entry as the first node to apply it reported it, and computes
//! independently which batches take effect. It shares only the batch header parser with the server.

use std::collections::BTreeMap;
use std::ops::RangeBounds;
use std::rc::Rc;

use bytes::Bytes;
use holdfast::server::simulation::{Batch, batch_of};
use holdfast_engine::batch::BatchHeader;
use holdfast_raft::{Entry, EntryKind, Membership};
use holdfast_resp::read_command;

use super::Database;
use crate::hosts::Group;
use crate::machine::Seen;
use crate::rules::{Rule, Violation};

/// A committed entry, which must be the same on all nodes.
#[derive(Debug)]
pub(crate) struct Committed {
    pub(crate) index: u64,
    term: u64,
    kind: EntryKind,
    /// The effects of the valid batch that it completes, if any, and the leader's time at its end.
    pub(crate) effects: Vec<Effect>,
    pub(crate) time_ms: i64,
}

/// One effect of a batch.
#[derive(Debug)]
pub(crate) struct Effect {
    pub(crate) database: u32,
    /// A command in RESP.
    pub(super) bytes: Vec<u8>,
}

/// Where a database comes from that has taken the place of another.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Origin {
    pub(crate) database: Database,
    /// It must have that one's entries before this index.
    pub(crate) kept_end: u64,
}

/// The log of one database.
#[derive(Debug, Default)]
pub(crate) struct Log {
    pub(crate) group: Group,
    /// The world's time of its first event.
    pub(super) began_ms: u64,
    /// Whether it has taken the place of another.
    pub(crate) is_fork: bool,
    /// The entries of that one, while it has them all, and how many it must have.
    inherited: (Vec<Rc<Committed>>, u64),
    entries: Vec<Rc<Committed>>,
    /// The newest committed membership, and its index.
    pub(crate) members: Membership,
    pub(crate) members_index: u64,
    last_valid: (u64, u32, u64),
    parts: Option<(Batch, Vec<u8>)>,
    /// The leader of each term.
    leaders: BTreeMap<u64, u64>,
    /// Per node: the next index that it must apply.
    next: BTreeMap<u64, u64>,
    /// The results that the oracle has not collected yet.
    pub(super) news: News,
}

/// The results of checking events.
#[derive(Debug, Default)]
pub(super) struct News {
    pub(super) entries: Vec<Rc<Committed>>,
    pub(super) violations: Vec<Violation>,
}

impl Effect {
    pub(crate) fn words(&self) -> Vec<&[u8]> {
        let mut words = Vec::new();
        read_command(&self.bytes, &mut words).expect("it was parsed before");
        words
    }
}

impl Log {
    pub(super) fn new(group: Group) -> Self {
        Self {
            group,
            ..Self::default()
        }
    }

    /// A log that begins with this one's entries before `first`, which its node has in a snapshot.
    pub(super) fn fork(&self, origin: Origin, first: u64) -> Self {
        let mut log = Self {
            is_fork: true,
            inherited: (self.entries.clone(), origin.kept_end),
            ..Self::new(self.group)
        };
        for entry in self.committed(..first) {
            log.append(entry.term, &entry.kind);
        }
        log
    }

    pub(crate) fn last_index(&self) -> Option<u64> {
        self.entries.last().map(|it| it.index)
    }

    pub(crate) fn term_of(&self, index: u64) -> Option<u64> {
        self.entries.get(index as usize).map(|it| it.term)
    }

    pub(crate) fn entry(&self, index: u64) -> Option<&Committed> {
        self.entries.get(index as usize).map(Rc::as_ref)
    }

    pub(super) fn committed(
        &self,
        indexes: impl RangeBounds<u64>,
    ) -> impl Iterator<Item = &Committed> {
        let entries = self.entries.iter().map(Rc::as_ref);
        entries.filter(move |it| indexes.contains(&it.index))
    }

    /// Whether this index was committed before, or this very entry in the log that it comes from.
    pub(crate) fn has_known(&self, entry: &Entry) -> bool {
        self.term_of(entry.index).is_some() || self.inherits(entry)
    }

    fn inherits(&self, entry: &Entry) -> bool {
        let inherited = self.inherited.0.get(entry.index as usize);
        inherited.is_some_and(|it| (it.term, &it.kind) == (entry.term, &entry.kind))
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
    pub(super) fn sees(&mut self, (node, id): (u64, u64), seen: &Seen) {
        match *seen {
            Seen::Committed(ref entry) => {
                let (index, due) = (entry.index, self.next.insert(node, entry.index + 1));
                if due.is_some_and(|due| due != index) {
                    self.violated(format!(
                        "n{node} learned entry {index}, where {due:?} was due"
                    ));
                }
                self.learn(node, entry);
            }
            Seen::Decided(ref entry) => self.learn(node, entry),
            Seen::Leads { term } => self.begins_to_lead((node, id), term),
            Seen::Snapshot { term, index } => {
                self.next.insert(node, index + 1);
                if self.term_of(index).is_some_and(|it| it != term) {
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
            .and_then(|next| self.entries.get(*next as usize - 1));
        if !last.is_some_and(|it| it.term == term && it.kind == EntryKind::Blank { leader: id }) {
            self.violated(format!(
                "n{node} began to lead in term {term}, and not behind its own blank entry"
            ));
        }
    }

    /// Records a committed entry, and checks that all nodes agree on it.
    fn learn(&mut self, node: u64, entry: &Entry) {
        let (index, term) = (entry.index, entry.term);
        if let Some(known) = self.entries.get(index as usize) {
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
        if index != self.entries.len() as u64 {
            return self.violated(format!(
                "n{node} learned entry {index}, and nobody has learned the one before it"
            ));
        }
        if !self.inherits(entry) {
            let (_, kept_end) = std::mem::take(&mut self.inherited);
            if index < kept_end {
                let last = kept_end - 1;
                let what = format!(
                    "n{node} has dropped the committed entries {index} to {last}, which its files had intact"
                );
                self.news.violations.push(Rule::LostWrite.broken(what));
            }
        }
        self.append(term, &entry.kind);
    }

    fn append(&mut self, term: u64, kind: &EntryKind) {
        let mut entry = Committed {
            index: self.entries.len() as u64,
            term,
            kind: kind.clone(),
            effects: Vec::new(),
            time_ms: 0,
        };
        match kind {
            EntryKind::Normal(payload) => match self.effects_of(payload) {
                Ok(effects) => {
                    entry.effects = effects;
                    entry.time_ms = BatchHeader::decode(payload).map_or(0, |it| it.0.time_ms);
                }
                Err(what) => self.violated(format!("entry {} {what}", entry.index)),
            },
            EntryKind::Membership(members) => {
                (self.members, self.members_index) = (members.clone(), entry.index);
            }
            EntryKind::Blank { .. } => {}
        }
        let entry = Rc::new(entry);
        self.news.entries.push(Rc::clone(&entry));
        self.entries.push(entry);
    }

    /// Accepts a batch only on top of the last valid one. See "Batch chain" in
    /// `docs/internals/invariants.md`.
    fn effects_of(&mut self, payload: &Bytes) -> Result<Vec<Effect>, &'static str> {
        let (batch, earlier) = (batch_of(payload).ok_or("is no batch")?, self.parts.take());
        if batch.before != self.last_valid || batch.id <= self.last_valid {
            return Ok(Vec::new());
        }
        let (part, parts) = batch.part;
        let mut body = match earlier {
            _ if part == 0 => Vec::new(),
            Some((before, body)) if before.id == batch.id && before.part.0 + 1 == part => body,
            _ => return Ok(Vec::new()),
        };
        body.extend_from_slice(&batch.body);
        if part + 1 < parts {
            self.parts = Some((batch, body));
            return Ok(Vec::new());
        }
        self.last_valid = batch.id;
        effects_in(&body).ok_or("has malformed effects")
    }
}

pub(crate) fn effects_in(body: &[u8]) -> Option<Vec<Effect>> {
    let (mut rest, mut database, mut effects) = (body, 0, Vec::new());
    while !rest.is_empty() {
        if let [b'@', a, b, c, d, ref after @ ..] = *rest {
            (database, rest) = (u32::from_le_bytes([a, b, c, d]), after);
            continue;
        }
        let size = read_command(rest, &mut Vec::new()).ok()?;
        let bytes = rest.split_off(..size)?.to_vec();
        effects.push(Effect { database, bytes });
    }
    Some(effects)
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
