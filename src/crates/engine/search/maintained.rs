//! One index on this node, and how it reads a hash or a JSON document.

use std::collections::BTreeSet;

use holdfast_formats::DecimalBuffer;
use holdfast_search::{DocumentKey, FieldValue, Index, KeyType, Scalar};

use super::forecast::Growth;
use super::{Build, Definition};
use crate::keyspace::{Entry, Key};
use crate::prefixes;
use crate::value::ValueRef;
use crate::values::hash::UnexpiredFields;
use crate::values::json::{Budget, Document, Limits, Node, Path};

/// A time at which nothing has expired.
const AS_STORED_MS: i64 = i64::MIN;

/// A SCAN position has 53 bits.
const SCAN_END: f64 = (1_u64 << 53) as f64;

/// The state of an index on this node.
#[derive(Clone, Copy, Debug)]
pub struct IndexStatus<'a> {
    /// The name of the index.
    pub name: &'a [u8],
    /// The keys that are indexed.
    pub documents_count: usize,
    /// The keys that could not be indexed.
    pub failures_count: usize,
    /// From 0 to 1, while it is being built.
    pub build_progress: Option<f64>,
    /// What keeps it from working as it was probably meant to.
    pub warning: Option<&'static str>,
    /// Whether the leader has yet to see that it fits in memory.
    pub is_pending: bool,
    /// Whether it did not fit.
    pub has_failed: bool,
}

#[derive(Debug)]
pub(crate) struct Maintained {
    pub(crate) definition: Definition,
    pub(crate) index: Index,
    pub(crate) build: Build,
    /// The size of the keys that the build on this node has indexed.
    pub(crate) visited_bytes: usize,
    /// The size of all values that it has been given. A value counts once for each of its fields.
    pub(crate) read_bytes: usize,
    pub(crate) growth: Growth,
    /// The SCAN position at which the build continues; `None` once it is complete.
    pub(crate) build_position: Option<u64>,
    /// Whether the other nodes had it before this one started or installed a snapshot.
    pub(crate) is_recovered: bool,
    /// The keys that are indexed without their expired parts, whose removal is not logged yet.
    pub(crate) hidden: BTreeSet<Box<[u8]>>,
}

impl Maintained {
    pub(crate) fn new(definition: Definition) -> Self {
        Self {
            index: Index::new(definition.schema().clone()),
            definition,
            build: Build::Accepted,
            visited_bytes: 0,
            read_bytes: 0,
            growth: Growth::default(),
            build_position: Some(0),
            is_recovered: false,
            hidden: BTreeSet::new(),
        }
    }

