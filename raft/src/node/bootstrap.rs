//! Bootstrap: how nodes that have only a node list become a cluster.
//!
//! The goal is that voters that lost their disks never elect an empty cluster while any listed node
//! still has its data. See "Node identity and bootstrap" in `docs/internals/invariants.md`.
//!
//! - Every listed node must report that it is uninitialized and has the same list. Then only the
//!   node with the lowest id writes the first membership.
//! - If a listed node is already in a cluster, an uninitialized node waits for that cluster's
//!   leader, which connects only if the membership names this exact data directory.
//! - A node that a cluster knows by another directory stops. With `--rejoin` or self-repair it
//!   waits instead, and never bootstraps.
//! - The cluster may have grown beyond the list, and unlisted members cannot be asked. So the
//!   listed nodes wait for a grace period, in which those members can connect.
//! - Fewer than [`LISTED_COUNT_MIN`] nodes are too easily lost together, so they bootstrap only on
//!   request ([`run_on_request`]). That is a command because an option would still be set after the
//!   disks are lost.
//!
//! If all listed nodes are uninitialized and no voter connects in time, the situation cannot be
//! told from a first start.

use std::collections::BTreeMap;
use std::time::Duration;

use openraft::errors::{InitializeError, RaftError as OpenRaftError};
use tokio::time::Instant;

use crate::node::change::refused;
use crate::storage::state_machine::OpenRaft;
use crate::transport::{Listed, LocalNode, Purpose};
use crate::types::Members;
use crate::types::error::fatal;
use crate::{
    ChangeError, ClusterId, FORMAT_LEVEL_MAX, FORMAT_LEVEL_MIN, ImportExpectation, Node, RaftError,
    SourceKind,
};

/// The smallest node list that bootstraps automatically.
const LISTED_COUNT_MIN: usize = 3;
/// The pause between two rounds of probes.
const PROBE_INTERVAL: Duration = Duration::from_millis(200);
/// How often the reasons for waiting are logged.
const LOG_INTERVAL: Duration = Duration::from_secs(5);

/// Why there is no cluster yet.
#[derive(Debug, PartialEq, Eq)]
enum Wait {
    /// The node is unreachable or refused the connection, for this reason.
    Unreachable(String),
    /// It was started with another list.
    OtherList,
    /// It is in a cluster, whose leader has to connect to this node.
    InCluster(ClusterId),
    /// A cluster knows it by another directory.
    Replaced(ClusterId),
    /// It has the lowest id, so it bootstraps the cluster.
    Bootstraps,
    /// It would copy a primary, while another node would import.
    OtherSource,
    /// It was started to rejoin a cluster.
    Rejoins,
    /// This node would bootstrap, but its list is too short to do so without `RAFT INIT`.
    NeedsInit,
    /// It does not know whether the cluster may start empty.
    Undecided,
    /// This node belongs to a cluster, but its log is empty.
    NoLogYet(ClusterId),
}

impl Wait {
    fn describe(&self, id: u64) -> String {
        match self {
            Self::Unreachable(why) => format!("node {id} does not answer: {why}"),
            Self::OtherList => format!("node {id} was started with a different node list"),
            Self::InCluster(cluster) => format!(
                "node {id} is in cluster {cluster}; this node joins once it is a member \
                 (run RAFT ADD on any node of that cluster)"
            ),
            Self::Replaced(cluster) => format!(
                "cluster {cluster} knows node {id} by another data directory \
                 (run RAFT REPLACE on any node of that cluster)"
            ),
            Self::Bootstraps => format!("waiting for node {id} to bootstrap the cluster"),
            Self::OtherSource => format!(
                "node {id} has `replicaof`, but another node has --import (restart without one of them)"
            ),
            Self::Rejoins => format!("node {id} is waiting to rejoin a cluster (run RAFT REPLACE)"),
            Self::NeedsInit => format!(
                "node {id} lists fewer than {LISTED_COUNT_MIN} nodes and cannot tell a first start \
                 from lost disks (run RAFT INIT here to create a new, empty cluster)"
            ),
            Self::Undecided => format!("node {id} cannot tell yet whether a backup exists"),
            Self::NoLogYet(cluster) => format!(
                "node {id} is in cluster {cluster} and is waiting for its leader; if RAFT INIT was \
                 interrupted, empty the data directory, which holds no data yet"
            ),
        }
    }
}

