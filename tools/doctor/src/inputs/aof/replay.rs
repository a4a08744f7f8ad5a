//! Executes the commands of append-only files on the engine, as an import does.
//!
//! Nothing expires, and a transaction runs at its EXEC or not at all. What the engine cannot hold
//! or execute (module values, some scripts) is stored separately or counted, never skipped
//! silently.

mod commands;
mod foreign;
mod inspect;
mod newer;
pub(crate) mod scripts;

pub(super) use newer::configured_origin;

use std::collections::{BTreeMap, BTreeSet};

use holdfast_engine::commands::CommandTable;
use holdfast_engine::digest::{self, Digest};
use holdfast_engine::effects::{Effects, Piece, next_piece};
use holdfast_engine::hashing::HashSeed;
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::origin::{Origin, is_script_call};
use holdfast_engine::pieces::Step;
use holdfast_engine::replay::{ReplayError, replay};
use holdfast_engine::values::encodings::Encodings;
use holdfast_engine::values::json;
use holdfast_engine::{Caller, Engine, Keyspace};
use holdfast_formats::parse_i64;
use holdfast_formats::rdb::{restore, with_known_trailer};
use holdfast_resp::{Protocol, Reply};

use super::command_names;
use super::skipped::{Fate, Skipped, is_rejection};
use crate::base::clock::replay_ms;
use crate::base::report::words_text;
use crate::model::memory_estimate::PACKED_FIELDS_MAX;
use crate::model::stored::Stored;
use crate::model::{AuxField, Item, Key, ValueBuilder};

/// More databases than any server is configured with. A higher index is treated as damage.
pub(super) const DATABASES: u32 = 1024;
/// The initial number of databases, as in servers. Even an empty database takes memory.
const DATABASES_AT_FIRST: u32 = 16;

/// The result of replaying a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ran {
    /// It was executed, or waits for its EXEC.
    Done,
    /// It returned an error: it has an option that the engine lacks, or its keys differ from when
    /// it was logged.
    Failed(String),
    /// Only a server can execute it, as with module commands and some scripts.
    NotExecuted,
}

/// A key by its database and name.
type DatabaseKey = (u64, Vec<u8>);

/// The state produced by replaying commands.
#[derive(Debug)]
pub struct Replay {
    keyspace: Keyspace,
    /// The server that logged the commands.
    origin: Origin,
    table: CommandTable,
    effects: Effects,
    reply: Reply,
    database: u32,
    transaction: Option<Vec<Vec<Vec<u8>>>>,
    /// Keys whose values the engine does not hold.
    beside: BTreeMap<DatabaseKey, Key>,
    /// Keys of unsupported types that commands created. They exist, but their values are unknown.
    opaque: BTreeSet<DatabaseKey>,
    /// Keys named by commands that failed or were not executed.
    not_executed: BTreeSet<DatabaseKey>,
    skipped: Skipped,
    /// Whether the last error was a syntax or argument error.
    is_rejected: bool,
    scripts: scripts::Scripts,
    /// The first command that failed while replaying a partition.
    first_failure: Option<String>,
}

impl Default for Replay {
    fn default() -> Self {
        Self::with_seed(HashSeed::default())
    }
}

impl Replay {
    /// Creates an empty state. A Raft log must be replayed with the hash seed it was written with.
    #[must_use]
    pub fn with_seed(seed: HashSeed) -> Self {
        Self {
            keyspace: keyspace(seed, DATABASES_AT_FIRST),
            origin: Origin::NATIVE,
            table: CommandTable::default(),
            effects: Effects::default(),
            reply: Reply::new(Protocol::Resp2),
            database: 0,
            transaction: None,
            beside: BTreeMap::new(),
            opaque: BTreeSet::new(),
            not_executed: BTreeSet::new(),
            skipped: Skipped::default(),
            is_rejected: false,
            scripts: scripts::Scripts::default(),
            first_failure: None,
        }
    }

