//! Process-wide services that know nothing of the database.
//!
//! | module | job |
//! |---|---|
//! | `allocator`, `lazy_free` | count allocated bytes; free large values in the background |
//! | `cgroup` | the memory limit of the container |
//! | `clock`, `random` | the clocks; random identifiers |
//! | `digest` | a short digest for comparisons between nodes |
//! | `thread`, `simulation` | helper threads; what the deterministic simulation replaces |
//! | `rare` | counts rare states for the simulation |
//! | `file_thread` | the file I/O of the command thread |
//! | `anchor` | stops the process if the data directory's path leads elsewhere |
//! | `logging` | the server log |
//! | `latency`, `rates`, `process_info` | measurements for INFO and LATENCY |
//! | `mailbox` | a queue to one task |
//! | `systemd` | notifications to systemd |
//! | `version` | the versions and test features that this build reports |

pub mod allocator;
pub(crate) mod anchor;
pub(crate) mod cgroup;
pub(crate) mod clock;
pub(crate) mod digest;
pub(crate) mod file_thread;
pub(crate) mod latency;
pub(crate) mod lazy_free;
pub mod logging;
pub(crate) mod mailbox;
pub(crate) mod process_info;
pub(crate) mod random;
#[cfg(feature = "simulation")]
pub mod rare;
#[cfg(not(feature = "simulation"))]
pub(crate) mod rare;
pub(crate) mod rates;
pub(crate) mod simulation;
pub(crate) mod systemd;
pub(crate) mod thread;
pub(crate) mod version;
