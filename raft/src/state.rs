//! In-memory state that the storage, transport and node layers share. No I/O happens here.
//!
//! | Module | Job |
//! |---|---|
//! | `announced_commit` | how far followers may have applied the log |
//! | `leader_contact` | when this node last heard from the leader |
//! | `leadership` | whether this node is the leader |
//! | `lease` | the leader's read lease |
//! | `peer_disks` | which followers report a full disk |
//! | `promises` | the acknowledgements on which the lease rests |
//! | `quorum_followers` | which followers get each entry immediately |
//! | `read_leases` | the leases that this node has granted to followers |
//! | `stall` | detects a leader that cannot commit |
//! | `status` | a summary of the node for INFO and metrics |

pub(crate) mod announced_commit;
pub(crate) mod leader_contact;
pub(crate) mod leadership;
pub(crate) mod lease;
pub(crate) mod peer_disks;
pub(crate) mod promises;
pub(crate) mod quorum_followers;
pub(crate) mod read_leases;
pub(crate) mod stall;
pub(crate) mod status;
