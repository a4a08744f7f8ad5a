//! `ProducerState`: a stream's idempotent producer state, as encoded at the end of RDB types 26 and
//! 27 and in `Part::StreamProducers`.

use std::io::Read;
use std::ops::RangeInclusive;

use super::input::Input;
use super::output::{put_length, put_plain_string};
use super::part::StreamId;
use crate::error::FormatError;

/// A producer's idempotent ids, oldest first, each with the id of the entry that it added.
pub type ProducerIds = Vec<(Vec<u8>, StreamId)>;

/// The state by which a stream recognizes a repeated XADD.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducerState {
    /// For how long an idempotent id is remembered.
    pub duration_seconds: u64,
    /// How many ids are remembered for each producer.
    pub ids_max: u64,
    /// The producers by name.
    pub producers: Vec<(Vec<u8>, ProducerIds)>,
    /// How many ids were ever recorded.
    pub added_count: u64,
    /// How many repetitions were ever recognized.
    pub duplicates_count: u64,
}

impl Default for ProducerState {
    /// The state of a stream that has never had a producer or a setting.
    fn default() -> Self {
        Self {
            duration_seconds: 100,
            ids_max: 100,
            producers: Vec::new(),
            added_count: 0,
            duplicates_count: 0,
        }
    }
}

impl ProducerState {
    /// The values that Redis accepts for `duration_seconds`.
    pub const DURATIONS: RangeInclusive<u64> = 1..=86_400;
    /// The values that Redis accepts for `ids_max`.
    pub const SIZES: RangeInclusive<u64> = 1..=10_000;

    /// Whether both settings are in range. Redis refuses the whole file otherwise.
    #[must_use]
    pub fn has_valid_settings(&self) -> bool {
        Self::DURATIONS.contains(&self.duration_seconds) && Self::SIZES.contains(&self.ids_max)
    }

    /// Decodes the state. `None` if the bytes are malformed.
    #[must_use]
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        let input = &mut Input::new(bytes, u64::try_from(bytes.len()).ok());
        let state = Self::read(input).ok()?;
        input.at_end().ok()?.then_some(state)
    }

    pub(super) fn read<R: Read>(input: &mut Input<R>) -> Result<Self, FormatError> {
        let (duration_seconds, ids_max) = (input.length()?, input.length()?);
        let mut producers = Vec::new();
        for _ in 0..input.length()? {
            let (name, mut ids) = (input.owned_string()?, Vec::new());
            for _ in 0..input.length()? {
                let (text, ms, sequence) =
                    (input.owned_string()?, input.length()?, input.length()?);
                ids.push((text, StreamId { ms, sequence }));
            }
            producers.push((name, ids));
        }
        Ok(Self {
            duration_seconds,
            ids_max,
            producers,
            added_count: input.length()?,
            duplicates_count: input.length()?,
        })
    }

    /// Encodes the state.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let length = |count: usize| u64::try_from(count).unwrap_or(u64::MAX);
        let mut bytes = Vec::new();
        put_length(&mut bytes, self.duration_seconds);
        put_length(&mut bytes, self.ids_max);
        put_length(&mut bytes, length(self.producers.len()));
        for (name, ids) in &self.producers {
            put_plain_string(&mut bytes, name);
            put_length(&mut bytes, length(ids.len()));
            for (text, id) in ids {
                put_plain_string(&mut bytes, text);
                put_length(&mut bytes, id.ms);
                put_length(&mut bytes, id.sequence);
            }
        }
        put_length(&mut bytes, self.added_count);
        put_length(&mut bytes, self.duplicates_count);
        bytes
    }
}
