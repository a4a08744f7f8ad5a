//! What is searched for in a ledger's entries, from the newest one back.

use std::borrow::Cow;
use std::collections::BTreeSet;

use holdfast_formats::rdb::StreamId;

use crate::books::source::{Journal, ReadOrder};
use crate::format::journal::{Names, Stored};
use crate::format::spelling;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Search {
    /// The entries of an id, the last payment against it, and its last reversal. The id is a key.
    Id(Vec<u8>),
    /// So many first entries with any spelling of a reference, from an entry back.
    Reference(Vec<u8>, StreamId, usize),
}

impl Search {
    /// What the index of a volume may have.
    pub(super) fn names(&self) -> Vec<Vec<u8>> {
        match self {
            Self::Id(key) => vec![key.clone()],
            Self::Reference(reference, ..) => {
                Vec::from_iter(BTreeSet::from_iter(spelling::common(reference)))
            }
        }
    }

    /// What the index of a journal may have.
    pub(super) fn key(&self) -> Cow<'_, [u8]> {
        match self {
            Self::Id(key) => key.into(),
            Self::Reference(reference, ..) => spelling::bytes_of(reference),
        }
    }

    /// Whether an entry of release 0.7.0 can be a hit. They have no reference.
    pub(super) const fn reaches_old_entries(&self) -> bool {
        matches!(self, Self::Id(_))
    }

    /// No later entry is wanted.
    pub(super) const fn last(&self) -> StreamId {
        match self {
            Self::Id(_) => StreamId::MAX,
            Self::Reference(_, last, _) => *last,
        }
    }
}

/// A search that is under way. What it has found is enough to continue another one over later entries.
pub(super) struct Hits<'s> {
    search: &'s Search,
    pub(super) found: Vec<Stored<'static>>,
    has_first: bool,
    has_against: bool,
    has_reversal: bool,
}

impl<'s> Hits<'s> {
    pub(super) const fn of(search: &'s Search) -> Self {
        Self {
            search,
            found: Vec::new(),
            has_first: false,
            has_against: false,
            has_reversal: false,
        }
    }

    /// Whether no older entry is wanted.
    pub(super) const fn is_complete(&self) -> bool {
        match self.search {
            Search::Id(_) => self.has_first,
            Search::Reference(_, _, count) => self.found.len() >= *count,
        }
    }

    /// Offers the entries of a journal in a range of ids, which includes both ends.
    pub(super) fn scan(&mut self, entries: &dyn Journal, (oldest, newest): (StreamId, StreamId)) {
        let newest = newest.min(self.search.last());
        if self.is_complete() || newest < oldest {
            return;
        }
        for entry in entries.entries(oldest, newest, ReadOrder::NewestFirst) {
            if self.is_complete() {
                return;
            }
            self.offer(entry);
        }
    }

    /// Keeps an entry if it is wanted. Each must be older than the one before.
    pub(super) fn offer(&mut self, entry: Stored<'_>) {
        let is_open = !self.is_complete() && entry.id <= self.search.last();
        if is_open && Names::of(&entry.bytes).is_some_and(|it| self.wants(&it)) {
            self.found.push(entry.into_owned());
        }
    }

    fn wants(&mut self, names: &Names<'_>) -> bool {
        match self.search {
            Search::Reference(reference, ..) => spelling::are_same(reference, names.reference),
            Search::Id(id) if *names.id == **id => {
                self.has_first = names.is_first;
                true
            }
            Search::Id(id) if *names.against == **id => {
                !std::mem::replace(&mut self.has_against, true)
            }
            Search::Id(id) if *names.original == **id => {
                !std::mem::replace(&mut self.has_reversal, true)
            }
            Search::Id(_) => false,
        }
    }
}
