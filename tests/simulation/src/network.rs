//! The simulated network: TCP-like connections over links that can delay or lose packets, or be cut
//! in either direction.
//!
//! Bytes are ordered within a connection, but not across connections. Lost packets are
//! retransmitted. Packets on a cut link arrive when it heals, unless an endpoint has given up.
//! Between nodes, nothing arrives in the tick in which it was sent.

mod dial;
mod stream;
mod tap;

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Waker;

use crate::chance::Chance;
use crate::hosts::group_of;
pub(crate) use dial::{Attempts, DialFaults, Handshake, SimulatedDial};
pub(crate) use stream::{SimulatedAccept, Stream};
pub(crate) use tap::{blocking_ms, is_administrative};

/// The host of all clients. Its links have no delay and are never cut.
pub(crate) const CLIENTS: u64 = 0;
/// The limit on bytes in flight in one direction of a connection.
const WINDOW_BYTES: usize = 256 << 10;
/// The initial retransmission timeout.
const RETRANSMIT_MS: u64 = 200;
/// The arrival time of a packet on a cut link.
const HELD_BACK: u64 = u64::MAX;

/// The state of a one-way link between two nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Link {
    /// The minimum and maximum latency.
    pub(crate) delay_ms: (u64, u64),
    /// The packet loss rate.
    pub(crate) loss_percent: u64,
    /// Nothing gets through.
    pub(crate) is_cut: bool,
}

impl Link {
    pub(crate) const CUT: Self = Self {
        delay_ms: (1, 3),
        loss_percent: 0,
        is_cut: true,
    };

    /// The link under two faults at once.
    pub(crate) fn and(self, other: Self) -> Self {
        Self {
            delay_ms: self.delay_ms.max(other.delay_ms),
            loss_percent: self.loss_percent.max(other.loss_percent),
            is_cut: self.is_cut || other.is_cut,
        }
    }
}

impl Default for Link {
    fn default() -> Self {
        Self {
            delay_ms: Self::CUT.delay_ms,
            loss_percent: 0,
            is_cut: false,
        }
    }
}

#[derive(Debug)]
enum Piece {
    /// A connection request (SYN), or a message of a slow handshake after this many round trips.
    Call(u64),
    /// The callee's message in such a round trip.
    Continue(u64),
    /// The callee has done its work for a slow handshake.
    Turn,
    /// Accepts the connection (SYN-ACK).
    Answer,
    Bytes(Vec<u8>),
    /// The end of the stream (FIN).
    End,
    /// The connection is broken.
    Reset,
}

/// One direction of a connection.
#[derive(Debug, Default)]
struct Pipe {
    flying: VecDeque<(u64, Piece)>,
    flying_bytes: usize,
    /// Latency in addition to that of the link.
    extra_ms: u64,
    /// Whatever is sent is swallowed, also the end of the stream.
    is_muted: bool,
    arrived: VecDeque<u8>,
    has_ended: bool,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

/// The state of an endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    /// Connecting, and waiting for `Piece::Answer`.
    Calling,
    /// `Piece::Call` has not arrived yet.
    Uncalled,
    Open,
    /// It was reset, or refused.
    Broken,
    /// Closed by its owner.
    Dropped,
    /// Its node has crashed.
    Vanished,
}

/// A connection that the first node opened to the second.
#[derive(Debug)]
struct Connection {
    nodes: [u64; 2],
    ends: [End; 2],
    /// Indexed by the sending endpoint.
    pipes: [Pipe; 2],
    /// Used if a client has opened it.
    tap: tap::Tap,
}

#[derive(Debug, Default)]
struct Listener {
    is_up: bool,
    waiting: VecDeque<Stream>,
    waker: Option<Waker>,
}

