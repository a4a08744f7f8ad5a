//! Creates directories durably.
//!
//! A new directory survives a power failure only after its parent was synced. Otherwise it can vanish with everything in it.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::Path;

/// Creates `directory` and its missing ancestors, and syncs the parent of each.
///
/// # Errors
/// A directory cannot be created or synced.
pub fn create_directory(directory: &Path) -> io::Result<()> {
    create_with(&std::path::absolute(directory)?, &mut sync_parent)
}

/// Syncs each level before it creates the next. After a crash, only the deepest existing directory can therefore be unsynced.
fn create_with(
    directory: &Path,
    sync_parent: &mut impl FnMut(&Path) -> io::Result<()>,
) -> io::Result<()> {
    if directory.is_dir() {
        return match sync_parent(directory) {
            // This user cannot have created a directory in such a parent.
            Err(error) if is_unwritable(&error) => Ok(()),
            result => result,
        };
    }
    if let Some(parent) = directory.parent() {
        create_with(parent, sync_parent)?;
    }
    match fs::create_dir(directory) {
        Err(error) if !directory.is_dir() => return Err(error),
        _ => {}
    }
    sync_parent(directory)
}

fn sync_parent(directory: &Path) -> io::Result<()> {
    let Some(parent) = directory.parent() else {
        return Ok(());
    };
    match File::open(parent) {
        Ok(parent) => crate::durable::sync(&parent),
        // A parent that is writable but not readable cannot be opened. Sync its whole file system instead.
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {
            rustix::fs::access(parent, rustix::fs::Access::WRITE_OK)?;
            Ok(rustix::fs::syncfs(File::open(directory)?)?)
        }
        Err(error) => Err(error),
    }
}

/// Read-only file systems refuse `fsync` with EROFS or EINVAL.
fn is_unwritable(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem | ErrorKind::InvalidInput
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_new_level_is_synced_before_the_next_is_created() {
        let temporary = tempfile::tempdir().expect("a directory");
        let root = temporary.path();
        let mut synced = Vec::new();
        let mut record = |directory: &Path| {
            assert_eq!(fs::read_dir(directory)?.count(), 0, "{directory:?}");
            synced.push(directory.to_owned());
            Ok(())
        };
        create_with(&root.join("a/b/c"), &mut record).expect("created");
        assert_eq!(synced, ["", "a", "a/b", "a/b/c"].map(|it| root.join(it)));
    }

    #[test]
    fn a_failed_sync_and_a_file_in_the_way_are_errors() {
        let temporary = tempfile::tempdir().expect("a directory");
        let root = temporary.path();
        let mut refuse = |_: &Path| Err(ErrorKind::InvalidInput.into());
        assert!(create_with(root, &mut refuse).is_ok(), "it was there");
        assert!(create_with(&root.join("new"), &mut refuse).is_err());
        fs::write(root.join("file"), b"").expect("written");
        assert!(create_directory(&root.join("file")).is_err());
        assert!(create_directory(&root.join("file/below")).is_err());
        create_directory(&root.join("x/../y/.")).expect("created");
        assert!(root.join("y").is_dir());
    }
}
