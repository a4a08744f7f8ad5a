//! Graceful shutdown: waits for the request, transfers leadership, waits for the `repair` of damaged files
//! and for load balancers, lets the clients leave (`grace`), takes the final snapshot, and delivers
//! the pending replies and the messages for other shards.

mod follow_up;
mod grace;
mod pauses;
mod repair;

use std::io;
use std::rc::Rc;
use std::time::{Duration, Instant};

use holdfast_config::{Config, LastSnapshot};
use holdfast_net::Stream;
use rustix::io::{Errno, ioctl_fionread};
use rustix::net::shutdown;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::task::JoinHandle;
use tracing::{info, warn};

use crate::client::session::{Closing, Session};
use crate::node::core::{Core, Shared};
use crate::node::files;
use crate::node::process::Shutdown;
use crate::node::routing::leased_reads;
use crate::node::tasks::{admin, commit, snapshot};
use crate::platform::clock;
use crate::raft_group::snapshots::{self, AfterSave, Purpose, capture};
use crate::storage::snapshot::dump;

/// How long shutdown waits for pending replies, and for messages to other shards.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(10);
/// How long shutdown waits for clients that make no progress.
const STALL_MAX: Duration = Duration::from_secs(1);
/// The buffer size for discarding input that will not be executed.
const DISCARD_BUFFER_BYTES: usize = 256 * 1024;

/// The handlers of SIGTERM and SIGINT.
pub(super) struct Signals([Signal; 2]);

impl Signals {
    /// Installs the handlers.
    pub(super) fn catch() -> io::Result<Self> {
        Ok(Self([
            signal(SignalKind::terminate())?,
            signal(SignalKind::interrupt())?,
        ]))
    }

    /// Waits for a signal. Returns its name and the accessor of its `shutdown-on-*` option.
    pub(super) async fn next(&mut self) -> (&'static str, fn(&Config) -> LastSnapshot) {
        let [terminate, interrupt] = &mut self.0;
        tokio::select! {
            _ = terminate.recv() => ("SIGTERM", |config| config.on_sigterm),
            _ = interrupt.recv() => ("SIGINT", |config| config.on_sigint),
        }
    }
}

/// Waits for a signal, SHUTDOWN or a fatal error. Signals are handled from now until the process
/// exits.
pub(super) async fn wait_for_request(shared: &Shared) -> Shutdown {
    match Signals::catch() {
        Ok(mut signals) => {
            let shared = Rc::clone(shared);
            tokio::task::spawn_local(async move {
                loop {
                    let (name, policy) = signals.next().await;
                    on_signal(&mut shared.borrow_mut(), name, policy);
                }
            });
        }
        Err(error) => {
            warn!(%error, "cannot handle signals; use SHUTDOWN for a graceful shutdown");
        }
    }
    let requested = Rc::clone(&shared.borrow().process.shutdown_requested);
    loop {
        if let Some(shutdown) = shared.borrow().process.shutdown().cloned() {
            return shutdown;
        }
        requested.notified().await;
    }
}

/// Shuts down gracefully. Returns when the process may exit. `unix_acceptor` is the task that
/// accepts on the Unix socket. The result is the lowest exit code: 1 if files stay damaged or lost.
pub(super) async fn run(shared: &Shared, unix_acceptor: Option<JoinHandle<()>>) -> i32 {
    leased_reads::give_all_back(&shared.borrow());
    let mut was_leader = give_up_leadership(shared).await;
    let check = repair::LastCheck::begin(shared).await;
    if check.is_pending(shared) {
        repair::wait(shared, &check).await;
        // This node may have been elected meanwhile.
        was_leader |= give_up_leadership(shared).await;
    }
    let exit_code_min = i32::from(check.has_failed(shared));
    drain(shared, |core| core.group.is_leading()).await;
    // Another stopping node may have chosen this one as its successor. It passes leadership on only
    // once, because all nodes may be stopping.
    if !drain_period(&shared.borrow()).is_zero() && give_up_leadership(shared).await {
        was_leader = true;
        drain(shared, |_| false).await;
        give_up_leadership(shared).await;
    }
    let stop_accepting = |core: &mut Core| {
        if let Some(listening) = &mut core.listening {
            listening.close();
        }
        if let Some(task) = unix_acceptor {
            task.abort();
        }
    };
    let half_closed = grace::run(shared, was_leader, stop_accepting).await;
    // This node may have been elected during the grace period.
    if !was_leader {
        admin::transfer_before_exit(shared).await;
    }
    // Stop executing only now, so that commands which waited for the transfer are forwarded to the
    // new leader.
    shared.borrow_mut().process.begin_exit();
    let is_saved = save_at_exit(shared).await;
    let deadline = clock::now() + DELIVERY_TIMEOUT;
    deliver_replies(shared, deadline).await;
    linger(shared, half_closed, deadline).await;
    relay_messages(shared, deadline).await;
    if !is_saved {
        remove_stale_dump(shared).await;
    }
    exit_code_min
}