#[derive(Debug)]
struct State {
    now_ms: u64,
    chance: Chance,
    links: BTreeMap<(u64, u64), Link>,
    connections: BTreeMap<u64, Connection>,
    next_id: u64,
    /// When the slowest packet so far arrives, unless a cut holds it back.
    last_arrival_ms: u64,
    listeners: BTreeMap<u64, Listener>,
    /// What each node has sent to other groups.
    sent: BTreeMap<u64, Sent>,
    /// The writes to other groups, while they are recorded.
    recorded: Option<Vec<Vec<u8>>>,
    dialers: BTreeMap<u64, dial::Dialer>,
    /// The attempts to connect and the nodes that have answered `UNKNOWN`, until they are judged.
    attempts: Vec<Attempts>,
    unknowns: Vec<u64>,
    /// The machines that run at an address from which their node has moved.
    old_machines: BTreeMap<String, u64>,
    /// How often each node has changed its address.
    moves_counts: BTreeMap<u64, u64>,
    /// A node of the deployment that has called a copy, and that copy.
    called_copy: Option<(u64, u64)>,
}

/// An amount of traffic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sent {
    /// The payload, without the headers of TCP and IP.
    pub bytes: u64,
    /// Writes to a connection.
    pub messages_count: u64,
}

/// A shared handle to the network.
#[derive(Clone, Debug)]
pub(crate) struct Network(Arc<Mutex<State>>);

/// How a node ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Parting {
    /// The process exits, and its peers read its last bytes and then the end of the stream.
    Exit,
    /// The process is killed, and its peers get a connection reset.
    Process,
    /// The machine loses power, and its peers are not notified.
    Machine,
}

/// The directions of a connection, as its caller sees them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Direction {
    Requests,
    Replies,
    Both,
}

/// The node that has or had an address.
pub(crate) fn node_of(address: &str) -> Option<u64> {
    address
        .strip_prefix("node-")?
        .split(['.', ':'])
        .next()?
        .parse()
        .ok()
}

