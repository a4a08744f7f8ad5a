//! Generates client requests and encodes them as commands.
//!
//! Every value, token and job is unique, so that the log shows how often its write was applied.

use bytes::BytesMut;
use holdfast_resp::encode_command;

use super::Habit;
use crate::chance::Chance;
use crate::history::Act;

/// The hash tags of a run with shards. Each has its own copy of all keys.
pub(crate) const TAGS: &[&[u8]] = &[b"{a}", b"{b}", b"{c}", b"{d}"];

/// How often a client that roams turns to another hash tag, per hundred pipelines.
const TAG_CHANGES_PERCENT: u64 = 15;
/// The counter that only ONCE changes. No outcome stays unknown there, so its final value is exact.
const EXACT_COUNTER: u64 = 2;
/// The TTL of a ONCE record, which is longer than any run.
pub(crate) const RECORD_TTL_MS: &str = "600000";

/// A command or transaction with a single outcome.
#[derive(Clone, Debug)]
pub(crate) enum Request {
    /// One command.
    Plain(Act),
    /// Commands between MULTI and EXEC.
    Transaction(Vec<Act>),
    /// One command under ONCE, with this idempotency key.
    Once(String, Act),
}

impl Request {
    pub(super) fn acts(&self) -> &[Act] {
        match self {
            Self::Plain(act) | Self::Once(_, act) => std::slice::from_ref(act),
            Self::Transaction(acts) => acts,
        }
    }

    pub(super) const fn commands_count(&self) -> usize {
        match self {
            Self::Plain(_) | Self::Once(..) => 1,
            Self::Transaction(acts) => acts.len() + 2,
        }
    }

    pub(super) const fn is_idempotent(&self) -> bool {
        matches!(self, Self::Once(..))
    }

    pub(super) fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Plain(act) => encode_command(&words_of(act), out),
            Self::Transaction(acts) => {
                encode_command(&["MULTI"], out);
                for act in acts {
                    encode_command(&words_of(act), out);
                }
                encode_command(&["EXEC"], out);
            }
            Self::Once(key, act) => {
                let mut words = Vec::from(["ONCE", key, RECORD_TTL_MS].map(Vec::from));
                words.extend(words_of(act));
                encode_command(&words, out);
            }
        }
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
        Act::Push { key, job } => vec![word("RPUSH"), key.clone(), job.clone()],
        Act::Pop { key, timeout_ms } => {
            let seconds = format!("{}.{:03}", timeout_ms / 1000, timeout_ms % 1000);
            vec![word("BLPOP"), key.clone(), word(&seconds)]
        }
    }
}

/// The source of one client's requests.
#[derive(Debug)]
pub(super) struct Workload {
    client: usize,
    habit: Habit,
    names_count: u64,
    /// The prefix of its keys: a hash tag, or nothing without shards.
    pub(super) tag: &'static [u8],
    chance: Chance,
}

impl Workload {
    pub(super) const fn new(client: usize, habit: Habit, chance: Chance) -> Self {
        Self {
            client,
            habit,
            names_count: 0,
            tag: b"",
            chance,
        }
    }

    /// The requests that are sent together.
    pub(super) fn next_pipeline(&mut self) -> Vec<Request> {
        self.consider_tag();
        match (self.habit, self.chance.below(100)) {
            (Habit::ReadsHere | Habit::Reads, _) => vec![Request::Plain(self.read())],
            (Habit::Retries, _) => vec![self.once()],
            (Habit::Consumes, 0..20) => [self.pop(), self.append()].map(Request::Plain).into(),
            (Habit::Consumes, _) => vec![Request::Plain(self.pop())],
            (_, 0..8) => {
                // If the reply to GET is lost, it must not run again after INCR.
                let key = self.key("count", 2);
                let keys = vec![key.clone()];
                let acts = [Act::Read { keys }, Act::Count { key }];
                acts.map(Request::Plain).into()
            }
            (_, 8..28) => {
                let count = self.chance.between(2, 4);
                let request = |_| {
                    self.consider_tag();
                    self.request()
                };
                (0..count).map(request).collect()
            }
            _ => vec![self.request()],
        }
    }

    fn consider_tag(&mut self) {
        if !self.tag.is_empty()
            && matches!(self.habit, Habit::Roams | Habit::Retries)
            && self.chance.percent(TAG_CHANGES_PERCENT)
        {
            self.tag = self.chance.one_of(TAGS).unwrap_or(self.tag);
        }
    }

    fn request(&mut self) -> Request {
        if self.chance.percent(10) {
            Request::Transaction(vec![self.append(), self.act(), self.append()])
        } else {
            Request::Plain(self.act())
        }
    }

    fn once(&mut self) -> Request {
        let act = match self.chance.below(6) {
            0 => self.pop(),
            1 => self.push(),
            2 => self.append(),
            _ => Act::Count {
                key: self.tagged("count", EXACT_COUNTER),
            },
        };
        let tag = String::from_utf8_lossy(self.tag);
        Request::Once(format!("{tag}{{once}}{}", self.name()), act)
    }

    fn act(&mut self) -> Act {
        let reads_percent = if self.habit == Habit::Watches { 75 } else { 35 };
        if self.chance.percent(reads_percent) {
            return self.read();
        }
        match self.chance.below(13) {
            0 | 1 => Act::Count {
                key: self.key("count", 2),
            },
            2 | 3 => self.append(),
            4 => Act::Write {
                keys: vec![self.tagged("pair", 0), self.tagged("pair", 1)],
                value: self.name().into_bytes(),
            },
            5 => Act::Remove {
                key: self.key("register", 4),
            },
            6..=8 => self.push(),
            _ => self.set(),
        }
    }

    fn read(&mut self) -> Act {
        let keys = match self.chance.below(6) {
            0 => vec![self.key("list", 2)],
            1 => vec![self.tagged("pair", 0), self.tagged("pair", 1)],
            2 => vec![self.key("count", 3)],
            _ => vec![self.key("register", 4)],
        };
        Act::Read { keys }
    }

    fn set(&mut self) -> Act {
        let mut value = self.name().into_bytes();
        if self.chance.percent(10) {
            let padding = usize::try_from(self.chance.between(1, 6000)).unwrap_or(0);
            value.resize(value.len() + padding, b'-');
        }
        let keys = vec![self.key("register", 4)];
        Act::Write { keys, value }
    }

    fn append(&mut self) -> Act {
        Act::Append {
            key: self.key("list", 2),
            token: format!("{},", self.name()).into_bytes(),
        }
    }

    fn push(&mut self) -> Act {
        Act::Push {
            key: [self.tag, b"jobs"].concat(),
            job: self.name().into_bytes(),
        }
    }

    fn pop(&mut self) -> Act {
        Act::Pop {
            key: [self.tag, b"jobs"].concat(),
            timeout_ms: self.chance.between(10, 1500),
        }
    }

    /// A name that is unique within the run.
    fn name(&mut self) -> String {
        self.names_count += 1;
        format!("{}.{}", self.client, self.names_count)
    }

    /// One of `count` keys with this prefix.
    fn key(&mut self, prefix: &str, count: u64) -> Vec<u8> {
        let number = self.chance.below(count);
        self.tagged(prefix, number)
    }

    fn tagged(&self, prefix: &str, number: u64) -> Vec<u8> {
        [self.tag, format!("{prefix}{number}").as_bytes()].concat()
    }
}
