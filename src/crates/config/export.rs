//! The options of an export: `--export`, `--target`, `--allow-loss` and HOLDFAST EXPORT.

use std::path::PathBuf;

/// The destination and format of an export.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExportOptions {
    /// A path that ends in `.rdb` becomes an RDB file, and any other an append-only directory.
    pub path: PathBuf,
    /// The server that must be able to load it.
    pub target: ExportTarget,
    /// The user accepts that keys which the target cannot hold are left out or changed.
    pub allows_loss: bool,
}

/// A server version that an export is written for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ExportTarget {
    /// Redis 7.0 and 7.2, and Valkey up to 8.
    #[default]
    Redis7_0,
    /// Redis 7.4, which adds hash field TTLs.
    Redis7_4,
    /// Redis 8, which adds JSON, Bloom filters and time series.
    Redis8,
    /// Redis 8.8, which adds the XNACK and IDMP state of streams.
    Redis8_8,
    /// Redis 8.12, which adds TTLs of set members and blessed keys.
    Redis8_12,
    /// Redis Stack 7.4.
    Stack,
    /// Valkey 9, which has hash field TTLs in a file format of its own.
    Valkey9,
}

/// What a Redis replica is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaFormat {
    /// Snapshots and writes as they are, for Holdfast itself and for backups.
    Native,
    /// Only what this server can load.
    For(ExportTarget),
}

impl ReplicaFormat {
    /// The values of `holdfast-replica-format`.
    pub(crate) const NAMES: &[&str] = &[
        "7.0", "7.4", "8", "8.8", "8.12", "stack", "valkey9", "holdfast",
    ];

    /// Parses one of [`Self::NAMES`].
    pub(crate) fn of_name(name: &[u8]) -> Self {
        ExportTarget::of_name(name).map_or(Self::Native, Self::For)
    }
}

impl ExportTarget {
    /// Parses the argument of `--target`.
    #[must_use]
    pub fn of_name(name: &[u8]) -> Option<Self> {
        match name.to_ascii_lowercase().as_slice() {
            b"7.0" => Some(Self::Redis7_0),
            b"7.4" => Some(Self::Redis7_4),
            b"8" => Some(Self::Redis8),
            b"8.8" => Some(Self::Redis8_8),
            b"8.12" => Some(Self::Redis8_12),
            b"stack" => Some(Self::Stack),
            b"valkey9" => Some(Self::Valkey9),
            _ => None,
        }
    }

    /// The name that [`Self::of_name`] accepts.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Redis7_0 => "7.0",
            Self::Redis7_4 => "7.4",
            Self::Redis8 => "8",
            Self::Redis8_8 => "8.8",
            Self::Redis8_12 => "8.12",
            Self::Stack => "stack",
            Self::Valkey9 => "valkey9",
        }
    }
}
