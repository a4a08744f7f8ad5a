//! Shows the fields around a byte offset.

use std::fs::File;
use std::io::{Read, Seek, Write};
use std::path::Path;

use holdfast_formats::FormatError;
use holdfast_formats::rdb::{Dialect, KeyRecord, RdbReader, Record};

use super::fields::{self, Field};
use super::inspect::Stop;
use super::secrets::{self, shown_value};
use super::stream::open_at;
use crate::base::error::DoctorError;
use crate::base::outcome::Outcome;
use crate::base::progress::Interrupt;
use crate::base::report::printable;
use crate::base::stdio::OUTPUT;
use crate::model::kind::of_code;

/// The number of bytes printed on each side of the requested offset.
const AROUND_BYTES: u64 = 48;
const LINE_BYTES: usize = 16;
/// Only this much of a value is split into fields.
const VALUE_BYTES_MAX: u64 = 64 << 20;

fn describe(key: &KeyRecord, dialect: Dialect) -> String {
    let (kind, encoding) = of_code(key.type_code, dialect);
    let mut text = format!(
        "key {}, {}, {encoding} (type {})",
        printable(&key.key),
        kind.name(),
        key.type_code
    );
    if let Some(at) = key.expires_at_ms {
        text.push_str(&format!(", expires at {at} ms"));
    }
    if let Some(seconds) = key.idle_seconds {
        text.push_str(&format!(", idle for {seconds} s"));
    }
    if let Some(frequency) = key.frequency {
        text.push_str(&format!(", access frequency {frequency}"));
    }
    if key.is_blessed {
        text.push_str(", blessed");
    }
    text
}

/// Prints the bytes around `offset`, and what they are, field by field.
///
/// # Errors
/// If the file cannot be read or ends before `offset`, or the output cannot be written.
pub fn show_offset(path: &Path, offset: u64, out: &mut dyn Write) -> Result<Outcome, DoctorError> {
    let file = File::open(path).map_err(DoctorError::io("open", path))?;
    let (mut fields, value, damage) = fields_around(file, offset);
    if let Some(Value { start, end, code }) = value {
        let mut bytes = Vec::new();
        open_at(path, start)?
            .take((end - start).min(VALUE_BYTES_MAX))
            .read_to_end(&mut bytes)
            .map_err(DoctorError::io("read", path))?;
        let behind = fields.iter().position(|(at, ..)| *at >= end);
        let at = behind.unwrap_or(fields.len());
        fields.splice(at..at, fields::around(&bytes, start, code, offset));
    }
    print_fields(path, offset, &fields, out)?;
    Ok(Stop::of(path, damage.as_ref(), &Interrupt::default())?.outcome())
}

/// Prints the fields, marking those that contain `offset`, and a hex dump around it.
///
/// # Errors
/// As `show_offset`.
pub(crate) fn print_fields(
    path: &Path,
    offset: u64,
    fields: &[Field],
    out: &mut dyn Write,
) -> Result<(), DoctorError> {
    let size = path
        .metadata()
        .map_err(DoctorError::io("read", path))?
        .len();
    if offset >= size {
        return Err(DoctorError::NothingDone {
            path: path.to_path_buf(),
            what: format!("the file has {size} bytes, so offset {offset} is outside it"),
        });
    }
    let from = offset.saturating_sub(AROUND_BYTES);
    let mut bytes = Vec::new();
    open_at(path, from)?
        .take(2 * AROUND_BYTES)
        .read_to_end(&mut bytes)
        .map_err(DoctorError::io("read", path))?;
    secrets::mask(path, from, &mut bytes);
    let mut print = || -> std::io::Result<()> {
        for (start, end, text) in fields {
            let mark = if (*start..*end).contains(&offset) {
                ">"
            } else {
                " "
            };
            writeln!(out, "{mark} {start:>10}..{end:<10} {text}")?;
        }
        for (index, line) in bytes.chunks(LINE_BYTES).enumerate() {
            let at = from + (index * LINE_BYTES) as u64;
            let hex: Vec<String> = line.iter().map(|byte| format!("{byte:02x}")).collect();
            writeln!(out, "  {at:>10}  {:48} {}", hex.join(" "), printable(line))?;
        }
        Ok(())
    };
    print().map_err(DoctorError::io("write to", OUTPUT.as_ref()))
}

