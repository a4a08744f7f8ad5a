//! The CLUSTER subcommands that describe the shards and their nodes, in the formats of Redis 8.
//!
//! A shard's leader is its master, all other members are its replicas, and the Raft term is the
//! configuration epoch.

use std::collections::BTreeSet;

use holdfast_config::EndpointType;
use holdfast_engine::error::ClusterError;
use holdfast_engine::slots::{LAST_SLOT, SlotMap, SlotRange};
use holdfast_engine::{Args, CommandError};
use holdfast_resp::Reply;

use super::slot_map;
use crate::client::session::Session;
use crate::node::cluster::probes;
use crate::node::core::Core;
use crate::shards;
use crate::shards::members::{Member, Members};
use crate::shards::{ownerless, peers};

pub(super) fn info(
    core: &mut Core,
    session: &mut Session,
    _: &mut Args<'_>,
) -> Result<(), CommandError> {
    let map = slot_map(core)?;
    let shards = Members::of_all(core, &session.stream, &map);
    let slots_count = usize::from(LAST_SLOT) + 1;
    let is_down = probes::lacks_quorum(core) || shards::is_fenced(core);
    // Clients stop using a cluster whose state is `fail`, so only this shard decides it.
    let state = if is_down { "fail" } else { "ok" };
    let has_failed = |range: &SlotRange| match range.owner == map.shard {
        true => is_down,
        false => {
            shards.get(&range.owner).is_none_or(|it| it.master.is_down)
                || peers::view(core, range.owner).is_some_and(|it| it.stranger.is_some())
        }
    };
    let owned = ownerless::owned_ranges(core, &map);
    let served = owned.iter().filter(|range| !has_failed(range));
    let served_count: usize = served.map(|it| usize::from(it.last - it.first) + 1).sum();
    let failed_count = slots_count - served_count;
    let owners: BTreeSet<_> = map.ranges().iter().map(|range| range.owner).collect();
    let term = core.group.raft().status().term;
    let text = format!(
        "cluster_state:{state}\r\ncluster_slots_assigned:{slots_count}\r\ncluster_slots_ok:{served_count}\r\n\
         cluster_slots_pfail:0\r\ncluster_slots_fail:{failed_count}\r\ncluster_known_nodes:{}\r\n\
         cluster_size:{}\r\ncluster_current_epoch:{}\r\ncluster_my_epoch:{term}\r\n\
         cluster_stats_messages_sent:0\r\ncluster_stats_messages_received:0\r\n\
         total_cluster_links_buffer_limit_exceeded:0\r\n",
        shards.values().flat_map(Members::iter).count(),
        owners.len(),
        shards.values().map(|it| it.term).fold(term, u64::max),
    );
    session.out.reply.verbatim(*b"txt", text.as_bytes());
    Ok(())
}

pub(super) fn slots(
    core: &mut Core,
    session: &mut Session,
    _: &mut Args<'_>,
) -> Result<(), CommandError> {
    let map = slot_map(core)?;
    let shards = Members::of_all(core, &session.stream, &map);
    session.out.reply.array_of(|reply| {
        let mut count = 0;
        for range in joined_ranges(&map) {
            let Some(members) = shards.get(&range.owner) else {
                continue;
            };
            // Clients send reads to the replicas that are listed.
            let replicas = || members.replicas.iter().filter(|member| !member.is_down);
            reply.array(3 + replicas().count());
            reply.integer(range.first.into());
            reply.integer(range.last.into());
            for member in std::iter::once(&members.master).chain(replicas()) {
                write_slots_node(reply, member, core.config.sharding.endpoint_type);
            }
            count += 1;
        }
        count
    });
    Ok(())
}

/// All ranges, with neighbours of one owner joined whatever their epochs.
fn joined_ranges(map: &SlotMap) -> Vec<SlotRange> {
    let runs = map.ranges().chunk_by(|one, next| one.owner == next.owner);
    let joined = |run: &[SlotRange]| {
        let last = run.last()?.last;
        run.first().map(|first| SlotRange { last, ..*first })
    };
    runs.filter_map(joined).collect()
}

fn write_slots_node(reply: &mut Reply, member: &Member, kind: EndpointType) {
    let (ip, hostname) = (&member.description.ip, &member.description.hostname);
    reply.array(4);
    reply.bulk_or_null(member.endpoint(kind).map(str::as_bytes));
    reply.integer(member.port.into());
    reply.bulk(member.name.as_bytes());
    reply.map_of(|reply| {
        let ip = if kind == EndpointType::Ip { "" } else { ip };
        let hostname = if kind == EndpointType::Hostname {
            ""
        } else {
            hostname
        };
        write_texts(reply, &[("ip", ip), ("hostname", hostname)])
    });
}

pub(super) fn shards(
    core: &mut Core,
    session: &mut Session,
    _: &mut Args<'_>,
) -> Result<(), CommandError> {
    let map = slot_map(core)?;
    let (shards, ranges) = (
        Members::of_all(core, &session.stream, &map),
        joined_ranges(&map),
    );
    let kind = core.config.sharding.endpoint_type;
    let reply = &mut session.out.reply;
    reply.array(shards.len());
    for (shard, members) in &shards {
        let own = || ranges.iter().filter(|range| range.owner == *shard);
        reply.map(2);
        reply.bulk(b"slots");
        reply.array(2 * own().count());
        for range in own() {
            reply.integer(range.first.into());
            reply.integer(range.last.into());
        }
        reply.bulk(b"nodes");
        reply.array(members.iter().count());
        reply.map_of(|reply| write_shards_node(reply, &members.master, "master", kind));
        for member in &members.replicas {
            reply.map_of(|reply| write_shards_node(reply, member, "replica", kind));
        }
    }
    Ok(())
}

