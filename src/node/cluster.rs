//! What this node knows of the other members of its Raft group, and does for them.
//!
//! - `probes`, `journal`: which members are down; the recent events of the cluster.
//! - `description`, `introduction`: what a node says about itself in a probe; when it connects.
//! - `questions`: asks the leader whether this node is current.
//! - `topology`: the cluster as ROLE, INFO and SENTINEL show it.
//! - `priority`: keeps a member with `replica-priority 0` from leading.
//! - `predecessors`: the databases that this one continues after a recovery.

pub(crate) mod description;
pub(crate) mod introduction;
pub(crate) mod journal;
pub(crate) mod predecessors;
pub(crate) mod priority;
pub(crate) mod probes;
pub(crate) mod questions;
pub(crate) mod topology;

use journal::Journal;
use probes::Probes;
use topology::GoodReplicas;

/// What this node knows of its group beyond the log.
#[derive(Debug, Default)]
pub(crate) struct Cluster {
    /// Which members answer.
    pub(crate) probes: Probes,
    /// The recent events.
    pub(crate) journal: Journal,
    /// The last leader that this node has known.
    pub(crate) last_leader: Option<u64>,
    /// What the doctor has reported of a takeover of the backup.
    takeover: Option<holdfast_files::Takeover>,
    good_replicas: GoodReplicas,
}
