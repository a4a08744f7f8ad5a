//! The HOLDFAST command: import, export, restore, purging the history, and the note of a copy. Paths are
//! relative to `holdfast-files-dir` and cannot leave it. Without that option, import and export are disabled.

use holdfast_config::{ExportOptions, ExportTarget, Permission};
use holdfast_engine::command::Arity::{AtLeast, Exactly};
use holdfast_engine::command::{Argument, Command, Databases, Flags, Group, Routing};
use holdfast_engine::{Args, CommandError};

use crate::client::session::Session;
use crate::migration::import::restore::NOT_AWAITED;
use crate::migration::state::queue::Job;
use crate::migration::state::source::copy;
use crate::migration::state::source::restore::{Request, has_configured_password, may_be_awaited};
use crate::node::access::audit;
use crate::node::core::Core;
use crate::node::exec::blocking;
use crate::node::files::import_options::{ImportOptions, Present, accept_loss};
use crate::node::files::paths::resolve_path;
use crate::node::handlers::ServerHandler;
use crate::node::handlers::{no_subcommand, write_help};
use crate::raft_group::purges;
use crate::shards::plans::import::start_here;

/// The commands of this module.
pub(crate) const COMMANDS: &[Command<ServerHandler>] = &[HOLDFAST];

const HOLDFAST: Command<ServerHandler> =
    Command::<ServerHandler>::new("holdfast", Group::Server, no_subcommand)
        .arity(AtLeast(2))
        .subcommands(&[EXPORT, IMPORT, RESTORE, HISTORY, NOTE, HELP])
        .doc(
            "0.1.0",
            "Depends on the subcommand",
            "Imports and exports Redis data files, restores a backup, and purges the history.",
            &[],
        );

const fn command(name: &'static str, run: ServerHandler) -> Command<ServerHandler> {
    Command::new(name, Group::Server, run)
}

const FLAGS: Flags = Flags::ADMIN
    .with(Flags::NO_SCRIPT)
    .with(Flags::NO_ASYNC_LOADING)
    .with(Flags::NO_MULTI)
    .with(Flags::LOCAL);

const EXPORT: Command<ServerHandler> = command("export", export)
    .arity(AtLeast(3))
    .flags(FLAGS)
    .routing(Routing::AtReadIndex)
    .doc(
        "0.1.0",
        "O(1); the background export is O(N) in the keys",
        "Exports all data as an RDB file or an append-only directory that Redis can load.",
        &[
            Argument::string("path"),
            Argument::string("version").token("TARGET").optional(),
            Argument::word("allowloss", "ALLOWLOSS").optional(),
        ],
    );

const IMPORT: Command<ServerHandler> = command("import", import)
    .arity(AtLeast(3))
    .flags(FLAGS.with(Flags::ACTS_OUTSIDE_LOG))
    .flags(Flags::ALLOW_INTERRUPTED_IMPORT)
    .doc(
        "0.1.0",
        "O(1); the background import is O(N) in the imported data",
        "Imports an RDB file, an append-only file or a data directory.",
        &[
            Argument::string("path"),
            Argument::one_of(
                "present",
                &[
                    Argument::word("flush", "FLUSH"),
                    Argument::word("replace", "REPLACE"),
                ],
            )
            .optional(),
            Argument::word("allowloss", "ALLOWLOSS").optional(),
        ],
    );

const RESTORE: Command<ServerHandler> = command("restore", restore)
    .arity(AtLeast(2))
    .flags(
        Flags::ADMIN
            .with(Flags::NO_SCRIPT)
            .with(Flags::NO_MULTI)
            .with(Flags::LOCAL)
            .with(Flags::LOADING)
            .with(Flags::STALE)
            .with(Flags::ACTS_OUTSIDE_LOG),
    )
    .doc(
        "0.5.0",
        "O(N) in the restored data",
        "Restores the backup into a new cluster that waits for it.",
        &[
            Argument::string("time").token("TIME").optional(),
            Argument::word("takeover", "TAKEOVER").optional(),
            Argument::word("allowloss", "ALLOWLOSS").optional(),
        ],
    );

const HISTORY: Command<ServerHandler> = command("history", history)
    .arity(Exactly(3))
    .flags(FLAGS.with(Flags::ACTS_OUTSIDE_LOG))
    .databases(Databases::None)
    .routing(Routing::Leader)
    .doc(
        "0.2.0",
        "O(N) in the keys, since it takes a snapshot",
        "Erases the history, old snapshots and the old log, so that deleted data is gone from the disk.",
        &[Argument::word("purge", "PURGE")],
    );

