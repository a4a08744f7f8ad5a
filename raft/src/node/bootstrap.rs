//! Bootstrap: how nodes that have only a node list become a cluster.
//!
//! Empty nodes cannot tell a first start from lost disks, so they create a database only on
//! purpose. See "Node identity and bootstrap" in `docs/internals/invariants.md`.
//!
//! - A listed node must ask for it ([`Init`]), or have data to import or restore.
//! - Every listed node must report that it is uninitialized and has the same list. Then only the
//!   node with the lowest id writes the first membership, whichever has asked.
//! - If a listed node is already in a cluster, an uninitialized node waits for that cluster's
//!   leader, which connects only if the membership names this exact data directory.
//! - A node that a cluster knows by another directory stops. With `--rejoin` or self-repair it
//!   waits instead, and never bootstraps.
//! - A flag may be left over, and the cluster may have grown beyond the list. So unless a command
//!   asks, the listed nodes wait for a grace period, in which unlisted members can connect.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::errors::{InitializeError, RaftError as OpenRaftError};
use tokio::time::Instant;

use crate::node::change::refused;
use crate::storage::state_machine::OpenRaft;
use crate::transport::{Init, Listed, LocalNode, Purpose};
use crate::types::Members;
use crate::types::error::fatal;
use crate::{
    ChangeError, ClusterId, FORMAT_LEVEL_MAX, FORMAT_LEVEL_MIN, ImportExpectation, Node, RaftError,
    SourceKind,
};

/// The pause between two rounds of probes.
const PROBE_INTERVAL: Duration = Duration::from_millis(200);
/// How often the reasons for waiting are logged.
const LOG_INTERVAL: Duration = Duration::from_secs(5);
/// How long a node asks the one with the lowest id to carry out its `RAFT INIT`.
const REQUEST_MAX: Duration = Duration::from_secs(3);

/// The listed nodes, all of which are ready to bootstrap.
struct Founders {
    members: BTreeMap<u64, Node>,
    /// The strongest request among them.
    init: Option<Init>,
}

impl Founders {
    fn lowest_id(&self) -> u64 {
        *self.members.keys().next().expect("this node is listed")
    }
}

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
    /// Nobody has asked for a cluster.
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
                "node {id} and all that it lists are empty; if you expected data, check their disks \
                 or restore a backup; otherwise run RAFT INIT here to create a new, empty cluster"
            ),
            Self::Undecided => format!("node {id} cannot tell yet whether a backup exists"),
            Self::NoLogYet(cluster) => format!(
                "node {id} is in cluster {cluster} and is waiting for its leader; if RAFT INIT was \
                 interrupted, empty the data directory, which holds no data yet"
            ),
        }
    }
}

