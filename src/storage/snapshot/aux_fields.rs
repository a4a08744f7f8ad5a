//! The contents of a snapshot other than keys. `holdfast_engine::state` declares their kinds. Redis
//! reads the scripts and libraries, and skips the rest.

use std::io::{self, Write};
use std::sync::Arc;

use holdfast_engine::Keyspace;
use holdfast_engine::clock::ClockRecord;
use holdfast_engine::keyspace::Replacement;
use holdfast_engine::ledger::volumes;
use holdfast_engine::level::FormatLevel;
use holdfast_engine::pieces::CapturedUploads;
use holdfast_engine::settings::SettingStore;
use holdfast_engine::slots::{self, SlotMap};
use holdfast_engine::state::{Field, Kind};
use holdfast_formats::rdb::{RdbWriter, Record};
use holdfast_ledger::volume::{self, VolumeName};

use super::InstallError;
use crate::platform::allocator::Exemption;

/// The state of a keyspace at one moment. Cloning shares its text.
#[derive(Clone, Debug, Default)]
pub(crate) struct AuxFields {
    pub(crate) state: Vec<Field>,
    /// The volumes that the keys list. They are written for those who read only the head of the file.
    pub(crate) volumes: Vec<VolumeName>,
    /// Those that were written off. They are written for the uploader, but not loaded.
    pub(crate) gaps: Vec<VolumeName>,
    /// The backup of all shards that the snapshot is taken for. It is written, but not loaded.
    pub(crate) backup: Option<Vec<u8>>,
    /// Stored with the log position, so an image has none.
    pub(crate) format_level: FormatLevel,
    /// They follow the keys, and are loaded with them.
    pub(crate) uploads: CapturedUploads,
    /// Further pieces make copies of what the uploads share.
    pub(crate) _uploads_memory: Arc<Exemption>,
}

impl AuxFields {
    pub(crate) fn of(keyspace: &Keyspace) -> Self {
        Self {
            state: Field::all_of(keyspace),
            volumes: volumes::named_by(keyspace),
            gaps: volumes::gaps_of(keyspace),
            backup: None,
            format_level: keyspace.format_level(),
            uploads: keyspace.uploads.capture(),
            _uploads_memory: Arc::new(Exemption::of(keyspace.uploads.tables_bytes())),
        }
    }

    /// Writes the fields.
    ///
    /// # Errors
    /// The stream fails.
    pub(crate) fn write<W: Write>(&self, writer: &mut RdbWriter<W>) -> io::Result<()> {
        // First, because such a reader stops after a few fields.
        for (field, names) in [
            (volume::SNAPSHOT_FIELD, &self.volumes),
            (volume::GAPS_FIELD, &self.gaps),
        ] {
            if !names.is_empty() {
                writer.aux(field, &volume::names_to_field(names))?;
            }
        }
        self.state.iter().try_for_each(|it| it.write(writer))?;
        if let Some(cut) = &self.backup {
            writer.aux(slots::backup::FIELD, cut)?;
        }
        Ok(())
    }

    /// Consumes a record that holds state, and returns any other.
    ///
    /// # Errors
    /// The record is malformed.
    pub(crate) fn take(&mut self, record: Record) -> Result<Option<Record>, InstallError> {
        let Some((kind, value)) = Kind::of_record(&record) else {
            return Ok(Some(record));
        };
        self.state.push(Field::parse(kind, value).ok_or(match kind {
            Kind::Libraries => InstallError::Library,
            _ => InstallError::Field(kind.field()),
        })?);
        Ok(None)
    }

    pub(super) fn settings(&self) -> SettingStore {
        let mut store = SettingStore::default();
        for value in self.values(Kind::Settings) {
            store.put_field(Kind::Settings.field().as_bytes(), value);
        }
        store
    }

    pub(super) fn clock(&self) -> ClockRecord {
        let mut values = self.values(Kind::ClockRecords);
        values
            .find_map(ClockRecord::of_snapshot)
            .unwrap_or_default()
    }

    pub(super) fn slots(&self) -> Option<SlotMap> {
        self.values(Kind::Slots).find_map(SlotMap::parse)
    }

    fn values(&self, kind: Kind) -> impl Iterator<Item = &[u8]> {
        let fields = self.state.iter().filter(move |it| it.kind() == kind);
        fields.map(Field::value)
    }

    /// Checks that `other` has the same contents.
    pub(crate) fn check_same(&self, other: &Self) -> Result<(), InstallError> {
        if self.format_level != other.format_level {
            return Err(InstallError::Field("hf-format"));
        }
        if self.volumes != other.volumes {
            return Err(InstallError::Field("hf-volumes"));
        }
        let differing = Kind::all().find(|kind| self.values(*kind).ne(other.values(*kind)));
        differing.map_or(Ok(()), |kind| Err(InstallError::Field(kind.field())))
    }

    /// Moves the contents into a replacement keyspace that has all its keys.
    ///
    /// # Errors
    /// Some of the keys are in a database that this node does not have.
    pub(crate) fn put(self, into: &mut Replacement) -> Result<(), InstallError> {
        self.state.iter().for_each(|field| into.put_field(field));
        match into.surplus_database() {
            Some(database) => Err(InstallError::Database(database.0.into())),
            None => Ok(()),
        }
    }
}
