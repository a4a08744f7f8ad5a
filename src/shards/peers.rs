//! What this node knows about the other shards beyond its log: who leads them, and which of their
//! nodes are up. It is kept in memory, and only steers redirects and requests.
//!
//! - here: the views, and one polling task for each shard
//! - `poll`, `report`: the two sides of a poll
//! - `maps`: how leaders spread changed owners and members

pub(crate) mod maps;
mod poll;
pub(crate) mod report;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use holdfast_engine::slots::{SlotMap, SlotRange};
use tokio::task::JoinHandle;

use super::link::wire::Destination;
use crate::node::core::{Core, Shared};
use crate::platform::digest;
use report::NodeReport;

/// The time between two polls of another shard for its leader and its slots.
pub(crate) const POLL_PERIOD: Duration = Duration::from_millis(200);

/// The views of the other shards, and what this node tells them.
#[derive(Debug, Default)]
pub(crate) struct Peers {
    views: BTreeMap<u32, View>,
    digests: Digests,
}

/// What the polls have shown of one shard.
#[derive(Debug, Default)]
pub(crate) struct View {
    /// The last leader that any of its nodes has named.
    pub(crate) leader: Option<u64>,
    pub(crate) term: u64,
    /// Whether no leader has answered for a while.
    pub(crate) is_down: bool,
    /// The address at which another group has answered, since the shard itself last did.
    pub(crate) stranger: Option<String>,
    /// The peer addresses at which something else has answered, since the shard's leader last did.
    pub(super) foreign: BTreeSet<String>,
    /// Whether the server log has that of the stranger.
    is_stranger_logged: bool,
    /// The slots that its leader knows to have no owner.
    pub(super) ownerless: Vec<SlotRange>,
    /// The time of its last write, once it has answered.
    pub(super) written_ms: Option<i64>,
    /// The digest of its users and libraries.
    definitions: Option<u64>,
    /// Empty until a node has answered.
    pub(crate) nodes: Vec<NodeReport>,
    /// The digest of its map.
    map: Option<u64>,
    /// That digest and this node's before the last exchange.
    exchanged: Option<(u64, u64)>,
}

/// This node's digests, each with what it was computed from.
#[derive(Debug, Default)]
struct Digests {
    map: u64,
    of_map: Option<SlotMap>,
    definitions: u64,
    of_versions: Option<(u64, u64)>,
}

/// The view of another shard, once it has been polled.
pub(crate) fn view(core: &Core, shard: u32) -> Option<&View> {
    core.features.shards.peers.views.get(&shard)
}

/// Whether a node of another shard has accepted a poll of this process. Until then its addresses in
/// the map may be those of the deployment that this one was copied from.
pub(crate) fn has_answered(core: &Core, shard: u32) -> bool {
    view(core, shard).is_some_and(|view| !view.nodes.is_empty())
}

/// The views of all shards that have been polled.
pub(crate) fn views(core: &Core) -> impl Iterator<Item = (u32, &View)> {
    let views = core.features.shards.peers.views.iter();
    views.map(|(shard, view)| (*shard, view))
}

/// How many shards were last seen with other users or libraries than this node has.
pub(crate) fn differing_count(core: &Core) -> usize {
    let Peers { views, digests } = &core.features.shards.peers;
    let all = views.values().filter_map(|view| view.definitions);
    all.filter(|theirs| *theirs != digests.definitions).count()
}

/// Keeps one polling task running for each other shard, until the process exits.
pub(crate) async fn run(shared: Shared) {
    let mut tasks: BTreeMap<Destination, JoinHandle<()>> = BTreeMap::new();
    loop {
        {
            let core = &mut *shared.borrow_mut();
            let wanted = others(core);
            tasks.retain(|to, task| {
                let is_wanted = wanted.binary_search(to).is_ok();
                if !is_wanted {
                    task.abort();
                    core.features.shards.peers.views.remove(&to.shard);
                    core.features.shards.links.close(*to);
                }
                is_wanted
            });
            for to in wanted {
                let start = || tokio::task::spawn_local(poll::run(Rc::clone(&shared), to));
                tasks.entry(to).or_insert_with(start);
            }
            update_digests(core);
            super::strangers::review(core);
            super::claims::review(core);
            super::watermark::log_if_due(core);
        }
        tokio::time::sleep(POLL_PERIOD).await;
    }
}

/// The other shards, in ascending order.
fn others(core: &Core) -> Vec<Destination> {
    let Some(map) = &core.group.keyspace().slots else {
        return Vec::new();
    };
    let deployment = map.deployment;
    super::other_shards(map)
        .map(|shard| Destination { deployment, shard })
        .collect()
}

/// The digest of the map as it is now. With the digest of the last period, an old copy could appear
/// current.
fn map_digest(core: &Core) -> u64 {
    let digests = &core.features.shards.peers.digests;
    match &core.group.keyspace().slots {
        Some(map) if digests.of_map.as_ref() != Some(map) => {
            digest::digest([map.common_part(0).to_string().as_bytes()])
        }
        _ => digests.map,
    }
}

fn update_digests(core: &mut Core) {
    core.features.shards.peers.digests.map = map_digest(core);
    let (keyspace, digests) = (
        core.group.keyspace(),
        &mut core.features.shards.peers.digests,
    );
    let Some(map) = &keyspace.slots else {
        return;
    };
    if digests.of_map.as_ref() != Some(map) {
        digests.of_map = Some(map.clone());
    }
    let versions = (
        keyspace.users.version(),
        keyspace.scripts.libraries_version(),
    );
    if digests.of_versions.replace(versions) != Some(versions) {
        core.features.shards.peers.digests.definitions = super::definitions_digest(core);
    }
}
