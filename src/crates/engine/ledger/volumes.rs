//! The volumes that the keys of ledgers list. Nothing requires the file of a gap, so most functions leave gaps out.

use std::vec;

use holdfast_formats::rdb::StreamId;
use holdfast_ledger::volume::{Listed, Volume, VolumeName};
use holdfast_ledger::{Part, VolumeList};

use super::keys::Name;
use crate::keyspace::{DatabaseIndex, Keyspace};
use crate::value::{Collection as _, Value, ValueRef};
use crate::values::direction::Direction;
use crate::values::encodings::Encodings;
use crate::values::sorted_set::{SortedSet, SortedSetRef};

/// The volumes that any key lists, even one that is staged for a slot move or a restore. Sorted.
#[must_use]
pub fn named_by(keyspace: &Keyspace) -> Vec<VolumeName> {
    let lists = keyspace.volume_lists();
    sorted_names(lists.flat_map(|(database, key)| listed_at(keyspace, database, key)))
}

/// The gaps that any key lists.
#[must_use]
pub fn gaps_of(keyspace: &Keyspace) -> Vec<VolumeName> {
    let lists = keyspace.volume_lists();
    let listed = lists.flat_map(|(database, key)| listed_at(keyspace, database, key));
    sorted_names(listed.map(Listed::toggled))
}

/// Like [`named_by`], without the keys that are staged or being imported, whose volumes may not have arrived yet.
#[must_use]
pub fn of_all_ledgers(keyspace: &Keyspace) -> Vec<VolumeName> {
    sorted_names(all_listed(keyspace).map(|it| it.2))
}

/// The volumes and gaps of those ledgers, each with its ledger.
pub fn all_listed(keyspace: &Keyspace) -> impl Iterator<Item = (DatabaseIndex, &[u8], Listed)> {
    let ledgers = keyspace.volume_lists().filter_map(|(database, key)| {
        let name = super::owner_of(key)?;
        let is_served = database.0 < keyspace.served_databases_count();
        (is_served && !super::is_arriving(keyspace, database, name))
            .then_some((database, name, key))
    });
    ledgers.flat_map(|(database, name, key)| {
        listed_at(keyspace, database, key).map(move |it| (database, name, it))
    })
}

fn sorted_names(listed: impl Iterator<Item = Listed>) -> Vec<VolumeName> {
    let mut names: Vec<_> = required(listed).map(|it| it.name()).collect();
    names.sort_unstable();
    names.dedup();
    names
}

/// The volumes of a ledger, oldest first.
#[must_use]
pub fn of_ledger(keyspace: &Keyspace, database: DatabaseIndex, ledger: &[u8]) -> Vec<Volume> {
    required(with_gaps_of(keyspace, database, ledger).into_iter()).collect()
}

/// The same with its gaps.
#[must_use]
pub fn with_gaps_of(keyspace: &Keyspace, database: DatabaseIndex, ledger: &[u8]) -> Vec<Listed> {
    let key = Name::new(ledger).map(|it| it.key(Part::Volumes));
    key.map_or_default(|it| listed_at(keyspace, database, &it).collect())
}

/// The volumes that a key and its value list, oldest first. Only keys for which [`super::is_volume_list`] holds have any.
#[must_use]
pub fn listed_in(key: &[u8], value: ValueRef<'_>) -> Vec<Volume> {
    required(with_gaps_in(key, value).into_iter()).collect()
}

/// The same with its gaps.
#[must_use]
pub fn with_gaps_in(key: &[u8], value: ValueRef<'_>) -> Vec<Listed> {
    let list = SortedSet::of(value).filter(|_| super::is_volume_list(key));
    let members = list
        .into_iter()
        .flat_map(|it| it.range(0..it.len(), Direction::Forward));
    members.filter_map(Listed::parse).collect()
}

/// In a list that is not stored yet, puts a gap in place of a volume, or the other way round.
pub fn toggle_in(list: &mut Value, listed: Listed, encodings: &Encodings) {
    if let Value::SortedSet(set) = list
        && let Some(score) = set.remove(&listed.member())
    {
        set.insert(&listed.toggled().member(), score, encodings);
    }
}

/// A copy of a list, for another thread.
pub(super) fn share(value: Option<ValueRef<'_>>) -> VolumeList {
    let list = value.and_then(SortedSet::of);
    let list = list.map_or_else(SortedSet::new, SortedSetRef::to_value);
    VolumeList::new(list.as_ref().len(), move |at| {
        Listed::parse(list.as_ref().at_rank(at)?)
    })
}

fn required(listed: impl Iterator<Item = Listed>) -> impl Iterator<Item = Volume> {
    listed.filter(|it| !it.is_gap).map(|it| it.volume)
}

fn listed_at(keyspace: &Keyspace, database: DatabaseIndex, key: &[u8]) -> vec::IntoIter<Listed> {
    let entry = keyspace.stored(database, keyspace.key(key));
    let listed = entry.map_or_default(|it| with_gaps_in(key, it.value()));
    listed.into_iter()
}

/// The last entry that a volume has, if `key` is the journal of a ledger with volumes.
pub(crate) fn closed_through(
    keyspace: &Keyspace,
    database: DatabaseIndex,
    key: &[u8],
) -> Option<StreamId> {
    let name = Name::new(super::owner_of(key)?).ok()?;
    let list = name.key(Part::Volumes);
    let list = keyspace.stored(database, keyspace.key(&list));
    let list = list.filter(|_| *name.key(Part::Journal) == *key)?;
    let list = SortedSet::of(list.value())?;
    let last = Listed::parse(list.at_rank(list.len().checked_sub(1)?)?)?;
    Some(last.volume.last)
}
