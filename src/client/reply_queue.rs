//! What a session has to send: one buffer of replies and pushed messages in order, of which only
//! the part whose batches are committed may leave (invariant I1).

use std::collections::VecDeque;

use holdfast_resp::{Protocol, Reply};
use smallvec::SmallVec;

use crate::client::forwarding::frame::{self, FrameKind};
use crate::client::refusal::{Refusal, UNKNOWN_OUTCOME};
use crate::platform::allocator::Exemption;

/// Buffers larger than this are given back once they are empty.
const KEPT_BYTES_MAX: usize = 16 * 1024;

/// The replies of one session.
#[derive(Debug)]
pub struct ReplyQueue {
    /// Where replies are written, in the session's protocol.
    pub reply: Reply,
    /// By how much that has grown for messages that were held. An evicted key may cause messages that are larger than it was,
    /// for which all other keys would go: so this counts against `maxmemory` only once the client fails to take them.
    /// For a replica it covers the whole stream.
    pub(crate) message_memory: Exemption,
    /// Bytes that were sent before the buffer's first byte.
    sent: u64,
    /// Up to here everything may leave.
    released: u64,
    /// Where RESET last took the session's rights: what stands before is no stranger's output.
    reset_at: u64,
    held: VecDeque<Held>,
    /// Replies go to another node, which is told where each of them ends: so far that is done.
    framed: Option<u64>,
    /// What is being written.
    content: Content,
}

/// What bytes are, which decides what takes their place if their batch is never known to be committed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Content {
    /// The reply of a command that may have changed something.
    #[default]
    Outcome,
    /// The reply of one that has only read.
    Reading,
    /// A pushed message, or what a command has written that still waits.
    Message,
}

/// The bytes up to `end` wait for the commit of batch `need`.
#[derive(Clone, Copy, Debug)]
struct Held {
    need: u64,
    end: u64,
    content: Content,
    replies_count: usize,
}

impl ReplyQueue {
    /// Nothing to send.
    pub fn new(protocol: Protocol) -> Self {
        Self {
            reply: Reply::new(protocol),
            message_memory: Exemption::default(),
            sent: 0,
            released: 0,
            reset_at: 0,
            held: VecDeque::new(),
            framed: None,
            content: Content::default(),
        }
    }

    fn end(&self) -> u64 {
        self.sent + self.reply.len() as u64
    }

    /// From now on what stands here goes to another node.
    pub fn frame(&mut self) {
        self.framed = Some(self.end());
    }

    /// Ends a reply or a pushed message, as [`ReplyQueue::finish`]; for another node says what it is.
    pub(crate) fn finish_as(&mut self, piece: FrameKind, need: u64, committed: u64) -> bool {
        self.finish_reported(&[], piece, need, committed)
    }

    /// The same, with a report for the other node before it.
    pub(crate) fn finish_reported(
        &mut self,
        report: &[u8],
        piece: FrameKind,
        need: u64,
        committed: u64,
    ) -> bool {
        if let Some(framed) = self.framed {
            let start = usize::try_from(framed - self.sent).unwrap_or(usize::MAX);
            let length = self.reply.len().saturating_sub(start);
            let mut before: SmallVec<[u8; 64]> = SmallVec::new();
            if !report.is_empty() {
                before.extend_from_slice(&frame::head(FrameKind::Report, report.len()));
                before.extend_from_slice(report);
            }
            before.extend_from_slice(&frame::head(piece, length));
            self.reply.insert(start, &before);
            self.framed = Some(self.end());
        }
        if matches!(piece, FrameKind::Push | FrameKind::Waits) {
            self.content = Content::Message;
        }
        self.finish(need, committed)
    }

    /// The reply that is finished next is of a command that has only read.
    pub(crate) const fn note_read(&mut self) {
        self.content = Content::Reading;
    }

    /// Ends a reply: it may leave once batch `need` is committed, and all before it has left.
    /// Returns whether it is held for a batch for which nothing of this session was held before.
    pub fn finish(&mut self, need: u64, committed: u64) -> bool {
        let (end, content) = (self.end(), std::mem::take(&mut self.content));
        let (need_before, start) = match self.held.back_mut() {
            None if need <= committed => {
                self.released = end;
                return false;
            }
            None => (committed, self.released),
            // What is empty needs no place of its own, or silenced commands would take memory that no limit counts.
            Some(last) if need <= last.need && (content == last.content || end == last.end) => {
                last.replies_count += usize::from(end > last.end);
                last.end = end;
                return false;
            }
            Some(last) => (last.need, last.end),
        };
        self.held.push_back(Held {
            need: need.max(need_before),
            end,
            content,
            // A command that waits, or was silenced, has none.
            replies_count: usize::from(end > start),
        });
        need > need_before
    }

    /// Lets go of what waited for batches up to `committed`.
    pub fn release(&mut self, committed: u64) {
        while let Some(first) = self.held.front()
            && first.need <= committed
        {
            self.released = first.end;
            self.held.pop_front();
        }
    }

    /// What waits for a later batch than `need` waits for that one only.
    pub(crate) fn cap_required_seq(&mut self, need: u64, committed: u64) {
        let later = self.held.iter_mut().rev();
        for held in later.take_while(|held| held.need > need) {
            held.need = need;
        }
        self.release(committed);
    }

