//! Idempotency keys. `ONCE key ttl-ms command ...` runs the command unless `key` holds the record
//! of an earlier attempt, and `ONCE key ttl-ms` first in a transaction does the same for EXEC.
//!
//! The record is an ordinary string with a TTL. It is written into the batch of the command's
//! effects, so either both commit or neither does. `admission` refuses what ONCE cannot cover,
//! `record` has the stored format, and `digest` decides whether two requests are the same.

pub(crate) mod admission;
mod digest;
mod record;

use holdfast_engine::command::Flags;
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::ledger::guard;
use holdfast_engine::value::ValueRef;
use holdfast_engine::values::string::IntegerText;
use holdfast_engine::{Caller, CommandError};
use holdfast_wal::mutants::{Mutant, has};

use super::call;
use crate::client::acl::log::DenialContext;
use crate::client::calls::{Call, Queued, WRAPPED_AT};
use crate::client::forwarding::report::CallFlags;
use crate::client::registry::Registered;
use crate::client::session::Session;
use crate::node::access::users;
use crate::node::core::Core;
use crate::node::effects::internal;
use crate::node::push::monitor;
use crate::raft_group::RaftGroup;
use record::{Record, Request};

/// The codes of the temporary errors that a request can still meet after its admission.
const REFUSAL_CODES: [&str; 11] = [
    "ARCHIVED",
    "CLUSTERDOWN",
    "IOERR",
    "LOADING",
    "MISCONF",
    "NOPERM",
    "NOREPLICAS",
    "NOSCRIPT",
    "OOM",
    "SEALED",
    "TRYAGAIN",
];

/// A request without a record. Pass it to [`complete`] once it has run.
#[derive(Debug)]
pub(crate) struct Attempt {
    database: DatabaseIndex,
    key: Box<[u8]>,
    ttl_ms: Box<[u8]>,
    request: Request,
}

/// The result of looking for a request's record.
#[derive(Debug)]
pub(crate) enum Lookup {
    /// The recorded reply has been written to the session.
    Replayed,
    /// There is no record.
    Missing(Attempt),
}

/// Executes an admitted ONCE line outside a transaction, or retries a blocked one. Returns the
/// batch that its reply depends on, and the error that it replied with.
#[inline(never)]
pub(super) fn execute(
    core: &mut Core,
    session: &mut Session,
    line: &[&[u8]],
    wrapped: &Call<'_>,
    caller: Caller,
) -> (u64, Option<CommandError>) {
    let command = wrapped.command;
    // What the command publishes must not be delivered before its record commits.
    core.execution.open_atomic_block();
    if !caller.has_waited && !core.clients.monitors().is_empty() {
        monitor::show(core, session, line);
    }
    let request = Request {
        protocol: session.out.reply.protocol(),
        digest: digest::of_command(command, wrapped.arguments),
    };
    let attempt = match look_up(core, session, line, request) {
        Ok(Lookup::Missing(attempt)) => attempt,
        Ok(Lookup::Replayed) => {
            if has(Mutant::OnceReplayedEarly) {
                return (0, None);
            }
            return (core.group.keyspace().dirty.need_of_all(), None);
        }
        Err(error) => {
            session.out.reply.error(error.to_string());
            return (core.group.keyspace().dirty.need_of_all(), Some(error));
        }
    };

    let reply_start = session.out.reply.len();
    let executed = call::execute(core, session, wrapped, caller);
    let waits_for_keys = command.has(Flags::BLOCKING)
        && session.blocked.is_some()
        && session.out.reply.len() == reply_start;
    if waits_for_keys {
        if !caller.has_waited {
            wrap_blocked(&mut core.group, session, &line[..WRAPPED_AT]);
        }
        return (executed.required_seq, None);
    }
    count_wrapped(core, session, command, &executed);
    let error = executed.error;
    if error.as_ref().is_some_and(|it| is_refusal(core, it)) {
        return (executed.required_seq, error);
    }
    let record_seq = complete(core, session, attempt, reply_start);
    (executed.required_seq.max(record_seq), error)
}

/// Looks for the record of a transaction. Returns `None` if the transaction does not begin with
/// ONCE.
///
/// # Errors
/// ONCE is no longer allowed, or its key holds something else.
pub(crate) fn look_up_transaction(
    core: &mut Core,
    session: &mut Session,
    commands: &[Queued],
) -> Result<Option<Lookup>, CommandError> {
    let Some(first) = admission::once_of(commands) else {
        return Ok(None);
    };
    let (once, line) = (first.command(), first.arguments());
    // The user and the eviction policy may have changed since ONCE was queued.
    if let Err(denied) = users::check(core, session, once, &line) {
        users::log_denial_in(core, DenialContext::Multi, session, once, &line, denied);
        session.count_rejected(once);
        return Err(CommandError::OnceDenied(denied.text_at_exec()));
    }
    admission::check_eviction(&core.config)?;
    let request = Request {
        protocol: session.out.reply.protocol(),
        digest: digest::of_transaction(&commands[1..]),
    };
    session.need = core.group.keyspace().dirty.need_of_all();
    look_up(core, session, &line, request).map(Some)
}

