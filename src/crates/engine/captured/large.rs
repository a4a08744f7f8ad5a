//! `LargeKey`: captures a large hash, set or sorted set piece by piece, from the live value.
//!
//! Sharing its segments would not do, because a few random writes per segment copy all of them.
//! Here a write keeps only the before-image of each item that it names. The value at the start of
//! the capture is the live one with these images in place of its items. Before any other change,
//! such as DEL or RENAME, the live value is replaced by a copy-on-write clone.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::CapturedValue;
use super::piece::{Contents, Head, Items, Piece};
use crate::hashing::HashSeed;
use crate::keyspace::{DatabaseIndex, Entry, Keyspace, Part};
use crate::table::position_of;
use crate::value::ValueRef;
use crate::values::unordered::{Item, Unordered, Visitor};

/// A piece has about this many bytes, and at most this many items.
const PIECE_BYTES: usize = 256 << 10;
const PIECE_LEN_MAX: usize = 1024;
/// What a before-image takes beside its texts, in a B-tree whose nodes are two thirds full.
const IMAGE_BYTES: usize = size_of::<(Place, Image)>() * 3 / 2;

const LIVE: &str = "the value is cloned before its key is removed or replaced";

/// The SCAN position and the name of an item.
type Place = (u64, Box<[u8]>);
/// `None` for an item that did not exist.
type Image = Option<Item<Box<[u8]>>>;

/// A collection that has not been captured completely.
#[derive(Debug)]
pub(crate) struct LargeKey {
    head: Arc<Head>,
    piece_len: usize,
    /// Field TTLs precede the key in a file, so they take a pass of their own.
    passes_left: u8,
    /// The position at which this pass continues.
    next: u64,
    images: Images,
    /// Beyond this, a clone bounds the memory better than further images.
    images_bytes_max: usize,
    cloned: Option<Arc<Cloned>>,
}

#[derive(Debug, Default)]
struct Images {
    by_place: BTreeMap<Place, Image>,
    seed: HashSeed,
    bytes: usize,
}

/// The live value and its before-images, as of the moment of the clone.
#[derive(Debug)]
pub(super) struct Cloned {
    value: CapturedValue,
    images: Images,
    pub(super) bytes: usize,
}

impl LargeKey {
    /// `None` unless the value is a table of at least `len_min` items.
    pub(crate) fn of(
        keyspace: &Keyspace,
        database: DatabaseIndex,
        entry: &Entry,
        len_min: usize,
    ) -> Option<Self> {
        let items =
            Unordered::of(entry.value()).filter(|it| !it.is_packed() && it.len() >= len_min)?;
        let has_deadlines = items.ttls().any();
        let bytes = entry.allocated_bytes();
        let item_bytes = bytes.div_ceil(items.len().max(1));
        Some(Self {
            head: Arc::new(Head {
                database,
                key: entry.key().into(),
                expires_at_ms: entry.expires_at_ms(),
                usage: keyspace.access.usage(entry),
                kind: items.kind(),
                len: items.len(),
                has_deadlines,
            }),
            piece_len: (PIECE_BYTES / item_bytes)
                .min(len_min)
                .clamp(1, PIECE_LEN_MAX),
            passes_left: 1 + u8::from(has_deadlines),
            next: 0,
            images: Images {
                seed: keyspace.encodings.seed,
                ..Images::default()
            },
            images_bytes_max: (bytes / 2).max(PIECE_BYTES),
            cloned: None,
        })
    }

    /// For a reader that takes each field together with its TTL.
    pub(crate) const fn in_one_pass(mut self) -> Self {
        self.passes_left = 1;
        self
    }

    /// The memory that it holds, including what a clone shares.
    pub(crate) fn bytes(&self) -> usize {
        self.cloned
            .as_ref()
            .map_or(self.images.bytes, |cloned| cloned.bytes)
    }

    pub(crate) const fn is_complete(&self) -> bool {
        self.passes_left == 0
    }

