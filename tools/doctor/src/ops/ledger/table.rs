//! `Table`: writes rows as CSV, JSON lines or Parquet. Amounts stay exact, and users' text stays text.

mod parquet;

use std::io::{self, Write};
use std::path::Path;

use clap::ValueEnum;
use holdfast_formats::rdb::StreamId;
use holdfast_ledger::{Date, Money};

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
}

#[derive(Clone, Copy)]
pub(super) enum Cell<'c> {
    Text(&'c [u8]),
    /// It belongs in a column of text.
    Entry(StreamId),
    /// In Unix milliseconds.
    Time(u64),
    Date(Option<Date>),
    Money(Money),
}

pub(super) struct Table<'t> {
    columns: &'static [Column],
    output: Output<'t>,
    parquet: Option<ParquetFile>,
    line: Vec<u8>,
    /// The last time, and its text.
    time: (u64, String),
}

impl Format {
    pub(crate) const fn ending(self) -> &'static str {
        match self {
            Self::Csv => "csv",
            Self::Json => "json",
            Self::Parquet => "parquet",
        }
    }
}

impl<'t> Table<'t> {
    pub(super) fn new(columns: &'static [Column], output: Output<'t>) -> Result<Self, DoctorError> {
        let mut table = Self {
            columns,
            output,
            parquet: None,
            line: Vec::new(),
            time: (0, utc_text(0)),
        };
        let names = Vec::from_iter(columns.iter().map(|it| it.0));
        let written = match table.output.format {
            Format::Csv => writeln!(table.output.stream, "{}", names.join(",")),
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
            match cell {
                Cell::Text(text) => csv::cell(&csv::as_text(text), &mut self.line),
                // A negative amount is no formula, so it stays a number.
                _ => self.put(cell),
            }?;
            self.line.push(b',');
        }
        self.line.pop();
        self.line.push(b'\n');
        self.output.stream.write_all(&self.line)
    }

    fn write_json(&mut self, cells: &[Cell<'_>]) -> io::Result<()> {
        for (&(name, _), &cell) in self.columns.iter().zip(cells) {
            self.line
                .push(if self.line.is_empty() { b'{' } else { b',' });
            json::text(name.as_bytes(), &mut self.line);
            self.line.push(b':');
            match cell {
                Cell::Text(text) => json::text(text, &mut self.line),
                Cell::Date(None) => self.line.extend_from_slice(b"null"),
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

    /// Adds a cell to the line, without quotes or escapes.
    fn put(&mut self, cell: Cell<'_>) -> io::Result<()> {
        match cell {
            Cell::Text(text) => self.line.write_all(text),
            Cell::Entry(entry) => write!(self.line, "{entry}"),
            Cell::Time(ms) => {
                if self.time.0 != ms {
                    self.time = (ms, utc_text(ms.try_into().unwrap_or(i64::MAX)));
                }
                self.line.write_all(self.time.1.as_bytes())
            }
            Cell::Date(date) => date.map_or(Ok(()), |it| write!(self.line, "{it}")),
            Cell::Money(money) => write!(self.line, "{money}"),
        }
    }

    fn named(&self, written: io::Result<()>) -> Result<(), DoctorError> {
        written.map_err(|error| DoctorError::io("write to", self.output.path)(error))
    }
}
