//! The simulated clients. Each has one connection to one node, and speaks RESP over it.
//!
//! A client sends its next commands once the earlier ones are answered. The outcome of a command is
//! unknown if its connection ends or the client gives up waiting. With shards, a client that gets
//! MOVED sends its next commands to the node that it names.

mod console;
mod replies;
mod workload;

use std::collections::VecDeque;
use std::ops::Range;

use bytes::BytesMut;
use holdfast_net::VirtualStream as _;
use holdfast_resp::encode_command;

use crate::chance::Chance;
use crate::history::{Answer, Operation};
use crate::hosts::group_of;
use crate::machine::Machine;
use crate::network::Stream;
pub(crate) use console::Console;
pub(crate) use replies::Reply;
pub(crate) use workload::Request;
use workload::Workload;
pub(crate) use workload::{RECORD_TTL_MS, TAGS};

/// How long a client waits for a reply: longer than a command waits for a leader and then blocks.
pub(crate) const PATIENCE_MS: u64 = 5000;
/// The format level that has ONCE.
pub(crate) const ONCE_LEVEL: u32 = 2;
/// The probability per request that a roaming client switches nodes unprompted.
const MOVES_PERCENT: u64 = 3;
/// How long a client waits before it follows a MOVED, at most.
const REDIRECT_PAUSE_MS: u64 = 10;

/// How a client behaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Habit {
    /// It reads and writes, and moves to another node when it is refused.
    Roams,
    /// It stays at one node and mostly reads, which is where a stale reply would show.
    Watches,
    /// It stays at one node and only reads, after READONLY LINEARIZABLE.
    ReadsHere,
    /// The same without that command, so that only a read lease keeps its reads there.
    Reads,
    /// It stays at one node and takes jobs with BLPOP.
    Consumes,
    /// It writes with ONCE, and repeats each write at other nodes until it has the result.
    Retries,
}

/// A request that has been sent and not answered.
#[derive(Debug)]
struct Pending {
    request: Request,
    /// Its place in the history.
    operations: Range<usize>,
    /// The replies that precede the one with the outcome: those of MULTI and the queued commands.
    preceding_count: usize,
}

/// One client.
#[derive(Debug)]
pub(crate) struct Client {
    number: usize,
    habit: Habit,
    node: u64,
    stream: Option<Stream>,
    /// Whether the reply to READONLY is still to come.
    awaits_greeting: bool,
    /// Oldest first.
    pending: VecDeque<Pending>,
    /// An idempotent request that must be sent again.
    retry: Option<Pending>,
    waits_since_ms: u64,
    input: BytesMut,
    next_ms: u64,
    pause_ms: (u64, u64),
    /// Whether it sends its next request to another node.
    should_move: bool,
    /// The target of the last MOVED, until the client follows it.
    redirect: Option<u64>,
    workload: Workload,
    chance: Chance,
}

impl Client {
    /// A client at this node.
    pub(crate) fn new(
        number: usize,
        habit: Habit,
        node: u64,
        pause_ms: (u64, u64),
        mut chance: Chance,
    ) -> Self {
        Self {
            number,
            habit,
            node,
            stream: None,
            awaits_greeting: false,
            pending: VecDeque::new(),
            retry: None,
            waits_since_ms: 0,
            input: BytesMut::new(),
            next_ms: 0,
            pause_ms,
            should_move: false,
            redirect: None,
            workload: Workload::new(number, habit, chance.fork()),
            chance,
        }
    }

    /// Makes it a cluster client, whose keys have this hash tag at first.
    pub(crate) const fn use_tag(&mut self, tag: &'static [u8]) {
        self.workload.tag = tag;
    }

    /// The node that it uses.
    pub(crate) const fn node(&self) -> u64 {
        self.node
    }

    /// How it behaves.
    pub(crate) const fn habit(&self) -> Habit {
        self.habit
    }

    /// Whether it has no request pending or to retry.
    pub(crate) fn rests(&self) -> bool {
        self.pending.is_empty() && self.retry.is_none()
    }

    /// The numbers of the operations whose replies it waits for.
    pub(crate) fn awaited(&self) -> impl Iterator<Item = usize> {
        self.pending.iter().flat_map(|it| it.operations.clone())
    }

    /// Whether it has something to send now.
    pub(crate) fn is_due(&self, now_ms: u64) -> bool {
        self.pending.is_empty() && now_ms >= self.next_ms
    }

    /// Moves to one of these nodes, if it has a reason to and its habit allows it.
    pub(crate) fn consider(&mut self, nodes: &[u64]) {
        if let Some(node) = self.redirect {
            return self.follow(node, nodes);
        }
        let may_move = matches!(self.habit, Habit::Roams | Habit::Retries);
        if may_move
            && (self.should_move || self.chance.percent(MOVES_PERCENT))
            && let Some(node) = self.chance.one_of(nodes)
        {
            self.go_to(node);
        }
    }

    /// Follows a MOVED. A client that reads at followers takes any node of that shard.
    fn follow(&mut self, named: u64, nodes: &[u64]) {
        let is_near =
            |node: &u64| self.habit == Habit::ReadsHere && group_of(*node) == group_of(named);
        let near: Vec<u64> = nodes.iter().copied().filter(is_near).collect();
        let node = self.chance.one_of(&near).unwrap_or(named);
        self.go_to(node);
    }

