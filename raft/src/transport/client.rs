//! Outgoing Raft requests: openraft's network traits.
//!
//! Appends are pipelined, and responses arrive in request order. A link outlives the streams that
//! use it, so a slow follower causes no reconnects. openraft waits for every request without a
//! limit, so each has a timeout here.

use std::collections::VecDeque;
use std::future::Future;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::{Stream, StreamExt as _};
use holdfast_wal::mutants::{Mutant, has};
use openraft::alias::{SnapshotOf, VoteOf};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{AnyError, OptionalSend};
use tokio::time::Instant;

use crate::Node;
use crate::state::leadership::Leadership;
use crate::storage::log_store::Retention;
use crate::storage::state_machine::SnapshotFile;
use crate::transport::frame::{Frame, Link, malformed};
use crate::transport::message::{self, kind};
use crate::transport::{HEARTBEAT_SILENCE_MAX, LocalNode, Purpose, SILENCE_MAX, snapshot};
use crate::types::{ElectionTimeout, TypeConfig};

mod appends;
mod elections;
mod heartbeat;

use appends::{Appends, InFlight};

type Rpc<T> = Result<T, RPCError<TypeConfig>>;
type AppendStream<'s> = BoxStream<'s, Rpc<AppendResult<TypeConfig>>>;

/// The delay after the first failed request to a peer. It doubles with each further one.
const RETRY_DELAY_MIN: Duration = Duration::from_millis(20);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(1);

/// Creates peer clients for openraft.
#[derive(Clone)]
pub(crate) struct Network {
    /// `None` for a node that was started without peers.
    pub(crate) local: Option<LocalNode>,
    pub(crate) leadership: Arc<Leadership>,
    pub(crate) retention: Retention,
}

/// A client of one peer, for one purpose.
pub(crate) struct Peer {
    local: Option<LocalNode>,
    leadership: Arc<Leadership>,
    retention: Retention,
    target: u64,
    node: Node,
    purpose: Purpose,
    link: Option<Link>,
    /// The last attempt to open `link` failed.
    is_down: Arc<AtomicBool>,
    next_seq: u64,
    /// When the link was opened, or last carried a response.
    answered_at: Instant,
    /// The heartbeats on the link that outlasted their streams.
    unanswered: VecDeque<InFlight>,
}

impl Peer {
    fn new(network: &Network, target: u64, node: &Node, purpose: Purpose) -> Self {
        Self {
            local: network.local.clone(),
            leadership: Arc::clone(&network.leadership),
            retention: network.retention.clone(),
            target,
            node: node.clone(),
            purpose,
            link: None,
            is_down: Arc::default(),
            next_seq: 1,
            answered_at: Instant::now(),
            unanswered: VecDeque::new(),
        }
    }

    fn local(&self) -> io::Result<&LocalNode> {
        let reason = "this node was started without peers (--cluster)";
        let local = self.local.as_ref();
        local.ok_or_else(|| io::Error::new(io::ErrorKind::Unsupported, reason))
    }

    fn election_timeout(&self) -> ElectionTimeout {
        let local = self.local.as_ref();
        local.map_or(ElectionTimeout::DEFAULT, |local| local.election_timeout)
    }

    /// How long a request may stay unanswered before the link is considered dead.
    fn silence_max(&self) -> Duration {
        self.election_timeout().scale(match self.purpose {
            Purpose::Control => HEARTBEAT_SILENCE_MAX,
            _ => SILENCE_MAX,
        })
    }

    /// Opens the link, unless it is open.
    async fn ensure_connected(&mut self) -> io::Result<()> {
        if self.link.is_none() {
            let connected = self.connect().await;
            self.is_down.store(connected.is_err(), Ordering::Relaxed);
            self.link = Some(connected?);
            self.answered_at = Instant::now();
            self.unanswered.clear();
        }
        Ok(())
    }

    async fn connect(&self) -> io::Result<Link> {
        let connected = self
            .local()?
            .take_link(self.target, &self.node, self.purpose);
        connected.await.map(|(_, link)| link)
    }

    /// Closes a failed link. The outcome of its outstanding requests is unknown.
    fn drop_link(&mut self, error: &io::Error) -> RPCError<TypeConfig> {
        self.link = None;
        if error.kind() == io::ErrorKind::ConnectionRefused {
            tracing::debug!(node = self.target, purpose = ?self.purpose, "refused: {error}");
        }
        let named = AnyError::error(format!(
            "node {} at {}: {error}",
            self.target, self.node.address
        ));
        RPCError::Unreachable(Unreachable::new(&named))
    }

