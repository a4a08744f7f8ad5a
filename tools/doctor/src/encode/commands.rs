//! The commands that recreate a key, as in an AOF rewrite.

use std::collections::BTreeSet;
use std::io;

use holdfast_formats::rdb::{Compression, DumpWriter, StreamId};

use super::rdb_value;
use crate::model::{Group, Key, Stream, Value, document, entries};

/// The maximum number of elements per command.
const ELEMENTS_MAX: usize = 64;

/// Receives each command.
type Sink<'s> = &'s mut dyn FnMut(&[&[u8]]) -> io::Result<()>;

/// Passes the commands that recreate a key to `sink`.
///
/// # Errors
/// If `sink` fails.
pub(crate) fn commands_of(key: &Key, sink: Sink<'_>) -> io::Result<()> {
    let name = key.name.as_slice();
    match &key.value {
        Value::String(bytes) => sink(&[b"SET", name, bytes])?,
        Value::List(elements) => in_groups(b"RPUSH", name, elements, &|one| vec![one], sink)?,
        Value::Set(members) => in_groups(b"SADD", name, members, &|one| vec![&one.name], sink)?,
        Value::Hash(fields) => in_groups(
            b"HSET",
            name,
            fields,
            &|one| vec![&one.name, &one.value],
            sink,
        )?,
        Value::Zset(members) => {
            let scored: Vec<(Vec<u8>, &[u8])> = members
                .iter()
                .map(|(member, score)| (score_text(*score).into_bytes(), member.as_slice()))
                .collect();
            let words = |one: &'_ (Vec<u8>, &[u8])| vec![one.0.clone(), one.1.to_vec()];
            owned_in_groups(b"ZADD", name, &scored, &words, sink)?;
        }
        Value::Stream(stream) if !stream.has_newest_state() => stream_commands(name, stream, sink)?,
        Value::Module { .. } if let Some(text) = document::text_of(&key.value) => {
            sink(&[b"JSON.SET", name, b"$", &text])?;
        }
        Value::Stream(_) | Value::Module { .. } => {
            let mut payload = DumpWriter::new(Compression::Lzf);
            rdb_value::native(&key.value, payload.value());
            sink(&[b"RESTORE", name, b"0", &payload.finish()])?;
        }
    }
    let [command, unit]: [&[u8]; 2] = match key.value {
        Value::Set(_) => [b"SPEXPIREAT", b"MEMBERS"],
        _ => [b"HPEXPIREAT", b"FIELDS"],
    };
    for (element, at) in key.value.deadlines() {
        sink(&[
            command,
            name,
            at.to_string().as_bytes(),
            unit,
            b"1",
            element,
        ])?;
    }
    if key.is_blessed {
        sink(&[b"BLESS", b"SET", name, b"NO-EVICT"])?;
    }
    match key.expires_at_ms {
        Some(at) => sink(&[b"PEXPIREAT", name, at.to_string().as_bytes()]),
        None => Ok(()),
    }
}

/// Formats a score as a command argument, without loss of precision.
#[must_use]
pub fn score_text(score: f64) -> String {
    match score {
        f64::INFINITY => "inf".to_owned(),
        f64::NEG_INFINITY => "-inf".to_owned(),
        score => score.to_string(),
    }
}

fn in_groups<T>(
    command: &[u8],
    name: &[u8],
    elements: &[T],
    words: &dyn for<'t> Fn(&'t T) -> Vec<&'t Vec<u8>>,
    sink: Sink<'_>,
) -> io::Result<()> {
    for group in elements.chunks(ELEMENTS_MAX) {
        let mut line = vec![command, name];
        let all = group.iter().flat_map(words);
        line.extend(all.map(Vec::as_slice));
        sink(&line)?;
    }
    Ok(())
}

fn owned_in_groups<T>(
    command: &[u8],
    name: &[u8],
    elements: &[T],
    words: &dyn Fn(&T) -> Vec<Vec<u8>>,
    sink: Sink<'_>,
) -> io::Result<()> {
    for group in elements.chunks(ELEMENTS_MAX) {
        let all: Vec<Vec<u8>> = group.iter().flat_map(words).collect();
        let mut line = vec![command, name];
        line.extend(all.iter().map(Vec::as_slice));
        sink(&line)?;
    }
    Ok(())
}

fn id_text(id: StreamId) -> String {
    format!("{}-{}", id.ms, id.sequence)
}

/// Whether a stream has pending entries beyond its last id, which XCLAIM cannot recreate.
pub(crate) fn has_pending_beyond_end(value: &Value) -> bool {
    matches!(value, Value::Stream(stream) if !stream.has_newest_state() && pending_ids(stream).any(|id| id > stream.meta.last_id))
}

