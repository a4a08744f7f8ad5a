//! The workloads `keys` and `readers`: plain commands, pipelines, transactions, BLPOP and ONCE, whose
//! history must be linearizable. In the end, every slot range takes a write and every key is read.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_engine::hashing::hash_slot;

use super::{Kind, Scene, Workload};
use crate::chance::Chance;
use crate::clients::{Client, Habit, ONCE_LEVEL, Request, TAGS};
use crate::history::{self, Act, Answer, Operation};
use crate::hosts::MACHINES_COUNT;
use crate::machine::Machines;
use crate::oracle::Oracle;
use crate::plan::Plan;
use crate::rules::{Rule, Violation};
use crate::trace::Trace;

/// The habits of each workload, and the nodes up to which each has a client.
const HABITS: [(Kind, Habit, u64); 7] = [
    (Kind::Keys, Habit::Roams, 3),
    (Kind::Keys, Habit::Watches, 3),
    (Kind::Keys, Habit::ReadsHere, 3),
    (Kind::Keys, Habit::Consumes, 3),
    (Kind::Keys, Habit::Retries, 3),
    (Kind::Readers, Habit::Reads, MACHINES_COUNT),
    (Kind::Readers, Habit::ReadsHere, MACHINES_COUNT),
];
/// The pause before last reads that have failed are repeated.
const REPEAT_MS: u64 = 100;

pub(crate) struct Keys {
    clients: Vec<Client>,
    operations: Vec<Operation>,
    /// The number of the first operation of the last reads, and their time.
    last_reads: Option<(usize, u64)>,
}

impl Keys {
    pub(super) fn new(plan: &Plan) -> Self {
        let mut clients = Vec::new();
        for (kind, habit, last_node) in HABITS
            .into_iter()
            .filter(|it| plan.workloads.contains_key(&it.0))
        {
            let (ms, mut chance) = (
                plan.workloads[&kind],
                Chance::named(plan.seed, &format!("{kind:?} {habit:?}")),
            );
            for node in 1..=last_node {
                clients.push(Client::new(
                    clients.len(),
                    habit,
                    node,
                    (ms / 10, ms),
                    chance.fork(),
                ));
            }
        }
        if plan.groups_count() > 1 {
            clients
                .iter_mut()
                .zip(TAGS.iter().cycle())
                .for_each(|(client, tag)| client.use_tag(tag));
        }
        Self {
            clients,
            operations: Vec::new(),
            last_reads: None,
        }
    }

    /// Whether a node's clients have had results, and nothing else.
    pub(crate) fn is_unnoticed_at(&self, node: u64) -> bool {
        let waiting = Vec::from_iter(self.clients.iter().flat_map(Client::awaited));
        let there = (0..)
            .zip(&self.operations)
            .filter(|it| it.1.node == node && !waiting.contains(&it.0));
        let mut there = there.map(|it| it.1).peekable();
        there.peek().is_some() && there.all(|it| has_result(it) && !it.is_repeated)
    }

    fn send_if(
        &mut self,
        scene: Scene<'_>,
        machines: &mut Machines,
        is_chosen: impl Fn(&Client) -> bool,
    ) {
        for client in self
            .clients
            .iter_mut()
            .filter(|it| it.is_due(scene.now_ms) && is_chosen(it))
        {
            client.consider(scene.members);
            if let Some(machine) = machines.get_mut(&client.node()) {
                client.send(scene.now_ms, machine, &mut self.operations);
            }
        }
    }

    /// Writes to both ends of every slot range, and reads every key at its leader.
    fn begin_last_reads(&mut self, scene: Scene<'_>, machines: &mut Machines) -> Option<()> {
        let mut requests: BTreeMap<u64, Vec<Request>> = BTreeMap::new();
        for key in keys_in(scene.oracle.ownership.boundaries()) {
            let value = [&key, format!(".{}", scene.now_ms).as_bytes()].concat();
            let pipeline = requests.entry(scene.leader_of(&key)?).or_default();
            pipeline.push(Request::Plain(Act::Write {
                keys: vec![key],
                value,
            }));
        }
        for key in scene.oracle.keys() {
            let pipeline = requests.entry(scene.leader_of(key)?).or_default();
            pipeline.push(Request::Plain(Act::Read {
                keys: vec![key.to_vec()],
            }));
        }
        self.last_reads = Some((self.operations.len(), scene.now_ms));
        for (node, pipeline) in requests {
            let mut client = Client::new(
                self.clients.len(),
                Habit::Roams,
                node,
                (0, 0),
                Chance::new(0),
            );
            if scene.is_sharded {
                client.use_tag(TAGS[0]);
            }
            client.ask(
                scene.now_ms,
                pipeline,
                machines.get_mut(&node)?,
                &mut self.operations,
            );
            self.clients.push(client);
        }
        Some(())
    }
}

impl Workload for Keys {
    fn send(&mut self, scene: Scene<'_>, machines: &mut Machines) {
        self.send_if(scene, machines, |it| {
            it.habit() != Habit::Retries || scene.oracle.level() >= ONCE_LEVEL
        });
    }

    fn finish(&mut self, scene: Scene<'_>, machines: &mut Machines) -> Option<String> {
        // Waiting for the timeout of a BLPOP would take longer than the rest of the end.
        let consumers = self
            .clients
            .iter_mut()
            .filter(|it| it.habit() == Habit::Consumes);
        consumers.for_each(Client::hang_up);
        self.send_if(scene, machines, |it| !it.rests());
        if let Some(client) = self.clients.iter().find(|it| !it.rests()) {
            return Some(format!(
                "a command has no result; n{} has it",
                client.node()
            ));
        }
        let failed = match self.last_reads {
            Some((first, _)) => Some(
                self.operations[first..]
                    .iter()
                    .find(|it| !has_result(it))?
                    .clone(),
            ),
            None => None,
        };
        if self
            .last_reads
            .is_none_or(|(_, ms)| scene.now_ms >= ms + REPEAT_MS)
        {
            self.begin_last_reads(scene, machines);
        }
        Some(format!("the last reads fail; {failed:?}"))
    }

    fn receive(
        &mut self,
        scene: Scene<'_>,
        _: &Machines,
        trace: &mut Trace,
    ) -> Result<(), Violation> {
        for client in &mut self.clients {
            let answered = client.receive(scene.now_ms, &mut self.operations);
            for number in answered.inspect_err(|_| client.hang_up())? {
                trace.add(scene.now_ms, format_args!("{:?}", self.operations[number]));
            }
        }
        Ok(())
    }

    fn disconnect(&mut self, node: u64) {
        self.clients
            .iter_mut()
            .filter(|it| it.node() == node)
            .for_each(Client::hang_up);
    }

    fn audit(&self, oracle: &Oracle) -> Result<(), Violation> {
        Rule::History.forbid(history::check(&self.operations, oracle))
    }

    fn results_count(&self) -> usize {
        self.operations.iter().filter(|it| has_result(it)).count()
    }
}

const fn has_result(operation: &Operation) -> bool {
    !matches!(operation.answer, Answer::Unknown | Answer::Refused(_))
}

/// A key in each of these slots.
fn keys_in(mut slots: BTreeSet<u16>) -> Vec<Vec<u8>> {
    let count = slots.len();
    let keys = (0_u64..).map(|number| format!("last{number}").into_bytes());
    keys.filter(|key| slots.remove(&hash_slot(key)))
        .take(count)
        .collect()
}
