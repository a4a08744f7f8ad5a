//! Reports the damage that `disk_check` has found, and replaces what the next start would need.
//!
//! Nothing is purged or removed before an intact snapshot covers it, or an intact one and the log after it.

use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use holdfast_wal::{Damage, WalError};
use tracing::{error, info};

use crate::node::core::{Core, Shared};
use crate::platform::thread;
use crate::raft_group::snapshots::{self, Purpose};
use crate::storage::history::{History, Part};
use crate::storage::snapshot::files;

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The pause before a failed snapshot is tried again.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// The snapshot that has just loaded covers the skipped segments. Only the fallback to an older one is broken.
pub(super) async fn skipped_log(shared: &Shared, damage: &WalError) {
    let text = format!(
        "the log before the newest snapshot is damaged: {damage}; no current data is lost, but \
         this node cannot restore the states in that part; it is purged and another snapshot is \
         taken; check the disk"
    );
    report(&mut shared.borrow_mut(), &text);
    let newest = shared.borrow().group.snapshots().newest_index();
    purge_log(shared).await;
    note_in_history(shared, Part::Log(newest.unwrap_or(0)), damage.to_string()).await;
}

/// `given_up` is the last segment that an earlier repair has given up. Its purge may still be under way.
pub(super) async fn log(shared: &Shared, damage: &Damage, given_up: &mut u64) {
    if damage.sequence <= *given_up {
        return;
    }
    *given_up = damage.sequence;
    let error = &damage.error;
    let text = format!(
        "the log is damaged: {error}; the data in memory is intact, and a snapshot is taken to \
         replace that part; do not kill this node before that is done; check the disk"
    );
    report(&mut shared.borrow_mut(), &text);
    delay_shutdown(&mut shared.borrow_mut());
    let end = shared.borrow().group.raft().log_end();
    let last_index = damage.last_index.unwrap_or(end.saturating_sub(1));
    note_in_history(shared, Part::Log(last_index), error.to_string()).await;
    if damage.last_index.is_none() {
        // The log may still be in that segment, and leaving it takes another.
        until(shared, |core| !core.group.replication().is_log_full()).await;
    }
    let wal = shared.borrow().group.raft().wal().clone();
    let rotation = wal.leave_segment(damage.sequence);
    until(shared, |_| rotation.is_done()).await;
    drop(rotation);
    let end = shared.borrow().group.raft().log_end();
    until(shared, |core| {
        // A new leader may truncate the log.
        core.group.replication().applied_end() >= end.min(core.group.raft().log_end())
    })
    .await;
    save(shared).await;
    purge_log(shared).await;
    // A failing `log-archive-dir` keeps the segment, and must not stop the checks too.
    tokio::task::spawn_local(await_removal(Rc::clone(shared), damage.sequence));
}

