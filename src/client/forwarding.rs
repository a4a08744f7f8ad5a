//! The state of clients whose commands a follower forwards to the leader. `node::forward` decides
//! which commands those are.
//!
//! - `upstream`: the follower's connection to the leader for one client.
//! - `forwarded`: the leader's session for that client.
//! - `frame`, `report`: what the leader sends back.
//! - `mirror`: the follower's copy of the session state at the leader.

pub(crate) mod forwarded;
pub(crate) mod frame;
pub(crate) mod mirror;
pub(crate) mod report;
pub(crate) mod upstream;

use std::time::Duration;

/// How long a command waits for a leader to be elected or connected. This is one lease, since no
/// other node can become leader sooner.
pub(crate) const LEADER_WAIT_MAX: Duration = Duration::from_millis(600);
