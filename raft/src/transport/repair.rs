//! How a node asks its cluster to be replaced. The request needs no log, so a node that cannot open
//! its own can send it too. The handshake of such a connection changes neither node.
//!
//! This module finds out who answers at which address. The leader's server decides; see
//! "Self-repair" in `docs/internals/invariants.md`.

mod survey;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::BufMut as _;
use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use holdfast_wal::mutants::{Mutant, has};
use openraft::async_runtime::watch::WatchReceiver as _;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::{Mutex, mpsc, oneshot};

use crate::storage::log_store::LogStore;
use crate::storage::state_machine::OpenRaft;
use crate::storage::term_history::Run;
use crate::transport::announced::Announced;
use crate::transport::frame::{Link, malformed};
use crate::transport::guards::Test;
use crate::transport::handshake::{Caller, NodeInfo};
use crate::transport::message::kind;
use crate::transport::{CONNECT_MAX, LocalNode, PeerCheck, PeerOptions, Purpose, probe};
use crate::types::ElectionTimeout;
use crate::{ClusterId, Node};

pub use survey::Survivor;

/// How long an answer may take. The leader first tries each address of the member.
const ANSWER_MAX: Duration = Duration::from_secs(20);
/// How many requests may wait for the server. Further ones get no answer, and are repeated.
const QUEUED_COUNT_MAX: usize = 8;
/// How much of a peer's reason is quoted.
const REASON_CHARS_MAX: usize = 300;
/// The shortest list with room for an empty node, a majority, and a node of another cluster.
const SPLIT_COUNT_MIN: usize = 5;

/// The state of the directory of a node that asks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Condition {
    /// The node runs on it. It may be empty, or may have been replaced.
    Running,
    /// It is damaged, or an older copy of itself. The node answers no peer.
    Unusable,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum Request {
    /// With the term and the index of an entry that the caller has, and knows to be committed.
    Repair(Condition, Option<(u64, u64)>),
    Survey,
}

/// The cluster's answer. Later variants say more.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Verdict {
    /// No node of a cluster has answered.
    Unanswered,
    /// A member's membership names this directory.
    Member,
    /// The cluster exists and does not name this directory, but no leader has decided. With the
    /// id and the peer address of the leader that the answerer knows.
    Undecided(Option<(u64, String)>),
    /// The leader does not replace the node now, for this reason.
    Refused(String),
    /// Another process answers as this member. Asking on would displace it at its next reboot.
    Taken,
    /// The directory is no member and can never be one again, and the node may return with an empty one.
    SetAside,
    /// The node has been added as a learner.
    Added,
}

/// A node that asks.
#[derive(Clone, Debug)]
pub struct Applicant {
    node: PeerCheck,
    committed: Option<(u64, u64)>,
}

impl Applicant {
    /// Node `id`, with this data directory.
    #[must_use]
    pub fn new(id: u64, dir_id: [u8; 16], peers: PeerOptions, election_timeout: Duration) -> Self {
        let timeout_ms = u32::try_from(election_timeout.as_millis()).unwrap_or(u32::MAX);
        let node = PeerCheck {
            id,
            dir_id,
            peers,
            election_timeout: ElectionTimeout::from_millis(timeout_ms),
        };
        Self {
            node,
            committed: None,
        }
    }

    /// Passes [`Raft::last_committed`](crate::Raft::last_committed) on. A leader without that entry
    /// does not replace this node.
    pub const fn set_committed(&mut self, committed: Option<(u64, u64)>) {
        self.committed = committed;
    }

    /// Asks all listed nodes, and the leader if it is not listed. Returns the answer that says most.
    /// That of another cluster counts only if this node's own gives none.
    pub async fn ask(&self, condition: Condition) -> Verdict {
        let own = match self.node.peers.belonging.cluster() {
            None => self.cluster_of_majority().await,
            own => own,
        };
        let ask = |id, address| self.ask_one(id, address, condition, own);
        let mut asked: Vec<_> = self.others().collect();
        let mut calls: FuturesUnordered<_> = (asked.iter().cloned())
            .map(|(id, address)| ask(id, address))
            .collect();
        let (mut best, mut foreign) = (Verdict::Unanswered, Verdict::Unanswered);
        while let Some((verdict, cluster)) = calls.next().await {
            if let Verdict::Undecided(Some(leader)) = &verdict
                && !asked.contains(leader)
            {
                asked.push(leader.clone());
                calls.push(ask(leader.0, leader.1.clone()));
            }
            match verdict {
                _ if own.is_some() && cluster != own => foreign = foreign.max(verdict),
                Verdict::Unanswered | Verdict::Member | Verdict::Undecided(_) => {
                    best = best.max(verdict);
                }
                decided => return decided,
            }
        }
        match best {
            Verdict::Unanswered => foreign,
            best => best,
        }
    }

