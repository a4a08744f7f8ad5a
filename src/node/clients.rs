//! Serves connected clients: reads their connections, pushes messages to them, and enforces the
//! limits on them. Their state is in `crate::client`.

pub(crate) mod acl;
pub mod connection;
pub(crate) mod idle;
pub mod memory_limit;
pub mod monitor;
pub(crate) mod pause;
pub(crate) mod publish;
pub(crate) mod push;
pub(crate) mod replicas;
pub(crate) mod sentinel;
pub(crate) mod survey;
pub(crate) mod tracking;
