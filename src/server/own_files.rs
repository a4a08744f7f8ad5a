//! Files by which others find this process: `pidfile` and `unixsocket`. `server` makes them once it listens.
//!
//! Always holds: a start that is refused takes neither from a process that runs.

use std::fs;
use std::path::PathBuf;

use holdfast_config::Config;
use tracing::warn;

/// Those that this process has made. They go with it.
#[derive(Debug, Default)]
pub(super) struct OwnFiles(Vec<PathBuf>);

impl OwnFiles {
    /// This process listens wherever it is to: the socket is its own, and its id is written down.
    pub(super) fn take_over(&mut self, config: &Config) {
        self.0.extend(config.unix_socket.clone());
        let Some(path) = &config.pid_file else {
            return;
        };
        match fs::write(path, format!("{}\n", std::process::id())) {
            Ok(()) => self.0.push(path.clone()),
            Err(error) => {
                warn!(path = %path.display(), %error, "cannot write the file with the process id");
            }
        }
    }
}

impl Drop for OwnFiles {
    fn drop(&mut self) {
        for path in &self.0 {
            // Best effort: a file that is left over names a process that is gone.
            drop(fs::remove_file(path));
        }
    }
}
