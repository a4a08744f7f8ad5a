//! Writes the volumes that the ledgers have closed or received, on every node, and then frees their memory.
//!
//! No write waits for that: until a snapshot names a volume, the log can make it again.

pub(crate) mod repair;

use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use holdfast_ledger::Unwritten;
use holdfast_wal::Shortage;
use tokio::sync::Notify;
use tracing::{error, info};

use crate::node::core::{Core, Shared};
use crate::platform::rare::Rare;
use crate::platform::thread;
use crate::storage::history::History;
use crate::storage::volumes::Store;

/// The pause before a failed write is tried again.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// A replay pauses while more than this waits to be written.
const BACKLOG_BYTES_MAX: u64 = 32 << 20;
const BACKLOG_PAUSE: Duration = Duration::from_millis(2);
/// The most volumes that one thread writes. They stay in memory until it ends.
const WRITTEN_AT_ONCE_MAX: usize = 64;

/// The state of the task.
#[derive(Debug, Default)]
pub(crate) struct VolumeWriter {
    due: Rc<Notify>,
    is_failing: bool,
}

impl VolumeWriter {
    pub(super) const fn is_failing(&self) -> bool {
        self.is_failing
    }
}

/// Frees the volumes that are written, and wakes the task for the others. Called after Raft's events, and by the
/// cron task.
pub(crate) fn plan(core: &mut Core) {
    let volumes = &mut core.group.keyspace_mut().volumes;
    volumes.release();
    if volumes.to_write().next().is_some() {
        core.features.ledgers.writer.due.notify_one();
    }
}

/// Keeps a replay from outrunning the disk. It goes on if that is full, since only a snapshot can then make room.
pub(crate) async fn pace_replay(shared: &Shared) {
    let must_pause = |core: &Core| {
        !core.group.is_leading()
            && !core.features.ledgers.writer.is_failing
            && core.group.unwritten_volume_bytes() > BACKLOG_BYTES_MAX
    };
    while must_pause(&shared.borrow()) {
        tokio::time::sleep(BACKLOG_PAUSE).await;
    }
}

/// Runs until the process exits.
pub(crate) async fn run(shared: Shared) {
    let due = Rc::clone(&shared.borrow().features.ledgers.writer.due);
    loop {
        due.notified().await;
        let result = write_some(&shared).await;
        note(&mut shared.borrow_mut(), &result);
        if result.is_err() {
            Rare::VolumeWriteFailed.note();
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }
}

async fn write_some(shared: &Shared) -> io::Result<()> {
    let (store, history, batch) = {
        let group = &shared.borrow().group;
        let waiting = group.keyspace().volumes.to_write();
        let batch: Vec<_> = waiting.take(WRITTEN_AT_ONCE_MAX).cloned().collect();
        let history = group.snapshots().history().cloned();
        (group.volumes().clone(), history, batch)
    };
    if batch.is_empty() {
        return Ok(());
    }
    let writing = thread::run("volumes", move || {
        let mut written = Vec::new();
        let result = batch.iter().try_for_each(|it: &Arc<Unwritten>| {
            write_making_room(&store, history.as_ref(), it).map(|()| written.push(it.volume))
        });
        (written, result)
    });
    let (written, result) = writing.await?;
    let core = &mut *shared.borrow_mut();
    for volume in &written {
        core.group.keyspace_mut().volumes.note_written(volume);
    }
    plan(core);
    result
}

/// Writes, at the cost of the history's oldest parts if the disk is full.
fn write_making_room(
    store: &Store,
    history: Option<&History>,
    volume: &Unwritten,
) -> io::Result<()> {
    let is_full = |error: &io::Error| Shortage::of(error) == Shortage::DiskSpace;
    loop {
        match store.write(volume) {
            Err(error) if is_full(&error) && history.is_some_and(History::give_way) => {}
            result => return result,
        }
    }
}

fn note(core: &mut Core, result: &io::Result<()>) {
    let was_failing = std::mem::replace(
        &mut core.features.ledgers.writer.is_failing,
        result.is_err(),
    );
    let path = core.group.volumes().folder().path().display();
    match (was_failing, result) {
        (false, Err(error)) => error!(
            %path,
            %error,
            "ALARM: cannot write a volume; its entries stay in memory and in the log, and snapshots fail until it is written"
        ),
        (true, Ok(())) => info!(%path, "volumes are written again"),
        _ => {}
    }
}
