//! Fields with their values: one listpack of field, value, field, value … while small, a table after
//! that. `values/hash.rs` adds the deadlines of those that have one.

use holdfast_formats::{DecimalBuffer, Element, Listpack, ListpackRef, Position};
use smallvec::SmallVec;

use super::SetField;
use crate::hashing::HashSeed;
use crate::packed::Packed;
use crate::relocate::{Mover, Reallocate};
use crate::table::SharedTable;
use crate::values::encodings::Encodings;

/// The fields and values of a hash, without TTLs.
#[derive(Clone, Debug)]
pub(super) struct PlainHash(Inner);

#[derive(Clone, Debug)]
enum Inner {
    Listpack(Listpack),
    Table(Box<Fields>),
}

/// Fields in a table.
#[derive(Clone, Debug)]
pub(super) struct Fields {
    table: SharedTable<Field>,
    seed: HashSeed,
    /// Bytes of the fields' own allocations.
    bytes: usize,
}

/// A field and its value in one allocation; the header is the field's length.
type Field = Packed<u32>;

fn new_field(name: &[u8], value: &[u8]) -> Field {
    let length = u32::try_from(name.len()).expect("arguments are bounded by proto-max-bulk-len");
    Packed::new(length, &[name, value])
}

fn split(field: &Field) -> (&[u8], &[u8]) {
    field.bytes().split_at(*field.header() as usize)
}

impl Fields {
    fn new(seed: HashSeed) -> Self {
        Self {
            table: SharedTable::new(),
            seed,
            bytes: 0,
        }
    }

    fn get(&self, name: &[u8]) -> Option<&[u8]> {
        let found = self
            .table
            .get(self.seed.hash(name), |field| split(field).0 == name)?;
        Some(split(found).1)
    }

    fn set(&mut self, name: &[u8], value: &[u8]) -> SetField {
        let hash = self.seed.hash(name);
        if let Some(known) = self.table.get_mut(hash, |known| split(known).0 == name) {
            // In place: most values are replaced by others of about their length.
            self.bytes -= known.allocated_bytes();
            known.replace_tail(name.len(), &[value]);
            self.bytes += known.allocated_bytes();
            return SetField::Replaced;
        }
        let field = new_field(name, value);
        self.bytes += field.allocated_bytes();
        let seed = self.seed;
        let rehash = |field: &Field| seed.hash(split(field).0);
        self.table
            .insert_paced(hash, field, 0, Packed::warm, rehash);
        SetField::Added
    }

    fn remove(&mut self, name: &[u8]) -> bool {
        let seed = self.seed;
        let rehash = |field: &Field| seed.hash(split(field).0);
        let removed = self
            .table
            .remove(seed.hash(name), |field| split(field).0 == name, rehash);
        if let Some(field) = &removed {
            self.bytes -= field.allocated_bytes();
        }
        removed.is_some()
    }
}

impl PlainHash {
    pub(super) fn new() -> Self {
        Self(Inner::Listpack(Listpack::new()))
    }

    /// Wraps a listpack that came from a hash, without checks.
    pub(super) const fn of_own_block(block: Listpack) -> Self {
        Self(Inner::Listpack(block))
    }

    /// Creates a hash from a listpack of distinct fields and their values. Converts it to a table
    /// if there are too many. As in Redis, values over the length threshold do not convert it.
    pub(super) fn from_listpack(block: Listpack, encodings: &Encodings) -> Self {
        let fits = !has_too_many(block.view(), encodings);
        let mut hash = Self(Inner::Listpack(block));
        if !fits {
            hash.convert(encodings.seed);
        }
        hash
    }

    /// Takes the listpack, if the hash uses that encoding, and leaves an empty one.
    pub(super) fn take_listpack(&mut self) -> Option<Listpack> {
        match &mut self.0 {
            Inner::Listpack(block) => Some(std::mem::take(block)),
            Inner::Table(_) => None,
        }
    }

