//! Strings: GET, SET and their kin.
//!
//! - `read` commands that only look · `set` commands that put whole values
//! - `edit` commands that change a part · `count` the INCR commands · `lcs` common subsequences
//! - `options` what SET and GETEX take after the key · `multiple` MSETEX · `bounded` INCREX
//! - `compare` conditions on the current value: DIGEST, DELEX, DELIFEQ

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

/// The family.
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
    bounded::INCREX,
];

#[cfg(test)]
mod conditional_tests;
#[cfg(test)]
mod tests;
