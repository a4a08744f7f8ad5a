//! `Catalog`: the objects that a backup holds, and what can be restored from them.
//!
//! Chunks may overlap, after an interrupted merge or two concurrent runs. They hold committed
//! entries of one log, so any chunk with an index will do.

use std::collections::BTreeMap;
use std::fmt;

use holdfast_ledger::volume::VolumeName;
use holdfast_wal::archive::Base;

use super::chunk::{self, Chunk};
use super::error::BackupError;
use super::manifest::{Manifest, joined};
use super::store::{Store, Version};
use super::{base_object, volume_object};
use crate::inputs::timeline::ranges::{Moment, Range};

/// Maximum number of listings while successive ones disagree on what is missing.
const LISTINGS_MAX: usize = 8;

/// A listing of a backup, with its manifest. Objects with other names are not ours, and are left
/// out.
#[derive(Debug, Default)]
pub(crate) struct Catalog {
    /// The bases, with their sizes in bytes.
    pub(crate) bases: BTreeMap<Base, u64>,
    pub(crate) chunks: BTreeMap<Chunk, u64>,
    pub(crate) volumes: BTreeMap<VolumeName, u64>,
    /// `None` if it is missing or damaged.
    pub(crate) manifest: Option<Manifest>,
    /// `None` if the manifest is missing.
    pub(crate) version: Option<Version>,
}

/// Something that the backup should have, and lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lack {
    Base(Base),
    Volume(VolumeName),
    Entries { first: u64, last: u64 },
}

impl fmt::Display for Lack {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Base(base) => formatter.write_str(&base_object::name_of(base)),
            Self::Volume(name) => formatter.write_str(&volume_object::name_of(name)),
            Self::Entries { first, last } => write!(formatter, "entries {first} to {last}"),
        }
    }
}

impl Catalog {
    /// Lists a backup. A listing is not atomic, and can miss both a merged chunk and its parts, so
    /// something counts as lacking only if two listings agree on it.
    pub(crate) fn load(store: &dyn Store) -> Result<Self, BackupError> {
        let mut before = Vec::new();
        for _ in 0..LISTINGS_MAX {
            let catalog = Self::list(store)?;
            let lacks = catalog.lacks();
            if lacks.is_empty() || lacks == before {
                return Ok(catalog);
            }
            before = lacks;
        }
        let path = store.location().to_path_buf();
        Err(BackupError::Conflict { path })
    }

    fn list(store: &dyn Store) -> Result<Self, BackupError> {
        // The manifest comes first, because it names only what was uploaded before it.
        let (manifest, version) = Manifest::read(store)?;
        let mut catalog = Self {
            manifest,
            version,
            ..Self::default()
        };
        for object in store.list(base_object::FOLDER)? {
            let base = base_object::of_name(&format!("{}/{}", base_object::FOLDER, object.name));
            catalog.bases.extend(base.map(|base| (base, object.bytes)));
        }
        for object in store.list(chunk::FOLDER)? {
            let chunk = Chunk::of_name(&format!("{}/{}", chunk::FOLDER, object.name));
            catalog
                .chunks
                .extend(chunk.map(|chunk| (chunk, object.bytes)));
        }
        // They come after the bases, because they are uploaded before them.
        catalog.volumes = volume_object::list(store)?;
        Ok(catalog)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.bases.is_empty() && self.chunks.is_empty()
    }

    /// The chunk that reaches furthest.
    pub(crate) fn newest_chunk(&self) -> Option<Chunk> {
        self.chunks.keys().copied().max_by_key(|chunk| chunk.last)
    }

    /// The first and last index of each unbroken run of entries.
    pub(crate) fn runs(&self) -> Vec<(u64, u64)> {
        joined(self.chunks.keys().map(|chunk| (chunk.first, chunk.last)))
    }

    /// The last index of the entries that follow `index` without a gap, or `index` itself.
    pub(crate) fn reach(&self, index: u64) -> u64 {
        let mut runs = self.runs().into_iter();
        let run = runs.find(|&(first, last)| first - 1 <= index && index < last);
        run.map_or(index, |run| run.1)
    }

    /// The chunks that have this entry.
    pub(crate) fn chunks_with(&self, index: u64) -> impl Iterator<Item = Chunk> {
        let chunks = self.chunks.keys().copied();
        let begun = chunks.take_while(move |chunk| chunk.first <= index);
        begun.filter(move |chunk| index <= chunk.last)
    }

    /// The first index after `index` at which a chunk begins.
    pub(crate) fn next_chunk_start(&self, index: u64) -> Option<u64> {
        let mut starts = self.chunks.keys().map(|chunk| chunk.first);
        starts.find(|first| *first > index)
    }

    /// What can be restored, oldest first. A range begins with a base, or with entry 1.
    pub(crate) fn ranges(&self) -> Vec<Range> {
        let empty = self.chunks_with(1).next().map(|_| {
            let mut times = self.chunks.keys().map(|chunk| chunk.first_time_ms);
            (0, times.find(|time_ms| *time_ms > 0).unwrap_or(0))
        });
        let bases = self.bases.keys().map(|base| (base.index, base.log_time_ms));
        let moment = |index: u64, time_ms: i64| Moment {
            index: index.max(1),
            time_ms: (time_ms > 0).then_some(time_ms),
        };
        let mut ranges: Vec<Range> = Vec::new();
        for (index, time_ms) in empty.into_iter().chain(bases) {
            if ranges
                .last()
                .is_some_and(|range| index <= range.latest.index)
            {
                continue;
            }
            let last = self.reach(index);
            let chunks = self.chunks.keys().filter(|chunk| chunk.last <= last);
            let times = chunks.map(|chunk| chunk.last_time_ms);
            ranges.push(Range {
                earliest: moment(index, time_ms),
                latest: moment(last, times.fold(time_ms, i64::max)),
            });
        }
        ranges
    }

    /// What the listing lacks, of all that the manifest names or that later chunks need.
    pub(crate) fn lacks(&self) -> Vec<Lack> {
        let Some(manifest) = &self.manifest else {
            return Vec::new();
        };
        let absent = |base: &Base| !self.bases.contains_key(base);
        let mut lacks: Vec<Lack> = manifest.bases().filter(absent).map(Lack::Base).collect();
        let volumes = manifest
            .volumes()
            .filter(|it| !self.volumes.contains_key(it));
        lacks.extend(volumes.map(Lack::Volume));
        let named = manifest.entries().iter().copied();
        for (first, end) in joined(named.chain(self.needed_entries(manifest))) {
            let mut reached = self.reach(first.saturating_sub(1));
            while reached < end {
                let next = self.next_chunk_start(reached);
                let (first, last) = (reached + 1, next.map_or(end, |next| end.min(next - 1)));
                lacks.push(Lack::Entries { first, last });
                reached = self.reach(last);
            }
        }
        lacks
    }

    /// The entries that lead to the end of each run from the last base before that, or from the empty
    /// state. They were all uploaded, also those that the manifest does not name yet.
    fn needed_entries(&self, manifest: &Manifest) -> impl Iterator<Item = (u64, u64)> {
        let ends = self.runs().into_iter().map(|run| run.1);
        ends.filter_map(move |end| {
            let bases = self.bases.keys().copied().chain(manifest.bases());
            let starts = bases.map(|base| base.index);
            let start = starts.filter(|start| *start <= end).max().unwrap_or(0);
            (manifest.floor..end)
                .contains(&start)
                .then(|| (start + 1, end))
        })
    }
}
