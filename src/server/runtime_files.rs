//! Files by which others find this process: `pidfile` and `unixsocket`. `server` makes them once it listens.
//!
//! Always holds: a start that is refused takes neither from a process that runs.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use holdfast_config::Config;
use tracing::warn;

use super::permissions::Umasks;

/// Those that this process has made. They go with it.
#[derive(Debug)]
pub(super) struct OwnFiles {
    paths: Vec<PathBuf>,
    umasks: Umasks,
}

impl OwnFiles {
    pub(super) const fn new(umasks: Umasks) -> Self {
        Self {
            paths: Vec::new(),
            umasks,
        }
    }

    /// `unixsocketperm`, or the mode that the operator's umask gives a socket.
    pub(super) fn socket_mode(&self, config: &Config) -> u32 {
        let inherited = self.umasks.inherited_mode(0o777);
        config.unix_socket_mode.unwrap_or(inherited)
    }

    /// Called once all listeners are open: claims the socket and writes the pidfile.
    pub(super) fn take_over(&mut self, config: &Config) {
        self.paths.extend(config.unix_socket.clone());
        let Some(path) = &config.pid_file else {
            return;
        };
        match self.write_pid_file(path) {
            Ok(()) => self.paths.push(path.clone()),
            Err(error) => warn!(path = %path.display(), %error, "cannot write the pidfile"),
        }
    }

    fn write_pid_file(&self, path: &Path) -> io::Result<()> {
        let is_new = !path.exists();
        fs::write(path, format!("{}\n", std::process::id()))?;
        if is_new {
            let mode = self.umasks.inherited_mode(0o666);
            fs::set_permissions(path, Permissions::from_mode(mode))?;
        }
        Ok(())
    }
}

impl Drop for OwnFiles {
    fn drop(&mut self) {
        for path in &self.paths {
            // Best effort: a file that is left over names a process that is gone.
            drop(fs::remove_file(path));
        }
    }
}
