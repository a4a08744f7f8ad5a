//! The commands that move data: HOLDFAST, MIGRATE, and those of Redis replication.

pub(crate) mod holdfast;
pub(crate) mod migrate;
pub(crate) mod replica;
