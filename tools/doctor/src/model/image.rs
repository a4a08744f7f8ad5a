//! Reads an intact RDB image into items. The image may be a file of its own, a snapshot, or the preamble
//! of an append-only file. Damage ends the read with an error; `inputs::rdb` has the tolerant reader.

use std::path::Path;

use holdfast_engine::clock::{ClockRecord, FIELD as CLOCK_FIELD};
use holdfast_engine::saved::{FIELD_DEADLINES, STREAM_STATE};
use holdfast_formats::FormatError;
use holdfast_formats::rdb::{Content, Dialect, KeyRecord, ModuleAux, RdbReader, Record};

use super::aux_fields::{AuxField, PendingFieldTtls, give_stream_state};
use super::item::{Item, Sink};
use super::key_stats::KeyInfo;
use super::kind::of_code;
use super::{Key, Value, ValueBuilder};
use crate::base::error::DoctorError;
use crate::base::report::printable;

/// Why an image was not read.
pub(crate) enum ImageError {
    /// It is damaged.
    Format(FormatError),
    /// Any other failure, such as an interrupt or an error from the sink.
    Doctor(DoctorError),
}

impl From<FormatError> for ImageError {
    fn from(error: FormatError) -> Self {
        Self::Format(error)
    }
}

impl From<DoctorError> for ImageError {
    fn from(error: DoctorError) -> Self {
        Self::Doctor(error)
    }
}

impl ImageError {
    pub(crate) fn at(self, path: &Path) -> DoctorError {
        match self {
            Self::Format(error) => damaged(path)(error),
            Self::Doctor(error) => error,
        }
    }
}

fn damaged(path: &Path) -> impl Fn(FormatError) -> DoctorError {
    let path = path.to_path_buf();
    move |error| DoctorError::NothingDone {
        path: path.clone(),
        what: format!("{error}; repair it first"),
    }
}

/// A key whose value the reader has yet to read.
pub(crate) struct Offer<'r> {
    pub(crate) record: &'r KeyRecord,
    /// With the encoding in the file, and the expiry in wall-clock time.
    pub(crate) head: KeyInfo<'r>,
    /// Whether auxiliary fields before it have TTLs for its fields.
    pub(crate) has_field_ttls: bool,
}

impl<'r> Offer<'r> {
    fn of(
        database: u64,
        record: &'r KeyRecord,
        dialect: Dialect,
        clock: ClockRecord,
        ttls: &PendingFieldTtls,
    ) -> Self {
        let (kind, encoding) = of_code(record.type_code, dialect);
        let expires_at_ms = record.expires_at_ms.map(|at| clock.shown_deadline(at));
        Self {
            record,
            head: KeyInfo {
                encoding,
                ..KeyInfo::head(database, &record.key, kind, expires_at_ms)
            },
            has_field_ttls: !ttls.is_empty(),
        }
    }
}

/// Passes each item of an RDB image to `sink`.
///
/// # Errors
/// If the image is damaged, or `step` or `sink` fails.
pub(crate) fn read_image<R: std::io::Read>(
    reader: &mut RdbReader<R>,
    step: &mut dyn FnMut(u64) -> Result<(), DoctorError>,
    sink: Sink<'_>,
) -> Result<(), ImageError> {
    read_image_except(reader, step, sink, |_, _| Ok(false))
}

/// Like `read_image`, but first offers each key to `takes`. That returns whether
/// it has read the value itself.
///
/// # Errors
/// See `read_image`.
pub(crate) fn read_image_except<R: std::io::Read>(
    reader: &mut RdbReader<R>,
    step: &mut dyn FnMut(u64) -> Result<(), DoctorError>,
    sink: Sink<'_>,
    mut takes: impl FnMut(&mut RdbReader<R>, &Offer<'_>) -> Result<bool, ImageError>,
) -> Result<(), ImageError> {
    let mut database = 0;
    let mut deadlines = PendingFieldTtls::default();
    let mut stream_state = Vec::new();
    // A snapshot has its expiry times in the log's time.
    let mut clock = ClockRecord::default();
    loop {
        step(reader.position()).map_err(ImageError::Doctor)?;
        let item = match reader.next_record().map_err(ImageError::Format)? {
            None => return Ok(()),
            Some(Record::SelectDb(number)) => {
                database = number;
                continue;
            }
            Some(Record::Key(record)) => {
                let offer = Offer::of(database, &record, reader.dialect(), clock, &deadlines);
                if takes(reader, &offer)? {
                    (deadlines, stream_state) = Default::default();
                    continue;
                }
                let mut builder = ValueBuilder::default();
                let content = reader.read_value(&mut builder)?;
                let mut value = builder.finish();
                let at = reader.position();
                deadlines
                    .give(value.as_mut())
                    .and(give_stream_state(
                        &std::mem::take(&mut stream_state),
                        value.as_mut(),
                    ))
                    .map_err(|what| ImageError::Format(FormatError::Corrupt { at, what }))?;
                in_wall_time(item_of(database, record, content, value), clock)
            }
            Some(Record::Function(source)) => Item::Function(source),
            Some(Record::ModuleAux { id, payload, .. }) => match ModuleAux::of(id, &payload) {
                Some(aux) => Item::Note(aux.description),
                None => continue,
            },
            Some(Record::NotKept(what)) => Item::Note(what.to_owned()),
            Some(Record::Aux { name, value }) if name == FIELD_DEADLINES => {
                deadlines.take(value);
                continue;
            }
            Some(Record::Aux { name, value }) if name == CLOCK_FIELD.as_bytes() => {
                let (at, what) = (reader.position(), "an invalid clock record");
                clock =
                    ClockRecord::of_snapshot(&value).ok_or(FormatError::Corrupt { at, what })?;
                continue;
            }
            Some(Record::Aux { name, value }) if name == STREAM_STATE => {
                stream_state.extend(value);
                continue;
            }
            Some(Record::Aux { name, value }) if AuxField::is_one(&name) => {
                match (AuxField { name, value }).portable() {
                    Some(field) => Item::Beside(field),
                    None => continue,
                }
            }
            Some(Record::Aux { name, .. }) if name == b"keydb-subexpire-key" => {
                Item::Note("when members of KeyDB's collections expire".to_owned())
            }
            Some(Record::Aux { .. } | Record::ResizeDb { .. } | Record::SlotInfo { .. }) => {
                continue;
            }
        };
        sink(item).map_err(ImageError::Doctor)?;
    }
}

fn in_wall_time(mut item: Item, clock: ClockRecord) -> Item {
    if let Item::Key(key) = &mut item {
        key.translate_deadlines(|at| clock.shown_deadline(at));
    }
    item
}

fn item_of(database: u64, record: KeyRecord, content: Content, value: Option<Value>) -> Item {
    match (content, value) {
        (Content::Some, Some(value)) => Item::Key(Key {
            database,
            name: record.key,
            expires_at_ms: record.expires_at_ms,
            idle_seconds: record.idle_seconds,
            frequency: record.frequency,
            is_blessed: record.is_blessed,
            metadata: record.metadata,
            value,
        }),
        _ => Item::Note(format!("key {} is empty", printable(&record.key))),
    }
}
