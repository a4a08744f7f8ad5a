//! Executes a command that `node::routing::dispatch` has admitted and kept on this node.
//!
//! | module | job |
//! |---|---|
//! | `state` | the command table, and the state of the running command |
//! | `inspect` | what a command line may do, judged before it runs |
//! | `pause`, `memory` | CLIENT PAUSE; memory limits, and the eviction that a command triggers |
//! | `call` | runs a handler |
//! | `transaction`, `scripts`, `once`, `blocking` | run further commands through `call` |
//! | `conditions`, `assertion` | evaluate the arguments of EXEC; ASSERT |
//! | `atomic`, `limits` | roll a transaction or script back when it fails; when it reaches a limit |
//! | `tentative` | rolls a command back if the disk has no room for its effects |
//! | `costs` | charges a call to COMMANDLOG, HOTKEYS and the slot statistics |
//! | `file_writes` | makes a reply wait for the files that its command writes |
//! | `flow` | ends the command, and passes its reply to `node::effects` |

pub(crate) mod assertion;
pub(crate) mod atomic;
pub(crate) mod blocking;
pub(crate) mod call;
pub(crate) mod conditions;
mod costs;
pub(crate) mod file_writes;
pub(crate) mod flow;
pub(crate) mod inspect;
mod limits;
pub(crate) mod memory;
pub(crate) mod once;
pub(crate) mod pause;
pub(crate) mod scripts;
pub(crate) mod state;
mod tentative;
pub(crate) mod transaction;