/// Returns whether this node was the leader.
async fn give_up_leadership(shared: &Shared) -> bool {
    let was_leader = shared.borrow().group.is_leading();
    admin::transfer_before_exit(shared).await;
    was_leader
}

/// Serves as usual while load balancers notice that `/ready` fails, or that the role has changed.
async fn drain(shared: &Shared, is_interrupted: fn(&Core) -> bool) {
    if !drain_period(&shared.borrow()).is_zero() {
        info!("shutting down: serving until load balancers have taken this node out");
    }
    let began = clock::now();
    while clock::elapsed(began) < drain_period(&shared.borrow())
        && !is_interrupted(&shared.borrow())
    {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Zero unless this node can serve, and its clients have another one to go to.
fn drain_period(core: &Core) -> Duration {
    let is_useful = core.process.shutdown().is_some_and(|it| it.exit_code == 0)
        && !core.process.skips_grace()
        && core.group.has_other_members()
        && !core.group.is_loading()
        && !core.execution.scripts().is_busy();
    match is_useful {
        true => core.config.shutdown_drain,
        false => Duration::ZERO,
    }
}

/// Takes the final snapshot, if one was requested, and returns whether it exists. A failure loses
/// nothing, because the log holds all writes.
async fn save_at_exit(shared: &Shared) -> bool {
    {
        let mut core = shared.borrow_mut();
        let facts = &core.group.snapshots().facts;
        // Clients were served during and after the snapshot that preceded the shutdown.
        if facts.precedes_shutdown && core.group.keyspace().changes_count == facts.changes_saved {
            return true;
        }
        if !may_save_at_exit(&core) {
            return false;
        }
        snapshots::request(&mut core.group, Purpose::Save);
    }
    loop {
        {
            let core = shared.borrow();
            let snapshots = core.group.snapshots();
            if !snapshots.is_busy() || !may_save_at_exit(&core) {
                return !snapshots.is_busy() && snapshots.facts.last_succeeded;
            }
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Redis saves when it stops, so operators take the dump of a stopped server for current.
async fn remove_stale_dump(shared: &Shared) {
    let remove = {
        let core = &mut *shared.borrow_mut();
        // After a failure, the directory may be damaged or another's, and stays as it is.
        if core.process.shutdown().is_some_and(|it| it.exit_code != 0) {
            return;
        }
        capture::cancel(&mut core.group);
        let log_end = core
            .group
            .raft()
            .log_end()
            .max(core.group.replication().applied_end());
        let (dir, name) = (core.config.dir.clone(), core.config.dump_file.clone());
        move || dump::remove_if_stale(&dir, &name, log_end)
    };
    if let Err(error) = files::run(shared, remove).await {
        warn!(%error, "cannot remove the dump; it may lack later writes");
    }
}

/// Whether a session waits for replies that this node or the leader still holds.
fn has_pending_replies(session: &Session) -> bool {
    session.out.is_holding() || session.expects_leaders_reply()
}

/// Waits until the executed writes have committed and their replies have been sent.
async fn deliver_replies(shared: &Shared, deadline: Instant) {
    info!("shutting down: waiting for the last writes to be committed");
    shared.borrow().clients.failures().report_omitted();
    let (mut progress, mut sent_at) = ((0, 0), clock::now());
    loop {
        {
            let mut core = shared.borrow_mut();
            let sent_bytes = core.stats.traffic.sent_bytes;
            let sent = (sent_bytes, core.clients.io_threads().total().writes_count);
            if sent != progress {
                (progress, sent_at) = (sent, clock::now());
            }
            let is_sending = clock::elapsed(sent_at) < STALL_MAX;
            let is_waiting = |session: &Session| match session.is_sending() {
                true => is_sending,
                false => has_pending_replies(session),
            };
            if core.execution.scripts().is_busy() {
                // Drop the unfinished script's effects, so that none of them reaches the log.
                core.group.replication_mut().discard_effects();
            }
            commit::seal(&mut core);
            // A former leader may never learn the outcome of its batches, so only its clients count.
            let is_leading = core.group.is_leading();
            let is_busy = is_leading && core.group.replication().uncommitted_bytes() > 0
                || !core.execution.scripts().is_busy()
                    && core.clients.sessions().iter().any(is_waiting)
                || is_sending && core.clients.trunks().has_output();
            if !is_busy || clock::now() >= deadline {
                return;
            }
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// Waits until the other shards have what was published here, unless the shutdown is urgent.
async fn relay_messages(shared: &Shared, deadline: Instant) {
    loop {
        {
            let core = shared.borrow();
            let (relay, process) = (&core.features.shards.relay, &core.process);
            let shards = relay.owed(..);
            // The messages of an unfinished script never commit.
            let has_more = relay.needs_leadership() && !core.execution.scripts().is_busy();
            if shards.is_empty() && !has_more {
                return;
            }
            let has_failed = process.shutdown().is_some_and(|it| it.exit_code != 0);
            if has_failed || process.skips_grace() || clock::now() >= deadline {
                warn!(
                    ?shards,
                    "exiting before all messages have reached the other shards"
                );
                return;
            }
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// Closing a socket with unread input resets the connection, which discards the replies that the
/// kernel has not sent yet. So half-close such sockets, and discard their input until the client
/// closes or pauses for [`STALL_MAX`].
async fn linger(shared: &Shared, half_closed: Vec<Rc<Stream>>, deadline: Instant) {
    let mut sending = half_closed;
    sending.retain(|stream| has_unread_input(stream));
    for session in shared.borrow_mut().clients.sessions_mut().iter_mut() {
        let stream = &session.stream;
        if has_unread_input(stream) {
            // The connection's task must not parse the fragments between discarded reads.
            session.closing = Closing::Now;
            stream.end();
            // If the connection is broken, the next read reports it.
            let _ = stream.with_socket(|socket| shutdown(socket, rustix::net::Shutdown::Write));
            sending.push(Rc::clone(stream));
        }
    }
    let (mut discarded, mut read_at) = (vec![0; DISCARD_BUFFER_BYTES], clock::now());
    while !sending.is_empty() && clock::now() < deadline.min(read_at + STALL_MAX) {
        sending.retain(|stream| {
            match stream.with_socket(|socket| rustix::io::read(socket, &mut discarded)) {
                Ok(0) => false,
                Ok(_) => {
                    read_at = clock::now();
                    true
                }
                Err(error) => error == Errno::AGAIN,
            }
        });
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

fn has_unread_input(stream: &Stream) -> bool {
    stream.has_socket()
        && stream.with_socket(|socket| ioctl_fionread(socket).is_ok_and(|bytes| bytes > 0))
}

/// Shuts down as configured for this signal. A second signal skips the snapshot and the drain and
/// grace periods; a busy script skips the snapshot.
fn on_signal(core: &mut Core, name: &str, policy: fn(&Config) -> LastSnapshot) {
    core.process.note_signal();
    let snapshot = policy(&core.config);
    let option = format!("shutdown-on-{}", name.to_ascii_lowercase());
    let flags = core.config.settings.text(&option).unwrap_or_default();
    let is_urgent = flags.split(|&byte| byte == b' ').any(|flag| flag == b"now");
    if is_urgent || core.process.shutdown().is_some() {
        core.process.skip_grace();
    }
    if core.process.shutdown().is_some()
        || core.group.snapshots().delays_shutdown()
        || core.execution.scripts().is_busy()
    {
        if snapshot != LastSnapshot::None {
            warn!(
                "{name}: exiting without a snapshot, because a script is busy or shutdown was \
                 already requested; the log holds all writes"
            );
        }
        core.process
            .request_clean_shutdown(LastSnapshot::None, name);
    } else if snapshot::must_precede_shutdown(core, snapshot) {
        info!("{name}: taking a snapshot before exiting; a second signal skips it");
        snapshots::request_then(&mut core.group, AfterSave::Shutdown(None));
    } else {
        core.process.request_clean_shutdown(snapshot, name);
    }
}

/// A busy script may hold its batch open forever, and no snapshot can start until it is sealed.
fn may_save_at_exit(core: &Core) -> bool {
    core.process.saves_at_exit()
        && core.group.replication().can_save()
        && !core.execution.scripts().is_busy()
}
