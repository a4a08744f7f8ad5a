//! A session's output: replies and push messages in one ordered buffer. Only the prefix whose
//! batches have committed may be sent.
//!
//! Positions count bytes from the start of the connection. `sent <= released <= end` always holds.

use std::collections::VecDeque;
use std::rc::Rc;

use bytes::BytesMut;
use holdfast_resp::{Protocol, Reply};
use smallvec::SmallVec;

use crate::client::forwarding::frame::{self, FrameKind};
use crate::client::forwarding::receipt::Journal;
use crate::client::requests::outcome::{Effect, Outcome, State};
use crate::platform::allocator::Exemption;

/// A buffer larger than this is freed once it is empty.
const KEPT_BYTES_MAX: usize = 16 * 1024;

/// The replies of one session.
#[derive(Debug)]
pub(crate) struct ReplyQueue {
    /// Where replies are written, in the session's protocol.
    pub(crate) reply: Reply,
    /// The memory of `reply`, for which no key is evicted. The output limits govern it.
    memory: Exemption,
    /// The position of the buffer's first byte.
    sent: u64,
    /// Output before this position may be sent.
    released: u64,
    /// The position of the last RESET. Earlier output does not count against the limit for
    /// unauthenticated clients.
    reset_at: u64,
    held: VecDeque<Held>,
    /// For a forwarded session: the position up to which the output has frame headers.
    framed: Option<u64>,
    /// For a session on a trunk: where its frames are kept for receipts.
    journal: Option<Rc<Journal>>,
    /// The kind of output that is being written.
    content: Content,
}

/// A kind of output.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Content {
    /// The reply of a command that may have written.
    #[default]
    WriteReply,
    /// The reply of a read-only command.
    ReadReply,
    /// The reply of a command that has changed nothing but its session, which a failure ends.
    SessionReply,
    /// A push message, or the partial output of a blocked command.
    Message,
}

/// The record of consecutive requests that have the same outcome. The bytes up to `end` wait for the
/// commit of batch `required_seq`.
#[derive(Clone, Copy, Debug)]
struct Held {
    required_seq: u64,
    end: u64,
    effect: Effect,
    /// Messages do not count, and a blocked or silenced command has no reply.
    replies_count: usize,
}

impl ReplyQueue {
    /// An empty queue.
    pub(crate) fn new(protocol: Protocol) -> Self {
        Self {
            reply: Reply::new(protocol),
            memory: Exemption::default(),
            sent: 0,
            released: 0,
            reset_at: 0,
            held: VecDeque::new(),
            framed: None,
            journal: None,
            content: Content::default(),
        }
    }

    fn end(&self) -> u64 {
        self.sent + self.reply.len() as u64
    }

    /// Frames all further output, because it goes to a follower that forwards for a client.
    pub(crate) fn frame(&mut self) {
        self.framed = Some(self.end());
    }

    /// Copies all further frames to `journal`.
    pub(crate) fn copy_frames_to(&mut self, journal: &Rc<Journal>) {
        self.journal = Some(Rc::clone(journal));
    }

    /// Like [`ReplyQueue::finish`], and adds a frame header of this kind if the output is framed.
    pub(crate) fn finish_as(&mut self, kind: FrameKind, required_seq: u64, committed: u64) -> bool {
        self.finish_reported(&[], kind, required_seq, committed)
    }

    /// Like [`ReplyQueue::finish_as`], and puts a report frame for the follower in front.
    pub(crate) fn finish_reported(
        &mut self,
        report: &[u8],
        kind: FrameKind,
        required_seq: u64,
        committed: u64,
    ) -> bool {
        if let Some(framed) = self.framed {
            let start = usize::try_from(framed - self.sent).unwrap_or(usize::MAX);
            let length = self.reply.len().saturating_sub(start);
            let mut before: SmallVec<u8, 64> = SmallVec::new();
            if !report.is_empty() {
                before.extend_from_slice_copy(&frame::head(FrameKind::Report, report.len()));
                before.extend_from_slice_copy(report);
            }
            before.extend_from_slice_copy(&frame::head(kind, length));
            self.reply.insert(start, &before);
            self.framed = Some(self.end());
            self.journal_from(start);
        }
        if kind != FrameKind::Reply {
            self.content = Content::Message;
        }
        self.finish(required_seq, committed)
    }

    fn journal_from(&self, start: usize) {
        let Some(journal) = &self.journal else {
            return;
        };
        if self.reply.has_overflowed() {
            return journal.record_loss();
        }
        journal.record(self.reply.len() - start, |copy| {
            copy.extend_from_slice(&self.reply.bytes_from(start));
        });
    }

