//! The HOLDFAST RESTORE that this node has accepted, and the sessions that wait for it.
//! `migration::import::restore` carries it out.
//!
//! Like `--import`, it gives this node a source. The answers to probes say so, and the leader then
//! transfers leadership here.

use holdfast_engine::source::Source;
use holdfast_files::OnLoss;
use tokio::sync::mpsc::UnboundedReceiver;

use crate::client::acl::{DEFAULT_USER, shared_password};
use crate::client::audit::Record;
use crate::client::refusal::Refusal;
use crate::client::session::{Session, SessionId};
use crate::node::access::audit;
use crate::node::core::Core;
use crate::node::exec::blocking;
use crate::platform::mailbox::Mailbox;

const AWAITED: &str = "LOADING this cluster waits for a restore: send HOLDFAST RESTORE [TIME time] [TAKEOVER] to one of its nodes, \
                       or start one with --import; shards need the files of `holdfast-doctor recover`";

/// The arguments of the command.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Request {
    pub(crate) time: Option<String>,
    pub(crate) takes_over: bool,
    pub(crate) on_loss: OnLoss,
}

/// At most one restore runs on a node.
#[derive(Debug, Default)]
pub(crate) struct Restores {
    running: Option<Request>,
    waiters: Vec<Waiter>,
    requests: Mailbox<Request>,
    /// CONFIG SET has given this node its password, which any client could have done.
    pub(crate) was_open: bool,
    /// The backup that this process has restored, by the command or with `--import`.
    pub(crate) last: Option<Restored>,
}

/// What INFO shows of a restored backup.
#[derive(Debug)]
pub(crate) struct Restored {
    /// In UTC, as the doctor prints it.
    pub(crate) moment: String,
    pub(crate) keys_count: u64,
}

#[derive(Debug)]
struct Waiter {
    id: SessionId,
    record: Record,
    /// The restored users have ended its login.
    must_close: bool,
}

impl Restores {
    /// Starts a restore for a session, or lets it wait for an equal one. Returns `false` if another runs.
    pub(crate) fn begin(&mut self, request: Request, id: SessionId, record: Record) -> bool {
        match &self.running {
            Some(running) if *running != request => return false,
            Some(_) => {}
            None => {
                self.running = Some(request.clone());
                self.requests.send(request);
            }
        }
        self.waiters.push(Waiter {
            id,
            record,
            must_close: false,
        });
        true
    }

    pub(crate) const fn is_running(&self) -> bool {
        self.running.is_some()
    }

    pub(crate) const fn take_requests(&mut self) -> UnboundedReceiver<Request> {
        self.requests.take_receiver()
    }

    /// Closes a session whose login has ended. One that waits for the restore gets its reply first.
    pub(crate) fn close(&mut self, session: &mut Session) {
        let waiter = self.waiters.iter_mut().find(|it| it.id == session.id);
        match waiter.filter(|_| session.blocked.is_some()) {
            Some(waiter) => (waiter.must_close, session.is_authenticated) = (true, false),
            None => session.close_now(),
        }
    }
}

/// Adds the audit records of its commands to the restore's last batch.
pub(crate) fn log_records(core: &mut Core) {
    let waiters = core.features.migration.source().restores.waiters.iter();
    for record in Vec::from_iter(waiters.map(|it| it.record.clone())) {
        audit::log(core, &record);
    }
}

/// Ends the restore, and answers its sessions.
pub(crate) fn finish(core: &mut Core, result: &Result<(), String>) {
    let restores = &mut core.features.migration.source_mut().restores;
    restores.running = None;
    for Waiter { id, must_close, .. } in std::mem::take(&mut restores.waiters) {
        // CLIENT UNBLOCK may have ended the wait.
        if core.clients.sessions().is_blocked_in(id, "holdfast") {
            match result {
                Ok(()) => blocking::unblock_with(core, id, holdfast_resp::Reply::ok),
                Err(text) => blocking::unblock_with_error(core, id, text),
            }
        }
        if must_close && let Some(session) = core.clients.sessions_mut().get_mut(id) {
            session.close_after_replies();
            session.wake();
        }
    }
    core.clients.wake_pending();
}

/// Whether the session's user has a password that no client can have set while the cluster waited.
pub(crate) fn has_configured_password(core: &Core, session: &Session) -> bool {
    let is_shared = core.config.passwords.is_empty()
        && shared_password::stored(&core.group.keyspace().users).is_some();
    let was_open = is_shared || core.features.migration.source().restores.was_open;
    !(session.user.is_passwordless() || was_open && *session.user.name == *DEFAULT_USER)
}

/// Whether the cluster waits for its import, or this node is starting and cannot tell yet.
pub(crate) fn may_be_awaited(core: &Core) -> bool {
    let is_starting = core.group.is_loading();
    !core.config.cluster.is_empty() && (is_starting || super::awaits_import(&core.group))
}

/// Whether a member has a source for the initial import, as far as this node knows.
pub(super) fn has_source(core: &Core, id: u64) -> bool {
    let (import, probes) = (core.group.initial_import(), &core.cluster.probes);
    if id == core.group.raft().id() {
        return import.has_source() || core.features.migration.source().restores.is_running();
    }
    import.peer_has_source(id) || probes.description(id).is_some_and(|it| it.is_restoring)
}

/// The error for a command that needs the data of an unfinished import.
#[cold]
pub(crate) fn refusal(core: &Core) -> Refusal {
    if core.features.migration.is_import_interrupted()
        && !core.features.migration.is_import_running()
        && !core.group.is_loading()
    {
        return Refusal::NotWritable(super::online::INTERRUPTED);
    }
    match is_awaited(core) {
        true => Refusal::NotWritable(AWAITED),
        false => Refusal::Loading,
    }
}

/// Whether the cluster waits for an import that no node has begun.
pub(crate) fn is_awaited(core: &Core) -> bool {
    let (group, probes) = (&core.group, &core.cluster.probes);
    let imports = |id| has_source(core, id) && !probes.has_failed(id);
    // A node that replays its log passes through the same state.
    group.keyspace().source == Some(Source::AWAITED)
        && !group.is_loading()
        && group.replication().has_regained_data()
        && !group.raft().membership().nodes.into_keys().any(imports)
}
