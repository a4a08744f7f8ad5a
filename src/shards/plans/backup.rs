//! SHARD BACKUP: a snapshot of every shard, all of the same moment.
//!
//! 1. PREPARE: each leader refuses new moves. The coordinator repeats it until none is open.
//! 2. PAUSE: each leader holds writes.
//! 3. MARK: once all have paused, each starts a snapshot that names the cut, and then resumes.
//! 4. RESULT: each copies its snapshot into the backup's directory.
//!
//! A snapshot counts only if it started under the lease, in the term of the pause, and with no write
//! since the pause. So each holds its shard's state at the moment when the last one paused.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use holdfast_engine::CommandError;
use holdfast_engine::error::ClusterError;
use holdfast_engine::slots::backup::FIELD;
use holdfast_files::{leading_fields, shard_file_name};
use holdfast_metadata::Folder;
use holdfast_wal::durable::sync_directory;
use tracing::info;

use super::{all_ok, ask_each, fields, number, report, text};
use crate::node::core::{Core, Shared};
use crate::node::exec::pause;
use crate::node::files::paths::Resolved;
use crate::platform::clock;
use crate::platform::random::random_hex;
use crate::raft_group::snapshots::{self, Purpose};
use crate::shards;
use crate::shards::link::Answer;
use crate::shards::moves;
use crate::storage::export::volumes;

/// How often a leader looks at its part.
const WATCH_INTERVAL: Duration = Duration::from_millis(1);
/// How often the coordinator asks the leaders.
const ASK_INTERVAL: Duration = Duration::from_millis(20);

const INTERRUPTED: &str = "ERR a change of leader, a write or a time-out interrupted the backup";

/// One leader's part in a backup.
#[derive(Debug)]
pub(super) struct Part {
    cut: Vec<u8>,
    path: PathBuf,
    term: Option<u64>,
    /// The part ends then, unless its snapshot has started.
    deadline: Instant,
    stage: Stage,
}

#[derive(Clone, Debug)]
enum Stage {
    Prepared,
    Paused { changes_count: u64 },
    Marked { changes_count: u64, ends_at: u64 },
    Saving,
    Ended(Result<(), String>),
}

/// Coordinates a backup into the directory `name`, and replies with each shard's file.
pub(crate) async fn run(shared: Shared, name: Vec<u8>) -> Result<Answer, String> {
    let shards = super::all_shards(&super::current_map(&shared)?);
    let cut = random_hex().into_bytes();
    let step = async |step: &[u8]| {
        all_ok(ask_each(&shared, &shards, &[b"BACKUP", step, &cut, &name]).await)
    };
    let until_answered = async |word: &[u8]| loop {
        let answers = step(word).await?;
        if !answers.values().any(|answer| *answer == Answer::Null) {
            return Ok::<_, String>(answers);
        }
        tokio::time::sleep(ASK_INTERVAL).await;
    };
    let outcome = async {
        until_answered(b"PREPARE").await?;
        report::check_coverage(&step(b"PAUSE").await?)?;
        step(b"MARK").await?;
        until_answered(b"RESULT").await
    };
    match outcome.await {
        Ok(files) => Ok(Answer::Array(files.into_values().map(describe).collect())),
        Err(error) => {
            // A leader that does not hear this resumes at its deadline.
            drop(step(b"ABORT").await);
            Err(error)
        }
    }
}

fn describe(file: Answer) -> Answer {
    match file.items() {
        Some([shard, node, path]) => fields([
            ("shard", shard.clone()),
            ("node", node.clone()),
            ("path", path.clone()),
        ]),
        _ => file,
    }
}

/// Answers `BACKUP step cut name`. Null means that the coordinator should ask again.
pub(super) fn serve(
    core: &mut Core,
    step: &[u8],
    cut: &[u8],
    dir: Result<Resolved, CommandError>,
) -> Result<Answer, String> {
    let shard = shards::slot_map(core).map_or(0, |map| map.shard);
    if step == b"PREPARE" && part(core, cut).is_none() {
        prepare(core, shard, cut, &dir.map_err(|error| error.to_string())?)?;
    }
    let is_idle = !moves::is_busy(core) && !core.group.snapshots().is_busy();
    let now_count = core.group.keyspace().changes_count;
    let (stage, path) = match part(core, cut) {
        Some(part) => (part.stage.clone(), part.path.clone()),
        None => return Err(INTERRUPTED.to_owned()),
    };
    match (step, stage) {
        (_, Stage::Ended(Err(error))) => Err(error),
        (b"PREPARE", Stage::Prepared) => Ok(if is_idle { Answer::ok() } else { Answer::Null }),
        (b"PAUSE", Stage::Prepared) if is_idle => {
            let changes_count = now_count;
            advance(core, Stage::Paused { changes_count });
            pause::begin_for_backup(core);
            Ok(report::own_slots(core))
        }
        (b"MARK", Stage::Paused { changes_count }) if is_idle => {
            core.group.snapshots_mut().set_backup(Some(cut.to_vec()));
            let ends_at = snapshots::request(&mut core.group, Purpose::Save);
            let marked = Stage::Marked {
                changes_count,
                ends_at,
            };
            advance(core, marked);
            Ok(Answer::ok())
        }
        (b"RESULT", Stage::Marked { .. } | Stage::Saving) => Ok(Answer::Null),
        (b"RESULT", Stage::Ended(Ok(()))) => Ok(Answer::Array(vec![
            number(shard),
            number(core.group.raft().id()),
            text(path.to_string_lossy()),
        ])),
        (b"ABORT", Stage::Prepared | Stage::Paused { .. }) => {
            resume(core, Stage::Ended(Err(INTERRUPTED.to_owned())));
            Ok(Answer::ok())
        }
        _ => Err("TRYAGAIN another snapshot has started; run SHARD BACKUP again".to_owned()),
    }
}

