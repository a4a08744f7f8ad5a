//! The SENTINEL command, with which Sentinel-aware clients find the leader. Every node acts as a
//! Sentinel and reports the leader that it knows.

use holdfast_engine::command::Arity::{self, AtLeast, Exactly};
use holdfast_engine::command::{Argument, Command, Flags, Group};
use holdfast_engine::{Args, CommandError};
use holdfast_net::{Address, Port};

use super::{ANYTIME, ServerHandler, no_subcommand, write_help};
use crate::client::session::Session;
use crate::node::clients::sentinel;
use crate::node::core::Core;
use crate::node::topology;
use crate::shard::cluster::is_responsive;

/// The commands of this module.
pub const COMMANDS: &[Command<ServerHandler>] = &[SENTINEL];

const SENTINEL: Command<ServerHandler> =
    Command::<ServerHandler>::new("sentinel", Group::Sentinel, no_subcommand)
        .arity(AtLeast(2))
        .subcommands(&[
            command("get-master-addr-by-name", address, Exactly(3)).doc(
                "2.8.4",
                "O(1)",
                "Returns the address of the leader.",
                NAME,
            ),
            command("masters", masters, Exactly(2)).doc(
                "2.8.4",
                "O(1)",
                "Describes the leader, as the only master.",
                &[],
            ),
            command("master", master, Exactly(3)).doc(
                "2.8.4",
                "O(1)",
                "Describes the leader.",
                NAME,
            ),
            command("replicas", replicas, Exactly(3)).doc(
                "5.0.0",
                "O(N) in the nodes",
                "Describes the followers.",
                NAME,
            ),
            command("slaves", replicas, Exactly(3)).doc(
                "2.8.0",
                "O(N) in the nodes",
                "Describes the followers.",
                NAME,
            ),
            command("sentinels", sentinels, Exactly(3)).doc(
                "2.8.4",
                "O(N) in the nodes",
                "Describes the other nodes, each of which acts as a Sentinel.",
                NAME,
            ),
            command("ckquorum", check_quorum, Exactly(3)).doc(
                "2.8.4",
                "O(N) in the nodes",
                "Checks whether the cluster has a quorum.",
                NAME,
            ),
            command("myid", my_id, Exactly(2)).doc(
                "6.2.0",
                "O(1)",
                "Returns the id of this node.",
                &[],
            ),
            command("is-master-down-by-addr", is_down, AtLeast(4)).doc(
                "2.8.4",
                "O(1)",
                "Checks whether the address is that of a former leader.",
                &[
                    Argument::string("ip"),
                    Argument::integer("port"),
                    Argument::integer("current-epoch"),
                    Argument::string("runid"),
                ],
            ),
            command("help", help, Exactly(2)).doc("6.2.0", "O(1)", "Lists the subcommands.", &[]),
        ])
        .doc(
            "2.8.4",
            "Depends on the subcommand",
            "Lets Sentinel-aware clients find the leader.",
            &[],
        );

const NAME: &[Argument] = &[Argument::string("master-name")];

const fn command(name: &'static str, run: ServerHandler, arity: Arity) -> Command<ServerHandler> {
    Command::new(name, Group::Sentinel, run)
        .arity(arity)
        .flags(ANYTIME.with(Flags::ADMIN))
}

