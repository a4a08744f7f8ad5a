//! Loads a snapshot as the start of a replay. Large keys go in pieces, so that there is only one copy
//! of each.

use std::fs::File;
use std::io::{BufReader, Read, Seek as _};

use holdfast_engine::commands::generic::bless;
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::pieces::{self, SharedValue, Splitter, Step, Upload};
use holdfast_engine::saved::KeyPrefix;
use holdfast_engine::value::Value;
use holdfast_engine::values::encodings::Encodings;
use holdfast_formats::FormatError;
use holdfast_formats::rdb::{Checksum, KeyRecord, RdbReader, Record, Refused};
use holdfast_metadata::SnapshotFields;

use super::scope::Scope;
use crate::base::error::DoctorError;
use crate::base::progress::{Interrupt, Progress};
use crate::inputs::aof::build::Build;
use crate::inputs::timeline::BaseFile;
use crate::model::stored::payload_of;
use crate::model::{AuxField, ImageError, Item};

const BUFFER_BYTES: usize = 1 << 20;

/// Loads what is in `scope`, and returns the fields that describe the snapshot.
pub(super) fn load(
    build: &mut Build,
    scope: &mut Scope,
    base: &BaseFile,
    interrupt: &Interrupt,
) -> Result<SnapshotFields, ImageError> {
    let (path, mut file) = (base.path(), &base.file);
    let wrong = |what: &str| DoctorError::NothingDone {
        path: path.to_path_buf(),
        what: what.to_owned(),
    };
    let size = file.rewind().and_then(|()| file.metadata());
    let size = size.map_err(DoctorError::io("read", path))?.len();
    let mut loader = Loader {
        reader: RdbReader::new(BufReader::with_capacity(BUFFER_BYTES, file), Some(size))?,
        build,
        interrupt,
        database: 0,
        prefix: KeyPrefix::default(),
        fields: SnapshotFields::default(),
    };
    let progress = Progress::new("Loading", size, interrupt);
    let (mut keys, mut skipped, loaded) = (0, 0, scope.clone());
    while let Some(record) = loader.reader.next_record()? {
        progress.at(loader.reader.position())?;
        match record {
            Record::Key(key) if loaded.contains(loader.database, &key.key) => {
                loader.load_key(&key, scope)?;
                keys += 1;
            }
            Record::Key(_) => {
                loader.reader.pass_over_value()?;
                loader.prefix = KeyPrefix::default();
                skipped += 1;
            }
            other => loader.load_other(other, &loaded)?,
        }
    }
    let Loader { reader, fields, .. } = loader;
    if reader.checksum() != Some(Checksum::Verified) || reader.position() != size {
        return Err(wrong("the file has an invalid ending").into());
    }
    // Keys that were skipped or spilled are covered only by the checksum and the count.
    let is_same = build
        .in_memory()
        .filter(|_| skipped == 0)
        .is_none_or(|replay| {
            let digest = replay.digest_of_keys().to_string();
            replay.len() == keys && fields.digest() == Ok(&digest)
        });
    if fields.keys_count() != Ok(keys + skipped) || !is_same {
        return Err(wrong("its keys do not match its recorded count or digest").into());
    }
    Ok(fields)
}

/// Loads one value from a reader into a replay, without decoding it as a whole.
pub(crate) struct ValueLoad<'l> {
    pub(crate) build: &'l mut Build,
    pub(crate) interrupt: &'l Interrupt,
    pub(crate) database: u64,
    pub(crate) prefix: KeyPrefix,
}

impl ValueLoad<'_> {
    /// `on_small` sees a value that does not go in pieces.
    pub(crate) fn run(
        self,
        reader: &mut RdbReader<impl Read>,
        key: &KeyRecord,
        on_small: impl FnOnce(&Value),
    ) -> Result<(), ImageError> {
        let (at, encodings) = (reader.position(), Encodings::default());
        let mut run = |words: &[&[u8]]| self.build.execute_in(self.database, words);
        let upload = Upload::new(DatabaseIndex::default(), &key.key, b"base");
        let (mut step, mut length, mut is_split, mut failure) = (Step::Begin, 0, false, None);
        let mut stage = |fragment: &Value| {
            self.interrupt.check()?;
            let fragment = SharedValue::of(fragment.as_ref());
            length += fragment.length();
            fragment.cut(&mut |piece| run(&upload.command(step.advance(), &piece)))
        };
        let mut emit = |fragment| {
            (is_split, failure) = (true, stage(&fragment).err());
            failure.is_none().ok_or(Refused("the replay has failed"))
        };
        let mut splitter = Splitter::new(&encodings, self.prefix, &mut emit);
        let (content, last) = (reader.read_value(&mut splitter), splitter.finish());
        content.map_err(|error| failure.map_or(ImageError::Format(error), ImageError::Doctor))?;
        let last = last.map_err(|Refused(reason)| FormatError::Refused { at, reason })?;
        if is_split {
            stage(&last)?;
            upload.end(length, key.expires_at_ms, &[], &mut run)?;
        } else {
            on_small(&last);
            let ttl = key.expires_at_ms.unwrap_or(0).to_string();
            let payload = payload_of(last.as_ref());
            drop(last);
            run(&[b"RESTORE", &key.key, ttl.as_bytes(), &payload, b"ABSTTL"])?;
        }
        if key.is_blessed {
            run(&bless::effect(&key.key))?;
        }
        Ok(())
    }
}

struct Loader<'l> {
    reader: RdbReader<BufReader<&'l File>>,
    build: &'l mut Build,
    interrupt: &'l Interrupt,
    database: u64,
    prefix: KeyPrefix,
    fields: SnapshotFields,
}

impl Loader<'_> {
    fn load_key(&mut self, key: &KeyRecord, scope: &mut Scope) -> Result<(), ImageError> {
        scope.note_name(&key.key);
        let load = ValueLoad {
            build: self.build,
            interrupt: self.interrupt,
            database: self.database,
            prefix: std::mem::take(&mut self.prefix),
        };
        load.run(&mut self.reader, key, |value| scope.note_value(value))
    }

    fn load_other(&mut self, record: Record, scope: &Scope) -> Result<(), ImageError> {
        match record {
            Record::SelectDb(number) => self.database = number,
            Record::Function(source) => self.build.put_item(Item::Function(source))?,
            Record::Aux { name, value } if name == pieces::FIELD => {
                let (at, what) = (
                    self.reader.position(),
                    "an invalid piece of a large key that was being transferred",
                );
                let (database, words) =
                    pieces::parse_field(&value).ok_or(FormatError::Corrupt { at, what })?;
                if words
                    .get(1)
                    .is_some_and(|key| scope.contains(database.0.into(), key))
                {
                    self.build.execute_in(database.0.into(), &words)?;
                }
            }
            Record::Aux { name, value } if KeyPrefix::has_field(&name) => {
                self.prefix.take(&name, value);
            }
            Record::Aux { name, value } if AuxField::is_one(&name) => {
                self.build
                    .put_item(Item::Beside(AuxField { name, value }))?;
            }
            Record::Aux { name, value } => self.fields.take(name, value),
            _ => {}
        }
        Ok(())
    }
}
