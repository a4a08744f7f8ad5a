//! The history of client operations, and its checker. The history must be linearizable, no
//! acknowledged write may be lost, and no refused write may take effect. See "Gapless commit",
//! "Leader lease" and "Unknown outcomes" in `docs/internals/invariants.md`.
//!
//! The log gives the order of writes. Each command therefore has spans of log positions at which it
//! can be linearized: a write at its own position, and a read wherever the key held the value read.
//! The history of all keys is linearizable if positions can be chosen so that a command that ended
//! before another began never has the later position. Greedily choosing the earliest position, in
//! order of completion, finds such an assignment if one exists. The commands of one client must
//! also keep their order, even within a pipeline.

mod jobs;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::oracle::{Oracle, Position};

/// What a command does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Act {
    /// Sets one or several keys to a unique value.
    Write {
        /// The keys.
        keys: Vec<Vec<u8>>,
        /// The value.
        value: Vec<u8>,
    },
    /// Appends a unique token to a value.
    Append {
        /// The key.
        key: Vec<u8>,
        /// The token.
        token: Vec<u8>,
    },
    /// Adds one to a number.
    Count {
        /// The key.
        key: Vec<u8>,
    },
    /// Removes a key.
    Remove {
        /// The key.
        key: Vec<u8>,
    },
    /// Reads keys that are written together.
    Read {
        /// The keys.
        keys: Vec<Vec<u8>>,
    },
    /// Appends a unique job to a queue.
    Push {
        /// The queue.
        key: Vec<u8>,
        /// The job.
        job: Vec<u8>,
    },
    /// Takes the first job of a queue, and waits for one if it is empty.
    Pop {
        /// The queue.
        key: Vec<u8>,
        /// How long it waits.
        timeout_ms: u64,
    },
}

/// A reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    /// A status.
    Ok,
    /// A number.
    Number(i64),
    /// Values; `None` for a key without one.
    Values(Vec<Option<Vec<u8>>>),
    /// It was not executed, and never will be.
    Refused(String),
    /// It may have been executed, or may be later.
    Unknown,
}

/// One command.
#[derive(Clone)]
pub(crate) struct Operation {
    /// The client that sent it.
    pub(crate) client: usize,
    /// The node that it was sent to.
    pub(crate) node: u64,
    /// The command.
    pub(crate) act: Act,
    /// The number of the first operation of its transaction, if it is in one.
    pub(crate) transaction: Option<usize>,
    /// Whether it was sent more than once, under ONCE.
    pub(crate) is_repeated: bool,
    /// When it was first sent.
    pub(crate) began_ms: u64,
    /// When it was answered.
    pub(crate) ended_ms: u64,
    /// The reply, or `Unknown` until it arrives.
    pub(crate) answer: Answer,
}

/// A key or a value, without its padding.
fn text(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes);
    text.trim_end_matches('-').to_owned()
}

impl fmt::Display for Act {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let all = |keys: &[Vec<u8>]| text(&keys.join(&b' '));
        match self {
            Self::Write { keys, value } => write!(formatter, "{} = {}", all(keys), text(value)),
            Self::Append { key, token } => write!(formatter, "{} + {}", text(key), text(token)),
            Self::Count { key } => write!(formatter, "{} + 1", text(key)),
            Self::Remove { key } => write!(formatter, "{} removed", text(key)),
            Self::Read { keys } => write!(formatter, "{}?", all(keys)),
            Self::Push { key, job } => write!(formatter, "{} gets {}", text(key), text(job)),
            Self::Pop { key, timeout_ms } => {
                write!(formatter, "{} popped within {timeout_ms} ms", text(key))
            }
        }
    }
}

impl fmt::Debug for Operation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let act = &self.act;
        let answer = match &self.answer {
            Answer::Ok => "ok".to_owned(),
            Answer::Number(number) => number.to_string(),
            Answer::Values(values) => {
                let words = values
                    .iter()
                    .map(|value| value.as_deref().map_or("nothing".to_owned(), text));
                words.collect::<Vec<_>>().join(" ")
            }
            Answer::Refused(why) => {
                format!("refused, {}", why.split(' ').next().unwrap_or_default())
            }
            Answer::Unknown => "unknown".to_owned(),
        };
        let (client, node, began, ended) = (self.client, self.node, self.began_ms, self.ended_ms);
        write!(
            formatter,
            "[c{client} at n{node} from {began} to {ended}: {act}: {answer}]"
        )
    }
}