fn pending_ids(stream: &Stream) -> impl Iterator<Item = StreamId> {
    let pending = stream.groups.iter().flat_map(|group| &group.pending);
    pending.map(|one| one.id)
}

/// XCLAIM ignores an id without an entry. A pending entry whose message was deleted or trimmed thus gets
/// a placeholder, which is removed in the same way afterwards.
fn stream_commands(name: &[u8], stream: &Stream, sink: Sink<'_>) -> io::Result<()> {
    let ids = pending_ids(stream).filter(|id| *id <= stream.meta.last_id);
    let mut ids = ids.collect::<BTreeSet<_>>().into_iter().peekable();
    let (mut trimmed, mut deleted) = (Vec::new(), Vec::new());
    let mut placeholders = &mut trimmed;
    for entry in entries(stream) {
        while let Some(id) = ids.next_if(|id| *id <= entry.id) {
            if id < entry.id {
                placeholders.push(add_placeholder(name, id, sink)?);
            }
        }
        placeholders = &mut deleted;
        let id = id_text(entry.id);
        let mut line = vec![&b"XADD"[..], name, id.as_bytes()];
        for (field, value) in &entry.pairs {
            line.extend([field.as_slice(), value]);
        }
        sink(&line)?;
    }
    for id in ids {
        placeholders.push(add_placeholder(name, id, sink)?);
    }
    if stream.meta.length == 0 && trimmed.is_empty() {
        // Create an empty stream by adding an entry with MAXLEN 0. XADD rejects the id 0-0.
        let id = match stream.meta.last_id {
            StreamId { ms: 0, sequence: 0 } => "0-1".to_owned(),
            last => id_text(last),
        };
        sink(&[b"XADD", name, b"MAXLEN", b"0", id.as_bytes(), b"x", b"y"])?;
    }
    let placeholders_count = (trimmed.len() + deleted.len()) as u64;
    set_id(name, stream, placeholders_count, sink)?;
    for group in &stream.groups {
        group_commands(name, group, sink)?;
    }
    in_groups(b"XDEL", name, &deleted, &|id| vec![id], sink)?;
    if !trimmed.is_empty() {
        let length = stream.meta.length.to_string();
        sink(&[b"XTRIM", name, b"MAXLEN", length.as_bytes()])?;
    }
    // The placeholders have changed the counters.
    match placeholders_count > 0 && stream.meta.counters.is_some() {
        true => set_id(name, stream, 0, sink),
        false => Ok(()),
    }
}

/// XSETID refuses a count of added entries below the present length.
fn set_id(name: &[u8], stream: &Stream, placeholders_count: u64, sink: Sink<'_>) -> io::Result<()> {
    let last = id_text(stream.meta.last_id);
    let Some(counters) = stream.meta.counters else {
        return sink(&[b"XSETID", name, last.as_bytes()]);
    };
    let length = stream.meta.length + placeholders_count;
    let added = counters.entries_added.max(length).to_string();
    let deleted = id_text(counters.max_deleted_id);
    sink(&[
        b"XSETID",
        name,
        last.as_bytes(),
        b"ENTRIESADDED",
        added.as_bytes(),
        b"MAXDELETEDID",
        deleted.as_bytes(),
    ])
}

fn add_placeholder(name: &[u8], id: StreamId, sink: Sink<'_>) -> io::Result<Vec<u8>> {
    let id = id_text(id).into_bytes();
    sink(&[b"XADD", name, &id, b"x", b"y"])?;
    Ok(id)
}

fn group_commands(name: &[u8], group: &Group, sink: Sink<'_>) -> io::Result<()> {
    let last = id_text(group.last_id);
    let read = group.entries_read.map(|read| read.to_string());
    let mut line = vec![
        &b"XGROUP"[..],
        b"CREATE",
        name,
        &group.name,
        last.as_bytes(),
    ];
    if let Some(read) = &read {
        line.extend([&b"ENTRIESREAD"[..], read.as_bytes()]);
    }
    sink(&line)?;
    for consumer in &group.consumers {
        sink(&[
            b"XGROUP",
            b"CREATECONSUMER",
            name,
            &group.name,
            &consumer.name,
        ])?;
    }
    for pending in &group.pending {
        let Some(consumer) = group.consumers.get(pending.consumer) else {
            continue;
        };
        let (id, time) = (id_text(pending.id), pending.delivered_ms.to_string());
        let count = pending.deliveries.to_string();
        sink(&[
            b"XCLAIM",
            name,
            &group.name,
            &consumer.name,
            b"0",
            id.as_bytes(),
            b"TIME",
            time.as_bytes(),
            b"RETRYCOUNT",
            count.as_bytes(),
            b"JUSTID",
            b"FORCE",
        ])?;
    }
    Ok(())
}
