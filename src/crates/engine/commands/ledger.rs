//! The LEDGER commands: their arguments and replies. The rules are in [`crate::ledger`].

mod read;
#[cfg(test)]
mod tests;
mod write;

use crate::command::{Categories, Command, Implied, KeySpec, Reach};
use crate::execute::Handler;

pub use write::grants_overdraft;

/// The commands of this family.
pub const COMMANDS: &[Command<Handler>] = &[
    writing(write::OPEN).implies(Implied::LedgerSet),
    writing(write::SET),
    writing(write::TRANSFER),
    writing(write::HOLD),
    writing(write::CAPTURE),
    writing(write::VOID),
    reading(read::GET),
    reading(read::BALANCE),
    reading(read::ACCOUNT),
    reading(read::STATEMENT),
    reading(read::SCAN),
];

/// None is refused above `maxmemory`, because a repeat must get its first reply. The handlers decide.
const fn writing(command: Command<Handler>) -> Command<Handler> {
    reading(command).keys(&[KeySpec::UPDATE]).fast()
}

const fn reading(command: Command<Handler>) -> Command<Handler> {
    command
        .keys(&[KeySpec::READ])
        .reach(Reach::Ledger)
        .categories(Categories::LEDGER)
}
