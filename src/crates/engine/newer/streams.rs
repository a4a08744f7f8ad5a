//! The stream commands that Redis logs in a form that it refuses from clients.

use holdfast_formats::rdb::{Compression, DumpWriter, StreamId};

use super::{Output, is, is_any};
use crate::commands::stream::{content_id, due_expiry, ids};
use crate::saved;
use crate::value::ValueRef;
use crate::values::stream::{COUNTER_MAX, StreamValue};

impl<'k> Output<'k> {
    fn stream(&self, key: &[u8]) -> Option<&'k StreamValue> {
        match self.value(key)? {
            ValueRef::Stream(stream) => Some(stream),
            _ => None,
        }
    }
}

/// The options of XADD and XTRIM.
#[derive(Default)]
struct Options<'w> {
    /// MAXLEN or MINID, and its threshold.
    trim: Option<[&'w [u8]; 2]>,
    is_approximate: bool,
    has_limit: bool,
    references: Option<&'w [u8]>,
    /// The producer and its idempotent id. IDMPAUTO has none, and derives it from the content.
    producer: Option<(&'w [u8], Option<&'w [u8]>)>,
    may_not_create: bool,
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
                    options.may_not_create = true;
                    rest
                }
                [name, rest @ ..] if is_any(name, &["KEEPREF", "DELREF", "ACKED"]) => {
                    options.references = Some(name);
                    rest
                }
                [name, producer, rest @ ..] if is(name, "IDMPAUTO") => {
                    options.producer = Some((producer, None));
                    rest
                }
                [name, producer, id, rest @ ..] if is(name, "IDMP") => {
                    options.producer = Some((producer, Some(id)));
                    rest
                }
                entry => return Self { entry, ..options },
            };
        }
    }
}

/// XADD and XTRIM. Servers log an approximate trim as an exact one, but leave its LIMIT in place,
/// which then means nothing. They log IDMP with the id that the entry got.
pub(super) fn add_or_trim(out: &mut Output<'_>, words: &[&[u8]]) -> Option<()> {
    let (key, options) = (*words.get(1)?, Options::read(&words[2..]));
    if options.is_approximate || (options.producer.is_none() && !options.has_limit) {
        return None;
    }
    if is(words[0], "XADD") {
        let (id, fields) = options.entry.split_first()?;
        // Redis logs a duplicate, which added nothing, with `*` in place of an id.
        if options.producer.is_some() && *id == b"*" {
            return count_duplicate(out, key);
        }
        let id = ids::parse(id, 0).ok()?;
        if options.may_not_create && out.value(key).is_none() {
            return Some(());
        }
        out.push(&[&words[..2], options.entry].concat());
        match options.producer {
            Some((producer, Some(given))) => record(out, key, (producer, given), id),
            Some((producer, None)) => record(out, key, (producer, &content_id(fields)), id),
            None => {}
        }
    } else if !options.entry.is_empty() || options.trim.is_none() || options.producer.is_some() {
        return None;
    }
    if let Some([strategy, threshold]) = options.trim {
        let references = options.references.unwrap_or(b"KEEPREF");
        out.push(&[b"XTRIM", key, strategy, threshold, references]);
    }
    Some(())
}

fn count_duplicate(out: &mut Output<'_>, key: &[u8]) -> Option<()> {
    let state = out.stream(key)?.idempotence();
    let count = state.map_or(0, |state| state.duplicates_count);
    let count = count.saturating_add(1).min(COUNTER_MAX).to_string();
    out.push(&[b"XCFGSET", key, b"IDMP-DUPLICATES", count.as_bytes()]);
    Some(())
}

/// `XIDMPRECORD key producer idempotent-id id`
pub(super) fn xidmprecord(out: &mut Output<'_>, words: &[&[u8]]) -> Option<()> {
    let [_, key, producer, id, entry] = words else {
        return None;
    };
    record(out, key, (producer, id), ids::parse(entry, 0).ok()?);
    Some(())
}

/// Records an idempotent id. Logged commands run with expiry paused, so this first removes
/// expired ids. It also removes any earlier use of this id, which the source server dropped without
/// logging it.
fn record(out: &mut Output<'_>, key: &[u8], (producer, id): (&[u8], &[u8]), entry: StreamId) {
    let stream = out.stream(key);
    if let Some(through_ms) = stream.and_then(|stream| due_expiry(out.keyspace, stream)) {
        out.push(&[
            b"XCFGSET",
            key,
            b"IDMP-EXPIRE",
            through_ms.to_string().as_bytes(),
        ]);
    }
    let earlier = stream.and_then(|stream| stream.idempotence()?.stored(producer, id));
    if earlier.is_some_and(|earlier| earlier != entry) {
        out.push(&[b"XCFGSET", key, b"IDMP-FORGET", producer, id]);
    }
    out.push(&[
        b"XIDMPRECORD",
        key,
        producer,
        id,
        entry.to_string().as_bytes(),
    ]);
}

/// `XSETID key id ...` below the largest deleted id, which servers before Redis 7.2 accept. No command
/// leads to that state any more, so the stream is replaced.
pub(super) fn xsetid(out: &mut Output<'_>, words: &[&[u8]]) -> Option<()> {
    let [_, key, id, ..] = words else {
        return None;
    };
    let (stream, id) = (out.stream(key)?, ids::parse(id, 0).ok()?);
    if id >= stream.max_deleted_id() || stream.last().is_some_and(|last| id < last.id) {
        return None;
    }
    let (mut added, mut max_deleted) = (None, StreamId::MIN);
    for option in words[3..].chunks(2) {
        match option {
            [name, count] if is(name, "ENTRIESADDED") => {
                added = Some(u64::try_from(crate::number::parse_i64(count)?).ok()?);
            }
            [name, id] if is(name, "MAXDELETEDID") => max_deleted = ids::parse(id, 0).ok()?,
            _ => return None,
        }
    }
    let mut stream = stream.clone();
    stream.set_ids(id, added, max_deleted);
    let mut writer = DumpWriter::new(Compression::None);
    saved::write_value(ValueRef::Stream(&stream), writer.value()).ok()?;
    let entry = out.keyspace.stored(out.database, out.keyspace.key(key))?;
    let clock = out.keyspace.now().clock;
    let ttl = clock
        .shown_deadline(entry.expires_at_ms().unwrap_or(0))
        .to_string();
    out.push(&[
        b"RESTORE",
        key,
        ttl.as_bytes(),
        &writer.finish(),
        b"REPLACE",
        b"ABSTTL",
    ]);
    Some(())
}

/// The XCLAIM that emulates XNACK by assigning the entry to the consumer with the empty name.
#[must_use]
pub const fn claim_by_nobody<'w>(
    key: &'w [u8],
    group: &'w [u8],
    id: &'w [u8],
    deliveries: &'w [u8],
) -> [&'w [u8]; 12] {
    [
        b"XCLAIM",
        key,
        group,
        b"",
        b"0",
        id,
        b"TIME",
        b"0",
        b"RETRYCOUNT",
        deliveries,
        b"FORCE",
        b"JUSTID",
    ]
}
