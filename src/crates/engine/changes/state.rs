//! The state of a key before or after a change. Its value is copied as the fields of a stream entry,
//! into one buffer that all pending changes share.

use crate::keyspace::Entry;
use crate::number::DecimalBuffer;
use crate::value::ValueRef;
use crate::values::json::{Layout, Printer};
use crate::values::string::IntegerText;

/// About what the name and the framing of one field add to an entry in the log.
const FIELD_OVERHEAD_BYTES: usize = 20;

/// A key that exists.
#[derive(Clone, Copy, Debug)]
pub(super) struct State {
    pub(super) type_name: &'static str,
    pub(super) expires_at_ms: Option<i64>,
    /// Names and values in turn. `None` if the value is omitted, or if no rule asks for it.
    pub(super) fields: Option<Span>,
}

/// Consecutive positions in [`Words`].
#[derive(Clone, Copy, Debug)]
pub(super) struct Span {
    start: usize,
    end: usize,
}

/// A list of byte strings.
#[derive(Debug, Default)]
pub(super) struct Words {
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl Words {
    pub(super) const fn len(&self) -> usize {
        self.ends.len()
    }

    pub(super) const fn allocated_bytes(&self) -> usize {
        self.bytes.capacity() + self.ends.capacity() * size_of::<usize>()
    }

    /// Adds a word and returns its position.
    pub(super) fn push(&mut self, word: &[u8]) -> usize {
        self.bytes.extend_from_slice(word);
        self.ends.push(self.bytes.len());
        self.ends.len() - 1
    }

    pub(super) fn get(&self, at: usize) -> &[u8] {
        &self.bytes[self.offset(at)..self.ends[at]]
    }

    pub(super) fn within(&self, span: Span) -> impl Iterator<Item = &[u8]> {
        (span.start..span.end).map(|at| self.get(at))
    }

    /// About the size of these fields in the log.
    pub(super) fn logged_bytes(&self, Span { start, end }: Span) -> usize {
        self.offset(end) - self.offset(start) + (end - start) / 2 * FIELD_OVERHEAD_BYTES
    }

    pub(super) fn truncate(&mut self, len: usize) {
        self.bytes.truncate(self.offset(len));
        self.ends.truncate(len);
    }

    fn offset(&self, at: usize) -> usize {
        at.checked_sub(1).map_or(0, |before| self.ends[before])
    }

    /// The state of a key. With a `label`, a value of up to `bytes_max` is copied under that name.
    pub(super) fn push_state(
        &mut self,
        found: Option<&Entry>,
        label: Option<&[u8]>,
        bytes_max: usize,
    ) -> Option<State> {
        let entry = found?;
        let (value, start) = (entry.value(), self.len());
        // A write to a hash whose fields have all expired keeps the empty key for a moment.
        if matches!(value, ValueRef::Hash(hash) if hash.is_empty()) {
            return None;
        }
        let copied = label.and_then(|label| self.push_value(value, label, bytes_max));
        if copied.is_none() {
            self.truncate(start);
        }
        let end = self.len();
        Some(State {
            type_name: value.type_name(),
            expires_at_ms: entry.expires_at_ms(),
            fields: copied.map(|()| Span { start, end }),
        })
    }

    fn push_value(&mut self, value: ValueRef<'_>, label: &[u8], bytes_max: usize) -> Option<()> {
        match value {
            ValueRef::String(string) if string.len() <= bytes_max => {
                self.push(label);
                self.push(string.bytes(&mut IntegerText::default()));
            }
            ValueRef::Json(document) => {
                let mut printer = Printer::new(Layout::default(), bytes_max);
                document.print(&mut printer).ok()?;
                self.push(label);
                self.push(&printer.finish());
            }
            ValueRef::Hash(hash) if hash.len() <= bytes_max => {
                let (mut room_bytes, mut text) = (bytes_max, DecimalBuffer::new());
                for (name, value) in hash.iter() {
                    room_bytes = room_bytes.checked_sub(name.bytes_len() + value.bytes_len())?;
                    self.bytes.extend_from_slice(label);
                    self.bytes.push(b':');
                    self.push(name.to_bytes(&mut text));
                    self.push(value.to_bytes(&mut text));
                }
            }
            _ => return None,
        }
        Some(())
    }
}

/// About what a value would add to an entry in the log, without copying it.
pub(super) fn estimated_bytes(value: ValueRef<'_>, bytes_max: usize) -> usize {
    match value {
        ValueRef::String(string) if string.len() <= bytes_max => string.len(),
        ValueRef::Json(document) => document.tree_bytes().min(bytes_max),
        ValueRef::Hash(hash) if hash.len() <= bytes_max => {
            hash.allocated_bytes().min(bytes_max) + hash.len() * FIELD_OVERHEAD_BYTES
        }
        _ => 0,
    }
}
