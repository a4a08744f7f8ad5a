//! Packed entries outside a journal: one with its id, and a run of them in one block of bytes.

use std::borrow::Cow;

use holdfast_formats::Element;
use holdfast_formats::rdb::StreamId;

use super::packed::{self, PACKED_FIELD, Unpacked};
use super::{Change, Words, user_of};
use crate::format::codec::{Reader, Writer};
use holdfast_formats::parse_i64;

/// Starts an entry that no ledger has written. Plain commands could add one in release 0.7.0.
const FOREIGN: u8 = b'?';

/// A packed entry and its id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stored<'a> {
    /// Its id.
    pub id: StreamId,
    /// Its value.
    pub bytes: Cow<'a, [u8]>,
}

impl<'a> Stored<'a> {
    /// An entry of a journal, in either form, from its names and values.
    #[inline]
    pub fn of_pairs(id: StreamId, pairs: impl Iterator<Item = (Element<'a>, Element<'a>)>) -> Self {
        let mut pairs = pairs.peekable();
        if let Some(&(Element::Text(PACKED_FIELD), Element::Text(value))) = pairs.peek() {
            let bytes = value.into();
            return Self { id, bytes };
        }
        let words: Vec<_> = pairs
            .flat_map(<[_; 2]>::from)
            .map(Element::to_vec)
            .collect();
        Self::of_words(id, &words)
    }

    /// Packs an entry that is given as its names and values. It keeps the check that it states.
    #[must_use]
    pub fn of_words(id: StreamId, words: &[impl AsRef<[u8]>]) -> Self {
        let mut writer = Writer::default();
        if let Some(change) = Change::parse(id, words) {
            packed::pack(id, (&change, None), user_of(words), 0, &mut writer);
            writer.0.truncate(writer.0.len() - size_of::<u64>());
        } else {
            writer.number(FOREIGN);
            words.iter().for_each(|it| writer.text(it.as_ref()));
        }
        let stated = words.last().and_then(|it| parse_i64(it.as_ref()));
        writer.word(stated.unwrap_or(0).cast_unsigned());
        let bytes = writer.0.into();
        Self { id, bytes }
    }

    /// Calls `read` with its contents. `None` if no ledger has written it.
    pub fn read<T>(&self, read: impl FnOnce(&Unpacked<'_>) -> T) -> Option<T> {
        packed::unpack(self.id, &self.bytes, &mut [0; _]).map(|it| read(&it))
    }

    /// The check that it states.
    #[must_use]
    pub fn check(&self) -> u64 {
        self.bytes
            .last_chunk()
            .map_or(0, |it| u64::from_le_bytes(*it))
    }

    /// Whether its check follows from the previous entry's, which is 0 before the first.
    #[must_use]
    pub fn follows(&self, unpacked: &Unpacked<'_>, previous_check: u64) -> bool {
        if unpacked.user.is_none() {
            return Words::of(self.id, &unpacked.change).check(previous_check) == unpacked.check;
        }
        let mut writer = Writer::with_capacity(self.bytes.len() + size_of::<StreamId>());
        writer.bytes(&self.bytes[..self.bytes.len() - size_of::<u64>()]);
        packed::check_of(self.id, &mut writer, 0, previous_check) == unpacked.check
    }

    /// A copy that borrows nothing.
    #[must_use]
    pub fn into_owned(self) -> Stored<'static> {
        let (id, bytes) = (self.id, self.bytes.into_owned().into());
        Stored { id, bytes }
    }
}

/// Collects entries with rising ids into a block. Each has its time as the distance from the one before.
#[derive(Debug, Default)]
pub(crate) struct BlockWriter {
    writer: Writer,
    last_ms: u64,
}

impl BlockWriter {
    pub(crate) fn push(&mut self, entry: &Stored<'_>) {
        let ms = entry.id.ms - std::mem::replace(&mut self.last_ms, entry.id.ms);
        self.writer.entry(StreamId { ms, ..entry.id });
        self.writer.text(&entry.bytes);
    }

    pub(crate) const fn len(&self) -> usize {
        self.writer.0.len()
    }

    pub(crate) fn finish(self) -> Vec<u8> {
        self.writer.0
    }
}

/// The entries of a block, such as a reply of LEDGER.ENTRIES. `None` if it is malformed.
#[must_use]
pub fn entries_in(block: &[u8]) -> Option<Vec<Stored<'_>>> {
    let (mut reader, mut entries) = (Reader(block), Vec::<Stored<'_>>::new());
    while !reader.0.is_empty() {
        let (mut id, last) = (reader.entry()?, entries.last().map(|it| it.id));
        id.ms = id.ms.checked_add(last.map_or(0, |it| it.ms))?;
        let bytes = reader.text().filter(|_| last < Some(id))?.into();
        entries.push(Stored { id, bytes });
    }
    Some(entries)
}
