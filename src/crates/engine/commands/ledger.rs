//! The LEDGER commands: their arguments and replies. The rules are in [`crate::ledger`].

mod read;
#[cfg(test)]
mod tests;
mod whole;
mod write;

use crate::command::{Arity, Categories, Command, Group, Implied, KeySpec, Reach};
use crate::execute::Handler;
use crate::ledger::call;

pub use read::{WAIT_MS_MAX, awaited_ms};
pub use write::grants_overdraft;

/// The commands of this family.
pub const COMMANDS: &[Command<Handler>] = &[
    writing(write::OPEN).implies(Implied::LedgerSet),
    privileged(writing(write::SET)),
    writing(write::TRANSFER),
    writing(write::HOLD),
    writing(write::CAPTURE),
    writing(write::VOID),
    reading(read::GET),
    reading(read::BALANCE),
    reading(read::ACCOUNT),
    reading(read::STATEMENT),
    reading(read::SCAN),
    privileged(of_ledger(whole::DROP)).keys(&[KeySpec::REMOVE]),
    privileged(of_ledger(whole::RESTORE)).keys(&[KeySpec::UPDATE]),
];

/// Commands that replay accepts in addition to the client commands.
pub const EFFECTS: &[Command<Handler>] = &[writing(
    Command::write("ledger.book", Group::Module, call::replay).arity(Arity::Exactly(3)),
)];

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
