//! `Piece`: some items of a large collection, on their way to the snapshot writer. The pieces of a
//! key follow each other without a gap, and become one RDB value.

use std::io::{self, Write};
use std::ops::Range;
use std::sync::Arc;

use holdfast_formats::rdb::RdbWriter;

use super::large::Cloned;
use crate::digest;
use crate::digest::streamed::{Digests, ItemSums};
use crate::keyspace::{DatabaseIndex, Usage};
use crate::saved::{Beyond, DeadlineChunk};
use crate::values::unordered::{Item, Kind, Visitor};

/// A part of a captured hash, set or sorted set.
#[derive(Debug)]
pub struct Piece {
    pub(super) head: Arc<Head>,
    pub(super) contents: Contents,
    /// Whether every item has now come once.
    pub(super) ends_pass: bool,
}

/// A key without its items.
#[derive(Debug)]
pub(super) struct Head {
    pub(super) database: DatabaseIndex,
    pub(super) key: Box<[u8]>,
    pub(super) expires_at_ms: Option<i64>,
    pub(super) usage: Usage,
    pub(super) kind: Kind,
    pub(super) len: usize,
    pub(super) has_deadlines: bool,
}

#[derive(Debug)]
pub(super) enum Contents {
    Items(Items),
    /// All items from this position on.
    Rest(Arc<Cloned>, u64),
}

/// Copies of items, in one buffer.
#[derive(Debug, Default)]
pub(super) struct Items {
    texts: Vec<u8>,
    items: Vec<Item<Range<usize>>>,
}

impl Piece {
    /// The database of its key.
    #[must_use]
    pub fn database(&self) -> DatabaseIndex {
        self.head.database
    }

    /// The name of its key.
    #[must_use]
    pub fn key(&self) -> &[u8] {
        &self.head.key
    }

    /// The feature of the value that Redis 7.0 does not support, if any.
    #[must_use]
    pub fn beyond_stock(&self) -> Option<Beyond> {
        self.head.has_deadlines.then_some(match self.head.kind {
            Kind::Set => Beyond::MemberDeadlines,
            _ => Beyond::FieldDeadlines,
        })
    }

    /// Whether its key is blessed.
    #[must_use]
    pub fn is_blessed(&self) -> bool {
        self.head.usage.is_blessed
    }

    /// The approximate memory held, including what is shared.
    #[must_use]
    pub fn bytes(&self) -> usize {
        match &self.contents {
            Contents::Items(Items { texts, items }) => {
                texts.capacity() + items.capacity() * size_of::<Item<Range<usize>>>()
            }
            Contents::Rest(cloned, _) => cloned.bytes,
        }
    }

    /// Writes the key that starts with this piece, and returns its digests. Each piece is freed
    /// before `next` is asked for another.
    ///
    /// # Errors
    /// Writing or `next` fails, or the pieces do not add up to the collection's length.
    pub fn write_key<W: Write>(
        mut self,
        writer: &mut RdbWriter<W>,
        next: &mut dyn FnMut() -> io::Result<Self>,
    ) -> io::Result<Digests> {
        let head = Arc::clone(&self.head);
        if head.has_deadlines {
            let mut chunk = DeadlineChunk::default();
            self.write_pass(next, |mut item| match item.take_deadline() {
                Some(at_ms) => chunk.add(item.name(), at_ms, writer),
                None => Ok(()),
            })?;
            chunk.flush(writer)?;
            self = next()?;
        }
        let attributes = head.usage.attributes(head.expires_at_ms);
        let mut writer = writer.key(&head.key, attributes)?;
        match head.kind {
            Kind::Hash => writer.hash_pairs(head.len)?,
            Kind::Set => writer.set_members(head.len)?,
            Kind::SortedSet => writer.zset_pairs(head.len)?,
        }
        let mut sums = ItemSums::new(head.kind);
        self.write_pass(next, |item| {
            sums.add(item);
            match item {
                Item::Field(name, value, _) => writer.pair(name, value),
                Item::Member(name, _) => writer.member(name),
                Item::Scored(name, score) => writer.scored(name, score),
            }
        })?;
        writer.finish();
        let of_key = |value| digest::of_key(head.database, &head.key, head.expires_at_ms, value);
        Ok(sums.finish().map(of_key))
    }

    fn write_pass(
        mut self,
        next: &mut dyn FnMut() -> io::Result<Self>,
        mut write: impl FnMut(Item<&[u8]>) -> io::Result<()>,
    ) -> io::Result<()> {
        let (len, mut count) = (self.head.len, 0);
        loop {
            let mut written = Ok(());
            self.for_each(&mut |item| {
                count += 1;
                if written.is_ok() && count <= len {
                    written = write(item);
                }
            });
            written?;
            if self.ends_pass {
                break;
            }
            drop(self);
            self = next()?;
        }
        let text =
            || format!("captured {count} of {len} elements: this is a bug, please report it");
        (count == len).ok_or_else(|| io::Error::other(text()))
    }

    pub(crate) fn for_each(&self, visit: Visitor<'_>) {
        match &self.contents {
            Contents::Items(Items { texts, items }) => {
                for item in items {
                    visit(item.map(|range| &texts[range.clone()]));
                }
            }
            Contents::Rest(cloned, from) => cloned.for_each(*from, visit),
        }
    }
}

impl Items {
    pub(super) fn push(&mut self, item: Item<&[u8]>) {
        self.items.push(item.map(|text| {
            self.texts.extend_from_slice(text);
            self.texts.len() - text.len()..self.texts.len()
        }));
    }

    pub(super) fn retain(&mut self, is_kept: impl Fn(&[u8]) -> bool) {
        self.items
            .retain(|item| is_kept(&self.texts[item.name().clone()]));
    }
}
