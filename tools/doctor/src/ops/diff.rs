//! Compares the contents of two inputs of any kind.
//!
//! It keeps only names and digests, and only one partition of them needs to fit in memory.

mod partitions;
pub(crate) mod servers;

use std::collections::{BTreeSet, HashMap};
use std::path::Path;

use holdfast_engine::state::{Added, Entries};
use serde::Serialize;

use super::selection::Selection;
use super::source::Source;
use crate::base::error::DoctorError;
use crate::base::memory_bound::MemoryBound;
use crate::base::progress::Interrupt;
use crate::base::report::{KeyName, printable, shown_path};
use crate::base::stdio::note;
use crate::base::text_options::JsonOptions;
use crate::model::{Item, digest};
pub(crate) use partitions::Partitions;
use partitions::Records;

/// The maximum number of keys listed per category.
const NAMED_KEYS_MAX: usize = 100;

/// A count of keys, with the first few names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Keys {
    /// The number of keys.
    pub count: u64,
    /// The first of them in the order of their names.
    pub named: Vec<KeyName>,
}

impl Keys {
    fn add(&mut self, key: KeyName) {
        self.count += 1;
        // Keys arrive unsorted.
        let place = self.named.partition_point(|named| *named < key);
        if place < NAMED_KEYS_MAX {
            self.named.truncate(NAMED_KEYS_MAX - 1);
            self.named.insert(place, key);
        }
    }
}

/// How two inputs differ.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Difference {
    /// How many keys are equal.
    pub equal: u64,
    /// Keys in both inputs whose values or TTLs differ.
    pub different: Keys,
    /// Keys that only the first has.
    pub only_first: Keys,
    /// Keys that only the second has.
    pub only_second: Keys,
    /// Users, indexes and other state that differs or exists in only one input. It is not
    /// compared if a key filter is set.
    pub others: Vec<String>,
}

impl Difference {
    /// Compares one partition of both inputs.
    fn add(
        &mut self,
        mut first: HashMap<KeyName, u128>,
        mut second: Records,
    ) -> Result<(), DoctorError> {
        while let Some((name, found)) = second.next()? {
            match first.remove(&name) {
                Some(want) if want == found => self.equal += 1,
                Some(_) => self.different.add(name),
                None => self.only_second.add(name),
            }
        }
        let left = first.into_keys();
        left.for_each(|name| self.only_first.add(name));
        Ok(())
    }

    /// Whether the inputs are equal.
    #[must_use]
    pub const fn is_none(&self) -> bool {
        self.different.count == 0
            && self.only_first.count == 0
            && self.only_second.count == 0
            && self.others.is_empty()
    }

    /// Renders the difference as text, one key per line.
    #[must_use]
    pub fn to_text(&self) -> String {
        let mut text = format!("{} keys are equal\n", self.equal);
        for (keys, mark, what) in [
            (&self.different, '!', "differ"),
            (&self.only_first, '-', "are only in the first"),
            (&self.only_second, '+', "are only in the second"),
        ] {
            text += &format!("{} keys {what}\n", keys.count);
            for key in &keys.named {
                text += &format!("{mark} {} {}\n", key.database, printable(&key.key));
            }
        }
        for other in &self.others {
            text += &format!("! {other}\n");
        }
        text
    }
}

/// Compares two inputs. Half of the memory limit is reserved for replaying append-only files.
///
/// # Errors
/// If one is damaged or cannot be read, or the bound is too small for its names.
pub fn diff(
    first: &Path,
    second: &Path,
    selection: &Selection,
    bound: MemoryBound,
    interrupt: &Interrupt,
) -> Result<Difference, DoctorError> {
    diff_with(
        JsonOptions::default(),
        first,
        second,
        selection,
        bound,
        interrupt,
    )
    .map(|(difference, _)| difference)
}

/// Like `diff`, and also lists the commands and keys that could not be replayed or compared.
pub(crate) fn diff_with(
    json: JsonOptions,
    first: &Path,
    second: &Path,
    selection: &Selection,
    bound: MemoryBound,
    interrupt: &Interrupt,
) -> Result<(Difference, Vec<String>), DoctorError> {
    let mut not_compared = Vec::new();
    let mut side_of = |path: &Path| -> Result<(Partitions, Entries), DoctorError> {
        let (mut side, mut others) = (Partitions::new(bound), Entries::default());
        let source = Source::open(path)?.within(bound.half()).reading(json);
        let mut unread = Vec::new();
        let skipped = source.read(interrupt, &mut |item| match item {
            Item::Function(_) | Item::Beside(_) if selection.is_all() => {
                let entries = item.entries().unwrap_or_else(|| {
                    unread.push("a malformed library or auxiliary field".to_owned());
                    Vec::new()
                });
                for entry in entries {
                    if others.add(&entry) == Added::Conflict {
                        unread.push(format!("a second definition of {}", entry.shown_name()));
                    }
                }
                Ok(())
            }
            Item::Key(key) if selection.wants(&key) => {
                let digest = digest(&key);
                let name = KeyName {
                    database: key.database,
                    key: key.name,
                };
                side.add(&name, digest)
            }
            _ => Ok(()),
        })?;
        let tell = |what| format!("not compared, in {}: {what}", shown_path(path));
        not_compared.extend(skipped.into_iter().chain(unread).map(tell));
        Ok((side, others))
    };
    let (first, first_others) = side_of(first)?;
    let (second, second_others) = side_of(second)?;
    let missing = first_others.missing_from(&second_others);
    let missing = missing.chain(second_others.missing_from(&first_others));
    let mut difference = Difference::default();
    for (kind, name) in BTreeSet::from_iter(missing.map(|it| (it.kind, it.shown_name()))) {
        let what = format!("{}: {name}", kind.name());
        match kind.is_data() {
            true => difference.others.push(what),
            false => note(&format!("also differs: {what}")),
        }
    }
    for (first, second) in first.into_parts().zip(second.into_parts()) {
        interrupt.check()?;
        difference.add(first?.into_table(bound)?, second?)?;
    }
    Ok((difference, not_compared))
}
