//! Finds the mark of a server that is newer than those whose files this version knows in full.
//!
//! In a file with such a mark, a well-formed command or record that is unknown is no damage.

use std::fmt;
use std::io::Read as _;
use std::path::Path;

use holdfast_formats::rdb::{Dialect, RdbReader, Record};

use crate::cause::{Cause, RDB_HEADER_BYTES};
use crate::error::FilesError;
use crate::open::open;

/// The latest releases whose commands and records are all known, by major and minor version.
const REDIS_KNOWN: (u32, u32) = (8, 12);
const VALKEY_KNOWN: (u32, u32) = (9, 2);
/// The major version that development builds and some forks report.
const UNRELEASED: u32 = 255;
/// Servers name their version within this many bytes.
const BEGINNING_BYTES: usize = 4096;

/// What shows that a newer server has written a file. `Display` names that server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NewerServer {
    /// Its product, and its major and minor version.
    Release(&'static str, (u32, u32)),
    /// The version in the header.
    RdbVersion(u32),
    /// It has no release number, and writes the latest known RDB version.
    Unreleased,
    /// See [`Cause::NewerCompression`].
    Compression,
}

impl NewerServer {
    /// A file that cannot be read has no mark. Whoever reads the whole of it reports why.
    pub(crate) fn of_own(path: &Path) -> Option<Self> {
        // A pipe can be read only once.
        let opened = match path.is_file().then(|| open(path))? {
            Ok(opened) => opened,
            Err(FilesError::Unreadable {
                cause: Cause::NewerCompression,
                ..
            }) => return Some(Self::Compression),
            Err(_) => return None,
        };
        let mut beginning = Vec::new();
        let mut stream = opened.take(BEGINNING_BYTES as u64);
        stream.read_to_end(&mut beginning).ok()?;
        Self::of_image(&beginning)
    }

    /// The mark in the header or the first fields of RDB data.
    #[must_use]
    pub fn of_image(bytes: &[u8]) -> Option<Self> {
        let beginning = bytes.get(..BEGINNING_BYTES).unwrap_or(bytes);
        let (header, records) = beginning.split_at_checked(RDB_HEADER_BYTES)?;
        let (dialect, digits) = match header.strip_prefix(b"VALKEY") {
            Some(digits) => (Dialect::Valkey, digits),
            None => (
                Dialect::Redis,
                header.strip_prefix(b"REDIS").unwrap_or_default(),
            ),
        };
        // The fields count even behind an unknown or damaged header.
        let version: u32 = String::from_utf8_lossy(digits).parse().unwrap_or(0);
        let mut reader = RdbReader::resume(records, None, 0, version, dialect);
        let (mut redis, mut valkey) = (None, None);
        while let Ok(Some(Record::Aux { name, value })) = reader.next_record() {
            match &name[..] {
                b"redis-ver" => redis = release(&value).map(|it| ("Redis", it, REDIS_KNOWN)),
                b"valkey-ver" => valkey = release(&value).map(|it| ("Valkey", it, VALKEY_KNOWN)),
                _ => {}
            }
        }
        match valkey.or(redis) {
            Some((product, release, known)) if release > known && release.0 < UNRELEASED => {
                Some(Self::Release(product, release))
            }
            _ if dialect.is_newer(version) => Some(Self::RdbVersion(version)),
            Some((_, (UNRELEASED, _), _)) if dialect.is_newer(version + 1) => {
                Some(Self::Unreleased)
            }
            _ => None,
        }
    }
}

impl fmt::Display for NewerServer {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a newer server")?;
        match self {
            Self::Release(product, (major, minor)) => write!(out, " ({product} {major}.{minor})"),
            Self::RdbVersion(version) => write!(out, " (of RDB version {version})"),
            Self::Unreleased => out.write_str(" (a development build)"),
            Self::Compression => out.write_str(" (Valkey)"),
        }
    }
}

fn release(text: &[u8]) -> Option<(u32, u32)> {
    let mut numbers = std::str::from_utf8(text).ok()?.split('.').map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}
