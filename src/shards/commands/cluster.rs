//! CLUSTER, CLUSTERSCAN and ASKING. With cluster mode off, they reply as Redis does then.
//!
//! - here: the table, FAILOVER, and the subcommands that do not apply
//! - `topology`: INFO, SLOTS, SHARDS, NODES and the ids
//! - `keys`: the keys in each slot
//! - `migration`: the commands of Redis and Valkey that move slots

mod keys;
mod migration;
mod topology;

use std::borrow::Cow;

use holdfast_engine::command::Arity::{self, AtLeast, Exactly};
use holdfast_engine::command::{
    Argument, ArgumentKind, Categories, Command, Databases, Flags, Group, KeySpec, Needs, Reach,
    Routing,
};
use holdfast_engine::error::ClusterError;
use holdfast_engine::slots::SlotMap;
use holdfast_engine::{Args, CommandError};

use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::handlers::ServerHandler;
use crate::node::handlers::{no_subcommand, write_help};
use crate::raft_group::leadership::{self, TransferRequest};
use crate::shards;

/// The commands of this module.
pub(crate) const COMMANDS: &[Command<ServerHandler>] = &[ASKING, CLUSTER, CLUSTERSCAN];

const RANDOM: &[&str] = &["nondeterministic_output"];
/// The flags of subcommands that change the cluster.
const CHANGE: Flags = Flags::ADMIN
    .with(Flags::STALE)
    .with(Flags::NO_ASYNC_LOADING);
/// The flags of administrative subcommands that only report.
const REPORT: Flags = Flags::ADMIN.with(Flags::STALE).with(Flags::UNAUDITED);
/// The flags of subcommands that any node answers. A follower first applies the client's own
/// changes, such as SHARD INIT.
const VIEW: Flags = Flags::STALE.with(Flags::READS_OWN_WRITES);
const NODE: &[Argument] = &[Argument::string("node-id")];
const SLOTS_LIST: &[Argument] = &[Argument::integer("slot").multiple()];
const SLOT_RANGES: &[Argument] = &[Argument::block(
    "start-slot_end-slot",
    &[
        Argument::integer("start-slot"),
        Argument::integer("end-slot"),
    ],
)
.multiple()];

const ASKING: Command<ServerHandler> = command("asking", Exactly(1), accept)
    .flags(Flags::FAST)
    .categories(Categories::CONNECTION)
    .doc(
        "3.0.0",
        "O(1)",
        "Does nothing, because a slot is never split between nodes.",
        &[],
    );

const CLUSTER: Command<ServerHandler> =
    Command::<ServerHandler>::new("cluster", Group::Cluster, no_subcommand)
        .arity(AtLeast(2))
        .databases(Databases::None)
        .needs(Needs::UsersAndSlots)
        .doc(
            "3.0.0",
            "Depends on the subcommand",
            "Describes the shard and its slots to cluster clients.",
            &[],
        )
        .subcommands(&[
            refused("addslots", AtLeast(3), CHANGE, "3.0.0", SLOTS_LIST),
            refused("addslotsrange", AtLeast(4), CHANGE, "7.0.0", SLOT_RANGES),
            refused("bumpepoch", Exactly(2), CHANGE, "3.0.0", &[]).tips(RANDOM),
            migration::CANCELSLOTMIGRATIONS,
            refused("count-failure-reports", Exactly(3), REPORT, "3.0.0", NODE).tips(RANDOM),
            COUNTKEYSINSLOT,
            refused("delslots", AtLeast(3), CHANGE, "3.0.0", SLOTS_LIST),
            refused("delslotsrange", AtLeast(4), CHANGE, "7.0.0", SLOT_RANGES),
            FAILOVER,
            FLUSHSLOT,
            refused("flushslots", Exactly(2), CHANGE, "3.0.0", &[]),
            refused("forget", Exactly(3), CHANGE, "3.0.0", NODE),
            GETKEYSINSLOT,
            migration::GETSLOTMIGRATIONS,
            HELP,
            view(
                "info",
                topology::info,
                "3.0.0",
                "Returns the state of the shard.",
            )
            .tips(RANDOM),
            KEYSLOT,
            view(
                "links",
                topology::links,
                "7.0.0",
                "Returns an empty list: there is no cluster bus.",
            )
            .tips(RANDOM),
            refused("meet", AtLeast(4), CHANGE, "3.0.0", MEET_ARGUMENTS),
            migration::MIGRATESLOTS,
            migration::MIGRATION,
            view("myid", topology::my_id, "3.0.0", "Returns this node's id."),
            view(
                "myshardid",
                topology::my_shard_id,
                "7.2.0",
                "Returns the shard's id.",
            )
            .tips(RANDOM),
            view(
                "nodes",
                topology::nodes,
                "3.0.0",
                "Returns a line for each node.",
            )
            .flags(Flags::DESCRIBES_SHARDS)
            .tips(RANDOM),
            replicas("replicas", "5.0.0"),
            refused("replicate", Exactly(3), CHANGE, "3.0.0", NODE),
            refused(
                "reset",
                AtLeast(2),
                REPORT.with(Flags::NO_SCRIPT),
                "3.0.0",
                RESET_OPTIONS,
            ),
            SAVECONFIG,
            refused(
                "set-config-epoch",
                Exactly(3),
                CHANGE,
                "3.0.0",
                &[Argument::integer("config-epoch")],
            ),
            refused("setslot", AtLeast(4), CHANGE, "3.0.0", SETSLOT_ARGUMENTS),
            view(
                "shards",
                topology::shards,
                "7.0.0",
                "Returns the shard with its slots and nodes.",
            )
            .flags(Flags::DESCRIBES_SHARDS)
            .tips(RANDOM),
            replicas("slaves", "3.0.0").deprecated("5.0.0", "`CLUSTER REPLICAS`"),
            SLOT_STATS,
            view(
                "slots",
                topology::slots,
                "3.0.0",
                "Returns the slots with the nodes that serve them.",
            )
            .flags(Flags::DESCRIBES_SHARDS)
            .deprecated("7.0.0", "`CLUSTER SHARDS`")
            .tips(RANDOM),
        ]);

