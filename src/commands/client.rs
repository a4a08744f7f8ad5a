//! The CLIENT command.
//!
//! - here: ID, GETNAME, SETNAME, SETINFO, CAPA, IMPORT-SOURCE, REPLY, UNBLOCK, NO-EVICT, NO-TOUCH,
//!   HELP
//! - `list`: LIST, INFO
//! - `kill`: KILL
//! - `filters`, `survey`: what LIST and KILL share
//! - `pause`: PAUSE, UNPAUSE
//! - `tracking`: client-side caching

mod filters;
mod kill;
mod list;
mod pause;
mod survey;
mod tracking;

use holdfast_engine::command::Arity::{AtLeast, Exactly};
use holdfast_engine::command::{Argument, Categories, Command, Databases, Flags, Group};
use holdfast_engine::error::AdminError;
use holdfast_engine::{Args, CommandError};

use crate::client::session::{ReplyMode, Session, SessionId};
use crate::node::core::Core;
use crate::node::exec::blocking;
use crate::node::greeting::checked_name;
use crate::node::handlers::ServerHandler;
use crate::node::handlers::{ANYTIME, no_subcommand, write_help};

/// The commands of this module.
pub(crate) const COMMANDS: &[Command<ServerHandler>] = &[CLIENT];

const CLIENT: Command<ServerHandler> =
    Command::<ServerHandler>::new("client", Group::Connection, no_subcommand)
        .not_among(Categories::CONNECTION)
        .arity(AtLeast(2))
        .subcommands(&[
            ID,
            GETNAME,
            SETNAME,
            SETINFO,
            CAPA,
            IMPORT_SOURCE,
            REPLY,
            UNBLOCK,
            NO_EVICT,
            NO_TOUCH,
            list::LIST,
            list::INFO,
            kill::KILL,
            pause::PAUSE,
            pause::UNPAUSE,
            tracking::TRACKING,
            tracking::TRACKINGINFO,
            tracking::GETREDIR,
            tracking::CACHING,
            HELP,
        ])
        .databases(Databases::None)
        .doc(
            "2.4.0",
            "Depends on the subcommand",
            "Inspects and controls connections.",
            &[],
        );

const fn command(name: &'static str, run: ServerHandler) -> Command<ServerHandler> {
    Command::new(name, Group::Connection, run)
        .flags(ANYTIME)
        .flags(Flags::KEEPS_CACHING_CHOICE)
}

const ID: Command<ServerHandler> = command("id", id).arity(Exactly(2)).doc(
    "5.0.0",
    "O(1)",
    "Returns the id of this connection.",
    &[],
);

const GETNAME: Command<ServerHandler> = command("getname", name).arity(Exactly(2)).doc(
    "2.6.9",
    "O(1)",
    "Returns the name of this connection.",
    &[],
);

const SETNAME: Command<ServerHandler> = command("setname", set_name)
    .arity(Exactly(3))
    .flags(Flags::CHANGES_CONNECTION)
    .doc(
        "2.6.9",
        "O(1)",
        "Sets the name of this connection.",
        &[Argument::string("connection-name")],
    );

const SETINFO: Command<ServerHandler> = command("setinfo", set_info)
    .arity(Exactly(4))
    .flags(Flags::CHANGES_CONNECTION)
    .doc(
        "7.2.0",
        "O(1)",
        "Records the name or version of this connection's client library.",
        &[Argument::one_of(
            "attr",
            &[
                Argument::string("libname").token("LIB-NAME"),
                Argument::string("libver").token("LIB-VER"),
            ],
        )],
    );

const CAPA: Command<ServerHandler> = command("capa", announce_capabilities)
    .arity(AtLeast(3))
    .flags(Flags::CHANGES_CONNECTION.with(Flags::ALLOW_BUSY))
    .doc(
        "8.0.0",
        "O(1)",
        "Announces what this connection's client can handle.",
        &[Argument::string("capability").multiple()],
    );

const IMPORT_SOURCE: Command<ServerHandler> = command("import-source", import_source)
    .arity(Exactly(3))
    .doc(
        "8.1.0",
        "O(1)",
        "Accepts only OFF, because there is no import mode.",
        ON_OFF,
    );

const REPLY: Command<ServerHandler> = command("reply", reply)
    .arity(Exactly(3))
    .flags(Flags::CHANGES_CONNECTION)
    .doc(
        "3.2.0",
        "O(1)",
        "Turns the replies to this connection off or on, or skips one.",
        &[Argument::one_of(
            "on_off_skip",
            &[
                Argument::word("on", "ON"),
                Argument::word("off", "OFF"),
                Argument::word("skip", "SKIP"),
            ],
        )],
    );

