//! The stream commands and options of Redis 8.2 to 8.8.

use holdfast_formats::rdb::{RELEASED_ENTRIES, StreamId};

use super::{Omitted, Output, counted, is, is_any};
use crate::commands::stream::ids;
use crate::number::parse_i64;
use crate::saved::IDEMPOTENT_IDS;
use crate::value::ValueRef;
use crate::values::direction::Direction;
use crate::values::stream::StreamValue;

pub(super) const IDEMPOTENCE_SETTINGS: Omitted =
    Omitted::Detail("a stream's settings and expired state for idempotent producers (IDMP)");
/// For how long Redis remembers an idempotent id by default.
const IDEMPOTENCE_MS: u64 = 100_000;

/// What happens to the pending entries of a deleted entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum References {
    /// KEEPREF: they stay, as before Redis 8.2.
    #[default]
    Kept,
    /// DELREF: they are removed.
    Deleted,
    /// ACKED: the entry is deleted only if every group has read and acknowledged it.
    Acknowledged,
}

impl References {
    fn of(word: &[u8]) -> Option<Self> {
        let names = [
            ("KEEPREF", Self::Kept),
            ("DELREF", Self::Deleted),
            ("ACKED", Self::Acknowledged),
        ];
        names
            .into_iter()
            .find(|(name, _)| is(word, name))
            .map(|(_, references)| references)
    }
}

/// The options of XADD and XTRIM.
#[derive(Default)]
struct Options<'w> {
    /// MAXLEN or MINID, and its threshold.
    trim: Option<[&'w [u8]; 2]>,
    is_approximate: bool,
    has_limit: bool,
    references: Option<References>,
    is_idempotent: bool,
    no_create: Option<&'w [u8]>,
    /// The id and the fields of XADD.
    entry: &'w [&'w [u8]],
}

impl<'w> Options<'w> {
    fn read(mut words: &'w [&'w [u8]]) -> Self {
        let mut options = Self::default();
        loop {
            words = match words {
                [name, operator @ (b"=" | b"~"), threshold, rest @ ..]
                    if is_any(name, &["MAXLEN", "MINID"]) =>
                {
                    options.is_approximate = **operator == *b"~";
                    options.trim = Some([name, threshold]);
                    rest
                }
                [name, threshold, rest @ ..] if is_any(name, &["MAXLEN", "MINID"]) => {
                    options.trim = Some([name, threshold]);
                    rest
                }
                [name, _, rest @ ..] if is(name, "LIMIT") => {
                    options.has_limit = true;
                    rest
                }
                [name, rest @ ..] if is(name, "NOMKSTREAM") => {
                    options.no_create = Some(name);
                    rest
                }
                [name, rest @ ..] if References::of(name).is_some() => {
                    options.references = References::of(name);
                    rest
                }
                [name, _, rest @ ..] if is(name, "IDMPAUTO") => {
                    options.is_idempotent = true;
                    rest
                }
                [name, _, _, rest @ ..] if is(name, "IDMP") => {
                    options.is_idempotent = true;
                    rest
                }
                entry => return Self { entry, ..options },
            };
        }
    }
}

/// XADD and XTRIM. Servers log an approximate trim as an exact one, but leave its LIMIT in place,
/// which then means nothing.
pub(super) fn add_or_trim(out: &mut Output<'_>, words: &[&[u8]]) -> Option<()> {
    let (key, options) = (*words.get(1)?, Options::read(&words[2..]));
    let is_newer = options.references.is_some() || options.is_idempotent || options.has_limit;
    if !is_newer || options.is_approximate {
        return None;
    }
    let mut added = None;
    if is(words[0], "XADD") {
        // Redis logs a duplicate, which added nothing, with `*` in place of an id.
        if options.is_idempotent && *options.entry.first()? == b"*" {
            return out.value(key).map(|_| out.omit(IDEMPOTENCE_SETTINGS));
        }
        let id = ids::parse(options.entry.first()?, 0).ok()?;
        if options.is_idempotent {
            omit_idempotent_id(out, id);
        }
        if options.no_create.is_some() && out.value(key).is_none() {
            return Some(());
        }
        out.push(&[&words[..2], options.entry].concat());
        added = Some(id);
    } else if !options.entry.is_empty() || options.trim.is_none() || options.is_idempotent {
        return None;
    }
    let Some([strategy, threshold]) = options.trim else {
        return Some(());
    };
    match (options.references.unwrap_or_default(), out.value(key)) {
        (References::Deleted, Some(ValueRef::Stream(stream))) => {
            let trimmed = trimmed(stream, added, [strategy, threshold], |_| true)?;
            remove_references(out, key, stream, &trimmed);
        }
        (References::Acknowledged, Some(ValueRef::Stream(stream))) => {
            let is_free = |id| !is_referenced(stream, id, None);
            let trimmed = trimmed(stream, added, [strategy, threshold], is_free)?;
            delete_trimmed(out, key, stream, added, &trimmed);
            return Some(());
        }
        _ => {}
    }
    out.push(&[b"XTRIM", key, strategy, threshold]);
    Some(())
}

