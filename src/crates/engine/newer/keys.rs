//! Translates slot flushes, payloads with unsupported contents, and commands of unsupported types.

use holdfast_formats::rdb::{self, Compression, DumpWriter, Part, ValueSink};

use super::{Omitted, Output, counted, is, is_any};
use crate::keyspace::{DatabaseIndex, SLOTS};
use crate::level::FormatLevel;
use crate::number::parse_i64;
use crate::saved::{self, ValueBuilder};

/// The write commands of each type that the engine lacks: names, and prefixes that end with a dot.
const ABSENT: [(&[&str], &str); 6] = [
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
    (&["cf."], "a cuckoo filter of the module RedisBloom"),
    (&["cms."], "a count-min sketch of the module RedisBloom"),
    (&["topk."], "a top-k list of the module RedisBloom"),
    (&["tdigest."], "a t-digest of the module RedisBloom"),
];

const JSON_BELOW_ITS_LEVEL: &str = "a JSON document at a format level below 3 (see RAFT UPGRADE)";

/// Describes the module type with this id if a cluster at `level` cannot store it.
#[must_use]
pub fn omitted_module(id: u64, level: FormatLevel) -> Option<&'static str> {
    let is_early = level < FormatLevel::THREE && rdb::module_version(id, rdb::JSON_TYPE).is_some();
    saved::absent_module(id).or(is_early.then_some(JSON_BELOW_ITS_LEVEL))
}

/// The type that the command with this lower-case name writes, if a cluster at `level` lacks it.
pub(super) fn absent_type(name: &[u8], level: FormatLevel) -> Option<&'static str> {
    if level < FormatLevel::THREE && name.starts_with(b"json.") {
        return Some(JSON_BELOW_ITS_LEVEL);
    }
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

/// `RESTORE key ttl payload ...` of a newer RDB version, or with something to omit.
pub(super) fn restore(out: &mut Output<'_>, words: &[&[u8]]) -> Option<()> {
    let Some(known) = rdb::with_known_trailer(words.get(3)?) else {
        return restore_in_part(out, words);
    };
    let words = [&words[..3], &[&known[..]], &words[4..]].concat();
    if restore_in_part(out, &words).is_none() {
        out.push(&words);
    }
    Some(())
}

/// A payload of an absent type, or of a stream with state that needs a higher format level.
fn restore_in_part(out: &mut Output<'_>, words: &[&[u8]]) -> Option<()> {
    // The type codes of modules, and those from the streams of Redis 8.6 on.
    let payload = words
        .get(3)
        .filter(|payload| matches!(payload.first(), Some(7 | 26..)))?;
    let mut builder =
        ValueBuilder::new(&out.keyspace.encodings).at_level(out.keyspace.format_level());
    let holds_stream_state = out.holds_stream_state();
    let (now_ms, mut omitted) = (out.keyspace.now_ms(), None);
    let mut sink = |part: Part<'_>| {
        if let Part::Module { id, .. } = part
            && let Some(what) = omitted_module(id, out.keyspace.format_level())
        {
            omitted = Some(Omitted::Data(what));
            return Ok(());
        }
        if !holds_stream_state {
            omitted = omitted_stream_state(&part, now_ms).or(omitted);
        }
        builder.part(part)
    };
    rdb::restore(payload, &mut sink).ok()?;
    out.omit(omitted?);
    match builder.finish() {
        None => out.push(&[b"DEL", words[1]]),
        Some(value) => {
            let mut writer = DumpWriter::new(Compression::None);
            saved::write_value(value.as_ref(), writer.value()).ok()?;
            out.push(&[&words[..3], &[&writer.finish()[..]], &words[4..]].concat());
        }
    }
    Some(())
}

/// Describes what is dropped from this RDB part of a stream below format level 3.
#[must_use]
pub fn omitted_stream_state(part: &Part<'_>, now_ms: i64) -> Option<Omitted> {
    match part {
        Part::StreamProducers(_) => Some(match saved::absent_stream_state(part, now_ms) {
            Some(what) => Omitted::Data(what),
            None => super::streams::IDEMPOTENCE_SETTINGS,
        }),
        Part::NotKept(what) if *what == rdb::RELEASED_ENTRIES => Some(Omitted::Detail(what)),
        _ => None,
    }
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
