//! What RDB files keep in auxiliary fields: the kinds of state that `holdfast_engine::state` declares,
//! the TTLs of hash fields and set members, and stream state.
//!
//! Conversions to RDB keep these fields. They drop fields that describe the file itself, such as
//! its log position and digest, because those do not hold for another file.

use std::collections::HashMap;

use holdfast_engine::Keyspace;
use holdfast_engine::saved::{StreamState, field_deadlines};
use holdfast_engine::state::{Entry, Field, Kind, Route};

use super::value::Value;

/// An auxiliary field that holds data rather than file metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuxField {
    /// The field's name.
    pub name: Vec<u8>,
    /// The field's value.
    pub value: Vec<u8>,
}

impl AuxField {
    /// Whether a field of this name holds state that conversions keep.
    pub(crate) fn is_one(name: &[u8]) -> bool {
        Kind::of_field(name).is_some_and(|kind| kind.takes(Route::Recovery))
    }

    /// That state of a keyspace.
    pub(crate) fn all_of(keyspace: &Keyspace) -> Vec<Self> {
        let kinds = Kind::all().filter(|kind| Self::is_one(kind.field().as_bytes()));
        let fields = kinds.flat_map(|kind| kind.fields(keyspace));
        fields.filter_map(|it| Self::of(&it.entries())).collect()
    }

    /// The field that has these entries of another field, unless there are none.
    pub(crate) fn of(entries: &[Entry]) -> Option<Self> {
        Some(Self {
            name: entries.first()?.kind.field().into(),
            value: entries.iter().flat_map(|it| &it.value).copied().collect(),
        })
    }

    /// The part of this field that may go into another file. A malformed one stays as it is.
    pub(super) fn portable(self) -> Option<Self> {
        self.parse()
            .map_or(Some(self), |it| Self::of(&it.entries()))
    }

    pub(crate) fn parse(&self) -> Option<Field> {
        Field::parse(Kind::of_field(&self.name)?, &self.value)
    }

    /// Loads this field into a keyspace.
    pub(crate) fn put(&self, keyspace: &mut Keyspace) {
        if let Some(field) = self.parse() {
            field.load(keyspace);
        }
    }

    /// The description used in loss reports.
    #[must_use]
    pub fn what(&self) -> &'static str {
        let kind = Kind::of_field(&self.name);
        kind.map_or("an auxiliary field", |it| it.loss().unwrap_or(it.name()))
    }
}

/// Hash field TTLs that were read ahead of their hash.
#[derive(Debug, Default)]
pub(crate) struct PendingFieldTtls(Vec<Vec<u8>>);

impl PendingFieldTtls {
    pub(crate) fn take(&mut self, piece: Vec<u8>) {
        self.0.push(piece);
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Applies the pending TTLs to the value that follows them. Fails if they do not match it.
    pub(crate) fn give(&mut self, value: Option<&mut Value>) -> Result<(), &'static str> {
        if self.0.is_empty() {
            return Ok(());
        }
        let pieces = std::mem::take(&mut self.0);
        let mut times: HashMap<&[u8], &mut Option<u64>> = match value {
            Some(Value::Hash(fields)) => fields
                .iter_mut()
                .map(|it| (&*it.name, &mut it.expires_at_ms))
                .collect(),
            Some(Value::Set(members)) => members
                .iter_mut()
                .map(|it| (&*it.name, &mut it.expires_at_ms))
                .collect(),
            _ => return Err("TTLs before a value that is not a hash or set"),
        };
        for piece in &pieces {
            for (at_ms, name) in field_deadlines(piece).ok_or("a truncated hash field TTL")? {
                let time = times
                    .get_mut(name)
                    .ok_or("a TTL for a field or member that does not exist")?;
                **time = u64::try_from(at_ms).ok();
            }
        }
        Ok(())
    }
}

/// Applies any state that preceded a stream in the file. Fails if it does not match the value.
pub(super) fn give_stream_state(
    bytes: &[u8],
    value: Option<&mut Value>,
) -> Result<(), &'static str> {
    if bytes.is_empty() {
        return Ok(());
    }
    let Some(Value::Stream(stream)) = value else {
        return Err("stream state before a value that is not a stream");
    };
    let state = StreamState::parse(bytes).ok_or("truncated stream state")?;
    stream
        .complete(state)
        .ok_or("state that does not fit its stream")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::value::Field;

    fn piece(at_ms: i64, name: &[u8]) -> Vec<u8> {
        let length = u32::try_from(name.len()).expect("short").to_le_bytes();
        [&at_ms.to_le_bytes()[..], &length, name].concat()
    }

    fn hash() -> Value {
        let field = |name: &[u8]| Field {
            name: name.to_vec(),
            value: b"v".to_vec(),
            expires_at_ms: None,
        };
        Value::Hash(vec![field(b"one"), field(b"two")])
    }

    #[test]
    fn field_ttls_apply_to_the_named_fields() {
        let mut deadlines = PendingFieldTtls::default();
        let mut value = hash();
        deadlines.take(piece(7, b"two"));
        assert_eq!(deadlines.give(Some(&mut value)), Ok(()));
        let Value::Hash(fields) = &value else {
            panic!("{value:?}");
        };
        let found: Vec<_> = fields.iter().map(|field| field.expires_at_ms).collect();
        assert_eq!(found, [None, Some(7)]);
        // The TTLs were consumed, so the next value gets none.
        assert_eq!(deadlines.give(None), Ok(()));
    }

    #[test]
    fn truncated_or_unmatched_field_ttls_are_damage() {
        for (bytes, value) in [
            (piece(7, b"three"), Some(hash())),
            (piece(7, b"two"), Some(Value::String(b"two".to_vec()))),
            (piece(7, b"two")[..9].to_vec(), Some(hash())),
            (piece(7, b"two"), None),
        ] {
            let mut deadlines = PendingFieldTtls::default();
            deadlines.take(bytes);
            let mut value = value;
            assert!(deadlines.give(value.as_mut()).is_err(), "{value:?}");
        }
    }
}