    #[inline]
    pub(super) fn view(&self) -> PlainRef<'_> {
        match &self.0 {
            Inner::Listpack(block) => PlainRef::Listpack(block.view()),
            Inner::Table(fields) => PlainRef::Table(fields),
        }
    }

    pub(super) fn set(&mut self, name: &[u8], value: &[u8], encodings: &Encodings) -> SetField {
        if matches!(&self.0, Inner::Listpack(block) if !takes(block.view(), name, value, encodings))
        {
            self.convert(encodings.seed);
        }
        match &mut self.0 {
            Inner::Listpack(block) => {
                let done = if let Some(at) = value_position(block.view(), name) {
                    block.replace(at, value);
                    SetField::Replaced
                } else {
                    block.append_pair(name, value);
                    SetField::Added
                };
                if has_too_many(block.view(), encodings) {
                    self.convert(encodings.seed);
                }
                done
            }
            Inner::Table(fields) => fields.set(name, value),
        }
    }

    pub(super) fn convert(&mut self, seed: HashSeed) {
        let mut fields = Fields::new(seed);
        let (mut name_text, mut value_text) = (DecimalBuffer::new(), DecimalBuffer::new());
        for (name, value) in self.view().iter() {
            fields.set(
                name.to_bytes(&mut name_text),
                value.to_bytes(&mut value_text),
            );
        }
        self.0 = Inner::Table(Box::new(fields));
    }

    /// Removes a field. Returns whether it existed.
    pub(super) fn remove(&mut self, name: &[u8]) -> bool {
        match &mut self.0 {
            Inner::Listpack(block) => {
                let Some(at) = block.find(name, 1) else {
                    return false;
                };
                block.remove_at(at, 2);
                true
            }
            Inner::Table(fields) => fields.remove(name),
        }
    }

    /// Copies the parts that it shares with a clone.
    pub(super) fn unshare(&mut self) {
        if let Inner::Table(fields) = &mut self.0 {
            fields.table.unshare();
        }
    }

    pub(super) fn relocate(&mut self, mover: &mut Mover<'_>) {
        match &mut self.0 {
            Inner::Listpack(block) => block.offer(mover),
            Inner::Table(fields) => {
                fields.offer(mover);
                fields.table.relocate(mover);
            }
        }
    }
}

