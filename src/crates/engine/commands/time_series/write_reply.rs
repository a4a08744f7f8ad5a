//! Samples and labels in replies.

use holdfast_resp::{Protocol, Reply};

use crate::commands::output_budget::OutputBudget;
use crate::error::CommandError;
use crate::keyspace::Keyspace;
use crate::values::time_series::{Label, Sample, TimeSeries};

/// The framing of a label and its value.
const PAIR_BYTES: usize = 16;
/// 2^52. Integers below this are written without an exponent, even with trailing zeros.
const PLAIN_WHOLE_BOUND: f64 = 4_503_599_627_370_496.0;

/// Writes a value as a simple string or a RESP3 double, with the fewest digits that round-trip.
pub(super) fn value(reply: &mut Reply, value: f64) {
    match reply.protocol() {
        Protocol::Resp2 => reply.simple(module_text(value)),
        Protocol::Resp3 => reply.double_text(short_text(value).to_ascii_lowercase().as_bytes()),
    }
}

/// Formats a value as RedisTimeSeries 1.12.2 does, based on a comparison of 200,000 values of all
/// magnitudes. A non-zero magnitude below 1 always has an exponent. From `PLAIN_WHOLE_BOUND` on, a
/// value has one if its digits would otherwise need padding with zeros.
fn module_text(value: f64) -> String {
    if value.is_nan() {
        return "NaN".to_owned();
    }
    if value.is_infinite() {
        return if value > 0.0 { "Infinity" } else { "-Infinity" }.to_owned();
    }
    let scientific = format!("{value:E}");
    let (digits, exponent) = scientific.split_once('E').unwrap_or_default();
    let digits_count = digits.bytes().filter(u8::is_ascii_digit).count();
    match exponent.parse::<usize>() {
        Ok(exponent) if exponent >= digits_count && value.abs() >= PLAIN_WHOLE_BOUND => scientific,
        Ok(_) => value.to_string(),
        // The exponent is negative, so the magnitude is below 1.
        Err(_) => scientific,
    }
}

/// The shortest round-trip digits, with an exponent only for very large or very small values.
fn short_text(value: f64) -> String {
    if value.is_nan() {
        return "NaN".to_owned();
    }
    let magnitude = value.abs();
    let is_plain = magnitude == 0.0 || (1e-5..1e17).contains(&magnitude) || value.is_infinite();
    if is_plain {
        return value.to_string();
    }
    let text = format!("{value:e}");
    match text.split_once('e') {
        Some((digits, exponent)) if !exponent.starts_with('-') => format!("{digits}e+{exponent}"),
        _ => text,
    }
}

/// A sample, or an empty array where there is none.
pub(super) fn sample_or_empty(reply: &mut Reply, found: Option<Sample>) {
    match found {
        Some(found) => sample(reply, found),
        None => reply.array(0),
    }
}

/// Writes a sample as a timestamp and a value.
pub(super) fn sample(reply: &mut Reply, sample: Sample) {
    reply.array(2);
    reply.integer(i64::try_from(sample.ms).unwrap_or(i64::MAX));
    value(reply, sample.value);
}

/// Writes an array of samples.
pub(super) fn samples(reply: &mut Reply, samples: &[Sample]) {
    reply.array(samples.len());
    samples.iter().for_each(|&it| sample(reply, it));
}

/// Starts a map, which in RESP2 is an array of `len` nested arrays.
pub(super) fn map_of_pairs(reply: &mut Reply, len: usize) {
    match reply.protocol() {
        Protocol::Resp2 => reply.array(len),
        Protocol::Resp3 => reply.map(len),
    }
}

fn pair(reply: &mut Reply, name: &[u8], value: Option<&[u8]>) {
    if reply.protocol() == Protocol::Resp2 {
        reply.array(2);
    }
    reply.bulk(name);
    reply.bulk_or_null(value);
}

/// Writes labels as name-value pairs.
pub(super) fn labels(reply: &mut Reply, labels: &[Label]) {
    map_of_pairs(reply, labels.len());
    for (name, value) in labels {
        pair(reply, name, Some(value));
    }
}

/// Which labels of a series are shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Shown<'a> {
    None,
    All,
    Selected(&'a [&'a [u8]]),
}

impl Shown<'_> {
    /// Refuses selected labels that would not fit. A query can name one label many times.
    pub(super) fn check_size<'s>(
        &self,
        keyspace: &Keyspace,
        mut all: impl ExactSizeIterator<Item = &'s TimeSeries>,
    ) -> Result<(), CommandError> {
        let Self::Selected(names) = self else {
            return Ok(());
        };
        let mut budget = OutputBudget::of(keyspace);
        let names_bytes: usize = names.iter().map(|it| it.len() + PAIR_BYTES).sum();
        budget.spend(names_bytes.saturating_mul(all.len()))?;
        all.try_for_each(|series| {
            let values = names.iter().filter_map(|name| series.label(name));
            budget.spend(values.map(<[u8]>::len).sum())
        })
    }

    /// Writes the selected labels of a series.
    pub(super) fn write(&self, reply: &mut Reply, series: &TimeSeries) {
        match self {
            Self::None => map_of_pairs(reply, 0),
            Self::All => labels(reply, &series.labels),
            Self::Selected(names) => {
                map_of_pairs(reply, names.len());
                for name in *names {
                    pair(reply, name, series.label(name));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_formatted_as_in_redistimeseries() {
        for (value, text) in [
            (0.0, "0"),
            (-0.0, "-0"),
            (0.1, "1E-1"),
            (-0.25, "-2.5E-1"),
            (1.0 / 3.0, "3.333333333333333E-1"),
            (1.0, "1"),
            (-12.5, "-12.5"),
            (1e15, "1000000000000000"),
            (4_503_599_627_370_490.0, "4503599627370490"),
            (4_503_599_627_370_500.0, "4.5035996273705E15"),
            (12_345_678_901_234_568.0, "12345678901234568"),
            (123_456_789_012_345_680.0, "1.2345678901234568E17"),
            (1e16, "1E16"),
            (f64::MAX, "1.7976931348623157E308"),
            (5e-324, "5E-324"),
            (f64::NAN, "NaN"),
            (f64::NEG_INFINITY, "-Infinity"),
        ] {
            assert_eq!(module_text(value), text);
        }
    }

    #[test]
    fn values_use_the_fewest_digits_that_round_trip() {
        for (value, text) in [
            (0.0, "0"),
            (-0.1, "-0.1"),
            (100.0, "100"),
            (1.0 / 3.0, "0.3333333333333333"),
            (1e20, "1e+20"),
            (2.5e-7, "2.5e-7"),
            (f64::NAN, "NaN"),
            (f64::INFINITY, "inf"),
        ] {
            assert_eq!(short_text(value), text);
        }
    }
}