    pub(crate) fn status(&self) -> IndexStatus<'_> {
        let of_prefixes = || prefixes::warning(self.definition.prefixes());
        IndexStatus {
            name: self.definition.name(),
            documents_count: self.index.documents_count(),
            failures_count: self.index.failures().len(),
            build_progress: self.build_position.map(|at| at as f64 / SCAN_END),
            warning: self.build.warning().or_else(of_prefixes),
            is_pending: self.build.is_pending(),
            has_failed: self.build.has_failed(),
        }
    }

    pub(crate) const fn awaits_acceptance(&self) -> bool {
        self.build.is_pending() && self.build_position.is_none()
    }

    /// The newest of its definitions that is known to fit in memory.
    pub(crate) fn fallback(&self) -> Option<Definition> {
        match &self.build {
            Build::Accepted | Build::Reverted => Some(self.definition.clone()),
            Build::Pending(previous) => previous.clone(),
            Build::Failed(_) => None,
        }
    }

    /// Whether a change of this key concerns the index. Before its build starts none does, so a
    /// replay that nobody searches, such as the doctor's, indexes nothing.
    pub(crate) fn follows(&self, key: &[u8]) -> bool {
        self.build_position != Some(0) && !self.build.has_failed() && self.definition.covers(key)
    }

    /// Indexes a key as it is stored.
    pub(crate) fn update(&mut self, key: Key<'_>, entry: Option<&Entry>) {
        self.hidden.remove(key.bytes);
        self.index_at(key, entry, AS_STORED_MS);
    }

    /// Like [`Self::update`], if only the key's TTL has changed.
    pub(crate) fn update_ttl(&mut self, key: Key<'_>, entry: Option<&Entry>) {
        match entry {
            Some(entry) if !self.hidden.contains(key.bytes) => {
                self.index
                    .set_expiry(document_key(key), next_expiry_ms(entry, AS_STORED_MS));
            }
            _ => self.update(key, entry),
        }
    }

    /// Indexes only what has not expired of a key.
    pub(crate) fn hide_expired(&mut self, key: Key<'_>, entry: Option<&Entry>, now_ms: i64) {
        self.hidden.insert(key.bytes.into());
        self.index_at(key, entry, now_ms);
    }

    fn index_at(&mut self, key: Key<'_>, entry: Option<&Entry>, now_ms: i64) {
        let (key, definition) = (document_key(key), &self.definition);
        let Some(entry) = entry.filter(|it| !it.is_expired(now_ms)) else {
            return self.index.remove(key);
        };
        let expires_at_ms = next_expiry_ms(entry, now_ms);
        let mut read_bytes = 0;
        match (definition.schema().key_type, entry.value()) {
            (KeyType::Hash, ValueRef::Hash(hash)) if !hash.ttls().are_all_due(now_ms) => {
                let fields = UnexpiredFields::new(hash, now_ms);
                self.index.put(key, expires_at_ms, &mut |position, value| {
                    if let Some(found) =
                        fields.get(&definition.schema().fields[position].identifier)
                    {
                        let mut buffer = DecimalBuffer::new();
                        let text = found.to_bytes(&mut buffer);
                        read_bytes += text.len();
                        value.push(Scalar::Untyped(text));
                    }
                });
            }
            (KeyType::Json, ValueRef::Json(document)) => {
                self.index.put(key, expires_at_ms, &mut |position, value| {
                    read_bytes += read_json(definition.path(position), document, value);
                });
            }
            _ => self.index.remove(key),
        }
        self.read_bytes = self.read_bytes.saturating_add(read_bytes);
    }
}

const fn document_key(key: Key<'_>) -> DocumentKey<'_> {
    DocumentKey::new(key.bytes, key.place.hash)
}

/// When the key expires, or the first of its fields that is left at `now_ms`.
fn next_expiry_ms(entry: &Entry, now_ms: i64) -> Option<i64> {
    let of_field = match entry.value() {
        ValueRef::Hash(hash) => match hash.ttls().first() {
            Some(at_ms) if at_ms <= now_ms => hash
                .deadlines()
                .map(|it| it.1)
                .filter(|&at_ms| at_ms > now_ms)
                .min(),
            first => first,
        },
        _ => None,
    };
    of_field.into_iter().chain(entry.expires_at_ms()).min()
}

/// Returns the size of what it has pushed.
fn read_json(path: &Path, document: &Document, value: &mut FieldValue<'_>) -> usize {
    let root = &document.root_for(path);
    // Not the configured limits, which may differ between nodes.
    let Ok(nodes) = path.select(root, &mut Budget::new(Limits::default())) else {
        value.push(Scalar::Other);
        return 0;
    };
    // A path such as `$[0,0,0]` would multiply the memory of a document. Without repetitions, a
    // path that fits a field selects a value at most twice: by itself, and within its array.
    let bytes = nodes.iter().map(|node| node.bytes()).sum::<usize>();
    if bytes > 2 * document.tree_bytes() {
        value.push(Scalar::Other);
        return 0;
    }
    for node in nodes {
        match node {
            Node::Array(array) if array.len() == 0 => value.push(Scalar::Null),
            Node::Array(array) => array.iter().for_each(|it| value.push(scalar(it))),
            _ => value.push(scalar(node)),
        }
    }
    bytes
}

fn scalar(node: &Node) -> Scalar<'_> {
    match node {
        Node::Null => Scalar::Null,
        Node::Bool(value) => Scalar::Boolean(*value),
        Node::String(text) => Scalar::String(text.as_bytes()),
        _ => node.as_f64().map_or(Scalar::Other, Scalar::Number),
    }
}
