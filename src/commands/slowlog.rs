//! COMMANDLOG, which shows the logs of slow commands, large requests and large replies, and
//! SLOWLOG, which is COMMANDLOG for the first of them.

use holdfast_engine::command::Arity::{AtLeast, Exactly};
use holdfast_engine::command::{Argument, Command, Databases, Flags, Group};
use holdfast_engine::error::AdminError;
use holdfast_engine::{Args, CommandError};
use holdfast_resp::Reply;

use crate::client::session::Session;
use crate::client::stats::Stats;
use crate::client::stats::command_log::{CommandLog, Entry};
use crate::node::core::Core;
use crate::node::handlers::ServerHandler;
use crate::node::handlers::{no_subcommand, write_help};

/// The commands of this module.
pub(crate) const COMMANDS: &[Command<ServerHandler>] = &[SLOWLOG, COMMANDLOG];

/// How many entries SLOWLOG GET returns without a count.
const SHOWN_BY_DEFAULT: usize = 10;

const ANYTIME: Flags = Flags::LOADING.with(Flags::STALE).with(Flags::LOCAL);
const FLAGS: Flags = ANYTIME.with(Flags::ADMIN).with(Flags::UNAUDITED);

const fn command(name: &'static str, run: ServerHandler) -> Command<ServerHandler> {
    Command::new(name, Group::Server, run)
}

const SLOWLOG: Command<ServerHandler> = command("slowlog", no_subcommand)
    .arity(AtLeast(2))
    .databases(Databases::None)
    .doc(
        "2.2.12",
        "Depends on the subcommand",
        "Inspects and clears the log of slow commands.",
        &[],
    )
    .subcommands(&[GET, LEN, RESET, HELP]);

const GET: Command<ServerHandler> = command("get", get_slow)
    .tips(&["request_policy:all_nodes", "nondeterministic_output"])
    .arity(AtLeast(2))
    .flags(FLAGS)
    .doc(
        "2.2.12",
        "O(N) where N is the number of entries returned",
        "Returns the newest entries of the slow log.",
        &[Argument::integer("count").optional()],
    );

const LEN: Command<ServerHandler> = command("len", len)
    .tips(&[
        "request_policy:all_nodes",
        "response_policy:agg_sum",
        "nondeterministic_output",
    ])
    .arity(Exactly(2))
    .flags(FLAGS)
    .doc(
        "2.2.12",
        "O(1)",
        "Returns the number of entries in the slow log.",
        &[],
    );

const RESET: Command<ServerHandler> = command("reset", reset)
    .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
    .arity(Exactly(2))
    .flags(FLAGS)
    .doc(
        "2.2.12",
        "O(N) where N is the number of entries",
        "Empties the slow log.",
        &[],
    );

const HELP: Command<ServerHandler> = command("help", help).arity(Exactly(2)).flags(ANYTIME).doc(
    "6.2.0",
    "O(1)",
    "Lists the subcommands.",
    &[],
);

const TYPE: Argument = Argument::one_of(
    "type",
    &[
        Argument::word("slow", "SLOW"),
        Argument::word("large-request", "LARGE-REQUEST"),
        Argument::word("large-reply", "LARGE-REPLY"),
    ],
);

const COMMANDLOG: Command<ServerHandler> = command("commandlog", no_subcommand)
    .arity(AtLeast(2))
    .databases(Databases::None)
    .doc(
        "8.1.0",
        "Depends on the subcommand",
        "Inspects and clears the logs of slow commands, large requests and large replies.",
        &[],
    )
    .subcommands(&[GET_ANY, LEN_ANY, RESET_ANY, HELP_ANY]);

const GET_ANY: Command<ServerHandler> = command("get", get)
    .tips(GET.spec.tips)
    .arity(Exactly(4))
    .flags(FLAGS)
    .doc(
        "8.1.0",
        "O(N) where N is the number of entries returned",
        "Returns the newest entries of a command log.",
        &[Argument::integer("count"), TYPE],
    );

const LEN_ANY: Command<ServerHandler> = command("len", len)
    .tips(LEN.spec.tips)
    .arity(Exactly(3))
    .flags(FLAGS)
    .doc(
        "8.1.0",
        "O(1)",
        "Returns the number of entries in a command log.",
        &[TYPE],
    );

