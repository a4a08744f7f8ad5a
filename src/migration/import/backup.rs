//! Turns the source of `--import` into a local file. The server cannot read backups, so
//! `holdfast-doctor restore` writes one as an RDB file into a temporary folder of the data directory.

mod report;

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use holdfast_config::Config;
use tracing::{info, warn};

use self::report::{Report, Superseded};
use super::ImportError;
use crate::migration::state::queue::Counts;
use crate::migration::state::source::restore::Restored;
use crate::node::cluster::description::Finding;
use crate::node::cluster::description::Span;
use crate::node::core::{Core, Shared};
use crate::node::files;
use crate::platform::file_thread::Owned;
use crate::platform::thread;
use crate::storage::identity::parse_hex;
use crate::storage::links;
use crate::storage::snapshot::files::IMPORT_FOLDER;

const DOCTOR: &str = "holdfast-doctor";
/// The default of the doctor's `--memory`.
const DOCTOR_BYTES_DEFAULT: usize = 1 << 30;
/// The file in the root of a backup.
const BACKUP_FILE: &str = "holdfast-backup";
/// The folder of its later generations, which restore without that file.
const GENERATIONS_FOLDER: &str = "generations";
const KEY_FILE_VARIABLE: &str = "HOLDFAST_BACKUP_KEY_FILE";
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
    pub(super) superseded: Option<Superseded>,
    /// The volumes that a restored backup lacks.
    pub(super) lost_volumes: Vec<String>,
    /// The time of a restored state.
    moment: Option<String>,
    _folder: Option<Owned<Folder>>,
}

