//! Converts or merges inputs into one output file.
//!
//! `written_keys` and `written_state` keep duplicates out of the output, and `split` writes several
//! outputs. The formats are in `encode`.

mod split;
mod ttls;
mod written_keys;
mod written_state;

use std::io::{self, Write};
use std::path::Path;

use super::exclusions::Exclusions;
use super::selection::Selection;
use super::source::Source;
use crate::base::error::DoctorError;
use crate::base::memory_bound::MemoryBound;
use crate::base::output_file::OutputFile;
use crate::base::progress::{Interrupt, Progress};
use crate::base::report::printable;
use crate::base::target::Target;
use crate::base::text_options::TextOptions;
use crate::encode::format::{Form, FormWriter, Losses};
use crate::encode::{json, time_series};
use crate::inputs::detect::InputKind;
use crate::inputs::rdb::{self, HASHES_BYTES_MAX, NameHashes};
use crate::inputs::volumes::Delivery;
use crate::model::{Item, Key};
use written_keys::{Occurrence, WrittenKeys};
use written_state::WrittenState;

pub use split::Division;
pub(crate) use ttls::TtlChange;

/// A key as one line of JSON.
#[must_use]
pub fn json_of(key: &Key, options: TextOptions) -> Vec<u8> {
    let mut line = Vec::new();
    json::line(key, options, &mut line);
    line
}

/// What a conversion wrote.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Converted {
    /// How many keys were written.
    pub keys: u64,
    /// What the output lacks, such as data that its format cannot hold.
    pub losses: Losses,
}

/// What a conversion changes besides the format.
#[derive(Debug, Default)]
pub struct Changes {
    pub(crate) exclusions: Exclusions,
    pub(crate) ttls: TtlChange,
    /// The server that must start from the output. Libraries that it cannot load are left out.
    pub(crate) target: Option<Target>,
}

impl Changes {
    /// Replaces a library that the target cannot load by a note of its loss.
    fn loadable(&self, item: Item) -> Item {
        match item {
            Item::Function(source)
                if self.target.is_some_and(Target::is_redis) && rdb::needs_valkey(&source) =>
            {
                let header = source.split(|byte| *byte == b'\n').next();
                let header = printable(header.unwrap_or_default());
                Item::Note(format!("`{header}`, {}", rdb::VALKEY_LIBRARY))
            }
            item => item,
        }
    }
}

/// The inputs and options of a conversion, independent of its destination.
#[derive(Clone, Copy, Debug)]
pub struct Conversion<'c> {
    /// The inputs, read in order.
    pub inputs: &'c [&'c Path],
    /// The key filter.
    pub selection: &'c Selection,
    /// The output format.
    pub form: Form,
    /// The memory limit for keys during replay.
    pub bound: MemoryBound,
    /// Stops the conversion on a signal.
    pub interrupt: &'c Interrupt,
}

