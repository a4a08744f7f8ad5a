//! A follower's requests for the leader's read index and time. A trunk has one request in flight,
//! and all reads that arrive meanwhile share the next one: a *round*.
//!
//! Invariant: a read uses only a round whose request was sent after the read had arrived.

use std::cell::{Cell, OnceCell, RefCell};
use std::rc::Rc;

use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use crate::client::types::SessionId;

/// The leader's answer to a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ReadGrant {
    /// The reads may run once `end` entries are applied, at `time_ms` or later.
    Granted { end: u64, time_ms: i64 },
    /// The reads must be forwarded.
    Declined,
}

/// The rounds of one trunk.
#[derive(Debug, Default)]
pub(crate) struct ReadRounds {
    is_supported: Cell<bool>,
    in_flight: RefCell<Option<Round>>,
    next: RefCell<Round>,
    due: Notify,
}

#[derive(Debug, Default)]
struct Round {
    grant: Rc<OnceCell<ReadGrant>>,
    sessions: Vec<SessionId>,
}

/// A session's place in a round.
#[derive(Debug)]
pub(crate) struct ReadTicket {
    grant: Rc<OnceCell<ReadGrant>>,
    /// How much input the session had received when it joined the round.
    received_bytes: u64,
}

impl ReadRounds {
    /// Whether the leader answers rounds. Older releases ignore them.
    pub(crate) const fn is_supported(&self) -> bool {
        self.is_supported.get()
    }

    pub(crate) fn note_support(&self) {
        self.is_supported.set(true);
    }

    /// Adds a session to the next round, for the commands in its first `received_bytes` of input.
    pub(crate) fn join(&self, id: SessionId, received_bytes: u64) -> ReadTicket {
        let mut next = self.next.borrow_mut();
        if next.sessions.is_empty() && self.in_flight.borrow().is_none() {
            self.due.notify_one();
        }
        next.sessions.push(id);
        ReadTicket {
            grant: Rc::clone(&next.grant),
            received_bytes,
        }
    }

    /// Waits until a round is due, and closes it to further reads. The caller sends its request.
    pub(crate) async fn begin(&self) {
        self.due.notified().await;
        // The clients whose reads are in their sockets can still join.
        tokio::task::yield_now().await;
        let earlier = self.in_flight.replace(Some(self.next.take()));
        assert!(earlier.is_none(), "a round would get another's answer");
    }

    /// Ends the round in flight. Returns the sessions to wake.
    pub(crate) fn finish(&self, grant: ReadGrant) -> Vec<SessionId> {
        let Some(round) = self.in_flight.take() else {
            return Vec::new();
        };
        if !self.next.borrow().sessions.is_empty() {
            self.due.notify_one();
        }
        round.finish(grant)
    }

    /// Declines all rounds, because the trunk has ended. Returns the sessions to wake.
    pub(crate) fn abort(&self) -> impl Iterator<Item = SessionId> {
        let rounds = self.in_flight.take().into_iter().chain([self.next.take()]);
        rounds.flat_map(|round| round.finish(ReadGrant::Declined))
    }
}

impl Round {
    fn finish(self, grant: ReadGrant) -> Vec<SessionId> {
        self.grant.set(grant).expect("a round ends once");
        self.sessions
    }
}

impl ReadTicket {
    /// Whether the command that ends at this position of the input had arrived before the round.
    pub(crate) const fn covers(&self, command_end: u64) -> bool {
        command_end <= self.received_bytes
    }

    /// The leader's answer, once it has arrived.
    pub(crate) fn grant(&self) -> Option<ReadGrant> {
        self.grant.get().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GRANT: ReadGrant = ReadGrant::Granted { end: 7, time_ms: 9 };

    #[tokio::test]
    async fn a_read_does_not_use_a_request_that_was_sent_before_it() {
        let rounds = ReadRounds::default();
        let early = [1, 2].map(|id| rounds.join(SessionId(id), 10));
        assert_eq!(rounds.finish(GRANT), [], "nothing was requested");
        rounds.begin().await;
        let late = rounds.join(SessionId(3), 10);
        assert_eq!(rounds.finish(GRANT), [1, 2].map(SessionId));
        assert_eq!(early.map(|ticket| ticket.grant()), [Some(GRANT); 2]);
        assert_eq!(late.grant(), None);
        assert_eq!([10, 11].map(|end| late.covers(end)), [true, false]);
    }

    #[tokio::test]
    async fn the_end_of_the_trunk_declines_all_reads() {
        let rounds = ReadRounds::default();
        let sent = rounds.join(SessionId(1), 10);
        rounds.begin().await;
        let unsent = rounds.join(SessionId(2), 10);
        assert_eq!(Vec::from_iter(rounds.abort()), [1, 2].map(SessionId));
        assert_eq!(
            [sent.grant(), unsent.grant()],
            [Some(ReadGrant::Declined); 2]
        );
    }
}
