//! EVAL, EVALSHA, their read-only forms, SCRIPT.

use std::sync::Arc;

use holdfast_engine::command::Arity::{self, AtLeast, Exactly};
use holdfast_engine::command::{Argument, Command, Databases, Flags, Group, KeySpec};
use holdfast_engine::scripts::ScriptSha;
use holdfast_engine::{Args, CommandError, number};
use holdfast_lua::{Job, Kind, Vm};

use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::effects::internal;
use crate::node::exec::scripts::busy;
use crate::node::exec::scripts::run::{self, ScriptFlags, Start};
use crate::node::exec::scripts::{kept, sandbox_limits};
use crate::node::handlers::ServerHandler;
use crate::node::handlers::{no_subcommand, write_help};

/// The scripting commands.
pub(crate) const COMMANDS: &[Command<ServerHandler>] =
    &[EVAL, EVALSHA, EVAL_RO, EVALSHA_RO, SCRIPT];

pub(super) const CALLING: Flags = Flags::NO_SCRIPT
    .with(Flags::STALE)
    .with(Flags::SKIP_MONITOR)
    .with(Flags::NO_MANDATORY_KEYS)
    .with(Flags::RUNS_SCRIPT);

pub(super) const UPDATED_KEYS: &[KeySpec] = &[KeySpec::UPDATE.index(2).counted()];
pub(super) const READ_KEYS: &[KeySpec] = &[KeySpec::READ.index(2).counted()];

const fn calling(
    name: &'static str,
    run: ServerHandler,
    keys: &'static [KeySpec],
) -> Command<ServerHandler> {
    Command::new(name, Group::Scripting, run)
        .arity(AtLeast(3))
        .flags(CALLING)
        .keys(keys)
}

/// The arguments after the script, with the script's own before them.
macro_rules! arguments {
    ($script:expr) => {
        &[
            Argument::string($script),
            Argument::integer("numkeys"),
            Argument::key("key").optional().multiple(),
            Argument::string("arg").optional().multiple(),
        ]
    };
}
pub(super) use arguments;

const COST: &str = "Depends on the script that is executed.";

const EVAL: Command<ServerHandler> = calling("eval", eval, UPDATED_KEYS)
    .flags(Flags::SENDS_SCRIPT)
    .doc("2.6.0", COST, "Runs a Lua script.", arguments!("script"));

const EVALSHA: Command<ServerHandler> = calling("evalsha", evalsha, UPDATED_KEYS)
    .flags(Flags::NAMES_SCRIPT)
    .doc(
        "2.6.0",
        COST,
        "Runs a cached Lua script by its SHA-1.",
        arguments!("sha1"),
    );

const EVAL_RO: Command<ServerHandler> = calling("eval_ro", eval_ro, READ_KEYS)
    .flags(Flags::READONLY)
    .flags(Flags::SENDS_SCRIPT)
    .doc(
        "7.0.0",
        COST,
        "Runs a read-only Lua script.",
        arguments!("script"),
    );

const EVALSHA_RO: Command<ServerHandler> = calling("evalsha_ro", evalsha_ro, READ_KEYS)
    .flags(Flags::READONLY)
    .flags(Flags::NAMES_SCRIPT)
    .doc(
        "7.0.0",
        COST,
        "Runs a cached read-only Lua script by its SHA-1.",
        arguments!("sha1"),
    );

const SCRIPT: Command<ServerHandler> =
    Command::<ServerHandler>::new("script", Group::Scripting, no_subcommand)
        .arity(AtLeast(2))
        .databases(Databases::None)
        .doc(
            "2.6.0",
            "Depends on the subcommand",
            "Manages the script cache.",
            &[],
        )
        .subcommands(&[DEBUG, EXISTS, FLUSH, HELP, KILL, LOAD, SHOW]);

const fn of_script(
    name: &'static str,
    run: ServerHandler,
    arity: Arity,
    flags: Flags,
) -> Command<ServerHandler> {
    Command::new(name, Group::Scripting, run)
        .arity(arity)
        .flags(flags)
}

const DEBUG: Command<ServerHandler> = of_script("debug", debug, Exactly(3), Flags::NO_SCRIPT).doc(
    "3.2.0",
    "O(1)",
    "Sets the script debugging mode. Only NO is supported.",
    &[Argument::one_of(
        "mode",
        &[
            Argument::word("yes", "YES"),
            Argument::word("sync", "SYNC"),
            Argument::word("no", "NO"),
        ],
    )],
);