impl Conversion<'_> {
    /// Writes a file.
    ///
    /// # Errors
    /// If an input is damaged or cannot be read, or the output cannot be written.
    pub fn to_file(
        self,
        text: TextOptions,
        changes: &Changes,
        output: &Path,
    ) -> Result<Converted, DoctorError> {
        let write = |note: KeyObserver<'_>| {
            let delivery = Delivery::beside(output, self.form);
            self.write(
                text,
                changes,
                OutputFile::create(output)?,
                (output, &delivery),
                note,
            )
        };
        let written = match self.inputs {
            _ if self.is_built()? => Some(write(&mut |_| Ok(Occurrence::New))?),
            [_] if self.bound.bytes_max.0 >= HASHES_BYTES_MAX => write_distinct(write)?,
            _ => None,
        };
        let (file, converted) = match written {
            Some(written) => written,
            None => {
                let mut names = WrittenKeys::new(&self, &changes.exclusions, text);
                write(&mut |key| names.note(key))?
            }
        };
        finish(file, output, self.form, converted.keys, self.interrupt)?;
        Ok(converted)
    }

    /// Writes to a stream. Unlike a file, it cannot be restarted after a duplicate key. `name` is
    /// used only in errors.
    ///
    /// # Errors
    /// See `to_file`.
    pub fn to_stream<W: Write>(
        self,
        text: TextOptions,
        changes: &Changes,
        stream: W,
        name: &Path,
    ) -> Result<(W, Converted), DoctorError> {
        let mut names = WrittenKeys::new(&self, &changes.exclusions, text);
        let note: KeyObserver<'_> = match self.has_distinct_keys()? {
            true => &mut |_| Ok(Occurrence::New),
            false => &mut |key| names.note(key),
        };
        self.write(text, changes, stream, (name, &Delivery::Impossible), note)
    }

    /// Whether a cheap check shows that no key occurs twice.
    fn has_distinct_keys(&self) -> Result<bool, DoctorError> {
        let may_look = self.selection.is_all() && self.bound.bytes_max.0 >= HASHES_BYTES_MAX;
        match self.inputs {
            [input] if may_look && Source::open(input)?.kind() == InputKind::Rdb => {
                rdb::has_distinct_keys(input, self.interrupt)
            }
            _ => self.is_built(),
        }
    }

    /// Whether the only input is an AOF, whose replay cannot yield duplicate keys.
    fn is_built(&self) -> Result<bool, DoctorError> {
        match self.inputs {
            [input] => Ok(Source::open(input)?.kind().is_append_only()),
            _ => Ok(false),
        }
    }

    fn write<W: Write>(
        &self,
        text: TextOptions,
        changes: &Changes,
        stream: W,
        (name, delivery): (&Path, &Delivery),
        note: KeyObserver<'_>,
    ) -> Result<(W, Converted), DoctorError> {
        let failed = || DoctorError::io("write", name);
        let mut writer = FormWriter::new(stream, self.form)
            .map_err(failed())?
            .with(text);
        writer.want(changes.exclusions.wanted_with(self.selection));
        let wants = changes.exclusions.with(self.selection);
        let mut state = WrittenState::new(self.inputs.len());
        for input in self.inputs {
            let source = Source::open(input)?.within(self.bound).reading(text);
            source.for_each_wanted(self.interrupt, &wants, &mut |mut item| {
                let occurrence = match &item {
                    Item::Key(key) if !self.selection.wants(key) => return Ok(()),
                    Item::Key(key) if !changes.exclusions.keeps(key) => return Ok(()),
                    Item::Key(key) => note(key)?,
                    _ => {
                        return state
                            .merge(changes.loadable(item))
                            .write(&mut writer)
                            .map_err(failed());
                    }
                };
                time_series::for_redis(&mut item);
                changes.ttls.apply(&mut item);
                occurrence.write(&item, &mut writer).map_err(failed())
            })?;
            source
                .into_volumes()
                .deliver_for(&mut writer, delivery, self.interrupt)?;
        }
        let (stream, keys, losses) = writer.finish().map_err(failed())?;
        Ok((stream, Converted { keys, losses }))
    }
}

/// Called for each selected key. Returns whether its name was already written.
type KeyObserver<'n> = &'n mut dyn FnMut(&Key) -> Result<Occurrence, DoctorError>;

/// Writes optimistically, assuming unique keys, while collecting hashes of the names. Returns
/// `None` if a hash repeats, or there are too many to track.
fn write_distinct<T>(
    write: impl FnOnce(KeyObserver<'_>) -> Result<T, DoctorError>,
) -> Result<Option<T>, DoctorError> {
    let (mut names, mut are_told) = (NameHashes::default(), true);
    let written = write(&mut |key| {
        are_told = names.add(key.database, &key.name);
        // Abort the write once the hashes no longer fit.
        are_told
            .then_some(Occurrence::New)
            .ok_or(DoctorError::Interrupted)
    });
    match written {
        Err(DoctorError::Interrupted) if !are_told => Ok(None),
        Err(error) => Err(error),
        Ok(_) if names.any_twice() => Ok(None),
        Ok(written) => Ok(Some(written)),
    }
}

/// Renames a written file to its final path. An RDB file is first verified by reading it back.
fn finish(
    mut file: OutputFile,
    output: &Path,
    form: Form,
    keys: u64,
    interrupt: &Interrupt,
) -> Result<(), DoctorError> {
    if form.version().is_none() {
        return file.finish();
    }
    file.flush().map_err(write_failed(output))?;
    let size = file
        .temporary_path()
        .metadata()
        .map_or(0, |file| file.len());
    let progress = Progress::new("Reading back", size, interrupt);
    rdb::read_back_and_finish(file, output, keys, &progress)
}

fn write_failed(path: &Path) -> impl FnOnce(io::Error) -> DoctorError {
    DoctorError::io("write", path)
}
