//! How nodes that know only a list of each other become a cluster (RULES.md 19).
//!
//! Nothing is formed before every listed node has said that it is pristine and was started with the same list; then the one
//! with the lowest id, and no other, writes the first membership. If any of them is in a cluster already, a pristine node
//! waits until that cluster's leader calls it, which happens only if the membership names this very directory. A node in whose
//! place a cluster looks for another directory stops, unless it was started to rejoin, which forms nothing either. So
//! voters that lost their disks never elect an empty cluster.
//!
//! A node whose list names only itself has nobody to ask, and may have been the first of a cluster that has grown since. It listens
//! for a call before it forms one, and stops at a call that comes later (`Gate::check_founding`).

use std::collections::BTreeMap;
use std::time::Duration;

use openraft::errors::{InitializeError, RaftError as OpenRaftError};
use tokio::time::Instant;

use crate::node::{self, OpenRaft};
use crate::peer::{ClusterId, Here, Listed, Purpose};
use crate::{Node, RaftError};

/// How long after one look around the next one follows.
const LOOK_INTERVAL: Duration = Duration::from_millis(200);
/// For how long a node with nobody to ask listens: a leader calls a member that it misses twice a second.
const LISTENING: Duration = Duration::from_secs(1);
/// How often the log says what is waited for.
const TELL_INTERVAL: Duration = Duration::from_secs(5);

/// Why there is no cluster yet.
#[derive(Debug, PartialEq, Eq)]
enum Wait {
    /// The node does not answer, or refuses, in these words.
    Unheard(String),
    /// It was started with another list.
    OtherList,
    /// It is in a cluster, whose leader has to call this node.
    InCluster(ClusterId),
    /// A cluster knows it by another directory.
    Replaced(ClusterId),
    /// It has the lowest id, so it forms the cluster.
    Forms,
    /// This node was started to rejoin a cluster.
    Rejoins,
}

impl Wait {
    fn words(&self, id: u64) -> String {
        match self {
            Self::Unheard(why) => format!("node {id} does not answer: {why}"),
            Self::OtherList => format!("node {id} was started with another list of nodes"),
            Self::InCluster(cluster) => format!(
                "node {id} is in cluster {cluster}; its leader calls this node if the membership names it \
                 (RAFT ADD on any of its nodes does that)"
            ),
            Self::Replaced(cluster) => format!(
                "cluster {cluster} knows node {id} by another data directory (RAFT REPLACE on any of its nodes takes it in)"
            ),
            Self::Forms => format!("node {id} forms the cluster"),
            Self::Rejoins => format!("node {id} waits to be taken in (RAFT REPLACE)"),
        }
    }
}

/// Forms the cluster, or waits until one has called. Returns once this node has a membership.
///
/// # Errors
/// openraft or the data directory failed; or this node has lost its disk, and was not started to rejoin.
pub(crate) async fn form(here: &Here, raft: &OpenRaft) -> Result<(), RaftError> {
    if here.options.list.len() == 1 {
        tokio::time::sleep(LISTENING).await;
    }
    let mut told = Instant::now();
    loop {
        if raft.is_initialized().await.map_err(node::fatal)? {
            return Ok(());
        }
        let is_wiped =
            here.standing.former_cluster().is_some() && here.options.belonging.cluster().is_none();
        if is_wiped && here.options.may_form {
            return Err(RaftError::Wiped { node: here.id });
        }
        let waits = match look_around(here).await {
            Ok(members) => return found(here, raft, members).await,
            Err(waits) => waits,
        };
        if told.elapsed() >= TELL_INTERVAL {
            told = Instant::now();
            let words: Vec<String> = waits.iter().map(|(id, wait)| wait.words(*id)).collect();
            tracing::warn!("no cluster yet: {}", words.join("; "));
        }
        tokio::time::sleep(LOOK_INTERVAL).await;
    }
}

/// The members of the cluster that this node is to form, or what stands in the way.
async fn look_around(here: &Here) -> Result<BTreeMap<u64, Node>, Vec<(u64, Wait)>> {
    let mut members = BTreeMap::new();
    let mut waits = Vec::new();
    if let Some(cluster) = here.standing.former_cluster() {
        waits.push((here.id, Wait::Replaced(cluster)));
    }
    if !here.options.may_form {
        waits.push((here.id, Wait::Rejoins));
    }
    let others: Vec<&Listed> = here
        .options
        .list
        .iter()
        .filter(|listed| listed.id != here.id)
        .collect();
    let looks = others.iter().map(|listed| look_at(here, listed));
    for (listed, seen) in others
        .iter()
        .zip(futures_util::future::join_all(looks).await)
    {
        match seen {
            Ok(member) => {
                members.insert(listed.id, member);
            }
            Err(wait) => waits.push((listed.id, wait)),
        }
    }
    if !waits.is_empty() {
        return Err(waits);
    }
    if let Some(lowest) = members.keys().next().filter(|lowest| **lowest < here.id) {
        return Err(vec![(*lowest, Wait::Forms)]);
    }
    if let Some(own) = here.listed(here.id) {
        let itself = Node {
            address: own.peer_address.clone(),
            client_address: own.client_address.clone(),
            dir_id: here.dir_id,
        };
        members.insert(here.id, itself);
    }
    Ok(members)
}

/// The other node as a member, if it is ready to be one.
async fn look_at(here: &Here, listed: &Listed) -> Result<Node, Wait> {
    let probed = here
        .connect(listed.id, &listed.peer_address, None, Purpose::Probe)
        .await;
    let (_, about) = probed.map_err(|error| Wait::Unheard(error.to_string()))?;
    match (about.cluster, about.former_cluster) {
        (Some(cluster), _) => Err(Wait::InCluster(cluster)),
        (None, Some(cluster)) => Err(Wait::Replaced(cluster)),
        (None, None) if about.list != here.list_checksum() => Err(Wait::OtherList),
        (None, None) => Ok(Node {
            address: listed.peer_address.clone(),
            // Where clients find a node, it knows best itself.
            client_address: about.client_address,
            dir_id: about.dir_id,
        }),
    }
}

/// Writes the first membership.
async fn found(
    here: &Here,
    raft: &OpenRaft,
    members: BTreeMap<u64, Node>,
) -> Result<(), RaftError> {
    let cluster = here.own_or_new_cluster()?;
    tracing::info!(%cluster, nodes = members.len(), "forming a cluster");
    match raft.initialize(members).await {
        // Another leader was faster than this node's own decision: then there is a membership, too.
        Ok(()) | Err(OpenRaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
        Err(error) => Err(RaftError::Fatal(error.to_string())),
    }
}
