//! Relays PUBLISH to the leaders of the other shards: after its commit, in order, and at most once.
//! Each shard has its own bounded queue, so one that is down delays no other. A message that does
//! not fit, or cannot be sent, is dropped and counted.
//!
//! A node that stops leading still sends its queues. The messages of a later term wait for those, also
//! at a successor that has been [briefed](crate::node::push::briefing).

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeBounds;
use std::rc::{Rc, Weak};
use std::time::Duration;

use tokio::sync::Notify;
use tracing::debug;

use super::link;
use crate::node::core::{Core, Shared};
use crate::platform::rare::Rare;

/// What a queued message costs beyond its channel and its payload.
const OVERHEAD_BYTES: usize = 64;
/// How often the relay checks whether a suspended script has ended, or an earlier queue is sent.
const CHECK_INTERVAL: Duration = Duration::from_millis(5);

/// A channel and a payload.
type Message = Rc<[Box<[u8]>; 2]>;
/// The ids of shards.
pub(crate) type Shards = BTreeSet<u32>;

/// The messages that have not been sent.
#[derive(Debug, Default)]
pub(crate) struct Relay {
    /// Those that may be uncommitted, and the term in which they were published.
    fresh: Queue,
    term: Option<u64>,
    published: Rc<Notify>,
    /// Whether earlier ones wait for their commit.
    awaits_commit: bool,
    /// By term and shard. An entry exists while a task sends it.
    outgoing: BTreeMap<(u64, u32), Queue>,
    /// The terms of former leaders, and the shards that they still owe messages.
    predecessors: Vec<(u64, Weak<RefCell<Shards>>)>,
    pub(crate) dropped_count: u64,
}

impl Relay {
    /// Whether a message would be lost if this node stopped leading now.
    pub(crate) const fn needs_leadership(&self) -> bool {
        self.awaits_commit || !self.fresh.messages.is_empty()
    }

    /// The shards that this node or its predecessors still owe committed messages of these terms.
    pub(crate) fn owed(&self, terms: impl RangeBounds<u64>) -> Shards {
        let own = self
            .outgoing
            .keys()
            .filter(|(term, _)| terms.contains(term));
        let mut shards: Shards = own.map(|(_, shard)| *shard).collect();
        for (term, owed) in &self.predecessors {
            if let Some(owed) = owed.upgrade().filter(|_| terms.contains(term)) {
                shards.extend(owed.borrow().iter());
            }
        }
        shards
    }

    /// Holds the messages of terms after `term` for each shard in `owed`, as long as that set exists.
    pub(crate) fn follow(&mut self, term: u64, owed: &Rc<RefCell<Shards>>) {
        self.predecessors.retain(|(_, it)| it.strong_count() > 0);
        self.predecessors.push((term, Rc::downgrade(owed)));
    }
}

#[derive(Debug, Default)]
struct Queue {
    messages: Vec<Message>,
    bytes: usize,
}

impl Queue {
    /// Adds a message if it fits. An empty queue takes one of any size.
    fn push(&mut self, message: Message, bytes_max: usize) -> bool {
        let bytes = self.bytes + message[0].len() + message[1].len() + OVERHEAD_BYTES;
        let fits = bytes <= bytes_max || self.messages.is_empty();
        if fits {
            self.messages.push(message);
            self.bytes = bytes;
        }
        fits
    }
}

/// Whether there is another shard to relay to.
pub(crate) fn is_needed(core: &Core) -> bool {
    let map = core.group.keyspace().slots.as_ref();
    map.is_some_and(|map| super::other_shards(map).next().is_some())
}

/// On the leader, queues a message that a client has published.
pub(crate) fn publish(core: &mut Core, channel: &[u8], payload: &[u8]) {
    let (relay, term) = (&mut core.features.shards.relay, core.group.leading_term());
    if std::mem::replace(&mut relay.term, term) != term {
        relay.dropped_count += std::mem::take(&mut relay.fresh).messages.len() as u64;
    }
    let message = Rc::new([channel.into(), payload.into()]);
    if !relay
        .fresh
        .push(message, core.config.sharding.relay_bytes_max)
    {
        relay.dropped_count += 1;
    }
    relay.published.notify_one();
}

/// Passes committed messages on to the queue of each shard, until the process exits.
pub(crate) async fn run(shared: Shared) {
    let published = Rc::clone(&shared.borrow().features.shards.relay.published);
    loop {
        published.notified().await;
        // The script may still write, and its messages wait for those writes too.
        while shared.borrow().execution.scripts().is_busy() {
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
        let (fresh, is_of_this_term) = {
            let core = &mut *shared.borrow_mut();
            let relay = &mut core.features.shards.relay;
            let is_of_this_term = relay.term == core.group.leading_term();
            relay.awaits_commit = true;
            (std::mem::take(&mut relay.fresh), is_of_this_term)
        };
        let is_committed = is_of_this_term && link::committed(&shared).await;
        shared.borrow_mut().features.shards.relay.awaits_commit = false;
        if is_committed {
            distribute(&shared, &fresh.messages);
        } else {
            shared.borrow_mut().features.shards.relay.dropped_count += fresh.messages.len() as u64;
        }
    }
}

fn distribute(shared: &Shared, messages: &[Message]) {
    let core = &mut *shared.borrow_mut();
    let term = core.group.replication().term();
    let (relay, bytes_max) = (
        &mut core.features.shards.relay,
        core.config.sharding.relay_bytes_max,
    );
    for shard in core
        .group
        .keyspace()
        .slots
        .iter()
        .flat_map(super::other_shards)
    {
        let queue = relay.outgoing.entry((term, shard)).or_insert_with(|| {
            tokio::task::spawn_local(send(Rc::clone(shared), term, shard));
            Queue::default()
        });
        for message in messages {
            relay.dropped_count += u64::from(!queue.push(Rc::clone(message), bytes_max));
        }
    }
}

/// Sends a shard's queue of one term until it is empty.
async fn send(shared: Shared, term: u64, shard: u32) {
    while shared
        .borrow()
        .features
        .shards
        .relay
        .owed(..term)
        .contains(&shard)
    {
        Rare::RelayAfterPredecessor.note();
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
    loop {
        let messages = {
            let outgoing = &mut shared.borrow_mut().features.shards.relay.outgoing;
            let queue = outgoing.get_mut(&(term, shard)).map(std::mem::take);
            let messages = queue.unwrap_or_default().messages;
            if messages.is_empty() {
                outgoing.remove(&(term, shard));
                return;
            }
            messages
        };
        let mut arguments: Vec<&[u8]> = vec![b"PUBLISH"];
        arguments.extend(messages.iter().flat_map(|it| [&*it[0], &*it[1]]));
        if let Err(error) = link::call(&shared, shard, &arguments).await {
            debug!(shard, %error, "cannot relay messages");
            shared.borrow_mut().features.shards.relay.dropped_count += messages.len() as u64;
        }
    }
}
