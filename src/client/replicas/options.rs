//! What a replica says about itself with REPLCONF, before it asks for the stream.

use std::net::SocketAddr;

use holdfast_config::{ExportTarget, ReplicaFormat};
use holdfast_engine::{CommandError, number};
use holdfast_net::Address;

use crate::client::session::Session;

/// The capability with which Holdfast identifies itself to its primary.
pub(crate) const NATIVE_CAPABILITY: &str = "holdfast";
/// The longest host name.
const HOST_BYTES_MAX: usize = 255;

/// A replica's REPLCONF options.
#[derive(Debug, Default)]
pub(crate) struct ReplicaOptions {
    /// The port on which it serves clients; 0 if it has not said.
    listening_port: u16,
    /// The host that it wants to be listed with.
    host: Option<String>,
    /// Only Valkey announces a version.
    valkey_major: Option<i64>,
    is_holdfast: bool,
    /// It is a backup tool, such as `redis-cli --rdb`.
    is_rdb_only: bool,
}

impl ReplicaOptions {
    fn set(&mut self, name: &[u8], value: &[u8]) -> Result<(), CommandError> {
        let invalid = || CommandError::ReplicationOption(String::from_utf8_lossy(name).into());
        match name.to_ascii_lowercase().as_slice() {
            b"listening-port" => {
                let port = number::parse_i64(value).and_then(|port| u16::try_from(port).ok());
                self.listening_port = port.ok_or(CommandError::NotAnInteger)?;
            }
            b"ip-address" => {
                // Anything else could break a line of INFO.
                let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b".:-_%".contains(byte);
                let is_host =
                    (1..=HOST_BYTES_MAX).contains(&value.len()) && value.iter().all(is_plain);
                self.host = is_host.then(|| String::from_utf8_lossy(value).into_owned());
            }
            b"version" => {
                let major = value.split(|byte| *byte == b'.').next();
                self.valkey_major = Some(major.and_then(number::parse_i64).ok_or_else(invalid)?);
            }
            b"capa" => self.is_holdfast |= value.eq_ignore_ascii_case(NATIVE_CAPABILITY.as_bytes()),
            b"rdb-only" => self.is_rdb_only = value != b"0",
            _ => return Err(invalid()),
        }
        Ok(())
    }

    /// The format to send. `configured` applies to a replica that has not identified itself.
    pub(crate) const fn format(&self, configured: ReplicaFormat) -> ReplicaFormat {
        match self.valkey_major {
            // A backup must hold everything.
            _ if self.is_holdfast || self.is_rdb_only => ReplicaFormat::Native,
            Some(9..) => ReplicaFormat::For(ExportTarget::Valkey9),
            Some(_) => ReplicaFormat::For(ExportTarget::Redis7_0),
            None => configured,
        }
    }
}

/// Sets one of a session's REPLCONF options.
///
/// # Errors
/// The option is unknown, or its value is invalid.
pub(crate) fn set(session: &mut Session, name: &[u8], value: &[u8]) -> Result<(), CommandError> {
    if name.eq_ignore_ascii_case(b"rdb-filter-only") {
        session.syncs_functions_only = value.eq_ignore_ascii_case(b"functions");
        return Ok(());
    }
    session
        .replica_options
        .get_or_insert_default()
        .set(name, value)
}

/// Records, on a follower, the options of a REPLCONF command that it forwards.
pub(crate) fn mirror(session: &mut Session, command: &[&[u8]]) {
    for pair in command.get(1..).unwrap_or_default().chunks_exact(2) {
        // The leader replies with the error.
        if set(session, pair[0], pair[1]).is_err() {
            return;
        }
    }
}

/// Where a replica serves its own clients. `None` if it is connected through a Unix socket and has
/// announced no host.
pub(crate) fn listening_address(session: &Session) -> Option<Address> {
    let options = session.replica_options.as_deref();
    let peer = || session.address().parse::<SocketAddr>().ok();
    let host = options.and_then(|options| options.host.clone());
    Some(Address {
        host: host.or_else(|| Some(peer()?.ip().to_string()))?,
        port: options.map_or(0, |options| options.listening_port),
    })
}
