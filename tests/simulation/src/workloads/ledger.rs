//! The workload `ledger`: payments and holds in one ledger, by clients of all nodes.
//!
//! A client resends its call blindly after any error, and some give up while their call is still on its way. Copies of old
//! calls arrive much later. The clients also try to damage the ledger with plain commands. From format level 10 on, they spell
//! their ids and references in any way. `calls` has the payments, `controls` the routes and seals, and `drawing` chooses among them.
//! `blocks` sends several calls together, and `books` judges the
//! journal and the replies.

mod blocks;
mod books;
mod calls;
mod controls;
mod drawing;

use super::nesting::{Layer, Nesting};
use super::{Scene, Workload};
use crate::chance::Chance;
use crate::clients::{Console, PATIENCE_MS, Reply};
use crate::machine::Machines;
use crate::oracle::{Excuse, LEDGER};
use crate::plan::{Action, NodeAction, Plan};
use crate::rules::{Rule, Violation};
use crate::trace::Trace;
use blocks::Block;
use books::{Books, Sending, Timing};
use calls::{ACCOUNTS, Call};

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
/// A multiple of the number of spellings of each kind of id.
const SPELLINGS_COUNT: u64 = 840;
/// The share of transactions and scripts with several calls.
const BLOCK_PERCENT: u64 = 12;
/// The share of payments that a user sends whom routes bind.
const TELLER_PERCENT: u64 = 30;
/// How often a client asks for the page after one that it has read.
const NEXT_PAGE_PERCENT: u64 = 65;
/// What a transaction may do beside a call, so that it must be all or nothing. `%` is a unique value.
const COMPANIONS: [&str; 3] = ["SET {c}order %", "SET {c}order %", "PUBLISH orders %"];

/// A call that waits for its reply, on a connection of its own.
#[derive(Debug)]
struct Attempt {
    sending: Sending,
    command: String,
    nesting: Nesting,
    /// The command that precedes it in its transaction.
    companion: Option<String>,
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
        let is_plain = self.chance.percent(if call.only_reads() { 85 } else { 55 });
        let mut nesting = match call.only_reads() {
            _ if is_plain => Nesting::default(),
            true => Nesting {
                once: None,
                ..Nesting::draw_sound(&mut self.chance)
            },
            false => Nesting::draw(&mut self.chance),
        };
        // A script cannot wait for a moment.
        if matches!(call, Call::BalanceAt(..) | Call::Period(..)) {
            nesting.script = Layer::Absent;
        }
        let has_companion =
            nesting.transaction != Layer::Absent && !call.only_reads() && self.chance.percent(40);
        let companion = has_companion.then(|| draw_companion(&mut self.chance));
        let is_linearizable = is_plain && call.only_reads() && self.chance.percent(55);
        let node = match is_linearizable {
            true => scene.reader_of(LEDGER, &mut self.chance)?,
            false => scene.writer_of(LEDGER, &mut self.chance)?,
        };
        let (patience_ms, is_current) = (self.draw_patience_ms(), scene.oracle.is_ledger_current());
        let spelling = self.chance.below(SPELLINGS_COUNT) as usize * usize::from(is_current);
        let command = call.command(&self.books.payments, &self.books.cursors, spelling);
        let mut lines = nesting.lines(LEDGER, companion.as_deref(), &command);
        lines.splice(
            ..0,
            is_linearizable.then(|| "READONLY LINEARIZABLE".to_owned()),
        );
        if !nesting.is_doomed() {
            self.books.permit(call);
        }
        let mut sending = self.books.sending(call, is_current);
        sending.is_by_teller = call.payment().is_some() && self.chance.percent(TELLER_PERCENT);
        if sending.is_by_teller {
            lines.insert(0, controls::LOGIN.to_owned());
        }
        Some(Attempt {
            sending,
            command,
            nesting,
            companion,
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
        let (call, nesting) = (attempt.sending.call, attempt.nesting);
        // A node with a new disk and no leader knows no user. The workload `logins` judges that.
        if attempt.sending.is_by_teller && reply.code() == "WRONGPASS" {
            self.send_later(call, scene.now_ms);
            return Ok(());
        }
        if reply.rollback().is_some() && !nesting.is_doomed() {
            self.books.take_back(call)?;
        }
        let (result, times) = (nesting.result(reply), attempt.sent_ms..=scene.now_ms);
        let may_lack_space = scene.oracle.excuses.has(Excuse::FullDisk, times);
        if !is_fault(&result) {
            attempt.check_atomicity(reply, &result, scene)?;
        }
        match &result {
            error if is_fault(error) => {
                self.explain(error, (attempt.sending, nesting), attempt.sent_ms, scene)?;
            }
            error if nesting.is_doom(error) => {}
            // A rollback has met a refusal that cannot be recorded.
            error if error.code() == "ERR" && nesting != Nesting::default() && may_lack_space => {}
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
        (sending, nesting): (Sending, Nesting),
        sent_ms: u64,
        scene: Scene<'_>,
    ) -> Result<(), String> {
        let is_new = self.books.may_need_memory(sending);
        let has_cause = match error.code() {
            "MISCONF" | "OOM" if sending.call.only_reads() && nesting == Nesting::default() => {
                false
            }
            "OOM" if !is_new && nesting == Nesting::default() => false,
            "IOERR" => scene
                .oracle
                .excuses
                .has(Excuse::DamagedVolume, sent_ms..=scene.now_ms),
            "ARCHIVED" => nesting.script != Layer::Absent,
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
    fn set_up(&self) -> Vec<String> {
        vec![controls::CREATION.to_owned()]
    }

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
            let Attempt {
                node,
                command,
                nesting,
                companion,
                ..
            } = &attempt;
            let text = reply.to_string();
            let what =
                format!("n{node} answers `{command}` ({nesting:?}, {companion:?}): {text:.200}");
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

impl Attempt {
    /// A call that fails takes its companion with it. Nothing else makes a transaction atomic unasked.
    fn check_atomicity(
        &self,
        reply: &Reply,
        result: &Reply,
        scene: Scene<'_>,
    ) -> Result<(), String> {
        let (is_undone, has_failed) = (reply.rollback().is_some(), !result.code().is_empty());
        let value = self
            .companion
            .as_ref()
            .and_then(|it| it.strip_prefix("SET {c}order "));
        let is_logged = value.map(|it| !scene.oracle.made(it.as_bytes()).is_empty());
        let is_of_ledger = !matches!(self.sending.call, Call::Misuse(_));
        let fault = match self.companion {
            _ if self.nesting.is_doomed() && !has_failed => "it outlasts a failure",
            None if is_of_ledger && is_undone && self.nesting.transaction == Layer::Plain => {
                "nothing asks for a rollback"
            }
            Some(_) if is_of_ledger && has_failed && !is_undone => "the write beside it has stayed",
            _ if is_logged == Some(is_undone) => "the log disagrees about the write beside it",
            _ => return Ok(()),
        };
        Err(fault.to_owned())
    }

    /// The first error, or the last reply.
    fn receive(&mut self, now_ms: u64) -> Result<Option<Reply>, String> {
        while let Some(reply) = self.console.receive(now_ms)? {
            self.replies_count -= 1;
            if self.replies_count == 0 || !reply.code().is_empty() {
                return Ok(Some(reply));
            }
        }
        Ok(None)
    }
}

fn draw_companion(chance: &mut Chance) -> String {
    chance
        .any(&COMPANIONS)
        .replace('%', &format!("order{}", chance.number()))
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
