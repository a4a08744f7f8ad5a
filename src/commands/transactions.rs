//! MULTI, EXEC, DISCARD, WATCH, UNWATCH. All that EXEC runs goes into one batch: all of it or
//! nothing survives a crash.

use std::rc::Rc;

use holdfast_engine::command::Arity::{AtLeast, Exactly};
use holdfast_engine::command::{Argument, Command, Flags, Group, KeySpec};
use holdfast_engine::{Args, Caller, CommandError};

use super::ServerHandler;
use crate::client::acl::log::DenialContext;
use crate::client::registry::{Found, Registered};
use crate::client::session::{OwnedCommand, Session, Transaction};
use crate::node::core::Core;
use crate::node::exec::dispatch;

/// The family.
pub const COMMANDS: &[Command<ServerHandler>] = &[MULTI, EXEC, DISCARD, WATCH, UNWATCH];

const TOO_LARGE: &str =
    "ERR the writes of this transaction are larger than holdfast-transaction-effects-max allows";

const FLAGS: Flags = Flags::NO_SCRIPT
    .with(Flags::LOADING)
    .with(Flags::STALE)
    .with(Flags::FAST)
    .with(Flags::ALLOW_BUSY);

const fn command(name: &'static str, run: ServerHandler) -> Command<ServerHandler> {
    Command::new(name, Group::Transactions, run).arity(Exactly(1))
}

const MULTI: Command<ServerHandler> = command("multi", multi).flags(FLAGS).doc(
    "1.2.0",
    "O(1)",
    "Begins a transaction: what follows is queued until EXEC.",
    &[],
);

const EXEC: Command<ServerHandler> = command("exec", exec)
    .flags(
        Flags::NO_SCRIPT
            .with(Flags::LOADING)
            .with(Flags::STALE)
            .with(Flags::SKIP_SLOWLOG),
    )
    .doc(
        "1.2.0",
        "Depends on the queued commands",
        "Executes the queued commands as one.",
        &[],
    );

const DISCARD: Command<ServerHandler> = command("discard", discard).flags(FLAGS).doc(
    "2.0.0",
    "O(N) in the number of queued commands",
    "Drops the queued commands.",
    &[],
);

const WATCH: Command<ServerHandler> = command("watch", watch)
    .arity(AtLeast(2))
    .flags(FLAGS)
    .keys(&[KeySpec::PEEK.range(-1, 1)])
    .doc(
        "2.2.0",
        "O(1) for each key",
        "Makes the next transaction fail if one of these keys is changed before it.",
        &[Argument::key("key").multiple()],
    );

const UNWATCH: Command<ServerHandler> =
    command("unwatch", unwatch)
        .flags(FLAGS)
        .doc("2.2.0", "O(1)", "Forgets the watched keys.", &[]);

fn multi(
    _core: &mut Core,
    session: &mut Session,
    _args: &mut Args<'_>,
) -> Result<(), CommandError> {
    if session.transaction.is_some() {
        return Err(CommandError::NestedMulti);
    }
    session.transaction = Some(Transaction::default());
    session.out.reply.ok();
    Ok(())
}

fn discard(
    core: &mut Core,
    session: &mut Session,
    _args: &mut Args<'_>,
) -> Result<(), CommandError> {
    session
        .transaction
        .take()
        .ok_or(CommandError::DiscardWithoutMulti)?;
    core.unwatch(session);
    session.out.reply.ok();
    Ok(())
}

fn watch(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    if session.transaction.is_some() {
        return Err(CommandError::WatchInsideMulti);
    }
    for key in args.take_rest() {
        core.watch(session, key);
    }
    session.out.reply.ok();
    Ok(())
}

fn unwatch(
    core: &mut Core,
    session: &mut Session,
    _args: &mut Args<'_>,
) -> Result<(), CommandError> {
    core.unwatch(session);
    session.out.reply.ok();
    Ok(())
}

