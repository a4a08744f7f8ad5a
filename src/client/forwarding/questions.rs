//! A follower's questions to the leader, whether it is current. `node::routing::barrier` asks them.
//!
//! Questions about users are answered in order. For reads, a trunk has one question in flight, and
//! all reads that arrive meanwhile share the next one: a *round*.
//!
//! Invariant: a read uses only a round whose question was sent after the read had arrived.

use std::cell::{OnceCell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use crate::client::types::SessionId;

/// With this many unanswered questions about users, a trunk takes no more.
const UNANSWERED_COUNT_MAX: usize = 1 << 16;

/// The leader's answer, however the question has travelled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    /// The follower is current once it has applied `end` entries. Only a round tells the time.
    At { end: u64, time_ms: Option<i64> },
    /// The follower had the user's committed rules when it asked.
    Same,
    /// The leader cannot tell now, or the question was lost.
    Declined,
    /// The error reply to RAFT INDEX.
    Refused(Vec<u8>),
}

/// The answer to a round, on a trunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ReadGrant {
    Granted { end: u64, time_ms: i64 },
    Declined,
}

/// The answer about a user, on a trunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum UserAnswer {
    Same,
    At(u64),
    Declined,
}

/// The asker's end of a question.
#[derive(Clone, Debug, Default)]
pub(crate) struct Ticket(Rc<OnceCell<Answer>>);

impl Ticket {
    /// The answer, once it has arrived.
    pub(crate) fn answer(&self) -> Option<&Answer> {
        self.0.get()
    }
}

/// The other end. Dropping it declines the question.
#[derive(Debug, Default)]
pub(crate) struct Promise {
    ticket: Ticket,
    sessions: Vec<SessionId>,
}

impl Promise {
    /// Adds an asker, with the session to wake.
    pub(crate) fn join(&mut self, session: Option<SessionId>) -> Ticket {
        self.sessions.extend(session);
        self.ticket.clone()
    }

    /// Returns the sessions to wake.
    pub(crate) fn keep(mut self, answer: Answer) -> Vec<SessionId> {
        self.ticket.0.get_or_init(|| answer);
        std::mem::take(&mut self.sessions)
    }
}

impl Drop for Promise {
    fn drop(&mut self) {
        self.ticket.0.get_or_init(|| Answer::Declined);
    }
}

/// The unanswered questions of one trunk.
#[derive(Debug, Default)]
pub(crate) struct Questions {
    about_users: RefCell<VecDeque<Promise>>,
    round_in_flight: RefCell<Option<Promise>>,
    next_round: RefCell<Promise>,
    round_due: Notify,
}

impl Questions {
    /// Adds a question about a user, if there is room. The caller sends it.
    pub(crate) fn add_about_user(&self, session: Option<SessionId>) -> Option<Ticket> {
        let mut unanswered = self.about_users.borrow_mut();
        let has_room = unanswered.len() < UNANSWERED_COUNT_MAX;
        has_room.then(|| unanswered.push_back_mut(Promise::default()).join(session))
    }

    /// Answers the oldest question about a user. Returns the sessions to wake.
    pub(crate) fn finish_about_user(&self, answer: UserAnswer) -> Vec<SessionId> {
        let oldest = self.about_users.borrow_mut().pop_front();
        oldest.unwrap_or_default().keep(match answer {
            UserAnswer::Same => Answer::Same,
            UserAnswer::At(end) => Answer::At { end, time_ms: None },
            UserAnswer::Declined => Answer::Declined,
        })
    }

    /// Adds a session to the next round.
    pub(crate) fn join_round(&self, session: SessionId) -> Ticket {
        let mut next = self.next_round.borrow_mut();
        if next.sessions.is_empty() && self.round_in_flight.borrow().is_none() {
            self.round_due.notify_one();
        }
        next.join(Some(session))
    }

    /// Waits until a round is due, and closes it to further reads. The caller sends its question.
    pub(crate) async fn begin_round(&self) {
        self.round_due.notified().await;
        // The clients whose reads are in their sockets can still join.
        tokio::task::yield_now().await;
        let earlier = self.round_in_flight.replace(Some(self.next_round.take()));
        assert!(earlier.is_none(), "a round would get another's answer");
    }

    /// Ends the round in flight. Returns the sessions to wake.
    pub(crate) fn finish_round(&self, grant: ReadGrant) -> Vec<SessionId> {
        let Some(round) = self.round_in_flight.take() else {
            return Vec::new();
        };
        if !self.next_round.borrow().sessions.is_empty() {
            self.round_due.notify_one();
        }
        round.keep(match grant {
            ReadGrant::Granted { end, time_ms } => {
                let time_ms = Some(time_ms);
                Answer::At { end, time_ms }
            }
            ReadGrant::Declined => Answer::Declined,
        })
    }

    /// Declines all questions, because the trunk has ended. Returns the sessions to wake.
    pub(crate) fn abort(&self) -> impl Iterator<Item = SessionId> {
        let rounds = [self.round_in_flight.take(), Some(self.next_round.take())];
        let all = rounds.into_iter().flatten().chain(self.about_users.take());
        all.flat_map(|promise| promise.keep(Answer::Declined))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_read_does_not_use_a_question_that_was_sent_before_it() {
        let questions = Questions::default();
        let grant = ReadGrant::Granted { end: 7, time_ms: 9 };
        let early = [1, 2].map(|id| questions.join_round(SessionId(id)));
        assert_eq!(questions.finish_round(grant), [], "nothing was asked");
        questions.begin_round().await;
        let late = questions.join_round(SessionId(3));
        assert_eq!(questions.finish_round(grant), [1, 2].map(SessionId));
        let (end, time_ms) = (7, Some(9));
        let answers = early.each_ref().map(Ticket::answer);
        assert_eq!(answers, [Some(&Answer::At { end, time_ms }); 2]);
        assert_eq!(late.answer(), None);
    }

    #[tokio::test]
    async fn users_are_answered_in_order_and_the_end_of_the_trunk_declines_the_rest() {
        let questions = Questions::default();
        let sent = questions.join_round(SessionId(1));
        questions.begin_round().await;
        let unsent = questions.join_round(SessionId(2));
        let [first, second] = [3, 4].map(|id| questions.add_about_user(Some(SessionId(id))));
        let woken = questions.finish_about_user(UserAnswer::Same);
        assert_eq!(woken, [SessionId(3)]);
        assert_eq!(Vec::from_iter(questions.abort()), [1, 2, 4].map(SessionId));
        assert_eq!(first.unwrap().answer(), Some(&Answer::Same));
        for ticket in [sent, unsent, second.unwrap()] {
            assert_eq!(ticket.answer(), Some(&Answer::Declined));
        }
    }

    #[test]
    fn a_lost_question_is_declined() {
        let ticket = Promise::default().join(None);
        assert_eq!(ticket.answer(), Some(&Answer::Declined));
    }
}
