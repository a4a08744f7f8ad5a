//! Data that RDB files keep in auxiliary fields: cached scripts (Holdfast, and Redis before 7.0),
//! and Holdfast's ACL users, search indexes, rules of change streams, hash field TTLs and stream state.
//!
//! Conversions to RDB keep these fields. They drop fields that describe the file itself, such as
//! its log position and digest, because those do not hold for another file.

use std::collections::HashMap;

use holdfast_engine::Keyspace;
use holdfast_engine::changes::{self, Rules};
use holdfast_engine::saved::{StreamState, field_deadlines};
use holdfast_engine::search::{self, Definition};

use super::value::Value;

const SCRIPT: &[u8] = b"lua";
const USER: &[u8] = b"hf-acl-user";
const INDEX: &[u8] = search::FIELD.as_bytes();
const SEEDED: &[u8] = b"hf-acl-seeded";

/// An auxiliary field that holds data rather than file metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuxField {
    /// The field's name.
    pub name: Vec<u8>,
    /// The field's value.
    pub value: Vec<u8>,
}

impl AuxField {
    /// Whether a field of this name is data.
    pub(crate) fn is_one(name: &[u8]) -> bool {
        [SCRIPT, USER, SEEDED, INDEX, changes::FIELD].contains(&name)
    }

    /// The scripts, users, ACL seed digests, indexes and change rules of a keyspace, as auxiliary fields.
    pub(crate) fn all_of(keyspace: &Keyspace) -> Vec<Self> {
        let of = |name: &[u8], value: Vec<u8>| Self {
            name: name.to_vec(),
            value,
        };
        let scripts = keyspace.scripts.scripts();
        let scripts = scripts.map(|(_, body)| of(SCRIPT, body.to_vec()));
        let users = keyspace.users.iter();
        let users = users.map(|(name, rules)| of(USER, [name, rules].join(&b' ')));
        let indexes = keyspace.index_definitions();
        let indexes = indexes.map(|it| of(INDEX, it.encode().to_vec()));
        let seeded = keyspace.users.seeded();
        let seeded = seeded.map(|digest| of(SEEDED, digest.to_vec()));
        let rules = &keyspace.change_rules;
        let rules = (!rules.is_empty()).then(|| of(changes::FIELD, rules.encode()));
        scripts
            .chain(users)
            .chain(seeded)
            .chain(indexes)
            .chain(rules)
            .collect()
    }

    /// Loads this field into a keyspace.
    pub(crate) fn put(&self, keyspace: &mut Keyspace) {
        match self.name.as_slice() {
            SCRIPT => {
                keyspace.scripts.put_script(&self.value);
            }
            INDEX => {
                if let Some(definition) = Definition::decode(&self.value) {
                    keyspace.create_index(definition);
                }
            }
            USER => {
                let mut parts = self.value.splitn(2, |&byte| byte == b' ');
                let (name, rules) = (parts.next(), parts.next());
                let name = name.unwrap_or_default();
                keyspace.users.set(name, rules.unwrap_or_default());
            }
            changes::FIELD => {
                keyspace.change_rules = Rules::decode(&self.value).unwrap_or_default();
            }
            _ => {
                keyspace.users.note_seeded(&self.value);
            }
        }
    }

    /// An identifier that is unique within a file, for detecting duplicates.
    pub(crate) fn full_name(&self) -> Vec<u8> {
        let value = match self.name.as_slice() {
            USER => self.value.split(|byte| *byte == b' ').next(),
            changes::FIELD => None,
            _ => Some(self.value.as_slice()),
        };
        [&self.name, value.unwrap_or_default()].concat()
    }

    /// The description used in loss reports.
    #[must_use]
    pub fn what(&self) -> &'static str {
        match self.name.as_slice() {
            INDEX => "the definition of a search index",
            SCRIPT => "a loaded script",
            USER => "a user with its rights (ACL): a server without users lets everybody in",
            changes::FIELD => "the rules of change streams",
            _ => "the note that a definition of users was taken over",
        }
    }
}

/// Hash field TTLs that were read ahead of their hash.
#[derive(Debug, Default)]
pub(crate) struct PendingFieldTtls(Vec<Vec<u8>>);

impl PendingFieldTtls {
    pub(crate) fn take(&mut self, piece: Vec<u8>) {
        self.0.push(piece);
    }

    /// Applies the pending TTLs to the value that follows them. Fails if they do not match it.
    pub(crate) fn give(&mut self, value: Option<&mut Value>) -> Result<(), &'static str> {
        if self.0.is_empty() {
            return Ok(());
        }
        let pieces = std::mem::take(&mut self.0);
        let Some(Value::Hash(fields)) = value else {
            return Err("hash field TTLs before a value that is not a hash");
        };
        let names = fields.iter().zip(0..);
        let places: HashMap<Vec<u8>, usize> =
            names.map(|(field, at)| (field.name.clone(), at)).collect();
        for piece in pieces {
            for (at_ms, name) in field_deadlines(&piece).ok_or("a truncated hash field TTL")? {
                let place = places.get(name).and_then(|at| fields.get_mut(*at));
                let field = place.ok_or("a TTL for a hash field that does not exist")?;
                field.expires_at_ms = u64::try_from(at_ms).ok();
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
