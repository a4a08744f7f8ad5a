//! Push messages for sessions that are running a command. A message must not appear in the middle
//! of a reply, so it waits here until the command ends.

use crate::client::pubsub::Message;
use crate::client::types::SessionId;

/// The fewest bytes that the protocol adds to a pattern message.
const FRAMING_BYTES: usize = 36;

/// The waiting messages, by session. Few sessions run at once: one, and those that it unblocks.
#[derive(Debug, Default)]
pub(crate) struct PendingPushes(Vec<(SessionId, Pending)>);

/// The messages that wait for one session.
#[derive(Debug, Default)]
pub(crate) struct Pending {
    messages: Vec<Message>,
    /// The encoded size of the pattern messages. Only these can outgrow the command that causes
    /// them, since one channel may match any number of patterns.
    pattern_bytes: usize,
    is_overrun: bool,
}

impl PendingPushes {
    /// Queues a message. Beyond `bytes_max` it is dropped and the session is marked as overrun.
    pub(crate) fn add(&mut self, id: SessionId, message: Message, bytes_max: usize) {
        let at = self.position(id).unwrap_or_else(|| {
            self.0.push((id, Pending::default()));
            self.0.len() - 1
        });
        let (_, pending) = &mut self.0[at];
        pending.is_overrun |= pending.pattern_bytes >= bytes_max;
        if pending.is_overrun {
            return;
        }
        if let Message::Pattern {
            pattern,
            channel,
            payload,
        } = &message
        {
            pending.pattern_bytes += FRAMING_BYTES + pattern.len() + channel.len() + payload.len();
        }
        pending.messages.push(message);
    }

    /// Removes and returns what waits for a session.
    pub(crate) fn take(&mut self, id: SessionId) -> Option<Pending> {
        let at = self.position(id)?;
        Some(self.0.swap_remove(at).1)
    }

    fn position(&self, id: SessionId) -> Option<usize> {
        self.0.iter().position(|(known, _)| *known == id)
    }
}

impl Pending {
    /// The messages in order, or `None` if some were dropped: then the session must be closed.
    pub(crate) fn messages(&self) -> Option<&[Message]> {
        (!self.is_overrun).then_some(&self.messages)
    }
}