/// A half-open range of log positions. The end is `None` if it is unbounded.
type Span = (Position, Option<Position>);

/// Checks a history against the log, and returns the violations.
pub(crate) fn check(operations: &[Operation], oracle: &Oracle) -> Vec<String> {
    let mut wrong = Vec::new();
    let mut ended: Vec<&Operation> = Vec::new();
    for operation in operations {
        match &operation.answer {
            Answer::Unknown => {}
            Answer::Refused(_) => check_refused(operation, oracle, &mut wrong),
            _ => ended.push(operation),
        }
    }
    for (value, positions) in doubled(operations, oracle) {
        wrong.push(format!(
            "{} was executed more than once: at {positions:?}",
            String::from_utf8_lossy(&value)
        ));
    }
    ended.sort_by_key(|operation| operation.ended_ms);
    check_order(&ended, oracle, &mut wrong);
    check_counts(operations, oracle, &mut wrong);
    check_transactions(operations, oracle, &mut wrong);
    jobs::check(operations, oracle, &mut wrong);
    wrong
}

fn name_of(act: &Act) -> Option<&Vec<u8>> {
    match act {
        Act::Write { value, .. } => Some(value),
        Act::Append { token, .. } => Some(token),
        Act::Push { job, .. } => Some(job),
        Act::Count { .. } | Act::Remove { .. } | Act::Read { .. } | Act::Pop { .. } => None,
    }
}

/// A refused write must not be in the log.
fn check_refused(operation: &Operation, oracle: &Oracle, wrong: &mut Vec<String>) {
    if let Some(name) = name_of(&operation.act)
        && let Some(at) = oracle.made(name).first()
    {
        wrong.push(format!(
            "{operation:?} was refused, and is in the log at {at:?}"
        ));
    }
}

fn doubled(operations: &[Operation], oracle: &Oracle) -> BTreeMap<Vec<u8>, Vec<Position>> {
    let names = operations
        .iter()
        .filter_map(|operation| name_of(&operation.act));
    let made = names.map(|name| (name.clone(), oracle.made(name).to_vec()));
    made.filter(|(_, positions)| positions.len() > 1).collect()
}

/// Whether an answered command has an effect in the log.
fn has_effect(operation: &Operation) -> bool {
    match (&operation.act, &operation.answer) {
        (Act::Read { .. }, _) | (Act::Remove { .. }, Answer::Number(0)) => false,
        (Act::Pop { .. }, Answer::Values(values)) => values != &[None],
        _ => true,
    }
}

/// The candidate spans in which an answered command can be linearized.
fn spans(operation: &Operation, oracle: &Oracle) -> Vec<Span> {
    let exactly = |at: Position| (at, Some((at.0, at.1 + 1)));
    if let Some(name) = name_of(&operation.act) {
        return oracle.made(name).iter().copied().map(exactly).collect();
    }
    match (&operation.act, &operation.answer) {
        (Act::Pop { key, .. }, Answer::Values(values)) => match values.as_slice() {
            [Some(job)] => {
                let same = oracle.taken_jobs().iter().filter(|it| it.job == *job);
                same.map(|taken| exactly(taken.position)).collect()
            }
            // A timeout is a read of an empty queue.
            _ => spans_of(key, &None, oracle),
        },
        (Act::Count { key }, Answer::Number(number)) => {
            let value = Some(number.to_string().into_bytes());
            let versions = oracle.versions(key).iter();
            let same = versions.filter(|version| version.value == value);
            same.map(|version| exactly(version.from)).collect()
        }
        // A DEL that returned 0 is a read of a missing key. Any other matches a logged removal.
        (Act::Remove { key }, Answer::Number(0)) => spans_of(key, &None, oracle),
        (Act::Remove { key }, _) => {
            let versions = oracle.versions(key).iter();
            let removals = versions.filter(|version| version.value.is_none());
            removals.map(|version| exactly(version.from)).collect()
        }
        (Act::Read { keys }, Answer::Values(values)) => {
            match (keys.as_slice(), values.as_slice()) {
                ([key, ..], [value, ..]) if values.iter().all(|other| other == value) => {
                    spans_of(key, value, oracle)
                }
                _ => Vec::new(),
            }
        }
        _ => Vec::new(),
    }
}

