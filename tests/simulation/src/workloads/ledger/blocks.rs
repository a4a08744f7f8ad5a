//! Transactions and scripts of several calls on related ids, holds and accounts.
//!
//! A call that a rollback has taken back no longer explains any entry or record. Its id is then read, so that the
//! books can judge what is left of it.

use super::books::Sending;
use super::calls::{Call, Payment, Setting};
use super::{Ledger, SPELLINGS_COUNT, draw_companion};
use crate::chance::Chance;
use crate::clients::{Console, Reply};
use crate::machine::Machines;
use crate::oracle::{Excuse, LEDGER};
use crate::rules::{Rule, Violation};
use crate::trace::Trace;
use crate::workloads::Scene;
use crate::workloads::nesting::{Layer, Nesting, once_line};

/// How often a call is sent again by itself after a rollback.
const RESEND_PERCENT: u64 = 40;
/// The errors that a call may get from the state which the calls before it have left.
const CAUSES: [&str; 8] = [
    "ERR",
    "CONFLICT",
    "NOLEDGER",
    "NOACCOUNT",
    "NOHOLD",
    "NOPAYMENT",
    "SEALED",
    "TOOOLD",
];

/// A transaction or script that waits for its reply, on a connection of its own.
#[derive(Debug)]
pub(super) struct Block {
    pub(super) sendings: Vec<Sending>,
    pub(super) node: u64,
    frame: Frame,
    has_once: bool,
    steps: Vec<Step>,
    text: String,
    sent_ms: u64,
    console: Console,
    replies_count: usize,
}

/// What stands around the steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Frame {
    /// Nothing: the block is one script.
    Bare,
    Multi,
    Atomic,
    AfterWrite,
    BeforeWrite,
    /// Its last command fails.
    Doomed,
}

