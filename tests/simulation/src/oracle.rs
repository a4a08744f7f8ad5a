//! Checks the invariants of the Raft log and the nodes' data as the nodes report events.
//!
//! The oracle records each committed entry as the first node to apply it reported it. It then
//! computes independently which batches take effect and what the keys must contain. It shares only
//! the batch header parser with the server.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use holdfast::server::simulation::{Batch, batch_of};
use holdfast_raft::{EntryKind, Event};

/// A value, and the positions at which it came and went.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version {
    /// The effect that made it.
    pub from: Position,
    /// What the key held from then on.
    pub value: Option<Vec<u8>>,
}

/// Where an effect stands: its entry's index, and its number in the entry. 0, 0 is before all of them.
pub type Position = (u64, u32);

/// A job that has left its queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TakenJob {
    /// The job.
    pub job: Vec<u8>,
    /// The effect that took it.
    pub position: Position,
    /// When that effect was first seen committed.
    pub at_ms: u64,
}

/// An entry, as all nodes must know it.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Known {
    term: u64,
    kind: EntryKind,
}

/// See the module.
#[derive(Debug, Default)]
pub struct Oracle {
    /// The time of the events that it sees.
    pub now_ms: u64,
    log: Vec<Known>,
    last_valid: (u64, u32, u64),
    parts: Option<(Batch, Vec<u8>)>,
    /// Per key, oldest first.
    versions: BTreeMap<Vec<u8>, Vec<Version>>,
    /// Where each value that a client made up came into being.
    made: BTreeMap<Vec<u8>, Vec<Position>>,
    /// The jobs in each queue. A version of a queue holds its first job.
    queues: BTreeMap<Vec<u8>, VecDeque<Vec<u8>>>,
    taken_jobs: Vec<TakenJob>,
    digests: BTreeMap<u64, (String, u64)>,
    /// Who led in a term.
    leaders: BTreeMap<u64, u64>,
    /// Per node: the index that it learns next, if that is known.
    next: BTreeMap<u64, Option<u64>>,
    /// Per node: the last entry it learned, if that was its own blank.
    own_blank: BTreeMap<u64, u64>,
    /// How many digests were compared with one that another node had made.
    pub compared_count: u64,
    /// How many batches did not count.
    pub void_count: u64,
    /// How many broken trunks were resolved from the log.
    pub end_marks_count: u64,
    violations: Vec<String>,
}

impl Oracle {
    /// Something is not as it must be.
    pub fn violated(&mut self, what: String) {
        self.violations.push(what);
    }

    /// All that is not as it must be.
    #[must_use]
    pub fn violations(&self) -> &[String] {
        &self.violations
    }

    /// How many entries are known to be committed.
    #[must_use]
    pub fn entries_count(&self) -> usize {
        self.log.len()
    }

    /// A node has begun anew.
    pub fn restarted(&mut self, node: u64) {
        self.next.insert(node, None);
        self.own_blank.remove(&node);
    }

    /// Where this key's versions are, oldest first; before the first it has no value.
    #[must_use]
    pub fn versions(&self, key: &[u8]) -> &[Version] {
        self.versions.get(key).map_or(&[], Vec::as_slice)
    }

    /// Every string that was ever written.
    pub fn keys(&self) -> impl Iterator<Item = &[u8]> {
        let keys = self.versions.keys().map(Vec::as_slice);
        keys.filter(|key| !self.queues.contains_key(*key))
    }

    /// The jobs that have left their queues, in log order.
    #[must_use]
    pub fn taken_jobs(&self) -> &[TakenJob] {
        &self.taken_jobs
    }

    /// Where a value that only one command writes is in the log.
    #[must_use]
    pub fn made(&self, value: &[u8]) -> &[Position] {
        self.made.get(value).map_or(&[], Vec::as_slice)
    }

