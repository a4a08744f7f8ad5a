//! Turns RDB data into items.

use std::path::Path;
use std::sync::atomic::Ordering;

use holdfast_engine::changes::{self, Rules};
use holdfast_engine::digest;
use holdfast_engine::hashing::hash_slot;
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::level::{FormatLevel, NewerFormat};
use holdfast_engine::newer::{Omitted, reduce_stream};
use holdfast_engine::saved::{self, KeyPrefix, ValueBuilder};
use holdfast_engine::search::{self, Definition};
use holdfast_engine::slots::{self, SlotMap, SlotMode};
use holdfast_engine::source::{self, Source};
use holdfast_engine::value::Value;
use holdfast_files::Opened;
use holdfast_formats::parse_i64;
use holdfast_formats::rdb::{
    Compression, Content, DumpWriter, KeyRecord, ModuleAux, RdbReader, Record,
};
use tracing::warn;

use super::{Item, Reader, SourceError, format_error};
use crate::migration::import::indexes::saved::SavedIndex;
use crate::migration::import::modules::{KEY_METADATA, ModuleFilter, ModulePolicy};
use crate::migration::import::{indexes, shards};
use crate::storage::snapshot::aux_fields::{SCRIPT_FIELD, USER_FIELD, split_user};

/// After a key, KeyDB writes these two fields for each of its members that has a TTL.
const KEYDB_MEMBER: &[u8] = b"keydb-subexpire-key";
const KEYDB_MEMBER_TTL: &[u8] = b"keydb-subexpire-when";

/// The last key, which is held back until the fields that follow it have been read.
struct LastKey {
    database: u32,
    record: KeyRecord,
    value: Value,
    /// The member that KeyDB's next TTL is for.
    member: Option<Vec<u8>>,
}

