//! A merged index: which of several adjacent volumes may have an id or a reference.
//!
//! A node derives it from the indexes of those volumes, and can always make it again. A lookup reads one page, whose
//! checksum covers the file's name, so neither damage nor another file can hide a volume. See "Merged indexes" in
//! `docs/internals/formats.md`.

use std::iter::Peekable;
use std::{fmt, io};

use super::file::{Bytes, PAGE_BYTES_MAX, checksum, damaged};
use super::{Volume, VolumeName};
use crate::format::codec::Writer;

const MAGIC: &str = "HFINDEX\x01";
const WORD_BYTES: u64 = 8;
const ROW_BYTES: u64 = 6;
const ROWS_PER_PAGE: u64 = 128;
/// With more, offsets could overflow.
const ROWS_COUNT_MAX: u64 = 1 << 38;

/// The lower half of a name's hash, and the place of a volume that has it.
pub(crate) type Row = (u32, u16);
/// Sorted.
pub(crate) type Rows<'a> = Box<dyn Iterator<Item = io::Result<Row>> + 'a>;

/// The name of a merged index. As text, it begins with the name of its last volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct IndexName {
    /// Its check covers all entries of the index.
    pub last: VolumeName,
    pub(crate) first: VolumeName,
    pub(crate) volumes_count: usize,
}

impl fmt::Display for IndexName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let count = self.volumes_count;
        write!(formatter, "{}-{}-{count}", self.last, self.first)
    }
}

/// Where the parts of a file lie.
struct Layout {
    name: IndexName,
    rows_count: u64,
    /// What each checksum covers beside its page.
    seed: String,
}

impl Layout {
    fn of(name: IndexName, rows_count: u64) -> Self {
        let seed = format!("{MAGIC}{name}-{rows_count}");
        Self {
            name,
            rows_count,
            seed,
        }
    }

    const fn pages_count(&self) -> u64 {
        self.rows_count / ROWS_PER_PAGE + 1
    }

    fn page_of(&self, hash: u32) -> u64 {
        (u64::from(hash) * self.pages_count()) >> u32::BITS
    }

    const fn volume_offset(place: usize) -> u64 {
        WORD_BYTES + (place * Volume::BYTES) as u64
    }

    const fn page_offset(&self, number: u64, earlier_rows_count: u64) -> u64 {
        let start = Self::volume_offset(self.name.volumes_count);
        start + number * WORD_BYTES + earlier_rows_count * ROW_BYTES
    }

    const fn table_offset(&self, number: u64) -> u64 {
        self.page_offset(self.pages_count(), self.rows_count) + number * WORD_BYTES
    }

    fn checksum(&self, number: u64, body: &[u8]) -> u64 {
        checksum(self.seed.as_bytes(), number, &[], body)
    }
}

/// An open file. It never trusts its bytes.
pub(crate) struct MergedIndex<'a> {
    bytes: Bytes<'a>,
    layout: Layout,
}

impl<'a> MergedIndex<'a> {
    pub(crate) fn open(bytes: Bytes<'a>, name: IndexName) -> io::Result<Self> {
        let mut word = [0; _];
        bytes(&mut word, 0)?;
        let layout = Layout::of(name, u64::from_le_bytes(word));
        (layout.rows_count <= ROWS_COUNT_MAX).ok_or_else(|| damaged("it has too many rows"))?;
        Ok(Self { bytes, layout })
    }

    /// The last place before `end` whose volume may have one of these hashes.
    pub(crate) fn last_with(&self, hashes: &[u32], end: usize) -> io::Result<Option<usize>> {
        let mut last = None;
        for &hash in hashes {
            let rows = self.page(self.layout.page_of(hash))?.into_iter();
            let places = rows.filter(|it| it.0 == hash).map(|it| usize::from(it.1));
            last = last.max(places.filter(|&it| it < end).max());
        }
        Ok(last)
    }

    /// Checks that a place stands for this volume. The same entries may have been divided in another way since.
    pub(crate) fn check_place(&self, place: usize, volume: Volume) -> io::Result<()> {
        let mut stated = [0; _];
        (self.bytes)(&mut stated, Layout::volume_offset(place))?;
        (stated == volume.to_bytes()).ok_or_else(|| damaged("it is of other volumes"))
    }