/// The byte range and type code of a value.
struct Value {
    start: u64,
    end: u64,
    code: u8,
}

/// Returns the fields of the record at `offset` and its two neighbours, the value that contains
/// `offset`, and any error that stopped the scan.
fn fields_around(
    file: impl Read + Seek,
    offset: u64,
) -> (Vec<Field>, Option<Value>, Option<FormatError>) {
    let (mut fields, mut value) = (Vec::new(), None);
    let mut reader = match RdbReader::new(file, None) {
        Ok(reader) => reader,
        Err(error) => return (fields, value, Some(error)),
    };
    fields.push((0, reader.position(), "header".to_owned()));
    loop {
        let start = reader.position();
        let before = fields.last().is_some_and(|(_, end, _)| *end > offset);
        let (text, parts, code) = match next_field(&mut reader, start) {
            Ok(Some(found)) => found,
            Ok(None) => {
                fields.push((
                    start,
                    reader.position(),
                    "end-of-file marker and checksum".to_owned(),
                ));
                return (fields, value, None);
            }
            Err(error) => return (fields, value, Some(error)),
        };
        let of_value = parts
            .last()
            .filter(|(start, end, _)| (*start..*end).contains(&offset));
        if let Some((start, end, _)) = of_value {
            let (start, end) = (*start, *end);
            value = Some(Value { start, end, code });
        }
        if start <= offset && offset < reader.position() || parts.is_empty() {
            fields.push((start, reader.position(), text));
            fields.extend(parts);
        } else {
            fields.push((start, reader.position(), text));
        }
        if before {
            return (fields, value, None);
        }
        if reader.position() <= offset && fields.len() > 1 {
            fields.drain(..fields.len() - 1);
        }
    }
}

/// Describes the next record. For a key, also returns its name and value fields and its type code.
fn next_field<R: Read + Seek>(
    reader: &mut RdbReader<R>,
    start: u64,
) -> Result<Option<(String, Vec<Field>, u8)>, FormatError> {
    let record = match reader.next_record()? {
        Some(record) => record,
        None => return Ok(None),
    };
    let Record::Key(key) = record else {
        return Ok(Some((other_text(&record, reader.dialect()), Vec::new(), 0)));
    };
    let value = reader.position();
    reader.pass_over_value()?;
    let (kind, encoding) = of_code(key.type_code, reader.dialect());
    let parts = vec![
        (
            start,
            value,
            format!("  attributes, type {}, name", key.type_code),
        ),
        (
            value,
            reader.position(),
            format!("  value: {}, {encoding}", kind.name()),
        ),
    ];
    Ok(Some((
        describe(&key, reader.dialect()),
        parts,
        key.type_code,
    )))
}

fn other_text(record: &Record, dialect: Dialect) -> String {
    match record {
        Record::Aux { name, value } => {
            format!("field {}: {}", printable(name), shown_value(name, value))
        }
        Record::SelectDb(number) => format!("database {number} is selected"),
        Record::ResizeDb { keys, expiring } => {
            format!("the database has {keys} keys, {expiring} with a TTL")
        }
        Record::SlotInfo { slot, keys, .. } => format!("slot {slot} has {keys} keys"),
        Record::Function(source) => format!("function library of {} bytes", source.len()),
        Record::ModuleAux { id, .. } => format!("auxiliary data of module {id:016x}"),
        Record::NotKept(what) => (*what).to_owned(),
        Record::Key(key) => describe(key, dialect),
    }
}
