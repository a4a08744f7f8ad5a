//! Applies REPLCONF to a session.

use std::net::SocketAddr;

use holdfast_engine::CommandError;
use holdfast_net::Address;

use crate::client::session::Session;

/// Sets one of a session's REPLCONF options.
///
/// # Errors
/// The option is unknown, or its value is invalid.
pub(crate) fn set(session: &mut Session, name: &[u8], value: &[u8]) -> Result<(), CommandError> {
    if name.eq_ignore_ascii_case(b"rdb-filter-only") {
        session.syncs_functions_only = value.eq_ignore_ascii_case(b"functions");
        return Ok(());
    }
    session.capabilities.replica_options_mut().set(name, value)
}

/// Where a replica serves its own clients. `None` if it is connected through a Unix socket and has
/// announced no host.
pub(crate) fn listening_address(session: &Session) -> Option<Address> {
    let options = session.capabilities.replica_options();
    let peer = || session.address().parse::<SocketAddr>().ok();
    let host = options.and_then(|options| options.host.clone());
    Some(Address {
        host: host.or_else(|| Some(peer()?.ip().to_string()))?,
        port: options.map_or(0, |options| options.listening_port),
    })
}
