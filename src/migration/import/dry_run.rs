//! Loads a source into a scratch keyspace, to find out whether an import would succeed before the
//! node's data is erased for it.
//!
//! Keys of RDB data are checked one by one and not kept. Only a source with commands needs all of its
//! keys in memory, and is read a second time for that. The memory does not count against `maxmemory`,
//! so no key of the node is evicted for it.

use std::collections::HashSet;
use std::hash::{BuildHasher, RandomState};

use holdfast_engine::commands::CommandTable;
use holdfast_engine::effects::Effects;
use holdfast_engine::keyspace::{DatabaseIndex, Entry};
use holdfast_engine::ledger::is_newer_part;
use holdfast_engine::level::FormatLevel;
use holdfast_engine::options::Options;
use holdfast_engine::origin::is_search_command;
use holdfast_engine::pieces::VERSION_OF_MEMBER_TTLS;
use holdfast_engine::scripts::{ScriptSha, ScriptStore};
use holdfast_engine::{CommandError, Engine, Keyspace};
use holdfast_formats::rdb::{self, Part};
use holdfast_lua::Limits;

use super::commands::{self, Replayer};
use super::execute::failed;
use super::source;
use super::source::{Batch, LargeKey, SourceError};
use super::{ImportError, in_background, scripts};
use crate::migration::import::item::Item;
use crate::node::core::{Core, Shared};
use crate::node::exec::scripts::sandbox_limits;

/// A key's share of the hash tables, at most.
const TABLE_BYTES_PER_KEY: usize = 24;

/// Checks that the whole source can be read and executed after FLUSHALL.
pub(super) async fn validate(
    shared: &Shared,
    settings: source::Settings,
) -> Result<(), ImportError> {
    let node = Node::of(&shared.borrow());
    let run = move || -> Result<(), ImportError> {
        let bytes = match DryRun::new(&node, &settings, Keys::Dropped).run()? {
            None => DryRun::new(&node, &settings, Keys::Kept).run()?,
            bytes => bytes,
        };
        match node.bytes_max.is_some() && bytes > node.bytes_max {
            true => Err(ImportError::Memory),
            false => Ok(()),
        }
    };
    in_background(run).await?
}

/// The memory that a source's keys take, unless finding that out would need as much.
pub(super) async fn measure(shared: &Shared, settings: source::Settings) -> Option<usize> {
    let node = Node::of(&shared.borrow());
    let run = move || DryRun::new(&node, &settings, Keys::Dropped).run().ok()?;
    in_background(run).await.ok()?
}

/// What the import would find on the node.
struct Node {
    scripts: ScriptStore,
    limits: Limits,
    string_bytes_max: u64,
    options: Options,
    level: FormatLevel,
    /// How much memory the keys may take.
    bytes_max: Option<usize>,
}

impl Node {
    fn of(core: &Core) -> Self {
        let (config, keyspace) = (&core.config, core.group.keyspace());
        let is_bounded = config.maxmemory > 0 && !core.has_primary();
        Self {
            // A full sync flushes the libraries too.
            scripts: if core.has_primary() {
                ScriptStore::default()
            } else {
                keyspace.scripts.clone()
            },
            limits: sandbox_limits(config),
            string_bytes_max: keyspace.string_bytes_max,
            options: keyspace.options,
            level: keyspace.format_level(),
            bytes_max: is_bounded.then(|| {
                config
                    .maxmemory
                    .saturating_sub(core.process.startup_bytes())
            }),
        }
    }
}

fn bytes_of(entry: &Entry) -> usize {
    entry.allocated_bytes() + TABLE_BYTES_PER_KEY
}

/// Whether it has a key that a node of release 0.8.0 could not store.
fn needs_level_ten(batch: &Batch) -> bool {
    let has_ttls = |payload: &[u8]| rdb::payload_version(payload) == Some(VERSION_OF_MEMBER_TTLS);
    match batch {
        Batch::Items(items) => items.iter().any(|item| {
            matches!(item, Item::Key { key, payload, is_blessed, .. }
                if *is_blessed || has_ttls(payload) || is_newer_part(key))
        }),
        Batch::Piece(_, _, piece) => has_ttls(piece),
        Batch::End(key) => key.record.is_blessed || is_newer_part(&key.upload.key),
        Batch::Users(..) | Batch::Volume(..) | Batch::Ledger(..) => false,
    }
}

