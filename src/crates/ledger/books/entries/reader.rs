//! `EntryReader`: all entries of a ledger at one moment, for a thread that may read files.

use std::sync::Arc;
use std::{fmt, io};

use holdfast_formats::rdb::StreamId;
use thiserror::Error;
use zstd::bulk::Decompressor;

use super::journal_index::JournalIndex;
use super::search::{Hits, Search};
use super::volume_list::VolumeList;
use super::{AllEntries, BLOCK_BYTES, SEARCHED_LEN_MAX, block_of};
use crate::books::source::Journal;
use crate::books::unwritten::{Contents, Unwritten};
use crate::books::{Books, EDITED, broken};
use crate::error::LedgerError;
use crate::format::journal::{BlockWriter, Stored};
use crate::format::part::Part;
use crate::format::volume::{self, Files, Volume, VolumeFile, VolumeName};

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
    journal_index: JournalIndex,
    volumes: VolumeList,
    unwritten: Vec<Arc<Unwritten>>,
}

impl fmt::Debug for EntryReader {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.end.fmt(formatter)
    }
}

impl EntryReader {
    /// The entries of a ledger.
    ///
    /// # Errors
    /// The ledger is broken.
    pub fn of(books: &Books<'_>) -> Result<Self, LedgerError> {
        let is_whole = AllEntries::of(books)?.volumes().all(|it| it.is_some());
        is_whole.ok_or_else(|| broken(Part::Volumes, EDITED))?;
        Self::lazy(books)
    }

