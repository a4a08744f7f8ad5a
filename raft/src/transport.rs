//! The peer transport: authenticated connections between the nodes of a cluster.
//!
//! Each connection has one [`Purpose`], so a large append or a snapshot never delays a heartbeat.
//!
//! | Module | Job |
//! |---|---|
//! | `options` | configuration |
//! | `frame`, `message` | the wire format |
//! | `handshake`, `secrets`, `pending_handshakes` | mutual authentication, and its connection limit |
//! | `local_node` | this node's identity; connecting to peers |
//! | `announced`, `address_book`, `clocks`, `membership_status` | what handshakes exchange |
//! | `starting` | answers handshakes while the log is read |
//! | `link_pool` | opens Raft's links, one attempt at a time; spare links for elections |
//! | `client` | outgoing Raft requests |
//! | `server` | incoming Raft requests |
//! | `admission`, `position_check` | which peers and requests are accepted |
//! | `divergence` | keeps committed entries from a leader that lacks them |
//! | `guards` | the rules that tell a move from a copy |
//! | `peer_check`, `placements` | ask peers who they are, and gather the facts for those rules |
//! | `standing` | whether this process may act as its member |
//! | `vote_gate` | when this node stays out of elections |
//! | `refusal_log` | rate-limited logging of refusals |
//! | `snapshot`, `volumes`, `parts` | the transfer of a snapshot and of its volumes; how a file is streamed |
//! | `forwarding` | connections that carry a client's commands |
//! | `repair` | a node's request to be replaced |
//! | `shards` | connections to the nodes of other Raft groups |

use std::time::Duration;

use serde::{Deserialize, Serialize};

pub(crate) mod address_book;
pub(crate) mod admission;
pub(crate) mod announced;
pub(crate) mod client;
mod clocks;
mod divergence;
pub(crate) mod forwarding;
pub(crate) mod frame;
pub(crate) mod guards;
pub(crate) mod handshake;
pub(crate) mod link_pool;
mod local_node;
mod membership_status;
pub(crate) mod message;
mod options;
mod parts;
pub(crate) mod peer_check;
pub(crate) mod pending_handshakes;
mod placements;
mod position_check;
pub(crate) mod probe;
pub(crate) mod refusal_log;
pub(crate) mod repair;
pub(crate) mod secrets;
pub(crate) mod server;
pub(crate) mod shards;
mod snapshot;
pub(crate) mod standing;
pub(crate) mod starting;
pub(crate) mod volumes;
pub(crate) mod vote_gate;

pub(crate) use announced::Init;
pub use clocks::{LogTime, PeerClocks};
pub use forwarding::ClientLink;
pub use holdfast_net::peer::{
    Accept, Dial, Dialing, Incoming, Listed, PeerStream, TcpAccept, TcpDial,
};
pub(crate) use local_node::LocalNode;
pub(crate) use membership_status::MembershipStatus;
pub use options::{Founding, PeerOptions, SnapshotFiles, VolumeFiles};
pub use peer_check::PeerCheck;
pub use probe::{ProbeAnswer, ProbeFailure, SentinelPorts};
pub use snapshot::is_incoming_snapshot;

/// Nodes with different versions refuse each other, and the error names both versions.
pub(crate) const PROTOCOL_VERSION: u32 = 6;

// These limits are for the default election timeout; see `ElectionTimeout::scale`.
/// A peer that leaves a request unanswered for this long is considered gone.
const SILENCE_MAX: Duration = Duration::from_secs(5);
/// The same for heartbeats. It can be shorter, because a new link has nothing to send again.
const HEARTBEAT_SILENCE_MAX: Duration = Duration::from_secs(3);
/// The timeout for connecting, including the handshake.
const CONNECT_MAX: Duration = Duration::from_secs(3);

/// What a connection between nodes is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Purpose {
    /// Log replication, votes and leadership transfers.
    Append,
    /// Heartbeats.
    Control,
    /// Snapshot transfer.
    Snapshot,
    /// The forwarded commands of one client.
    Client,
    /// Only the handshake, to identify the other node.
    Probe,
    /// The requests of another shard. The caller is no member of this cluster.
    Shard,
    /// A request to be replaced, or only the question of `peer_check`.
    Repair,
    /// A request for a volume.
    Volume,
}
