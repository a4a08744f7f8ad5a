//! The key listings, filters and statistics of `inspect`, in constant memory.
//!
//! For RDB files, sizes and encodings are those in the file. For other inputs they are estimates of
//! Redis 7's memory.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::{self, Write};

use serde::Serialize;

use super::memory_estimate::{encoding_of, memory_of};
use super::{Key, Kind};
use crate::base::clock::now_ms;
use crate::base::report::{Printable, characters, printable};

/// The attributes of a key that listings and statistics use.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KeyInfo<'k> {
    pub(crate) database: u64,
    pub(crate) name: &'k [u8],
    pub(crate) kind: Kind,
    pub(crate) encoding: &'static str,
    pub(crate) expires_at_ms: Option<i64>,
    pub(crate) bytes: u64,
    /// The offset in the file. `None` if `bytes` is a memory estimate.
    pub(crate) offset: Option<u64>,
}

/// Whether a key is wanted, by what is known before its value is decoded: `bytes` is `u64::MAX`.
pub(crate) type Wants<'w> = &'w dyn Fn(&KeyInfo<'_>) -> bool;

impl<'k> KeyInfo<'k> {
    /// A key whose value is not decoded yet.
    pub(crate) const fn head(
        database: u64,
        name: &'k [u8],
        kind: Kind,
        expires_at_ms: Option<i64>,
    ) -> Self {
        Self {
            database,
            name,
            kind,
            encoding: "",
            expires_at_ms,
            bytes: u64::MAX,
            offset: None,
        }
    }

    /// A key as Redis 7 would hold it.
    pub(crate) fn in_memory(key: &'k Key) -> Self {
        Self {
            database: key.database,
            name: &key.name,
            kind: Kind::of(&key.value),
            encoding: encoding_of(&key.value),
            expires_at_ms: key.expires_at_ms,
            bytes: memory_of(key),
            offset: None,
        }
    }
}

/// Limits for the sizes and TTLs of listed keys.
#[derive(Clone, Debug)]
pub(crate) struct KeyFilter {
    /// Only keys of at least this size.
    pub(crate) bytes_min: u64,
    /// Only keys that expire within this many seconds.
    pub(crate) expires_within: Option<u32>,
}

impl KeyFilter {
    pub(crate) fn takes(&self, key: &KeyInfo<'_>) -> bool {
        self.expires_within.is_none_or(|seconds| {
            let latest_ms = now_ms().saturating_add(i64::from(seconds) * 1000);
            key.expires_at_ms.is_some_and(|at| at <= latest_ms)
        }) && key.bytes >= self.bytes_min
    }
}

/// How results are printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// Human-readable text.
    Text,
    /// One JSON value, or one per line for listings.
    Json,
}

/// A key in a list.
#[derive(Debug, Serialize)]
struct ListedKey {
    database: u64,
    key: String,
    #[serde(rename = "type")]
    kind: Kind,
    encoding: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    offset: Option<u64>,
    bytes: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_at_ms: Option<i64>,
}

/// Prints a key as a line of a list.
///
/// # Errors
/// If a write fails.
pub(crate) fn put_key(out: &mut dyn Write, form: Form, key: &KeyInfo<'_>) -> io::Result<()> {
    if form == Form::Json {
        let listed = ListedKey {
            database: key.database,
            key: characters(key.name),
            kind: key.kind,
            encoding: key.encoding,
            offset: key.offset,
            bytes: key.bytes,
            expires_at_ms: key.expires_at_ms,
        };
        serde_json::to_writer(&mut *out, &listed)?;
        return writeln!(out);
    }
    let (name, kind) = (Printable(key.name), key.kind.name());
    let (database, encoding, bytes) = (key.database, key.encoding, key.bytes);
    write!(
        out,
        "{database}: {name} ({kind}, {encoding}, {bytes} bytes "
    )?;
    match key.offset {
        Some(offset) => write!(out, "at {offset}")?,
        None => out.write_all(b"in memory")?,
    }
    if let Some(at) = key.expires_at_ms {
        write!(out, ", expires at {at} ms")?;
    }
    out.write_all(b")\n")
}

/// Totals for the keys of one type and encoding.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct TypeTotals {
    pub(crate) keys: u64,
    pub(crate) bytes: u64,
}

/// Statistics over all keys.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Overview {
    pub(crate) keys: u64,
    pub(crate) expiring: u64,
    pub(crate) expired: u64,
    by_database: BTreeMap<u64, u64>,
    /// Totals by type and encoding. The caller fills this, so that RDB files can be tallied by type
    /// code.
    by_type: BTreeMap<String, TypeTotals>,
    /// A histogram of remaining TTLs.
    by_time_left: Vec<(&'static str, u64)>,
    /// A histogram of key sizes. The upper bounds are powers of two.
    by_bytes: BTreeMap<u64, u64>,
    largest: Vec<(u64, u64, String)>,
    /// The size histogram indexed by exponent. `finish` converts it to `by_bytes`.
    #[serde(skip)]
    by_power: [u64; 64],
    /// The current database, and the number of consecutive keys seen in it.
    #[serde(skip)]
    newest: (u64, u64),
    #[serde(skip)]
    now_ms: i64,
}

/// The label of expired keys in JSON.
const EXPIRED: &str = "none, it is over";

