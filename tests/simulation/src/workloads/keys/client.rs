//! A client of the workload `keys`. It sends its next pipeline once the last one is answered, and follows MOVED.

use std::collections::VecDeque;
use std::rc::Rc;

use holdfast_engine::hashing::hash_slot;

use super::Scene;
use super::cells::{Cells, leeway};
use super::grammar::{Grammar, RequestKind};
use crate::chance::Chance;
use crate::clients::{Console, Failure, Reply};
use crate::history::{Call, CallId, Position};
use crate::hosts::group_of;
use crate::machine::Machines;
use crate::model::{Command, Request, unpadded};
use crate::rules::Violation;
use crate::trace::Trace;

/// How often a client that roams changes its node or its hash tag unprompted, per hundred pipelines.
const MOVES_PERCENT: u64 = 3;
const TAG_CHANGES_PERCENT: u64 = 15;
/// How long a client waits before it follows a MOVED, or repeats a request, at most.
const RETRY_PAUSE_MS: u64 = 10;
/// How often a request under ONCE is sent, at most.
const ATTEMPTS_COUNT_MAX: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Habit {
    /// It sends anything, and moves to another node when it is refused.
    Roams,
    /// It stays at one node and mostly reads, which is where a stale reply would show.
    Stays,
    /// It stays at one node and only reads, after READONLY LINEARIZABLE.
    ReadsHere,
    /// The same without that command, so that only a read lease keeps its reads there.
    Reads,
    /// It stays at one node and sends blocking commands.
    Consumes,
    /// It uses ONCE, and repeats a request at other nodes until it has the result, and sometimes after that.
    Retries,
    /// The same, with scripts that make the server busy. Some go without ONCE.
    Stalls,
}

#[derive(Debug)]
pub(super) struct Client {
    pub(super) habit: Habit,
    pub(super) node: u64,
    pub(super) tag: &'static str,
    pub(super) next_ms: u64,
    /// A key that its next request asks about, and that key's cell.
    pub(super) curiosity: Option<(usize, String)>,
    pause_ms: u64,
    console: Option<Console>,
    /// Oldest first.
    pending: VecDeque<Pending>,
    waits_since_ms: u64,
    /// A request under ONCE that is sent again, its cell, and the attempts so far.
    retry: Option<(Rc<Request>, usize, usize)>,
    /// The cell and the key that its connection watches, and the position by which the WATCH had run.
    watch: Option<(usize, String, Position)>,
    /// Where it goes next: `None` for any node.
    moves_to: Option<Option<u64>>,
    chance: Chance,
}

/// A call that waits for its replies.
#[derive(Debug)]
struct Pending {
    cell: usize,
    id: CallId,
    request: Rc<Request>,
    sent_ms: u64,
    replies_count: usize,
    attempts_count: usize,
    /// The key of the WATCH that precedes it.
    begins_watch: Option<String>,
    is_watching: bool,
}

/// How a call has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    Answered,
    Failed,
}