/// The flags of subcommands that read the keys. A follower forwards them in cluster mode.
const READS_KEYS: Flags = Flags::STALE.with(Flags::SAFE_TO_RETRY);

const COUNTKEYSINSLOT: Command<ServerHandler> = command("countkeysinslot", Exactly(3), keys::count)
    .flags(READS_KEYS)
    .databases(Databases::First)
    .routing(Routing::LeaderWithSlots)
    .doc(
        "3.0.0",
        "O(1)",
        "Returns the number of keys in a slot.",
        &[Argument::integer("slot")],
    );

const GETKEYSINSLOT: Command<ServerHandler> = command("getkeysinslot", Exactly(4), keys::list)
    .flags(READS_KEYS)
    .tips(RANDOM)
    .databases(Databases::First)
    .routing(Routing::LeaderWithSlots)
    .doc(
        "3.0.0",
        "O(N) in the count",
        "Returns keys in a slot.",
        &[Argument::integer("slot"), Argument::integer("count")],
    );

const SLOT_STATS: Command<ServerHandler> = command("slot-stats", AtLeast(4), keys::stats)
    .flags(READS_KEYS)
    .tips(&["nondeterministic_output", "request_policy:all_shards"])
    .databases(Databases::First)
    .routing(Routing::LeaderWithSlots)
    .doc(
        "8.2.0",
        "O(N) in the slots",
        "Returns the key count and the load of each of several slots.",
        STATS_FILTER,
    );

const CLUSTERSCAN: Command<ServerHandler> =
    Command::<ServerHandler>::new("clusterscan", Group::Cluster, keys::scan)
        .arity(AtLeast(2))
        .flags(Flags::READONLY.with(Flags::REPEATABLE))
        .categories(Categories::KEYSPACE)
        .keys(&[KeySpec::PEEK.not_key()])
        .tips(&[
            "nondeterministic_output",
            "request_policy:special",
            "response_policy:special",
        ])
        .reach(Reach::CursorSlot)
        .doc(
            "9.1.0",
            "O(N) in the count",
            "Iterates over the keys of all shards. The cursor is routed like a key.",
            &[
                Argument::string("cursor"),
                Argument::new("match-pattern", ArgumentKind::Pattern)
                    .token("MATCH")
                    .optional(),
                Argument::integer("count").token("COUNT").optional(),
                Argument::string("type").token("TYPE").optional(),
                Argument::integer("slot").token("SLOT").optional(),
            ],
        );

const FLUSHSLOT: Command<ServerHandler> =
    Command::<ServerHandler>::new("flushslot", Group::Cluster, keys::flush)
        .arity(AtLeast(3))
        .flags(
            Flags::WRITE
                .with(Flags::ADMIN)
                .with(Flags::NO_ASYNC_LOADING),
        )
        .categories(Categories::KEYSPACE)
        .reach(Reach::Slot)
        .databases(Databases::All)
        .doc(
            "9.0.0",
            "O(N) in the keys of the slot",
            "Deletes all keys in a slot.",
            &[
                Argument::integer("slot"),
                Argument::one_of(
                    "flush-type",
                    &[
                        Argument::word("async", "ASYNC"),
                        Argument::word("sync", "SYNC"),
                    ],
                )
                .optional(),
            ],
        );

