//! Translates slot flushes, Roaring bitmaps, payloads with unsupported contents, Valkey's conditions on field TTLs,
//! and commands of unsupported types.

use holdfast_formats::rdb::{self, Part};

use super::{Omitted, Output, counted, is, is_any};
use crate::keyspace::{DatabaseIndex, SLOTS};
use crate::number::parse_i64;
use crate::saved;

/// The write commands of each type that the engine lacks: names, and prefixes that end with a dot.
const ABSENT: [(&[&str], &str); 7] = [
    (
        &[
            "arset",
            "armset",
            "arinsert",
            "arring",
            "arseek",
            "ardel",
            "ardelrange",
        ],
        "an array of Redis 8.8",
    ),
    (&["vadd", "vrem", "vsetattr"], "a vector set of Redis 8"),
    (
        &["phset", "phmset", "phdel", "phpathdel"],
        "a path hash of Valkey 9.2",
    ),
    (&["cf."], "a cuckoo filter of the module RedisBloom"),
    (&["cms."], "a count-min sketch of the module RedisBloom"),
    (&["topk."], "a top-k list of the module RedisBloom"),
    (&["tdigest."], "a t-digest of the module RedisBloom"),
];

/// The type that the command with this lower-case name writes, if the engine lacks it.
pub(super) fn absent_type(name: &[u8]) -> Option<&'static str> {
    let matches = |known: &&str| {
        name == known.as_bytes() || known.ends_with('.') && name.starts_with(known.as_bytes())
    };
    ABSENT
        .iter()
        .find(|(names, _)| names.iter().any(matches))
        .map(|(_, what)| *what)
}

/// `CLUSTER FLUSHSLOT slot [SYNC|ASYNC]`
pub(super) fn flushslot(out: &mut Output<'_>, words: &[&[u8]]) -> Option<()> {
    let [_, subcommand, slot, modes @ ..] = words else {
        return None;
    };
    let is_known =
        is(subcommand, "FLUSHSLOT") && modes.iter().all(|mode| is_any(mode, &["SYNC", "ASYNC"]));
    is_known.then(|| delete_slots(out, slot, slot))?
}

/// `TRIMSLOTS RANGES count first last ...`
pub(super) fn trimslots(out: &mut Output<'_>, words: &[&[u8]]) -> Option<()> {
    let (ranges, rest) = counted(words.get(2..)?, 2)?;
    if !is(words[1], "RANGES") || !rest.is_empty() {
        return None;
    }
    ranges
        .chunks(2)
        .try_for_each(|range| delete_slots(out, range[0], range[1]))
}

fn delete_slots(out: &mut Output<'_>, first: &[u8], last: &[u8]) -> Option<()> {
    let slot = |text| {
        u16::try_from(parse_i64(text)?)
            .ok()
            .filter(|slot| usize::from(*slot) < SLOTS)
    };
    let slots = slot(first)?..=slot(last)?;
    let keyspace = out.keyspace;
    for database in (0..keyspace.databases_count()).map(DatabaseIndex) {
        for entry in slots
            .clone()
            .flat_map(|slot| keyspace.iter_slot(database, slot))
        {
            let command = vec![b"DEL".to_vec(), entry.key().to_vec()];
            out.translation.commands.push((database, command));
        }
    }
    Some(())
}

/// `BITCONVERT key`. A Roaring bitmap is a string here, so this only creates a missing key.
pub(super) fn bitconvert(out: &mut Output<'_>, words: &[&[u8]]) -> Option<()> {
    let [_, key] = *words else {
        return None;
    };
    out.push(&[b"APPEND", key, b""]);
    Some(())
}

/// `BITROAROP operation destination key ...`
pub(super) fn bitroarop(out: &mut Output<'_>, words: &[&[u8]]) -> Option<()> {
    out.push(&[&[&b"BITOP"[..]], words.get(1..)?].concat());
    Some(())
}

/// `RESTORE key ttl payload ...` of a newer RDB version, or with something to omit.
pub(super) fn restore(out: &mut Output<'_>, words: &[&[u8]]) -> Option<()> {
    let Some(known) = rdb::with_known_trailer(words.get(3)?) else {
        return restore_absent(out, words);
    };
    let words = [&words[..3], &[&known[..]], &words[4..]].concat();
    if restore_absent(out, &words).is_none() {
        out.push(&words);
    }
    Some(())
}

/// A payload of an absent type. It only deletes what it would have replaced.
fn restore_absent(out: &mut Output<'_>, words: &[&[u8]]) -> Option<()> {
    // The type codes of modules and path hashes, and those from the streams of Redis 8.6 on.
    let payload = words
        .get(3)
        .filter(|payload| matches!(payload.first(), Some(7 | 23 | 26..)))?;
    let mut absent = None;
    let mut sink = |part: Part<'_>| {
        if let Part::Module { id, .. } = part {
            absent = saved::absent_module(id);
        }
        Ok(())
    };
    rdb::restore(payload, &mut sink).ok()?;
    out.omit(Omitted::Data(absent?));
    out.push(&[b"DEL", words[1]]);
    Some(())
}

/// `FUNCTION RESTORE payload [FLUSH|APPEND|REPLACE]`
pub(super) fn function_restore(out: &mut Output<'_>, words: &[&[u8]]) -> Option<()> {
    let (payload, policy) = match *words {
        [_, subcommand, ..] if !is(subcommand, "RESTORE") => return None,
        [_, _, payload] => (payload, &b"APPEND"[..]),
        [_, _, payload, policy] if is_any(policy, &["FLUSH", "APPEND", "REPLACE"]) => {
            (payload, policy)
        }
        _ => return None,
    };
    if is(policy, "FLUSH") {
        out.push(&[b"FUNCTION", b"FLUSH"]);
    }
    let known = rdb::with_known_trailer(payload);
    let libraries = rdb::restore_functions(known.as_deref().unwrap_or(payload)).ok()?;
    // A function may move from one replaced library to another.
    for code in &libraries {
        let name = crate::scripts::Header::read_library(code).ok()?.name?;
        if !is(policy, "FLUSH") && out.keyspace.scripts.library(&name).is_some() {
            out.push(&[b"FUNCTION", b"DELETE", &name]);
        }
    }
    for code in &libraries {
        out.push(&[b"FUNCTION", b"LOAD", b"REPLACE", code]);
    }
    Some(())
}

/// Valkey takes XX together with GT or LT. This applies the XX.
pub(super) fn hpexpireat(out: &mut Output<'_>, words: &[&[u8]]) -> Option<()> {
    let [name, key, time, one, other, keyword, list @ ..] = words else {
        return None;
    };
    let condition = if is(one, "XX") { other } else { one };
    let has_both = is_any(condition, &["GT", "LT"]) && (is(one, "XX") || is(other, "XX"));
    let (fields, []) = counted(list, 1).filter(|_| has_both && is(keyword, "FIELDS"))? else {
        return None;
    };
    let Some(crate::value::ValueRef::Hash(hash)) = out.value(key) else {
        return None;
    };
    for field in fields.iter().filter(|it| hash.deadline(it).is_some()) {
        out.push(&[name, key, time, condition, keyword, b"1", field]);
    }
    Some(())
}
