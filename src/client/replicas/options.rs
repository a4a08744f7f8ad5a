//! What a replica says about itself with REPLCONF, before it asks for the stream.

use holdfast_config::{ExportTarget, ReplicaFormat};
use holdfast_engine::{CommandError, number};

use crate::storage::losses::MissingModules;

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
    pub(crate) missing: MissingModules,
    pub(crate) state: SentState,
}

/// Which changes of state other than keys a replica gets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum SentState {
    /// Those of function libraries, as from Redis.
    #[default]
    Libraries,
    /// Those of all kinds that a full sync brings.
    All,
}

/// A replica's REPLCONF options.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct ReplicaOptions {
    /// The port on which it serves clients; 0 if it has not said.
    pub(super) listening_port: u16,
    /// The host that it wants to be listed with.
    pub(super) host: Option<String>,
    /// The major and minor version. Only Valkey announces one.
    valkey_version: Option<(i64, i64)>,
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
                let mut numbers = value.split(|byte| *byte == b'.').map(number::parse_i64);
                let major = numbers.next().flatten().ok_or_else(invalid)?;
                self.valkey_version = Some((major, numbers.next().flatten().unwrap_or(0)));
            }
            b"capa" if value == STATE_CAPABILITY.as_bytes() => self.state = SentState::All,
            b"capa" => self.is_holdfast |= value.eq_ignore_ascii_case(NATIVE_CAPABILITY.as_bytes()),
            b"rdb-only" => self.is_rdb_only = value != b"0",
            _ => return Err(invalid()),
        }
        Ok(())
    }

    /// The REPLCONF command that gives another session these options.
    pub(crate) fn command(&self) -> Vec<String> {
        let flag = |is_set: bool, value: &str| is_set.then(|| value.to_owned());
        let version = |(major, minor)| format!("{major}.{minor}");
        let options = [
            ("listening-port", Some(self.listening_port.to_string())),
            ("ip-address", self.host.clone()),
            ("version", self.valkey_version.map(version)),
            ("capa", flag(self.is_holdfast, NATIVE_CAPABILITY)),
            ("capa", flag(self.state == SentState::All, STATE_CAPABILITY)),
            ("rdb-only", flag(self.is_rdb_only, "1")),
        ];
        let mut words = vec!["REPLCONF".to_owned()];
        for (name, value) in options {
            words.extend(value.into_iter().flat_map(|it| [name.to_owned(), it]));
        }
        words
    }

    /// Whether it has said that it is Holdfast.
    pub(crate) const fn is_holdfast(&self) -> bool {
        self.is_holdfast
    }

    /// Whether it is meant to get all data: it is a Holdfast or a backup tool.
    pub(crate) const fn needs_everything(&self) -> bool {
        self.is_holdfast || self.is_rdb_only
    }

    /// The format to send. `configured` applies to a replica that has not identified itself.
    pub(crate) fn format(
        &self,
        configured: ReplicaFormat,
        missing: MissingModules,
    ) -> StreamFormat {
        let data = match self.valkey_version {
            _ if self.needs_everything() => ReplicaFormat::Native,
            Some((9.., _)) => ReplicaFormat::For(ExportTarget::Valkey9),
            Some(_) => ReplicaFormat::For(ExportTarget::Redis7_0),
            None => configured,
        };
        StreamFormat {
            data,
            missing,
            state: self.state,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_reproduces_every_option() {
        let all = ReplicaOptions {
            listening_port: 7001,
            host: Some("replica.test".to_owned()),
            valkey_version: Some((9, 1)),
            is_holdfast: true,
            state: SentState::All,
            is_rdb_only: true,
        };
        for options in [ReplicaOptions::default(), all] {
            let mut copy = ReplicaOptions::default();
            for pair in options.command()[1..].chunks(2) {
                copy.set(pair[0].as_bytes(), pair[1].as_bytes()).unwrap();
            }
            assert_eq!(copy, options);
        }
    }
}
