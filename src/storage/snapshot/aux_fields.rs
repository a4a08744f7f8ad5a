//! The contents of a snapshot other than keys: scripts, function libraries, ACL users, replicated
//! settings, the rules of change streams, the source and the slots. Redis reads the first two, and
//! skips the other fields.

use std::io::{self, Write};
use std::sync::Arc;

use holdfast_engine::Keyspace;
use holdfast_engine::changes::{self, Rules};
use holdfast_engine::clock::{self, ClockRecords};
use holdfast_engine::keyspace::Replacement;
use holdfast_engine::level::FormatLevel;
use holdfast_engine::pieces::CapturedUploads;
use holdfast_engine::scripts::ScriptStore;
use holdfast_engine::search::{self, Definition};
use holdfast_engine::settings::SettingStore;
use holdfast_engine::slots::{self, SlotMap};
use holdfast_engine::source::{self, Source};
use holdfast_engine::users::UserStore;
use holdfast_formats::rdb::{RdbWriter, Record};

use super::InstallError;
use crate::platform::allocator::Exemption;

/// The field that holds a loaded script, as Redis names it.
pub(crate) const SCRIPT_FIELD: &[u8] = b"lua";
/// The field that holds how often SCRIPT FLUSH has run.
const FLUSHES_FIELD: &str = "hf-script-flushes";
/// The field that holds a user: the name, a space and the rules.
pub(crate) const USER_FIELD: &[u8] = b"hf-acl-user";
/// The field that holds the digest of a user configuration that has been imported.
const SEEDED_FIELD: &[u8] = b"hf-acl-seeded";
/// The field that holds the time of the last purge of the history.
const PURGE_FIELD: &[u8] = b"hf-purge";

/// Scripts, libraries and users. Cloning shares their text.
#[derive(Clone, Debug, Default)]
pub(crate) struct AuxFields {
    pub(crate) scripts: ScriptStore,
    pub(crate) users: UserStore,
    pub(crate) settings: SettingStore,
    pub(crate) change_rules: Rules,
    pub(crate) source: Option<Source>,
    pub(crate) slots: Option<SlotMap>,
    pub(crate) indexes: Vec<Definition>,
    /// The backup of all shards that the snapshot is taken for. It is written, but not loaded.
    pub(crate) backup: Option<Vec<u8>>,
    /// Stored with the log position, so an image has none.
    pub(crate) format_level: FormatLevel,
    pub(crate) last_purge_ms: i64,
    pub(crate) clock_records: ClockRecords,
    /// They follow the keys, and are loaded with them.
    pub(crate) uploads: CapturedUploads,
    /// Further pieces make copies of what the uploads share.
    pub(crate) _uploads_memory: Arc<Exemption>,
}

impl AuxFields {
    /// The scripts, libraries and users of a keyspace.
    pub(crate) fn of(keyspace: &Keyspace) -> Self {
        Self {
            scripts: keyspace.scripts.clone(),
            users: keyspace.users.clone(),
            settings: keyspace.settings.clone(),
            change_rules: keyspace.change_rules.clone(),
            source: keyspace.source.clone(),
            slots: keyspace.slots.clone(),
            indexes: keyspace.index_definitions().cloned().collect(),
            backup: None,
            format_level: keyspace.format_level(),
            last_purge_ms: keyspace.last_purge_ms,
            clock_records: keyspace.clock_records.clone(),
            uploads: keyspace.uploads.capture(),
            _uploads_memory: Arc::new(Exemption::of(keyspace.uploads.tables_bytes())),
        }
    }

    /// Writes the fields.
    ///
    /// # Errors
    /// The stream fails.
    pub(crate) fn write<W: Write>(&self, writer: &mut RdbWriter<W>) -> io::Result<()> {
        // First, because the doctor reads it from the head of the file.
        if !self.clock_records.as_slice().is_empty() {
            let records = self.clock_records.to_string();
            writer.aux(clock::FIELD.as_bytes(), records.as_bytes())?;
        }
        for (_, body) in self.scripts.scripts() {
            writer.aux(SCRIPT_FIELD, body)?;
        }
        if let count @ 1.. = self.scripts.flushes_count() {
            writer.aux(FLUSHES_FIELD.as_bytes(), count.to_string().as_bytes())?;
        }
        for library in self.scripts.libraries() {
            writer.function(&library.code)?;
        }
        for (name, rules) in self.users.iter() {
            writer.aux(USER_FIELD, &[name, rules].join(&b' '))?;
        }
        for definition in &self.indexes {
            writer.aux(search::FIELD.as_bytes(), &definition.encode())?;
        }
        for digest in self.users.seeded() {
            writer.aux(SEEDED_FIELD, digest)?;
        }
        if self.last_purge_ms != 0 {
            writer.aux(PURGE_FIELD, self.last_purge_ms.to_string().as_bytes())?;
        }
        for (name, value) in self.settings.fields() {
            writer.aux(name, &value)?;
        }
        if !self.change_rules.is_empty() {
            writer.aux(changes::FIELD, &self.change_rules.encode())?;
        }
        if let Some(source) = &self.source {
            writer.aux(source::FIELD, source.to_string().as_bytes())?;
        }
        if let Some(map) = &self.slots {
            writer.aux(slots::FIELD, map.to_string().as_bytes())?;
        }
        if let Some(cut) = &self.backup {
            writer.aux(slots::backup::FIELD, cut)?;
        }
        Ok(())
    }

