//! What a leader has published and changed since it began to serve, kept for the subscribers and BCAST
//! clients that are still on their way to it. See "Moving a session" in `docs/internals/invariants.md`.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use holdfast_engine::pattern;
use holdfast_wal::mutants::{Mutant, has};
use tokio::time::Instant;

use crate::client::forwarding::handback::{Briefing, Position};
use crate::client::pubsub::{ChannelKind, Message};
use crate::client::subscriptions::Subscriptions;
use crate::client::types::SessionId;
use crate::platform::allocator::Exemption;

#[derive(Debug)]
struct Published {
    kind: ChannelKind,
    channel: Bytes,
    payload: Bytes,
}

/// The changed keys under the prefixes of the previous leader's BCAST clients.
#[derive(Debug, Default)]
struct Changes {
    prefixes: Vec<Box<[u8]>>,
    /// Each with its last writer.
    keys: BTreeMap<Bytes, Option<SessionId>>,
    bytes: usize,
}

/// This node's backlog, and what it knows of the leader before it.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    /// The term and index of the last committed entry.
    last_entry: Option<(u64, u64)>,
    /// The term of the entries before those of the last term, if this node has seen it end.
    previous_term: Option<u64>,
    /// The last term in which this node has served.
    term: u64,
    starts_count: u64,
    /// `starts_count` when this node first served in `term`.
    first_start_of_term: u64,
    /// Set while messages are kept.
    open_since: Option<Instant>,
    /// Whether `messages` has everything since this node began to serve.
    is_complete: bool,
    messages: Vec<Published>,
    bytes: usize,
    changes: Changes,
    /// The briefing for a term that has not begun, and when it arrived.
    briefing: Option<(Briefing, Instant)>,
    /// The copies must not evict keys.
    exemption: Exemption,
}

impl Backlog {
    /// Notes a committed entry. A leader serves only after an entry of its term has committed, so
    /// the log names every term in which a message may have been published.
    pub(crate) fn note_entry(&mut self, term: u64, index: u64) {
        if let Some((last_term, last_index)) = self.last_entry.replace((term, index))
            && last_term != term
        {
            self.previous_term = (last_index + 1 == index).then_some(last_term);
        }
    }

    /// Keeps a briefing until this node serves.
    pub(crate) fn keep_briefing(&mut self, briefing: Briefing) {
        self.briefing = Some((briefing, Instant::now()));
    }

    pub(crate) const fn has_briefing(&self) -> bool {
        self.briefing.is_some()
    }

    /// It is empty unless the leader change was planned.
    pub(crate) fn take_briefing(&mut self) -> Briefing {
        self.briefing.take().map(|(it, _)| it).unwrap_or_default()
    }

    /// Starts an empty backlog, as this node begins or resumes to serve. It takes the changed keys
    /// under these prefixes.
    pub(crate) fn begin(&mut self, term: u64, prefixes: Vec<Box<[u8]>>) {
        self.close();
        self.changes.prefixes = prefixes;
        self.starts_count += 1;
        if std::mem::replace(&mut self.term, term) != term {
            self.first_start_of_term = self.starts_count;
        }
        self.open_since = Some(Instant::now());
        self.is_complete = true;
    }

    /// Whether sessions of the previous leader are still expected.
    pub(crate) const fn is_open(&self) -> bool {
        self.open_since.is_some()
    }

    /// For how long it has been open.
    pub(crate) fn age(&self) -> Option<Duration> {
        self.open_since.map(|since| since.elapsed())
    }

    /// Keeps a message, or gives the backlog up if it is closed or would exceed `bytes_max`.
    pub(crate) fn add(&mut self, kind: ChannelKind, message: (&[u8], &[u8]), bytes_max: usize) {
        if !self.is_complete {
            return;
        }
        let (channel, payload) = message;
        self.bytes += size_of::<Published>() + channel.len() + payload.len();
        if !self.is_open() || self.bytes > bytes_max {
            self.close();
            self.is_complete = false;
            return;
        }
        self.exemption.resize(self.bytes + self.changes.bytes);
        self.messages.push(Published {
            kind,
            channel: Bytes::copy_from_slice(channel),
            payload: Bytes::copy_from_slice(payload),
        });
    }