    fn others(&self) -> impl Iterator<Item = (u64, String)> {
        let others = self
            .node
            .peers
            .list
            .iter()
            .filter(|it| it.id != self.node.id);
        others.map(|it| (it.id, it.peer_address.clone()))
    }

    /// The cluster that most listed nodes are in. An empty node joins no other, such as one that was
    /// forced by mistake.
    async fn cluster_of_majority(&self) -> Option<ClusterId> {
        let listed_count = self.node.peers.list.len();
        if listed_count < SPLIT_COUNT_MIN {
            return None;
        }
        let look = |(id, address): (u64, String)| async move {
            self.connect(id, &address).await.ok()?.1.cluster
        };
        let found = join_all(self.others().map(look)).await;
        let count = |cluster: ClusterId| found.iter().filter(|it| **it == Some(cluster)).count();
        let mut clusters = found.iter().flatten().copied();
        clusters.find(|it| count(*it) > listed_count / 2)
    }

    /// Closes every connection to the peer port, so that no peer waits for a node that cannot run.
    pub async fn turn_peers_away(&self) {
        let incoming = self.node.peers.accept.as_ref().map(|it| it.incoming());
        if let Some(Ok(mut incoming)) = incoming {
            while let Some(stream) = incoming.next().await {
                if stream.is_err() {
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            }
        }
        std::future::pending::<()>().await;
    }

    /// Returns the node's answer and its cluster. An empty node asks no cluster other than `own`.
    async fn ask_one(
        &self,
        to: u64,
        address: String,
        condition: Condition,
        own: Option<ClusterId>,
    ) -> (Verdict, Option<ClusterId>) {
        let asking = async {
            let (mut link, found) = self.connect(to, &address).await?;
            let cluster = found.cluster;
            let known = std::slice::from_ref(&address);
            if let Err(reason) = self.node.admit(&found.presence, known).await {
                return Ok((Verdict::Refused(reason), None));
            }
            if own.is_some() && cluster != own && self.node.peers.belonging.cluster().is_none() {
                return Ok((Verdict::Unanswered, cluster));
            }
            send(&mut link, &Request::Repair(condition, self.committed)).await?;
            let limit = self.node.election_timeout.scale(ANSWER_MAX);
            let verdict: Verdict = tokio::time::timeout(limit, receive(&mut link)).await??;
            io::Result::Ok((verdict, cluster))
        };
        match asking.await {
            Ok((Verdict::Refused(reason), cluster)) => {
                let shown = reason.chars().filter(|it| !it.is_control());
                let shown = shown.take(REASON_CHARS_MAX).collect();
                (Verdict::Refused(shown), cluster)
            }
            Ok(answer) => answer,
            Err(error) => {
                tracing::debug!(node = to, "cannot ask for a repair: {error}");
                (Verdict::Unanswered, None)
            }
        }
    }

    /// Returns the connection, and what the node there says about itself.
    async fn connect(&self, to: u64, address: &str) -> io::Result<(Link, NodeInfo)> {
        self.node
            .knock(to, address, Announced::of_this_version())
            .await
    }
}

/// A request that the leader's server must decide.
#[derive(Debug)]
pub struct RepairRequest {
    /// The node that asks.
    pub id: u64,
    /// Where peers reach it.
    pub peer_address: String,
    /// Whether its directory belongs to this cluster. Otherwise it is empty.
    pub has_joined: bool,
    /// The directory of the member with that id, which has just failed to answer. `None` if there is no such member.
    pub silent_dir_id: Option<[u8; 16]>,
    done: oneshot::Sender<Verdict>,
}

impl RepairRequest {
    /// Sends the answer, unless the node has given up.
    pub fn answer(self, verdict: Verdict) {
        drop(self.done.send(verdict));
    }
}

/// The requests on their way to the server. Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct RepairQueue {
    sender: mpsc::Sender<RepairRequest>,
    receiver: Arc<Mutex<mpsc::Receiver<RepairRequest>>>,
}

impl Default for RepairQueue {
    fn default() -> Self {
        let (sender, receiver) = mpsc::channel(QUEUED_COUNT_MAX);
        let receiver = Arc::new(Mutex::new(receiver));
        Self { sender, receiver }
    }
}

impl RepairQueue {
    pub(crate) async fn next(&self) -> RepairRequest {
        let request = self.receiver.lock().await.recv().await;
        request.expect("the queue has a sender itself")
    }
}

