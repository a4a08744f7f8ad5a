//! The subscriptions of a client of a Sentinel port. They are separate from the data's pub/sub, so
//! even `PSUBSCRIBE *` receives only Sentinel's events.

use holdfast_engine::pattern;
use holdfast_resp::Reply;
use indexmap::IndexSet;

/// What a subscription counts for in addition to its name.
const OVERHEAD_BYTES: usize = 64;

#[derive(Clone, Copy, Debug)]
pub(super) enum Topic {
    Channel,
    Pattern,
}

#[derive(Debug, Default)]
pub(super) struct Subscriptions {
    channels: IndexSet<Box<[u8]>>,
    patterns: IndexSet<Box<[u8]>>,
    bytes: usize,
}

impl Subscriptions {
    pub(super) fn count(&self) -> usize {
        self.channels.len() + self.patterns.len()
    }

    /// The memory that they use.
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Subscribes. `command` is the word that starts each confirmation.
    pub(super) fn add(&mut self, topic: Topic, command: &str, names: &[&[u8]], reply: &mut Reply) {
        for &name in names {
            if self.names(topic).insert(name.into()) {
                self.bytes += name.len() + OVERHEAD_BYTES;
            }
            self.confirm(command, Some(name), reply);
        }
    }

    /// Unsubscribes from `names`, or from everything if there are none.
    pub(super) fn remove(
        &mut self,
        topic: Topic,
        command: &str,
        names: &[&[u8]],
        reply: &mut Reply,
    ) {
        let names: Vec<Box<[u8]>> = match names {
            [] => self.names(topic).iter().cloned().collect(),
            named => named.iter().map(|&name| name.into()).collect(),
        };
        for name in &names {
            if self.names(topic).swap_remove(name) {
                self.bytes -= name.len() + OVERHEAD_BYTES;
            }
            self.confirm(command, Some(name), reply);
        }
        if names.is_empty() {
            self.confirm(command, None, reply);
        }
    }

    /// Writes one message for each subscription that matches the channel.
    pub(super) fn deliver(&self, channel: &[u8], payload: &[u8], reply: &mut Reply) {
        let mut push = |parts: &[&[u8]]| {
            reply.push(parts.len());
            for part in parts {
                reply.bulk(part);
            }
        };
        if self.channels.contains(channel) {
            push(&[b"message", channel, payload]);
        }
        for pattern in &self.patterns {
            if pattern::matches(pattern, channel) {
                push(&[b"pmessage", pattern, channel, payload]);
            }
        }
    }

    const fn names(&mut self, topic: Topic) -> &mut IndexSet<Box<[u8]>> {
        match topic {
            Topic::Channel => &mut self.channels,
            Topic::Pattern => &mut self.patterns,
        }
    }

    fn confirm(&self, command: &str, name: Option<&[u8]>, reply: &mut Reply) {
        reply.push(3);
        reply.bulk(command.as_bytes());
        reply.bulk_or_null(name);
        reply.integer(i64::try_from(self.count()).unwrap_or(i64::MAX));
    }
}
