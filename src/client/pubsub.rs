//! Pub/sub subscriptions, and the kinds of push message. Messages share the receiver's reply queue
//! and are held until commit like replies. See "Push messages" in `docs/internals/invariants.md`.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use holdfast_engine::pattern;
use holdfast_resp::{Protocol, Reply};
use indexmap::IndexMap;

use crate::client::session::{Session, SessionId, Subscriptions};
use crate::client::subscriptions::INVALIDATION_CHANNEL;

/// Which sessions are subscribed to what.
#[derive(Debug, Default)]
pub(crate) struct PubSub {
    channels: HashMap<Box<[u8]>, Vec<SessionId>>,
    shard_channels: HashMap<Box<[u8]>, Vec<SessionId>>,
    /// Messages are delivered in this order: by first subscription, except that the last pattern
    /// takes the position of one that is removed.
    patterns: IndexMap<Box<[u8]>, Vec<SessionId>>,
    /// The subscribers that are on their way from the previous leader. They are listed above, so that
    /// they are counted, but get their messages from the backlog. A BCAST client may have no subscription.
    expected: BTreeMap<SessionId, Subscriptions>,
}

/// A message as it is pushed to a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Message {
    /// From a channel.
    Channel { channel: Bytes, payload: Bytes },
    /// From a shard channel.
    Shard { channel: Bytes, payload: Bytes },
    /// From a channel that matches a pattern.
    Pattern {
        pattern: Bytes,
        channel: Bytes,
        payload: Bytes,
    },
    /// A line of MONITOR.
    Monitor(Bytes),
    /// Tracked keys have changed. `None` invalidates all keys.
    Invalidate {
        keys: Option<Vec<Bytes>>,
        /// Whether the receiver is the redirect target of the tracking client.
        is_redirected: bool,
    },
    /// The redirect target for invalidations has disconnected.
    RedirectionBroken(SessionId),
}

impl Message {
    /// Encodes the message in the receiver's protocol.
    fn write(&self, reply: &mut Reply) {
        match self {
            Self::Channel { channel, payload } => push(reply, &[b"message", channel, payload]),
            Self::Shard { channel, payload } => push(reply, &[b"smessage", channel, payload]),
            Self::Pattern {
                pattern,
                channel,
                payload,
            } => push(reply, &[b"pmessage", pattern, channel, payload]),
            Self::Monitor(line) => reply.raw(line),
            Self::Invalidate { keys, .. } => write_invalidation(reply, keys.as_deref()),
            Self::RedirectionBroken(id) => {
                reply.push(2);
                reply.bulk(b"tracking-redir-broken");
                reply.integer(i64::try_from(id.0).unwrap_or(i64::MAX));
            }
        }
    }

    /// Appends the message to the session's output, unless its protocol cannot express it.
    pub(crate) fn write_to(&self, session: &mut Session) {
        let is_resp2 = session.out.reply.protocol() == Protocol::Resp2;
        let is_expressible = match self {
            Self::Invalidate { is_redirected, .. } => {
                !is_resp2 || *is_redirected && !session.subscriptions.is_empty()
            }
            Self::RedirectionBroken(_) => !is_resp2,
            _ => true,
        };
        if is_expressible {
            self.write(&mut session.out.reply);
        }
    }
}

fn write_invalidation(reply: &mut Reply, keys: Option<&[Bytes]>) {
    match reply.protocol() {
        Protocol::Resp3 => {
            reply.push(2);
            reply.bulk(b"invalidate");
        }
        Protocol::Resp2 => {
            reply.array(3);
            reply.bulk(b"message");
            reply.bulk(INVALIDATION_CHANNEL);
        }
    }
    match keys {
        None => reply.null(),
        Some(keys) => {
            reply.array(keys.len());
            for key in keys {
                reply.bulk(key);
            }
        }
    }
}

fn push(reply: &mut Reply, parts: &[&[u8]]) {
    reply.push(parts.len());
    for part in parts {
        reply.bulk(part);
    }
}

/// Kinds of channel that a session subscribes to by name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ChannelKind {
    /// SUBSCRIBE.
    Plain,
    /// SSUBSCRIBE.
    Shard,
}

impl PubSub {
    fn of(&mut self, kind: ChannelKind) -> &mut HashMap<Box<[u8]>, Vec<SessionId>> {
        match kind {
            ChannelKind::Plain => &mut self.channels,
            ChannelKind::Shard => &mut self.shard_channels,
        }
    }

    /// Adds a subscriber to a channel. The session must not be subscribed to it already.
    pub(crate) fn subscribe(&mut self, kind: ChannelKind, channel: &[u8], id: SessionId) {
        self.forget_expected(id);
        self.of(kind).entry(channel.into()).or_default().push(id);
    }

    /// Removes a subscriber.
    pub(crate) fn unsubscribe(&mut self, kind: ChannelKind, channel: &[u8], id: SessionId) {
        let channels = self.of(kind);
        if let Some(ids) = channels.get_mut(channel) {
            ids.retain(|&subscriber| subscriber != id);
            if ids.is_empty() {
                channels.remove(channel);
            }
        }
    }

    /// Adds a subscriber to a pattern. The session must not be subscribed to it already.
    pub(crate) fn subscribe_pattern(&mut self, pattern: &[u8], id: SessionId) {
        self.forget_expected(id);
        self.patterns.entry(pattern.into()).or_default().push(id);
    }

