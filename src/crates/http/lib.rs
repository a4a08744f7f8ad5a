//! The HTTP port: probes, Prometheus metrics and the status page.
//!
//! It runs on a thread of its own and answers from the last [`report::Report`] that the command
//! thread has published. A request never waits for that thread, and never changes the node.
//!
//! - `server`   the thread, its listeners and its limits
//! - `routes`   the response to a request
//! - `access`   passwords, client certificates and protected mode
//! - `report`   what the command thread publishes
//! - `board`    the last report, and whether it is too old
//! - `backup`   the backup beside this node, and whether it is stale
//! - `metrics`  `/metrics`
//! - `page`, `series`  the status page, and the data of its charts

mod access;
mod backup;
mod board;
mod metrics;
mod page;
pub mod report;
mod routes;
mod series;
mod server;

pub use access::{Access, Accounts, Login};
pub use server::{HttpServer, Settings};
