//! Hashes: fields and values (`plain`), and field expiry times, or deadlines (`deadlines`).
//!
//! Only an existing field can have a deadline. A hash that never had one uses no memory for field
//! expiry.

mod deadlines;
mod plain;
mod unexpired;

use holdfast_formats::{Element, Listpack, ListpackRef};

use super::encodings::Encodings;
use crate::hashing::HashSeed;
use crate::keyspace::{Compact, CompactKind};
use crate::relocate::{Mover, Reallocate};
use deadlines::Deadlines;
use plain::{PlainHash, PlainRef};
pub(crate) use unexpired::UnexpiredFields;

/// A hash.
#[derive(Clone, Debug)]
pub struct HashValue(Inner);

#[derive(Clone, Debug)]
enum Inner {
    Plain(PlainHash),
    Expiring(Box<Expiring>),
}

/// A hash that has, or had, a field with a deadline.
#[derive(Clone, Debug)]
struct Expiring {
    plain: PlainHash,
    deadlines: Deadlines,
    /// The deadline under which the keyspace's expiry index lists the hash.
    noted_ms: Option<i64>,
}

/// The result of setting a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SetField {
    /// It is new.
    Added,
    /// It already existed, possibly with the same value.
    Replaced,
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

    /// Creates a hash from a listpack of distinct fields and their values. Converts it to a table
    /// if there are too many.
    pub fn from_listpack(block: Listpack, encodings: &Encodings) -> Self {
        Self(Inner::Plain(PlainHash::from_listpack(block, encodings)))
    }

    /// A borrowed view.
    #[inline]
    pub fn as_ref(&self) -> HashRef<'_> {
        let (plain, beside) = match &self.0 {
            Inner::Plain(plain) => (plain, None),
            Inner::Expiring(expiring) => (&expiring.plain, Some(&**expiring)),
        };
        HashRef {
            plain: plain.view(),
            beside,
        }
    }

    fn plain_mut(&mut self) -> &mut PlainHash {
        match &mut self.0 {
            Inner::Plain(plain) => plain,
            Inner::Expiring(expiring) => &mut expiring.plain,
        }
    }

    fn expiring_mut(&mut self) -> Option<&mut Expiring> {
        match &mut self.0 {
            Inner::Plain(_) => None,
            Inner::Expiring(expiring) => Some(expiring),
        }
    }

    /// Sets a field and clears its TTL.
    pub fn set(&mut self, name: &[u8], value: &[u8], encodings: &Encodings) -> SetField {
        if let Some(expiring) = self.expiring_mut() {
            expiring.deadlines.remove(name);
        }
        self.set_value(name, value, encodings)
    }

    /// Sets a field and keeps its TTL.
    pub fn set_value(&mut self, name: &[u8], value: &[u8], encodings: &Encodings) -> SetField {
        self.plain_mut().set(name, value, encodings)
    }

    /// Removes a field. Returns whether it existed.
    pub fn remove(&mut self, name: &[u8]) -> bool {
        if let Some(expiring) = self.expiring_mut() {
            expiring.deadlines.remove(name);
        }
        self.plain_mut().remove(name)
    }

    /// Sets or removes the deadline of a field. Returns whether the field is there.
    pub fn set_deadline(&mut self, name: &[u8], at_ms: Option<i64>, seed: HashSeed) -> bool {
        if !self.as_ref().contains(name) {
            return false;
        }
        match at_ms {
            Some(at_ms) => self.make_expiring(seed).deadlines.insert(name, at_ms),
            None => {
                if let Some(expiring) = self.expiring_mut() {
                    expiring.deadlines.remove(name);
                }
            }
        }
        true
    }

    /// Moves the fields into a table, however few they are.
    pub(crate) fn convert(&mut self, seed: HashSeed) {
        self.plain_mut().convert(seed);
    }

    /// Removes the TTLs of all fields.
    pub fn forget_deadlines(&mut self) {
        if let Inner::Expiring(expiring) = &mut self.0 {
            let plain = std::mem::replace(&mut expiring.plain, PlainHash::new());
            self.0 = Inner::Plain(plain);
        }
    }

    fn make_expiring(&mut self, seed: HashSeed) -> &mut Expiring {
        if let Inner::Plain(plain) = &mut self.0 {
            let plain = std::mem::replace(plain, PlainHash::new());
            self.0 = Inner::Expiring(Box::new(Expiring {
                plain,
                deadlines: Deadlines::new(seed),
                noted_ms: None,
            }));
        }
        self.expiring_mut().expect("it was just made so")
    }

    /// Removes up to `count_max` fields whose deadlines are at or before `now_ms`, the earliest
    /// first, and returns their names.
    pub fn take_due(&mut self, now_ms: i64, count_max: usize) -> Vec<Box<[u8]>> {
        let Some(expiring) = self.expiring_mut() else {
            return Vec::new();
        };
        let due: Vec<_> = std::iter::from_fn(|| expiring.deadlines.take_due(now_ms))
            .take(count_max)
            .collect();
        for name in &due {
            expiring.plain.remove(name);
        }
        due
    }

    /// Records the deadline under which the expiry index lists the hash.
    pub fn set_noted_ms(&mut self, noted_ms: Option<i64>) {
        if let Some(expiring) = self.expiring_mut() {
            expiring.noted_ms = noted_ms;
        }
    }

    /// Copies the parts that it shares with a clone.
    pub(crate) fn unshare(&mut self) {
        match &mut self.0 {
            Inner::Plain(plain) => plain.unshare(),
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

impl Compact for HashValue {
    const KIND: CompactKind = CompactKind::Hash;

    /// `None` if any field has, or had, a deadline.
    fn as_mere_block(&self) -> Option<ListpackRef<'_>> {
        match &self.0 {
            Inner::Plain(plain) => plain.view().as_listpack(),
            Inner::Expiring(_) => None,
        }
    }

    fn of_own_block(block: Listpack) -> Self {
        Self(Inner::Plain(PlainHash::of_own_block(block)))
    }
}

/// A borrowed view of a hash. A small hash may share an allocation with its key.
#[derive(Clone, Copy, Debug)]
pub struct HashRef<'a> {
    plain: PlainRef<'a>,
    beside: Option<&'a Expiring>,
}

