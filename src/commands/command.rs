//! The COMMAND command. All of its replies are derived from the command definitions.
//!
//! `describe` writes the reply of COMMAND INFO, and `docs` that of COMMAND DOCS.

mod describe;
mod docs;

use holdfast_engine::command::Arity::{AtLeast, Exactly};
use holdfast_engine::command::{Argument, Categories, Command, Flags, Group};
use holdfast_engine::pattern::matches;
use holdfast_engine::{Args, CommandError};
use holdfast_resp::Reply;

use crate::client::acl::categories;
use crate::client::keys;
use crate::client::registry::Registered;
use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::handlers::ServerHandler;
use crate::node::handlers::write_help;

/// The commands of this module.
pub(crate) const COMMANDS: &[Command<ServerHandler>] = &[COMMAND];

const fn command(name: &'static str, run: ServerHandler) -> Command<ServerHandler> {
    Command::new(name, Group::Server, run)
        .flags(Flags::LOADING.with(Flags::STALE).with(Flags::LOCAL))
        .categories(Categories::CONNECTION)
}

const COMMAND: Command<ServerHandler> = command("command", all)
    .tips(&["nondeterministic_output_order"])
    .arity(AtLeast(1))
    .subcommands(&[COUNT, INFO, DOCS, LIST, GETKEYS, GETKEYSANDFLAGS, HELP])
    .doc(
        "2.8.13",
        "O(N) in the commands",
        "Returns the arity, flags and key positions of all commands.",
        &[],
    );

const COUNT: Command<ServerHandler> = command("count", count).arity(Exactly(2)).doc(
    "2.8.13",
    "O(1)",
    "Returns the number of commands.",
    &[],
);

const NAMES: &[Argument] = &[Argument::string("command-name").optional().multiple()];

const INFO: Command<ServerHandler> = command("info", info)
    .tips(&["nondeterministic_output_order"])
    .arity(AtLeast(2))
    .doc(
        "2.8.13",
        "O(N) in the commands",
        "Returns the arity, flags and key positions of the given commands, or of all.",
        NAMES,
    );

const DOCS: Command<ServerHandler> = command("docs", docs)
    .tips(&["nondeterministic_output_order"])
    .arity(AtLeast(2))
    .doc(
        "7.0.0",
        "O(N) in the commands",
        "Returns the documentation of the given commands, or of all.",
        NAMES,
    );

const LIST: Command<ServerHandler> = command("list", list)
    .tips(&["nondeterministic_output_order"])
    .arity(AtLeast(2))
    .doc(
        "7.0.0",
        "O(N) in the commands",
        "Lists command names, optionally filtered.",
        &[Argument::one_of(
            "filterby",
            &[
                Argument::string("module-name").token("MODULE"),
                Argument::string("category").token("ACLCAT"),
                Argument::new("pattern", holdfast_engine::command::ArgumentKind::Pattern)
                    .token("PATTERN"),
            ],
        )
        .token("FILTERBY")
        .optional()],
    );

const GETKEYS: Command<ServerHandler> = command("getkeys", get_keys).arity(AtLeast(4)).doc(
    "2.8.13",
    "O(N) in the arguments",
    "Returns the keys that a command line accesses.",
    &[],
);

const GETKEYSANDFLAGS: Command<ServerHandler> = command("getkeysandflags", get_keys_and_flags)
    .arity(AtLeast(4))
    .doc(
        "7.0.0",
        "O(N) in the arguments",
        "Returns the keys that a command line accesses, with their access flags.",
        &[],
    );

const HELP: Command<ServerHandler> =
    command("help", help)
        .arity(Exactly(2))
        .doc("5.0.0", "O(1)", "Lists the subcommands.", &[]);

fn all(core: &mut Core, session: &mut Session, _args: &mut Args<'_>) -> Result<(), CommandError> {
    let registry = core.execution.registry();
    let (protocol, compatibility) = (session.out.reply.protocol(), core.compatibility());
    let mut described = registry.described.borrow_mut();
    described.take_if(|it| (it.0, it.1) != (protocol, compatibility));
    let (_, _, bytes) = described.get_or_insert_with(|| {
        let mut reply = Reply::new(protocol);
        reply.array(registry.iter().count());
        for command in registry.iter() {
            describe::write(&mut reply, command, compatibility);
        }
        (protocol, compatibility, reply.joined().to_vec())
    });
    session.out.reply.raw(bytes);
    Ok(())
}