    pub(crate) const fn keeps_keys(&self) -> bool {
        !self.changes.prefixes.is_empty()
    }

    /// Keeps a changed key if it has one of the prefixes. The keys have `bytes_max` to themselves, so
    /// that they cost no subscriber its connection.
    pub(crate) fn add_key(&mut self, key: Box<[u8]>, writer: Option<SessionId>, bytes_max: usize) {
        let changes = &mut self.changes;
        if changes.bytes >= bytes_max || !changes.prefixes.iter().any(|it| key.starts_with(it)) {
            return;
        }
        // The nodes of the tree may be half empty.
        let bytes = key.len() + 2 * size_of::<(Bytes, Option<SessionId>)>();
        if changes.keys.insert(key.into(), writer).is_none() {
            changes.bytes += bytes;
            self.exemption.resize(self.bytes + changes.bytes);
        }
    }

    /// The changed keys with this prefix, each with its last writer.
    pub(crate) fn keys_under(
        &self,
        prefix: &[u8],
    ) -> impl Iterator<Item = (&Bytes, Option<SessionId>)> {
        let keys = self.changes.keys.range(Bytes::copy_from_slice(prefix)..);
        keys.map_while(move |(key, writer)| key.starts_with(prefix).then_some((key, *writer)))
    }

    /// Closes the backlog once this node has served for `time`. A briefing of that age belongs to a
    /// transfer that has failed.
    pub(crate) fn close_after(&mut self, time: Duration) {
        self.briefing.take_if(|(_, at)| at.elapsed() >= time);
        if self.age().is_some_and(|age| age >= time) {
            self.close();
        }
    }

    /// Frees the messages and keys, and keeps no more.
    fn close(&mut self) {
        self.is_complete &= self.messages.is_empty();
        (self.open_since, self.messages, self.bytes) = (None, Vec::new(), 0);
        self.changes = Changes::default();
        self.exemption.end();
    }

    /// The position after this node's last message, if it may yet serve again in the same term.
    pub(crate) const fn end(&self) -> Position {
        Position {
            term: self.term,
            starts_count: self.starts_count,
            is_final: false,
        }
    }

    /// The messages after `position` for these subscriptions, or `None` if one may be missing.
    pub(crate) fn since(&self, position: Position, wanted: &Subscriptions) -> Option<Vec<Message>> {
        let mut messages = Vec::new();
        if has(Mutant::SubscriberSkipsGap) {
            return Some(messages);
        }
        if !self.is_complete || !self.begins_at(position) {
            return None;
        }
        for published in &self.messages {
            published.deliver(wanted, &mut messages);
        }
        Some(messages)
    }

    /// Whether no node can have served between `position` and the start of this backlog.
    fn begins_at(&self, position: Position) -> bool {
        if position.term == self.term {
            return position.starts_count.checked_add(1) == Some(self.starts_count);
        }
        let is_previous = position.term.checked_add(1) == Some(self.term)
            || self.last_entry.is_some_and(|(term, _)| term == self.term)
                && self.previous_term == Some(position.term);
        position.is_final && is_previous && self.starts_count == self.first_start_of_term
    }
}

impl Published {
    fn deliver(&self, wanted: &Subscriptions, messages: &mut Vec<Message>) {
        let parts = || (self.channel.clone(), self.payload.clone());
        if self.kind == ChannelKind::Shard {
            if wanted.shard_channels.contains(&self.channel[..]) {
                let (channel, payload) = parts();
                messages.push(Message::Shard { channel, payload });
            }
            return;
        }
        if wanted.channels.contains(&self.channel[..]) {
            let (channel, payload) = parts();
            messages.push(Message::Channel { channel, payload });
        }
        for name in &wanted.patterns {
            if pattern::matches(name, &self.channel) {
                let (channel, payload) = parts();
                messages.push(Message::Pattern {
                    pattern: Bytes::copy_from_slice(name),
                    channel,
                    payload,
                });
            }
        }
    }
}
