//! Decides where a command runs. A follower forwards to the leader and relays the replies, so any
//! client can use any node. See "Forwarding" in `docs/internals/invariants.md`.
//!
//! Each such client gets a channel on the follower's one connection to the leader, its trunk. Its
//! commands run there in an ordinary session that has the client's identity. A transaction is
//! queued on the follower until EXEC. Commands about the follower itself run locally, in order with
//! the others. `client::forwarding` holds the state of both ends, and `node::trunks` their tasks.
//!
//! - `dispatch`: names every step of a command.
//! - `route`: decides whether a command runs locally, is forwarded, or waits.
//! - `reloading`: which commands wait while this node reloads its data.
//! - `send`: connects to the leader and sends a command.
//! - `resume`: moves watches, subscriptions and tracking to the next leader.
//! - `retry`: dispatches commands again that no leader has executed.
//! - `resolve`: finds the outcomes of the commands on a broken trunk in the log.
//! - `local`: commands that run on the follower, but consult the leader.
//! - `follower_reads`: linearizable reads on a follower.
//! - `leased_reads`: reads that a follower answers under its read lease.
//! - `barrier`: parks a command until this node is current.
//! - `redirect`: registers the target of CLIENT TRACKING REDIRECT with the leader.
//! - `scripts`: gives the leader the scripts that a connection has sent earlier.
//! - `settings`: splits CONFIG SET between this node and the leader.
//! - `host`: what a link to the leader needs from this node.
//! - `step_down`: passes this node's clients on when it stops leading.
//! - `briefing`: prepares the next leader in a transfer.
//! - `survey`: runs CLIENT LIST and CLIENT KILL on all nodes.
//!
//! Invariants:
//!
//! - Replies reach the client in the order of its commands.
//! - A command goes to another leader only if it has certainly had no effect.
//! - If the outcome of a write is unknown, the client is told so and its connection is closed.

mod barrier;
pub(crate) mod briefing;
pub(crate) mod dispatch;
pub(crate) mod follower_reads;
mod host;
pub(crate) mod leased_reads;
mod local;
mod redirect;
mod reloading;
pub(crate) mod resolve;
pub(crate) mod resume;
pub(crate) mod retry;
mod route;
mod scripts;
mod send;
mod settings;
pub(crate) mod step_down;
pub(crate) mod survey;
