//! The ACL subcommands that report on users and denials: GETUSER, LIST, USERS, WHOAMI and LOG.

use std::rc::Rc;

use holdfast_engine::command::Arity::{AtLeast, Exactly};
use holdfast_engine::command::{Argument, Command, Flags};
use holdfast_engine::{Args, CommandError};
use holdfast_resp::Reply;

use super::{READ_FLAGS, command};
use crate::client::acl::User;
use crate::client::acl::log::AclLogEntry;
use crate::client::session::Session;
use crate::node::access::audit;
use crate::node::core::Core;
use crate::node::handlers::ANYTIME;
use crate::node::handlers::ServerHandler;
use crate::node::logins;

/// How many entries ACL LOG returns without a count.
const LOG_COUNT_DEFAULT: usize = 10;

pub(super) const GETUSER: Command<ServerHandler> = command("getuser", get_user)
    .arity(Exactly(3))
    .flags(READ_FLAGS)
    .flags(Flags::ALLOW_EACH_SHARD)
    .doc(
        "6.0.0",
        "O(N) in the rules of the user",
        "Returns a user's flags, password hashes and permissions.",
        &[Argument::string("username")],
    );

pub(super) const LIST: Command<ServerHandler> = command("list", list)
    .arity(Exactly(2))
    .flags(READ_FLAGS)
    .flags(Flags::ALLOW_EACH_SHARD)
    .doc(
        "6.0.0",
        "O(N) in the users",
        "Lists the users as lines of the ACL file.",
        &[],
    );

pub(super) const USERS: Command<ServerHandler> = command("users", users)
    .arity(Exactly(2))
    .flags(READ_FLAGS)
    .flags(Flags::ALLOW_EACH_SHARD)
    .doc(
        "6.0.0",
        "O(N) in the users",
        "Lists the names of the users.",
        &[],
    );

pub(super) const WHOAMI: Command<ServerHandler> = command("whoami", who_am_i)
    .arity(Exactly(2))
    .flags(ANYTIME)
    .doc(
        "6.0.0",
        "O(1)",
        "Returns the name of this connection's user.",
        &[],
    );

pub(super) const LOG: Command<ServerHandler> =
    command("log", log).arity(AtLeast(2)).flags(READ_FLAGS).doc(
        "6.0.0",
        "O(N) in the entries",
        "Lists or clears this node's recent denials.",
        &[Argument::one_of(
            "operation",
            &[Argument::integer("count"), Argument::word("reset", "RESET")],
        )
        .optional()],
    );

fn get_user(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let Some(user) = core.clients.users().named(args.next()?) else {
        session.out.reply.null();
        return Ok(());
    };
    let permissions = user.permissions().shown(core.compatibility());
    if !permissions.password_texts().is_empty() {
        logins::check_sees_secrets(session)?;
    }
    let reply = &mut session.out.reply;
    reply.map(7);
    reply.bulk(b"flags");
    let flags = permissions.flags();
    reply.set(flags.len());
    for flag in flags {
        reply.bulk(flag.as_bytes());
    }
    reply.bulk(b"passwords");
    let passwords = permissions.password_texts();
    reply.array(passwords.len());
    for password in passwords {
        reply.bulk(password.as_bytes());
    }
    let selectors = permissions.selector_texts();
    let (root, others) = selectors
        .split_first()
        .expect("every user has a root selector");
    let [rules @ .., databases] = root;
    write_selector(reply, rules);
    reply.bulk(b"selectors");
    reply.array(others.len());
    for selector in others {
        // A program for Redis may compare a whole selector, as redis-py's tests do, so the default
        // is left out.
        let is_default = selector[3].as_slice() == b"alldbs";
        let count = if is_default { 3 } else { 4 };
        reply.map(count);
        write_selector(reply, &selector[..count]);
    }
    // Last, because some clients read the fields of Redis 7.0 by position.
    reply.bulk(b"databases");
    reply.bulk(databases);
    Ok(())
}

fn write_selector(reply: &mut Reply, texts: &[Vec<u8>]) {
    for (name, text) in ["commands", "keys", "channels", "databases"]
        .iter()
        .zip(texts)
    {
        reply.bulk(name.as_bytes());
        reply.bulk(text);
    }
}

fn list(core: &mut Core, session: &mut Session, _args: &mut Args<'_>) -> Result<(), CommandError> {
    let has_password = |user: &Rc<User>| !user.permissions().password_texts().is_empty();
    if core.clients.users().iter().any(has_password) {
        logins::check_sees_secrets(session)?;
    }
    let users = core.clients.users().iter();
    let reply = &mut session.out.reply;
    reply.array(users.len());
    for user in users {
        reply.bulk(&user.line(core.compatibility()));
    }
    Ok(())
}

fn users(core: &mut Core, session: &mut Session, _args: &mut Args<'_>) -> Result<(), CommandError> {
    let users = core.clients.users().iter();
    let reply = &mut session.out.reply;
    reply.array(users.len());
    for user in users {
        reply.bulk(&user.name);
    }
    Ok(())
}

fn who_am_i(
    _core: &mut Core,
    session: &mut Session,
    _args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let name = session.user.name.clone();
    session.out.reply.bulk(&name);
    Ok(())
}

fn log(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    if args.remaining() > 1 {
        return Err(args.wrong_arguments("ACL"));
    }
    if args.accept("RESET") {
        core.clients.users_mut().log.entries.clear();
        audit::prepare(core, audit::sender(session), args.all()).write_line("client");
        session.out.reply.ok();
        return Ok(());
    }
    let count = match args.peek() {
        None => LOG_COUNT_DEFAULT,
        // A negative count returns no entries.
        Some(_) => usize::try_from(args.next_i64()?).unwrap_or(0),
    };
    let entries = &core.clients.users().log.entries;
    let now_ms = crate::platform::clock::wall_ms();
    session.out.reply.array(entries.len().min(count));
    for entry in entries.iter().take(count) {
        write_entry(entry, now_ms, &mut session.out.reply);
    }
    Ok(())
}

fn write_entry(entry: &AclLogEntry, now_ms: i64, reply: &mut Reply) {
    let denial = &entry.denial;
    reply.map(10);
    reply.bulk(b"count");
    reply.integer(number(entry.count));
    let texts: [(&str, &[u8]); 4] = [
        ("reason", denial.reason.as_bytes()),
        ("context", denial.context.name().as_bytes()),
        ("object", &denial.object),
        ("username", &denial.user),
    ];
    for (name, text) in texts {
        reply.bulk(name.as_bytes());
        reply.bulk(text);
    }
    reply.bulk(b"age-seconds");
    reply.double(now_ms.saturating_sub(entry.at_ms) as f64 / 1000.0);
    reply.bulk(b"client-info");
    reply.bulk(entry.client.as_bytes());
    for (name, value) in [
        ("entry-id", number(entry.id)),
        ("timestamp-created", entry.created_ms),
        ("timestamp-last-updated", entry.at_ms),
    ] {
        reply.bulk(name.as_bytes());
        reply.integer(value);
    }
}

fn number(count: u64) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}
