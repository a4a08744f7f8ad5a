//! The options that `CONFIG SET` replicates in a cluster: those that decide what a command does on the leader.
//!
//! Their values are written to the Raft log and to snapshots, so none may be a path or an address. The only
//! secret is the login for a primary, which is replicated only between REPLICAOF and REPLICAOF NO ONE.

/// The login for a primary. A node neither logs nor announces these values.
pub const PRIMARY_LOGIN: [&str; 2] = holdfast_engine::settings::PRIMARY_LOGIN;
