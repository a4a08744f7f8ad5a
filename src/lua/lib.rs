//! The way between a script and the commands that it calls, on Lua's interface for C: arguments become
//! words, replies become values, and nothing is made for the host in between. A binding that makes a
//! value of its own of each argument and each result costs as much as the command itself
//! (`docs/internals/performance.md`). All that is not passed through by every call is on mlua, in the server.

mod calls;
#[cfg(test)]
mod tests;
mod words;

pub use calls::{Entry, Host, with_calls};
pub use words::{Words, number_text};
