//! `Selection`: the key filter of all subcommands. `ops::exclusions` can narrow it.

use std::path::Path;

use clap::{Args, ValueEnum};
use holdfast_engine::hashing::hash_slot;
use holdfast_engine::pattern;

use crate::model::key_stats::KeyInfo;
use crate::model::stored::Stored;
use crate::model::{Key, Kind};

/// The type of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Type {
    /// Strings
    String,
    /// Lists
    List,
    /// Sets
    Set,
    /// Hashes
    Hash,
    /// Sorted sets
    Zset,
    /// Streams
    Stream,
    /// Module values
    Module,
}

impl From<Kind> for Type {
    fn from(kind: Kind) -> Self {
        match kind {
            Kind::String => Self::String,
            Kind::List => Self::List,
            Kind::Set => Self::Set,
            Kind::Hash => Self::Hash,
            Kind::Zset => Self::Zset,
            Kind::Stream => Self::Stream,
            Kind::Module => Self::Module,
        }
    }
}

/// Which keys are wanted; without any option all are.
#[derive(Args, Clone, Debug, Default, PartialEq, Eq)]
pub struct Selection {
    /// Only keys that match this glob pattern, as in KEYS
    #[arg(long, value_name = "GLOB")]
    pub pattern: Option<String>,
    /// Only values of this type; repeatable
    #[arg(long = "type", value_name = "TYPE")]
    pub types: Vec<Type>,
    /// Only keys in this database; repeatable
    #[arg(long = "db", visible_alias = "database", value_name = "NUMBER")]
    pub databases: Vec<u64>,
    /// Only keys in these hash slots, such as 0-8191
    #[arg(long, visible_alias = "slot", value_name = "FIRST-LAST", value_parser = slot_range)]
    pub slots: Option<(u16, u16)>,
    /// Only keys with a TTL
    #[arg(long, conflicts_with = "persistent")]
    pub expiring: bool,
    /// Only keys without a TTL
    #[arg(long)]
    pub persistent: bool,
    /// Only values with at least this many elements (bytes, for strings)
    #[arg(long, value_name = "NUMBER")]
    pub min_length: Option<u64>,
}

/// Parses a slot range such as `0-8191`, or a single slot.
///
/// # Errors
/// If a slot is invalid, or the range is reversed.
pub fn slot_range(text: &str) -> Result<(u16, u16), String> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let slot = |text: &str| {
        let slot = text.parse::<u16>().map_err(|error| error.to_string())?;
        match slot {
            0..16_384 => Ok(slot),
            _ => Err("slots must be from 0 to 16383".to_owned()),
        }
    };
    match (slot(first)?, slot(last)?) {
        (first, last) if first > last => Err("the first slot is greater than the last".to_owned()),
        range => Ok(range),
    }
}

/// Ascending slots as ranges, such as `0-99, 200-200`.
pub(crate) fn slots_text(slots: impl IntoIterator<Item = u16>) -> String {
    let slots: Vec<_> = slots.into_iter().collect();
    let runs = slots.chunk_by(|one, next| one + 1 == *next);
    let ranges = runs.filter_map(|run| Some(format!("{}-{}", run.first()?, run.last()?)));
    ranges.collect::<Vec<_>>().join(", ")
}

impl Selection {
    /// Whether every key is wanted.
    #[must_use]
    pub fn is_all(&self) -> bool {
        *self == Self::default()
    }

    /// Whether a key is wanted.
    #[must_use]
    pub fn wants(&self, key: &Key) -> bool {
        self.wants_database(key.database)
            && self.wants_name(&key.name)
            && self.wants_value(type_of(key), key.expires_at_ms, || key.value.len())
    }

    /// Like `wants`, but without `min_length`, which a listing cannot tell.
    pub(crate) fn wants_listed(&self, key: &KeyInfo<'_>) -> bool {
        self.wants_database(key.database)
            && self.wants_name(key.name)
            && self.wants_value(key.kind.into(), key.expires_at_ms, || u64::MAX)
    }