/// The TTL histogram's buckets: upper bound in milliseconds, and label.
const TIMES_LEFT: &[(i64, &str)] = &[
    (0, EXPIRED),
    (60_000, "up to a minute"),
    (3_600_000, "up to an hour"),
    (86_400_000, "up to a day"),
    (604_800_000, "up to a week"),
    (i64::MAX, "longer"),
];
/// How many of the largest keys are listed.
const LARGEST: usize = 10;

impl Overview {
    /// Empty statistics. Remaining TTLs are measured from `now_ms`.
    pub(crate) fn new(now_ms: i64) -> Self {
        Self {
            keys: 0,
            expiring: 0,
            expired: 0,
            by_database: BTreeMap::new(),
            by_type: BTreeMap::new(),
            by_time_left: TIMES_LEFT.iter().map(|(_, name)| (*name, 0)).collect(),
            by_bytes: BTreeMap::new(),
            largest: Vec::new(),
            by_power: [0; 64],
            newest: (0, 0),
            now_ms,
        }
    }

    /// Adds a key to all statistics except `by_type`.
    pub(crate) fn add(&mut self, key: &KeyInfo<'_>) {
        self.keys += 1;
        // Consecutive keys mostly share a database, so count runs to avoid a map lookup.
        if self.newest.0 != key.database {
            self.end_database();
            self.newest.0 = key.database;
        }
        self.newest.1 += 1;
        let power = key.bytes.next_power_of_two().trailing_zeros();
        let power = usize::try_from(power).unwrap_or(usize::MAX);
        if let Some(count) = self.by_power.get_mut(power) {
            *count += 1;
        }
        if let Some(at) = key.expires_at_ms {
            self.expiring += 1;
            let left = at.saturating_sub(self.now_ms);
            self.expired += u64::from(left < 0);
            let place = TIMES_LEFT.iter().position(|(bound, _)| left <= *bound);
            if let Some((_, count)) = place.and_then(|place| self.by_time_left.get_mut(place)) {
                *count += 1;
            }
        }
        let smallest = self.largest.last().map_or(0, |(bytes, ..)| *bytes);
        if self.largest.len() < LARGEST || key.bytes > smallest {
            let at = |(other, ..): &(u64, u64, String)| *other >= key.bytes;
            let place = self.largest.partition_point(at);
            let named = (key.bytes, key.database, printable(key.name));
            self.largest.insert(place, named);
            self.largest.truncate(LARGEST);
        }
    }

    /// Adds a key as Redis 7 would hold it.
    pub(crate) fn add_in_memory(&mut self, key: &Key) {
        let seen = KeyInfo::in_memory(key);
        self.add(&seen);
        let sum = TypeTotals {
            keys: 1,
            bytes: seen.bytes,
        };
        self.add_to_type(seen.kind, seen.encoding, &sum);
    }

    /// Adds the current run of keys to `by_database`.
    fn end_database(&mut self) {
        let (database, keys) = &mut self.newest;
        if *keys > 0 {
            *self.by_database.entry(*database).or_default() += std::mem::take(keys);
        }
    }

    /// Completes the statistics. Call it after the last key.
    pub(crate) fn finish(&mut self) {
        self.end_database();
        let powers = (0u32..).zip(self.by_power);
        let used = powers.filter(|(_, keys)| *keys > 0);
        self.by_bytes = used.map(|(power, keys)| (1 << power, keys)).collect();
    }

    /// Adds keys to those of their type.
    pub(crate) fn add_to_type(&mut self, kind: Kind, encoding: &str, sum: &TypeTotals) {
        let name = format!("{}, {encoding}", kind.name());
        let named = self.by_type.entry(name).or_default();
        named.keys += sum.keys;
        named.bytes += sum.bytes;
    }

    /// Renders the statistics of keys that were added with `add_in_memory`.
    pub(crate) fn to_text_in_memory(&self) -> String {
        let (keys, expiring, expired) = (self.keys, self.expiring, self.expired);
        let head = format!("keys: {keys}, {expiring} with a TTL, {expired} expired\n");
        head + &self.to_text("in Redis 7's memory")
    }

    /// Renders the statistics. `place` labels the sizes as file or memory sizes.
    pub(crate) fn to_text(&self, place: &str) -> String {
        let mut text = String::new();
        for (database, keys) in &self.by_database {
            let _ = writeln!(text, "  database {database}: {keys} keys");
        }
        text += "types:\n";
        for (name, TypeTotals { keys, bytes }) in &self.by_type {
            let _ = writeln!(text, "  {name}: {keys} keys, {bytes} bytes {place}");
        }
        text += "remaining TTL:\n";
        for (name, keys) in self.by_time_left.iter().filter(|(_, keys)| *keys > 0) {
            let name = if *name == EXPIRED { "expired" } else { name };
            let _ = writeln!(text, "  {name}: {keys} keys");
        }
        let _ = writeln!(text, "sizes {place}:");
        for (bytes, keys) in &self.by_bytes {
            let _ = writeln!(text, "  up to {bytes} bytes: {keys} keys");
        }
        let _ = writeln!(text, "largest {place}:");
        for (bytes, database, name) in &self.largest {
            let _ = writeln!(text, "  {bytes} bytes: {name} of database {database}");
        }
        text
    }
}
