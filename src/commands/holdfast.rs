//! HOLDFAST: what this server can do with files. Paths are taken from `holdfast-files-dir` on, and nothing
//! outside of it can be named; without that option nothing is read or written.

use std::path::{Component, Path, PathBuf};

use holdfast_config::{ExportOptions, ExportTarget};
use holdfast_engine::command::Arity::{AtLeast, Exactly};
use holdfast_engine::command::{Argument, Command, Flags, Group};
use holdfast_engine::{Args, CommandError};

use super::{ServerHandler, no_subcommand, write_help};
use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::transfers::jobs::{ImportOptions, Job, Present};
use crate::shard::replication::Phase;

/// The family.
pub const COMMANDS: &[Command<ServerHandler>] = &[HOLDFAST];

const HOLDFAST: Command<ServerHandler> =
    Command::<ServerHandler>::new("holdfast", Group::Server, no_subcommand)
        .arity(AtLeast(2))
        .subcommands(&[EXPORT, IMPORT, HELP])
        .doc(
            "0.1.0",
            "Depends on subcommand.",
            "Writes and reads files of other servers.",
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
    .doc(
        "0.1.0",
        "O(1), and a snapshot and as much again on a thread",
        "Writes all data as an RDB file or an append-only directory that Redis loads.",
        &[
            Argument::string("path"),
            Argument::string("version").token("TARGET").optional(),
        ],
    );

const IMPORT: Command<ServerHandler> = command("import", import)
    .arity(AtLeast(3))
    .flags(FLAGS)
    .doc(
        "0.1.0",
        "O(1), and what the commands that it stands for cost",
        "Takes in the data of an RDB file, an append-only file, or a data directory.",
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
        ],
    );

const HELP: Command<ServerHandler> = command("help", help)
    .arity(Exactly(2))
    .flags(Flags::LOADING.with(Flags::STALE).with(Flags::LOCAL))
    .doc("0.1.0", "O(1)", "Lists the subcommands.", &[]);

/// The path that a client means, if the configuration lets clients name any.
fn path(core: &Core, name: &[u8]) -> Result<PathBuf, CommandError> {
    let dir = core.config.transfers.dir.as_ref();
    let dir = dir.ok_or(CommandError::NoFilesDir)?;
    let name = std::str::from_utf8(name).map_err(|_| CommandError::PathOutside)?;
    let is_plain = |part: Component<'_>| matches!(part, Component::Normal(_));
    if name.is_empty() || !Path::new(name).components().all(is_plain) {
        return Err(CommandError::PathOutside);
    }
    // A symbolic link would lead out of it.
    let root = core.config.dir.join(dir);
    let root = root.canonicalize().unwrap_or(root);
    let path = root.join(name);
    let there = path.ancestors().find_map(|part| part.canonicalize().ok());
    if there.is_some_and(|there| there.starts_with(&root)) {
        Ok(path)
    } else {
        Err(CommandError::PathOutside)
    }
}

fn export(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let path = path(core, args.next()?)?;
    let target = if args.accept("TARGET") {
        ExportTarget::of_name(args.next()?).ok_or(CommandError::ExportTarget)?
    } else {
        ExportTarget::default()
    };
    args.finish()?;
    if !core
        .transfers
        .jobs_mut()
        .begin(Job::Export(ExportOptions { path, target }))
    {
        return Err(CommandError::TransferUnderway);
    }
    session.out.reply.simple("Background export started");
    Ok(())
}

fn import(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let path = path(core, args.next()?)?;
    let present = if args.accept("FLUSH") {
        Present::Flushed
    } else if args.accept("REPLACE") {
        Present::Replaced
    } else {
        Present::Absent
    };
    args.finish()?;
    if core.shard.phase() != Phase::Leading || core.has_primary() {
        return Err(CommandError::ImportFollows);
    }
    if present == Present::Absent && !core.shard.keyspace().is_empty() {
        return Err(CommandError::ImportNotEmpty);
    }
    let wish = ImportOptions { path, present };
    if !core.transfers.jobs_mut().begin(Job::Import(wish)) {
        return Err(CommandError::TransferUnderway);
    }
    session.out.reply.simple("Background import started");
    Ok(())
}

fn help(_: &mut Core, session: &mut Session, _: &mut Args<'_>) -> Result<(), CommandError> {
    let lines = [
        "EXPORT <path> [TARGET <7.0|7.4|8|stack>]",
        "    Writes all data to <path>, from holdfast-files-dir on: an RDB file if the name ends in",
        "    .rdb, else an append-only directory. INFO persistence tells how it goes.",
        "IMPORT <path> [FLUSH|REPLACE]",
        "    Takes in an RDB file, an append-only file or a data directory of Redis or Valkey: into an",
        "    empty keyspace, after FLUSHALL, or in place of keys of the same names.",
    ];
    write_help(session, "HOLDFAST", &lines);
    Ok(())
}
