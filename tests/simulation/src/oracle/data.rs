//! What the keys must contain, according to the effects in the logs.

use std::collections::{BTreeMap, VecDeque};

use holdfast_formats::Element;
use holdfast_formats::rdb::{self, Part, Refused, ValueSink};

/// A value of a key, and the position at which it was written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Version {
    /// The effect that made it.
    pub(crate) from: Position,
    /// What the key held from then on.
    pub(crate) value: Option<Vec<u8>>,
}

/// The position of an effect: its entry's number among the committed entries of all groups, and its
/// number within the entry. With one group, the former is the log index. (0, 0) precedes all
/// effects.
pub(crate) type Position = (u64, u32);

/// A job that has left its queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TakenJob {
    /// The job.
    pub(crate) job: Vec<u8>,
    /// The effect that took it.
    pub(crate) position: Position,
    /// When that effect was first seen committed.
    pub(crate) at_ms: u64,
}

/// The keys that exist, each with its string or the jobs of its queue.
pub(super) type Contents<'a> = BTreeMap<&'a [u8], Vec<&'a [u8]>>;

/// Keys, and all values that they have had.
#[derive(Debug, Default)]
pub(super) struct Data {
    /// Per key, oldest first.
    versions: BTreeMap<Vec<u8>, Vec<Version>>,
    /// The positions at which each unique value was written.
    made: BTreeMap<Vec<u8>, Vec<Position>>,
    /// The jobs in each queue. A version of a queue holds its first job.
    queues: BTreeMap<Vec<u8>, VecDeque<Vec<u8>>>,
    /// The records of ONCE, which are the only keys here with a TTL.
    records: BTreeMap<Vec<u8>, Vec<u8>>,
    /// Per key: the new value in each of its change stream entries.
    captured: BTreeMap<Vec<u8>, Vec<Version>>,
    pub(super) taken_jobs: Vec<TakenJob>,
}

impl Data {
    pub(super) fn versions(&self, key: &[u8]) -> &[Version] {
        self.versions.get(key).map_or(&[], Vec::as_slice)
    }

    pub(super) fn captured(&self, key: &[u8]) -> &[Version] {
        self.captured.get(key).map_or(&[], Vec::as_slice)
    }

    /// Every string key that was ever written.
    pub(super) fn keys(&self) -> impl Iterator<Item = &[u8]> {
        let keys = self.versions.keys().map(Vec::as_slice);
        keys.filter(|key| !self.queues.contains_key(*key))
    }

    pub(super) fn made(&self, value: &[u8]) -> &[Position] {
        self.made.get(value).map_or(&[], Vec::as_slice)
    }