/// The name-value pairs that describe a node.
type Fields = Vec<(&'static str, String)>;

fn write_fields(session: &mut Session, fields: &Fields) {
    let reply = &mut session.out.reply;
    reply.map(fields.len());
    for (name, value) in fields {
        reply.bulk(name.as_bytes());
        reply.bulk(value.as_bytes());
    }
}

fn node_fields(core: &Core, name: String, id: String, address: &Address, flags: &str) -> Fields {
    vec![
        ("name", name),
        ("ip", address.host.clone()),
        ("port", address.port.to_string()),
        ("runid", id),
        ("flags", flags.to_owned()),
        ("link-pending-commands", "0".to_owned()),
        ("link-refcount", "1".to_owned()),
        ("last-ping-sent", "0".to_owned()),
        ("last-ok-ping-reply", "0".to_owned()),
        ("last-ping-reply", "0".to_owned()),
        (
            "down-after-milliseconds",
            core.shard.raft().leader_timeout().as_millis().to_string(),
        ),
    ]
}

/// Formats a node id like a Redis run id: 40 hexadecimal digits.
fn id_of(node: u64) -> String {
    format!("{node:040x}")
}

fn check_name(core: &Core, args: &mut Args<'_>) -> Result<(), CommandError> {
    if args.next()? == sentinel::master_name(&core.config).as_bytes() {
        Ok(())
    } else {
        Err(CommandError::NoSuchMaster)
    }
}

fn address(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let is_known = check_name(core, args).is_ok();
    let port_kind = topology::port_kind(&core.config, session);
    let address = topology::leader_address(core, port_kind).filter(|_| is_known);
    let reply = &mut session.out.reply;
    match address {
        Some(address) => {
            reply.array(2);
            reply.bulk(address.host.as_bytes());
            reply.bulk_display(address.port);
        }
        None => reply.null_array(),
    }
    Ok(())
}

/// Describes the leader. Without a leader, describes the last known one, flagged as down.
fn master_fields(core: &Core, port_kind: Port) -> Fields {
    let raft = core.shard.raft();
    let status = raft.status();
    let known = topology::leader_address(core, port_kind);
    let flags = if known.is_some() {
        "master"
    } else {
        "master,s_down,o_down"
    };
    let address = known
        .or_else(|| {
            core.process
                .topology()
                .announced_leader
                .get(&port_kind)
                .cloned()
        })
        .unwrap_or_default();
    let leader = status.leader.unwrap_or(0);
    let others = topology::other_members(core, port_kind).len();
    let quorum = (status.voters.len() / 2 + 1).to_string();
    let mut fields = node_fields(
        core,
        sentinel::master_name(&core.config),
        id_of(leader),
        &address,
        flags,
    );
    fields.extend([
        ("role-reported", "master".to_owned()),
        ("config-epoch", status.term.to_string()),
        ("num-slaves", others.to_string()),
        ("num-other-sentinels", others.to_string()),
        ("quorum", quorum),
        ("failover-timeout", "180000".to_owned()),
        ("parallel-syncs", "1".to_owned()),
    ]);
    fields
}

fn masters(core: &mut Core, session: &mut Session, _: &mut Args<'_>) -> Result<(), CommandError> {
    let fields = master_fields(core, topology::port_kind(&core.config, session));
    session.out.reply.array(1);
    write_fields(session, &fields);
    Ok(())
}

fn master(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    check_name(core, args)?;
    let fields = master_fields(core, topology::port_kind(&core.config, session));
    write_fields(session, &fields);
    Ok(())
}

fn replicas(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    check_name(core, args)?;
    let status = core.shard.raft().status();
    let port_kind = topology::port_kind(&core.config, session);
    let leader = topology::leader_address(core, port_kind).unwrap_or_default();
    let mut nodes = topology::other_members(core, port_kind);
    nodes.push((status.id, topology::own_address(core, port_kind)));
    nodes.retain(|(id, _)| Some(*id) != status.leader);
    session.out.reply.array(nodes.len());
    for (id, address) in nodes {
        let peer = status.peers.iter().find(|peer| peer.id == id);
        let is_down = peer.is_some_and(|peer| !is_responsive(core.shard.raft(), peer));
        let flags = if is_down {
            "slave,s_down,disconnected"
        } else {
            "slave"
        };
        let name = format!("{}:{}", address.host, address.port);
        let mut fields = node_fields(core, name, id_of(id), &address, flags);
        fields.extend([
            ("role-reported", "slave".to_owned()),
            ("master-link-down-time", "0".to_owned()),
            (
                "master-link-status",
                if is_down { "err" } else { "ok" }.to_owned(),
            ),
            ("master-host", leader.host.clone()),
            ("master-port", leader.port.to_string()),
            ("slave-priority", "100".to_owned()),
            (
                "slave-repl-offset",
                topology::replication_offset(core).to_string(),
            ),
        ]);
        write_fields(session, &fields);
    }
    Ok(())
}

fn sentinels(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    check_name(core, args)?;
    let others = topology::other_members(core, topology::port_kind(&core.config, session));
    let name = sentinel::master_name(&core.config);
    session.out.reply.array(others.len());
    for (id, address) in others {
        let mut fields = node_fields(core, id_of(id), id_of(id), &address, "sentinel");
        fields.extend([
            ("last-hello-message", "0".to_owned()),
            ("voted-leader", "?".to_owned()),
            ("voted-leader-epoch", "0".to_owned()),
            ("master-name", name.clone()),
        ]);
        write_fields(session, &fields);
    }
    Ok(())
}

fn check_quorum(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    check_name(core, args)?;
    let port_kind = topology::port_kind(&core.config, session);
    if topology::leader_address(core, port_kind).is_none() {
        return Err(CommandError::NoQuorum);
    }
    // Only the leader knows which peers are unreachable.
    let peers = core.shard.raft().status().peers;
    let silent_count = peers
        .iter()
        .filter(|peer| !is_responsive(core.shard.raft(), peer))
        .count();
    let nodes = (topology::other_members(core, port_kind).len() + 1).saturating_sub(silent_count);
    session.out.reply.simple(format!(
        "OK {nodes} usable Sentinels. Quorum and failover authorization can be reached"
    ));
    Ok(())
}

fn my_id(core: &mut Core, session: &mut Session, _: &mut Args<'_>) -> Result<(), CommandError> {
    let id = id_of(core.shard.raft().id());
    session.out.reply.bulk(id.as_bytes());
    Ok(())
}

fn is_down(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let host = String::from_utf8_lossy(args.next()?).into_owned();
    let port = u16::try_from(args.next_i64()?).unwrap_or(0);
    let asked = Address { host, port };
    let port_kind = topology::port_kind(&core.config, session);
    let is_leader = topology::leader_address(core, port_kind).as_ref() == Some(&asked);
    let was_leader = core.process.topology().announced_leader.get(&port_kind) == Some(&asked);
    let reply = &mut session.out.reply;
    reply.array(3);
    reply.integer(i64::from(was_leader && !is_leader));
    reply.bulk(b"*");
    reply.integer(0);
    Ok(())
}

fn help(_core: &mut Core, session: &mut Session, _: &mut Args<'_>) -> Result<(), CommandError> {
    let lines = [
        "GET-MASTER-ADDR-BY-NAME <name>",
        "    Returns the address of the leader.",
        "MASTERS, MASTER <name>",
        "    Describe the leader.",
        "REPLICAS <name>, SLAVES <name>",
        "    Describe the followers.",
        "SENTINELS <name>",
        "    Describes the other nodes, each of which acts as a Sentinel.",
        "CKQUORUM <name>",
        "    Checks whether the cluster has a quorum.",
        "MYID",
        "    Returns the id of this node.",
        "IS-MASTER-DOWN-BY-ADDR <ip> <port> <epoch> <runid>",
        "    Checks whether the address is that of a former leader.",
    ];
    write_help(session, "SENTINEL", &lines);
    Ok(())
}
