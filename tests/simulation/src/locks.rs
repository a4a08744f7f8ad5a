//! The lock workload: locks and ONCE records that clients of all nodes keep trying to take.
//!
//! Each is judged in the world's time. It must last its TTL, whatever the wall clocks show and
//! whoever leads.

use std::collections::BTreeMap;

use crate::chance::Chance;
use crate::clients::{Console, PATIENCE_MS, Reply};
use crate::machine::Machine;
use crate::sessions::PREFIX;

pub(crate) const TTL_MS: u64 = 6000;
/// A slew that changes its direction takes a tenth. The rest is for the delay of handshakes, and for
/// the distances that nodes saved before they went down.
const LIFE_MS_MIN: u64 = TTL_MS * 9 / 10 - 500;
const LIFE_MS_MAX: u64 = TTL_MS * 111 / 100 + 1000;
/// How long a lock is tried.
pub(crate) const TRYING_MS: u64 = LIFE_MS_MAX + 1500;
const TRY_INTERVAL_MS: u64 = 60;

/// A point of a run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Moment {
    pub(crate) ms: u64,
    /// How often time may have passed that no node could measure.
    pub(crate) gaps_count: u64,
}

/// One attempt to take a lock.
#[derive(Debug)]
struct Call {
    node: u64,
    began: Moment,
    /// When it was answered, and who held the lock then.
    answer: Option<(Moment, String)>,
}

/// The locks of a run. Every other one is a ONCE record.
#[derive(Debug)]
pub(crate) struct Locks {
    calls: Vec<Vec<Call>>,
    /// The lock, the call and its connection.
    pending: Vec<(usize, usize, Console)>,
    next_try_ms: u64,
    chance: Chance,
}

impl Locks {
    pub(crate) const fn new(chance: Chance) -> Self {
        Self {
            calls: Vec::new(),
            pending: Vec::new(),
            next_try_ms: 0,
            chance,
        }
    }

    /// Makes the first call on a new lock.
    pub(crate) fn begin(&mut self, now: Moment, machine: &mut Machine) {
        self.calls.push(Vec::new());
        self.call(self.calls.len() - 1, now, machine);
    }

    /// Tries one of the recent locks at one of `nodes`, if that is due.
    pub(crate) fn retry(
        &mut self,
        now: Moment,
        nodes: &[u64],
        machines: &mut BTreeMap<u64, Machine>,
    ) {
        if now.ms < self.next_try_ms {
            return;
        }
        self.next_try_ms = now.ms + TRY_INTERVAL_MS;
        let is_recent = |lock: &usize| now.ms < self.calls[*lock][0].began.ms + TRYING_MS;
        let recent: Vec<usize> = (0..self.calls.len()).filter(is_recent).collect();
        if let Some(lock) = self.chance.one_of(&recent)
            && let Some(machine) = self
                .chance
                .one_of(nodes)
                .and_then(|it| machines.get_mut(&it))
        {
            self.call(lock, now, machine);
        }
    }

    fn call(&mut self, lock: usize, now: Moment, machine: &mut Machine) {
        let (key, call) = (format!("{PREFIX}-lock{lock}"), self.calls[lock].len());
        let command = match lock % 2 {
            0 => format!("SET {key} {call} NX GET PX {TTL_MS}"),
            _ => format!("ONCE {key} {TTL_MS} INCR {key}-credits"),
        };
        let console = Console::send(machine, &command, now.ms + PATIENCE_MS);
        self.pending.push((lock, call, console));
        self.calls[lock].push(Call {
            node: machine.id,
            began: now,
            answer: None,
        });
    }

    /// Reads the replies.
    ///
    /// # Errors
    /// The server sent an invalid reply.
    pub(crate) fn receive(&mut self, now: Moment) -> Result<(), String> {
        for (lock, call, mut console) in std::mem::take(&mut self.pending) {
            let holder = match console.receive(now.ms)? {
                None => {
                    self.pending.push((lock, call, console));
                    continue;
                }
                Some(reply) if reply.failure().is_some() => continue,
                Some(Reply::Value(None)) => call.to_string(),
                Some(holder @ (Reply::Value(_) | Reply::Number(_))) => holder.to_string(),
                Some(other) => return Err(format!("{other:?} answers a call on a lock")),
            };
            self.calls[lock][call].answer = Some((now, holder));
        }
        Ok(())
    }

    /// How many locks have had a second holder.
    pub(crate) fn expiries_count(&self) -> usize {
        let has_expired = |calls: &&Vec<Call>| {
            let first = first_answer(calls).map(|it| &it.1);
            answers(calls).any(|(_, (_, holder))| Some(holder) != first)
        };
        self.calls.iter().filter(has_expired).count()
    }

    /// Returns the violations.
    pub(crate) fn audit(&self) -> Vec<String> {
        let describe = |(lock, calls): (usize, &Vec<Call>)| {
            let (what, call) = violation(calls)?;
            let kind = ["lock", "ONCE record"][lock % 2];
            let (created_ms, node, began_ms) = (calls[0].began.ms, call.node, call.began.ms);
            Some(format!(
                "{kind} {lock} of {created_ms} {what}, at n{node} from {began_ms}"
            ))
        };
        self.calls.iter().enumerate().filter_map(describe).collect()
    }
}

fn answers(calls: &[Call]) -> impl Iterator<Item = (&Call, &(Moment, String))> {
    calls
        .iter()
        .filter_map(|call| Some((call, call.answer.as_ref()?)))
}

fn first_answer(calls: &[Call]) -> Option<&(Moment, String)> {
    answers(calls).map(|it| it.1).min_by_key(|it| it.0.ms)
}

/// What is wrong with the first holder's time, and the call that shows it.
fn violation(calls: &[Call]) -> Option<(&'static str, &Call)> {
    let (created, (seen, first_holder)) = (calls[0].began, first_answer(calls)?);
    answers(calls).find_map(|(call, (at, holder))| {
        if holder != first_holder {
            return (at.ms < created.ms + LIFE_MS_MIN).then_some(("is taken twice", call));
        }
        let is_late = call.began.ms > seen.ms + LIFE_MS_MAX && at.gaps_count == created.gaps_count;
        is_late.then_some(("outlives its TTL", call))
    })
}
