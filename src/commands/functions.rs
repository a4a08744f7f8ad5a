//! FCALL, FCALL_RO and FUNCTION. `restore` has the handler of FUNCTION RESTORE.

mod restore;

use std::sync::Arc;

use holdfast_engine::command::Arity::{self, AtLeast, Exactly};
use holdfast_engine::command::{Argument, Command, Flags, Group};
use holdfast_engine::pattern::matches;
use holdfast_engine::scripts::Header;
use holdfast_engine::{Args, CommandError, number};
use holdfast_formats::rdb::{Compression, dump_functions};
use holdfast_lua::{Job, Kind};

use super::scripting::{
    Access, CALLING, FLUSH_MODES, HELP_FLAGS, KILL_FLAGS, READ_KEYS, UPDATED_KEYS, arguments,
    check_keys_count, end_running,
};
use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::effects::internal;
use crate::node::exec::scripts::run::{self, ScriptFlags, Start};
use crate::node::exec::scripts::{sync_libraries, take, with_vm};
use crate::node::handlers::ServerHandler;
use crate::node::handlers::{no_subcommand, write_help};

/// The function commands.
pub(crate) const COMMANDS: &[Command<ServerHandler>] = &[FCALL, FCALL_RO, FUNCTION];

const COST: &str = "Depends on the function that is executed.";

const FCALL: Command<ServerHandler> =
    Command::<ServerHandler>::new("fcall", Group::Scripting, fcall)
        .arity(AtLeast(3))
        .flags(CALLING)
        .keys(UPDATED_KEYS)
        .flags(Flags::CALLS_FUNCTION)
        .doc("7.0.0", COST, "Calls a function.", arguments!("function"));

const FCALL_RO: Command<ServerHandler> =
    Command::<ServerHandler>::new("fcall_ro", Group::Scripting, fcall_ro)
        .arity(AtLeast(3))
        .flags(CALLING.with(Flags::READONLY))
        .keys(READ_KEYS)
        .doc(
            "7.0.0",
            COST,
            "Calls a read-only function.",
            arguments!("function"),
        );

const FUNCTION: Command<ServerHandler> =
    Command::<ServerHandler>::new("function", Group::Scripting, no_subcommand)
        .arity(AtLeast(2))
        .doc(
            "7.0.0",
            "Depends on the subcommand",
            "Manages function libraries.",
            &[],
        )
        .subcommands(&[DELETE, DUMP, FLUSH, HELP, KILL, LIST, LOAD, RESTORE, STATS]);

const fn of_function(
    name: &'static str,
    run: ServerHandler,
    arity: Arity,
    flags: Flags,
) -> Command<ServerHandler> {
    Command::new(name, Group::Scripting, run)
        .arity(arity)
        .flags(flags)
        .flags(Flags::ALLOW_FROM_PRIMARY)
}

const WRITING: Flags = Flags::WRITE.with(Flags::NO_SCRIPT);

const DELETE: Command<ServerHandler> = of_function("delete", delete, Exactly(3), WRITING)
    .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
    .flags(Flags::ALLOW_EACH_SHARD)
    .doc(
        "7.0.0",
        "O(1)",
        "Removes a library.",
        &[Argument::string("library-name")],
    );

const DUMP: Command<ServerHandler> = of_function("dump", dump, Exactly(2), Flags::NO_SCRIPT)
    .flags(Flags::CHANGES_NOTHING)
    .doc(
        "7.0.0",
        "O(N) in the libraries",
        "Returns all libraries as a payload for RESTORE.",
        &[],
    );

const FLUSH: Command<ServerHandler> = of_function("flush", flush, AtLeast(2), WRITING)
    .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
    .flags(Flags::ALLOW_EACH_SHARD)
    .doc(
        "7.0.0",
        "O(N) in the functions",
        "Removes all libraries.",
        FLUSH_MODES,
    );

const HELP: Command<ServerHandler> = of_function("help", help, Exactly(2), HELP_FLAGS)
    .flags(Flags::CHANGES_NOTHING)
    .doc("7.0.0", "O(1)", "Lists the subcommands.", &[]);

