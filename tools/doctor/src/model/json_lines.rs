//! Parses keys from the JSON lines that `convert --to json` writes. Each character from U+0000 to
//! U+00FF is one byte.
//!
//! A member that is unknown, missing or of no use to the key's type is an error, and so is a value
//! that no server could hold. `docs/doctor-reference.md` describes the format.

mod elements;

use std::collections::BTreeSet;
use std::fmt;
use std::marker::PhantomData;

use holdfast_formats::LISTPACK_BYTES_MAX;
use holdfast_formats::rdb::{
    Compression, DumpWriter, JSON_ID, JSON_TYPE, Part, ProducerState, Refused, StreamCounters,
    StreamId, StreamMeta, ValueSink as _, restore,
};
use holdfast_net::without_byte_order_marks;
use serde::de::{DeserializeOwned, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use super::stream::{Entry, NodePacker};
use super::{Key, ValueBuilder, document, json_text};

/// A byte string, encoded in JSON as one character per byte.
#[derive(Debug, Deserialize, PartialEq, Eq, PartialOrd, Ord)]
#[serde(try_from = "String")]
struct Bytes(Vec<u8>);

impl TryFrom<String> for Bytes {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let bytes = text.chars().map(u8::try_from).collect::<Result<_, _>>();
        bytes
            .map(Self)
            .map_err(|_| "a character beyond U+00FF, in a line that has one character per byte")
    }
}

/// The id of a stream's entry, as `ms-sequence`.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(try_from = "String")]
struct Id(StreamId);

impl TryFrom<String> for Id {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let parts = text.split_once('-');
        let number = |part: &str| part.parse::<u64>().ok();
        let id = parts.and_then(|(ms, sequence)| {
            Some(StreamId {
                ms: number(ms)?,
                sequence: number(sequence)?,
            })
        });
        id.map(Self).ok_or("an id that is not `ms-sequence`")
    }
}

/// The members of a JSON object, in order and including duplicates.
#[derive(Debug)]
struct Pairs<T>(Vec<(Bytes, T)>);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Pairs<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Members<T>(PhantomData<T>);
        impl<'de, T: Deserialize<'de>> Visitor<'de> for Members<T> {
            type Value = Pairs<T>;

            fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str("an object")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
                let mut pairs = Vec::new();
                while let Some(pair) = map.next_entry()? {
                    pairs.push(pair);
                }
                Ok(Pairs(pairs))
            }
        }
        deserializer.deserialize_map(Members(PhantomData))
    }
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Line<'l> {
    db: u64,
    key: Bytes,
    #[serde(rename = "type")]
    type_name: String,
    #[serde(borrow, default, deserialize_with = "present")]
    value: Option<&'l RawValue>,
    /// A JSON document. It takes precedence over `value`, so that it can be edited.
    #[serde(borrow, default, deserialize_with = "present")]
    document: Option<&'l RawValue>,
    expires_at_ms: Option<i64>,
    idle_seconds: Option<u64>,
    frequency: Option<u8>,
    #[serde(default)]
    blessed: bool,
    /// `json_text` has applied it already.
    charset: Option<String>,
    field_expires_at_ms: Option<Pairs<u64>>,
    member_expires_at_ms: Option<Pairs<u64>>,
    module_id: Option<u64>,
    last_id: Option<Id>,
    entries_added: Option<u64>,
    max_deleted_id: Option<Id>,
    #[serde(default)]
    groups: Vec<Group>,
    idmp: Option<Producers>,
}

