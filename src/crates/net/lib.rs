//! Sockets and TLS for clients, peers and outgoing connections. This crate does not know commands or options.
//!
//! - `stream`    a non-blocking client connection: TCP, TLS or a Unix socket
//! - `shared_stream`  a client connection that another thread serves
//! - `mux`       many streams over one connection, with flow control for each
//! - `address`   where clients reach a node
//! - `bind`      listening sockets
//! - `readiness` what the kernel knows about a socket right now
//! - `blocking`  blocking outgoing connections, for MIGRATE and REPLICAOF
//! - `peer`      connections between the nodes of a cluster
//! - `names`     the addresses of their host names
//! - `tls`       certificates, verification and encrypted connections
//! - `text_file` skips the byte order mark of a file that a user wrote

mod address;
pub mod bind;
pub mod blocking;
pub mod mux;
mod names;
pub mod peer;
pub mod readiness;
mod shared_stream;
mod stream;
mod text_file;
pub mod tls;
mod virtual_stream;

pub use address::{Address, Port};
pub use names::{LookupError, ResolvingDial};
pub use shared_stream::SharedStream;
pub use stream::Stream;
pub use text_file::without_byte_order_marks;
pub use tls::stream::TlsStream;
pub use virtual_stream::{VirtualPeer, VirtualStream};
