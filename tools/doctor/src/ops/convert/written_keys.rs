//! `WrittenKeys`: detects duplicate keys, because no server loads a file that has one.
//!
//! `convert` first tries a cheaper check, which suffices for most inputs. This one keeps a digest
//! of every name while they fit in memory. After that it finds the few duplicate names through
//! temporary files, and tracks only those.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, HashSet};
use std::hash::BuildHasherDefault;
use std::io::{self, Write};
use std::path::Path;

use super::Conversion;
use crate::base::error::DoctorError;
use crate::base::memory_bound::MemoryBound;
use crate::base::progress::Interrupt;
use crate::base::report::KeyName;
use crate::base::text_options::TextOptions;
use crate::encode::format::FormWriter;
use crate::inputs::rdb::FirstBytes;
use crate::model::{Item, Key, digest as value_digest, name_digest};
use crate::ops::diff::Partitions;
use crate::ops::exclusions::Exclusions;
use crate::ops::selection::Selection;
use crate::ops::source::Source;

/// Digests, which need no second hashing.
type Digests = HashSet<u128, BuildHasherDefault<FirstBytes>>;

/// The peak memory per digest, reached while the table is resized.
const BYTES_PER_DIGEST: u64 = 48;

/// Whether a key duplicates one that was already written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Occurrence {
    /// Its name is new.
    New,
    /// An identical key was written.
    Same,
    /// Its name was written, possibly with a different value.
    Other,
}

impl Occurrence {
    /// Writes a new item, and records the loss of a conflicting one.
    pub(super) fn write<W: Write>(self, item: &Item, writer: &mut FormWriter<W>) -> io::Result<()> {
        match (self, item) {
            (Self::Same, _) => {}
            (Self::Other, Item::Key(key)) => writer.leave_out(key),
            _ => writer.item(item)?,
        }
        Ok(())
    }
}

pub(super) struct WrittenKeys<'i> {
    inputs: &'i [&'i Path],
    selection: &'i Selection,
    exclusions: &'i Exclusions,
    bound: MemoryBound,
    interrupt: &'i Interrupt,
    json: TextOptions,
    /// The digests of names.
    written: Digests,
    /// Value digests by name digest, used when there are several inputs.
    values: HashMap<u128, u128, BuildHasherDefault<FirstBytes>>,
    /// The duplicate names, computed once memory runs out. From then on only these are tracked.
    repeated: Option<Digests>,
}

impl<'i> WrittenKeys<'i> {
    /// Starts with no key written.
    pub(super) fn new(
        conversion: &Conversion<'i>,
        exclusions: &'i Exclusions,
        json: TextOptions,
    ) -> Self {
        Self {
            inputs: conversion.inputs,
            selection: conversion.selection,
            exclusions,
            bound: conversion.bound,
            interrupt: conversion.interrupt,
            json,
            written: Digests::default(),
            values: HashMap::default(),
            repeated: None,
        }
    }

    /// Notes that a wanted key is to be written.
    pub(super) fn note(&mut self, key: &Key) -> Result<Occurrence, DoctorError> {
        let name = name_digest(key);
        if matches!(&self.repeated, Some(repeated) if !repeated.contains(&name)) {
            return Ok(Occurrence::New);
        }
        let known = match self.inputs {
            // Within one file, a duplicate is reported even if the values are equal.
            [_] if self.written.insert(name) => Occurrence::New,
            [_] => Occurrence::Other,
            _ => self.compare(name, value_digest(key)),
        };
        let digests_count = self.written.len() + 2 * self.values.len();
        let digests_bytes = (digests_count as u64).saturating_mul(BYTES_PER_DIGEST);
        if self.repeated.is_none() && digests_bytes > self.bound.bytes_max.0 {
            let repeated = self.look_ahead()?;
            self.written.retain(|name| repeated.contains(name));
            self.written.shrink_to_fit();
            self.values.retain(|name, _| repeated.contains(name));
            self.values.shrink_to_fit();
            self.repeated = Some(repeated);
        }
        Ok(known)
    }

    fn compare(&mut self, name: u128, value: u128) -> Occurrence {
        match self.values.entry(name) {
            Entry::Vacant(place) => {
                place.insert(value);
                Occurrence::New
            }
            Entry::Occupied(before) if *before.get() == value => Occurrence::Same,
            Entry::Occupied(_) => Occurrence::Other,
        }
    }

    /// Scans all inputs for duplicate names among the selected keys.
    fn look_ahead(&self) -> Result<Digests, DoctorError> {
        let mut side = Partitions::new(self.bound);
        for input in self.inputs {
            let source = Source::open(input)?
                .within(self.bound.half())
                .reading(self.json);
            let wants = self.exclusions.with(self.selection);
            source.for_each_wanted(self.interrupt, &wants, &mut |item| match item {
                Item::Key(key) if self.selection.wants(&key) => {
                    let digest = name_digest(&key);
                    // Equal names land in the same partition.
                    let name = KeyName {
                        database: key.database,
                        key: key.name,
                    };
                    side.add(&name, digest)
                }
                _ => Ok(()),
            })?;
        }
        let mut repeated = Digests::default();
        for records in side.into_parts() {
            self.interrupt.check()?;
            let (mut records, mut names) = (records?, Digests::default());
            while let Some((_, digest)) = records.next()? {
                if !names.insert(digest) {
                    repeated.insert(digest);
                }
            }
        }
        Ok(repeated)
    }
}