impl Line<'_> {
    /// Rejects the known members that would have no effect.
    fn check_members(&self) -> Result<(), String> {
        let name = self.type_name.as_str();
        let is_stream = name == "stream";
        let is_module = ![
            "string", "list", "set", "hash", "zset", "stream", "pathhash",
        ]
        .contains(&name);
        for (member, is_given, applies) in [
            (
                "document",
                self.document.is_some(),
                name.as_bytes() == JSON_TYPE,
            ),
            (
                "field_expires_at_ms",
                self.field_expires_at_ms.is_some(),
                name == "hash",
            ),
            (
                "member_expires_at_ms",
                self.member_expires_at_ms.is_some(),
                name == "set",
            ),
            ("module_id", self.module_id.is_some(), is_module),
            ("last_id", self.last_id.is_some(), is_stream),
            ("entries_added", self.entries_added.is_some(), is_stream),
            ("groups", !self.groups.is_empty(), is_stream),
            ("idmp", self.idmp.is_some(), is_stream),
        ] {
            if is_given && !applies {
                return Err(format!("`{member}` does not apply to the type `{name}`"));
            }
        }
        if i32::try_from(self.db).is_err() {
            return Err("`db` is beyond the databases of any server".to_owned());
        }
        if self.max_deleted_id.is_some() && self.entries_added.is_none() {
            return Err("`max_deleted_id` needs a stream with `entries_added`".to_owned());
        }
        self.charset
            .as_deref()
            .map_or(Ok(()), json_text::check_charset)
    }
}

/// A stream's idempotent producers.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Producers {
    duration_seconds: u64,
    ids_max: u64,
    added: u64,
    duplicates: u64,
    producers: Vec<Producer>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Producer {
    name: Bytes,
    ids: Vec<(Bytes, Id)>,
}