impl Reader<'_> {
    /// Keys that have expired by `now_ms` are dropped.
    pub(super) fn read_rdb(
        &mut self,
        path: &Path,
        rdb: &mut RdbReader<Opened>,
        mut now_ms: i64,
    ) -> Result<(), SourceError> {
        let mut database = 0;
        let mut prefix = KeyPrefix::default();
        let mut last: Option<LastKey> = None;
        // In a shard's snapshot, other databases hold only the copies of an unfinished slot move.
        let mut is_of_shard = false;
        loop {
            let at = rdb.position();
            let unsupported = |what| SourceError::NotKept {
                path: path.to_owned(),
                at,
                what,
            };
            let record = rdb.next_record().map_err(format_error(path))?;
            if let (Some(Record::Aux { name, value }), Some(last)) = (&record, &mut last) {
                if name == KEYDB_MEMBER {
                    last.member = Some(value.clone());
                    continue;
                } else if name == KEYDB_MEMBER_TTL {
                    self.add_member_ttl(path, last, value)?;
                    continue;
                }
            }
            if let Some(last) = last.take().filter(|it| it.database == 0 || !is_of_shard) {
                self.add_key(path, last, now_ms)?;
            }
            match record {
                None => return Ok(()),
                Some(Record::SelectDb(number)) => database = number,
                Some(Record::Key(record)) => {
                    if let Some(mut value) = self.read_value(path, rdb, &record)? {
                        let given = prefix.give(&mut value, self.settings.encodings.seed);
                        given.map_err(|refused| unsupported(refused.0))?;
                        self.reduce_to_level(path, &record.key, &mut value)?;
                        let database = self.database(path, database)?;
                        last = Some(LastKey {
                            database,
                            record,
                            value,
                            member: None,
                        });
                    }
                }
                Some(Record::Aux { name, value }) => match &name[..] {
                    name if KeyPrefix::has_field(name) => prefix.take(name, value),
                    // Later commands may extend a TTL, so no key counts as expired yet.
                    b"aof-base" | b"aof-preamble" if value != b"0" => now_ms = 0,
                    slots::FIELD => is_of_shard = is_strict(&value),
                    name => self.read_field(path, name, value, unsupported)?,
                },
                Some(Record::Function(code)) => self.push(Item::Library(code))?,
                Some(Record::NotKept(what)) => return Err(unsupported(what)),
                Some(Record::ModuleAux { id, payload, .. }) => self.read_aux(path, id, &payload)?,
                Some(Record::ResizeDb { .. } | Record::SlotInfo { .. }) => {}
            }
        }
    }

    /// Takes an auxiliary field that does not affect how the following keys are read.
    fn read_field(
        &mut self,
        path: &Path,
        name: &[u8],
        value: Vec<u8>,
        unsupported: impl Fn(&'static str) -> SourceError,
    ) -> Result<(), SourceError> {
        match name {
            name if name == USER_FIELD => {
                let (name, rules) =
                    split_user(&value).ok_or_else(|| unsupported("a user without rules"))?;
                self.push(Item::User(name.to_vec(), rules.to_vec()))?;
            }
            name if name == search::FIELD.as_bytes() => {
                let index = Definition::decode(&value);
                let index = index.ok_or_else(|| unsupported("an invalid search index"))?;
                self.push(indexes::item(&index))?;
            }
            name if name == SCRIPT_FIELD => self.push(Item::Script(value))?,
            // A compressed snapshot has not been checked for this before.
            b"hf-format" => refuse_newer_level(path, &value)?,
            source::FIELD if Source::parse(&value).is_some_and(|it| it.is_partial()) => {
                return Err(SourceError::Partial(path.to_owned()));
            }
            changes::FIELD => {
                let rules =
                    Rules::decode(&value).ok_or_else(|| unsupported("an invalid change rule"))?;
                self.settings.change_rules.get_or_init(|| rules);
            }
            b"repl-stream-db" => {
                self.counts.stream_database = parse_i64(&value).unwrap_or(0);
            }
            name => self.origin.note_field(name, &value),
        }
        Ok(())
    }

    /// The value of a key. `None` if it is empty or skipped.
    fn read_value(
        &mut self,
        path: &Path,
        rdb: &mut RdbReader<Opened>,
        record: &KeyRecord,
    ) -> Result<Option<Value>, SourceError> {
        let settings = self.settings;
        let mut sink = ModuleFilter {
            builder: ValueBuilder::new(&settings.encodings),
            format_level: settings.format_level,
            omitted: Vec::new(),
            is_absent: false,
        };
        let at = rdb.position();
        let content = rdb.read_value(&mut sink).map_err(format_error(path))?;
        if !record.metadata.is_empty() && !sink.is_absent {
            sink.omitted.push(Omitted::Data(KEY_METADATA));
        }
        for omitted in sink.omitted {
            self.omit(path, settings.modules, &record.key, omitted)?;
        }
        if sink.is_absent || content == Content::Empty {
            return Ok(None);
        }
        let value = sink.builder.finish();
        value.map(Some).ok_or_else(|| SourceError::NotKept {
            path: path.to_owned(),
            at,
            what: "a value",
        })
    }

    /// Takes from a stream what the cluster's format level cannot hold.
    fn reduce_to_level(
        &mut self,
        path: &Path,
        key: &[u8],
        value: &mut Value,
    ) -> Result<(), SourceError> {
        let settings = self.settings;
        if let Value::Stream(stream) = value
            && settings.format_level < FormatLevel::THREE
        {
            for omitted in reduce_stream(stream, settings.wall_ms) {
                self.omit(path, settings.modules, key, omitted)?;
            }
        }
        Ok(())
    }

    fn omit(
        &mut self,
        path: &Path,
        policy: ModulePolicy,
        key: &[u8],
        omitted: Omitted,
    ) -> Result<(), SourceError> {
        let noted = self.omissions.note(policy, key, omitted);
        noted.map_err(|source| SourceError::Unsupported {
            path: path.to_owned(),
            source,
        })
    }

    fn read_aux(&mut self, path: &Path, id: u64, payload: &[u8]) -> Result<(), SourceError> {
        let Some(mut aux) = ModuleAux::of(id, payload) else {
            return Ok(());
        };
        if let Some(version) = SavedIndex::version(id).filter(|_| self.settings.imports_indexes) {
            if let Some(indexes) = SavedIndex::read_all(version, payload) {
                return indexes.into_iter().try_for_each(|it| self.add_index(it));
            }
            aux.description = format!(
                "{} in an unknown layout (encoding {version})",
                aux.description
            );
        }
        if !aux.is_data {
            warn!("not imported: {}", aux.description);
            return Ok(());
        }
        let noted = self
            .omissions
            .note_keyless(self.settings.modules, &aux.description);
        noted.map_err(|source| SourceError::Unsupported {
            path: path.to_owned(),
            source,
        })
    }

    fn add_index(&mut self, index: SavedIndex) -> Result<(), SourceError> {
        if let Err(reason) = index.commands {
            self.omissions.note_search("index", &index.name, reason);
        }
        let database = search::DATABASE.0;
        let mut commands = index.commands.into_iter().flatten();
        commands.try_for_each(|arguments| {
            self.push(Item::Command {
                database,
                arguments,
            })
        })
    }

    /// Keeps the TTL of a hash field. That of another member is skipped, as Redis does, and logged.
    fn add_member_ttl(
        &mut self,
        path: &Path,
        last: &mut LastKey,
        at_ms: &[u8],
    ) -> Result<(), SourceError> {
        if let (Value::Hash(hash), Some(field), Some(at_ms)) =
            (&mut last.value, last.member.take(), parse_i64(at_ms))
        {
            if hash.as_ref().get(&field).is_some() {
                hash.set_deadline(&field, Some(at_ms.max(1)), self.settings.encodings.seed);
            }
            return Ok(());
        }
        let omitted = Omitted::Data("KeyDB's TTL of a member; the member is kept without it");
        self.omit(path, ModulePolicy::Skipped, &last.record.key, omitted)
    }

    fn add_key(&mut self, path: &Path, key: LastKey, now_ms: i64) -> Result<(), SourceError> {
        let LastKey {
            database,
            record,
            mut value,
            ..
        } = key;
        // A captured key that is overdue expires after the import, so that it gets its entry.
        let rules = self.settings.change_rules.get();
        let is_captured = self.settings.restores_change_rules
            && rules.is_some_and(|it| it.cover(DatabaseIndex(database), &record.key));
        let now_ms = if is_captured { 0 } else { now_ms };
        let expires_at_ms = record.expires_at_ms;
        let is_left_empty = match &mut value {
            Value::Hash(hash) => {
                hash.take_due(now_ms, usize::MAX);
                hash.as_ref().is_empty()
            }
            _ => false,
        };
        if is_left_empty || expires_at_ms.is_some_and(|at| at <= now_ms) {
            self.counts.expired += 1;
            return Ok(());
        }
        if let Some(map) = &self.settings.slots {
            shards::check_key(path, database, &record.key, value.as_ref())?;
            if !map.owns(hash_slot(&record.key)) {
                self.settings.foreign_count.fetch_add(1, Ordering::Relaxed);
                return Ok(());
            }
        }
        let of_value = digest::of_value(value.as_ref());
        let index = DatabaseIndex(database);
        let of_key = digest::of_key(index, &record.key, expires_at_ms, of_value);
        self.counts.digest = self.counts.digest.plus(of_key);
        self.counts.keys += 1;
        let mut writer = DumpWriter::new(Compression::None);
        saved::write_value(value.as_ref(), writer.value()).expect("writing to memory cannot fail");
        let field_expires_at_ms = match &value {
            Value::Hash(hash) => hash.as_ref().first_deadline(),
            _ => None,
        };
        self.push(Item::Key {
            database,
            key: record.key,
            payload: writer.finish(),
            expires_at_ms,
            field_expires_at_ms,
            idle_seconds: record.idle_seconds,
            frequency: record.frequency,
            digest: of_key,
        })
    }
}

fn is_strict(map: &[u8]) -> bool {
    SlotMap::parse(map).is_some_and(|map| map.mode == SlotMode::Strict)
}

fn refuse_newer_level(path: &Path, level: &[u8]) -> Result<(), SourceError> {
    match FormatLevel::parse(level) {
        Some(level) if !level.is_supported() => Err(SourceError::Newer {
            path: path.to_owned(),
            source: NewerFormat::new("format level", level.0),
        }),
        _ => Ok(()),
    }
}
