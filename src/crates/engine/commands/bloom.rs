//! The Bloom filter commands (BF.*), with the replies of RedisBloom.

mod add;
mod dump;
mod read;

use crate::command::Command;
use crate::execute::Handler;

/// The Bloom filter commands.
pub const COMMANDS: &[Command<Handler>] = &[
    add::RESERVE,
    add::ADD,
    add::MADD,
    add::INSERT,
    read::EXISTS,
    read::MEXISTS,
    read::INFO,
    read::CARD,
    read::DEBUG,
    dump::SCANDUMP,
    dump::LOADCHUNK,
];

#[cfg(test)]
mod tests;
