//! How nodes that know only a list of each other become a cluster (RULES.md 19).
//!
//! Nothing is formed before every listed node has said that it is pristine and was started with the same list; then the one
//! with the lowest id, and no other, writes the first membership. If any of them is in a cluster already, a pristine node
//! waits until that cluster's leader calls it, which happens only if the membership names this very directory. A node in whose
//! place a cluster looks for another directory stops, unless it was started to rejoin, which forms nothing either. So
//! voters that lost their disks never elect an empty cluster while one listed node has kept its own.
//!
//! The list may be that of a cluster that has grown since, whose other members nobody here can ask. So the listed nodes listen for
//! a call before they form anything. And fewer than [`LISTED_COUNT_MIN`] are too easily lost together: they form nothing until they
//! are told to ([`form_when_told`]), by a command, as an option would still stand there when the disks are lost.
//! Where all listed nodes are pristine and no voter calls in time, nothing tells that from a first start.

use std::collections::BTreeMap;
use std::time::Duration;

use openraft::errors::{InitializeError, RaftError as OpenRaftError};
use tokio::time::Instant;

use crate::node::change::refused;
use crate::storage::state_machine::OpenRaft;
use crate::transport::{Here, Listed, Purpose};
use crate::types::Members;
use crate::types::error::fatal;
use crate::{ChangeError, ClusterId, Node, RaftError};

/// So many listed nodes form a cluster by themselves.
const LISTED_COUNT_MIN: usize = 3;
/// How long after one look around the next one follows.
const LOOK_INTERVAL: Duration = Duration::from_millis(200);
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
    /// It was started to rejoin a cluster.
    Rejoins,
    /// This node would form the cluster, but lists too few others.
    Untold,
    /// This node is in a cluster, and has nothing of its log.
    Begun(ClusterId),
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
            Self::Untold => format!(
                "node {id} lists fewer than {LISTED_COUNT_MIN} nodes, and cannot tell a first start from lost disks \
                 (RAFT INIT here makes them a new, empty cluster)"
            ),
            Self::Begun(cluster) => format!(
                "node {id} is in cluster {cluster}, and waits for its leader; if RAFT INIT was broken off instead, \
                 empty the data directory, which holds nothing yet"
            ),
        }
    }
}

/// Forms the cluster once all listed nodes have been ready for `listening`, within which any voter of a cluster calls the others;
/// or waits until one has called. Returns once this node has a membership.
///
/// # Errors
/// openraft or the data directory failed; or this node has lost its disk, and was not started to rejoin.
pub(crate) async fn form(
    here: &Here,
    raft: &OpenRaft,
    listening: Duration,
) -> Result<(), RaftError> {
    let mut tell_at = Instant::now();
    if !must_be_told(here) {
        tell_at += TELL_INTERVAL;
    }
    let mut ready_since = None;
    loop {
        if raft.is_initialized().await.map_err(fatal)? {
            return Ok(());
        }
        let is_wiped =
            here.standing.former_cluster().is_some() && here.options.belonging.cluster().is_none();
        if is_wiped && here.options.may_form {
            return Err(RaftError::Wiped { node: here.id });
        }
        let waits = match look_around(here).await {
            Ok(_) if must_be_told(here) => {
                let begun = here.options.belonging.cluster();
                vec![(here.id, begun.map_or(Wait::Untold, Wait::Begun))]
            }
            Ok(members) if ready_since.get_or_insert_with(Instant::now).elapsed() >= listening => {
                return found(here, raft, members).await;
            }
            Ok(_) => Vec::new(),
            Err(waits) => {
                ready_since = None;
                waits
            }
        };
        if !waits.is_empty() && Instant::now() >= tell_at {
            tell_at = Instant::now() + TELL_INTERVAL;
            tracing::warn!("no cluster yet: {}", in_words(&waits));
        }
        tokio::time::sleep(LOOK_INTERVAL).await;
    }
}

/// Forms a cluster of too few nodes to do so by themselves.
///
/// # Errors
/// They are enough; one of them is not ready, or is in a cluster; another one is to form it; the directory cannot be written.
pub(crate) async fn form_when_told(here: &Here, raft: &OpenRaft) -> Result<(), ChangeError> {
    let seen = look_around(here).await;
    let is_initialized = raft.is_initialized().await.map_err(refused)?;
    match here.options.belonging.cluster() {
        Some(cluster) if is_initialized => {
            Err(refused(format!("this node is in cluster {cluster}")))
        }
        Some(cluster) => Err(refused(Wait::Begun(cluster).words(here.id))),
        None if here.options.may_form && !must_be_told(here) => {
            Err(refused("the listed nodes form a cluster by themselves"))
        }
        None => {
            let members = seen.map_err(|waits| refused(in_words(&waits)))?;
            found(here, raft, members).await.map_err(refused)
        }
    }
}

fn must_be_told(here: &Here) -> bool {
    here.options.list.len() < LISTED_COUNT_MIN
}

/// Warns of members that this node could not ask, were it to lose its disk.
pub(crate) fn warn_of_unlisted(here: &Here, members: &Members) {
    let is_unlisted = |id: &u64| here.listed(*id).is_none();
    let unlisted: Vec<u64> = members
        .nodes()
        .map(|(id, _)| *id)
        .filter(is_unlisted)
        .collect();
    if !unlisted.is_empty() {
        tracing::warn!(
            nodes = ?unlisted,
            "`cluster` lacks members: list them for the next start, so that this node asks them if it has lost its disk"
        );
    }
}

fn in_words(waits: &[(u64, Wait)]) -> String {
    let words: Vec<String> = waits.iter().map(|(id, wait)| wait.words(*id)).collect();
    words.join("; ")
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
        (None, None) if about.rejoins => Err(Wait::Rejoins),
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
