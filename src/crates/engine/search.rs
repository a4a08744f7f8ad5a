//! The search indexes of database 0. Their definitions are replicated state. Their contents follow
//! from the keys, and each node keeps its own: see `keyspace/indexing.rs`.
//!
//! | file | job |
//! |---|---|
//! | `definition` | the stored form of an index |
//! | `build` | whether a new index fits in memory |
//! | `forecast` | whether eviction could make room for it |
//! | `maintained` | one index, and how it reads a hash or a JSON document |

pub(crate) mod build;
mod definition;
mod forecast;
mod maintained;

pub(crate) use build::Build;
pub use build::{accept_built, fail_pending};
pub use definition::{Definition, FIELD};
pub use forecast::{Memory, fail_oversized, sampled_bytes};
pub use holdfast_search::SearchError;
pub use maintained::IndexStatus;
pub(crate) use maintained::Maintained;

use crate::error::{ClusterError, CommandError};
use crate::keyspace::{DatabaseIndex, Keyspace};

/// The database that has the indexes.
pub const DATABASE: DatabaseIndex = DatabaseIndex(0);

/// The arguments of the effect [`crate::control::INDEX`].
pub(crate) enum Change<'a> {
    /// `CREATE`, and the arguments of FT.CREATE.
    Create(Definition),
    /// `DROP`, and the name.
    Drop(&'a [u8]),
}

impl<'a> Change<'a> {
    pub(crate) fn parse(arguments: &[&'a [u8]]) -> Option<Self> {
        match arguments {
            [b"CREATE", words @ ..] => Definition::parse(words).ok().map(Self::Create),
            [b"DROP", name] => Some(Self::Drop(name)),
            _ => None,
        }
    }

    pub(crate) fn apply(self, keyspace: &mut Keyspace) {
        match self {
            Self::Create(definition) => keyspace.create_index(definition),
            Self::Drop(name) => keyspace.drop_index(name),
        }
    }
}

impl From<SearchError> for ClusterError {
    fn from(error: SearchError) -> Self {
        Self::Refused(error.to_string().into())
    }
}

impl From<SearchError> for CommandError {
    fn from(error: SearchError) -> Self {
        match error {
            SearchError::TooManySteps(_) => Self::SearchTooLong(error.to_string().into()),
            _ => ClusterError::from(error).into(),
        }
    }
}
