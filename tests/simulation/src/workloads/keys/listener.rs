//! A subscriber to the messages and keyspace notifications of the workload `keys`. It checks that none
//! arrives before what it announces is committed. The workload `subscribers` checks that none is missing.

use std::collections::{BTreeMap, BTreeSet};

use super::Scene;
use super::cells::{Cells, leeway};
use super::grammar::CHANNEL;
use crate::chance::Chance;
use crate::clients::{Console, Reply};
use crate::history::Position;
use crate::machine::Machines;
use crate::oracle::cell_of;
use crate::rules::{Rule, Violation};
use crate::trace::Trace;

const KEYSPACE: &str = "__keyspace@0__:";
/// The events that only these effects cause.
const EVENTS: [(&str, &[&str]); 4] = [
    ("set", &["SET", "MSET"]),
    ("append", &["APPEND"]),
    ("hset", &["HSET"]),
    ("xadd", &["XADD"]),
];
const STAY_MS: (u64, u64) = (1000, 10_000);
/// How long before its arrival a message may have been published.
const MESSAGE_AGE_MS_MAX: u64 = 5000;
const CONNECT_PAUSE_MS_MAX: u64 = 300;

#[derive(Debug)]
pub(super) struct Listener {
    subscription: Option<Subscription>,
    next_ms: u64,
    chance: Chance,
}

#[derive(Debug)]
struct Subscription {
    node: u64,
    console: Console,
    heard: BTreeSet<String>,
    /// Where each cell stood when it began.
    starts: BTreeMap<usize, Position>,
    /// The effect that has explained the last event of each key.
    explained: BTreeMap<String, Position>,
}

impl Listener {
    pub(super) const fn new(chance: Chance) -> Self {
        Self {
            subscription: None,
            next_ms: 0,
            chance,
        }
    }

    /// Subscribes at some node, unless it has a subscription.
    pub(super) fn connect(&mut self, scene: Scene<'_>, machines: &mut Machines, cells: &mut Cells) {
        if self.subscription.is_some() || scene.now_ms < self.next_ms {
            return;
        }
        self.next_ms = scene.now_ms + self.chance.below(CONNECT_PAUSE_MS_MAX);
        let node = self.chance.one_of(scene.members);
        let Some(machine) = node.and_then(|it| machines.get_mut(&it)) else {
            return;
        };
        let commands = [
            format!("SUBSCRIBE {CHANNEL}"),
            format!("PSUBSCRIBE {KEYSPACE}*@*"),
        ];
        let until_ms = scene.now_ms + self.chance.between(STAY_MS.0, STAY_MS.1);
        let numbers = Vec::from_iter(cells.judged().map(|it| it.0)).into_iter();
        self.subscription = Some(Subscription {
            node: machine.id,
            console: Console::send_all(machine, &commands, until_ms),
            heard: BTreeSet::new(),
            starts: numbers
                .filter_map(|it| Some((it, cells.get(it)?.end())))
                .collect(),
            explained: BTreeMap::new(),
        });
    }

    pub(super) fn leave(&mut self, is_left: impl Fn(u64) -> bool) {
        self.subscription.take_if(|it| is_left(it.node));
    }

    pub(super) fn receive(
        &mut self,
        scene: Scene<'_>,
        cells: &mut Cells,
        trace: &mut Trace,
    ) -> Result<(), Violation> {
        while let Some(subscription) = &mut self.subscription
            && let Some(reply) = subscription.console.receive(scene.now_ms)?
        {
            let Reply::Array(parts) = &reply else {
                self.subscription = None;
                break;
            };
            let node = subscription.node;
            trace.add(
                scene.now_ms,
                format_args!("n{node} tells a listener {reply}"),
            );
            match &Vec::from_iter(parts.iter().map(Reply::to_string))[..] {
                [kind, _, message] if kind == "message" => {
                    subscription.hear(message, scene, cells)?;
                }
                [_, _, channel, event] => {
                    subscription.notice(&channel[KEYSPACE.len()..], event, cells)?;
                }
                _ => {}
            }
        }
        Ok(())
    }
}

impl Subscription {
    fn hear(
        &mut self,
        message: &str,
        scene: Scene<'_>,
        cells: &mut Cells,
    ) -> Result<(), Violation> {
        if !self.heard.insert(message.to_owned()) {
            let what = format!("a listener at n{} hears {message} twice", self.node);
            return Err(Rule::RepeatedMessages.broken(what));
        }
        let leeway = leeway(
            scene.oracle,
            scene.now_ms.saturating_sub(MESSAGE_AGE_MS_MAX)..=scene.now_ms,
        );
        let cell = cell_of(message.as_bytes());
        cell.map_or(Ok(()), |cell| {
            cells.judge(cell, |it| it.hear(message, leeway))
        })
    }

    fn notice(&mut self, key: &str, event: &str, cells: &mut Cells) -> Result<(), Violation> {
        let effects = EVENTS.iter().find(|it| it.0 == event);
        let Some((number, (_, names))) = cell_of(key.as_bytes()).zip(effects) else {
            return Ok(());
        };
        let start = self.starts.get(&number).copied().unwrap_or(0);
        let seen = self.explained.entry(key.to_owned()).or_insert(start);
        cells.judge(number, |cell| {
            let effect = cell.find_effect(*seen, names, key);
            *seen = effect
                .ok_or_else(|| format!("the event {event} of {key} arrives before its commit"))?;
            Ok(())
        })
    }
}
