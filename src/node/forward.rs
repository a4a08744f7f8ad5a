//! Forwarding: a follower sends its clients' commands to the leader and relays the replies, so any
//! client can use any node. See "Forwarding" in `docs/internals/invariants.md`.
//!
//! Each such client gets its own connection to the leader, over the authenticated peer transport.
//! Its commands run there in an ordinary session that has the client's identity. A transaction is
//! queued on the follower until EXEC. Commands about the follower itself run locally, in order with
//! the others. `client::forwarding` holds the state of both ends.
//!
//! - `route`: decides whether a command runs locally, is forwarded, or waits.
//! - `send`: connects to the leader and sends a command.
//! - `retry`: dispatches commands again that no leader has executed.
//! - `admission`: local replies that the leader may replace with an error.
//! - `read_index`: linearizable reads on a follower.
//! - `redirect`: registers the target of CLIENT TRACKING REDIRECT with the leader.
//! - `counts`: fetches the leader's counters for INFO.
//! - `host`: what the connection to the leader needs from this node.
//! - `accept`: the leader's side.
//!
//! Invariants:
//!
//! - Replies reach the client in the order of its commands.
//! - A command goes to another leader only if it was certainly not executed.
//! - If the outcome of a write is unknown, the client is told so and its connection is closed.

pub(crate) mod accept;
mod admission;
mod counts;
pub(crate) mod host;
mod read_index;
mod redirect;
pub(crate) mod retry;
pub(crate) mod route;
pub(crate) mod send;
