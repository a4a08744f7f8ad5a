//! Background work on the keyspace, in time slices between commands.
//!
//! - `expiry`: removes keys and hash fields by TTL.
//! - `indexing`: builds search indexes.
//! - `defrag`: defragments memory.
//! - `trimming`: trims the change streams.

pub(crate) mod defrag;
pub(crate) mod expiry;
pub(crate) mod indexing;
pub(crate) mod trimming;
