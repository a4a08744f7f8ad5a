//! A staging area for a snapshot. The server fills it while commands still see the old data, and
//! then installs it in one step.
//!
//! Nothing here records effects or sends notifications. The installed data must therefore equal the
//! state that the Raft log produces, or the node diverges. Callers can check this with
//! [`Replacement::digest`].

use super::{DatabaseIndex, Entry, Keyspace, Mode};
use crate::changes::Rules;
use crate::commands::CommandTable;
use crate::digest::{self, Digest};
use crate::level::FormatLevel;
use crate::pieces::Uploads;
use crate::replay::{ReplayError, replay};
use crate::state::Field;
use crate::value::Value;

/// Databases that are being filled.
#[derive(Debug)]
pub struct Replacement(Keyspace);

/// A key and value to insert into a [`Replacement`]. It is independent of the keyspace, so any
/// thread can build and allocate it.
#[derive(Debug)]
pub struct ArrivingKey {
    database: DatabaseIndex,
    entry: Entry,
}

impl ArrivingKey {
    /// A key that expires at this time, in milliseconds since 1970, and has this access clock.
    #[must_use]
    pub fn new(
        database: DatabaseIndex,
        key: &[u8],
        value: Value,
        expires_at_ms: Option<i64>,
        access: u32,
    ) -> Self {
        let entry = Entry::new(key, value.into(), expires_at_ms, access);
        Self { database, entry }
    }

    /// Its database.
    #[must_use]
    pub const fn database(&self) -> DatabaseIndex {
        self.database
    }

    /// Its name.
    #[must_use]
    pub fn key(&self) -> &[u8] {
        self.entry.key()
    }
}

impl Replacement {
    /// Read-only access to the keyspace that is being filled.
    pub const fn keyspace(&self) -> &Keyspace {
        &self.0
    }

    /// As [`Keyspace::provide_database`].
    pub fn provide_database(&mut self, database: DatabaseIndex) -> bool {
        self.0.provide_database(database)
    }

    /// Inserts a key.
    ///
    /// # Errors
    /// Returns the key if it is a duplicate or its database does not exist.
    pub fn put(&mut self, arriving: ArrivingKey) -> Result<(), ArrivingKey> {
        let key = self.0.key(arriving.key());
        let database = self.0.databases.get_mut(arriving.database.0 as usize);
        match database {
            Some(database) if database.find(key).is_none() => {
                let place = key.place;
                database.insert_entry(place, arriving.entry);
                Ok(())
            }
            _ => Err(arriving),
        }
    }

    /// Merges in another replacement for the same keyspace. This is fastest if they share few hash
    /// slots. Returns `None` on a duplicate key.
    #[must_use]
    pub fn merge(mut self, other: Self) -> Option<Self> {
        self.0.grow_to(other.0.databases_count);
        for (database, theirs) in self.0.databases.iter_mut().zip(other.0.databases) {
            database.merge(theirs)?;
        }
        self.0.uploads.append(other.0.uploads);
        Some(self)
    }

    /// Adds state other than keys.
    pub fn put_field(&mut self, field: &Field) {
        field.load(&mut self.0);
    }

    /// Adds a search index, which is empty until it is built.
    #[cfg(test)]
    pub(crate) fn put_index(&mut self, definition: crate::search::Definition) {
        self.0.create_index(definition);
    }

    /// Sets the format level, which is otherwise that of the replaced keyspace.
    pub fn put_format_level(&mut self, level: FormatLevel) {
        self.0.format_level = level;
    }

    /// Sets the unfinished uploads.
    pub fn put_uploads(&mut self, uploads: Uploads) {
        self.0.uploads = uploads;
    }

    /// A database that holds keys although this node does not have it. Only the staging database
    /// can be one, and whether that exists is known once the state of cluster mode is set.
    pub fn surplus_database(&self) -> Option<DatabaseIndex> {
        let surplus = self.0.stored_databases_count()..self.0.allocated_databases_count();
        let mut surplus = surplus.map(DatabaseIndex);
        surplus.find(|database| self.0.len(*database) > 0)
    }

    /// Executes a committed batch on top of what it holds.
    ///
    /// # Errors
    /// As [`replay`].
    pub fn replay(
        &mut self,
        table: &CommandTable,
        body: &[u8],
        now_ms: i64,
    ) -> Result<(), ReplayError> {
        replay(&mut self.0, table, body, now_ms)?;
        self.0.discarded.clear();
        Ok(())
    }

    /// The volumes that its replay has made.
    pub const fn volumes_mut(&mut self) -> &mut holdfast_ledger::UnwrittenVolumes {
        &mut self.0.volumes
    }

    /// Takes the encoding thresholds from its own settings, which may be older than the node's.
    pub fn update_thresholds(&mut self) {
        self.0.update_thresholds();
    }

    /// The digest of what it holds.
    pub fn digest(&self) -> Digest {
        digest::of_keyspace(&self.0)
    }
}

impl Keyspace {
    /// An empty replacement, with the same databases, seed, thresholds and clocks.
    pub fn replacement(&self) -> Replacement {
        let mut fresh = Self::new(self.databases_count(), self.encodings, self.random());
        fresh.may_add_databases = self.may_add_databases;
        fresh.access = self.access.clone();
        fresh.format_level = self.format_level;
        fresh.thresholds = self.thresholds;
        fresh.options = self.options;
        fresh.string_bytes_max = self.string_bytes_max;
        fresh.output_bytes_max = self.output_bytes_max;
        fresh.set_now_ms(self.now_ms);
        fresh.set_mode(Mode::Replay);
        Replacement(fresh)
    }