    /// Whether a key's name and database do not tell if it is wanted.
    pub(crate) const fn depends_on_values(&self) -> bool {
        !self.types.is_empty() || self.expiring || self.persistent || self.min_length.is_some()
    }

    pub(crate) fn wants_stored(&self, stored: &Stored<'_>) -> bool {
        let key = match stored {
            Stored::Decoded(key) => return self.wants(key),
            Stored::Large(key) => key,
        };
        self.wants_listed(&key.head()) && self.min_length.is_none_or(|min| key.len() >= min)
    }

    pub(crate) fn wants_value(
        &self,
        kind: Type,
        expires_at_ms: Option<i64>,
        length: impl Fn() -> u64,
    ) -> bool {
        let is_typed = self.types.is_empty() || self.types.contains(&kind);
        let expires = expires_at_ms.is_some();
        let is_timed = !(self.expiring && !expires || self.persistent && expires);
        is_typed && is_timed && self.min_length.is_none_or(|min| length() >= min)
    }

    pub(crate) fn wants_database(&self, database: u64) -> bool {
        self.databases.is_empty() || self.databases.contains(&database)
    }

    /// Whether a name has the wanted pattern and slot.
    pub(crate) fn wants_name(&self, name: &[u8]) -> bool {
        let pattern = self.pattern.as_deref().map(str::as_bytes);
        let has_slot = |(first, last): (u16, u16)| (first..=last).contains(&hash_slot(name));
        pattern.is_none_or(|pattern| pattern::matches(pattern, name))
            && self.slots.is_none_or(has_slot)
    }
}

/// The type of a key's value.
#[must_use]
pub fn type_of(key: &Key) -> Type {
    Kind::of(&key.value).into()
}

/// Whether a path is `-`, which means standard output.
#[must_use]
pub fn is_standard_output(path: &Path) -> bool {
    path.as_os_str() == "-"
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Value;

    #[test]
    fn slot_ranges_must_be_ordered_and_in_bounds() {
        assert_eq!(slot_range("3-9"), Ok((3, 9)));
        assert_eq!(slot_range("7"), Ok((7, 7)));
        for wrong in ["9-3", "16384", "0-16384", "a", "3-", ""] {
            assert!(slot_range(wrong).is_err(), "{wrong}");
        }
    }

    /// Sets one option.
    type Narrow<'n> = &'n dyn Fn(&mut Selection);

    #[test]
    fn each_option_narrows_the_choice() {
        let key = Key {
            database: 2,
            name: b"user:1".to_vec(),
            expires_at_ms: Some(5),
            idle_seconds: None,
            frequency: None,
            is_blessed: false,
            metadata: Vec::new(),
            value: Value::String(b"text".to_vec()),
        };
        let slot = hash_slot(&key.name);
        let job = "job:*".to_owned();
        let user = "user:*".to_owned();
        let cases: [(Narrow<'_>, bool); 13] = [
            (&|_| {}, true),
            (&|all| all.pattern = Some(user.clone()), true),
            (&|all| all.pattern = Some(job.clone()), false),
            (&|all| all.types = vec![Type::String], true),
            (&|all| all.types = vec![Type::Hash], false),
            (&|all| all.databases = vec![2, 3], true),
            (&|all| all.databases = vec![0], false),
            (&|all| all.slots = Some((slot, slot)), true),
            (&|all| all.slots = Some((slot + 1, slot + 1)), false),
            (&|all| all.expiring = true, true),
            (&|all| all.persistent = true, false),
            (&|all| all.min_length = Some(4), true),
            (&|all| all.min_length = Some(5), false),
        ];
        for (narrow, want) in cases {
            let mut selection = Selection::default();
            narrow(&mut selection);
            assert_eq!(selection.wants(&key), want, "{selection:?}");
        }
    }
}
