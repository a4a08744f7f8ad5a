//! The FIFO queues of sessions blocked on each key. `node::exec::blocking` maintains them.
//!
//! Adding a session, removing one and finding the next never scan a queue.

use std::collections::{BTreeMap, HashMap};
use std::ops::Bound;

use holdfast_engine::keyspace::DatabaseIndex;

use crate::client::session::SessionId;

pub(crate) type DatabaseKey = (DatabaseIndex, Box<[u8]>);

/// The wait queue of each key that a session is blocked on.
#[derive(Debug, Default)]
pub struct BlockedKeys {
    queues: HashMap<DatabaseKey, Queue>,
    tickets: HashMap<SessionId, Ticket>,
    last_ticket: Ticket,
}

/// A session's position in arrival order. The default value precedes every issued ticket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Ticket(u64);

/// What can end a wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WakesOn {
    /// The key gets a value.
    Value,
    /// The key gets a value or is deleted. XREADGROUP reports that its group is gone.
    ValueOrRemoval,
}

/// Whether a key exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyState {
    Exists,
    Missing,
}

/// The sessions blocked on one key.
#[derive(Debug, Default)]
struct Queue {
    all: BTreeMap<Ticket, SessionId>,
    /// The sessions that also react to the key's deletion.
    on_removal: BTreeMap<Ticket, SessionId>,
}

impl BlockedKeys {
    /// The number of blocked sessions.
    pub fn sessions_count(&self) -> usize {
        self.tickets.len()
    }

    /// The number of keys with blocked sessions.
    pub fn keys_count(&self) -> usize {
        self.queues.len()
    }

    /// Puts a session at the end of each key's queue.
    pub(crate) fn add(
        &mut self,
        id: SessionId,
        database: DatabaseIndex,
        keys: &[Box<[u8]>],
        wakes_on: WakesOn,
    ) {
        self.last_ticket.0 += 1;
        self.tickets.insert(id, self.last_ticket);
        for key in keys {
            let queue = self.queues.entry((database, key.clone())).or_default();
            queue.all.insert(self.last_ticket, id);
            if wakes_on == WakesOn::ValueOrRemoval {
                queue.on_removal.insert(self.last_ticket, id);
            }
        }
    }

    /// Makes a blocked session also wait for `key` to get a value.
    pub(crate) fn add_key(&mut self, id: SessionId, database: DatabaseIndex, key: &[u8]) {
        if let Some(&ticket) = self.tickets.get(&id) {
            let queue = self.queues.entry((database, key.into())).or_default();
            queue.all.insert(ticket, id);
        }
    }

    /// Removes a session from the queues of its keys.
    pub(crate) fn remove(&mut self, id: SessionId, database: DatabaseIndex, keys: &[Box<[u8]>]) {
        let Some(ticket) = self.tickets.remove(&id) else {
            return;
        };
        for key in keys {
            let database_key = (database, key.clone());
            if let Some(queue) = self.queues.get_mut(&database_key) {
                queue.all.remove(&ticket);
                queue.on_removal.remove(&ticket);
                if queue.all.is_empty() {
                    self.queues.remove(&database_key);
                }
            }
        }
    }

    /// The first session after `last` that a key in this state may unblock.
    pub(crate) fn next_after(
        &self,
        last: Ticket,
        database_key: &DatabaseKey,
        state: KeyState,
    ) -> Option<(Ticket, SessionId)> {
        let queue = self.queues.get(database_key)?;
        let candidates = match state {
            KeyState::Exists => &queue.all,
            KeyState::Missing => &queue.on_removal,
        };
        let mut later = candidates.range((Bound::Excluded(last), Bound::Unbounded));
        later.next().map(|(&ticket, &id)| (ticket, id))
    }
}
