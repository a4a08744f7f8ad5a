//! One session's subscriptions. `pubsub` has those of all sessions, by channel.

use indexmap::IndexSet;

/// The channel on which RESP2 sessions receive redirected invalidations.
pub(crate) const INVALIDATION_CHANNEL: &[u8] = b"__redis__:invalidate";

/// What a session is subscribed to.
#[derive(Debug, Default)]
pub(crate) struct Subscriptions {
    /// Channels, in order of subscription.
    pub(crate) channels: IndexSet<Box<[u8]>>,
    /// Patterns, in order of subscription.
    pub(crate) patterns: IndexSet<Box<[u8]>>,
    /// Shard channels, in order of subscription.
    pub(crate) shard_channels: IndexSet<Box<[u8]>>,
}

/// The channels, the patterns and the shard channels of a session, as they travel between nodes.
pub(crate) type Lists = [Vec<Box<[u8]>>; 3];

impl From<Lists> for Subscriptions {
    fn from(lists: Lists) -> Self {
        let [channels, patterns, shard_channels] = lists.map(IndexSet::from_iter);
        Self {
            channels,
            patterns,
            shard_channels,
        }
    }
}

impl Subscriptions {
    pub(crate) fn listed(&self) -> Lists {
        let sets = [&self.channels, &self.patterns, &self.shard_channels];
        sets.map(|names| names.iter().cloned().collect())
    }

    /// The number of channels and patterns, as replies to SUBSCRIBE report it.
    pub(crate) fn count(&self) -> usize {
        self.channels.len() + self.patterns.len()
    }

    /// Whether the session listens for the invalidations of other connections, on any node.
    pub(crate) fn has_invalidations(&self) -> bool {
        self.channels.contains(INVALIDATION_CHANNEL)
    }

    /// Whether there is no subscription of any kind.
    pub(crate) fn is_empty(&self) -> bool {
        self.count() == 0 && self.shard_channels.is_empty()
    }
}