fn exec(core: &mut Core, session: &mut Session, _args: &mut Args<'_>) -> Result<(), CommandError> {
    let transaction = session
        .transaction
        .take()
        .ok_or(CommandError::ExecWithoutMulti)?;
    let watch_failed = core.watch_has_failed(session);
    core.unwatch(session);
    if transaction.is_broken {
        return Err(CommandError::ExecAborted);
    }
    if watch_failed {
        // That a watched key changed is a fact about effects that may not be committed yet.
        session.need = core.keyspace.dirty.need_of_all();
        session.out.reply.null_array();
        return Ok(());
    }
    let reply_from = session.out.reply.len();
    session.out.reply.array(transaction.commands.len());
    let rest = Rest {
        commands: transaction.commands,
        next: 0,
        effects_bytes_before: core.replication.effects.bytes(),
        need: 0,
        partial: Vec::new(),
    };
    go_on(core, session, rest, reply_from);
    Ok(())
}

/// A transaction in the middle of which a script takes long.
#[derive(Debug)]
pub(crate) struct Rest {
    commands: Vec<OwnedCommand>,
    next: usize,
    /// What the batch held when the transaction began.
    effects_bytes_before: usize,
    /// The batch that its reply depends on.
    pub(crate) need: u64,
    /// The part of its reply that is made.
    pub(crate) partial: Vec<u8>,
}

/// Runs the commands that are left. If a script among them is suspended, the rest waits with it.
pub(crate) fn go_on(core: &mut Core, session: &mut Session, mut rest: Rest, reply_from: usize) {
    let registry = Rc::clone(&core.registry);
    let caller = Caller {
        may_block: false,
        no_touch: session.no_touch,
        ..Caller::default()
    };
    while let Some(command) = rest.commands.get(rest.next) {
        let arguments: Vec<&[u8]> = command.iter().map(AsRef::as_ref).collect();
        // It was found when it was queued.
        if let Found::Command(found) = registry.find(&arguments) {
            if let Err(text) = check(core, session, &rest, found, &arguments) {
                refuse(core, session, found, &text);
                rest.next += 1;
                continue;
            }
            let need = dispatch::call(core, session, found, &arguments, caller);
            rest.need = rest.need.max(need);
        }
        rest.next += 1;
        if let Some(suspended) = &mut core.scripts.suspended {
            rest.partial = session.out.reply.bytes_from(reply_from).into_owned();
            session.out.reply.truncate(reply_from);
            suspended.is_followed_by(rest);
            return;
        }
    }
    session.need = rest.need;
}

/// Whether a queued command may still run; if not, the text of its error.
fn check(
    core: &mut Core,
    session: &Session,
    rest: &Rest,
    command: &Registered,
    arguments: &[&[u8]],
) -> Result<(), String> {
    if let Err(denied) = session.user.check(command, arguments) {
        core.log_denial_in(DenialContext::Multi, session, command, arguments, denied);
        return Err(format!(
            "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. \
             This command is no longer allowed for the following reason: {}",
            denied.text_at_exec()
        ));
    }
    // What is logged as it is given was bounded when it was queued; SORT, SPOP or a script may log far more.
    let in_batch = core.replication.effects.bytes();
    let written = in_batch.saturating_sub(rest.effects_bytes_before);
    if written > core.config.transactions.effects_bytes_max
        && dispatch::may_write(core, command, arguments)
    {
        return Err(TOO_LARGE.to_owned());
    }
    Ok(())
}

/// Answers for a queued command that does not run.
fn refuse(core: &mut Core, session: &mut Session, command: &Registered, text: &str) {
    core.stats.count_error_for(session, text);
    command.calls.reject();
    if let Some(passed) = &session.passed {
        passed.note_rejected(command);
    }
    session.out.reply.error(text);
}

/// Whether `test` says so of a command that a command line is about to run: itself, those that EXEC has queued, or none if it is
/// only queued.
pub(crate) fn any_about_to_run(
    core: &Core,
    session: &Session,
    command: &Registered,
    words: &[&[u8]],
    mut test: impl FnMut(&Registered, &[&[u8]]) -> bool,
) -> bool {
    match &session.transaction {
        None => test(command, words),
        Some(_) => command.spec.name == "exec" && any_queued(core, session, test),
    }
}

/// Whether `test` says so of a command that the session has queued.
pub(crate) fn any_queued(
    core: &Core,
    session: &Session,
    mut test: impl FnMut(&Registered, &[&[u8]]) -> bool,
) -> bool {
    let mut queued = session.transaction.iter().flat_map(|multi| &multi.commands);
    queued.any(|line| {
        let words: Vec<&[u8]> = line.iter().map(AsRef::as_ref).collect();
        matches!(core.registry.find(&words), Found::Command(command) if test(command, &words))
    })
}
