//! The digest of as much of a database as a work budget allows, for the consistency check.
//!
//! Keys are ordered by SCAN position, and the elements of a value by a *path* of numbers. Neither
//! the order nor the work depends on encodings, so equal nodes stop at the same place. Logs hold
//! these digests: any change here, even of a constant, is a change of format.

use holdfast_formats::rdb::StreamId;
use smallvec::SmallVec;

use super::{
    Digest, Hash, feed_group_head, feed_item, feed_json, feed_pending, feed_series_head,
    feed_stream_entry, feed_stream_ids,
};
use crate::hashing::HashSeed;
use crate::keyspace::{DatabaseIndex, Entry, Keyspace, scan_position};
use crate::table::position_of;
use crate::value::ValueRef;
use crate::values::bloom::BloomFilter;
use crate::values::direction::Direction;
use crate::values::json::Node;
use crate::values::stream::{Idempotence, StreamValue};
use crate::values::string::IntegerText;
use crate::values::time_series::TimeSeries;
use crate::values::unordered::{Item, Unordered};

/// The work of a key or an element, beside one unit for each byte of its texts.
const ELEMENT_WORK: usize = 48;
/// The size of a string's elements, and the most that one round hashes of any other text.
const WINDOW_BYTES: usize = 64 << 10;
/// How many keys or items are put in order at a time. The result does not depend on it.
const SCAN_COUNT: usize = 1024;

/// The first number in the paths of a stream.
const ENTRIES: u64 = 0;
const GROUPS: u64 = 1;
const PRODUCERS: u64 = 2;

pub(crate) type Path = SmallVec<u64, 5>;

/// A place in a database.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Place {
    pub(crate) position: u64,
    /// Within the key at that position.
    pub(crate) path: Path,
}

/// What one step covers.
#[derive(Clone, Debug)]
pub(crate) struct Range {
    pub(crate) start: Place,
    pub(crate) work: usize,
    /// Counts the passes over the keyspace.
    pub(crate) round: u64,
}

/// The digest of a range, and the start of the next one unless the database has ended.
pub(crate) fn of_range(
    keyspace: &Keyspace,
    database: DatabaseIndex,
    range: &Range,
) -> (Digest, Option<Place>) {
    let (mut sum, mut end) = (Digest::default(), None::<Place>);
    // Keys at the same position come in any order, so each of them gets the same budget.
    let (mut work_left, mut budget, mut last_position) = (range.work, range.work, None);
    let mut next = Some(range.start.position);
    while let Some(from) = next.filter(|_| end.is_none()) {
        next = keyspace.scan(database, from, SCAN_COUNT, &mut |entry| {
            let position = scan_position(keyspace.key(entry.key()).place);
            if last_position != Some(position) {
                if work_left == 0 {
                    end.get_or_insert(Place {
                        position,
                        path: Path::new(),
                    });
                    return;
                }
                (last_position, budget) = (Some(position), work_left);
            }
            let mut walk = Walk {
                start: if position == range.start.position {
                    &range.start.path
                } else {
                    &[]
                },
                seed: keyspace.encodings.seed,
                round: range.round,
                work_left: budget,
                ..Walk::default()
            };
            sum = sum.plus(walk.key(entry));
            work_left = work_left.min(walk.work_left);
            let stop = walk.end.map(|path| Place { position, path });
            end = end.take().into_iter().chain(stop).min();
        });
    }
    (sum, end)
}

/// The part of a text that this round hashes.
pub(super) fn window(text: &[u8], round: u64) -> &[u8] {
    let mut windows = text.chunks(WINDOW_BYTES);
    let number = round.checked_rem(windows.len() as u64).unwrap_or(0);
    windows.nth(number as usize).unwrap_or_default()
}

/// Sums up the elements of one value from `start` on. It takes at least one, and never stops between
/// two with the same path. Its methods return `None` once it has stopped.
#[derive(Default)]
struct Walk<'r> {
    start: &'r [u64],
    seed: HashSeed,
    round: u64,
    work_left: usize,
    sum: Digest,
    last: Option<Path>,
    /// The first path that the budget has not reached.
    end: Option<Path>,
}

