//! CLIENT LIST and CLIENT INFO: one line of `name=value` pairs per connection.

use holdfast_engine::command::Arity::{AtLeast, Exactly};
use holdfast_engine::command::{Argument, Command, Flags};
use holdfast_engine::{Args, CommandError, number};

use super::command;
use super::survey::{self, NODE, TYPES, read_node, read_type};
use crate::client::describe::describe;
use crate::client::filter::ClientFilter;
use crate::client::forwarding::survey::{Action, Survey};
use crate::client::session::Session;
use crate::commands::ServerHandler;
use crate::node::core::Core;

pub(super) const LIST: Command<ServerHandler> = command("list", list)
    .tips(&["nondeterministic_output"])
    .arity(AtLeast(2))
    .flags(Flags::ADMIN)
    .doc(
        "2.4.0",
        "O(N) in the connections",
        "Lists the connections, one per line.",
        &[
            NODE,
            Argument::one_of("normal_master_replica_pubsub", TYPES)
                .token("TYPE")
                .optional(),
            Argument::block("id", &[Argument::integer("client-id").multiple()])
                .token("ID")
                .optional(),
        ],
    );

pub(super) const INFO: Command<ServerHandler> = command("info", info)
    .tips(&["nondeterministic_output"])
    .arity(Exactly(2))
    .doc("6.2.0", "O(1)", "Describes this connection.", &[]);

fn list(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let mut filter = ClientFilter::default();
    if args.remaining() >= 2 && args.accept("NODE") {
        filter.node = read_node(core, args.next()?)?;
    }
    if args.remaining() == 2 && args.accept("TYPE") {
        filter.kind = Some(read_type(args.next()?)?);
    } else if args.remaining() > 1 && args.accept("ID") {
        let id = |word: &&[u8]| {
            let id = number::parse_i64(word).and_then(|id| u64::try_from(id).ok());
            id.ok_or(CommandError::InvalidClientId)
        };
        filter.ids = Some(args.take_rest().iter().map(id).collect::<Result<_, _>>()?);
    }
    args.finish()?;
    let survey = Survey {
        action: Action::List,
        filter,
        caller: session.id.0,
    };
    survey::run(core, session, args, (&survey, true), |reply, found| {
        let lines: String = found.iter().map(|one| one.line.as_str()).collect();
        reply.verbatim(*b"txt", lines.as_bytes());
        Ok(())
    })
}

fn info(_core: &mut Core, session: &mut Session, _args: &mut Args<'_>) -> Result<(), CommandError> {
    let line = describe(session);
    session.out.reply.verbatim(*b"txt", line.as_bytes());
    Ok(())
}
