//! Commands on keys of any type.
//!
//! - `keys`: DEL, UNLINK, EXISTS, TOUCH, TYPE
//! - `moving`: RENAME, COPY, MOVE
//! - `listing`: KEYS, SCAN, RANDOMKEY
//! - `object`: OBJECT
//! - `bless`: BLESS
//! - `dump`: DUMP, RESTORE
//! - `sort`, `sort_options`, `sort_patterns`: SORT
//! - `slots`: CLUSTERSCAN, CLUSTER FLUSHSLOT

pub mod bless;
mod dump;
mod keys;
mod listing;
mod moving;
mod object;
pub mod slots;
mod sort;
mod sort_options;
mod sort_patterns;

use crate::command::Command;
use crate::execute::Handler;

/// The generic key commands.
pub const COMMANDS: &[Command<Handler>] = &[
    keys::DEL,
    keys::UNLINK,
    keys::EXISTS,
    keys::TOUCH,
    keys::TYPE,
    moving::RENAME,
    moving::RENAMENX,
    moving::COPY,
    moving::MOVE,
    listing::RANDOMKEY,
    listing::KEYS,
    listing::SCAN,
    object::OBJECT,
    bless::BLESS,
    dump::DUMP,
    dump::RESTORE,
    dump::RESTORE_ASKING,
    sort::SORT,
    sort::SORT_RO,
];

#[cfg(test)]
mod dump_tests;
#[cfg(test)]
mod sort_tests;
#[cfg(test)]
mod tests;
