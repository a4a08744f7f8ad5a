//! A decoded key and value, with no trace of its encoding.
//!
//! Conversions, comparisons and reports work on this form. A built collection is never empty and
//! has no duplicate element.

use std::borrow::Cow;
use std::collections::HashSet;

use holdfast_engine::ledger::is_volume_list;
use holdfast_engine::ledger::volume::{Volume, VolumeName};
use holdfast_formats::rdb::{
    ARRAY_ID, Part, Refused, ReleasedEntry, StreamId, StreamMeta, ValueSink, array_len, module_name,
};
use holdfast_formats::{Element, Listpack};

use super::limits;

/// A key with its value.
#[derive(Clone, Debug, PartialEq)]
pub struct Key {
    /// Its database.
    pub database: u64,
    /// Its name.
    pub name: Vec<u8>,
    /// When it expires, in Unix milliseconds.
    pub expires_at_ms: Option<i64>,
    /// Its LRU idle time.
    pub idle_seconds: Option<u64>,
    /// Its LFU counter.
    pub frequency: Option<u8>,
    /// Raw module metadata (KEY_META, since Redis 8.6). Usually empty.
    pub metadata: Vec<u8>,
    /// Its value.
    pub value: Value,
}

impl Key {
    /// The volumes that it lists, if it is that key of a ledger.
    pub(crate) fn volumes(&self) -> impl Iterator<Item = VolumeName> {
        let members = match &self.value {
            Value::Zset(members) if is_volume_list(&self.name) => &members[..],
            _ => &[],
        };
        members
            .iter()
            .filter_map(|(member, _)| Some(Volume::from_bytes(member)?.name()))
    }

    /// Translates the expiry times of the key and its fields.
    pub(crate) fn translate_deadlines(&mut self, translate: impl Fn(i64) -> i64) {
        self.expires_at_ms = self.expires_at_ms.map(&translate);
        if let Value::Hash(fields) = &mut self.value {
            for at_ms in fields.iter_mut().filter_map(|it| it.expires_at_ms.as_mut()) {
                *at_ms = translate(at_ms.cast_signed()).cast_unsigned();
            }
        }
    }

    /// Describes any part of the key that no output format keeps.
    pub(crate) fn lost_in_any_form(&self) -> Option<&'static str> {
        (!self.metadata.is_empty()).then_some("what modules keep beside keys (KEY_META)")
    }
}

/// A value.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// A string.
    String(Vec<u8>),
    /// A list.
    List(Vec<Vec<u8>>),
    /// A set, in the order of the file.
    Set(Vec<Vec<u8>>),
    /// A hash, in the order of the file.
    Hash(Vec<Field>),
    /// A sorted set, in the order of the file.
    Zset(Vec<(Vec<u8>, f64)>),
    /// A stream.
    Stream(Box<Stream>),
    /// A value of a module.
    Module {
        /// The module type's id.
        id: u64,
        /// What the module saved, as opcodes and values.
        payload: Vec<u8>,
    },
}

/// A field of a hash.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Field {
    /// Its name.
    pub name: Vec<u8>,
    /// Its value.
    pub value: Vec<u8>,
    /// When it expires, in Unix milliseconds.
    pub expires_at_ms: Option<u64>,
}

/// A stream.
#[derive(Clone, Debug, PartialEq)]
pub struct Stream {
    /// Its listpack nodes, each with the master id that its entries are relative to.
    pub nodes: Vec<(StreamId, Listpack)>,
    /// Its length, last id and counters.
    pub meta: StreamMeta,
    /// Its consumer groups.
    pub groups: Vec<Group>,
    /// The raw state of its idempotent producers (IDMP, since Redis 8.6).
    pub producers: Option<Vec<u8>>,
}

/// A consumer group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    /// Its name.
    pub name: Vec<u8>,
    /// The last id that it delivered.
    pub last_id: StreamId,
    /// How many entries it has read, where that is known.
    pub entries_read: Option<u64>,
    /// Its consumers. If XNACK has released entries, the last one has the empty name, was seen at
    /// `i64::MIN`, and owns them.
    pub consumers: Vec<Consumer>,
    /// Its pending entries, in ascending id order.
    pub pending: Vec<Pending>,
}

/// A consumer of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Consumer {
    /// Its name.
    pub name: Vec<u8>,
    /// When it last tried to read, in Unix milliseconds.
    pub seen_ms: i64,
    /// When it last read something, where that is known.
    pub active_ms: Option<i64>,
}

