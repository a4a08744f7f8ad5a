//! Turns a replayed state back into commands, to spill it to temporary files or to move it into a
//! keyspace with more databases.

use holdfast_engine::commands::generic::bless;
use holdfast_engine::control::is_restored;
use holdfast_engine::keyspace::{DatabaseIndex, Entry};
use holdfast_engine::pieces::{self, SharedValue, Upload};
use holdfast_engine::{Caller, Keyspace};
use holdfast_formats::parse_i64;
use holdfast_formats::rdb::{Compression, DumpWriter};

use super::{DATABASES, Ran, Replay, databases, keyspace};
use crate::base::report::printable;
use crate::encode::rdb_value;
use crate::inputs::aof::command_names;
use crate::inputs::aof::skipped::Fate;
use crate::model::Key;
use crate::model::stored::{LargeKey, Stored, payload_of};

/// Pseudo-commands that preserve replay state across a spill: the counts of skipped commands, the
/// keys that they created, and the keys that they changed.
const SKIPPED: &[u8] = b"(skipped)";
const OPAQUE_KEY: &[u8] = b"(opaque)";
const NOT_EXECUTED_KEY: &[u8] = b"(key)";

/// The id of the uploads with which large keys are copied.
const COPY_ID: &[u8] = b"copy";

/// A callback that receives each command with its database.
type Commands<'e, E> = &'e mut dyn FnMut(u64, &[&[u8]]) -> Result<(), E>;

impl Replay {
    /// Grows the keyspace to include database `number`, copying all keys. Few files need this, and
    /// usually early, while there are few keys.
    pub(super) fn make_database(&mut self, number: u32) {
        if number < self.keyspace.databases_count() {
            return;
        }
        let count = number.saturating_add(1).next_power_of_two();
        let mut more = keyspace(self.keyspace.encodings.seed, count);
        more.set_now_ms(self.keyspace.now_ms());
        for definition in self.keyspace.index_definitions() {
            more.create_index(definition.clone());
        }
        std::mem::swap(&mut more.scripts, &mut self.keyspace.scripts);
        std::mem::swap(&mut more.users, &mut self.keyspace.users);
        std::mem::swap(&mut more.volumes, &mut self.keyspace.volumes);
        more.change_rules = self.keyspace.change_rules.clone();
        let before = std::mem::replace(&mut self.keyspace, more);
        let selected = self.database;
        for index in databases(&before) {
            self.database = index.0;
            before.iter(index).for_each(|entry| self.put_entry(entry));
        }
        (self.database, self.keyspace.uploads) = (selected, before.uploads);
    }

    /// Adds a key of another state.
    pub(crate) fn put_stored(&mut self, key: Stored<'_>) {
        match key {
            Stored::Decoded(key) => self.put(key),
            Stored::Large(LargeKey { database, entry }) => {
                self.database = u32::try_from(database).expect("an engine holds the key");
                self.make_database(self.database);
                self.put_entry(entry);
            }
        }
    }

    /// Adds a key of another engine to the selected database. A large one shares its memory.
    fn put_entry(&mut self, entry: &Entry) {
        let (name, value, expires_at_ms) = (entry.key(), entry.value(), entry.expires_at_ms());
        let ran = if pieces::is_large(value) {
            let upload = Upload::new(DatabaseIndex(self.database), name, COPY_ID);
            self.keyspace.uploads.put(upload.clone(), value.to_value());
            upload.end(
                SharedValue::of(value).length(),
                expires_at_ms,
                &[b"REPLACE"],
                |it| self.run(it),
            )
        } else {
            restore_command((name, expires_at_ms, payload_of(value)), |it| self.run(it))
        };
        assert_eq!(ran, Ran::Done, "the engine takes what it gave");
        if entry.is_blessed() {
            self.run(&bless::effect(name));
        }
    }

    /// The memory of the largest key, with that of a value that is about to replace it.
    pub(crate) fn largest_key_bytes(&self) -> u64 {
        let keyspace = &self.keyspace;
        let stored = databases(keyspace).flat_map(|index| keyspace.iter(index));
        let staged = keyspace.uploads.values().map(|(upload, value)| {
            let old = keyspace.stored(upload.database, keyspace.key(&upload.key));
            value.allocated_bytes() + old.map_or(0, Entry::allocated_bytes)
        });
        stored
            .map(Entry::allocated_bytes)
            .chain(staged)
            .max()
            .unwrap_or(0) as u64
    }

    /// Emits the commands that create a key.
    pub(in crate::inputs::aof) fn restore_of<E>(key: &Key, each: Commands<'_, E>) -> Result<(), E> {
        let mut payload = DumpWriter::new(Compression::None);
        rdb_value::native(&key.value, payload.value());
        let words = (key.name.as_slice(), key.expires_at_ms, payload.finish());
        restore_command(words, |words| each(key.database, words))?;
        if key.is_blessed {
            each(key.database, &bless::effect(&key.name))?;
        }
        Ok(())
    }

