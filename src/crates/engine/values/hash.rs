//! Hashes: fields and values (`plain`), and field expiry times, or deadlines. A listpack has them in
//! an array (`timed`), a table in indexes of their own (see `values/ttls.rs`).
//!
//! Only an existing field can have a deadline. A hash that never had one uses no memory for field
//! expiry.

mod plain;
mod timed;
mod unexpired;

use holdfast_formats::{DecimalBuffer, Element, Listpack, ListpackRef};

use super::encodings::Encodings;
use super::ttls::{Deadlines, Expiring, Ttls};
use crate::hashing::HashSeed;
use crate::keyspace::{Compact, CompactBlock, CompactKind};
use crate::relocate::{Mover, Reallocate};
use plain::{PlainHash, PlainRef};
use timed::{Timed, TimedRef};
pub(crate) use unexpired::UnexpiredFields;

/// A hash.
#[derive(Clone, Debug)]
pub struct HashValue(Inner);

#[derive(Clone, Debug)]
enum Inner {
    Plain(PlainHash),
    /// A listpack that has, or had, a field with a deadline.
    Timed(Box<Timed>),
    Expiring(Box<TimedTable>),
}

/// A table that has, or had, a field with a deadline.
#[derive(Clone, Debug)]
struct TimedTable {
    plain: PlainHash,
    deadlines: Deadlines,
}

/// The result of setting a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SetField {
    /// It is new.
    Added,
    /// It already existed, possibly with the same value.
    Replaced,
}

/// What becomes of the TTL of a field that is set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ttl {
    Kept,
    Cleared,
    /// It expires at this time, in milliseconds since 1970.
    At(i64),
}

impl Default for HashValue {
    fn default() -> Self {
        Self::new()
    }
}

impl HashValue {
    /// A hash without fields.
    pub fn new() -> Self {
        Self(Inner::Plain(PlainHash::new()))
    }

    /// A hash for about `count` fields that arrive one by one. If they are many, it finds them by
    /// the index of a hash with TTLs. Call [`Self::forget_deadlines`] if none has come with a TTL.
    pub(crate) fn for_loading(count: usize) -> Self {
        match count {
            0..=timed::UNINDEXED_LEN_MAX => Self::new(),
            _ => Self(Inner::Timed(Box::new(Timed::new(Listpack::new())))),
        }
    }

    /// Creates a hash from a listpack of distinct fields and their values. Converts it to a table
    /// if there are too many.
    pub fn from_listpack(block: Listpack, encodings: &Encodings) -> Self {
        Self(Inner::Plain(PlainHash::from_listpack(block, encodings)))
    }

