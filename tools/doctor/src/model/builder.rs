//! `ValueBuilder`: decodes the parts that a reader yields into a `Value`.

use std::collections::HashSet;

use holdfast_formats::rdb::{Part, Refused, ReleasedEntry, StreamId, StreamMeta, ValueSink};
use holdfast_formats::{Element, Listpack};

use super::limits;
use super::value::{Consumer, Field, Group, Member, Pending, Stream, Value};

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
            Part::SetMember { member, .. } => self.once(member)?,
            Part::HashField { field, .. } => self.once(field)?,
            Part::ZsetMember { member, .. } => self.once(member)?,
            _ => {}
        }
        match (&mut self.value, part) {
            (
                Some(Value::Set(members)),
                Part::SetMember {
                    member,
                    expires_at_ms,
                },
            ) => members.push(Member {
                name: member.to_vec(),
                expires_at_ms: *expires_at_ms,
            }),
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
                    .map(|member| Member::new(Element::Integer(member).to_vec()));
                self.whole(Value::Set(members.collect()))
            }
            Part::SetPacked(block) => {
                let members = block.iter().map(Element::to_vec).map(Member::new);
                self.whole(Value::Set(members.collect()))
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
            Part::SetMember { .. } | Part::HashField { .. } | Part::ZsetMember { .. } => {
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
