//! Queues the commands of a transaction, and runs them for EXEC. All their effects go into one
//! batch, so a crash keeps all of them or none. With ATOMIC or ASSERT, the first error ends the
//! transaction and rolls it back, as it does if a ledger and other keys change: see `ledger::rollbacks`. A lack
//! of disk space, or a limit that Redis lacks, does that to any transaction: see `disk` and `limits`.

mod disk;

use holdfast_engine::command::Flags;
use holdfast_engine::error::AtomicError;
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::{Caller, CommandError};

use super::atomic::{self, Scope};
use super::once::{self, actions_count};
use super::{assertion, blocking, call, inspect, limits};
use crate::client::acl::log::DenialContext;
use crate::client::calls::{Call, Queued};
use crate::client::refusal::Refusal;
use crate::client::registry::Registered;
use crate::client::session::{Session, Transaction};
use crate::node::access::users;
use crate::node::core::Core;
use crate::node::exec::flow;
use crate::node::features;
use crate::node::log_space;
use crate::platform::allocator;
use crate::raft_group::watch;

/// What a queued argument counts for in addition to its bytes.
const ARGUMENT_OVERHEAD_BYTES: usize = 16;

/// How the errors for a lack of disk space begin. That of a script is only known as text.
const NO_SPACE: &[u8] = b"MISCONF ";

const TOO_LARGE: &str =
    "ERR the writes of this transaction are larger than holdfast-transaction-effects-max allows";

/// What ONCE needs to know of an EXEC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    /// Its reply is final, or one of its scripts is suspended.
    Ran,
    /// A command could not start and nothing has changed, so a retry may run it.
    Refused,
}

/// The progress of EXEC. It is kept while a script in the transaction is suspended.
#[derive(Debug)]
pub(crate) struct Progress {
    commands: Vec<Queued>,
    next: usize,
    /// The size in the log of the commands from `next` on.
    queued_bytes: usize,
    /// The size of the open batch when the transaction began.
    effects_bytes_before: usize,
    /// Whether the transaction rolls back at its first error.
    is_atomic: bool,
    /// Whether a script may yet show that it does, by changing a ledger or another key.
    has_script: bool,
    /// The first error in that case.
    first_failure: Option<Failure>,
    /// The database that was selected when it began.
    database: DatabaseIndex,
    /// Whether a command could not start, for a reason that may pass.
    has_refusal: bool,
    /// [`actions_count`] when it began, plus the effects of its reads and refusals, such as expiry.
    idle_actions_count: u64,
    /// [`actions_count`] before the last command's own actions.
    actions_before: u64,
    /// Net bytes allocated by its commands under a savepoint, with the undo log's copies.
    grown_bytes: isize,
    /// The batch that the reply depends on.
    pub(crate) required_seq: u64,
    /// The reply so far, while a script is suspended.
    pub(crate) partial: Vec<u8>,
}

/// The error of a command, and its position from 1.
#[derive(Debug)]
struct Failure {
    position: usize,
    error: Vec<u8>,
}

/// Queues a command inside MULTI.
pub(crate) fn queue(core: &mut Core, session: &mut Session, call: &Call<'_>) {
    let (command, arguments) = (call.command, call.arguments);
    if command.has(Flags::ASSERTS)
        && let Err(refusal) = assertion::admit(core, session, call)
    {
        session.count_rejected(command);
        return flow::write_refusal(core, session, &refusal);
    }
    let bytes_max = core.config.transactions.queued_bytes_max;
    let selected = match arguments {
        [_, index] if command.selects_database() => {
            core.group.keyspace().database_named(index).ok()
        }
        _ => None,
    };
    let database = selected.unwrap_or_else(|| session.next_database());
    session.queued_database = database;
    let Some(transaction) = &mut session.transaction else {
        return;
    };
    transaction.bytes += arguments
        .iter()
        .map(|argument| argument.len() + ARGUMENT_OVERHEAD_BYTES)
        .sum::<usize>();
    let is_too_large = transaction.bytes > bytes_max;
    transaction.is_broken |= is_too_large;
    transaction.push(core.execution.registry(), call);
    match is_too_large {
        true => flow::write_refusal(core, session, &Refusal::TransactionTooLarge(bytes_max)),
        false => session.out.reply.simple("QUEUED"),
    }
}

