//! The file of a volume: a header, a table with a row for each page, and the pages.
//!
//! Entry pages are compressed blocks, found by a bisection of the table. Index pages list the entry pages that
//! have an id or a reference, and are found by its hash. The checksum of a page covers the header and the page's
//! rows too, so a read needs nothing but them. See "Volumes" in `docs/internals/formats.md`.

use std::cell::OnceCell;
use std::io;

use holdfast_formats::rdb::StreamId;
use twox_hash::XxHash3_64;
use zstd::bulk::{Compressor, Decompressor};

use super::{IndexName, Volume, VolumeName};
use crate::format::codec::{Reader, Writer};
use crate::format::journal::{BlockWriter, Names, Stored, entries_in};
use crate::format::spelling;

const MAGIC: &[u8; 8] = b"HFVOLUM\x01";
/// The magic number, the volume, and the numbers of entry pages and of index pages.
const HEADER_BYTES: usize = MAGIC.len() + Volume::BYTES + 16;
/// The id of a page's first entry, and where the page starts.
const ROW_BYTES: usize = 24;
/// A page ends with the entry that takes it to this size. A line of a statement may decompress one.
const PAGE_BYTES: usize = 8 << 10;
/// No entry is nearly as large.
pub(super) const PAGE_BYTES_MAX: usize = 64 << 20;
const NAMES_PER_INDEX_PAGE: usize = 128;
const COMPRESSION_LEVEL: i32 = 1;

/// Makes the file of a volume from its entries.
pub struct Builder {
    volume: Option<Volume>,
    block: BlockWriter,
    /// The first id and the compressed block of each entry page. The last one is open while `block` has entries.
    pages: Vec<(StreamId, Vec<u8>)>,
    /// The hash of a name, and an entry page that has it.
    index: Vec<(u64, u32)>,
    compressor: Compressor<'static>,
}

impl Default for Builder {
    fn default() -> Self {
        Self {
            volume: None,
            block: BlockWriter::default(),
            pages: Vec::new(),
            index: Vec::new(),
            compressor: Compressor::new(COMPRESSION_LEVEL).expect("the level is valid"),
        }
    }
}

impl std::fmt::Debug for Builder {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.volume.fmt(formatter)
    }
}

impl Builder {
    /// Adds an entry.
    ///
    /// # Panics
    /// If its id is not above the last one.
    pub fn push(&mut self, entry: &Stored<'_>) {
        let before = self.volume;
        assert!(
            before.is_none_or(|it| it.last < entry.id),
            "{} after {before:?}",
            entry.id
        );
        self.volume = Some(Volume {
            first: before.map_or(entry.id, |it| it.first),
            last: entry.id,
            count: before.map_or(0, |it| it.count) + 1,
            check: entry.check(),
        });
        if self.block.len() == 0 {
            self.pages.push((entry.id, Vec::new()));
        }
        let (names, page) = (
            Names::of(&entry.bytes).unwrap_or_default(),
            self.pages.len() - 1,
        );
        for name in [&names.id, names.reference, &names.against, &names.original] {
            self.index
                .extend((!name.is_empty()).then(|| (hash_of(name), page as u32)));
        }
        // A search tries only the common spellings of a reference.
        if spelling::is_rare(names.reference)
            && let Some(value) = spelling::value_of(names.reference)
        {
            self.index.push((hash_of(value.as_bytes()), page as u32));
        }
        self.block.push(entry);
        if self.block.len() >= PAGE_BYTES {
            self.end_page();
        }
    }

    /// The volume and its file. `None` if it has no entry.
    #[must_use]
    pub fn finish(mut self) -> Option<(Volume, Vec<u8>)> {
        let volume = self.volume?;
        self.end_page();
        let (entry_pages_count, index_pages) = (self.pages.len(), index_pages(self.index));
        let mut header = Writer::default();
        header.bytes(MAGIC);
        header.bytes(&volume.to_bytes());
        header.word(entry_pages_count as u64);
        header.word(index_pages.len() as u64);
        let mut pages = self.pages;
        pages.extend(index_pages.into_iter().map(|it| (StreamId::MAX, it.0)));

        let mut table = Writer::default();
        let mut offset = HEADER_BYTES + (pages.len() + 1) * ROW_BYTES;
        for (first, body) in pages.iter().chain([&(StreamId::MAX, Vec::new())]) {
            for word in [first.ms, first.sequence, offset as u64] {
                table.word(word);
            }
            offset += size_of::<u64>() + body.len();
        }
        let mut file = Writer::with_capacity(offset);
        file.bytes(&header.0);
        file.bytes(&table.0);
        for (number, (_, body)) in pages.iter().enumerate() {
            let rows = &table.0[number * ROW_BYTES..][..2 * ROW_BYTES];
            file.word(checksum(&header.0, number as u64, rows, body));
            file.bytes(body);
        }
        Some((volume, file.0))
    }

