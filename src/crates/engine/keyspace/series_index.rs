//! The index from labels to the time series of one database, for TS.MRANGE, TS.MGET and
//! TS.QUERYINDEX.
//!
//! [`super::database::Database`] updates it whenever a series is added, removed or relabeled. A
//! series is indexed under exactly the labels of its last update.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::values::time_series::Label;

/// Names of keys, in order.
type Names = BTreeSet<Arc<[u8]>>;
/// Maps each value of a label to the series that have it.
type Values = BTreeMap<Box<[u8]>, Names>;

/// The series of one database by their labels.
#[derive(Debug, Default)]
#[cfg_attr(test, derive(PartialEq))]
pub(super) struct SeriesIndex {
    /// The indexed labels of each series.
    labels: BTreeMap<Arc<[u8]>, Box<[Label]>>,
    /// The inverted index, keyed by label name.
    names: BTreeMap<Box<[u8]>, Values>,
}

impl SeriesIndex {
    /// Whether there is no series.
    pub(super) fn is_empty(&self) -> bool {
        self.labels.is_empty()
    }

    /// Indexes a series under these labels, replacing its previous ones.
    pub(super) fn note(&mut self, name: &[u8], labels: &[Label]) {
        self.forget(name);
        let name: Arc<[u8]> = name.into();
        for (label, value) in labels {
            let values = self.names.entry(label.clone()).or_default();
            let names = values.entry(value.clone()).or_default();
            names.insert(Arc::clone(&name));
        }
        self.labels.insert(name, labels.into());
    }

    /// Adds the series of another index.
    pub(super) fn merge(&mut self, other: Self) {
        for (name, labels) in other.labels {
            self.note(&name, &labels);
        }
    }

    /// Removes a series from the index.
    pub(super) fn forget(&mut self, name: &[u8]) {
        let Some(labels) = self.labels.remove(name) else {
            return;
        };
        for (label, value) in &labels {
            let Some(values) = self.names.get_mut(label) else {
                continue;
            };
            if let Some(names) = values.get_mut(value) {
                names.remove(name);
                if names.is_empty() {
                    values.remove(value);
                }
            }
            if values.is_empty() {
                self.names.remove(label);
            }
        }
    }

    /// How many series have a label with this value.
    pub(super) fn count(&self, label: &[u8], value: &[u8]) -> usize {
        self.names_with(label, value).map_or(0, BTreeSet::len)
    }

    /// The series that have a label with one of these values, in order.
    pub(super) fn with_one_of(&self, label: &[u8], values: &[&[u8]]) -> BTreeSet<&[u8]> {
        let found = values
            .iter()
            .filter_map(|value| self.names_with(label, value));
        found.flatten().map(|name| &name[..]).collect()
    }

    fn names_with(&self, label: &[u8], value: &[u8]) -> Option<&Names> {
        self.names.get(label)?.get(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn labels(text: &str) -> Vec<Label> {
        let pairs = text
            .split_terminator(',')
            .filter_map(|pair| pair.split_once('='));
        pairs
            .map(|(name, value)| (name.as_bytes().into(), value.as_bytes().into()))
            .collect()
    }

    #[test]
    fn series_are_found_by_the_labels_that_they_have_now() {
        let mut index = SeriesIndex::default();
        index.note(b"one", &labels("a=1,b=2"));
        index.note(b"two", &labels("a=1,a=1"));
        index.note(b"three", &labels("a=3"));
        let found = index.with_one_of(b"a", &[b"1", b"3", b"1"]);
        assert_eq!(Vec::from_iter(found), [&b"one"[..], b"three", b"two"]);
        assert_eq!(index.count(b"a", b"1"), 2);
        index.note(b"one", &labels("b=3"));
        assert_eq!(Vec::from_iter(index.with_one_of(b"a", &[b"1"])), [b"two"]);
        assert_eq!(Vec::from_iter(index.with_one_of(b"b", &[b"3"])), [b"one"]);
        for name in [&b"one"[..], b"two", b"three", b"none"] {
            index.forget(name);
        }
        assert!(index.is_empty());
        assert!(
            index.names.is_empty(),
            "what is known of nobody is forgotten"
        );
    }
}