/// A start reads the segment with the snapshot's last entry as long as its file exists, and refuses a gap before it.
async fn await_removal(shared: Shared, sequence: u64) {
    loop {
        let wal = shared.borrow().group.raft().wal().clone();
        if crate::node::files::run(&shared, move || wal.is_rid_of(sequence)).await {
            break;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    allow_shutdown(&mut shared.borrow_mut());
    info!("a snapshot has replaced the damaged part of the log");
}

pub(super) async fn snapshot(shared: &Shared, index: u64, fault: &str) {
    let dir = shared.borrow().config.dir.clone();
    let damage = format!(
        "{} is damaged: {fault}",
        files::path_of(&dir, index).display()
    );
    let text = format!("{damage}; no data is lost, and another snapshot is taken; check the disk");
    report(&mut shared.borrow_mut(), &text);
    delay_shutdown(&mut shared.borrow_mut());
    shared.borrow_mut().group.snapshots_mut().note_damage(index);
    note_in_history(shared, Part::Snapshot(index), damage).await;
    if !try_save(shared).await {
        make_room(shared, index).await;
        tokio::time::sleep(RETRY_INTERVAL).await;
        save(shared).await;
    }
    let history = shared.borrow().group.snapshots().history().cloned();
    let removed = remove_snapshot(shared, index).await;
    let noting = move || history.iter().for_each(|it| it.note_replaced(index));
    let replaced = match removed {
        Ok(()) => thread::run("disk-check", noting).await,
        failed => failed,
    };
    allow_shutdown(&mut shared.borrow_mut());
    match replaced {
        Ok(()) => info!(index, "the damaged snapshot was replaced"),
        Err(error) => error!(index, %error, "cannot remove the damaged snapshot"),
    }
}

/// The replacement may need the damaged snapshot's space. Frees that if a start can do with the one before it.
async fn make_room(shared: &Shared, index: u64) {
    let dir = shared.borrow().config.dir.clone();
    let rate = Arc::default();
    let fallback = super::read(&rate, move |rereader| {
        let older = files::list(&dir)
            .ok()?
            .into_iter()
            .find(|it| it.index < index)?;
        rereader
            .snapshot(&older.path)
            .is_none()
            .then_some(older.index)
    });
    let Some(fallback) = fallback.await else {
        return;
    };
    // A snapshot in progress may take the damaged one's name.
    until(shared, |core| !core.group.snapshots().is_busy()).await;
    let purged = shared.borrow().group.raft().status().purged_index;
    if purged <= Some(fallback)
        && let Err(error) = remove_snapshot(shared, index).await
    {
        error!(index, %error, "cannot remove the damaged snapshot");
    }
}

/// The name goes before this yields, so that it is never that of a replacement.
async fn remove_snapshot(shared: &Shared, index: u64) -> io::Result<()> {
    let rest = {
        let core = shared.borrow();
        // If nothing was logged in between, a new snapshot has taken its name.
        if core.group.snapshots().has_intact(index) {
            return Ok(());
        }
        files::unlink_damaged(&core.config.dir, index, &core.config.dump_file)?
    };
    thread::run("disk-check", rest).await.flatten()
}

pub(super) async fn history(shared: &Shared, part: Part, damage: &str) {
    let text = format!(
        "in the history, {damage}; no current data is lost, but earlier states may have to be \
         restored from another node or a backup; check the disk"
    );
    report(&mut shared.borrow_mut(), &text);
    note_in_history(shared, part, damage.to_owned()).await;
}

pub(crate) fn report(core: &mut Core, text: &str) {
    // An error may quote a key, and INFO has one line for each field.
    let text = text.replace(char::is_control, " ");
    error!("ALARM: {text}");
    core.cluster.journal.keep_warning(&text);
    core.disk_checks.damaged_count += 1;
    core.disk_checks.last_damage = Some(text);
}

fn delay_shutdown(core: &mut Core) {
    core.disk_checks.unreplaced_count += 1;
}

fn allow_shutdown(core: &mut Core) {
    core.disk_checks.unreplaced_count -= 1;
}

async fn note_in_history(shared: &Shared, part: Part, damage: String) {
    let history: Option<History> = shared.borrow().group.snapshots().history().cloned();
    let Some(history) = history else {
        return;
    };
    let damage = damage.replace(char::is_control, " ");
    let noting = thread::run("disk-check", move || history.note_damage(part, &damage));
    if let Err(error) = noting.await {
        error!(%error, "cannot record the damage in the history");
    }
}

/// Purges the log through the newest snapshot, and requests another, so that there is a fallback again.
async fn purge_log(shared: &Shared) {
    until(shared, |core| !core.group.is_reloading()).await;
    let group = &mut shared.borrow_mut().group;
    snapshots::purge_through_newest(group);
    snapshots::request(group, Purpose::Save);
}

/// Takes snapshots until one has succeeded.
async fn save(shared: &Shared) {
    while !try_save(shared).await {
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Takes a snapshot. Returns whether it has succeeded.
async fn try_save(shared: &Shared) -> bool {
    let ended_count = snapshots::request(&mut shared.borrow_mut().group, Purpose::Save);
    until(shared, |core| {
        core.group.snapshots().facts.ended_count >= ended_count
    })
    .await;
    shared.borrow().group.snapshots().facts.last_succeeded
}

async fn until(shared: &Shared, is_met: impl Fn(&Core) -> bool) {
    while !is_met(&shared.borrow()) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