fn part<'a>(core: &'a Core, cut: &[u8]) -> Option<&'a Part> {
    let part = core.features.shards.plans.backup.as_ref();
    part.filter(|part| part.cut == cut)
}

fn prepare(core: &mut Core, shard: u32, cut: &[u8], dir: &Resolved) -> Result<(), String> {
    let path = dir.path.join(shard_file_name(shard));
    let running = core.features.shards.plans.backup.as_ref();
    if running.is_some_and(|part| !matches!(part.stage, Stage::Ended(_))) {
        return Err("ERR another backup is running".to_owned());
    } else if dir.shard_files.contains(&path) {
        return Err(format!("ERR {} exists already", path.display()));
    } else if core.is_receiving_data() {
        return Err(ClusterError::ImportRunning.to_string());
    } else if core.group.keyspace().slots.is_none() {
        return Err("TRYAGAIN this shard has not logged its slots yet".to_owned());
    } else if shards::is_fenced(core) {
        return Err("ERR this shard has to hear from all others first".to_owned());
    }
    let wait_max = core.config.sharding.backup_wait_max;
    moves::hold(core, wait_max + core.config.sharding.backup_pause_max);
    core.features.shards.plans.backup = Some(Part {
        cut: cut.to_vec(),
        path,
        term: core.group.leading_term(),
        deadline: clock::now() + wait_max,
        stage: Stage::Prepared,
    });
    if let Some(shared) = core.features.shards.core.upgrade() {
        tokio::task::spawn_local(watch(shared, cut.to_vec()));
    }
    Ok(())
}

fn advance(core: &mut Core, stage: Stage) {
    if let Some(part) = &mut core.features.shards.plans.backup {
        if let Stage::Paused { .. } = stage {
            part.deadline = clock::now() + core.config.sharding.backup_pause_max;
        }
        part.stage = stage;
    }
}

/// Lets writes and moves go on.
fn resume(core: &mut Core, stage: Stage) {
    core.group.snapshots_mut().set_backup(None);
    moves::release(core);
    pause::end_for_backup(core);
    advance(core, stage);
}

/// Ends the pause when the snapshot has started or cannot count any more, and then saves the file.
async fn watch(shared: Shared, cut: Vec<u8>) {
    let (path, ends_at) = loop {
        tokio::time::sleep(WATCH_INTERVAL).await;
        let core = &mut *shared.borrow_mut();
        let Some(part) = part(core, &cut) else {
            return;
        };
        let now_count = core.group.keyspace().changes_count;
        let is_valid = core.group.leading_term() == part.term && clock::now() < part.deadline;
        match part.stage {
            Stage::Ended(_) => return,
            _ if !is_valid => {}
            Stage::Marked { .. } if core.group.snapshots().is_requested() => continue,
            Stage::Marked {
                changes_count,
                ends_at,
            } if changes_count == now_count => {
                let path = part.path.clone();
                resume(core, Stage::Saving);
                break (path, ends_at);
            }
            Stage::Marked { .. } => {}
            _ => continue,
        }
        return resume(core, Stage::Ended(Err(INTERRUPTED.to_owned())));
    };
    let saved = save(&shared, path.clone(), cut, ends_at).await;
    let saved = saved.map_err(|error| format!("ERR cannot write {}: {error}", path.display()));
    if saved.is_ok() {
        info!(path = %path.display(), "saved this shard's part of a backup");
    }
    advance(&mut shared.borrow_mut(), Stage::Ended(saved));
}

async fn save(shared: &Shared, path: PathBuf, cut: Vec<u8>, ends_at: u64) -> io::Result<()> {
    while shared.borrow().group.snapshots().facts.ended_count < ends_at {
        tokio::time::sleep(ASK_INTERVAL).await;
    }
    let snapshot = {
        let core = shared.borrow();
        let facts = &core.group.snapshots().facts;
        match (&facts.last_error, &facts.last_published) {
            (None, Some(published)) => published.generation.path.clone(),
            (error, _) => return Err(io::Error::other(error.clone().unwrap_or_default())),
        }
    };
    let folder = shared.borrow().group.volumes().folder().clone();
    tokio::task::spawn_blocking(move || copy(File::open(snapshot)?, &folder, &path, cut)).await?
}

/// The copy gets its name only once it is synced, has been read back, and has its volumes beside it.
fn copy(mut snapshot: File, folder: &Folder, path: &Path, cut: Vec<u8>) -> io::Result<()> {
    let dir = path.parent().unwrap_or(Path::new("."));
    fs::create_dir_all(dir)?;
    let mut file = tempfile::Builder::new().prefix("temp-").tempfile_in(dir)?;
    io::copy(&mut snapshot, file.as_file_mut())?;
    file.as_file().sync_all()?;
    if leading_fields(file.path(), [FIELD]) != [Some(cut)] {
        return Err(io::Error::other("a newer snapshot has replaced it"));
    }
    if !holdfast_files::has_valid_checksum(file.path()).unwrap_or(false) {
        return Err(io::Error::other("the copy has a wrong checksum"));
    }
    volumes::copy_beside(file.path(), folder)?;
    file.persist_noclobber(path)?;
    sync_directory(dir)?;
    sync_directory(dir.parent().unwrap_or(dir))
}
