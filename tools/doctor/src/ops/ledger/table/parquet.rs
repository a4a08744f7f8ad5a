//! `ParquetFile`: collects rows into columns, and writes them as one row group after the other.
//!
//! All amounts have the most decimals that an asset can have, so that every file has the same schema. An empty
//! text is NULL, as SQL engines read it from CSV.

use std::io::{self, Write};
use std::mem::take;
use std::sync::Arc;

use bytes::Bytes;
use holdfast_ledger::Money;
use jiff::civil::date;
use parquet::basic::Compression;
use parquet::column::writer::ColumnWriter;
use parquet::data_type::ByteArray;
use parquet::errors::ParquetError;
use parquet::file::properties::WriterProperties;
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::parser::parse_message_type;

use super::{Cell, Column, Kind, text};

const DIGITS: u32 = 38;
const DECIMALS: u32 = 18;
/// A row group ends when its texts and amounts take so much.
const GROUP_BYTES_MAX: usize = 16 << 20;

pub(super) struct ParquetFile {
    /// Its buffer is emptied after each row group.
    writer: SerializedFileWriter<Vec<u8>>,
    columns: Vec<Values>,
}

/// One column of a row group.
#[derive(Default)]
struct Values {
    /// For each row, 1 if it has a value.
    levels: Vec<i16>,
    /// Times, dates, numbers or flags.
    numbers: Vec<i64>,
    /// Texts or amounts, and where each of them ends.
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl ParquetFile {
    pub(super) fn new(columns: &[Column]) -> io::Result<Self> {
        let field = |(name, kind): &Column| match kind {
            Kind::Text => format!("optional binary {name} (STRING);"),
            Kind::Time => format!("optional int64 {name} (TIMESTAMP(MILLIS, true));"),
            Kind::Date => format!("optional int32 {name} (DATE);"),
            Kind::Number => format!("optional int64 {name};"),
            Kind::Flag => format!("optional boolean {name};"),
            Kind::Money => {
                format!("optional fixed_len_byte_array(16) {name} (DECIMAL({DIGITS}, {DECIMALS}));")
            }
        };
        let fields: String = columns.iter().map(field).collect();
        let schema = parse_message_type(&format!("message ledger {{ {fields} }}"))?;
        let properties = WriterProperties::builder().set_compression(Compression::SNAPPY);
        Ok(Self {
            writer: SerializedFileWriter::new(
                Vec::new(),
                Arc::new(schema),
                Arc::new(properties.build()),
            )?,
            columns: columns.iter().map(|_| Values::default()).collect(),
        })
    }

    pub(super) fn write(&mut self, cells: &[Cell<'_>], stream: &mut dyn Write) -> io::Result<()> {
        for (values, &cell) in self.columns.iter_mut().zip(cells) {
            values.push(cell)?;
        }
        if self.columns.iter().map(|it| it.bytes.len()).sum::<usize>() >= GROUP_BYTES_MAX {
            self.end_group()?;
            stream.write_all(&take(self.writer.inner_mut()))?;
        }
        Ok(())
    }

    pub(super) fn finish(mut self, stream: &mut dyn Write) -> io::Result<()> {
        if self.columns.iter().any(|it| !it.levels.is_empty()) {
            self.end_group()?;
        }
        stream.write_all(&self.writer.into_inner()?)
    }

    fn end_group(&mut self) -> Result<(), ParquetError> {
        let mut group = self.writer.next_row_group()?;
        for values in &mut self.columns {
            let mut column = group.next_column()?.expect("the schema has every column");
            take(values).write(column.untyped())?;
            column.close()?;
        }
        group.close().map(drop)
    }
}

impl Values {
    fn push(&mut self, cell: Cell<'_>) -> io::Result<()> {
        let is_null = matches!(cell, Cell::Null | Cell::Text([]) | Cell::Id([]));
        self.levels.push((!is_null).into());
        let start = self.bytes.len();
        match cell {
            Cell::Null | Cell::Text(_) | Cell::Id(_) => self
                .bytes
                .extend_from_slice(&text::escaped(&cell.text().unwrap_or_default())),
            Cell::Entry(entry) => write!(self.bytes, "{entry}")?,
            Cell::Money(money) => self.bytes.extend(scaled(money)?.to_be_bytes()),
            Cell::Time(number) | Cell::Number(number) => {
                self.numbers.push(number.try_into().unwrap_or(i64::MAX));
            }
            Cell::Date(day) => self
                .numbers
                .push(day.duration_since(date(1970, 1, 1)).as_hours() / 24),
            Cell::Flag(flag) => self.numbers.push(flag.into()),
        }
        if self.bytes.len() > start {
            self.ends.push(self.bytes.len());
        }
        Ok(())
    }

    fn write(self, column: &mut ColumnWriter<'_>) -> Result<usize, ParquetError> {
        let (levels, bytes) = (Some(self.levels.as_slice()), Bytes::from(self.bytes));
        let ranges = [0].iter().chain(&self.ends).zip(&self.ends);
        let arrays = ranges.map(|(&start, &end)| ByteArray::from(bytes.slice(start..end)));
        match column {
            ColumnWriter::ByteArrayColumnWriter(it) => {
                it.write_batch(&Vec::from_iter(arrays), levels, None)
            }
            ColumnWriter::FixedLenByteArrayColumnWriter(it) => {
                it.write_batch(&Vec::from_iter(arrays.map(Into::into)), levels, None)
            }
            ColumnWriter::Int64ColumnWriter(it) => it.write_batch(&self.numbers, levels, None),
            ColumnWriter::Int32ColumnWriter(it) => {
                let days = self.numbers.into_iter().map(i32::try_from);
                it.write_batch(&days.collect::<Result<Vec<_>, _>>()?, levels, None)
            }
            ColumnWriter::BoolColumnWriter(it) => {
                let flags = self.numbers.iter().map(|it| *it != 0);
                it.write_batch(&Vec::from_iter(flags), levels, None)
            }
            _ => unreachable!("the schema has no other type"),
        }
    }
}

fn scaled(money: Money) -> io::Result<i128> {
    let factor = 10_i128.pow(DECIMALS.saturating_sub(money.decimals.into()));
    let units = money.units.checked_mul(factor);
    units
        .filter(|it| it.unsigned_abs() < 10_u128.pow(DIGITS))
        .ok_or_else(|| {
            let digits = DIGITS - DECIMALS;
            io::Error::other(format!(
                "{money} has more than {digits} digits before the point; choose CSV or JSON lines"
            ))
        })
}
