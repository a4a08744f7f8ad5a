//! Compares the contents of two inputs of any kind.
//!
//! It keeps only names and digests, and only one partition of them needs to fit in memory.

mod partitions;
pub(crate) mod servers;

use std::collections::{BTreeSet, HashMap};
use std::path::Path;

use serde::Serialize;

use super::selection::Selection;
use super::source::Source;
use crate::base::error::DoctorError;
use crate::base::memory_bound::MemoryBound;
use crate::base::progress::Interrupt;
use crate::base::report::{KeyName, printable, shown_path};
use crate::base::text_options::JsonOptions;
use crate::model::{Item, digest};
pub(crate) use partitions::Partitions;
use partitions::Records;

/// So many keys of each sort are named.
const NAMED_KEYS_MAX: usize = 100;

/// Some keys: how many there are, and the first of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Keys {
    /// How many.
    pub count: u64,
    /// The first of them in the order of their names.
    pub named: Vec<KeyName>,
}

impl Keys {
    fn add(&mut self, key: KeyName) {
        self.count += 1;
        // They come in no order.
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
    /// Keys that are in both with another value or deadline.
    pub different: Keys,
    /// Keys that only the first has.
    pub only_first: Keys,
    /// Keys that only the second has.
    pub only_second: Keys,
    /// Libraries of functions, scripts and users that differ or that only one has, unless keys were selected.
    pub others: Vec<String>,
}

impl Difference {
    /// Compares a part of both inputs.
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

    /// Whether there is none.
    #[must_use]
    pub const fn is_none(&self) -> bool {
        self.different.count == 0
            && self.only_first.count == 0
            && self.only_second.count == 0
            && self.others.is_empty()
    }

    /// The difference for people, one key a line.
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

/// What a server has beside keys, by name.
type NamedItems = HashMap<Vec<u8>, Vec<u8>>;

/// Compares two inputs. Half of the bound is for the keys of append-only files while they are built up.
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

/// The same, with the commands and keys that could not be replayed and thus were not compared.
pub(crate) fn diff_with(
    json: JsonOptions,
    first: &Path,
    second: &Path,
    selection: &Selection,
    bound: MemoryBound,
    interrupt: &Interrupt,
) -> Result<(Difference, Vec<String>), DoctorError> {
    let mut not_compared = Vec::new();
    let mut side_of = |path: &Path| -> Result<(Partitions, NamedItems), DoctorError> {
        let (mut side, mut others) = (Partitions::new(bound), NamedItems::new());
        let source = Source::open(path)?.within(bound.half()).reading(json);
        let skipped = source.read(interrupt, &mut |item| match item {
            Item::Function(_) | Item::Beside(_) if selection.is_all() => {
                others.extend(item.name_and_content());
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
        not_compared.extend(skipped.into_iter().map(tell));
        Ok((side, others))
    };
    let (first, first_others) = side_of(first)?;
    let (second, second_others) = side_of(second)?;
    let names: BTreeSet<&Vec<u8>> = first_others.keys().chain(second_others.keys()).collect();
    let differ = |name: &&&Vec<u8>| first_others.get(**name) != second_others.get(**name);
    let mut difference = Difference {
        others: names
            .iter()
            .filter(differ)
            .map(|name| printable(name))
            .collect(),
        ..Difference::default()
    };
    for (first, second) in first.into_parts().zip(second.into_parts()) {
        interrupt.check()?;
        difference.add(first?.into_table(bound)?, second?)?;
    }
    Ok((difference, not_compared))
}
