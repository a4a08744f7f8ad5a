//! `--check-config`: the validation of a start, and a look at the paths and addresses that a start
//! would open. It writes no file, takes no lock and opens no port.

use std::io;
use std::os::unix::net::SocketAddr;
use std::path::Path;

use holdfast_config::Config;
use holdfast_net::bind;
use rustix::fs::{Access, access};
use tracing::warn;

use super::{data_source, validation};

/// Why a node would not start with this configuration. Warnings go to the server log.
#[must_use]
pub fn errors(config: &Config) -> Vec<String> {
    let mut shared = validation::all_errors(config);
    shared.extend(data_source::check_import_path(config).err());
    let mut errors: Vec<String> = shared.iter().map(ToString::to_string).collect();
    for address in config.bind.iter().filter(|it| !it.starts_with('-')) {
        if let Err(error) = bind::resolve(address, 0) {
            errors.push(format!("bind: {address:?}: {error}"));
        }
    }
    if let Some(path) = &config.logging.file
        && let Err(error) = check_writable(path)
    {
        errors.push(format!("logfile: {}: {error}", path.display()));
    }
    if let Some(path) = &config.unix_socket
        && let Err(error) =
            SocketAddr::from_pathname(path).and_then(|_| check_runtime_file(config, path))
    {
        errors.push(format!("unixsocket: {}: {error}", path.display()));
    }
    if let Some(path) = &config.pid_file
        && let Err(error) = check_runtime_file(config, path)
    {
        warn!(path = %path.display(), %error, "cannot write the pidfile");
    }
    let existing = config.dir.ancestors().find(|path| path.exists());
    if let Some(path) = existing.filter(|path| !path.is_dir()) {
        errors.push(format!("dir: {} is not a directory", path.display()));
    }
    errors
}

/// For a file that a start creates after the data directory and its parents.
fn check_runtime_file(config: &Config, path: &Path) -> io::Result<()> {
    match std::path::absolute(path)?.parent() {
        Some(folder) if config.dir.starts_with(folder) && !folder.exists() => Ok(()),
        _ => check_writable(path),
    }
}

/// Whether this user may write the file, or create it.
fn check_writable(path: &Path) -> io::Result<()> {
    let path = std::path::absolute(path)?;
    if path.is_dir() {
        return Err(io::ErrorKind::IsADirectory.into());
    }
    let checked = match path.parent() {
        Some(folder) if !path.try_exists()? => folder,
        _ => &path,
    };
    Ok(access(checked, Access::WRITE_OK)?)
}
