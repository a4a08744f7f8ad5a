//! The workload `ledger`: payments and holds in one ledger, by clients of all nodes.
//!
//! A client resends its call blindly after any error, and some give up while their call is still on its way. Copies of old
//! calls arrive much later. The clients also try to damage the ledger with plain commands. From format level 10 on, they spell
//! their ids and references in any way. `calls` draws the payments, `blocks` sends several calls together, and `books` judges the
//! journal and the replies.

mod blocks;
mod books;
mod calls;

use super::{Scene, Workload};
use crate::chance::Chance;
use crate::clients::{Console, PATIENCE_MS, Reply};
use crate::machine::{EPOCH_MS, Machines};
use crate::oracle::{Excuse, LEDGER};
use crate::plan::{Action, NodeAction, Plan};
use crate::rules::{Rule, Violation};
use crate::trace::Trace;
use blocks::Block;
use books::{Books, Sending, Timing};
use calls::{ACCOUNTS, Call, List, MISUSES, Payment, REFERENCES_COUNT, Setting, any_account};

/// The option for the memory of ids, and its default.
const ID_SECONDS: (&str, u64) = ("holdfast-ledger-id-seconds", 604_800);
/// How far apart the steps of a plan can set two clocks.
const CLOCKS_APART_MS_MAX: u64 = 2 * 86_400_000;
/// No new call is drawn while this many are open.
const OPEN_COUNT_MAX: usize = 12;
/// The longest pause before a resend, a CAPTURE or a VOID.
const DELAY_MS_MAX: u64 = 500;
/// How long an impatient client waits for its reply, at most.
const IMPATIENCE_MS_MAX: u64 = 20;
/// How far the moment of a past balance lies before or after its call, at most.
const MOMENT_MS_MAX: u64 = 200;
/// A multiple of the number of spellings of each kind of id.
const SPELLINGS_COUNT: u64 = 840;
/// The share of transactions and scripts with several calls.
const BLOCK_PERCENT: u64 = 12;
/// How often a client asks for the page after one that it has read.
const NEXT_PAGE_PERCENT: u64 = 65;
const SCRIPT: &str = "return(redis.pcall(unpack(ARGV)))";

/// How a call is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Wrapping {
    Plain,
    /// A read that a follower may answer by itself.
    Linearizable,
    Script,
    Multi,
    Atomic,
    /// A transaction that first writes another key, and does not ask for a rollback.
    AfterWrite,
    /// A transaction whose last command fails, so that it must leave no trace but a refusal.
    Doomed,
}

/// A call that waits for its reply, on a connection of its own.
#[derive(Debug)]
struct Attempt {
    sending: Sending,
    command: String,
    wrapping: Wrapping,
    node: u64,
    sent_ms: u64,
    console: Console,
    replies_count: usize,
}

#[derive(Debug)]
pub(super) struct Ledger {
    books: Books,
    /// The calls that wait for their time.
    due: Vec<(u64, Call)>,
    attempts: Vec<Attempt>,
    blocks: Vec<Block>,
    /// The writes that have had an answer, oldest first.
    answered: Vec<Call>,
    has_last_reads: bool,
    may_be_busy: bool,
    pause_ms: u64,
    next_ms: u64,
    chance: Chance,
}

impl Ledger {
    pub(super) fn new(plan: &Plan, pause_ms: u64) -> Self {
        let (mut books, mut steps) = (
            Books::new(timing_of(plan)),
            plan.options.iter().chain(&plan.steps),
        );
        books.may_have_volumes = steps.any(|it| it.text.contains("holdfast-ledger-journal-bytes"));
        Self {
            books,
            due: Vec::new(),
            attempts: Vec::new(),
            blocks: Vec::new(),
            answered: Vec::new(),
            has_last_reads: false,
            may_be_busy: plan.workloads.contains_key(&super::Kind::SlowScripts),
            pause_ms,
            next_ms: 0,
            chance: Chance::named(plan.seed, "ledger"),
        }
    }

    fn draw(&mut self, now_ms: u64) {
        let accounts = (0..ACCOUNTS.len()).map(Call::Open);
        let missing = Vec::from_iter(accounts.filter(|it| !self.books.has_entry(*it)));
        match !missing.is_empty() && self.chance.percent(70) {
            true => self.due.extend(missing.into_iter().map(|it| (now_ms, it))),
            false => self.draw_call(now_ms),
        }
    }

