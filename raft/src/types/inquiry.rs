//! The state of this process's questions: the replies, the attempts that run, and the peers that
//! they are about. One attempt runs at an address at a time, whoever wants the answer.

use std::collections::{BTreeMap, VecDeque};

use tokio::time::Instant;

use crate::Presence;
use crate::types::backoff::Backoff;
use crate::types::replies::{Moment, Replies};

/// From this many addresses on, those without an attempt or a pause are forgotten.
const ATTEMPTS_COUNT_MAX: usize = 4096;
/// How many cases are remembered. A forgotten one is only opened again.
const CASES_COUNT_MAX: usize = 256;

/// All that the threads of a process share of its questions.
#[derive(Debug, Default)]
pub(crate) struct Inquiry {
    pub(crate) replies: Replies,
    attempts: BTreeMap<String, Attempts>,
    /// The newest first.
    cases: VecDeque<(CaseId, Case)>,
}

#[derive(Debug, Default)]
struct Attempts {
    is_running: bool,
    /// When the last one began.
    asked: Moment,
    backoff: Backoff,
}

/// A peer's process, and the name of the test that it has to pass.
pub(crate) type CaseId = (String, &'static str);

/// The check of one process. It outlasts the connection that has begun it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Case {
    /// When it began.
    pub(crate) since: Moment,
    /// The addresses of two processes on one directory, once it has found such.
    pub(crate) double: Option<[String; 2]>,
}

/// Whether an attempt may begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Turn {
    /// It has begun, and must be [released](Inquiry::release).
    Begun(Moment),
    Running,
    PausedUntil(Instant),
}

impl Inquiry {
    /// Begins an attempt if it may. The first one for a case that began at `since` needs no pause.
    pub(crate) fn begin(&mut self, address: &str, since: Moment) -> Turn {
        if self.attempts.len() >= ATTEMPTS_COUNT_MAX {
            (self.attempts).retain(|_, it| it.is_running || it.backoff.ends_at().is_some());
        }
        let attempts = self.attempts.entry(address.to_owned()).or_default();
        if attempts.is_running {
            return Turn::Running;
        }
        if attempts.asked < since {
            attempts.backoff = Backoff::default();
        }
        if let Some(at) = attempts.backoff.ends_at() {
            return Turn::PausedUntil(at);
        }
        (attempts.is_running, attempts.asked) = (true, self.replies.next_moment());
        Turn::Begun(attempts.asked)
    }

    /// Records the outcome of the running attempt. A pause follows an answer too, which may not be the wanted one.
    pub(crate) fn end(
        &mut self,
        address: &str,
        began: Instant,
        outcome: Result<(Presence, Vec<String>), String>,
    ) {
        if let Some(attempts) = self.attempts.get_mut(address) {
            attempts.backoff.extend(began);
            self.replies.record(address, attempts.asked, outcome);
        }
    }

    /// Makes way for the next attempt, with or without an outcome.
    pub(crate) fn release(&mut self, address: &str) {
        if let Some(attempts) = self.attempts.get_mut(address) {
            attempts.is_running = false;
        }
    }

    /// The case that is remembered, or else one that begins now.
    pub(crate) fn case(&mut self, id: &CaseId) -> Case {
        match self.cases.iter().find(|(it, _)| it == id) {
            Some((_, case)) => case.clone(),
            None => Case {
                since: self.replies.next_moment(),
                double: None,
            },
        }
    }

    pub(crate) fn remember(&mut self, id: &CaseId, case: Case) {
        self.forget(id);
        self.cases.truncate(CASES_COUNT_MAX - 1);
        self.cases.push_front((id.clone(), case));
    }

    pub(crate) fn forget(&mut self, id: &CaseId) {
        self.cases.retain(|(it, _)| it != id);
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn one_attempt_runs_at_an_address_and_a_pause_follows_it() {
        let mut inquiry = Inquiry::default();
        assert_eq!(inquiry.begin("a", 0), Turn::Begun(1));
        let new_case = inquiry.replies.next_moment();
        assert_eq!(inquiry.begin("a", new_case), Turn::Running);
        assert_eq!(inquiry.begin("b", 0), Turn::Begun(3));
        let fail = |inquiry: &mut Inquiry| {
            inquiry.end("a", Instant::now(), Err("no route".to_owned()));
            inquiry.release("a");
        };
        fail(&mut inquiry);
        assert_matches!(inquiry.begin("a", 0), Turn::PausedUntil(_));
        assert_matches!(inquiry.begin("a", new_case), Turn::Begun(_));
        fail(&mut inquiry);
        let Turn::PausedUntil(at) = inquiry.begin("a", new_case) else {
            panic!("only the first attempt of a case needs no pause");
        };
        tokio::time::sleep_until(at).await;
        assert_matches!(inquiry.begin("a", new_case), Turn::Begun(_));
        let reply = inquiry.replies.at("a").expect("it has failed");
        assert_eq!(reply.failure.as_deref(), Some("no route"));
    }
}
