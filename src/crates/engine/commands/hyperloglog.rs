//! HyperLogLog: PFADD, PFCOUNT, PFMERGE and the debugging commands.
//!
//! - `add` PFADD · `count` PFCOUNT · `merge` PFMERGE · `debug` PFDEBUG · `selftest` PFSELFTEST
//!
//! A HyperLogLog is a string whose bytes are visible to clients and compared between nodes. The
//! sparse-to-dense threshold is a per-node setting, so the leader logs each conversion: see
//! [`log_change`].

mod add;
mod count;
mod debug;
mod merge;
mod selftest;

use crate::command::{Command, KeyAccess, KeySpec};
use crate::context::{ReadContext, WriteContext};
use crate::error::CommandError;
use crate::execute::Handler;
use crate::keyspace::{Expiry, Key, Mode};
use crate::value::Value;
use crate::values::hyperloglog::{self, Encoding};
use crate::values::string::{IntegerText, StringRef, StringValue};

/// The HyperLogLog commands.
pub const COMMANDS: &[Command<Handler>] = &[
    add::PFADD,
    count::PFCOUNT,
    merge::PFMERGE,
    debug::PFDEBUG,
    selftest::PFSELFTEST,
];

/// A key at argument 1 that is logically only read, but whose representation may change.
const RESHAPE: KeySpec = KeySpec {
    access: KeyAccess {
        mode: "RW",
        access: true,
        change: None,
    },
    ..KeySpec::READ
};

/// The encoding of the string at a key.
fn encoding_at(
    context: &mut WriteContext<'_>,
    key: Key<'_>,
) -> Result<Option<Encoding>, CommandError> {
    context.string(key)?.map(encoding_of).transpose()
}

fn encoding_of(string: StringRef<'_>) -> Result<Encoding, CommandError> {
    let mut text = IntegerText::default();
    hyperloglog::encoding(string.bytes(&mut text)).ok_or(CommandError::NotHyperLogLog)
}

/// Edits the HyperLogLog at a key, creating it if needed. The previous encoding (`None` for a new
/// key) is passed to `edit` and also returned.
fn edit<R>(
    context: &mut WriteContext<'_>,
    key: Key<'_>,
    edit: impl FnOnce(&mut Vec<u8>, Option<Encoding>) -> R,
) -> Result<(Option<Encoding>, R), CommandError> {
    let Some(entry) = context.entry_mut(key) else {
        let mut bytes = hyperloglog::empty();
        let result = edit(&mut bytes, None);
        let value = Value::String(StringValue::Edited(bytes));
        context.put(key, value, Expiry::Never);
        return Ok((None, result));
    };
    let string = entry.string().ok_or(CommandError::WrongType)?;
    let before = Some(encoding_of(string)?);
    let result = entry.edit_string(|bytes| edit(bytes, before));
    Ok((before, result.ok_or(CommandError::WrongType)?))
}

/// Converts the string to the `raw` encoding, as Redis does before it inspects a HyperLogLog. Only
/// OBJECT ENCODING shows the difference.
fn make_raw(context: &mut WriteContext<'_>, key: Key<'_>) -> Result<(), CommandError> {
    context.edit_string(key, [], |_| ())
}

/// The size limit of the sparse encoding. Replay has none, because conversions are logged.
fn sparse_bytes_max(context: &WriteContext<'_>) -> usize {
    match context.keyspace.mode() {
        Mode::Execute => context.encodings().hll_sparse_max_bytes,
        Mode::Replay => usize::MAX,
    }
}

/// Logs the command as given, preceded by a conversion if a missing or sparse value became dense.
/// Converting first gives the same bytes: dense registers do not depend on when the conversion
/// happens, and the header's cached cardinality is preserved.
fn log_change(
    context: &mut WriteContext<'_>,
    key: Key<'_>,
    before: Option<Encoding>,
    now: Encoding,
) {
    if now == Encoding::Dense && before != Some(Encoding::Dense) {
        if before.is_none() {
            context.log(&[b"PFADD", key.bytes]);
        }
        context.log(&[b"PFDEBUG", b"TODENSE", key.bytes]);
    }
    context.log_as_given();
}

/// Merges the registers of the keys. Also returns whether any of them is dense.
fn merged(
    context: &ReadContext<'_>,
    keys: &[Key<'_>],
) -> Result<(hyperloglog::Registers, bool), CommandError> {
    let mut registers = hyperloglog::Registers::default();
    let mut any_is_dense = false;
    for &key in keys {
        let Some(string) = context.string(key)? else {
            continue;
        };
        any_is_dense |= encoding_of(string)? == Encoding::Dense;
        registers
            .merge(string.bytes(&mut IntegerText::default()))
            .map_err(corrupt)?;
    }
    Ok((registers, any_is_dense))
}

fn corrupt(_: hyperloglog::Corrupt) -> CommandError {
    CommandError::CorruptHyperLogLog
}

#[cfg(test)]
mod tests;