    fn draw_call(&mut self, now_ms: u64) {
        let calls = match self.chance.below(100) {
            0..44 => return self.draw_payment(now_ms),
            44..50 => {
                let (account, setting) = Setting::draw(&mut self.chance);
                vec![Call::Set(account, setting)]
            }
            50..62 => vec![self.draw_question(now_ms)],
            62..75 => Vec::from_iter(self.chance.one_of(&self.answered)),
            75..80 => vec![Call::Misuse(
                self.chance.below(MISUSES.len() as u64) as usize
            )],
            80..88 if self.books.timing.has_true_clocks => {
                let ms =
                    (now_ms + self.chance.below(2 * MOMENT_MS_MAX)).saturating_sub(MOMENT_MS_MAX);
                let account = any_account(&mut self.chance);
                vec![Call::BalanceAt(account, EPOCH_MS + ms.cast_signed())]
            }
            80..94 => vec![Call::Balance(any_account(&mut self.chance))],
            _ => vec![Call::Account(any_account(&mut self.chance))],
        };
        self.due.extend(calls.into_iter().map(|it| (now_ms, it)));
    }

    /// A read that may need entries of any age.
    fn draw_question(&mut self, now_ms: u64) -> Call {
        let (account, count) = (
            any_account(&mut self.chance),
            self.books.payments.len() as u64,
        );
        let reference = self.chance.below(REFERENCES_COUNT);
        let [from_ms, to_ms] =
            [(); 2].map(|()| EPOCH_MS + self.chance.below(now_ms + 1).cast_signed());
        match self.chance.below(9) {
            0 if count > 0 => Call::Get(self.chance.below(count) as usize),
            1 if self.books.timing.has_true_clocks => Call::BalanceAt(account, to_ms),
            2 if self.books.timing.has_true_clocks => {
                Call::Period(account, from_ms.min(to_ms), from_ms.max(to_ms))
            }
            3 => Call::Find(reference),
            4 => Call::Page(List::Find(reference), None),
            5 => Call::Page(List::Statement(account), None),
            6 => self
                .chance
                .any(&[Call::ScanAccounts, Call::ScanHolds, Call::ScanHolds]),
            _ => Call::Statement(account),
        }
    }

    /// Its calls are independent, so a CAPTURE or a VOID may overtake the others.
    fn draw_payment(&mut self, now_ms: u64) {
        let number = self.books.payments.len();
        let mut payment = Payment::draw(number, now_ms, &mut self.chance);
        if self.chance.percent(60) {
            payment.extend(&self.books.payments, &mut self.chance);
        }
        let [captures, voids] = payment.hold.map_or([0, 15], |_| [65, 30]);
        self.books.payments.push(payment);
        match self.chance.percent(15) {
            true => self.send_later(Call::Pay(number), now_ms),
            false => self.due.push((now_ms, Call::Pay(number))),
        }
        for (call, percent) in [
            (Call::Capture(number), captures),
            (Call::Void(number), voids),
        ] {
            if self.chance.percent(percent) {
                self.send_later(call, now_ms);
            }
        }
    }

    fn send_later(&mut self, call: Call, now_ms: u64) {
        let delay_ms = self.chance.between(1, DELAY_MS_MAX);
        self.due.push((now_ms + delay_ms, call));
    }

    fn send_due(&mut self, scene: Scene<'_>, machines: &mut Machines) {
        let due = Vec::from_iter(self.due.extract_if(.., |it| it.0 <= scene.now_ms));
        for (_, call) in due {
            match self.attempt(call, scene, machines) {
                Some(attempt) => self.attempts.push(attempt),
                None => self.send_later(call, scene.now_ms),
            }
        }
    }

    fn attempt(
        &mut self,
        call: Call,
        scene: Scene<'_>,
        machines: &mut Machines,
    ) -> Option<Attempt> {
        use Wrapping::*;
        let wrapping = match call.only_reads() {
            true => self.chance.any(&[Plain, Linearizable]),
            false if self.chance.percent(65) => Plain,
            false => self
                .chance
                .any(&[Script, Multi, Atomic, AfterWrite, Doomed]),
        };
        let node = match wrapping {
            Linearizable => scene.reader_of(LEDGER, &mut self.chance)?,
            _ => scene.writer_of(LEDGER, &mut self.chance)?,
        };
        let (patience_ms, is_current) = (self.draw_patience_ms(), scene.oracle.is_ledger_current());
        let spelling = self.chance.below(SPELLINGS_COUNT) as usize * usize::from(is_current);
        let command = call.command(&self.books.payments, &self.books.cursors, spelling);
        let lines = wrapping.lines(&command);
        if wrapping != Doomed {
            self.books.permit(call);
        }
        Some(Attempt {
            sending: self.books.sending(call, is_current),
            command,
            wrapping,
            node,
            sent_ms: scene.now_ms,
            console: Console::send_all(
                machines.get_mut(&node)?,
                &lines,
                scene.now_ms + patience_ms,
            ),
            replies_count: lines.len(),
        })
    }

    fn draw_patience_ms(&mut self) -> u64 {
        match self.chance.percent(10) {
            true => self.chance.below(IMPATIENCE_MS_MAX),
            false => PATIENCE_MS,
        }
    }