    fn end_page(&mut self) {
        let block = std::mem::take(&mut self.block).finish();
        if let Some((_, body)) = self.pages.last_mut().filter(|_| !block.is_empty()) {
            *body = self
                .compressor
                .compress(&block)
                .expect("any bytes can be compressed");
        }
    }
}

/// The upper bits of a hash choose the page. Its row has the lower half of the hash, and the entry page.
fn index_pages(mut index: Vec<(u64, u32)>) -> Vec<Writer> {
    index.sort_unstable();
    index.dedup();
    let count = index.len() / NAMES_PER_INDEX_PAGE + 1;
    let mut pages: Vec<_> = (0..count).map(|_| Writer::default()).collect();
    for (hash, page) in index {
        let writer = &mut pages[index_page_of(hash, count as u64) as usize];
        writer.bytes(&(hash as u32).to_le_bytes());
        writer.number(page);
    }
    pages
}

fn index_page_of(hash: u64, count: u64) -> u64 {
    ((u128::from(hash) * u128::from(count)) >> u64::BITS) as u64
}

fn hash_of(name: &[u8]) -> u64 {
    XxHash3_64::oneshot(name)
}

/// What an index keeps of a name.
pub(crate) fn short_hash_of(name: &[u8]) -> u32 {
    hash_of(name) as u32
}

pub(super) fn checksum(header: &[u8], number: u64, rows: &[u8], body: &[u8]) -> u64 {
    let add = |seed, bytes| XxHash3_64::oneshot_with_seed(seed, bytes);
    [header, rows, body].into_iter().fold(number, add)
}

/// Checks every byte of a file, without decompressing it. Returns the volume that it holds.
///
/// # Errors
/// It is damaged, or no volume.
pub fn verify(bytes: &[u8]) -> io::Result<Volume> {
    let file = VolumeFile::open(in_memory(bytes), None)?;
    let pages_count = file.entry_pages_count + file.index_pages_count;
    (0..pages_count).try_for_each(|number| file.page(number).map(drop))?;
    match file.row(pages_count)?.1 == bytes.len() as u64 {
        true => Ok(file.volume),
        false => Err(damaged("it goes on after its last page")),
    }
}

impl VolumeName {
    /// Checks that some bytes are the file of this volume.
    ///
    /// # Errors
    /// They are damaged, or of another one.
    pub fn verify(self, bytes: &[u8]) -> io::Result<()> {
        (verify(bytes)?.name() == self).ok_or_else(|| damaged("it is another volume"))
    }
}

/// Fills a buffer from an offset of a file.
pub type Bytes<'a> = Box<dyn Fn(&mut [u8], u64) -> io::Result<()> + 'a>;

/// The files of volumes. This crate opens none itself.
pub trait Files {
    /// Opens one.
    ///
    /// # Errors
    /// It is missing or unreadable.
    fn open(&self, name: VolumeName) -> io::Result<Bytes<'_>>;

    /// Opens a merged index. Without one, a search reads each of its volumes.
    fn open_index(&self, _: IndexName) -> Option<Bytes<'_>> {
        None
    }

    /// Removes a merged index that is damaged or no longer needed.
    fn discard_index(&self, _: IndexName) {}
}

/// A file that is in memory.
pub fn in_memory(file: &[u8]) -> Bytes<'_> {
    Box::new(|buffer, offset| {
        let mut rest = file.get(offset as usize..).unwrap_or_default();
        io::Read::read_exact(&mut rest, buffer)
    })
}

/// An open volume. It never trusts its bytes.
pub(crate) struct VolumeFile<'a> {
    bytes: Bytes<'a>,
    header: [u8; HEADER_BYTES],
    volume: Volume,
    pub(crate) entry_pages_count: u64,
    index_pages_count: u64,
    /// The rows of the entry pages, once a bisection has needed them.
    table: OnceCell<Vec<[u8; ROW_BYTES]>>,
}

impl<'a> VolumeFile<'a> {
    pub(crate) fn open(bytes: Bytes<'a>, name: Option<VolumeName>) -> io::Result<Self> {
        let mut header = [0; HEADER_BYTES];
        bytes(&mut header, 0)?;
        let parse = || {
            let mut reader = Reader(header.strip_prefix(MAGIC)?);
            let volume = Volume::from_bytes(reader.0.split_off(..Volume::BYTES)?)?;
            let mut count = || {
                reader
                    .word()
                    .filter(|it| (1..=u32::MAX.into()).contains(it))
            };
            name.is_none_or(|it| it == volume.name())
                .then_some((volume, count()?, count()?))
        };
        let (volume, entry_pages_count, index_pages_count) =
            parse().ok_or_else(|| damaged("its header is not that of this volume"))?;
        Ok(Self {
            bytes,
            header,
            volume,
            entry_pages_count,
            index_pages_count,
            table: OnceCell::new(),
        })
    }

