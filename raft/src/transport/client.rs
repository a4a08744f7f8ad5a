//! Outgoing Raft requests: openraft's network traits.
//!
//! Appends are pipelined, and responses arrive in request order. A link outlives the streams that
//! use it: when openraft drops a stream, the next one receives the outstanding responses. So a slow
//! follower causes no reconnects, and every future here is cancel-safe.

use std::collections::VecDeque;
use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{Stream, StreamExt as _};
use openraft::alias::{SnapshotOf, VoteOf};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendError,
    StreamAppendResult, TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{AnyError, OptionalSend};
use tokio::task::JoinHandle;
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
type AppendStream<'s> = BoxStream<'s, Rpc<StreamAppendResult<TypeConfig>>>;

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
    /// A separate task, so that connecting continues if the waiting future is dropped.
    connecting: Option<JoinHandle<io::Result<Link>>>,
    next_seq: u64,
    /// When the link was opened, or last carried a response.
    answered_at: Instant,
    /// The heartbeats on the link that outlasted their streams.
    unanswered: VecDeque<InFlight>,
}

impl Drop for Peer {
    fn drop(&mut self) {
        if let Some(connecting) = &self.connecting {
            connecting.abort();
        }
    }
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
            connecting: None,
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

    /// The link, connecting first if necessary.
    async fn link(&mut self) -> io::Result<&mut Link> {
        if self.link.is_none() {
            let made = self.connect().await?;
            self.link = Some(made);
            self.answered_at = Instant::now();
            self.unanswered.clear();
        }
        self.link
            .as_mut()
            .ok_or_else(|| io::ErrorKind::NotConnected.into())
    }

    async fn connect(&mut self) -> io::Result<Link> {
        let local = self.local()?.clone();
        let connecting = match &mut self.connecting {
            Some(connecting) => connecting,
            none => {
                let (target, node, purpose) = (self.target, self.node.clone(), self.purpose);
                none.insert(tokio::spawn(async move {
                    let connected = local.take_link(target, &node, purpose).await;
                    connected.map(|(_, link)| link)
                }))
            }
        };
        let made = connecting.await;
        self.connecting = None;
        made.map_err(io::Error::other)?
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

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Rpc<AppendEntriesResponse<TypeConfig>> {
        let mut answers = self
            .stream_append(futures_util::stream::iter([request]), option)
            .await?;
        match answers.next().await {
            Some(Ok(Ok(_))) => Ok(AppendEntriesResponse::Success),
            Some(Ok(Err(StreamAppendError::Conflict(_)))) => Ok(AppendEntriesResponse::Conflict),
            Some(Ok(Err(StreamAppendError::HigherVote(vote)))) => {
                Ok(AppendEntriesResponse::HigherVote(vote))
            }
            Some(Err(error)) => Err(error),
            None => Err(RPCError::Network(NetworkError::new(&AnyError::error(
                "no answer",
            )))),
        }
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
            let began = Instant::now();
            if let Err(error) = self.link().await {
                return Err(self.drop_link(&error));
            }
            if self.purpose == Purpose::Control {
                let answer = heartbeat::send(self, input, began, option.hard_ttl());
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
        let local = self
            .local()
            .cloned()
            .map_err(|error| self.drop_link(&error))?;
        let sending = async {
            let link = self.link().await?;
            snapshot::send(link, &local, vote, &snapshot).await
        };
        let sent = tokio::select! {
            biased;
            sent = sending => sent,
            closed = cancel => {
                // A part may be half sent.
                self.link = None;
                return Err(StreamingError::Closed(closed));
            }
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
        let write = move |out: &mut bytes::BytesMut| message::put_transfer(out, &request);
        let answered = self.request(kind::TRANSFER, kind::TRANSFERRED, write).await;
        answered
            .map(|_| Ok(()))
            .map_err(|error| self.drop_link(&error))
    }
}

#[cfg(test)]
mod tests;
