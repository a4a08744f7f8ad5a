//! CLIENT KILL, in its old form (one address) and its new form (filters).

use holdfast_engine::command::Arity::AtLeast;
use holdfast_engine::command::{Argument, Command, Flags};
use holdfast_engine::{Args, CommandError};

use super::filters::{self, Filters};
use super::{command, survey};
use crate::client::filter::ClientFilter;
use crate::client::forwarding::survey::{Action, Survey};
use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::handlers::ServerHandler;

pub(super) const KILL: Command<ServerHandler> = command("kill", kill)
    .arity(AtLeast(3))
    .flags(Flags::ADMIN)
    .doc(
        "2.4.0",
        "O(N) in the connections",
        "Closes connections.",
        &[Argument::one_of(
            "filter",
            &[
                Argument::string("old-format"),
                Argument::block("new-format", filters::ARGUMENTS).multiple(),
            ],
        )],
    );

fn kill(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let caller = session.id.0;
    let survey_of = |filter| Survey {
        action: Action::Kill,
        filter,
        caller,
    };
    if args.remaining() == 1 {
        let survey = survey_of(ClientFilter {
            address: Some(args.next()?.to_vec()),
            ..ClientFilter::default()
        });
        return survey::run(core, session, args, (&survey, true), |reply, found| {
            found.first().ok_or(CommandError::NoSuchClient)?;
            reply.ok();
            Ok(())
        });
    }
    let mut filters = Filters::read(core, Action::Kill, args)?;
    // A filter such as `TYPE normal` is how one node is drained, so it stays on that node.
    if !filters.filter.names_clients() && !filters.names_node {
        filters.filter.node = Some(core.group.raft().id());
    }
    let request = (&survey_of(filters.filter), filters.includes_caller);
    survey::run(core, session, args, request, |reply, found| {
        reply.integer(i64::try_from(found.len()).unwrap_or(i64::MAX));
        Ok(())
    })
}
