//! The handlers of Valkey's CLUSTERSCAN and CLUSTER FLUSHSLOT. The server defines and routes these
//! commands, because they need cluster mode.
//!
//! A cursor is `fingerprint-{tag}-position`. The tag hashes to the slot where the scan continues,
//! so clients route the cursor like a key. The position depends on the hash seed, which the
//! fingerprint identifies: after a slot has moved to a shard with another seed, its scan starts
//! again.

use std::sync::LazyLock;

use holdfast_resp::Reply;

use super::listing::is_visible;
use crate::args::Args;
use crate::commands::scan_options::{self, ScanOptions};
use crate::context::{ReadContext, WriteContext};
use crate::error::{ClusterError, CommandError, DataError};
use crate::execute::Handler;
use crate::hashing::hash_slot;
use crate::keyspace::{DatabaseIndex, Entry, Keyspace, SLOTS};
use crate::notify::NotifyClasses;
use crate::number::parse_i64;
use crate::slots::LAST_SLOT;
use crate::table::POSITION_BITS;

/// `CLUSTERSCAN cursor [MATCH pattern] [COUNT count] [TYPE type] [SLOT slot]`
pub const CLUSTERSCAN: Handler = Handler::Read(clusterscan);
/// `CLUSTER FLUSHSLOT slot [ASYNC|SYNC]`
pub const FLUSHSLOT: Handler = Handler::Write(flushslot);

/// The most keys in one logged DEL.
const KEYS_IN_ONE_EFFECT_MAX: usize = 256;

/// What TYPE accepts.
const TYPE_NAMES: &[&str] = &[
    "string",
    "list",
    "set",
    "zset",
    "hash",
    "stream",
    "MBbloom--",
    "TSDB-TYPE",
    "ReJSON-RL",
];

/// The shortest alphanumeric hash tag of each slot.
static TAGS: LazyLock<Vec<String>> = LazyLock::new(|| {
    let alphabet: Vec<u8> = (b'0'..=b'z').filter(u8::is_ascii_alphanumeric).collect();
    let mut tags = vec![String::new(); SLOTS];
    let mut missing = SLOTS;
    let mut candidate = Vec::new();
    // Counts in bijective base 62, which lists all strings by length and then in order.
    for number in 1_usize.. {
        candidate.clear();
        let mut rest = number;
        while rest > 0 {
            candidate.insert(0, alphabet[(rest - 1) % alphabet.len()]);
            rest = (rest - 1) / alphabet.len();
        }
        let tag = &mut tags[usize::from(hash_slot(&candidate))];
        if tag.is_empty() {
            tag.extend(candidate.iter().copied().map(char::from));
            missing -= 1;
        }
        if missing == 0 {
            break;
        }
    }
    tags
});

/// The slot that a slot argument names.
#[must_use]
pub fn parse_slot(text: &[u8]) -> Option<u16> {
    let slot = u16::try_from(parse_i64(text)?).ok()?;
    (slot <= LAST_SLOT).then_some(slot)
}

/// The slot at which a CLUSTERSCAN continues. `None` for the first cursor and for a malformed one.
#[must_use]
pub fn cursor_slot(text: &[u8]) -> Option<u16> {
    Cursor::parse(text).map(|cursor| cursor.slot)
}

struct Cursor<'a> {
    fingerprint: &'a [u8],
    slot: u16,
    position: u64,
}

impl<'a> Cursor<'a> {
    fn parse(text: &'a [u8]) -> Option<Self> {
        let mut parts = text.splitn(3, |byte| *byte == b'-');
        let (fingerprint, tag, position) = (parts.next()?, parts.next()?, parts.next()?);
        Some(Self {
            fingerprint,
            slot: hash_slot(tag),
            position: std::str::from_utf8(position).ok()?.parse().ok()?,
        })
    }

    /// The text of the cursor at the start of a slot, or of the final cursor.
    fn at_start(slot: Option<u16>) -> String {
        slot.map_or("0".to_owned(), |slot| Self::text("0", slot, 0))
    }

    fn text(fingerprint: &str, slot: u16, position: u64) -> String {
        format!("{fingerprint}-{{{}}}-{position}", tag_of(slot))
    }
}

/// A hash tag that puts a key into this slot.
pub(crate) fn tag_of(slot: u16) -> &'static str {
    &TAGS[usize::from(slot)]
}

fn fingerprint(keyspace: &Keyspace) -> String {
    format!("{:08x}", keyspace.encodings.seed.hash(b"cursor") >> 32)
}

struct Options<'a> {
    scan: ScanOptions<'a>,
    type_name: Option<&'a [u8]>,
    slot: Option<u16>,
}

impl<'a> Options<'a> {
    fn read(context: &ReadContext<'_>, args: &mut Args<'a>) -> Result<Self, CommandError> {
        let (mut scan, mut type_name, mut slot) = (ScanOptions::START, None, None);
        while !args.is_done() {
            if args.accept("TYPE") {
                let name = args.next()?;
                let is_named = |known: &&str| name.eq_ignore_ascii_case(known.as_bytes());
                if !TYPE_NAMES.iter().any(is_named) {
                    let name = String::from_utf8_lossy(name).into();
                    return Err(DataError::UnknownType(name).into());
                }
                type_name = Some(name);
            } else if args.accept("SLOT") {
                let text = args.next()?;
                if slot.is_some() {
                    return Err(DataError::SlotRepeated.into());
                }
                slot = Some(parse_slot(text).ok_or(ClusterError::SlotOutOfRange)?);
            } else if !scan.accept(args)? {
                return Err(scan_options::unknown(context, args));
            }
        }
        Ok(Self {
            scan,
            type_name,
            slot,
        })
    }