    /// Whether the next finished reply is that of a read-only command.
    pub(crate) fn is_read(&self) -> bool {
        self.content == Content::ReadReply
    }

    /// Marks the next finished reply as that of a read-only command.
    pub(crate) const fn note_read(&mut self) {
        self.content = Content::ReadReply;
    }

    /// Marks the next finished reply as that of a command which has changed only its session.
    pub(crate) const fn note_session_change(&mut self) {
        self.content = Content::SessionReply;
    }

    /// Ends a reply. It is released once batch `required_seq` has committed and all earlier output
    /// has been released. Returns whether this is the session's first output that waits for that
    /// batch.
    #[inline]
    pub(crate) fn finish(&mut self, required_seq: u64, committed: u64) -> bool {
        self.memory.resize(self.reply.allocated_bytes());
        let (end, content) = (self.end(), std::mem::take(&mut self.content));
        let (previous_seq, start) = match self.held.back() {
            None if required_seq <= committed => {
                self.released = end;
                return false;
            }
            None => (committed, self.released),
            Some(last) => (last.required_seq, last.end),
        };
        let replies_count = usize::from(end > start && content != Content::Message);
        let effect = match content {
            Content::WriteReply => Effect::Logged,
            Content::ReadReply | Content::SessionReply | Content::Message => Effect::None,
        };
        match self.held.back_mut() {
            // Only a read behind a write has an outcome of its own. Commands under CLIENT REPLY OFF
            // must add no records, because no limit would count that memory.
            Some(last)
                if required_seq <= previous_seq
                    && (effect >= last.effect || replies_count == 0) =>
            {
                last.replies_count += replies_count;
                (last.end, last.effect) = (end, effect.max(last.effect));
            }
            _ => self.held.push_back(Held {
                required_seq: required_seq.max(previous_seq),
                end,
                effect,
                replies_count,
            }),
        }
        required_seq > previous_seq
    }

    /// Releases the output that depends on no batch after `committed`.
    pub(crate) fn release(&mut self, committed: u64) {
        while let Some(first) = self.held.front()
            && first.required_seq <= committed
        {
            self.released = first.end;
            self.held.pop_front();
        }
    }

    /// Releases the replies of writes that have committed, with the output before them. Reads and
    /// messages behind the last one stay held.
    pub(crate) fn release_writes(&mut self, committed: u64) {
        let is_committed_write =
            |held: &Held| held.required_seq <= committed && held.effect != Effect::None;
        if let Some(last) = self.held.iter().rposition(is_committed_write) {
            self.released = self.held[last].end;
            self.held.drain(..=last);
        }
    }

    /// Makes output that waits for a later batch wait only for batch `required_seq`.
    pub(crate) fn cap_required_seq(&mut self, required_seq: u64, committed: u64) {
        let later = self.held.iter_mut().rev();
        for held in later.take_while(|held| held.required_seq > required_seq) {
            held.required_seq = required_seq;
        }
        self.release(committed);
    }

    /// The released bytes, or their first contiguous part if there are very many.
    pub(crate) fn sendable(&self) -> &[u8] {
        let count = usize::try_from(self.released - self.sent).unwrap_or(0);
        let front = self.reply.front();
        front.get(..count).unwrap_or(front)
    }

    /// Removes `count` bytes that have been sent.
    ///
    /// # Panics
    /// They had not been released.
    pub(crate) fn advance(&mut self, count: usize) {
        self.note_sent(count);
        self.reply.advance(count);
        self.shrink();
    }

    /// Takes out the first `count` bytes of [`Self::sendable`], for another thread to send.
    pub(crate) fn take(&mut self, count: usize) -> BytesMut {
        let taken = self.reply.take_front(count);
        self.note_sent(taken.len());
        self.shrink();
        taken
    }

    #[inline]
    fn note_sent(&mut self, count: usize) {
        assert!(
            self.sent + count as u64 <= self.released,
            "sent {count} bytes past {}, but the output is held from {}",
            self.sent,
            self.released
        );
        self.sent += count as u64;
    }

    #[inline]
    fn shrink(&mut self) {
        self.reply.shrink(KEPT_BYTES_MAX);
        self.memory.resize(self.reply.allocated_bytes());
    }

    /// Whether replies wait for a commit.
    pub(crate) fn is_holding(&self) -> bool {
        !self.held.is_empty()
    }

    /// Whether nothing is left to send.
    pub(crate) fn is_empty(&self) -> bool {
        self.reply.is_empty()
    }

    /// The number of unsent bytes, released or held.
    pub(crate) fn len(&self) -> usize {
        self.reply.len()
    }

