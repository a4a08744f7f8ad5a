//! Point-in-time copies of keys, for another thread to serialize. `keyspace/capture.rs` creates
//! them on the core thread for the snapshot writer. MIGRATE uses them for the keys that it sends.
//!
//! Later changes to the keyspace do not affect a copy. Capturing one key copies at most a string or
//! a packed block, or increments a reference count for each shared part of a large collection.

mod large;
mod piece;

use std::io::{self, Write};
use std::ops::Range;

use holdfast_formats::rdb::{Compression, DumpWriter, RdbWriter, ValueWriter};

pub(crate) use large::LargeKey;
pub use piece::Piece;

use crate::clock::Now;
use crate::digest::streamed::{Digests, ItemSums};
use crate::digest::{self, Digest};
use crate::keyspace::loans::Loan;
use crate::keyspace::{DatabaseIndex, Entry, Keyspace, Usage};
use crate::options::{Compatibility, DumpFormat};
use crate::saved::{self, Beyond};
use crate::value::{Value, ValueRef};
use crate::values::sorted_set::SharedElements;
use crate::values::string::{IntegerText, StringRef};
use crate::values::unordered::{Item, Kind, Unordered, Visitor};

/// The fixed overhead per key, used to bound the memory of queued keys.
const KEY_BYTES: usize = size_of::<Captured>();

/// The maximum capacity of each buffer that is kept for reuse.
const KEPT_BYTES_MAX: usize = 1 << 20;

/// A buffer of captured keys.
#[derive(Debug, Default)]
pub struct CapturedKeys {
    /// Keys, and the values that are strings.
    bytes: Vec<u8>,
    keys: Vec<Captured>,
    /// The size of the values that are not in `bytes`, including shared parts, unless they have a loan.
    values_bytes: usize,
    loans: Vec<Loan>,
    /// Selects the format of DUMP payloads.
    compatibility: Compatibility,
    dump_format: DumpFormat,
}

#[derive(Debug)]
struct Captured {
    database: DatabaseIndex,
    key: Range<usize>,
    value: CapturedValue,
    expires_at_ms: Option<i64>,
    usage: Usage,
}

#[derive(Clone, Debug)]
pub(crate) enum CapturedValue {
    /// A string, in `CapturedKeys::bytes`.
    String(Range<usize>),
    /// A collection. Its large parts are shared with the live value.
    Value(Value),
    /// A large sorted set.
    Elements(SharedElements),
}

impl CapturedValue {
    /// A copy that shares the large parts of a collection.
    pub(crate) fn shared(value: ValueRef<'_>) -> Self {
        match value {
            ValueRef::SortedSet(set) => match set.shared_elements() {
                Some(elements) => Self::Elements(elements),
                None => Self::Value(Value::SortedSet(set.to_value())),
            },
            ValueRef::Hash(hash) => Self::Value(Value::Hash(hash.to_captured())),
            ValueRef::Set(set) => Self::Value(Value::Set(set.to_captured())),
            other => Self::Value(other.to_value()),
        }
    }

    /// Visits the items of a hash, set or sorted set.
    pub(crate) fn for_each_item(&self, visit: Visitor<'_>) {
        match self {
            Self::String(_) => {}
            Self::Value(value) => Unordered::of(value.as_ref())
                .into_iter()
                .for_each(|it| it.for_each(visit)),
            Self::Elements(elements) => elements
                .iter()
                .for_each(|it| visit(Item::Scored(it.0, it.1))),
        }
    }
}

/// A borrowed view of one captured key.
#[derive(Clone, Copy, Debug)]
pub struct CapturedKey<'a> {
    bytes: &'a [u8],
    captured: &'a Captured,
    compatibility: Compatibility,
    dump_format: DumpFormat,
}