const EXISTS: Command<ServerHandler> = of_script("exists", exists, AtLeast(3), Flags::NO_SCRIPT)
    .tips(&[
        "request_policy:all_shards",
        "response_policy:agg_logical_and",
    ])
    .flags(Flags::CHANGES_NOTHING)
    .flags(Flags::NAMES_SCRIPT)
    .flags(Flags::ALLOW_EACH_SHARD)
    .doc(
        "2.6.0",
        "O(N) in the scripts that are asked for",
        "Checks which scripts are in the cache.",
        &[Argument::string("sha1").multiple()],
    );

/// The modes of FLUSH. Both behave the same.
pub(super) const FLUSH_MODES: &[Argument] = &[Argument::one_of(
    "async",
    &[
        Argument::word("async", "ASYNC"),
        Argument::word("sync", "SYNC"),
    ],
)
.optional()];

const FLUSH: Command<ServerHandler> = of_script("flush", flush, AtLeast(2), Flags::NO_SCRIPT)
    .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
    .flags(Flags::ALLOW_FROM_PRIMARY.with(Flags::LOGGED))
    .flags(Flags::ALLOW_EACH_SHARD)
    .doc(
        "2.6.0",
        "O(N) in the scripts",
        "Removes all scripts from the cache.",
        FLUSH_MODES,
    );

pub(super) const HELP_FLAGS: Flags = Flags::LOADING.with(Flags::STALE);

const HELP: Command<ServerHandler> = of_script("help", help, Exactly(2), HELP_FLAGS)
    .flags(Flags::CHANGES_NOTHING)
    .doc("5.0.0", "O(1)", "Lists the subcommands.", &[]);

pub(super) const KILL_FLAGS: Flags = Flags::NO_SCRIPT.with(Flags::ALLOW_BUSY);

const KILL: Command<ServerHandler> = of_script("kill", kill, Exactly(2), KILL_FLAGS)
    .tips(&["request_policy:all_shards", "response_policy:one_succeeded"])
    .doc(
        "2.6.0",
        "O(1)",
        "Kills the running script, unless it has written without ATOMIC.",
        &[],
    );

const LOAD: Command<ServerHandler> = of_script(
    "load",
    load,
    Exactly(3),
    Flags::NO_SCRIPT.with(Flags::STALE),
)
.tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
.flags(Flags::ALLOW_FROM_PRIMARY.with(Flags::LOGGED))
.flags(Flags::SENDS_SCRIPT)
.flags(Flags::ALLOW_EACH_SHARD)
.doc(
    "2.6.0",
    "O(N) in the length of the script",
    "Adds a script to the cache.",
    &[Argument::string("script")],
);

const SHOW: Command<ServerHandler> = of_script(
    "show",
    show,
    Exactly(3),
    Flags::NO_SCRIPT.with(Flags::STALE),
)
.flags(Flags::CHANGES_NOTHING)
.flags(Flags::NAMES_SCRIPT)
.doc(
    "8.0.0",
    "O(1)",
    "Returns the source code of a script in the cache.",
    &[Argument::string("sha1")],
);

fn eval(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    evaluate(core, session, args, Access::Any)
}

fn eval_ro(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    evaluate(core, session, args, Access::ReadOnly)
}

fn evalsha(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    evaluate_known(core, session, args, Access::Any)
}

fn evalsha_ro(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    evaluate_known(core, session, args, Access::ReadOnly)
}

/// Whether the command lets its script write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    Any,
    ReadOnly,
}

/// Parses `numkeys`.
fn read_keys_count(args: &mut Args<'_>) -> Result<usize, CommandError> {
    let count = number::parse_i64(args.next()?).ok_or(CommandError::NotAnInteger)?;
    check_keys_count(count, args)
}

pub(super) fn check_keys_count(count: i64, args: &Args<'_>) -> Result<usize, CommandError> {
    match usize::try_from(count) {
        Ok(count) if count > args.remaining() => Err(CommandError::NumkeysTooLarge),
        Ok(count) => Ok(count),
        Err(_) if count < 0 => Err(CommandError::KeysNegative),
        Err(_) => Err(CommandError::NumkeysTooLarge),
    }
}

