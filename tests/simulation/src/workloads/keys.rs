//! The workloads `keys`, `readers`, `slow-scripts` and `changes`: requests from a grammar, which `history`
//! judges by the model. In the end, every slot range takes a write and every cell is read.
//!
//! - `grammar`: what is sent
//! - `client`, `listener`: who sends it, and who hears its messages
//! - `cells`: the keys

mod cells;
mod client;
mod grammar;
mod listener;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use holdfast_engine::hashing::hash_slot;

use super::{Kind, Period, Scene, Workload};
use crate::chance::Chance;
use crate::clients::TAGS;
use crate::hosts::MACHINES_COUNT;
use crate::machine::Machines;
use crate::model::Request;
use crate::oracle::capture_command;
use crate::plan::Plan;
use crate::rules::Violation;
use crate::trace::Trace;
use cells::Cells;
use client::{Client, End, Habit};
pub(crate) use grammar::RequestKind;
use grammar::Vocabulary;
use listener::Listener;

/// The habits of each workload, and the nodes up to which each has a client.
const HABITS: [(Kind, Habit, u64); 9] = [
    (Kind::Keys, Habit::Roams, 3),
    (Kind::Keys, Habit::Stays, 3),
    (Kind::Keys, Habit::ReadsHere, 3),
    (Kind::Keys, Habit::Consumes, 3),
    (Kind::Keys, Habit::Retries, 3),
    (Kind::Readers, Habit::Reads, MACHINES_COUNT),
    (Kind::Readers, Habit::ReadsHere, MACHINES_COUNT),
    (Kind::SlowScripts, Habit::Stalls, 1),
    (Kind::Changes, Habit::Roams, 2),
];
const LISTENERS_COUNT: usize = 2;
/// After this share of all writes, another client asks about the key within a few milliseconds.
const CURIOSITY_PERCENT: u64 = 40;
const CURIOSITY_MS_MAX: u64 = 12;
/// The pause before last requests that have failed are repeated.
const REPEAT_MS: u64 = 100;

pub(crate) struct Keys {
    clients: Vec<Client>,
    listeners: Vec<Listener>,
    cells: Cells,
    tags: Vec<&'static str>,
    has_change_stream: bool,
    /// How the calls at each node have ended, and how often.
    ends: BTreeMap<u64, [usize; 2]>,
    /// When the last requests were sent, and how many calls had failed by then.
    last_requests: Option<(u64, usize)>,
    chance: Chance,
}

impl Keys {
    pub(super) fn new(plan: &Plan) -> Self {
        let tags_count = if plan.groups_count() > 1 {
            TAGS.len()
        } else {
            1
        };
        let tags = Vec::from_iter(TAGS[..tags_count].iter().flat_map(|it| str::from_utf8(it)));
        let has = |kind| plan.workloads.contains_key(&kind);
        let mut clients = Vec::new();
        for (kind, habit, last_node) in HABITS.into_iter().filter(|it| has(it.0)) {
            let mut chance = Chance::named(plan.seed, &format!("{kind:?} {habit:?}"));
            for node in 1..=last_node {
                let (tag, pause_ms) = (tags[clients.len() % tags.len()], plan.workloads[&kind]);
                clients.push(Client::new(habit, node, tag, pause_ms, chance.fork()));
            }
        }
        let vocabulary = Vocabulary {
            kinds: plan.requests.clone(),
            may_lack_room: plan.may_lack_room(),
        };
        let mut chance = Chance::named(plan.seed, "keys");
        let listens = has(Kind::Keys) && plan.requests.contains(&RequestKind::Publish);
        let listeners = (0..LISTENERS_COUNT).filter(|_| listens);
        Self {
            clients,
            listeners: listeners.map(|_| Listener::new(chance.fork())).collect(),
            cells: Cells::new(vocabulary, has(Kind::SlowScripts)),
            has_change_stream: has(Kind::Changes) && tags_count == 1,
            tags,
            ends: BTreeMap::new(),
            last_requests: None,
            chance,
        }
    }

    /// Whether a node's clients have had results, and nothing else.
    pub(crate) fn is_unnoticed_at(&self, node: u64) -> bool {
        let ends = self.ends.get(&node);
        ends.is_some_and(|it| it[End::Failed as usize] == 0)
    }

    fn count(&self, end: End) -> usize {
        self.ends.values().map(|it| it[end as usize]).sum()
    }

    /// Has an idle client ask about a key while a write to it is under way.
    fn arouse_curiosity(&mut self, cell: usize, key: String, now_ms: u64) {
        let is_free = |it: &Client| {
            let habits = [Habit::Stays, Habit::Reads, Habit::ReadsHere];
            it.is_idle() && habits.contains(&it.habit) && it.tag == self.cells.tag(cell)
        };
        let free = (0..self.clients.len()).filter(|it| is_free(&self.clients[*it]));
        let chosen = self.chance.one_of(&Vec::from_iter(free));
        if let Some(number) = chosen.filter(|_| self.chance.percent(CURIOSITY_PERCENT)) {
            self.clients[number].curiosity = Some((cell, key));
            self.clients[number].next_ms = now_ms + self.chance.below(CURIOSITY_MS_MAX);
        }
    }

