//! Bytes to and from the leader.

use std::future::Future as _;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::{Buf as _, BytesMut};
use holdfast_net::Stream;
use tracing::debug;

use super::disconnect::read_commands;
use super::{
    End, Fate, Host, Incoming, Link, NIL_BYTES, Owed, READ_BYTES, UNTAKEN_BYTES_MAX, Upstream,
    What, show,
};
use crate::client::forwarding::frame::{FrameKind, HEAD_BYTES, read_head};
use crate::client::session::{Closing, Session};

/// Buffers larger than this are given back once they are empty.
const KEPT_BYTES_MAX: usize = 64 << 10;

/// Moves a session's commands and replies. Returns whether commands that waited may go on.
pub(crate) fn drive(
    host: &mut impl Host,
    session: &mut Session,
    context: &mut Context<'_>,
) -> bool {
    let Some(mut upstream) = session.upstream.take() else {
        return false;
    };
    let before = (upstream.owed.len(), upstream.has_room());
    let was_linked = upstream.is_linked();
    match upstream.exchange(host, session, context) {
        Ok(()) if upstream.is_superseded(host) || upstream.has_waited_too_long() => {
            if upstream.sent == 0 && !upstream.has_waited_too_long() {
                upstream.give_back(host, session);
            } else {
                upstream.break_off(host, session);
            }
        }
        Ok(()) => {}
        // It was killed, and hears no more.
        Err(_) if session.closing == Closing::Now => {}
        Err(End::Broken) => upstream.break_off(host, session),
        Err(end) => {
            upstream.note_failed(end);
            upstream.give_back(host, session);
        }
    }
    let after = (upstream.owed.len(), upstream.has_room());
    let changed = before != after || was_linked != upstream.is_linked();
    session.upstream = Some(upstream);
    changed
}

impl Upstream {
    fn exchange(
        &mut self,
        host: &mut impl Host,
        session: &mut Session,
        context: &mut Context<'_>,
    ) -> Result<(), End> {
        if let Link::Connecting(connecting) = &mut self.link {
            let stream = match Pin::new(connecting).poll(context) {
                Poll::Pending => return Ok(()),
                Poll::Ready(Ok(Ok(stream))) => stream,
                Poll::Ready(Ok(Err(error))) => {
                    debug!(leader = self.leader, %error, "the leader cannot be reached");
                    return Err(End::Unreachable);
                }
                Poll::Ready(Err(_)) => return Err(End::Unreachable),
            };
            let stream = Stream::of_peer(stream).map_err(|_| End::Unreachable)?;
            self.link = Link::Open(stream);
        }
        if matches!(self.link, Link::None) {
            return Ok(());
        }
        self.send(context)?;
        self.receive(host, session, context)
    }

