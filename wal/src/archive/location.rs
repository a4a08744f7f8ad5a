//! Where a data directory keeps its archive: in `history`, or at the path in the file `archive-path`.

use std::ffi::OsString;
use std::io::ErrorKind;
use std::os::unix::ffi::OsStringExt as _;
use std::path::{Path, PathBuf};

use super::directory_of;
use crate::WalError;

/// The default archive, within the data directory.
pub const HISTORY_DIRECTORY: &str = "history";
/// A file in the data directory that names another archive. It holds the path and a newline. A relative path starts at
/// the data directory.
pub const PATH_FILE: &str = "archive-path";

/// The archive of the log `log_id` in the data directory `dir`, or `None` if there is no folder for that log.
///
/// # Errors
/// `Io` if the file that names the archive cannot be read.
pub fn of_data_directory(dir: &Path, log_id: &[u8; 16]) -> Result<Option<PathBuf>, WalError> {
    let file = dir.join(PATH_FILE);
    let archive = match std::fs::read(&file) {
        Ok(mut path) => {
            path.pop_if(|last| *last == b'\n');
            dir.join(OsString::from_vec(path))
        }
        Err(error) if error.kind() == ErrorKind::NotFound => dir.join(HISTORY_DIRECTORY),
        Err(error) => return Err(WalError::io("read", file.display().to_string(), error)),
    };
    Ok(directory_of(&archive, log_id).is_dir().then_some(archive))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn the_named_archive_takes_the_place_of_the_default_one() {
        let temporary = tempfile::tempdir().expect("a directory");
        let (dir, log_id) = (temporary.path(), [7; 16]);
        let found = || of_data_directory(dir, &log_id).expect("readable");
        assert_eq!(found(), None);
        fs::create_dir_all(directory_of(&dir.join("history"), &log_id)).expect("created");
        assert_eq!(found(), Some(dir.join("history")));
        fs::write(dir.join(PATH_FILE), "other place\n").expect("written");
        assert_eq!(found(), None);
        fs::create_dir_all(directory_of(&dir.join("other place"), &log_id)).expect("created");
        assert_eq!(found(), Some(dir.join("other place")));
    }
}
