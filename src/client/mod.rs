//! Clients: their sessions and reply queues, the commands that they can send, and what they are
//! allowed to do. Nothing here executes a command or touches the log.
//!
//! [`Clients`] owns the state of all of them. A file that defines a part of a `Session` takes only
//! the parts that it needs, never the session: `cargo xtask verify` refuses such import cycles.
//!
//! | module | job |
//! |---|---|
//! | `session`, `sessions`, `describe`, `filter` | one connection's state; all of them; their CLIENT LIST line; its filters |
//! | `types`, `transaction`, `subscriptions` | what a session shares with the modules below it |
//! | `script_sources` | the scripts that connections keep |
//! | `pipeline` | parses several commands at once and prefetches their keys |
//! | `io_threads` | serves sockets on other threads |
//! | `requests` | the records of unfinished commands, and their outcomes when a leader is lost |
//! | `reply_queue`, `output_limits` | hold replies until their batch commits; bound them |
//! | `registry`, `calls`, `keys`, `refusal` | the command table; the commands that a line runs; a command's keys; why one is refused |
//! | `acl`, `audit`, `redaction` | users and permissions; who did what; secrets that logs must not show |
//! | `pubsub`, `tracking`, `pending_pushes` | subscriptions; client-side caching; their messages |
//! | `pause`, `replicas`, `stats` | CLIENT PAUSE; Redis replicas; counters, command logs and hot keys |
//! | `census` | the figures on sessions that INFO shows |
//! | `blocked_timeout` | the timeout argument of a blocking command |
//! | `info_text` | the lines of an INFO reply |
//! | `forwarding` | the state of a client whose commands a follower forwards to the leader |

pub mod acl;
pub(crate) mod audit;
mod backlog;
pub(crate) mod blocked_timeout;
pub(crate) mod calls;
pub(crate) mod census;
pub(crate) mod describe;
pub(crate) mod filter;
pub(crate) mod forwarding;
pub(crate) mod info_text;
pub(crate) mod input_buffer;
pub(crate) mod io_threads;
pub(crate) mod keys;
pub(crate) mod output_limits;
pub(crate) mod pause;
pub(crate) mod pending_pushes;
pub(crate) mod pipeline;
pub(crate) mod pubsub;
pub(crate) mod redaction;
pub(crate) mod refusal;
pub(crate) mod registry;
pub(crate) mod replicas;
mod reply_queue;
pub(crate) mod requests;
pub(crate) mod script_sources;
pub mod session;
pub(crate) mod sessions;
pub(crate) mod stats;
mod subscriptions;
pub(crate) mod tracking;
mod transaction;
mod types;

use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;

use crate::platform::rates::Traffic;
use acl::users::Users;
use audit::failures::Failures;
use backlog::Backlog;
use forwarding::trunks::Trunks;
use io_threads::IoThreads;
use pause::Pause;
use pending_pushes::PendingPushes;
use pubsub::PubSub;
use replicas::ReplicaLinks;
use session::{Session, SessionId};
use sessions::Sessions;
use tracking::table::Tracking;

/// All sessions, and the queues in which they wait.
#[derive(Debug)]
pub(crate) struct Clients {
    sessions: Sessions,
    io_threads: Rc<IoThreads>,
    users: Users,
    failures: Arc<Failures>,
    pubsub: PubSub,
    backlog: Backlog,
    tracking: Tracking,
    replicas: ReplicaLinks,
    trunks: Trunks,
    /// The sessions in MONITOR mode.
    monitors: Vec<SessionId>,
    pause: Pause,
    pending_pushes: PendingPushes,
    /// Uncommitted batches, oldest first, each with the sessions that hold replies for it.
    commit_waiters: VecDeque<(u64, Vec<SessionId>)>,
    /// Sessions whose next command cannot run yet, and is dispatched again when they are woken.
    parked: Vec<SessionId>,
    /// The last term whose leader this node has known.
    led_term: Option<u64>,
    /// Sessions that were given output while another session was running.
    to_wake: Vec<SessionId>,
}

impl Clients {
    pub(crate) fn new(users: Users) -> Self {
        Self {
            sessions: Sessions::default(),
            io_threads: Rc::default(),
            users,
            failures: Arc::default(),
            pubsub: PubSub::default(),
            backlog: Backlog::default(),
            tracking: Tracking::default(),
            replicas: ReplicaLinks::default(),
            trunks: Trunks::default(),
            monitors: Vec::new(),
            pause: Pause::default(),
            pending_pushes: PendingPushes::default(),
            commit_waiters: VecDeque::new(),
            parked: Vec::new(),
            led_term: None,
            to_wake: Vec::new(),
        }
    }

    /// Removes a closed session from subscriptions, feeds and queues.
    pub(crate) fn forget(&mut self, session: &Session) {
        let id = session.id;
        self.pubsub.forget(id, &session.subscriptions);
        self.remove_monitor(id);
        self.replicas.forget(id);
        self.pause.forget(id);
        self.pending_pushes.take(id);
    }