    fn take_seq(&mut self) -> u64 {
        let seq = self.next_seq;
        self.next_seq += 1;
        seq
    }
}

/// Returns the frame if it has the expected kind.
fn expect(frame: Frame, answer_kind: u8) -> io::Result<Frame> {
    if frame.kind == answer_kind {
        return Ok(frame);
    }
    if frame.kind == kind::UNAVAILABLE {
        return Err(io::Error::other(
            String::from_utf8_lossy(&frame.body).into_owned(),
        ));
    }
    Err(malformed(format!(
        "got frame kind {}, expected {answer_kind}",
        frame.kind
    )))
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, node: &Node) -> Peer {
        Peer::new(self, target, node, Purpose::Append)
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &Node) -> Peer {
        Peer::new(self, target, node, Purpose::Control)
    }

    async fn new_snapshot_client(&mut self, target: u64, node: &Node) -> Peer {
        Peer::new(self, target, node, Purpose::Snapshot)
    }
}

impl RaftNetworkV2<TypeConfig> for Peer {
    type SnapshotData = SnapshotFile;

    // The delay does not grow while the peer is down: the quorum may need it as soon as it is back.
    fn backoff(&self) -> Option<Backoff> {
        let (is_down, mut delay) = (Arc::clone(&self.is_down), Duration::ZERO);
        Some(Backoff::new(std::iter::repeat_with(move || {
            delay = match is_down.load(Ordering::Relaxed) {
                true => RETRY_DELAY_MIN,
                false => (delay * 2).clamp(RETRY_DELAY_MIN, RETRY_DELAY_MAX),
            };
            delay
        })))
    }

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Rpc<AppendResult<TypeConfig>> {
        let mut answers = self
            .stream_append(futures_util::stream::iter([request]), option)
            .await?;
        let no_answer = || RPCError::Network(NetworkError::new(&AnyError::error("no answer")));
        answers.next().await.ok_or_else(no_answer)?
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Rpc<AppendStream<'s>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        Box::pin(async move {
            if let Err(error) = self.ensure_connected().await {
                return Err(self.drop_link(&error));
            }
            if self.purpose == Purpose::Control {
                let answer = heartbeat::send(self, input, option.hard_ttl());
                let answers: AppendStream<'s> = Box::pin(futures_util::stream::once(answer));
                return Ok(answers);
            }
            let appends = Appends::new(self, input);
            let answers = futures_util::stream::unfold(appends, |mut appends| async move {
                let answer = appends.next().await?;
                Some((answer, appends))
            });
            let answers: AppendStream<'s> = Box::pin(answers);
            Ok(answers)
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Rpc<VoteResponse<TypeConfig>> {
        let voted = self.request_vote(kind::VOTE, request).await;
        voted.map_err(|error| self.drop_link(&error))
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Rpc<VoteResponse<TypeConfig>> {
        let voted = self.request_pre_vote(request).await;
        voted.map_err(|error| self.drop_link(&error))
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<TypeConfig>,
        snapshot: SnapshotOf<TypeConfig, SnapshotFile>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        // openraft may drop this future with a part half sent, so each attempt has its own link.
        let sending = async {
            // A newer snapshot may replace the file while this node connects.
            let outgoing = snapshot::Outgoing::open(self.local()?, vote, &snapshot).await?;
            let mut link = self.connect().await?;
            snapshot::send(&mut link, self.local()?, outgoing).await
        };
        let sent = tokio::select! {
            biased;
            sent = sending => sent,
            closed = cancel => return Err(StreamingError::Closed(closed)),
        };
        match sent {
            Ok(vote) => Ok(SnapshotResponse::new(vote)),
            Err(error) => {
                if error.kind() != io::ErrorKind::ConnectionRefused {
                    tracing::warn!(node = self.target, "cannot send the snapshot: {error}");
                }
                Err(self.drop_link(&error).into())
            }
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Rpc<TransferLeaderResponse<TypeConfig>> {
        // openraft also starts a transfer by itself, when the leader has been removed.
        self.leadership.begin_transfer();
        if !has(Mutant::TransferDuringReadLeases) {
            self.leadership.read_leases.end_all().await;
        }
        let write = move |out: &mut bytes::BytesMut| message::put_transfer(out, &request);
        let answered = self.request(kind::TRANSFER, kind::TRANSFERRED, write).await;
        answered
            .map(|_| Ok(()))
            .map_err(|error| self.drop_link(&error))
    }
}

#[cfg(test)]
mod tests;
