//! Sockets and TLS for clients, peers and outgoing connections. This crate does not know commands or options.
//!
//! - `stream`    a non-blocking client connection: TCP, TLS or a Unix socket
//! - `address`   where clients reach a node
//! - `bind`      listening sockets
//! - `blocking`  blocking outgoing connections, for MIGRATE and REPLICAOF
//! - `tls`       certificates, verification and encrypted connections

mod address;
pub mod bind;
pub mod blocking;
mod stream;
pub mod tls;

pub use address::{Address, Port};
pub use stream::Stream;
pub use tls::stream::TlsStream;