/// The spans in which a key held this value.
fn spans_of(key: &[u8], value: &Option<Vec<u8>>, oracle: &Oracle) -> Vec<Span> {
    let versions = oracle.versions(key);
    let mut spans = Vec::new();
    if value.is_none() {
        spans.push(((0, 0), versions.first().map(|first| first.from)));
    }
    for (number, version) in versions.iter().enumerate() {
        if version.value == *value {
            spans.push((version.from, versions.get(number + 1).map(|next| next.from)));
        }
    }
    spans
}

fn check_order(ended: &[&Operation], oracle: &Oracle, wrong: &mut Vec<String>) {
    // Each completion time, with the highest position of any operation completed by then.
    let mut latest: Vec<(u64, Position)> = Vec::new();
    // The position of each client's last command.
    let mut own: BTreeMap<usize, Position> = BTreeMap::new();
    for operation in ended {
        let before = latest.partition_point(|(ended_ms, _)| *ended_ms < operation.began_ms);
        let floor = before
            .checked_sub(1)
            .and_then(|last| latest.get(last))
            .map_or((0, 0), |(_, at)| *at);
        let own = own.entry(operation.client).or_default();
        let floor = floor.max(*own);
        let spans = spans(operation, oracle);
        // An operation at `floor` has seen the effect there, so a later write must be past it.
        let fits = |(from, end): &&Span| match has_effect(operation) {
            true => *from > floor,
            false => end.is_none_or(|end| end > floor),
        };
        let fitting = spans
            .iter()
            .filter(fits)
            .map(|(from, _)| (*from).max(floor))
            .min();
        let Some(at) = fitting else {
            wrong.push(describe(operation, floor, &spans));
            continue;
        };
        *own = at;
        let known = latest.last().map_or((0, 0), |(_, at)| *at);
        latest.push((operation.ended_ms, known.max(at)));
    }
}

fn describe(operation: &Operation, floor: Position, spans: &[Span]) -> String {
    if spans.is_empty() {
        return format!("{operation:?} was answered, and nothing in the log explains that");
    }
    format!(
        "{operation:?} is stale: it fits {spans:?} only, but what ended before stands at {floor:?}"
    )
}

/// The writes of a transaction are all in one entry, or none is in the log.
fn check_transactions(operations: &[Operation], oracle: &Oracle, wrong: &mut Vec<String>) {
    let transactions = operations.chunk_by(|one, next| one.transaction == next.transaction);
    for transaction in transactions.filter(|it| it[0].transaction.is_some()) {
        let names = transaction.iter().filter_map(|it| name_of(&it.act));
        let entries = names.map(|name| oracle.made(name).first().map(|(index, _)| *index));
        let entries: BTreeSet<Option<u64>> = entries.collect();
        if entries.len() > 1 {
            wrong.push(format!(
                "the transaction {transaction:?} is not atomic: its writes are in {entries:?}"
            ));
        }
    }
}

/// A counter must include all acknowledged increments, and at most the unknown ones besides.
fn check_counts(operations: &[Operation], oracle: &Oracle, wrong: &mut Vec<String>) {
    let mut bounds: BTreeMap<&Vec<u8>, (u64, u64)> = BTreeMap::new();
    let mut results = BTreeSet::new();
    for operation in operations {
        if let Act::Count { key } = &operation.act {
            if let Answer::Number(number) = operation.answer
                && !results.insert((key, number))
            {
                wrong.push(format!("{operation:?} got the result of another INCR"));
            }
            let (least, most) = bounds.entry(key).or_default();
            match operation.answer {
                Answer::Refused(_) => {}
                Answer::Unknown => *most += 1,
                _ => {
                    *least += 1;
                    *most += 1;
                }
            }
        }
    }
    for (key, (least, most)) in bounds {
        let count = oracle.versions(key).len() as u64;
        if count < least || count > most {
            wrong.push(format!(
                "{} was counted {count} times, and that should be between {least} and {most}",
                String::from_utf8_lossy(key)
            ));
        }
    }
}

#[cfg(test)]
mod tests;
