//! Compares the contents of two inputs of any kind.
//!
//! It keeps only names and digests, and only one partition of them needs to fit in memory.

mod partitions;
pub(crate) mod servers;
mod values;

use std::collections::{BTreeSet, HashMap};
use std::path::Path;

use holdfast_engine::state::{Added, Entries};
use serde::Serialize;

use super::exclusions::Exclusions;
use super::selection::Selection;
use super::source::Source;
use crate::base::error::DoctorError;
use crate::base::memory_bound::MemoryBound;
use crate::base::progress::Interrupt;
use crate::base::report::{KeyName, printable, shown_path};
use crate::base::stdio::note;
use crate::base::text_options::TextOptions;
use crate::model::key_stats::KeyInfo;
use crate::model::{Item, Key, digest};
pub(crate) use partitions::Partitions;
use partitions::Records;
use values::{ValueDifference, lines_of};

/// How many keys of each category, and lines of each value, are listed without `--all`.
pub(crate) const LISTED_MAX: usize = 100;

/// What to compare, and how much of it to show.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Request<'r> {
    pub(crate) selection: &'r Selection,
    pub(crate) exclusions: &'r Exclusions,
    pub(crate) listed_max: usize,
    pub(crate) shows_values: bool,
}

impl Request<'_> {
    fn wants(&self, key: &Key) -> bool {
        self.selection.wants(key) && self.exclusions.keeps(key)
    }

    fn wants_all(&self) -> bool {
        self.selection.is_all() && self.exclusions.is_empty()
    }
}

/// A difference, with the values of its differing keys if they are requested.
#[derive(Debug, Serialize)]
pub(crate) struct Detailed<D> {
    #[serde(flatten)]
    pub(crate) difference: D,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) values: Vec<ValueDifference>,
}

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
        self.named.push(key);
    }

    fn keep_first(&mut self, count: usize) {
        self.named.sort();
        self.named.truncate(count);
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
        listed_max: usize,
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
        for keys in [
            &mut self.different,
            &mut self.only_first,
            &mut self.only_second,
        ] {
            keys.keep_first(listed_max);
        }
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
            if let more @ 1.. = keys.count.saturating_sub(keys.named.len() as u64) {
                text += &format!("… and {more} more; --all lists them\n");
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
    let request = Request {
        selection,
        exclusions: &Exclusions::default(),
        listed_max: LISTED_MAX,
        shows_values: false,
    };
    let (found, _) = diff_with(
        TextOptions::default(),
        [first, second],
        request,
        bound,
        interrupt,
    )?;
    Ok(found.difference)
}

/// Like `diff`, and also lists the commands and keys that could not be replayed or compared.
pub(crate) fn diff_with(
    json: TextOptions,
    paths: [&Path; 2],
    request: Request<'_>,
    bound: MemoryBound,
    interrupt: &Interrupt,
) -> Result<(Detailed<Difference>, Vec<String>), DoctorError> {
    let mut not_compared = Vec::new();
    let mut side_of = |path: &Path| -> Result<(Partitions, Entries, Source), DoctorError> {
        let (mut side, mut others) = (Partitions::new(bound), Entries::default());
        let source = Source::open(path)?.within(bound.half()).reading(json);
        let mut unread = Vec::new();
        let wants = request.exclusions.with(request.selection);
        let skipped = source.read(interrupt, &wants, &mut |item| match item {
            Item::Function(_) | Item::Beside(_) if request.wants_all() => {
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
            Item::Key(key) if request.wants(&key) => {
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
        Ok((side, others, source))
    };
    let (first, first_others, first_source) = side_of(paths[0])?;
    let (second, second_others, second_source) = side_of(paths[1])?;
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
        difference.add(first?.into_table(bound)?, second?, request.listed_max)?;
    }
    if difference.is_none() && difference.equal == 0 && !request.wants_all() {
        not_compared.push("NOTHING was compared: neither input has a selected key".to_owned());
    }
    let (sources, names) = ([first_source, second_source], &difference.different.named);
    let values = match request.shows_values && !names.is_empty() {
        true => values_of(&sources, names, request.listed_max, bound, interrupt)?,
        false => Vec::new(),
    };
    Ok((Detailed { difference, values }, not_compared))
}

/// Reads both inputs again, for the values of the keys with these sorted names.
fn values_of(
    sources: &[Source; 2],
    names: &[KeyName],
    lines_max: usize,
    bound: MemoryBound,
    interrupt: &Interrupt,
) -> Result<Vec<ValueDifference>, DoctorError> {
    let (mut held, mut held_bytes, mut values) = (HashMap::new(), 0, Vec::new());
    let index_of = |database, name: &[u8]| {
        names.binary_search_by_key(&(database, name), |it| (it.database, &it.key))
    };
    let wants = |key: &KeyInfo<'_>| index_of(key.database, key.name).is_ok();
    for (side, source) in sources.iter().enumerate() {
        source.read(interrupt, &wants, &mut |item| {
            let Item::Key(key) = item else { return Ok(()) };
            let Ok(index) = index_of(key.database, &key.name) else {
                return Ok(());
            };
            let lines = lines_of(key);
            if side == 0 {
                held_bytes += size_of_val(&*lines) + lines.iter().map(String::len).sum::<usize>();
                held.insert(index, lines);
            } else if let Some(first) = held.remove(&index) {
                values.push(ValueDifference::of(
                    names[index].clone(),
                    [&first, &lines],
                    lines_max,
                ));
            }
            match held_bytes as u64 > bound.bytes_max.0 / 2 {
                true => Err(bound.exceeded("--values holds the keys that differ".to_owned())),
                false => Ok(()),
            }
        })?;
    }
    values.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(values)
}
