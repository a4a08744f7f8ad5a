//! The top layer: assembles the lower layers into a running node and exposes it to the server.
//!
//! | Module | Job |
//! |---|---|
//! | `address_changes` | keeps member addresses current after a restart elsewhere |
//! | `bootstrap` | forms a cluster from uninitialized nodes |
//! | `campaigning` | decides when this node may campaign |
//! | `change` | the cluster changes that an operator can request |
//! | `config` | openraft's configuration |
//! | `handle` | [`Raft`](crate::Raft), the API that the server calls |
//! | `membership` | adds, promotes and removes members; transfers leadership |
//! | `options` | startup options |
//! | `outbox` | submits proposals to openraft in order |
//! | `raft_thread` | the main task: first election, control messages, shutdown |
//! | `restart_delay` | how long a restarted node stays out of elections |
//! | `start` | recovers the log and starts the raft thread |
//! | `start_check` | looks for this node's original, and for a member that was forced out |
//! | `timers` | campaigns when the leader's process has died; adds and pauses heartbeats |
//! | `upgrade` | prepares all members for a new format level |
//! | `watcher` | follows openraft's metrics |

mod address_changes;
mod bootstrap;
mod campaigning;
pub(crate) mod change;
mod config;
pub(crate) mod handle;
mod membership;
pub(crate) mod options;
mod outbox;
mod raft_thread;
pub(crate) mod restart_delay;
pub(crate) mod start;
mod start_check;
mod timers;
mod upgrade;
mod watcher;

#[cfg(test)]
mod tests;