const NOTE: Command<ServerHandler> = command("note", note)
    .arity(Exactly(3))
    .flags(Flags::ADMIN.with(Flags::NO_SCRIPT).with(Flags::NO_MULTI))
    .flags(Flags::LOGGED.with(Flags::STALE))
    .flags(Flags::ALLOW_FULL_SYNC)
    .doc(
        "0.8.0",
        "O(1)",
        "Stores what holdfast-doctor migrate keeps between its runs.",
        &[Argument::string("text")],
    );

const HELP: Command<ServerHandler> = command("help", help)
    .arity(Exactly(2))
    .flags(Flags::LOADING.with(Flags::STALE).with(Flags::LOCAL))
    .doc("0.1.0", "O(1)", "Lists the subcommands.", &[]);

fn export(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let path = resolve_path(core, session, args.next()?)?.path;
    let target = if args.accept("TARGET") {
        ExportTarget::of_name(args.next()?).ok_or(CommandError::ExportTarget)?
    } else {
        ExportTarget::default()
    };
    let options = ExportOptions {
        path,
        target,
        allows_loss: args.accept("ALLOWLOSS"),
    };
    args.finish()?;
    if !core
        .features
        .migration
        .queue_mut()
        .begin(Job::Export(options))
    {
        return Err(CommandError::TransferUnderway);
    }
    session.out.reply.simple("Background export started");
    Ok(())
}

fn import(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let path = resolve_path(core, session, args.next()?)?.path;
    let (present, on_loss) = (Present::accept(args), accept_loss(args));
    args.finish()?;
    start_here(
        core,
        ImportOptions {
            path,
            present,
            on_loss,
        },
    )?;
    session.out.reply.simple("Background import started");
    Ok(())
}

fn restore(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let mut request = Request::default();
    loop {
        if request.time.is_none() && args.accept("TIME") {
            request.time =
                Some(String::from_utf8_lossy(args.next()?).replace(char::is_control, "?"));
        } else if args.accept("TAKEOVER") {
            request.takes_over = true;
        } else if args.next_is("ALLOWLOSS") {
            request.on_loss = accept_loss(args);
        } else {
            break;
        }
    }
    args.finish()?;
    let record = audit::prepare(core, audit::sender(session), args.all());
    let why = if !may_be_awaited(core) {
        NOT_AWAITED
    } else if !has_configured_password(core, session) && !Permission::Local.allows(&session.stream)
    {
        // The users and their passwords are in the backup, so anyone may be able to connect.
        "HOLDFAST RESTORE needs a user with a password from the configuration, or a local connection"
    } else if core.config.once.import.is_some() {
        "this node was started with --import, and imports that source"
    } else if !core
        .features
        .migration
        .source_mut()
        .restores
        .begin(request, session.id, record)
    {
        "a restore with other arguments is running on this node"
    } else {
        blocking::block_for_work(core, session, args.all());
        return Ok(());
    };
    Err(CommandError::Raft(why.into()))
}

fn history(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    if !args.accept("PURGE") {
        return Err(CommandError::Syntax);
    }
    let record = audit::prepare(core, audit::sender(session), args.all());
    purges::request(&mut core.group, session.id, record);
    blocking::block_for_work(core, session, args.all());
    Ok(())
}

fn note(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    copy::set_note(core, args.next()?).map_err(|why| CommandError::Raft(why.into()))?;
    session.need = core.group.keyspace().dirty.need_of_all();
    session.out.reply.ok();
    Ok(())
}

fn help(_: &mut Core, session: &mut Session, _: &mut Args<'_>) -> Result<(), CommandError> {
    let lines = [
        "EXPORT <path> [TARGET <7.0|7.4|8|8.8|8.12|stack|valkey9>] [ALLOWLOSS]",
        "    Exports all data to <path> in holdfast-files-dir: an RDB file if the name ends in .rdb,",
        "    otherwise an append-only directory. INFO persistence shows the status.",
        "IMPORT <path> [FLUSH|REPLACE] [ALLOWLOSS]",
        "    Imports an RDB file, append-only file or data directory of Redis or Valkey. The keyspace",
        "    must be empty, unless FLUSH empties it first or REPLACE overwrites keys of the same name.",
        "    It fails if data is missing or stale, and lists what ALLOWLOSS would accept.",
        "RESTORE [TIME <time>] [TAKEOVER] [ALLOWLOSS]",
        "    Restores the backup at holdfast-backup-location into a new cluster that waits for it, and",
        "    replies when that is done. TAKEOVER also makes this cluster the one that is backed up there.",
        "HISTORY PURGE",
        "    Erases the history, old snapshots and the old log on every node, so that deleted data is",
        "    gone from their disks. Replies when the leader is done. INFO persistence shows the status.",
        "NOTE <text>",
        "    Stores what holdfast-doctor migrate keeps between its runs. INFO replication shows it.",
    ];
    write_help(session, "HOLDFAST", &lines);
    Ok(())
}