const KILL: Command<ServerHandler> = of_function("kill", kill, Exactly(2), KILL_FLAGS)
    .tips(&["request_policy:all_shards", "response_policy:one_succeeded"])
    .doc(
        "7.0.0",
        "O(1)",
        "Kills the running function, unless it has written without ATOMIC.",
        &[],
    );

const LIST: Command<ServerHandler> = of_function("list", list, AtLeast(2), Flags::NO_SCRIPT)
    .tips(&["nondeterministic_output_order"])
    .flags(Flags::CHANGES_NOTHING)
    .flags(Flags::ALLOW_EACH_SHARD)
    .doc(
        "7.0.0",
        "O(N) in the functions",
        "Returns the libraries and their functions.",
        &[
            Argument::string("library-name-pattern")
                .token("LIBRARYNAME")
                .optional(),
            Argument::word("withcode", "WITHCODE").optional(),
        ],
    );

const LOAD: Command<ServerHandler> =
    of_function("load", load, AtLeast(3), WRITING.with(Flags::DENY_OOM))
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
        .flags(Flags::ALLOW_EACH_SHARD)
        .doc(
            "7.0.0",
            "O(1), plus the run time of the library's top-level code",
            "Adds a library.",
            &[
                Argument::word("replace", "REPLACE").optional(),
                Argument::string("function-code"),
            ],
        );

const RESTORE: Command<ServerHandler> = of_function(
    "restore",
    restore::restore,
    AtLeast(3),
    WRITING.with(Flags::DENY_OOM),
)
.tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
.flags(Flags::ALLOW_EACH_SHARD)
.doc(
    "7.0.0",
    "O(N) in the functions of the payload",
    "Adds the libraries of a payload.",
    &[
        Argument::string("serialized-value"),
        Argument::one_of(
            "policy",
            &[
                Argument::word("flush", "FLUSH"),
                Argument::word("append", "APPEND"),
                Argument::word("replace", "REPLACE"),
            ],
        )
        .optional(),
    ],
);

const STATS: Command<ServerHandler> = of_function("stats", stats, Exactly(2), KILL_FLAGS)
    .tips(&[
        "nondeterministic_output",
        "request_policy:all_shards",
        "response_policy:special",
    ])
    .doc(
        "7.0.0",
        "O(1)",
        "Returns the running function and the number of functions.",
        &[],
    );

// ---- calling -----------------------------------------------------------------------------------

fn fcall(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    call(core, session, args, Access::Any)
}

fn fcall_ro(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    call(core, session, args, Access::ReadOnly)
}

fn call(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
    access: Access,
) -> Result<(), CommandError> {
    let wanted = args.next()?;
    let need = core.group.keyspace().dirty.need_of_libraries();
    session.need = need;
    sync_libraries(core)?;
    let Some((key, info)) = core.execution.scripts().libraries.function(wanted) else {
        return Err(load_failure(core, "Function not found").unwrap_or(CommandError::NoFunction));
    };
    let flags = ScriptFlags::read(&info.flags).unwrap_or_default();
    let name = String::from_utf8_lossy(&info.name).into_owned();
    let count = number::parse_i64(args.next()?).ok_or(CommandError::KeysNotANumber)?;
    let keys = check_keys_count(count, args)?;
    let vm = take(core)?;
    run::start(
        core,
        session,
        Start {
            kind: Kind::Function,
            vm,
            job: Job::CallFunction(key, keys),
            name: &name,
            flags,
            is_read_only: access == Access::ReadOnly,
            arguments: args.take_rest(),
            command: args.all(),
            required_seq: need,
        },
    )
}

/// An error that explains `problem` by a stored library that failed to load, if there is one.
fn load_failure(core: &Core, problem: &str) -> Option<CommandError> {
    let (name, error) = core.execution.scripts().libraries.failures().next()?;
    let text = format!(
        "ERR {problem}: the stored library '{}' failed to load ({error}); raise the limit that it needs, or replace or delete it",
        text(name)
    );
    Some(CommandError::Script {
        text: text.into(),
        counted: false,
    })
}

/// Brings both VMs up to date with the log, so that INFO is right before any script has run.
pub(super) fn sync_caches(core: &mut Core) {
    if !core.execution.scripts().is_busy() {
        core.execution
            .scripts_mut()
            .sync_version(core.group.keyspace().scripts.scripts_version());
        // If the VM cannot start, INFO reports no functions and FCALL reports the error.
        drop(sync_libraries(core));
    }
}

