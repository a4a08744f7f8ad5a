//! [`Decoder`]: turns a snapshot, or a section of one, into keys with their values, and checks
//! everything between them.
//!
//! A snapshot replaces a part of the log, so any record that this version does not support is an
//! error.

use std::io::Read;

use holdfast_config::layers::replicated_encodings;
use holdfast_engine::clock::ClockRecord;
use holdfast_engine::digest::streamed::StreamedDigest;
use holdfast_engine::digest::{self, Digest};
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::pieces::{self, Uploads};
use holdfast_engine::saved::{KeyPrefix, SnapshotValue};
use holdfast_engine::slots::SlotMap;
use holdfast_engine::value::Value;
use holdfast_engine::values::encodings::Encodings;
use holdfast_formats::FormatError;
use holdfast_formats::rdb::{
    BlockMark, Checksum, Content, KeyRecord, Next, RdbReader, Record, Refused, ValueSink,
};
use holdfast_metadata::SnapshotFields;

use super::InstallError;
use super::aux_fields::AuxFields;
use super::position::{LogPosition, Summary};

/// Everything in a snapshot apart from its keys.
pub(crate) struct Metadata {
    pub(crate) position: LogPosition,
    pub(super) summary: Summary,
    pub(crate) aux: AuxFields,
}

/// What the fields before the first key say about the keys.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Head {
    /// The log's time in milliseconds.
    pub(super) time_ms: i64,
    /// Whether the staging database holds the keys of an incoming slot move.
    pub(crate) is_staging: bool,
    /// Relates the expiry times to the wall clock.
    clock: ClockRecord,
}

/// The start of a block, where decoding can begin.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Boundary {
    pub(super) at: u64,
    /// The database that is selected there.
    pub(super) database: u64,
}

/// Receives the name and the value of a field that belongs to the next key.
type TakePrefix<'p> = &'p mut dyn FnMut(&[u8], Vec<u8>) -> Result<(), Refused>;

/// Reads keys one by one.
pub(crate) struct Decoder<R> {
    reader: RdbReader<R>,
    encodings: Encodings,
    /// `None` before the first key.
    head: Option<Head>,
    /// The last key.
    key: KeyRecord,
    database: u64,
    /// Where the current block starts, and how many keys came before it.
    block_start: u64,
    keys_before_block: u64,
    found: Found,
    /// If this is `None`, the pieces of unfinished uploads are only checked.
    pub(super) uploads: Option<Uploads>,
}

/// What a decoder has found beside the keys.
#[derive(Debug, Default)]
pub(super) struct Found {
    fields: SnapshotFields,
    aux: AuxFields,
    has_aux: bool,
    keys_count: u64,
}

impl<R: Read> Decoder<R> {
    /// Starts at the beginning of a file of `size` bytes.
    pub(crate) fn new(stream: R, size: u64, encodings: &Encodings) -> Result<Self, InstallError> {
        let reader = RdbReader::new(stream, Some(size))?;
        Ok(Self::at(reader, Boundary::default(), *encodings, None))
    }

    /// A decoder for a later section of the same file. This one must have read a key.
    pub(super) fn for_section<S: Read>(&self, stream: S, size: u64, start: Boundary) -> Decoder<S> {
        let (version, dialect) = (self.reader.version(), self.reader.dialect());
        let reader = RdbReader::resume(stream, Some(size), start.at, version, dialect);
        Decoder::at(reader, start, self.encodings, self.head)
    }

    fn at(reader: RdbReader<R>, start: Boundary, encodings: Encodings, head: Option<Head>) -> Self {
        Self {
            reader,
            encodings,
            head,
            key: KeyRecord::default(),
            database: start.database,
            block_start: start.at,
            keys_before_block: 0,
            found: Found::default(),
            uploads: None,
        }
    }

