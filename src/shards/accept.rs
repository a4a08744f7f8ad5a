//! Accepts the connections of other shards. The caller has proved that it knows `cluster-secret`.
//! It is greeted with OK, or with the reason why this is not the node that it wants.

use std::io;
use std::rc::Rc;
use std::time::Duration;

use holdfast_engine::error::ClusterError;
use holdfast_engine::slots::members::ShardState;
use holdfast_net::Stream;
use holdfast_raft::ClientLink;
use tracing::debug;

use crate::client::acl::User;
use crate::client::session::{Origin, Session, ShardLink};
use crate::node::connection::Connection;
use crate::node::core::{Core, Shared};
use crate::platform::allocator::Exemption;
use crate::raft_group::replication::Phase;
use crate::shards::link::wire::{Destination, Introduction, Purpose, Wire};
use crate::shards::link::{Answer, COPY, NO_PASSWORD, NOT_LEADER, STRANGER, copies};
use crate::shards::{peers, strangers};

/// A caller that neither polls nor reads for this long is gone.
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// Starts serving a connection.
pub(crate) fn start(shared: &Shared, link: ClientLink) -> io::Result<()> {
    let introduction = serde_json::from_slice(&link.introduction)?;
    let wire = Wire {
        stream: Stream::of_peer(link.stream)?,
        input: link.early,
        silence_max: SILENCE_MAX,
    };
    let shared = Rc::clone(shared);
    tokio::task::spawn_local(async move {
        if let Err(error) = serve(&shared, wire, introduction).await {
            debug!(%error, "a connection from another shard has ended");
        }
    });
    Ok(())
}

async fn serve(shared: &Shared, wire: Wire, introduction: Introduction) -> io::Result<()> {
    if let (Purpose::Polls, Some(to)) = (introduction.purpose, introduction.to) {
        strangers::note_poll(&mut shared.borrow_mut(), to);
    }
    let own = serde_json::to_vec(&copies::peer_check(&shared.borrow())?.presence())?;
    wire.send_answer(&Answer::Bulk(own)).await?;
    // The check may take a while, so the node's role is looked at after it. A group without a shard
    // only asks whether this one still runs.
    let (peer, mates) = (&introduction.presence, &introduction.mates);
    if let Some(shard) = introduction.from
        && (introduction.to).is_some_and(|to| is_here(&shared.borrow(), to))
        && let Err(reason) = copies::admit(shared, shard, peer, mates).await
    {
        let text = format!("{COPY} {reason}");
        return wire.send_answer(&Answer::Error(text)).await;
    }
    let refusal = refusal(&shared.borrow(), &introduction);
    if let Some(text) = refusal {
        return wire.send_answer(&Answer::Error(text)).await;
    }
    wire.send_answer(&Answer::ok()).await?;
    match (introduction.purpose, introduction.to) {
        (Purpose::Polls, Some(to)) => peers::report::serve(shared, wire, to).await,
        (Purpose::Polls, None) => Err(io::ErrorKind::InvalidData.into()),
        (Purpose::Commands, to) => {
            start_session(shared, wire, to);
            Ok(())
        }
    }
}

fn refusal(core: &Core, introduction: &Introduction) -> Option<String> {
    if let Some(to) = introduction.to.filter(|to| !is_here(core, *to)) {
        // Any other node may be a member of that shard that has yet to catch up.
        return Some(match (introduction.purpose, core.group.phase()) {
            (Purpose::Polls, Phase::Leading) if !has_retired(core, to) => STRANGER.to_owned(),
            _ => ClusterError::OtherShard.to_string(),
        });
    }
    if introduction.needs_password && core.config.passwords.is_empty() {
        return Some(NO_PASSWORD.to_owned());
    }
    if introduction.purpose == Purpose::Polls || core.group.is_leading() {
        return None;
    }
    let leader = core.group.live_leader();
    let address = leader.map_or("", |(_, node)| &node.address);
    Some(format!("{NOT_LEADER} {address}"))
}

/// Whether that shard was removed. It is then not missing: the caller's map is outdated.
fn has_retired(core: &Core, to: Destination) -> bool {
    let map = core.group.keyspace().slots.as_ref();
    map.filter(|map| map.deployment == to.deployment)
        .and_then(|map| map.shards.get(to.shard))
        .is_some_and(|record| record.state == ShardState::Retired)
}

/// Whether this node belongs to that shard.
pub(crate) fn is_here(core: &Core, to: Destination) -> bool {
    let map = core.group.keyspace().slots.as_ref();
    map.is_some_and(|map| Destination::of(map) == to)
}

fn start_session(shared: &Shared, wire: Wire, to: Option<Destination>) {
    let core = &mut *shared.borrow_mut();
    let id = core.clients.sessions_mut().next_id();
    let user = Rc::new(User::unrestricted(core.execution.registry()));
    let stream = Rc::new(wire.stream);
    let mut session = Session::new(id, Rc::clone(&stream), user);
    session.name = b"shard-link".as_slice().into();
    session.no_evict = true;
    session.origin = Origin::Shard(Box::new(ShardLink {
        to: to.map(|to| (to.deployment, to.shard)),
        input_memory: Exemption::default(),
    }));
    core.clients.sessions_mut().add(session);
    let connection = Connection::with_input(Rc::clone(shared), id, stream, wire.input);
    tokio::task::spawn_local(connection);
}
