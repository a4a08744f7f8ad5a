//! The bank workload: transfers in transactions, of which a third fail after their first writes.
//!
//! Three tellers begin their transfers at the same moment, on the accounts of one hash tag, so that
//! failed and successful transfers share a batch. `transfer` has the commands, and `audit` compares
//! the outcomes with the log.

mod audit;
mod transfer;

use super::{Scene, Workload};
use crate::chance::Chance;
use crate::clients::{Console, PATIENCE_MS, Reply, TAGS};
use crate::history::Answer;
use crate::machine::Machines;
use crate::oracle::Oracle;
use crate::rules::{Rule, Violation};
use crate::trace::Trace;
use transfer::{Outcome, Transfer};

const TELLERS_COUNT: usize = 3;
/// The format level that has ATOMIC and change streams.
pub(crate) const LEVEL: u32 = 4;
/// The pause before a transfer is sent again.
const RETRY_PAUSE_MS: u64 = 40;

/// The tellers, and the transfers that have ended.
#[derive(Debug)]
pub(crate) struct Bank {
    tellers: Vec<Teller>,
    ended: Vec<(Transfer, Outcome)>,
    begun_count: u64,
    round_ms: u64,
    next_round_ms: u64,
    pub(super) has_change_stream: bool,
    chance: Chance,
}

/// A client with a transfer under way.
#[derive(Debug)]
struct Teller {
    transfer: Transfer,
    /// The connection of the current attempt, and how many replies it still expects.
    attempt: Option<(Console, usize)>,
    /// The target of the last MOVED.
    redirect: Option<u64>,
    next_attempt_ms: u64,
}

impl Bank {
    pub(crate) const fn new(round_ms: u64, chance: Chance) -> Self {
        Self {
            tellers: Vec::new(),
            ended: Vec::new(),
            begun_count: 0,
            round_ms,
            next_round_ms: 0,
            has_change_stream: false,
            chance,
        }
    }

    /// Gives each idle teller a new transfer, if it is time for a round.
    fn begin_transfers(&mut self, now_ms: u64) {
        if now_ms < self.next_round_ms {
            return;
        }
        self.next_round_ms = now_ms + self.round_ms;
        let tag = self.chance.one_of(TAGS).expect("there are tags");
        while self.tellers.len() < TELLERS_COUNT {
            self.tellers.push(Teller {
                transfer: Transfer::new(self.begun_count, tag, &mut self.chance),
                attempt: None,
                redirect: None,
                next_attempt_ms: now_ms,
            });
            self.begun_count += 1;
        }
    }
}

impl Workload for Bank {
    fn set_up(&self) -> Vec<String> {
        let prefixes = Vec::from_iter(
            TAGS.iter()
                .map(|tag| format!("PREFIX {}account", tag.escape_ascii())),
        );
        Vec::from_iter(
            self.has_change_stream
                .then(|| format!("CHANGES CREATE changes {}", prefixes.join(" "))),
        )
    }

    fn send(&mut self, scene: Scene<'_>, machines: &mut Machines) {
        if scene.oracle.level() >= LEVEL {
            self.begin_transfers(scene.now_ms);
        }
        self.finish(scene, machines);
    }

    fn finish(&mut self, scene: Scene<'_>, machines: &mut Machines) -> Option<String> {
        for teller in self.tellers.iter_mut().filter(|it| it.is_due(scene.now_ms)) {
            let node = teller
                .redirect
                .take()
                .or_else(|| self.chance.one_of(scene.members));
            if let Some(machine) = node.and_then(|node| machines.get_mut(&node)) {
                let commands = teller.transfer.commands();
                let console = Console::send_all(machine, &commands, scene.now_ms + PATIENCE_MS);
                teller.attempt = Some((console, commands.len()));
            }
        }
        self.tellers
            .first()
            .map(|it| format!("a transfer has no outcome; {}", it.transfer))
    }

    fn receive(
        &mut self,
        scene: Scene<'_>,
        _: &Machines,
        trace: &mut Trace,
    ) -> Result<(), Violation> {
        for index in (0..self.tellers.len()).rev() {
            if let Some(outcome) = self.tellers[index].receive(scene.now_ms)? {
                let transfer = self.tellers.remove(index).transfer;
                trace.add(
                    scene.now_ms,
                    format_args!("transfer {transfer}: {outcome:?}"),
                );
                self.ended.push((transfer, outcome));
            }
        }
        Ok(())
    }

    fn audit(&self, oracle: &Oracle) -> Result<(), Violation> {
        Rule::Bank.forbid(audit::check(self, oracle))
    }

    fn results_count(&self) -> usize {
        self.ended
            .iter()
            .filter(|it| it.1 != Outcome::Unknown)
            .count()
    }
}

impl Teller {
    const fn is_due(&self, now_ms: u64) -> bool {
        self.attempt.is_none() && now_ms >= self.next_attempt_ms
    }

    /// The outcome of its transfer, once that has ended.
    fn receive(&mut self, now_ms: u64) -> Result<Option<Outcome>, String> {
        let Some(reply) = self.last_reply(now_ms)? else {
            return Ok(None);
        };
        (self.attempt, self.next_attempt_ms) = (None, now_ms + RETRY_PAUSE_MS);
        match reply.failure() {
            None => self.transfer.outcome(&reply).map(Some),
            Some(Answer::Unknown) if !self.transfer.has_once() => Ok(Some(Outcome::Unknown)),
            // A refused transfer is sent again, so the audit finds it twice if it ran after all.
            Some(_) => Ok(None),
        }
    }

    /// The reply to EXEC, or the UNKNOWN that ends the attempt before it.
    fn last_reply(&mut self, now_ms: u64) -> Result<Option<Reply>, String> {
        let Some((console, expected_count)) = &mut self.attempt else {
            return Ok(None);
        };
        while let Some(reply) = console.receive(now_ms)? {
            self.redirect = reply.redirect()?.or(self.redirect);
            *expected_count -= 1;
            if *expected_count == 0 || reply.failure() == Some(Answer::Unknown) {
                return Ok(Some(reply));
            }
        }
        Ok(None)
    }
}