/// What happens to the keys of RDB data.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Keys {
    Dropped,
    Kept,
}

struct DryRun<'a> {
    node: &'a Node,
    settings: &'a source::Settings,
    keys: Keys,
    keyspace: Keyspace,
    effects: Effects,
    table: CommandTable,
    replayer: Replayer,
    /// Hashes of the names of dropped keys.
    names: HashSet<u64>,
    /// Hashes of the members of a large key whose pieces are dropped.
    members: Vec<u64>,
    hasher: RandomState,
    dropped_bytes: usize,
    /// Scripts are not run, so the keys may differ from those of the import after the first one.
    has_skipped_script: bool,
}

impl<'a> DryRun<'a> {
    fn new(node: &'a Node, settings: &'a source::Settings, keys: Keys) -> Self {
        let mut keyspace =
            Keyspace::new(settings.databases_count, settings.encodings, 0).at_level(node.level);
        keyspace.set_now_ms(settings.clock.log_ms_at(settings.wall_ms));
        keyspace.scripts = node.scripts.clone();
        keyspace.string_bytes_max = node.string_bytes_max;
        keyspace.options = node.options;
        keyspace.slots.clone_from(&settings.slots);
        keyspace.hides_only = true;
        Self {
            node,
            settings,
            keys,
            keyspace,
            effects: Effects::default(),
            table: CommandTable::default(),
            replayer: Replayer::new(settings, node.limits),
            names: HashSet::new(),
            members: Vec::new(),
            hasher: RandomState::new(),
            dropped_bytes: 0,
            has_skipped_script: false,
        }
    }

    /// Returns the memory of the keys, or `None` if it needs those that it has dropped.
    fn run(mut self) -> Result<Option<usize>, ImportError> {
        let mut outcome = Ok(true);
        let read = source::read_into(self.settings, &mut |batch| {
            outcome = self.execute_batch(&batch);
            self.discard_effects();
            matches!(outcome, Ok(true)).ok_or(SourceError::Stopped)
        });
        if !outcome? {
            return Ok(None);
        }
        read?;
        let databases = (0..self.settings.databases_count).map(DatabaseIndex);
        let kept = databases.flat_map(|database| self.keyspace.iter(database));
        let bytes = self.dropped_bytes + kept.map(bytes_of).sum::<usize>();
        Ok(Some(bytes))
    }

    fn discard_effects(&mut self) {
        drop(self.effects.take());
        self.keyspace.discarded.clear();
        self.keyspace.notices.clear();
    }

    fn execute_batch(&mut self, batch: &Batch) -> Result<bool, ImportError> {
        if needs_level_ten(batch) {
            let allowed = self.keyspace.require_level_ten(
                "blessed keys, TTLs of set members, and ledgers with routes, seals or many holds",
            );
            allowed.map_err(failed("RESTORE"))?;
        }
        let engine = &mut Engine {
            keyspace: &mut self.keyspace,
            effects: &mut self.effects,
        };
        let mut run =
            |database, words: &[&[u8]]| commands::execute(engine, &self.table, database, words);
        match (batch, self.keys) {
            (Batch::Piece(upload, step, piece), Keys::Kept) => {
                run(upload.database, &upload.command(*step, piece))?;
            }
            (Batch::End(key), Keys::Kept) => {
                let run = |words: &[&[u8]]| run(key.upload.database, words);
                key.upload
                    .end(key.length, key.record.expires_at_ms, &[], run)?;
            }
            (Batch::Piece(_, _, piece), Keys::Dropped) => return Ok(self.note_members(piece)),
            (Batch::End(key), Keys::Dropped) => return Ok(self.note_large_key(key)),
            (Batch::Users(..) | Batch::Volume(..) | Batch::Ledger(..), _) => {}
            (Batch::Items(items), _) => {
                for item in items {
                    if !self.execute(item)? {
                        return Ok(false);
                    }
                    self.discard_effects();
                }
            }
        }
        Ok(true)
    }