    /// The entry page whose range has an id, or the first one.
    pub(crate) fn page_of(&self, id: StreamId) -> io::Result<u64> {
        let (table, mut low, mut high) = (self.table()?, 0, self.entry_pages_count);
        while high - low > 1 {
            let middle = low.midpoint(high);
            match parse_row(&table[middle as usize]).0 <= id {
                true => low = middle,
                false => high = middle,
            }
        }
        // Reading that page verifies the two rows that the bisection has ended between.
        Ok(low)
    }

    fn table(&self) -> io::Result<&[[u8; ROW_BYTES]]> {
        if let Some(table) = self.table.get() {
            return Ok(table);
        }
        let count = self.entry_pages_count as usize;
        (count <= PAGE_BYTES_MAX / ROW_BYTES).ok_or_else(|| damaged("it has too many pages"))?;
        let mut table = vec![[0; _]; count];
        (self.bytes)(table.as_flattened_mut(), row_offset(0))?;
        Ok(self.table.get_or_init(|| table))
    }

    /// The entry pages that may have one of some ids or references, in rising order.
    pub(crate) fn pages_with(&self, names: &[Vec<u8>]) -> io::Result<Vec<u64>> {
        let mut pages = Vec::new();
        for hash in names.iter().map(|it| hash_of(it)) {
            let rows = self.index_page(index_page_of(hash, self.index_pages_count))?;
            pages.extend(rows.iter().filter(|it| it.0 == hash as u32).map(|it| it.1));
        }
        pages.sort_unstable();
        pages.dedup();
        Ok(pages)
    }

    /// The [`short_hash_of`] of each of its names, sorted.
    pub(crate) fn hashes(&self) -> io::Result<Vec<u32>> {
        let mut hashes = Vec::new();
        for number in 0..self.index_pages_count {
            hashes.extend(self.index_page(number)?.iter().map(|it| it.0));
        }
        hashes.sort_unstable();
        hashes.dedup();
        Ok(hashes)
    }

    fn index_page(&self, number: u64) -> io::Result<Vec<(u32, u64)>> {
        let page = self.page(self.entry_pages_count + number)?;
        let (mut reader, mut rows) = (Reader(&page), Vec::with_capacity(NAMES_PER_INDEX_PAGE));
        while let Some((&hash, rest)) = reader.0.split_first_chunk() {
            reader.0 = rest;
            let number = reader.number().filter(|&it| it < self.entry_pages_count);
            let number = number.ok_or_else(|| damaged("its index is malformed"))?;
            rows.push((u32::from_le_bytes(hash), number));
        }
        Ok(rows)
    }

    /// Calls `read` with the entries of an entry page.
    pub(crate) fn read_page<T>(
        &self,
        number: u64,
        decompressor: &mut Decompressor<'_>,
        read: impl FnOnce(Vec<Stored<'_>>) -> T,
    ) -> io::Result<T> {
        let page = self.page(number)?;
        let size = zstd::zstd_safe::get_frame_content_size(&page)
            .ok()
            .flatten();
        let size = size.map_or(0, |it| it as usize).min(PAGE_BYTES_MAX);
        let block = decompressor.decompress(&page, size)?;
        let entries = entries_in(&block).ok_or_else(|| damaged("a page is malformed"))?;
        Ok(read(entries))
    }

    fn page(&self, number: u64) -> io::Result<Vec<u8>> {
        let mut rows = [0; 2 * ROW_BYTES];
        (self.bytes)(&mut rows, row_offset(number))?;
        let (start, end) = (parse_row(&rows).1, parse_row(&rows[ROW_BYTES..]).1);
        let fault = || damaged(format!("page {number} fails its checksum"));
        let len = end.checked_sub(start).map(|it| it as usize);
        let len = len.filter(|it| (size_of::<u64>()..=PAGE_BYTES_MAX).contains(it));
        let mut page = vec![0; len.ok_or_else(fault)?];
        (self.bytes)(&mut page, start)?;
        let (stated, body) = page.split_at(size_of::<u64>());
        if *stated != checksum(&self.header, number, &rows, body).to_le_bytes() {
            return Err(fault());
        }
        page.drain(..size_of::<u64>());
        Ok(page)
    }

    fn row(&self, number: u64) -> io::Result<(StreamId, u64)> {
        let mut row = [0; ROW_BYTES];
        (self.bytes)(&mut row, row_offset(number))?;
        Ok(parse_row(&row))
    }
}

const fn row_offset(number: u64) -> u64 {
    HEADER_BYTES as u64 + number * ROW_BYTES as u64
}

fn parse_row(row: &[u8]) -> (StreamId, u64) {
    let [ms, sequence, offset] = [0, 1, 2].map(|at| u64::from_le_bytes(row.as_chunks().0[at]));
    (StreamId { ms, sequence }, offset)
}

pub(crate) fn damaged(problem: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, problem.into())
}
