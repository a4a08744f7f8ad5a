//! One transfer: its transaction, and what the reply to EXEC means.

use std::fmt;

use crate::chance::Chance;
use crate::clients::{RECORD_TTL_MS, Reply};

const ACCOUNTS_COUNT: u64 = 3;
/// What an account holds before its first transfer.
pub(super) const OPENING_BALANCE: i64 = 100;
/// More than all accounts of a hash tag hold together.
const UNAFFORDABLE: u64 = 1000;
const AMOUNT_MAX: u64 = 20;
/// These first transfers all use ONCE, so that a run knows outcomes of each kind whatever its faults.
const FIRST_COUNT: u64 = 3;

/// A transfer between two accounts of one hash tag.
#[derive(Clone, Debug)]
pub(super) struct Transfer {
    number: u64,
    tag: String,
    pub(super) payer: String,
    pub(super) payee: String,
    pub(super) amount: i64,
    /// Whether a command fails with WRONGTYPE after all writes.
    has_wrong_type: bool,
}

/// The outcome of a transfer as the teller saw it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// With the new balances of the payer and the payee.
    Done([i64; 2]),
    RolledBack,
    Unknown,
}

impl Transfer {
    /// Every third transfer fails, by an overdraft or by a WRONGTYPE. Others may overdraw by chance.
    pub(super) fn new(number: u64, tag: &[u8], chance: &mut Chance) -> Self {
        let tag = String::from_utf8_lossy(tag).into_owned();
        let payer = chance.below(ACCOUNTS_COUNT);
        let payee = (payer + chance.between(1, ACCOUNTS_COUNT - 1)) % ACCOUNTS_COUNT;
        let must_fail = number % 3 == 2;
        let has_wrong_type = must_fail && chance.percent(50);
        let amount = match must_fail && !has_wrong_type {
            true => UNAFFORDABLE,
            false => chance.between(1, AMOUNT_MAX),
        };
        Self {
            number,
            payer: format!("{tag}account{payer}"),
            payee: format!("{tag}account{payee}"),
            tag,
            amount: amount.cast_signed(),
            has_wrong_type,
        }
    }

    pub(super) const fn has_once(&self) -> bool {
        self.number < FIRST_COUNT || self.number.is_multiple_of(2)
    }

    /// From MULTI to EXEC. The first transfer of an account opens it.
    pub(super) fn commands(&self) -> Vec<String> {
        let Self {
            number,
            tag,
            payer,
            payee,
            amount,
            ..
        } = self;
        let mut commands = vec!["MULTI".to_owned()];
        if self.has_once() {
            commands.push(format!("ONCE {tag}transfer{number} {RECORD_TTL_MS}"));
        }
        commands.extend([
            format!("SET {payer} {OPENING_BALANCE} NX"),
            format!("SET {payee} {OPENING_BALANCE} NX"),
            format!("RPUSH {tag}journal {self}"),
            format!("DECRBY {payer} {amount}"),
            format!("INCRBY {payee} {amount}"),
        ]);
        match self.has_wrong_type {
            true => commands.extend([format!("INCR {tag}journal"), "ATOMIC".to_owned()]),
            false => commands.push(format!("ASSERT {payer} GET GE 0")),
        }
        commands.push("EXEC".to_owned());
        commands
    }

    /// What a reply to EXEC means, unless a fault has caused it.
    pub(super) fn outcome(&self, reply: &Reply) -> Result<Outcome, String> {
        let position = 6 + u8::from(self.has_once());
        let cause = match self.has_wrong_type {
            true => "WRONGTYPE",
            false => "ASSERT failed",
        };
        match reply {
            Reply::Error(text) if text.starts_with(&format!("ROLLEDBACK {position} {cause}")) => {
                Ok(Outcome::RolledBack)
            }
            Reply::Array(all)
                if !self.has_wrong_type
                    && let [
                        ..,
                        Reply::Number(payer),
                        Reply::Number(payee),
                        Reply::Status(_),
                    ] = all[..] =>
            {
                Ok(Outcome::Done([payer, payee]))
            }
            _ => Err(format!("{reply} answers transfer {self}")),
        }
    }
}

/// Its entry in the journal, which no other transfer has.
impl fmt::Display for Transfer {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (number, amount) = (self.number, self.amount);
        write!(formatter, "{number}:{}>{}:{amount}", self.payer, self.payee)
    }
}