impl<'a> HashRef<'a> {
    /// A view of a listpack of fields and values without TTLs.
    #[inline]
    pub(crate) const fn of_listpack(block: ListpackRef<'a>) -> Self {
        Self {
            plain: PlainRef::Listpack(block),
            beside: None,
        }
    }

    /// The listpack, if the hash uses that encoding.
    pub const fn as_listpack(self) -> Option<ListpackRef<'a>> {
        self.plain.as_listpack()
    }

    /// A copy that owns its contents.
    pub fn to_value(self) -> HashValue {
        HashValue(match self.beside {
            None => Inner::Plain(self.plain.to_plain()),
            Some(expiring) => Inner::Expiring(Box::new(expiring.clone())),
        })
    }

    /// A copy with the TTLs of its fields translated. `None` if that changes none.
    pub(crate) fn with_deadlines(self, translate: impl Fn(i64) -> i64) -> Option<HashValue> {
        let seed = self.beside?.deadlines.seed();
        let mut copy = None;
        for (name, at_ms) in self.deadlines() {
            let translated_ms = translate(at_ms);
            if translated_ms != at_ms {
                let copy = copy.get_or_insert_with(|| self.to_value());
                copy.set_deadline(name, Some(translated_ms), seed);
            }
        }
        copy
    }

    /// A read-only copy. It shares the deadline table and omits the index by time.
    pub fn to_captured(self) -> HashValue {
        let plain = self.plain.to_plain();
        HashValue(match self.beside {
            None => Inner::Plain(plain),
            Some(expiring) => Inner::Expiring(Box::new(Expiring {
                plain,
                deadlines: expiring.deadlines.to_captured(),
                noted_ms: None,
            })),
        })
    }

    /// Number of fields.
    pub fn len(self) -> usize {
        self.plain.len()
    }

    /// Whether there is no field.
    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    /// The value of a field.
    pub fn get(self, name: &[u8]) -> Option<Element<'a>> {
        self.plain.get(name)
    }

    /// Whether there is such a field.
    pub fn contains(self, name: &[u8]) -> bool {
        self.plain.contains(name)
    }

    /// All fields and values: in insertion order for a listpack, otherwise unordered.
    pub fn iter(self) -> impl Iterator<Item = (Element<'a>, Element<'a>)> {
        self.plain.iter()
    }

    /// Like [`Self::iter`], but slower, and in an order that is the same on every node.
    pub(crate) fn in_order(self) -> impl Iterator<Item = (Element<'a>, Element<'a>)> {
        self.plain.in_order()
    }

    /// Visits about `count` fields from a cursor; `None` once all have been visited. A packed hash
    /// is visited as a whole.
    pub fn scan(
        self,
        from: u64,
        count: usize,
        visit: &mut dyn FnMut(Element<'_>, Element<'_>),
    ) -> Option<u64> {
        self.plain.scan(from, count, visit)
    }

    /// A uniformly random field.
    pub fn random(self, random: &mut dyn FnMut() -> u64) -> Option<(Element<'a>, Element<'a>)> {
        self.plain.random(random)
    }

    /// The name that `OBJECT ENCODING` reports.
    pub fn encoding_name(self) -> &'static str {
        match self.beside {
            Some(_) if self.as_listpack().is_some() => "listpackex",
            _ => self.plain.encoding_name(),
        }
    }

    /// The heap size in bytes.
    pub fn allocated_bytes(self) -> usize {
        let beside = self.beside.map_or(0, |expiring| {
            size_of::<Expiring>() + expiring.deadlines.allocated_bytes()
        });
        self.plain.allocated_bytes() + beside
    }

    /// The number of allocations, as a measure of the cost of freeing it.
    pub fn weight(self) -> usize {
        let deadlines_count = self.beside.map_or(0, |it| it.deadlines.len());
        self.plain.weight() + deadlines_count
    }

    // ---- deadlines -----------------------------------------------------------------------------

    /// Whether any field has, or had, a deadline.
    pub fn is_expiring(self) -> bool {
        self.beside.is_some()
    }

    /// Whether any field has a deadline.
    pub fn has_deadlines(self) -> bool {
        self.beside.is_some_and(|it| it.deadlines.len() > 0)
    }

    /// Whether the expiry index lists the hash although no field has a deadline any longer.
    pub(crate) fn has_lost_deadlines(self) -> bool {
        self.noted_ms().is_some() && !self.has_deadlines()
    }

    /// When a field expires, in milliseconds since 1970.
    pub fn deadline(self, name: &[u8]) -> Option<i64> {
        self.beside?.deadlines.get(name)
    }

    /// The fields that expire, with their deadlines, in no particular order.
    pub fn deadlines(self) -> impl Iterator<Item = (&'a [u8], i64)> {
        self.beside.into_iter().flat_map(|it| it.deadlines.iter())
    }

    /// The earliest deadline of all fields.
    pub fn first_deadline(self) -> Option<i64> {
        self.beside?.deadlines.first()
    }

    /// Whether more than `count` fields have expired at `now_ms`.
    pub(crate) fn has_more_due_than(self, count: usize, now_ms: i64) -> bool {
        self.beside
            .is_some_and(|beside| beside.deadlines.are_more_due_than(count, now_ms))
    }

    /// Visits at least the names that [`HashValue::take_due`] would return.
    pub(crate) fn for_each_due(self, now_ms: i64, count_max: usize, visit: &mut dyn FnMut(&[u8])) {
        if let Some(beside) = self.beside {
            beside.deadlines.for_each_due(now_ms, count_max, visit);
        }
    }

    /// When the last field expires, if all of them do.
    pub fn final_deadline(self) -> Option<i64> {
        let deadlines = &self.beside?.deadlines;
        deadlines.last().filter(|_| deadlines.len() == self.len())
    }

    /// Whether every field has expired at `now_ms`.
    pub(crate) fn is_all_due(self, now_ms: i64) -> bool {
        self.final_deadline().is_some_and(|at_ms| at_ms <= now_ms)
    }

    /// The deadline under which the expiry index lists the hash. No field expires earlier.
    pub fn noted_ms(self) -> Option<i64> {
        self.beside?.noted_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value::Value;
    use crate::values::string::StringValue;

    #[test]
    fn a_hash_without_field_ttls_has_no_memory_overhead() {
        // A key holds a `Value`, which is as large as its largest type: a hash adds nothing to it.
        assert_eq!(size_of::<Value>(), size_of::<StringValue>());
        let encodings = Encodings::default();
        let (mut hash, mut plain) = (HashValue::new(), PlainHash::new());
        for number in 0..1000_u32 {
            hash.set(number.to_string().as_bytes(), b"value", &encodings);
            plain.set(number.to_string().as_bytes(), b"value", &encodings);
        }
        assert!(!hash.set_deadline(b"none", Some(1), encodings.seed));
        assert!(hash.set_deadline(b"7", None, encodings.seed));
        assert_eq!(
            hash.as_ref().allocated_bytes(),
            plain.view().allocated_bytes()
        );
    }

    #[test]
    fn setting_or_removing_a_field_clears_its_ttl() {
        let encodings = Encodings::default();
        let mut hash = HashValue::new();
        for name in [b"a", b"b", b"c"] {
            hash.set(name, b"1", &encodings);
            assert!(hash.set_deadline(name, Some(50), encodings.seed));
        }
        assert_eq!(hash.as_ref().encoding_name(), "listpackex");
        hash.set_value(b"a", b"2", &encodings);
        assert_eq!(hash.as_ref().deadline(b"a"), Some(50));
        hash.set(b"a", b"3", &encodings);
        assert!(hash.remove(b"b"));
        assert_eq!(
            hash.as_ref().deadlines().collect::<Vec<_>>(),
            [(&b"c"[..], 50)]
        );
        assert!(hash.take_due(49, 9).is_empty());
        assert_eq!(hash.take_due(50, 9), [Box::from(*b"c")]);
        assert_eq!(
            (hash.as_ref().len(), hash.as_ref().first_deadline()),
            (1, None)
        );
    }
}