const RESET_ANY: Command<ServerHandler> = command("reset", reset)
    .tips(RESET.spec.tips)
    .arity(Exactly(3))
    .flags(FLAGS)
    .doc(
        "8.1.0",
        "O(N) where N is the number of entries",
        "Empties a command log.",
        &[TYPE],
    );

const HELP_ANY: Command<ServerHandler> = command("help", help_any)
    .arity(Exactly(2))
    .flags(ANYTIME)
    .doc("8.1.0", "O(1)", "Lists the subcommands.", &[]);

/// Finds one of the logs.
type Which = fn(&mut Stats) -> &mut CommandLog;

const SLOW: Which = |stats| &mut stats.slowlog;

/// Reads the type argument of COMMANDLOG. SLOWLOG has none.
fn read_type(args: &mut Args<'_>) -> Result<Which, CommandError> {
    if args.is_done() || args.accept("SLOW") {
        Ok(SLOW)
    } else if args.accept("LARGE-REQUEST") {
        Ok(|stats| &mut stats.large_requests)
    } else if args.accept("LARGE-REPLY") {
        Ok(|stats| &mut stats.large_replies)
    } else {
        Err(AdminError::CommandLogType.into())
    }
}

fn get_slow(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    if args.remaining() > 1 {
        return Err(args.wrong_arguments("SLOWLOG"));
    }
    get(core, session, args)
}

fn get(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let count = if args.is_done() {
        SHOWN_BY_DEFAULT
    } else {
        let count = holdfast_engine::number::parse_i64(args.next()?)
            .filter(|&count| count >= -1)
            .ok_or(CommandError::SlowlogCount)?;
        // -1 means all entries.
        usize::try_from(count).unwrap_or(usize::MAX)
    };
    let which = read_type(args)?;
    core.group.keyspace().observe_all(); // Entries reveal written values.
    let entries = &which(&mut core.stats).entries;
    session.out.reply.array(entries.len().min(count));
    for entry in entries.iter().take(count) {
        write_entry(entry, &mut session.out.reply);
    }
    Ok(())
}

fn write_entry(entry: &Entry, reply: &mut Reply) {
    reply.array(6);
    reply.integer(i64::try_from(entry.id).unwrap_or(i64::MAX));
    reply.integer(entry.at_seconds);
    reply.integer(i64::try_from(entry.micros).unwrap_or(i64::MAX));
    reply.array(entry.command.len());
    for argument in &entry.command {
        reply.bulk(argument);
    }
    reply.bulk(entry.address.as_bytes());
    reply.bulk(&entry.name);
}

fn len(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let len = read_type(args)?(&mut core.stats).entries.len();
    session
        .out
        .reply
        .integer(i64::try_from(len).unwrap_or(i64::MAX));
    Ok(())
}

fn reset(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    read_type(args)?(&mut core.stats).entries.clear();
    session.out.reply.ok();
    Ok(())
}

fn help(_core: &mut Core, session: &mut Session, _args: &mut Args<'_>) -> Result<(), CommandError> {
    write_help(
        session,
        "SLOWLOG",
        &[
            "GET [<count>]",
            "    Returns the newest entries (default: 10, -1 for all). Each has an id, time, duration in",
            "    microseconds, arguments, client address and client name.",
            "LEN",
            "    Returns the number of entries.",
            "RESET",
            "    Removes all entries.",
        ],
    );
    Ok(())
}

fn help_any(
    _core: &mut Core,
    session: &mut Session,
    _args: &mut Args<'_>,
) -> Result<(), CommandError> {
    write_help(
        session,
        "COMMANDLOG",
        &[
            "GET <count> SLOW|LARGE-REQUEST|LARGE-REPLY",
            "    Returns the newest entries (-1 for all). Each has an id, time, duration in microseconds or size",
            "    in bytes, arguments, client address and client name.",
            "LEN SLOW|LARGE-REQUEST|LARGE-REPLY",
            "    Returns the number of entries.",
            "RESET SLOW|LARGE-REQUEST|LARGE-REPLY",
            "    Removes all entries.",
        ],
    );
    Ok(())
}
