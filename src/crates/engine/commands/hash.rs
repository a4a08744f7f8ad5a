//! Hash commands, including field expiry.

mod expiring_fields;
mod expiry;
mod random;
mod read;
mod write;

use crate::command::Command;
use crate::execute::Handler;

/// The hash commands.
pub const COMMANDS: &[Command<Handler>] = &[
    read::HGET,
    read::HMGET,
    read::HGETALL,
    read::HKEYS,
    read::HVALS,
    read::HLEN,
    read::HEXISTS,
    read::HSTRLEN,
    read::HSCAN,
    random::HRANDFIELD,
    write::HSET,
    write::HMSET,
    write::HSETNX,
    write::HDEL,
    write::HINCRBY,
    write::HINCRBYFLOAT,
    write::HINCRBYDECIMAL,
    expiry::HEXPIRE,
    expiry::HPEXPIRE,
    expiry::HEXPIREAT,
    expiry::HPEXPIREAT,
    expiry::HTTL,
    expiry::HPTTL,
    expiry::HEXPIRETIME,
    expiry::HPEXPIRETIME,
    expiry::HPERSIST,
    expiring_fields::HGETEX,
    expiring_fields::HSETEX,
    expiring_fields::HGETDEL,
];

#[cfg(test)]
mod expired_tests;
#[cfg(test)]
mod tests;