const KEYSLOT: Command<ServerHandler> = command("keyslot", Exactly(3), keys::key_slot)
    .flags(VIEW)
    .doc(
        "3.0.0",
        "O(N) in the key's length",
        "Returns the slot of a key.",
        &[Argument::string("key")],
    );

const FAILOVER: Command<ServerHandler> = command("failover", AtLeast(2), failover)
    .flags(CHANGE.with(Flags::ACTS_OUTSIDE_LOG))
    .routing(Routing::LeaderInClusterMode)
    .doc(
        "3.0.0",
        "O(1)",
        "Starts a leadership transfer to this follower.",
        FAILOVER_OPTIONS,
    );

const SAVECONFIG: Command<ServerHandler> =
    command("saveconfig", Exactly(2), accept).flags(CHANGE).doc(
        "3.0.0",
        "O(1)",
        "Does nothing, because the Raft log holds the configuration.",
        &[],
    );

const HELP: Command<ServerHandler> = command("help", Exactly(2), help)
    .flags(Flags::LOADING.with(Flags::STALE))
    .doc("5.0.0", "O(1)", "Lists the subcommands.", &[]);

const STATS_FILTER: &[Argument] = &[Argument::one_of(
    "filter",
    &[
        Argument::block(
            "slotsrange",
            &[
                Argument::integer("start-slot"),
                Argument::integer("end-slot"),
            ],
        )
        .token("SLOTSRANGE"),
        Argument::block("orderby", STATS_ORDER).token("ORDERBY"),
    ],
)];
const STATS_ORDER: &[Argument] = &[
    Argument::string("metric"),
    Argument::integer("limit").token("LIMIT").optional(),
    Argument::one_of(
        "order",
        &[Argument::word("asc", "ASC"), Argument::word("desc", "DESC")],
    )
    .optional(),
];
const FAILOVER_OPTIONS: &[Argument] = &[Argument::one_of(
    "options",
    &[
        Argument::word("force", "FORCE"),
        Argument::word("takeover", "TAKEOVER"),
    ],
)
.optional()];
const MEET_ARGUMENTS: &[Argument] = &[
    Argument::string("ip"),
    Argument::integer("port"),
    Argument::integer("cluster_bus_port").optional(),
];
const RESET_OPTIONS: &[Argument] = &[Argument::one_of(
    "hard_soft",
    &[
        Argument::word("hard", "HARD"),
        Argument::word("soft", "SOFT"),
    ],
)
.optional()];
const SETSLOT_ARGUMENTS: &[Argument] = &[
    Argument::integer("slot"),
    Argument::one_of(
        "subcommand",
        &[
            Argument::string("node-id").token("IMPORTING"),
            Argument::string("node-id").token("MIGRATING"),
            Argument::string("node-id").token("NODE"),
            Argument::word("stable", "STABLE"),
        ],
    ),
];

const fn command(name: &'static str, arity: Arity, run: ServerHandler) -> Command<ServerHandler> {
    Command::new(name, Group::Cluster, run)
        .arity(arity)
        .flags(Flags::LOCAL)
}

const fn view(
    name: &'static str,
    run: ServerHandler,
    since: &'static str,
    summary: &'static str,
) -> Command<ServerHandler> {
    command(name, Exactly(2), run)
        .flags(VIEW)
        .doc(since, "O(N) in the nodes", summary, &[])
}

const fn replicas(name: &'static str, since: &'static str) -> Command<ServerHandler> {
    command(name, Exactly(3), topology::replicas)
        .flags(REPORT.with(VIEW))
        .tips(RANDOM)
        .doc(
            since,
            "O(N) in the nodes",
            "Returns a line for each replica of a master.",
            NODE,
        )
}

const fn refused(
    name: &'static str,
    arity: Arity,
    flags: Flags,
    since: &'static str,
    arguments: &'static [Argument],
) -> Command<ServerHandler> {
    command(name, arity, refuse).flags(flags).doc(
        since,
        "O(1)",
        "Returns an error that says what to use instead.",
        arguments,
    )
}

/// The state of cluster mode. Every subcommand but HELP fails without one.
fn slot_map(core: &Core) -> Result<Cow<'_, SlotMap>, CommandError> {
    shards::slot_map(core).ok_or(CommandError::ClusterDisabled)
}