/// Reads a member whose value may be `null`.
fn present<'l, D: Deserializer<'l>>(deserializer: D) -> Result<Option<&'l RawValue>, D::Error> {
    <&RawValue>::deserialize(deserializer).map(Some)
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Group {
    name: Bytes,
    last_id: Id,
    entries_read: Option<u64>,
    consumers: Vec<Consumer>,
    pending: Vec<Pending>,
    #[serde(default)]
    released: Vec<Id>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Consumer {
    name: Bytes,
    seen_ms: i64,
    active_ms: Option<i64>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Pending {
    id: Id,
    consumer: usize,
    delivered_ms: i64,
    deliveries: u64,
}

/// Whether a file begins with a JSON object.
pub(crate) fn begins(beginning: &[u8]) -> bool {
    let members = without_byte_order_marks(beginning)
        .trim_ascii_start()
        .strip_prefix(b"{");
    members.is_some_and(|members| members.trim_ascii_start().starts_with(b"\""))
}

/// The key of one line.
///
/// # Errors
/// A message that explains why the line is invalid. Like the line, it has one character per byte.
pub(crate) fn key(line: &[u8]) -> Result<Key, String> {
    let line: Line<'_> = serde_json::from_slice(line).map_err(|error| error.to_string())?;
    line.check_members()?;
    let mut builder = ValueBuilder::default();
    put(&line, &mut builder)?;
    let value = builder.finish().ok_or("an empty value")?;
    Ok(Key {
        database: line.db,
        name: line.key.0,
        expires_at_ms: line.expires_at_ms,
        idle_seconds: line.idle_seconds,
        frequency: line.frequency,
        is_blessed: line.blessed,
        metadata: Vec::new(),
        value,
    })
}

fn put(line: &Line<'_>, builder: &mut ValueBuilder) -> Result<(), String> {
    let mut part = |part: Part<'_>| builder.part(part).map_err(refused);
    if let Some(raw) = line.document
        && line.type_name.as_bytes() == JSON_TYPE
    {
        let (id, payload) = (JSON_ID, &document::payload_of(&document_text(raw)?)?);
        return part(Part::Module { id, payload });
    }
    let value = line.value.ok_or("missing field `value`")?;
    match line.type_name.as_str() {
        "string" => part(Part::String(&read::<Bytes>(value)?.0)),
        "list" => {
            let elements: Vec<Bytes> = read(value)?;
            let mut elements = elements.iter();
            elements.try_for_each(|element| part(Part::ListElement(&element.0)))
        }
        "set" => elements::put_set(line, value, builder),
        "hash" => elements::put_hash(line, value, builder),
        "pathhash" => elements::put_path_hash(value, builder),
        "zset" => {
            let members = some(read::<Pairs<String>>(value)?.0, Vec::is_empty)?;
            part(Part::ZsetStart { count_hint: 0 })?;
            members.iter().try_for_each(|(member, score)| {
                let score = score.parse().ok().filter(|score: &f64| !score.is_nan());
                let score = score.ok_or("a score that is not a number")?;
                let member = &member.0;
                part(Part::ZsetMember { member, score })
            })
        }
        "stream" => put_stream(line, value, builder),
        other => {
            let id = line.module_id;
            let id = id.ok_or_else(|| format!("unknown type `{other}` without a module_id"))?;
            let payload = &read::<Bytes>(value)?.0;
            check_module(id, payload)?;
            part(Part::Module { id, payload })
        }
    }
}

/// Commands pass a payload on unread, so only the server would notice a malformed one.
fn check_module(id: u64, payload: &[u8]) -> Result<(), String> {
    let mut dump = DumpWriter::new(Compression::None);
    let mut writer = dump.value();
    writer
        .module(id, payload)
        .expect("memory takes every write");
    writer.finish();
    let read = restore(&dump.finish(), &mut ValueBuilder::default());
    read.map(drop)
        .map_err(|_| "its value is no payload of a module".to_owned())
}

/// The text of a document whose strings have one character per byte, like all others of a line.
fn document_text(raw: &RawValue) -> Result<Vec<u8>, &'static str> {
    let (line, mut text, mut copied) = (raw.get().as_bytes(), Vec::new(), 0);
    for (range, string) in json_text::strings(line) {
        let string = String::from_utf8(Bytes::try_from(string)?.0).map_err(
            |_| "a document whose bytes are not UTF-8, in a line that has one character per byte",
        )?;
        text.extend_from_slice(&line[copied..range.start]);
        serde_json::to_writer(&mut text, &string).expect("memory takes every write");
        copied = range.end;
    }
    text.extend_from_slice(&line[copied..]);
    Ok(text)
}

fn read<T: DeserializeOwned>(value: &RawValue) -> Result<T, String> {
    serde_json::from_str(value.get()).map_err(|error| format!("its value: {error}"))
}

/// Rejects an empty collection, which no server can hold.
fn some<T>(elements: T, is_empty: impl Fn(&T) -> bool) -> Result<T, String> {
    match is_empty(&elements) {
        true => Err("an empty collection".to_owned()),
        false => Ok(elements),
    }
}

fn refused(reason: Refused) -> String {
    reason.0.to_owned()
}

fn put_stream(line: &Line<'_>, value: &RawValue, builder: &mut ValueBuilder) -> Result<(), String> {
    let entries: Vec<(Id, Vec<Bytes>)> = read(value)?;
    let (mut packer, mut ids) = (NodePacker::default(), Vec::new());
    let length = u64::try_from(entries.len()).unwrap_or(u64::MAX);
    for (id, words) in entries {
        let size: usize = words.iter().map(|word| word.0.len()).sum();
        if words.is_empty() || !words.len().is_multiple_of(2) || size > LISTPACK_BYTES_MAX / 2 {
            return Err(
                "a stream entry that is too long, or has a field without a value".to_owned(),
            );
        }
        if id.0 <= ids.last().copied().unwrap_or(StreamId::MIN) {
            return Err("stream entries whose ids do not increase from 0-1 on".to_owned());
        }
        ids.push(id.0);
        let mut words = words.into_iter().map(|word| word.0);
        let pairs = std::iter::from_fn(|| Some((words.next()?, words.next()?))).collect();
        packer.push(&Entry { id: id.0, pairs }.stored_in(&line.key.0));
    }
    let mut part = |part: Part<'_>| builder.part(part).map_err(refused);
    for (master_id, entries) in packer.finish() {
        part(Part::StreamNode { master_id, entries })?;
    }
    let last_id = line.last_id.map(|id| id.0);
    let last_id = last_id.max(ids.last().copied()).unwrap_or_default();
    let counters = line.entries_added.map(|entries_added| StreamCounters {
        first_id: ids.first().copied().unwrap_or_default(),
        max_deleted_id: line.max_deleted_id.map_or(StreamId::default(), |id| id.0),
        entries_added,
    });
    part(Part::StreamMeta(StreamMeta {
        length,
        last_id,
        counters,
    }))?;
    if let Some(producers) = &line.idmp {
        part(Part::StreamProducers(&producer_state(producers)?))?;
    }
    if has_twice(line.groups.iter().map(|it| &it.name)) {
        return Err("two groups with the same name".to_owned());
    }
    for group in &line.groups {
        put_group(group, &mut |part| builder.part(part).map_err(refused))?;
        let ids: Vec<StreamId> = group.released.iter().map(|id| id.0).collect();
        let has_placeholder = has_placeholder(group, &ids);
        let released = builder
            .group()
            .map_err(refused)?
            .release(&ids, has_placeholder);
        released.ok_or("`released` ids that do not match the pending entries")?;
    }
    Ok(())
}

fn has_twice<'n>(mut names: impl Iterator<Item = &'n Bytes>) -> bool {
    let mut seen = BTreeSet::new();
    names.any(|name| !seen.insert(name))
}