    /// The bytes that may be sent now; of very many, the first.
    pub fn sendable(&self) -> &[u8] {
        let count = usize::try_from(self.released - self.sent).unwrap_or(0);
        let front = self.reply.front();
        front.get(..count).unwrap_or(front)
    }

    /// Notes that so many of the sendable bytes were sent.
    pub fn advance(&mut self, count: usize) {
        assert!(
            self.sent + count as u64 <= self.released,
            "sent {count} bytes past {}, but only {} may leave",
            self.sent,
            self.released
        );
        self.sent += count as u64;
        self.reply.advance(count);
        self.reply.shrink(KEPT_BYTES_MAX);
        if self.reply.capacity() == 0 {
            self.message_memory.end();
        }
    }

    /// Whether replies wait for a commit.
    pub fn is_holding(&self) -> bool {
        !self.held.is_empty()
    }

    /// Whether nothing is left to send.
    pub fn is_empty(&self) -> bool {
        self.reply.is_empty()
    }

    /// How many bytes wait, sendable or held.
    pub fn len(&self) -> usize {
        self.reply.len()
    }

    /// The session loses its rights here.
    pub(crate) fn note_reset(&mut self) {
        self.reset_at = self.end();
    }

    /// How many of the bytes that wait were written after that.
    pub(crate) fn len_since_reset(&self) -> usize {
        let before = usize::try_from(self.reset_at.saturating_sub(self.sent));
        self.len().saturating_sub(before.unwrap_or(usize::MAX))
    }

    /// Gives up all that is held, as this node will not learn its outcome (RULES.md 6): each write is answered `-UNKNOWN`, each
    /// read with a definite error, and messages are dropped.
    pub fn fail_held(&mut self) {
        let keep = usize::try_from(self.released - self.sent).unwrap_or(0);
        self.reply.truncate(keep);
        let all_held = std::mem::take(&mut self.held);
        if self.framed.is_some() {
            // To another node the end of the connection says it, for each command.
            return self.frame();
        }
        let refusal = Refusal::NoLeader.to_string();
        for held in all_held {
            let text = match held.content {
                Content::Outcome => UNKNOWN_OUTCOME,
                Content::Reading => &refusal,
                Content::Message => continue,
            };
            (0..held.replies_count).for_each(|_| self.reply.error(text));
        }
        self.release_all();
    }

    /// Lets everything go: for a last message to a session that holds nothing.
    pub fn release_all(&mut self) {
        assert!(
            self.held.is_empty(),
            "held replies are released by commits only"
        );
        self.released = self.end();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reply(out: &mut ReplyQueue, text: &str, need: u64, committed: u64) -> bool {
        out.reply.simple(text);
        out.finish(need, committed)
    }

    #[test]
    fn replies_leave_in_order_and_only_when_committed() {
        let mut out = ReplyQueue::new(Protocol::Resp2);
        assert!(!reply(&mut out, "a", 0, 4));
        assert!(reply(&mut out, "b", 5, 4));
        assert!(
            !reply(&mut out, "c", 0, 4),
            "waits behind b without asking for another wake-up"
        );
        assert!(reply(&mut out, "d", 6, 4));
        assert_eq!(out.sendable(), b"+a\r\n");
        out.advance(4);
        out.release(5);
        assert_eq!(out.sendable(), b"+b\r\n+c\r\n");
        out.advance(3);
        assert_eq!(out.sendable(), b"\n+c\r\n");
        out.release(6);
        assert_eq!(out.len(), 1 + 4 + 4);
        out.advance(9);
        assert!(out.is_empty() && !out.is_holding());
    }

    #[test]
    fn each_held_reply_fails_by_its_kind_without_touching_what_was_released() {
        let mut out = ReplyQueue::new(Protocol::Resp2);
        reply(&mut out, "a", 0, 0);
        reply(&mut out, "b", 1, 0);
        reply(&mut out, "c", 1, 0);
        out.finish(1, 0); // silenced
        out.reply.simple("message");
        out.finish_as(FrameKind::Push, 1, 0);
        out.note_read();
        reply(&mut out, "d", 0, 0);
        reply(&mut out, "e", 2, 0);
        out.fail_held();
        let text = String::from_utf8_lossy(out.sendable());
        let codes: Vec<_> = text
            .lines()
            .filter_map(|line| line.split(' ').next())
            .collect();
        assert_eq!(
            codes,
            ["+a", "-UNKNOWN", "-UNKNOWN", "-CLUSTERDOWN", "-UNKNOWN"]
        );
    }

    #[test]
    fn silenced_replies_behind_a_held_one_take_no_memory() {
        let mut out = ReplyQueue::new(Protocol::Resp2);
        out.finish(1, 0);
        for _ in 0..100 {
            out.note_read();
            out.finish(0, 0);
            out.finish(0, 0);
        }
        assert_eq!(out.held.len(), 1);
    }

    #[test]
    #[should_panic(expected = "may leave")]
    fn sending_what_is_held_is_a_bug() {
        let mut out = ReplyQueue::new(Protocol::Resp2);
        reply(&mut out, "a", 1, 0);
        out.advance(1);
    }
}