/// Reads the key of a ONCE line, and writes the recorded reply if there is one. That reply, or an
/// error, must wait for the record's commit.
fn look_up(
    core: &Core,
    session: &mut Session,
    line: &[&[u8]],
    request: Request,
) -> Result<Lookup, CommandError> {
    let &[_, key, ttl_ms, ..] = line else {
        return Err(CommandError::Syntax);
    };
    guard::check_key(core.group.keyspace(), session.database, key)?;
    let Some(value) = value_at(&core.group, session.database, key) else {
        // A client may have selected it before a member lowered the limit. Even a read needs a record there.
        if session.database.0 >= core.group.keyspace().usable_databases_count() {
            return Err(CommandError::DatabaseOutOfRange);
        }
        return Ok(Lookup::Missing(Attempt {
            database: session.database,
            key: key.into(),
            ttl_ms: ttl_ms.into(),
            request,
        }));
    };
    let ValueRef::String(string) = value else {
        return Err(CommandError::WrongType);
    };
    let mut text = IntegerText::default();
    let record = Record::decode(string.bytes(&mut text)).ok_or(CommandError::WrongType)?;
    if record.request.digest != request.digest {
        return Err(CommandError::OnceUsed("for a different request"));
    }
    if record.request.protocol != request.protocol {
        return Err(CommandError::OnceUsed("with a different RESP version"));
    }
    let reply = record.reply.ok_or(CommandError::OnceUsed(
        "for this request, but its reply was too large to keep (holdfast-once-reply-bytes-max)",
    ))?;
    session.out.reply.raw(reply);
    Ok(Lookup::Replayed)
}

/// The unexpired value of a key. The lookup is neither a hit nor a miss in the statistics.
fn value_at<'s>(group: &'s RaftGroup, database: DatabaseIndex, key: &[u8]) -> Option<ValueRef<'s>> {
    let keyspace = group.keyspace();
    let entry = keyspace.stored(database, keyspace.key(key))?;
    (!entry.is_expired(keyspace.now_ms())).then(|| entry.value())
}

/// Records the reply that starts at `reply_start`, in the open batch. Returns the batch that the
/// reply now depends on. If the request's script is suspended, the attempt is left with it.
pub(crate) fn complete(
    core: &mut Core,
    session: &Session,
    attempt: Attempt,
    reply_start: usize,
) -> u64 {
    if let Some(suspended) = &mut core.execution.scripts_mut().suspended
        && suspended.running.caller == session.id
    {
        suspended.once = Some(attempt);
        return 0;
    }
    // A node that steps down during a script discards the script's effects.
    if !core.group.is_leading() {
        return 0;
    }
    // A script may have stored data under the key without declaring it. The data is kept, and it
    // makes a retry fail.
    if value_at(&core.group, attempt.database, &attempt.key).is_some() {
        return core.group.keyspace().dirty.need_of_all();
    }
    let out = &session.out.reply;
    let is_kept =
        out.len() - reply_start <= core.config.once_reply_bytes_max && !out.has_overflowed();
    let reply = is_kept.then(|| out.bytes_from(reply_start));
    let record = Record {
        request: attempt.request,
        reply: reply.as_deref(),
    };
    let value = record.encode();
    let set: [&[u8]; 5] = [b"SET", &attempt.key, &value, b"PX", &attempt.ttl_ms];
    internal::execute(core, attempt.database, &set).expect("the TTL and the database are checked");
    core.group.keyspace().dirty.filling()
}

/// Rises with each effect in the open batch, and with each published message.
pub(super) fn actions_count(core: &Core) -> u64 {
    core.group.replication().effects.count() as u64 + core.execution.messages_count()
}

/// Whether the command that has just failed has changed nothing, and its error is temporary. A
/// retry may run it then.
pub(super) fn is_refusal(core: &Core, error: &CommandError) -> bool {
    match error {
        CommandError::NoFunction => true,
        CommandError::Script { .. } if core.execution.scripts().last_kept_changes => false,
        // A script passes on the errors of its commands as text.
        _ => error
            .to_string()
            .split_once(' ')
            .is_some_and(|(code, _)| REFUSAL_CODES.contains(&code)),
    }
}

/// Turns the command that has just blocked back into a ONCE line. It also waits for the record's
/// key, since another attempt may complete first.
fn wrap_blocked(group: &mut RaftGroup, session: &mut Session, prefix: &[&[u8]]) {
    let (Some(blocked), Some(&key)) = (&mut session.blocked, prefix.get(1)) else {
        return;
    };
    let original = session
        .requests
        .current_mut()
        .blocked_call
        .original
        .as_mut();
    for line in original.into_iter().chain([&mut blocked.command]) {
        line.splice(..0, prefix.iter().map(|&argument| argument.into()));
    }
    let database = blocked.database;
    group.keyspace_mut().interest.register(database, key);
    group.blocked_mut().add_key(session.id, database, key);
    // Last, so that `Caller::woken_by` still indexes the command's own keys.
    blocked.keys.push(key.into());
}

/// Counts the wrapped command like one that a script has called. The slow log and the error
/// statistics get only the ONCE line.
fn count_wrapped(
    core: &mut Core,
    session: &Session,
    command: &Registered,
    executed: &call::Executed,
) {
    let how = CallFlags {
        in_script: true,
        failed: executed.error.is_some(),
        ..CallFlags::default()
    };
    call::count(core, session, command, &[], executed.nanos, how);
    if let Some(forwarded) = &session.passed {
        forwarded.note_run(command, executed.nanos, how, "");
    }
}