fn accept(core: &mut Core, session: &mut Session, _: &mut Args<'_>) -> Result<(), CommandError> {
    slot_map(core)?;
    session.out.reply.ok();
    Ok(())
}

fn refuse(core: &mut Core, _: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    slot_map(core)?;
    let name = args.all().get(1).copied().unwrap_or_default();
    let name = String::from_utf8_lossy(name).to_ascii_uppercase();
    let advice = match name.as_str() {
        "MEET" | "REPLICATE" => {
            "add a shard with SHARD ADD, or a node with RAFT ADD and RAFT PROMOTE"
        }
        "FORGET" | "RESET" => "remove a shard with SHARD REMOVE, or a node with RAFT REMOVE",
        "BUMPEPOCH" | "SET-CONFIG-EPOCH" => "the epoch is the Raft term; see RAFT STATUS",
        "COUNT-FAILURE-REPORTS" => "CLUSTER NODES shows which nodes have failed",
        _ => "every slot has an owner; move slots with SHARD MOVE or SHARD REBALANCE",
    };
    let name = name.into();
    Err(ClusterError::Unsupported { name, advice }.into())
}

/// Runs on the leader, for the follower that has forwarded it.
fn failover(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    if !session.is_forwarded() {
        slot_map(core)?;
    }
    if args.accept("TAKEOVER") {
        let (name, advice) = (
            "FAILOVER TAKEOVER".into(),
            "a leader needs a quorum; use CLUSTER FAILOVER",
        );
        return Err(ClusterError::Unsupported { name, advice }.into());
    }
    // FORCE is for a master that is down, and then the voters elect a new one by themselves.
    args.accept("FORCE");
    args.finish()?;
    if !core.group.is_leading() {
        return Err(CommandError::FailoverOnReplica);
    }
    let raft = core.group.raft();
    let mut others = raft
        .membership()
        .nodes
        .into_keys()
        .filter(|id| *id != raft.id());
    let to = others.find(|id| session.id.belongs_to(*id));
    let to = to.ok_or(ClusterError::FailoverOnLeader)?;
    if !raft.status().voters.contains(&to) {
        return Err(ClusterError::FailoverLearner.into());
    }
    if core.group.leadership().is_transferring() {
        return Err(CommandError::FailoverInProgress);
    }
    let request = TransferRequest {
        to: Some(to),
        ..TransferRequest::default()
    };
    leadership::request_transfer(&mut core.group, request);
    session.out.reply.ok();
    Ok(())
}

fn help(_: &mut Core, session: &mut Session, _: &mut Args<'_>) -> Result<(), CommandError> {
    let lines = [
        "INFO",
        "    Returns the state of the shard. Like all subcommands, it needs cluster mode: see SHARD HELP.",
        "SLOTS | SHARDS | NODES",
        "    Return the slots and the nodes that serve them.",
        "REPLICAS <node-id>",
        "    Returns a line for each replica of a master.",
        "MYID | MYSHARDID",
        "    Return the id of this node, or of its shard.",
        "KEYSLOT <key>",
        "    Returns the slot of a key.",
        "COUNTKEYSINSLOT <slot>",
        "    Returns the number of keys in a slot.",
        "GETKEYSINSLOT <slot> <count>",
        "    Returns keys in a slot.",
        "FLUSHSLOT <slot> [ASYNC|SYNC]",
        "    Deletes all keys in a slot.",
        "SLOT-STATS (SLOTSRANGE <start> <end> | ORDERBY <metric> [LIMIT <count>] [ASC|DESC])",
        "    Returns the key count and the load of each of several slots.",
        "MIGRATION (IMPORT <start> <end> ... | (CANCEL|STATUS) (ID <task-id> | ALL))",
        "    Starts, cancels or lists moves of slots to this shard, as in Redis.",
        "MIGRATESLOTS SLOTSRANGE <start> <end> ... NODE <node-id> ...",
        "    Starts to move slots from this shard to others, as in Valkey.",
        "GETSLOTMIGRATIONS | CANCELSLOTMIGRATIONS",
        "    List or cancel those moves.",
        "FAILOVER [FORCE]",
        "    Starts a leadership transfer to this follower.",
        "LINKS",
        "    Returns an empty list: there is no cluster bus.",
        "SAVECONFIG",
        "    Does nothing, because the Raft log holds the configuration.",
    ];
    write_help(session, "CLUSTER", &lines);
    Ok(())
}
