//! [`Item`]: one piece of what a source holds.

use holdfast_engine::digest::Digest;

/// Something to execute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Item {
    /// A function library.
    Library(Vec<u8>),
    /// A loaded script.
    Script(Vec<u8>),
    /// A key from RDB data.
    Key {
        /// Its database.
        database: u32,
        /// Its name.
        key: Vec<u8>,
        /// Its value in the format of DUMP.
        payload: Vec<u8>,
        /// When it expires.
        expires_at_ms: Option<i64>,
        /// Whether BLESS protects it.
        is_blessed: bool,
        /// Its LRU idle time, if the file has one.
        idle_seconds: Option<u64>,
        /// Its LFU counter, if the file has one.
        frequency: Option<u8>,
        /// Its digest.
        digest: Digest,
    },
    /// A command of an append-only file.
    Command {
        /// The database in which it runs.
        database: u32,
        /// Its name and arguments.
        arguments: Vec<Vec<u8>>,
    },
}
