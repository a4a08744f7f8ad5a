//! CLIENT PAUSE and CLIENT UNPAUSE. The handlers only start and end a pause. Dispatch holds back
//! the affected commands, and the periodic timer ends a pause that has run out.

use std::time::Duration;

use holdfast_engine::command::Arity::{AtLeast, Exactly};
use holdfast_engine::command::{Argument, Command, Flags};
use holdfast_engine::{Args, CommandError, number};

use super::command;
use crate::client::pause::PauseScope;
use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::effects::hiding;
use crate::node::exec::pause;
use crate::node::handlers::ServerHandler;
use crate::node::settings::provisional;
use crate::platform::clock;

pub(super) const PAUSE: Command<ServerHandler> = command("pause", pause)
    .arity(AtLeast(3))
    .flags(Flags::ADMIN)
    .flags(Flags::PREFERS_LEADER)
    .doc(
        "2.9.50",
        "O(1)",
        "Suspends all commands, or only writes, for the given time.",
        &[
            Argument::integer("timeout"),
            Argument::one_of(
                "mode",
                &[
                    Argument::word("write", "WRITE"),
                    Argument::word("all", "ALL"),
                ],
            )
            .optional(),
        ],
    );

pub(super) const UNPAUSE: Command<ServerHandler> = command("unpause", unpause)
    .arity(Exactly(2))
    .flags(Flags::ADMIN)
    .flags(Flags::PREFERS_LEADER)
    .doc(
        "6.2.0",
        "O(N) in the waiting connections",
        "Ends a pause early.",
        &[],
    );

fn pause(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    if args.remaining() > 2 {
        return Err(args.wrong_arguments("CLIENT"));
    }
    let ms = number::parse_i64(args.next()?).ok_or(CommandError::TimeoutNotAnInteger)?;
    let ms = u64::try_from(ms).map_err(|_| CommandError::NegativeTimeout)?;
    let scope = match args.peek() {
        None => PauseScope::All,
        Some(_) if args.accept("ALL") => PauseScope::All,
        Some(_) if args.accept("WRITE") => PauseScope::Writes,
        Some(_) => return Err(CommandError::PauseMode),
    };
    // As in Redis, the end of the pause must be representable as a Unix time in milliseconds.
    let is_possible = core
        .group
        .keyspace()
        .now_ms()
        .checked_add_unsigned(ms)
        .is_some();
    let until = clock::now().checked_add(Duration::from_millis(ms));
    let until = until.filter(|_| is_possible);
    let until = until.ok_or(CommandError::TimeoutOutOfRange)?;
    provisional::add_pause(core, session)?;
    core.clients.pause_mut().start(scope, until);
    hiding::update(core);
    if scope == PauseScope::All {
        pause::end_read_leases(core, session);
    }
    session.out.reply.ok();
    Ok(())
}

fn unpause(
    core: &mut Core,
    session: &mut Session,
    _args: &mut Args<'_>,
) -> Result<(), CommandError> {
    pause::end(core);
    session.out.reply.ok();
    Ok(())
}
