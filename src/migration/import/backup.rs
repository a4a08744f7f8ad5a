//! Turns the source of `--import` into a local file. The server cannot read backups, so
//! `holdfast-doctor restore` writes one as an RDB file into a temporary folder of the data directory.

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use holdfast_config::Config;
use tracing::{info, warn};

use super::ImportError;
use crate::node::core::Shared;
use crate::storage::snapshot::files::IMPORT_FOLDER;

const DOCTOR: &str = "holdfast-doctor";
/// The default of the doctor's `--memory`.
const DOCTOR_BYTES_DEFAULT: usize = 1 << 30;
/// The file in the root of a backup.
const BACKUP_FILE: &str = "holdfast-backup";
const URL_PREFIX: &[u8] = b"s3://";
/// How often to check whether the doctor has exited.
const EXIT_INTERVAL: Duration = Duration::from_millis(20);
/// Begins the lines in which the doctor says why it makes no progress.
const WAITING_PREFIX: &[u8] = b"waiting for ";
/// How many of the doctor's last lines are quoted.
const QUOTED_LINES_MAX: usize = 10;

/// The files of an import. A restored backup is deleted when this is dropped.
pub(super) struct Input {
    path: PathBuf,
    _folder: Option<Folder>,
}

impl Input {
    /// Restores `source` if it is a backup. Anything else is read where it is.
    pub(super) async fn fetch(shared: &Shared, source: &Path) -> Result<Self, ImportError> {
        if !is_backup(source) {
            return Ok(Self {
                path: source.to_owned(),
                _folder: None,
            });
        }
        let folder = shared.borrow().config.dir.join(IMPORT_FOLDER);
        fs::create_dir(&folder).map_err(ImportError::Mark)?;
        let (path, messages) = (folder.join("backup.rdb"), folder.join("doctor.log"));
        let folder = Folder(folder);
        let mut command = restore_command(&shared.borrow().config, source, &path);
        let log = File::create(&messages).map_err(ImportError::Mark)?;
        command.stdout(log.try_clone().map_err(ImportError::Mark)?);
        info!(source = %source.display(), "restoring the backup with {DOCTOR}");
        let status = run(command.stderr(log), &messages).await.map_err(|error| {
            ImportError::Backup(format!(
                "cannot run {DOCTOR}: {error}; install it beside the server or on the PATH"
            ))
        })?;
        let output = fs::read(&messages).map_err(ImportError::Mark)?;
        let output = String::from_utf8_lossy(&output);
        let said = last_lines(&output);
        if !status.success() {
            let reason = format!("{DOCTOR} failed ({status}): {said}");
            return Err(ImportError::Backup(reason));
        }
        info!(report = said, "restored the backup");
        for warning in output.lines().filter_map(|it| it.strip_prefix("WARNING: ")) {
            warn!(warning, "the restored backup may not be the intended state");
        }
        Ok(Self {
            path,
            _folder: Some(folder),
        })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }
}

/// Whether a source is on another machine.
pub(crate) fn is_url(source: &Path) -> bool {
    let text = source.as_os_str().as_encoded_bytes();
    text.starts_with(URL_PREFIX)
}

/// Whether a source is a backup of `holdfast-doctor backup`.
pub(crate) fn is_backup(source: &Path) -> bool {
    is_url(source) || source.join(BACKUP_FILE).is_file()
}

/// Whether a backup is at a location, or why that is unknown. For a URL, this waits for the doctor.
pub(crate) fn exists(location: &Path) -> Result<bool, String> {
    if !is_url(location) {
        let found = location.join(BACKUP_FILE).try_exists();
        return found.map_err(|error| error.to_string());
    }
    match doctor().args(["trial", "--exists"]).arg(location).output() {
        Ok(output) if matches!(output.status.code(), Some(0 | 1)) => Ok(output.status.success()),
        Ok(output) => Err(last_lines(&String::from_utf8_lossy(&output.stderr))),
        Err(error) => Err(format!("cannot run {DOCTOR}: {error}")),
    }
}

fn doctor() -> Command {
    let beside = std::env::current_exe().map(|server| server.with_file_name(DOCTOR));
    let beside = beside.ok().filter(|path| path.is_file());
    Command::new(beside.unwrap_or_else(|| DOCTOR.into()))
}

fn restore_command(config: &Config, source: &Path, output: &Path) -> Command {
    let mut command = doctor();
    // A relative path must not look like an option.
    let source = match is_url(source) {
        true => source.to_owned(),
        false => Path::new(".").join(source),
    };
    command.arg("restore").arg(source);
    command.arg("--output").arg(output).stdin(Stdio::null());
    // The doctor's default format lacks the XNACK and IDMP state of streams.
    command.args(["--to", "rdb14"]);
    // The node is empty until the doctor has exited, so the doctor may use its memory. Only a part of
    // the doctor's limit is for keys.
    let memory = config.maxmemory.saturating_mul(2);
    if memory > DOCTOR_BYTES_DEFAULT {
        command.args(["--memory", &memory.to_string()]);
    }
    if let Some(time) = &config.import_time {
        command.args(["--to-time", time]);
    }
    command
}

/// Runs the doctor, and logs what it waits for. `messages` is the file that has its output.
async fn run(command: &mut Command, messages: &Path) -> io::Result<ExitStatus> {
    let (mut messages, mut line) = (BufReader::new(File::open(messages)?), Vec::new());
    let mut running = Running(command.spawn()?);
    loop {
        while messages.read_until(b'\n', &mut line)? > 0 && line.ends_with(b"\n") {
            if line.starts_with(WAITING_PREFIX) {
                let reason = String::from_utf8_lossy(&line);
                warn!(
                    reason = reason.trim(),
                    "the restore of the backup is delayed"
                );
            }
            line.clear();
        }
        if let Some(status) = running.0.try_wait()? {
            return Ok(status);
        }
        tokio::time::sleep(EXIT_INTERVAL).await;
    }
}

/// The end of the doctor's output, as one line. Lines that quote clients' data stay out of the log.
fn last_lines(output: &str) -> String {
    let has_data = |line: &str| line.starts_with("last change") || line.starts_with("first change");
    let lines = output.lines().map(str::trim);
    let lines: Vec<&str> = lines.filter(|it| !it.is_empty() && !has_data(it)).collect();
    let quoted = &lines[lines.len().saturating_sub(QUOTED_LINES_MAX)..];
    quoted.join("; ").replace(char::is_control, " ")
}

/// A child process that ends when the node shuts down.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        // It has usually exited already.
        drop(self.0.kill().and_then(|()| self.0.wait()));
    }
}

/// A folder that is deleted with this value.
struct Folder(PathBuf);

impl Drop for Folder {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.0) {
            warn!(path = %self.0.display(), %error, "cannot remove the restored backup");
        }
    }
}
