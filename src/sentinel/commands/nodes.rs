//! The SENTINEL subcommands that describe nodes. The leader is the master, each other member is a
//! replica, and every member is also a Sentinel.

use holdfast_engine::{Args, CommandError};
use holdfast_net::Address;
use holdfast_resp::Reply;

use super::Asker;
use crate::node::cluster::{priority, topology};
use crate::node::core::Core;
use crate::sentinel;
use crate::sentinel::run_id;

/// The name-value pairs that describe a node.
type Fields = Vec<(&'static str, String)>;

pub(super) fn master_address(core: &Core, asker: Asker, name: &[u8], reply: &mut Reply) {
    // Clients take a null from a real Sentinel to mean that the name is unknown.
    let address = if asker.is_at_sentinel_port {
        sentinel::last_leader(core, asker.port_kind)
    } else {
        topology::leader_address(core, asker.port_kind)
    };
    match address.filter(|_| super::check_name(core, name).is_ok()) {
        Some(address) => {
            reply.array(2);
            reply.bulk(address.host.as_bytes());
            reply.bulk_display(address.port);
        }
        None => reply.null_array(),
    }
}

/// Describes the leader. Without a leader, describes the last known one.
pub(super) fn master(core: &Core, asker: Asker, reply: &mut Reply) {
    let status = core.group.raft().status();
    let flags = match sentinel::is_master_down(core) {
        false => "master",
        true => "master,s_down,o_down",
    };
    let address = sentinel::last_leader(core, asker.port_kind).unwrap_or_default();
    let name = sentinel::master_name(&core.config);
    let mut fields = node_fields(core, name, status.leader.unwrap_or(0), &address, flags);
    let replicas_count = topology::other_members(core, asker.port_kind).len();
    let sentinels_count = other_sentinels(core, asker).len();
    fields.extend(role_fields("master"));
    fields.extend([
        ("config-epoch", status.term.to_string()),
        ("num-slaves", replicas_count.to_string()),
        ("num-other-sentinels", sentinels_count.to_string()),
        ("quorum", (status.voters.len() / 2 + 1).to_string()),
        ("failover-timeout", "180000".to_owned()),
        ("parallel-syncs", "1".to_owned()),
    ]);
    write_fields(reply, &fields);
}

pub(super) fn replicas(core: &Core, asker: Asker, reply: &mut Reply) {
    let status = core.group.raft().status();
    let leader = topology::leader_address(core, asker.port_kind);
    let has_leader = leader.is_some();
    let leader = leader.unwrap_or_default();
    let mut nodes = topology::other_members(core, asker.port_kind);
    nodes.push((status.id, topology::own_address(core, asker.port_kind)));
    nodes.retain(|(id, _)| Some(*id) != status.leader);
    reply.array(nodes.len());
    for (id, address) in nodes {
        let is_down = core.cluster.probes.is_down(core, &status, id);
        let flags = if is_down {
            "slave,s_down,disconnected"
        } else {
            "slave"
        };
        let link_status = if has_leader && !is_down { "ok" } else { "err" };
        let name = format!("{}:{}", address.host, address.port);
        let offset = topology::replication_offset(core);
        let mut fields = node_fields(core, name, id, &address, flags);
        fields.extend(role_fields("slave"));
        fields.extend([
            ("master-link-down-time", "0".to_owned()),
            ("master-link-status", link_status.to_owned()),
            ("master-host", leader.host.clone()),
            ("master-port", leader.port.to_string()),
            ("slave-priority", priority::of(core, id).to_string()),
            ("slave-repl-offset", offset.to_string()),
            ("replica-announced", "1".to_owned()),
        ]);
        write_fields(reply, &fields);
    }
}

pub(super) fn sentinels(core: &Core, asker: Asker, reply: &mut Reply) {
    let status = core.group.raft().status();
    let mut others = other_sentinels(core, asker);
    if asker.is_at_sentinel_port {
        others.extend(sentinel::unheard_sentinels(core, asker.port_kind));
    }
    reply.array(others.len());
    for (id, address) in others {
        let flags = if core.cluster.probes.is_down(core, &status, id) {
            "sentinel,s_down,disconnected"
        } else {
            "sentinel"
        };
        let mut fields = node_fields(core, run_id(id), id, &address, flags);
        fields.extend([
            ("last-hello-message", "0".to_owned()),
            ("voted-leader", "?".to_owned()),
            ("voted-leader-epoch", "0".to_owned()),
            ("master-name", sentinel::master_name(&core.config)),
        ]);
        write_fields(reply, &fields);
    }
}

/// The other nodes, each at the kind of port that the client has asked this node on.
pub(super) fn other_sentinels(core: &Core, asker: Asker) -> Vec<(u64, Address)> {
    if asker.is_at_sentinel_port {
        sentinel::other_sentinels(core, asker.port_kind)
    } else {
        topology::other_members(core, asker.port_kind)
    }
}

pub(super) fn check_quorum(
    core: &Core,
    asker: Asker,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    topology::leader_address(core, asker.port_kind).ok_or(CommandError::NoQuorum)?;
    let status = core.group.raft().status();
    let is_up = |id: &&u64| !core.cluster.probes.is_down(core, &status, **id);
    // A leader without a quorum stops serving, but its remaining followers may still hear it.
    let is_minority = status.voters.iter().filter(is_up).count() <= status.voters.len() / 2;
    if is_minority && !core.group.is_leading() {
        return Err(CommandError::NoQuorum);
    }
    let members = status.voters.iter().chain(&status.learners);
    reply.simple(format!(
        "OK {} usable Sentinels. Quorum and failover authorization can be reached",
        members.filter(is_up).count()
    ));
    Ok(())
}

pub(super) fn is_master_down(
    core: &Core,
    asker: Asker,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let host = String::from_utf8_lossy(args.next()?).into_owned();
    let port = u16::try_from(args.next_i64()?).unwrap_or(0);
    let asked = Some(Address { host, port });
    let is_leader = topology::leader_address(core, asker.port_kind) == asked;
    let was_leader = sentinel::last_leader(core, asker.port_kind) == asked;
    reply.array(3);
    reply.integer(i64::from(was_leader && !is_leader));
    reply.bulk(b"*");
    reply.integer(0);
    Ok(())
}

fn node_fields(core: &Core, name: String, id: u64, address: &Address, flags: &str) -> Fields {
    let down_after = core.group.raft().leader_timeout();
    vec![
        ("name", name),
        ("ip", address.host.clone()),
        ("port", address.port.to_string()),
        ("runid", run_id(id)),
        ("flags", flags.to_owned()),
        ("link-pending-commands", "0".to_owned()),
        ("link-refcount", "1".to_owned()),
        ("last-ping-sent", "0".to_owned()),
        ("last-ok-ping-reply", "0".to_owned()),
        ("last-ping-reply", "0".to_owned()),
        (
            "down-after-milliseconds",
            down_after.as_millis().to_string(),
        ),
    ]
}

fn role_fields(role: &str) -> [(&'static str, String); 3] {
    [
        ("info-refresh", "0".to_owned()),
        ("role-reported", role.to_owned()),
        ("role-reported-time", "0".to_owned()),
    ]
}

fn write_fields(reply: &mut Reply, fields: &Fields) {
    reply.map(fields.len());
    for (name, value) in fields {
        reply.bulk(name.as_bytes());
        reply.bulk(value.as_bytes());
    }
}