    /// What the chosen keys hold now.
    pub(super) fn contents(&self, is_chosen: impl Fn(&[u8]) -> bool) -> Contents<'_> {
        let value = |key| self.versions(key).last()?.value.as_deref();
        let strings = self.keys().map(|key| (key, Vec::from_iter(value(key))));
        let records = self.records.iter();
        let records = records.map(|(key, record)| (key.as_slice(), vec![record.as_slice()]));
        let queues = self.queues.iter();
        let queues =
            queues.map(|(key, jobs)| (key.as_slice(), jobs.iter().map(Vec::as_slice).collect()));
        let all = strings.chain(records).chain(queues);
        all.filter(|(key, value)| !value.is_empty() && is_chosen(key))
            .collect()
    }

    fn now(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.versions(key).last()?.value.clone()
    }

    fn put(&mut self, at: Position, key: &[u8], value: Option<Vec<u8>>) {
        let version = Version { from: at, value };
        self.versions.entry(key.to_vec()).or_default().push(version);
    }

    /// Applies an effect. Supports only those that the simulated workload produces.
    pub(super) fn apply(
        &mut self,
        at: Position,
        now_ms: u64,
        words: &[&[u8]],
    ) -> Result<(), String> {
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
            (b"INCR", [_, key]) => self.add(at, key, 1)?,
            (b"INCRBY", [_, key, amount]) => self.add(at, key, integer(amount)?)?,
            (b"DECRBY", [_, key, amount]) => self.add(at, key, -integer(amount)?)?,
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
            (b"LPOP", [_, key]) => self.pop(at, now_ms, key)?,
            // The record of ONCE. A second one means that a retry did not find the first.
            (b"SET", [_, key, record, b"PXAT", _]) => {
                self.records.insert(key.to_vec(), record.to_vec());
                let made = self.made.entry(key.to_vec()).or_default();
                made.push(at);
                if made.len() > 1 {
                    let key = String::from_utf8_lossy(key);
                    return Err(format!(
                        "ONCE {key} was executed more than once: at {made:?}"
                    ));
                }
            }
            (b"RESTORE", [_, key, expires, payload, ..]) => {
                self.restore(at, key, expires, payload)?;
            }
            // These create and fill the change stream, which is the only stream.
            (b"XGROUP", _) => {}
            (b"XADD", [_, _, _, b"op", b"put", b"key", key, .., b"new", value]) => {
                let value = Some(value.to_vec());
                let captured = self.captured.entry(key.to_vec()).or_default();
                captured.push(Version { from: at, value });
            }
            _ => {
                return Err(format!(
                    "the oracle does not know the effect {}; a plan's own keys begin with `far`",
                    words.join(&b' ').escape_ascii()
                ));
            }
        }
        Ok(())
    }

    fn add(&mut self, at: Position, key: &[u8], amount: i64) -> Result<(), String> {
        let before = self.now(key).map_or(Ok(0), |value| integer(&value))?;
        self.put(at, key, Some((before + amount).to_string().into_bytes()));
        Ok(())
    }

    fn pop(&mut self, position: Position, at_ms: u64, key: &[u8]) -> Result<(), String> {
        let queue = self.queues.entry(key.to_vec()).or_default();
        let job = queue
            .pop_front()
            .ok_or("LPOP of an empty queue is logged")?;
        let first = queue.front().cloned();
        self.put(position, key, first);
        self.taken_jobs.push(TakenJob {
            job,
            position,
            at_ms,
        });
        Ok(())
    }

    fn restore(
        &mut self,
        at: Position,
        key: &[u8],
        expires: &[u8],
        payload: &[u8],
    ) -> Result<(), String> {
        let mut value = Restored::default();
        rdb::restore(payload, &mut value).map_err(|error| format!("RESTORE fails: {error}"))?;
        match value.string {
            Some(record) if expires != b"0" => {
                self.records.insert(key.to_vec(), record);
            }
            Some(string) => self.put(at, key, Some(string)),
            None => {
                self.put(at, key, value.jobs.front().cloned());
                self.queues.insert(key.to_vec(), value.jobs);
            }
        }
        Ok(())
    }
}

fn integer(bytes: &[u8]) -> Result<i64, String> {
    let text = String::from_utf8_lossy(bytes);
    text.parse().map_err(|_| format!("{text} is no integer"))
}

/// The keys of an effect.
pub(super) fn keys_of<'a>(words: &[&'a [u8]]) -> Vec<&'a [u8]> {
    let Some((name, arguments)) = words.split_first() else {
        return Vec::new();
    };
    let arguments = arguments.iter().copied();
    match name.to_ascii_uppercase().as_slice() {
        b"MSET" => arguments.step_by(2).collect(),
        b"DEL" | b"UNLINK" => arguments.collect(),
        b"PFDEBUG" | b"XGROUP" => arguments.skip(1).take(1).collect(),
        _ => arguments.take(1).collect(),
    }
}

/// The value in a DUMP payload.
#[derive(Debug, Default)]
struct Restored {
    string: Option<Vec<u8>>,
    jobs: VecDeque<Vec<u8>>,
}

impl ValueSink for Restored {
    fn part(&mut self, part: Part<'_>) -> Result<(), Refused> {
        match part {
            Part::String(string) => self.string = Some(string.to_vec()),
            Part::ListElement(job) => self.jobs.push_back(job.to_vec()),
            Part::ListPacked(jobs) => self.jobs.extend(jobs.iter().map(Element::to_vec)),
            _ => return Err(Refused("clients write only strings and lists")),
        }
        Ok(())
    }
}
