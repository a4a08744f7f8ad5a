//! The clients: what they ask for, and how they take what they are told.
//!
//! A client sends its next commands once those before are answered. It goes to another node when it is refused, and believes
//! that it does not know what became of a command when its connection ends, or nothing comes for long.

use std::collections::VecDeque;

use holdfast::server::simulation::Received;

use crate::chance::Chance;
use crate::history::{Act, Answer, Operation};
use crate::machine::Command;

/// All keys that clients have.
pub const KEYS: &[&[u8]] = &[
    b"register0",
    b"register1",
    b"register2",
    b"register3",
    b"list0",
    b"list1",
    b"pair0",
    b"pair1",
    b"count0",
    b"count1",
    b"last",
];

/// After this a client gives up waiting.
const PATIENCE_MS: u64 = 3000;

/// How a client behaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Habit {
    /// It goes where it is served.
    Roams,
    /// It stays at one node, and reads most of the time: where a stale reply would be seen.
    Watches,
    /// It stays at one node and reads only, from that very node, whoever leads.
    ReadsHere,
}

/// See the module.
#[derive(Debug)]
pub struct Client {
    number: usize,
    habit: Habit,
    node: u64,
    session: u64,
    /// Operations that are not answered, oldest first.
    owed: VecDeque<usize>,
    waits_since_ms: u64,
    input: Vec<u8>,
    next_ms: u64,
    pause_ms: (u64, u64),
    chance: Chance,
    made_count: u64,
    /// Its last command was.
    is_refused: bool,
}

/// What a client sends.
#[derive(Debug)]
pub struct Sent {
    /// To which node.
    pub node: u64,
    /// The commands, in order.
    pub commands: Vec<Command>,
}

impl Client {
    /// A client at this node.
    #[must_use]
    pub fn new(
        number: usize,
        habit: Habit,
        node: u64,
        pause_ms: (u64, u64),
        chance: Chance,
    ) -> Self {
        Self {
            number,
            habit,
            node,
            session: number as u64 + 1,
            owed: VecDeque::new(),
            waits_since_ms: 0,
            input: Vec::new(),
            next_ms: 0,
            pause_ms,
            chance,
            made_count: 0,
            is_refused: false,
        }
    }

    /// Its node and its session.
    #[must_use]
    pub const fn place(&self) -> (u64, u64) {
        (self.node, self.session)
    }

    /// Whether it waits for nothing.
    #[must_use]
    pub fn rests(&self) -> bool {
        self.owed.is_empty()
    }

    /// What it sends now, if anything. What it asks for is added to `operations`.
    pub fn send(
        &mut self,
        now_ms: u64,
        nodes: &[u64],
        operations: &mut Vec<Operation>,
    ) -> Option<Sent> {
        if !self.owed.is_empty() || now_ms < self.next_ms {
            return None;
        }
        if !nodes.contains(&self.node) {
            self.hang_up();
            if self.habit != Habit::Roams {
                return None;
            }
            self.node = self.chance.one_of(nodes)?;
        }
        self.next_ms = now_ms + self.chance.between(self.pause_ms.0, self.pause_ms.1);
        let count = if self.habit != Habit::ReadsHere && self.chance.percent(20) {
            self.chance.between(2, 4)
        } else {
            1
        };
        let acts: Vec<Act> = (0..count).map(|_| self.choose()).collect();
        let commands = acts
            .into_iter()
            .map(|act| self.ask(now_ms, act, operations))
            .collect();
        Some(Sent {
            node: self.node,
            commands,
        })
    }

    /// Notes an operation; returns the command for it.
    pub fn ask(&mut self, now_ms: u64, act: Act, operations: &mut Vec<Operation>) -> Command {
        self.owed.push_back(operations.len());
        self.waits_since_ms = now_ms;
        let command = Command {
            session: self.session,
            words: words_of(&act),
            reads_here: self.habit == Habit::ReadsHere,
        };
        operations.push(Operation {
            client: self.number,
            node: self.node,
            act,
            began_ms: now_ms,
            ended_ms: u64::MAX,
            answer: Answer::Unknown,
        });
        command
    }

    /// It sends nothing before this.
    pub fn rest_until(&mut self, until_ms: u64) {
        self.next_ms = self.next_ms.max(until_ms);
    }

    /// Where it is said to be served: it goes there, if it was refused where it is.
    pub fn prefer(&mut self, nodes: &[u64]) {
        if self.is_refused
            && self.owed.is_empty()
            && self.habit == Habit::Roams
            && let Some(node) = self.chance.one_of(nodes)
        {
            self.is_refused = false;
            self.node = node;
        }
    }

    /// Goes to this node.
    pub fn go_to(&mut self, node: u64) {
        self.hang_up();
        self.node = node;
    }