const UNBLOCK: Command<ServerHandler> = command("unblock", unblock)
    .arity(AtLeast(3))
    .flags(Flags::ADMIN)
    .flags(Flags::USES_LEADER_SESSION)
    .doc(
        "5.0.0",
        "O(log N) in the connections",
        "Wakes a blocked connection with a timeout or an error.",
        &[
            Argument::integer("client-id"),
            Argument::one_of(
                "timeout_error",
                &[
                    Argument::word("timeout", "TIMEOUT"),
                    Argument::word("error", "ERROR"),
                ],
            )
            .optional(),
        ],
    );

const ON_OFF: &[Argument] = &[Argument::one_of(
    "enabled",
    &[Argument::word("on", "ON"), Argument::word("off", "OFF")],
)];

const NO_EVICT: Command<ServerHandler> = command("no-evict", no_evict)
    .arity(Exactly(3))
    .flags(Flags::ADMIN)
    .flags(Flags::UNAUDITED)
    .doc(
        "7.0.0",
        "O(1)",
        "Exempts this connection from client eviction, or ends the exemption.",
        ON_OFF,
    );

const NO_TOUCH: Command<ServerHandler> = command("no-touch", no_touch)
    .arity(Exactly(3))
    .flags(Flags::SENT_BY_FOLLOWER.with(Flags::SETS_UP_SESSION))
    .flags(Flags::CHANGES_CONNECTION)
    .flags(Flags::SHOWN_BY_FOLLOWER)
    .doc(
        "7.2.0",
        "O(1)",
        "Controls whether this connection's commands update the LRU and LFU clocks of keys.",
        ON_OFF,
    );

const HELP: Command<ServerHandler> = Command::<ServerHandler>::new("help", Group::Connection, help)
    .arity(Exactly(2))
    .flags(Flags::LOADING.with(Flags::STALE).with(Flags::LOCAL))
    .flags(Flags::KEEPS_CACHING_CHOICE)
    .categories(Categories::NONE)
    .doc("5.0.0", "O(1)", "Lists the subcommands.", &[]);

fn id(_core: &mut Core, session: &mut Session, _args: &mut Args<'_>) -> Result<(), CommandError> {
    let id = i64::try_from(session.id.0).unwrap_or(i64::MAX);
    session.out.reply.integer(id);
    Ok(())
}

fn name(_core: &mut Core, session: &mut Session, _args: &mut Args<'_>) -> Result<(), CommandError> {
    let name = &session.name;
    let shown = (!name.is_empty()).then_some(&**name);
    session.out.reply.bulk_or_null(shown);
    Ok(())
}

fn set_name(
    _core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    session.name = checked_name(args.next()?)?.into();
    session.out.reply.ok();
    Ok(())
}

fn set_info(
    _core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let option = args.next()?;
    let value = args.next()?;
    let is_printable = value.iter().all(|byte| (b'!'..=b'~').contains(byte));
    let checked = |name| {
        let value = is_printable.then(|| Box::<[u8]>::from(value));
        value.ok_or(CommandError::ClientInfoValue(name))
    };
    if option.eq_ignore_ascii_case(b"LIB-NAME") {
        session.library.0 = checked("lib-name")?;
    } else if option.eq_ignore_ascii_case(b"LIB-VER") {
        session.library.1 = checked("lib-ver")?;
    } else {
        let option = String::from_utf8_lossy(option).into();
        return Err(CommandError::ClientInfoOption(option));
    }
    session.out.reply.ok();
    Ok(())
}

/// Followers forward commands instead of redirecting them, so `redirect` is only recorded. As in
/// Valkey, unknown capabilities are ignored.
fn announce_capabilities(
    _core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    for name in args.take_rest() {
        session.capabilities.announce(name);
    }
    session.out.reply.ok();
    Ok(())
}

fn import_source(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    if !args.accept("OFF") {
        let is_wanted = core.config.settings.text("import-mode") == Some(b"yes".as_slice());
        let error = match is_wanted {
            true => AdminError::ImportModeUnsupported,
            false => AdminError::NoImportMode,
        };
        return Err(error.into());
    }
    session.out.reply.ok();
    Ok(())
}

fn reply(_core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    if args.accept("ON") {
        session.reply_mode = ReplyMode::On;
        session.out.reply.ok();
    } else if args.accept("OFF") {
        session.reply_mode = ReplyMode::Off;
    } else if args.accept("SKIP") {
        if session.reply_mode != ReplyMode::Off {
            session.reply_mode = ReplyMode::SkipNext;
        }
    } else {
        return Err(CommandError::Syntax);
    }
    Ok(())
}

