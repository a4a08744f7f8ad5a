//! Questions about a replayed state that need no copy of a value.

use holdfast_engine::keyspace::{DatabaseIndex, Entry};
use holdfast_engine::ledger::volumes;
use holdfast_engine::value::ValueRef;
use holdfast_engine::{Keyspace, ledger};

use super::Replay;
use crate::base::clock::replay_ms;
use crate::base::report::printable;
use crate::inputs::volumes::LedgerVolume;
use crate::model::selection::Selection;
use crate::model::stored::Stored;

impl Replay {
    pub(crate) const fn keyspace(&self) -> &Keyspace {
        &self.keyspace
    }

    pub(crate) const fn keyspace_mut(&mut self) -> &mut Keyspace {
        &mut self.keyspace
    }

    /// Whether there is a key of this name that has not expired by `time_ms`.
    pub(crate) fn has_at(&self, database: u64, name: &[u8], time_ms: i64) -> bool {
        let Some(entry) = self.entry(database, name) else {
            return self.has(database, name);
        };
        entry
            .expires_at_ms()
            .into_iter()
            .chain(entry.value().ttls().end())
            .all(|at_ms| at_ms > time_ms)
    }

    /// How many keys a server would drop as expired.
    pub(crate) fn expired_count(&self) -> u64 {
        let held = self.databases().flat_map(|index| self.keyspace.iter(index));
        let beside = self.beside.values().filter_map(|key| key.expires_at_ms);
        let times = held.filter_map(Entry::expires_at_ms).chain(beside);
        times.filter(|at_ms| *at_ms < replay_ms()).count() as u64
    }

    /// The names of a stream's groups that have unread or pending entries.
    pub(crate) fn unfinished_groups(&self, database: u64, name: &[u8]) -> Vec<String> {
        let Some(ValueRef::Stream(stream)) = self.entry(database, name).map(Entry::value) else {
            return Vec::new();
        };
        let last = stream.last().map(|entry| entry.id);
        let groups = stream
            .groups()
            .filter(|(_, it)| it.pending_count() > 0 || Some(it.last_id) < last);
        groups.map(|(name, _)| printable(name)).collect()
    }

    /// The name of the ledger that a key belongs to. A head without any other key is an ordinary string.
    pub(crate) fn ledger_of<'k>(&self, key: &'k Stored<'_>) -> Option<&'k [u8]> {
        let name = key.is_of_ledger().then(|| key.name())?;
        let name = ledger::owner_of(name).unwrap_or(name);
        let keys = ledger::keys_of(name)?;
        let is_part = |it: &Vec<u8>| it != name && self.has(key.database(), it);
        (keys.iter().any(|it| it == key.name()) && keys.iter().any(is_part)).then_some(name)
    }

    /// The keys that a ledger has.
    pub(crate) fn ledger_keys<'r>(
        &'r self,
        database: u64,
        name: &[u8],
    ) -> impl Iterator<Item = Stored<'r>> + use<'r> {
        let names = ledger::keys_of(name).into_iter().flatten();
        names.filter_map(move |it| self.key(database, &it))
    }

    /// Whether a key is selected. Any key of a ledger selects all of them.
    pub(crate) fn is_selected(&self, selection: &Selection, key: &Stored<'_>) -> bool {
        selection.wants_stored(key)
            || self.ledger_of(key).is_some_and(|name| {
                let mut keys = self.ledger_keys(key.database(), name);
                keys.any(|it| selection.wants_stored(&it))
            })
    }

    /// The volumes of the selected ledgers. Staged ones do not count.
    pub(crate) fn selected_volumes(&self, selection: &Selection) -> Vec<LedgerVolume> {
        let mut listed = Vec::new();
        for (database, key) in self.keyspace.volume_lists() {
            let list = self.key(database.0.into(), key);
            if let Some(name) = ledger::owner_of(key)
                && list.is_some_and(|it| self.is_selected(selection, &it))
            {
                listed.extend(self.volumes_of(database.0.into(), name));
            }
        }
        listed
    }

    /// The volumes of one ledger, oldest first.
    pub(crate) fn volumes_of(&self, database: u64, ledger: &[u8]) -> Vec<LedgerVolume> {
        let of_ledger = |it| volumes::of_ledger(&self.keyspace, DatabaseIndex(it), ledger);
        let listed = |volume| LedgerVolume {
            ledger: ledger.to_vec(),
            volume,
        };
        let all = u32::try_from(database).map_or_default(of_ledger);
        all.into_iter().map(listed).collect()
    }

    /// Why the keys of a ledger do not belong together.
    pub(crate) fn ledger_damage(&self, database: u64, name: &[u8]) -> Option<String> {
        let index = self.databases().nth(usize::try_from(database).ok()?)?;
        ledger::damage(&self.keyspace, index, name)
    }

    /// How many entries a stream has ever had.
    pub(crate) fn entries_added(&self, database: u64, name: &[u8]) -> u64 {
        match self.entry(database, name).map(Entry::value) {
            Some(ValueRef::Stream(stream)) => stream.entries_added(),
            _ => 0,
        }
    }

    fn entry(&self, database: u64, name: &[u8]) -> Option<&Entry> {
        let index = self.databases().nth(usize::try_from(database).ok()?)?;
        self.keyspace.stored(index, self.keyspace.key(name))
    }
}
