//! The workload `commands`: every data command, alone and in any nesting of wrappers, judged by the engine alone on the committed log.
//!
//! Its clients send in bursts, at all nodes and within a few milliseconds. The requests of a burst use the same two keys,
//! so reads meet writes that have not committed.
//!
//! - `table`, `grammar`, `request`: what is sent
//! - `reference`, `settings`, `shown`: what a single server could do with it, and what counts of that
//! - `judge`: whether the replies and the log agree with that

mod grammar;
mod judge;
mod reference;
mod request;
mod settings;
mod shown;
mod table;

use super::{Kind, Scene, Workload};
use crate::clients::{Console, Failure, Reply};
use crate::hosts::group_of;
use crate::machine::Machines;
use crate::network::blocking_ms;
use crate::plan::Plan;
use crate::rules::{Rule, Violation};
use crate::trace::Trace;
use grammar::Grammar;
use judge::{CallId, Judge};
use reference::Session;
use request::{Command, PREFIX, Request, Wrapper, leaves_of};
use settings::Settings;

const CLIENTS_COUNT: usize = 6;
/// How many of them begin with READONLY LINEARIZABLE, and mostly read.
const READERS_COUNT: usize = 2;
/// The length of a burst.
const BURST_MS: u64 = 14;
/// The share of the bursts that turn to another family, and of the requests that go to another node.
const TURNS_PERCENT: u64 = 25;
const MOVES_PERCENT: u64 = 3;
/// A blocking command waits at least this share of its timeout, on the fastest clock.
const WAITING_PERCENT_MIN: u64 = 80;

pub(super) struct Commands {
    clients: [Client; CLIENTS_COUNT],
    grammar: Grammar,
    judge: Judge,
    groups_count: usize,
    may_be_busy: bool,
    pause_ms: u64,
    next_ms: u64,
    answers_count: usize,
}

#[derive(Default)]
struct Client {
    connection: Option<(u64, Console)>,
    session: Session,
    /// When it sends its part of the burst.
    due_ms: Option<u64>,
    pending: Option<Pending>,
}

/// A call that waits for its replies.
struct Pending {
    id: CallId,
    request: Request,
    may_write: bool,
    /// It is a read that may store a count. As with a read that expires a key, an error does not rule that out.
    only_caches: bool,
    sent_ms: u64,
    /// Before this time, it cannot time out.
    blocks_until_ms: Option<u64>,
    replies_count: usize,
}

impl Commands {
    pub(super) fn new(plan: &Plan, pause_ms: u64) -> Self {
        Self {
            clients: Default::default(),
            grammar: Grammar::new(plan),
            judge: Judge::new(Settings::all_of(plan)),
            groups_count: plan.groups_count(),
            may_be_busy: plan.workloads.contains_key(&Kind::SlowScripts),
            pause_ms,
            next_ms: 0,
            answers_count: 0,
        }
    }

    /// Sends what is due, with this share of plain reads from the clients that are no readers.
    fn send_due(&mut self, scene: Scene<'_>, machines: &mut Machines, reads_percent: u64) {
        if scene.now_ms >= self.next_ms {
            self.next_ms = scene.now_ms + BURST_MS + self.grammar.chance.below(2 * self.pause_ms);
            if self.grammar.chance.percent(TURNS_PERCENT) {
                self.grammar.change_family();
            }
            for client in self.clients.iter_mut().filter(|it| it.pending.is_none()) {
                client.due_ms = Some(scene.now_ms + self.grammar.chance.below(BURST_MS));
            }
        }
        for number in 0..CLIENTS_COUNT {
            if self.clients[number]
                .due_ms
                .take_if(|it| *it <= scene.now_ms)
                .is_some()
            {
                self.send_one(number, scene, machines, reads_percent);
            }
        }
    }

