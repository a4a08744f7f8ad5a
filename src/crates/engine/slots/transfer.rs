//! The data of a move: first a copy of the keys, then the effects that have changed them since.
//! Both travel as [`Piece`]s, which the target executes on its staging database and logs as given.

mod copy;
#[cfg(test)]
mod tests;

pub use copy::{Copier, KeyToCompare};

use std::ops::RangeInclusive;

use bytes::{Bytes, BytesMut};
use holdfast_formats::DecimalBuffer;
use holdfast_resp::{Protocol, Reply, encode_command, read_command};
use smallvec::SmallVec;

use crate::captured::{CapturedKey, CapturedKeys};
use crate::commands::CommandTable;
use crate::commands::generic::bless;
use crate::comparison;
use crate::context::Caller;
use crate::digest::{self, Digest};
use crate::effects::Effects;
use crate::effects::tap::{PIECE_BYTES_TARGET, keys_of};
use crate::error::MoveError;
use crate::execute::Engine;
use crate::hashing::hash_slot;
use crate::keyspace::{DatabaseIndex, Entry, Keyspace, Mode, STAGING, Usage};

/// Starts the check of a piece of the copy, whose digest covers every value.
const WHOLE: &str = "whole";
/// Starts the check of a piece of effects. Its digest skips large values, so that its cost does
/// not depend on the size of a key that is being written.
const SMALL: &str = "small";

/// Effects for the target.
#[derive(Debug)]
pub struct Piece {
    /// The effects, without database markers.
    pub body: Bytes,
    /// What the target must find afterwards: the number of keys in the range, and the digest of
    /// those that the piece names. Empty if only a later piece is checked.
    pub check: String,
}

/// The size of the data in some slots.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Size {
    /// The number of keys.
    pub keys: usize,
    /// The memory that they use.
    pub bytes: usize,
}

/// The last slot and the size of the longest prefix of `slots` within `target`. It has at least
/// one slot.
pub fn prefix(keyspace: &Keyspace, slots: RangeInclusive<u16>, target: Size) -> (u16, Size) {
    let (first, database) = (*slots.start(), DatabaseIndex(0));
    let (mut last, mut size) = (first, Size::default());
    for slot in slots {
        let keys = size.keys + keyspace.slot_len(database, slot);
        if slot > first && keys > target.keys {
            break;
        }
        let entries = keyspace.iter_slot(database, slot);
        let bytes = size.bytes + entries.map(Entry::allocated_bytes).sum::<usize>();
        if slot > first && bytes > target.bytes {
            break;
        }
        (last, size) = (slot, Size { keys, bytes });
    }
    (last, size)
}

/// A part of the copy, which any thread can encode.
#[derive(Debug, Default)]
pub struct CopyPart {
    keys: CapturedKeys,
    /// The number of keys in this part and those before it.
    keys_through: usize,
}

/// Captures the keys of `slots` in one step, including expired ones. A [`Copier`] takes many steps.
pub fn capture(keyspace: &Keyspace, slots: RangeInclusive<u16>) -> Vec<CopyPart> {
    let database = DatabaseIndex(0);
    let (mut parts, mut part) = (Vec::new(), CopyPart::default());
    for entry in slots.flat_map(|slot| keyspace.iter_slot(database, slot)) {
        if part.keys.bytes() >= PIECE_BYTES_TARGET {
            let next = CopyPart {
                keys: CapturedKeys::default(),
                keys_through: part.keys_through,
            };
            parts.push(std::mem::replace(&mut part, next));
        }
        let usage = keyspace.access.usage(entry);
        part.keys.take(database, entry, usage);
        part.keys_through += 1;
    }
    parts.extend((!part.keys.is_empty()).then_some(part));
    parts
}

impl CopyPart {
    /// Encodes the keys as commands that create them.
    pub fn encode(self) -> Piece {
        let (mut body, mut digest) = (BytesMut::new(), Digest::default());
        for key in self.keys.iter() {
            encode_key(key, &mut body);
            digest = digest.plus(key.digest());
        }
        Piece {
            body: body.freeze(),
            check: check_text(WHOLE, self.keys_through, digest),
        }
    }
}

/// SET spares both shards a copy and a checksum, but cannot carry a key's usage.
fn encode_key(key: CapturedKey<'_>, body: &mut BytesMut) {
    let [ttl_text, usage_text] = &mut [DecimalBuffer::new(), DecimalBuffer::new()];
    let ttl = ttl_text.format(key.expires_at_ms().unwrap_or(0));
    let usage = usage_option(key.usage(), usage_text);
    match (
        key.string().filter(|_| usage.is_empty()),
        key.expires_at_ms(),
    ) {
        (Some(value), None) => encode_command::<&[u8]>(&[b"SET", key.key(), value], body),
        (Some(value), Some(_)) => {
            encode_command::<&[u8]>(&[b"SET", key.key(), value, b"PXAT", ttl], body);
        }
        (None, _) => {
            let words: [&[u8]; 5] = [b"RESTORE", key.key(), ttl, &key.exact_payload(), b"ABSTTL"];
            encode_command(&[&words[..], &usage[..]].concat(), body);
        }
    }
    if key.usage().is_blessed {
        encode_command(&bless::effect(key.key()), body);
    }
}

