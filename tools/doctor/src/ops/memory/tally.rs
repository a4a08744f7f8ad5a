//! Totals over all keys, and the largest keys.
//!
//! Memory use does not grow with the number of keys: prefixes beyond a limit are reported as one
//! group.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use serde::{Serialize, Serializer};

use super::estimator::for_each_estimate;
use crate::base::error::DoctorError;
use crate::base::progress::Interrupt;
use crate::base::report::{bytes_of, characters};
use crate::model::{Key, Value};
use crate::ops::exclusions::Exclusions;
use crate::ops::selection::Selection;
use crate::ops::source::Source;

/// Prefixes beyond this limit are counted as one group.
const PREFIXES_MAX: usize = 100_000;
/// The label for the prefixes beyond `PREFIXES_MAX`.
const OTHER_PREFIXES: &str = "(other prefixes)";
/// The TTL histogram's buckets: upper bound in seconds, and label.
const TTLS: [(i64, &str); 6] = [
    (0, "over"),
    (60, "a minute"),
    (3600, "an hour"),
    (86_400, "a day"),
    (7 * 86_400, "a week"),
    (i64::MAX, "longer"),
];
const NO_TTL: &str = "never";

/// Options of the memory report.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The separator between the parts of a key name.
    pub delimiter: String,
    /// How many parts a prefix has.
    pub depth: usize,
    /// How many of the largest keys are listed.
    pub largest: usize,
    /// The current time in Unix milliseconds.
    pub now_ms: i64,
}

/// Totals for a group of keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Sum {
    /// The number of keys.
    pub keys: u64,
    /// Their estimated memory.
    pub bytes: u64,
    /// How many of them expire.
    pub expiring: u64,
}

impl Sum {
    fn add(&mut self, key: &Key, bytes: u64) {
        self.keys += 1;
        self.bytes = self.bytes.saturating_add(bytes);
        self.expiring += u64::from(key.expires_at_ms.is_some());
    }

    /// How many of them never expire.
    #[must_use]
    pub const fn persistent(&self) -> u64 {
        self.keys.saturating_sub(self.expiring)
    }
}

/// A large key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Large {
    /// Its estimated memory.
    pub bytes: u64,
    /// Its database.
    pub database: u64,
    /// Its name.
    #[serde(serialize_with = "as_text")]
    pub key: Vec<u8>,
    /// The type of its value.
    pub value_type: Cow<'static, str>,
    /// How many elements it has, or bytes if it is a string.
    pub length: u64,
    /// For a stream, the pending entries of all its consumer groups.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) pending: Option<usize>,
    #[serde(skip)]
    pub(super) has_ttl: bool,
}

impl Large {
    /// Its length, and its pending entries if it has any.
    pub(super) fn length_text(&self) -> String {
        match self.pending {
            Some(pending @ 1..) => format!("{}, {pending} pending", self.length),
            _ => self.length.to_string(),
        }
    }
}

fn as_text<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&text_of(bytes))
}

fn prefixes_as_text<S: Serializer>(
    prefixes: &[(String, Sum)],
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(
        prefixes
            .iter()
            .map(|(prefix, sum)| (text_of(&bytes_of(prefix)), sum)),
    )
}

/// A name that is not UTF-8 has one character per byte.
fn text_of(name: &[u8]) -> String {
    String::from_utf8(name.to_vec()).unwrap_or_else(|_| characters(name))
}

/// The estimated memory use of an input.
#[derive(Clone, Debug, Default, Serialize)]
pub struct MemoryReport {
    /// All keys.
    pub total: Sum,
    /// By the type of the value.
    pub types: BTreeMap<Cow<'static, str>, Sum>,
    /// By database.
    pub databases: BTreeMap<u64, Sum>,
    /// By prefix, the largest first. A prefix's bytes are characters U+0000 to U+00FF.
    #[serde(serialize_with = "prefixes_as_text")]
    pub prefixes: Vec<(String, Sum)>,
    /// The largest keys.
    pub largest: Vec<Large>,
    /// By key size. The upper bounds are powers of two.
    pub sizes: BTreeMap<u64, Sum>,
    /// By remaining TTL, labeled with the upper bound.
    pub ttls: Vec<(&'static str, Sum)>,
}

/// Builds the memory report for the selected keys. Also returns the omissions that `Source::read` reports.
pub(crate) fn tally(
    source: &Source,
    filters: (&Selection, &Exclusions),
    settings: &Settings,
    interrupt: &Interrupt,
) -> Result<(MemoryReport, Vec<String>), DoctorError> {
    let mut tally = Tally::new(settings);
    let skipped = for_each_estimate(source, filters, interrupt, &mut |key, estimate| {
        tally.add(key, estimate.bytes);
        Ok(())
    })?;
    Ok((tally.finish(), skipped))
}

struct Tally<'s> {
    settings: &'s Settings,
    report: MemoryReport,
    prefixes: BTreeMap<String, Sum>,
    /// A min-heap of the largest keys.
    largest: BinaryHeap<Reverse<Large>>,
}

