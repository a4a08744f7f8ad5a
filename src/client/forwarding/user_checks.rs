//! A follower's questions to the leader, whether it has the committed rules of a user.
//! `node::logins` asks them. The leader answers in the order of the questions.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use serde::{Deserialize, Serialize};

use crate::client::types::SessionId;

/// With this many unanswered questions, a trunk takes no more.
const UNANSWERED_COUNT_MAX: usize = 1 << 16;

/// The leader's answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum UserAnswer {
    /// The follower had the committed rules when it asked.
    Same,
    /// It has them once it has applied this many entries.
    At(u64),
    /// The node holds no lease, or the question was lost.
    Declined,
}

/// The asker's end of a question.
#[derive(Debug)]
pub(crate) struct Ticket(Rc<Cell<Option<UserAnswer>>>);

/// The other end. Dropping it declines the question.
#[derive(Debug)]
pub(crate) struct Promise(Rc<Cell<Option<UserAnswer>>>);

/// Both ends of a new question.
pub(crate) fn question() -> (Ticket, Promise) {
    let answer = Rc::default();
    (Ticket(Rc::clone(&answer)), Promise(answer))
}

impl Ticket {
    /// The answer, once it has arrived.
    pub(crate) fn answer(&self) -> Option<UserAnswer> {
        let is_lost = Rc::strong_count(&self.0) == 1;
        self.0.get().or(is_lost.then_some(UserAnswer::Declined))
    }
}

impl Promise {
    pub(crate) fn keep(self, answer: UserAnswer) {
        self.0.set(Some(answer));
    }
}

/// The unanswered questions of one trunk, each with the session that waits for it.
#[derive(Debug, Default)]
pub(crate) struct UserChecks {
    is_supported: Cell<bool>,
    unanswered: RefCell<VecDeque<(Promise, Option<SessionId>)>>,
}

impl UserChecks {
    /// Whether the leader answers. Release 0.4.0 and older ignore the questions.
    pub(crate) const fn is_supported(&self) -> bool {
        self.is_supported.get()
    }

    pub(crate) fn note_support(&self) {
        self.is_supported.set(true);
    }

    /// Adds a question, if there is room. The caller sends it.
    pub(crate) fn add(&self, session: Option<SessionId>) -> Option<Ticket> {
        let mut unanswered = self.unanswered.borrow_mut();
        (unanswered.len() < UNANSWERED_COUNT_MAX).then(|| {
            let (ticket, promise) = question();
            unanswered.push_back((promise, session));
            ticket
        })
    }

    /// Answers the oldest question. Returns the session to wake.
    pub(crate) fn finish(&self, answer: UserAnswer) -> Option<SessionId> {
        let (promise, session) = self.unanswered.borrow_mut().pop_front()?;
        promise.keep(answer);
        session
    }

    /// Declines all questions, because the trunk has ended. Returns the sessions to wake.
    pub(crate) fn abort(&self) -> impl Iterator<Item = SessionId> {
        let unanswered = self.unanswered.take().into_iter();
        unanswered.filter_map(|(_, session)| session)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_arrive_in_order_and_the_end_of_the_trunk_declines_the_rest() {
        let checks = UserChecks::default();
        let tickets = [1, 2].map(|id| checks.add(Some(SessionId(id))).expect("room"));
        let answers = || tickets.each_ref().map(Ticket::answer);
        assert_eq!(checks.finish(UserAnswer::At(7)), Some(SessionId(1)));
        assert_eq!(answers(), [Some(UserAnswer::At(7)), None]);
        assert_eq!(Vec::from_iter(checks.abort()), [SessionId(2)]);
        assert_eq!(
            answers(),
            [UserAnswer::At(7), UserAnswer::Declined].map(Some)
        );
    }
}