fn usage_option(usage: Usage, text: &mut DecimalBuffer) -> SmallVec<&[u8], 2> {
    let (name, number) = match (usage.frequency, usage.idle_seconds) {
        (Some(frequency), _) => ("FREQ", frequency.into()),
        (None, Some(seconds)) => ("IDLETIME", seconds.into()),
        (None, None) => return SmallVec::new(),
    };
    [name.as_bytes(), text.format(number)].into()
}

/// Takes the effects that the tap has collected. There is at least one piece, and the last one
/// checks the keyspace as it is now.
///
/// # Errors
/// The tap has missed a change.
pub fn take_changes(
    engine: &mut Engine<'_>,
    table: &CommandTable,
    slots: RangeInclusive<u16>,
) -> Result<Vec<Piece>, MoveError> {
    let mut bodies = engine.effects.tap()?.take();
    let last = bodies.pop().unwrap_or_default();
    let mut names = Vec::new();
    for_each_effect(&last, |words| {
        names.extend(keys_of(table, words));
        Ok(())
    })?;
    let check = check_of(engine.keyspace, DatabaseIndex(0), slots, SMALL, names);
    let unchecked = bodies.into_iter().map(|body| Piece {
        body,
        check: String::new(),
    });
    Ok(unchecked.chain([Piece { body: last, check }]).collect())
}

/// On the target's leader, executes and logs the effects of a piece, and checks the result.
///
/// They run as in replay. Otherwise an overdue key would be dropped, although a later effect may
/// extend its TTL.
///
/// # Errors
/// The piece is invalid, or the result differs from the source's. The effects before the failure
/// stay staged and logged.
pub fn stage(
    engine: &mut Engine<'_>,
    table: &CommandTable,
    slots: RangeInclusive<u16>,
    (body, check): (&[u8], &[u8]),
) -> Result<(), MoveError> {
    let notices_count = engine.keyspace.notices.len();
    engine.keyspace.set_mode(Mode::Replay);
    let staged = stage_effects(engine, table, &slots, body);
    engine.keyspace.set_mode(Mode::Execute);
    engine.keyspace.notices.truncate(notices_count);
    let names = staged?;
    let depth = match check {
        [] => return Ok(()),
        _ if check.starts_with(WHOLE.as_bytes()) => WHOLE,
        _ => SMALL,
    };
    let found = check_of(engine.keyspace, STAGING, slots, depth, names);
    if found.as_bytes() != check {
        let expected = String::from_utf8_lossy(check).into();
        return Err(MoveError::Differs { expected, found });
    }
    Ok(())
}

/// Returns the keys that the effects name.
fn stage_effects<'a>(
    engine: &mut Engine<'_>,
    table: &CommandTable,
    slots: &RangeInclusive<u16>,
    body: &'a [u8],
) -> Result<Vec<&'a [u8]>, MoveError> {
    let mut replaying = Engine {
        keyspace: engine.keyspace,
        effects: &mut Effects::default(),
    };
    let (mut names, mut reply) = (Vec::new(), Reply::new(Protocol::Resp2));
    for_each_effect(body, |words| {
        let found = table
            .resolve(words)
            .filter(|it| it.0.spec.arity.accepts(words.len()));
        let (command, skip) = found.ok_or(MoveError::Malformed)?;
        let (known_count, accesses) = (names.len(), command.spec.key_accesses(words));
        names.extend(accesses.iter().filter_map(|it| words.get(it.0).copied()));
        let keys = &names[known_count..];
        if keys.is_empty() || keys.iter().any(|key| !slots.contains(&hash_slot(key))) {
            return Err(MoveError::Malformed);
        }
        reply.truncate(0);
        let outcome = replaying.execute(
            command.run,
            words,
            skip,
            STAGING,
            Caller::default(),
            &mut reply,
        );
        if let Some(error) = outcome.error {
            return Err(MoveError::EffectFailed(error.to_string()));
        }
        engine.effects.push(STAGING, words);
        replaying.keyspace.dirty.mark_batch();
        Ok(())
    })?;
    Ok(names)
}

/// The check of a piece that names these keys. They are hashed as those of database 0 on both sides.
fn check_of(
    keyspace: &Keyspace,
    database: DatabaseIndex,
    slots: RangeInclusive<u16>,
    depth: &str,
    mut names: Vec<&[u8]>,
) -> String {
    // The effects of the copy name a key only in a row.
    if depth != WHOLE {
        names.sort_unstable();
    }
    names.dedup();
    let digest = names
        .into_iter()
        .filter_map(|name| keyspace.stored(database, keyspace.key(name)))
        .filter(|entry| depth == WHOLE || comparison::is_small(entry))
        .map(|entry| digest::of_entry(DatabaseIndex(0), entry))
        .fold(Digest::default(), Digest::plus);
    let keys_count = slots.map(|slot| keyspace.slot_len(database, slot)).sum();
    check_text(depth, keys_count, digest)
}

fn check_text(depth: &str, keys_count: usize, digest: Digest) -> String {
    format!("{depth} {keys_count} {digest}")
}

fn for_each_effect<'a>(
    mut body: &'a [u8],
    mut each: impl FnMut(&[&'a [u8]]) -> Result<(), MoveError>,
) -> Result<(), MoveError> {
    let mut words = Vec::new();
    while !body.is_empty() {
        words.clear();
        let length = read_command(body, &mut words).map_err(|_| MoveError::Malformed)?;
        each(&words)?;
        body = body.get(length..).unwrap_or_default();
    }
    Ok(())
}
