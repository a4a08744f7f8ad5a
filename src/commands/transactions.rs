//! MULTI, EXEC, DISCARD, WATCH and UNWATCH. All effects of an EXEC go into one batch, so either all
//! or none of them survive a crash.

use holdfast_engine::command::Arity::{AtLeast, Exactly};
use holdfast_engine::command::{Argument, Command, Flags, Group, KeySpec, Routing};
use holdfast_engine::{Args, CommandError};

use crate::client::session::{Session, Transaction};
use crate::node::core::Core;
use crate::node::exec::once::{self, Lookup};
use crate::node::exec::{conditions, transaction};
use crate::node::handlers::ServerHandler;
use crate::raft_group::watch;

/// The commands of this module.
pub(crate) const COMMANDS: &[Command<ServerHandler>] = &[MULTI, EXEC, DISCARD, WATCH, UNWATCH];

const FLAGS: Flags = Flags::NO_SCRIPT
    .with(Flags::LOADING)
    .with(Flags::STALE)
    .with(Flags::FAST)
    .with(Flags::ALLOW_BUSY);

const fn command(name: &'static str, run: ServerHandler) -> Command<ServerHandler> {
    Command::new(name, Group::Transactions, run).arity(Exactly(1))
}

const MULTI: Command<ServerHandler> = command("multi", multi)
    .flags(FLAGS)
    .flags(Flags::NEVER_QUEUED.with(Flags::SENT_BY_FOLLOWER))
    .flags(Flags::SHOWN_BY_FOLLOWER)
    .routing(Routing::OpensQueue)
    .doc(
        "1.2.0",
        "O(1)",
        "Begins a transaction. Later commands are queued until EXEC.",
        &[],
    );

/// COMMAND INFO describes it as Redis does, without its conditions: cluster clients would otherwise
/// look for the keys of every EXEC.
const EXEC: Command<ServerHandler> = command("exec", exec)
    .arity(AtLeast(1))
    .key_finder(conditions::keys)
    .flags(
        Flags::NO_SCRIPT
            .with(Flags::LOADING)
            .with(Flags::STALE)
            .with(Flags::SKIP_SLOWLOG),
    )
    .flags(Flags::RUNS_TRANSACTION.with(Flags::NEVER_QUEUED))
    .doc(
        "1.2.0",
        "Depends on the queued commands",
        "Executes the queued commands atomically.",
        &[],
    );

const DISCARD: Command<ServerHandler> = command("discard", discard)
    .flags(FLAGS)
    .flags(Flags::NEVER_QUEUED)
    .routing(Routing::DropsQueue)
    .doc(
        "2.0.0",
        "O(N) in the number of queued commands",
        "Drops the queued commands and ends the transaction.",
        &[],
    );

const WATCH: Command<ServerHandler> = command("watch", watch)
    .arity(AtLeast(2))
    .flags(FLAGS)
    .keys(&[KeySpec::PEEK.range(-1, 1)])
    .flags(Flags::NEVER_QUEUED)
    .flags(Flags::SAFE_TO_RETRY)
    .routing(Routing::Watches)
    .doc(
        "2.2.0",
        "O(1) for each key",
        "Makes the next EXEC fail if any of these keys changes first.",
        &[Argument::key("key").multiple()],
    );

const UNWATCH: Command<ServerHandler> = command("unwatch", unwatch)
    .flags(FLAGS)
    .flags(Flags::SENT_BY_FOLLOWER)
    .flags(Flags::CHANGES_NOTHING)
    .routing(Routing::Unwatches)
    .doc("2.2.0", "O(1)", "Stops watching all keys.", &[]);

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
    watch::clear(&mut core.group, session);
    session.out.reply.ok();
    Ok(())
}

fn watch(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    if session.transaction.is_some() {
        return Err(CommandError::WatchInsideMulti);
    }
    for key in args.take_rest() {
        watch::add(&mut core.group, session, key);
    }
    if session.is_forwarded() {
        // The follower keeps this for the next leader, and answers OK.
        let since = core.group.replication().last_logged_seq();
        session.out.reply.integer(i64::try_from(since).unwrap_or(0));
    } else {
        session.out.reply.ok();
    }
    Ok(())
}

fn unwatch(
    core: &mut Core,
    session: &mut Session,
    _args: &mut Args<'_>,
) -> Result<(), CommandError> {
    watch::clear(&mut core.group, session);
    session.out.reply.ok();
    Ok(())
}

fn exec(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let transaction = session
        .transaction
        .take()
        .ok_or(CommandError::ExecWithoutMulti)?;
    let watch_failed = transaction::is_watch_violated(core, session);
    watch::clear(&mut core.group, session);
    if transaction.is_broken {
        return Err(CommandError::ExecAborted);
    }
    // The first attempt may itself have changed the watched keys, so the record comes first.
    let attempt = match once::look_up_transaction(core, session, &transaction.commands)? {
        Some(Lookup::Replayed) => return Ok(()),
        Some(Lookup::Missing(attempt)) => Some(attempt),
        None => None,
    };
    if watch_failed {
        // The failure reveals a write that may not be committed yet, so the reply must wait.
        session.need = core.group.keyspace().dirty.need_of_all();
        session.out.reply.null_array();
        return Ok(());
    }
    if !conditions::hold(core, session, args.all())? {
        session.out.reply.null_array();
        return Ok(());
    }
    let reply_start = session.out.reply.len();
    let ending = transaction::execute(core, session, transaction);
    if let (Some(attempt), transaction::Ending::Ran) = (attempt, ending) {
        let record_seq = once::complete(core, session, attempt, reply_start);
        session.need = session.need.max(record_seq);
    }
    Ok(())
}