/// Whether a key that the session watches has changed or expired.
pub(crate) fn is_watch_violated(core: &mut Core, session: &Session) -> bool {
    if core.group.keyspace().interest.any_touched() {
        blocking::serve_touched_keys(core);
    }
    watch::is_violated(&core.group, session)
}

/// Runs the queued commands of a transaction, and writes its reply.
pub(crate) fn execute(core: &mut Core, session: &mut Session, queued: Transaction) -> Ending {
    let (commands, has_script) = (queued.commands, queued.has_script);
    let is_asked = (commands.iter()).any(|it| it.command().has(Flags::MAKES_ATOMIC));
    let is_atomic = is_asked || queued.writes.are_mixed();
    let mut foreseen_bytes = 0;
    if is_atomic && let Some((command, position)) = first_irreversible(session, &commands) {
        let error = match is_asked {
            true => AtomicError::Irreversible(command.full_name),
            false => AtomicError::IrreversibleBesidePayment(command.full_name),
        };
        session.count_rejected(command);
        write_rolled_back(core, session, position, &error.to_string());
        return Ending::Ran;
    }
    limits::begin(core, Scope::Transaction);
    let pays = features::note_writes(core, queued.writes);
    if is_atomic {
        atomic::begin(core, Scope::Transaction);
    } else {
        if log_space::limits_transactions(core) {
            foreseen_bytes = disk::begin(core, session, &commands);
        }
        let is_suspect = core.execution.limits().is_suspect(limits::TRANSACTION);
        let may_mix = has_script && (pays || has_paying_script(core, session, &commands));
        if (is_suspect || may_mix) && core.execution.outer_scope().is_none() {
            atomic::begin(core, Scope::TentativeTransaction);
        }
    }
    log_space::begin_transaction(core, foreseen_bytes);
    let reply_start = session.out.reply.len();
    session.out.reply.array(commands.len());
    let queued_bytes = commands
        .iter()
        .map(|it| log_space::logged_bytes(&it.arguments()))
        .sum();
    let progress = Progress {
        commands,
        next: 0,
        queued_bytes,
        effects_bytes_before: core.group.open_batch_bytes(),
        is_atomic,
        has_script,
        first_failure: None,
        database: session.database,
        has_refusal: false,
        idle_actions_count: actions_count(core),
        actions_before: 0,
        grown_bytes: 0,
        // What EXEC has read so far, for its conditions.
        required_seq: std::mem::take(&mut session.need),
        partial: Vec::new(),
    };
    run_remaining(core, session, progress, reply_start)
}

fn has_paying_script(core: &Core, session: &Session, commands: &[Queued]) -> bool {
    let pays =
        |it: &Queued| inspect::may_pay(core, session.database, it.command(), &it.arguments());
    core.group.keyspace().may_have_ledgers(session.database) && commands.iter().any(pays)
}

/// The first command that a rollback could not take back, with its position from 1.
fn first_irreversible<'q>(
    session: &Session,
    commands: &'q [Queued],
) -> Option<(&'q Registered, usize)> {
    let mut commands = commands.iter().map(Queued::command).zip(1..);
    commands.find(|(command, _)| atomic::check_reversible(session, command).is_err())
}

/// Continues EXEC after its suspended script has ended. The script's reply follows the partial one.
pub(crate) fn resume(
    core: &mut Core,
    session: &mut Session,
    mut progress: Progress,
    reply_start: usize,
) -> Ending {
    let script_start = reply_start + progress.partial.len();
    match progress.failure(core, session, script_start) {
        Some(failure) => roll_back(core, session, &progress, reply_start, &failure),
        None => run_remaining(core, session, progress, reply_start),
    }
}