impl Network {
    /// Creates a network without faults.
    pub(crate) fn new(chance: Chance) -> Self {
        Self(Arc::new(Mutex::new(State {
            now_ms: 0,
            chance,
            links: BTreeMap::new(),
            connections: BTreeMap::new(),
            next_id: 1,
            listeners: BTreeMap::new(),
            sent: BTreeMap::new(),
            recorded: None,
            last_arrival_ms: 0,
            dialers: BTreeMap::new(),
            attempts: Vec::new(),
            unknowns: Vec::new(),
            old_machines: BTreeMap::new(),
            moves_counts: BTreeMap::new(),
            called_copy: None,
        })))
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The address of a node, for clients and for peers.
    pub(crate) fn address_of(&self, node: u64) -> String {
        match self.lock().moves_counts.get(&node) {
            Some(count) => format!("node-{node}.moved-{count}:1"),
            None => format!("node-{node}:1"),
        }
    }

    /// Gives a node a new address. The old one no longer resolves.
    pub(crate) fn change_address(&self, node: u64) {
        *self.lock().moves_counts.entry(node).or_default() += 1;
    }

    /// Lets an address that no longer resolves lead to this machine.
    pub(crate) fn add_old_machine(&self, address: String, host: u64) {
        self.lock().old_machines.insert(address, host);
    }

    pub(crate) fn remove_old_machine(&self, host: u64) {
        self.lock().old_machines.retain(|_, it| *it != host);
    }

    /// A node of the deployment that has called a copy, and that copy.
    pub(crate) fn called_copy(&self) -> Option<(u64, u64)> {
        self.lock().called_copy
    }

    /// Sets the links that have faults, and heals all others.
    pub(crate) fn set_links(&self, links: BTreeMap<(u64, u64), Link>) {
        let mut state = self.lock();
        for (pair, before) in std::mem::replace(&mut state.links, links) {
            if before.is_cut && !state.links.get(&pair).is_some_and(|it| it.is_cut) {
                state.let_through(pair.0, pair.1);
            }
        }
    }

    /// Connects a client to a node at once. Returns the client's end and the node's.
    pub(crate) fn connect_client(&self, node: u64) -> (Stream, Stream) {
        let id = self.lock().add([CLIENTS, node], [End::Open; 2]);
        (self.stream(id, 0), self.stream(id, 1))
    }

    fn stream(&self, id: u64, end: usize) -> Stream {
        let network = self.clone();
        Stream { network, id, end }
    }

    /// What each node has sent to nodes of other groups since the last call.
    pub(crate) fn take_sent(&self) -> BTreeMap<u64, Sent> {
        std::mem::take(&mut self.lock().sent)
    }

    /// Starts to record what groups send to each other.
    pub(crate) fn record(&self) {
        self.lock().recorded = Some(Vec::new());
    }

    /// Ends the recording. Returns each write, oldest first.
    pub(crate) fn take_recorded(&self) -> Vec<Vec<u8>> {
        self.lock().recorded.take().unwrap_or_default()
    }

    /// Resets the connections between two nodes, and drops the data in flight.
    pub(crate) fn reset(&self, one: u64, other: u64) {
        let mut state = self.lock();
        for connection in state.connections.values_mut() {
            if connection.nodes == [one, other] || connection.nodes == [other, one] {
                connection.break_up();
            }
        }
    }

    /// Delays what is sent from now on over the connections that `caller` has opened to `callee`.
    pub(crate) fn delay(&self, caller: u64, callee: u64, direction: Direction, extra_ms: u64) {
        self.change_pipes([caller, callee], direction, |pipe| pipe.extra_ms = extra_ms);
    }

    fn change_pipes(&self, nodes: [u64; 2], direction: Direction, change: impl Fn(&mut Pipe)) {
        let senders = match direction {
            Direction::Requests => 0..1,
            Direction::Replies => 1..2,
            Direction::Both => 0..2,
        };
        for connection in self
            .lock()
            .connections
            .values_mut()
            .filter(|it| it.nodes == nodes)
        {
            connection.pipes[senders.clone()]
                .iter_mut()
                .for_each(&change);
        }
    }

    /// Resets the connections that `caller` has opened to `callee`, which only `callee` learns.
    pub(crate) fn reset_callee(&self, caller: u64, callee: u64) {
        let mut state = self.lock();
        let ids = state
            .connections
            .iter()
            .filter(|(_, it)| it.nodes == [caller, callee]);
        for id in ids.map(|(id, _)| *id).collect::<Vec<u64>>() {
            state.send(id, 0, Piece::Reset);
        }
        drop(state);
        self.mute(caller, callee, Direction::Both);
    }

    /// Makes the connections that `caller` has opened to `callee` swallow their data. New ones work.
    pub(crate) fn mute(&self, caller: u64, callee: u64, direction: Direction) {
        self.change_pipes([caller, callee], direction, |pipe| pipe.is_muted = true);
    }

    /// Disconnects a crashed node. Call this before dropping its tasks.
    pub(crate) fn part(&self, node: u64, parting: Parting) {
        let mut state = self.lock();
        state.dialers.entry(node).or_default().restart();
        let listener = state.listeners.entry(node).or_default();
        listener.is_up = false;
        listener.waker = None;
        let waiting = std::mem::take(&mut listener.waiting);
        let ids: Vec<u64> = state.connections.keys().copied().collect();
        for id in ids {
            for end in 0..2 {
                let is_its = |connection: &Connection| {
                    connection.nodes[end] == node && connection.ends[end] != End::Dropped
                };
                if !state.connections.get(&id).is_some_and(is_its) {
                    continue;
                }
                let (piece, left) = match parting {
                    Parting::Exit if state.connections[&id].ends[end] == End::Open => {
                        (Some(Piece::End), End::Dropped)
                    }
                    Parting::Exit | Parting::Process => (Some(Piece::Reset), End::Vanished),
                    // Clients wait for as long as it takes, so they need to learn of it.
                    Parting::Machine if state.connections[&id].nodes[0] == CLIENTS => {
                        (Some(Piece::Reset), End::Vanished)
                    }
                    Parting::Machine => (None, End::Vanished),
                };
                if let Some(piece) = piece {
                    state.send(id, end, piece);
                }
                if let Some(connection) = state.connections.get_mut(&id) {
                    connection.ends[end] = left;
                }
            }
        }
        drop(state);
        drop(waiting);
    }

    pub(crate) fn last_arrival_ms(&self) -> u64 {
        self.lock().last_arrival_ms
    }

    /// Whether no packet is on its way.
    pub(crate) fn is_idle(&self) -> bool {
        !self
            .lock()
            .connections
            .values()
            .any(Connection::carries_any)
    }

    /// Lets a node accept connections.
    pub(crate) fn listen(&self, node: u64) {
        self.lock().listeners.entry(node).or_default().is_up = true;
    }

    /// Delivers all packets that are due by `now_ms`.
    pub(crate) fn advance(&self, now_ms: u64) {
        let mut state = self.lock();
        state.now_ms = now_ms;
        let busy = state
            .connections
            .iter()
            .filter(|(_, one)| one.carries_any());
        for id in busy.map(|(id, _)| *id).collect::<Vec<u64>>() {
            for end in 0..2 {
                while let Some(piece) = state.take_due(id, end) {
                    self.arrive(&mut state, id, 1 - end, piece);
                }
            }
        }
        state
            .connections
            .retain(|_, connection| !connection.is_over());
    }

    fn arrive(&self, state: &mut State, id: u64, end: usize, piece: Piece) {
        let Some(connection) = state.connections.get_mut(&id) else {
            return;
        };
        let node = connection.nodes[end];
        match (piece, connection.ends[end]) {
            (piece @ (Piece::Call(_) | Piece::Turn), End::Uncalled) => {
                self.answer(state, id, node, &piece);
            }
            (Piece::Continue(count), End::Calling) => state.send(id, end, Piece::Call(count)),
            (Piece::Answer, End::Calling) => {
                connection.ends[end] = End::Open;
                wake(&mut connection.pipes[end].writer);
            }
            (Piece::Bytes(bytes), End::Open) => {
                let pipe = &mut connection.pipes[1 - end];
                pipe.arrived.extend(bytes);
                wake(&mut pipe.reader);
            }
            (Piece::End, End::Open) => {
                let pipe = &mut connection.pipes[1 - end];
                pipe.has_ended = true;
                wake(&mut pipe.reader);
            }
            (Piece::Reset, End::Calling | End::Open) => {
                connection.ends[end] = End::Broken;
                for pipe in &mut connection.pipes {
                    wake(&mut pipe.reader);
                    wake(&mut pipe.writer);
                }
            }
            (Piece::Bytes(_) | Piece::End, End::Dropped) => state.send(id, end, Piece::Reset),
            // A restarted machine resets the unknown connection. One that is off stays silent.
            (Piece::Bytes(_) | Piece::End, End::Vanished) if state.is_up(node) => {
                state.send(id, end, Piece::Reset);
            }
            _ => {}
        }
    }

    /// The dialer of node `from`.
    pub(crate) fn dial_of(&self, from: u64) -> SimulatedDial {
        SimulatedDial {
            network: self.clone(),
            from,
        }
    }
}

impl Connection {
    fn carries_any(&self) -> bool {
        self.pipes.iter().any(|pipe| !pipe.flying.is_empty())
    }