fn evaluate(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
    access: Access,
) -> Result<(), CommandError> {
    let body = args.next()?;
    let keys = read_keys_count(args)?;
    core.execution
        .scripts_mut()
        .sync_version(core.group.keyspace().scripts.scripts_version());
    // Again, because a SCRIPT FLUSH may have run since the command was queued.
    let sha = kept::keep(core, session, body).unwrap_or_else(|| ScriptSha::of(body));
    let flags = cache(core, sha, body)?;
    let vm = take(core)?;
    start(
        core,
        session,
        args,
        Called {
            vm,
            sha,
            keys,
            flags,
            access,
        },
    )
}

fn evaluate_known(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
    access: Access,
) -> Result<(), CommandError> {
    let sha = ScriptSha::read(args.next()?).ok_or(CommandError::NoScript)?;
    let keys = read_keys_count(args)?;
    core.execution
        .scripts_mut()
        .sync_version(core.group.keyspace().scripts.scripts_version());
    session.need = core.group.keyspace().dirty.need_of_scripts();
    recall(core, session, sha);
    let flags = match core.execution.scripts().flags(&sha) {
        Some(flags) => flags,
        None => {
            let loaded = core.group.keyspace().scripts.script(&sha);
            let body = Arc::clone(loaded.ok_or(CommandError::NoScript)?);
            cache(core, sha, &body)?
        }
    };
    let vm = take(core)?;
    start(
        core,
        session,
        args,
        Called {
            vm,
            sha,
            keys,
            flags,
            access,
        },
    )
}

/// Puts a script back into this node's cache, if the session has sent it.
fn recall(core: &mut Core, session: &mut Session, sha: ScriptSha) {
    if let Some(source) = kept::find(core, session, &sha) {
        // A script that does not compile stays unknown, as after its EVAL.
        drop(cache(core, sha, &source.body));
    }
}

/// Compiles a script into this node's cache, unless it is there.
fn cache(core: &mut Core, sha: ScriptSha, body: &[u8]) -> Result<ScriptFlags, CommandError> {
    if let Some(flags) = core.execution.scripts().flags(&sha) {
        return Ok(flags);
    }
    let mut vm = take(core)?;
    let compiled = compile(core, &mut vm, sha, body);
    let scripts = core.execution.scripts_mut();
    if compiled.is_ok() && core.group.keyspace().scripts.script(&sha).is_none() {
        let evicted_count = scripts.note_evaluated(&mut vm, sha, body);
        core.stats.activity.evicted_scripts += evicted_count;
    }
    scripts.put_back(Kind::Eval, vm);
    compiled
}

fn take(core: &mut Core) -> Result<Box<Vm>, CommandError> {
    let limits = sandbox_limits(&core.config);
    core.execution
        .scripts_mut()
        .take(Kind::Eval, limits, core.group.keyspace().compatibility())
        .map_err(run::error)
}

fn compile(
    core: &mut Core,
    vm: &mut Vm,
    sha: ScriptSha,
    body: &[u8],
) -> Result<ScriptFlags, CommandError> {
    core.execution
        .scripts_mut()
        .compile(vm, sha, body)
        .map_err(run::error)
}

/// A script that is about to run.
struct Called {
    vm: Box<Vm>,
    sha: ScriptSha,
    keys: usize,
    flags: ScriptFlags,
    access: Access,
}

fn start(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
    called: Called,
) -> Result<(), CommandError> {
    let need = core.group.keyspace().dirty.need_of_scripts();
    run::start(
        core,
        session,
        Start {
            kind: Kind::Eval,
            vm: called.vm,
            job: Job::Run(called.sha, called.keys),
            name: called.sha.as_str(),
            flags: called.flags,
            is_read_only: called.access == Access::ReadOnly,
            arguments: args.take_rest(),
            command: args.all(),
            required_seq: need,
        },
    )
}

// ---- SCRIPT ------------------------------------------------------------------------------------

