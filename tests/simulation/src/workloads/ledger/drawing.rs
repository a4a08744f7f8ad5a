//! Chooses the next call of the ledger workload.

use super::Ledger;
use super::calls::{
    ACCOUNTS, Call, List, MISUSES, Payment, REFERENCES_COUNT, Setting, any_account,
};
use super::controls::Control;
use crate::machine::EPOCH_MS;

/// How far the moment of a past balance lies before or after its call, at most.
const MOMENT_MS_MAX: u64 = 200;

impl Ledger {
    pub(super) fn draw(&mut self, now_ms: u64) {
        let accounts = (0..ACCOUNTS.len()).map(Call::Open);
        let missing = Vec::from_iter(accounts.filter(|it| !self.books.has_entry(*it)));
        match !missing.is_empty() && self.chance.percent(70) {
            true => self.due.extend(missing.into_iter().map(|it| (now_ms, it))),
            false => self.draw_call(now_ms),
        }
    }

    pub(super) fn draw_call(&mut self, now_ms: u64) {
        let calls = match self.chance.below(100) {
            0..40 => return self.draw_payment(now_ms),
            40..44 => vec![Call::Control(Control::draw(now_ms, &mut self.chance))],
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
            6 | 7 => self.chance.any(&[
                Call::ScanAccounts,
                Call::ScanHolds,
                Call::ScanVolumes,
                Call::Holds(account),
                Call::Routes,
            ]),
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
}
