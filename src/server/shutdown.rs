//! The end of the process: `server` waits here until it is asked for, and until clients have what they are owed.

use std::io;
use std::rc::Rc;
use std::time::{Duration, Instant};

use holdfast_config::{Config, LastSnapshot};
use rustix::io::{Errno, ioctl_fionread};
use rustix::net::shutdown;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tracing::{info, warn};

use crate::client::session::{Closing, Session};
use crate::node::core::{Core, Shared};
use crate::node::process::Shutdown;
use crate::node::tasks::{admin, commit, snapshot};
use crate::shard::replication::Phase;
use crate::shard::snapshots::{self, AfterSave, Purpose};

/// How long the end of the process waits for replies to leave.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
/// How long it waits for clients alone, while none of them takes a byte.
const STALL_MAX: Duration = Duration::from_secs(1);
/// What is read at a time of input that will not be executed any more.
const DROPPED_AT_ONCE_BYTES: usize = 256 * 1024;

/// SIGTERM and SIGINT, from when this is made.
struct Signals([Signal; 2]);

impl Signals {
    /// A terminal that is closed ends no server: SIGHUP is caught, for good, and nobody listens.
    fn catch() -> io::Result<Self> {
        drop(signal(SignalKind::hangup())?);
        Ok(Self([
            signal(SignalKind::terminate())?,
            signal(SignalKind::interrupt())?,
        ]))
    }

    /// The next one's name, and what the configuration wants for it.
    async fn next(&mut self) -> (&'static str, fn(&Config) -> LastSnapshot) {
        let [terminate, interrupt] = &mut self.0;
        tokio::select! {
            _ = terminate.recv() => ("SIGTERM", |config| config.on_sigterm),
            _ = interrupt.recv() => ("SIGINT", |config| config.on_sigint),
        }
    }
}

/// Waits for a signal, for SHUTDOWN, or for a failure. Signals are followed from now on, to the end of the process.
pub(super) async fn until_shutdown(shared: &Shared) -> Shutdown {
    match Signals::catch() {
        Ok(mut signals) => {
            let shared = Rc::clone(shared);
            tokio::task::spawn_local(async move {
                loop {
                    let (name, wish) = signals.next().await;
                    follow_signal(&mut shared.borrow_mut(), name, wish);
                }
            });
        }
        Err(error) => {
            warn!(%error, "signals cannot be caught; use SHUTDOWN to end the process in order");
        }
    }
    loop {
        if let Some(shutdown) = shared.borrow().process.shutdown().cloned() {
            return shutdown;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Returns when the process may end.
pub(super) async fn end_in_order(shared: &Shared) {
    admin::transfer_before_exit(shared).await;
    // Only now: commands that waited for the hand-over go to the next leader.
    shared.borrow_mut().process.start_draining();
    save_at_end(shared).await;
    let deadline = Instant::now() + DRAIN_TIMEOUT;
    drain(shared, deadline).await;
    linger(shared, deadline).await;
}

/// Takes the snapshot that was asked for. If it fails nothing is lost: the log holds all.
async fn save_at_end(shared: &Shared) {
    {
        let mut core = shared.borrow_mut();
        if !may_save_at_end(&core) {
            return;
        }
        snapshots::request(&mut core.shard, Purpose::Save);
    }
    loop {
        {
            let core = shared.borrow();
            if !core.shard.snapshots().is_busy() || !may_save_at_end(&core) {
                return;
            }
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Whether a session has replies that this node, or the leader, has still to let go.
fn has_replies_to_come(session: &Session) -> bool {
    let upstream = session.upstream.as_ref();
    session.out.is_holding() || upstream.is_some_and(|upstream| upstream.expects_reply())
}

/// Lets what was executed be committed and its replies leave.
async fn drain(shared: &Shared, deadline: Instant) {
    info!("shutting down: waiting for the last writes to be committed");
    let (mut sent_bytes, mut sent_at) = (0, Instant::now());
    loop {
        {
            let mut core = shared.borrow_mut();
            if core.process.stats().traffic.sent_bytes != sent_bytes {
                (sent_bytes, sent_at) = (core.process.stats().traffic.sent_bytes, Instant::now());
            }
            let is_sending = sent_at.elapsed() < STALL_MAX;
            let is_owed = |session: &Session| match session.out.sendable() {
                [] => has_replies_to_come(session),
                _ => is_sending,
            };
            if core.execution.scripts().is_busy() {
                // What the script did so far is in no batch: the log will hold nothing of it.
                core.shard.replication_mut().effects.take();
            }
            commit::seal(&mut core);
            // Who does not lead has told its clients that the outcome is open, and may never learn it itself.
            let is_leading = core.shard.phase() == Phase::Leading;
            let is_busy = is_leading && core.shard.replication().uncommitted_bytes() > 0
                || !core.execution.scripts().is_busy()
                    && core.clients.sessions().iter().any(is_owed);
            if !is_busy || Instant::now() >= deadline {
                return;
            }
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// A socket that is closed with unread input is reset, and the replies that the kernel still holds are lost. So those who are still
/// sending are told that nothing more comes, and what they send is dropped until they end, or pause for [`STALL_MAX`].
async fn linger(shared: &Shared, deadline: Instant) {
    let mut sending = Vec::new();
    for session in shared.borrow_mut().clients.sessions_mut().iter_mut() {
        let stream = &session.stream;
        if stream.with_socket(|socket| ioctl_fionread(socket).is_ok_and(|bytes| bytes > 0)) {
            session.closing = Closing::Now; // its task must not parse what is left between the dropped parts
            stream.end();
            // It may be broken already: then the next read says so.
            let _ = stream.with_socket(|socket| shutdown(socket, rustix::net::Shutdown::Write));
            sending.push(Rc::clone(stream));
        }
    }
    let (mut dropped, mut heard_at) = (vec![0; DROPPED_AT_ONCE_BYTES], Instant::now());
    while !sending.is_empty() && Instant::now() < deadline.min(heard_at + STALL_MAX) {
        sending.retain(|stream| {
            match stream.with_socket(|socket| rustix::io::read(socket, &mut dropped)) {
                Ok(0) => false,
                Ok(_) => {
                    heard_at = Instant::now();
                    true
                }
                Err(error) => error == Errno::AGAIN,
            }
        });
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// Ends the process as the configuration says for this signal. A second one does not wait for the snapshot of the first, and
/// none waits for a script.
fn follow_signal(core: &mut Core, name: &str, wish: fn(&Config) -> LastSnapshot) {
    let snapshot = wish(&core.config);
    if core.process.shutdown().is_some()
        || core.shard.snapshots().delays_shutdown()
        || core.execution.scripts().is_busy()
    {
        if snapshot != LastSnapshot::None {
            warn!(
                "{name}: no snapshot is waited for, as a script is busy or the end was asked for before; the log holds all writes"
            );
        }
        core.process
            .request_clean_shutdown(LastSnapshot::None, name);
    } else if snapshot::must_precede_shutdown(core, snapshot) {
        info!("{name}: the process ends once a snapshot is taken; another signal ends it without");
        snapshots::request_then(&mut core.shard, AfterSave::Shutdown(None));
    } else {
        core.process.request_clean_shutdown(snapshot, name);
    }
}

/// A busy script keeps its batch open, perhaps for ever, and no snapshot can begin.
fn may_save_at_end(core: &Core) -> bool {
    core.process.saves_at_exit()
        && core.shard.replication().can_save()
        && !core.execution.scripts().is_busy()
}