    /// Returns whether the piece is valid.
    fn note_members(&mut self, piece: &[u8]) -> bool {
        let mut note = |part: Part<'_>| {
            if let Part::SetMember { member, .. }
            | Part::HashField { field: member, .. }
            | Part::ZsetMember { member, .. } = part
            {
                self.members.push(self.hasher.hash_one(member));
            }
            Ok(())
        };
        rdb::restore(piece, &mut note).is_ok()
    }

    /// Returns `false` if the key or one of its members is most likely a duplicate.
    fn note_large_key(&mut self, LargeKey { upload, bytes, .. }: &LargeKey) -> bool {
        self.dropped_bytes += bytes;
        let mut members = std::mem::take(&mut self.members);
        members.sort_unstable();
        members.is_sorted_by(|one, next| one < next)
            && self
                .names
                .insert(self.hasher.hash_one((upload.database.0, &upload.key)))
    }

    fn execute(&mut self, item: &Item) -> Result<bool, ImportError> {
        match item {
            Item::Key {
                database,
                key,
                payload,
                expires_at_ms,
                ..
            } => {
                // Equal hashes most likely mean a duplicate key, which RESTORE then refuses.
                if self.keys == Keys::Dropped
                    && !self.names.insert(self.hasher.hash_one((database, key)))
                {
                    return Ok(false);
                }
                if self.keys == Keys::Kept || self.node.bytes_max.is_some() {
                    self.restore(DatabaseIndex(*database), key, payload, *expires_at_ms)?;
                }
            }
            Item::Command { arguments, .. }
                if self.keys == Keys::Dropped
                    && !arguments.first().is_some_and(|it| is_search_command(it))
                    && super::indexes::definition_in(arguments).is_none() =>
            {
                return Ok(false);
            }
            Item::Command {
                database,
                arguments,
            } => {
                let command: Vec<&[u8]> = arguments.iter().map(Vec::as_slice).collect();
                match scripts::is_call(&command) {
                    true => self.skip_script(&command)?,
                    false => self.replay(DatabaseIndex(*database), &command)?,
                }
            }
            Item::Library(code) => {
                self.replay(DatabaseIndex(0), &[b"FUNCTION", b"LOAD", b"REPLACE", code])?;
            }
            Item::Script(body) => {
                self.keyspace.scripts.put_script(body);
            }
        }
        Ok(true)
    }

    fn restore(
        &mut self,
        database: DatabaseIndex,
        key: &[u8],
        payload: &[u8],
        expires_at_ms: Option<i64>,
    ) -> Result<(), ImportError> {
        let engine = &mut Engine {
            keyspace: &mut self.keyspace,
            effects: &mut self.effects,
        };
        let ttl = expires_at_ms.unwrap_or(0).to_string();
        commands::execute(
            engine,
            &self.table,
            database,
            &[b"RESTORE", key, ttl.as_bytes(), payload, b"ABSTTL"],
        )?;
        if self.keys == Keys::Dropped {
            let stored = engine.keyspace.stored(database, engine.keyspace.key(key));
            self.dropped_bytes += stored.map_or(0, bytes_of);
            commands::execute(engine, &self.table, database, &[b"DEL", key])?;
        }
        Ok(())
    }

    fn replay(&mut self, database: DatabaseIndex, command: &[&[u8]]) -> Result<(), ImportError> {
        let engine = &mut Engine {
            keyspace: &mut self.keyspace,
            effects: &mut self.effects,
        };
        match self.replayer.replay(engine, &self.table, database, command) {
            Err(ImportError::Failed { source, .. })
                if self.has_skipped_script
                    && !matches!(source, CommandError::Syntax | CommandError::WrongArity(_)) =>
            {
                Ok(())
            }
            result => result,
        }
    }

    /// A failing script does not fail an import, but a missing one does.
    fn skip_script(&mut self, command: &[&[u8]]) -> Result<(), ImportError> {
        let [name, script, _, ..] = *command else {
            return Err(ImportError::unknown(command));
        };
        self.has_skipped_script = true;
        let store = &mut self.keyspace.scripts;
        if name.eq_ignore_ascii_case(b"eval") {
            store.put_script(script);
        } else if name.eq_ignore_ascii_case(b"evalsha")
            && ScriptSha::read(script).is_none_or(|sha| store.script(&sha).is_none())
        {
            return Err(ImportError::Unknown(format!(
                "EVALSHA {}",
                script.escape_ascii()
            )));
        }
        Ok(())
    }
}