    /// Emits commands that recreate this state, except for functions, auxiliary fields and the open
    /// transaction.
    pub(in crate::inputs::aof) fn for_each_restore<E>(
        &self,
        each: Commands<'_, E>,
    ) -> Result<(), E> {
        restore_all(&self.keyspace, each)?;
        for key in self.beside.values() {
            Self::restore_of(key, each)?;
        }
        for (database, key) in &self.not_executed {
            each(*database, &[NOT_EXECUTED_KEY, key])?;
        }
        for (database, key) in &self.opaque {
            each(*database, &[OPAQUE_KEY, key])?;
        }
        for ((name, fate), count) in self.skipped.iter() {
            let [tag, text] = fate.words();
            each(0, &[SKIPPED, count.to_string().as_bytes(), name, tag, text])?;
        }
        Ok(())
    }

    /// Executes a spilled command: one from `for_each_restore`, or one appended after the spill.
    pub(in crate::inputs::aof) fn execute_in(&mut self, database: u64, words: &[&[u8]]) {
        match words {
            [NOT_EXECUTED_KEY, key] => {
                self.not_executed.insert((database, key.to_vec()));
                return;
            }
            [OPAQUE_KEY, key] => {
                self.opaque.insert((database, key.to_vec()));
                return;
            }
            [SKIPPED, count, name, tag, text] => {
                let count = parse_i64(count).and_then(|count| u64::try_from(count).ok());
                self.skip(name, Fate::of_words(tag, text), count.unwrap_or(0));
                return;
            }
            [b"BLESS", b"SET", name, _]
                if let Some(key) = self.beside.get_mut(&(database, name.to_vec())) =>
            {
                key.is_blessed = true;
                return;
            }
            [name, ..] if is_restored(name) => return self.execute_control(words),
            _ => {}
        }
        let number = u32::try_from(database).ok();
        if let Some(number) = number.filter(|number| *number < DATABASES) {
            self.make_database(number);
            self.database = number;
            let ran = self.execute_now(words);
            if ran != Ran::Done && self.first_failure.is_none() {
                let name = printable(words.first().copied().unwrap_or_default());
                self.first_failure = Some(match ran {
                    Ran::Failed(why) => format!("`{name}` fails: {why}"),
                    _ => format!("unknown command `{name}`"),
                });
            }
        } else if let [_, key, ttl, payload, options @ ..] = words {
            // Only RDB images have keys in databases with such high numbers.
            self.restore_beside(database, key, self.expiry_of(ttl, options), payload);
        }
    }

    /// Applies a step of a slot move, or a change of state other than keys, to this partition.
    fn execute_control(&mut self, words: &[&[u8]]) {
        self.effects.push(DatabaseIndex(0), words);
        let body = self.effects.take();
        if let Err(error) = self.execute_batch(&body, self.keyspace.now_ms()) {
            self.first_failure.get_or_insert_with(|| error.to_string());
        }
    }

    /// Executes a command as a client's at `time_ms`, so that what has expired by then is gone.
    /// Returns its RESP2 reply, or `None` if it fails.
    pub(crate) fn call_at(
        &mut self,
        database: u32,
        words: &[&[u8]],
        time_ms: i64,
    ) -> Option<&[u8]> {
        self.database = Some(database).filter(|number| *number < DATABASES)?;
        self.make_database(database);
        self.keyspace.set_now_ms(time_ms);
        let (handler, skip) = self
            .table
            .find(words)
            .filter(|_| command_names::accepts(words))?;
        let (index, caller) = (DatabaseIndex(database), Caller::default());
        let outcome = self.with_engine(|engine, _, reply| {
            engine.execute(handler, words, skip, index, caller, reply)
        });
        outcome.error.is_none().then(|| self.reply.joined())
    }

    /// Removes the open transaction and returns its queued commands.
    pub(in crate::inputs::aof) fn take_transaction(&mut self) -> Option<Vec<Vec<Vec<u8>>>> {
        self.transaction.take()
    }
}

/// Emits RESTORE commands for every key in the engine, and for its unfinished uploads.
fn restore_all<E>(keyspace: &Keyspace, each: Commands<'_, E>) -> Result<(), E> {
    for index in databases(keyspace) {
        let mut run = |words: &[&[u8]]| each(index.0.into(), words);
        for entry in keyspace.iter(index) {
            let (name, value, expires_at_ms) = (entry.key(), entry.value(), entry.expires_at_ms());
            if pieces::is_large(value) {
                let (upload, value) = (Upload::new(index, name, COPY_ID), SharedValue::of(value));
                let length = value.length();
                upload.stage(&value, &mut run)?;
                upload.end(length, expires_at_ms, &[b"REPLACE"], &mut run)?;
            } else {
                restore_command((name, expires_at_ms, payload_of(value)), &mut run)?;
            }
            if entry.is_blessed() {
                run(&bless::effect(name))?;
            }
        }
    }
    let uploads = keyspace.uploads.capture();
    uploads.for_each_command(|index, words| each(index.0.into(), words))
}

fn restore_command<R>(
    (name, expires_at_ms, payload): (&[u8], Option<i64>, Vec<u8>),
    run: impl FnOnce(&[&[u8]]) -> R,
) -> R {
    let deadline = expires_at_ms.unwrap_or(0).to_string();
    let deadline = deadline.as_bytes();
    run(&[b"RESTORE", name, deadline, &payload, b"ABSTTL", b"REPLACE"])
}