impl<'s> Tally<'s> {
    fn new(settings: &'s Settings) -> Self {
        let names = TTLS.iter().map(|(_, name)| *name);
        let ttls = names.chain(std::iter::once(NO_TTL));
        Self {
            settings,
            report: MemoryReport {
                ttls: ttls.map(|name| (name, Sum::default())).collect(),
                ..MemoryReport::default()
            },
            prefixes: BTreeMap::new(),
            largest: BinaryHeap::new(),
        }
    }

    fn add(&mut self, key: &Key, bytes: u64) {
        let report = &mut self.report;
        report.total.add(key, bytes);
        let value_type = key.value.type_name();
        let of_type = report.types.entry(value_type.clone()).or_default();
        of_type.add(key, bytes);
        let of_database = report.databases.entry(key.database).or_default();
        of_database.add(key, bytes);
        let of_size = report.sizes.entry(bytes.next_power_of_two()).or_default();
        of_size.add(key, bytes);
        let ttl = ttl_name(key.expires_at_ms, self.settings.now_ms);
        if let Some((_, sum)) = report.ttls.iter_mut().find(|(name, _)| *name == ttl) {
            sum.add(key, bytes);
        }
        self.add_to_prefix(key, bytes);
        self.largest.push(Reverse(Large {
            bytes,
            database: key.database,
            key: key.name.clone(),
            value_type,
            length: key.value.len(),
            pending: match &key.value {
                Value::Stream(stream) => {
                    Some(stream.groups.iter().map(|it| it.pending.len()).sum())
                }
                _ => None,
            },
            has_ttl: key.expires_at_ms.is_some(),
        }));
        if self.largest.len() > self.settings.largest {
            self.largest.pop();
        }
    }

    fn add_to_prefix(&mut self, key: &Key, bytes: u64) {
        let mut prefix = prefix_of(&key.name, self.settings);
        if self.prefixes.len() >= PREFIXES_MAX && !self.prefixes.contains_key(&prefix) {
            OTHER_PREFIXES.clone_into(&mut prefix);
        }
        self.prefixes.entry(prefix).or_default().add(key, bytes);
    }

    fn finish(self) -> MemoryReport {
        let mut report = self.report;
        report.prefixes = self.prefixes.into_iter().collect();
        report
            .prefixes
            .sort_by_key(|(name, sum)| (Reverse(sum.bytes), name.clone()));
        report.largest = self.largest.into_iter().map(|Reverse(one)| one).collect();
        report.largest.sort_by(|one, other| other.cmp(one));
        report
    }
}

/// A name up to and including its last delimiter within `depth`. Empty if it has no delimiter.
fn prefix_of(name: &[u8], settings: &Settings) -> String {
    let delimiter = settings.delimiter.as_bytes();
    if delimiter.is_empty() {
        return String::new();
    }
    let ends = memchr::memmem::find_iter(name, delimiter).take(settings.depth);
    let end = ends.last().map_or(0, |at| at + delimiter.len());
    characters(name.get(..end).unwrap_or_default())
}

fn ttl_name(expires_at_ms: Option<i64>, now_ms: i64) -> &'static str {
    let Some(at) = expires_at_ms else {
        return NO_TTL;
    };
    let seconds = at.saturating_sub(now_ms).div_euclid(1000);
    let mut ttls = TTLS.iter();
    let found = ttls.find(|(end, _)| seconds < *end);
    found.map_or("longer", |(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::memory_estimate::memory_of;

    #[test]
    fn sums_agree_with_each_other() {
        let settings = Settings {
            delimiter: ":".to_owned(),
            depth: 1,
            largest: 2,
            now_ms: 1_000_000,
        };
        let mut tally = Tally::new(&settings);
        for (name, length, expires_at_ms) in [
            ("user:1", 10, None),
            ("user:2", 2000, Some(1_030_000)),
            ("job:1:x", 100, Some(1)),
            ("plain", 5, None),
        ] {
            let key = Key {
                database: 0,
                name: name.into(),
                expires_at_ms,
                idle_seconds: None,
                frequency: None,
                is_blessed: false,
                metadata: Vec::new(),
                value: Value::String(vec![b'x'; length]),
            };
            tally.add(&key, memory_of(&key));
        }
        let report = tally.finish();
        assert_eq!(report.total.keys, 4);
        assert_eq!(report.total.expiring, 2);
        let sum_of = |sums: &mut dyn Iterator<Item = &Sum>| sums.map(|sum| sum.bytes).sum::<u64>();
        let total = report.total.bytes;
        assert_eq!(sum_of(&mut report.types.values()), total);
        assert_eq!(sum_of(&mut report.sizes.values()), total);
        assert_eq!(sum_of(&mut report.ttls.iter().map(|(_, sum)| sum)), total);
        assert_eq!(
            sum_of(&mut report.prefixes.iter().map(|(_, sum)| sum)),
            total
        );
        let names: Vec<&str> = report
            .prefixes
            .iter()
            .map(|(name, _)| name.as_str())
            .collect();
        assert_eq!(names, ["user:", "job:", ""]);
        let largest: Vec<&[u8]> = report
            .largest
            .iter()
            .map(|one| one.key.as_slice())
            .collect();
        assert_eq!(largest, [&b"user:2"[..], b"job:1:x"]);
        let by_ttl: Vec<u64> = report.ttls.iter().map(|(_, sum)| sum.keys).collect();
        assert_eq!(by_ttl, [1, 1, 0, 0, 0, 0, 2]);
    }
}