/// Runs the remaining commands. If a script among them is suspended, EXEC resumes when it ends.
fn run_remaining(
    core: &mut Core,
    session: &mut Session,
    mut progress: Progress,
    reply_start: usize,
) -> Ending {
    let commands = std::mem::take(&mut progress.commands);
    while let rest @ [next, ..] = &commands[progress.next..] {
        let command_start = session.out.reply.len();
        next.with(|call| progress.run_next(core, session, call, rest));
        if let Some(suspended) = &mut core.execution.scripts_mut().suspended {
            progress.commands = commands;
            progress.partial = session.out.reply.bytes_from(reply_start).into_owned();
            session.out.reply.truncate(reply_start);
            suspended.set_transaction(progress);
            return Ending::Ran;
        }
        if let Some(failure) = progress.failure(core, session, command_start) {
            return roll_back(core, session, &progress, reply_start, &failure);
        }
    }
    assert_eq!(
        progress.queued_bytes, 0,
        "a transaction ends before all its commands have run"
    );
    atomic::commit(core, progress.scope());
    limits::end(core, Scope::Transaction);
    log_space::end_transaction(core);
    session.need = progress.required_seq;
    match progress.has_refusal && actions_count(core) == progress.idle_actions_count {
        true => Ending::Refused,
        false => Ending::Ran,
    }
}

/// Takes back a transaction in which a command has failed, and replaces its reply.
fn roll_back(
    core: &mut Core,
    session: &mut Session,
    progress: &Progress,
    reply_start: usize,
    failure: &Failure,
) -> Ending {
    let is_atomic = progress.is_atomic || core.execution.payments().are_mixed();
    limits::drop_held(core);
    if core.execution.outer_scope().is_some() {
        atomic::roll_back(core, progress.scope());
    } else if actions_count(core) != progress.idle_actions_count {
        limits::roll_back(core, Scope::Transaction, limits::TRANSACTION);
    }
    log_space::end_transaction(core);
    let error = String::from_utf8_lossy(failure.error.trim_ascii_end());
    let withdrawn = features::settle_refusals(core, 0).in_place_of(&error);
    let error = withdrawn.map_or_else(|| error.into_owned(), |it| it.to_string());
    limits::end(core, Scope::Transaction);
    session.database = progress.database;
    session.out.reply.truncate(reply_start);
    if is_atomic {
        write_rolled_back(core, session, failure.position, &error);
    } else {
        let reason = Refusal::Denied(error);
        let text = Refusal::ExecRefused(Box::new(reason)).to_string();
        core.stats.count_error_for(session, &text);
        session.out.reply.error(text);
    }
    // The error reveals what the commands have read.
    session.need = progress.required_seq;
    match progress.has_refusal || failure.error.starts_with(NO_SPACE) {
        true => Ending::Refused,
        false => Ending::Ran,
    }
}

fn write_rolled_back(core: &mut Core, session: &mut Session, position: usize, error: &str) {
    let start = format!("ROLLEDBACK {position} ");
    core.stats.count_error_for(session, &start);
    session.out.reply.error(start + error);
}

impl Progress {
    const fn scope(&self) -> Scope {
        match self.is_atomic {
            true => Scope::Transaction,
            false => Scope::TentativeTransaction,
        }
    }

    /// Runs `call`, which is the first of `rest`.
    fn run_next(
        &mut self,
        core: &mut Core,
        session: &mut Session,
        call: &Call<'_>,
        rest: &[Queued],
    ) {
        let command = call.command;
        self.next += 1;
        self.queued_bytes -= log_space::logged_bytes(call.arguments);
        log_space::reserve_for_queued(core, self.queued_bytes);
        if let Some(text) = call.find_map(|it, line| denial(core, session, it, line)) {
            self.has_refusal = true;
            return refuse(core, session, command, &text);
        }
        if let Err(text) = self.check_limits(core, session, call, rest) {
            core.execution.limits_mut().note_reached();
            return refuse(core, session, command, &text);
        }
        let holds_messages = core
            .execution
            .limits()
            .held()
            .is_some_and(|it| !it.is_empty());
        if holds_messages && !command.has(Flags::WRITE) && !disk::keeps_savepoint(session, command)
        {
            limits::deliver_held(core);
        }
        let caller = Caller {
            may_block: false,
            no_touch: session.no_touch,
            ..Caller::default()
        };
        let allocated = |session: &Session| allocator::thread_bytes_besides(&session.out.reply);
        let bytes_before = core.execution.outer_scope().map(|_| allocated(session));
        self.actions_before = actions_count(core);
        let executed = call::execute(core, session, call, caller);
        call::record(core, session, call, &executed);
        self.required_seq = self.required_seq.max(executed.required_seq);
        if executed
            .error
            .as_ref()
            .is_some_and(CommandError::is_own_limit)
        {
            core.execution.limits_mut().note_reached();
        }
        if executed.error.is_some_and(|it| once::is_refusal(core, &it)) {
            self.note_refusal(core);
        } else if command.has(Flags::READONLY) {
            self.note_idle(core);
        }
        if let Some(bytes_before) = bytes_before {
            self.grown_bytes += allocated(session).wrapping_sub(bytes_before);
        }
    }

