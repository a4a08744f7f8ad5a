//! The ACL command. Changes to users go through the Raft log like any other write.
//!
//! - here: SETUSER, DELUSER, LOAD, SAVE, HELP
//! - `inspect`: GETUSER, LIST, USERS, WHOAMI, LOG
//! - `tools`: CAT, DRYRUN, GENPASS

mod inspect;
mod tools;

use std::rc::Rc;
use std::sync::Arc;

use holdfast_config::rewrite::replace_private_file;
use holdfast_engine::command::Arity::{AtLeast, Exactly};
use holdfast_engine::command::{Argument, Command, Databases, Flags, Group, Needs};
use holdfast_engine::{Args, CommandError};
use tracing::warn;

use crate::client::acl::configured::ConfiguredUsers;
use crate::client::acl::permissions::{Permissions, merge_selectors};
use crate::client::acl::rule::is_one_word;
use crate::client::acl::{DEFAULT_USER, configured};
use crate::client::session::Session;
use crate::node::access::users;
use crate::node::core::Core;
use crate::node::exec::file_writes;
use crate::node::files::inputs::{self, Contents};
use crate::node::handlers::ServerHandler;
use crate::node::handlers::{ANYTIME, no_subcommand, write_help};
use crate::node::settings::edits;

/// The commands of this module.
pub(crate) const COMMANDS: &[Command<ServerHandler>] = &[ACL];

const ACL: Command<ServerHandler> =
    Command::<ServerHandler>::new("acl", Group::Server, no_subcommand)
        .arity(AtLeast(2))
        .subcommands(&[
            tools::CAT,
            DELUSER,
            tools::DRYRUN,
            tools::GENPASS,
            inspect::GETUSER,
            inspect::LIST,
            LOAD,
            inspect::LOG,
            SAVE,
            SETUSER,
            inspect::USERS,
            inspect::WHOAMI,
            HELP,
        ])
        .databases(Databases::None)
        .needs(Needs::UsersAndSlots)
        .doc(
            "6.0.0",
            "Depends on the subcommand",
            "Manages users and their permissions.",
            &[],
        );

const fn command(name: &'static str, run: ServerHandler) -> Command<ServerHandler> {
    Command::new(name, Group::Server, run)
}

/// Only the leader changes users, so these subcommands are refused while loading, unlike in Redis.
const WRITE_FLAGS: Flags = Flags::NO_SCRIPT.with(Flags::STALE).with(Flags::ADMIN);
/// The flags of subcommands that only read users.
const READ_FLAGS: Flags = ANYTIME
    .with(Flags::ADMIN)
    .with(Flags::READS_OWN_WRITES)
    .with(Flags::UNAUDITED);

const SETUSER: Command<ServerHandler> = command("setuser", set_user)
    .arity(AtLeast(3))
    .flags(WRITE_FLAGS.with(Flags::LOGGED))
    .flags(Flags::ALLOW_FULL_SYNC)
    .flags(Flags::ALLOW_EACH_SHARD)
    .doc(
        "6.0.0",
        "O(N) in the rules",
        "Creates or modifies a user.",
        &[
            Argument::string("username"),
            Argument::string("rule").optional().multiple(),
        ],
    );

const DELUSER: Command<ServerHandler> = command("deluser", delete_users)
    .arity(AtLeast(3))
    .flags(WRITE_FLAGS.with(Flags::LOGGED))
    .flags(Flags::ALLOW_FULL_SYNC)
    .flags(Flags::ALLOW_EACH_SHARD)
    .doc(
        "6.0.0",
        "O(N) in the connections",
        "Deletes users and closes their connections.",
        &[Argument::string("username").multiple()],
    );

const LOAD: Command<ServerHandler> = command("load", load)
    .arity(Exactly(2))
    .flags(WRITE_FLAGS.with(Flags::LOGGED))
    .flags(Flags::ALLOW_FULL_SYNC)
    .doc(
        "6.0.0",
        "O(N) in the users",
        "Replaces all users with those in the ACL file.",
        &[],
    );

const SAVE: Command<ServerHandler> = command("save", save)
    .arity(Exactly(2))
    .flags(WRITE_FLAGS)
    .doc(
        "6.0.0",
        "O(N) in the users",
        "Writes all users to the ACL file.",
        &[],
    );

const HELP_FLAGS: Flags = Flags::LOADING.with(Flags::STALE).with(Flags::LOCAL);
const HELP: Command<ServerHandler> = command("help", help)
    .arity(Exactly(2))
    .flags(HELP_FLAGS)
    .doc("6.0.0", "O(1)", "Lists the subcommands.", &[]);