/// An entry that was delivered and not acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pending {
    /// The entry's id.
    pub id: StreamId,
    /// When it was delivered last, in Unix milliseconds.
    pub delivered_ms: i64,
    /// How often it was delivered.
    pub deliveries: u64,
    /// The owner's index in the group's consumers.
    pub consumer: usize,
}

impl Value {
    /// The name that `TYPE` answers; for modules, the name of the type.
    #[must_use]
    pub fn type_name(&self) -> Cow<'static, str> {
        Cow::Borrowed(match self {
            Self::String(_) => "string",
            Self::List(_) => "list",
            Self::Set(_) => "set",
            Self::Hash(_) => "hash",
            Self::Zset(_) => "zset",
            Self::Stream(_) => "stream",
            Self::Module { id: ARRAY_ID, .. } => "array",
            Self::Module { id, .. } => return Cow::Owned(module_name(*id)),
        })
    }

    /// The number of elements, or of bytes for a string.
    #[must_use]
    pub fn len(&self) -> u64 {
        let count = match self {
            Self::String(bytes) => bytes.len(),
            Self::List(elements) | Self::Set(elements) => elements.len(),
            Self::Hash(fields) => fields.len(),
            Self::Zset(members) => members.len(),
            Self::Stream(stream) => return stream.meta.length,
            Self::Module {
                id: ARRAY_ID,
                payload,
            } => return array_len(payload).unwrap_or(0),
            Self::Module { payload, .. } => payload.len(),
        };
        u64::try_from(count).unwrap_or(u64::MAX)
    }

    /// Whether its length is zero.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Sorts unordered collections, so that equality does not depend on file order.
    #[must_use]
    pub fn in_order(mut self) -> Self {
        match &mut self {
            Self::Set(members) => members.sort_unstable(),
            Self::Hash(fields) => fields.sort_unstable(),
            Self::Zset(members) => {
                members.sort_unstable_by(|one, other| one.0.cmp(&other.0));
            }
            Self::String(_) | Self::List(_) | Self::Stream(_) | Self::Module { .. } => {}
        }
        self
    }
}

/// Builds a value from the parts that a reader yields.
#[derive(Debug, Default)]
pub struct ValueBuilder {
    value: Option<Value>,
    /// Detects duplicates in collections that arrive element by element.
    seen: HashSet<Vec<u8>>,
}

const MIXED: Refused = Refused("parts of different types in one value");
const TWICE: Refused = Refused("a duplicate element");

impl ValueBuilder {
    /// The built value, or `None` if no part arrived.
    #[must_use]
    pub fn finish(mut self) -> Option<Value> {
        if let Some(Value::Stream(stream)) = &mut self.value {
            for group in stream.groups.iter_mut().filter(|it| it.nobody().is_some()) {
                group.pending.sort_by_key(|one| one.id);
            }
        }
        self.value
    }

    fn whole(&mut self, value: Value) -> Result<(), Refused> {
        match self.value.replace(value) {
            None => Ok(()),
            Some(_) => Err(MIXED),
        }
    }

    fn list(&mut self) -> Result<&mut Vec<Vec<u8>>, Refused> {
        match self.value.get_or_insert_with(|| Value::List(Vec::new())) {
            Value::List(elements) => Ok(elements),
            _ => Err(MIXED),
        }
    }

    fn once(&mut self, element: &[u8]) -> Result<(), Refused> {
        let is_new = self.seen.insert(element.to_vec());
        is_new.ok_or(TWICE)
    }

    fn stream(&mut self) -> Result<&mut Stream, Refused> {
        let empty = || {
            Value::Stream(Box::new(Stream {
                nodes: Vec::new(),
                meta: StreamMeta {
                    length: 0,
                    last_id: StreamId::default(),
                    counters: None,
                },
                groups: Vec::new(),
                producers: None,
            }))
        };
        match self.value.get_or_insert_with(empty) {
            Value::Stream(stream) => Ok(stream),
            _ => Err(MIXED),
        }
    }

    pub(super) fn group(&mut self) -> Result<&mut Group, Refused> {
        self.stream()?.groups.last_mut().ok_or(MIXED)
    }

