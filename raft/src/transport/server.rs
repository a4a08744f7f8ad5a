//! Serves incoming peer connections, with one task each on the raft thread.

use std::collections::VecDeque;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::BufMut as _;
use futures_util::StreamExt as _;
use holdfast_wal::Wal;
use openraft::raft::{AppendEntriesRequest, AppendResult};
use tokio::sync::mpsc;

use crate::state::leader_contact::LeaderContact;
use crate::state::leadership::Leadership;
use crate::storage::state_machine::OpenRaft;
use crate::transport::PeerStream;
use crate::transport::admission::Admission;
use crate::transport::frame::{Frame, Link, malformed};
use crate::transport::handshake::Caller;
use crate::transport::message::{self, kind};
use crate::transport::pending_handshakes::PendingHandshakes;
use crate::transport::refusal_log::{Side, UNAUTHENTICATED};
use crate::transport::{
    CONNECT_MAX, ClientLink, Incoming, LocalNode, Purpose, SILENCE_MAX, forwarding, handshake,
    snapshot,
};
use crate::types::TypeConfig;

mod elections;
mod idle;

use idle::IdleTimer;

/// The limit on unanswered appends per connection.
const PENDING_COUNT_MAX: usize = 64;

/// The state that connection tasks use. Clones share it.
#[derive(Clone)]
pub(crate) struct Service {
    pub(crate) local: LocalNode,
    pub(crate) admission: Admission,
    pub(crate) raft: OpenRaft,
    pub(crate) wal: Wal,
    /// Held while a snapshot is received.
    pub(crate) receiving: Arc<tokio::sync::Mutex<()>>,
    /// Limits unauthenticated connections.
    pub(crate) pending_handshakes: PendingHandshakes,
    /// Receives forwarded client connections.
    pub(crate) clients: Option<mpsc::UnboundedSender<ClientLink>>,
    pub(crate) leader_contact: LeaderContact,
    /// Receives errors that must stop this node.
    pub(crate) leadership: Arc<Leadership>,
    /// Called for each admitted peer, so that the leader can record a changed address.
    pub(crate) on_admitted: Arc<dyn Fn(&Caller) + Send + Sync>,
}

impl Service {
    /// Accepts peers until the runtime ends.
    pub(crate) async fn listen(self, mut incoming: Incoming) {
        while let Some(stream) = incoming.next().await {
            match stream {
                Ok(stream) => drop(tokio::spawn(self.clone().run_connection(stream))),
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                    self.log_refusal(UNAUTHENTICATED, &error.to_string());
                }
                Err(error) => {
                    tracing::warn!("cannot accept a peer: {error}");
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            }
        }
    }

    /// Serves one connection until it closes.
    pub(crate) async fn run_connection(self, stream: Box<dyn PeerStream>) {
        if let Err(error) = self.serve(stream).await {
            match error.kind() {
                io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => {
                    tracing::debug!("a peer disconnected: {error}");
                }
                // The log has already reported the full disk, and the peer keeps retrying.
                io::ErrorKind::StorageFull => tracing::debug!("closed a peer connection: {error}"),
                // A wrong secret or an invalid certificate.
                io::ErrorKind::PermissionDenied => {
                    self.log_refusal(UNAUTHENTICATED, &error.to_string());
                }
                _ => self.log_refusal(
                    UNAUTHENTICATED,
                    &format!("its connection was closed: {error}"),
                ),
            }
        }
    }

