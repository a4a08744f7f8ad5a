//! The folders into which `--rewind` moves files. They have no root object, and a stream's files
//! there may start at any number.

use std::path::Path;

use crate::base::clock::utc_text;
use crate::base::shell::{quoted, quoted_word};
use crate::inputs::backup::error::BackupError;
use crate::inputs::backup::store::{JOURNAL_ROOT_NAME, Store};
use crate::inputs::journal::chain::Chain;

const PREFIX: &str = "set-aside-";

pub(super) fn folder_name(time_ms: i64) -> String {
    format!("{PREFIX}{}", utc_text(time_ms).replace(['-', ':'], ""))
}

pub(super) fn is_folder(store: &dyn Store) -> Result<bool, BackupError> {
    let name = store.location().file_name().unwrap_or_default();
    Ok(name.to_string_lossy().starts_with(PREFIX) && store.get(JOURNAL_ROOT_NAME)?.is_none())
}

/// What the files from `first` on hold, as a noun phrase. An unreadable one must not stop a rewind.
pub(super) fn contents(chain: &Chain<'_>, first: u64) -> Result<String, BackupError> {
    let (mut ids, mut entries_count, mut unreadable_count) = (None, 0, 0);
    for number in chain.numbers()?.into_iter().filter(|it| *it >= first) {
        let Ok(Some(file)) = chain.probe(number) else {
            unreadable_count += 1;
            continue;
        };
        entries_count += file.entries_count;
        ids = Some((ids.map_or(file.first_id, |(from, _)| from), file.last_id));
    }
    let readable = ids.map(|(from, to)| format!("{entries_count} entries from {from} to {to}"));
    let unreadable = (unreadable_count > 0)
        .then(|| format!("the entries of {unreadable_count} unreadable files"));
    let parts: Vec<_> = readable.into_iter().chain(unreadable).collect();
    Ok(parts.join(", and "))
}

pub(super) fn read_command(folder: &Path, database: u64, key: &[u8]) -> String {
    format!(
        "holdfast-doctor journal read --db {database} -- {} {}",
        quoted(folder, ""),
        quoted_word(key.to_vec())
    )
}