/// Whether the consumer with the empty name is there only to own the released entries.
fn has_placeholder(group: &Group, released: &[StreamId]) -> bool {
    let mut consumers = group.consumers.iter();
    let unnamed = consumers.position(|it| it.name.0.is_empty() && it.seen_ms == 0);
    unnamed.is_some_and(|at| {
        group.pending.iter().filter(|it| it.consumer == at).count() == released.len()
    })
}

fn producer_state(given: &Producers) -> Result<Vec<u8>, String> {
    let producers = given.producers.iter().map(|producer| {
        let ids = producer
            .ids
            .iter()
            .map(|(id, entry)| (id.0.clone(), entry.0));
        (producer.name.0.clone(), ids.collect())
    });
    let state = ProducerState {
        duration_seconds: given.duration_seconds,
        ids_max: given.ids_max,
        producers: producers.collect(),
        added_count: given.added,
        duplicates_count: given.duplicates,
    };
    let bytes = state.to_bytes();
    match holdfast_engine::saved::is_producer_state(&bytes) {
        true => Ok(bytes),
        false => Err("`idmp` with a setting out of range, or an id twice".to_owned()),
    }
}

fn put_group(
    group: &Group,
    part: &mut dyn FnMut(Part<'_>) -> Result<(), String>,
) -> Result<(), String> {
    part(Part::StreamGroup {
        name: &group.name.0,
        last_id: group.last_id.0,
        entries_read: group.entries_read,
    })?;
    if has_twice(group.consumers.iter().map(|it| &it.name)) {
        return Err("two consumers with the same name".to_owned());
    }
    for consumer in &group.consumers {
        part(Part::StreamConsumer {
            name: &consumer.name.0,
            seen_ms: consumer.seen_ms,
            active_ms: consumer.active_ms,
        })?;
    }
    let mut last = StreamId::MIN;
    for pending in &group.pending {
        if pending.consumer >= group.consumers.len() || last >= pending.id.0 {
            return Err("a pending entry without a consumer, or out of order".to_owned());
        }
        last = pending.id.0;
        part(Part::StreamPending {
            id: pending.id.0,
            delivered_ms: pending.delivered_ms,
            deliveries: pending.deliveries,
            consumer: pending.consumer,
        })?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Value;

    #[test]
    fn a_line_parses_into_a_key() {
        let line = br#"{"db":3,"expires_at_ms":7,"key":"\u0000\u00ff","type":"zset","value":{"a":"-inf","b":"1.5"}}"#;
        let key = key(line).expect("a key");
        assert_eq!((key.database, key.expires_at_ms), (3, Some(7)));
        assert_eq!(key.name, [0, 255]);
        let members = vec![(b"a".to_vec(), f64::NEG_INFINITY), (b"b".to_vec(), 1.5)];
        assert_eq!(key.value, Value::Zset(members));
    }

    #[test]
    fn invalid_values_are_rejected_with_a_reason() {
        let begin = r#"{"db":0,"key":"a","#;
        for (rest, want) in [
            (r#""type":"set","value":["x","x"]}"#, "a duplicate element"),
            (
                r#""type":"hash","value":{"x":"1","x":"2"}}"#,
                "a duplicate element",
            ),
            (r#""type":"set","value":[]}"#, "empty"),
            (r#""type":"list","value":[]}"#, "empty"),
            (r#""type":"string","value":"\u0100"}"#, "beyond U+00FF"),
            (r#""type":"zset","value":{"a":"nan"}}"#, "not a number"),
            (r#""type":"vector","value":""}"#, "unknown type"),
            (
                r#""type":"stream","value":[["2-1",["a","b"]],["2-1",["a","b"]]]}"#,
                "do not increase",
            ),
            (
                r#""type":"stream","value":[["2-1",["a"]]]}"#,
                "field without a value",
            ),
            (
                r#""type":"stream","value":[["0-0",["a","b"]]]}"#,
                "from 0-1 on",
            ),
            (r#""type":"other","module_id":1,"value":"x"}"#, "no payload"),
            (r#""type":"string"}"#, "value"),
            ("", "EOF"),
        ] {
            let error = key(format!("{begin}{rest}").as_bytes()).expect_err(rest);
            assert!(error.contains(want), "{rest}: {error}");
        }
    }

    #[test]
    fn groups_that_no_server_can_hold_are_rejected() {
        let group = |consumers: &str, pending: &str| {
            format!(
                r#"{{"name":"g","last_id":"0-0","consumers":[{consumers}],"pending":[{pending}]}}"#
            )
        };
        let consumer = r#"{"name":"c","seen_ms":1}"#;
        let pending = r#"{"id":"0-0","consumer":0,"delivered_ms":1,"deliveries":1}"#;
        for (groups, want) in [
            ([group("", ""), group("", "")].join(","), "two groups"),
            (group(&[consumer; 2].join(","), ""), "two consumers"),
            (group(consumer, pending), "out of order"),
        ] {
            let line =
                format!(r#"{{"db":0,"key":"s","type":"stream","value":[],"groups":[{groups}]}}"#);
            let error = key(line.as_bytes()).expect_err(&line);
            assert!(error.contains(want), "{error}");
        }
    }

    #[test]
    fn an_unknown_member_is_rejected_at_every_level() {
        let line = r#"{"db":0,"key":"s","type":"stream","value":[["1-1",["f","v"]]],
            "groups":[{"name":"g","last_id":"1-1","consumers":[{"name":"c","seen_ms":1}],
                "pending":[{"id":"1-1","consumer":0,"delivered_ms":1,"deliveries":1}]}],
            "idmp":{"duration_seconds":100,"ids_max":100,"added":1,"duplicates":0,
                "producers":[{"name":"p","ids":[["i","1-1"]]}]}}"#;
        key(line.as_bytes()).expect("a stream");
        for (at, _) in line.match_indices('{') {
            let mut line = line.to_owned();
            line.insert_str(at + 1, r#""ttl":60,"#);
            let error = key(line.as_bytes()).expect_err(&line);
            assert!(error.contains("unknown field `ttl`"), "{error}");
        }
    }

    #[test]
    fn a_member_without_an_effect_is_rejected() {
        for (member, value) in [
            ("document", "1"),
            ("module_id", "1"),
            ("last_id", r#""1-1""#),
            ("max_deleted_id", r#""1-1""#),
            ("charset", r#""utf8""#),
            ("field_expires_at_ms", r#"{"other":1}"#),
            ("field_expires_at_ms", r#"{"f":1,"f":2}"#),
        ] {
            let hash = r#""db":0,"key":"h","type":"hash","value":{"f":"v"}"#;
            let line = format!(r#"{{{hash},"{member}":{value}}}"#);
            let error = key(line.as_bytes()).expect_err(&line);
            assert!(error.starts_with(&format!("`{member}`")), "{error}");
        }
    }
}
