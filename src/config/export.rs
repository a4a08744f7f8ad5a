//! The options of an export: `--export`, `--target` and HOLDFAST EXPORT.

use std::path::PathBuf;

/// What is to be exported.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExportOptions {
    /// Where to: a name that ends in `.rdb` is a file, any other an append-only directory.
    pub path: PathBuf,
    /// For which server.
    pub target: ExportTarget,
}

/// A server that loads what is exported.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ExportTarget {
    /// Redis 7.0 and 7.2, and Valkey up to 8.
    #[default]
    Redis7_0,
    /// Redis 7.4, which has deadlines of hash fields.
    Redis7_4,
    /// Redis 8, which has filters and time series, too.
    Redis8,
    /// Redis Stack 7.4.
    Stack,
}

impl ExportTarget {
    /// The target of this name.
    #[must_use]
    pub fn of_name(name: &[u8]) -> Option<Self> {
        match name.to_ascii_lowercase().as_slice() {
            b"7.0" => Some(Self::Redis7_0),
            b"7.4" => Some(Self::Redis7_4),
            b"8" => Some(Self::Redis8),
            b"stack" => Some(Self::Stack),
            _ => None,
        }
    }
}