/// Bootstraps once all listed nodes have been ready for `grace_period`, within which any voter of
/// an existing cluster would have connected. Otherwise waits to be added to a cluster. Returns once
/// this node has a membership.
///
/// # Errors
/// openraft or the data directory failed, or this node lost its disk and was not started with
/// `--rejoin`.
pub(crate) async fn run(
    local: &LocalNode,
    raft: &OpenRaft,
    grace_period: Duration,
) -> Result<(), RaftError> {
    let mut log_at = Instant::now();
    if !needs_init(local) {
        log_at += LOG_INTERVAL;
    }
    let (mut ready_since, mut was_in_repair) = (None, false);
    loop {
        if raft.is_initialized().await.map_err(fatal)? {
            return Ok(());
        }
        let is_wiped = local.membership_status.former_cluster().is_some()
            && local.options.belonging.cluster().is_none();
        if is_wiped && local.options.may_form && !local.options.belonging.awaits_repair {
            return Err(RaftError::Wiped { node: local.id });
        }
        let waits = match probe_all(local).await {
            Ok(_) if needs_init(local) => {
                let begun = local.options.belonging.cluster();
                vec![(local.id, begun.map_or(Wait::NeedsInit, Wait::NoLogYet))]
            }
            Ok(members)
                if ready_since.get_or_insert_with(Instant::now).elapsed() >= grace_period =>
            {
                return initialize(local, raft, members).await;
            }
            Ok(_) => Vec::new(),
            Err(waits) => {
                ready_since = None;
                waits
            }
        };
        // The server reports how the repair is going.
        let is_in_repair = is_wiped && local.options.belonging.awaits_repair;
        if is_in_repair && !std::mem::replace(&mut was_in_repair, true) {
            tracing::warn!(
                "the cluster knows this node by another data directory; it waits for its repair"
            );
        }
        if !waits.is_empty() && !is_in_repair && Instant::now() >= log_at {
            log_at = Instant::now() + LOG_INTERVAL;
            tracing::warn!("no cluster yet: {}", describe_all(&waits));
        }
        tokio::time::sleep(PROBE_INTERVAL).await;
    }
}

/// Bootstraps a cluster that is too small to do so automatically.
///
/// # Errors
/// The list is long enough to bootstrap automatically; a listed node is not ready or is in a
/// cluster; another node has the lowest id; or the directory cannot be written.
pub(crate) async fn run_on_request(local: &LocalNode, raft: &OpenRaft) -> Result<(), ChangeError> {
    let probed = probe_all(local).await;
    let is_initialized = raft.is_initialized().await.map_err(refused)?;
    match local.options.belonging.cluster() {
        Some(cluster) if is_initialized => {
            Err(refused(format!("this node is in cluster {cluster}")))
        }
        Some(cluster) => Err(refused(Wait::NoLogYet(cluster).describe(local.id))),
        None if local.options.may_form && !needs_init(local) => {
            Err(refused("the listed nodes bootstrap automatically"))
        }
        None => {
            let members = probed.map_err(|waits| refused(describe_all(&waits)))?;
            initialize(local, raft, members).await.map_err(refused)
        }
    }
}

fn needs_init(local: &LocalNode) -> bool {
    local.options.list.len() < LISTED_COUNT_MIN
}

/// Warns about members missing from the node list, which this node could not ask after losing its
/// disk.
pub(crate) fn warn_of_unlisted(local: &LocalNode, members: &Members) {
    let is_unlisted = |id: &u64| local.listed(*id).is_none();
    let unlisted: Vec<u64> = members
        .nodes()
        .map(|(id, _)| *id)
        .filter(is_unlisted)
        .collect();
    if !unlisted.is_empty() {
        tracing::warn!(
            nodes = ?unlisted,
            "some members are missing from the `cluster` option: add them before the next start, \
                 so that this node can ask them if it loses its disk"
        );
    }
}

fn describe_all(waits: &[(u64, Wait)]) -> String {
    let describe: Vec<String> = waits.iter().map(|(id, wait)| wait.describe(*id)).collect();
    describe.join("; ")
}

/// The members of the cluster that this node should bootstrap, or the reasons to wait.
async fn probe_all(local: &LocalNode) -> Result<BTreeMap<u64, Node>, Vec<(u64, Wait)>> {
    let mut members = BTreeMap::new();
    let mut waits = Vec::new();
    if let Some(cluster) = local.membership_status.former_cluster() {
        waits.push((local.id, Wait::Replaced(cluster)));
    }
    if !local.options.may_form {
        waits.push((local.id, Wait::Rejoins));
    }
    let others: Vec<&Listed> = local
        .options
        .list
        .iter()
        .filter(|listed| listed.id != local.id)
        .collect();
    let probes = others.iter().map(|listed| probe(local, listed));
    for (listed, probed) in others
        .iter()
        .zip(futures_util::future::join_all(probes).await)
    {
        match probed {
            Ok(member) => {
                members.insert(listed.id, member);
            }
            Err(wait) => waits.push((listed.id, wait)),
        }
    }
    waits.extend(conflicting_sources(local, members.keys().copied()));
    if !waits.is_empty() {
        return Err(waits);
    }
    if let Some(lowest) = members.keys().next().filter(|lowest| **lowest < local.id) {
        return Err(vec![(*lowest, Wait::Bootstraps)]);
    }
    if let Some(own) = local.listed(local.id) {
        let itself = Node {
            address: own.peer_address.clone(),
            client_address: own.client_address.clone(),
            dir_id: local.dir_id,
        };
        members.insert(local.id, itself);
    }
    let is_undecided = |id: &&u64| expectation_of(local, **id) == ImportExpectation::Unknown;
    let undecided = members.keys().filter(is_undecided);
    let waits: Vec<_> = undecided.map(|id| (*id, Wait::Undecided)).collect();
    if !waits.is_empty() && !requires_import(local, &members) {
        return Err(waits);
    }
    Ok(members)
}

