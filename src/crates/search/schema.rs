//! What an index covers: its keys and its fields.

mod parse;

use std::borrow::Cow;
use std::collections::BTreeSet;

use crate::error::{SearchError, excerpt};
use crate::text;

/// The arguments of FT.CREATE after the name of the index.
#[derive(Clone, Debug, PartialEq)]
pub struct Schema {
    /// The type of the indexed keys.
    pub key_type: KeyType,
    /// At least one. The empty prefix covers every key.
    pub prefixes: Vec<Vec<u8>>,
    /// In lower case. `None` stands for the default list.
    pub stopwords: Option<BTreeSet<Vec<u8>>>,
    /// At least one. Their names differ.
    pub fields: Vec<Field>,
}

/// The type of the keys of an index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyType {
    /// Hashes.
    Hash,
    /// JSON documents.
    Json,
}

/// One indexed attribute of a document.
#[derive(Clone, Debug, PartialEq)]
pub struct Field {
    /// The hash field or the JSONPath.
    pub identifier: Vec<u8>,
    /// Its name in queries.
    pub name: Vec<u8>,
    /// Its type.
    pub kind: FieldKind,
    /// Its options that have no value.
    pub flags: BTreeSet<Flag>,
}

/// The type of a field.
#[derive(Clone, Debug, PartialEq)]
pub enum FieldKind {
    /// Strings that match as a whole.
    Tag {
        /// Splits a value into several tags.
        separator: Option<u8>,
    },
    /// Words.
    Text {
        /// How much an occurrence counts in a score.
        weight: f64,
    },
    /// 64-bit floats.
    Numeric,
    /// One vector of 32-bit floats.
    Vector(VectorOptions),
}

/// The options of a vector field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VectorOptions {
    /// `FLAT` or `HNSW`. Both run the same exact scan.
    pub algorithm: &'static str,
    /// The number of components.
    pub dimensions: usize,
    /// How distance is measured.
    pub metric: Metric,
    /// The options of HNSW under their names in FT.INFO, from which clients rebuild a schema.
    pub tuning: Vec<(&'static str, usize)>,
}

/// A measure of the distance between vectors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Metric {
    /// The squared Euclidean distance.
    L2,
    /// 1 minus the inner product.
    InnerProduct,
    /// 1 minus the cosine.
    Cosine,
}

/// An option of a field that has no value, in the order of FT.INFO.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Flag {
    /// Tags keep their case.
    CaseSensitive,
    /// Strings of hashes sort without regard to case. Fields without it can be sorted too.
    Sortable,
    /// Strings sort by their bytes, despite [`Self::Sortable`].
    Unnormalized,
    /// Words match only in their exact form.
    NoStem,
    /// The field matches no query, and serves only for sorting.
    NoIndex,
    /// A hint that changes no result.
    SuffixTrie,
    /// The empty string can be searched for.
    IndexEmpty,
    /// `ismissing` is allowed.
    IndexMissing,
}

impl Schema {
    /// Whether a key has one of the prefixes.
    #[must_use]
    pub fn covers(&self, key: &[u8]) -> bool {
        self.prefixes.iter().any(|prefix| key.starts_with(prefix))
    }

    /// The position of the field with this name.
    #[must_use]
    pub fn position(&self, name: &[u8]) -> Option<usize> {
        self.fields.iter().position(|field| field.name == name)
    }

    pub(crate) fn is_stopword(&self, word: &[u8]) -> bool {
        match &self.stopwords {
            Some(own) => own.contains(word),
            None => text::is_default_stopword(word),
        }
    }
}

impl Field {
    pub(crate) fn has(&self, flag: Flag) -> bool {
        self.flags.contains(&flag)
    }

    pub(crate) const fn is_text(&self) -> bool {
        matches!(self.kind, FieldKind::Text { .. })
    }

    pub(crate) fn is_stemmed(&self) -> bool {
        self.is_text() && !self.has(Flag::NoStem)
    }

    /// How much a word of this field counts in a score.
    pub(crate) const fn weight(&self) -> f64 {
        match self.kind {
            FieldKind::Text { weight } => weight,
            _ => 0.0,
        }
    }

    /// The form in which a tag is compared.
    pub(crate) fn normalize<'t>(&self, tag: &'t [u8]) -> Cow<'t, [u8]> {
        match self.has(Flag::CaseSensitive) {
            true => Cow::Borrowed(tag),
            false => text::lowercase(tag),
        }
    }

    /// The error for a query that needs another type or a flag.
    pub(crate) fn lacks(&self, needed: &'static str) -> SearchError {
        let field = excerpt(&self.name);
        SearchError::FieldLacks { field, needed }
    }

    pub(crate) fn require(&self, flag: Flag) -> Result<(), SearchError> {
        match self.has(flag) {
            true => Ok(()),
            false if flag == Flag::IndexEmpty => {
                Err(SearchError::EmptyNotIndexed(excerpt(&self.name)))
            }
            false => Err(self.lacks(flag.name())),
        }
    }
}

impl KeyType {
    /// Its keyword.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Hash => "HASH",
            Self::Json => "JSON",
        }
    }
}

impl FieldKind {
    /// Its keyword.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Tag { .. } => "TAG",
            Self::Text { .. } => "TEXT",
            Self::Numeric => "NUMERIC",
            Self::Vector(_) => "VECTOR",
        }
    }
}

impl Metric {
    /// Its keyword.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::L2 => "L2",
            Self::InnerProduct => "IP",
            Self::Cosine => "COSINE",
        }
    }
}

impl Flag {
    /// Its keyword.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::CaseSensitive => "CASESENSITIVE",
            Self::Sortable => "SORTABLE",
            Self::Unnormalized => "UNF",
            Self::NoStem => "NOSTEM",
            Self::NoIndex => "NOINDEX",
            Self::SuffixTrie => "WITHSUFFIXTRIE",
            Self::IndexEmpty => "INDEXEMPTY",
            Self::IndexMissing => "INDEXMISSING",
        }
    }
}
