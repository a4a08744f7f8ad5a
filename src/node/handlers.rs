//! What the handlers of server commands share, in `commands` and in the features.

use holdfast_engine::command::Flags;
use holdfast_engine::{Args, CommandError};
use holdfast_resp::Reply;

use crate::client::session::Session;
use crate::node::core::Core;

/// The flags of most server commands: not allowed in scripts, but allowed at any time on any node.
pub(crate) const ANYTIME: Flags = Flags::NO_SCRIPT
    .with(Flags::LOADING)
    .with(Flags::STALE)
    .with(Flags::LOCAL);

/// Writes the reply of a HELP subcommand: a heading, the lines, and HELP itself.
pub(crate) fn write_help(session: &mut Session, container: &str, lines: &[&str]) {
    write_help_to(&mut session.out.reply, container, lines);
}

/// Like [`write_help`], for a client without a session.
pub(crate) fn write_help_to(reply: &mut Reply, container: &str, lines: &[&str]) {
    reply.array(lines.len() + 3);
    reply.simple(format!(
        "{container} <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"
    ));
    for line in lines {
        reply.simple(line);
    }
    reply.simple("HELP");
    reply.simple("    Prints this help.");
}

/// The handler of a container command. It never runs, because the arity check rejects a call
/// without a subcommand.
pub(crate) fn no_subcommand(
    _: &mut Core,
    _: &mut Session,
    _: &mut Args<'_>,
) -> Result<(), CommandError> {
    Err(CommandError::Syntax)
}

/// Runs a command that needs more than the keyspace. It writes its reply to the session.
pub(crate) type ServerHandler =
    fn(&mut Core, &mut Session, &mut Args<'_>) -> Result<(), CommandError>;
