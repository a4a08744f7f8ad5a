//! Checks the requests on one *cell*, a few keys that no other request touches, against the model and the log.
//!
//! The committed effects give the cell a row of states. Each effect must be the work of one call that is still
//! open, or an expiry. Each reply must be what the model gives for those effects, or for a state between the
//! call's sending and the reply's arrival. So the history is linearizable, no refused write runs, none runs
//! twice, and nothing is revealed before its commit. Each effect, reply and message is judged when it appears.
//!
//! Two open calls may explain the same effect, as two LPOPs do. Every explanation is kept until the replies decide.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::RangeInclusive;
use std::rc::Rc;

use crate::clients::Reply;
use crate::model::{Command, Expected, Outcome, Request, Store, Value, unpadded};
use crate::oracle::{Batch, Change};

/// A blocking command waits at least this share of its timeout, on the fastest clock.
const WAITING_PERCENT_MIN: u64 = 75;
/// Only keys with a short TTL expire during a run.
const SHORT_TTL_MS_MAX: i64 = 86_400_000;

/// Numbers the calls of a cell in the order in which they were sent.
pub(crate) type CallId = usize;
/// The number of a state of a cell.
pub(crate) type Position = usize;

/// One attempt to run a request.
#[derive(Debug)]
pub(crate) struct Call {
    pub(crate) request: Rc<Request>,
    pub(crate) node: u64,
    pub(crate) sent_ms: u64,
    /// The log's time then.
    pub(crate) log_ms: i64,
    /// The first call of its pipeline.
    pub(crate) pipeline: CallId,
    /// A key that must not have changed since this position.
    pub(crate) watch: Option<(String, Position)>,
}

/// How a leader may treat keys with a TTL, because of what the plan has done.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Leeway {
    pub(crate) may_evict: bool,
    /// It cannot log, so its reads only hide what has expired.
    pub(crate) may_hide: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Cell {
    /// The first is empty, and each further one follows an effect.
    states: Vec<State>,
    open: BTreeMap<CallId, Open>,
    pub(crate) calls_count: usize,
    explanations: Vec<Explanation>,
    /// What the ONCE record with each key may hold.
    recorded: BTreeMap<String, Vec<Expected>>,
    /// The messages of the calls that have been answered.
    published: BTreeSet<String>,
}

#[derive(Debug, Default)]
struct State {
    store: Store,
    /// The effect that led to it, and when that was first seen committed.
    change: Change,
    seen_ms: u64,
    /// Whether it lies within a transaction or script, where no other request can see it.
    is_inside: bool,
}

/// A call whose outcome its client does not know.
#[derive(Debug)]
struct Open {
    call: Call,
    /// It has seen at least this state.
    floor: Position,
    /// It has run by this state, because a message of its pipeline has arrived.
    ceiling: Option<Position>,
    heard: Vec<String>,
    /// No reply will come.
    is_lost: bool,
}

/// Which open calls have made the effects so far.
type Explanation = BTreeMap<CallId, Run>;

#[derive(Clone, Debug)]
struct Run {
    from: Position,
    to: Position,
    outcome: Rc<Outcome>,
}

impl Cell {
    pub(crate) fn new() -> Self {
        Self {
            states: vec![State::default()],
            explanations: vec![Explanation::new()],
            ..Self::default()
        }
    }

    /// The position of the newest committed state.
    pub(crate) const fn end(&self) -> Position {
        self.states.len() - 1
    }

    pub(crate) fn lost_count(&self) -> usize {
        self.open.values().filter(|it| it.is_lost).count()
    }

    pub(crate) fn begin(&mut self, call: Call) -> CallId {
        let open = Open {
            call,
            floor: self.end(),
            ceiling: None,
            heard: Vec::new(),
            is_lost: false,
        };
        self.open.insert(self.calls_count, open);
        self.calls_count += 1;
        self.calls_count - 1
    }

