//! Builds a value of a snapshot in the encoding that it was saved in, whatever the thresholds are.
//!
//! The encoding of a hash, set or sorted set decides the order of replies. A table that has shrunk
//! must therefore stay a table, as it does on the nodes that have not restarted.

use holdfast_formats::ListpackRef;
use holdfast_formats::rdb::{Part, Refused, ReleasedEntry, ValueSink};

use super::ValueBuilder;
use crate::value::Value;
use crate::values::encodings::Encodings;

/// A [`ValueBuilder`] for a node's own snapshots.
#[derive(Debug)]
pub struct SnapshotValue<'e> {
    builder: ValueBuilder<'e>,
    /// Whether the value was saved element by element, as tables are.
    is_table: bool,
}

impl<'e> SnapshotValue<'e> {
    /// Creates an empty builder.
    pub const fn new(encodings: &'e Encodings) -> Self {
        Self {
            builder: ValueBuilder::new(encodings),
            is_table: false,
        }
    }

    /// The value, or `None` if there were no parts or they do not form a valid value.
    pub fn finish(self) -> Option<Value> {
        let encodings = self.builder.encodings;
        let mut value = self.builder.finish()?;
        // A listpack that not every server could read is also saved element by element.
        let was_table = |block: ListpackRef<'_>| self.is_table && !block.is_disputed();
        match &mut value {
            Value::Hash(hash) if hash.as_ref().as_listpack().is_some_and(was_table) => {
                hash.convert(encodings.seed);
            }
            Value::SortedSet(set) if set.as_ref().as_listpack().is_some_and(was_table) => {
                set.make_indexed(encodings);
            }
            Value::Set(set) if self.is_table && set.as_ref().as_intset().is_some() => {
                set.convert(encodings.seed);
            }
            _ => {}
        }
        Some(value)
    }
}

impl ValueSink for SnapshotValue<'_> {
    fn part(&mut self, part: Part<'_>) -> Result<(), Refused> {
        match part {
            Part::HashStart { .. } | Part::SetStart { .. } | Part::ZsetStart { .. } => {
                self.is_table = true;
                self.builder.part(part)
            }
            Part::HashPacked(_) | Part::SetIntset(_) | Part::ZsetPacked(_) => {
                let unlimited = Encodings {
                    hash_max_listpack_entries: usize::MAX,
                    set_max_intset_entries: usize::MAX,
                    zset_max_listpack_entries: usize::MAX,
                    ..*self.builder.encodings
                };
                self.builder.add(part, &unlimited)
            }
            _ => self.builder.part(part),
        }
    }

    fn released(&mut self, entries: &[ReleasedEntry]) -> bool {
        self.builder.released(entries)
    }
}
