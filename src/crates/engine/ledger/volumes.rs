//! The volumes that the keys of ledgers list.

use holdfast_formats::Element;
use holdfast_formats::rdb::StreamId;
use holdfast_ledger::Part;
use holdfast_ledger::volume::{Volume, VolumeName};

use super::keys::Name;
use crate::keyspace::{DatabaseIndex, Keyspace};
use crate::value::{Collection as _, ValueRef};
use crate::values::direction::Direction;
use crate::values::sorted_set::SortedSet;

/// The volumes that any key lists, even one that is staged for a slot move or a restore. Sorted.
#[must_use]
pub fn named_by(keyspace: &Keyspace) -> Vec<VolumeName> {
    names_in(keyspace, keyspace.volume_lists())
}

/// The same without the staged keys, whose volumes may not have arrived yet.
#[must_use]
pub fn of_all_ledgers(keyspace: &Keyspace) -> Vec<VolumeName> {
    let lists = keyspace.volume_lists().filter(|(database, key)| {
        database.0 < keyspace.served_databases_count() && super::owner_of(key).is_some()
    });
    names_in(keyspace, lists)
}

fn names_in<'a>(
    keyspace: &Keyspace,
    lists: impl Iterator<Item = (DatabaseIndex, &'a [u8])>,
) -> Vec<VolumeName> {
    let volumes = lists.flat_map(|(database, key)| listed_at(keyspace, database, key));
    let mut names: Vec<_> = volumes.map(|it| it.name()).collect();
    names.sort_unstable();
    names.dedup();
    names
}

/// The volumes of a ledger, oldest first.
#[must_use]
pub fn of_ledger(keyspace: &Keyspace, database: DatabaseIndex, ledger: &[u8]) -> Vec<Volume> {
    let key = Name::new(ledger).map(|it| it.key(Part::Volumes));
    key.map_or_else(|_| Vec::new(), |it| listed_at(keyspace, database, &it))
}

/// The volumes that a key and its value list, oldest first. Only keys for which [`super::is_volume_list`] holds have any.
#[must_use]
pub fn listed_in(key: &[u8], value: ValueRef<'_>) -> Vec<Volume> {
    let list = SortedSet::of(value).filter(|_| super::is_volume_list(key));
    let members = list
        .into_iter()
        .flat_map(|it| it.range(0..it.len(), Direction::Forward));
    members.filter_map(volume_of).collect()
}

fn listed_at(keyspace: &Keyspace, database: DatabaseIndex, key: &[u8]) -> Vec<Volume> {
    let entry = keyspace.stored(database, keyspace.key(key));
    entry.map_or_else(Vec::new, |it| listed_in(key, it.value()))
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
    Some(volume_of(list.at_rank(list.len().checked_sub(1)?)?)?.last)
}

fn volume_of((member, _): (Element<'_>, f64)) -> Option<Volume> {
    Volume::from_bytes(&member.to_vec())
}
