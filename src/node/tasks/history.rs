//! The task that purges the history, so that deleted data is gone from this node's files.
//!
//! 1. The log wipes its spare segments and moves to one of them.
//! 2. A snapshot covers every entry before that segment.
//! 3. The log is purged up to the snapshot, and the old segments are wiped or removed.
//! 4. The older snapshots, their volumes and the history are removed. The new snapshot becomes the first base.
//! 5. Files that were set aside may be a last copy, so the purge stays incomplete until they are gone.
//!
//! Clients are served throughout. After a crash or a failure, a logged purge starts again.

use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use holdfast_engine::purge::Purge;
use holdfast_resp::Reply;
use holdfast_wal::{Scrub, ScrubStage};
use thiserror::Error;
use tokio::sync::oneshot;
use tracing::{error, warn};

use crate::client::audit::{Record, Status, text};
use crate::client::session::SessionId;
use crate::node::access::audit;
use crate::node::core::{Core, Shared};
use crate::node::effects::completion;
use crate::node::exec::blocking;
use crate::platform::thread;
use crate::raft_group::clock::leader_wall_ms;
use crate::raft_group::purges;
use crate::raft_group::snapshots::{self, Purpose};
use crate::storage::history::{History, records};
use crate::storage::snapshot::{dump, files};
use crate::storage::{data_files, set_aside};

const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The pause before a failed purge is tried again.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Why a purge is incomplete.
#[derive(Debug, Error)]
enum PurgeError {
    #[error("the log has no disk space for a new segment")]
    LogFull,
    #[error("there is no quorum, or the leader changed")]
    NoQuorum,
    #[error("the snapshot failed")]
    Snapshot,
    #[error("cannot remove the files: {0}")]
    Files(#[from] io::Error),
    #[error(
        "{} was set aside, and may hold deleted data; move it off this machine if it is the only copy of something, and otherwise delete it",
        .0.display()
    )]
    SetAside(PathBuf),
}

/// Starts the history's thread once the data has loaded, and a purge if one is due. Called by the cron task.
pub(crate) fn plan(core: &Core) {
    let group = &core.group;
    if let Some(history) = group.snapshots().history() {
        history.note_leader_time(group.keyspace().now_ms());
    }
    if group.is_loading() {
        return;
    }
    if let Some(Err(error)) = group.snapshots().history().map(History::start) {
        error!(%error, "cannot start the thread that maintains the history");
    }
    if purges::is_due(group) {
        group.purges().due.notify_one();
    }
}