    fn choose(&mut self) -> Act {
        let reads = match self.habit {
            Habit::Roams => 35,
            Habit::Watches => 75,
            Habit::ReadsHere => 100,
        };
        let key = |name: &str, number: u64| format!("{name}{number}").into_bytes();
        let register = self.chance.below(4);
        if self.chance.percent(reads) {
            let keys = match self.chance.below(6) {
                0 => vec![key("list", self.chance.below(2))],
                1 => vec![key("pair", 0), key("pair", 1)],
                2 => vec![key("count", self.chance.below(2))],
                _ => vec![key("register", register)],
            };
            return Act::Read { keys };
        }
        self.made_count += 1;
        let name = format!("{}.{}", self.number, self.made_count);
        match self.chance.below(10) {
            0 | 1 => Act::Count {
                key: key("count", self.chance.below(2)),
            },
            2 | 3 => Act::Append {
                key: key("list", self.chance.below(2)),
                token: format!("{name},").into_bytes(),
            },
            4 => Act::Write {
                keys: vec![key("pair", 0), key("pair", 1)],
                value: name.into_bytes(),
            },
            5 => Act::Remove {
                key: key("register", register),
            },
            _ => {
                let mut value = name.into_bytes();
                if self.chance.percent(10) {
                    let length =
                        value.len() + 1 + usize::try_from(self.chance.below(6000)).unwrap_or(0);
                    value.resize(length, b'-');
                }
                Act::Write {
                    keys: vec![key("register", register)],
                    value,
                }
            }
        }
    }

    /// Takes what came; returns the operations that are answered now. An error is an answer that no server may give.
    ///
    /// # Errors
    /// See there.
    pub fn take(
        &mut self,
        now_ms: u64,
        received: &Received,
        operations: &mut [Operation],
    ) -> Result<Vec<usize>, String> {
        let mut answered = Vec::new();
        self.input.extend_from_slice(&received.bytes);
        while let Some((answer, rest)) = answer_at(&self.input)? {
            let consumed = self.input.len() - rest;
            self.input.drain(..consumed);
            let Some(number) = self.owed.pop_front() else {
                return Err(format!("{answer:?} answers nothing"));
            };
            self.is_refused |= matches!(answer, Answer::Refused(_));
            if let Some(operation) = operations.get_mut(number) {
                operation.answer = answer;
                operation.ended_ms = now_ms;
            }
            answered.push(number);
        }
        if received.ended {
            self.hang_up();
        }
        Ok(answered)
    }

    /// Whether it has waited for too long.
    #[must_use]
    pub fn is_impatient(&self, now_ms: u64) -> bool {
        !self.owed.is_empty() && now_ms > self.waits_since_ms + PATIENCE_MS
    }

    /// Gives the connection up: what is not answered stays unknown.
    pub fn hang_up(&mut self) {
        self.owed.clear();
        self.input.clear();
        self.session += 1000;
    }
}

fn words_of(act: &Act) -> Vec<Vec<u8>> {
    let word = |text: &str| text.as_bytes().to_vec();
    match act {
        Act::Write { keys, value } => match keys.as_slice() {
            [key] => vec![word("SET"), key.clone(), value.clone()],
            keys => {
                let pairs = keys.iter().flat_map(|key| [key.clone(), value.clone()]);
                std::iter::once(word("MSET")).chain(pairs).collect()
            }
        },
        Act::Append { key, token } => vec![word("APPEND"), key.clone(), token.clone()],
        Act::Count { key } => vec![word("INCR"), key.clone()],
        Act::Remove { key } => vec![word("DEL"), key.clone()],
        Act::Read { keys } => match keys.as_slice() {
            [key] => vec![word("GET"), key.clone()],
            keys => std::iter::once(word("MGET"))
                .chain(keys.iter().cloned())
                .collect(),
        },
    }
}

/// The answer at the front of what was received, and how many bytes follow it; `None` if it is not all there.
fn answer_at(bytes: &[u8]) -> Result<Option<(Answer, usize)>, String> {
    let Some((line, rest)) = line_at(bytes) else {
        return Ok(None);
    };
    let Some((mark, text)) = line.split_at_checked(1) else {
        return Err("an empty line".to_owned());
    };
    let text = String::from_utf8_lossy(text).into_owned();
    match mark {
        b"+" => Ok(Some((Answer::Ok, rest.len()))),
        b":" => {
            let number = text.parse().map_err(|_| format!("the number {text}"))?;
            Ok(Some((Answer::Number(number), rest.len())))
        }
        b"-" if text.starts_with("UNKNOWN") => Ok(Some((Answer::Unknown, rest.len()))),
        b"-" if text.starts_with("CLUSTERDOWN") || text.starts_with("LOADING") => {
            Ok(Some((Answer::Refused(text), rest.len())))
        }
        b"$" => Ok(value_at(bytes).map(|(value, rest)| (Answer::Values(vec![value]), rest.len()))),
        b"*" => {
            let mut values = Vec::new();
            let mut rest = rest;
            for _ in 0..text.parse().unwrap_or(0) {
                let Some((value, after)) = value_at(rest) else {
                    return Ok(None);
                };
                values.push(value);
                rest = after;
            }
            Ok(Some((Answer::Values(values), rest.len())))
        }
        _ => Err(format!("the reply {:?}", String::from_utf8_lossy(line))),
    }
}

fn line_at(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let end = bytes.windows(2).position(|pair| pair == b"\r\n")?;
    Some((bytes.get(..end)?, bytes.get(end + 2..)?))
}

fn value_at(bytes: &[u8]) -> Option<(Option<Vec<u8>>, &[u8])> {
    let (line, rest) = line_at(bytes)?;
    let length = std::str::from_utf8(line.get(1..)?).ok()?;
    if length == "-1" {
        return Some((None, rest));
    }
    let length: usize = length.parse().ok()?;
    let value = rest.get(..length)?.to_vec();
    Some((Some(value), rest.get(length + 2..)?))
}
