//! Stream and consumer group commands.
//!
//! Commands that depend on the clock or on a stream's node layout log their results: XADD logs the
//! generated id, a trim logs the remaining length, and a group read logs XCLAIM and XGROUP SETID.
//! Removing the last entry does not delete a stream.
//!
//! - `ids`: parsing of ids
//! - `trimming`: MAXLEN and MINID
//! - `effects`: the effects of group commands
//! - `references`: KEEPREF, DELREF and ACKED
//! - `idempotence`: IDMP, XCFGSET and XIDMPRECORD
//! - `add`, `edit`, `delete`, `read`: commands on entries
//! - `reading`, `delivery`: XREAD, XREADGROUP and delivery to consumers
//! - `group`, `pending`, `claim`, `release`: consumer groups
//! - `info`: XINFO

/// The handler of a write whose first argument is a stream. It also frees expired idempotent ids.
macro_rules! expiring {
    ($handler:ident) => {
        |context, args, reply| super::idempotence::run_and_expire($handler, context, args, reply)
    };
}

mod add;
mod claim;
mod delete;
mod delivery;
mod edit;
mod effects;
mod group;
mod idempotence;
pub(crate) mod ids;
mod info;
mod pending;
mod read;
mod reading;
mod references;
mod release;
pub(crate) mod trimming;

use holdfast_formats::Element;
use holdfast_resp::Reply;

pub(crate) use idempotence::{content_id, due_expiry};

use crate::command::Command;
use crate::commands::element::write_element;
use crate::error::CommandError;
use crate::execute::Handler;
use crate::values::stream::Entry;

/// The stream commands.
pub const COMMANDS: &[Command<Handler>] = &[
    add::XADD,
    add::XTRIM,
    edit::XDEL,
    delete::XDELEX,
    delete::XACKDEL,
    edit::XSETID,
    idempotence::XCFGSET,
    idempotence::XIDMPRECORD,
    read::XLEN,
    read::XRANGE,
    read::XREVRANGE,
    reading::XREAD,
    reading::XREADGROUP,
    group::XGROUP,
    pending::XACK,
    release::XNACK,
    pending::XPENDING,
    claim::XCLAIM,
    claim::XAUTOCLAIM,
    info::XINFO,
];

/// Writes an entry: its id and its fields with their values.
fn write_entry(reply: &mut Reply, entry: &Entry<'_>) {
    reply.array(2);
    write_id_and_fields(reply, entry);
}

fn write_id_and_fields(reply: &mut Reply, entry: &Entry<'_>) {
    ids::write(reply, entry.id);
    if entry.len() == 1
        && let Some((Element::Text(field), Element::Text(value))) = entry.pairs().next()
        && let Some(words) = holdfast_ledger::journal::shown(entry.id, field, value)
    {
        reply.array_of(|reply| words.iter().skip(1).inspect(|it| reply.bulk(it)).count());
        return;
    }
    reply.array(entry.len() * 2);
    for (field, value) in entry.pairs() {
        write_element(reply, field);
        write_element(reply, value);
    }
}

/// The error of commands that need both a key and a group in it.
fn no_key_or_group(key: &[u8], group: &[u8], place: &'static str) -> CommandError {
    CommandError::NoKeyOrGroup {
        key: String::from_utf8_lossy(key).into(),
        group: String::from_utf8_lossy(group).into(),
        place,
    }
}

/// Converts a count to a RESP integer, saturating.
fn count(number: usize) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

/// Converts a counter to a RESP integer, saturating.
fn counter(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod group_tests;
#[cfg(test)]
mod idempotence_tests;
#[cfg(test)]
mod lag_tests;
#[cfg(test)]
mod tests;
