//! The top layer: assembles the lower layers into a running node and exposes it to the server.
//!
//! | Module | Job |
//! |---|---|
//! | `address_changes` | keeps member addresses current after a restart elsewhere |
//! | `bootstrap` | forms a cluster from uninitialized nodes |
//! | `handle` | [`Raft`](crate::Raft), the API that the server calls |
//! | `membership` | adds, promotes and removes members; transfers leadership |
//! | `options` | startup options |
//! | `outbox` | submits proposals to openraft in order |
//! | `raft_thread` | the main task: first election, control messages, shutdown |
//! | `start` | recovers the log and starts the raft thread |

mod address_changes;
mod bootstrap;
pub(crate) mod handle;
pub(crate) mod membership;
pub(crate) mod options;
mod outbox;
mod raft_thread;
pub(crate) mod start;

#[cfg(test)]
mod tests;