// ---- libraries ---------------------------------------------------------------------------------

fn text(bytes: &[u8]) -> Box<str> {
    String::from_utf8_lossy(bytes).into()
}

fn load(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let mut replaces = false;
    while args.remaining() > 1 {
        if !args.accept("REPLACE") {
            return Err(CommandError::FunctionLoadOption(text(args.next()?)));
        }
        replaces = true;
    }
    let code: Arc<[u8]> = args.next()?.into();
    let header = Header::read_library(&code).map_err(CommandError::Header)?;
    let name = header.name.unwrap_or_default();
    // The errors below reveal the stored libraries.
    session.need = core.group.keyspace().dirty.need_of_libraries();
    sync_libraries(core)?;
    let is_there = core.group.keyspace().scripts.library(&name).is_some();
    if is_there && !replaces {
        return Err(CommandError::LibraryExists(text(&name)));
    }
    // Taking a function name of a library that is not loaded would keep it from ever loading again.
    let libraries = &core.execution.scripts().libraries;
    if !libraries
        .failures()
        .any(|(failed, _)| failed.eq_ignore_ascii_case(&name))
        && let Some(error) = load_failure(core, "Cannot check the function names")
    {
        return Err(error);
    }
    with_vm(core, |core, vm| {
        let libraries = &mut core.execution.scripts_mut().libraries;
        libraries.load(&name, &code, vm).map_err(run::error)
    })?;
    internal::record(&mut core.group, &[b"FUNCTION", b"LOAD", b"REPLACE", &code])?;
    core.execution
        .scripts_mut()
        .libraries
        .mark_synced(&core.group.keyspace().scripts);
    session.need = core.group.keyspace().dirty.need_of_libraries();
    session.out.reply.bulk(&name);
    Ok(())
}

fn delete(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let name = args.next()?;
    session.need = core.group.keyspace().dirty.need_of_libraries();
    sync_libraries(core)?;
    if core.group.keyspace().scripts.library(name).is_none() {
        return Err(CommandError::NoLibrary);
    }
    with_vm(core, |core, vm| {
        core.execution.scripts_mut().libraries.remove(name, vm);
        Ok(())
    })?;
    internal::record(&mut core.group, &[b"FUNCTION", b"DELETE", name])?;
    core.execution
        .scripts_mut()
        .libraries
        .mark_synced(&core.group.keyspace().scripts);
    session.need = core.group.keyspace().dirty.need_of_libraries();
    session.out.reply.ok();
    Ok(())
}

fn flush(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    if args.remaining() > 1 {
        return Err(args.wrong_arguments("FUNCTION"));
    }
    if !args.is_done() && !args.accept("ASYNC") && !args.accept("SYNC") {
        return Err(CommandError::FunctionFlushMode);
    }
    internal::record(&mut core.group, &[b"FUNCTION", b"FLUSH"])?;
    core.execution.scripts_mut().forget_functions();
    core.execution
        .scripts_mut()
        .libraries
        .mark_synced(&core.group.keyspace().scripts);
    session.need = core.group.keyspace().dirty.need_of_libraries();
    session.out.reply.ok();
    Ok(())
}

fn dump(core: &mut Core, session: &mut Session, _: &mut Args<'_>) -> Result<(), CommandError> {
    session.need = core.group.keyspace().dirty.need_of_libraries();
    let libraries = core.group.keyspace().scripts.libraries();
    let payload = dump_functions(libraries.map(|library| &*library.code), Compression::Lzf);
    session.out.reply.bulk(&payload);
    Ok(())
}

/// The flags of functions, in the order in which Redis lists them.
const LISTED_FLAGS: [&[u8]; 5] = [
    b"no-writes",
    b"allow-oom",
    b"allow-stale",
    b"no-cluster",
    b"allow-cross-slot-keys",
];

