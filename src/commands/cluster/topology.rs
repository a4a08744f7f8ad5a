//! The CLUSTER subcommands that describe the shard and its nodes, in the formats of Redis 8.
//!
//! The leader is the master, all other members are its replicas, and the Raft term is the
//! configuration epoch.

use holdfast_config::EndpointType;
use holdfast_engine::error::ClusterError;
use holdfast_engine::slots::{LAST_SLOT, SlotMap};
use holdfast_engine::{Args, CommandError};
use holdfast_resp::Reply;

use super::slot_map;
use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::sharding::members::{Member, Members};
use crate::node::{probes, sharding};

pub(super) fn info(
    core: &mut Core,
    session: &mut Session,
    _: &mut Args<'_>,
) -> Result<(), CommandError> {
    slot_map(core)?;
    let members = Members::new(core, &session.stream);
    let slots_count = u32::from(LAST_SLOT) + 1;
    let (state, failed_count) = match probes::lacks_quorum(core) {
        true => ("fail", slots_count),
        false => ("ok", 0),
    };
    let term = core.shard.raft().status().term;
    let text = format!(
        "cluster_state:{state}\r\ncluster_slots_assigned:{slots_count}\r\ncluster_slots_ok:{}\r\n\
         cluster_slots_pfail:0\r\ncluster_slots_fail:{failed_count}\r\ncluster_known_nodes:{}\r\n\
         cluster_size:1\r\ncluster_current_epoch:{term}\r\ncluster_my_epoch:{term}\r\n\
         cluster_stats_messages_sent:0\r\ncluster_stats_messages_received:0\r\n\
         total_cluster_links_buffer_limit_exceeded:0\r\n",
        slots_count - failed_count,
        members.iter().count(),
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
    let members = Members::new(core, &session.stream);
    // Clients send reads to the replicas that are listed.
    let replicas = || members.replicas.iter().filter(|member| !member.is_down);
    let reply = &mut session.out.reply;
    reply.array(map.own_ranges().count());
    for range in map.own_ranges() {
        reply.array(3 + replicas().count());
        reply.integer(range.first.into());
        reply.integer(range.last.into());
        for member in std::iter::once(&members.master).chain(replicas()) {
            write_slots_node(reply, member, core.config.sharding.endpoint_type);
        }
    }
    Ok(())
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
    let members = Members::new(core, &session.stream);
    let kind = core.config.sharding.endpoint_type;
    let reply = &mut session.out.reply;
    reply.array(1);
    reply.map(2);
    reply.bulk(b"slots");
    reply.array(2 * map.own_ranges().count());
    for range in map.own_ranges() {
        reply.integer(range.first.into());
        reply.integer(range.last.into());
    }
    reply.bulk(b"nodes");
    reply.array(members.iter().count());
    reply.map_of(|reply| write_shards_node(reply, &members.master, "master", kind));
    for member in &members.replicas {
        reply.map_of(|reply| write_shards_node(reply, member, "replica", kind));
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
    let members = Members::new(core, &session.stream);
    let line = |member| node_line(core, &map, &members, member) + "\n";
    let text: String = members.iter().map(line).collect();
    session.out.reply.verbatim(*b"txt", text.as_bytes());
    Ok(())
}

pub(super) fn replicas(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let map = slot_map(core)?;
    let members = Members::new(core, &session.stream);
    let name = String::from_utf8_lossy(args.next()?);
    if members.replicas.iter().any(|member| member.name == name) {
        return Err(ClusterError::NotMaster.into());
    } else if members.master.name != name {
        return Err(ClusterError::UnknownNode(name.into()).into());
    }
    session.out.reply.array(members.replicas.len());
    for member in &members.replicas {
        let line = node_line(core, &map, &members, member);
        session.out.reply.bulk(line.as_bytes());
    }
    Ok(())
}

/// A line of CLUSTER NODES. Its ping and pong times are 0, because there is no cluster bus.
fn node_line(core: &Core, map: &SlotMap, members: &Members, member: &Member) -> String {
    let description = &member.description;
    let mut address = format!(
        "{}:{}@{}",
        description.ip, member.port, description.bus_port
    );
    if !description.hostname.is_empty() {
        address = format!("{address},{}", description.hostname);
    }
    let (role, master, slots) = if member.name == members.master.name {
        let ranges = map
            .own_ranges()
            .map(|range| format!(" {}-{}", range.first, range.last));
        ("master", "-", ranges.collect())
    } else {
        ("slave", members.master.name.as_str(), String::new())
    };
    let myself = if member.is_myself { "myself," } else { "" };
    let (failed, link) = match member.is_down {
        true => (",fail", "disconnected"),
        false => ("", "connected"),
    };
    let (name, term) = (&member.name, core.shard.raft().status().term);
    format!("{name} {address} {myself}{role}{failed} {master} 0 0 {term} {link}{slots}")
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
    let id = sharding::shard_id(&*slot_map(core)?);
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