    /// Executes a Raft log batch written at `time_ms`. Returns the number of effects.
    ///
    /// # Errors
    /// If the batch does not apply to this state. The state is unusable afterwards.
    pub fn execute_batch(&mut self, body: &[u8], time_ms: i64) -> Result<usize, ReplayError> {
        let (mut at, mut words) = (0, Vec::new());
        while let Some(rest) = body.get(at..).filter(|rest| !rest.is_empty()) {
            words.clear();
            // `replay` below reports malformed input.
            let Ok((piece, length)) = next_piece(rest, &mut words) else {
                break;
            };
            at = at.saturating_add(length);
            let wanted = match piece {
                Piece::Database(index) => Some(index.0).filter(|number| *number < DATABASES),
                Piece::Command => command_names::database(&words, DATABASES),
            };
            if let Some(number) = wanted {
                self.make_database(number);
            }
        }
        let count = replay(&mut self.keyspace, &self.table, body, time_ms)?;
        self.keyspace.discarded.clear();
        Ok(count)
    }

    /// Prepares for the append-only files of a server. Unlike a Raft log, they need the current time.
    pub(super) fn set_origin(&mut self, origin: Origin) {
        self.origin = origin;
        self.keyspace.set_now_ms(replay_ms());
    }

    /// Begins a new file: selects database 0 and discards any unfinished transaction.
    pub fn begin_file(&mut self) {
        self.database = 0;
        self.transaction = None;
    }

    /// Whether a transaction waits for its EXEC.
    #[must_use]
    pub const fn in_transaction(&self) -> bool {
        self.transaction.is_some()
    }

    /// The selected database.
    #[must_use]
    pub fn database(&self) -> u64 {
        self.database.into()
    }

    /// Adds an item from an RDB image.
    pub fn put_item(&mut self, item: Item) {
        match item {
            Item::Key(key) => self.put(key),
            Item::Function(source) => self.put_function(&source),
            Item::Beside(field) => field.put(&mut self.keyspace),
            Item::Note(_) => {}
        }
    }

    /// Adds a key from an RDB image.
    pub fn put(&mut self, key: Key) {
        let database = u32::try_from(key.database).ok();
        let Some(database) = database.filter(|number| *number < DATABASES) else {
            self.keep_beside(key);
            return;
        };
        self.make_database(database);
        let before = std::mem::replace(&mut self.database, database);
        let restored = Self::restore_of(&key, &mut |_, words| match self.run(words) {
            Ran::Done => Ok(()),
            ran => Err(ran),
        });
        if restored.is_err() {
            self.keep_beside(key);
        }
        self.database = before;
    }

    /// An empty state with a server's default limits for encodings, for `memory_of`.
    pub(crate) fn for_measuring() -> Self {
        let encodings = Encodings {
            hash_max_listpack_entries: PACKED_FIELDS_MAX,
            ..Encodings::default()
        };
        Self {
            keyspace: keyspace_with(encodings, 1),
            ..Self::default()
        }
    }

    /// What MEMORY USAGE and OBJECT ENCODING answer for a key, if the engine can hold it. The state
    /// must be empty, and stays so.
    pub(crate) fn memory_of(&mut self, key: &Key) -> Option<(u64, &'static str)> {
        Self::restore_of(key, &mut |_, words| {
            (self.run(words) == Ran::Done).ok_or(())
        })
        .ok()?;
        let entry = self
            .keyspace
            .stored(DatabaseIndex::default(), self.keyspace.key(&key.name));
        let found = entry.map(|it| (it.allocated_bytes() as u64, it.value().encoding_name()));
        self.run(&[b"DEL", &key.name]);
        found
    }

    /// Loads a function library from its source.
    pub fn put_function(&mut self, source: &[u8]) {
        self.execute_now(&[b"FUNCTION", b"LOAD", b"REPLACE", source]);
    }

    fn keep_beside(&mut self, key: Key) {
        self.beside.insert((key.database, key.name.clone()), key);
    }

