//! The aggregator state of a compaction rule's open bucket. The saved fields depend on the
//! aggregator and the version (the module's `src/compaction.c`):
//!
//! ```text
//! avg                 D sum, D samples, [4] U 1 if the sum overflowed and now holds the mean
//! min, max, range     D largest, D smallest, before [6] S of one byte
//! std.p … var.s       D sum, D sum of squares, U samples
//! first               D value, [3] U 1 if there is none yet
//! sum, count, last    D value, in [3] to [6] U 1 if there is none yet
//! twa [7]             D area, U last time, D last value, U start and U end of the bucket,
//!                     U start and U end of the area, U 1 if no sample came before the bucket,
//!                     U samples, U 0
//! twa [6]             D, D, U, D, U, U, D, U, U, U 1 if no sample came before the bucket, U,
//!                     U samples, D, D, U
//! ```

use super::super::module_values::{ModuleReader, ModuleWriter};
use super::SeriesSample;

/// The state of an aggregator. Fields that it does not save keep their empty-bucket values, except
/// for `count`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct SeriesMemory {
    /// The bucket's sample count. `None` if it is not saved, or includes samples before the bucket.
    pub count: Option<u64>,
    /// The sum of the values.
    pub sum: f64,
    /// The sum of their squares.
    pub squares: f64,
    /// The smallest value.
    pub min: f64,
    /// The largest value.
    pub max: f64,
    /// The first value.
    pub first: f64,
    /// The last sample.
    pub last: SeriesSample,
    /// The additional state of the time-weighted average (`twa`).
    pub line: SeriesLine,
}

/// The state of a time-weighted average, which integrates the line through the samples.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct SeriesLine {
    /// The area under the line so far.
    pub area: f64,
    /// Where the area starts: at the bucket's start, or at its first sample if none precedes it.
    pub from_ms: u64,
    /// Where the bucket ends.
    pub bucket_end_ms: u64,
    /// Whether a sample came before the bucket.
    pub has_before: bool,
}

impl Default for SeriesMemory {
    /// The state of an empty bucket.
    fn default() -> Self {
        Self {
            count: Some(0),
            sum: 0.0,
            squares: 0.0,
            min: f64::MAX,
            max: f64::MIN,
            first: 0.0,
            last: SeriesSample::default(),
            line: SeriesLine::default(),
        }
    }
}

impl SeriesMemory {
    pub(super) fn read(
        aggregator: &str,
        version: u16,
        values: &mut ModuleReader<'_>,
    ) -> Option<Self> {
        let mut memory = Self {
            count: None,
            ..Self::default()
        };
        match aggregator {
            "avg" => {
                memory.sum = values.double()?;
                memory.count = whole(values.double()?);
                if version >= 4 {
                    values.unsigned()?;
                }
            }
            "min" | "max" | "range" => {
                memory.max = values.double()?;
                memory.min = values.double()?;
                if version < 6 {
                    values.string()?;
                }
            }
            "std.p" | "std.s" | "var.p" | "var.s" => {
                memory.sum = values.double()?;
                memory.squares = values.double()?;
                memory.count = Some(values.unsigned()?);
            }
            "twa" if version < 7 => memory.read_early_line(values)?,
            "twa" => memory.read_line(values)?,
            _ => {
                let value = values.double()?;
                match aggregator {
                    "sum" => memory.sum = value,
                    "count" => memory.count = whole(value),
                    "first" => memory.first = value,
                    _ => memory.last.value = value,
                }
                if (3..7).contains(&version) || version >= 7 && aggregator == "first" {
                    values.unsigned()?;
                }
            }
        }
        Some(memory)
    }

    fn read_early_line(&mut self, values: &mut ModuleReader<'_>) -> Option<()> {
        for is_double in [true, true, false, true, false, false, true, false, false] {
            if is_double {
                values.double()?;
            } else {
                values.unsigned()?;
            }
        }
        self.line.has_before = values.unsigned()? == 0;
        values.unsigned()?;
        let count = values.unsigned()?;
        self.count = (!self.line.has_before).then_some(count);
        values.double()?;
        values.double()?;
        values.unsigned()?;
        Some(())
    }

    fn read_line(&mut self, values: &mut ModuleReader<'_>) -> Option<()> {
        self.line.area = values.double()?;
        self.last.ms = values.unsigned()?;
        self.last.value = values.double()?;
        values.unsigned()?;
        self.line.bucket_end_ms = values.unsigned()?;
        self.line.from_ms = values.unsigned()?;
        values.unsigned()?;
        self.line.has_before = values.unsigned()? == 0;
        let count = values.unsigned()?;
        self.count = (!self.line.has_before).then_some(count);
        values.unsigned()?;
        Some(())
    }

    /// Writes the state in the layout of versions 7 and 8.
    pub(super) fn write(&self, aggregator: &str, bucket_ms: u64, values: &mut ModuleWriter) {
        let count = self.count.unwrap_or(0);
        match aggregator {
            "avg" => {
                values.double(self.sum);
                values.double(real(count));
                values.unsigned(0);
            }
            "min" | "max" | "range" => {
                values.double(self.max);
                values.double(self.min);
            }
            "std.p" | "std.s" | "var.p" | "var.s" => {
                values.double(self.sum);
                values.double(self.squares);
                values.unsigned(count);
            }
            "twa" => {
                values.double(self.line.area);
                values.unsigned(self.last.ms);
                values.double(self.last.value);
                values.unsigned(bucket_ms);
                values.unsigned(self.line.bucket_end_ms);
                values.unsigned(self.line.from_ms);
                values.unsigned(self.last.ms);
                values.unsigned(u64::from(!self.line.has_before));
                values.unsigned(count);
                values.unsigned(0);
            }
            "first" => {
                values.double(self.first);
                values.unsigned(u64::from(count == 0));
            }
            "sum" => values.double(self.sum),
            "count" => values.double(real(count)),
            _ => values.double(self.last.value),
        }
    }
}

/// Converts a sample count that is stored as a double.
#[expect(
    clippy::as_conversions,
    reason = "counts are far below 2^53; what is no count becomes one that no series has"
)]
fn whole(count: f64) -> Option<u64> {
    (count >= 0.0).then_some(count as u64)
}

/// Converts a sample count to a double.
#[expect(clippy::as_conversions, reason = "counts are far below 2^53")]
const fn real(count: u64) -> f64 {
    count as f64
}
