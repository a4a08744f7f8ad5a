//! The LEDGER commands: their arguments and replies. The rules are in [`holdfast_ledger::rules`].

mod booking;
mod controls;
mod history;
mod lookup;
mod pay;
mod read;
mod terms;
#[cfg(test)]
mod tests;
mod whole;

use crate::command::{Arity, Categories, Command, Flags, Group, Implied, KeySpec, Reach};
use crate::execute::Handler;
use crate::ledger::store;

pub use history::{is_unprepared, prepare, prepare_queued};
pub use read::{WAIT_MS_MAX, awaited_ms};

/// The commands of this family.
pub const COMMANDS: &[Command<Handler>] = &[
    writing(terms::OPEN).implies(Implied::LedgerSet),
    privileged(writing(terms::SET)),
    like_set(controls::ALLOW),
    like_set(controls::REVOKE),
    like_set(controls::SEAL),
    writing(pay::TRANSFER),
    writing(pay::REVERSE),
    writing(pay::HOLD),
    writing(pay::CAPTURE),
    writing(pay::VOID),
    reading(lookup::GET),
    reading(lookup::FIND),
    reading(read::BALANCE),
    reading(read::ACCOUNT),
    reading(read::STATEMENT),
    reading(read::HOLDS),
    reading(controls::ROUTES),
    reading(read::SCAN),
    reading(history::ENTRIES),
    privileged(of_ledger(history::VOLUME)).keys(&[KeySpec::UPDATE]),
    audited(history::WRITEOFF).keys(&[KeySpec::UPDATE]),
    audited(whole::DROP).keys(&[KeySpec::REMOVE]),
    audited(whole::RESTORE).keys(&[KeySpec::UPDATE]),
];

/// Commands that replay accepts in addition to the client commands.
pub const EFFECTS: &[Command<Handler>] = &[writing(
    Command::write("ledger.book", Group::Module, store::replay).arity(Arity::Exactly(3)),
)];

/// Whether the line of a command that implies LEDGER.SET needs that right. It need not be well-formed.
#[must_use]
pub fn needs_set_right(words: &[&[u8]]) -> bool {
    !words[0].eq_ignore_ascii_case(b"LEDGER.OPEN") || terms::grants_overdraft(words)
}

/// A rule that has taken LEDGER.SET from a user keeps these away too.
const fn like_set(command: Command<Handler>) -> Command<Handler> {
    privileged(writing(command)).implies(Implied::LedgerSet)
}

/// These take entries out of the ledger, so only the audit trail can say who has sent them.
const fn audited(command: Command<Handler>) -> Command<Handler> {
    privileged(of_ledger(command)).flags(Flags::AUDITED)
}

/// These can create money or destroy its records, so `+@write` does not grant them.
const fn privileged(command: Command<Handler>) -> Command<Handler> {
    command
        .categories(Categories::ADMIN.with(Categories::DANGEROUS))
        .not_among(Categories::WRITE)
}

/// None is refused above `maxmemory`, because a repeat must get its first reply. The handlers decide.
const fn writing(command: Command<Handler>) -> Command<Handler> {
    reading(command).keys(&[KeySpec::UPDATE]).fast()
}

const fn reading(command: Command<Handler>) -> Command<Handler> {
    of_ledger(command).categories(Categories::LEDGER)
}

const fn of_ledger(command: Command<Handler>) -> Command<Handler> {
    command.keys(&[KeySpec::READ]).reach(Reach::Ledger)
}