    /// Executes one command of a file.
    pub fn execute(&mut self, words: &[&[u8]]) -> Ran {
        self.keyspace.set_now_ms(replay_ms());
        let name = words.first().copied().unwrap_or_default();
        let is = |other: &[u8]| name.eq_ignore_ascii_case(other);
        if is(b"multi") {
            self.transaction = Some(Vec::new());
        } else if is(b"exec") {
            return self.end_transaction();
        } else if let Some(queued) = &mut self.transaction {
            queued.push(words.iter().map(|word| word.to_vec()).collect());
        } else {
            return self.execute_now(words);
        }
        Ran::Done
    }

    /// Executes all queued commands. Returns the first result other than `Ran::Done`, if any.
    fn end_transaction(&mut self) -> Ran {
        let queued = self.transaction.take().unwrap_or_default();
        let mut worst = Ran::Done;
        for command in queued {
            let words: Vec<&[u8]> = command.iter().map(Vec::as_slice).collect();
            let ran = self.execute_now(&words);
            if worst == Ran::Done {
                worst = ran;
            }
        }
        worst
    }

    fn execute_now(&mut self, words: &[&[u8]]) -> Ran {
        self.is_rejected = false;
        let ran = self.dispatch(words);
        let fate = match &ran {
            Ran::Done => return ran,
            Ran::Failed(error) if self.is_rejected => Fate::of_rejection(words, error),
            Ran::Failed(error) => Fate::Failed(error.clone()),
            Ran::NotExecuted if let Some(name) = command_names::unknown_subcommand(words) => {
                Fate::Rejected(format!(
                    "unknown subcommand `{}`",
                    words_text(std::iter::once(name))
                ))
            }
            Ran::NotExecuted => Fate::NotExecuted,
        };
        let name = words.first().copied().unwrap_or_default();
        self.skip(name, fate, 1);
        let database = self.database.into();
        for key in command_names::keys(words) {
            self.not_executed.insert((database, key.to_vec()));
        }
        if ran == Ran::NotExecuted {
            self.note_opaque(words);
        }
        ran
    }

    fn skip(&mut self, name: &[u8], fate: Fate, count: u64) {
        self.skipped.add((name.to_vec(), fate), count);
    }

    fn dispatch(&mut self, words: &[&[u8]]) -> Ran {
        let name = words.first().copied().unwrap_or_default();
        if name.eq_ignore_ascii_case(b"select") {
            return self.select(words.get(1).copied().unwrap_or_default());
        }
        if command_names::changes_nothing(words) {
            return Ran::Done;
        }
        if let Some(database) = command_names::database(words, DATABASES) {
            self.make_database(database);
        }
        if Step::of(words).is_some() {
            return self.run(words);
        }
        if let Some(ran) = self.execute_on_foreign(words) {
            return ran;
        }
        if is_script_call(name) {
            return self.run_script(words);
        }
        let is_restore = name.eq_ignore_ascii_case(b"restore");
        let payload = words.get(3).filter(|_| is_restore);
        let known = payload.and_then(|it| with_known_trailer(it));
        let resealed = known.as_deref();
        let resealed = resealed.map(|it| [&words[..3], &[it], &words[4..]].concat());
        let words = resealed.as_deref().unwrap_or(words);
        let ran = self.run_translated(words);
        if let (Ran::Failed(_), [_, key, ttl, payload, options @ ..]) = (&ran, words)
            && is_restore
            && options.iter().copied().all(is_option_of_restore)
            && self.restore_beside(
                self.database.into(),
                key,
                self.expiry_of(ttl, options),
                payload,
            )
        {
            return Ran::Done;
        }
        ran
    }

    /// The expiry time that the arguments of a RESTORE give.
    fn expiry_of(&self, ttl: &[u8], options: &[&[u8]]) -> Option<i64> {
        let ttl = parse_i64(ttl).filter(|ttl| *ttl > 0)?;
        let is_absolute = options.iter().any(|it| it.eq_ignore_ascii_case(b"absttl"));
        Some(if is_absolute {
            ttl
        } else {
            ttl.saturating_add(self.keyspace.now_ms())
        })
    }

