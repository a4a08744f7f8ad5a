//! Turns a replayed state back into commands, to spill it to temporary files or to move it into a
//! keyspace with more databases.

use holdfast_engine::control::{CHANGES, INDEX, MOVE};
use holdfast_engine::keyspace::{DatabaseIndex, Entry};
use holdfast_engine::saved;
use holdfast_engine::{Caller, Keyspace};
use holdfast_formats::parse_i64;
use holdfast_formats::rdb::{Compression, DumpWriter, restore};

use super::{DATABASES, Ran, Replay, databases, keyspace};
use crate::base::report::printable;
use crate::encode::rdb_value;
use crate::inputs::aof::command_names;
use crate::inputs::aof::skipped::Fate;
use crate::model::{Key, Value, ValueBuilder};

/// Pseudo-commands that preserve replay state across a spill: the counts of skipped commands, the
/// keys that they created, and the keys that they changed.
const SKIPPED: &[u8] = b"(skipped)";
const OPAQUE_KEY: &[u8] = b"(opaque)";
const NOT_EXECUTED_KEY: &[u8] = b"(key)";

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
        more.change_rules = self.keyspace.change_rules.clone();
        let before = std::mem::replace(&mut self.keyspace, more);
        let selected = self.database;
        let moved = restore_all(&before, &mut |database, words| {
            self.database = u32::try_from(database).unwrap_or(0);
            match self.run(words) {
                Ran::Done => Ok(()),
                ran => Err(ran),
            }
        });
        assert_eq!(moved, Ok(()), "the engine takes what it gave");
        self.database = selected;
    }

    /// Emits the RESTORE command for a key.
    pub(in crate::inputs::aof) fn restore_of<E>(key: &Key, each: Commands<'_, E>) -> Result<(), E> {
        let mut payload = DumpWriter::new(Compression::None);
        rdb_value::native(&key.value, payload.value());
        let words = (key.name.as_slice(), key.expires_at_ms, payload.finish());
        restore_command(key.database, words, each)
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
            [MOVE | CHANGES | INDEX, ..] => return self.execute_control(words),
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

    /// Applies a step of a slot move, or a change of the rules or indexes, to this partition.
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

/// Emits a RESTORE command for every key in the engine.
fn restore_all<E>(keyspace: &Keyspace, each: Commands<'_, E>) -> Result<(), E> {
    for index in databases(keyspace) {
        for entry in keyspace.iter(index) {
            let words = (entry.key(), entry.expires_at_ms(), payload_of(entry));
            restore_command(index.0.into(), words, each)?;
        }
    }
    Ok(())
}

/// Decodes a key of the engine.
pub(super) fn key_of(database: DatabaseIndex, entry: &Entry) -> Key {
    let mut builder = ValueBuilder::default();
    restore(&payload_of(entry), &mut builder).expect("what was written is read");
    let mut value = builder.finish().unwrap_or(Value::String(Vec::new()));
    if let Value::Stream(stream) = &mut value {
        // Commands do not record consumers' active times, so these are artifacts of the replay.
        stream.forget_active_times();
    }
    Key {
        database: database.0.into(),
        name: entry.key().to_vec(),
        expires_at_ms: entry.expires_at_ms(),
        idle_seconds: None,
        frequency: None,
        metadata: Vec::new(),
        value,
    }
}

/// Serializes a value as a DUMP payload.
fn payload_of(entry: &Entry) -> Vec<u8> {
    let mut payload = DumpWriter::new(Compression::None);
    saved::write_value(entry.value(), payload.value()).expect("memory takes every write");
    payload.finish()
}

fn restore_command<E>(
    database: u64,
    (name, expires_at_ms, payload): (&[u8], Option<i64>, Vec<u8>),
    each: Commands<'_, E>,
) -> Result<(), E> {
    let deadline = expires_at_ms.unwrap_or(0).to_string();
    let deadline = deadline.as_bytes();
    each(
        database,
        &[b"RESTORE", name, deadline, &payload, b"ABSTTL", b"REPLACE"],
    )
}