    async fn serve(&self, stream: Box<dyn PeerStream>) -> io::Result<()> {
        let evicted = self.pending_handshakes.begin();
        let mut link = Link::new(stream);
        let admitted = tokio::select! {
            biased;
            admitted = tokio::time::timeout(self.connect_max(), self.handshake(&mut link)) => admitted,
            _ = evicted => return Err(io::Error::other("too many pending handshakes")),
        };
        let Some(caller) = admitted.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))? else {
            return Ok(());
        };
        match caller.purpose {
            Purpose::Append | Purpose::Control => {
                let served = self.serve_raft(link, &caller).await;
                if served.is_err() {
                    self.leader_contact.note_disconnect(caller.id);
                }
                served
            }
            Purpose::Snapshot => self.serve_snapshot(link, &caller).await,
            Purpose::Client => self.take_client(link, caller.id).await,
            Purpose::Shard => self.take_client(link, ClientLink::OTHER_SHARD).await,
            Purpose::Repair => {
                let store = &self.admission.store;
                super::repair::answer(&self.local, &self.raft, store, link, &caller).await
            }
            Purpose::Volume => super::volumes::answer(&self.local, link).await,
            Purpose::Probe => super::probe::answer(&self.local, link).await,
        }
    }

    /// Passes a forwarded client connection to the server.
    async fn take_client(&self, link: Link, from: u64) -> io::Result<()> {
        let answering =
            tokio::time::timeout(self.connect_max(), forwarding::answer(link, from)).await;
        let link = answering.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))?;
        let clients = self.clients.as_ref().ok_or(io::ErrorKind::Unsupported)?;
        clients.send(link).map_err(io::Error::other)
    }

    /// Authenticates and admits a caller. Returns `None` after sending and logging a refusal.
    async fn handshake(&self, link: &mut Link) -> io::Result<Option<Caller>> {
        let secrets = self.local.options.secrets();
        let (caller, answer) = handshake::answer(link, secrets, self.local.announced()).await?;
        let arrived = self.local.options.clocks.now();
        if link.announced().is_question {
            return answer
                .welcome(link, self.local.info(None))
                .await
                .map(|()| None);
        }
        let announced = link.announced();
        let supported = self
            .local
            .announced()
            .check_peer(self.local.id, caller.id, &announced)
            .and_then(|()| announced.check_directory(caller.id, &caller.info));
        if let Err(reason) = self.admission.check_process(&caller).await {
            // An old release fails that check because of its age, which is what the operator must hear.
            let reason = supported.err().unwrap_or(reason);
            self.log_refusal(caller.id, &reason);
            return answer.refuse(link, &reason).await.map(|()| None);
        }
        if matches!(caller.purpose, Purpose::Shard | Purpose::Repair) {
            // Nothing that it says about itself may change this node's identity or membership.
            answer.welcome(link, self.local.info(None)).await?;
            return Ok(Some(caller));
        }
        let admitted = match supported.and_then(|()| self.admission.admit(&caller, &announced)) {
            Ok(()) => self.admission.check_removal(&caller).await,
            refused => refused,
        };
        let admitted = admitted.and_then(|()| self.admission.adopt_level(&caller, &announced));
        if let Err(reason) = admitted {
            self.log_refusal(caller.id, &reason);
            if let Err(error) = self.admission.check_single_node_bootstrap(&caller) {
                self.leadership.failed(error);
            }
            answer.refuse(link, &reason).await?;
            return Ok(None);
        }
        if let Err(error) = self.admission.check_confirmed_entries(&caller) {
            let reason = error.to_string();
            self.leadership.failed(error);
            // The server may be loading, and see the failure much later. No vote may leave meanwhile.
            let raft = self.raft.clone();
            tokio::spawn(async move { drop(raft.shutdown().await) });
            return answer.refuse(link, &reason).await.map(|()| None);
        }
        answer.welcome(link, self.local.info(None)).await?;
        self.local.note_peer(caller.id, &caller.info, arrived);
        (self.on_admitted)(&caller);
        Ok(Some(caller))
    }

    fn connect_max(&self) -> Duration {
        self.local.election_timeout.scale(CONNECT_MAX)
    }

    /// The caller's timeout counts too, because its heartbeats may be further apart than this node's.
    fn idle_timer(&self, link: &Link, caller: &Caller) -> IdleTimer {
        let timeout = self
            .local
            .election_timeout
            .max(link.announced().election_timeout());
        IdleTimer::new(
            caller.id,
            self.leader_contact.clone(),
            timeout.scale(SILENCE_MAX),
        )
    }

    fn log_refusal(&self, node: u64, reason: &str) {
        self.local.refusal_log.log(Side::Local, node, reason);
    }

    /// Receives one snapshot at a time, because two transfers could write the same file.
    async fn serve_snapshot(&self, mut link: Link, caller: &Caller) -> io::Result<()> {
        loop {
            // An idle sender keeps its connection without holding the lock.
            let mut idle = self.idle_timer(&link, caller);
            let offered = tokio::select! {
                biased;
                offered = link.next() => offered?,
                () = idle.expired() => return Ok(()),
            };
            let Ok(_guard) = self.receiving.try_lock() else {
                return Err(unavailable(&mut link, 0, "another snapshot is being received").await);
            };
            let transfer = snapshot::receive(
                &mut link,
                offered,
                &self.local,
                &self.raft,
                &self.admission,
                caller,
                &self.leadership,
            );
            if let Err(error) = self.leader_contact.receiving_snapshot(transfer).await {
                return Err(unavailable(&mut link, 0, &error.to_string()).await);
            }
        }
    }

    async fn serve_raft(&self, mut link: Link, caller: &Caller) -> io::Result<()> {
        let (requests, receiver) = mpsc::channel(PENDING_COUNT_MAX);
        let input = futures_util::stream::unfold(receiver, |mut receiver| async move {
            let request = receiver.recv().await?;
            Some((request, receiver))
        });
        let mut answers = pin!(self.raft.stream_append(input));
        let mut pending = VecDeque::new();
        let mut reported_full = None;
        let mut idle = self.idle_timer(&link, caller);
        loop {
            let may_take = pending.len() < PENDING_COUNT_MAX;
            if !may_take && caller.purpose == Purpose::Control {
                // The disk is hanging. The leader has given up on these responses, and new
                // heartbeats must still get through.
                return Err(unavailable(&mut link, 0, "its disk is not responding").await);
            }
            // openraft answers heartbeats without the disk, but the leader takes an answer to mean
            // that this node can help to commit. The next heartbeat repeats the check.
            let is_silent = caller.purpose == Purpose::Control && self.admission.is_disk_hanging();
            let may_answer = !pending.is_empty() && !is_silent;
            tokio::select! {
                biased;
                answer = answers.next(), if may_answer => {
                    let result = match answer {
                        Some(Ok(result)) => result,
                        Some(Err(fatal)) => return Err(io::Error::other(fatal)),
                        None => return Err(io::Error::other("openraft has stopped")),
                    };
                    let seq = pending.pop_front().unwrap_or_default();
                    let is_full = self.wal.is_exhausted();
                    // Each heartbeat repeats it, because another connection may have reported a state that has passed.
                    if reported_full.replace(is_full) != Some(is_full) || caller.purpose == Purpose::Control {
                        link.push(if is_full { kind::DISK_FULL } else { kind::DISK_OK }, 0, |_| {})?;
                    }
                    answer_append(&mut link, seq, &result)?;
                    if result.is_err() {
                        // openraft ends its stream after an error, and the caller starts a new one.
                        return link.flush().await;
                    }
                    // The response is small, so the socket normally takes it at once. If not, the
                    // next exchange sends the rest.
                    tokio::select! { biased; sent = link.flush() => sent?, () = std::future::ready(()) => {} }
                }
                frame = link.exchange(), if may_take => {
                    idle.note_frame();
                    if let Some(request) = self.take(&mut link, caller, frame?, &mut pending).await? {
                        requests.send(request).await.map_err(io::Error::other)?;
                    }
                }
                () = idle.expired(), if !may_answer => return Ok(()),
            }
        }
    }

    /// Handles one frame. An append is returned for the caller to pass to openraft.
    async fn take(
        &self,
        link: &mut Link,
        caller: &Caller,
        frame: Frame,
        pending: &mut VecDeque<u64>,
    ) -> io::Result<Option<AppendEntriesRequest<TypeConfig>>> {
        match frame.kind {
            kind::APPEND => {
                let mut request = message::take_append(frame.body)?;
                if !request.entries.is_empty() && self.wal.has_drawn_on_reserve() {
                    return Err(full(link, frame.seq).await);
                }
                let announced = link.announced();
                let checked = self
                    .admission
                    .check_append(caller, &announced, &mut request);
                if let Err(error) = checked.await {
                    return Err(unavailable(link, frame.seq, &error.to_string()).await);
                }
                // Record the contact now: the response waits for the disk, and clients should not.
                if self.admission.is_current(&request.vote) {
                    // A leader's commit index may be stale until it has committed in its own term.
                    if let Some(committed) = request.leader_commit
                        && committed.leader_id.term == request.vote.leader_id.term
                    {
                        self.leader_contact.note_commit(committed.index);
                    }
                    self.leader_contact.note(caller.id);
                }
                pending.push_back(frame.seq);
                return Ok(Some(request));
            }
            kind::VOTE | kind::PRE_VOTE => self.vote(link, caller, frame).await?,
            kind::TRANSFER if self.wal.has_drawn_on_reserve() => {
                return Err(full(link, frame.seq).await);
            }
            kind::TRANSFER => self.transfer(link, caller, frame).await?,
            other => return Err(malformed(format!("frame kind {other} is not a request"))),
        }
        link.flush().await?;
        Ok(None)
    }
}

fn answer_append(link: &mut Link, seq: u64, result: &AppendResult<TypeConfig>) -> io::Result<()> {
    let answer_kind = message::append_result_kind(result);
    link.push(answer_kind, seq, |out| {
        message::put_append_result(out, result);
    })
}

/// Tells the peer that the disk is full.
async fn full(link: &mut Link, seq: u64) -> io::Error {
    unavailable(link, seq, "its log cannot grow; see its server log").await;
    io::ErrorKind::StorageFull.into()
}

/// Tells the peer that the request cannot be served now. Returns the error that closes the
/// connection.
async fn unavailable(link: &mut Link, seq: u64, reason: &str) -> io::Error {
    let sent = async {
        link.push(kind::UNAVAILABLE, seq, |out| {
            out.put_slice(reason.as_bytes());
        })?;
        link.flush().await
    };
    match sent.await {
        Ok(()) => io::Error::other(reason.to_owned()),
        Err(error) => error,
    }
}
