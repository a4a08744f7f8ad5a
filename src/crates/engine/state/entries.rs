//! The entries of one or several sources, merged by name.

use std::collections::BTreeMap;

use super::{Field, Kind};
use crate::keyspace::Keyspace;

/// One user, index, setting or the like.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// What it is.
    pub kind: Kind,
    /// Its identity within that kind. It is no secret.
    pub name: Vec<u8>,
    /// The value of a field that holds only this entry.
    pub value: Vec<u8>,
}

impl Entry {
    /// Its name for a report.
    pub fn shown_name(&self) -> String {
        self.name.escape_ascii().to_string()
    }

    fn agrees_with(&self, other: &Self) -> bool {
        let portable = self.kind.portable();
        portable.is_some_and(|it| (it.agree)(&self.value, &other.value))
    }
}

/// A set of entries. Several have one name only if they agree, as one change rule does with the
/// streams of several shards.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Entries(BTreeMap<(Kind, Vec<u8>), Vec<Entry>>);

/// What became of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Added {
    /// It was added.
    New,
    /// It was there already.
    Same,
    /// An earlier entry has its name and another meaning, and stays.
    Conflict,
}

impl Entries {
    /// All portable state of a keyspace.
    pub fn of(keyspace: &Keyspace) -> Self {
        Self::in_fields(&Field::all_of(keyspace))
    }

    /// All portable state in the fields of one snapshot.
    pub fn in_fields(fields: &[Field]) -> Self {
        let mut all = Self::default();
        for entry in fields.iter().flat_map(Field::entries) {
            all.add(&entry);
        }
        all
    }

    /// Adds an entry by the merge rule of its kind.
    pub fn add(&mut self, entry: &Entry) -> Added {
        let known = self.0.entry((entry.kind, entry.name.clone())).or_default();
        if known.contains(entry) {
            return Added::Same;
        } else if known.first().is_some_and(|it| !it.agrees_with(entry)) {
            return Added::Conflict;
        }
        known.push(entry.clone());
        Added::New
    }

    /// The first entry of each name, ordered by kind and name.
    pub fn iter(&self) -> impl Iterator<Item = &Entry> {
        self.0.values().filter_map(|all| all.first())
    }

    /// Those of one kind.
    pub fn of_kind(&self, kind: Kind) -> impl Iterator<Item = &Entry> {
        self.iter().filter(move |entry| entry.kind == kind)
    }

    /// All entries of one name.
    pub fn named(&self, kind: Kind, name: &[u8]) -> &[Entry] {
        let found = self.0.get(&(kind, name.to_vec()));
        found.map_or(&[], Vec::as_slice)
    }

    /// The entries that `other` lacks, or has with another meaning.
    pub fn missing_from<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a Entry> {
        self.iter().filter(|entry| {
            let theirs = other.named(entry.kind, &entry.name).first();
            !theirs.is_some_and(|it| it.agrees_with(entry))
        })
    }
}
