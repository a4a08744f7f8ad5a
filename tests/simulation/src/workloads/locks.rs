//! The lock workload: locks and ONCE records that clients of all nodes keep trying to take.
//!
//! Each is judged in the world's time. It must last its TTL, whatever the wall clocks show and
//! whoever leads.

use super::{Scene, Workload};
use crate::chance::Chance;
use crate::clients::{Console, PATIENCE_MS, Reply};
use crate::machine::Machines;
use crate::oracle::{Excuse, Oracle};
use crate::rules::{Rule, Violation};
use crate::trace::Trace;

const TTL_MS: u64 = 3000;
/// A slew that changes its direction takes a tenth. The rest is for the delay of handshakes, and for
/// the distances that nodes saved before they went down.
const LIFE_MS_MIN: u64 = TTL_MS * 9 / 10 - 500;
const LIFE_MS_MAX: u64 = TTL_MS * 111 / 100 + 1000;
/// How long a lock is tried.
const TRYING_MS: u64 = LIFE_MS_MAX + 1500;
const TRY_INTERVAL_MS: u64 = 60;

/// A point of a run.
#[derive(Clone, Copy, Debug)]
struct Moment {
    ms: u64,
    /// See [`Scene::gaps_count`].
    gaps_count: u64,
}

impl Moment {
    const fn of(scene: Scene<'_>) -> Self {
        Self {
            ms: scene.now_ms,
            gaps_count: scene.gaps_count,
        }
    }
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
    /// The time between two locks.
    period_ms: u64,
    chance: Chance,
}

impl Locks {
    pub(crate) const fn new(period_ms: u64, chance: Chance) -> Self {
        Self {
            calls: Vec::new(),
            pending: Vec::new(),
            next_try_ms: 0,
            period_ms,
            chance,
        }
    }

    /// A new lock if one is due, and otherwise a recent one.
    fn next_lock(&mut self, now_ms: u64) -> Option<usize> {
        if self
            .calls
            .last()
            .is_none_or(|it| now_ms >= it[0].began.ms + self.period_ms)
        {
            return Some(self.calls.len());
        }
        let is_recent = |lock: &usize| now_ms < self.calls[*lock][0].began.ms + TRYING_MS;
        self.chance
            .one_of(&Vec::from_iter((0..self.calls.len()).filter(is_recent)))
    }

    fn call(&mut self, scene: Scene<'_>, machines: &mut Machines) -> Option<()> {
        let lock = self.next_lock(scene.now_ms)?;
        let key = key(lock);
        let machine = machines.get_mut(&scene.writer_of(&key, &mut self.chance)?)?;
        self.calls
            .resize_with(self.calls.len().max(lock + 1), Vec::new);
        let call = self.calls[lock].len();
        let command = match lock % 2 {
            0 => format!("SET {key} {call} NX GET PX {TTL_MS}"),
            _ => format!("ONCE {key} {TTL_MS} INCR {key}-credits"),
        };
        let console = Console::send(machine, &command, scene.now_ms + PATIENCE_MS);
        self.pending.push((lock, call, console));
        self.calls[lock].push(Call {
            node: machine.id,
            began: Moment::of(scene),
            answer: None,
        });
        Some(())
    }
}

impl Workload for Locks {
    fn send(&mut self, scene: Scene<'_>, machines: &mut Machines) {
        if scene.now_ms >= self.next_try_ms {
            self.next_try_ms = scene.now_ms + TRY_INTERVAL_MS;
            self.call(scene, machines);
        }
    }

    fn receive(&mut self, scene: Scene<'_>, _: &Machines, _: &mut Trace) -> Result<(), Violation> {
        let now = Moment::of(scene);
        for (lock, call, mut console) in std::mem::take(&mut self.pending) {
            let holder = match console.receive(now.ms)? {
                None => {
                    self.pending.push((lock, call, console));
                    continue;
                }
                Some(reply) if reply.failure().is_some() => continue,
                Some(Reply::Value(None)) => call.to_string(),
                Some(holder @ (Reply::Value(_) | Reply::Number(_))) => holder.to_string(),
                Some(other) => return Err(format!("{other:?} answers a call on a lock").into()),
            };
            let (call, key) = (&mut self.calls[lock][call], key(lock));
            call.answer = Some((now, holder));
            let what = || format!("n{} shows {key}, which is not committed", call.node);
            Rule::History.forbid((!scene.oracle.has_written(&key)).then(what))?;
        }
        Ok(())
    }

    fn disconnect(&mut self, node: u64) {
        self.pending
            .retain(|it| self.calls[it.0][it.1].node != node);
    }

    fn forget_past(&mut self) {
        self.pending.clear();
        self.calls
            .iter_mut()
            .flatten()
            .for_each(|it| it.answer = None);
    }

    /// How many locks have had a second holder.
    fn results_count(&self) -> usize {
        let has_expired = |calls: &&Vec<Call>| {
            let first = first_answer(calls).map(|it| &it.1);
            answers(calls).any(|(_, (_, holder))| Some(holder) != first)
        };
        self.calls.iter().filter(has_expired).count()
    }

    fn audit(&self, oracle: &Oracle) -> Result<(), Violation> {
        let describe = |(lock, calls): (usize, &Vec<Call>)| {
            let (what, call) = violation(calls)?;
            let until_ms = call.answer.as_ref()?.0.ms;
            let has = |excuse| oracle.excuses.has(excuse, calls[0].began.ms..=until_ms);
            if has(Excuse::Drift)
                || has(Excuse::ClockJump)
                || has(Excuse::Eviction) && lock.is_multiple_of(2)
            {
                return None;
            }
            let kind = ["lock", "ONCE record"][lock % 2];
            let (created_ms, node, began_ms) = (calls[0].began.ms, call.node, call.began.ms);
            Some(format!(
                "{kind} {lock} of {created_ms} {what}, at n{node} from {began_ms}"
            ))
        };
        Rule::Locks.forbid(self.calls.iter().enumerate().find_map(describe))
    }
}

fn key(lock: usize) -> String {
    format!("{{b}}lock{lock}")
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