    /// A borrowed view.
    #[inline]
    pub fn as_ref(&self) -> HashRef<'_> {
        HashRef(match &self.0 {
            Inner::Plain(plain) => View::Plain(plain.view()),
            Inner::Timed(timed) => View::Timed(timed.view()),
            Inner::Expiring(expiring) => View::Expiring(expiring),
        })
    }

    /// Sets a field and clears its TTL.
    pub fn set(&mut self, name: &[u8], value: &[u8], encodings: &Encodings) -> SetField {
        self.set_with(name, value, Ttl::Cleared, encodings)
    }

    /// Sets a field and keeps its TTL.
    pub fn set_value(&mut self, name: &[u8], value: &[u8], encodings: &Encodings) -> SetField {
        self.set_with(name, value, Ttl::Kept, encodings)
    }

    /// Sets a field, and does to its TTL what `ttl` says.
    pub(crate) fn set_with(
        &mut self,
        name: &[u8],
        value: &[u8],
        ttl: Ttl,
        encodings: &Encodings,
    ) -> SetField {
        let done = match &mut self.0 {
            Inner::Plain(plain) => plain.set(name, value, encodings),
            Inner::Timed(timed) if plain::takes(timed.view().block(), name, value, encodings) => {
                let done = timed.set(name, value, ttl);
                if plain::has_too_many(timed.view().block(), encodings) {
                    self.convert(encodings.seed);
                }
                return done;
            }
            Inner::Timed(_) => {
                self.convert(encodings.seed);
                return self.set_with(name, value, ttl, encodings);
            }
            Inner::Expiring(expiring) => {
                if ttl == Ttl::Cleared {
                    expiring.deadlines.remove(name);
                }
                expiring.plain.set(name, value, encodings)
            }
        };
        if let Ttl::At(at_ms) = ttl {
            self.set_deadline(name, Some(at_ms), encodings.seed);
        }
        done
    }

    /// Removes a field. Returns whether it existed.
    pub fn remove(&mut self, name: &[u8]) -> bool {
        match &mut self.0 {
            Inner::Plain(plain) => plain.remove(name),
            Inner::Timed(timed) => timed.remove(name),
            Inner::Expiring(expiring) => {
                expiring.deadlines.remove(name);
                expiring.plain.remove(name)
            }
        }
    }

    /// Moves the fields into a table, however few they are.
    pub(crate) fn convert(&mut self, seed: HashSeed) {
        match &mut self.0 {
            Inner::Plain(plain) => plain.convert(seed),
            Inner::Timed(timed) => {
                let (mut deadlines, mut text) = (Deadlines::new(seed), DecimalBuffer::new());
                for (name, at_ms) in HashRef(View::Timed(timed.view())).deadlines() {
                    deadlines.insert(name.to_bytes(&mut text), at_ms);
                }
                deadlines.noted_ms = timed.view().ttls().noted_ms();
                let mut plain = timed.take_plain();
                plain.convert(seed);
                self.0 = Inner::Expiring(Box::new(TimedTable { plain, deadlines }));
            }
            Inner::Expiring(_) => {}
        }
    }

    /// Copies the parts that it shares with a clone.
    pub(crate) fn unshare(&mut self) {
        match &mut self.0 {
            Inner::Plain(plain) => plain.unshare(),
            Inner::Timed(_) => {}
            Inner::Expiring(expiring) => {
                expiring.plain.unshare();
                expiring.deadlines.unshare();
            }
        }
    }

    /// Offers its blocks for defragmentation.
    pub(crate) fn relocate(&mut self, mover: &mut Mover<'_>) {
        match &mut self.0 {
            Inner::Plain(plain) => plain.relocate(mover),
            Inner::Timed(timed) => {
                timed.offer(mover);
                timed.relocate(mover);
            }
            Inner::Expiring(expiring) => {
                expiring.offer(mover);
                expiring.plain.relocate(mover);
                if mover.within_value.is_none() {
                    expiring.deadlines.relocate(mover);
                }
            }
        }
    }
}

impl Expiring for HashValue {
    fn deadline_of(&self, name: &[u8]) -> Option<Option<i64>> {
        self.as_ref().get_timed(name).map(|(_, at_ms)| at_ms)
    }

    fn remove_element(&mut self, name: &[u8]) -> bool {
        self.remove(name)
    }

    fn set_deadline(&mut self, name: &[u8], at_ms: Option<i64>, seed: HashSeed) -> bool {
        if let Inner::Timed(timed) = &mut self.0 {
            return timed.set_deadline(name, at_ms);
        }
        if !self.as_ref().contains(name) {
            return false;
        }
        match (&mut self.0, at_ms) {
            (Inner::Plain(plain), Some(_)) => {
                self.0 = match plain.take_listpack() {
                    Some(block) => Inner::Timed(Box::new(Timed::new(block))),
                    None => Inner::Expiring(Box::new(TimedTable {
                        plain: std::mem::replace(plain, PlainHash::new()),
                        deadlines: Deadlines::new(seed),
                    })),
                };
                self.set_deadline(name, at_ms, seed);
            }
            (Inner::Expiring(expiring), Some(at_ms)) => expiring.deadlines.insert(name, at_ms),
            (Inner::Expiring(expiring), None) => _ = expiring.deadlines.remove(name),
            (Inner::Plain(_) | Inner::Timed(_), _) => {}
        }
        true
    }

    fn forget_deadlines(&mut self) {
        self.0 = Inner::Plain(match &mut self.0 {
            Inner::Plain(_) => return,
            Inner::Timed(timed) => timed.take_plain(),
            Inner::Expiring(expiring) => std::mem::replace(&mut expiring.plain, PlainHash::new()),
        });
    }

    fn take_due(&mut self, now_ms: i64, count_max: usize) -> Vec<Box<[u8]>> {
        match &mut self.0 {
            Inner::Plain(_) => Vec::new(),
            Inner::Timed(timed) => {
                let due = timed.view().due(now_ms, count_max);
                // Of fields with one deadline, the last leaves the fewest bytes to move.
                for name in due.iter().rev() {
                    timed.remove(name);
                }
                due
            }
            Inner::Expiring(expiring) => {
                let due = expiring.deadlines.take_due(now_ms, count_max);
                for name in &due {
                    expiring.plain.remove(name);
                }
                due
            }
        }
    }

