//! Commands of unsupported features, which clients may send to any server. CLUSTER and ASKING reply
//! like Redis with cluster mode off. MODULE replies like Redis with no modules and loading
//! disabled.

use holdfast_engine::command::Arity::{self, AtLeast, Exactly};
use holdfast_engine::command::{Argument, Categories, Command, Flags, Group};
use holdfast_engine::{Args, CommandError};

use crate::client::session::Session;
use crate::commands::{ServerHandler, no_subcommand, write_help};
use crate::node::core::Core;

const RANDOM: &[&str] = &["nondeterministic_output"];
const UNORDERED: &[&str] = &["nondeterministic_output_order"];
/// The flags of subcommands that change the cluster.
const CHANGE: Flags = Flags::ADMIN
    .with(Flags::STALE)
    .with(Flags::NO_ASYNC_LOADING);
/// The flags of administrative subcommands that only report.
const REPORT: Flags = Flags::ADMIN.with(Flags::STALE);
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

const fn command(name: &'static str, group: Group, run: ServerHandler) -> Command<ServerHandler> {
    Command::new(name, group, run)
}

const fn container(
    name: &'static str,
    group: Group,
    since: &'static str,
    summary: &'static str,
) -> Command<ServerHandler> {
    command(name, group, no_subcommand).arity(AtLeast(2)).doc(
        since,
        "Depends on the subcommand",
        summary,
        &[],
    )
}

pub(super) const ASKING: Command<ServerHandler> = command("asking", Group::Cluster, no_cluster)
    .arity(Exactly(1))
    .flags(Flags::FAST.with(Flags::LOCAL))
    .categories(Categories::CONNECTION)
    .doc(
        "3.0.0",
        "O(1)",
        "Returns an error: Redis Cluster is not supported.",
        &[],
    );

pub(super) const CLUSTER: Command<ServerHandler> = container(
    "cluster",
    Group::Cluster,
    "3.0.0",
    "Redis Cluster commands, which are not supported.",
)
.subcommands(&[
    of_cluster("addslots", AtLeast(3), CHANGE, "3.0.0", SLOTS_LIST),
    of_cluster("addslotsrange", AtLeast(4), CHANGE, "7.0.0", SLOT_RANGES),
    of_cluster("bumpepoch", Exactly(2), CHANGE, "3.0.0", &[]).tips(RANDOM),
    of_cluster("count-failure-reports", Exactly(3), REPORT, "3.0.0", NODE).tips(RANDOM),
    of_cluster(
        "countkeysinslot",
        Exactly(3),
        Flags::STALE,
        "3.0.0",
        &[Argument::integer("slot")],
    ),
    of_cluster("delslots", AtLeast(3), CHANGE, "3.0.0", SLOTS_LIST),
    of_cluster("delslotsrange", AtLeast(4), CHANGE, "7.0.0", SLOT_RANGES),
    of_cluster("failover", AtLeast(2), CHANGE, "3.0.0", FAILOVER_OPTIONS),
    of_cluster("flushslots", Exactly(2), CHANGE, "3.0.0", &[]),
    of_cluster("forget", Exactly(3), CHANGE, "3.0.0", NODE),
    of_cluster(
        "getkeysinslot",
        Exactly(4),
        Flags::STALE,
        "3.0.0",
        &[Argument::integer("slot"), Argument::integer("count")],
    )
    .tips(RANDOM),
    CLUSTER_HELP,
    of_cluster("info", Exactly(2), Flags::STALE, "3.0.0", &[]).tips(RANDOM),
    of_cluster(
        "keyslot",
        Exactly(3),
        Flags::STALE,
        "3.0.0",
        &[Argument::string("key")],
    ),
    of_cluster("links", Exactly(2), Flags::STALE, "7.0.0", &[]).tips(RANDOM),
    of_cluster("meet", AtLeast(4), CHANGE, "3.0.0", MEET_ARGUMENTS),
    of_cluster("myid", Exactly(2), Flags::STALE, "3.0.0", &[]),
    of_cluster("myshardid", Exactly(2), Flags::STALE, "7.2.0", &[]).tips(RANDOM),
    of_cluster("nodes", Exactly(2), Flags::STALE, "3.0.0", &[]).tips(RANDOM),
    of_cluster("replicas", Exactly(3), REPORT, "5.0.0", NODE).tips(RANDOM),
    of_cluster("replicate", Exactly(3), CHANGE, "3.0.0", NODE),
    of_cluster(
        "reset",
        AtLeast(2),
        REPORT.with(Flags::NO_SCRIPT),
        "3.0.0",
        RESET_OPTIONS,
    ),
    of_cluster("saveconfig", Exactly(2), CHANGE, "3.0.0", &[]),
    of_cluster(
        "set-config-epoch",
        Exactly(3),
        CHANGE,
        "3.0.0",
        &[Argument::integer("config-epoch")],
    ),
    of_cluster("setslot", AtLeast(4), CHANGE, "3.0.0", SETSLOT_ARGUMENTS),
    of_cluster("shards", Exactly(2), Flags::STALE, "7.0.0", &[]).tips(RANDOM),
    of_cluster("slaves", Exactly(3), REPORT, "3.0.0", NODE)
        .deprecated("5.0.0", "`CLUSTER REPLICAS`")
        .tips(RANDOM),
    of_cluster("slots", Exactly(2), Flags::STALE, "3.0.0", &[])
        .deprecated("7.0.0", "`CLUSTER SHARDS`")
        .tips(RANDOM),
]);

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

