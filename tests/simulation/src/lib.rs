//! Deterministic simulation of Holdfast clusters, with simulated clocks, disks and networks.
//!
//! One thread runs all nodes, tick by tick. Every random choice derives from one seed, so a run can
//! be repeated exactly. `simulate --seeds N` runs many seeds, and `tests/seeds.rs` runs a few in
//! every test run.
//!
//! | modules | job |
//! |---|---|
//! | `world` | one run, from the first tick to the final checks |
//! | `faults` | the fault schedule |
//! | `machine`, `hosts` | a node with its process, disk and clock, and how nodes are numbered |
//! | `network` | the connections of nodes and clients |
//! | `clients` | the client workload |
//! | `bank` | transfers that must roll back, and their audit |
//! | `sessions` | keys and fields that expire while all nodes read them |
//! | `logins` | a user that changes while its clients log in at all nodes |
//! | `locks` | locks and ONCE records that must last their TTL |
//! | `connections` | scripts, watches, subscriptions and caches, which must see one server |
//! | `members` | membership changes |
//! | `oracle`, `history` | the correctness checks |
//! | `trace`, `chance` | the event trace, and the seeded random choices |

#![cfg(feature = "enabled")]

mod bank;
pub mod chance;
pub mod clients;
mod connections;
pub mod faults;
pub mod history;
mod hosts;
mod locks;
mod logins;
pub mod machine;
mod members;
pub mod network;
pub mod oracle;
mod sessions;
pub mod trace;
pub mod world;

pub use world::{
    Hazard, LEASE_SEEDS_FROM, LeaseCase, Mishap, Report, Run, Scenario, TopologyTraffic,
    measure_topology, run, run_sharded,
};
