//! CLIENT LIST and CLIENT INFO: one line of `name=value` pairs per connection.

use holdfast_engine::command::Arity::{AtLeast, Exactly};
use holdfast_engine::command::{Command, Flags};
use holdfast_engine::{Args, CommandError};

use super::filters::{self, Filters};
use super::{command, survey};
use crate::client::describe::describe;
use crate::client::forwarding::survey::{Action, Survey};
use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::handlers::ServerHandler;

pub(super) const LIST: Command<ServerHandler> = command("list", list)
    .tips(&["nondeterministic_output"])
    .arity(AtLeast(2))
    .flags(Flags::ADMIN)
    .flags(Flags::UNAUDITED)
    .doc(
        "2.4.0",
        "O(N) in the connections",
        "Lists the connections, one per line.",
        filters::ARGUMENTS,
    );

pub(super) const INFO: Command<ServerHandler> = command("info", info)
    .tips(&["nondeterministic_output"])
    .arity(Exactly(2))
    .doc("6.2.0", "O(1)", "Describes this connection.", &[]);

fn list(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let filters = Filters::read(core, Action::List, args)?;
    let survey = Survey {
        action: Action::List,
        filter: filters.filter,
        caller: session.id.0,
    };
    survey::run(
        core,
        session,
        args,
        (&survey, filters.includes_caller),
        |reply, found| {
            let lines: String = found.iter().map(|one| one.line.as_str()).collect();
            reply.verbatim(*b"txt", lines.as_bytes());
            Ok(())
        },
    )
}

fn info(_core: &mut Core, session: &mut Session, _args: &mut Args<'_>) -> Result<(), CommandError> {
    let line = describe(session);
    session.out.reply.verbatim(*b"txt", line.as_bytes());
    Ok(())
}