    /// Notes that the last command was refused.
    pub(super) fn note_refusal(&mut self, core: &Core) {
        self.has_refusal = true;
        self.note_idle(core);
    }

    /// Notes that the last command's effects so far are no changes of its own.
    fn note_idle(&mut self, core: &Core) {
        let before = std::mem::replace(&mut self.actions_before, actions_count(core));
        self.idle_actions_count += self.actions_before.saturating_sub(before);
    }

    /// Checks the limits on memory and effects. A savepoint that the client has not asked for gives
    /// way to them, and to a command that it cannot take back.
    fn check_limits(
        &self,
        core: &mut Core,
        session: &Session,
        call: &Call<'_>,
        rest: &[Queued],
    ) -> Result<(), String> {
        if core.execution.outer_scope().is_some() {
            let grown_bytes =
                usize::try_from(self.grown_bytes).unwrap_or(0) + core.execution.delivery_bytes();
            let is_too_large = grown_bytes > core.config.script_growth_bytes_max;
            if self.is_atomic && is_too_large {
                return Err(AtomicError::GrownTooMuch.to_string());
            }
            if !self.is_atomic && (is_too_large || !disk::keeps_savepoint(session, call.command)) {
                disk::release(core, session, rest)?;
            }
        }
        // Queuing bounds the commands that are logged verbatim. SORT, SPOP or a script may log far
        // more.
        let in_batch = core.group.open_batch_bytes();
        let written = in_batch.saturating_sub(self.effects_bytes_before);
        if written > core.config.transactions.effects_bytes_max
            && inspect::may_write(core, call.command, call.arguments)
        {
            return Err(TOO_LARGE.to_owned());
        }
        Ok(())
    }

    /// The error that ends the transaction, given the last command's reply at `start`.
    fn failure(&mut self, core: &Core, session: &Session, start: usize) -> Option<Failure> {
        let (is_at_limit, payments) = (
            core.execution.limits().is_reached(),
            core.execution.payments(),
        );
        let may_end = is_at_limit || self.has_script || core.execution.outer_scope().is_some();
        let reply = may_end.then(|| session.out.reply.bytes_from(start))?;
        let (error, position) = (reply.strip_prefix(b"-"), self.next);
        let failure = |error: &[u8]| Failure {
            position,
            error: error.to_vec(),
        };
        if self.has_script && self.first_failure.is_none() {
            self.first_failure = error.or(payments.error().map(str::as_bytes)).map(failure);
        }
        let ends = |it: &&[u8]| self.is_atomic || is_at_limit || it.starts_with(NO_SPACE);
        let own = error.filter(ends).map(failure);
        self.first_failure.take_if(|_| payments.are_mixed()).or(own)
    }
}

/// The error for a queued command that the user may no longer run.
fn denial(
    core: &mut Core,
    session: &Session,
    command: &Registered,
    arguments: &[&[u8]],
) -> Option<String> {
    let denied = users::check(core, session, command, arguments).err()?;
    let context = DenialContext::Multi;
    users::log_denial_in(core, context, session, command, arguments, denied);
    Some(format!(
        "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. \
         This command is no longer allowed for the following reason: {}",
        denied.text_at_exec()
    ))
}

/// Writes the error for a queued command that does not run.
fn refuse(core: &mut Core, session: &mut Session, command: &Registered, text: &str) {
    core.stats.count_error_for(session, text);
    session.count_rejected(command);
    session.out.reply.error(text);
}
