//! Keeps a copy of a shard's disks out of the deployment. Both ends of a connection judge the other
//! by its node list, against the slot map. See "Copies and moves" in `docs/internals/invariants.md`.

use std::io;

use holdfast_engine::slots::members::ShardRecord;
use holdfast_raft::{PeerCheck, Presence};

use crate::node::core::{Core, Shared};
use crate::shards;
use crate::shards::{claims, members};

/// What the peer's list is checked against.
enum Test {
    None,
    /// It must name one of these addresses.
    Listed(Vec<String>),
    /// The shard must not run at these addresses too.
    Moved(Vec<String>),
}

/// Checks a node that says that it belongs to `shard`, whose other members have the directories
/// `mates`.
///
/// # Errors
/// The reason why it is refused.
pub(crate) async fn admit(
    shared: &Shared,
    shard: u32,
    peer: &Presence,
    mates: &[u128],
) -> Result<(), String> {
    let check = peer_check(&shared.borrow()).map_err(|error| error.to_string())?;
    let test = choose_test(&shared.borrow(), shard, peer, mates);
    match test {
        Test::None => Ok(()),
        Test::Listed(known) => check.admit(peer, &known).await,
        Test::Moved(known) => check.admit_move(peer, &known).await,
    }
}

/// What knows this node's presence, and judges those of others.
///
/// # Errors
/// This node has no peer port.
pub(crate) fn peer_check(core: &Core) -> io::Result<PeerCheck> {
    let check = core.group.raft().peer_check();
    Ok(check.ok_or(io::ErrorKind::Unsupported)?)
}

fn choose_test(core: &Core, shard: u32, peer: &Presence, mates: &[u128]) -> Test {
    let map = core.group.keyspace().slots.as_ref();
    let Some(map) = map else {
        return Test::None;
    };
    let known = members::addresses(core, shard);
    let record = map.shards.get(shard);
    if peer.lists_any(&known) {
        Test::None
    } else if record.map_or(shards::is_alone(map), |it| is_recovered(it, peer, mates))
        || claims::are_unverified(core)
    {
        // The map of a backup or an old copy is outdated, and so are the others' about that shard.
        Test::Moved(known)
    } else {
        Test::Listed(known)
    }
}

/// Whether the peer's group differs from the recorded one, and has none of its directories. A forced
/// copy has one.
fn is_recovered(record: &ShardRecord, peer: &Presence, mates: &[u128]) -> bool {
    let group = peer.cluster.map(|it| u128::from_be_bytes(it.id));
    let has_mate = record.nodes.iter().any(|it| mates.contains(&it.dir_id));
    group != Some(record.group) && !has_directory(record, peer) && !has_mate
}

/// Whether the peer runs on a directory of that shard.
pub(crate) fn has_directory(record: &ShardRecord, peer: &Presence) -> bool {
    let dir_id = u128::from_be_bytes(peer.dir_id);
    record.nodes.iter().any(|it| it.dir_id == dir_id)
}