    /// The first and the last slot that can have a selected key. The first is greater if none can.
    fn slots(&self) -> (u16, u16) {
        let only = [self.slot, self.scan.pattern().and_then(pattern_slot)];
        let only = || only.into_iter().flatten();
        (only().max().unwrap_or(0), only().min().unwrap_or(LAST_SLOT))
    }

    fn selects(&self, entry: &Entry) -> bool {
        let own = entry.value().type_name().as_bytes();
        self.scan.shows(entry.key()) && self.type_name.is_none_or(|it| it.eq_ignore_ascii_case(own))
    }
}

/// The slot of all keys that match a pattern, if it is literal up to the end of its hash tag.
fn pattern_slot(pattern: &[u8]) -> Option<u16> {
    let Some(special) = pattern.iter().position(|byte| b"*?[\\".contains(byte)) else {
        return Some(hash_slot(pattern));
    };
    let literal = &pattern[..special];
    let mut tag = literal.iter().skip_while(|byte| **byte != b'{').skip(1);
    let tag_len = tag.position(|byte| *byte == b'}')?;
    (tag_len > 0).then(|| hash_slot(literal))
}

fn clusterscan(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let text = args.next()?;
    let options = Options::read(context, args)?;
    let (first, last) = options.slots();
    let cursor = match text {
        b"0" => None,
        _ => Some(Cursor::parse(text).ok_or(DataError::ClusterCursor)?),
    };
    let mut keys = Vec::new();
    let next = match cursor {
        Some(cursor) if options.slot.is_some_and(|slot| slot != cursor.slot) => {
            return Err(DataError::CursorOfOtherSlot.into());
        }
        Some(cursor) if cursor.slot > last => Cursor::at_start(None),
        Some(cursor) if cursor.slot >= first => scan(context, &cursor, last, &options, &mut keys),
        // The first slot may belong to another shard, so the client has to route the cursor.
        _ => Cursor::at_start((first <= last).then_some(first)),
    };
    reply.array(2);
    reply.bulk(next.as_bytes());
    reply.array(keys.len());
    for key in &keys {
        reply.bulk(key);
    }
    Ok(())
}

/// Scans from the cursor through this shard's adjoining slots, up to `last`. Returns the next
/// cursor.
fn scan(
    context: &ReadContext<'_>,
    cursor: &Cursor<'_>,
    last: u16,
    options: &Options<'_>,
    keys: &mut Vec<Vec<u8>>,
) -> String {
    let keyspace = context.keyspace;
    let range = keyspace.slots.as_ref().map(|map| map.range_of(cursor.slot));
    let end = range.map_or(last, |range| range.last.min(last));
    let own = fingerprint(keyspace);
    let is_valid = cursor.fingerprint == own.as_bytes() && cursor.position >> POSITION_BITS == 0;
    let position = if is_valid { cursor.position } else { 0 };
    keyspace.observe_all();
    let from = u64::from(cursor.slot) << POSITION_BITS | position;
    let next = keyspace.scan(context.database, from, options.scan.count, &mut |entry| {
        if hash_slot(entry.key()) <= end && options.selects(entry) && is_visible(context, entry) {
            keys.push(entry.key().to_vec());
        }
    });
    let slot = next.and_then(|next| u16::try_from(next >> POSITION_BITS).ok());
    match next.zip(slot) {
        Some((next, slot)) if slot <= end => {
            Cursor::text(&own, slot, next & ((1 << POSITION_BITS) - 1))
        }
        _ => Cursor::at_start((end < last).then_some(end + 1)),
    }
}

/// Deletes the slot's keys in all databases. It logs DELs.
fn flushslot(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    if args.remaining() > 2 {
        return Err(args.wrong_arguments("CLUSTER"));
    }
    let slot = parse_slot(args.next()?).ok_or(ClusterError::SlotOutOfRange)?;
    if !args.accept("ASYNC") {
        args.accept("SYNC");
    }
    args.finish()?;
    context.keyspace.observe_all();
    for database in (0..context.keyspace.served_databases_count()).map(DatabaseIndex) {
        let entries = context.keyspace.iter_slot(database, slot);
        let names: Vec<Box<[u8]>> = entries.map(|entry| entry.key().into()).collect();
        for names in names.chunks(KEYS_IN_ONE_EFFECT_MAX) {
            context.in_database(database, |context| delete(context, names));
        }
    }
    reply.ok();
    Ok(())
}

fn delete(context: &mut WriteContext<'_>, names: &[Box<[u8]>]) {
    let mut effect: Vec<&[u8]> = vec![b"DEL"];
    for name in names {
        let key = context.key(name);
        let rules = &context.keyspace.change_rules;
        if !rules.is_stream(context.database, name) && context.remove(key) {
            context.changed(key, NotifyClasses::GENERIC, "del");
            effect.push(name);
        }
    }
    if effect.len() > 1 {
        context.log(&effect);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cursor_of_every_slot_hashes_to_it() {
        for slot in 0..=LAST_SLOT {
            let text = Cursor::at_start(Some(slot));
            assert_eq!(hash_slot(text.as_bytes()), slot);
            assert_eq!(cursor_slot(text.as_bytes()), Some(slot));
        }
    }

    #[test]
    fn a_pattern_has_a_slot_only_if_it_is_literal_through_its_tag() {
        for (pattern, like) in [
            ("x{a}?", Some("a")),
            ("plain", Some("plain")),
            ("?{a}", None),
            ("{[ab]}", None),
            ("\\{a}*", None),
            ("{}{a}*", None),
        ] {
            let want = like.map(|key| hash_slot(key.as_bytes()));
            assert_eq!(pattern_slot(pattern.as_bytes()), want, "{pattern}");
        }
    }
}
