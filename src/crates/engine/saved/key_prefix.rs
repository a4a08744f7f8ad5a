//! The auxiliary fields that precede a key in a snapshot. They hold what Redis 7.0's format cannot
//! represent: the TTLs of hash fields and set members, and the newer stream state.

use std::collections::BTreeMap;
use std::io::{self, Write};

use holdfast_formats::rdb::{RdbWriter, Refused, StreamLayout};

use super::field_deadlines::{ArrivingDeadlines, FIELD_DEADLINES, write_field_deadlines};
use super::streams::{self, STREAM_STATE, StreamState};
use crate::hashing::HashSeed;
use crate::value::{Value, ValueRef};

/// Writes the fields that a value needs before its key.
///
/// # Errors
/// Writing to the underlying stream fails.
pub fn write_key_prefix<W: Write>(
    value: ValueRef<'_>,
    writer: &mut RdbWriter<W>,
) -> io::Result<()> {
    match value {
        ValueRef::Stream(stream) => streams::write_state(stream, writer),
        _ => write_field_deadlines(value, writer),
    }
}

/// The fields that were read since the last key.
#[derive(Debug, Default)]
pub struct KeyPrefix {
    deadlines: ArrivingDeadlines,
    stream_state: Vec<u8>,
}

impl KeyPrefix {
    /// Whether a field of this name belongs to the next key.
    #[must_use]
    pub fn has_field(name: &[u8]) -> bool {
        name == FIELD_DEADLINES || name == STREAM_STATE
    }

    /// Buffers a field that [`Self::has_field`] accepts.
    pub fn take(&mut self, name: &[u8], value: Vec<u8>) {
        match name {
            STREAM_STATE => self.stream_state.extend(value),
            _ => self.deadlines.take(value),
        }
    }

    /// Translates the field TTLs of the next key.
    pub fn translate_deadlines(&mut self, translate: impl Fn(i64) -> i64) {
        self.deadlines.translate(translate);
    }

    /// Removes the field TTLs of the next key.
    pub fn split_off_deadlines(&mut self) -> ArrivingDeadlines {
        std::mem::take(&mut self.deadlines)
    }

    /// The oldest layout that holds all of the next key, if that is a stream.
    #[must_use]
    pub fn stream_layout(&self) -> StreamLayout {
        StreamState::parse(&self.stream_state).map_or(StreamLayout::Two, |state| state.layout())
    }

    /// Removes the TTLs of hash fields, for a caller that never has the whole hash.
    pub(crate) fn take_deadlines(&mut self) -> Result<BTreeMap<Box<[u8]>, i64>, Refused> {
        self.deadlines.take_by_field()
    }

    /// Applies the buffered fields to the value of the following key.
    ///
    /// # Errors
    /// The fields are malformed or do not match the value.
    pub fn give(&mut self, value: &mut Value, seed: HashSeed) -> Result<(), Refused> {
        self.deadlines.give(value, seed)?;
        if self.stream_state.is_empty() {
            return Ok(());
        }
        let state = StreamState::parse(&std::mem::take(&mut self.stream_state));
        match (state, value) {
            (Some(state), Value::Stream(stream)) => state.give(stream),
            (None, _) => Err(Refused("truncated stream state")),
            _ => Err(Refused("stream state before a value that is not a stream")),
        }
    }
}