    /// Moves to this node.
    pub(crate) fn go_to(&mut self, node: u64) {
        self.hang_up();
        (self.node, self.should_move, self.redirect) = (node, false, None);
    }

    /// Sends its next requests to its node's machine, and adds them to the history.
    pub(crate) fn send(
        &mut self,
        now_ms: u64,
        machine: &mut Machine,
        history: &mut Vec<Operation>,
    ) {
        self.next_ms = now_ms + self.chance.between(self.pause_ms.0, self.pause_ms.1);
        if !self.connect(machine) {
            self.should_move = true;
        } else if let Some(retry) = self.retry.take() {
            for operation in &mut history[retry.operations.clone()] {
                operation.is_repeated = true;
            }
            self.transmit(now_ms, vec![retry]);
        } else {
            let requests = self.workload.next_pipeline();
            self.ask(now_ms, requests, machine, history);
        }
    }

    /// Sends these requests as one pipeline, and adds them to the history.
    pub(crate) fn ask(
        &mut self,
        now_ms: u64,
        requests: Vec<Request>,
        machine: &mut Machine,
        history: &mut Vec<Operation>,
    ) {
        if !self.connect(machine) {
            return;
        }
        let record = |request: Request| {
            let first = history.len();
            let is_transaction = matches!(request, Request::Transaction(_));
            history.extend(request.acts().iter().map(|act| Operation {
                client: self.number,
                node: self.node,
                act: act.clone(),
                transaction: is_transaction.then_some(first),
                is_repeated: false,
                began_ms: now_ms,
                ended_ms: u64::MAX,
                answer: Answer::Unknown,
            }));
            Pending {
                operations: first..history.len(),
                preceding_count: request.commands_count() - 1,
                request,
            }
        };
        let pipeline = requests.into_iter().map(record).collect();
        self.transmit(now_ms, pipeline);
    }

    /// Opens a connection unless it has one that is open. Returns whether the node is up.
    fn connect(&mut self, machine: &mut Machine) -> bool {
        if self.stream.as_ref().is_some_and(Stream::is_open) {
            return true;
        }
        self.hang_up();
        self.stream = machine.connect();
        if let Some(stream) = &self.stream
            && self.habit == Habit::ReadsHere
        {
            let mut greeting = BytesMut::new();
            encode_command(&["READONLY", "LINEARIZABLE"], &mut greeting);
            stream.send(&greeting);
            self.awaits_greeting = true;
        }
        self.stream.is_some()
    }

    fn transmit(&mut self, now_ms: u64, pipeline: Vec<Pending>) {
        let mut output = BytesMut::new();
        for pending in pipeline {
            pending.request.encode(&mut output);
            self.pending.push_back(pending);
        }
        self.waits_since_ms = now_ms;
        if let Some(stream) = &self.stream {
            stream.send(&output);
        }
    }

    /// Reads its replies into the history. Returns the operations that have been answered.
    ///
    /// # Errors
    /// The server sent an invalid reply.
    pub(crate) fn receive(
        &mut self,
        now_ms: u64,
        history: &mut [Operation],
    ) -> Result<Vec<usize>, String> {
        let mut answered = Vec::new();
        let Some(stream) = self.stream.as_ref().filter(|_| !self.pending.is_empty()) else {
            return Ok(answered);
        };
        let has_ended = match stream.try_read(&mut self.input) {
            Ok(count) => count == 0,
            Err(error) => error.kind() != std::io::ErrorKind::WouldBlock,
        };
        while let Some(reply) = Reply::take(&mut self.input)? {
            self.waits_since_ms = now_ms;
            answered.extend(self.on_reply(now_ms, reply, history)?);
        }
        if has_ended || now_ms > self.waits_since_ms + PATIENCE_MS {
            self.hang_up();
        }
        Ok(answered)
    }

    fn on_reply(
        &mut self,
        now_ms: u64,
        reply: Reply,
        history: &mut [Operation],
    ) -> Result<Range<usize>, String> {
        if std::mem::take(&mut self.awaits_greeting) {
            if reply.failure().is_some() {
                self.hang_up();
            }
            return Ok(0..0);
        }
        let Some(mut pending) = self.pending.pop_front() else {
            return Err(format!("{reply:?} answers nothing"));
        };
        if let Some(node) = reply.redirect()? {
            if self.workload.tag.is_empty() {
                return Err(format!("{reply:?} answers a client without shards"));
            }
            self.redirect = Some(node);
            self.next_ms = self.next_ms.min(now_ms + REDIRECT_PAUSE_MS);
        }
        if pending.preceding_count > 0 {
            pending.preceding_count -= 1;
            self.pending.push_front(pending);
            return Ok(0..0);
        }
        let has_failed = reply.failure().is_some();
        self.should_move |= has_failed;
        if has_failed && pending.request.is_idempotent() {
            self.retry = Some(pending);
            return Ok(0..0);
        }
        let answers = reply.answers(&pending.request)?;
        for (operation, answer) in history[pending.operations.clone()].iter_mut().zip(answers) {
            (operation.answer, operation.ended_ms) = (answer, now_ms);
        }
        Ok(pending.operations)
    }

    /// Closes the connection. What is not answered stays unknown, unless it can be retried.
    pub(crate) fn hang_up(&mut self) {
        self.stream = None;
        self.awaits_greeting = false;
        self.input.clear();
        for pending in self.pending.drain(..) {
            if pending.request.is_idempotent() {
                (self.retry, self.should_move) = (Some(pending), true);
            }
        }
    }
}
