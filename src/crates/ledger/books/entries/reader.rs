//! `EntryReader`: all entries of a ledger at one moment, for a thread that may read files.

use std::sync::Arc;
use std::{fmt, io};

use holdfast_formats::rdb::StreamId;
use thiserror::Error;
use zstd::bulk::Decompressor;

use super::search::{Hits, Search};
use super::{AllEntries, BLOCK_BYTES, block_of};
use crate::books::source::Journal;
use crate::books::unwritten::{Contents, Unwritten};
use crate::books::{Books, EDITED, broken};
use crate::error::LedgerError;
use crate::format::journal::{BlockWriter, Stored};
use crate::format::part::Part;
use crate::format::volume::{self, Files, Listed, VolumeFile, VolumeName};

/// A volume is missing or damaged.
#[derive(Debug, Error)]
pub struct ReadError {
    /// The volume.
    pub name: VolumeName,
    /// What is wrong with it.
    pub source: io::Error,
    /// It was written off.
    pub is_gap: bool,
}

impl fmt::Display for ReadError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, source, .. } = self;
        match self.is_gap {
            true => write!(
                out,
                "the volume {name} is lost and written off, and repeating cannot help"
            ),
            false => write!(out, "the volume {name} cannot be read: {source}"),
        }
    }
}

/// It shares the journal's memory, and sees no later change.
pub struct EntryReader {
    /// The last entry, and its check.
    pub(super) end: (StreamId, u64),
    missing_count: u64,
    journal: Box<dyn Journal>,
    volumes: Vec<Listed>,
    unwritten: Vec<Arc<Unwritten>>,
    decompressor: Decompressor<'static>,
}

impl fmt::Debug for EntryReader {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.end.fmt(formatter)
    }
}

/// The entries of a volume.
enum Source<'a> {
    Closed(&'a dyn Journal),
    File(VolumeFile<'a>),
}

impl EntryReader {
    /// The entries of a ledger.
    ///
    /// # Errors
    /// The ledger is broken.
    pub fn of(books: &Books<'_>) -> Result<Self, LedgerError> {
        let entries = AllEntries::of(books)?;
        let volumes = (0..entries.volumes().len()).map(|at| entries.listed(at));
        let volumes = volumes.collect::<Option<_>>();
        Ok(Self {
            end: (books.head.journal.last, books.head.journal.check),
            missing_count: entries.missing_count(),
            journal: entries.journal.share(),
            volumes: volumes.ok_or_else(|| broken(Part::Volumes, EDITED))?,
            unwritten: books.environment.unwritten.all().cloned().collect(),
            decompressor: Decompressor::default(),
        })
    }

    /// How many of the oldest entries are in neither the journal nor a volume.
    #[must_use]
    pub const fn missing_count(&self) -> u64 {
        self.missing_count
    }

    /// A block of the entries that follow an id, as LEDGER.ENTRIES gives it. It is empty at the end.
    ///
    /// # Errors
    /// The volume that has them cannot be read.
    pub fn block_after(
        &mut self,
        after: StreamId,
        files: &dyn Files,
    ) -> Result<Vec<u8>, ReadError> {
        let at = self.volumes.partition_point(|it| it.volume.last <= after);
        if at == self.volumes.len() {
            return Ok(block_of(&*self.journal, after));
        }
        self.read(at, files, |source, decompressor| {
            let file = match source {
                Source::Closed(entries) => return Ok(block_of(entries, after)),
                Source::File(file) => file,
            };
            let (mut block, mut page) = (BlockWriter::default(), file.page_of(after)?);
            while page < file.entry_pages_count && block.len() < BLOCK_BYTES {
                file.read_page(page, decompressor, |entries| {
                    let later = entries.iter().filter(|it| it.id > after);
                    later.for_each(|it| block.push(it));
                })?;
                page += 1;
            }
            Ok(block.finish())
        })
    }

    pub(super) fn entry(
        &mut self,
        id: StreamId,
        files: &dyn Files,
    ) -> Result<Option<Stored<'static>>, ReadError> {
        let get = |entries: &dyn Journal| entries.entry(id).map(Stored::into_owned);
        let at = self.volumes.partition_point(|it| it.volume.last < id);
        if self.volumes.get(at).is_none_or(|it| id < it.volume.first) {
            return Ok(get(&*self.journal));
        }
        self.read(at, files, |source, decompressor| match source {
            Source::Closed(entries) => Ok(get(entries)),
            Source::File(file) => file.read_page(file.page_of(id)?, decompressor, |entries| {
                entries
                    .into_iter()
                    .find(|it| it.id == id)
                    .map(Stored::into_owned)
            }),
        })
    }

    pub(super) fn search(
        &mut self,
        search: &Search,
        files: &dyn Files,
    ) -> Result<Vec<Stored<'static>>, ReadError> {
        let mut hits = Hits::of(search);
        hits.scan(&*self.journal, StreamId::MIN);
        for at in (0..self
            .volumes
            .partition_point(|it| it.volume.first <= search.last()))
            .rev()
        {
            if hits.is_complete() {
                break;
            }
            self.read(at, files, |source, decompressor| match source {
                Source::Closed(entries) => {
                    hits.scan(entries, StreamId::MIN);
                    Ok(())
                }
                Source::File(file) => search_file(&file, search, &mut hits, decompressor),
            })?;
        }
        Ok(hits.found)
    }

    fn read<T>(
        &mut self,
        at: usize,
        files: &dyn Files,
        read: impl FnOnce(Source<'_>, &mut Decompressor<'_>) -> io::Result<T>,
    ) -> Result<T, ReadError> {
        let Listed { volume, is_gap, .. } = self.volumes[at];
        let name = volume.name();
        let open = |bytes| VolumeFile::open(bytes, Some(name)).map(Source::File);
        let unwritten = self.unwritten.iter().find(|it| it.volume == volume);
        let source = match unwritten.map(|it| &it.contents) {
            Some(Contents::Closed(entries)) => Ok(Source::Closed(&**entries)),
            Some(Contents::Received(bytes)) => open(volume::in_memory(bytes)),
            None => files.open(name).and_then(open),
        };
        let result = source.and_then(|it| read(it, &mut self.decompressor));
        result.map_err(|source| ReadError {
            name,
            source,
            is_gap,
        })
    }
}

fn search_file(
    file: &VolumeFile<'_>,
    search: &Search,
    hits: &mut Hits<'_>,
    decompressor: &mut Decompressor<'_>,
) -> io::Result<()> {
    for page in file.pages_with(&search.names())?.into_iter().rev() {
        if !hits.is_complete() {
            let offer =
                |entries: Vec<Stored<'_>>| entries.into_iter().rev().for_each(|it| hits.offer(it));
            file.read_page(page, decompressor, offer)?;
        }
    }
    Ok(())
}
