//! Polls one other shard, on one connection. It stays with the leader, which knows best which
//! members are down.

use std::io;
use std::time::Duration;

use holdfast_engine::slots::SlotRange;
use tracing::{debug, error, info, warn};

use super::report::Report;
use crate::node::core::{Core, Shared};
use crate::platform::clock;
use crate::shards::link::copies::has_directory;
use crate::shards::link::wire::{Destination, Greeting, Introduction, Purpose, Wire};
use crate::shards::link::{Answer, COPY, STRANGER};
use crate::shards::{members, strangers};

/// One in this many polls also asks for the nodes.
const NODES_EVERY: usize = 5;
/// How long a node may take to answer, at the default election timeout.
const SILENCE_MAX: Duration = Duration::from_secs(1);
/// A shard counts as down after its leader has not answered for this long.
const DOWN_AFTER: Duration = Duration::from_secs(3);

/// Polls a shard until the task is aborted.
pub(super) async fn run(shared: Shared, to: Destination) {
    let mut heard_at = clock::now();
    // The addresses that have not led since the last round.
    let (mut tried, mut failure) = (Vec::new(), String::new());
    loop {
        let addresses = members::addresses(&shared.borrow(), to.shard);
        if addresses.iter().all(|address| tried.contains(address)) {
            tried.clear();
        }
        if let Some(address) = addresses.into_iter().find(|it| !tried.contains(it)) {
            let mut on_leader = || {
                heard_at = clock::now();
                tried.clear();
            };
            if let Err(error) = poll_node(&shared, to, &address, &mut on_leader).await {
                debug!(shard = to.shard, address, %error, "cannot poll another shard");
                failure = format!("{address}: {error}");
            }
            tried.push(address);
        }
        let limit = shared.borrow().group.raft().scale_timeout(DOWN_AFTER);
        if clock::elapsed(heard_at) >= limit {
            set_down(&mut shared.borrow_mut(), to.shard, &failure);
        }
        tokio::time::sleep(super::POLL_PERIOD).await;
    }
}

/// Polls a node for as long as it leads, but at least once.
async fn poll_node(
    shared: &Shared,
    to: Destination,
    address: &str,
    on_leader: &mut impl FnMut(),
) -> io::Result<()> {
    let introduction = Introduction::new(&shared.borrow(), Purpose::Polls, Some(to))?;
    let limit = shared.borrow().group.raft().scale_timeout(SILENCE_MAX);
    let opened = Wire::open(shared, address, introduction, limit).await;
    note_greeting(&mut shared.borrow_mut(), to.shard, address, &opened);
    let (mut wire, greeting) = opened?;
    if let Answer::Error(text) = greeting.answer {
        return Err(io::Error::other(text));
    }
    for count in (0..NODES_EVERY).cycle() {
        let poll = Answer::Integer((count == 0).into());
        wire.send_answer(&poll).await?;
        let answer = wire.receive().await?;
        let report: Report = serde_json::from_slice(answer.bytes().unwrap_or_default())?;
        let is_leader = report.leader == Some(report.node);
        take_report(&mut shared.borrow_mut(), to, report);
        if !is_leader {
            break;
        }
        on_leader();
        tokio::time::sleep(super::POLL_PERIOD).await;
    }
    Ok(())
}

/// Records whether the shard is at this address. A closed port says nothing.
fn note_greeting(
    core: &mut Core,
    shard: u32,
    address: &str,
    opened: &io::Result<(Wire, Greeting)>,
) {
    let is_foreign = match opened {
        // It has another secret.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => true,
        Err(_) => return,
        Ok((_, Greeting { presence, answer })) => match answer {
            Answer::Error(text) if text == STRANGER => {
                set_stranger(core, shard, address);
                true
            }
            // A member that still loads does not know its shard.
            Answer::Error(text) => {
                let map = core.group.keyspace().slots.as_ref();
                let known = map.and_then(|it| it.shards.get(shard));
                text.starts_with(COPY) || known.is_some_and(|it| !has_directory(it, presence))
            }
            _ => false,
        },
    };
    let foreign = &mut core
        .features
        .shards
        .peers
        .views
        .entry(shard)
        .or_default()
        .foreign;
    foreign.remove(address);
    foreign.extend(is_foreign.then(|| address.to_owned()));
}

fn take_report(core: &mut Core, to: Destination, report: Report) {
    if report.leader == Some(report.node) && report.map == super::map_digest(core) {
        strangers::note_comparison(core, to.shard);
    }
    let view = core
        .features
        .shards
        .peers
        .views
        .entry(to.shard)
        .or_default();
    (view.stranger, view.is_stranger_logged) = (None, false);
    if !report.nodes.is_empty() {
        view.nodes = report.nodes;
    }
    if report.leader == Some(report.node) {
        // A recovered shard may be back at a map that has been exchanged before.
        if view.map != Some(report.map) {
            view.exchanged = None;
        }
        let ownerless = report.ownerless.iter();
        view.ownerless = ownerless.filter_map(|it| SlotRange::parse(it)).collect();
        (view.term, view.map) = (report.term, Some(report.map));
        view.foreign.clear();
        view.written_ms = Some(report.written_ms);
        view.definitions = Some(report.definitions);
        if std::mem::take(&mut view.is_down) {
            info!(shard = to.shard, "another shard is reachable again");
        }
    }
    if report.leader.is_some() && report.leader != view.leader {
        view.leader = report.leader;
        core.features.shards.links.close(to);
    }
}

fn set_stranger(core: &mut Core, shard: u32, address: &str) {
    let view = core.features.shards.peers.views.entry(shard).or_default();
    view.stranger = Some(address.to_owned());
    // A follower may have yet to apply the removal of that shard.
    if core.group.is_leading() && !view.is_stranger_logged {
        view.is_stranger_logged = true;
        error!("ALARM: {}", strangers::describe(shard, address));
    }
}

fn set_down(core: &mut Core, shard: u32, last_failure: &str) {
    let view = core.features.shards.peers.views.entry(shard).or_default();
    if !std::mem::replace(&mut view.is_down, true) {
        warn!(
            shard,
            ?last_failure,
            "another shard has no reachable leader"
        );
    }
}