    /// Takes the effects that a newly committed batch has on this cell.
    ///
    /// # Errors
    /// The open calls do not explain them.
    pub(crate) fn commit(&mut self, batch: Batch, leeway: Leeway) -> Result<(), String> {
        let first = self.end();
        for change in batch.changes {
            let mut store = self.states[self.end()].store.clone();
            change.apply_to(&mut store);
            self.states.push(State {
                store,
                change,
                seen_ms: batch.seen_ms,
                is_inside: true,
            });
        }
        let mut reached = BTreeMap::from([(first, std::mem::take(&mut self.explanations))]);
        let mut furthest = first;
        while let Some((from, explanations)) = reached.pop_first() {
            (self.states[from].is_inside, furthest) = (false, from);
            if from == self.end() {
                self.explanations = explanations;
                return Ok(());
            }
            let mut add = |to, explanation| merge(reached.entry(to).or_default(), explanation);
            if self.needs_no_call(from, *batch.time.end(), leeway) {
                explanations.iter().for_each(|it| add(from + 1, it.clone()));
            }
            for (id, run) in self.runs_from(from, &batch.time) {
                for explanation in explanations.iter().filter(|it| self.may_run(id, it)) {
                    let mut longer = explanation.clone();
                    longer.insert(id, run.clone());
                    add(run.to, longer);
                }
                if let Some(key) = &self.open[&id].call.request.once {
                    let replies = self.recorded.entry(key.clone()).or_default();
                    replies.push(run.outcome.reply.clone());
                }
            }
        }
        Err(self.describe_surplus(batch.index, furthest))
    }

    /// Whether the next effect changes nothing, or only removes keys that the leader may remove by itself.
    fn needs_no_call(&self, from: Position, now_ms: i64, leeway: Leeway) -> bool {
        let (before, after) = (&self.states[from].store, &self.states[from + 1]);
        let mut keys = after.change.items.iter().map(|it| &it.0);
        keys.all(|key| match (before.0.get(key), after.store.0.get(key)) {
            (Some(old), None) => {
                let is_volatile = old.deadline.is_some() && old.value != Value::Record;
                old.is_due(now_ms) || leeway.may_evict && is_volatile
            }
            (old, new) => old == new,
        })
    }

    /// The ways in which one open call leads from this state to a later one.
    fn runs_from(&self, from: Position, time: &RangeInclusive<i64>) -> Vec<(CallId, Run)> {
        let (store, mut runs) = (&self.states[from].store, Vec::new());
        let moments = store.moments(time);
        for (&id, open) in &self.open {
            if open.ceiling.is_some() || self.has_broken_watch(&open.call, from) {
                continue;
            }
            let outcomes = moments.iter().map(|it| open.call.request.run(store, *it));
            for outcome in outcomes.filter(|it| it.has_written).map(Rc::new) {
                let fits = |to: &Position| outcome.store.matches(&self.states[*to].store, time);
                for to in (from + 1..=self.end()).filter(fits) {
                    let outcome = Rc::clone(&outcome);
                    runs.push((id, Run { from, to, outcome }));
                }
            }
        }
        runs
    }

    /// An expiry does not count, because the key may have been due before the WATCH.
    fn has_broken_watch(&self, call: &Call, at: Position) -> bool {
        call.watch.as_ref().is_some_and(|(key, since)| {
            let states = self.states.get(*since..=at).unwrap_or_default();
            states.array_windows().any(|[before, after]| {
                let [old, new] = [before, after].map(|it| it.store.0.get(key.as_str()));
                old != new && (new.is_some() || old.is_some_and(|it| it.deadline.is_none()))
            })
        })
    }

    /// A call runs once, and not after a later one of its pipeline. Of the lost attempts at a request, the first stands for all.
    fn may_run(&self, id: CallId, explanation: &Explanation) -> bool {
        let own = &self.open[&id];
        let is_twin = |it: &Open| it.is_lost && Rc::ptr_eq(&it.call.request, &own.call.request);
        !explanation.contains_key(&id)
            && self.next_run(id, explanation).is_none()
            && !(own.is_lost && self.open.range(..id).any(|it| is_twin(it.1)))
    }