const fn of_cluster(
    name: &'static str,
    arity: Arity,
    flags: Flags,
    since: &'static str,
    arguments: &'static [Argument],
) -> Command<ServerHandler> {
    command(name, Group::Cluster, no_cluster)
        .arity(arity)
        .flags(flags.with(Flags::LOCAL))
        .doc(
            since,
            "O(1)",
            "Returns an error: Redis Cluster is not supported.",
            arguments,
        )
}

const CLUSTER_HELP: Command<ServerHandler> = command("help", Group::Cluster, cluster_help)
    .arity(Exactly(2))
    .flags(Flags::LOADING.with(Flags::STALE).with(Flags::LOCAL))
    .doc("5.0.0", "O(1)", "Lists the subcommands.", &[]);

pub(super) const MODULE: Command<ServerHandler> = container(
    "module",
    Group::Server,
    "4.0.0",
    "Redis module commands. Modules are not supported.",
)
.subcommands(&[
    command("help", Group::Server, module_help)
        .arity(Exactly(2))
        .flags(Flags::LOADING.with(Flags::STALE).with(Flags::LOCAL))
        .doc("5.0.0", "O(1)", "Lists the subcommands.", &[]),
    command("list", Group::Server, no_modules)
        .arity(Exactly(2))
        .flags(MODULES)
        .tips(UNORDERED)
        .doc("4.0.0", "O(1)", "Returns an empty list.", &[]),
    of_modules("load", AtLeast(3), "4.0.0", LOAD_ARGUMENTS),
    of_modules("loadex", AtLeast(3), "7.0.0", LOADEX_ARGUMENTS),
    of_modules("unload", Exactly(3), "4.0.0", &[Argument::string("name")]),
]);

const MODULES: Flags = Flags::ADMIN.with(Flags::NO_SCRIPT).with(Flags::LOCAL);
const LOAD_ARGUMENTS: &[Argument] = &[
    Argument::string("path"),
    Argument::string("arg").optional().multiple(),
];
const LOADEX_ARGUMENTS: &[Argument] = &[
    Argument::string("path"),
    Argument {
        multiple_token: true,
        ..Argument::block(
            "configs",
            &[Argument::string("name"), Argument::string("value")],
        )
        .token("CONFIG")
        .optional()
        .multiple()
    },
    Argument::block("args", &[Argument::string("arg")])
        .token("ARGS")
        .optional()
        .multiple(),
];

const fn of_modules(
    name: &'static str,
    arity: Arity,
    since: &'static str,
    arguments: &'static [Argument],
) -> Command<ServerHandler> {
    command(name, Group::Server, no_module)
        .arity(arity)
        .flags(MODULES.with(Flags::NO_ASYNC_LOADING))
        .doc(
            since,
            "O(1)",
            "Returns an error: modules are not supported.",
            arguments,
        )
}

fn no_cluster(_: &mut Core, _: &mut Session, _: &mut Args<'_>) -> Result<(), CommandError> {
    Err(CommandError::ClusterDisabled)
}

fn no_module(_: &mut Core, _: &mut Session, _: &mut Args<'_>) -> Result<(), CommandError> {
    Err(CommandError::NoModules)
}

fn no_modules(
    _core: &mut Core,
    session: &mut Session,
    _args: &mut Args<'_>,
) -> Result<(), CommandError> {
    session.out.reply.array(0);
    Ok(())
}

fn cluster_help(
    _core: &mut Core,
    session: &mut Session,
    _args: &mut Args<'_>,
) -> Result<(), CommandError> {
    write_help(
        session,
        "CLUSTER",
        &[
            "INFO, NODES, SLOTS, SHARDS, MYID, KEYSLOT and all others",
            "    Return an error: Redis Cluster is not supported.",
        ],
    );
    Ok(())
}

fn module_help(
    _core: &mut Core,
    session: &mut Session,
    _args: &mut Args<'_>,
) -> Result<(), CommandError> {
    write_help(
        session,
        "MODULE",
        &[
            "LIST",
            "    Returns an empty list: modules are not supported.",
        ],
    );
    Ok(())
}