    fn send_one(
        &mut self,
        number: usize,
        scene: Scene<'_>,
        machines: &mut Machines,
        reads_percent: u64,
    ) -> Option<()> {
        let (client, grammar, is_reader) = (
            &mut self.clients[number],
            &mut self.grammar,
            number < READERS_COUNT,
        );
        let moves = grammar.chance.percent(MOVES_PERCENT);
        client
            .connection
            .take_if(|it| moves || !it.1.is_open() || !scene.members.contains(&it.0));
        let is_new = client.connection.is_none();
        if is_new {
            let node = match is_reader {
                true => scene.reader_of(PREFIX, &mut grammar.chance)?,
                false => scene.writer_of(PREFIX, &mut grammar.chance)?,
            };
            client.connection = Some((node, Console::open(machines.get_mut(&node)?)));
            client.session = Session::default();
        }
        let (node, console) = client
            .connection
            .as_ref()
            .filter(|it| self.judge.follows(group_of(it.0)))?;
        let request = match grammar.chance.below(100) {
            _ if is_reader && is_new => Request::plain(Command::parse("READONLY LINEARIZABLE")),
            dice if dice < reads_percent || is_reader && dice < 90 => grammar.read(),
            _ => grammar.request(client.session.database),
        };
        console.send_words(&Vec::from_iter(request.lines().into_iter().map(|it| it.0)));
        let writes = Vec::from_iter(leaves_of(&request.commands).filter(|it| grammar.is_write(it)));
        let only_caches = request.calls("PFCOUNT") && writes.iter().all(|it| it.is("PFCOUNT"));
        let id = self
            .judge
            .begin(request.clone(), client.session.clone(), group_of(*node));
        if only_caches {
            self.judge.allow_repeats(id);
        }
        let first = request.commands[0].to_string();
        let timeout_ms = blocking_ms(&Vec::from_iter(first.split(' ')))
            .filter(|it| *it > 0 && request.wrapper != Wrapper::Transaction);
        client.pending = Some(Pending {
            blocks_until_ms: timeout_ms.map(|it| scene.now_ms + it * WAITING_PERCENT_MIN / 100),
            id,
            may_write: !writes.is_empty(),
            only_caches,
            sent_ms: scene.now_ms,
            replies_count: request.replies_count(),
            request,
        });
        Some(())
    }

    /// Reads and judges a client's replies.
    fn receive_one(
        &mut self,
        number: usize,
        scene: Scene<'_>,
        trace: &mut Trace,
    ) -> Result<(), Violation> {
        loop {
            let client = &mut self.clients[number];
            let Some(((node, console), pending)) =
                client.connection.as_mut().zip(client.pending.as_mut())
            else {
                return Ok(());
            };
            let Some(reply) = console.receive(scene.now_ms)? else {
                return Ok(());
            };
            pending.replies_count -= 1;
            let what = format!(
                "n{node} answers {}: {:.300}",
                pending.request,
                reply.to_string()
            );
            trace.add(scene.now_ms, format_args!("{what}"));
            let result = self.judge_reply(number, reply, scene);
            let result = result.inspect_err(|_| self.hang_up(number));
            Rule::Commands.forbid(result.err().map(|it| format!("{what}, but {it}")))?;
        }
    }

