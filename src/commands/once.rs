//! ONCE, which gives a command or a transaction an idempotency key. `node::exec::once` runs it.

use holdfast_engine::command::Arity::AtLeast;
use holdfast_engine::command::{Argument, Command, Flags, Group, KeySpec};
use holdfast_engine::{Args, CommandError};

use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::handlers::ServerHandler;

/// The commands of this module.
pub(super) const COMMANDS: &[Command<ServerHandler>] = &[ONCE];

/// Only the record's key is declared, so that clients route ONCE without asking for its keys.
const ONCE: Command<ServerHandler> = Command::<ServerHandler>::new("once", Group::Generic, queued)
    .arity(AtLeast(3))
    .flags(Flags::WRITE.with(Flags::DENY_OOM).with(Flags::NO_SCRIPT))
    .flags(Flags::WRAPS_COMMAND.with(Flags::SKIP_MONITOR))
    .keys(&[KeySpec::UPDATE])
    .doc(
        "7.0.0",
        "That of the command, plus O(N) in the size of its arguments and its reply",
        "Runs a command, or the transaction that it opens, at most once, and returns the same reply to every retry.",
        &[
            Argument::key("key"),
            Argument::integer("ttl-ms"),
            Argument::string("command").optional(),
            Argument::string("arg").optional().multiple(),
        ],
    );

/// Answers for the ONCE that is first in a transaction. EXEC itself handles the record.
fn queued(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    // DEBUG can allow scripts to call any command.
    if session.is_script {
        return Err(CommandError::OnceMisplaced);
    }
    crate::node::push::monitor::show(core, session, args.all());
    session.out.reply.ok();
    Ok(())
}