    /// Removes all keys, with their indexes and change rules, to make room for a replacement.
    pub fn discard_keys(&mut self) {
        self.change_rules = Rules::default();
        self.pending_changes.clear();
        self.close_undo_log();
        for number in 0..self.allocated_databases_count() {
            self.flush(DatabaseIndex(number));
        }
        self.drop_uploads(|_| true);
        self.end_slot_copy();
        self.dirty.clear();
        self.notices.clear();
        self.observed.take_need();
    }

    /// Resets to the empty state before the first batch.
    pub fn reset(&mut self) {
        self.discard_keys();
        self.replace_state(Self::new(0, self.encodings, 0));
    }

    /// Replaces all data. Dirty keys stay dirty, so reads still wait for the same batches.
    pub fn install(&mut self, replacement: Replacement) {
        let Replacement(mut fresh) = replacement;
        self.close_undo_log();
        self.grow_to(fresh.databases_count);
        fresh.grow_to(self.databases_count);
        let databases = std::mem::take(&mut fresh.databases);
        let old = std::mem::replace(&mut self.databases, databases);
        self.replace_state(fresh);
        self.dirty.forget_history();
        self.end_slot_copy();
        for (index, database) in (0..).map(DatabaseIndex).zip(old) {
            self.let_go(index, database);
        }
    }

    /// Takes everything that is replicated from `fresh`, except for the keys.
    fn replace_state(&mut self, fresh: Self) {
        // Every field is named, so that none is forgotten. New state also belongs in `state::kinds`.
        let Self {
            indexes,
            format_level,
            last_purge_ms,
            last_purge_sender,
            import,
            copy,
            repairs,
            clock_records,
            scripts,
            users,
            change_rules,
            settings,
            source,
            slots,
            uploads,
            volumes,
            databases: _,
            databases_count: _,
            databases_limit: _,
            may_add_databases: _,
            seed: _,
            random: _,
            now_ms: _,
            wall_clock: _,
            is_expiry_paused: _,
            mode: _,
            hides_only: _,
            encodings: _,
            thresholds: _,
            string_bytes_max: _,
            output_bytes_max: _,
            options: _,
            notify: _,
            access: _,
            dirty: _,
            observed: _,
            interest: _,
            changed: _,
            notices: _,
            discarded: _,
            pending_changes: _,
            changes_count: _,
            stats: _,
            eviction_pool: _,
            next_to_expire: _,
            capture: _,
            outgoing: _,
            loans: _,
            undo_log: _,
            ledger_sender: _,
            ledgers: _,
            ledger_recall: _,
            #[cfg(test)]
                key_trace: _,
        } = fresh;
        self.replace_indexes(indexes);
        self.volumes.append(volumes);
        self.format_level = format_level;
        (self.last_purge_ms, self.last_purge_sender) = (last_purge_ms, last_purge_sender);
        (self.import, self.copy, self.source) = (import, copy, source);
        self.repairs = repairs;
        self.clock_records = clock_records;
        self.scripts.replace_by(scripts);
        self.users.replace_by(users);
        self.change_rules = change_rules;
        self.settings = settings;
        self.slots = slots;
        self.drop_uploads(|_| true);
        self.uploads = uploads;
    }
}

impl Entry {
    /// Copies the entry as if it were loaded from a snapshot.
    #[cfg(test)]
    pub(crate) fn arriving(&self, database: DatabaseIndex) -> ArrivingKey {
        let value = self.value().to_value();
        ArrivingKey::new(
            database,
            self.key(),
            value,
            self.expires_at_ms(),
            self.access(),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keyspace::Expiry;
    use crate::values::encodings::Encodings;
    use crate::values::string::StringValue;

    fn keyspace() -> Keyspace {
        let mut keyspace = Keyspace::new(2, Encodings::default(), 1);
        keyspace.set_now_ms(1000);
        for (number, name) in [(0, "a"), (1, "b")] {
            let value = Value::String(StringValue::from_bytes(name.as_bytes()));
            let key = keyspace.key(name.as_bytes());
            keyspace.put(DatabaseIndex(number), key, value.into(), Expiry::At(5000));
        }
        keyspace
    }

    #[test]
    fn an_installed_copy_has_the_digest_of_the_original() {
        let mut keyspace = keyspace();
        let before = digest::of_keyspace(&keyspace);
        let mut copy = keyspace.replacement();
        for number in 0..keyspace.databases_count() {
            let database = DatabaseIndex(number);
            for entry in keyspace.iter(database) {
                copy.put(entry.arriving(database)).expect("a new key");
                assert!(copy.put(entry.arriving(database)).is_err(), "it is there");
            }
        }
        assert_eq!(copy.digest(), before);
        keyspace.install(copy);
        assert_eq!(digest::of_keyspace(&keyspace), before);
        assert_eq!(keyspace.volatile_len(DatabaseIndex(1)), 1);
    }

    #[test]
    fn a_database_that_does_not_exist_takes_no_key() {
        let keyspace = keyspace();
        let mut copy = keyspace.replacement();
        let value = Value::String(StringValue::Integer(1));
        let arriving = ArrivingKey::new(DatabaseIndex(2), b"a", value, None, 0);
        assert!(copy.put(arriving).is_err());
    }
}