impl Input {
    /// Restores `source` if it is a backup, up to `time`. Anything else is read where it is.
    pub(super) async fn fetch(
        shared: &Shared,
        source: &Path,
        time: Option<String>,
    ) -> Result<Self, ImportError> {
        let given = source.to_owned();
        if !files::run(shared, move || is_backup(&given)).await {
            return Ok(Self {
                path: source.to_owned(),
                superseded: None,
                lost_volumes: Vec::new(),
                moment: None,
                _folder: None,
            });
        }
        let config = shared.borrow().config.clone();
        let (given, thread) = (source.to_owned(), files::thread(&shared.borrow()).clone());
        let folder = config.dir.join(IMPORT_FOLDER);
        let (path, messages) = (folder.join("backup.rdb"), folder.join("doctor.log"));
        let json = folder.join("report.json");
        let (output, log, report) = (path.clone(), messages.clone(), json.clone());
        info!(source = %source.display(), "restoring the backup with {DOCTOR}");
        let start = move || {
            fs::create_dir(&folder).map_err(ImportError::Mark)?;
            let folder = thread.own(Folder(folder));
            let mut command = restore_command(&config, &given, &output);
            command.args(time.iter().flat_map(|time| ["--to-time", time]));
            command.stdout(File::create(report).map_err(ImportError::Mark)?);
            let running = Running::start(command, &log)?;
            Ok::<_, ImportError>((folder, thread.own(running)))
        };
        let (folder, running) = files::run(shared, start).await?;
        let status = await_exit(shared, running).await.map_err(cannot_run)?;
        let read = || Ok::<_, io::Error>((fs::read(json)?, fs::read(messages)?));
        let (json, messages) = files::run(shared, read).await.map_err(ImportError::Mark)?;
        let report = match status.code() {
            Some(0 | 1) => Report::parse(&json),
            _ => Err(last_lines(&String::from_utf8_lossy(&messages))),
        };
        let report = report
            .map_err(|why| ImportError::Backup(format!("{DOCTOR} failed ({status}): {why}")))?;
        let (log_id, notes) = (report.log_id, report.notes.join("; "));
        info!(
            log_id,
            index = report.last_index,
            notes,
            "restored the backup"
        );
        let of_owner = report.superseded.iter().map(|it| &it.warning);
        for warning in of_owner.chain(&report.warnings).chain(&report.lost_volumes) {
            warn!(warning, "the restored backup may not be the intended state");
        }
        Ok(Self {
            path,
            superseded: report.superseded,
            lost_volumes: report.lost_volumes,
            moment: Some(report.moment.utc.unwrap_or_else(|| "unknown".to_owned())),
            _folder: Some(folder),
        })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Tells INFO and the server log what a backup has given to the import that has just ended.
    pub(super) fn report(&self, core: &mut Core, counts: &Counts) {
        if let Some(moment) = self.moment.clone() {
            let keys_count = counts.keys;
            info!(moment, keys = keys_count, "the restore is complete");
            core.features.migration.source_mut().restores.last =
                Some(Restored { moment, keys_count });
        }
    }
}

/// Whether a source is on another machine.
pub(crate) fn is_url(source: &Path) -> bool {
    let text = source.as_os_str().as_encoded_bytes();
    text.starts_with(URL_PREFIX)
}

/// One spelling for a path or a URL, whether or not anything is there.
pub(super) fn normalized(source: &Path) -> PathBuf {
    let absolute = std::path::absolute(source).ok().filter(|_| !is_url(source));
    absolute.as_deref().unwrap_or(source).components().collect()
}

/// Whether a source is a backup of `holdfast-doctor backup`.
pub(crate) fn is_backup(source: &Path) -> bool {
    is_url(source) || source.join(BACKUP_FILE).is_file() || source.join(GENERATIONS_FOLDER).is_dir()
}

/// Whether a backup is at a location, or why that is unknown. For a URL, this waits for the doctor.
pub(crate) fn exists(location: &Path) -> Result<bool, String> {
    if !is_url(location) {
        let file = location.join(BACKUP_FILE);
        let found = links::refuse_dangling(&file).and_then(|()| file.try_exists());
        let found = match found {
            Ok(false) if is_backup(location) => Ok(true),
            Ok(false) => holdfast_files::refuse_unmounted(location).map(|()| false),
            found => found,
        };
        return found.map_err(|error| error.to_string());
    }
    match inspection(["--exists"], location).output() {
        Ok(output) if matches!(output.status.code(), Some(0 | 1)) => Ok(output.status.success()),
        Ok(output) => Err(last_lines(&String::from_utf8_lossy(&output.stderr))),
        Err(error) => Err(format!("cannot run {DOCTOR}: {error}")),
    }
}

/// What the backup at a location holds, up to `time`. This waits for the doctor.
pub(super) fn look_at(location: &Path, time: Option<&str>) -> Finding {
    let read = || {
        if !is_url(location) && !exists(location)? {
            return Ok(None);
        }
        let until = time.iter().flat_map(|time| ["--to-time", time]);
        let output = inspection(["--span"].into_iter().chain(until), location).output();
        let output = output.map_err(|error| format!("cannot run {DOCTOR}: {error}"))?;
        match output.status.success() {
            true => serde_json::from_slice(&output.stdout).map_err(|error| error.to_string()),
            false => Err(last_lines(&String::from_utf8_lossy(&output.stderr))),
        }
    };
    let location = location.display().to_string();
    match read() {
        Ok(Some(span)) => Finding::Backup(Span { location, ..span }),
        Ok(None) => Finding::Nothing,
        Err(why) => Finding::Unavailable(why),
    }
}

/// The id of the database that may upload to a location, if it has a backup. This waits for the doctor.
pub(crate) fn owner_of(location: &Path) -> Result<Option<[u8; 16]>, String> {
    if !is_url(location) && !exists(location)? {
        return Ok(None);
    }
    let output = inspection(["--owner"], location).output();
    let output = output.map_err(|error| format!("cannot run {DOCTOR}: {error}"))?;
    match output.status.success() {
        true => Ok(parse_hex(String::from_utf8_lossy(&output.stdout).trim())),
        false => Err(last_lines(&String::from_utf8_lossy(&output.stderr))),
    }
}

/// Has the doctor give a backup location to the database in `dir`.
pub(super) async fn take_over(dir: PathBuf, location: PathBuf) -> Result<(), ImportError> {
    info!(location = %location.display(), "taking the backup location over, unless its uploader answers");
    let mut command = doctor();
    command.arg("backup").arg(as_argument(&dir));
    command
        .args(["--take-over", "--to"])
        .arg(as_argument(&location));
    let output = thread::run("backup-takeover", move || command.output()).await;
    let output = output.and_then(|output| output).map_err(cannot_run)?;
    let said = |bytes: &[u8]| last_lines(&String::from_utf8_lossy(bytes));
    if !output.status.success() {
        let reason = format!("the takeover failed: {}", said(&output.stderr));
        return Err(ImportError::Backup(reason));
    }
    info!(
        report = said(&output.stdout),
        "took the backup location over"
    );
    Ok(())
}

/// A relative path must not look like an option.
fn as_argument(path: &Path) -> PathBuf {
    match is_url(path) {
        true => path.to_owned(),
        false => Path::new(".").join(path),
    }
}

fn doctor() -> Command {
    let beside = std::env::current_exe().map(|server| server.with_file_name(DOCTOR));
    let beside = beside.ok().filter(|path| path.is_file());
    let mut command = Command::new(beside.unwrap_or_else(|| DOCTOR.into()));
    // A hangup does not stop this node. Its handler has also undone `nohup` for its children.
    command.env("HOLDFAST_IGNORE_SIGHUP", "yes");
    command
}

/// A look at a backup, for which the key may come later than the node. A restore must not do without
/// its key: it would accept a backup that is not encrypted.
fn inspection<'a>(flags: impl IntoIterator<Item = &'a str>, location: &Path) -> Command {
    let mut command = doctor();
    command.arg("trial").args(flags).arg("--").arg(location);
    let key_file = std::env::var_os(KEY_FILE_VARIABLE).map(PathBuf::from);
    if key_file.is_some_and(|path| matches!(path.try_exists(), Ok(false))) {
        command.env_remove(KEY_FILE_VARIABLE);
    }
    command
}

