//! Spreads changed owners and members. A leader whose digest differs from another shard's sends it
//! its map, and gets that shard's map back. Each side logs what is new to it.
//!
//! A leader starts at most one such exchange for each poll period, so its traffic stays linear in
//! the number of shards. Since either side may start, a shard is found again even if all of its
//! known addresses are gone.

use holdfast_engine::slots::SlotMap;
use holdfast_engine::slots::members::{ShardNode, ShardRecord, ShardState};
use tracing::debug;

use crate::node::core::{Core, Shared};
use crate::platform::random::random_u64;
use crate::raft_group::peer_options;
use crate::shards;
use crate::shards::link;
use crate::shards::link::{Answer, LinkError};
use crate::shards::{claims, ownerless, strangers};

/// The leader's duties, until the process exits.
pub(crate) async fn run(shared: Shared) {
    loop {
        tokio::time::sleep(super::POLL_PERIOD).await;
        log_own_nodes(&mut shared.borrow_mut());
        if shared.borrow().features.shards.is_fenced && !strangers::awaits_polls(&shared.borrow()) {
            claims::verify(&shared).await;
        }
        let Some((shard, digests)) = next_partner(&shared.borrow()) else {
            continue;
        };
        match exchange(&shared, shard).await {
            // An old copy that could not log the map does not know whom to ask for it.
            Ok(theirs) if theirs.shards.iter().count() < 2 => {}
            Ok(_) => {
                let views = &mut shared.borrow_mut().features.shards.peers.views;
                views
                    .entry(shard)
                    .and_modify(|it| it.exchanged = Some(digests));
            }
            Err(error) => debug!(shard, %error, "cannot exchange slot maps"),
        }
    }
}

/// Sends this leader's committed map to a shard, and merges that shard's committed map, which
/// it also returns.
pub(crate) async fn exchange(shared: &Shared, shard: u32) -> Result<SlotMap, LinkError> {
    let map = committed_map(shared).await?;
    let text = map.common_part(map.shard).to_string();
    let answer = link::call(shared, shard, &[b"EXCHANGE", text.as_bytes()]).await?;
    merge_answer(shared, &answer)
}

/// This leader's map, once it is committed.
pub(crate) async fn committed_map(shared: &Shared) -> Result<SlotMap, LinkError> {
    let map = shared.borrow().group.keyspace().slots.clone();
    let is_committed = link::committed(shared).await;
    map.filter(|_| is_committed)
        .ok_or_else(|| LinkError::Unreachable("this node no longer leads".to_owned()))
}

/// Merges the map that another shard has replied with, and returns it.
pub(crate) fn merge_answer(shared: &Shared, answer: &Answer) -> Result<SlotMap, LinkError> {
    let theirs = answer.bytes().and_then(SlotMap::parse);
    let theirs = theirs.ok_or_else(|| LinkError::Unknown("the reply is no slot map".to_owned()))?;
    let core = &mut *shared.borrow_mut();
    if !merge(core, &theirs) {
        return Err(LinkError::Unknown("this node cannot write now".to_owned()));
    }
    strangers::note_comparison(core, theirs.shard);
    Ok(theirs)
}

/// On the leader, logs what is new in the committed map of another shard. Returns false if that is
/// not possible now.
pub(crate) fn merge(core: &mut Core, theirs: &SlotMap) -> bool {
    let Some(mut map) = core.group.keyspace().slots.clone() else {
        return false;
    };
    if map.deployment != theirs.deployment || !core.group.is_leading() {
        return false;
    }
    let is_old_copy = claims::predates(&map, theirs);
    if core.features.shards.evidence.is_replaced()
        || !is_old_copy && claims::is_replaced(core, &map, theirs)
    {
        strangers::note_replacement(core, &map);
        return false;
    }
    ownerless::note(core, theirs);
    map.shards.learn(map.shard, &theirs.shards);
    map.learn(theirs.ranges());
    if is_old_copy {
        claims::mark_unverified(&mut map);
    }
    let lost = claims::superseded(&map, theirs);
    if lost.is_empty() && core.group.keyspace().slots.as_ref() == Some(&map) {
        return true;
    }
    if !shards::may_log(core) {
        return false;
    }
    shards::log_and_propagate(core, map);
    if is_old_copy {
        claims::check(core);
    }
    claims::give_up(core, &lost);
    true
}

/// A first record of this group.
pub(crate) fn own_record(core: &Core, state: ShardState) -> ShardRecord {
    let (config, raft) = (&core.config, core.group.raft());
    let mut nodes = peer_options::addressed_members(config, raft);
    // The other shards compare the text, and the membership keeps an older spelling that works.
    for listed in peer_options::listed(config, raft.id()) {
        let node = nodes.entry(listed.id);
        node.and_modify(|it| it.address = listed.peer_address);
    }
    ShardRecord {
        version: 1,
        state,
        group: shards::group_id(&core.group),
        nodes: nodes
            .into_iter()
            .map(|(id, node)| ShardNode {
                id,
                dir_id: u128::from_be_bytes(node.dir_id),
                peer_address: node.address,
                client_address: node.client_address,
            })
            .collect(),
    }
}

/// Keeps this shard's record in step with the Raft membership.
fn log_own_nodes(core: &mut Core) {
    let Some(map) = &core.group.keyspace().slots else {
        return;
    };
    let Some(logged) = map
        .shards
        .get(map.shard)
        .filter(|_| shards::may_log(core) && !core.features.shards.evidence.is_replaced())
    else {
        return;
    };
    let mut record = own_record(core, logged.state);
    record.version = logged.version + 1;
    // Without a fence, a new cluster id is that of a former single node that has been given peers.
    if shards::is_fenced(core) {
        record.group = logged.group;
    }
    if (record.group, &record.nodes) != (logged.group, &logged.nodes) && logged.state.is_live() {
        let mut map = map.clone();
        map.shards.put(map.shard, record);
        shards::log_and_propagate(core, map);
    }
}

/// A random shard whose map may hold something new, with its digest and this node's.
fn next_partner(core: &Core) -> Option<(u32, (u64, u64))> {
    let peers = &core.features.shards.peers;
    let views = peers.views.iter().filter(|(_, view)| !view.is_down);
    let differing: Vec<_> = views
        .filter_map(|(shard, view)| {
            let digests = (view.map?, peers.digests.map);
            let is_new = digests.0 != digests.1 && view.exchanged != Some(digests);
            is_new.then_some((*shard, digests))
        })
        .collect();
    if differing.is_empty() || !shards::may_log(core) {
        return None;
    }
    differing
        .get(random_u64() as usize % differing.len())
        .copied()
}