    /// The same, but it looks at a volume of the list only when a read needs that.
    ///
    /// # Errors
    /// The ledger is broken.
    pub fn lazy(books: &Books<'_>) -> Result<Self, LedgerError> {
        let entries = AllEntries::of(books)?;
        Ok(Self {
            end: (books.head.journal.last, books.head.journal.check),
            missing_count: entries.missing_count(),
            journal: entries.journal.share(),
            journal_index: books.source.journal_index(),
            volumes: books.source.volume_list(),
            unwritten: books.environment.unwritten.all().cloned().collect(),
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
        Reading::of(self, files).block_after(after)
    }

    /// Whether the ledger is too large for a search on the command thread.
    #[must_use]
    pub fn needs_indexes(&self) -> bool {
        self.volumes.len() > 0 || self.journal.entries_count() > SEARCHED_LEN_MAX
    }

    /// Indexes the journal's new entries ahead of the next search, and keeps only the list of volumes.
    #[must_use]
    pub fn index_journal(self) -> VolumeList {
        let oldest = self.oldest_in_memory();
        self.journal_index.visit(&*self.journal, oldest);
        self.volumes
    }

    fn oldest_in_memory(&self) -> StreamId {
        let places = (0..self.volumes.len()).rev();
        let closed = places.map_while(|at| self.contents_of(self.volumes.get(at).ok()?));
        let first = closed.last().map(|it| it.volume.first);
        first.or(self.journal.id_at(0)).unwrap_or(StreamId::MAX)
    }

    fn contents_of(&self, volume: Volume) -> Option<&Unwritten> {
        let unwritten = self.unwritten.iter().find(|it| it.volume == volume);
        unwritten.map(|it| &**it)
    }
}

/// Several reads of one ledger. It keeps the last volume open, and the last page decoded, since a statement's next line
/// is often in them.
pub(super) struct Reading<'a> {
    reader: &'a EntryReader,
    files: &'a dyn Files,
    decompressor: Option<Decompressor<'static>>,
    open: Option<(Volume, Source<'a>)>,
    page: Vec<Stored<'static>>,
}

/// The entries of a volume.
enum Source<'a> {
    Closed(&'a dyn Journal),
    File(VolumeFile<'a>),
}

impl<'a> Reading<'a> {
    pub(super) const fn of(reader: &'a EntryReader, files: &'a dyn Files) -> Self {
        Self {
            reader,
            files,
            decompressor: None,
            open: None,
            page: Vec::new(),
        }
    }

    pub(super) fn block_after(&mut self, after: StreamId) -> Result<Vec<u8>, ReadError> {
        let Some(volume) = self.first_volume(|it| it.last > after)? else {
            return Ok(block_of(&*self.reader.journal, after));
        };
        self.read(volume, |source, decompressor| {
            let file = match source {
                Source::Closed(entries) => return Ok(block_of(*entries, after)),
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

    pub(super) fn entry(&mut self, id: StreamId) -> Result<Option<Stored<'static>>, ReadError> {
        let get = |entries: &dyn Journal| entries.entry(id).map(Stored::into_owned);
        if let Some(entry) = self.in_page(id).or_else(|| get(&*self.reader.journal)) {
            return Ok(Some(entry));
        }
        let volume = match &self.open {
            Some((volume, _)) if (volume.first..=volume.last).contains(&id) => Some(*volume),
            _ => self.first_volume(|it| it.last >= id)?,
        };
        let Some(volume) = volume.filter(|it| it.first <= id) else {
            return Ok(None);
        };
        self.page = self.read(volume, |source, decompressor| match source {
            Source::Closed(entries) => Ok(Vec::from_iter(get(*entries))),
            Source::File(file) => file.read_page(file.page_of(id)?, decompressor, |entries| {
                entries.into_iter().map(Stored::into_owned).collect()
            }),
        })?;
        Ok(self.in_page(id))
    }

    /// It stops at a volume that cannot be read. The hits are then all those after some entry.
    pub(super) fn search(&mut self, search: &Search, hits: &mut Hits<'_>) -> Result<(), ReadError> {
        let (reader, names) = (self.reader, search.names());
        let (index, oldest) = (&reader.journal_index, reader.oldest_in_memory());
        let ranges = index.ranges_with(&search.key(), &*reader.journal, oldest);
        let scan = |entries: &dyn Journal, hits: &mut Hits<'_>| {
            ranges.iter().for_each(|range| hits.scan(entries, *range));
        };
        scan(&*reader.journal, hits);
        let (volumes, last) = (&reader.volumes, search.last());
        let hashes = Vec::from_iter(names.iter().map(|it| volume::short_hash_of(it)));
        let mut end = (volumes.partition_point(|it| it.first <= last)).map_err(of_list)?;
        while !hits.is_complete()
            && let Some(at) = volumes.last_with(&hashes, end, self.files)
        {
            let volume = volumes.get(at).map_err(of_list)?;
            let result = self.read(volume, |source, decompressor| match source {
                Source::Closed(entries) => {
                    scan(*entries, hits);
                    Ok(())
                }
                Source::File(file) => search_file(file, &names, hits, decompressor),
            });
            if result.is_err() && !search.reaches_old_entries() && self.precedes_old_entry(at) {
                break;
            }
            result?;
            end = at;
        }
        Ok(())
    }

    /// Whether the entry after a volume is of release 0.7.0, and so all earlier ones are.
    fn precedes_old_entry(&mut self, at: usize) -> bool {
        let next = self.reader.volumes.get(at + 1).ok().map(|it| it.first);
        let next = next.or(self.reader.journal.id_at(0));
        let entry = next.and_then(|id| self.entry(id).ok()?);
        entry.is_some_and(|it| it.read(|it| it.user.is_none()) == Some(true))
    }

    fn in_page(&self, id: StreamId) -> Option<Stored<'static>> {
        let at = self.page.binary_search_by_key(&id, |it| it.id).ok()?;
        Some(self.page[at].clone())
    }

    /// `is_late` must hold for all volumes from some place on.
    fn first_volume(&self, is_late: impl Fn(Volume) -> bool) -> Result<Option<Volume>, ReadError> {
        let volumes = &self.reader.volumes;
        let at = volumes.partition_point(|it| !is_late(it));
        Ok(volumes.get(at.map_err(of_list)?).ok())
    }

    fn read<T>(
        &mut self,
        volume: Volume,
        read: impl FnOnce(&Source<'_>, &mut Decompressor<'_>) -> io::Result<T>,
    ) -> Result<T, ReadError> {
        let name = volume.name();
        let open = |bytes| VolumeFile::open(bytes, Some(name)).map(Source::File);
        let contents = self.reader.contents_of(volume).map(|it| &it.contents);
        let source = match (self.open.take(), contents) {
            (Some((kept, source)), _) if kept == volume => Ok(source),
            (_, Some(Contents::Closed(entries))) => Ok(Source::Closed(&**entries)),
            (_, Some(Contents::Received(bytes))) => open(volume::in_memory(bytes)),
            (_, None) => self.files.open(name).and_then(open),
        };
        let decompressor = self.decompressor.get_or_insert_default();
        let result = source.and_then(|it| read(&self.open.insert((volume, it)).1, decompressor));
        result.map_err(|source| ReadError {
            name,
            source,
            is_gap: self.reader.volumes.is_gap(volume),
        })
    }
}

fn search_file(
    file: &VolumeFile<'_>,
    names: &[Vec<u8>],
    hits: &mut Hits<'_>,
    decompressor: &mut Decompressor<'_>,
) -> io::Result<()> {
    for page in file.pages_with(names)?.into_iter().rev() {
        if !hits.is_complete() {
            let offer =
                |entries: Vec<Stored<'_>>| entries.into_iter().rev().for_each(|it| hits.offer(it));
            file.read_page(page, decompressor, offer)?;
        }
    }
    Ok(())
}

/// An edited member of the list names no volume.
const fn of_list(source: io::Error) -> ReadError {
    ReadError {
        name: VolumeName(0),
        source,
        is_gap: false,
    }
}