    fn set_noted_ms(&mut self, noted_ms: Option<i64>) {
        match &mut self.0 {
            Inner::Plain(_) => {}
            Inner::Timed(timed) => timed.set_noted_ms(noted_ms),
            Inner::Expiring(expiring) => expiring.deadlines.noted_ms = noted_ms,
        }
    }
}

impl Compact for HashValue {
    fn as_mere_block(&self) -> Option<CompactBlock<'_>> {
        match &self.0 {
            Inner::Plain(plain) => {
                Some(CompactKind::Hash.with(plain.view().as_listpack()?.bytes()))
            }
            Inner::Timed(timed) => timed.as_mere_block(),
            Inner::Expiring(_) => None,
        }
    }

    fn copy_of(found: HashRef<'_>) -> Self {
        found.to_value()
    }
}

/// A borrowed view of a hash. A small hash may share an allocation with its key.
#[derive(Clone, Copy, Debug)]
pub struct HashRef<'a>(View<'a>);

#[derive(Clone, Copy, Debug)]
enum View<'a> {
    Plain(PlainRef<'a>),
    Timed(TimedRef<'a>),
    Expiring(&'a TimedTable),
}

impl<'a> HashRef<'a> {
    /// A view of a listpack of fields and values without TTLs.
    #[inline]
    pub(crate) const fn of_listpack(block: ListpackRef<'a>) -> Self {
        Self(View::Plain(PlainRef::Listpack(block)))
    }

    /// A view of the bytes of a [`CompactKind::TimedHash`].
    #[inline]
    pub(crate) const fn of_timed(bytes: &'a [u8]) -> Self {
        Self(View::Timed(TimedRef::Inline(bytes)))
    }

    #[inline]
    fn plain(self) -> PlainRef<'a> {
        match self.0 {
            View::Plain(plain) => plain,
            View::Timed(timed) => PlainRef::Listpack(timed.block()),
            View::Expiring(expiring) => expiring.plain.view(),
        }
    }

    /// The listpack of fields and values, if the hash uses that encoding.
    pub fn as_listpack(self) -> Option<ListpackRef<'a>> {
        self.plain().as_listpack()
    }

    /// A copy that owns its contents.
    pub fn to_value(self) -> HashValue {
        HashValue(match self.0 {
            View::Plain(plain) => Inner::Plain(plain.to_plain()),
            View::Timed(timed) => Inner::Timed(Box::new(timed.to_timed())),
            View::Expiring(expiring) => Inner::Expiring(Box::new(expiring.clone())),
        })
    }

    /// A read-only copy. It shares a table's deadlines and omits their index by time.
    pub fn to_captured(self) -> HashValue {
        let View::Expiring(expiring) = self.0 else {
            return self.to_value();
        };
        HashValue(Inner::Expiring(Box::new(TimedTable {
            plain: expiring.plain.clone(),
            deadlines: expiring.deadlines.to_captured(),
        })))
    }

    /// Number of fields.
    pub fn len(self) -> usize {
        self.plain().len()
    }

    /// Whether there is no field.
    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    /// The value of a field.
    pub fn get(self, name: &[u8]) -> Option<Element<'a>> {
        match self.0 {
            View::Timed(timed) => timed.get(name),
            _ => self.plain().get(name),
        }
    }

    /// Whether there is such a field.
    pub fn contains(self, name: &[u8]) -> bool {
        match self.0 {
            View::Timed(timed) => timed.get(name).is_some(),
            _ => self.plain().contains(name),
        }
    }

    /// All fields and values: in insertion order for a listpack, otherwise unordered.
    pub fn iter(self) -> impl Iterator<Item = (Element<'a>, Element<'a>)> {
        self.plain().iter()
    }

    /// Like [`Self::iter`], but slower, and in an order that is the same on every node.
    pub(crate) fn in_order(self) -> impl Iterator<Item = (Element<'a>, Element<'a>)> {
        self.plain().in_order()
    }

    /// Visits about `count` fields from a cursor; `None` once all have been visited. A packed hash
    /// is visited as a whole.
    pub fn scan(
        self,
        from: u64,
        count: usize,
        visit: &mut dyn FnMut(Element<'_>, Element<'_>),
    ) -> Option<u64> {
        self.plain().scan(from, count, visit)
    }

    /// Prefetches some fields, or the places that they would get.
    pub(crate) fn warm(self, names: &[&[u8]]) {
        self.plain().warm(names);
    }

    /// At least the fields that have changed since `earlier` was cloned from this hash. It skips the memory that they still share.
    pub(crate) fn not_shared_with(
        self,
        earlier: Self,
    ) -> Box<dyn Iterator<Item = (Element<'a>, Element<'a>)> + 'a> {
        self.plain().not_shared_with(earlier.plain())
    }

    /// A uniformly random field.
    pub fn random(self, random: &mut dyn FnMut() -> u64) -> Option<(Element<'a>, Element<'a>)> {
        let View::Timed(timed) = self.0 else {
            return self.plain().random(random);
        };
        timed.pair(usize::try_from(random().checked_rem(self.len() as u64)?).ok()?)
    }

    /// The name that `OBJECT ENCODING` reports.
    pub fn encoding_name(self) -> &'static str {
        match self.0 {
            View::Timed(_) => "listpackex",
            _ => self.plain().encoding_name(),
        }
    }

    /// The heap size in bytes.
    pub fn allocated_bytes(self) -> usize {
        let beside = match self.0 {
            View::Plain(_) => 0,
            View::Timed(timed) => timed.allocated_bytes(),
            View::Expiring(it) => size_of::<TimedTable>() + it.deadlines.allocated_bytes(),
        };
        self.plain().allocated_bytes() + beside
    }

    /// The number of allocations, as a measure of the cost of freeing it.
    pub fn weight(self) -> usize {
        self.plain().weight() + self.indexes().map_or(0, Deadlines::len)
    }

    // ---- deadlines -----------------------------------------------------------------------------

    /// The deadlines of a table.
    const fn indexes(self) -> Option<&'a Deadlines> {
        match self.0 {
            View::Plain(_) | View::Timed(_) => None,
            View::Expiring(expiring) => Some(&expiring.deadlines),
        }
    }

    /// The deadlines of its fields.
    #[inline]
    pub fn ttls(self) -> Ttls<'a> {
        match self.0 {
            View::Plain(_) => Ttls::default(),
            View::Timed(timed) => timed.ttls(),
            View::Expiring(expiring) => Ttls::of_table(&expiring.deadlines, self.len()),
        }
    }

    /// When a field expires, in milliseconds since 1970.
    pub fn deadline(self, name: &[u8]) -> Option<i64> {
        match self.0 {
            View::Timed(timed) => timed.get_timed(name)?.1,
            _ => self.indexes()?.get(name),
        }
    }

    /// The value and the deadline of a field.
    pub(crate) fn get_timed(self, name: &[u8]) -> Option<(Element<'a>, Option<i64>)> {
        match self.0 {
            View::Timed(timed) => timed.get_timed(name),
            _ => Some((self.plain().get(name)?, self.deadline(name))),
        }
    }

    /// Like [`Self::in_order`], with the deadline of each field.
    pub(crate) fn in_order_timed(
        self,
    ) -> impl Iterator<Item = (Element<'a>, Element<'a>, Option<i64>)> {
        let mut text = DecimalBuffer::new();
        self.in_order()
            .enumerate()
            .map(move |(nth, (name, value))| {
                let at_ms = match self.0 {
                    View::Timed(timed) => timed.deadline_of(nth),
                    _ => self.deadline(name.to_bytes(&mut text)),
                };
                (name, value, at_ms)
            })
    }

    /// The fields that expire, with their deadlines, in no particular order.
    pub fn deadlines(self) -> impl Iterator<Item = (Element<'a>, i64)> {
        let in_listpack = matches!(self.0, View::Timed(_)).then(|| self.in_order_timed());
        let in_table = self.indexes().into_iter().flat_map(Deadlines::iter);
        (in_listpack.into_iter().flatten())
            .filter_map(|(name, _, at_ms)| Some((name, at_ms?)))
            .chain(in_table.map(|(name, at_ms)| (Element::Text(name), at_ms)))
    }

    /// Visits at least the names that [`Expiring::take_due`] would return.
    pub(crate) fn for_each_due(self, now_ms: i64, count_max: usize, visit: &mut dyn FnMut(&[u8])) {
        match self.0 {
            View::Plain(_) => {}
            View::Timed(timed) => timed.due(now_ms, count_max).iter().for_each(|it| visit(it)),
            View::Expiring(it) => it.deadlines.for_each_due(now_ms, count_max, visit),
        }
    }
}

#[cfg(test)]
mod tests;