    /// Registers a session that holds a reply until batch `seq` commits.
    pub(crate) fn await_commit(&mut self, seq: u64, id: SessionId) {
        let waiters = &mut self.commit_waiters;
        match waiters.iter_mut().rev().find(|(batch, _)| *batch <= seq) {
            Some((batch, ids)) if *batch == seq => ids.push(id),
            _ => {
                let at = waiters.partition_point(|(batch, _)| *batch < seq);
                waiters.insert(at, (seq, vec![id]));
            }
        }
    }

    /// Takes the sessions that wait for batch `seq`, if no session waits for a later one.
    pub(crate) fn take_newest_waiters(&mut self, seq: u64) -> Vec<SessionId> {
        let newest = self.commit_waiters.pop_back_if(|(batch, _)| *batch == seq);
        newest.map(|(_, ids)| ids).unwrap_or_default()
    }

    /// Whether sessions wait for the open batch `seq`, and none of them loses by a later seal.
    pub(crate) fn are_all_pipelining(&self, seq: u64) -> bool {
        let is_pipelining = |id: &SessionId| {
            self.sessions.get(*id).is_some_and(|session| {
                let receipt = session.forwarded().map(|it| &it.journal);
                session.io.is_runnable && receipt.is_none_or(|it| it.is_half_empty())
            })
        };
        let newest = self.commit_waiters.back();
        newest.is_some_and(|(batch, ids)| *batch == seq && ids.iter().all(is_pipelining))
    }

    /// How many sessions wait for a commit.
    pub(crate) fn commit_waiters_count(&self) -> usize {
        self.commit_waiters.iter().map(|(_, ids)| ids.len()).sum()
    }

    /// Sends the replies that depend on no batch after `committed`.
    pub(crate) fn release_replies(
        &mut self,
        committed: u64,
        held_bytes_max: usize,
        traffic: &mut Traffic,
    ) {
        while let Some((_, ids)) = self
            .commit_waiters
            .pop_front_if(|(seq, _)| *seq <= committed)
        {
            for id in ids {
                let Some(session) = self.sessions.get_mut(id) else {
                    continue;
                };
                // With this much held, the connection has stopped reading and has no waker set.
                let was_full = session.out.len() >= held_bytes_max;
                session.out.release(committed);
                let is_sent = matches!(session.send(traffic), Ok(true));
                // The connection's own task handles a full or broken socket and a pending close.
                if !is_sent || was_full || session.is_ending() || session.blocked.is_some() {
                    session.wake();
                }
            }
        }
    }

    /// Like [`Self::release_replies`] for a node without the lease: sends only what a committed write
    /// proves. The sessions stay registered for the rest.
    pub(crate) fn release_writes(&mut self, committed: u64) {
        let waiters = self.commit_waiters.iter();
        for id in waiters
            .take_while(|it| it.0 <= committed)
            .flat_map(|it| &it.1)
        {
            if let Some(session) = self.sessions.get_mut(*id).filter(|it| it.out.is_holding()) {
                session.out.release_writes(committed);
                session.wake();
            }
        }
    }

    /// Empties the queue of commit waiters. No session may hold output.
    pub(crate) fn forget_waiters(&mut self) {
        self.commit_waiters.clear();
    }

    /// Registers a session whose next command cannot run yet.
    pub(crate) fn park(&mut self, id: SessionId) {
        self.parked.push(id);
    }

    /// Records that a term has a leader. Returns whether that is news to this process.
    pub(crate) fn note_led_term(&mut self, term: u64) -> bool {
        let is_change = self.led_term < Some(term);
        self.led_term = self.led_term.max(Some(term));
        is_change
    }

    /// Lets the parked sessions dispatch their commands again, in the order of their arrival.
    pub(crate) fn wake_parked(&mut self) {
        for id in std::mem::take(&mut self.parked) {
            self.wake(id);
        }
    }

    /// Like [`Self::wake_parked`], but as part of the next [`Self::wake_pending`].
    pub(crate) fn wake_parked_later(&mut self) {
        self.to_wake.append(&mut self.parked);
    }

    /// Wakes every session that may be affected by a change of leader. Subscribers go first, so that
    /// the replies to this node's waiting publishers count them.
    pub(crate) fn wake_parked_and_forwarding(&mut self) {
        for is_subscriber in [true, false] {
            let is_next = |session: &&Session| {
                let upstream = session.upstream.as_ref();
                upstream.is_some_and(|upstream| upstream.detached_since.is_some() == is_subscriber)
            };
            self.sessions.iter().filter(is_next).for_each(Session::wake);
        }
        self.wake_parked();
        self.wake_pending();
    }

    /// Lets the sessions that CLIENT PAUSE holds dispatch their commands again.
    pub(crate) fn wake_paused(&mut self) {
        for id in self.pause.take_waiting() {
            self.wake(id);
        }
    }

