//! Which sessions wait for which keys, first come first. `blocked` keeps it up to date.
//!
//! What always holds: joining a queue, leaving it and finding the next in it never walk through those who wait.

use std::collections::{BTreeMap, HashMap};
use std::ops::Bound;

use holdfast_engine::keyspace::DatabaseIndex;

use crate::session::SessionId;

pub(super) type Place = (DatabaseIndex, Box<[u8]>);

/// See the module.
#[derive(Debug, Default)]
pub struct BlockedKeys {
    queues: HashMap<Place, Queue>,
    tickets: HashMap<SessionId, Ticket>,
    last_ticket: Ticket,
}

/// A session's turn among all that wait. The default comes before every one that is given out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Ticket(u64);

/// What can end a wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Awaits {
    /// Something at the key.
    Value,
    /// That, or the key's removal: a consumer is told that its group is gone.
    ValueOrRemoval,
}

/// Whether something is stored at a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeyState {
    There,
    Gone,
}

/// Those who wait for one key.
#[derive(Debug, Default)]
struct Queue {
    all: BTreeMap<Ticket, SessionId>,
    /// Those of them whom its removal concerns.
    on_removal: BTreeMap<Ticket, SessionId>,
}

impl BlockedKeys {
    /// How many sessions wait.
    pub fn sessions_count(&self) -> usize {
        self.tickets.len()
    }

    /// How many keys are waited for.
    pub fn keys_count(&self) -> usize {
        self.queues.len()
    }

    /// Puts a session at the end of each key's queue.
    pub(super) fn add(
        &mut self,
        id: SessionId,
        database: DatabaseIndex,
        keys: &[Box<[u8]>],
        awaits: Awaits,
    ) {
        self.last_ticket.0 += 1;
        self.tickets.insert(id, self.last_ticket);
        for key in keys {
            let queue = self.queues.entry((database, key.clone())).or_default();
            queue.all.insert(self.last_ticket, id);
            if awaits == Awaits::ValueOrRemoval {
                queue.on_removal.insert(self.last_ticket, id);
            }
        }
    }

    /// Takes a session out of the queues that it was put in.
    pub(super) fn remove(&mut self, id: SessionId, database: DatabaseIndex, keys: &[Box<[u8]>]) {
        let Some(ticket) = self.tickets.remove(&id) else {
            return;
        };
        for key in keys {
            let place = (database, key.clone());
            if let Some(queue) = self.queues.get_mut(&place) {
                queue.all.remove(&ticket);
                queue.on_removal.remove(&ticket);
                if queue.all.is_empty() {
                    self.queues.remove(&place);
                }
            }
        }
    }

    /// The first session behind `last` whose wait a key in this state may end.
    pub(super) fn next_after(
        &self,
        last: Ticket,
        place: &Place,
        state: KeyState,
    ) -> Option<(Ticket, SessionId)> {
        let queue = self.queues.get(place)?;
        let concerned = match state {
            KeyState::There => &queue.all,
            KeyState::Gone => &queue.on_removal,
        };
        let mut behind = concerned.range((Bound::Excluded(last), Bound::Unbounded));
        behind.next().map(|(&ticket, &id)| (ticket, id))
    }
}