fn restore_command(config: &Config, source: &Path, output: &Path) -> Command {
    let mut command = doctor();
    command.arg("restore").arg(as_argument(source));
    command.arg("--output").arg(output).stdin(Stdio::null());
    // The import refuses lost volumes itself, in one list with its other losses.
    command.args(["--json", "--allow-loss"]);
    // The doctor's default format lacks the XNACK and IDMP state of streams.
    command.args(["--to", "rdb17"]);
    // The node is empty until the doctor has exited, so the doctor may use its memory. Only a part of
    // the doctor's limit is for keys.
    let memory = config.maxmemory.saturating_mul(2);
    if memory > DOCTOR_BYTES_DEFAULT {
        command.args(["--memory", &memory.to_string()]);
    }
    command
}

async fn await_exit(shared: &Shared, mut running: Owned<Running>) -> io::Result<ExitStatus> {
    loop {
        let status;
        (status, running) = files::run(shared, move || (running.poll(), running)).await;
        if let Some(status) = status? {
            return Ok(status);
        }
        tokio::time::sleep(EXIT_INTERVAL).await;
    }
}

fn cannot_run(error: impl std::fmt::Display) -> ImportError {
    ImportError::Backup(format!(
        "cannot run {DOCTOR}: {error}; install it beside the server or on the PATH"
    ))
}

/// The end of the doctor's output, as one line.
fn last_lines(output: &str) -> String {
    let lines = output.lines().map(str::trim);
    let lines: Vec<&str> = lines.filter(|it| !it.is_empty()).collect();
    let quoted = &lines[lines.len().saturating_sub(QUOTED_LINES_MAX)..];
    quoted.join("; ").replace(char::is_control, " ")
}

/// The doctor's process. It ends when the node shuts down.
struct Running {
    child: Child,
    messages: BufReader<File>,
    /// The start of an unfinished line of its messages.
    line: Vec<u8>,
}

impl Running {
    /// Starts the doctor, with its standard error in the file `messages`.
    fn start(mut command: Command, messages: &Path) -> Result<Self, ImportError> {
        let log = File::create(messages).map_err(ImportError::Mark)?;
        Ok(Self {
            messages: BufReader::new(File::open(messages).map_err(ImportError::Mark)?),
            child: command.stderr(log).spawn().map_err(cannot_run)?,
            line: Vec::new(),
        })
    }

    /// Logs what the doctor waits for. Returns its status once it has exited.
    fn poll(&mut self) -> io::Result<Option<ExitStatus>> {
        let line = &mut self.line;
        while self.messages.read_until(b'\n', line)? > 0 && line.ends_with(b"\n") {
            if line.starts_with(WAITING_PREFIX) {
                let reason = String::from_utf8_lossy(line);
                warn!(
                    reason = reason.trim(),
                    "the restore of the backup is delayed"
                );
            }
            line.clear();
        }
        self.child.try_wait()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // It has usually exited already.
        drop(self.child.kill().and_then(|()| self.child.wait()));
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