impl CapturedKeys {
    /// Captures the named keys, skipping missing and expired ones. They are for another server, so the
    /// TTLs of their fields are in wall time.
    #[must_use]
    pub fn of(keyspace: &Keyspace, database: DatabaseIndex, names: &[&[u8]]) -> Self {
        let mut captured = Self {
            compatibility: keyspace.options.compatibility,
            dump_format: keyspace.options.dump_format,
            ..Self::default()
        };
        for name in names {
            let entry = keyspace.stored(database, keyspace.key(name));
            if let Some(entry) = entry.filter(|entry| !entry.is_expired(keyspace.now_ms())) {
                captured.take(database, entry, keyspace.access.usage(entry));
                let Now { log_ms, clock } = keyspace.now();
                if clock.differs_at(log_ms)
                    && let Some(shown) = entry.value().with_deadlines(|at| clock.shown_deadline(at))
                    && let Some(last) = captured.keys.last_mut()
                {
                    last.value = CapturedValue::Value(shown);
                }
            }
        }
        captured
    }

    /// Captures the current state of a key.
    pub(crate) fn take(&mut self, database: DatabaseIndex, entry: &Entry, usage: Usage) {
        self.take_with(database, entry, usage, None);
    }

    /// Like [`Self::take`]. With a loan, the keyspace accounts for the value's memory.
    pub(crate) fn take_with(
        &mut self,
        database: DatabaseIndex,
        entry: &Entry,
        usage: Usage,
        loan: Option<Loan>,
    ) {
        let key = self.keep(entry.key());
        let value = match entry.value() {
            ValueRef::String(string) => {
                CapturedValue::String(self.keep(string.bytes(&mut IntegerText::default())))
            }
            other => CapturedValue::shared(other),
        };
        if let Some(loan) = loan {
            self.loans.push(loan);
        } else if !matches!(value, CapturedValue::String(_)) {
            self.values_bytes += entry.value().allocated_bytes();
        }
        self.keys.push(Captured {
            database,
            key,
            value,
            expires_at_ms: entry.expires_at_ms(),
            usage,
        });
    }

    /// Clears the buffers for reuse, so the core thread need not allocate or free them during a
    /// capture. Oversized buffers are dropped.
    #[must_use]
    pub fn emptied(mut self) -> Self {
        if self.bytes.capacity() > KEPT_BYTES_MAX
            || self.keys.capacity() * KEY_BYTES > KEPT_BYTES_MAX
        {
            return Self::default();
        }
        self.bytes.clear();
        self.keys.clear();
        self.loans.clear();
        self.values_bytes = 0;
        self
    }

    fn keep(&mut self, bytes: &[u8]) -> Range<usize> {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(bytes);
        start..self.bytes.len()
    }

    /// How many keys there are.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.keys.len()
    }

    /// Whether there are no keys.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// The approximate memory held, including shared values and unused capacity. For a snapshot's large
    /// lists and streams, see [`Keyspace::unshared_bytes`].
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes.capacity() + self.keys.capacity() * KEY_BYTES + self.values_bytes
    }

    /// The keys, in capture order.
    pub fn iter(&self) -> impl Iterator<Item = CapturedKey<'_>> {
        self.keys.iter().map(|captured| CapturedKey {
            bytes: &self.bytes,
            captured,
            compatibility: self.compatibility,
            dump_format: self.dump_format,
        })
    }
}

impl<'a> CapturedKey<'a> {
    /// Its database.
    #[must_use]
    pub const fn database(&self) -> DatabaseIndex {
        self.captured.database
    }