fn list(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let (mut pattern, mut with_code) = (None, false);
    while !args.is_done() {
        if !with_code && args.accept("WITHCODE") {
            with_code = true;
        } else if pattern.is_none() && args.accept("LIBRARYNAME") {
            let name = args.next().map_err(|_| CommandError::FunctionListName)?;
            pattern = Some(name.to_ascii_lowercase());
        } else {
            return Err(CommandError::FunctionListArgument(text(args.next()?)));
        }
    }
    session.need = core.group.keyspace().dirty.need_of_libraries();
    sync_libraries(core)?;
    let fits = |name: &[u8]| {
        let name = name.to_ascii_lowercase();
        pattern
            .as_ref()
            .is_none_or(|pattern| matches(pattern, &name))
    };
    let libraries = core.execution.scripts().libraries.iter();
    let shown: Vec<_> = libraries.filter(|library| fits(&library.name)).collect();
    let reply = &mut session.out.reply;
    reply.array(shown.len());
    for library in shown {
        reply.map(if with_code { 4 } else { 3 });
        reply.bulk(b"library_name");
        reply.bulk(&library.name);
        reply.bulk(b"engine");
        reply.bulk(b"LUA");
        reply.bulk(b"functions");
        reply.array(library.functions.len());
        for function in &library.functions {
            reply.map(3);
            reply.bulk(b"name");
            reply.bulk(&function.name);
            reply.bulk(b"description");
            reply.bulk_or_null(function.description.as_deref());
            reply.bulk(b"flags");
            let is_set = |flag: &&[u8]| function.flags.iter().any(|given| given == flag);
            let flags = LISTED_FLAGS.into_iter().filter(is_set);
            reply.set(flags.clone().count());
            for flag in flags {
                reply.simple(flag);
            }
        }
        if with_code {
            reply.bulk(b"library_code");
            reply.bulk(&library.code);
        }
    }
    Ok(())
}

// ---- what runs ---------------------------------------------------------------------------------

fn stats(core: &mut Core, session: &mut Session, _: &mut Args<'_>) -> Result<(), CommandError> {
    if !core.execution.scripts().is_busy() {
        session.need = core.group.keyspace().dirty.need_of_libraries();
        sync_libraries(core)?;
    }
    let reply = &mut session.out.reply;
    reply.map(2);
    reply.bulk(b"running_script");
    match &core.execution.scripts().suspended {
        Some(suspended) => {
            reply.map(3);
            reply.bulk(b"name");
            reply.bulk(suspended.name.as_bytes());
            reply.bulk(b"command");
            reply.array(suspended.command.len());
            for word in &suspended.command {
                reply.bulk(word);
            }
            reply.bulk(b"duration_ms");
            let elapsed = suspended.running.started.elapsed().as_millis();
            reply.integer(i64::try_from(elapsed).unwrap_or(i64::MAX));
        }
        None => reply.null(),
    }
    reply.bulk(b"engines");
    reply.map(1);
    reply.bulk(b"LUA");
    reply.map(2);
    let libraries = &core.execution.scripts().libraries;
    for (name, count) in [
        ("libraries_count", libraries.iter().len()),
        ("functions_count", libraries.functions_count()),
    ] {
        reply.bulk(name.as_bytes());
        reply.integer(i64::try_from(count).unwrap_or(i64::MAX));
    }
    Ok(())
}

fn kill(core: &mut Core, session: &mut Session, _: &mut Args<'_>) -> Result<(), CommandError> {
    end_running(core, session, Kind::Function)
}

fn help(_: &mut Core, session: &mut Session, _: &mut Args<'_>) -> Result<(), CommandError> {
    write_help(
        session,
        "FUNCTION",
        &[
            "DELETE <library name>",
            "    Removes a library.",
            "DUMP",
            "    Returns all libraries as a payload for RESTORE.",
            "FLUSH [ASYNC|SYNC]",
            "    Removes all libraries. Both modes do the same.",
            "KILL",
            "    Kills the running function, unless it has written without ATOMIC.",
            "LIST [LIBRARYNAME <pattern>] [WITHCODE]",
            "    Returns the libraries and their functions.",
            "LOAD [REPLACE] <code>",
            "    Adds a library; it is durable and replicated.",
            "RESTORE <payload> [FLUSH|APPEND|REPLACE]",
            "    Restores libraries from a DUMP payload. FLUSH removes all existing ones first, REPLACE",
            "    overwrites those of the same name. If one library fails, none is added.",
            "STATS",
            "    Returns the running function and the number of functions.",
        ],
    );
    Ok(())
}