    /// A node's Raft says this.
    pub fn sees(&mut self, node: u64, event: &Event) {
        match event {
            Event::Committed(entry) => {
                self.check_order(node, entry.index);
                let is_own = matches!(entry.kind, EntryKind::Blank { leader } if leader == node);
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

    /// Each node learns every entry, once, in order.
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

    /// I3: at most one leader in a term, and none before its own blank entry.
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

    /// All nodes learn the same log.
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

    /// I4: what counts of the log is one unbroken chain.
    fn judge(&mut self, index: u64, payload: &Bytes) {
        let Some(batch) = batch_of(payload) else {
            return self.violated(format!("entry {index} is no batch"));
        };
        if batch.before != self.last_valid || batch.id <= self.last_valid {
            self.parts = None;
            self.void_count += 1;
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
        let mut number = 0;
        while !rest.is_empty() {
            if let Some(after) = rest.strip_prefix(b"@") {
                rest = after.get(4..).unwrap_or_default();
                continue;
            }
            let Some((words, after)) = words_at(rest) else {
                return self.violated(format!("the effects of entry {index} are malformed"));
            };
            rest = after;
            number += 1;
            let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
            if let Err(what) = self.effect((index, number), &words) {
                self.violated(what);
            }
        }
    }

    fn now(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.versions(key).last()?.value.clone()
    }

    fn put(&mut self, at: Position, key: &[u8], value: Option<Vec<u8>>) {
        let version = Version { from: at, value };
        self.versions.entry(key.to_vec()).or_default().push(version);
    }

    /// The few effects that the clients of a simulation have.
    fn effect(&mut self, at: Position, words: &[&[u8]]) -> Result<(), String> {
        let name = words.first().copied().unwrap_or_default();
        match (name.to_ascii_uppercase().as_slice(), words) {
            (b"SET", [_, key, value]) => {
                self.made.entry(value.to_vec()).or_default().push(at);
                self.put(at, key, Some(value.to_vec()));
            }
            (b"MSET", [_, pairs @ ..]) => {
                // All keys are given one value.
                if let Some(value) = pairs.get(1) {
                    self.made.entry(value.to_vec()).or_default().push(at);
                }
                for pair in pairs.chunks(2) {
                    if let [key, value] = pair {
                        self.put(at, key, Some(value.to_vec()));
                    }
                }
            }
            (b"APPEND", [_, key, token]) => {
                self.made.entry(token.to_vec()).or_default().push(at);
                let mut value = self.now(key).unwrap_or_default();
                value.extend_from_slice(token);
                self.put(at, key, Some(value));
            }
            (b"INCR", [_, key]) => {
                let value = self.now(key).unwrap_or_else(|| b"0".to_vec());
                let text = String::from_utf8_lossy(&value).into_owned();
                let number: i64 = text.parse().map_err(|_| format!("INCR of {text}"))?;
                self.put(at, key, Some((number + 1).to_string().into_bytes()));
            }
            (b"DEL" | b"UNLINK", [_, keys @ ..]) => {
                for key in keys {
                    self.put(at, key, None);
                }
            }
            (b"RPUSH", [_, key, job]) => {
                self.made.entry(job.to_vec()).or_default().push(at);
                let queue = self.queues.entry(key.to_vec()).or_default();
                queue.push_back(job.to_vec());
                let first = queue.front().cloned();
                self.put(at, key, first);
            }
            (b"LPOP", [_, key]) => self.pop(at, key)?,
            // The record of ONCE. A second one means that a retry did not find the first.
            (b"SET", [_, key, _, b"PXAT", _]) => {
                let made = self.made.entry(key.to_vec()).or_default();
                made.push(at);
                if made.len() > 1 {
                    let key = String::from_utf8_lossy(key);
                    return Err(format!(
                        "ONCE {key} was executed more than once: at {made:?}"
                    ));
                }
            }
            (b"HOLDFAST.RESOLVED", _) => self.end_marks_count += 1,
            _ if name.starts_with(b"HOLDFAST") || name.starts_with(b"%") => {}
            _ => return Err(format!("the effect {words:?} is unknown to the oracle")),
        }
        Ok(())
    }

    fn pop(&mut self, position: Position, key: &[u8]) -> Result<(), String> {
        let queue = self.queues.entry(key.to_vec()).or_default();
        let job = queue
            .pop_front()
            .ok_or("LPOP of an empty queue is logged")?;
        let first = queue.front().cloned();
        self.put(position, key, first);
        self.taken_jobs.push(TakenJob {
            job,
            position,
            at_ms: self.now_ms,
        });
        Ok(())
    }

    /// I2, I5, I6: whoever has the same entries has the same data.
    pub fn digest(&mut self, node: u64, index: u64, digest: String) {
        match self.digests.get(&index) {
            None => {
                self.digests.insert(index, (digest, node));
            }
            Some((known, _)) if *known == digest => self.compared_count += 1,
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

/// The words of a command at the front, and what follows it.
fn words_at(bytes: &[u8]) -> Option<(Vec<Vec<u8>>, &[u8])> {
    let (count, mut rest) = number_at(bytes, b'*')?;
    let mut words = Vec::new();
    for _ in 0..count {
        let (length, after) = number_at(rest, b'$')?;
        words.push(after.get(..length)?.to_vec());
        rest = after.get(length + 2..)?;
    }
    Some((words, rest))
}

/// A line with a mark and a number.
fn number_at(bytes: &[u8], mark: u8) -> Option<(usize, &[u8])> {
    let rest = bytes.strip_prefix(&[mark])?;
    let end = rest.windows(2).position(|pair| pair == b"\r\n")?;
    let text = std::str::from_utf8(rest.get(..end)?).ok()?;
    Some((text.parse().ok()?, rest.get(end + 2..)?))
}
