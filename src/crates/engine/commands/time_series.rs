//! The time series commands (TS.*), with the replies of RedisTimeSeries.

mod add;
mod buckets;
mod compaction;
mod create;
mod create_options;
mod labels;
pub(crate) mod links;
mod query;
mod range;
mod range_options;
mod read;
mod several;
mod write_reply;

use crate::command::Command;
use crate::execute::Handler;

pub(crate) use compaction::renamed;

/// The time series commands.
pub const COMMANDS: &[Command<Handler>] = &[
    create::CREATE,
    create::ALTER,
    add::ADD,
    add::MADD,
    add::INCRBY,
    add::DECRBY,
    add::DEL,
    compaction::CREATERULE,
    compaction::DELETERULE,
    range::RANGE,
    range::REVRANGE,
    several::MRANGE,
    several::MREVRANGE,
    several::MGET,
    several::QUERYINDEX,
    read::GET,
    read::INFO,
];

#[cfg(test)]
mod tests;