    fn stream_part(&mut self, part: Part<'_>) -> Result<(), Refused> {
        match part {
            Part::StreamNode { master_id, entries } => {
                self.stream()?.nodes.push((master_id, entries));
            }
            Part::StreamMeta(meta) => self.stream()?.meta = meta,
            Part::StreamGroup {
                name,
                last_id,
                entries_read,
            } => self.stream()?.groups.push(Group {
                name: name.to_vec(),
                last_id,
                entries_read,
                consumers: Vec::new(),
                pending: Vec::new(),
            }),
            Part::StreamConsumer {
                name,
                seen_ms,
                active_ms,
            } => self.group()?.consumers.push(Consumer {
                name: name.to_vec(),
                seen_ms,
                active_ms,
            }),
            Part::StreamPending {
                id,
                delivered_ms,
                deliveries,
                consumer,
            } => self.group()?.pending.push(Pending {
                id,
                delivered_ms,
                deliveries,
                consumer,
            }),
            Part::StreamProducers(producers) => {
                limits::admit(&part, None)?;
                self.stream()?.producers = Some(producers.to_vec());
            }
            _ => return Err(MIXED),
        }
        Ok(())
    }

    fn element_part(&mut self, part: &Part<'_>) -> Result<(), Refused> {
        match part {
            Part::SetMember(member) => self.once(member)?,
            Part::HashField { field, .. } => self.once(field)?,
            Part::ZsetMember { member, .. } => self.once(member)?,
            _ => {}
        }
        match (&mut self.value, part) {
            (Some(Value::Set(members)), Part::SetMember(member)) => members.push(member.to_vec()),
            (
                Some(Value::Hash(fields)),
                Part::HashField {
                    field,
                    value,
                    expires_at_ms,
                },
            ) => fields.push(Field {
                name: field.to_vec(),
                value: value.to_vec(),
                expires_at_ms: *expires_at_ms,
            }),
            (Some(Value::Zset(members)), Part::ZsetMember { member, score }) => {
                members.push((member.to_vec(), *score));
            }
            _ => return Err(MIXED),
        }
        Ok(())
    }
}

impl ValueSink for ValueBuilder {
    fn part(&mut self, part: Part<'_>) -> Result<(), Refused> {
        match part {
            Part::String(bytes) => self.whole(Value::String(bytes.to_vec())),
            Part::ListElement(element) => {
                self.list()?.push(element.to_vec());
                Ok(())
            }
            Part::ListPacked(block) => {
                self.list()?.extend(block.iter().map(Element::to_vec));
                Ok(())
            }
            Part::SetStart { .. } => self.whole(Value::Set(Vec::new())),
            Part::SetIntset(integers) => {
                let members = integers
                    .iter()
                    .map(|member| Element::Integer(member).to_vec());
                self.whole(Value::Set(members.collect()))
            }
            Part::SetPacked(block) => {
                self.whole(Value::Set(block.iter().map(Element::to_vec).collect()))
            }
            Part::HashStart { .. } => self.whole(Value::Hash(Vec::new())),
            Part::HashPacked(block) => {
                let fields = pairs(&block).map(|(name, value)| Field {
                    name,
                    value: value.to_vec(),
                    expires_at_ms: None,
                });
                self.whole(Value::Hash(fields.collect()))
            }
            Part::ZsetStart { .. } => self.whole(Value::Zset(Vec::new())),
            Part::ZsetPacked(block) => {
                let members = pairs(&block).map(|(member, score)| Some((member, number(score)?)));
                let members = members.collect::<Option<_>>();
                self.whole(Value::Zset(members.ok_or(Refused("a score"))?))
            }
            Part::Module { id, payload } => self.whole(Value::Module {
                id,
                payload: payload.to_vec(),
            }),
            Part::SetMember(_) | Part::HashField { .. } | Part::ZsetMember { .. } => {
                self.element_part(&part)
            }
            Part::StreamNode { .. }
            | Part::StreamMeta(_)
            | Part::StreamGroup { .. }
            | Part::StreamConsumer { .. }
            | Part::StreamPending { .. }
            | Part::StreamProducers(_) => self.stream_part(part),
            // Nothing of the value itself is lost.
            Part::NotKept(_) => Ok(()),
        }
    }

    fn released(&mut self, entries: &[ReleasedEntry]) -> bool {
        self.group()
            .map(|group| group.add_released(entries))
            .is_ok()
    }
}

fn pairs(block: &Listpack) -> impl Iterator<Item = (Vec<u8>, Element<'_>)> {
    let mut elements = block.iter();
    std::iter::from_fn(move || Some((elements.next()?.to_vec(), elements.next()?)))
}

/// Parses a listpack score, which is an integer or a decimal string.
fn number(element: Element<'_>) -> Option<f64> {
    if let Some(integer) = element.as_integer() {
        // As in Redis, a score is a double even if it is stored as an integer.
        #[expect(clippy::cast_precision_loss, reason = "a score is a double")]
        return Some(integer as f64);
    }
    let score: f64 = std::str::from_utf8(&element.to_vec()).ok()?.parse().ok()?;
    (!score.is_nan()).then_some(score)
}
