//! Symbolic links in configured paths. One whose target is missing usually stands for a volume that
//! is not mounted, and must not be taken for a path that can be created.

use std::io;
use std::path::{Path, PathBuf};

/// The longest chain of links that Linux follows.
const LINKS_MAX: usize = 40;

/// Fails if the path is, or lies below, a link that leads nowhere.
pub(crate) fn refuse_dangling(path: &Path) -> io::Result<()> {
    // Without a trailing slash, which would make the kernel follow the link.
    let path: PathBuf = path.components().collect();
    let Some(link) = path.ancestors().find(|it| it.is_symlink() && !it.exists()) else {
        return Ok(());
    };
    let target = follow(link);
    let reason = link.metadata().err().map(|error| error.to_string());
    Err(io::Error::other(format!(
        "{} is a link to {}: {}",
        link.display(),
        target.display(),
        reason.unwrap_or_default()
    )))
}

/// The missing file that a link leads to. Any other path is returned as it is.
pub(crate) fn follow(path: &Path) -> PathBuf {
    let mut path = path.to_owned();
    for _ in 0..LINKS_MAX {
        match path.read_link() {
            Ok(target) if !path.exists() => path = path.with_file_name("").join(target),
            _ => break,
        }
    }
    path
}
