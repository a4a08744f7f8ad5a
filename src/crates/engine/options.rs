//! The options that handlers read. They decide what a command does on the leader, and never how an
//! effect is replayed: a follower, or a later start, may have other values.

use crate::changes;
use crate::keyspace::{Keyspace, Mode};
use crate::origin::JsonModule;
use crate::values::json;
use crate::values::stream::Window;

/// Whose behaviour applies where Redis 7.0 and Redis 8 disagree (`holdfast-compatibility`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Compatibility {
    /// The error texts, encoding names and script rules of Redis 7.0.
    #[default]
    Seven,
    /// Those of Redis 8.8.
    Eight,
}

impl Compatibility {
    /// The name of the option.
    pub const OPTION: &str = "holdfast-compatibility";

    /// Parses a value of the option.
    #[must_use]
    pub const fn of_text(text: &[u8]) -> Option<Self> {
        match text {
            b"7" => Some(Self::Seven),
            b"8" => Some(Self::Eight),
            _ => None,
        }
    }

    /// The value of the option.
    #[must_use]
    pub const fn text(self) -> &'static [u8] {
        match self {
            Self::Seven => b"7",
            Self::Eight => b"8",
        }
    }

    /// Whether the behaviour of Redis 8.8 applies.
    #[must_use]
    pub const fn is_eight(self) -> bool {
        matches!(self, Self::Eight)
    }

    /// The version that clients are told.
    #[must_use]
    pub const fn redis_version(self) -> &'static str {
        match self {
            Self::Seven => "7.0.15",
            Self::Eight => "8.8.0",
        }
    }
}

/// Whose payload DUMP and MIGRATE write for a hash with field TTLs (`holdfast-dump-format`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DumpFormat {
    /// That of Redis 7.4 and later.
    #[default]
    Redis,
    /// That of Valkey 9.
    Valkey,
}

/// The current values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Options {
    /// `holdfast-compatibility`.
    pub compatibility: Compatibility,
    /// The `holdfast-json-*` options.
    pub json: json::Limits,
    /// The `holdfast-search-*` options.
    pub search: holdfast_search::Limits,
    /// `holdfast-import-json-module`, unless it is `auto`.
    pub source_json: Option<JsonModule>,
    /// The `holdfast-changes-*` options.
    pub changes: changes::Limits,
    /// The `holdfast-ledger-*` options.
    pub ledger: holdfast_ledger::Limits,
    /// `holdfast-dump-format`.
    pub dump_format: DumpFormat,
    /// `stream-idmp-duration` and `stream-idmp-maxsize`.
    pub idempotence: Window,
    /// `set-max-listpack-entries`: members.
    pub set_max_listpack_entries: usize,
    /// `set-max-listpack-value`: bytes of a member.
    pub set_max_listpack_value: usize,
    /// The log has no space, so PFCOUNT does not store its result.
    pub is_log_full: bool,
    /// On a tight disk: once the pending entries of change streams have this size, a read or a
    /// rollback leaves further expired keys in place.
    pub expiry_entries_bytes_max: Option<usize>,
}

impl Keyspace {
    /// The mode in which a command runs now. Replay always follows Redis 7.0, as the releases that
    /// had no mode did.
    #[must_use]
    pub const fn compatibility(&self) -> Compatibility {
        match self.mode() {
            Mode::Execute => self.options.compatibility,
            Mode::Replay => Compatibility::Seven,
        }
    }
}
