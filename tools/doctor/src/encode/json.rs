//! Writes keys as JSON, one object per line. Each byte becomes a character from U+0000 to U+00FF,
//! so `model::json_lines` reads them back without loss.

use holdfast_formats::DecimalBuffer;
use holdfast_formats::rdb::{PATH_HASH_ID, ProducerState, StreamId};
use serde_json::{Value as Json, json};

use super::commands::score_text;
use crate::base::report::characters;
use crate::base::text_options::TextOptions;
use crate::model::{Group, Key, Stream, Value, document, shown_entries};

/// Appends a key as one line. It is serialized directly, except for consumer groups and IDMP state,
/// which are rare and go through a JSON tree.
pub(crate) fn line(key: &Key, options: TextOptions, out: &mut Vec<u8>) {
    number(
        b"{\"db\":",
        i64::try_from(key.database).unwrap_or(i64::MAX),
        out,
    );
    if key.is_blessed {
        out.extend_from_slice(b",\"blessed\":true");
    }
    let document = document::text_of(&key.value);
    if let Some(text) = &document {
        out.extend_from_slice(b",\"document\":");
        out.extend_from_slice(characters(text).as_bytes());
    }
    if let Some(at) = key.expires_at_ms {
        number(b",\"expires_at_ms\":", at, out);
    }
    deadlines(&key.value, out);
    if let Some(frequency) = key.frequency {
        number(b",\"frequency\":", frequency.into(), out);
    }
    if let Some(seconds) = key.idle_seconds {
        let seconds = i64::try_from(seconds).unwrap_or(i64::MAX);
        number(b",\"idle_seconds\":", seconds, out);
    }
    out.extend_from_slice(b",\"key\":");
    text(&key.name, out);
    match &key.value {
        Value::Stream(stream) => stream_state(stream, out),
        Value::Module { id, .. } if *id != PATH_HASH_ID => {
            out.extend_from_slice(format!(",\"module_id\":{id}").as_bytes());
        }
        _ => {}
    }
    out.extend_from_slice(b",\"type\":\"");
    out.extend_from_slice(key.value.type_name().as_bytes());
    out.push(b'"');
    // A document's payload is binary, and would keep its line from being UTF-8 text.
    if document.is_none() || options.raw {
        out.extend_from_slice(b",\"value\":");
        value(key, out);
    }
    out.extend_from_slice(b"}\n");
}

fn number(name: &[u8], number: i64, out: &mut Vec<u8>) {
    out.extend_from_slice(name);
    out.extend_from_slice(DecimalBuffer::new().format(number));
}

/// A string of the characters U+0000 to U+00FF.
pub(crate) fn text(bytes: &[u8], out: &mut Vec<u8>) {
    out.push(b'"');
    // Most strings need no escaping. A fold without early exit can be vectorized.
    if bytes.iter().fold(true, |all, byte| all & is_plain(*byte)) {
        out.extend_from_slice(bytes);
    } else {
        escaped(bytes, out);
    }
    out.push(b'"');
}

fn escaped(bytes: &[u8], out: &mut Vec<u8>) {
    let mut rest = bytes;
    loop {
        let plain = rest.iter().take_while(|byte| is_plain(**byte)).count();
        let (before, after) = rest.split_at(plain);
        out.extend_from_slice(before);
        let Some((special, after)) = after.split_first() else {
            break;
        };
        match special {
            b'"' | b'\\' => out.extend_from_slice(&[b'\\', *special]),
            0x80.. => out.extend_from_slice(&[0xc0 | special >> 6, 0x80 | special & 0x3f]),
            _ => out.extend_from_slice(format!("\\u{special:04x}").as_bytes()),
        }
        rest = after;
    }
}

const fn is_plain(byte: u8) -> bool {
    matches!(byte, b' '..0x80) && byte != b'"' && byte != b'\\'
}

/// Elements between brackets, with commas.
fn all<T>(
    brackets: [u8; 2],
    items: impl IntoIterator<Item = T>,
    out: &mut Vec<u8>,
    each: impl Fn(T, &mut Vec<u8>),
) {
    out.push(brackets[0]);
    for (index, item) in items.into_iter().enumerate() {
        if index > 0 {
            out.push(b',');
        }
        each(item, out);
    }
    out.push(brackets[1]);
}

fn value(key: &Key, out: &mut Vec<u8>) {
    match &key.value {
        Value::String(bytes) => text(bytes, out),
        Value::List(elements) => all(*b"[]", elements, out, |element, out| text(element, out)),
        Value::Set(members) => all(*b"[]", members, out, |member, out| text(&member.name, out)),
        Value::Hash(fields) => all(*b"{}", fields, out, |it, out| {
            pair(&it.name, &it.value, out);
        }),
        // Scores are text: JSON has no infinity.
        Value::Zset(members) => all(*b"{}", members, out, |(member, score), out| {
            pair(member, score_text(*score).as_bytes(), out);
        }),
        Value::Stream(stream) => all(
            *b"[]",
            shown_entries(&key.name, stream),
            out,
            |entry, out| {
                id(b"[", entry.id, out);
                let pairs = entry.pairs.iter();
                let words = pairs.flat_map(|(field, value)| [field, value]);
                out.push(b',');
                all(*b"[]", words, out, |word, out| text(word, out));
                out.push(b']');
            },
        ),
        Value::Module { .. } if let Some(paths) = key.value.paths() => {
            all(*b"{}", &paths.0, out, |(path, fields), out| {
                text(path, out);
                out.push(b':');
                all(*b"{}", fields, out, |(field, value), out| {
                    pair(field, value, out);
                });
            });
        }
        Value::Module { payload, .. } => text(payload, out),
    }
}