/// The ids of a stream once `added` is in it.
fn all_ids(stream: &StreamValue, added: Option<StreamId>) -> impl Iterator<Item = StreamId> {
    let entries = stream.range(StreamId::MIN, StreamId::MAX, Direction::Forward);
    entries.map(|entry| entry.id).chain(added)
}

/// The ids that a trim removes, if it may remove only those that are free.
fn trimmed(
    stream: &StreamValue,
    added: Option<StreamId>,
    [strategy, threshold]: [&[u8]; 2],
    is_free: impl Fn(StreamId) -> bool,
) -> Option<Vec<StreamId>> {
    let all = all_ids(stream, added);
    Some(if is(strategy, "MAXLEN") {
        let length_max = u64::try_from(parse_i64(threshold)?).ok()?;
        let excess = (stream.len() + u64::from(added.is_some())).saturating_sub(length_max);
        all.filter(|id| is_free(*id))
            .take(usize::try_from(excess).ok()?)
            .collect()
    } else {
        let id_min = ids::parse(threshold, 0).ok()?;
        all.take_while(|id| *id < id_min)
            .filter(|id| is_free(*id))
            .collect()
    })
}

/// Trims the oldest entries, and deletes the others one by one.
fn delete_trimmed(
    out: &mut Output<'_>,
    key: &[u8],
    stream: &StreamValue,
    added: Option<StreamId>,
    trimmed: &[StreamId],
) {
    let oldest = all_ids(stream, added)
        .zip(trimmed)
        .take_while(|(id, trimmed)| id == *trimmed)
        .count();
    let length = stream.len() + u64::from(added.is_some()) - oldest as u64;
    out.push(&[b"XTRIM", key, b"MAXLEN", length.to_string().as_bytes()]);
    for id in &trimmed[oldest..] {
        out.push(&[b"XDEL", key, id.to_string().as_bytes()]);
    }
}

/// Whether a group has yet to read or acknowledge an entry. The pending entries of `except` do not count.
fn is_referenced(stream: &StreamValue, id: StreamId, except: Option<&[u8]>) -> bool {
    stream.groups().any(|(name, group)| {
        group.last_id < id || except != Some(name) && group.pending(id).is_some()
    })
}

fn remove_references(out: &mut Output<'_>, key: &[u8], stream: &StreamValue, ids: &[StreamId]) {
    for (name, group) in stream.groups() {
        for id in ids.iter().filter(|id| group.pending(**id).is_some()) {
            out.push(&[b"XACK", key, name, id.to_string().as_bytes()]);
        }
    }
}

/// Takes `IDS count id ...` out of the options, and returns the ids and the other options.
fn split_ids<'w>(options: &'w [&'w [u8]]) -> Option<(Vec<StreamId>, Vec<&'w [u8]>)> {
    let at = options.iter().position(|word| is(word, "IDS"))?;
    let (texts, rest) = counted(&options[at + 1..], 1)?;
    let ids = texts
        .iter()
        .map(|text| ids::parse(text, 0).ok())
        .collect::<Option<_>>()?;
    Some((ids, [&options[..at], rest].concat()))
}

/// `XDELEX key [KEEPREF|DELREF|ACKED] IDS count id ...`
pub(super) fn xdelex(out: &mut Output<'_>, words: &[&[u8]]) -> Option<()> {
    delete(out, words.get(1)?, None, &words[2..])
}

/// `XACKDEL key group [KEEPREF|DELREF|ACKED] IDS count id ...`
pub(super) fn xackdel(out: &mut Output<'_>, words: &[&[u8]]) -> Option<()> {
    delete(out, words.get(1)?, Some(words.get(2)?), &words[3..])
}