/// Carries out each purge until the process exits.
pub(crate) async fn run_purges(shared: Shared) {
    let due = Rc::clone(&shared.borrow().group.purges().due);
    let mut unfinished = None;
    loop {
        due.notified().await;
        if !purges::is_due(&shared.borrow().group) {
            continue;
        }
        let clients = {
            let mut core = shared.borrow_mut();
            core.group.purges_mut().is_running = true;
            std::mem::take(&mut core.group.purges_mut().waiting)
        };
        let result = purge(&shared, &clients, &mut unfinished).await;
        unfinished.take_if(|_| !purges::is_pending(&shared.borrow().group));
        finish(&mut shared.borrow_mut(), clients, &result);
        if result.is_err() {
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }
}

async fn purge(
    shared: &Shared,
    clients: &[(SessionId, Record)],
    unfinished: &mut Option<(i64, Scrub)>,
) -> Result<(), PurgeError> {
    if shared.borrow().group.replication().is_log_full() {
        return Err(PurgeError::LogFull);
    }
    if !clients.is_empty() {
        let batch = log_purge(shared, clients).await?;
        // The writes before it must not reach the new segment.
        until(shared, |core| {
            !core.group.is_leading() || core.group.committed() >= batch
        })
        .await?;
    }
    let time_ms = shared.borrow().group.keyspace().last_purge_ms;
    let config = shared.borrow().config.clone();
    let dir = config.dir.clone();
    // Erasing again would take the history that was written after the purge.
    let erased_ms = thread::run("purge", move || records::last_erased_ms(&dir)).await?;
    if erased_ms < time_ms || !clients.is_empty() {
        erase(shared, time_ms, unfinished).await?;
        *unfinished = None;
    }
    let completing = move || complete(&config.dir, &config.dump_file, time_ms);
    thread::run("purge", completing).await??;
    shared.borrow_mut().group.purges_mut().completed_ms = time_ms;
    Ok(())
}

/// Steps 1 to 4. `unfinished` keeps the scrub of a failed attempt, with the time of its purge. A new one would cost
/// another segment.
async fn erase(
    shared: &Shared,
    time_ms: i64,
    unfinished: &mut Option<(i64, Scrub)>,
) -> Result<(), PurgeError> {
    warn!("purging the history");
    unfinished.take_if(|(started_for_ms, _)| *started_for_ms != time_ms);
    let start = || (time_ms, shared.borrow().group.raft().wal().scrub());
    let (_, scrub) = unfinished.get_or_insert_with(start);
    until(shared, |_| scrub.advance() != ScrubStage::Rotating).await?;
    let index = take_snapshot(shared).await?;
    // A rollback may have undone the purge, or a snapshot from the leader may be loading.
    let is_reloading = shared.borrow().group.is_reloading();
    if is_reloading || shared.borrow().group.keyspace().last_purge_ms < time_ms {
        return Err(PurgeError::NoQuorum);
    }
    snapshots::purge_through_newest(&mut shared.borrow_mut().group);
    until(shared, |_| scrub.advance() == ScrubStage::Done).await?;
    Ok(remove_files(shared, index).await?)
}

/// Records the purge, unless files that it has not reached are left.
fn complete(dir: &Path, dump_file: &str, time_ms: i64) -> Result<(), PurgeError> {
    let mut left = set_aside::folders(dir)?;
    // A new directory repeats the last purge, which the old one may have carried out.
    left.retain(|folder| records::last_purge_ms(folder) < time_ms);
    match left
        .into_iter()
        .chain(dump::damaged(dir, dump_file)?)
        .next()
    {
        Some(path) => {
            if records::last_erased_ms(dir) < time_ms {
                records::note_erasure(dir, time_ms)?;
            }
            Err(PurgeError::SetAside(path))
        }
        None if time_ms == 0 => Ok(()),
        None => Ok(records::note_purge(dir, time_ms)?),
    }
}

/// On the leader, tells all nodes to purge. Returns the batch that does.
async fn log_purge(shared: &Shared, clients: &[(SessionId, Record)]) -> Result<u64, PurgeError> {
    let is_decided = |core: &Core| !core.group.is_leading() || core.group.may_log_control();
    until(shared, is_decided).await?;
    let core = &mut *shared.borrow_mut();
    if !core.group.is_leading() || core.group.replication().is_quorum_out_of_space() {
        return Err(PurgeError::NoQuorum);
    }
    let senders = clients.iter().map(|(_, record)| &record.sender);
    let senders = senders.map(|it| format!("user {} from {}", text(&it.user), it.address));
    let sender = Some(Vec::from_iter(senders).join(", "));
    let time_ms = leader_wall_ms(&core.group);
    let engine = core.group.engine();
    Purge { time_ms, sender }.log(engine.keyspace, engine.effects);
    completion::propagate(core);
    Ok(core.group.keyspace().dirty.filling())
}

/// Takes a snapshot of everything that the log holds now. Returns its index.
async fn take_snapshot(shared: &Shared) -> Result<u64, PurgeError> {
    let end = shared.borrow().group.raft().log_end();
    let is_applied = |core: &Core| {
        // A new leader may truncate the log.
        core.group.replication().applied_end() >= end.min(core.group.raft().log_end())
    };
    until(shared, is_applied).await?;
    let ended_count = snapshots::request(&mut shared.borrow_mut().group, Purpose::Save);
    until(shared, |core| {
        core.group.snapshots().facts.ended_count >= ended_count
    })
    .await?;
    let core = shared.borrow();
    let snapshots = core.group.snapshots();
    let newest = snapshots
        .newest_index()
        .filter(|_| snapshots.facts.last_succeeded);
    newest.ok_or(PurgeError::Snapshot)
}

/// Waits for a condition that a working node reaches by itself.
async fn until(shared: &Shared, mut is_met: impl FnMut(&Core) -> bool) -> Result<(), PurgeError> {
    loop {
        {
            let core = shared.borrow();
            if is_met(&core) {
                return Ok(());
            }
            if core.group.raft().wal().has_drawn_on_reserve() {
                return Err(PurgeError::LogFull);
            }
            if (core.group).has_lacked_leader_for(core.config.forwarding.leader_wait) {
                return Err(PurgeError::NoQuorum);
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn remove_files(shared: &Shared, index: u64) -> io::Result<()> {
    let history = shared.borrow().group.snapshots().history().cloned();
    let dir = shared.borrow().config.dir.clone();
    let dump_file = shared.borrow().config.dump_file.clone();
    let owner = shared.borrow().group.replication().owner();
    let volumes = shared.borrow().group.volumes().clone();
    let (sender, result) = oneshot::channel();
    thread::spawn("purge", move || {
        let removed = history.map_or(Ok(()), |history| history.purge(index));
        let removed = removed.and_then(|()| files::remove_kept_dumps(&dir, &dump_file, owner));
        let removed = removed.and_then(|()| data_files::remove_torn_copies(&dir));
        drop(sender.send(removed.and_then(|()| volumes.collect())));
    })?;
    result.await.map_err(io::Error::other)?
}

fn finish(core: &mut Core, clients: Vec<(SessionId, Record)>, result: &Result<(), PurgeError>) {
    let error = (result.as_ref().err()).map(|it| format!("the purge is incomplete: {it}"));
    let reply = error.as_ref().map(|error| format!("ERR {error}"));
    let is_pending = purges::is_pending(&core.group);
    let purges = core.group.purges_mut();
    let is_repeated = purges.error == error;
    (purges.is_running, purges.error) = (false, error.filter(|_| is_pending));
    match result {
        Ok(()) => warn!("the history was purged"),
        Err(PurgeError::SetAside(_)) if is_repeated => {}
        // A logged purge is repeated. A failed snapshot, and files that stay aside, have their own alarms.
        Err(error @ (PurgeError::NoQuorum | PurgeError::Snapshot | PurgeError::SetAside(_))) => {
            warn!(%error, "the purge of the history is incomplete");
        }
        Err(error) => error!(%error, "ALARM: the purge of the history is incomplete"),
    }
    for (id, mut record) in clients {
        // CLIENT UNBLOCK may have ended the wait.
        if !core.clients.sessions().is_blocked_in(id, "holdfast") {
            // The purge may have erased the first record of its command.
            record.status = result.as_ref().map_or(Status::Failed, |()| Status::Ok);
            audit::log_alone(core, &record);
            completion::propagate(core);
            continue;
        }
        match &reply {
            None => blocking::unblock_with(core, id, Reply::ok),
            Some(error) => blocking::unblock_with_error(core, id, error),
        }
    }
    core.clients.wake_pending();
}
