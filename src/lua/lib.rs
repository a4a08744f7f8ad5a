//! The way between a script and the commands that it calls, on Lua's interface for C: arguments become
//! words, replies become values, and nothing is made for the host in between. A binding that makes a
//! value of its own of each argument and each result costs as much as the command itself
//! (`docs/internals/performance.md`). All that is not passed through by every call is on mlua, in the server.

mod argv;
mod ffi;
mod functions;
mod hook;
mod interpreter;
mod native;
mod result;
mod stdlib;
mod vm;

#[doc(hidden)]
pub use argv::Argv as Words;
pub use argv::{Argv, number_text};
pub use ffi::{Entry, Host, with_calls};
pub use functions::{FunctionRegistry, LoadedLibrary};
pub use vm::{FunctionInfo, Job, Kind, Mailbox, Outcome, Request, Vm};
