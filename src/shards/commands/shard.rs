//! SHARD: turns cluster mode on, and switches it between open and strict.
//!
//! - `add`, `join`: new shards
//! - `each`: one command on all shards
//! - `loss`: shards and slots that are lost
//! - `peer`: the requests of other shards
//! - `plans`, `status`, `warnings`: moving slots, backups and imports; how far that has come

mod add;
mod each;
mod join;
mod loss;
mod moves;
mod peer;
pub(super) mod plans;
pub(super) mod status;
mod warnings;

use holdfast_engine::command::Arity::{AtLeast, Exactly};
use holdfast_engine::command::{Argument, Command, Databases, Flags, Group, Needs};
use holdfast_engine::error::ClusterError;
use holdfast_engine::hashing::hash_slot;
use holdfast_engine::keyspace::{DatabaseIndex, Entry};
use holdfast_engine::slots::{SlotMap, SlotMode};
use holdfast_engine::value::Collection;
use holdfast_engine::values::time_series::TimeSeries;
use holdfast_engine::{Args, CommandError, Keyspace};

use crate::client::session::Session;
use crate::node::cluster::topology;
use crate::node::core::Core;
use crate::node::handlers::ServerHandler;
use crate::node::handlers::{no_subcommand, write_help};
use crate::shards;

/// The commands of this module.
pub(crate) const COMMANDS: &[Command<ServerHandler>] = &[SHARD];

const SHARD: Command<ServerHandler> = command("shard", no_subcommand)
    .arity(AtLeast(2))
    .subcommands(&[
        INIT,
        MODE,
        add::ADD,
        plans::MOVE,
        plans::REBALANCE,
        plans::REMOVE,
        plans::CANCEL,
        plans::BACKUP,
        plans::IMPORT,
        each::EACH,
        loss::FORGET,
        loss::CLAIM,
        peer::PEER,
        STATUS,
        HELP,
    ])
    .needs(Needs::UsersAndSlots)
    .doc(
        "0.2.0",
        "Depends on the subcommand",
        "Inspects and changes cluster mode.",
        &[],
    );

const fn command(name: &'static str, run: ServerHandler) -> Command<ServerHandler> {
    Command::new(name, Group::Cluster, run)
}

const ADMIN: Flags = Flags::ADMIN.with(Flags::NO_SCRIPT);
const CHANGE: Flags = ADMIN.with(Flags::NO_MULTI).with(Flags::MAY_REPLICATE);
/// The flags of subcommands that wait for other shards.
const ASKS_OTHERS: Flags = CHANGE
    .with(Flags::ACTS_OUTSIDE_LOG)
    .with(Flags::OUTLASTS_LEADERSHIP);

const INIT: Command<ServerHandler> = command("init", init)
    .arity(Exactly(2))
    .flags(CHANGE)
    .databases(Databases::None)
    .doc(
        "0.2.0",
        "O(1)",
        "Turns cluster mode on: this Raft group becomes the shard that owns all slots.",
        &[],
    );

const MODE: Command<ServerHandler> = command("mode", mode)
    .arity(Exactly(3))
    .flags(CHANGE)
    .databases(Databases::None)
    .doc(
        "0.2.0",
        "O(N) in the keys for STRICT, otherwise O(1)",
        "Enforces the rules of Redis Cluster, or stops enforcing them.",
        &[Argument::one_of(
            "mode",
            &[
                Argument::word("open", "OPEN"),
                Argument::word("strict", "STRICT"),
            ],
        )],
    );

const STATUS: Command<ServerHandler> = command("status", status::status)
    .arity(Exactly(2))
    .flags(ADMIN.with(Flags::STALE).with(Flags::LOCAL))
    .flags(Flags::READS_OWN_WRITES.with(Flags::ALLOW_INTERRUPTED_IMPORT))
    .databases(Databases::None)
    .flags(Flags::UNAUDITED)
    .doc(
        "0.2.0",
        "O(N) in the shards",
        "Returns the mode, the slots, the shards and the progress of their plans.",
        &[],
    );

const HELP: Command<ServerHandler> = command("help", help)
    .arity(Exactly(2))
    .flags(Flags::LOADING.with(Flags::STALE).with(Flags::LOCAL))
    .doc("0.2.0", "O(1)", "Lists the subcommands.", &[]);

fn init(core: &mut Core, session: &mut Session, _: &mut Args<'_>) -> Result<(), CommandError> {
    check_may_log(core)?;
    let logged = core.group.keyspace().slots.clone();
    let map = logged.unwrap_or_else(|| shards::first_map(&core.group));
    log(core, session, map);
    Ok(())
}

