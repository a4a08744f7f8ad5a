//! Splits one input into several files.

use std::path::{Path, PathBuf};

use clap::ValueEnum as _;
use holdfast_engine::hashing::hash_slot;
use holdfast_engine::keyspace::SLOTS;
use holdfast_engine::pattern;

use super::written_keys::{Occurrence, WrittenKeys};
use super::written_state::WrittenState;
use super::{Conversion, Converted, finish, write_failed};
use crate::base::error::DoctorError;
use crate::base::output_file::OutputFile;
use crate::base::text_options::TextOptions;
use crate::encode::format::FormWriter;
use crate::encode::time_series;
use crate::inputs::volumes::Delivery;
use crate::model::{Item, Key};
use crate::ops::exclusions::Exclusions;
use crate::ops::selection::{Type, type_of};
use crate::ops::source::Source;

/// How keys are assigned to output files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Division {
    /// This many files, with the hash slots divided evenly.
    Slots(u16),
    /// A file for each type that occurs.
    Types,
    /// A file for the keys of each pattern, and one for the others. The first pattern that matches counts.
    Patterns(Vec<String>),
}

impl Division {
    /// The name suffix of each output file.
    fn parts(&self) -> Vec<String> {
        let numbers = |count: usize| (0..count).map(|number| number.to_string());
        match self {
            Self::Slots(count) => numbers(usize::from(*count)).collect(),
            Self::Types => {
                let values = Type::value_variants().iter().map(Type::to_possible_value);
                values
                    .flatten()
                    .map(|one| one.get_name().to_owned())
                    .collect()
            }
            Self::Patterns(patterns) => {
                let rest = std::iter::once("rest".to_owned());
                numbers(patterns.len()).chain(rest).collect()
            }
        }
    }

    /// The number of the file that a key goes to.
    fn part_of(&self, key: &Key) -> usize {
        match self {
            Self::Slots(count) => usize::from(hash_slot(&key.name)) * usize::from(*count) / SLOTS,
            Self::Types => {
                let is_its = |one: &Type| *one == type_of(key);
                Type::value_variants().iter().position(is_its).unwrap_or(0)
            }
            Self::Patterns(patterns) => {
                let matches = |one: &String| pattern::matches(one.as_bytes(), &key.name);
                patterns.iter().position(matches).unwrap_or(patterns.len())
            }
        }
    }
}

impl Conversion<'_> {
    /// Splits the selected keys across files named `PREFIX-PART.EXTENSION`. State other than keys is
    /// copied to every file. Returns the files that were written.
    pub(crate) fn split(
        &self,
        text: TextOptions,
        exclusions: &Exclusions,
        division: &Division,
        prefix: &Path,
    ) -> Result<Vec<(PathBuf, Converted)>, DoctorError> {
        let Self {
            inputs,
            selection,
            form,
            bound,
            interrupt,
        } = *self;
        let mut writers = Vec::new();
        for part in division.parts() {
            let mut name = prefix.to_path_buf().into_os_string();
            name.push(format!("-{part}.{}", form.ending()));
            let output = PathBuf::from(name);
            let file = OutputFile::create(&output)?;
            let mut writer = FormWriter::new(file, form).map_err(write_failed(&output))?;
            writer.want(exclusions.wanted_with(selection));
            writers.push((output, writer.with(text)));
        }
        let are_distinct = self.has_distinct_keys()?;
        let (mut keys, mut state) = (
            WrittenKeys::new(self, exclusions, text),
            WrittenState::new(self.inputs.len()),
        );
        for input in inputs {
            let source = Source::open(input)?.within(bound).reading(text);
            source.for_each_wanted(interrupt, &exclusions.with(selection), &mut |mut item| {
                time_series::for_redis(&mut item);
                let Item::Key(key) = &item else {
                    let merged = state.merge(item);
                    return writers.iter_mut().try_for_each(|(output, writer)| {
                        merged.write(writer).map_err(write_failed(output))
                    });
                };
                let occurrence = match key {
                    _ if !selection.wants(key) || !exclusions.keeps(key) => return Ok(()),
                    _ if are_distinct => Occurrence::New,
                    _ => keys.note(key)?,
                };
                if let Some((output, writer)) = writers.get_mut(division.part_of(key)) {
                    occurrence
                        .write(&item, writer)
                        .map_err(write_failed(output))?;
                }
                Ok(())
            })?;
            let volumes = source.into_volumes();
            for (output, writer) in &mut writers {
                volumes.deliver_for(writer, &Delivery::beside(output, form), interrupt)?;
            }
        }
        let mut written = Vec::new();
        let count = writers.len();
        for (number, (output, writer)) in writers.into_iter().enumerate() {
            let (file, keys, losses) = writer.finish().map_err(write_failed(&output))?;
            // Losses unrelated to keys are reported per file, so keep at least one file.
            let is_untold = written.is_empty() && number + 1 == count && !losses.is_empty();
            let has_lost_keys = losses.values().any(|lost| !lost.keys.is_empty());
            if keys == 0 && !has_lost_keys && !is_untold && *division == Division::Types {
                continue;
            }
            finish(file, &output, form, keys, interrupt)?;
            written.push((output, Converted { keys, losses }));
        }
        Ok(written)
    }
}
