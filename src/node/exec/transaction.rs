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

const TOO_LARGE: &str =
    "ERR the writes of this transaction are larger than holdfast-transaction-effects-max allows";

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

/// Queues a command inside MULTI.
pub(crate) fn queue(
    core: &mut Core,
    session: &mut Session,
    command: &Registered,
    arguments: &[&[u8]],
) {
    let bytes_max = core.config.transactions.queued_bytes_max;
    let Some(transaction) = &mut session.transaction else {
        return;
    };
    transaction.note(command);
    transaction.bytes += arguments
        .iter()
        .map(|argument| argument.len() + 16)
        .sum::<usize>();
    if transaction.bytes > bytes_max {
        dispatch::write_refusal(
            core.process.stats_mut(),
            session,
            &Refusal::TransactionTooLarge(bytes_max),
        );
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
    let rest = Rest {
        commands,
        next: 0,
        effects_bytes_before: core.shard.replication().effects.bytes(),
        need: 0,
        partial: Vec::new(),
    };
    resume(core, session, rest, reply_start);
}

/// Runs the commands that are left. If a script among them is suspended, the rest waits with it.
pub(crate) fn resume(core: &mut Core, session: &mut Session, mut rest: Rest, reply_start: usize) {
    let registry = Rc::clone(core.execution.registry());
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
            let need = call::call(core, session, found, &arguments, caller);
            rest.need = rest.need.max(need);
        }
        rest.next += 1;
        if let Some(suspended) = &mut core.execution.scripts_mut().suspended {
            rest.partial = session.out.reply.bytes_from(reply_start).into_owned();
            session.out.reply.truncate(reply_start);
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
    // What is logged as it is given was bounded when it was queued; SORT, SPOP or a script may log far more.
    let in_batch = core.shard.replication().effects.bytes();
    let written = in_batch.saturating_sub(rest.effects_bytes_before);
    if written > core.config.transactions.effects_bytes_max
        && inspect::may_write(core, command, arguments)
    {
        return Err(TOO_LARGE.to_owned());
    }
    Ok(())
}

/// Answers for a queued command that does not run.
fn refuse(core: &mut Core, session: &mut Session, command: &Registered, text: &str) {
    core.process.stats_mut().count_error_for(session, text);
    command.calls.reject();
    if let Some(passed) = &session.passed {
        passed.note_rejected(command);
    }
    session.out.reply.error(text);
}