    /// Stores a value that the engine cannot hold, such as a module's. Returns whether the payload
    /// could be decoded.
    fn restore_beside(
        &mut self,
        database: u64,
        name: &[u8],
        expires_at_ms: Option<i64>,
        payload: &[u8],
    ) -> bool {
        let mut builder = ValueBuilder::default();
        let is_read = restore(payload, &mut builder).is_ok();
        let Some(value) = builder.finish().filter(|_| is_read) else {
            return false;
        };
        // RESTORE with REPLACE may overwrite a key that the engine holds.
        if database == u64::from(self.database) {
            self.run(&[b"DEL", name]);
        }
        self.keep_beside(Key {
            database,
            name: name.to_vec(),
            expires_at_ms,
            idle_seconds: None,
            frequency: None,
            is_blessed: false,
            metadata: Vec::new(),
            value,
        });
        true
    }

    fn select(&mut self, number: &[u8]) -> Ran {
        let number = parse_i64(number).and_then(|number| u32::try_from(number).ok());
        match number.filter(|&number| number < DATABASES) {
            Some(number) => {
                self.make_database(number);
                self.database = number;
                Ran::Done
            }
            None => Ran::Failed("there is no such database".to_owned()),
        }
    }

    fn run(&mut self, words: &[&[u8]]) -> Ran {
        self.run_as(Caller::default(), words)
    }

    fn run_as(&mut self, caller: Caller, words: &[&[u8]]) -> Ran {
        let database = DatabaseIndex(self.database);
        let result = self.with_engine(|engine, table, reply| {
            engine.execute_logged(table, words, database, caller, reply)
        });
        self.is_rejected = matches!(&result, Some(Err(error)) if is_rejection(error));
        match result {
            None => Ran::NotExecuted,
            Some(Ok(())) => Ran::Done,
            Some(Err(error)) => Ran::Failed(error.to_string()),
        }
    }

    /// Runs a command with an empty reply buffer, and discards its effects.
    fn with_engine<T>(
        &mut self,
        run: impl FnOnce(&mut Engine<'_>, &CommandTable, &mut Reply) -> T,
    ) -> T {
        self.reply.truncate(0);
        // The input has the entries of change streams already, so nothing is captured here.
        let rules = std::mem::take(&mut self.keyspace.change_rules);
        let mut engine = Engine {
            keyspace: &mut self.keyspace,
            effects: &mut self.effects,
        };
        let result = run(&mut engine, &self.table, &mut self.reply);
        self.keyspace.change_rules = rules;
        drop(self.effects.take());
        self.keyspace.discarded.clear();
        self.keyspace.notices.clear();
        result
    }

    /// How many keys there are.
    #[must_use]
    pub fn len(&self) -> u64 {
        let held: usize = self.databases().map(|index| self.keyspace.len(index)).sum();
        let foreign = self.beside.len() + self.opaque_keys().count();
        u64::try_from(held.saturating_add(foreign)).unwrap_or(u64::MAX)
    }

    /// Whether there is a key of this name.
    #[must_use]
    pub fn has(&self, database: u64, name: &[u8]) -> bool {
        self.has_value(database, name) || self.opaque.contains(&(database, name.to_vec()))
    }

    /// Whether there is a key of this name whose value is known.
    pub(super) fn has_value(&self, database: u64, name: &[u8]) -> bool {
        let index = u32::try_from(database).ok();
        let index = index.filter(|index| *index < self.keyspace.databases_count());
        let index = index.map(DatabaseIndex);
        let held = index.is_some_and(|index| {
            let key = self.keyspace.key(name);
            self.keyspace.stored(index, key).is_some()
        });
        held || self.beside.contains_key(&(database, name.to_vec()))
    }

    /// The digest of one key, if the engine holds it.
    #[must_use]
    pub fn digest_of_key(&self, database: u64, name: &[u8]) -> Option<Digest> {
        let index = u32::try_from(database).ok()?;
        let is_there = index < self.keyspace.databases_count();
        is_there.then(|| digest::of_name(&self.keyspace, DatabaseIndex(index), name))?
    }

    /// One key, if the engine holds it.
    pub(crate) fn key(&self, database: u64, name: &[u8]) -> Option<Stored<'_>> {
        let index = self.databases().nth(usize::try_from(database).ok()?)?;
        let entry = self.keyspace.stored(index, self.keyspace.key(name))?;
        Some(Stored::of(index, entry))
    }

