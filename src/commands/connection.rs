//! Connection commands: PING, ECHO, SELECT, QUIT, RESET, AUTH and HELLO.

use holdfast_engine::command::Arity::{AtLeast, Exactly};
use holdfast_engine::command::{Argument, Command, Databases, Flags, Group, Needs, Routing};
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::{Args, CommandError};
use holdfast_resp::Protocol;
use holdfast_wal::mutants::{Mutant, has};

use crate::client::acl::DEFAULT_USER;
use crate::client::session::{Closing, Reads, ReplyMode, Session};
use crate::node::cluster::topology;
use crate::node::core::Core;
use crate::node::greeting::{Credentials, HelloOptions, write_greeting};
use crate::node::handlers::ServerHandler;
use crate::node::logins;
use crate::node::push::tracking;
use crate::raft_group::watch;
use crate::shards;

/// The commands of this module.
pub(crate) const COMMANDS: &[Command<ServerHandler>] =
    &[PING, ECHO, SELECT, QUIT, RESET, AUTH, HELLO];

const FLAGS: Flags = Flags::LOADING
    .with(Flags::STALE)
    .with(Flags::FAST)
    .with(Flags::LOCAL);
const BEFORE_AUTH: Flags = FLAGS
    .with(Flags::NO_SCRIPT)
    .with(Flags::NO_AUTH)
    .with(Flags::ALLOW_BUSY);

const fn command(name: &'static str, run: ServerHandler) -> Command<ServerHandler> {
    Command::new(name, Group::Connection, run)
}

const PING: Command<ServerHandler> = command("ping", ping)
    .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
    .arity(AtLeast(1))
    // Refused while loading, because tools treat PONG as the sign that data is being served.
    .flags(Flags::FAST.with(Flags::LOCAL))
    .flags(
        Flags::ALLOW_SUBSCRIBED
            .with(Flags::ALLOW_REPLICA)
            .with(Flags::REPORTS_STATUS),
    )
    .flags(Flags::CHANGES_NOTHING)
    .routing(Routing::Probes)
    .doc(
        "1.0.0",
        "O(1)",
        "Returns PONG, or the message.",
        &[Argument::string("message").optional()],
    );

const ECHO: Command<ServerHandler> = command("echo", echo)
    .arity(Exactly(2))
    .flags(FLAGS)
    .flags(Flags::CHANGES_NOTHING)
    .doc(
        "1.0.0",
        "O(1)",
        "Returns its argument.",
        &[Argument::string("message")],
    );

const SELECT: Command<ServerHandler> = command("select", select)
    .arity(Exactly(2))
    .flags(FLAGS)
    .flags(Flags::SENT_BY_FOLLOWER.with(Flags::SETS_UP_SESSION))
    .flags(Flags::ALLOW_FROM_PRIMARY)
    .flags(Flags::SHOWN_BY_FOLLOWER)
    .databases(Databases::Selects)
    .doc(
        "1.0.0",
        "O(1)",
        "Selects the database of this connection.",
        &[Argument::integer("index")],
    );

const QUIT: Command<ServerHandler> = command("quit", quit)
    .arity(AtLeast(1))
    .flags(BEFORE_AUTH)
    .flags(
        Flags::NEVER_QUEUED
            .with(Flags::ALLOW_SUBSCRIBED)
            .with(Flags::ALLOW_REPLICA),
    )
    .doc(
        "1.0.0",
        "O(1)",
        "Closes the connection once all replies are sent.",
        &[],
    );

const RESET: Command<ServerHandler> = command("reset", reset)
    .arity(Exactly(1))
    .flags(BEFORE_AUTH)
    .flags(Flags::NEVER_QUEUED.with(Flags::ALLOW_SUBSCRIBED))
    .flags(Flags::SHOWN_BY_FOLLOWER)
    .routing(Routing::Resets)
    .doc(
        "6.2.0",
        "O(1)",
        "Resets this connection to its initial state.",
        &[],
    );

const AUTH: Command<ServerHandler> = command("auth", auth)
    .arity(AtLeast(2))
    .flags(BEFORE_AUTH)
    .flags(Flags::CHANGES_CONNECTION)
    .flags(Flags::READS_OWN_WRITES)
    .needs(Needs::UsersAndSlots)
    .doc(
        "1.0.0",
        "O(N) in the passwords of the user",
        "Authenticates this connection as a user.",
        &[
            Argument::string("username").optional(),
            Argument::string("password"),
        ],
    );

const HELLO: Command<ServerHandler> = command("hello", hello)
    .arity(AtLeast(1))
    .flags(BEFORE_AUTH)
    .flags(Flags::SENT_BY_FOLLOWER)
    .flags(Flags::CHANGES_CONNECTION)
    .flags(Flags::READS_OWN_WRITES)
    .flags(Flags::SHOWN_BY_FOLLOWER)
    .needs(Needs::UsersAndSlots)
    .doc(
        "6.0.0",
        "O(1)",
        "Selects the protocol version, and optionally authenticates and names this connection.",
        &[Argument::block(
            "arguments",
            &[
                Argument::integer("protover"),
                Argument::block(
                    "username_password",
                    &[Argument::string("username"), Argument::string("password")],
                )
                .token("AUTH")
                .optional(),
                Argument::string("clientname").token("SETNAME").optional(),
            ],
        )
        .optional()],
    );

