//! What a replica says about itself with REPLCONF, before it asks for the stream.

use holdfast_config::{ExportTarget, ReplicaFormat};
use holdfast_engine::{CommandError, number};

/// The capability with which Holdfast identifies itself to its primary.
pub(crate) const NATIVE_CAPABILITY: &str = "holdfast";
/// The capability of a Holdfast that also takes changes of search indexes and loaded scripts.
pub(crate) const STATE_CAPABILITY: &str = "holdfast-state";
/// The longest host name.
const HOST_BYTES_MAX: usize = 255;

/// What the stream of a replica holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StreamFormat {
    pub(crate) data: ReplicaFormat,
    pub(super) state: SentState,
}

/// Which changes of state other than keys a replica gets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum SentState {
    /// Those of function libraries, as from Redis.
    #[default]
    Libraries,
    /// Those of all kinds that a full sync brings.
    All,
}

/// A replica's REPLCONF options.
#[derive(Debug, Default)]
pub(crate) struct ReplicaOptions {
    /// The port on which it serves clients; 0 if it has not said.
    pub(super) listening_port: u16,
    /// The host that it wants to be listed with.
    pub(super) host: Option<String>,
    /// Only Valkey announces a version.
    valkey_major: Option<i64>,
    is_holdfast: bool,
    state: SentState,
    /// It is a backup tool, such as `redis-cli --rdb`.
    is_rdb_only: bool,
}

impl ReplicaOptions {
    pub(super) fn set(&mut self, name: &[u8], value: &[u8]) -> Result<(), CommandError> {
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
            b"capa" if value == STATE_CAPABILITY.as_bytes() => self.state = SentState::All,
            b"capa" => self.is_holdfast |= value.eq_ignore_ascii_case(NATIVE_CAPABILITY.as_bytes()),
            b"rdb-only" => self.is_rdb_only = value != b"0",
            _ => return Err(invalid()),
        }
        Ok(())
    }

    /// The format to send. `configured` applies to a replica that has not identified itself.
    pub(crate) const fn format(&self, configured: ReplicaFormat) -> StreamFormat {
        let data = match self.valkey_major {
            // A backup must hold everything.
            _ if self.is_holdfast || self.is_rdb_only => ReplicaFormat::Native,
            Some(9..) => ReplicaFormat::For(ExportTarget::Valkey9),
            Some(_) => ReplicaFormat::For(ExportTarget::Redis7_0),
            None => configured,
        };
        let state = self.state;
        StreamFormat { data, state }
    }
}
