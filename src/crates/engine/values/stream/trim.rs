//! `Trim`: the options for trimming a stream.

use holdfast_formats::rdb::StreamId;

/// The entries to keep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bound {
    /// This many of the newest entries.
    Length(u64),
    /// The entries from this id on.
    Id(StreamId),
}

/// How a stream is trimmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Trim {
    /// The entries to keep.
    pub bound: Bound,
    /// Whether to remove only whole nodes, which is cheap but approximate.
    pub only_whole_nodes: bool,
    /// The maximum number of entries to remove, checked per node.
    pub removed_max: Option<u64>,
}