    /// Its name.
    #[must_use]
    pub fn key(&self) -> &'a [u8] {
        self.range(&self.captured.key)
    }

    /// When it expires, in milliseconds since 1970.
    #[must_use]
    pub const fn expires_at_ms(&self) -> Option<i64> {
        self.captured.expires_at_ms
    }

    /// Its LRU or LFU data.
    #[must_use]
    pub const fn usage(&self) -> Usage {
        self.captured.usage
    }

    fn range(&self, range: &Range<usize>) -> &'a [u8] {
        let found = self.bytes.get(range.clone());
        found.expect("the range was made when the bytes were kept")
    }

    /// The feature of its value that Redis 7.0 does not support, if any.
    #[must_use]
    pub fn beyond_stock(&self) -> Option<Beyond> {
        match &self.captured.value {
            CapturedValue::Value(value) => saved::beyond_stock(value.as_ref()),
            CapturedValue::String(_) | CapturedValue::Elements(_) => None,
        }
    }

    /// Writes the key prefix, which holds the data that Redis 7.0's format cannot represent.
    ///
    /// # Errors
    /// Writing to the underlying stream fails.
    pub fn write_before<W: Write>(&self, writer: &mut RdbWriter<W>) -> io::Result<()> {
        match &self.captured.value {
            CapturedValue::Value(value) => saved::write_key_prefix(value.as_ref(), writer),
            CapturedValue::String(_) | CapturedValue::Elements(_) => Ok(()),
        }
    }

    /// Writes its value.
    ///
    /// # Errors
    /// Writing to the underlying stream fails.
    pub fn write<W: Write>(&self, mut writer: ValueWriter<'_, W>) -> io::Result<()> {
        match &self.captured.value {
            CapturedValue::String(range) => writer.string(self.range(range))?,
            CapturedValue::Value(value) => return saved::write_stock_value(value.as_ref(), writer),
            CapturedValue::Elements(elements) => {
                writer.zset_pairs(elements.len())?;
                for (member, score) in elements.descending() {
                    writer.scored(member, score)?;
                }
            }
        }
        writer.finish();
        Ok(())
    }

    /// The DUMP payload, including hash field TTLs.
    #[must_use]
    pub fn payload(&self, compression: Compression) -> Vec<u8> {
        let mut writer = DumpWriter::new(compression);
        let written = match &self.captured.value {
            CapturedValue::Value(value) => saved::write_dumped_value_as(
                self.compatibility,
                self.dump_format,
                self.key(),
                value.as_ref(),
                writer.value(),
            ),
            CapturedValue::String(_) | CapturedValue::Elements(_) => self.write(writer.value()),
        };
        written.expect("writing to memory does not fail");
        writer.finish()
    }

    /// Its value, if that is a string.
    pub(crate) fn string(&self) -> Option<&[u8]> {
        match &self.captured.value {
            CapturedValue::String(range) => Some(self.range(range)),
            CapturedValue::Value(_) | CapturedValue::Elements(_) => None,
        }
    }

    /// A payload from which RESTORE makes the same value. Unlike DUMP's, it keeps the compaction
    /// rules of a time series, and only Holdfast can read it.
    pub(crate) fn exact_payload(&self) -> Vec<u8> {
        let CapturedValue::Value(value) = &self.captured.value else {
            return self.payload(Compression::None);
        };
        let mut writer = DumpWriter::new(Compression::None);
        let written = saved::write_value(value.as_ref(), writer.value());
        written.expect("writing to memory does not fail");
        writer.finish()
    }

    /// The digest of the key at the time of the capture.
    #[must_use]
    pub fn digest(&self) -> Digest {
        self.digests().logical
    }

    /// Like [`Self::digest`], with the digest that verifies a file.
    #[must_use]
    pub fn digests(&self) -> Digests {
        let value = match &self.captured.value {
            CapturedValue::String(range) => {
                Digests::of_value(ValueRef::String(StringRef::Whole(self.range(range))))
            }
            CapturedValue::Value(value) => Digests::of_value(value.as_ref()),
            elements @ CapturedValue::Elements(_) => {
                let mut sums = ItemSums::new(Kind::SortedSet);
                elements.for_each_item(&mut |item| sums.add(item));
                sums.finish()
            }
        };
        value.map(|it| digest::of_key(self.database(), self.key(), self.expires_at_ms(), it))
    }
}

#[cfg(test)]
pub(crate) mod tests;
