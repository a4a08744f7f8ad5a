//! A digest of a key that does not depend on encoding or element order.
//!
//! It omits what differs between servers with equal data: access times of keys and consumers, and a
//! stream's `entries-added`.

use std::hash::Hasher;

use holdfast_engine::digest::of_value;
use holdfast_engine::value::ValueRef;
use holdfast_engine::values::time_series::TimeSeries;
use siphasher::sip128::{Hasher128, SipHasher13};

use super::document;
use super::stream::entries;
use super::value::{Key, Stream, Value};

/// A digest of a key's value, TTL, protection from eviction and module metadata.
#[must_use]
pub fn digest(key: &Key) -> u128 {
    let mut hash = Hash(SipHasher13::new());
    if !key.metadata.is_empty() {
        hash.bytes(&key.metadata);
    }
    if key.is_blessed {
        hash.bytes(b"blessed");
    }
    let value = key.value.clone().in_order();
    hash.bytes(value.type_name().as_bytes());
    hash.bytes(format!("{:?}", key.expires_at_ms).as_bytes());
    match value {
        Value::String(bytes) => hash.bytes(&bytes),
        Value::List(elements) => elements.iter().for_each(|element| hash.bytes(element)),
        Value::Set(members) => {
            for member in members {
                hash.bytes(&member.name);
                hash.0.write_u64(member.expires_at_ms.unwrap_or(u64::MAX));
            }
        }
        Value::Hash(fields) => {
            for field in fields {
                hash.bytes(&field.name);
                hash.bytes(&field.value);
                hash.bytes(format!("{:?}", field.expires_at_ms).as_bytes());
            }
        }
        Value::Zset(members) => {
            for (member, score) in members {
                hash.bytes(&member);
                // Treat -0.0 and 0.0 as equal.
                let score = if score == 0.0 { 0.0 } else { score };
                hash.bytes(&score.to_bits().to_le_bytes());
            }
        }
        Value::Stream(stream) => hash.stream(&stream),
        Value::Module { id, payload } => match TimeSeries::of_module(id, &payload) {
            Ok(Some(series)) => {
                let digest = of_value(ValueRef::TimeSeries(&series));
                hash.bytes(digest.to_string().as_bytes());
            }
            _ => hash.bytes(&document::text_of(&key.value).unwrap_or(payload)),
        },
    }
    hash.0.finish128().as_u128()
}

/// A digest of a key's database and name. At 128 bits, collisions are negligible.
#[must_use]
pub fn name_digest(key: &Key) -> u128 {
    let mut hash = Hash(SipHasher13::new());
    hash.0.write_u64(key.database);
    hash.bytes(&key.name);
    hash.0.finish128().as_u128()
}

struct Hash(SipHasher13);

impl Hash {
    fn bytes(&mut self, bytes: &[u8]) {
        self.0.write_usize(bytes.len());
        self.0.write(bytes);
    }

    fn id(&mut self, id: holdfast_formats::rdb::StreamId) {
        self.0.write_u64(id.ms);
        self.0.write_u64(id.sequence);
    }

    fn stream(&mut self, stream: &Stream) {
        self.id(stream.meta.last_id);
        for entry in entries(stream) {
            self.id(entry.id);
            for (field, value) in &entry.pairs {
                self.bytes(field);
                self.bytes(value);
            }
        }
        let mut groups: Vec<_> = stream.groups.iter().collect();
        groups.sort_unstable_by(|one, other| one.name.cmp(&other.name));
        for group in groups {
            self.bytes(&group.name);
            self.id(group.last_id);
            let mut consumers: Vec<_> = group.consumers.iter().map(|one| &one.name).collect();
            consumers.sort_unstable();
            consumers.iter().for_each(|name| self.bytes(name));
            let nobody = group.nobody();
            for pending in &group.pending {
                self.id(pending.id);
                if Some(pending.consumer) == nobody {
                    self.bytes(b"released");
                }
                self.0.write_u64(pending.deliveries);
                let consumer = group.consumers.get(pending.consumer);
                self.bytes(consumer.map_or(&[], |consumer| &consumer.name));
            }
        }
        if let Some(producers) = &stream.producers {
            self.bytes(producers);
        }
    }
}
