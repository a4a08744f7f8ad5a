//! Raft for Holdfast: openraft, a log in `holdfast-wal`, and one event queue to the server.
//!
//! This crate knows nothing about Redis: a proposal is opaque bytes. The server executes a command
//! first and proposes its effects. This crate reports what was committed, in log order, exactly
//! once. `docs/internals/invariants.md` describes the rules that both sides rely on.
//!
//! The modules are layers. Each may use only the ones listed before it.
//!
//! | Module | Job |
//! |---|---|
//! | `types` | [`Event`], the [`Events`] queue, errors, log encoding, openraft's type parameters |
//! | `state` | leadership, the [`Lease`], follower tracking, [`Status`] |
//! | `storage` | the Raft log and the state machine |
//! | `transport` | authenticated peer connections, replication, snapshot transfer |
//! | `node` | the [`Raft`] handle, startup, the raft thread, bootstrap, membership changes |
//! | `simulation` | runs a node deterministically (feature `simulation`) |

mod node;
#[cfg(feature = "simulation")]
pub mod simulation;
mod state;
mod storage;
mod transport;
mod types;

/// Re-exported so that the server can configure and report on the log through this crate.
pub use holdfast_wal::archive::ArchiveOptions;
pub use holdfast_wal::{Create, Failure, Method, Shortage, Space, WalOptions, WalStats};
pub use node::change::{Change, ChangeError};
pub use node::handle::Raft;
pub use node::options::{Loss, Options};
pub use node::restart_delay::is_election_timeout_record;
pub use state::lease::Lease;
pub use state::read_leases::{HolderId, ReadLeases};
pub use state::status::{NodeState, PeerStatus, Status};
pub use storage::term_history::FormerLog;
pub use transport::announced::UPGRADE_ADVICE;
pub use transport::repair::{Applicant, Condition, RepairRequest, Survivor, Verdict};
pub use transport::standing::{COPY_FILE, FORCED_OUT_FILE};
pub use transport::starting::StartNotice;
pub use transport::{
    Accept, ClientLink, Dial, Dialing, Founding, Incoming, Listed, LogTime, PeerCheck, PeerClocks,
    PeerOptions, PeerStream, ProbeAnswer, ProbeFailure, SentinelPorts, SnapshotFiles, TcpAccept,
    TcpDial, VolumeFiles, is_incoming_snapshot,
};
pub use types::cluster_identity::{Belonging, ClusterId};
pub use types::error::{ProposeError, RaftError};
pub use types::event::{
    Entry, EntryKind, Event, InstallTicket, Membership, Node, Rejection, SnapshotPosition,
};
pub use types::format_levels::{FORMAT_LEVEL_MAX, FORMAT_LEVEL_MIN, FormatLevels};
pub use types::initial_import::{ImportExpectation, InitialImport, SourceKind};
pub use types::presence::Presence;
pub use types::queue::Events;

/// Whether this crate keeps a file of that name in the data directory, besides the log.
#[must_use]
pub fn is_own_file(name: &str) -> bool {
    [COPY_FILE, FORCED_OUT_FILE].contains(&name)
        || storage::term_history::FILES.contains(&name)
        || is_incoming_snapshot(name)
        || is_election_timeout_record(name)
}