/// Writes the fields of a node, and returns their number.
fn write_shards_node(reply: &mut Reply, member: &Member, role: &str, kind: EndpointType) -> usize {
    let description = &member.description;
    let mut count = write_texts(reply, &[("id", &member.name)]);
    for (name, port) in [
        ("port", description.port),
        ("tls-port", description.tls_port),
    ] {
        if port != 0 {
            reply.bulk(name.as_bytes());
            reply.integer(port.into());
            count += 1;
        }
    }
    count += write_texts(reply, &[("ip", &description.ip)]);
    reply.bulk(b"endpoint");
    reply.bulk(member.endpoint(kind).unwrap_or_default().as_bytes());
    count += 1 + write_texts(
        reply,
        &[("hostname", &description.hostname), ("role", role)],
    );
    reply.bulk(b"replication-offset");
    reply.integer(i64::try_from(description.offset).unwrap_or(i64::MAX));
    let health = if member.is_down { "fail" } else { "online" };
    count + 1 + write_texts(reply, &[("health", health)])
}

/// Writes the fields that are not empty, and returns their number.
fn write_texts(reply: &mut Reply, fields: &[(&str, &str)]) -> usize {
    let mut count = 0;
    for (name, value) in fields.iter().filter(|(_, value)| !value.is_empty()) {
        reply.bulk(name.as_bytes());
        reply.bulk(value.as_bytes());
        count += 1;
    }
    count
}

pub(super) fn nodes(
    core: &mut Core,
    session: &mut Session,
    _: &mut Args<'_>,
) -> Result<(), CommandError> {
    let map = slot_map(core)?;
    let (ranges, mut text) = (joined_ranges(&map), String::new());
    for (shard, members) in Members::of_all(core, &session.stream, &map) {
        text += &node_line(&members, &members.master);
        for range in ranges.iter().filter(|range| range.owner == shard) {
            text += &match (range.first, range.last) {
                (first, last) if first == last => format!(" {first}"),
                (first, last) => format!(" {first}-{last}"),
            };
        }
        text.push('\n');
        for member in &members.replicas {
            text += &node_line(&members, member);
            text.push('\n');
        }
    }
    session.out.reply.verbatim(*b"txt", text.as_bytes());
    Ok(())
}

pub(super) fn replicas(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let map = slot_map(core)?;
    let shards = Members::of_all(core, &session.stream, &map);
    let name = String::from_utf8_lossy(args.next()?);
    let has_node = |members: &&Members| members.iter().any(|member| member.name == name);
    let Some(members) = shards.values().find(has_node) else {
        return Err(ClusterError::UnknownNode(name.into()).into());
    };
    if members.master.name != name {
        return Err(ClusterError::NotMaster.into());
    }
    session.out.reply.array(members.replicas.len());
    for member in &members.replicas {
        let line = node_line(members, member);
        session.out.reply.bulk(line.as_bytes());
    }
    Ok(())
}

/// A line of CLUSTER NODES, up to the slots. Its ping and pong times are 0, because there is no
/// cluster bus.
fn node_line(members: &Members, member: &Member) -> String {
    let description = &member.description;
    let mut address = format!(
        "{}:{}@{}",
        description.ip, member.port, description.bus_port
    );
    if !description.hostname.is_empty() {
        address = format!("{address},{}", description.hostname);
    }
    let (role, master) = match member.name == members.master.name {
        true => ("master", "-"),
        false => ("slave", members.master.name.as_str()),
    };
    let myself = if member.is_myself { "myself," } else { "" };
    let (failed, link) = match member.is_down {
        true => (",fail", "disconnected"),
        false => ("", "connected"),
    };
    let is_unaddressed = member.port == 0 && !member.is_myself;
    let no_address = if is_unaddressed { ",noaddr" } else { "" };
    let (name, term) = (&member.name, members.term);
    format!("{name} {address} {myself}{role}{failed}{no_address} {master} 0 0 {term} {link}")
}

pub(super) fn my_id(
    core: &mut Core,
    session: &mut Session,
    _: &mut Args<'_>,
) -> Result<(), CommandError> {
    slot_map(core)?;
    let members = Members::new(core, &session.stream);
    let myself = members.iter().find(|member| member.is_myself);
    let name = myself.map(|member| member.name.as_bytes());
    session.out.reply.bulk_or_null(name);
    Ok(())
}

pub(super) fn my_shard_id(
    core: &mut Core,
    session: &mut Session,
    _: &mut Args<'_>,
) -> Result<(), CommandError> {
    let id = shards::shard_id(&*slot_map(core)?);
    session.out.reply.bulk(id.as_bytes());
    Ok(())
}

/// There is no cluster bus, so it has no links.
pub(super) fn links(
    core: &mut Core,
    session: &mut Session,
    _: &mut Args<'_>,
) -> Result<(), CommandError> {
    slot_map(core)?;
    session.out.reply.array(0);
    Ok(())
}