    /// Judges how an attempt has ended, and resends its call unless it has an answer.
    fn judge(&mut self, attempt: &Attempt, reply: &Reply, scene: Scene<'_>) -> Result<(), String> {
        let call = attempt.sending.call;
        let cause = reply.cause_of_rollback();
        if cause.is_some() && attempt.wrapping != Wrapping::Doomed {
            self.books.take_back(call)?;
        }
        match cause.as_ref().unwrap_or(reply) {
            error if is_fault(error) => {
                let sent = (attempt.sending, attempt.wrapping);
                self.explain(error, sent, attempt.sent_ms, scene)?;
            }
            error if cause.is_some() && error.code() == "ASSERT" => {}
            _ if attempt.must_roll_back(reply) && cause.is_none() => {
                return Err("the write beside it has stayed".to_owned());
            }
            answer => {
                let cursor = self.books.cursors.len();
                self.books.answer(attempt.sending, answer, scene.now_ms)?;
                if let Some(next) = call.next_page(cursor)
                    && cursor < self.books.cursors.len()
                    && self.chance.percent(NEXT_PAGE_PERCENT)
                {
                    self.send_later(next, scene.now_ms);
                }
                let is_repeated = !call.only_reads() && !matches!(call, Call::Misuse(_));
                self.answered.extend(is_repeated.then_some(call));
                return Ok(());
            }
        }
        self.send_later(call, scene.now_ms);
        Ok(())
    }

    /// Checks that the plan may cause the error of a fault.
    fn explain(
        &self,
        error: &Reply,
        (sending, wrapping): (Sending, Wrapping),
        sent_ms: u64,
        scene: Scene<'_>,
    ) -> Result<(), String> {
        let is_new = self.books.may_need_memory(sending);
        let has_cause = match error.code() {
            "MISCONF" | "OOM" if sending.call.only_reads() => false,
            "OOM" if !is_new && wrapping == Wrapping::Plain => false,
            "IOERR" => scene
                .oracle
                .excuses
                .has(Excuse::DamagedVolume, sent_ms..=scene.now_ms),
            "ARCHIVED" => wrapping == Wrapping::Script,
            "BUSY" => self.may_be_busy,
            _ => scene.has_cause_for(error, sent_ms),
        };
        has_cause.ok_or_else(|| "the plan gives no cause for that".to_owned())
    }

    /// The calls that wait for their replies.
    fn sent_calls(&self) -> impl Iterator<Item = Call> {
        let alone = self.attempts.iter().map(|it| &it.sending);
        let together = self.blocks.iter().flat_map(|it| &it.sendings);
        alone.chain(together).map(|it| it.call)
    }
}

impl Workload for Ledger {
    fn send(&mut self, scene: Scene<'_>, machines: &mut Machines) {
        let has_room = self.due.len() + self.attempts.len() + self.blocks.len() < OPEN_COUNT_MAX;
        if has_room && scene.now_ms >= self.next_ms {
            self.next_ms = scene.now_ms + self.chance.below(self.pause_ms);
            match self.chance.percent(BLOCK_PERCENT) {
                true => _ = self.send_block(scene, machines),
                false => self.draw(scene.now_ms),
            }
        }
        self.send_due(scene, machines);
    }

    fn awaited(&self) -> Option<(String, u64)> {
        let hold = self.books.expiring_hold()?;
        let what = format!("the hold {} stays open", hold.spellings[0]);
        Some((what, hold.lifetime_ms()?))
    }

    /// Every call gets its answer, the holds expire without any call, and then all is read.
    fn finish(&mut self, scene: Scene<'_>, machines: &mut Machines) -> Option<String> {
        self.send_due(scene, machines);
        let due = self.due.iter().map(|it| it.1);
        if let Some(call) = self.sent_calls().chain(due).next() {
            let command = call.command(&self.books.payments, &self.books.cursors, 0);
            return Some(format!(
                "a call to the ledger gets no answer; it is {command}"
            ));
        }
        if let Some(hold) = self.books.expiring_hold() {
            return Some(format!(
                "a hold of the ledger stays open; it is {}",
                hold.spellings[0]
            ));
        }
        if std::mem::replace(&mut self.has_last_reads, true) {
            return None;
        }
        let reads = (0..ACCOUNTS.len())
            .flat_map(|it| [Call::Account(it), Call::Statement(it)])
            .chain([Call::Journal]);
        self.due.extend(reads.map(|it| (scene.now_ms, it)));
        Some("the ledger is not read".to_owned())
    }

