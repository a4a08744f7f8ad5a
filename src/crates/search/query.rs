//! A parsed query. Its fields are positions in the schema and have the right types, its parameters
//! are filled in, and its terms are normalized.
//!
//! | file | job |
//! |---|---|
//! | `scanner` | symbols, words, quotes and parameters |
//! | `parse` | the operators of both dialects |
//! | `words` | words, phrases and patterns |
//! | `predicates` | tags, numeric ranges and `ismissing` |
//! | `vector` | KNN and VECTOR_RANGE |

mod parse;
mod predicates;
mod scanner;
mod vector;
mod words;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

pub(crate) use parse::parse;
pub(crate) use scanner::len_until;

#[derive(Debug)]
pub(crate) struct Query {
    pub(crate) filter: Node,
    /// KNN: the position of its probe, and the number of neighbours.
    pub(crate) nearest: Option<(usize, usize)>,
    pub(crate) probes: Vec<Probe>,
}

/// A condition on a document.
#[derive(Debug)]
pub(crate) enum Node {
    /// Without operands, it matches everything.
    And(Vec<Self>),
    /// Without operands, it matches nothing.
    Or(Vec<Self>),
    Not(Box<Self>),
    /// A tag or a word in any of the fields.
    Term {
        fields: Vec<usize>,
        text: Vec<u8>,
        mode: Match,
    },
    /// Consecutive words in one of the fields.
    Phrase {
        fields: Vec<usize>,
        words: Vec<Vec<u8>>,
        /// What the whole value must be, in lower case. Without it there are at least two words.
        whole: Option<Vec<u8>>,
    },
    Range {
        field: usize,
        ordinals: RangeInclusive<i64>,
    },
    Missing {
        field: usize,
    },
    /// VECTOR_RANGE around the probe at a position.
    Near {
        probe: usize,
        radius: f32,
    },
}

/// How the text of a query is compared with a term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Match {
    Exact,
    Stem,
    Prefix,
    Suffix,
    Infix,
}

/// A vector from which distances are measured.
#[derive(Debug)]
pub(crate) struct Probe {
    pub(crate) field: usize,
    pub(crate) vector: Vec<f32>,
    /// The name of the distance in SORTBY and in the reply.
    pub(crate) name: Option<Vec<u8>>,
}

/// The dialects differ in the precedence of operators and in single quotes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dialect {
    One,
    Two,
}

/// The options that decide what a query means.
#[derive(Debug)]
pub(crate) struct Syntax<'a> {
    pub(crate) dialect: Dialect,
    /// How a bare word matches.
    pub(crate) word_mode: Match,
    pub(crate) parameters: BTreeMap<&'a [u8], &'a [u8]>,
}

impl Default for Syntax<'_> {
    fn default() -> Self {
        Self {
            dialect: Dialect::One,
            word_mode: Match::Stem,
            parameters: BTreeMap::new(),
        }
    }
}

impl Match {
    /// The mode of a term that also ends with `*`.
    const fn with_open_end(self) -> Self {
        match self {
            Self::Suffix => Self::Infix,
            _ => Self::Prefix,
        }
    }
}
