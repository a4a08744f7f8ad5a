//! Label filters, which select series.

use crate::error::TimeSeriesError;
use crate::values::time_series::TimeSeries;

/// A condition on one label.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Condition<'a> {
    /// The label has one of these values.
    OneOf(Vec<&'a [u8]>),
    /// The label is missing or has none of these values.
    NoneOf(Vec<&'a [u8]>),
    /// `label=`: the label is missing.
    Absent,
    /// `label!=`: the label exists.
    Present,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Filter<'a> {
    label: &'a [u8],
    condition: Condition<'a>,
}

/// A conjunction of filters, of which at least one is an equality filter (`Condition::OneOf`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Filters<'a>(Vec<Filter<'a>>);

impl<'a> Filters<'a> {
    /// Reads filters.
    pub(super) fn parse(words: &[&'a [u8]]) -> Result<Self, TimeSeriesError> {
        let filters = words.iter().map(|word| Filter::parse(word));
        let filters = filters.collect::<Option<Vec<_>>>();
        let filters = filters.ok_or(TimeSeriesError::Filter)?;
        let names_values = |it: &Filter<'_>| matches!(it.condition, Condition::OneOf(_));
        if !filters.iter().any(names_values) {
            return Err(TimeSeriesError::NoMatcher);
        }
        Ok(Self(filters))
    }

    /// The label and values of each equality filter. There is at least one.
    pub(super) fn naming_values(&self) -> impl Iterator<Item = (&'a [u8], &[&'a [u8]])> {
        self.0.iter().filter_map(|filter| match &filter.condition {
            Condition::OneOf(values) => Some((filter.label, values.as_slice())),
            _ => None,
        })
    }

    /// Whether a series matches all filters.
    pub(super) fn accept(&self, series: &TimeSeries) -> bool {
        self.0.iter().all(|filter| filter.accepts(series))
    }
}

impl<'a> Filter<'a> {
    fn parse(word: &'a [u8]) -> Option<Self> {
        let at = word.iter().position(|&byte| byte == b'=')?;
        let (label, value) = (word.get(..at)?, word.get(at + 1..)?);
        let (label, is_negated) = match label.strip_suffix(b"!") {
            Some(label) => (label, true),
            None => (label, false),
        };
        if label.is_empty() {
            return None;
        }
        let values = match value.strip_prefix(b"(") {
            Some(list) => list_of(list.strip_suffix(b")")?)?,
            None if value.is_empty() => Vec::new(),
            None => vec![value],
        };
        let condition = match (values.is_empty(), is_negated) {
            (true, false) => Condition::Absent,
            (true, true) => Condition::Present,
            (false, false) => Condition::OneOf(values),
            (false, true) => Condition::NoneOf(values),
        };
        Some(Self { label, condition })
    }

    fn accepts(&self, series: &TimeSeries) -> bool {
        let mut labels = series.labels.iter();
        let value = labels
            .find(|(name, _)| **name == *self.label)
            .map(|(_, value)| &value[..]);
        match &self.condition {
            Condition::OneOf(values) => value.is_some_and(|value| values.contains(&value)),
            Condition::NoneOf(values) => !value.is_some_and(|value| values.contains(&value)),
            Condition::Absent => value.is_none(),
            Condition::Present => value.is_some(),
        }
    }
}

/// Splits a comma-separated list. `None` if any value is empty.
fn list_of(list: &[u8]) -> Option<Vec<&[u8]>> {
    let values: Vec<&[u8]> = list.split(|&byte| byte == b',').collect();
    values
        .iter()
        .all(|value| !value.is_empty())
        .then_some(values)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::values::time_series::Settings;

    fn accepts(words: &[&str], labels: &[(&str, &str)]) -> Result<bool, TimeSeriesError> {
        let labels = labels.iter();
        let labels = labels.map(|(name, value)| (name.as_bytes().into(), value.as_bytes().into()));
        let series = TimeSeries::new(Settings::default(), labels.collect());
        let words: Vec<&[u8]> = words.iter().map(|word| word.as_bytes()).collect();
        Filters::parse(&words).map(|filters| filters.accept(&series))
    }

    #[test]
    fn filters_choose_series_by_labels() {
        let labels = [("a", "1"), ("b", "x")];
        for (words, want) in [
            (&["a=1"][..], Ok(true)),
            (&["a=2"], Ok(false)),
            (&["a=1", "b!=x"], Ok(false)),
            (&["a=1", "b!=y"], Ok(true)),
            (&["a=1", "c!=y"], Ok(true)),
            (&["a=1", "b="], Ok(false)),
            (&["a=1", "c="], Ok(true)),
            (&["a=1", "b!="], Ok(true)),
            (&["a=1", "c!="], Ok(false)),
            (&["a=(3,1)"], Ok(true)),
            (&["a=1", "b!=(x,y)"], Ok(false)),
            (&["b!=y"], Err(TimeSeriesError::NoMatcher)),
            (&["a=()"], Err(TimeSeriesError::Filter)),
            (&["a=(1"], Err(TimeSeriesError::Filter)),
            (&["=1"], Err(TimeSeriesError::Filter)),
            (&["a"], Err(TimeSeriesError::Filter)),
        ] {
            assert_eq!(accepts(words, &labels), want, "{words:?}");
        }
    }
}