/// A command of a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Call,
    /// With its number of calls.
    Script(Script, usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Script {
    /// Fails with its first error, to which it adds the number of that call.
    Throws,
    /// Returns the replies and errors of all calls.
    Catches,
    /// The same, after a write to another key.
    Writes,
    /// Fails after all calls.
    Fails,
}

/// What a block's reply says about one call.
#[derive(Clone, Debug)]
enum Outcome {
    /// Its reply, or the error of a fault.
    Answered(Reply),
    /// Its error has caused a rollback.
    Failed(Reply),
    /// It was rolled back, and was not refused.
    Undone,
    /// It was rolled back, and may have been refused.
    Hidden,
}

impl Ledger {
    pub(super) fn send_block(&mut self, scene: Scene<'_>, machines: &mut Machines) -> Option<()> {
        let node = scene.writer_of(LEDGER, &mut self.chance)?;
        let machine = machines.get_mut(&node)?;
        let (calls, is_current) = (
            self.draw_related(scene.now_ms),
            scene.oracle.is_ledger_current(),
        );
        let (frame, steps) = draw_shape(calls.len(), &mut self.chance);
        let (mut commands, mut sendings) = (Vec::new(), Vec::new());
        for call in calls {
            let spelling = self.chance.below(SPELLINGS_COUNT) as usize * usize::from(is_current);
            commands.push(call.command(&self.books.payments, &[], spelling));
            self.books.permit(call);
            self.books.doubt(call);
            sendings.push(self.books.sending(call, is_current));
        }
        let once = self
            .chance
            .percent(25)
            .then(|| once_line(LEDGER, self.chance.number()));
        let (has_once, companion) = (once.is_some(), draw_companion(&mut self.chance));
        let (lines, gives_up_ms) = (
            frame.lines(&steps, &commands, (once, &companion)),
            scene.now_ms + self.draw_patience_ms(),
        );
        self.blocks.push(Block {
            text: format!(
                "`{}` ({frame:?} {steps:?}, ONCE {has_once})",
                commands.join("; ")
            ),
            sendings,
            node,
            frame,
            has_once,
            steps,
            sent_ms: scene.now_ms,
            console: Console::send_all(machine, &lines, gives_up_ms),
            replies_count: lines.len(),
        });
        Some(())
    }

    /// Two to five calls around one hold, which is open or new.
    fn draw_related(&mut self, now_ms: u64) -> Vec<Call> {
        let (open, chance) = (self.books.open_holds(), &mut self.chance);
        let (payments, mut calls) = (&mut self.books.payments, Vec::new());
        let chosen = chance.one_of(&open).filter(|_| chance.percent(70));
        let (hold, rest) = chosen.unwrap_or_else(|| {
            let number = payments.len();
            payments.push(Payment::draw_hold(number, now_ms, chance));
            calls.push(Call::Pay(number));
            (number, payments[number].legs[0].cents)
        });
        let (count, mut last) = (chance.between(2, 5) as usize, hold);
        while calls.len() < count {
            let (number, payer) = (payments.len(), payments[hold].legs[0].from);
            let call = match chance.below(10) {
                0..3 => Call::Capture(hold),
                3 => Call::Void(hold),
                4 => chance.any(&[Call::Pay(last), Call::Void(last)]),
                5 => Call::Set(payer, Setting::draw(chance).1),
                kind => {
                    let mut new = Payment::draw_transfer(number, now_ms, chance);
                    match kind {
                        6 | 7 => new.pay_against((hold, &payments[hold]), rest, chance),
                        8 => new.reverse((last, &payments[last]), chance),
                        _ => new.legs[0] = payments[hold].legs[0],
                    }
                    payments.push(new);
                    last = number;
                    if calls.len() + 1 < count && chance.percent(15) {
                        calls.push(Call::Void(number));
                    }
                    Call::Pay(number)
                }
            };
            calls.push(call);
        }
        calls
    }

    pub(super) fn receive_blocks(
        &mut self,
        scene: Scene<'_>,
        trace: &mut Trace,
    ) -> Result<(), Violation> {
        for mut block in std::mem::take(&mut self.blocks) {
            let Some(reply) = block.receive(scene.now_ms)? else {
                self.blocks.push(block);
                continue;
            };
            let (node, text) = (block.node, reply.to_string());
            let what = format!("n{node} answers {}: {text:.400}", block.text);
            trace.add(scene.now_ms, format_args!("{what}"));
            let fault = self.judge_block(&block, &reply, scene).err();
            Rule::Ledger.forbid(fault.map(|it| format!("{it}; {what}")))?;
        }
        Ok(())
    }

    fn judge_block(
        &mut self,
        block: &Block,
        reply: &Reply,
        scene: Scene<'_>,
    ) -> Result<(), String> {
        let outcomes = Vec::from_iter(block.sendings.iter().zip(block.outcomes(reply)?));
        for (sending, outcome) in &outcomes {
            match outcome {
                Outcome::Answered(it) if it.failure().is_some() => continue,
                Outcome::Answered(_) | Outcome::Undone => self.books.clear(sending.call),
                Outcome::Failed(_) | Outcome::Hidden => {}
            }
            if !matches!(outcome, Outcome::Answered(_)) {
                self.books.take_back(sending.call)?;
                self.follow_up(sending.call, scene.now_ms);
            }
        }
        let nesting = Nesting {
            once: None,
            transaction: Layer::Plain,
            script: if block.has_script() {
                Layer::Plain
            } else {
                Layer::Absent
            },
        };
        for (&sending, outcome) in outcomes {
            match outcome {
                Outcome::Answered(error) | Outcome::Failed(error) if super::is_fault(&error) => {
                    self.explain(&error, (sending, nesting), block.sent_ms, scene)?;
                    self.send_later(sending.call, scene.now_ms);
                }
                Outcome::Failed(error) if error.code() != "REFUSED" => {
                    if !self.may_cause_rollback(block, sending.call, &error, scene) {
                        return Err("the books give no cause for a rollback".to_owned());
                    }
                }
                Outcome::Answered(answer) | Outcome::Failed(answer) => {
                    self.books.answer(sending, &answer, scene.now_ms)?;
                    self.answered.push(sending.call);
                }
                Outcome::Undone | Outcome::Hidden => {}
            }
        }
        Ok(())
    }

    /// The refusal of a payment can be recorded, and so stays `REFUSED`, unless the disk is full.
    fn may_cause_rollback(
        &self,
        block: &Block,
        call: Call,
        error: &Reply,
        scene: Scene<'_>,
    ) -> bool {
        let times = block.sent_ms..=scene.now_ms;
        match (call, error.code()) {
            (Call::Pay(number), "ERR") if !block.has_script() => {
                self.books.payments[number].is_hashed
                    || scene.oracle.excuses.has(Excuse::FullDisk, times)
            }
            (_, code) => CAUSES.contains(&code),
        }
    }

    /// Reads what a rollback has left of a call, and may then send it again.
    fn follow_up(&mut self, call: Call, now_ms: u64) {
        let read = call.payment().map(Call::Get);
        let read = read.filter(|read| self.due.iter().all(|it| it.1 != *read));
        self.due.extend(read.map(|it| (now_ms, it)));
        if self.chance.percent(RESEND_PERCENT) {
            self.send_later(call, now_ms);
        }
    }
}

fn draw_shape(mut calls_count: usize, chance: &mut Chance) -> (Frame, Vec<Step>) {
    use {Frame::*, Script::*};
    let scripts = [Throws, Throws, Catches, Writes, Fails];
    let frame = chance.any(&[Bare, Bare, Multi, Atomic, AfterWrite, BeforeWrite, Doomed]);
    let (script_percent, mut steps) = (chance.any(&[0, 50]), Vec::new());
    while calls_count > 0 {
        let count = chance.between(1, calls_count as u64) as usize;
        let step = match frame {
            Bare => Step::Script(chance.any(&scripts), calls_count),
            _ if chance.percent(script_percent) => Step::Script(chance.any(&scripts), count),
            _ => Step::Call,
        };
        calls_count -= step.calls_count();
        steps.push(step);
    }
    (frame, steps)
}

impl Block {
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

    fn has_script(&self) -> bool {
        self.steps.iter().any(|it| *it != Step::Call)
    }

    /// One for each call.
    fn outcomes(&self, reply: &Reply) -> Result<Vec<Outcome>, String> {
        let first = usize::from(matches!(self.frame, Frame::Atomic | Frame::AfterWrite))
            + usize::from(self.has_once);
        let writes = |it: &Step| matches!(it, Step::Script(Script::Writes, _));
        let outcomes = match (reply, reply.rollback()) {
            (_, Some(_)) if self.frame == Frame::Multi && !self.steps.iter().any(writes) => {
                return Err("nothing asks for a rollback".to_owned());
            }
            (_, Some((position, cause))) => {
                self.rolled_back(position.wrapping_sub(first + 1), &cause)
            }
            _ if self.frame == Frame::Bare => self.steps[0].outcomes(reply),
            (Reply::Array(all), _) => {
                let steps = self.steps.iter().zip(all.iter().skip(first));
                let outcomes = Vec::from_iter(steps.flat_map(|(step, it)| step.outcomes(it)));
                self.check_commit(&outcomes)?;
                outcomes
            }
            _ if reply.failure().is_some() => {
                vec![Outcome::Answered(reply.clone()); self.sendings.len()]
            }
            _ => Vec::new(),
        };
        match outcomes.len() == self.sendings.len() {
            true => Ok(outcomes),
            false => Err("a reply does not fit its calls".to_owned()),
        }
    }

    /// A transaction with scripts may go on after its first error.
    fn rolled_back(&self, failed_step: usize, cause: &Reply) -> Vec<Outcome> {
        let mut outcomes = Vec::new();
        for (at, step) in self.steps.iter().enumerate() {
            let failed = step.failed_call(cause).filter(|_| at == failed_step);
            outcomes.extend((0..step.calls_count()).map(|call| match failed {
                Some(it) if it == call => Outcome::Failed(cause.clone()),
                _ if self.has_script() => Outcome::Hidden,
                _ => Outcome::Undone,
            }));
        }
        outcomes
    }

    fn check_commit(&self, outcomes: &[Outcome]) -> Result<(), String> {
        let has_failed = outcomes.iter().any(|outcome| match outcome {
            Outcome::Answered(it) => !it.code().is_empty() && it.failure().is_none(),
            _ => true,
        });
        match self.frame {
            Frame::Doomed => Err("a transaction outlasts its failed ASSERT".to_owned()),
            Frame::AfterWrite | Frame::BeforeWrite if has_failed => {
                Err("a write stays beside a failed call".to_owned())
            }
            _ => Ok(()),
        }
    }
}

impl Frame {
    fn lines(
        self,
        steps: &[Step],
        mut commands: &[String],
        (once, write): (Option<String>, &str),
    ) -> Vec<String> {
        let line = |step: &Step| {
            let own = commands.split_off(..step.calls_count());
            step.line(own.expect("the steps have all calls"))
        };
        let steps = Vec::from_iter(steps.iter().map(line)).join(";");
        let queued = match self {
            Self::Bare => return vec![format!("{} {steps}", once.unwrap_or_default())],
            Self::Multi => steps,
            Self::Atomic => format!("ATOMIC;{steps}"),
            Self::AfterWrite => format!("{write};{steps}"),
            Self::BeforeWrite => format!("{steps};{write}"),
            Self::Doomed => format!("{steps};ASSERT {LEDGER} EXISTS EQ 2"),
        };
        let lines = format!("MULTI;{}{queued};EXEC", once.map_or_default(|it| it + ";"));
        lines.split(';').map(str::to_owned).collect()
    }
}

impl Step {
    const fn calls_count(self) -> usize {
        match self {
            Self::Call => 1,
            Self::Script(_, count) => count,
        }
    }

    fn line(self, commands: &[String]) -> String {
        let Self::Script(script, _) = self else {
            return commands[0].clone();
        };
        let (each, end) = match script {
            Script::Throws => (
                "if type(all[at]) == 'table' and all[at].err then \
                 return redis.error_reply(all[at].err .. ' #' .. at) end",
                "return all",
            ),
            Script::Catches => ("", "return all"),
            Script::Writes => ("", "redis.call('SET', '{c}order', 'paid') return all"),
            Script::Fails => ("", "return redis.error_reply('LATE failure')"),
        };
        let arguments = commands.join("\" \"");
        format!(
            "EVAL \"local all = {{}} for at, line in ipairs(ARGV) do local words = {{}} \
             for word in string.gmatch(line, '%S+') do table.insert(words, word) end \
             all[at] = redis.pcall(unpack(words)) {each} end {end}\" 1 {LEDGER} \"{arguments}\""
        )
    }

    /// The call whose error this is, if the step tells that.
    fn failed_call(self, error: &Reply) -> Option<usize> {
        match self {
            Self::Call => Some(0),
            Self::Script(..) => {
                let number: usize = error.to_string().rsplit_once(" #")?.1.parse().ok()?;
                Some(number - 1)
            }
        }
    }

    /// What its own reply says about its calls.
    fn outcomes(self, reply: &Reply) -> Vec<Outcome> {
        let calls = 0..self.calls_count();
        match reply {
            Reply::Array(all) => all.iter().cloned().map(Outcome::Answered).collect(),
            _ if self == Self::Call || reply.failure().is_some() => {
                calls.map(|_| Outcome::Answered(reply.clone())).collect()
            }
            _ => {
                let outcome = |call| match self.failed_call(reply) {
                    Some(it) if it == call => Outcome::Failed(reply.clone()),
                    Some(_) => Outcome::Undone,
                    None => Outcome::Hidden,
                };
                calls.map(outcome).collect()
            }
        }
    }
}
