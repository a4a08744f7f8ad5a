//! Set commands, including member expiry.

mod algebra;
mod expiry;
mod random;
mod read;
mod write;

use crate::command::Command;
use crate::execute::Handler;

/// The set commands.
pub const COMMANDS: &[Command<Handler>] = &[
    read::SISMEMBER,
    read::SMISMEMBER,
    read::SCARD,
    read::SMEMBERS,
    read::SSCAN,
    random::SRANDMEMBER,
    random::SPOP,
    write::SADD,
    write::SREM,
    write::SMOVE,
    algebra::SINTER,
    algebra::SINTERSTORE,
    algebra::SINTERCARD,
    algebra::SUNION,
    algebra::SUNIONSTORE,
    algebra::SDIFF,
    algebra::SDIFFSTORE,
    algebra::SUNIONCARD,
    algebra::SDIFFCARD,
    expiry::SADDEX,
    expiry::SEXPIRE,
    expiry::SPEXPIRE,
    expiry::SEXPIREAT,
    expiry::SPEXPIREAT,
    expiry::SPERSIST,
    expiry::STTL,
    expiry::SPTTL,
    expiry::SEXPIRETIME,
    expiry::SPEXPIRETIME,
];

#[cfg(test)]
mod tests;
