//! How a key is addressed: by its database, its bytes and their hash.

/// The number of a database.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct DatabaseIndex(pub u32);

/// A key's hash slot and hash. They are equal on all nodes because the seed is replicated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyHash {
    /// The cluster's hash slot.
    pub slot: u16,
    /// The hash of the whole key.
    pub hash: u64,
}

/// A key with its hash: computed once for each argument.
#[derive(Clone, Copy, Debug)]
pub struct Key<'a> {
    /// The key.
    pub bytes: &'a [u8],
    /// Its hash slot and hash.
    pub place: KeyHash,
}
