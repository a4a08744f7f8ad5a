//! Raft for Holdfast: openraft, its log in `holdfast-wal`, and one queue of events to the server's core.
//!
//! Knows nothing of Redis: a proposal is bytes. The server executes first and proposes the effects; this crate says what was
//! committed, in log order, exactly once.
//!
//! | file | holds |
//! |---|---|
//! | `handle.rs`, `start.rs`, `start/seam.rs` | [`Raft`], what the server calls, and how the node comes into being |
//! | `queue.rs`, `event.rs` | [`Events`], what the server's core drains, and the [`Event`]s in it |
//! | `heard.rs` | when the leader was last heard |
//! | `lease.rs`, `stall.rs` | [`Lease`], the leader's right to answer reads, which ends when nothing is committed |
//! | `options.rs`, `status.rs`, `error.rs` | what goes in and out of [`Raft::start`] and [`Raft::status`] |
//! | `node.rs` | the raft thread: first membership, first election, purges, the end |
//! | `leadership.rs` | whether this node leads, decided in one place |
//! | `machine.rs`, `proposal.rs` | where committed entries, and the outcomes of proposals, leave openraft |
//! | `store.rs`, `codec.rs` | openraft's log over `holdfast-wal`, and the bytes in it |
//! | `peer.rs` | the connections to other nodes, and how a cluster is formed |
//! | `membership.rs` | adding, promoting and removing nodes, and handing leadership over |
//! | `moves.rs` | members that are started again under another address |
//! | `simulation.rs` | a node in a simulation, in builds that are made for that |
//! | `types.rs`, `runtime.rs` | what openraft is instantiated with |

mod codec;
mod error;
mod event;
mod handle;
mod heard;
mod leadership;
mod lease;
mod machine;
mod membership;
mod moves;
mod node;
mod options;
mod outbox;
mod peer;
mod proposal;
mod queue;
mod runtime;
#[cfg(feature = "simulation")]
pub mod simulation;
mod stall;
mod start;
mod status;
mod store;
mod types;

pub use error::{ProposeError, RaftError};
pub use event::{
    Entry, EntryKind, Event, InstallTicket, Membership, Node, Rejection, SnapshotPosition,
};
pub use handle::Raft;
/// What the server chooses and shows of the log, so that it needs no dependency of its own.
pub use holdfast_wal::archive::ArchiveOptions;
pub use holdfast_wal::{Create, Failure, Method, Space, WalOptions, WalStats};
pub use lease::Lease;
pub use membership::{Change, ChangeError};
pub use options::{Loss, Options};
pub use peer::{
    Accept, Belonging, ClientLink, ClusterId, Dial, Dialing, Incoming, Listed, PeerClocks,
    PeerOptions, PeerStream, SnapshotFiles, TcpAccept, TcpDial,
};
pub use queue::Events;
pub use status::{NodeState, PeerStatus, Status};
