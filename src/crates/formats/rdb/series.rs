//! The RDB encoding of RedisTimeSeries: module type `TSDB-TYPE`, versions 0 to 9. The engine and
//! the doctor use it to decode `Part::Module` and to encode payloads for `ValueWriter::module`.
//!
//! The layout follows the module's public source (RedisTimeSeries: `src/rdb.c`, `compaction.c`,
//! `chunk.c`, `compressed_chunk.c`), and was tested with releases 1.0 to 8.6. `U` is an unsigned
//! integer, `D` a double, `S` a string. A number in brackets is the version that added a field:
//!
//! ```text
//! series  S key, U retention, U chunk size in bytes (in samples before [2]),
//!         [1] U 1 if not compressed, [2] U last time, D last value, U samples,
//!         [3] U duplicate policy, [2] U 1 and S source or U 0, [8] U ignored ms,
//!         D ignored difference, U labels, each S name, S value, U rules, each as below, U chunks,
//!         each as in `chunk`; before [2]: U samples, each U time, D value
//! rule    S destination, U duration, [6] U alignment, U aggregator,
//!         [1] U start of the bucket that is being filled or 2^64-1,
//!         [9] U 1 if it has a sample that is a number, and the aggregator state (`memory`)
//! ```
//!
//! Release 1.4.4 wrote version 2 without the source key. Input is untrusted: a series is either
//! read completely or rejected with a reason, and its timestamps must strictly increase.

mod bits;
mod chunk;
mod memory;
mod packed;
mod reading;
mod writing;

pub use memory::{SeriesLine, SeriesMemory};
pub use reading::SeriesReader;
pub use writing::{SeriesTotals, SeriesWriter};

use super::part::Refused;

/// The newest version that is read.
pub(super) const VERSION_MAX: u16 = 9;

/// The duplicate policies. Their stored codes start at 1; 0 means the server's default.
const DUPLICATES: [&str; 6] = ["block", "last", "first", "min", "max", "sum"];

/// The aggregators. Their stored codes start at 1.
const AGGREGATORS: [&str; 13] = [
    "min", "max", "sum", "avg", "count", "first", "last", "range", "std.p", "std.s", "var.p",
    "var.s", "twa",
];

/// The error for a truncated or malformed series.
const BROKEN: Refused = Refused("a truncated or malformed time series");

/// A timestamp and its value.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct SeriesSample {
    /// Milliseconds since 1970.
    pub ms: u64,
    /// The value.
    pub value: f64,
}

/// A series' settings, labels and compaction rules.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SeriesHead {
    /// The maximum age of a sample, relative to the latest one. 0 keeps all samples.
    pub retention_ms: u64,
    /// The chunk size in bytes.
    pub chunk_bytes: u64,
    /// Whether samples are compressed.
    pub is_compressed: bool,
    /// The name of the duplicate policy, or `None` for the server's default.
    pub duplicates: Option<&'static str>,
    /// The IGNORE time threshold. A sample within both thresholds of the last one is dropped.
    pub ignored_ms: u64,
    /// The IGNORE value threshold; see `ignored_ms`.
    pub ignored_difference: f64,
    /// The source key, if this series is the destination of a compaction rule.
    pub source: Option<Vec<u8>>,
    /// Label names and values.
    pub labels: Vec<(Vec<u8>, Vec<u8>)>,
    /// The compaction rules that have this series as their source.
    pub rules: Vec<SeriesRule>,
}

/// A compaction rule, which downsamples a series into another.
#[derive(Clone, Debug, PartialEq)]
pub struct SeriesRule {
    /// The key of the destination series.
    pub destination: Vec<u8>,
    /// The name of the aggregator.
    pub aggregator: &'static str,
    /// How long a bucket is.
    pub duration_ms: u64,
    /// The timestamp to which buckets are aligned.
    pub align_ms: u64,
    /// The start of the open bucket, or `None` before the first sample.
    pub bucket_ms: Option<u64>,
    /// The aggregator state of the open bucket.
    pub memory: SeriesMemory,
}

/// The name for a one-based code.
fn name_of(table: &[&'static str], number: u64) -> Option<&'static str> {
    let index = usize::try_from(number.checked_sub(1)?).ok()?;
    table.get(index).copied()
}

/// The one-based code for a name, or 0 if it is unknown.
fn number_of(table: &[&'static str], name: &str) -> u64 {
    let mut numbers = (1..).zip(table);
    numbers
        .find(|(_, known)| **known == name)
        .map_or(0, |(number, _)| number)
}

#[cfg(test)]
mod tests;
