//! MODULE, which clients may send to any server. It replies like Redis with loading disabled. In
//! compatibility mode 8 it lists the built-in types under the names of Redis 8's modules.

use holdfast_engine::command::Arity::{self, AtLeast, Exactly};
use holdfast_engine::command::{Argument, Command, Databases, Flags, Group, Needs};
use holdfast_engine::{Args, CommandError};

use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::greeting::{module_names, write_modules};
use crate::node::handlers::ServerHandler;
use crate::node::handlers::{no_subcommand, write_help};

const UNORDERED: &[&str] = &["nondeterministic_output_order"];
const fn command(name: &'static str, group: Group, run: ServerHandler) -> Command<ServerHandler> {
    Command::new(name, group, run)
}

pub(super) const MODULE: Command<ServerHandler> = command("module", Group::Server, no_subcommand)
    .arity(AtLeast(2))
    .databases(Databases::None)
    .needs(Needs::Nothing)
    .doc(
        "4.0.0",
        "Depends on the subcommand",
        "Redis module commands. Modules are not supported.",
        &[],
    )
    .subcommands(&[
        command("help", Group::Server, module_help)
            .arity(Exactly(2))
            .flags(Flags::LOADING.with(Flags::STALE).with(Flags::LOCAL))
            .doc("5.0.0", "O(1)", "Lists the subcommands.", &[]),
        command("list", Group::Server, list_modules)
            .arity(Exactly(2))
            .flags(MODULES)
            .tips(UNORDERED)
            .doc("4.0.0", "O(1)", "Lists the built-in modules.", &[]),
        of_modules("load", AtLeast(3), "4.0.0", LOAD_ARGUMENTS),
        of_modules("loadex", AtLeast(3), "7.0.0", LOADEX_ARGUMENTS),
        of_modules("unload", Exactly(3), "4.0.0", &[Argument::string("name")]),
    ]);

const MODULES: Flags = Flags::ADMIN
    .with(Flags::NO_SCRIPT)
    .with(Flags::LOCAL)
    .with(Flags::UNAUDITED);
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

fn no_module(_: &mut Core, _: &mut Session, _: &mut Args<'_>) -> Result<(), CommandError> {
    Err(CommandError::NoModules)
}

fn list_modules(
    core: &mut Core,
    session: &mut Session,
    _args: &mut Args<'_>,
) -> Result<(), CommandError> {
    write_modules(&mut session.out.reply, module_names(&core.config));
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
            "    Lists the built-in modules if holdfast-compatibility is 8. No others can be loaded.",
        ],
    );
    Ok(())
}
