//! A checksum that is the same for a value and for its fragments. The logical digest cannot serve
//! here: that of a stream starts with counters that a file has after the entries.

use holdfast_formats::rdb::StreamId;
use holdfast_formats::{DecimalBuffer, Element};
use twox_hash::XxHash3_64;

use super::SharedValue;
use crate::captured::CapturedValue;
use crate::digest::{self, Digest};
use crate::value::{Value, ValueRef};
use crate::values::direction::Direction;
use crate::values::unordered::Item;

/// Covers what the logical digest of a value covers. It is never stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Checksum {
    elements_count: u64,
    sum: u64,
    /// The digest of all but the elements, which only the last fragment has.
    rest: Digest,
}

impl Checksum {
    /// The checksum of a whole value.
    #[must_use]
    pub fn of(value: &SharedValue) -> Self {
        let mut checksum = Self::default();
        checksum.add(value);
        checksum
    }

    /// Adds the next fragment of a [`super::Splitter`].
    pub fn add(&mut self, fragment: &SharedValue) {
        match &fragment.value {
            CapturedValue::Value(Value::List(list)) => {
                list.iter()
                    .for_each(|it| self.element([self.elements_count], [it]));
            }
            CapturedValue::Value(Value::Stream(stream)) => {
                for entry in stream.range(StreamId::MIN, StreamId::MAX, Direction::Forward) {
                    let strings = entry.pairs().flat_map(<[_; 2]>::from);
                    self.element([entry.id.ms, entry.id.sequence], strings);
                }
                self.rest = digest::of_value(ValueRef::Stream(&stream.without_entries()));
            }
            unordered => {
                unordered.for_each_item(&mut |item| match item.map(|it| Element::Text(it)) {
                    Item::Field(name, value, at_ms) => {
                        self.element(at_ms.map(i64::cast_unsigned), [name, value]);
                    }
                    Item::Member(name, at_ms) => {
                        self.element(at_ms.map(i64::cast_unsigned), [name]);
                    }
                    Item::Scored(name, score) => self.element([score.to_bits()], [name]),
                });
            }
        }
    }

    fn element<'a>(
        &mut self,
        numbers: impl IntoIterator<Item = u64>,
        strings: impl IntoIterator<Item = Element<'a>>,
    ) {
        let (mut hash, mut buffer) = (0u64, DecimalBuffer::new());
        let mut feed = |bytes: &[u8]| hash = XxHash3_64::oneshot_with_seed(hash, bytes);
        numbers.into_iter().for_each(|it| feed(&it.to_le_bytes()));
        for string in strings {
            feed(string.to_bytes(&mut buffer));
        }
        self.elements_count += 1;
        self.sum = self.sum.wrapping_add(hash);
    }
}
