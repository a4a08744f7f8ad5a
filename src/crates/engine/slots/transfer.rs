//! The data of a move: first a copy of the keys, then the effects that have changed them since.
//! Both travel as [`Piece`]s, which the target executes on its staging database and logs as given.

mod copy;
#[cfg(test)]
mod tests;

pub use copy::{Copier, KeyToCompare};

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use bytes::{Bytes, BytesMut};
use holdfast_resp::{Protocol, Reply, encode_command, read_command};

use crate::captured::{CapturedKey, CapturedKeys};
use crate::commands::CommandTable;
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
    /// The number of keys in this part and those before it.
    pub const fn keys_through(&self) -> usize {
        self.keys_through
    }

    /// The memory that it holds, including what it shares with the keyspace.
    pub const fn bytes(&self) -> usize {
        self.keys.bytes()
    }

    /// Encodes the keys as RESTORE commands.
    pub fn encode(self) -> Piece {
        let (mut body, mut digest) = (BytesMut::new(), Digest::default());
        for key in self.keys.iter() {
            encode_restore(key, &mut body);
            digest = digest.plus(key.digest());
        }
        Piece {
            body: body.freeze(),
            check: check_text(WHOLE, self.keys_through, digest),
        }
    }
}

fn encode_restore(key: CapturedKey<'_>, body: &mut BytesMut) {
    let (ttl, payload) = (key.expires_at_ms().unwrap_or(0), key.exact_payload());
    let ttl = ttl.to_string();
    let usage = usage_option(key.usage());
    let mut words: Vec<&[u8]> = vec![b"RESTORE", key.key(), ttl.as_bytes(), &payload, b"ABSTTL"];
    words.extend(usage.iter().map(String::as_bytes));
    encode_command(&words, body);
}

fn usage_option(usage: Usage) -> Vec<String> {
    match (usage.frequency, usage.idle_seconds) {
        (Some(frequency), _) => vec!["FREQ".into(), frequency.to_string()],
        (None, Some(seconds)) => vec!["IDLETIME".into(), seconds.to_string()],
        (None, None) => Vec::new(),
    }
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
    let check = check_of(
        engine.keyspace,
        table,
        DatabaseIndex(0),
        slots,
        SMALL,
        &last,
    )?;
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
    let staged = for_each_effect(body, |words| stage_effect(engine, table, &slots, words));
    engine.keyspace.set_mode(Mode::Execute);
    engine.keyspace.notices.truncate(notices_count);
    staged?;
    let depth = match check {
        [] => return Ok(()),
        _ if check.starts_with(WHOLE.as_bytes()) => WHOLE,
        _ => SMALL,
    };
    let found = check_of(engine.keyspace, table, STAGING, slots, depth, body)?;
    if found.as_bytes() != check {
        let expected = String::from_utf8_lossy(check).into();
        return Err(MoveError::Differs { expected, found });
    }
    Ok(())
}

fn stage_effect(
    engine: &mut Engine<'_>,
    table: &CommandTable,
    slots: &RangeInclusive<u16>,
    words: &[&[u8]],
) -> Result<(), MoveError> {
    let keys = keys_of(table, words);
    let is_in_range = !keys.is_empty() && keys.iter().all(|key| slots.contains(&hash_slot(key)));
    let found = table.find(words).filter(|_| is_in_range);
    let (handler, skip) = found.ok_or(MoveError::Malformed)?;
    let mut replaying = Engine {
        keyspace: engine.keyspace,
        effects: &mut Effects::default(),
    };
    let (caller, mut reply) = (Caller::default(), Reply::new(Protocol::Resp2));
    let outcome = replaying.execute(handler, words, skip, STAGING, caller, &mut reply);
    if let Some(error) = outcome.error {
        return Err(MoveError::EffectFailed(error.to_string()));
    }
    engine.effects.push(STAGING, words);
    engine.keyspace.dirty.mark_batch();
    Ok(())
}

/// The check of a piece. Keys are hashed as those of database 0 on both sides.
fn check_of(
    keyspace: &Keyspace,
    table: &CommandTable,
    database: DatabaseIndex,
    slots: RangeInclusive<u16>,
    depth: &str,
    body: &[u8],
) -> Result<String, MoveError> {
    let mut names = BTreeSet::new();
    for_each_effect(body, |words| {
        names.extend(keys_of(table, words));
        Ok(())
    })?;
    let digest = names
        .into_iter()
        .filter_map(|name| keyspace.stored(database, keyspace.key(name)))
        .filter(|entry| depth == WHOLE || comparison::is_small(entry))
        .map(|entry| digest::of_entry(DatabaseIndex(0), entry))
        .fold(Digest::default(), Digest::plus);
    let keys_count = slots.map(|slot| keyspace.slot_len(database, slot)).sum();
    Ok(check_text(depth, keys_count, digest))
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
