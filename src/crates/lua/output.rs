//! A bounded buffer for everything that Rust code serializes for a script.
//!
//! Writes never fail. One that would exceed the memory limit is dropped and marks the buffer as
//! overflowed, so callers check once per value.

use std::collections::HashMap;
use std::ops::Range;

use crate::ffi::{Frame, Table};
use crate::native::{NativeError, Returned, Value, text};

/// The error for a string that would exceed the memory limit.
pub(crate) const TOO_LARGE: &str = "resulting string too large for holdfast-script-memory-max";

/// Tables are cached only once the output is this large, so small values pay nothing.
const CACHE_FROM_BYTES: usize = 64 << 10;
/// A table with a shorter encoding is not worth a cache entry.
const CACHED_BYTES_MIN: usize = 256;
const CACHED_TABLES_MAX: usize = 1 << 18;
/// The first capacity. It holds a typical job or session.
const FIRST_BYTES: usize = 256;

/// Serialized bytes, up to the memory limit.
pub(crate) struct Output {
    bytes: Vec<u8>,
    bytes_max: usize,
    has_overflowed: bool,
    /// Where each table was encoded, by address and nesting depth. A few shared tables can expand
    /// exponentially. Copying their encoding reaches the limit quickly; walking them takes minutes.
    tables: HashMap<(usize, usize), Range<usize>>,
}

impl Output {
    pub(crate) fn new(frame: &Frame<'_>) -> Self {
        Self {
            bytes: Vec::new(),
            bytes_max: frame
                .buffer_bytes_max()
                .saturating_sub(frame.mailbox.held_bytes.get()),
            has_overflowed: false,
            tables: HashMap::new(),
        }
    }

    pub(crate) fn push(&mut self, byte: u8) {
        if self.reserve(1) {
            self.bytes.push(byte);
        }
    }

    pub(crate) fn put(&mut self, bytes: &[u8]) {
        if self.reserve(bytes.len()) {
            self.bytes.extend_from_slice(bytes);
        }
    }

    pub(crate) const fn len(&self) -> usize {
        self.bytes.len()
    }

    /// The contents, unless a write was dropped.
    pub(crate) fn bytes(&self) -> Result<&[u8], NativeError> {
        self.check().map(|()| self.bytes.as_slice())
    }

    /// Fails if a write was dropped.
    pub(crate) fn check(&self) -> Result<(), NativeError> {
        if self.has_overflowed {
            return text(TOO_LARGE);
        }
        Ok(())
    }

    /// Pushes the contents as a Lua string.
    pub(crate) fn finish(self, frame: &Frame<'_>) -> Returned {
        frame.push(Value::String(self.bytes()?))
    }

    /// Runs script code, whose buffers share the limit with this one.
    pub(crate) fn hold<R>(&self, frame: &Frame<'_>, run: impl FnOnce() -> R) -> R {
        let held_bytes = &frame.mailbox.held_bytes;
        let before = held_bytes.replace(held_bytes.get() + self.len());
        let result = run();
        held_bytes.set(before);
        result
    }

    /// Appends the cached encoding of `table` and returns `None`. If there is none, returns the
    /// current offset: the caller encodes the table and passes the offset to [`Self::end_table`].
    pub(crate) fn begin_table(&mut self, table: Table<'_>, depth: usize) -> Option<usize> {
        if !self.tables.is_empty()
            && let Some(range) = self.tables.get(&(table.address(), depth))
        {
            let range = range.clone();
            if self.reserve(range.len()) {
                self.bytes.extend_from_within(range);
            }
            return None;
        }
        Some(self.len())
    }

    /// Records that the bytes from `start` on encode `table`.
    pub(crate) fn end_table(&mut self, table: Table<'_>, depth: usize, start: usize) {
        let end = self.len();
        if end >= CACHE_FROM_BYTES
            && end - start >= CACHED_BYTES_MIN
            && self.tables.len() < CACHED_TABLES_MAX
        {
            let key = (table.address(), depth);
            self.tables.insert(key, start..end);
        }
    }

    /// Makes room for `count` more bytes, if the limit allows it.
    #[inline]
    fn reserve(&mut self, count: usize) -> bool {
        // The capacity never exceeds the limit.
        let fits = count <= self.bytes.capacity() - self.len();
        fits && !self.has_overflowed || self.grow(count)
    }

    #[cold]
    fn grow(&mut self, count: usize) -> bool {
        self.has_overflowed |= count > self.bytes_max - self.len();
        if self.has_overflowed {
            return false;
        }
        // `Vec` would double its capacity past the limit.
        let doubled = self.bytes.capacity().saturating_mul(2).max(FIRST_BYTES);
        let capacity = doubled.clamp(self.len() + count, self.bytes_max);
        self.bytes.reserve_exact(capacity - self.len());
        true
    }
}