fn count(core: &mut Core, session: &mut Session, _args: &mut Args<'_>) -> Result<(), CommandError> {
    let count = core.execution.registry().iter().count();
    session
        .out
        .reply
        .integer(i64::try_from(count).unwrap_or(i64::MAX));
    Ok(())
}

fn info(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let names = args.take_rest();
    if names.is_empty() {
        return all(core, session, args);
    }
    let reply = &mut session.out.reply;
    reply.array(names.len());
    for name in names {
        match core.execution.registry().named(name) {
            Some(command) => describe::write(reply, command, core.compatibility()),
            None => reply.null(),
        }
    }
    Ok(())
}

fn docs(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let names = args.take_rest();
    let registry = core.execution.registry();
    let wanted: Vec<&Registered> = if names.is_empty() {
        registry.iter().collect()
    } else {
        names
            .iter()
            .filter_map(|name| registry.named(name))
            .collect()
    };
    let reply = &mut session.out.reply;
    reply.map(wanted.len());
    for command in wanted {
        reply.bulk(command.full_name.as_bytes());
        docs::write(reply, command);
    }
    Ok(())
}

/// The filter of COMMAND LIST.
enum Filter<'a> {
    All,
    Module,
    Category(Option<Categories>),
    Pattern(&'a [u8]),
}

impl<'a> Filter<'a> {
    fn read(args: &mut Args<'a>) -> Result<Self, CommandError> {
        if args.is_done() {
            return Ok(Self::All);
        }
        if args.remaining() != 3 || !args.accept("FILTERBY") {
            return Err(CommandError::Syntax);
        }
        if args.accept("MODULE") {
            return Ok(Self::Module);
        }
        if args.accept("ACLCAT") {
            return Ok(Self::Category(categories::named(args.next()?)));
        }
        if args.accept("PATTERN") {
            return Ok(Self::Pattern(args.next()?));
        }
        Err(CommandError::Syntax)
    }

    fn accepts(&self, command: &Registered) -> bool {
        match self {
            Self::All => true,
            // Modules are not supported, so no command comes from one.
            Self::Module => false,
            Self::Category(category) => {
                category.is_some_and(|category| command.categories().has(category))
            }
            Self::Pattern(pattern) => {
                let pattern = pattern.to_ascii_lowercase();
                matches(&pattern, command.full_name.as_bytes())
            }
        }
    }
}

fn list(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let filter = Filter::read(args)?;
    let mut names = Vec::new();
    for command in core.execution.registry().iter() {
        names.extend(filter.accepts(command).then_some(command.full_name));
        let subcommands = command.subcommands.iter();
        names.extend(
            subcommands
                .filter(|subcommand| filter.accepts(subcommand))
                .map(|subcommand| subcommand.full_name),
        );
    }
    let reply = &mut session.out.reply;
    reply.array(names.len());
    for name in names {
        reply.bulk(name.as_bytes());
    }
    Ok(())
}

fn get_keys(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let found = keys::find(core.execution.registry(), args.take_rest())?;
    let reply = &mut session.out.reply;
    reply.array(found.len());
    for (key, _) in found {
        reply.bulk(key);
    }
    Ok(())
}

fn get_keys_and_flags(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let found = keys::find(core.execution.registry(), args.take_rest())?;
    let reply = &mut session.out.reply;
    reply.array(found.len());
    for (key, flags) in found {
        reply.array(2);
        reply.bulk(key);
        describe::write_simple_set(reply, &flags);
    }
    Ok(())
}

fn help(_core: &mut Core, session: &mut Session, _args: &mut Args<'_>) -> Result<(), CommandError> {
    write_help(
        session,
        "COMMAND",
        &[
            "(no subcommand)",
            "    Returns the arity, flags and key positions of all commands.",
            "COUNT",
            "    Returns the number of commands.",
            "LIST [FILTERBY MODULE|ACLCAT|PATTERN <value>]",
            "    Lists command names, optionally filtered.",
            "INFO [<command> ...]",
            "    Returns the arity, flags and key positions of the given commands, or of all.",
            "DOCS [<command> ...]",
            "    Returns the documentation of the given commands, or of all.",
            "GETKEYS <command line>",
            "    Returns the keys that a command line accesses.",
            "GETKEYSANDFLAGS <command line>",
            "    Returns the keys that a command line accesses, with their access flags.",
        ],
    );
    Ok(())
}