    /// The run of the next call of the same pipeline that has one.
    fn next_run<'e>(&self, id: CallId, explanation: &'e Explanation) -> Option<&'e Run> {
        let pipeline = self.open[&id].call.pipeline;
        let mut later = explanation.range(id + 1..);
        let next = later.find(|it| self.open[it.0].call.pipeline == pipeline);
        next.map(|it| it.1)
    }

    /// Takes the result of a call.
    ///
    /// # Errors
    /// What is committed now does not explain it.
    pub(crate) fn answer(
        &mut self,
        id: CallId,
        reply: &Reply,
        now_ms: u64,
        leeway: Leeway,
    ) -> Result<(), String> {
        if *reply == Reply::Value(None) {
            self.note_timeout(id, now_ms)?;
        }
        let open = &self.open[&id];
        let recorded = open.call.request.once.as_ref();
        let recorded = recorded.and_then(|it| self.recorded.get(it));
        let fits = |outcome: &Outcome| match &outcome.reply {
            Expected::Recorded => recorded.into_iter().flatten().any(|it| it.matches(reply)),
            own => own.matches(reply) && open.heard.iter().all(|it| outcome.messages.contains(it)),
        };
        let (explanations, runs) = self.explanations_with(id, fits, leeway);
        let Some(position) = runs.iter().map(|it| it.to).min() else {
            return Err(self.describe_wrong(id, &format!("gets {}", unpadded(&reply.to_string()))));
        };
        // A script may get the same error before its PUBLISH in one state, and after it in another.
        let publishes = |it: &Outcome| fits(it) && !it.messages.is_empty();
        let other = self.first_run_without_effects(id, publishes, leeway);
        let messages = runs.iter().chain(&other);
        let messages = messages.flat_map(|it| &it.outcome.messages);
        self.published.extend(messages.cloned());
        self.close(id, explanations, position);
        Ok(())
    }

    /// A blocking command that has timed out has seen the keys as they were at its end.
    fn note_timeout(&mut self, id: CallId, now_ms: u64) -> Result<(), String> {
        let open = self.open.get_mut(&id).expect("the call is open");
        let Some(timeout_ms) = open.call.request.timeout_ms() else {
            return Ok(());
        };
        let end_ms = open.call.sent_ms + timeout_ms * WAITING_PERCENT_MIN / 100;
        let seen_count = self.states.partition_point(|it| it.seen_ms < end_ms);
        open.floor = open.floor.max(seen_count.saturating_sub(1));
        match now_ms < end_ms {
            true => Err(format!("{} times out already at {now_ms}", open.call)),
            false => Ok(()),
        }
    }

    /// The explanations in which a call can have had a fitting outcome, and its run in each.
    fn explanations_with(
        &self,
        id: CallId,
        fits: impl Fn(&Outcome) -> bool,
        leeway: Leeway,
    ) -> (Vec<Explanation>, Vec<Run>) {
        let without_effects = self.first_run_without_effects(id, &fits, leeway);
        let with_run = |explanation: &Explanation| {
            let run = match explanation.get(&id) {
                Some(run) => fits(&run.outcome).then_some(run)?,
                None => without_effects.as_ref().filter(|run| {
                    let next = self.next_run(id, explanation);
                    next.is_none_or(|it| run.to <= it.from)
                })?,
            };
            Some((explanation.clone(), run.clone()))
        };
        self.explanations.iter().filter_map(with_run).unzip()
    }

    fn first_run_without_effects(
        &self,
        id: CallId,
        fits: impl Fn(&Outcome) -> bool,
        leeway: Leeway,
    ) -> Option<Run> {
        let open = &self.open[&id];
        let log_ms = open.call.log_ms;
        let latest_ms = log_ms + SHORT_TTL_MS_MAX * i64::from(leeway.may_hide);
        let mut positions = (open.floor..=open.ceiling.unwrap_or(self.end()))
            .filter(|it| !self.states[*it].is_inside && !self.has_broken_watch(&open.call, *it));
        positions.find_map(|at| {
            let store = &self.states[at].store;
            let hidden = store.moments(&(log_ms..=latest_ms)).into_iter();
            let hidden = hidden.filter(|_| leeway.may_hide).map(|it| store.at(it));
            let outcome = [store.clone()]
                .into_iter()
                .chain(hidden)
                .find_map(|store| {
                    let outcome = open.call.request.run(&store, log_ms);
                    (outcome.store == store && fits(&outcome)).then_some(outcome)
                })?;
            let (from, to, outcome) = (at, at, Rc::new(outcome));
            Some(Run { from, to, outcome })
        })
    }

    /// Takes an error which says that a call has changed nothing.
    ///
    /// # Errors
    /// It has run.
    pub(crate) fn refuse(&mut self, id: CallId, reply: &Reply) -> Result<(), String> {
        let open = &self.open[&id];
        let without = self.explanations.iter().filter(|it| !it.contains_key(&id));
        let explanations = Vec::from_iter(without.cloned());
        if explanations.is_empty() || !open.heard.is_empty() {
            return Err(format!("{} gets {reply}, but it has run", open.call));
        }
        self.close(id, explanations, open.floor);
        Ok(())
    }

    fn close(&mut self, id: CallId, explanations: Vec<Explanation>, position: Position) {
        self.explanations.clear();
        for mut explanation in explanations {
            explanation.remove(&id);
            merge(&mut self.explanations, explanation);
        }
        let pipeline = self.open.remove(&id).map(|it| it.call.pipeline);
        let later = self.open.range_mut(id..).map(|it| it.1);
        for open in later.filter(|it| Some(it.call.pipeline) == pipeline) {
            open.floor = open.floor.max(position);
        }
    }

    /// Notes that a call gets no reply. It may still run at any time.
    pub(crate) fn lose(&mut self, id: CallId) {
        let open = self.open.get_mut(&id).expect("the call is open");
        open.is_lost = true;
        if open.call.request.only_reads() {
            self.open.remove(&id);
        }
    }

    /// Takes a message that a subscriber has got.
    ///
    /// # Errors
    /// What is committed now does not explain it.
    pub(crate) fn hear(&mut self, message: &str, leeway: Leeway) -> Result<(), String> {
        if self.published.contains(message) {
            return Ok(());
        }
        let has_message = |words: &[String]| words.iter().any(|it| it == message);
        let sends = |open: &Open| open.call.request.commands().any(|it| has_message(&it.0));
        let senders = Vec::from_iter(self.open.iter().filter(|it| sends(it.1)).map(|it| *it.0));
        let Some(&id) = senders.first() else {
            return Err(format!(
                "the message {message} arrives, but its request was refused or rolled back"
            ));
        };
        let fits = |it: &Outcome| has_message(&it.messages);
        let of_attempt = |id: &CallId| self.explanations_with(*id, fits, leeway).0;
        let explanations = Vec::from_iter(senders.iter().flat_map(of_attempt));
        if explanations.is_empty() {
            return Err(self.describe_wrong(id, &format!("has published {message}")));
        }
        // Under ONCE, the record shows which attempt has run.
        if self.open[&id].call.request.once.is_none() {
            self.explanations = explanations;
            self.note_heard(id, message);
        }
        Ok(())
    }

    fn note_heard(&mut self, id: CallId, message: &str) {
        let (pipeline, end) = (self.open[&id].call.pipeline, self.end());
        for (other, open) in self.open.range_mut(pipeline..=id) {
            open.ceiling.get_or_insert(end);
            open.heard
                .extend((*other == id).then(|| message.to_owned()));
        }
    }

    /// The position after the first effect behind `seen` that has this name and this key.
    pub(crate) fn find_effect(
        &self,
        seen: Position,
        names: &[&str],
        key: &str,
    ) -> Option<Position> {
        (seen + 1..=self.end()).find(|it| {
            let Change { name, items } = &self.states[*it].change;
            names.contains(&name.as_str()) && items.iter().any(|it| &*it.0 == key)
        })
    }

    fn describe_surplus(&self, index: u64, from: Position) -> String {
        let change = &self.states[from + 1].change;
        let keys = Vec::from_iter(change.items.iter().map(|it| &*it.0));
        let is_near = |open: &&Open| {
            let request = &open.call.request;
            let own = request.commands().flat_map(Command::keys);
            own.chain(&request.once)
                .any(|it| keys.contains(&it.as_str()))
        };
        let near = self
            .open
            .values()
            .filter(is_near)
            .map(|it| match it.ceiling {
                Some(_) => format!("{} which a message has overtaken", it.call),
                None => it.call.to_string(),
            });
        format!(
            "no open request explains the {} in entry {index}, which turns {} into {}; open on these keys: [{}]",
            change.name,
            self.describe_keys(from, &keys),
            self.describe_keys(from + 1, &keys),
            Vec::from_iter(near).join(" | "),
        )
    }

    fn describe_wrong(&self, id: CallId, what: &str) -> String {
        let Open { call, ceiling, .. } = &self.open[&id];
        let run = self.explanations.iter().find_map(|it| it.get(&id));
        let at = run.map_or(ceiling.unwrap_or(self.end()), |it| it.from);
        let outcome = call.request.run(&self.states[at].store, call.log_ms);
        let cause = match run {
            Some(_) => "its effects are committed on top of",
            None if outcome.has_written => {
                return format!("{call} {what} before its write is committed");
            }
            None if ceiling.is_some() => "its pipeline's message arrived when the log had",
            None => "the log has",
        };
        let keys = BTreeSet::from_iter(call.request.commands().flat_map(Command::keys));
        let keys = Vec::from_iter(keys.into_iter().map(String::as_str));
        let (state, reply) = (self.describe_keys(at, &keys), outcome.reply);
        format!("{call} {what}, but {cause} {state}, which gives {reply}")
    }

    fn describe_keys(&self, at: Position, keys: &[&str]) -> String {
        let describe = |key: &&str| match self.states[at].store.0.get(*key) {
            Some(item) => format!("{key} = {item}"),
            None => format!("no {key}"),
        };
        format!("({})", Vec::from_iter(keys.iter().map(describe)).join(", "))
    }
}

/// An expiry right after a call may or may not be part of its run. So of two explanations that are
/// alike, the earlier end of each run counts.
fn merge(known: &mut Vec<Explanation>, new: Explanation) {
    let Some(alike) = known.iter_mut().find(|it| is_alike(it, &new)) else {
        return known.push(new);
    };
    for (run, other) in alike.values_mut().zip(new.values()) {
        run.to = run.to.min(other.to);
    }
}

fn is_alike(one: &Explanation, other: &Explanation) -> bool {
    let is_same = |(one, other): ((&CallId, &Run), (&CallId, &Run))| {
        (one.0, one.1.from, &one.1.outcome.reply) == (other.0, other.1.from, &other.1.outcome.reply)
    };
    one.len() == other.len() && one.iter().zip(other).all(is_same)
}

impl fmt::Display for Call {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (request, node, sent_ms) = (&self.request, self.node, self.sent_ms);
        let watch = self
            .watch
            .as_ref()
            .map(|it| format!(" after WATCH {}", it.0));
        write!(
            out,
            "`{request}`, sent to n{node} at {sent_ms}{},",
            watch.unwrap_or_default()
        )
    }
}

#[cfg(test)]
mod tests;