    /// The number of bytes sent since the client connected.
    pub(crate) const fn sent_bytes(&self) -> u64 {
        self.sent
    }

    /// Records that RESET has ended the session's authentication at this position.
    pub(crate) fn note_reset(&mut self) {
        self.reset_at = self.end();
    }

    /// The number of bytes that were written after the last RESET, sent or not.
    pub(crate) fn written_since_reset(&self) -> usize {
        usize::try_from(self.end().saturating_sub(self.reset_at)).unwrap_or(usize::MAX)
    }

    /// Where the held requests stand, oldest first.
    pub(crate) fn held_states(&self) -> impl Iterator<Item = State> {
        self.held.iter().map(|held| match held.effect {
            Effect::None if held.replies_count == 0 => State::Dispensable,
            effect => State::Held(effect),
        })
    }

    /// Replaces the held output by the errors of these outcomes, one for each of [`Self::held_states`].
    pub(crate) fn settle_held(&mut self, outcomes: &[Outcome]) {
        if self.held.is_empty() {
            return;
        }
        let keep = usize::try_from(self.released - self.sent).unwrap_or(0);
        self.reply.truncate(keep);
        let all_held = std::mem::take(&mut self.held);
        if self.framed.is_some() {
            // The follower sees the link end, and answers each pending command itself. The journal
            // keeps the dropped frames, since their batches may still commit.
            self.journal = None;
            return self.frame();
        }
        for (held, outcome) in all_held.iter().zip(outcomes) {
            if let Some(text) = outcome.error() {
                (0..held.replies_count).for_each(|_| self.reply.error(text));
            }
        }
        self.release_all();
    }

    /// Releases all output, such as a last message before the connection closes.
    ///
    /// # Panics
    /// Some output still waits for a commit.
    pub(crate) fn release_all(&mut self) {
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
    use crate::client::requests::outcome::{self, Event};

    fn reply(out: &mut ReplyQueue, text: &str, required_seq: u64, committed: u64) -> bool {
        out.reply.simple(text);
        out.finish(required_seq, committed)
    }

    #[test]
    fn without_a_lease_output_is_released_only_up_to_the_last_committed_write() {
        let mut out = ReplyQueue::new(Protocol::Resp2);
        for (text, required_seq) in [("r1", 5), ("w1", 6), ("r2", 6), ("w2", 7), ("r3", 7)] {
            if text.starts_with('r') {
                out.note_read();
            }
            reply(&mut out, text, required_seq, 4);
        }
        for (committed, sendable) in [
            (5, ""),
            (6, "+r1\r\n+w1\r\n"),
            (7, "+r1\r\n+w1\r\n+r2\r\n+w2\r\n"),
        ] {
            out.release_writes(committed);
            assert_eq!(out.sendable(), sendable.as_bytes(), "batch {committed}");
        }
    }

    #[test]
    fn replies_are_released_in_order_and_only_when_committed() {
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
        out.note_read();
        reply(&mut out, "f", 0, 0);
        assert_eq!(
            codes_after_failure(out),
            [
                "+a",
                "-UNKNOWN",
                "-UNKNOWN",
                "-UNKNOWN",
                "-UNKNOWN",
                "-CLUSTERDOWN"
            ]
        );
    }

    fn codes_after_failure(mut out: ReplyQueue) -> Vec<String> {
        let held = Vec::from_iter(out.held_states());
        let verdict = outcome::decide(&held, Event::SteppedDown { is_closing: true });
        out.settle_held(&verdict.outcomes);
        let text = String::from_utf8_lossy(out.sendable());
        let codes = text.lines().filter_map(|line| line.split(' ').next());
        codes.map(str::to_owned).collect()
    }

    #[test]
    fn an_open_transaction_fails_for_certain_and_an_executed_one_is_unknown_in_every_reply() {
        let queued = || {
            let mut out = ReplyQueue::new(Protocol::Resp3);
            for text in ["OK", "QUEUED"] {
                out.reply.simple("invalidation");
                out.finish_as(FrameKind::Push, 1, 0);
                out.note_session_change();
                reply(&mut out, text, 0, 0);
            }
            out
        };
        assert_eq!(codes_after_failure(queued()), ["-CLUSTERDOWN"; 2]);
        let mut out = queued();
        reply(&mut out, "executed", 1, 0);
        assert_eq!(codes_after_failure(out), ["-UNKNOWN"; 3]);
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
    #[should_panic(expected = "the output is held")]
    fn sending_held_output_panics() {
        let mut out = ReplyQueue::new(Protocol::Resp2);
        reply(&mut out, "a", 1, 0);
        out.advance(1);
    }
}
