//! Tests of TLS against the server binary. `authority`, `client` and `node` are the harness.

mod authority;
mod between_nodes;
mod client;
mod connections;
mod node;
mod openssl_certificates;
mod renewal;