    /// The next key's value. `None` at the end of the file, or at the boundary `end`.
    pub(super) fn next_value(
        &mut self,
        end: Option<Boundary>,
    ) -> Result<Option<Value>, InstallError> {
        let prefix = self.next_key(end)?;
        prefix.map(|prefix| self.read_value(prefix)).transpose()
    }

    /// Like [`Self::next_value`], but stops before the value, and returns what preceded the key.
    pub(super) fn next_key(
        &mut self,
        end: Option<Boundary>,
    ) -> Result<Option<KeyPrefix>, InstallError> {
        let mut prefix = KeyPrefix::default();
        let has_key = self.advance(end, &mut |name, value| {
            prefix.take(name, value);
            Ok(())
        })?;
        Ok(has_key.then_some(prefix))
    }

    /// Like [`Self::next_key`] for a whole file, with the expiry times in wall time.
    pub(crate) fn next_key_in_wall_time(&mut self) -> Result<Option<KeyPrefix>, InstallError> {
        let Some(mut prefix) = self.next_key(None)? else {
            return Ok(None);
        };
        let clock = self.head().clock;
        prefix.translate_deadlines(|at| clock.shown_deadline(at));
        self.key.expires_at_ms = self.key.expires_at_ms.map(|at| clock.shown_deadline(at));
        Ok(Some(prefix))
    }

    /// The streamed digest of the next key, whose value is not built. `None` at the end of the file.
    pub(super) fn next_digest(&mut self) -> Result<Option<Digest>, InstallError> {
        let encodings = self.encodings;
        let mut digest = StreamedDigest::new(&encodings);
        if !self.advance(None, &mut |name, value| digest.prefix(name, value))? {
            return Ok(None);
        }
        self.read_parts(&mut digest)?;
        let value = digest.finish().ok_or_else(|| no_value(&self.key))?;
        Ok(Some(key_digest(self.database, &self.key, value)))
    }

    /// The last key and its database.
    pub(crate) const fn key(&self) -> (u64, &KeyRecord) {
        (self.database, &self.key)
    }

    /// Valid once there has been a key.
    pub(crate) fn head(&self) -> Head {
        self.head.unwrap_or_default()
    }

    /// Builds the value of the last key.
    pub(crate) fn read_value(&mut self, mut prefix: KeyPrefix) -> Result<Value, InstallError> {
        let encodings = self.encodings;
        let mut builder = SnapshotValue::new(&encodings);
        self.read_parts(&mut builder)?;
        let mut value = builder.finish().ok_or_else(|| no_value(&self.key))?;
        let given = prefix.give(&mut value, encodings.seed);
        given.map_err(|_| no_value(&self.key))?;
        Ok(value)
    }

    /// Hands the value of the last key to `sink`.
    pub(crate) fn read_parts(&mut self, sink: &mut dyn ValueSink) -> Result<(), InstallError> {
        match self.reader.read_value(sink)? {
            Content::Some => Ok(()),
            Content::Empty => Err(no_value(&self.key)),
        }
    }

    /// Reads up to the next value, and returns whether there is one.
    fn advance(
        &mut self,
        end: Option<Boundary>,
        prefix: TakePrefix<'_>,
    ) -> Result<bool, InstallError> {
        loop {
            let at = self.reader.position();
            let database = self.database;
            if at == self.block_start && end == Some(Boundary { at, database }) {
                return Ok(false);
            }
            match self.reader.next_into(&mut self.key)? {
                Next::Key => break,
                Next::Other(record) => self.take(record, at, prefix)?,
                Next::End if end.is_some() => return Err(InstallError::Mark { at }),
                Next::End => return Ok(false),
            }
        }
        if self.head.is_none() {
            let Found { fields, aux, .. } = &self.found;
            self.encodings = replicated_encodings(&aux.settings(), self.encodings);
            self.head = Some(Head {
                time_ms: fields.log_time_ms()?,
                is_staging: aux.slots().as_ref().is_some_and(SlotMap::is_staging),
                clock: aux.clock(),
            });
        }
        self.found.keys_count += 1;
        Ok(true)
    }