/// A borrowed view of a `PlainHash`.
#[derive(Clone, Copy, Debug)]
pub(super) enum PlainRef<'a> {
    Listpack(ListpackRef<'a>),
    Table(&'a Fields),
}

impl<'a> PlainRef<'a> {
    /// The listpack, if the hash uses that encoding.
    pub(super) const fn as_listpack(self) -> Option<ListpackRef<'a>> {
        match self {
            Self::Listpack(block) => Some(block),
            Self::Table(_) => None,
        }
    }

    /// A copy that owns its contents.
    pub(super) fn to_plain(self) -> PlainHash {
        PlainHash(match self {
            Self::Listpack(block) => Inner::Listpack(block.to_listpack()),
            Self::Table(fields) => Inner::Table(Box::new(fields.clone())),
        })
    }

    pub(super) fn len(self) -> usize {
        match self {
            Self::Listpack(block) => block.len() / 2,
            Self::Table(fields) => fields.table.len(),
        }
    }

    pub(super) fn get(self, name: &[u8]) -> Option<Element<'a>> {
        match self {
            Self::Listpack(block) => block.element(value_position(block, name)?),
            Self::Table(fields) => fields.get(name).map(Element::Text),
        }
    }

    pub(super) fn contains(self, name: &[u8]) -> bool {
        match self {
            Self::Listpack(block) => block.find(name, 1).is_some(),
            Self::Table(fields) => fields.get(name).is_some(),
        }
    }

    /// All fields and values: in insertion order for a listpack, otherwise unordered.
    pub(super) fn iter(self) -> impl Iterator<Item = (Element<'a>, Element<'a>)> {
        self.iter_by(|fields| fields.table.iter())
    }

    /// All fields and values, in the order of [`Self::scan`].
    pub(super) fn in_order(self) -> impl Iterator<Item = (Element<'a>, Element<'a>)> {
        self.iter_by(|fields| {
            let hash_of = |field: &Field| Some(fields.seed.hash(split(field).0));
            fields.table.in_order(Packed::warm, hash_of)
        })
    }

    fn iter_by<I: Iterator<Item = &'a Field>>(
        self,
        of_table: impl Fn(&'a Fields) -> I,
    ) -> impl Iterator<Item = (Element<'a>, Element<'a>)> {
        let (block, fields) = match self {
            Self::Listpack(block) => (Some(block), None),
            Self::Table(fields) => (None, Some(fields)),
        };
        let in_table = fields.into_iter().flat_map(of_table).map(|field| {
            let (name, value) = split(field);
            (Element::Text(name), Element::Text(value))
        });
        block.into_iter().flat_map(pairs).chain(in_table)
    }

    /// Visits about `count` fields from a cursor; `None` once all have been visited. A packed hash
    /// is visited as a whole.
    pub(super) fn scan(
        self,
        from: u64,
        count: usize,
        visit: &mut dyn FnMut(Element<'_>, Element<'_>),
    ) -> Option<u64> {
        match self {
            Self::Listpack(block) => {
                pairs(block).for_each(|(name, value)| visit(name, value));
                None
            }
            Self::Table(fields) => {
                let seed = fields.seed;
                let rehash = |field: &Field| seed.hash(split(field).0);
                fields.table.scan(from, count, rehash, &mut |field| {
                    let (name, value) = split(field);
                    visit(Element::Text(name), Element::Text(value));
                })
            }
        }
    }

    /// Each step is a short loop of its own, so that its cache misses overlap.
    pub(super) fn warm(self, names: &[&[u8]]) {
        let Self::Table(fields) = self else {
            return;
        };
        let mut hashes = SmallVec::<u64, 32>::new();
        names
            .iter()
            .for_each(|it| hashes.push(fields.seed.hash(it)));
        hashes.iter().for_each(|&hash| fields.table.warm(hash));
        for &hash in &hashes {
            fields
                .table
                .get(hash, |_| true)
                .inspect(|it| it.warm_lines(2));
        }
    }

    pub(super) fn not_shared_with(
        self,
        earlier: Self,
    ) -> Box<dyn Iterator<Item = (Element<'a>, Element<'a>)> + 'a> {
        match earlier {
            Self::Table(earlier) => {
                Box::new(self.iter_by(|it| it.table.not_shared_with(&earlier.table)))
            }
            Self::Listpack(_) => Box::new(self.iter()),
        }
    }

    /// A uniformly random field.
    pub(super) fn random(
        self,
        random: &mut dyn FnMut() -> u64,
    ) -> Option<(Element<'a>, Element<'a>)> {
        match self {
            Self::Listpack(block) => {
                let count = u64::try_from(block.len() / 2)
                    .ok()
                    .filter(|&count| count > 0)?;
                let nth = i64::try_from(random() % count).ok()? * 2;
                Some((block.get(nth)?, block.get(nth + 1)?))
            }
            Self::Table(fields) => {
                let (name, value) = split(fields.table.random(random)?);
                Some((Element::Text(name), Element::Text(value)))
            }
        }
    }

    /// The name that `OBJECT ENCODING` reports.
    pub(super) const fn encoding_name(self) -> &'static str {
        match self {
            Self::Listpack(_) => "listpack",
            Self::Table(_) => "hashtable",
        }
    }

    /// The size of the listpack, or of the table and its fields.
    pub(super) fn allocated_bytes(self) -> usize {
        match self {
            Self::Listpack(block) => block.bytes_len(),
            Self::Table(fields) => {
                size_of::<Fields>() + fields.table.allocated_bytes() + fields.bytes
            }
        }
    }

    /// The number of allocations, as a measure of the cost of freeing it.
    pub(super) fn weight(self) -> usize {
        match self {
            Self::Listpack(_) => 1,
            Self::Table(fields) => fields.table.len(),
        }
    }
}

