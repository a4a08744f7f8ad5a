//! Turns RDB data into items.

use std::path::Path;

use holdfast_engine::changes::Rules;
use holdfast_engine::clock::{self, ClockRecord};
use holdfast_engine::imports;
use holdfast_engine::level::{FormatLevel, NewerFormat};
use holdfast_engine::saved::KeyPrefix;
use holdfast_engine::search::{self, Definition};
use holdfast_engine::settings::SettingStore;
use holdfast_engine::slots::{self, SlotMap, SlotMode};
use holdfast_engine::source::{self, Source};
use holdfast_engine::state::{Added, Entry, Field, Kind, Route};
use holdfast_engine::value::Value;
use holdfast_files::Opened;
use holdfast_formats::parse_i64;
use holdfast_formats::rdb::{ModuleAux, RdbReader, Record};
use tracing::warn;

use super::keys::OpenKey;
use super::{Batch, Reader, SourceError, format_error};
use crate::migration::import::indexes;
use crate::migration::import::indexes::saved::SavedIndex;
use crate::migration::import::item::Item;

/// After a key, KeyDB writes these two fields for each of its members that has a TTL.
const KEYDB_MEMBER: &[u8] = b"keydb-subexpire-key";
const KEYDB_MEMBER_TTL: &[u8] = b"keydb-subexpire-when";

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
        let mut last: Option<(OpenKey, Value)> = None;
        // In a shard's snapshot, other databases hold only the copies of an unfinished slot move.
        let mut is_of_shard = false;
        let mut source_clock = ClockRecord::default();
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
                    last.0.member = Some(value.clone());
                    continue;
                } else if name == KEYDB_MEMBER_TTL {
                    self.add_member_ttl(path, last, value)?;
                    continue;
                }
            }
            if let Some(last) = last.take() {
                self.add_key(path, last)?;
            }
            if self.has_unsent_users && matches!(record, None | Some(Record::Key(_))) {
                self.has_unsent_users = false;
                (self.batches)(Batch::Users(self.state.clone(), self.settings.route))?;
            }
            match record {
                None => return Ok(()),
                Some(Record::SelectDb(number)) => database = number,
                Some(Record::Key(_)) if is_of_shard && database != 0 => {
                    prefix = KeyPrefix::default();
                }
                Some(Record::Key(record)) => {
                    let database =
                        u32::try_from(database).or_else(|_| self.database(path, database))?;
                    let mut key = self.open_key(database, record, source_clock, now_ms);
                    let value =
                        self.read_value(path, rdb, &mut key, std::mem::take(&mut prefix))?;
                    last = value.map(|value| (key, value));
                }
                Some(Record::Aux { name, value }) => match &name[..] {
                    name if KeyPrefix::has_field(name) => prefix.take(name, value),
                    // Later commands may extend a TTL, so no key counts as expired yet.
                    b"aof-base" | b"aof-preamble" if value != b"0" => now_ms = 0,
                    slots::FIELD => {
                        is_of_shard = is_strict(&value);
                        self.note_slot_map(&value);
                    }
                    name if name == clock::FIELD.as_bytes() => {
                        let found = ClockRecord::of_snapshot(&value);
                        source_clock =
                            found.ok_or_else(|| unsupported("an invalid clock record"))?;
                    }
                    b"slot-info" => self.note_cluster(),
                    name => self.read_field(path, name, value, unsupported)?,
                },
                Some(Record::Function(code)) => self.push(Item::Library(code))?,
                Some(Record::NotKept(what)) => return Err(unsupported(what)),
                Some(Record::ModuleAux { id, payload, .. }) => self.read_aux(path, id, &payload)?,
                Some(Record::SlotInfo { .. }) => self.note_cluster(),
                Some(Record::ResizeDb { .. }) => {}
            }
        }
    }

    const fn note_cluster(&mut self) {
        if let Some(coverage) = &mut self.coverage {
            coverage.note_cluster();
        }
    }

    /// One shard's snapshot is all that a recovery needs, but only a part for any other import.
    fn note_slot_map(&mut self, map: &[u8]) {
        let has_others = |map: SlotMap| map.ranges().iter().any(|it| it.owner != map.shard);
        if self.settings.route == Route::Recovery {
            self.coverage = None;
        } else if SlotMap::parse(map).is_some_and(has_others) {
            self.note_cluster();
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
        if let Some(mode) = SettingStore::compatibility_in(name, &value) {
            self.counts.compatibility = Some(mode);
        }
        match name {
            // A compressed snapshot has not been checked for this before.
            b"hf-format" => refuse_newer_level(path, &value)?,
            source::FIELD if Source::parse(&value).is_some_and(|it| it.is_partial()) => {
                return Err(SourceError::Partial(path.to_owned()));
            }
            name if name == imports::FIELD.as_bytes() => {
                return Err(SourceError::Partial(path.to_owned()));
            }
            name if let Some(kind) =
                Kind::of_field(name).filter(|it| it.takes(Route::Recovery)) =>
            {
                let field = Field::parse(kind, &value);
                let field =
                    field.ok_or_else(|| unsupported("an invalid user, index, rule or setting"))?;
                for entry in field.entries() {
                    self.add_state(path, entry)?;
                }
            }
            b"repl-stream-db" => {
                self.counts.stream_database = parse_i64(&value).unwrap_or(0);
            }
            name => self.origin.note_field(name, &value),
        }
        Ok(())
    }

    /// Sends an entry as an item, or keeps it for the end of the import.
    fn add_state(&mut self, path: &Path, entry: Entry) -> Result<(), SourceError> {
        let (route, value) = (self.settings.route, &entry.value[..]);
        match entry.kind {
            Kind::Scripts => self.push(Item::Script(entry.value))?,
            Kind::Indexes if let Some(index) = Definition::decode(value) => {
                self.push(indexes::item(&index))?;
            }
            kind if self.state.named(kind, &entry.name).contains(&entry) => {}
            kind if self.state.add(&entry) == Added::Conflict => {
                let (what, names, path) = (kind.name(), entry.shown_name(), path.display());
                warn!(what, names, %path, "left behind by the import: an earlier file has another definition");
            }
            kind if !kind.takes(route) => {}
            Kind::Users | Kind::UserDigests => self.has_unsent_users = route != Route::Recovery,
            Kind::ChangeRules if let Some(rules) = Rules::decode(value) => {
                self.change_rules.extend(&rules);
            }
            _ => {}
        }
        Ok(())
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
