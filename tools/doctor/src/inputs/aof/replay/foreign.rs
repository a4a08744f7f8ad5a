//! Keeps track of keys whose types the engine lacks: arrays, vector sets and module values.
//!
//! Those from an RDB image are kept whole, and follow the commands that work on any key. Those that
//! commands made are known by name only. Any other command on them counts as not executed.

use std::borrow::Cow;

use holdfast_formats::parse_i64;

use super::{DatabaseKey, Ran, Replay};
use crate::inputs::aof::command_names;

impl Replay {
    /// Applies a command to the foreign keys. `None` if the engine is to execute it, too.
    pub(super) fn execute_on_foreign(&mut self, words: &[&[u8]]) -> Option<Ran> {
        if self.beside.is_empty() && self.opaque.is_empty() {
            return None;
        }
        let (name, arguments) = words.split_first()?;
        let is = |other: &[u8]| name.eq_ignore_ascii_case(other);
        let database = u64::from(self.database);
        if command_names::is_flush(name) {
            let is_all = is(b"flushall");
            self.move_foreign(|of| (!is_all && of != database).then_some(of));
            return None;
        }
        if let Some((one, other)) = command_names::swapped(words) {
            self.move_foreign(|of| match of {
                _ if of == one => Some(other),
                _ if of == other => Some(one),
                _ => Some(of),
            });
            return None;
        }
        if command_names::empties_slots(words) {
            self.not_executed.extend(self.beside.keys().cloned());
        }
        let keys = command_names::keys(words).into_iter();
        let mut places: Vec<DatabaseKey> = keys.map(|key| (database, key.to_vec())).collect();
        places.retain(|place| self.beside.contains_key(place) || self.opaque.contains(place));
        let first = places.first()?;
        if command_names::replaces(words) {
            places.iter().for_each(|place| self.forget(place));
            return None;
        }
        let expires_at_ms = match arguments {
            [from, to] if command_names::renames(name) => return self.rename_foreign(from, to),
            [_, at, ..] if is(b"pexpireat") => parse_i64(at),
            [_] if is(b"persist") => None,
            _ => return Some(Ran::NotExecuted),
        };
        if let Some(key) = self.beside.get_mut(first) {
            key.expires_at_ms = expires_at_ms;
        }
        Some(Ran::Done)
    }

    /// Records the foreign key that a skipped command would have created.
    pub(super) fn note_opaque(&mut self, words: &[&[u8]]) {
        let [name, key, ..] = words else {
            return;
        };
        let place = (self.database.into(), key.to_vec());
        if command_names::makes_foreign_key(name) && !self.has_value(place.0, key) {
            self.opaque.insert(place);
        }
    }

    /// The keys that are known by name only.
    pub(super) fn opaque_keys(&self) -> impl Iterator<Item = &DatabaseKey> {
        let keys = self.opaque.iter();
        keys.filter(|(database, name)| !self.has_value(*database, name))
    }

    /// The type name of the first value stored outside the engine, if any.
    pub(in crate::inputs::aof) fn foreign_type(&self) -> Option<Cow<'static, str>> {
        self.beside.values().next().map(|key| key.value.type_name())
    }

    /// Whether commands used more databases than a server has by default.
    pub(in crate::inputs::aof) fn has_extra_databases(&self) -> bool {
        self.keyspace.databases_count() > super::DATABASES_AT_FIRST
    }

    fn rename_foreign(&mut self, from: &[u8], to: &[u8]) -> Option<Ran> {
        let database = u64::from(self.database);
        let (source, target) = ((database, from.to_vec()), (database, to.to_vec()));
        let (key, is_opaque) = (self.beside.remove(&source), self.opaque.remove(&source));
        self.forget(&target);
        if key.is_none() && !is_opaque {
            return None;
        }
        self.run(&[b"DEL", to]);
        if self.not_executed.remove(&source) {
            self.not_executed.insert(target.clone());
        }
        match key {
            Some(mut key) => {
                key.name = to.to_vec();
                self.keep_beside(key);
            }
            None => drop(self.opaque.insert(target)),
        }
        Some(Ran::Done)
    }

    fn forget(&mut self, place: &DatabaseKey) {
        self.beside.remove(place);
        self.opaque.remove(place);
    }

    /// Maps each foreign key's database through `to`, and deletes the key on `None`.
    fn move_foreign(&mut self, to: impl Fn(u64) -> Option<u64>) {
        for mut key in std::mem::take(&mut self.beside).into_values() {
            if let Some(database) = to(key.database) {
                key.database = database;
                self.keep_beside(key);
            }
        }
        let opaque = std::mem::take(&mut self.opaque).into_iter();
        self.opaque = opaque
            .filter_map(|(database, name)| Some((to(database)?, name)))
            .collect();
    }
}