    fn break_up(&mut self) {
        for end in &mut self.ends {
            if matches!(end, End::Open | End::Calling | End::Uncalled) {
                *end = End::Broken;
            }
        }
        for pipe in &mut self.pipes {
            pipe.flying.clear();
            pipe.flying_bytes = 0;
            wake(&mut pipe.reader);
            wake(&mut pipe.writer);
        }
    }

    /// Whether both endpoints are unusable.
    fn is_over(&self) -> bool {
        !self
            .ends
            .iter()
            .any(|end| matches!(end, End::Open | End::Calling))
    }
}

fn wake(waker: &mut Option<Waker>) {
    if let Some(waker) = waker.take() {
        waker.wake();
    }
}

impl State {
    fn add(&mut self, nodes: [u64; 2], ends: [End; 2]) -> u64 {
        let id = self.next_id;
        self.next_id += 1;
        let connection = Connection {
            nodes,
            ends,
            pipes: Default::default(),
            tap: tap::Tap::default(),
        };
        self.connections.insert(id, connection);
        id
    }

    fn is_up(&self, node: u64) -> bool {
        let listener = self.listeners.get(&node);
        listener.is_some_and(|listener| listener.is_up)
    }

    /// The arrival time of a packet sent now.
    fn due(&mut self, from: u64, to: u64) -> u64 {
        if from == CLIENTS || to == CLIENTS {
            return self.now_ms;
        }
        let link = self.links.get(&(from, to)).copied().unwrap_or_default();
        if link.is_cut {
            return HELD_BACK;
        }
        let mut way = self.chance.between(link.delay_ms.0, link.delay_ms.1);
        let mut again = RETRANSMIT_MS;
        while self.chance.percent(link.loss_percent) && again < 4000 {
            way += again;
            again *= 2;
        }
        self.now_ms + way
    }

