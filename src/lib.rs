//! The Holdfast server. `src/ARCHITECTURE.md` shows the path of a write and of a read through it.
//!
//! - `server` puts a node together · `command_line` · `reconfigure` · `logging` · `identity`, `mark` · `connection` the task of a client
//! - `core` what the one thread of commands works on · `session`, `sessions`, `outgoing`, `output_limits`
//! - `registry`, `dispatch`, `commands/` from a command line to its reply
//! - `cluster` the other nodes, as the options name them · `members` as clients are told of them · `sentinel`
//! - `forward/` the clients of a node that follows · `hand_over` leadership · `waiting` WAIT
//! - `replication/` batches, epochs, held replies · `clock` the leader's time
//! - `scripting/` Lua: scripts and functions
//! - `migration/` keys that are sent to other servers · `import/` data that come from them · `replica_link/` servers that follow
//! - `snapshot/` RDB files · `reaper` frees large values · `latency/` events that took long, and distributions
//! - `simulation` the core of a node in a simulation, in builds that are made for that
//! - `blocked`, `watch`, `pubsub`, `monitor` what waits for changes · `delivery` of messages · `info`, `stats`, `sensitive`
//! - `expiry`, `memory` when keys are removed by time, and by `maxmemory` · `allocator`

pub mod client;
pub mod commands;
pub mod node;
pub mod platform;
pub mod server;
pub mod shard;
pub mod storage;
pub mod transfer;

// Paths that release 0.1.0 exported.
#[doc(hidden)]
pub use holdfast_net::{self as net, tls};
#[doc(hidden)]
pub mod config {
    pub use holdfast_config::{LagLimits as Laggards, StartupFlags as ForThisStart, *};

    pub mod start {
        pub use holdfast_config::start::{Start, StartError};

        pub use crate::server::command_line::parse as start;
    }
}

/// The Redis version whose behaviour clients find here.
pub const REDIS_VERSION: &str = "7.0.15";