    /// Consumes a record that holds a script, library or user, and returns any other.
    ///
    /// # Errors
    /// The record is malformed.
    pub(crate) fn take(&mut self, record: Record) -> Result<Option<Record>, InstallError> {
        match record {
            Record::Aux { name, value } if name == SCRIPT_FIELD => {
                self.scripts.put_script(&value);
            }
            Record::Aux { name, value } if name == FLUSHES_FIELD.as_bytes() => {
                let count = String::from_utf8_lossy(&value).parse();
                let count = count.map_err(|_| InstallError::Field(FLUSHES_FIELD))?;
                self.scripts.set_flushes_count(count);
            }
            Record::Function(code) => {
                self.scripts
                    .put_library(&code)
                    .ok_or(InstallError::Library)?;
            }
            Record::Aux { name, value } if name == USER_FIELD => {
                let (name, rules) = split_user(&value).ok_or(InstallError::Field("hf-acl-user"))?;
                self.users.set(name, rules);
            }
            Record::Aux { name, value } if name == search::FIELD.as_bytes() => {
                let definition = Definition::decode(&value);
                self.indexes
                    .push(definition.ok_or(InstallError::Field(search::FIELD))?);
            }
            Record::Aux { name, value } if name == PURGE_FIELD => {
                let time_ms = String::from_utf8_lossy(&value).parse();
                self.last_purge_ms = time_ms.map_err(|_| InstallError::Field("hf-purge"))?;
            }
            Record::Aux { name, value } if name == SEEDED_FIELD => {
                self.users.note_seeded(&value);
            }
            Record::Aux { name, value } if SettingStore::is_field(&name) => {
                let put = self.settings.put_field(&name, &value);
                put.ok_or(InstallError::Field("hf-config"))?;
            }
            Record::Aux { name, value } if name == changes::FIELD => {
                self.change_rules =
                    Rules::decode(&value).ok_or(InstallError::Field("hf-changes"))?;
            }
            Record::Aux { name, value } if name == source::FIELD => {
                self.source = Some(Source::parse(&value).ok_or(InstallError::Field("hf-source"))?);
            }
            Record::Aux { name, value } if name == slots::FIELD => {
                self.slots = Some(SlotMap::parse(&value).ok_or(InstallError::Field("hf-slots"))?);
            }
            Record::Aux { name, value } if name == clock::FIELD.as_bytes() => {
                let records = ClockRecords::parse(&value);
                self.clock_records = records.ok_or(InstallError::Field(clock::FIELD))?;
            }
            other => return Ok(Some(other)),
        }
        Ok(None)
    }

    /// Checks that `other` has the same contents.
    pub(crate) fn check_same(&self, other: &Self) -> Result<(), InstallError> {
        if self.format_level != other.format_level {
            return Err(InstallError::Field("hf-format"));
        }
        if !self.scripts.holds_the_same(&other.scripts) {
            return Err(InstallError::Field("lua"));
        }
        if self.scripts.flushes_count() != other.scripts.flushes_count() {
            return Err(InstallError::Field(FLUSHES_FIELD));
        }
        if !self.users.holds_the_same(&other.users) {
            return Err(InstallError::Field("hf-acl-user"));
        }
        if self.indexes != other.indexes {
            return Err(InstallError::Field(search::FIELD));
        }
        if self.last_purge_ms != other.last_purge_ms {
            return Err(InstallError::Field("hf-purge"));
        }
        if self.clock_records != other.clock_records {
            return Err(InstallError::Field(clock::FIELD));
        }
        if self.settings != other.settings {
            return Err(InstallError::Field("hf-config"));
        }
        if self.change_rules != other.change_rules {
            return Err(InstallError::Field("hf-changes"));
        }
        if self.source != other.source {
            return Err(InstallError::Field("hf-source"));
        }
        if self.slots != other.slots {
            return Err(InstallError::Field("hf-slots"));
        }
        Ok(())
    }

    /// Moves the contents into a replacement keyspace that has all its keys.
    ///
    /// # Errors
    /// Some of the keys are in a database that this node does not have.
    pub(crate) fn put(self, into: &mut Replacement) -> Result<(), InstallError> {
        into.put_last_purge(self.last_purge_ms);
        into.put_clock_records(self.clock_records);
        into.put_scripts(self.scripts);
        into.put_users(self.users);
        into.put_settings(self.settings);
        into.put_change_rules(self.change_rules);
        into.put_source(self.source);
        into.put_slots(self.slots);
        for definition in self.indexes {
            into.put_index(definition);
        }
        match into.surplus_database() {
            Some(database) => Err(InstallError::Database(database.0.into())),
            None => Ok(()),
        }
    }
}

/// Splits a user field into the name and the rules.
pub(crate) fn split_user(value: &[u8]) -> Option<(&[u8], &[u8])> {
    let mut parts = value.splitn(2, |&byte| byte == b' ');
    Some((parts.next()?, parts.next()?))
}
