//! An index: its documents, and one column for each field.
//!
//! Invariants: a document is either in `live` or in `failures`, and only live documents have values
//! in the columns. A failed one keeps its id and expiry time, because the field that does not fit
//! may expire. Every table shrinks with its contents, so that eviction frees memory.

mod documents;
mod id_pool;
mod numbers;
mod ordered;
mod paged;
mod postings;
mod sequence;
mod spelling;
mod terms;
mod vectors;

use std::collections::BTreeMap;

use roaring::RoaringBitmap;
use smallvec::SmallVec;

pub use documents::DocumentKey;
use documents::Documents;
pub(crate) use numbers::Numbers;
pub(crate) use ordered::BLOCK_LEN_MAX;
use ordered::Ordered;
pub(crate) use postings::Postings;
pub(crate) use terms::{Term, Terms, for_each_term, sort_value, sorts_in_lower_case};
pub(crate) use vectors::Vectors;

use crate::error::SearchError;
use crate::limits::Budget;
use crate::schema::{Field, FieldKind, Flag, Schema};
use crate::value::FieldValue;

/// The number of a document. It differs between nodes, so no result may depend on it.
pub(crate) type Id = u32;

/// What it costs to list a tag.
const TAG_STEPS: usize = 8;

/// Bytes that need no allocation if they are short.
type Bytes = SmallVec<u8, 16>;

/// The searchable form of some documents.
#[derive(Debug)]
pub struct Index {
    pub(crate) schema: Schema,
    pub(crate) documents: Documents,
    pub(crate) live: RoaringBitmap,
    /// The live documents.
    pub(crate) by_key: Ordered<()>,
    /// The documents that are left out, each with the first field that does not fit.
    failures: BTreeMap<Id, usize>,
    /// In the order of the schema's fields.
    pub(crate) columns: Vec<Column>,
    /// For each field with INDEXMISSING, the documents that have it.
    pub(crate) present: Vec<RoaringBitmap>,
}

/// The values of one field.
#[derive(Debug)]
pub(crate) enum Column {
    Terms(Terms),
    Numbers(Numbers),
    Vectors(Vectors),
}

impl Index {
    /// An empty index.
    #[must_use]
    pub fn new(schema: Schema) -> Self {
        let column = |field: &Field| match &field.kind {
            FieldKind::Tag { .. } | FieldKind::Text { .. } => Column::Terms(Terms::default()),
            FieldKind::Numeric => Column::Numbers(Numbers::default()),
            FieldKind::Vector(options) => Column::Vectors(Vectors::new(options)),
        };
        Self {
            documents: Documents::default(),
            live: RoaringBitmap::new(),
            by_key: Ordered::default(),
            failures: BTreeMap::new(),
            columns: schema.fields.iter().map(column).collect(),
            present: vec![RoaringBitmap::new(); schema.fields.len()],
            schema,
        }
    }

    /// Adds or updates a document. `read` supplies its values for the field at a position.
    pub fn put(
        &mut self,
        key: DocumentKey<'_>,
        expires_at_ms: Option<i64>,
        read: &mut dyn FnMut(usize, &mut FieldValue<'_>),
    ) {
        let id = self.documents.find_or_add(key);
        self.documents.set_expiry(id, expires_at_ms);
        if let Err(position) = self.fill(id, read) {
            self.clear(id);
            self.failures.insert(id, position);
        } else if self.live.insert(id) {
            self.by_key.insert((), id, &self.documents);
            self.failures.remove(&id);
        }
    }

    /// Fails with the position of a field that does not fit.
    fn fill(
        &mut self,
        id: Id,
        read: &mut dyn FnMut(usize, &mut FieldValue<'_>),
    ) -> Result<(), usize> {
        for (position, field) in self.schema.fields.iter().enumerate() {
            let mut value = FieldValue::new(&field.kind);
            read(position, &mut value);
            if !value.fits() {
                return Err(position);
            }
            let encoded = value.encoded();
            let (bytes, documents) = (encoded.unwrap_or_default(), &self.documents);
            match &mut self.columns[position] {
                Column::Terms(terms) => terms.set(id, bytes, &self.schema, field, documents),
                Column::Numbers(numbers) => numbers.set(id, bytes, documents),
                Column::Vectors(vectors) => vectors.set(id, bytes),
            }
            match encoded {
                Some(_) if field.has(Flag::IndexMissing) => self.present[position].insert(id),
                _ => self.present[position].remove(id),
            };
        }
        Ok(())
    }

    fn clear(&mut self, id: Id) {
        self.fill(id, &mut |_, _| {})
            .expect("a missing value fits every field");
        self.live.remove(id);
        self.by_key.remove(&(), id, &self.documents);
        self.failures.remove(&id);
    }

    /// Removes a document, if it is there.
    pub fn remove(&mut self, key: DocumentKey<'_>) {
        if let Some(id) = self.documents.find(key) {
            self.clear(id);
            self.documents.remove(key, id);
        }
    }

    /// Changes only the time at which a document, or a part of it, expires.
    pub fn set_expiry(&mut self, key: DocumentKey<'_>, expires_at_ms: Option<i64>) {
        if let Some(id) = self.documents.find(key) {
            self.documents.set_expiry(id, expires_at_ms);
        }
    }

    /// The keys whose expiry time has come, earliest first. They match until they are updated.
    pub fn overdue(&self, now_ms: i64) -> impl Iterator<Item = &[u8]> {
        self.documents.overdue(now_ms)
    }

    /// The keys of the searchable documents, in no particular order.
    pub fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.live.iter().map(|id| self.documents.key(id))
    }

    /// The number of searchable documents.
    #[must_use]
    pub fn documents_count(&self) -> usize {
        self.live.len() as usize
    }

    /// The different tags of a field, in the form in which they are compared, in ascending order.
    ///
    /// # Errors
    /// It is not a TAG field, or the budget does not suffice.
    pub fn tags(&self, name: &[u8], budget: &mut Budget) -> Result<Vec<&[u8]>, SearchError> {
        let position = self.schema.position(name).ok_or(SearchError::NoField)?;
        match &self.columns[position] {
            Column::Terms(terms) if !self.schema.fields[position].is_text() => {
                budget.spend(terms.len() * TAG_STEPS)?;
                Ok(terms.starting_with(b"").map(|it| it.0).collect())
            }
            _ => Err(SearchError::NotTagField),
        }
    }

    /// The keys that are left out, each with a field that does not fit, in no particular order.
    pub fn failures(&self) -> impl ExactSizeIterator<Item = (&[u8], &Field)> {
        let failures = self.failures.iter();
        failures.map(|(&id, &position)| (self.documents.key(id), &self.schema.fields[position]))
    }
}

/// Frees the room of a vector that is mostly empty.
fn shrink<T>(elements: &mut Vec<T>) {
    if elements.len() * 3 <= elements.capacity() {
        // An allocator may keep a block that `shrink_to` only halves.
        let mut smaller = Vec::with_capacity(elements.len().next_power_of_two());
        smaller.append(elements);
        *elements = smaller;
    }
}
