//! What follows a change of the keyspace, whoever has made it.
//!
//! - `completion`: holds the reply until its batch commits, and propagates the effects.
//! - `forwarded_reply`: the frames and the receipt of a reply to a follower.
//! - `changes`: fills the change streams.
//! - `internal`: executes the writes that the server makes without a client.
//! - `hiding`: decides whether reads remove the expired keys that they meet.

pub(crate) mod changes;
pub(crate) mod completion;
mod forwarded_reply;
pub(crate) mod hiding;
pub(crate) mod internal;
