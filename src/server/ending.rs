//! The end of the process: `server` waits here until it is asked for, and until clients have what they are owed.

use std::time::{Duration, Instant};

use tracing::{info, warn};

use crate::core::{Core, Shared, Shutdown};
use crate::hand_over;
use crate::replication::Phase;
use crate::session::Session;
use crate::snapshot::saving::Purpose;

/// How long the end of the process waits for replies to leave.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
/// How long it waits for clients alone, while none of them takes a byte.
const STALL_MAX: Duration = Duration::from_secs(1);

/// Waits for a signal, for SHUTDOWN, or for a failure.
pub(super) async fn until_shutdown(shared: &Shared) -> Shutdown {
    use tokio::signal::unix::{SignalKind, signal};
    let (Ok(mut terminate), Ok(mut interrupt), Ok(mut hang_up)) = (
        signal(SignalKind::terminate()),
        signal(SignalKind::interrupt()),
        signal(SignalKind::hangup()),
    ) else {
        warn!("signals cannot be caught; use SHUTDOWN to end the process in order");
        return asked_by_command(shared).await;
    };
    loop {
        tokio::select! {
            _ = terminate.recv() => shared.borrow_mut().request_shutdown(0, "SIGTERM"),
            _ = interrupt.recv() => shared.borrow_mut().request_shutdown(0, "SIGINT"),
            // A terminal that is closed ends no server.
            _ = hang_up.recv() => continue,
            _ = asked_by_command(shared) => {}
        }
        break;
    }
    asked_by_command(shared).await
}

async fn asked_by_command(shared: &Shared) -> Shutdown {
    loop {
        if let Some(shutdown) = shared.borrow().shutdown.clone() {
            return shutdown;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Returns when the process may end.
pub(super) async fn end_in_order(shared: &Shared) {
    hand_over::before_end(shared).await;
    // Only now: commands that waited for the hand-over go to the next leader.
    shared.borrow_mut().is_draining = true;
    save_at_end(shared).await;
    drain(shared).await;
}

/// Takes the snapshot that SHUTDOWN asked for. If it fails nothing is lost: the log holds all.
async fn save_at_end(shared: &Shared) {
    {
        let mut core = shared.borrow_mut();
        if !core.saves_at_end || !core.replication.can_save() {
            return;
        }
        core.request_save(Purpose::Save);
    }
    loop {
        {
            let core = shared.borrow();
            if !core.snapshots.is_busy() || !core.replication.can_save() {
                return;
            }
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Whether a session has replies that this node, or the leader, has still to let go.
fn has_replies_to_come(session: &Session) -> bool {
    let upstream = session.upstream.as_ref();
    session.out.is_holding() || upstream.is_some_and(|upstream| upstream.owes_soon())
}

/// Lets what was executed be committed and its replies leave.
async fn drain(shared: &Shared) {
    let deadline = Instant::now() + DRAIN_TIMEOUT;
    info!("shutting down: waiting for the last writes to be committed");
    let (mut sent_bytes, mut sent_at) = (0, Instant::now());
    loop {
        {
            let mut core = shared.borrow_mut();
            if core.stats.traffic.sent_bytes != sent_bytes {
                (sent_bytes, sent_at) = (core.stats.traffic.sent_bytes, Instant::now());
            }
            let is_sending = sent_at.elapsed() < STALL_MAX;
            let is_owed = |session: &Session| match session.out.sendable() {
                [] => has_replies_to_come(session),
                _ => is_sending,
            };
            if core.scripts.is_busy() {
                // What the script did so far is in no batch: the log will hold nothing of it.
                core.replication.effects.take();
            }
            core.close_turn();
            // Who does not lead has told its clients that the outcome is open, and may never learn it itself.
            let is_leading = core.replication.phase() == Phase::Leading;
            let is_busy = is_leading && core.replication.uncommitted_bytes() > 0
                || !core.scripts.is_busy() && core.sessions.iter().any(is_owed);
            if !is_busy || Instant::now() >= deadline {
                return;
            }
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

impl Core {
    /// Whether a session's further commands stay where they are, as the process ends. Clients of other nodes are still told
    /// that this one leads no longer: their commands go to the next leader then, rather than to have an unknown outcome.
    pub(crate) fn takes_no_more_from(&self, session: &Session) -> bool {
        self.is_draining && (session.passed.is_none() || self.replication.phase() == Phase::Leading)
    }
}