    /// All rows, and their count.
    pub(crate) fn into_rows(self) -> (Rows<'a>, u64) {
        let (pages_count, rows_count) = (self.layout.pages_count(), self.layout.rows_count);
        let rows = (0..pages_count).flat_map(move |number| match self.page(number) {
            Ok(rows) => rows.into_iter().map(Ok).collect(),
            Err(error) => vec![Err(error)],
        });
        (Box::new(rows), rows_count)
    }

    fn page(&self, number: u64) -> io::Result<Vec<Row>> {
        let fault = || damaged(format!("page {number} fails its checksum"));
        let mut words = [[0; _]; 2];
        (self.bytes)(words.as_flattened_mut(), self.layout.table_offset(number))?;
        let [start, end] = words.map(u64::from_le_bytes);
        (start <= end && end <= self.layout.rows_count).ok_or_else(fault)?;
        let len = (WORD_BYTES + (end - start) * ROW_BYTES) as usize;
        (len <= PAGE_BYTES_MAX).ok_or_else(fault)?;
        let mut page = vec![0; len];
        (self.bytes)(&mut page, self.layout.page_offset(number, start))?;
        let (stated, body) = page.split_at(size_of::<u64>());
        (*stated == self.layout.checksum(number, body).to_le_bytes()).ok_or_else(fault)?;
        let row = |&[hash @ .., low, high]: &[u8; ROW_BYTES as usize]| {
            (u32::from_le_bytes(hash), u16::from_le_bytes([low, high]))
        };
        Ok(body.as_chunks().0.iter().map(row).collect())
    }
}

/// A merged index that is about to be written. It holds one page of each of its parts.
pub struct Merge<'a> {
    layout: Layout,
    volumes: Vec<Volume>,
    parts: Vec<Peekable<Rows<'a>>>,
}

impl fmt::Debug for Merge<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.layout.name.fmt(formatter)
    }
}

impl<'a> Merge<'a> {
    /// The parts follow each other, and have equally many volumes.
    pub(crate) fn of(name: IndexName, volumes: Vec<Volume>, parts: Vec<(Rows<'a>, u64)>) -> Self {
        Self {
            layout: Layout::of(name, parts.iter().map(|it| it.1).sum()),
            volumes,
            parts: parts.into_iter().map(|it| it.0.peekable()).collect(),
        }
    }

    /// The name of its file.
    #[must_use]
    pub const fn name(&self) -> IndexName {
        self.layout.name
    }

    /// The size of its file.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.layout.table_offset(self.layout.pages_count() + 1)
    }

    /// Writes the file, in small pieces.
    ///
    /// # Errors
    /// `write` fails, or a part is damaged.
    pub fn write(mut self, mut write: impl FnMut(&[u8]) -> io::Result<()>) -> io::Result<()> {
        write(&self.layout.rows_count.to_le_bytes())?;
        for volume in &self.volumes {
            write(&volume.to_bytes())?;
        }
        let mut table = vec![0_u64];
        for number in 0..self.layout.pages_count() {
            let (rows, mut body) = (self.rows_of(number)?, Writer::default());
            for (hash, place) in &rows {
                body.bytes(&hash.to_le_bytes());
                body.bytes(&place.to_le_bytes());
            }
            write(&self.layout.checksum(number, &body.0).to_le_bytes())?;
            write(&body.0)?;
            table.push(table[table.len() - 1] + rows.len() as u64);
        }
        table.iter().try_for_each(|it| write(&it.to_le_bytes()))
    }

    fn rows_of(&mut self, number: u64) -> io::Result<Vec<Row>> {
        let (mut rows, step) = (Vec::new(), self.volumes.len() / self.parts.len());
        let is_due = |row: &io::Result<Row>| match row {
            Ok(row) => self.layout.page_of(row.0) == number,
            Err(_) => true,
        };
        for (part, first) in self.parts.iter_mut().zip((0..).step_by(step)) {
            while let Some((hash, place)) = part.next_if(is_due).transpose()? {
                rows.push((hash, first + place));
            }
        }
        rows.sort_unstable();
        Ok(rows)
    }
}
