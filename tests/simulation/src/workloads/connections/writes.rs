//! The writes of the connection workload, and their audit against the log. Each sets a key to a value
//! of its own, so the log shows whether and where it ran.

use super::Outcome;
use super::sights::Sight;
use crate::oracle::{Oracle, Position, Touch};
use crate::rules::{Rule, Violation};

/// One attempt to write.
#[derive(Debug)]
pub(super) struct Write {
    pub(super) client: usize,
    pub(super) node: u64,
    pub(super) sent_ms: u64,
    /// The key that its transaction watches.
    pub(super) watched: Option<Sight>,
    pub(super) outcome: Outcome,
    /// Its client left for a new leader that its node had not heard of.
    pub(super) is_abandoned: bool,
    /// A lost part of the log may have had it.
    pub(super) is_forgotten: bool,
}

/// In the order in which they were sent.
#[derive(Debug, Default)]
pub(super) struct Writes(pub(super) Vec<Write>);

impl Writes {
    /// The value that a write sets.
    pub(super) fn value_of(number: usize) -> String {
        format!("write{number}")
    }

    pub(super) fn audit(&self, oracle: &Oracle) -> Result<(), Violation> {
        (0..self.0.len()).try_for_each(|it| self.check(it, oracle))
    }

    pub(super) fn check(&self, number: usize, oracle: &Oracle) -> Result<(), Violation> {
        let write = &self.0[number];
        let (rule, what) = match (runs(number, oracle), write.outcome) {
            _ if write.is_forgotten => return Ok(()),
            ([], Outcome::Done) => (
                Rule::History,
                Some("is acknowledged, but not in the log".to_owned()),
            ),
            ([], _) => return Ok(()),
            ([at], Outcome::NotRun) => (
                Rule::History,
                Some(format!("must not run, but did at {at:?}")),
            ),
            ([at], _) => (Rule::Order, self.disorder(number, *at, oracle)),
            (all, _) => (
                Rule::History,
                Some(format!("was executed more than once: at {all:?}")),
            ),
        };
        let (client, node, sent_ms) = (write.client, write.node, write.sent_ms);
        rule.forbid(what.map(|it| {
            format!("write{number} of client {client}, sent to n{node} at {sent_ms}, {it}")
        }))
    }

    /// Why a write should not have run as late as `at`.
    fn disorder(&self, number: usize, at: Position, oracle: &Oracle) -> Option<String> {
        let write = &self.0[number];
        if let Some(sight) = &write.watched
            && let Some(change) = sight.first(Touch::Left, at, oracle)
        {
            let key = &sight.place.key;
            return Some(format!(
                "ran at {at:?}, after its watched key {key} had changed at {change:?}"
            ));
        }
        if !write.is_abandoned {
            return None;
        }
        let mut later = self.0.iter().enumerate().skip(number + 1);
        let (resend, _) =
            later.find(|(_, it)| it.client == write.client && it.outcome == Outcome::Done)?;
        let is_late = runs(resend, oracle).iter().any(|it| *it < at);
        is_late.then(|| format!("was abandoned, and ran at {at:?}, after its resend write{resend}"))
    }
}

fn runs(number: usize, oracle: &Oracle) -> &[Position] {
    oracle.made(Writes::value_of(number).as_bytes())
}