    /// Removes a subscriber of a pattern.
    pub(crate) fn unsubscribe_pattern(&mut self, pattern: &[u8], id: SessionId) {
        if let Some(ids) = self.patterns.get_mut(pattern) {
            ids.retain(|&subscriber| subscriber != id);
            if ids.is_empty() {
                self.patterns.swap_remove(pattern);
            }
        }
    }

    /// Adds all subscriptions of a session, which it may have made at another node.
    pub(crate) fn register(&mut self, id: SessionId, subscriptions: &Subscriptions) {
        self.forget(id, subscriptions);
        self.subscribe_all(id, subscriptions);
    }

    /// Counts a subscriber that is on its way here, until it subscribes or is forgotten.
    pub(crate) fn expect(&mut self, id: SessionId, subscriptions: Subscriptions) {
        self.subscribe_all(id, &subscriptions);
        self.expected.insert(id, subscriptions);
    }

    pub(crate) fn is_expected(&self, id: SessionId) -> bool {
        self.expected.contains_key(&id)
    }

    pub(crate) const fn expected(&self) -> &BTreeMap<SessionId, Subscriptions> {
        &self.expected
    }

    /// Removes the expected subscribers that will not arrive.
    pub(crate) fn stop_expecting(&mut self, is_gone: impl Fn(SessionId) -> bool) {
        for id in Vec::from_iter(self.expected.keys().copied().filter(|id| is_gone(*id))) {
            self.forget_expected(id);
        }
    }

    pub(crate) fn forget_expected(&mut self, id: SessionId) {
        if let Some(subscriptions) = self.expected.remove(&id) {
            self.forget(id, &subscriptions);
        }
    }

    fn subscribe_all(&mut self, id: SessionId, subscriptions: &Subscriptions) {
        for channel in &subscriptions.channels {
            self.subscribe(ChannelKind::Plain, channel, id);
        }
        for channel in &subscriptions.shard_channels {
            self.subscribe(ChannelKind::Shard, channel, id);
        }
        for pattern in &subscriptions.patterns {
            self.subscribe_pattern(pattern, id);
        }
    }

    /// Removes all subscriptions of a session.
    pub(crate) fn forget(&mut self, id: SessionId, subscriptions: &Subscriptions) {
        self.forget_expected(id);
        for channel in &subscriptions.channels {
            self.unsubscribe(ChannelKind::Plain, channel, id);
        }
        for channel in &subscriptions.shard_channels {
            self.unsubscribe(ChannelKind::Shard, channel, id);
        }
        for pattern in &subscriptions.patterns {
            self.unsubscribe_pattern(pattern, id);
        }
    }

    /// The receivers of a message published to a channel, each with the message that it gets.
    pub(crate) fn deliveries(&self, channel: &[u8], payload: &[u8]) -> Vec<(SessionId, Message)> {
        let mut deliveries = Vec::new();
        if self.channels.is_empty() && self.patterns.is_empty() {
            return deliveries;
        }
        let payload = Bytes::copy_from_slice(payload);
        let name = Bytes::copy_from_slice(channel);
        for &id in self.channels.get(channel).into_iter().flatten() {
            let (channel, payload) = (name.clone(), payload.clone());
            deliveries.push((id, Message::Channel { channel, payload }));
        }
        for (pattern, ids) in &self.patterns {
            if pattern::matches(pattern, channel) {
                let pattern = Bytes::copy_from_slice(pattern);
                deliveries.extend(ids.iter().map(|&id| {
                    let (pattern, channel, payload) =
                        (pattern.clone(), name.clone(), payload.clone());
                    (
                        id,
                        Message::Pattern {
                            pattern,
                            channel,
                            payload,
                        },
                    )
                }));
            }
        }
        deliveries
    }

    /// The receivers of a message published to a shard channel.
    pub(crate) fn shard_deliveries(
        &self,
        channel: &[u8],
        payload: &[u8],
    ) -> Vec<(SessionId, Message)> {
        let ids = self.shard_channels.get(channel).into_iter().flatten();
        ids.map(|&id| {
            let channel = Bytes::copy_from_slice(channel);
            let payload = Bytes::copy_from_slice(payload);
            (id, Message::Shard { channel, payload })
        })
        .collect()
    }

    /// The channels that have subscribers, each with their number.
    pub(crate) fn channels(
        &self,
        kind: ChannelKind,
    ) -> impl ExactSizeIterator<Item = (&[u8], usize)> {
        let channels = match kind {
            ChannelKind::Plain => &self.channels,
            ChannelKind::Shard => &self.shard_channels,
        };
        channels
            .iter()
            .map(|(channel, ids)| (&**channel, ids.len()))
    }

    /// How many sessions are subscribed to a channel.
    pub(crate) fn subscribers(&self, kind: ChannelKind, channel: &[u8]) -> usize {
        let channels = match kind {
            ChannelKind::Plain => &self.channels,
            ChannelKind::Shard => &self.shard_channels,
        };
        channels.get(channel).map_or(0, Vec::len)
    }

    /// How many patterns have subscribers.
    pub(crate) fn patterns_count(&self) -> usize {
        self.patterns.len()
    }
}