    /// Handles a record that is not a key, and that starts at byte `at`.
    fn take(
        &mut self,
        record: Record,
        at: u64,
        prefix: TakePrefix<'_>,
    ) -> Result<(), InstallError> {
        match self.found.aux.take(record)? {
            None => self.found.has_aux = true,
            Some(Record::SelectDb(number)) => self.database = number,
            Some(Record::ResizeDb { .. }) => {}
            Some(Record::Aux { name, value }) if name == BlockMark::NAME => {
                self.end_block(&value, at)?;
            }
            Some(Record::Aux { name, value }) if KeyPrefix::has_field(&name) => {
                prefix(&name, value)
                    .map_err(|Refused(reason)| FormatError::Refused { at, reason })?;
            }
            Some(Record::Aux { name, value }) if name == pieces::FIELD => {
                let is_valid = match &mut self.uploads {
                    Some(uploads) => uploads.load_field(&value, &self.encodings).is_some(),
                    None => pieces::is_valid_field(&value, &self.encodings),
                };
                is_valid.ok_or(InstallError::Field("hf-piece"))?;
            }
            Some(Record::Aux { name, value }) => self.found.fields.take(name, value),
            Some(_) => return Err(InstallError::NotKept { at }),
        }
        Ok(())
    }

    /// Checks a block mark against the offsets and keys that were read.
    fn end_block(&mut self, mark: &[u8], at: u64) -> Result<(), InstallError> {
        let matches = BlockMark::decode(mark).is_some_and(|mark| {
            mark.start == self.block_start
                && mark.start.checked_add(mark.length) == Some(at)
                && self.keys_before_block.checked_add(mark.keys) == Some(self.found.keys_count)
        });
        self.block_start = self.reader.position();
        self.keys_before_block = self.found.keys_count;
        matches.ok_or(InstallError::Mark { at })
    }

    /// Ends a section that must have been read up to byte `end`. The caller compares the checksum.
    pub(super) fn end_section(self, end: u64) -> Result<Found, InstallError> {
        match self.reader.position() {
            at if at == end => Ok(self.found),
            at => Err(InstallError::Behind { at, size: end }),
        }
    }

    /// Ends a file that this decoder has read whole.
    pub(crate) fn end_file(self, size: u64) -> Result<Metadata, InstallError> {
        if self.reader.checksum() != Some(Checksum::Verified) {
            return Err(InstallError::NoChecksum);
        }
        self.end_section(size)?.into_metadata()
    }
}

/// The digest of a key in a file, whose value has this digest.
pub(crate) fn key_digest(database: u64, record: &KeyRecord, value: Digest) -> Digest {
    let database = DatabaseIndex(u32::try_from(database).unwrap_or(u32::MAX));
    digest::of_key(database, &record.key, record.expires_at_ms, value)
}

/// The error for a key whose parts do not form a value.
pub(crate) fn no_value(record: &KeyRecord) -> InstallError {
    InstallError::NoValue(String::from_utf8_lossy(&record.key).into())
}

impl Found {
    /// Adds what the next section has found. `None` if that has scripts, users or the like, which
    /// belong before the first key.
    pub(super) fn followed_by(mut self, next: Self) -> Option<Self> {
        self.fields.extend(next.fields);
        self.keys_count += next.keys_count;
        (!next.has_aux).then_some(self)
    }

    /// The metadata of a whole file.
    pub(super) fn into_metadata(mut self) -> Result<Metadata, InstallError> {
        self.aux.format_level = self.fields.format_level()?;
        self.aux.volumes = self.fields.volumes();
        let read = Metadata {
            position: LogPosition::of(&self.fields)?,
            summary: Summary::of(&self.fields)?,
            aux: self.aux,
        };
        if read.summary.keys_count != self.keys_count {
            return Err(InstallError::Count {
                expected: read.summary.keys_count,
                found: self.keys_count,
            });
        }
        Ok(read)
    }
}
