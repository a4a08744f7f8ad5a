//! Queues the commands of a transaction, and runs them for EXEC. All their effects go into one
//! batch, so a crash keeps all of them or none.

use std::rc::Rc;

use holdfast_engine::Caller;

use super::{blocking, call, dispatch, inspect};
use crate::client::acl::log::DenialContext;
use crate::client::refusal::Refusal;
use crate::client::registry::{Found, Registered};
use crate::client::session::{OwnedCommand, Session};
use crate::node::clients::acl;
use crate::node::core::Core;
use crate::shard::watch;

/// What a queued argument counts for in addition to its bytes.
const ARGUMENT_OVERHEAD_BYTES: usize = 16;

const TOO_LARGE: &str =
    "ERR the writes of this transaction are larger than holdfast-transaction-effects-max allows";

/// The progress of EXEC. It is kept while a script in the transaction is suspended.
#[derive(Debug)]
pub(crate) struct Progress {
    commands: Vec<OwnedCommand>,
    next: usize,
    /// The size of the open batch when the transaction began.
    effects_bytes_before: usize,
    /// The batch that the reply depends on.
    pub(crate) required_seq: u64,
    /// The reply so far, while a script is suspended.
    pub(crate) partial: Vec<u8>,
}

/// Queues a command inside MULTI.
pub(crate) fn queue(
    core: &mut Core,
    session: &mut Session,
    command: &Registered,
    arguments: &[&[u8]],
) {
    let bytes_max = core.config.transactions.queued_bytes_max;
    let selected = match arguments {
        [_, index] if command.full_name == "select" => {
            core.shard.keyspace().database_named(index).ok()
        }
        _ => None,
    };
    session.queued_database = selected.unwrap_or_else(|| session.next_database());
    let Some(transaction) = &mut session.transaction else {
        return;
    };
    transaction.note(command);
    transaction.bytes += arguments
        .iter()
        .map(|argument| argument.len() + ARGUMENT_OVERHEAD_BYTES)
        .sum::<usize>();
    if transaction.bytes > bytes_max {
        dispatch::write_refusal(core, session, &Refusal::TransactionTooLarge(bytes_max));
        return;
    }
    if !transaction.is_broken {
        transaction
            .commands
            .push(arguments.iter().map(|&argument| argument.into()).collect());
    }
    session.out.reply.simple("QUEUED");
}

/// Whether a key that the session watches has changed or expired.
pub(crate) fn is_watch_violated(core: &mut Core, session: &Session) -> bool {
    if core.shard.keyspace().interest.any_touched() {
        blocking::serve_touched_keys(core);
    }
    watch::is_violated(&core.shard, session)
}

/// Runs the queued commands of a transaction, and writes its reply.
pub(crate) fn execute(core: &mut Core, session: &mut Session, commands: Vec<OwnedCommand>) {
    let reply_start = session.out.reply.len();
    session.out.reply.array(commands.len());
    let progress = Progress {
        commands,
        next: 0,
        effects_bytes_before: core.shard.replication().effects.bytes(),
        required_seq: 0,
        partial: Vec::new(),
    };
    resume(core, session, progress, reply_start);
}

/// Runs the remaining commands. If a script among them is suspended, EXEC resumes when it ends.
pub(crate) fn resume(
    core: &mut Core,
    session: &mut Session,
    mut progress: Progress,
    reply_start: usize,
) {
    let registry = Rc::clone(core.execution.registry());
    let caller = Caller {
        may_block: false,
        no_touch: session.no_touch,
        ..Caller::default()
    };
    while let Some(command) = progress.commands.get(progress.next) {
        let arguments: Vec<&[u8]> = command.iter().map(AsRef::as_ref).collect();
        // The lookup succeeded when the command was queued.
        if let Found::Command(found) = registry.find(&arguments) {
            if let Err(text) = check(core, session, &progress, found, &arguments) {
                refuse(core, session, found, &text);
                progress.next += 1;
                continue;
            }
            let required_seq = call::call(core, session, found, &arguments, caller);
            progress.required_seq = progress.required_seq.max(required_seq);
        }
        progress.next += 1;
        if let Some(suspended) = &mut core.execution.scripts_mut().suspended {
            progress.partial = session.out.reply.bytes_from(reply_start).into_owned();
            session.out.reply.truncate(reply_start);
            suspended.set_transaction(progress);
            return;
        }
    }
    session.need = progress.required_seq;
}

/// Checks that a queued command may still run. The error is the text of its reply.
fn check(
    core: &mut Core,
    session: &Session,
    progress: &Progress,
    command: &Registered,
    arguments: &[&[u8]],
) -> Result<(), String> {
    if let Err(denied) = acl::check(core, session, command, arguments) {
        acl::log_denial_in(
            core,
            DenialContext::Multi,
            session,
            command,
            arguments,
            denied,
        );
        return Err(format!(
            "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. \
             This command is no longer allowed for the following reason: {}",
            denied.text_at_exec()
        ));
    }
    // Queuing bounds the commands that are logged verbatim. SORT, SPOP or a script may log far
    // more.
    let in_batch = core.shard.replication().effects.bytes();
    let written = in_batch.saturating_sub(progress.effects_bytes_before);
    if written > core.config.transactions.effects_bytes_max
        && inspect::may_write(core, command, arguments)
    {
        return Err(TOO_LARGE.to_owned());
    }
    Ok(())
}

/// Writes the error for a queued command that does not run.
fn refuse(core: &mut Core, session: &mut Session, command: &Registered, text: &str) {
    core.process.stats_mut().count_error_for(session, text);
    session.count_rejected(command);
    session.out.reply.error(text);
}