fn shown(bytes: &[u8]) -> Box<str> {
    String::from_utf8_lossy(bytes).into()
}

fn set_user(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let name = args.next()?;
    if !is_one_word(name) {
        return Err(CommandError::UserName);
    }
    let words = args.take_rest();
    let rules = merge_selectors(words).map_err(|at| {
        let word = words.get(at).copied().unwrap_or_default();
        CommandError::SelectorUnmatched(shown(word))
    })?;
    let registry = Rc::clone(core.execution.registry());
    let channels = core.config.acl.channel_default;
    let mut permissions = match core.clients.users().named(name) {
        Some(user) => Permissions::clone(&user.permissions()),
        None => Permissions::none(&registry, channels),
    };
    for rule in rules {
        permissions
            .apply(&registry, channels, &rule)
            .map_err(|reason| CommandError::UserRule {
                rule: shown(&rule),
                reason: reason.to_string().into(),
            })?;
    }
    let rules = permissions.text();
    users::check_format_level(core, &rules)?;
    users::change(core, name, Some(&rules))?;
    users::refresh_users(core, Some(session));
    session.out.reply.ok();
    Ok(())
}

fn delete_users(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let names = args.take_rest();
    if names.contains(&DEFAULT_USER) {
        return Err(CommandError::DefaultUserStays);
    }
    let mut count = 0;
    for name in names {
        if core.group.keyspace().users.rules(name).is_some() {
            users::change(core, name, None)?;
            count += 1;
        }
    }
    users::refresh_users(core, Some(session));
    session.out.reply.integer(count);
    Ok(())
}

fn load(core: &mut Core, session: &mut Session, _args: &mut Args<'_>) -> Result<(), CommandError> {
    let path = core
        .config
        .acl
        .file
        .clone()
        .ok_or(CommandError::NoAclFile)?;
    let failed = |problems: String| CommandError::AclFile(problems.into());
    if session.is_forwarded() {
        let id = core.group.raft().id();
        return Err(failed(format!(
            "ACL LOAD reads the leader's file, not this node's; edit the file of node {id} and send the command there, or restart this node"
        )));
    }
    let text = inputs::value(core, session, &Contents(path.clone()))
        .map_err(|error| failed(configured::unreadable(&path, &error)))?;
    let (registry, channels) = (core.execution.registry(), core.config.acl.channel_default);
    let definitions = configured::parse_file(&path, &text, registry, channels).map_err(failed)?;
    for definition in &definitions {
        users::check_format_level(core, &definition.rules)?;
    }
    edits::load(core, ConfiguredUsers::of_file(&text, definitions))?;
    users::refresh_users(core, Some(session));
    session.out.reply.ok();
    Ok(())
}

fn save(core: &mut Core, session: &mut Session, _args: &mut Args<'_>) -> Result<(), CommandError> {
    let path = core
        .config
        .acl
        .file
        .clone()
        .ok_or(CommandError::NoAclFile)?;
    let (text, file) = configured::to_file(core.clients.users());
    let text = Arc::<[u8]>::from(text);
    inputs::note_written(core, session, path.clone(), &text);
    let write = move || {
        replace_private_file(&path, &text).inspect_err(|error| {
            warn!(path = %path.display(), %error, "cannot save the ACL file; the old file is unchanged");
        })
    };
    file_writes::write(core, session, "acl|save", write, |core, written| {
        written.map_err(|_| CommandError::AclNotSaved)?;
        edits::note_acl_file(core, file);
        Ok(())
    })
}

fn help(_core: &mut Core, session: &mut Session, _args: &mut Args<'_>) -> Result<(), CommandError> {
    write_help(
        session,
        "ACL",
        &[
            "CAT [<category>]",
            "    Lists the categories, or the commands of one.",
            "DELUSER <username> [<username> ...]",
            "    Deletes users and closes their connections.",
            "DRYRUN <username> <command> [<arg> ...]",
            "    Checks whether a user may run a command, without running it.",
            "GENPASS [<bits>]",
            "    Generates a random password of <bits> bits (default: 256).",
            "GETUSER <username>",
            "    Returns a user's flags, password hashes and permissions.",
            "LIST",
            "    Lists the users as lines of the ACL file.",
            "LOAD",
            "    Replaces all users with those in the ACL file.",
            "LOG [<count> | RESET]",
            "    Lists or clears this node's recent denials.",
            "SAVE",
            "    Writes all users to the ACL file. The Raft log stores them even without this.",
            "SETUSER <username> [<rule> ...]",
            "    Creates or modifies a user. The change is durable like any write.",
            "USERS",
            "    Lists the names of the users.",
            "WHOAMI",
            "    Returns the name of this connection's user.",
        ],
    );
    Ok(())
}
