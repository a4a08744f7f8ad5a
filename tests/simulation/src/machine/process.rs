//! A running server: its tasks, its log, and the events of Raft on their way to its command thread.

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use holdfast::server::simulation::Node;
use holdfast_raft::simulation::Started;
use holdfast_raft::{Entry, EntryKind, Event, Events, Raft};
use tokio::time::Instant;

use super::log::Log;
use crate::network::Stream;

/// What Raft has told a node.
#[derive(Debug)]
pub(crate) enum Seen {
    Committed(Entry),
    /// A sole voter has synced this entry, and answers its clients before it sees it committed.
    Decided(Entry),
    Leads {
        term: u64,
    },
    KnowsLeader {
        term: u64,
        leader: u64,
    },
    Snapshot {
        term: u64,
        index: u64,
    },
}

pub(super) struct Process {
    pub(super) node: Node,
    /// Clients that have connected, and that the node has not accepted yet.
    pub(super) backlog: Vec<Stream>,
    events: Events,
    pub(super) raft: Raft,
    pub(super) log: Log,
    /// How far its clock has come.
    now: Instant,
    /// The index after the last entry that was seen.
    seen_end: u64,
}

impl Process {
    pub(super) fn new(node: Node, started: Started, now_ms: u64) -> Self {
        Self {
            now: node.run(async { Instant::now() }),
            node,
            backlog: Vec::new(),
            events: started.events,
            raft: started.raft,
            log: Log::new(started.stepper, started.wal, started.recovered, now_ms),
            seen_end: 0,
        }
    }

    /// Moves the clock as a pause does: no timer fires on the way.
    pub(super) fn jump(&mut self, time: Duration) {
        self.now += time;
        self.node.run(tokio::time::advance(time));
    }

    /// Runs the node's tasks. Without `seen`, its command thread is busy, and Raft's events stay queued.
    pub(super) fn run(&mut self, time: Duration, mut seen: Option<&mut Vec<Seen>>) {
        self.now += time;
        for stream in self.backlog.drain(..) {
            self.node.accept(stream.into_socket());
        }
        self.node.run(async {
            let mut deadline = pin!(tokio::time::sleep_until(self.now));
            loop {
                tokio::select! {
                    biased;
                    () = self.events.ready(), if seen.is_some() => {}
                    () = &mut deadline => return,
                }
                let mut ready = Vec::new();
                self.events.drain(&mut ready);
                if let Some(seen) = &mut seen {
                    seen.extend(
                        ready
                            .iter()
                            .flat_map(|it| copy(it, &self.raft, &mut self.seen_end)),
                    );
                }
                self.node.pass(ready);
            }
        });
    }
}

fn copy(event: &Event, raft: &Raft, seen_end: &mut u64) -> Vec<Seen> {
    match *event {
        Event::Committed(ref entry) => {
            *seen_end = (entry.index + 1).max(*seen_end);
            vec![Seen::Committed(entry.clone())]
        }
        Event::Decided { ref payload } => {
            let entries = entries_through(payload, raft, *seen_end).unwrap_or_default();
            *seen_end += entries.len() as u64;
            entries.into_iter().map(Seen::Decided).collect()
        }
        Event::LeaderStarted { term } => vec![Seen::Leads { term }],
        Event::LeaderKnown {
            term,
            leader: Some((leader, _)),
        } => vec![Seen::KnowsLeader { term, leader }],
        Event::Install { ref position, .. } => vec![Seen::Snapshot {
            term: position.term,
            index: position.index,
        }],
        _ => Vec::new(),
    }
}

/// The entries from index `first` to the one with this payload, unless that is an earlier one.
fn entries_through(payload: &Bytes, raft: &Raft, first: u64) -> Option<Vec<Entry>> {
    let mut entries = Vec::new();
    for index in first..raft.log_end() {
        entries.extend(raft.read_stored(index..index + 1).ok()?);
        if matches!(&entries.last()?.kind, EntryKind::Normal(it) if it == payload) {
            return Some(entries);
        }
    }
    None
}