/// Deletes entries; with a group, only those that are pending in it, which are acknowledged first.
fn delete(out: &mut Output<'_>, key: &[u8], group: Option<&[u8]>, options: &[&[u8]]) -> Option<()> {
    let (mut ids, options) = split_ids(options)?;
    let references = match options[..] {
        [] => References::Kept,
        [word] => References::of(word)?,
        _ => return None,
    };
    let stream = match out.value(key) {
        None => return Some(()),
        Some(ValueRef::Stream(stream)) => stream,
        Some(_) => return None,
    };
    if let Some(name) = group {
        ids.retain(|id| {
            stream
                .group(name)
                .is_some_and(|group| group.pending(*id).is_some())
        });
        for id in &ids {
            out.push(&[b"XACK", key, name, id.to_string().as_bytes()]);
        }
    }
    match references {
        References::Kept => {}
        References::Deleted => remove_references(out, key, stream, &ids),
        References::Acknowledged => ids.retain(|id| !is_referenced(stream, *id, group)),
    }
    for id in ids {
        out.push(&[b"XDEL", key, id.to_string().as_bytes()]);
    }
    Some(())
}

/// `XNACK key group SILENT|FAIL|FATAL IDS count id ... [RETRYCOUNT count] [FORCE]`. As in RDB data, a
/// released entry goes to the consumer with the empty name, and can be claimed at once.
pub(super) fn xnack(out: &mut Output<'_>, words: &[&[u8]]) -> Option<()> {
    let [_, key, name, mode, options @ ..] = words else {
        return None;
    };
    let (ids, mut options) = split_ids(options)?;
    let is_forced = options.iter().any(|word| is(word, "FORCE"));
    options.retain(|word| !is(word, "FORCE"));
    let given_count = match options[..] {
        _ if !is_any(mode, &["SILENT", "FAIL", "FATAL"]) => return None,
        [] => is(mode, "FATAL").then_some(i64::MAX.unsigned_abs()),
        [option, count] if is(option, "RETRYCOUNT") => Some(u64::try_from(parse_i64(count)?).ok()?),
        _ => return None,
    };
    let ValueRef::Stream(stream) = out.value(key)? else {
        return None;
    };
    let group = stream.group(name)?;
    // XCLAIM would drop the pending entry of a deleted entry, so that one keeps its consumer.
    for id in ids.into_iter().filter(|id| stream.get(*id).is_some()) {
        let deliveries = match group.pending(id) {
            Some(pending) => pending
                .deliveries
                .saturating_sub(u64::from(is(mode, "SILENT"))),
            None if is_forced => 0,
            None => continue,
        };
        let (id, count) = (
            id.to_string(),
            given_count.unwrap_or(deliveries).to_string(),
        );
        let claim: [&[u8]; 6] = [b"XCLAIM", key, name, b"", b"0", id.as_bytes()];
        let options: [&[u8]; 6] = [
            b"TIME",
            b"0",
            b"RETRYCOUNT",
            count.as_bytes(),
            b"FORCE",
            b"JUSTID",
        ];
        out.push(&[claim, options].concat());
    }
    out.omit(Omitted::Detail(RELEASED_ENTRIES));
    Some(())
}

/// `XCFGSET key [IDMP-DURATION seconds] [IDMP-MAXSIZE count]`
pub(super) fn xcfgset(out: &mut Output<'_>, words: &[&[u8]]) -> Option<()> {
    let mut names = words.get(2..)?.iter().step_by(2);
    let is_known = names.all(|name| is_any(name, &["IDMP-DURATION", "IDMP-MAXSIZE"]));
    is_known.then(|| out.omit(IDEMPOTENCE_SETTINGS))
}

/// `XIDMPRECORD key producer idempotent-id id`
pub(super) fn xidmprecord(out: &mut Output<'_>, words: &[&[u8]]) -> Option<()> {
    let [_, _, _, _, id] = words else {
        return None;
    };
    omit_idempotent_id(out, ids::parse(id, 0).ok()?);
    Some(())
}

fn omit_idempotent_id(out: &mut Output<'_>, id: StreamId) {
    let now_ms = u64::try_from(out.keyspace.now_ms()).unwrap_or(0);
    out.omit(match id.ms.saturating_add(IDEMPOTENCE_MS) > now_ms {
        true => Omitted::Data(IDEMPOTENT_IDS),
        false => IDEMPOTENCE_SETTINGS,
    });
}
