//! The commands of cluster mode: `cluster` has those of Redis, and `shard` has SHARD.

pub(crate) mod cluster;
pub(crate) mod shard;