/// Whether a hash stays a listpack with a field and a value of these lengths.
pub(super) fn takes(
    block: ListpackRef<'_>,
    name: &[u8],
    value: &[u8],
    encodings: &Encodings,
) -> bool {
    name.len().max(value.len()) <= encodings.hash_max_listpack_value
        && block.has_room_for(name.len() + value.len(), 2)
}

/// Whether a hash has outgrown its listpack. Ask after a replacement too: the threshold can be
/// lowered at run time.
pub(super) fn has_too_many(block: ListpackRef<'_>, encodings: &Encodings) -> bool {
    block.len() / 2 > encodings.hash_max_listpack_entries
}

fn value_position(block: ListpackRef<'_>, name: &[u8]) -> Option<Position> {
    block.next(block.find(name, 1)?)
}

pub(super) fn pairs(block: ListpackRef<'_>) -> impl Iterator<Item = (Element<'_>, Element<'_>)> {
    let mut elements = block.iter();
    std::iter::from_fn(move || Some((elements.next()?, elements.next()?)))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    fn contents(hash: &PlainHash) -> BTreeMap<Vec<u8>, Vec<u8>> {
        hash.view()
            .iter()
            .map(|(name, value)| (name.to_vec(), value.to_vec()))
            .collect()
    }

    proptest! {
        #[test]
        fn a_hash_behaves_like_a_map_in_either_encoding(
            steps in prop::collection::vec((0_u8..40, "[a-z0-9]{0,12}", any::<bool>()), 1..200),
            entries_max in 0_usize..20,
        ) {
            let encodings = Encodings { hash_max_listpack_entries: entries_max, hash_max_listpack_value: 10, ..Encodings::default() };
            let mut hash = PlainHash::new();
            let mut model = BTreeMap::new();
            for (name, value, is_set) in steps {
                let name = format!("f{name}").into_bytes();
                let value = value.into_bytes();
                if is_set {
                    let was_there = model.insert(name.clone(), value.clone()).is_some();
                    prop_assert_eq!(hash.set(&name, &value, &encodings) == SetField::Replaced, was_there);
                } else {
                    prop_assert_eq!(hash.remove(&name), model.remove(&name).is_some());
                }
                prop_assert_eq!(hash.view().len(), model.len());
                prop_assert_eq!(hash.view().get(&name).map(Element::to_vec), model.get(&name).cloned());
            }
            prop_assert_eq!(contents(&hash), model.clone());
            prop_assert_eq!(contents(&hash.clone()), model);
        }
    }

    #[test]
    fn encodings_change_at_the_thresholds_and_never_back() {
        let encodings = Encodings::default();
        let mut hash = PlainHash::new();
        for number in 0..128_u32 {
            hash.set(number.to_string().as_bytes(), b"v", &encodings);
        }
        assert_eq!(hash.view().encoding_name(), "listpack");
        hash.set(b"128", b"v", &encodings);
        assert_eq!(hash.view().encoding_name(), "hashtable");
        hash.remove(b"128");
        assert_eq!(hash.view().encoding_name(), "hashtable");
        let mut many = PlainHash::new();
        many.set(b"a", b"v", &encodings);
        many.set(b"b", b"v", &encodings);
        let lowered = Encodings {
            hash_max_listpack_entries: 1,
            ..encodings
        };
        many.set(b"a", b"w", &lowered);
        assert_eq!(many.view().encoding_name(), "hashtable");
        let mut long = PlainHash::new();
        long.set(b"f", &[0; 65], &encodings);
        assert_eq!(long.view().encoding_name(), "hashtable");
    }
}
