//! SAVE, BGSAVE, BGREWRITEAOF and LASTSAVE. Writes are durable without these commands. The first
//! three take a snapshot, which Redis can load and which lets the Raft log be purged.

use holdfast_engine::command::Arity::{AtLeast, Exactly};
use holdfast_engine::command::{Argument, Categories, Command, Databases, Flags, Group};
use holdfast_engine::{Args, CommandError};

use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::exec::blocking;
use crate::node::handlers::ServerHandler;
use crate::raft_group::snapshots::cancel::{self, Cancelled};
use crate::raft_group::snapshots::{self, AfterSave, Purpose};

/// The commands of this module.
pub(crate) const COMMANDS: &[Command<ServerHandler>] = &[SAVE, BGSAVE, BGREWRITEAOF, LASTSAVE];

const FLAGS: Flags = Flags::ADMIN
    .with(Flags::NO_SCRIPT)
    .with(Flags::NO_ASYNC_LOADING)
    .with(Flags::LOCAL);

const fn command(name: &'static str, run: ServerHandler) -> Command<ServerHandler> {
    Command::new(name, Group::Server, run)
}

const SAVE: Command<ServerHandler> = command("save", save)
    .arity(Exactly(1))
    .flags(FLAGS.with(Flags::NO_MULTI))
    .databases(Databases::None)
    .doc(
        "1.0.0",
        "O(N) where N is the number of keys",
        "Writes a snapshot as an RDB file, and replies once it is on disk.",
        &[],
    );

const BGSAVE: Command<ServerHandler> = command("bgsave", bgsave)
    .arity(AtLeast(1))
    .flags(FLAGS)
    .databases(Databases::None)
    .doc(
        "1.0.0",
        "O(1)",
        "Starts writing a snapshot as an RDB file in the background, or cancels it.",
        &[Argument::one_of(
            "operation",
            &[
                Argument::word("schedule", "SCHEDULE"),
                Argument::word("cancel", "CANCEL"),
            ],
        )
        .optional()],
    );

const BGREWRITEAOF: Command<ServerHandler> = command("bgrewriteaof", bgrewriteaof)
    .arity(Exactly(1))
    .flags(FLAGS)
    .databases(Databases::None)
    .doc(
        "1.0.0",
        "O(1)",
        "Starts a snapshot like BGSAVE, which lets the Raft log be purged.",
        &[],
    );

const LASTSAVE: Command<ServerHandler> = command("lastsave", lastsave)
    .tips(&["nondeterministic_output"])
    .arity(Exactly(1))
    .flags(
        Flags::LOADING
            .with(Flags::STALE)
            .with(Flags::FAST)
            .with(Flags::LOCAL),
    )
    .categories(Categories::ADMIN.with(Categories::DANGEROUS))
    .doc(
        "1.0.0",
        "O(1)",
        "Returns the Unix time at which the last snapshot finished.",
        &[],
    );

fn save(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    if core.group.snapshots().underway_for() == Some(Purpose::Save) {
        return Err(CommandError::SaveInProgress);
    }
    block_for_save(core, session, args, AfterSave::Answer(session.id));
    Ok(())
}

/// Requests a snapshot and blocks the session until it has finished.
pub(super) fn block_for_save(
    core: &mut Core,
    session: &mut Session,
    args: &Args<'_>,
    after: AfterSave,
) {
    snapshots::request_then(&mut core.group, after);
    // The session waits for no key. The end of the snapshot unblocks it.
    blocking::block_for_work(core, session, args.all());
}

fn bgsave(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    if args.accept("CANCEL") {
        args.finish()?;
        let answer = match cancel::cancel(&mut core.group)? {
            Cancelled::Started => "Background saving cancelled",
            // Outside a transaction, BGSAVE has answered that it started.
            Cancelled::Requested if session.may_block => "Background saving cancelled",
            Cancelled::Requested | Cancelled::Scheduled => "Scheduled background saving cancelled",
        };
        session.out.reply.simple(answer);
        return Ok(());
    }
    let may_wait = args.accept("SCHEDULE");
    args.finish()?;
    let answer = match core.group.snapshots().underway_for() {
        // Inside a transaction, the snapshot starts after EXEC.
        None if !session.may_block => "Background saving scheduled",
        None => "Background saving started",
        Some(Purpose::Save) => return Err(CommandError::SaveInProgress),
        Some(Purpose::Rewrite) if may_wait => "Background saving scheduled",
        Some(Purpose::Rewrite) => return Err(CommandError::SaveDuringRewrite),
    };
    cancel::request_cancellable(&mut core.group);
    session.out.reply.simple(answer);
    Ok(())
}

fn bgrewriteaof(
    core: &mut Core,
    session: &mut Session,
    _args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let answer = match core.group.snapshots().underway_for() {
        None if session.may_block => "Background append only file rewriting started",
        None | Some(Purpose::Save) => "Background append only file rewriting scheduled",
        Some(Purpose::Rewrite) => return Err(CommandError::RewriteInProgress),
    };
    snapshots::request(&mut core.group, Purpose::Rewrite);
    session.out.reply.simple(answer);
    Ok(())
}

fn lastsave(
    core: &mut Core,
    session: &mut Session,
    _args: &mut Args<'_>,
) -> Result<(), CommandError> {
    session
        .out
        .reply
        .integer(core.group.snapshots().facts.last_save_seconds);
    Ok(())
}