    /// Writes to both ends of every slot range, and reads every cell at its leader.
    fn send_last_requests(&mut self, scene: Scene<'_>, machines: &mut Machines) -> Option<()> {
        let ends = tags_of(scene.oracle.ownership.boundaries());
        let ends = Vec::from_iter(ends.iter().map(|it| self.cells.current(it)));
        self.clients.clear();
        for cell in Vec::from_iter(self.cells.judged().map(|it| it.0)) {
            let node = scene.leader_of(self.cells.tag(cell).as_bytes())?;
            let mut grammar = self.cells.grammar(cell, &mut self.chance);
            let request = match ends.contains(&cell) {
                true => Request::plain(grammar.fill("SET :text0 $")),
                false => grammar.full_read(),
            };
            let mut client = Client::new(Habit::Stays, node, "", 0, self.chance.fork());
            client.connect(machines).then_some(())?;
            client.transmit(scene, &mut self.cells, cell, vec![Rc::new(request)]);
            self.clients.push(client);
        }
        Some(())
    }

    fn hang_up(&mut self, is_chosen: impl Fn(&Client) -> bool) {
        for client in self.clients.iter_mut().filter(|it| is_chosen(it)) {
            if client.hang_up(&mut self.cells) {
                self.ends.entry(client.node).or_default()[End::Failed as usize] += 1;
            }
        }
    }
}

impl Workload for Keys {
    fn set_up(&self) -> Vec<String> {
        Vec::from_iter(self.has_change_stream.then(capture_command))
    }

    fn send(&mut self, scene: Scene<'_>, machines: &mut Machines) {
        for listener in &mut self.listeners {
            listener.connect(scene, machines, &mut self.cells);
        }
        for number in 0..self.clients.len() {
            let client = &mut self.clients[number];
            // Other workloads take BUSY for a fault.
            let must_wait = client.habit == Habit::Stalls && scene.period != Period::Faults;
            let only_reads = matches!(client.habit, Habit::Reads | Habit::ReadsHere);
            if client.is_idle()
                && scene.now_ms >= client.next_ms
                && (only_reads || !scene.is_quiet)
                && !must_wait
                && let Some((cell, key)) = client.send(scene, machines, &mut self.cells, &self.tags)
            {
                self.arouse_curiosity(cell, key, scene.now_ms);
            }
        }
    }

    fn read(&mut self, scene: Scene<'_>, machines: &mut Machines) {
        self.send(scene, machines);
    }

    fn finish(&mut self, scene: Scene<'_>, machines: &mut Machines) -> Option<String> {
        // Waiting for the timeout of a blocking command would take longer than the rest of the end.
        self.hang_up(|it| matches!(it.habit, Habit::Consumes | Habit::Retries));
        if let Some(client) = self.clients.iter().find(|it| !it.is_idle()) {
            return Some(format!("a command has no result; n{} has it", client.node));
        }
        let failed_count = self.count(End::Failed);
        match self.last_requests {
            Some((_, before)) if before == failed_count => return None,
            Some((sent_ms, _)) if scene.now_ms < sent_ms + REPEAT_MS => {}
            _ => {
                let is_sent = self.send_last_requests(scene, machines).is_some();
                self.last_requests = is_sent.then_some((scene.now_ms, failed_count));
            }
        }
        Some("the last requests fail".to_owned())
    }

    fn receive(
        &mut self,
        scene: Scene<'_>,
        _: &Machines,
        trace: &mut Trace,
    ) -> Result<(), Violation> {
        self.cells.follow_log(scene.oracle)?;
        for client in &mut self.clients {
            let ends = client.receive(scene, &mut self.cells, trace);
            for end in ends.inspect_err(|_| _ = client.hang_up(&mut self.cells))? {
                self.ends.entry(client.node).or_default()[end as usize] += 1;
            }
        }
        let mut listeners = self.listeners.iter_mut();
        listeners.try_for_each(|it| it.receive(scene, &mut self.cells, trace))
    }

    fn disconnect(&mut self, node: u64) {
        self.hang_up(|it| it.node == node);
        for listener in &mut self.listeners {
            listener.leave(|it| it == node);
        }
    }

    fn forget_past(&mut self) {
        self.cells.abandon();
        self.hang_up(|_| true);
        self.listeners.iter_mut().for_each(|it| it.leave(|_| true));
    }

    fn results_count(&self) -> usize {
        self.count(End::Answered)
    }
}

/// A hash tag in each of these slots.
fn tags_of(mut slots: BTreeSet<u16>) -> Vec<String> {
    let count = slots.len();
    let tags = (0_u64..).map(|number| format!("{{last{number}}}"));
    tags.filter(|it| slots.remove(&hash_slot(it.as_bytes())))
        .take(count)
        .collect()
}
