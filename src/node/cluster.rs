//! What this node knows of the other members of its Raft group, and does for them.
//!
//! - `probes`, `journal`: which members are down; the recent events of the cluster.
//! - `topology`: the cluster as ROLE, INFO and SENTINEL show it.
//! - `priority`: keeps a member with `replica-priority 0` from leading.
//! - `repair`: replaces a member whose directory is empty, damaged or outdated.
//! - `predecessors`: the databases that this one continues after a recovery.

pub(crate) mod description;
pub(crate) mod introduction;
pub(crate) mod journal;
pub(crate) mod predecessors;
pub(crate) mod priority;
pub(crate) mod probes;
pub(crate) mod questions;
pub(crate) mod topology;
