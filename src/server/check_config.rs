//! `--check-config`: the validation of a start, and a look at the paths and addresses that a start
//! would open. It writes no file, takes no lock and opens no port.

use std::io;
use std::os::unix::net::SocketAddr;
use std::path::Path;

use holdfast_config::Config;
use holdfast_config::options::Settings;
use holdfast_config::rewrite::{self, Added};
use holdfast_net::bind;
use rustix::fs::{Access, access};
use tracing::warn;

use super::unwritable::explain_path;
use super::{command_line, own_entry, recovery, start, validation};
use crate::node::exec::memory::eviction;
use crate::storage::data_files::LOG_DIRECTORY;
use crate::storage::identity::Identity;
use crate::storage::links;

/// `holdfast.service` creates these when it starts.
const SERVICE_FOLDERS: [&str; 3] = ["/run/holdfast", "/var/lib/holdfast", "/var/log/holdfast"];
/// No empty node uses less memory. A start measures its own use.
const EMPTY_NODE_BYTES_MIN: usize = 7_000_000;

/// Why a node would not start with this configuration, or could not connect to the other nodes.
/// Warnings go to the server log.
#[must_use]
pub fn errors(config: &Config) -> Vec<String> {
    if (1..EMPTY_NODE_BYTES_MIN).contains(&config.maxmemory) {
        warn!(
            maxmemory = config.maxmemory,
            "{}",
            eviction::BELOW_EMPTY_NODE
        );
    }
    let mut errors = start_errors(config);
    if config.once.import.is_none() && Identity::exists(&config.dir) {
        errors.extend(recovery::check_dump(config).err().map(|it| it.to_string()));
    }
    let fault = validation::peer_fault(config);
    let fault = fault.filter(|it| it.is_certain() && config.cluster.len() > 1);
    errors.extend(fault.map(|it| format!("TLS: {it}")));
    errors
}

fn start_errors(config: &Config) -> Vec<String> {
    let mut shared = validation::all_errors(config);
    shared.extend(start::check_source(config).err());
    let mut errors: Vec<String> = shared.iter().map(ToString::to_string).collect();
    for address in config.bind.iter().filter(|it| !it.starts_with('-')) {
        if let Err(error) = bind::resolve(address, 0) {
            errors.push(format!("bind: {address:?}: {error}"));
        }
    }
    if let Some(path) = &config.logging.file
        && let Err(error) = check_writable(path)
    {
        errors.push(format!("logfile: {}", explain_path(path, &error)));
    }
    if let Some(path) = &config.unix_socket
        && let Err(error) = SocketAddr::from_pathname(path).and_then(|_| check_socket(config, path))
    {
        errors.push(format!("unixsocket: {}", explain_path(path, &error)));
    }
    if let Some(path) = &config.pid_file
        && let Err(error) = check_runtime_file(config, path)
    {
        warn!(path = %path.display(), %error, "cannot write the pidfile");
    }
    let archive = config.log_archive.dir.as_ref();
    let archive = archive.map(|path| ("log-archive-dir", config.dir.join(path)));
    // The log may be on a volume of its own.
    let log = Some(config.dir.join(LOG_DIRECTORY)).filter(|it| it.is_symlink());
    let own = [config.dir.clone()].into_iter().chain(log);
    for (option, path) in own.map(|path| ("dir", path)).chain(archive) {
        if let Err(error) = check_directory(&path) {
            errors.push(format!("{option}: {}", explain_path(&path, &error)));
        }
    }
    if !Identity::exists(&config.dir)
        && let Err(error) = holdfast_files::refuse_unmounted(&config.dir)
    {
        warn!(%error, "the node cannot create `dir` until its file system is mounted");
    } else if !is_awaited_from_service(&config.dir) {
        errors.extend(
            start::refuse_missing_directory(config)
                .err()
                .map(|it| it.to_string()),
        );
    }
    let certificate = config.settings.text("tls-cert-file").unwrap_or_default();
    if !certificate.is_empty() && config.tls.port == 0 && !config.tls.is_between_nodes() {
        warn!("`tls-cert-file` is neither used nor checked, because `tls-port` is 0");
    }
    errors
}

/// CONFIG REWRITE: replaces the file only with one that would start the node.
pub(super) fn rewrite(path: &Path, settings: &Settings, added: Added) -> io::Result<()> {
    let program = command_line::program(None);
    rewrite::rewrite(path, settings, added, &program, |next| match next {
        Ok(mut config) => match own_entry::complete(&mut config) {
            Ok(()) => start_errors(&config),
            Err(error) => vec![error],
        },
        Err(error) => vec![error.to_string()],
    })
}

/// Whether this user may write in the directory, or create it with its parents.
fn check_directory(path: &Path) -> io::Result<()> {
    links::refuse_dangling(path)?;
    let existing = path.ancestors().find(|it| it.exists()).unwrap_or(path);
    if !existing.is_dir() {
        return Err(io::ErrorKind::NotADirectory.into());
    }
    Ok(access(existing, Access::WRITE_OK | Access::EXEC_OK)?)
}

/// A start replaces what has the socket's name, so a link there is not followed.
fn check_socket(config: &Config, path: &Path) -> io::Result<()> {
    match std::path::absolute(path)?.parent() {
        Some(folder) if path.is_symlink() => check_directory(folder),
        _ => check_runtime_file(config, path),
    }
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
    // Opening a link creates its target, but not the target's folder.
    let path = links::follow(&std::path::absolute(path)?);
    if path.is_dir() {
        return Err(io::ErrorKind::IsADirectory.into());
    }
    let checked = match path.parent() {
        Some(folder) if !path.try_exists()? => folder,
        _ => &path,
    };
    links::refuse_dangling(checked)?;
    if is_awaited_from_service(checked) {
        return Ok(());
    }
    Ok(access(checked, Access::WRITE_OK)?)
}

/// Whether this is a missing folder that the service will create. Warns if so.
fn is_awaited_from_service(folder: &Path) -> bool {
    let is_awaited = SERVICE_FOLDERS.map(Path::new).contains(&folder) && !folder.exists();
    if is_awaited {
        warn!(
            "{} does not exist; only the systemd service creates it",
            folder.display()
        );
    }
    is_awaited
}