    fn judge_reply(&mut self, number: usize, reply: Reply, scene: Scene<'_>) -> Result<(), String> {
        let client = &mut self.clients[number];
        let pending = client.pending.as_ref().expect("a reply has its call");
        let reply = reply
            .cause_of_rollback()
            .filter(|it| it.failure().is_some())
            .unwrap_or(reply);
        let (id, failure) = (
            pending.id,
            reply.failure().filter(|_| reply.code() != "EXECABORT"),
        );
        let is_busy = reply.code() == "BUSY";
        if failure.is_some()
            && (!scene.has_cause_for(&reply, pending.sent_ms) || is_busy && !self.may_be_busy)
        {
            return Err("the plan gives no cause for that".to_owned());
        }
        match failure {
            Some(Failure::Unknown) => self.hang_up(number),
            // EXEC says what has become of a refused command.
            _ if pending.replies_count > 0 => {
                let is_right = failure.is_some()
                    || ["OK", "QUEUED"].contains(&&*reply.to_string())
                    || reply.code() == "ERR" && pending.request.has("WATCH; ONCE");
                return is_right.ok_or_else(|| "a transaction queues that".to_owned());
            }
            // If CLIENT REPLY was refused, more replies follow.
            Some(_) if pending.request.wrapper == Wrapper::Silent => self.hang_up(number),
            // A refused WATCH fails the next EXEC.
            Some(_) if pending.request.has("WATCH") => self.hang_up(number),
            _ if pending.request.wrapper == Wrapper::Silent => {
                client.pending = None;
                self.judge.lose(id);
                let is_right = reply.to_string() == "PONG";
                return is_right.ok_or_else(|| "that reply should be skipped".to_owned());
            }
            _ if reply.failure().is_some() => {
                let only_caches = pending.only_caches;
                client.pending = None;
                client.connection.take_if(|_| reply.code() == "MOVED");
                match only_caches {
                    true => self.judge.lose(id),
                    false => self.judge.refuse(id)?,
                }
            }
            _ => {
                client.pending = None;
                client.session = self.judge.answer(id, &reply)?;
                self.answers_count += 1;
            }
        }
        Ok(())
    }

    fn hang_up(&mut self, number: usize) {
        match std::mem::take(&mut self.clients[number]).pending {
            Some(pending) if pending.may_write => self.judge.lose(pending.id),
            Some(read) => drop(self.judge.refuse(read.id)),
            None => {}
        }
    }
}

impl Workload for Commands {
    fn send(&mut self, scene: Scene<'_>, machines: &mut Machines) {
        self.send_due(scene, machines, 0);
    }

    fn read(&mut self, scene: Scene<'_>, machines: &mut Machines) {
        self.send_due(scene, machines, 100);
    }

    fn finish(&mut self, _: Scene<'_>, _: &mut Machines) -> Option<String> {
        let pending = self.clients.iter().find_map(|it| it.pending.as_ref())?;
        Some(format!("a request has no reply; it is {}", pending.request))
    }

    fn receive(
        &mut self,
        scene: Scene<'_>,
        _: &Machines,
        trace: &mut Trace,
    ) -> Result<(), Violation> {
        // The entries of this tick may follow the timeout, so they come afterwards.
        for pending in self.clients.iter_mut().filter_map(|it| it.pending.as_mut()) {
            if pending
                .blocks_until_ms
                .take_if(|it| *it <= scene.now_ms)
                .is_some()
            {
                self.judge.near_timeout(pending.id);
            }
        }
        let mut groups = 0..self.groups_count;
        Rule::Commands.forbid(
            groups
                .try_for_each(|it| self.judge.follow(it, scene.oracle))
                .err(),
        )?;
        (0..CLIENTS_COUNT).try_for_each(|it| self.receive_one(it, scene, trace))
    }

    fn disconnect(&mut self, node: u64) {
        for number in 0..CLIENTS_COUNT {
            if self.clients[number]
                .connection
                .as_ref()
                .is_some_and(|it| it.0 == node)
            {
                self.hang_up(number);
            }
        }
    }

    fn forget_past(&mut self) {
        (0..CLIENTS_COUNT).for_each(|it| self.hang_up(it));
        self.judge.forget_past();
    }

    fn results_count(&self) -> usize {
        self.answers_count
    }
}

/// The commands of many requests.
#[cfg(test)]
pub(super) fn samples() -> Vec<String> {
    let mut grammar = Grammar::new(&"workload commands 1".parse().unwrap());
    let requests = (0..30_000).map(|_| {
        grammar.change_family();
        grammar.request(2)
    });
    requests
        .flat_map(|it| it.lines())
        .map(|it| it.to_string())
        .collect()
}
