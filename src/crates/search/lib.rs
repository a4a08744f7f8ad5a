//! Secondary indexes, and the query language of `FT.*`. The crate knows nothing of the keyspace:
//! the engine hands it the values of each document, and reads the keys that a search returns.
//!
//! A result depends only on the documents, never on the order in which they arrived or on the CPU,
//! so all nodes give the same answer.
//!
//! | modules | job |
//! |---|---|
//! | `schema`, `request`, `arguments` | the arguments of FT.CREATE and FT.SEARCH |
//! | `query` | the query language |
//! | `text`, `value` | words, tags and stems; which values fit which field |
//! | `index` | the documents, and one column for each field |
//! | `search` | matching, scoring and ordering |
//! | `aggregate`, `decimal` | FT.AGGREGATE, and its exact numbers |
//! | `distance` | vector distances with SIMD |
//! | `limits`, `error` | the budget of a search; the error replies |

mod aggregate;
mod arguments;
mod decimal;
mod distance;
mod error;
mod index;
mod limits;
mod query;
mod request;
mod schema;
mod search;
mod text;
mod value;

pub use aggregate::{Aggregation, Loaded, Row, Table};
pub use decimal::Decimal;
pub use error::SearchError;
pub use index::{DocumentKey, Index};
pub use limits::{Budget, Limits};
pub use request::{Content, Request, Returned};
pub use schema::{Field, FieldKind, Flag, KeyType, Metric, Schema, VectorOptions};
pub use search::{Found, Hit};
pub use value::{FieldValue, Scalar};