    fn receive(
        &mut self,
        scene: Scene<'_>,
        _: &Machines,
        trace: &mut Trace,
    ) -> Result<(), Violation> {
        Rule::Ledger.forbid(self.books.follow(scene.oracle.journal()).err())?;
        for mut attempt in std::mem::take(&mut self.attempts) {
            let Some(reply) = attempt.receive(scene.now_ms)? else {
                self.attempts.push(attempt);
                continue;
            };
            let command = &attempt.command;
            let (node, wrapping, text) = (attempt.node, attempt.wrapping, reply.to_string());
            let what = format!("n{node} answers `{command}` ({wrapping:?}): {text:.200}");
            trace.add(scene.now_ms, format_args!("{what}"));
            let fault = self.judge(&attempt, &reply, scene).err();
            Rule::Ledger.forbid(fault.map(|it| format!("{what}, but {it}")))?;
        }
        self.receive_blocks(scene, trace)
    }

    fn disconnect(&mut self, node: u64) {
        let lost = self.attempts.extract_if(.., |it| it.node == node);
        self.due.extend(lost.map(|it| (0, it.sending.call)));
        let lost = self.blocks.extract_if(.., |it| it.node == node);
        let lost = lost.flat_map(|it| it.sendings);
        self.due.extend(lost.map(|it| (0, it.call)));
    }

    /// The clients go on with their old calls, as they would after a restore.
    fn forget_past(&mut self) {
        let lost = Vec::from_iter(self.sent_calls().map(|it| (0, it)));
        self.due.extend(lost);
        self.attempts.clear();
        self.blocks.clear();
        self.due.retain(|it| !matches!(it.1, Call::Page(..)));
        self.books.forget_replies();
        self.has_last_reads = false;
    }

    /// How many writes and repeats have had an answer.
    fn results_count(&self) -> usize {
        self.answered.len()
    }
}

impl Wrapping {
    fn lines(self, command: &str) -> Vec<String> {
        let lines = match self {
            Self::Plain => command.to_owned(),
            Self::Linearizable => format!("READONLY LINEARIZABLE;{command}"),
            Self::Script => format!("EVAL {SCRIPT} 1 {LEDGER} {command}"),
            Self::Multi => format!("MULTI;{command};EXEC"),
            Self::Atomic => format!("MULTI;ATOMIC;{command};EXEC"),
            Self::AfterWrite => format!("MULTI;SET {{c}}order paid;{command};EXEC"),
            Self::Doomed => format!("MULTI;{command};ASSERT {LEDGER} EXISTS EQ 2;EXEC"),
        };
        lines.split(';').map(str::to_owned).collect()
    }
}

impl Attempt {
    /// Whether a ledger call has failed beside another write.
    fn must_roll_back(&self, reply: &Reply) -> bool {
        let is_of_ledger = !matches!(self.sending.call, Call::Misuse(_));
        let has_write = self.wrapping == Wrapping::AfterWrite;
        is_of_ledger && has_write && !reply.code().is_empty()
    }

    /// The first error, or the reply to the call itself.
    fn receive(&mut self, now_ms: u64) -> Result<Option<Reply>, String> {
        while let Some(reply) = self.console.receive(now_ms)? {
            self.replies_count -= 1;
            match reply {
                Reply::Array(mut all) if !self.sending.call.only_reads() => {
                    return Ok(Some(all.pop().ok_or("EXEC answers with no reply")?));
                }
                _ if self.replies_count == 0 || !reply.code().is_empty() => return Ok(Some(reply)),
                _ => {}
            }
        }
        Ok(None)
    }
}

/// Whether it is an error that says nothing about the books.
fn is_fault(reply: &Reply) -> bool {
    reply.failure().is_some() || matches!(reply.code(), "ARCHIVED" | "IOERR")
}

fn timing_of(plan: &Plan) -> Timing {
    let all_steps = || plan.options.iter().chain(&plan.steps);
    let seconds = plan
        .numbers_after(ID_SECONDS.0)
        .fold(ID_SECONDS.1, u64::min);
    let has_true_clocks = !all_steps().any(|it| {
        use NodeAction::{ClockOffset, ClockRate};
        matches!(it.action, Action::At(_, ClockOffset(_) | ClockRate(_)))
    });
    let margin_ms = if has_true_clocks {
        0
    } else {
        CLOCKS_APART_MS_MAX
    };
    Timing {
        memory_ms: (1000 * seconds).saturating_sub(margin_ms),
        has_true_clocks,
    }
}

/// The commands of many calls.
#[cfg(test)]
pub(super) fn samples() -> Vec<String> {
    let mut ledger = Ledger::new(&Plan::default(), 1);
    ledger.books.cursors.push(("1".to_owned(), 0));
    let mut calls = Vec::from_iter((0..ACCOUNTS.len()).map(Call::Open));
    for now_ms in 0..3000 {
        ledger.draw_call(now_ms);
    }
    for (_, call) in &ledger.due {
        calls.push(*call);
        calls.extend(call.next_page(0));
    }
    calls
        .iter()
        .map(|it| it.command(&ledger.books.payments, &ledger.books.cursors, 0))
        .collect()
}