/// Answers a request whose handshake has succeeded.
pub(super) async fn answer(
    local: &LocalNode,
    raft: &OpenRaft,
    store: &LogStore,
    mut link: Link,
    caller: &Caller,
) -> io::Result<()> {
    let limit = local.election_timeout.scale(CONNECT_MAX);
    match tokio::time::timeout(limit, receive(&mut link)).await?? {
        Request::Repair(condition, committed) => {
            let verdict = examine(local, (raft, store), caller, condition, committed).await;
            send(&mut link, &verdict).await
        }
        Request::Survey => {
            let own =
                survey::answer(local, (raft, store), caller).filter(|_| caller.to == local.id);
            send(&mut link, &own).await
        }
    }
}

async fn examine(
    local: &LocalNode,
    (raft, store): (&OpenRaft, &LogStore),
    caller: &Caller,
    condition: Condition,
    committed: Option<(u64, u64)>,
) -> Verdict {
    let (stored, leader) = {
        let metrics = raft.server_metrics();
        let metrics = metrics.borrow_watched();
        (metrics.membership_config.clone(), metrics.current_leader)
    };
    let (members, info) = (stored.membership(), &caller.info);
    let Some(cluster) = local.options.belonging.cluster() else {
        return Verdict::Unanswered;
    };
    if caller.to != local.id || stored.log_id().is_none() {
        return Verdict::Unanswered;
    }
    if let Err(reason) = local.admit(info, Test::Listed).await {
        return Verdict::Refused(reason);
    }
    let member = members.get_node(&caller.id);
    if condition == Condition::Running && member.is_some_and(|it| it.dir_id == info.dir_id) {
        return Verdict::Member;
    }
    if !raft.is_leader() {
        let proven = |id| members.get_node(&id).filter(|it| local.is_proven(id, it));
        let address = |id| Some((id, proven(id)?.address.clone()));
        // Also if the leader has the caller's id: only it can tell a second process to stop asking.
        return Verdict::Undecided(leader.and_then(address));
    }
    if let Some(theirs) = info.cluster.filter(|theirs| *theirs != cluster) {
        return Verdict::Refused(format!(
            "this directory belongs to cluster {theirs}, and the leader to cluster {cluster}; \
             if its data is not needed, start this node with --rejoin"
        ));
    }
    if let Some((term, index)) = committed
        && (index >= store.end()
            || store.term_at(index).is_some_and(|own| own != term)
            || local
                .terms
                .first_contradiction(&[Run::of(term, index)])
                .is_some())
    {
        return Verdict::Refused(format!(
            "the leader lacks the committed entry {index}, so this directory may have the only copy of \
             acknowledged writes; see \"Old copies\" in docs/runbooks/lost-disk.md"
        ));
    }
    if let Some(verdict) = obstacle(local, caller, member, condition).await {
        return verdict;
    }
    let (done, verdict) = oneshot::channel();
    let request = RepairRequest {
        id: caller.id,
        peer_address: info.peer_address.clone(),
        has_joined: info.cluster.is_some(),
        silent_dir_id: member.map(|it| it.dir_id),
        done,
    };
    drop(local.repair_queue.sender.try_send(request));
    verdict.await.unwrap_or(Verdict::Undecided(None))
}

/// Checks that the member does not answer, and that the caller could take its place.
async fn obstacle(
    local: &LocalNode,
    caller: &Caller,
    mut member: Option<&Node>,
    condition: Condition,
) -> Option<Verdict> {
    let (id, address) = (caller.id, &caller.info.peer_address);
    if has(Mutant::RepairDisplacesMember) {
        member = None;
    }
    if let Some(member) = member {
        if id == local.id || probe::call(local, id, member).await.is_ok() {
            tracing::warn!(
                ?address,
                "a second process has asked to replace node {id}, which still answers; stop that process"
            );
            return Some(Verdict::Taken);
        }
        // This may be the caller itself, a moment ago.
        if local.starting_peers.contains(id) {
            let reason = format!("node {id} is still starting at {}", member.address);
            return Some(Verdict::Refused(reason));
        }
    }
    if condition == Condition::Unusable {
        return None;
    }
    let reason = match local.connect(id, address, None, Purpose::Probe).await {
        Ok((_, found)) if found.dir_id == caller.info.dir_id => return None,
        Ok(_) => "another process answers there".to_owned(),
        Err(error) => error.to_string(),
    };
    Some(Verdict::Refused(format!(
        "the leader cannot reach this node at {address} ({reason}); check its entry in `cluster`"
    )))
}

async fn send(link: &mut Link, message: &impl Serialize) -> io::Result<()> {
    let text = serde_json::to_vec(message).map_err(io::Error::other)?;
    link.push(kind::REPAIR, 0, |out| out.put_slice(&text))?;
    link.flush().await
}

async fn receive<T: DeserializeOwned>(link: &mut Link) -> io::Result<T> {
    let frame = link.next().await?;
    if frame.kind != kind::REPAIR {
        return Err(malformed(format!("got frame kind {}", frame.kind)));
    }
    serde_json::from_slice(&frame.body).map_err(|error| malformed(error.to_string()))
}
