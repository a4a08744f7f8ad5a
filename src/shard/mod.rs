//! DOC

pub(crate) mod blocked;
pub mod clock;
pub mod cluster;
pub(crate) mod group_commit;
pub mod leadership;
pub mod loading;
pub mod replication;
pub mod snapshots;
pub mod sync_waits;
pub mod watch;
