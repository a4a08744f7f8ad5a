//! `Layout`: which nodes of a server hold keys, and in which databases.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::nodes::{ENTRY_NODE, NodeId, Nodes};
use crate::inputs::journal::owner::Group;

#[derive(Debug)]
pub(crate) struct Layout {
    /// Each primary, with its slots as CLUSTER NODES gives them.
    pub(crate) primaries: BTreeMap<NodeId, String>,
    /// The databases that have keys.
    pub(crate) databases: BTreeSet<(NodeId, u64)>,
    /// The ids of the primaries' processes.
    pub(crate) ids: BTreeSet<String>,
}

impl Layout {
    pub(crate) fn read(nodes: &mut Nodes<'_>) -> Result<Self, String> {
        let mut layout = Self {
            primaries: primaries(nodes)?,
            databases: BTreeSet::new(),
            ids: BTreeSet::new(),
        };
        for &node in layout.primaries.keys() {
            // Unlike INFO, it fails while the node loads its data or has no quorum.
            nodes.call(node, &[b"DBSIZE"])??;
            let info = nodes.info(node)?;
            let numbers = info
                .keys()
                .filter_map(|name| name.strip_prefix("db")?.parse().ok());
            layout
                .databases
                .extend(numbers.chain([0]).map(|number| (node, number)));
            layout.ids.extend(info.get("run_id").cloned());
        }
        Ok(layout)
    }
}

/// The Raft group that a node names in its INFO. Redis names none.
pub(crate) fn group_of(info: &HashMap<String, String>) -> Option<Group> {
    let id = info.get("raft_group_id")?;
    let earlier_ids = info.get("raft_earlier_ids")?.split_terminator(',');
    Some(Group {
        deployment: info.get("shard_deployment").unwrap_or(id).clone(),
        shard: info.get("shard_id").map_or(Some(1), |it| it.parse().ok())?,
        id: id.clone(),
        earlier_ids: earlier_ids.map(str::to_owned).collect(),
    })
}

/// Each primary, with its slots.
pub(crate) fn primaries(nodes: &mut Nodes<'_>) -> Result<BTreeMap<NodeId, String>, String> {
    if nodes
        .info(ENTRY_NODE)?
        .get("cluster_enabled")
        .is_none_or(|it| it != "1")
    {
        return Ok([(ENTRY_NODE, String::new())].into());
    }
    let listing = nodes.call(ENTRY_NODE, &[b"CLUSTER", b"NODES"])??;
    let mut primaries = BTreeMap::new();
    for line in String::from_utf8_lossy(&listing).lines() {
        // Only primaries have slots, in the ninth field and after it.
        let [_, address, flags, _, _, _, _, _, slots] = line.splitn(9, ' ').collect::<Vec<_>>()[..]
        else {
            continue;
        };
        let node = match flags.contains("myself") {
            true => Some(ENTRY_NODE),
            false => address
                .split('@')
                .next()
                .and_then(|it| nodes.at(ENTRY_NODE, it)),
        };
        primaries.insert(
            node.ok_or("CLUSTER NODES has an invalid address")?,
            slots.to_owned(),
        );
    }
    match primaries.is_empty() {
        true => Err("no node of its cluster has slots".to_owned()),
        false => Ok(primaries),
    }
}