    /// Keeps what a change of the `live` entry is about to overwrite.
    pub(crate) fn before_change(&mut self, live: Option<&Entry>, part: &mut Part<'_, '_>) {
        if self.cloned.is_some() {
            return;
        }
        let value = live.expect(LIVE).value();
        if self.images.bytes > self.images_bytes_max {
            return self.clone_value(value);
        }
        let items = Unordered::of(value).expect(LIVE);
        let needed_from = if self.passes_left == 1 { self.next } else { 0 };
        let keep = |name: &[u8]| self.images.keep(items, name, needed_from);
        if part.for_each_name(items, keep).is_none() {
            self.clone_value(value);
        }
    }

    fn clone_value(&mut self, value: ValueRef<'_>) {
        self.cloned = Some(Arc::new(Cloned {
            bytes: self.images.bytes + value.allocated_bytes(),
            value: CapturedValue::shared(value),
            images: std::mem::take(&mut self.images),
        }));
    }

    /// Captures the next piece. `live` is what the key holds now.
    pub(crate) fn next_piece(&mut self, live: Option<&Entry>) -> Piece {
        let (contents, next) = match &self.cloned {
            Some(cloned) => (Contents::Rest(Arc::clone(cloned), self.next), None),
            None => {
                let live = live.and_then(|entry| Unordered::of(entry.value()));
                let (items, next) = self.copy_range(live.expect(LIVE));
                (Contents::Items(items), next)
            }
        };
        if self.passes_left == 1 {
            self.images.forget_before(next.unwrap_or(u64::MAX));
        }
        self.next = next.unwrap_or(0);
        self.passes_left -= u8::from(next.is_none());
        Piece {
            head: Arc::clone(&self.head),
            contents,
            ends_pass: next.is_none(),
        }
    }

    /// Copies the next range of positions, and returns where it ends.
    fn copy_range(&self, live: Unordered<'_>) -> (Items, Option<u64>) {
        let mut items = Items::default();
        let scanned = live.scan(self.next, self.piece_len, &mut |item| items.push(item));
        // After many removals, the images outnumber the live items.
        let crowded = self.images.range(self.next, scanned).nth(self.piece_len);
        let crowded = crowded.map(|((position, _), _)| position + 1);
        let end = crowded.or(scanned);
        let images = || self.images.range(self.next, end);
        let changed: BTreeSet<&[u8]> = images().map(|((_, name), _)| &**name).collect();
        items.retain(|name| {
            !changed.contains(name) && crowded.is_none_or(|end| self.images.position(name) < end)
        });
        self.images
            .for_each(self.next, end, &mut |item| items.push(item));
        (items, end)
    }
}

impl Cloned {
    /// Visits the captured items at the position `from` and beyond, in no order.
    pub(super) fn for_each(&self, from: u64, visit: Visitor<'_>) {
        self.value.for_each_item(&mut |item| {
            let position = self.images.position(item.name());
            let mut images = self.images.range(position, Some(position + 1));
            if position >= from && !images.any(|((_, name), _)| **name == **item.name()) {
                visit(item);
            }
        });
        self.images.for_each(from, None, visit);
    }
}

impl Images {
    fn position(&self, name: &[u8]) -> u64 {
        position_of(self.seed.hash(name))
    }

    fn keep(&mut self, live: Unordered<'_>, name: &[u8], needed_from: u64) {
        let position = self.position(name);
        if position >= needed_from {
            self.by_place
                .entry((position, name.into()))
                .or_insert_with(|| {
                    let image = live.get(name);
                    self.bytes += image_bytes(name, &image);
                    image
                });
        }
    }

    fn range(&self, from: u64, end: Option<u64>) -> impl Iterator<Item = (&Place, &Image)> {
        self.by_place
            .range((from, Box::default())..(end.unwrap_or(u64::MAX), Box::default()))
    }

    fn for_each(&self, from: u64, end: Option<u64>, visit: Visitor<'_>) {
        for item in self
            .range(from, end)
            .filter_map(|(_, image)| image.as_ref())
        {
            visit(item.map(|text| &**text));
        }
    }

    fn forget_before(&mut self, end: u64) {
        while let Some(first) = self.by_place.first_entry().filter(|it| it.key().0 < end) {
            let ((_, name), image) = first.remove_entry();
            self.bytes -= image_bytes(&name, &image);
        }
    }
}

fn image_bytes(name: &[u8], image: &Image) -> usize {
    IMAGE_BYTES + name.len() + image.as_ref().map_or(0, Item::bytes)
}
