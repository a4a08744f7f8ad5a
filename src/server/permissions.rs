//! Keeps data files private: they hold all keys and the users' password hashes.
//!
//! The process's umask enforces `holdfast-file-mode`, so it covers every file and directory that
//! any part of the server creates. The Unix socket, the pidfile and the server log hold no data.
//! They get the mode that the operator's own umask gives them.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use holdfast_config::Config;
use holdfast_wal::archive::directory_of;
use holdfast_wal::is_log_file;
use rustix::fs::Mode;
use rustix::process::umask;
use tracing::warn;

use crate::storage::data_files::{self, LOG_DIRECTORY};
use crate::storage::history;

/// Gives files mode 0640 and directories mode 0750.
const DEFAULT_UMASK: u32 = 0o027;

/// The umask that the process was started with, and the one in force.
#[derive(Clone, Copy, Debug)]
pub(super) struct Umasks {
    inherited: u32,
    data: u32,
}

impl Umasks {
    /// Sets the process's umask for `holdfast-file-mode`.
    pub(super) fn install(file_mode: Option<u32>) -> Self {
        let inherited = umask(Mode::from_raw_mode(0o077)).as_raw_mode();
        let data = data_umask(inherited, file_mode);
        umask(Mode::from_raw_mode(data));
        Self { inherited, data }
    }

    /// The mode that the operator's umask leaves of `requested`.
    pub(super) const fn inherited_mode(self, requested: u32) -> u32 {
        requested & !self.inherited
    }

    /// Removes surplus permissions from the files of earlier starts. Log segments are reused, so
    /// they would keep their mode forever.
    pub(super) fn restrict_existing(self, config: &Config, log_id: &[u8; 16]) {
        let archive = directory_of(&history::archive_of(config), log_id);
        let mut paths = data_files::list(config).unwrap_or_default();
        paths.extend(log_files_in(&config.dir.join(LOG_DIRECTORY)));
        paths.extend(log_files_in(&archive));
        paths.push(archive);
        let failures = paths.iter().filter_map(|path| {
            let error = self.restrict(path).err()?;
            // The log renames and removes segments meanwhile.
            (error.kind() != io::ErrorKind::NotFound).then_some((path, error))
        });
        if let Some((path, error)) = failures.reduce(|first, _| first) {
            warn!(path = %path.display(), %error, "cannot restrict the permissions of a data file");
        }
    }

    fn restrict(self, path: &Path) -> io::Result<()> {
        let mode = fs::metadata(path)?.permissions().mode();
        if mode & self.data == 0 {
            return Ok(());
        }
        fs::set_permissions(path, Permissions::from_mode(mode & !self.data))
    }
}

/// Reading the umask changes it for a moment.
pub(super) fn current_umask() -> Mode {
    let current = umask(Mode::from_raw_mode(0o077));
    umask(current);
    current
}

/// An explicit mode replaces the operator's umask. Directories are searchable for everyone who may
/// read or write files.
fn data_umask(inherited: u32, file_mode: Option<u32>) -> u32 {
    let Some(mode) = file_mode else {
        return inherited | DEFAULT_UMASK;
    };
    let search = (mode >> 2 | mode >> 1) & 0o111;
    !(mode | search) & 0o777
}

fn log_files_in(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let is_own = |name: &str| is_log_file(name) || history::is_own_name(name);
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries
        .filter(move |entry| entry.file_name().to_str().is_some_and(is_own))
        .map(|entry| entry.path())
}