    /// The names in one hash slot of database 0.
    pub(crate) fn names_in_slot(&self, slot: u16) -> Vec<Vec<u8>> {
        let entries = self.keyspace.iter_slot(DatabaseIndex(0), slot);
        entries.map(|entry| entry.key().to_vec()).collect()
    }

    /// Whether there is no key.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The digest of the engine's keys and the users, as a server's DEBUG DIGEST computes it.
    #[must_use]
    pub fn digest(&self) -> Digest {
        digest::of_keyspace(&self.keyspace)
    }

    /// The digest of all keys that the engine holds.
    #[must_use]
    pub fn digest_of_keys(&self) -> Digest {
        digest::of_keys(&self.keyspace)
    }

    /// Keys whose values may be wrong, because commands on them failed or were not executed.
    pub fn not_executed(&self) -> impl Iterator<Item = (u64, &[u8])> {
        self.not_executed
            .iter()
            .map(|(database, key)| (*database, key.as_slice()))
    }

    /// The first command that failed in this partition. Servers ignore such failures when loading
    /// an append-only file. In a Raft log, a failure means divergence.
    #[must_use]
    pub fn first_failure(&self) -> Option<&str> {
        self.first_failure.as_deref()
    }

    /// The commands that failed or were not executed.
    pub(crate) const fn skipped(&self) -> &Skipped {
        &self.skipped
    }

    /// Whether a key is the stream of a change rule.
    pub(crate) fn is_change_stream(&self, database: u64, name: &[u8]) -> bool {
        let rules = &self.keyspace.change_rules;
        u32::try_from(database).is_ok_and(|number| rules.is_stream(DatabaseIndex(number), name))
    }

    /// The scripts, users and rules of change streams, as RDB auxiliary fields.
    #[must_use]
    pub fn fields(&self) -> Vec<AuxField> {
        AuxField::all_of(&self.keyspace)
    }

    /// The sources of function libraries, by name.
    pub fn functions(&self) -> impl Iterator<Item = &[u8]> {
        self.keyspace
            .scripts
            .libraries()
            .map(|library| library.code.as_ref())
    }

    fn databases(&self) -> impl Iterator<Item = DatabaseIndex> + use<> {
        databases(&self.keyspace)
    }

    /// Calls `each` for every key, database by database.
    ///
    /// # Errors
    /// If `each` fails.
    ///
    /// # Panics
    /// Only on a bug: if a DUMP payload written by the engine cannot be decoded.
    pub fn for_each_key<E>(&self, each: &mut dyn FnMut(Key) -> Result<(), E>) -> Result<(), E> {
        self.for_each_stored(&mut |key| each(key.decode()))
    }

    /// Like [`Self::for_each_key`], without copying large keys.
    pub(crate) fn for_each_stored<E>(
        &self,
        each: &mut dyn FnMut(Stored<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        for index in self.databases() {
            for entry in self.keyspace.iter(index) {
                each(Stored::of(index, entry))?;
            }
        }
        self.beside
            .values()
            .cloned()
            .map(Stored::Decoded)
            .try_for_each(each)
    }
}

fn is_option_of_restore(word: &[u8]) -> bool {
    let known = [&b"replace"[..], b"absttl", b"idletime", b"freq"];
    parse_i64(word).is_some() || known.iter().any(|it| word.eq_ignore_ascii_case(it))
}

fn keyspace(seed: HashSeed, databases_count: u32) -> Keyspace {
    let encodings = Encodings {
        seed,
        ..Encodings::default()
    };
    keyspace_with(encodings, databases_count)
}

fn keyspace_with(encodings: Encodings, databases_count: u32) -> Keyspace {
    let mut keyspace = Keyspace::without_log(databases_count, encodings, 1);
    keyspace.options.json = json::Limits::WIDEST;
    keyspace
}

fn databases(keyspace: &Keyspace) -> impl Iterator<Item = DatabaseIndex> + use<> {
    (0..keyspace.databases_count()).map(DatabaseIndex)
}
