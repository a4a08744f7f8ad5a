//! `Table`: writes rows as CSV, JSON lines or Parquet. Amounts stay exact, and users' text stays text.

mod parquet;
mod text;

use std::borrow::Cow;
use std::io::{self, Write};
use std::path::Path;

use clap::ValueEnum;
use holdfast_formats::rdb::StreamId;
use holdfast_ledger::Money;
use jiff::civil::Date;

use self::parquet::ParquetFile;
use crate::base::clock::utc_text;
use crate::base::error::DoctorError;
use crate::encode::{csv, json};
use crate::model::json_text;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// Comma-separated values
    Csv,
    /// JSON lines
    Json,
    /// Apache Parquet
    Parquet,
    /// CSV without the marks for spreadsheets.
    #[value(skip)]
    ExactCsv,
}

pub(crate) struct Output<'o> {
    pub(crate) format: Format,
    pub(crate) stream: &'o mut dyn Write,
    /// For messages.
    pub(crate) path: &'o Path,
}

pub(super) type Column = (&'static str, Kind);

#[derive(Clone, Copy)]
pub(super) enum Kind {
    Text,
    Time,
    Date,
    Money,
    Number,
    Flag,
}

#[derive(Clone, Copy, Default)]
pub(super) enum Cell<'c> {
    /// It fits every column.
    #[default]
    Null,
    Text(&'c [u8]),
    /// A caller's id or reference. This and the next belong in a column of text.
    Id(&'c [u8]),
    Entry(StreamId),
    /// In Unix milliseconds.
    Time(u64),
    Date(Date),
    Money(Money),
    Number(u64),
    Flag(bool),
}

pub(super) struct Table<'t> {
    columns: Vec<Column>,
    output: Output<'t>,
    parquet: Option<ParquetFile>,
    line: Vec<u8>,
    /// The last time, and its text.
    time: (u64, String),
}

impl Format {
    pub(crate) const fn ending(self) -> &'static str {
        match self {
            Self::Csv | Self::ExactCsv => "csv",
            Self::Json => "json",
            Self::Parquet => "parquet",
        }
    }
}

impl<'c> Cell<'c> {
    /// What a user has given, if it is such a cell.
    fn text(self) -> Option<Cow<'c, [u8]>> {
        match self {
            Self::Id(bytes) if let Some(uuid) = text::binary_uuid(bytes) => {
                Some(uuid.to_string().into_bytes().into())
            }
            Self::Text(bytes) | Self::Id(bytes) => Some(bytes.into()),
            _ => None,
        }
    }
}

impl<'t> Table<'t> {
    pub(super) fn new(columns: &[Column], output: Output<'t>) -> Result<Self, DoctorError> {
        let mut table = Self {
            columns: columns.to_vec(),
            output,
            parquet: None,
            line: Vec::new(),
            time: (0, utc_text(0)),
        };
        let names = Vec::from_iter(columns.iter().map(|it| it.0));
        let written = match table.output.format {
            Format::Csv | Format::ExactCsv => writeln!(table.output.stream, "{}", names.join(",")),
            Format::Json => Ok(()),
            Format::Parquet => ParquetFile::new(columns).map(|it| table.parquet = Some(it)),
        };
        table.named(written).map(|()| table)
    }

    /// Only a row of JSON may lack its last cells.
    pub(super) fn write(&mut self, cells: &[Cell<'_>]) -> Result<(), DoctorError> {
        self.line.clear();
        let written = match (&mut self.parquet, self.output.format) {
            (Some(file), _) => file.write(cells, self.output.stream),
            (None, Format::Json) => self.write_json(cells),
            (None, _) => self.write_csv(cells),
        };
        self.named(written)
    }

    pub(super) fn finish(mut self) -> Result<(), DoctorError> {
        let written = self
            .parquet
            .take()
            .map_or(Ok(()), |it| it.finish(self.output.stream));
        self.named(written)
    }

    fn write_csv(&mut self, cells: &[Cell<'_>]) -> io::Result<()> {
        for &cell in cells {
            match cell.text() {
                Some(mut bytes) => {
                    if self.output.format == Format::Csv
                        && let Cow::Owned(marked) = text::marked(&bytes)
                    {
                        bytes = marked.into();
                    }
                    csv::cell(&text::escaped_for_csv(&bytes), &mut self.line)
                }
                // A negative amount is no formula, so it stays a number.
                None => self.put(cell),
            }?;
            self.line.push(b',');
        }
        self.line.pop();
        self.line.push(b'\n');
        self.output.stream.write_all(&self.line)
    }

    fn write_json(&mut self, cells: &[Cell<'_>]) -> io::Result<()> {
        for (at, &cell) in cells.iter().enumerate() {
            self.line.push(if at == 0 { b'{' } else { b',' });
            json::text(self.columns[at].0.as_bytes(), &mut self.line);
            self.line.push(b':');
            match cell {
                _ if let Some(bytes) = cell.text() => {
                    json::text(&text::escaped(&bytes), &mut self.line);
                }
                Cell::Null => self.line.extend_from_slice(b"null"),
                Cell::Number(_) | Cell::Flag(_) => self.put(cell)?,
                // Amounts are strings, because most parsers would round a number.
                _ => {
                    self.line.push(b'"');
                    self.put(cell)?;
                    self.line.push(b'"');
                }
            }
        }
        self.line.extend_from_slice(b"}\n");
        self.output
            .stream
            .write_all(&json_text::as_text(&self.line))
    }

    /// Adds a cell that needs no quotes or escapes to the line.
    fn put(&mut self, cell: Cell<'_>) -> io::Result<()> {
        match cell {
            Cell::Null | Cell::Text(_) | Cell::Id(_) => Ok(()),
            Cell::Entry(entry) => write!(self.line, "{entry}"),
            Cell::Time(ms) => {
                if self.time.0 != ms {
                    self.time = (ms, utc_text(ms.try_into().unwrap_or(i64::MAX)));
                }
                self.line.write_all(self.time.1.as_bytes())
            }
            Cell::Date(date) => write!(self.line, "{date}"),
            Cell::Money(money) => self.line.write_all(&money.text()),
            Cell::Number(number) => write!(self.line, "{number}"),
            Cell::Flag(flag) => write!(self.line, "{flag}"),
        }
    }

    fn named(&self, written: io::Result<()>) -> Result<(), DoctorError> {
        written.map_err(|error| DoctorError::io("write to", self.output.path)(error))
    }
}
