//! Pushed messages on their way into a session's queue: those of pub/sub, notifications, MONITOR's lines, invalidations.
//!
//! What always holds: a message depends on every effect before it (RULES.md 5), and a session that is not given one is closed.
//! One command may cause any number of them, so limits are looked at for each.

use crate::allocator;
use crate::core::Core;
use crate::forward::frame::Piece;
use crate::output_limits::{OutputLimits, close_for_output};
use crate::pubsub::{self, Message};
use crate::replication::Phase;
use crate::session::{Closing, Session, SessionId};

/// What waits for sessions that are being worked on: a message must not stand in the middle of a reply.
#[derive(Debug, Default)]
pub(crate) struct Late {
    messages: Vec<(SessionId, Message)>,
    /// Sessions for which there were too many.
    overrun: Vec<SessionId>,
}

impl Late {
    fn add(&mut self, id: SessionId, message: Message, limits: &OutputLimits) {
        // Only patterns make more messages than a command has words.
        let is_multiplied = matches!(message, Message::Pattern { .. });
        if !is_multiplied || size_of_val(&*self.messages) < limits.pubsub.bytes_max() {
            self.messages.push((id, message));
        } else if !self.overrun.contains(&id) {
            self.overrun.push(id);
        }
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
            self.give(&mut session, &message);
            self.sessions.put_back(session);
            self.flush_later(id);
        } else if self.sessions.contains(id) {
            self.late.add(id, message, &self.config.output_limits);
        }
    }

    /// Gives a session the messages that were made for it while it was executing.
    pub(crate) fn deliver_late(&mut self, session: &mut Session) {
        if self.late.messages.is_empty() && self.late.overrun.is_empty() {
            return;
        }
        let overrun = &mut self.late.overrun;
        if overrun.contains(&session.id) {
            close_for_output(session);
        }
        overrun.retain(|&id| id != session.id && self.sessions.contains(id));
        for (id, message) in std::mem::take(&mut self.late.messages) {
            if id == session.id {
                self.give(session, &message);
            } else {
                // This session has waited, and is served by that one's command.
                self.deliver(id, message);
            }
        }
    }

    fn give(&mut self, session: &mut Session, message: &Message) {
        if session.closing == Closing::Now {
            return;
        }
        if session.out.len() >= self.config.output_limits.of(session).bytes_max() {
            return close_for_output(session);
        }
        let need = match self.replication.phase() {
            Phase::Following => 0,
            _ => self.keyspace.dirty.need_of_all(),
        };
        let committed = self.replication.committed();
        let bytes_before = allocator::own_bytes();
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
