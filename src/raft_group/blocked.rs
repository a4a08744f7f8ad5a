//! The FIFO queues of sessions blocked on each key. `node::exec::blocking` maintains them.
//!
//! Adding a session, removing one and finding the next never scan a queue.

mod lane;

use std::collections::{BTreeMap, HashMap};
use std::ops::Bound::{Excluded, Unbounded};

use holdfast_engine::keyspace::DatabaseIndex;

use crate::client::session::SessionId;
pub(crate) use lane::Lane;

pub(crate) type DatabaseKey = (DatabaseIndex, Box<[u8]>);

/// The wait queue of each key that a session is blocked on.
#[derive(Debug, Default)]
pub(crate) struct BlockedKeys {
    queues: HashMap<DatabaseKey, BTreeMap<Place, SessionId>>,
    places: HashMap<SessionId, Place>,
    last_ticket: Ticket,
    /// The number of queues that [`wakes_on_removal`].
    waking_count: usize,
}

/// A session's position in arrival order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Ticket(u64);

/// A session's position in a queue.
type Place = (Lane, Ticket);

/// A blocked session. Waiters sort in the order of their arrival.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Waiter {
    ticket: Ticket,
    pub(crate) lane: Lane,
    pub(crate) id: SessionId,
}

impl Waiter {
    fn new(((lane, ticket), &id): (&Place, &SessionId)) -> Self {
        Self {
            ticket: *ticket,
            lane: lane.clone(),
            id,
        }
    }
}

/// Whether deleting a key would unblock a session in its queue. Those lanes sort last.
fn wakes_on_removal(queue: &BTreeMap<Place, SessionId>) -> bool {
    let last = queue.last_key_value();
    last.is_some_and(|((lane, _), _)| lane.wakes_on_removal())
}

impl BlockedKeys {
    /// The number of blocked sessions.
    pub(crate) fn sessions_count(&self) -> usize {
        self.places.len()
    }

    /// The number of keys with blocked sessions.
    pub(crate) fn keys_count(&self) -> usize {
        self.queues.len()
    }

    /// The number of keys whose deletion would unblock a session.
    pub(crate) const fn keys_waking_on_removal_count(&self) -> usize {
        self.waking_count
    }

    /// Puts a session at the end of its lane at each key.
    pub(crate) fn add(
        &mut self,
        id: SessionId,
        database: DatabaseIndex,
        keys: &[Box<[u8]>],
        lane: Lane,
    ) {
        self.last_ticket.0 += 1;
        let place = (lane, self.last_ticket);
        for key in keys {
            let queue = self.queues.entry((database, key.clone())).or_default();
            self.waking_count +=
                usize::from(place.0.wakes_on_removal() && !wakes_on_removal(queue));
            queue.insert(place.clone(), id);
        }
        self.places.insert(id, place);
    }

    /// Makes a blocked session also wait for `key` to get a value.
    pub(crate) fn add_key(&mut self, id: SessionId, database: DatabaseIndex, key: &[u8]) {
        if let Some(&(_, ticket)) = self.places.get(&id) {
            let queue = self.queues.entry((database, key.into())).or_default();
            queue.insert((Lane::Independent, ticket), id);
        }
    }

    /// Removes a session from the queues of its keys.
    pub(crate) fn remove(&mut self, id: SessionId, database: DatabaseIndex, keys: &[Box<[u8]>]) {
        let Some(place) = self.places.remove(&id) else {
            return;
        };
        for key in keys {
            let database_key = (database, key.clone());
            if let Some(queue) = self.queues.get_mut(&database_key) {
                let was_waking = wakes_on_removal(queue);
                queue.remove(&place);
                self.waking_count -= usize::from(was_waking && !wakes_on_removal(queue));
                queue.remove(&(Lane::Independent, place.1)); // See `add_key`.
                if queue.is_empty() {
                    self.queues.remove(&database_key);
                }
            }
        }
    }

    /// The first waiter of each lane at a key.
    pub(crate) fn heads(&self, key: &DatabaseKey) -> impl Iterator<Item = Waiter> {
        let queue = self.queues.get(key);
        let first = queue.and_then(BTreeMap::first_key_value).map(Waiter::new);
        std::iter::successors(first, move |head| {
            let end_of_lane = (head.lane.clone(), Ticket(u64::MAX));
            let mut later = queue?.range((Excluded(end_of_lane), Unbounded));
            later.next().map(Waiter::new)
        })
    }

    /// The waiter that follows `waiter` in its lane, even if that one has left.
    pub(crate) fn behind(&self, key: &DatabaseKey, waiter: Waiter) -> Option<Waiter> {
        let place = (waiter.lane, waiter.ticket);
        let mut later = self.queues.get(key)?.range((Excluded(&place), Unbounded));
        let next = later.next().map(Waiter::new)?;
        (next.lane == place.0).then_some(next)
    }
}