fn mode(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let mode = SlotMode::parse(args.next()?).ok_or(CommandError::Syntax)?;
    let mut map = shards::slot_map(core)
        .ok_or(ClusterError::NoShard)?
        .into_owned();
    check_may_log(core)?;
    if (map.mode, mode) == (SlotMode::Open, SlotMode::Strict) {
        check_data_fits(core.group.keyspace())?;
    }
    if mode == SlotMode::Open && (!shards::is_alone(&map) || shards::is_retired(&map)) {
        return Err(ClusterError::ManyShards.into());
    }
    map.mode = mode;
    log(core, session, map);
    if mode == SlotMode::Strict {
        shards::strict::refuse_blocked(core);
    }
    Ok(())
}

fn check_may_log(core: &mut Core) -> Result<(), ClusterError> {
    topology::check_writable(core).map_err(ClusterError::NotWritable)?;
    if core.is_receiving_data() {
        return Err(ClusterError::ImportRunning);
    }
    Ok(())
}

/// Checks that strict mode would leave all data usable.
fn check_data_fits(keyspace: &Keyspace) -> Result<(), ClusterError> {
    keyspace.observe_all();
    let is_live = |entry: &Entry| !entry.is_expired(keyspace.now_ms());
    let mut others = 1..keyspace.databases_count();
    if let Some(index) = others.find(|index| keyspace.iter(DatabaseIndex(*index)).any(is_live)) {
        return Err(ClusterError::DatabaseInUse(index));
    }
    let database = DatabaseIndex(0);
    for entry in keyspace.iter(database).filter(|entry| is_live(entry)) {
        let rules = TimeSeries::of(entry.value())
            .into_iter()
            .flat_map(TimeSeries::rules);
        for to in rules.map(|rule| &*rule.destination) {
            // A rule counts only while its destination names the source.
            let destination = keyspace.stored(database, keyspace.key(to));
            let source = destination.and_then(|it| TimeSeries::of(it.value())?.source.as_deref());
            if source == Some(entry.key()) && hash_slot(to) != hash_slot(entry.key()) {
                let text = |key: &[u8]| String::from_utf8_lossy(key).into();
                return Err(ClusterError::RuleCrossesSlots(text(entry.key()), text(to)));
            }
        }
    }
    Ok(())
}

fn log(core: &mut Core, session: &mut Session, map: SlotMap) {
    shards::log(&mut core.group, map);
    // This applies even if nothing changes: another client may have made the change in an uncommitted
    // batch.
    core.group.keyspace().observe_all();
    session.out.reply.ok();
}

fn help(_: &mut Core, session: &mut Session, _: &mut Args<'_>) -> Result<(), CommandError> {
    let lines = [
        "INIT",
        "    Turns cluster mode on: this Raft group becomes the shard that owns all slots.",
        "MODE (OPEN|STRICT)",
        "    OPEN serves plain and cluster clients. STRICT enforces the rules of Redis Cluster.",
        "ADD <host:port[:peer-port]> [...] [NOREBALANCE]",
        "    Makes empty groups shards of this deployment. Name one node of each.",
        "MOVE <first> <last> <shard>",
        "    Starts to move a range of slots to a shard.",
        "REBALANCE [WEIGHT <shard> <weight> ...]",
        "    Starts to give each shard its share of the slots.",
        "REMOVE <shard>",
        "    Makes a shard give away its slots and leave the deployment.",
        "CANCEL",
        "    Stops the plans of all shards after their current moves.",
        "BACKUP <path>",
        "    Saves a snapshot of every shard, all of the same moment, in holdfast-files-dir.",
        "IMPORT <path> [FLUSH|REPLACE] [ALLOWLOSS]",
        "    Imports such a backup, or the dumps of a Redis Cluster, into all shards.",
        "EACH <command> [<argument> ...]",
        "    Runs an ACL, FUNCTION, SCRIPT, CONFIG or CHANGES command on every shard.",
        "FORGET <shard> [...] DATALOSS",
        "    Gives up shards that are gone for good, and takes their slots without their keys.",
        "CLAIM <first> <last> DATALOSS",
        "    Takes the slots of a range that no shard owns.",
        "STATUS",
        "    Returns the mode, the slots, the shards and the progress of their plans.",
    ];
    write_help(session, "SHARD", &lines);
    Ok(())
}