impl Client {
    pub(super) const fn new(
        habit: Habit,
        node: u64,
        tag: &'static str,
        pause_ms: u64,
        chance: Chance,
    ) -> Self {
        Self {
            habit,
            node,
            tag,
            next_ms: 0,
            curiosity: None,
            pause_ms,
            console: None,
            pending: VecDeque::new(),
            waits_since_ms: 0,
            retry: None,
            watch: None,
            moves_to: None,
            chance,
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.pending.is_empty()
    }

    /// Sends its next pipeline. Returns the cell and a key that it may write.
    pub(super) fn send(
        &mut self,
        scene: Scene<'_>,
        machines: &mut Machines,
        cells: &mut Cells,
        tags: &[&'static str],
    ) -> Option<(usize, String)> {
        self.next_ms = scene.now_ms + self.chance.between(self.pause_ms / 10, self.pause_ms);
        self.roam(scene, cells, tags);
        if scene.given_up.contains(&self.node) || !self.connect(machines) {
            self.moves_to = Some(None);
            return None;
        }
        if let Some((request, cell, attempts_count)) = self.retry.take() {
            self.transmit(scene, cells, cell, vec![request]);
            self.pending[0].attempts_count += attempts_count;
            return None;
        }
        let (cell, curiosity) = match (&self.watch, self.curiosity.take()) {
            (Some((cell, ..)), _) => (*cell, None),
            (None, Some((cell, key))) => (cell, Some(key)),
            (None, None) => (self.choose_cell(cells), None),
        };
        let mut chance = self.chance.fork();
        let mut grammar = cells.grammar(cell, &mut chance);
        let watches = self.watch.is_none() && self.habit == Habit::Roams;
        if watches && grammar.has(RequestKind::Multi) && grammar.takes(RequestKind::Watch, 12) {
            let read = grammar.watched_read();
            self.begin_watch(scene, cells, cell, read);
            return None;
        }
        let requests = self.draw(&mut grammar, curiosity.as_ref());
        let commands = requests.iter().flat_map(Request::commands);
        let written = Vec::from_iter(
            commands
                .filter(|it| !it.only_reads())
                .flat_map(Command::keys),
        );
        let written = self.chance.one_of(&written).map(|it| (cell, it.clone()));
        self.transmit(
            scene,
            cells,
            cell,
            requests.into_iter().map(Rc::new).collect(),
        );
        written
    }

    fn roam(&mut self, scene: Scene<'_>, cells: &mut Cells, tags: &[&'static str]) {
        let roams = matches!(self.habit, Habit::Roams | Habit::Retries | Habit::Stalls);
        if roams && self.watch.is_none() && self.chance.percent(TAG_CHANGES_PERCENT) {
            self.tag = self.chance.any(tags);
        }
        let wanders = (roams && self.chance.percent(MOVES_PERCENT)).then_some(None);
        let node = match self.moves_to.take().or(wanders) {
            // A client that reads at followers takes any node of the shard that a MOVED names.
            Some(Some(named)) if self.habit == Habit::ReadsHere => {
                scene.member_of(group_of(named), &mut self.chance)
            }
            Some(None) if roams => self.chance.one_of(scene.members),
            target => target.flatten(),
        };
        if let Some(node) = node {
            self.hang_up(cells);
            (self.node, self.moves_to) = (node, None);
        }
    }

    fn choose_cell(&mut self, cells: &mut Cells) -> usize {
        let earlier = cells.judged().filter(|it| it.1 == self.tag);
        let earlier = self.chance.one_of(&Vec::from_iter(earlier.map(|it| it.0)));
        let looks_back =
            matches!(self.habit, Habit::Reads | Habit::ReadsHere) && self.chance.percent(10);
        earlier
            .filter(|_| looks_back)
            .unwrap_or_else(|| cells.current(self.tag))
    }

    fn draw(&self, grammar: &mut Grammar<'_>, curiosity: Option<&String>) -> Vec<Request> {
        let dice = grammar.chance.below(100);
        let (first, has_once) = match (self.habit, curiosity) {
            _ if self.watch.is_some() => {
                let (once, body) = (None, grammar.transaction());
                return vec![Request { once, body }];
            }
            (Habit::Reads | Habit::ReadsHere, _) => return vec![grammar.read(curiosity)],
            (_, Some(key)) => (grammar.probe(key), false),
            (Habit::Stays, _) if dice < 55 => (grammar.read(None), false),
            (Habit::Consumes, _) => (grammar.blocking(), false),
            (Habit::Retries, _) if dice < 15 => (grammar.blocking(), true),
            (Habit::Stalls, _) => (grammar.slow(), dice < 40),
            (habit, _) => (grammar.any(), habit == Habit::Retries),
        };
        // Its attempts go by different connections, so it has no place in a pipeline.
        if has_once {
            return vec![grammar.once(first)];
        }
        let mut pipeline = vec![first];
        while pipeline.len() < 5 && grammar.takes(RequestKind::Pipelines, 35) {
            pipeline.push(grammar.any());
        }
        pipeline
    }

    /// The read waits for all that has changed its key before the WATCH.
    fn begin_watch(&mut self, scene: Scene<'_>, cells: &mut Cells, cell: usize, read: Request) {
        let key = read.commands().flat_map(Command::keys).next().cloned();
        if let Some((console, key)) = self.console.as_ref().zip(key) {
            console.send_more(&[format!("WATCH {key}")]);
            self.transmit(scene, cells, cell, vec![Rc::new(read)]);
            self.pending[0].replies_count += 1;
            self.pending[0].begins_watch = Some(key);
        }
    }

    /// Opens a connection unless it has one that is open. Returns whether the node is up.
    pub(super) fn connect(&mut self, machines: &mut Machines) -> bool {
        if !self.console.as_ref().is_some_and(Console::is_open) {
            self.watch = None;
            self.console = machines.get_mut(&self.node).map(Console::open);
        }
        self.console.take_if(|it| !it.is_open());
        self.console.is_some()
    }

    /// Sends requests on one cell as a pipeline.
    pub(super) fn transmit(
        &mut self,
        scene: Scene<'_>,
        cells: &mut Cells,
        cell: usize,
        requests: Vec<Rc<Request>>,
    ) {
        let log_ms = scene
            .oracle
            .time_of_slot(hash_slot(cells.tag(cell).as_bytes()));
        let (watch, mut lines) = (self.watch.take().map(|it| (it.1, it.2)), Vec::new());
        if self.habit == Habit::ReadsHere {
            lines.push(vec!["READONLY".to_owned(), "LINEARIZABLE".to_owned()]);
        }
        let pipeline = cells.get(cell).map_or(0, |it| it.calls_count);
        let mut lines_count = 0;
        for request in requests {
            lines.extend(request.lines());
            let call = Call {
                request: Rc::clone(&request),
                node: self.node,
                sent_ms: scene.now_ms,
                log_ms,
                pipeline,
                watch: watch.clone(),
            };
            self.pending.push_back(Pending {
                cell,
                id: cells.get(cell).map_or(0, |it| it.begin(call)),
                request,
                sent_ms: scene.now_ms,
                replies_count: lines.len() - std::mem::replace(&mut lines_count, lines.len()),
                attempts_count: 1,
                begins_watch: None,
                is_watching: watch.is_some(),
            });
        }
        self.waits_since_ms = scene.now_ms;
        self.console.iter().for_each(|it| it.send_words(&lines));
    }

    /// Reads and judges its replies. Returns how the calls have ended that have.
    pub(super) fn receive(
        &mut self,
        scene: Scene<'_>,
        cells: &mut Cells,
        trace: &mut Trace,
    ) -> Result<Vec<End>, Violation> {
        let mut ends = Vec::new();
        while let Some((console, pending)) = self.console.as_mut().zip(self.pending.front_mut()) {
            let Some(reply) = console.receive(scene.now_ms)? else {
                break;
            };
            self.waits_since_ms = scene.now_ms;
            pending.replies_count -= 1;
            let (node, request) = (self.node, &pending.request);
            let is_last = pending.replies_count == 0 || reply.failure() == Some(Failure::Unknown);
            if is_last {
                let text = unpadded(&reply.to_string());
                trace.add(
                    scene.now_ms,
                    format_args!("n{node} answers `{request}`: {text}"),
                );
            }
            let must_be_explained =
                reply.failure().is_some() || !is_last && !reply.code().is_empty();
            if must_be_explained && !cells.explains(&reply, request, pending.sent_ms, scene) {
                return Err(
                    format!("{reply} has no cause; n{node} says that to `{request}`").into(),
                );
            }
            if reply.failure().is_some() {
                pending.begins_watch = None;
                self.moves_to = self.moves_to.flatten().or(reply.redirect()?).into();
            }
            if is_last {
                ends.push(self.end_call(&reply, scene, cells)?);
            }
        }
        Ok(ends)
    }

    fn end_call(
        &mut self,
        reply: &Reply,
        scene: Scene<'_>,
        cells: &mut Cells,
    ) -> Result<End, Violation> {
        if reply.failure() == Some(Failure::Unknown) {
            self.hang_up(cells);
            return Ok(End::Failed);
        }
        let pending = self.pending.pop_front().expect("a reply has its call");
        let (cell, id) = (pending.cell, pending.id);
        let has_failed = reply.failure().is_some();
        if has_failed || pending.is_watching && *reply == Reply::Value(None) {
            cells.judge(cell, |it| it.refuse(id, reply))?;
        } else {
            let leeway = leeway(scene.oracle, pending.sent_ms..=scene.now_ms);
            cells.judge(cell, |it| it.answer(id, reply, scene.now_ms, leeway))?;
        }
        let position = cells.get(cell).map(|it| it.end());
        self.watch = pending
            .begins_watch
            .clone()
            .zip(position)
            .map(|it| (cell, it.0, it.1));
        if has_failed || self.chance.percent(20) {
            self.repeat(&pending, scene.now_ms);
        }
        if self.moves_to.is_some_and(|it| it.is_some()) {
            self.next_ms = self.next_ms.min(scene.now_ms + RETRY_PAUSE_MS);
        }
        // An error may have left a WATCH behind.
        if self.moves_to.is_some() && self.habit == Habit::Roams && self.is_idle() {
            self.hang_up(cells);
        }
        Ok(if has_failed {
            End::Failed
        } else {
            End::Answered
        })
    }

    fn repeat(&mut self, pending: &Pending, now_ms: u64) {
        if pending.request.once.is_some() && pending.attempts_count < ATTEMPTS_COUNT_MAX {
            let request = Rc::clone(&pending.request);
            self.retry = Some((request, pending.cell, pending.attempts_count));
            self.moves_to.get_or_insert(None);
            let pause_ms = RETRY_PAUSE_MS << pending.attempts_count;
            self.next_ms = self.next_ms.min(now_ms + self.chance.below(pause_ms));
        }
    }

    /// Closes the connection. What is not answered stays unknown. Returns whether there was any.
    pub(super) fn hang_up(&mut self, cells: &mut Cells) -> bool {
        (self.console, self.watch) = (None, None);
        let lost = std::mem::take(&mut self.pending);
        for pending in &lost {
            cells
                .get(pending.cell)
                .into_iter()
                .for_each(|it| it.lose(pending.id));
            self.repeat(pending, self.waits_since_ms);
        }
        !lost.is_empty()
    }
}
