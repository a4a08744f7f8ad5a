//! Linearizable reads of nodes that follow: such a node asks the leader where its log ends, and reads once it is that far.
//!
//! In a server the question is a command, `RAFT INDEX`, on a connection of the session's own. Here it is a letter, which a cut
//! swallows: then the client gives up. What the leader answers, and when a node may read, is decided by the server's own code.

use std::collections::BTreeMap;

use holdfast::server::simulation::Node;
use holdfast::shard::replication::Phase;

use crate::machine::{Command, Machine};
use crate::network::Network;

/// What one node says to another.
#[derive(Clone, Copy, Debug)]
enum Letter {
    /// Where does the log end? For this session of the one who asks.
    Question { from: u64, session: u64 },
    /// There; `None` if the other one does not lead, or does not know that it still does.
    Answer { session: u64, end: Option<u64> },
}

#[derive(Clone, Copy, Debug)]
enum State {
    Unasked,
    Asked,
    Answered(u64),
}

/// The reads that wait on a node, and its letters.
#[derive(Debug, Default)]
pub(crate) struct Desk {
    waiting: Vec<(Command, State)>,
    received: Vec<Letter>,
    written: Vec<(u64, Letter)>,
    /// How many were answered here, by a node that followed.
    pub(crate) done_count: u64,
}

impl Desk {
    /// Its node has gone.
    pub(crate) fn clear(&mut self) {
        self.waiting.clear();
        self.received.clear();
        self.written.clear();
    }

    /// A client has gone.
    pub(crate) fn forget(&mut self, session: u64) {
        self.waiting
            .retain(|(command, _)| command.session != session);
    }

    /// A client reads here.
    pub(crate) fn take(&mut self, command: Command) {
        self.waiting.push((command, State::Unasked));
    }

    /// Answers questions, asks some, and reads what can be read.
    pub(crate) fn work(&mut self, id: u64, node: &mut Node) {
        for letter in std::mem::take(&mut self.received) {
            match letter {
                Letter::Question { from, session } => {
                    let end = node.acknowledged_end();
                    self.written.push((from, Letter::Answer { session, end }));
                }
                Letter::Answer { session, end } => self.learn(session, end, node),
            }
        }
        for (command, state) in std::mem::take(&mut self.waiting) {
            let words: Vec<&[u8]> = command.words.iter().map(Vec::as_slice).collect();
            let session = command.session;
            if node.phase() == Phase::Leading {
                // A read is never parked.
                node.command(session, &words);
                continue;
            }
            let state = match (state, node.leader()) {
                (State::Unasked, Some(leader)) => {
                    let question = Letter::Question { from: id, session };
                    self.written.push((leader, question));
                    State::Asked
                }
                (State::Answered(end), _) if node.read_at(end, session, &words) => {
                    self.done_count += 1;
                    continue;
                }
                (state, _) => state,
            };
            self.waiting.push((command, state));
        }
    }

    fn learn(&mut self, session: u64, end: Option<u64>, node: &mut Node) {
        let asked = |(command, _): &(Command, State)| command.session == session;
        let Some(place) = self.waiting.iter().position(asked) else {
            return;
        };
        match end {
            Some(end) => self.waiting[place].1 = State::Answered(end),
            None => {
                self.waiting.remove(place);
                node.refuse(session);
            }
        }
    }
}

/// Carries the letters.
#[derive(Debug, Default)]
pub(crate) struct Courier {
    /// When they arrive, and where.
    underway: Vec<(u64, u64, Letter)>,
}

impl Courier {
    /// Delivers what has arrived by now, and fetches what was written.
    pub(crate) fn carry(
        &mut self,
        now_ms: u64,
        network: &Network,
        machines: &mut BTreeMap<u64, Machine>,
    ) {
        for (due_ms, to, letter) in std::mem::take(&mut self.underway) {
            if due_ms > now_ms {
                self.underway.push((due_ms, to, letter));
            } else if let Some(machine) = machines.get_mut(&to).filter(|machine| machine.is_up()) {
                machine.desk.received.push(letter);
            }
        }
        for (id, machine) in machines {
            for (to, letter) in machine.desk.written.drain(..) {
                if let Some(due_ms) = network.arrival(*id, to) {
                    self.underway.push((due_ms, to, letter));
                }
            }
        }
    }
}
