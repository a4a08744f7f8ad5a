//! Peers: the connections between the nodes of a cluster, and who may make them.
//!
//! | file | holds |
//! |---|---|
//! | `frame.rs`, `message.rs` | the bytes on the wire |
//! | `hello.rs` | how two nodes prove to each other who they are |
//! | `belonging.rs` | the cluster that a data directory belongs to |
//! | `standing.rs` | what a node knows of its own place in the cluster |
//! | `whereabouts.rs` | where other members may be reached |
//! | `clocks.rs` | what the wall clocks of other nodes say |
//! | `rooms.rs` | how full their disks are |
//! | `client.rs` | what openraft asks of other nodes |
//! | `server.rs`, `gate.rs` | what other nodes ask of this one, and who may |
//! | `claims.rs` | what a leader has said of its log, against what it says next |
//! | `snapshot.rs` | a snapshot on its way |
//! | `passing.rs` | connections that carry a client's commands |
//! | `formation.rs` | how nodes that know only a list become a cluster |
//!
//! Every connection is for one [`Purpose`], so that a large append or a snapshot never stands before a heartbeat.

use std::time::Duration;

use serde::{Deserialize, Serialize};

pub(crate) mod address_book;
pub(crate) mod admission;
pub(crate) mod client;
mod clocks;
pub(crate) mod forwarding;
pub(crate) mod frame;
pub(crate) mod handshake;
mod local_node;
mod membership_status;
pub(crate) mod message;
mod options;
pub(crate) mod pending_handshakes;
mod position_check;
pub(crate) mod refusal_log;
pub(crate) mod server;
mod snapshot;
mod socket;

pub use clocks::PeerClocks;
pub use forwarding::ClientLink;
pub use frame::PeerStream;
pub(crate) use local_node::LocalNode;
pub(crate) use membership_status::MembershipStatus;
pub use options::{Listed, PeerOptions, SnapshotFiles};
pub use socket::{Accept, Dial, Dialing, Incoming, TcpAccept, TcpDial};

/// Nodes that speak another version refuse each other by name.
pub(crate) const PROTOCOL_VERSION: u32 = 6;

/// A peer that owes an answer for so long is taken for gone.
const SILENCE_MAX: Duration = Duration::from_secs(5);
/// A connection is made and greeted within this time, or not at all.
const CONNECT_MAX: Duration = Duration::from_secs(3);

/// What a connection between nodes is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Purpose {
    /// Entries.
    Append,
    /// Heartbeats, votes, hand-overs.
    Control,
    /// A snapshot.
    Snapshot,
    /// The commands of one client.
    Client,
    /// Learning who the other node is.
    Probe,
}