/// Bootstraps once all listed nodes are ready and one has a reason to, or waits to be added to a
/// cluster. Within `grace_period`, any voter of an existing cluster would have connected. Returns
/// once this node has a membership.
///
/// # Errors
/// openraft or the data directory failed, or this node lost its disk and was not started with
/// `--rejoin`.
pub(crate) async fn run(
    local: &LocalNode,
    raft: &OpenRaft,
    grace_period: Duration,
) -> Result<(), RaftError> {
    let mut log_at = Instant::now() + LOG_INTERVAL;
    let mut has_advised = false;
    let (mut ready_since, mut was_in_repair) = (None, false);
    loop {
        if raft.is_initialized().await.map_err(fatal)? {
            return Ok(());
        }
        let is_wiped = local.membership_status.former_cluster().is_some()
            && local.options.belonging.cluster().is_none();
        if is_wiped && local.options.may_form() && !local.options.belonging.awaits_repair {
            return Err(RaftError::Wiped { node: local.id });
        }
        let waits = match probe_all(local).await.and_then(|it| if_due(local, it)) {
            Ok(founders) => {
                let ready_for = ready_since.get_or_insert_with(Instant::now).elapsed();
                if founders.init == Some(Init::Command) || ready_for >= grace_period {
                    return initialize(local, raft, founders.members).await;
                }
                Vec::new()
            }
            Err(waits) => {
                ready_since = None;
                waits
            }
        };
        if matches!(waits[..], [(_, Wait::NeedsInit)]) && !std::mem::replace(&mut has_advised, true)
        {
            log_at = Instant::now();
        }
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

/// The founders, if it is for this node to bootstrap them without a command of its own.
fn if_due(local: &LocalNode, founders: Founders) -> Result<Founders, Vec<(u64, Wait)>> {
    let wait = if founders.init.is_none() && !requires_import(local, &founders.members) {
        (local.id, Wait::NeedsInit)
    } else if founders.lowest_id() != local.id {
        (founders.lowest_id(), Wait::Bootstraps)
    } else {
        return Ok(founders);
    };
    Err(vec![wait])
}

/// `RAFT INIT`. Returns once this node has a membership.
///
/// # Errors
/// A listed node is not ready or is in a cluster; the node with the lowest id does not act in time;
/// or the directory cannot be written.
pub(crate) async fn run_on_request(local: &LocalNode, raft: &OpenRaft) -> Result<(), ChangeError> {
    let probed = probe_all(local).await;
    let is_initialized = raft.is_initialized().await.map_err(refused)?;
    if let Some(cluster) = local.options.belonging.cluster().filter(|_| is_initialized) {
        return Err(refused(format!("this node is in cluster {cluster}")));
    }
    let founders = probed.map_err(|waits| refused(describe_all(&waits)))?;
    if founders.lowest_id() == local.id {
        let initialized = initialize(local, raft, founders.members).await;
        return initialized.map_err(refused);
    }
    // If this node wrote the membership, commands at two nodes could create two clusters.
    local.init_commands_count.fetch_add(1, Ordering::Relaxed);
    let joining = async {
        while !raft.is_initialized().await.map_err(refused)? {
            tokio::time::sleep(PROBE_INTERVAL / 10).await;
        }
        Ok(())
    };
    let joined = tokio::time::timeout(local.election_timeout.scale(REQUEST_MAX), joining).await;
    local.init_commands_count.fetch_sub(1, Ordering::Relaxed);
    joined.unwrap_or(Err(ChangeError::Unknown))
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

/// The members of a new cluster, or the reasons why there can be none now.
async fn probe_all(local: &LocalNode) -> Result<Founders, Vec<(u64, Wait)>> {
    let (mut members, mut init) = (BTreeMap::new(), local.init());
    let mut waits = Vec::new();
    // It may have been added to that cluster, whose members it cannot ask.
    if let (Some(cluster), [_]) = (local.options.belonging.cluster(), &local.options.list[..]) {
        waits.push((local.id, Wait::NoLogYet(cluster)));
    }
    if let Some(cluster) = local.membership_status.former_cluster() {
        waits.push((local.id, Wait::Replaced(cluster)));
    }
    if !local.options.may_form() {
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
            Ok((member, asked)) => {
                members.insert(listed.id, member);
                init = init.max(asked);
            }
            Err(wait) => waits.push((listed.id, wait)),
        }
    }
    waits.extend(conflicting_sources(local, members.keys().copied()));
    if !waits.is_empty() {
        return Err(waits);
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
    Ok(Founders { members, init })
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

/// The listed node's member record and its request, if it is ready to bootstrap.
async fn probe(local: &LocalNode, listed: &Listed) -> Result<(Node, Option<Init>), Wait> {
    let probed = local
        .connect(listed.id, &listed.peer_address, None, Purpose::Probe)
        .await;
    let (link, info) = probed.map_err(|error| Wait::Unreachable(error.to_string()))?;
    match (info.cluster, info.former_cluster) {
        (Some(cluster), _) => Err(Wait::InCluster(cluster)),
        (None, Some(cluster)) => Err(Wait::Replaced(cluster)),
        (None, None) if info.rejoins => Err(Wait::Rejoins),
        (None, None) if info.list != local.list_checksum() => Err(Wait::OtherList),
        (None, None) => {
            let member = Node {
                address: listed.peer_address.clone(),
                // Each node is the authority on its own client address.
                client_address: info.client_address,
                dir_id: info.dir_id,
            };
            Ok((member, link.announced().init))
        }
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
        local.options.may_form(),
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
