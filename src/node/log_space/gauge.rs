//! [`Gauge`]: the room for the log, as another thread has last asked the file system. That is not
//! the file thread, whose jobs may wait for another disk.

use std::cell::Cell;
use std::sync::mpsc::{Receiver, TryRecvError, channel};
use std::time::{Duration, Instant};

use holdfast_wal::Wal;
use tokio::task::{JoinHandle, spawn_blocking};

use crate::node::core::Shared;
use crate::platform::simulation;

/// How long the cron task waits for an answer. After that, it uses the previous one.
const CRON_WAIT_MAX: Duration = Duration::from_millis(5);
/// How long a large write waits for one. None waits again until that answer has come.
const WRITE_WAIT_MAX: Duration = Duration::from_millis(100);
/// An answer is current for this long, so that a script does not wait for one at each call.
const CURRENT_FOR: Duration = Duration::from_millis(1);

/// One answer of the file system.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reading {
    room_bytes: Option<u64>,
    /// Where the log ended then.
    log_end: u64,
    at: Instant,
}

impl Reading {
    /// Blocks.
    fn of(wal: &Wal) -> Self {
        Self {
            log_end: wal.stats().durable_through.0,
            room_bytes: wal.room_bytes(),
            at: Instant::now(),
        }
    }
}

/// The last answer. A simulation has none, and asks its disk directly.
#[derive(Default)]
pub(super) struct Gauge {
    last: Cell<Option<Reading>>,
    /// The answer that a write has stopped waiting for.
    overdue: Cell<Option<Receiver<Reading>>>,
}

impl std::fmt::Debug for Gauge {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.last.fmt(formatter)
    }
}

impl Gauge {
    /// Asks on this thread, which does not serve yet.
    pub(super) fn start(&self, wal: &Wal) {
        self.last.set(Some(Reading::of(wal)));
    }

    /// The room, without what the log has taken since the last answer.
    pub(super) fn room_bytes(&self, wal: &Wal) -> Option<u64> {
        let Some(last) = self.last.get() else {
            return wal.room_bytes();
        };
        let taken_bytes = wal.stats().durable_through.0.saturating_sub(last.log_end);
        Some(last.room_bytes?.saturating_sub(taken_bytes))
    }

    /// Gets a current answer for a running command. Another process may just have filled the disk,
    /// and a write that does not fit would hold up all others.
    pub(super) fn refresh(&self, wal: &Wal) {
        if let Some(answer) = self.overdue.take()
            && matches!(answer.try_recv(), Err(TryRecvError::Empty))
        {
            return self.overdue.set(Some(answer));
        }
        if self
            .last
            .get()
            .is_none_or(|it| it.at.elapsed() < CURRENT_FOR)
        {
            return;
        }
        let ((sender, answer), wal) = (channel(), wal.clone());
        spawn_blocking(move || sender.send(Reading::of(&wal)));
        match answer.recv_timeout(WRITE_WAIT_MAX) {
            Ok(reading) => self.last.set(Some(reading)),
            Err(_) => self.overdue.set(Some(answer)),
        }
    }
}

/// Asks again, unless `running` still does. Called by the cron task.
pub(crate) async fn probe(shared: &Shared, running: &mut Option<JoinHandle<Reading>>) {
    if simulation::is_running() {
        return;
    }
    let wal = shared.borrow().group.raft().wal().clone();
    let task = running.get_or_insert_with(|| spawn_blocking(move || Reading::of(&wal)));
    if let Ok(result) = tokio::time::timeout(CRON_WAIT_MAX, task).await {
        *running = None;
        if let Ok(reading) = result {
            super::gauge(&shared.borrow()).last.set(Some(reading));
        }
    }
}