fn ping(_core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    if args.remaining() > 1 {
        return Err(CommandError::WrongArity("ping".into()));
    }
    let message = args.peek();
    let in_subscriber_mode = session.is_in_subscriber_mode();
    let reply = &mut session.out.reply;
    match message {
        _ if in_subscriber_mode => {
            reply.array(2);
            reply.bulk(b"pong");
            reply.bulk(message.unwrap_or_default());
        }
        Some(message) => reply.bulk(message),
        None => reply.simple("PONG"),
    }
    Ok(())
}

fn echo(_core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    session.out.reply.bulk(args.next()?);
    Ok(())
}

fn select(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let number = args.next()?;
    let mut is_from_follower = session.is_forwarded() && !core.execution.is_atomic_block_open();
    if has(Mutant::ForwardedSelectFails) {
        is_from_follower = false;
    }
    session.database = if is_from_follower {
        // The follower has accepted the client's SELECT, and has sent the commands behind it.
        // They must not run in another database.
        let database = DatabaseIndex::parse(number)?;
        if !core.group.keyspace_mut().provide_database(database) {
            session.close_after_replies();
            return Err(CommandError::DatabaseOutOfRange);
        }
        database
    } else {
        core.group.keyspace().database_named(number)?
    };
    session.out.reply.ok();
    Ok(())
}

fn quit(_core: &mut Core, session: &mut Session, _args: &mut Args<'_>) -> Result<(), CommandError> {
    session.out.reply.ok();
    session.closing = Closing::AfterReplies;
    Ok(())
}

fn reset(core: &mut Core, session: &mut Session, _args: &mut Args<'_>) -> Result<(), CommandError> {
    session.transaction = None;
    session.reads = Reads::Leader;
    core.clients
        .pubsub_mut()
        .forget(session.id, &session.subscriptions);
    session.subscriptions = Default::default();
    // Closing the upstream connection also discards the forwarded session on the leader.
    session.upstream = session.upstream.take().and_then(|it| it.after_reset());
    session.requests.discard_forwarded();
    watch::clear(&mut core.group, session);
    core.clients.remove_monitor(session.id);
    tracking::end_tracking(core, session);
    session.is_monitor = false;
    session.database = DatabaseIndex::default();
    session.name = Box::default();
    session.reply_mode = ReplyMode::On;
    session.no_evict = false;
    session.no_touch = false;
    if session.may_run_commands() {
        session.out.note_reset();
    }
    logins::begin(core, session);
    if session.upstream.is_some() {
        session.wake();
    }
    session.out.reply.set_protocol(Protocol::Resp2);
    session.out.reply.simple("RESET");
    Ok(())
}

fn auth(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let command = args.name();
    let (user, password) = match args.take_rest() {
        [_] if !core.clients.users().is_loading
            && core
                .clients
                .users()
                .default_user()
                .permissions()
                .needs_no_password() =>
        {
            session.has_sent_password = true;
            return Err(CommandError::AuthWithoutPassword);
        }
        [password] => (DEFAULT_USER, *password),
        [user, password] => (*user, *password),
        _ => return Err(CommandError::Syntax),
    };
    authenticate(core, session, Credentials { user, password }, command)?;
    session.out.reply.ok();
    Ok(())
}

/// Authenticates the session. `command` is the name as the client typed it, for ACL LOG.
fn authenticate(
    core: &mut Core,
    session: &mut Session,
    credentials: Credentials<'_>,
    command: &[u8],
) -> Result<(), CommandError> {
    if core.clients.users().is_loading {
        return Err(CommandError::Loading);
    }
    let Credentials { user, password } = credentials;
    logins::log_in(core, session, [user, password], command).ok_or(CommandError::WrongPassword)
}

fn hello(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let HelloOptions {
        protocol,
        credentials,
        name,
    } = HelloOptions::read(args)?;
    if let Some(credentials) = credentials {
        authenticate(core, session, credentials, args.name())?;
    }
    if !session.may_run_commands() {
        // While the users are still being loaded, it is unknown whether a password is needed.
        return Err(match core.clients.users().is_loading {
            true => CommandError::Loading,
            false => CommandError::HelloNotAuthenticated,
        });
    }
    if let Some(name) = name {
        session.name = name.into();
    }
    if let Some(protocol) = protocol {
        session.out.reply.set_protocol(protocol);
    }
    session.sync_protocol();
    let mode = shards::server_mode(core);
    // A Raft follower reports "master" if it accepts writes and forwards them.
    let role = if topology::is_read_only(core) {
        "replica"
    } else {
        "master"
    };
    write_greeting(
        &core.config,
        &mut session.out.reply,
        session.id,
        mode,
        Some(role),
    );
    Ok(())
}