impl Walk<'_> {
    fn key(&mut self, entry: &Entry) -> Digest {
        self.value(entry.value());
        let (digest, work) = self.measure(&[], |hash| {
            hash.bytes(entry.key());
            hash.bytes(entry.value().type_name().as_bytes());
            hash.number(entry.expires_at_ms().unwrap_or(i64::MIN).cast_unsigned());
            hash.digest(self.sum);
        });
        self.work_left = self.work_left.saturating_sub(work);
        digest
    }

    fn value(&mut self, value: ValueRef<'_>) -> Option<()> {
        match value {
            ValueRef::String(string) => {
                let mut text = IntegerText::default();
                self.sequence(
                    &[],
                    string.bytes(&mut text).chunks(WINDOW_BYTES),
                    Hash::bytes,
                )
            }
            ValueRef::List(list) => {
                let first = self.first_index(&[]).min(list.len());
                (first as u64..)
                    .zip(list.range(first..list.len(), Direction::Forward))
                    .try_for_each(|(at, element)| self.add(&[at], |hash| hash.element(element)))
            }
            ValueRef::Set(set) => self.unordered(Unordered::Set(set)),
            ValueRef::Hash(hash) => self.unordered(Unordered::Hash(hash)),
            ValueRef::SortedSet(set) => self.unordered(Unordered::SortedSet(set)),
            ValueRef::Stream(stream) => self.stream(stream),
            ValueRef::Bloom(filter) => self.bloom(filter),
            ValueRef::TimeSeries(series) => self.time_series(series),
            ValueRef::Json(document) => self.json(&mut Path::new(), b"", &document.root()),
        }
    }

    fn unordered(&mut self, items: Unordered<'_>) -> Option<()> {
        let seed = self.seed;
        let path_of = |item: Item<&[u8]>| [position_of(seed.hash(item.name()))];
        if items.is_packed() {
            let mut all = Vec::with_capacity(items.len());
            items.for_each(&mut |item| {
                let path = path_of(item);
                all.push((path, self.measure(&path, |hash| feed_item(hash, item))));
            });
            all.sort_unstable_by_key(|(path, _)| *path);
            return all
                .into_iter()
                .try_for_each(|(path, measured)| self.offer(&path, |_| measured));
        }
        let mut next = Some(self.first(&[]));
        while let Some([from]) = next.filter(|_| self.end.is_none()) {
            let scanned = items.scan(from, SCAN_COUNT, &mut |item| {
                self.add(&path_of(item), |hash| feed_item(hash, item));
            });
            next = scanned.map(|position| [position]);
        }
        self.end.is_none().then_some(())
    }

    /// Goes from new ids to old ones, because it might never catch up with a busy stream.
    fn stream(&mut self, stream: &StreamValue) -> Option<()> {
        let id_at = |[ms, sequence]: [u64; 2]| StreamId {
            ms: !ms,
            sequence: !sequence,
        };
        self.add(&[], |hash| {
            feed_stream_ids(hash, stream);
            hash.number(stream.len());
        })?;
        for entry in stream.range(
            StreamId::MIN,
            id_at(self.first(&[ENTRIES])),
            Direction::Backward,
        ) {
            self.add(&[ENTRIES, !entry.id.ms, !entry.id.sequence], |hash| {
                feed_stream_entry(hash, &entry);
            })?;
        }
        for (at, (name, group)) in (0..).zip(stream.groups()).skip(self.first_index(&[GROUPS])) {
            self.add(&[GROUPS, at], |hash| feed_group_head(hash, name, group))?;
            self.sequence(&[GROUPS, at, 0], group.consumers(), |hash, it| {
                hash.bytes(&it.name);
            })?;
            for (id, pending) in group.pending_back_from(id_at(self.first(&[GROUPS, at, 1]))) {
                self.add(&[GROUPS, at, 1, !id.ms, !id.sequence], |hash| {
                    feed_pending(hash, group, id, pending);
                })?;
            }
        }
        let state = stream.idempotence().filter(|state| !state.is_default());
        state.map_or(Some(()), |state| self.producers(state))
    }

    fn producers(&mut self, state: &Idempotence) -> Option<()> {
        self.add(&[PRODUCERS], |hash| {
            hash.number(state.window().duration_seconds);
            hash.number(state.window().ids_max);
            hash.number(state.added_count);
            hash.number(state.duplicates_count);
        })?;
        for (at, (name, ids)) in (0..)
            .zip(state.producers())
            .skip(self.first_index(&[PRODUCERS]))
        {
            self.add(&[PRODUCERS, at], |hash| hash.bytes(name))?;
            self.sequence(&[PRODUCERS, at], ids, |hash, (id, entry)| {
                hash.bytes(id);
                hash.id(entry);
            })?;
        }
        Some(())
    }

    fn bloom(&mut self, filter: &BloomFilter) -> Option<()> {
        for (at, (shape, len, pages)) in (0..).zip(filter.parts()) {
            self.add(&[at], |hash| {
                hash.number(shape.capacity);
                hash.number(shape.error_rate.to_bits());
                hash.number(len);
            })?;
            self.sequence(&[at], pages, Hash::bytes)?;
        }
        Some(())
    }

    /// Goes backwards like [`Self::stream`], and leaves out what the retention hides.
    fn time_series(&mut self, series: &TimeSeries) -> Option<()> {
        self.add(&[], |hash| feed_series_head(hash, series))?;
        let [first] = self.first(&[]);
        let mut samples = series.range_backwards(series.retained_from(), !first);
        samples.try_for_each(|it| self.add(&[!it.ms], |hash| hash.number(it.value.to_bits())))
    }

    fn json(&mut self, path: &mut Path, name: &[u8], node: &Node) -> Option<()> {
        self.add(path, |hash| {
            hash.bytes(name);
            match node {
                Node::Array(_) | Node::Object(_) => hash.bytes(node.type_name().as_bytes()),
                scalar => feed_json(hash, scalar),
            }
        })?;
        let first = self.first_index(path);
        let mut child = |at: usize, name: &[u8], node: &Node| {
            path.push(at as u64);
            self.json(path, name, node)?;
            path.pop().map(drop)
        };
        match node {
            Node::Array(array) => {
                let mut elements = array.iter().enumerate().skip(first);
                elements.try_for_each(|(at, node)| child(at, b"", node))
            }
            Node::Object(object) => {
                let mut members = object.iter().enumerate().skip(first);
                members.try_for_each(|(at, (name, node))| child(at, name.as_bytes(), node))
            }
            _ => Some(()),
        }
    }

    /// Adds elements whose paths are `parent` and their index.
    fn sequence<T>(
        &mut self,
        parent: &[u64],
        elements: impl Iterator<Item = T>,
        feed: impl Fn(&mut Hash, T),
    ) -> Option<()> {
        for (at, element) in elements.enumerate().skip(self.first_index(parent)) {
            let path: Path = parent.iter().copied().chain([at as u64]).collect();
            self.add(&path, |hash| feed(hash, element))?;
        }
        Some(())
    }

    /// The numbers after `parent` in the first path below it that has to be visited.
    fn first<const N: usize>(&self, parent: &[u64]) -> [u64; N] {
        match self.start.strip_prefix(parent) {
            Some(rest) => std::array::from_fn(|at| rest.get(at).copied().unwrap_or(0)),
            None if parent < self.start => [u64::MAX; N],
            None => [0; N],
        }
    }

    fn first_index(&self, parent: &[u64]) -> usize {
        let [index] = self.first(parent);
        usize::try_from(index).unwrap_or(usize::MAX)
    }

    fn add(&mut self, path: &[u64], feed: impl FnOnce(&mut Hash)) -> Option<()> {
        self.offer(path, |walk| walk.measure(path, feed))
    }

    fn offer(
        &mut self,
        path: &[u64],
        measure: impl FnOnce(&Self) -> (Digest, usize),
    ) -> Option<()> {
        if self.work_left == 0 && self.last.as_deref() != Some(path) {
            self.end.get_or_insert_with(|| path.into());
            return None;
        }
        if path >= self.start {
            let (digest, work) = measure(self);
            self.sum = self.sum.plus(digest);
            self.work_left = self.work_left.saturating_sub(work);
            self.last = Some(path.into());
        }
        Some(())
    }

    /// The digest and the work of one element.
    fn measure(&self, path: &[u64], feed: impl FnOnce(&mut Hash)) -> (Digest, usize) {
        let mut hash = Hash {
            round: Some(self.round),
            ..Hash::new()
        };
        hash.number(path.len() as u64);
        path.iter().for_each(|&number| hash.number(number));
        feed(&mut hash);
        (hash.finish(), ELEMENT_WORK + hash.text_bytes)
    }
}
