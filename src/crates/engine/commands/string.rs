//! String commands.
//!
//! - `read`: read-only commands
//! - `set`: commands that replace whole values
//! - `edit`: APPEND, SETRANGE, GETEX, GETDEL
//! - `count`: INCR and its variants
//! - `lcs`: LCS
//! - `options`: the options of SET, MSETEX and GETEX
//! - `multiple`: MSETEX
//! - `bounded`: INCREX
//! - `compare`: conditions on the current value, DIGEST, DELEX, DELIFEQ

mod bounded;
mod compare;
mod count;
mod edit;
mod lcs;
mod multiple;
mod options;
mod read;
mod set;

use crate::command::Command;
use crate::execute::Handler;

/// The string commands.
pub const COMMANDS: &[Command<Handler>] = &[
    read::GET,
    read::MGET,
    read::STRLEN,
    read::GETRANGE,
    read::SUBSTR,
    lcs::LCS,
    set::SET,
    set::SETNX,
    set::SETEX,
    set::PSETEX,
    set::GETSET,
    set::MSET,
    set::MSETNX,
    multiple::MSETEX,
    compare::DIGEST,
    compare::DELEX,
    compare::DELIFEQ,
    edit::GETDEL,
    edit::GETEX,
    edit::APPEND,
    edit::SETRANGE,
    count::INCR,
    count::DECR,
    count::INCRBY,
    count::DECRBY,
    count::INCRBYFLOAT,
    count::INCRBYDECIMAL,
    bounded::INCREX,
];

#[cfg(test)]
mod conditional_tests;
#[cfg(test)]
mod tests;