    fn send(&mut self, context: &mut Context<'_>) -> Result<(), End> {
        let Link::Open(stream) = &self.link else {
            return Ok(());
        };
        while let Some(unsent) = self.commands.get(self.sent..)
            && !unsent.is_empty()
        {
            match stream.try_write(unsent) {
                Ok(0) => return Err(End::Broken),
                Ok(count) => self.sent += count,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    if stream.poll_writable(context).is_pending() {
                        break;
                    }
                }
                Err(_) => return Err(End::Broken),
            }
        }
        Ok(())
    }

    fn receive(
        &mut self,
        host: &mut impl Host,
        session: &mut Session,
        context: &mut Context<'_>,
    ) -> Result<(), End> {
        self.take_in(host, session)?;
        while session.out.len() < UNTAKEN_BYTES_MAX {
            let Link::Open(stream) = &self.link else {
                return Ok(());
            };
            if stream.poll_readable(context).is_pending() {
                return Ok(());
            }
            self.input.reserve(READ_BYTES);
            match stream.try_read(&mut self.input) {
                Ok(0) => return Err(End::Broken),
                Ok(_) => self.take_in(host, session)?,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(_) => return Err(End::Broken),
            }
        }
        Ok(())
    }

    /// Whether what came is held back because the client takes nothing.
    pub(crate) fn is_held_back(&self, session: &Session) -> bool {
        self.is_linked() && session.out.len() >= UNTAKEN_BYTES_MAX
    }

    /// Gives the client what has come.
    fn take_in(&mut self, host: &mut impl Host, session: &mut Session) -> Result<(), End> {
        loop {
            let Some(incoming) = &mut self.incoming else {
                let Some((piece, left)) = read_head(&self.input).map_err(|_| End::Broken)? else {
                    return Ok(());
                };
                self.input.advance(HEAD_BYTES);
                let fate = self.fate(piece, session)?;
                self.incoming = Some(Incoming {
                    piece,
                    left,
                    fate,
                    is_begun: false,
                });
                continue;
            };
            let count = usize::try_from(incoming.left).unwrap_or(usize::MAX);
            let bytes = self.input.split_to(count.min(self.input.len()));
            if !bytes.is_empty() {
                if incoming.fate == Fate::Checked && !incoming.is_begun && bytes[0] == b'-' {
                    return Err(End::Broken);
                }
                if !incoming.is_begun && bytes[0] == b'*' && incoming.left > NIL_BYTES {
                    let is_its_own =
                        |owed: &&mut Owed| owed.state_replies + owed.queued_replies == 0;
                    let answered = self.owed.front_mut().filter(is_its_own);
                    if let Some(owed) = answered.filter(|_| incoming.piece == FrameKind::Reply) {
                        owed.has_run = true;
                    }
                }
                incoming.is_begun = true;
                incoming.left -= bytes.len() as u64;
                match incoming.fate {
                    Fate::Shown => show(session, &bytes),
                    Fate::Kept => self.kept.extend_from_slice(&bytes),
                    Fate::Dropped | Fate::Checked => {}
                }
            }
            if incoming.left > 0 {
                return Ok(());
            }
            let piece = incoming.piece;
            self.incoming = None;
            self.is_known = true;
            match piece {
                FrameKind::Reply => self.answered(session),
                FrameKind::Waits => {
                    self.is_waiting = true;
                    self.waits_since = None; // it has found its leader
                }
                FrameKind::Report => self.take_report(host, session),
                FrameKind::Push => {
                    self.replica = self.replica.map(|_| "online");
                    // Empty, unless it was kept.
                    show(session, &std::mem::take(&mut self.kept));
                }
                FrameKind::Changed => {
                    self.changed = read_commands(&std::mem::take(&mut self.kept)).pop();
                }
                FrameKind::Killed if self.kept.is_empty() => session.closing = Closing::Now,
                FrameKind::Killed => {
                    // The leader refused the client, so no command has an unknown outcome.
                    self.owed.clear();
                    self.retries.clear();
                    show(session, &self.kept);
                    session.closing = Closing::AfterReplies;
                    return Err(End::Broken);
                }
                FrameKind::Moved => {}
            }
        }
    }

    /// Counts what the leader says that it ran for the client's command, and not what only prepared it.
    fn take_report(&mut self, host: &mut impl Host, session: &Session) {
        let report = std::mem::take(&mut self.kept);
        let Some(owed) = self.owed.front() else {
            return;
        };
        let is_prepared = owed.state_replies == 0 && owed.queued_replies == 0;
        if is_prepared && matches!(owed.what, What::Command { .. }) {
            let commands = self.commands.get(owed.state_bytes..owed.bytes);
            let words = || {
                let mut commands = read_commands(commands.unwrap_or_default());
                let is_transaction = commands.len() > 1;
                commands.drain(..usize::from(is_transaction)); // MULTI
                commands
            };
            host.count_report(session, &report, words);
        }
    }

    fn fate(&self, piece: FrameKind, session: &Session) -> Result<Fate, End> {
        match piece {
            // Lines of this node stand between those of the leader.
            FrameKind::Push if session.is_monitor => return Ok(Fate::Kept),
            FrameKind::Report | FrameKind::Changed | FrameKind::Killed => return Ok(Fate::Kept),
            FrameKind::Push => return Ok(Fate::Shown),
            FrameKind::Moved => return Err(End::Moved),
            FrameKind::Waits => return Ok(Fate::Dropped),
            FrameKind::Reply => {}
        }
        let owed = self.owed.front().ok_or(End::Broken)?;
        if owed.state_replies > 0 {
            return Ok(Fate::Checked);
        }
        if owed.queued_replies > 0 {
            return Ok(Fate::Dropped);
        }
        Ok(match owed.what {
            What::Command {
                is_silent: false, ..
            } => Fate::Shown,
            What::LogEnd | What::Counts | What::Consent { .. } => Fate::Kept,
            What::Command { .. } | What::Silent | What::Local(_) => Fate::Dropped,
        })
    }

    /// A reply is whole.
    fn answered(&mut self, session: &mut Session) {
        self.is_waiting = false;
        let Some(owed) = self.owed.front_mut() else {
            return;
        };
        if owed.state_replies > 0 {
            owed.state_replies -= 1;
            return;
        }
        if owed.queued_replies > 0 {
            owed.queued_replies -= 1;
            return;
        }
        if let Some(aftermath) = owed.aftermath.take().filter(|_| owed.has_run) {
            self.is_subscribed |= aftermath.changes_subscriptions();
            aftermath.mirror(session);
            self.state.database = session.database;
        }
        let bytes = owed.bytes;
        match &owed.what {
            What::LogEnd => self.log_end = Some(read_integer(std::mem::take(&mut self.kept))),
            What::Counts => self.counts_reply = Some(std::mem::take(&mut self.kept)),
            What::Consent { reply, is_silent } => {
                let answer = std::mem::take(&mut self.kept);
                let is_refused = answer.starts_with(b"-");
                if is_refused {
                    break_transaction(session);
                }
                if !is_silent {
                    show(session, if is_refused { &answer } else { reply });
                }
            }
            _ => {}
        }
        self.owed.pop_front();
        self.commands.advance(bytes);
        self.sent -= bytes;
        for buffer in [&mut self.commands, &mut self.input] {
            if buffer.is_empty() && buffer.capacity() > KEPT_BYTES_MAX {
                *buffer = BytesMut::new();
            }
        }
        self.waits_since = None;
        self.failed = None;
        while let Some(Owed {
            what: What::Local(reply),
            ..
        }) = self.owed.front()
        {
            show(session, reply);
            self.owed.pop_front();
        }
    }
}

/// The leader does not take a command of the transaction.
fn break_transaction(session: &mut Session) {
    if let Some(transaction) = &mut session.transaction {
        transaction.is_broken = true;
    }
}

fn read_integer(answer: Vec<u8>) -> Result<u64, Vec<u8>> {
    let text = std::str::from_utf8(&answer).ok();
    let number = text
        .and_then(|text| text.strip_prefix(':'))
        .and_then(|text| text.trim_end().parse().ok());
    number.ok_or(answer)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_is_a_number_or_the_error_that_the_client_gets() {
        assert_eq!(read_integer(b":42\r\n".to_vec()), Ok(42));
        let error = b"-CLUSTERDOWN x\r\n".to_vec();
        assert_eq!(read_integer(error.clone()), Err(error));
    }
}
