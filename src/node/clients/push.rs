//! Pushed messages on their way into a session's queue: those of pub/sub, notifications, MONITOR's lines, invalidations.
//!
//! What always holds: a message depends on every effect before it (RULES.md 5) and on all of its own transaction or script;
//! and a session that is not given one is closed.
//! One command may cause any number of them, so limits are looked at for each.

use holdfast_config::OutputLimits;

use crate::client::forwarding::frame::Piece;
use crate::client::output_limits::{close_for_output, output_limit};
use crate::client::pubsub::{self, Message};
use crate::client::session::{Closing, Session, SessionId};
use crate::node::core::Core;
use crate::platform::allocator;
use crate::shard::replication::Phase;

/// The least that the protocol adds to the words of a pattern's message.
const FRAMING_BYTES: usize = 36;

/// What waits for a session that is being worked on: a message must not stand in the middle of a reply.
#[derive(Debug)]
pub(crate) struct Late {
    id: SessionId,
    messages: Vec<Message>,
    /// What those of patterns will take when they are written. No others can be more than a command has words.
    pattern_bytes: usize,
    /// They have reached the limit of subscribers, and one more came.
    is_overrun: bool,
}

impl Late {
    fn add(&mut self, message: Message, limits: &OutputLimits) {
        self.is_overrun |= self.pattern_bytes >= limits.pubsub.bytes_max();
        if self.is_overrun {
            return;
        }
        if let Message::Pattern {
            pattern,
            channel,
            payload,
        } = &message
        {
            self.pattern_bytes += FRAMING_BYTES + pattern.len() + channel.len() + payload.len();
        }
        self.messages.push(message);
    }
}

impl Core {
    pub(crate) fn publish_notices(&mut self) {
        let classes = self.keyspace.notify;
        for notice in std::mem::take(&mut self.keyspace.notices) {
            for (channel, payload) in pubsub::notification(&notice, classes) {
                self.publish(&channel, &payload);
            }
        }
    }

    /// Publishes a message; returns how many sessions get it.
    pub fn publish(&mut self, channel: &[u8], payload: &[u8]) -> usize {
        let deliveries = self.pubsub.deliveries(channel, payload);
        let count = deliveries.len();
        for (id, message) in deliveries {
            self.deliver(id, message);
        }
        count
    }

    /// Gives a session a message, unless it is gone.
    pub fn deliver(&mut self, id: SessionId, message: Message) {
        if let Some(mut session) = self.sessions.take(id) {
            self.deliver_late(&mut session);
            self.give(&mut session, &message);
            self.sessions.put_back(session);
            self.flush_later(id);
        } else if self.sessions.contains(id) {
            let at = self.late.iter().position(|late| late.id == id);
            let at = at.unwrap_or_else(|| {
                self.late.push(Late {
                    id,
                    messages: Vec::new(),
                    pattern_bytes: 0,
                    is_overrun: false,
                });
                self.late.len() - 1
            });
            self.late[at].add(message, &self.config.output_limits);
        }
    }

    /// Gives a session the messages that were made for it while it was executing. Others may be worked on, too: the one whose
    /// command serves this blocked one.
    pub(crate) fn deliver_late(&mut self, session: &mut Session) {
        let Some(at) = self.late.iter().position(|late| late.id == session.id) else {
            return;
        };
        let late = self.late.swap_remove(at);
        if late.is_overrun {
            return close_for_output(session);
        }
        for message in &late.messages {
            self.give(session, message);
        }
    }

    /// Forgets what waits for a session that is gone.
    pub(crate) fn forget_late(&mut self, id: SessionId) {
        self.late.retain(|late| late.id != id);
    }

    /// A transaction or a script may have ended. If it has left no effect, its messages wait for a batch that will not come: they
    /// depend on what was executed before it, then. `own` is the session that is being worked on.
    pub(crate) fn end_unit(&mut self, mut own: Option<&mut Session>) {
        if self.is_amid_command || self.replication.is_held_open() {
            return;
        }
        self.is_unit_open = false;
        // Who has stopped leading may have dropped its effects: what is held for them is failed, never let go.
        if !self.replication.effects.is_empty() || self.replication.phase() != Phase::Leading {
            return;
        }
        let (filling, need) = (
            self.keyspace.dirty.filling(),
            self.keyspace.dirty.need_of_all(),
        );
        let committed = self.replication.committed();
        for id in self.take_waiting_for(filling) {
            let own = own.as_deref_mut().filter(|own| own.id == id);
            let is_here = self.sessions.contains(id);
            match own.or_else(|| self.sessions.get_mut(id)) {
                Some(session) => {
                    session.out.need_no_more_than(need, committed);
                    session.wake();
                    if need > committed {
                        self.wait_for(need, id);
                    }
                }
                // It is being worked on, and comes here when it is settled.
                None if is_here => {
                    self.is_unit_open = true;
                    self.wait_for(filling, id);
                }
                None => {}
            }
        }
    }

    fn give(&mut self, session: &mut Session, message: &Message) {
        if session.closing == Closing::Now {
            return;
        }
        if session.out.len() >= output_limit(&self.config.output_limits, session).bytes_max() {
            return close_for_output(session);
        }
        let need = match self.replication.phase() {
            Phase::Following => 0,
            // Effects may follow that are one with it.
            Phase::Leading if self.is_unit_open => self.keyspace.dirty.filling(),
            _ => self.keyspace.dirty.need_of_all(),
        };
        let committed = self.replication.committed();
        let bytes_before = allocator::thread_bytes();
        message.write_to(session);
        let begins_waiting = session.out.finish_as(Piece::Push, need, committed);
        if need > committed {
            session.out.message_room.extend_since(bytes_before);
        }
        if begins_waiting {
            self.wait_for(need, session.id);
        }
    }
}
