//! The SENTINEL command, with which Sentinel-aware clients find the leader. Every node acts as a
//! Sentinel, on its data ports and on its Sentinel ports. `nodes` describes the cluster, and
//! `endpoint` has the other commands of the Sentinel ports.

pub(crate) mod endpoint;
mod info;
mod nodes;
mod subscriptions;

use holdfast_engine::command::Arity::{self, AtLeast, Exactly};
use holdfast_engine::command::{Argument, Command, Databases, Flags, Group};
use holdfast_engine::{Args, CommandError, pattern};
use holdfast_net::Port;
use holdfast_resp::Reply;
use tracing::warn;

use crate::client::session::Session;
use crate::node::cluster::topology;
use crate::node::core::Core;
use crate::node::handlers::ServerHandler;
use crate::node::handlers::{ANYTIME, no_subcommand, write_help_to};
use crate::raft_group::leadership::{self, TransferRequest};
use crate::raft_group::peer_options::healthy_voters;
use crate::sentinel;
use crate::sentinel::events;

/// The commands of this module.
pub(crate) const COMMANDS: &[Command<ServerHandler>] = &[SENTINEL];

const SENTINEL: Command<ServerHandler> =
    Command::<ServerHandler>::new("sentinel", Group::Sentinel, no_subcommand)
        .arity(AtLeast(2))
        .subcommands(&[
            command("get-master-addr-by-name", Exactly(3)).doc(
                "2.8.4",
                "O(1)",
                "Returns the address of the leader.",
                NAME,
            ),
            command("masters", Exactly(2)).doc(
                "2.8.4",
                "O(1)",
                "Describes the leader, as the only master.",
                &[],
            ),
            command("master", Exactly(3)).doc("2.8.4", "O(1)", "Describes the leader.", NAME),
            command("replicas", Exactly(3)).doc(
                "5.0.0",
                "O(N) in the nodes",
                "Describes the followers.",
                NAME,
            ),
            command("slaves", Exactly(3)).doc(
                "2.8.0",
                "O(N) in the nodes",
                "Describes the followers.",
                NAME,
            ),
            command("sentinels", Exactly(3)).doc(
                "2.8.4",
                "O(N) in the nodes",
                "Describes the other nodes, each of which acts as a Sentinel.",
                NAME,
            ),
            command("ckquorum", Exactly(3)).doc(
                "2.8.4",
                "O(N) in the nodes",
                "Checks whether the cluster has a quorum.",
                NAME,
            ),
            command("myid", Exactly(2)).doc("6.2.0", "O(1)", "Returns the id of this node.", &[]),
            command("is-master-down-by-addr", AtLeast(4)).doc(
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
            // The follower has checked the user, and a client of a Sentinel port has none.
            audited("failover", Exactly(3))
                .flags(Flags::PREFERS_LEADER.with(Flags::SENT_BY_FOLLOWER))
                .flags(Flags::ACTS_OUTSIDE_LOG)
                .doc(
                    "2.8.4",
                    "O(N) in the nodes",
                    "Starts a leadership transfer.",
                    NAME,
                ),
            command("reset", Exactly(3)).doc(
                "2.8.4",
                "O(1)",
                "Counts the masters that match a pattern. There is no discovered state to reset.",
                &[Argument::string("pattern")],
            ),
            command("set", AtLeast(5)).doc(
                "2.8.4",
                "O(N) in the options",
                "Accepts and ignores Sentinel's failover settings.",
                &[
                    Argument::string("master-name"),
                    Argument::block(
                        "data",
                        &[Argument::string("option"), Argument::string("value")],
                    )
                    .multiple(),
                ],
            ),
            command("monitor", Exactly(6)).doc(
                "2.8.4",
                "O(1)",
                "Fails: a node monitors only its own cluster.",
                &[
                    Argument::string("name"),
                    Argument::string("ip"),
                    Argument::integer("port"),
                    Argument::integer("quorum"),
                ],
            ),
            command("remove", Exactly(3)).doc(
                "2.8.4",
                "O(1)",
                "Fails: a node always monitors its own cluster.",
                NAME,
            ),
            command("flushconfig", Exactly(2)).doc(
                "2.8.4",
                "O(1)",
                "Does nothing: the membership is always on disk.",
                &[],
            ),
            command("pending-scripts", Exactly(2)).doc(
                "2.8.4",
                "O(1)",
                "Returns an empty list: there are no notification scripts.",
                &[],
            ),
            command("help", Exactly(2)).doc("6.2.0", "O(1)", "Lists the subcommands.", &[]),
        ])
        .databases(Databases::None)
        .doc(
            "2.8.4",
            "Depends on the subcommand",
            "Lets Sentinel-aware clients find the leader.",
            &[],
        );

const NAME: &[Argument] = &[Argument::string("master-name")];

/// The options of SENTINEL SET that tune a real Sentinel's failover. Raft has its own settings.
const IGNORED_OPTIONS: [&str; 7] = [
    "down-after-milliseconds",
    "failover-timeout",
    "parallel-syncs",
    "quorum",
    "master-reboot-down-after-period",
    "auth-pass",
    "auth-user",
];

const HELP: &[&str] = &[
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
    "FAILOVER <name>",
    "    Starts a leadership transfer.",
    "MYID",
    "    Returns the id of this node.",
    "IS-MASTER-DOWN-BY-ADDR <ip> <port> <epoch> <runid>",
    "    Checks whether the address is that of a former leader.",
    "RESET <pattern>, SET <name> <option> <value> ..., FLUSHCONFIG, PENDING-SCRIPTS",
    "    Accepted for scripts that manage Sentinels. They change nothing.",
];

const fn command(name: &'static str, arity: Arity) -> Command<ServerHandler> {
    audited(name, arity).flags(Flags::UNAUDITED)
}

const fn audited(name: &'static str, arity: Arity) -> Command<ServerHandler> {
    Command::<ServerHandler>::new(name, Group::Sentinel, at_data_port)
        .arity(arity)
        .flags(ANYTIME.with(Flags::ADMIN))
}

/// What a reply depends on besides the cluster.
#[derive(Clone, Copy, Debug)]
struct Asker {
    /// Which ports of the nodes the client is told.
    port_kind: Port,
    is_at_sentinel_port: bool,
}

fn at_data_port(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let asker = Asker {
        port_kind: topology::port_kind(&core.config, session),
        is_at_sentinel_port: false,
    };
    answer(core, asker, args.all(), &mut session.out.reply)
}

/// Runs a SENTINEL line whose subcommand and arity have been checked.
fn answer(
    core: &mut Core,
    asker: Asker,
    line: &[&[u8]],
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let args = &mut Args::new(line, 1);
    match args.next()?.to_ascii_lowercase().as_slice() {
        b"get-master-addr-by-name" => nodes::master_address(core, asker, args.next()?, reply),
        b"masters" => {
            reply.array(1);
            nodes::master(core, asker, reply);
        }
        b"is-master-down-by-addr" => nodes::is_master_down(core, asker, args, reply)?,
        b"myid" => reply.bulk(sentinel::run_id(core.group.raft().id()).as_bytes()),
        b"reset" => reply.integer(i64::from(reset(core, args.next()?))),
        b"monitor" if check_name(core, args.next()?).is_ok() => {
            return Err(CommandError::DuplicateMaster);
        }
        b"monitor" => return Err(CommandError::FixedMaster),
        b"flushconfig" => reply.ok(),
        b"pending-scripts" => reply.array(0),
        b"help" => write_help_to(reply, "SENTINEL", HELP),
        subcommand => {
            check_name(core, args.next()?)?;
            match subcommand {
                b"master" => nodes::master(core, asker, reply),
                b"replicas" | b"slaves" => nodes::replicas(core, asker, reply),
                b"sentinels" => nodes::sentinels(core, asker, reply),
                b"ckquorum" => nodes::check_quorum(core, asker, reply)?,
                b"failover" => failover(core, reply)?,
                b"set" => set(args, reply)?,
                b"remove" => return Err(CommandError::FixedMaster),
                _ => return Err(CommandError::Syntax),
            }
        }
    }
    Ok(())
}

fn check_name(core: &Core, name: &[u8]) -> Result<(), CommandError> {
    if name == sentinel::master_name(&core.config).as_bytes() {
        Ok(())
    } else {
        Err(CommandError::NoSuchMaster)
    }
}

/// Starts a leadership transfer. A follower gets here only if it knows no leader.
fn failover(core: &mut Core, reply: &mut Reply) -> Result<(), CommandError> {
    if core.group.leadership().is_transferring() {
        return Err(CommandError::SentinelFailoverInProgress);
    }
    let raft = core.group.raft();
    let has_successor = healthy_voters(raft, &raft.status()).next().is_some();
    if !core.group.is_leading() || !has_successor {
        return Err(CommandError::NoGoodReplica);
    }
    leadership::request_transfer(&mut core.group, TransferRequest::default());
    reply.ok();
    Ok(())
}

/// Returns whether the pattern matches the master's name.
fn reset(core: &mut Core, pattern: &[u8]) -> bool {
    let is_match = pattern::matches(pattern, sentinel::master_name(&core.config).as_bytes());
    if is_match {
        events::announce_master(core, "+reset-master", "");
    }
    is_match
}

fn set(args: &mut Args<'_>, reply: &mut Reply) -> Result<(), CommandError> {
    let mut options = Vec::new();
    for pair in args.take_rest().chunks(2) {
        let name = pair.first().copied().unwrap_or_default();
        let mut known = IGNORED_OPTIONS.into_iter();
        match known.find(|option| name.eq_ignore_ascii_case(option.as_bytes())) {
            Some(option) if pair.len() == 2 => options.push(option),
            _ => {
                return Err(CommandError::SentinelOption(
                    String::from_utf8_lossy(name).into(),
                ));
            }
        }
    }
    options.sort_unstable();
    options.dedup();
    warn!(
        ?options,
        "SENTINEL SET has no effect: Raft decides when to fail over"
    );
    reply.ok();
    Ok(())
}