/// Whether any founder has a source, or knows of data to restore.
fn requires_import(local: &LocalNode, members: &BTreeMap<u64, Node>) -> bool {
    let import = local.initial_import();
    let objects = |id: &u64| {
        import.peer_has_source(*id) || expectation_of(local, *id) == ImportExpectation::Expected
    };
    import.has_source() || members.keys().any(objects)
}

fn expectation_of(local: &LocalNode, id: u64) -> ImportExpectation {
    match id == local.id {
        true => local.initial_import().expectation(),
        false => local.initial_import().expectation_of_peer(id),
    }
}

/// The nodes with a primary, if any node has an import. Whichever led first would decide what the
/// cluster holds.
fn conflicting_sources(local: &LocalNode, peers: impl Iterator<Item = u64>) -> Vec<(u64, Wait)> {
    let import = local.initial_import();
    let sources = peers.map(|id| (id, import.source_of_peer(id)));
    let sources: Vec<_> = sources.chain([(local.id, import.source())]).collect();
    let with = |kind| sources.iter().filter(move |(_, it)| *it == Some(kind));
    let imports = with(SourceKind::Import).next().is_some();
    let conflicting = with(SourceKind::Primary).filter(|_| imports);
    conflicting
        .map(|(id, _)| (*id, Wait::OtherSource))
        .collect()
}

/// The listed node's member record, if it is ready to bootstrap.
async fn probe(local: &LocalNode, listed: &Listed) -> Result<Node, Wait> {
    let probed = local
        .connect(listed.id, &listed.peer_address, None, Purpose::Probe)
        .await;
    let (_, info) = probed.map_err(|error| Wait::Unreachable(error.to_string()))?;
    match (info.cluster, info.former_cluster) {
        (Some(cluster), _) => Err(Wait::InCluster(cluster)),
        (None, Some(cluster)) => Err(Wait::Replaced(cluster)),
        (None, None) if info.rejoins => Err(Wait::Rejoins),
        (None, None) if info.list != local.list_checksum() => Err(Wait::OtherList),
        (None, None) => Ok(Node {
            address: listed.peer_address.clone(),
            // Each node is the authority on its own client address.
            client_address: info.client_address,
            dir_id: info.dir_id,
        }),
    }
}

/// Writes the first membership.
async fn initialize(
    local: &LocalNode,
    raft: &OpenRaft,
    members: BTreeMap<u64, Node>,
) -> Result<(), RaftError> {
    // Either mistake could create an empty cluster next to one that has data.
    assert!(
        local.options.may_form,
        "a rejoining node must not bootstrap"
    );
    for listed in &local.options.list {
        assert!(
            members.contains_key(&listed.id),
            "bootstrapping without the consent of listed node {}",
            listed.id
        );
    }
    // The others get the level in their first handshake as members.
    let levels = local.format_levels();
    let others = members.keys().filter(|id| **id != local.id);
    let supported = others.map(|id| levels.of_peer(*id).unwrap_or(FORMAT_LEVEL_MIN));
    #[cfg(feature = "simulation")]
    let supported = supported.chain([crate::types::runtime::seeded::FOUNDING_LEVEL.get()]);
    let raised = levels.raise(supported.fold(FORMAT_LEVEL_MAX, u32::min));
    raised.map_err(|error| RaftError::Directory(error.into()))?;
    if local.options.belonging.cluster().is_none() {
        let is_required = requires_import(local, &members);
        let noted = local.initial_import().set_required(is_required);
        noted.map_err(|error| RaftError::Directory(error.into()))?;
    }
    let cluster = local.own_or_new_cluster()?;
    tracing::info!(%cluster, nodes = members.len(), "bootstrapping a new cluster");
    match raft.initialize(members).await {
        // `NotAllowed` means that a leader reached this node first, so it has a membership too.
        Ok(()) | Err(OpenRaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
        Err(error) => Err(RaftError::Fatal(error.to_string())),
    }
}