fn load(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let body = args.next()?;
    let sha = ScriptSha::of(body);
    core.execution
        .scripts_mut()
        .sync_version(core.group.keyspace().scripts.scripts_version());
    if core.execution.scripts().flags(&sha).is_none() {
        let mut vm = take(core)?;
        let compiled = compile(core, &mut vm, sha, body);
        core.execution.scripts_mut().put_back(Kind::Eval, vm);
        compiled?;
    }
    core.execution.scripts_mut().note_loaded(&sha);
    internal::record(&mut core.group, &[b"SCRIPT", b"LOAD", body])?;
    session.need = core.group.keyspace().dirty.need_of_scripts();
    session.out.reply.bulk(sha.as_str().as_bytes());
    Ok(())
}

fn exists(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    core.execution
        .scripts_mut()
        .sync_version(core.group.keyspace().scripts.scripts_version());
    session.need = core.group.keyspace().dirty.need_of_scripts();
    let names = args.take_rest();
    session.out.reply.array(names.len());
    for name in names {
        let is_known = ScriptSha::read(name).is_some_and(|sha| {
            recall(core, session, sha);
            core.execution.scripts().flags(&sha).is_some()
                || core.group.keyspace().scripts.script(&sha).is_some()
        });
        session.out.reply.integer(i64::from(is_known));
    }
    Ok(())
}

fn show(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let sha = ScriptSha::read(args.next()?).ok_or(CommandError::NoScriptToShow)?;
    let kept = kept::find(core, session, &sha);
    let keyspace = core.group.keyspace();
    let scripts = core.execution.scripts_mut();
    scripts.sync_version(keyspace.scripts.scripts_version());
    session.need = keyspace.dirty.need_of_scripts();
    let loaded = keyspace.scripts.script(&sha).map(|body| &**body);
    let body = loaded.or_else(|| scripts.evaluated_body(&sha));
    let body = body.or(kept.as_ref().map(|source| &*source.body));
    session
        .out
        .reply
        .bulk(body.ok_or(CommandError::NoScriptToShow)?);
    Ok(())
}

fn flush(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let is_known = args.is_done() || args.accept("ASYNC") || args.accept("SYNC");
    if !is_known || !args.is_done() {
        return Err(CommandError::ScriptFlushMode);
    }
    internal::record(&mut core.group, &[b"SCRIPT", b"FLUSH"])?;
    core.execution.scripts_mut().forget_compiled();
    kept::flush(core, session);
    session.need = core.group.keyspace().dirty.need_of_scripts();
    session.out.reply.ok();
    Ok(())
}

fn kill(core: &mut Core, session: &mut Session, _args: &mut Args<'_>) -> Result<(), CommandError> {
    end_running(core, session, Kind::Eval)
}

/// Kills the running script, if it is of this kind and leaves no writes behind.
pub(super) fn end_running(
    core: &mut Core,
    session: &mut Session,
    kind: Kind,
) -> Result<(), CommandError> {
    let suspended = core
        .execution
        .scripts()
        .suspended
        .as_ref()
        .ok_or(CommandError::NotBusy)?;
    if suspended.kind() != kind {
        let error = CommandError::Busy(suspended.kind().name());
        return Err(busy::name_leader(core, session, error));
    }
    if suspended.running.wrote && !suspended.running.is_atomic(&core.execution) {
        return Err(busy::name_leader(core, session, CommandError::Unkillable));
    }
    suspended.kill();
    session.out.reply.ok();
    Ok(())
}

fn debug(_: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    if args.accept("NO") {
        session.out.reply.ok();
        Ok(())
    } else if args.accept("YES") || args.accept("SYNC") {
        Err(CommandError::NoScriptDebugger)
    } else {
        Err(CommandError::ScriptDebugMode)
    }
}

fn help(_: &mut Core, session: &mut Session, _: &mut Args<'_>) -> Result<(), CommandError> {
    write_help(
        session,
        "SCRIPT",
        &[
            "DEBUG (YES|SYNC|NO)",
            "    There is no script debugger: NO does nothing, YES and SYNC return an error.",
            "EXISTS <sha1> [<sha1> ...]",
            "    Checks which scripts are in the cache.",
            "FLUSH [ASYNC|SYNC]",
            "    Removes all scripts from the cache. Both modes do the same.",
            "KILL",
            "    Kills the running script, unless it has written without ATOMIC.",
            "LOAD <script>",
            "    Adds a script to the cache; it is durable and replicated.",
            "SHOW <sha1>",
            "    Returns the source code of a script in the cache.",
        ],
    );
    Ok(())
}