fn pair(name: &[u8], value: &[u8], out: &mut Vec<u8>) {
    text(name, out);
    out.push(b':');
    text(value, out);
}

fn deadlines(value: &Value, out: &mut Vec<u8>) {
    let mut expiring = value.deadlines().peekable();
    if expiring.peek().is_some() {
        out.extend_from_slice(match value {
            Value::Set(_) => b",\"member_expires_at_ms\":",
            _ => b",\"field_expires_at_ms\":",
        });
        all(*b"{}", expiring, out, |(name, at), out| {
            text(name, out);
            number(b":", i64::try_from(at).unwrap_or(i64::MAX), out);
        });
    }
}

/// Appends `name` followed by a quoted stream id.
fn id(name: &[u8], id: StreamId, out: &mut Vec<u8>) {
    out.extend_from_slice(name);
    out.extend_from_slice(format!("\"{}-{}\"", id.ms, id.sequence).as_bytes());
}

/// Appends a stream's counters, groups, IDMP state and last id.
fn stream_state(stream: &Stream, out: &mut Vec<u8>) {
    if let Some(counters) = stream.meta.counters {
        let added = counters.entries_added;
        out.extend_from_slice(format!(",\"entries_added\":{added}").as_bytes());
        id(b",\"max_deleted_id\":", counters.max_deleted_id, out);
    }
    let groups: Json = stream.groups.iter().map(group).collect();
    out.extend_from_slice(format!(",\"groups\":{groups}").as_bytes());
    if let Some(state) = stream.producers.as_deref().and_then(ProducerState::parse) {
        out.extend_from_slice(format!(",\"idmp\":{}", producers(&state)).as_bytes());
    }
    id(b",\"last_id\":", stream.meta.last_id, out);
}

fn producers(state: &ProducerState) -> Json {
    let producers = state.producers.iter().map(|(name, ids)| {
        let ids = ids
            .iter()
            .map(|(id, entry)| json!([characters(id), entry.to_string()]));
        json!({"name": characters(name), "ids": ids.collect::<Json>()})
    });
    json!({"duration_seconds": state.duration_seconds, "ids_max": state.ids_max,
        "added": state.added_count, "duplicates": state.duplicates_count,
        "producers": producers.collect::<Json>()})
}

/// Released entries appear as pending for the consumer with the empty name, and again in
/// `released`.
fn group(group: &Group) -> Json {
    let mut json = stock_group(&group.as_stock());
    if group.nobody().is_some() {
        json["released"] = group.released().iter().map(StreamId::to_string).collect();
    }
    json
}

fn stock_group(group: &Group) -> Json {
    let consumers: Json = group
        .consumers
        .iter()
        .map(|consumer| {
            json!({"name": characters(&consumer.name), "seen_ms": consumer.seen_ms,
                "active_ms": consumer.active_ms})
        })
        .collect();
    let pending: Json = group
        .pending
        .iter()
        .map(|one| {
            let id = format!("{}-{}", one.id.ms, one.id.sequence);
            json!({"id": id, "consumer": one.consumer, "delivered_ms": one.delivered_ms,
                "deliveries": one.deliveries})
        })
        .collect();
    json!({"name": characters(&group.name),
        "last_id": format!("{}-{}", group.last_id.ms, group.last_id.sequence),
        "entries_read": group.entries_read, "consumers": consumers, "pending": pending})
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Field;

    fn key(value: Value) -> Key {
        Key {
            database: 3,
            name: (0..=255).collect(),
            expires_at_ms: Some(-1),
            idle_seconds: None,
            frequency: Some(7),
            is_blessed: false,
            metadata: Vec::new(),
            value,
        }
    }

    #[test]
    fn every_byte_maps_to_the_same_code_point() {
        let field = Field {
            name: b"f".to_vec(),
            value: vec![255, b'"'],
            expires_at_ms: Some(5),
        };
        for (value, want) in [
            (Value::String(vec![0, 128]), json!("\u{0}\u{80}")),
            (
                Value::List(vec![b"a".to_vec(), Vec::new()]),
                json!(["a", ""]),
            ),
            (Value::Hash(vec![field]), json!({"f": "\u{ff}\""})),
            (
                Value::Zset(vec![(b"m".to_vec(), f64::INFINITY)]),
                json!({"m": "inf"}),
            ),
            (
                Value::Module {
                    id: 9,
                    payload: vec![200],
                },
                json!("\u{c8}"),
            ),
        ] {
            let mut out = Vec::new();
            line(&key(value), TextOptions::default(), &mut out);
            let found: Json = serde_json::from_slice(&out).expect("JSON");
            let name: Vec<u8> = (0..=255).collect();
            assert_eq!(found["key"], characters(&name));
            assert_eq!(
                (&found["db"], &found["expires_at_ms"]),
                (&json!(3), &json!(-1))
            );
            assert_eq!(found["value"], want);
        }
    }
}