    fn send(&mut self, id: u64, end: usize, piece: Piece) {
        let Some(nodes) = self.connections.get(&id).map(|found| found.nodes) else {
            return;
        };
        let due = self.due(nodes[end], nodes[1 - end]);
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        if let (Piece::Bytes(bytes), CLIENTS) = (&piece, nodes[0]) {
            if end == 0 {
                connection.tap.note_input(bytes, self.now_ms);
            } else if connection.tap.note_output(bytes, self.now_ms) {
                self.unknowns.push(nodes[1]);
            }
        }
        let pipe = &mut connection.pipes[end];
        if pipe.is_muted {
            return;
        }
        let due = due.saturating_add(pipe.extra_ms);
        if due != HELD_BACK {
            self.last_arrival_ms = due.max(self.last_arrival_ms);
        }
        let before = pipe.flying.back().map_or(0, |(due, _)| *due);
        if let Piece::Bytes(bytes) = &piece {
            pipe.flying_bytes += bytes.len();
            if !nodes.contains(&CLIENTS) && group_of(nodes[0]) != group_of(nodes[1]) {
                let sent = self.sent.entry(nodes[end]).or_default();
                sent.bytes += bytes.len() as u64;
                sent.messages_count += 1;
                if let Some(recorded) = &mut self.recorded {
                    recorded.push(bytes.clone());
                }
            }
        }
        pipe.flying.push_back((due.max(before), piece));
    }

    fn take_due(&mut self, id: u64, end: usize) -> Option<Piece> {
        let now_ms = self.now_ms;
        let pipe = &mut self.connections.get_mut(&id)?.pipes[end];
        let (due, _) = pipe.flying.front()?;
        if *due > now_ms {
            return None;
        }
        let (_, piece) = pipe.flying.pop_front()?;
        if let Piece::Bytes(bytes) = &piece {
            pipe.flying_bytes -= bytes.len();
            wake(&mut pipe.writer);
        }
        Some(piece)
    }

    /// Schedules the packets that were held while the link was cut.
    fn let_through(&mut self, from: u64, to: u64) {
        let ids: Vec<u64> = self.connections.keys().copied().collect();
        for id in ids {
            let due = self.due(from, to);
            let Some(connection) = self.connections.get_mut(&id) else {
                continue;
            };
            for end in 0..2 {
                if (connection.nodes[end], connection.nodes[1 - end]) != (from, to) {
                    continue;
                }
                for (held, _) in &mut connection.pipes[end].flying {
                    if *held == HELD_BACK {
                        *held = due;
                    }
                }
            }
        }
    }
}
