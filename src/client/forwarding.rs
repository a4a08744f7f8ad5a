//! The state of clients whose commands a follower forwards to the leader. `node::routing` decides
//! which commands those are.
//!
//! - `trunks`, `trunk`: the multiplexed connections between a follower and its leader.
//! - `upstream`: the follower's side of one client: its link, and what outlasts that.
//! - `host`: what that side needs from its node.
//! - `link_state`: why a link has ended.
//! - `forwarded`: the leader's session for that client.
//! - `frame`, `report`: what the leader sends back.
//! - `receipt`: the copy of those frames in the log, which outlives the leader.
//! - `busy_script`: a script that must not go to the next leader.
//! - `mirror`: the follower's copy of the session state at the leader.
//! - `config_set`, `array_reply`: the follower's part of a forwarded CONFIG SET, also in a transaction.
//! - `handback`: what a session takes from one leader to the next.
//! - `questions`: a follower's questions to the leader, whether it is current.
//! - `read_lease`: a follower's read lease, and the keys that its leader is changing.
//! - `survey`: CLIENT LIST and CLIENT KILL on their way to the other nodes.

mod array_reply;
pub(crate) mod busy_script;
mod config_set;
pub(crate) mod forwarded;
pub(crate) mod frame;
pub(crate) mod handback;
pub(crate) mod host;
pub(crate) mod link_state;
pub(crate) mod mirror;
pub(crate) mod questions;
pub(crate) mod read_lease;
pub(crate) mod receipt;
pub(crate) mod report;
pub(crate) mod survey;
pub(crate) mod trunk;
pub(crate) mod trunks;
pub(crate) mod upstream;