fn unblock(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    if args.remaining() > 2 {
        return Err(args.wrong_arguments("CLIENT"));
    }
    let id = SessionId(u64::try_from(args.next_i64()?).unwrap_or(0));
    let with_error = match args.peek() {
        None => false,
        Some(_) if args.accept("TIMEOUT") => false,
        Some(_) if args.accept("ERROR") => true,
        Some(_) => return Err(CommandError::UnblockReason),
    };
    let is_blocked = core
        .clients
        .sessions()
        .get(id)
        .is_some_and(|other| other.blocked.is_some() && !other.requests.awaits_files())
        && !core.features.migration.migrating_keys().is_running_for(id);
    if is_blocked && with_error {
        blocking::unblock_with_error(core, id, "UNBLOCKED client unblocked via CLIENT UNBLOCK");
    } else if is_blocked {
        blocking::unblock_as_timed_out(core, id);
    }
    session.out.reply.integer(i64::from(is_blocked));
    Ok(())
}

/// Parses `ON` or `OFF`.
fn is_on(args: &mut Args<'_>) -> Result<bool, CommandError> {
    if args.accept("ON") {
        Ok(true)
    } else if args.accept("OFF") {
        Ok(false)
    } else {
        Err(CommandError::Syntax)
    }
}

fn no_evict(
    _core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    session.no_evict = is_on(args)?;
    session.out.reply.ok();
    Ok(())
}

fn no_touch(
    _core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    session.no_touch = is_on(args)?;
    session.out.reply.ok();
    Ok(())
}

fn help(_core: &mut Core, session: &mut Session, _args: &mut Args<'_>) -> Result<(), CommandError> {
    write_help(
        session,
        "CLIENT",
        &[
            "ID",
            "    Returns the id of this connection.",
            "INFO",
            "    Returns this connection's line of CLIENT LIST.",
            "LIST [<filter> ...]",
            "    Lists the connections of all nodes that match all filters, one per line. The filters are:",
            "    ID <id> [<id> ...], USER <name>, ADDR <ip:port>, LADDR <ip:port>, IP <ip>, NAME <name>, DB <index>,",
            "    LIB-NAME <name>, LIB-VER <version>, TYPE <type>, FLAGS <letters>, CAPA <letters>, each also with NOT-,",
            "    and MAXAGE <seconds>, IDLE <seconds>, SKIPME yes|no, NODE <id>|LOCAL|ALL.",
            "KILL <ip:port>",
            "    Closes the connection from this address.",
            "KILL <filter> [<filter> ...]",
            "    Closes the connections that match all filters. With only TYPE, FLAGS, CAPA, MAXAGE, IDLE and NOT-",
            "    filters, only on this node.",
            "CAPA <capability> [<capability> ...]",
            "    Announces what the client can handle. Only REDIRECT is known.",
            "IMPORT-SOURCE ON|OFF",
            "    ON is refused, because import-mode is not supported.",
            "GETNAME",
            "    Returns the name of this connection.",
            "SETNAME <name>",
            "    Sets the name of this connection.",
            "SETINFO LIB-NAME|LIB-VER <value>",
            "    Records the name or version of this connection's client library.",
            "REPLY ON|OFF|SKIP",
            "    Turns the replies to this connection off or on, or skips one.",
            "PAUSE <milliseconds> [WRITE|ALL]",
            "    Suspends all commands, or only writes, for the given time.",
            "UNPAUSE",
            "    Ends a pause early.",
            "UNBLOCK <id> [TIMEOUT|ERROR]",
            "    Wakes a blocked connection with a timeout or an error.",
            "NO-EVICT ON|OFF",
            "    Exempts this connection from client eviction, or ends the exemption.",
            "NO-TOUCH ON|OFF",
            "    Controls whether this connection's commands update the LRU and LFU clocks of keys.",
            "TRACKING ON|OFF [REDIRECT <id>] [BCAST] [PREFIX <prefix> ...] [OPTIN] [OPTOUT] [NOLOOP]",
            "    Turns invalidation messages for client-side caching on or off.",
            "CACHING YES|NO",
            "    In OPTIN or OPTOUT mode, sets whether the keys of the next command are tracked.",
            "TRACKINGINFO, GETREDIR",
            "    Return this connection's tracking settings, or the id that receives its invalidations.",
        ],
    );
    Ok(())
}
