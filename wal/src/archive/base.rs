//! Base snapshots: the states from which an archive's entries are replayed.
//!
//! A base is an ordinary snapshot in the folder of its log's archived segments. Under its final name it is complete
//! and durable. The server writes and removes bases. This crate only names them.

use std::path::Path;

use super::{directory_of, files_in};
use crate::WalError;

const PREFIX: &str = "base-";
const SUFFIX: &str = ".rdb";

/// A base snapshot, as its file name describes it. Bases sort by index.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Base {
    /// The index of the last entry that it contains.
    pub index: u64,
    /// The log's time at that entry, in Unix milliseconds.
    pub log_time_ms: i64,
}

impl Base {
    /// The name of its file.
    pub fn file_name(&self) -> String {
        format!("{PREFIX}{:020}-{}{SUFFIX}", self.index, self.log_time_ms)
    }

    /// Parses a file name. Returns `None` for other files.
    pub fn of_name(name: &str) -> Option<Base> {
        let stem = name.strip_circumfix(PREFIX, SUFFIX)?;
        let (index, log_time_ms) = stem.split_once('-')?;
        let found = Base {
            index: index.parse().ok()?,
            log_time_ms: log_time_ms.parse().ok()?,
        };
        // Only the canonical spelling counts, so copies made by hand are ignored.
        (found.file_name() == name).then_some(found)
    }
}

/// The bases of one log in an archive, oldest first.
///
/// # Errors
/// `Io` if the log's folder cannot be read.
pub fn bases(archive: &Path, log_id: &[u8; 16]) -> Result<Vec<Base>, WalError> {
    let files = files_in(&directory_of(archive, log_id))?;
    let names = files.iter().map(|(name, _)| name);
    let mut found: Vec<Base> = names.filter_map(|name| Base::of_name(name)).collect();
    found.sort_unstable();
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_canonical_name_is_a_base() {
        let base = Base {
            index: 1200,
            log_time_ms: 1_795_577_399_000,
        };
        let name = "base-00000000000000001200-1795577399000.rdb";
        assert_eq!(base.file_name(), name);
        assert_eq!(Base::of_name(name), Some(base));
        for strange in [
            "base-1200-1795577399000.rdb",
            "base-00000000000000001200.rdb",
            "base-00000000000000001200-01.rdb",
            "base-00000000000000001200-1795577399000.rdb.tmp",
            "snapshot-00000000000000001200.rdb",
        ] {
            assert_eq!(Base::of_name(strange), None, "{strange}");
        }
    }
}
