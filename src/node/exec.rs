//! The path of a command. `dispatch` names the steps, in this order:
//!
//! 1. `node::access`, `node::admission` and `node::routing` decide whether, when and where it runs.
//! 2. `call` runs its handler. `transaction`, `scripts`, `once` and `blocking` call it too.
//!    `costs` charges the call to COMMANDLOG, HOTKEYS and the slot statistics.
//!    `atomic` rolls a failed transaction or script back, and `assertion` evaluates ASSERT.
//!    `conditions` evaluates the arguments of EXEC.
//!    `ledgers` guards the keys of ledgers, and `payments` makes the writes beside a payment atomic.
//!    `tentative` rolls a command back if the disk has no room for its effects.
//! 3. `completion` holds the reply until its batch commits, and propagates the effects.
//!    `changes` fills and trims the change streams.
//!
//! `internal` executes the writes that the server makes without a client. `hiding` decides whether
//! reads remove the expired keys that they meet.

pub(crate) mod assertion;
pub(crate) mod atomic;
pub(crate) mod blocking;
pub(crate) mod call;
pub(crate) mod conditions;
mod costs;
pub(crate) mod file_writes;
pub(crate) mod flow;
pub(crate) mod inspect;
pub(crate) mod ledgers;
pub(crate) mod limits;
pub(crate) mod memory;
pub(crate) mod once;
pub(crate) mod pause;
pub(crate) mod payments;
pub(crate) mod scripts;
pub(crate) mod state;
mod tentative;
pub(crate) mod transaction;