    /// Schedules a session's task, unless the session is running or closed.
    pub(crate) fn wake(&self, id: SessionId) {
        if let Some(session) = self.sessions.get(id) {
            session.wake();
        }
    }

    /// Wakes a session once the running command has ended.
    pub(crate) fn wake_later(&mut self, id: SessionId) {
        self.to_wake.push(id);
    }

    /// Wakes the sessions that [`Self::wake_later`] has collected.
    pub(crate) fn wake_pending(&mut self) {
        while let Some(id) = self.to_wake.pop() {
            self.wake(id);
        }
    }

    pub(crate) const fn failures(&self) -> &Arc<Failures> {
        &self.failures
    }

    pub(crate) fn monitors(&self) -> &[SessionId] {
        &self.monitors
    }

    /// Puts a session into MONITOR mode.
    pub(crate) fn add_monitor(&mut self, session: &mut Session) {
        if !session.is_monitor {
            session.is_monitor = true;
            self.monitors.push(session.id);
        }
    }

    pub(crate) fn remove_monitor(&mut self, id: SessionId) {
        self.monitors.retain(|&monitor| monitor != id);
    }

    /// Records that a tracking client has read a key.
    pub(crate) fn track_key(&mut self, id: SessionId, key: &[u8]) {
        let sessions = &self.sessions;
        self.tracking.remember(key, id, |id| sessions.contains(id));
    }

    /// Disconnects all Redis replicas. The next leader's writes would not reach them, so they
    /// must synchronize again.
    pub(crate) fn close_replicas(&mut self) {
        for &id in self.replicas.sessions() {
            if let Some(session) = self.sessions.get_mut(id) {
                session.close_now();
            }
        }
    }

    pub(crate) const fn sessions(&self) -> &Sessions {
        &self.sessions
    }

    pub(crate) const fn sessions_mut(&mut self) -> &mut Sessions {
        &mut self.sessions
    }

    pub(crate) fn io_threads(&self) -> &IoThreads {
        &self.io_threads
    }

    pub(crate) fn set_io_threads(&mut self, threads: Rc<IoThreads>) {
        self.io_threads = threads;
    }

    pub(crate) const fn users(&self) -> &Users {
        &self.users
    }

    pub(crate) const fn users_mut(&mut self) -> &mut Users {
        &mut self.users
    }

    pub(crate) const fn backlog(&self) -> &Backlog {
        &self.backlog
    }

    pub(crate) const fn backlog_mut(&mut self) -> &mut Backlog {
        &mut self.backlog
    }

    pub(crate) const fn pubsub(&self) -> &PubSub {
        &self.pubsub
    }

    pub(crate) const fn pubsub_mut(&mut self) -> &mut PubSub {
        &mut self.pubsub
    }

    pub(crate) const fn tracking(&self) -> &Tracking {
        &self.tracking
    }

    pub(crate) const fn tracking_mut(&mut self) -> &mut Tracking {
        &mut self.tracking
    }

    pub(crate) const fn replicas(&self) -> &ReplicaLinks {
        &self.replicas
    }

    pub(crate) const fn replicas_mut(&mut self) -> &mut ReplicaLinks {
        &mut self.replicas
    }

    pub(crate) const fn trunks(&self) -> &Trunks {
        &self.trunks
    }

    pub(crate) const fn trunks_mut(&mut self) -> &mut Trunks {
        &mut self.trunks
    }

    pub(crate) const fn pause(&self) -> &Pause {
        &self.pause
    }

    pub(crate) const fn pause_mut(&mut self) -> &mut Pause {
        &mut self.pause
    }

    pub(crate) const fn pending_pushes_mut(&mut self) -> &mut PendingPushes {
        &mut self.pending_pushes
    }
}

#[cfg(test)]
mod tests {
    use holdfast_config::Config;
    use holdfast_net::Stream;
    use tokio::net::UnixStream;

    use super::*;

    #[tokio::test]
    async fn a_batch_lingers_for_pipelines_only_while_no_other_client_waits_for_it() {
        let users = Users::new(&registry::Registry::new(), &Config::default());
        let user = Rc::clone(users.default_user());
        let mut clients = Clients::new(users);
        for (id, is_runnable) in [(1, true), (2, true), (3, false)] {
            let stream = Rc::new(Stream::Unix(UnixStream::pair().unwrap().0));
            let mut session = Session::new(SessionId(id), stream, Rc::clone(&user));
            session.io.is_runnable = is_runnable;
            clients.sessions.add(session);
        }
        for (id, seq, want) in [(3, 6, false), (1, 7, true), (2, 7, true), (3, 7, false)] {
            clients.await_commit(seq, SessionId(id));
            assert_eq!(clients.are_all_pipelining(7), want, "{id} waits for {seq}");
        }
    }
}
