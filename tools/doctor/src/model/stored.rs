//! A key of a replayed state. A large one stays in the engine, because its decoded form would take
//! several times the memory.

use holdfast_engine::keyspace::{DatabaseIndex, Entry};
use holdfast_engine::pieces::{self, SharedValue};
use holdfast_engine::value::ValueRef;
use holdfast_engine::{ledger, saved};
use holdfast_formats::rdb::{Compression, DumpWriter, restore};

use super::key_stats::KeyInfo;
use super::kind::Kind;
use super::{Key, Value, ValueBuilder};

pub(crate) enum Stored<'e> {
    Decoded(Key),
    Large(LargeKey<'e>),
}

/// A collection that goes in pieces.
#[derive(Clone, Copy)]
pub(crate) struct LargeKey<'e> {
    pub(crate) database: u64,
    pub(crate) entry: &'e Entry,
}

impl<'e> Stored<'e> {
    pub(crate) fn of(database: DatabaseIndex, entry: &'e Entry) -> Self {
        let key = LargeKey {
            database: database.0.into(),
            entry,
        };
        match pieces::is_large(entry.value()) {
            true => Self::Large(key),
            false => Self::Decoded(key.decode()),
        }
    }

    /// Calls `then` with this key, whose expiry times are translated.
    pub(crate) fn with_deadlines<R>(
        self,
        translate: impl Fn(i64) -> i64,
        then: impl FnOnce(Stored<'_>) -> R,
    ) -> R {
        match self {
            Self::Decoded(mut key) => {
                key.translate_deadlines(translate);
                then(Stored::Decoded(key))
            }
            Self::Large(LargeKey { database, entry }) => {
                let copy = entry.with_deadlines(translate);
                let entry = copy.as_ref().unwrap_or(entry);
                then(Stored::Large(LargeKey { database, entry }))
            }
        }
    }

    pub(crate) const fn database(&self) -> u64 {
        match self {
            Self::Decoded(Key { database, .. }) | Self::Large(LargeKey { database, .. }) => {
                *database
            }
        }
    }

    pub(crate) fn name(&self) -> &[u8] {
        match self {
            Self::Decoded(key) => &key.name,
            Self::Large(key) => key.entry.key(),
        }
    }

    /// Whether it is the head of a ledger, or another of its keys.
    pub(crate) fn is_of_ledger(&self) -> bool {
        ledger::owner_of(self.name()).is_some()
            || matches!(self, Self::Decoded(Key { value: Value::String(it), .. }) if holdfast_ledger::is_head(it))
    }

    pub(crate) fn decode(self) -> Key {
        match self {
            Self::Decoded(key) => key,
            Self::Large(key) => key.decode(),
        }
    }
}

impl<'e> LargeKey<'e> {
    pub(crate) fn head(self) -> KeyInfo<'e> {
        let kind = match self.entry.value() {
            ValueRef::List(_) => Kind::List,
            ValueRef::Set(_) => Kind::Set,
            ValueRef::Hash(_) => Kind::Hash,
            ValueRef::SortedSet(_) => Kind::Zset,
            _ => Kind::Stream,
        };
        KeyInfo::head(
            self.database,
            self.entry.key(),
            kind,
            self.entry.expires_at_ms(),
        )
    }

    /// As [`Value::len`].
    pub(crate) fn len(self) -> u64 {
        match self.entry.value() {
            ValueRef::Stream(stream) => stream.len(),
            _ => self.shared().length(),
        }
    }

    pub(crate) fn shared(self) -> SharedValue {
        SharedValue::of(self.entry.value())
    }

    pub(crate) fn decode(self) -> Key {
        Key {
            database: self.database,
            name: self.entry.key().to_vec(),
            expires_at_ms: self.entry.expires_at_ms(),
            idle_seconds: None,
            frequency: None,
            is_blessed: self.entry.is_blessed(),
            metadata: Vec::new(),
            value: decode_payload(&payload_of(self.entry.value())),
        }
    }
}

/// Serializes a value as a DUMP payload.
pub(crate) fn payload_of(value: ValueRef<'_>) -> Vec<u8> {
    let mut payload = DumpWriter::new(Compression::None);
    saved::write_value(value, payload.value()).expect("memory takes every write");
    payload.finish()
}

/// Decodes a payload that the engine has written.
pub(crate) fn decode_payload(payload: &[u8]) -> Value {
    let mut builder = ValueBuilder::default();
    restore(payload, &mut builder).expect("what was written is read");
    let mut value = builder.finish().unwrap_or(Value::String(Vec::new()));
    if let Value::Stream(stream) = &mut value {
        // Commands do not record consumers' active times, so these are artifacts of the replay.
        stream.forget_active_times();
    }
    value
}
