//! Records who has sent each administrative command. `Registered::is_audited` says which those are.
//!
//! Invariant: a command's effects and its record are in one batch. A command whose work goes on
//! outside that batch, such as a membership change, has a record ahead of the work, and one for its end.

use holdfast_engine::command::Flags;
use holdfast_engine::control::AUDIT;
use holdfast_engine::effects::Mark;
use holdfast_engine::keyspace::DatabaseIndex;

use crate::client::audit::{self, Record, Sender, Status};
use crate::client::registry::{Found, Registered};
use crate::client::session::Session;
use crate::node::core::Core;
use crate::raft_group::role::Space;

/// On a link between shards, this word, a user and an address may precede a command.
pub(crate) const ON_BEHALF: &[u8] = b"HOLDFAST.FOR";

/// Records a command whose handler has returned. The open batch ended at `before` when it began.
pub(crate) fn on_executed(
    core: &mut Core,
    session: &mut Session,
    (command, line): (&Registered, &[&[u8]]),
    before: Mark,
    status: Status,
) {
    // The commands of an import or of a primary have no user here.
    if session.user.is_internal && !session.origin.is_shard() {
        return;
    }
    // A new role holds at once. Its file only keeps it through a restart.
    let awaits_files =
        session.requests.awaits_files() && !matches!(command.spec.name, "replicaof" | "slaveof");
    let is_unfinished = goes_on(command) || session.blocked.is_some() || awaits_files;
    let status = match status {
        Status::Ok if is_unfinished => Status::Started,
        status => status,
    };
    let record = record_of(session, command, line, status);
    record.write_line(via(session));
    if core.group.replication().effects.has_grown_since(before) {
        log(core, &record);
    } else if status == Status::Started && goes_on(command) {
        log_alone(core, &record);
    }
    if session.blocked.is_some() {
        session.requests.current_mut().started = Some((record, goes_on(command)).into());
    }
}

/// Records the end of the work that a client has waited for, if its reply tells the outcome.
pub(crate) fn on_finished(core: &mut Core, session: &mut Session, error: Option<&str>) {
    let Some(started) = session.requests.current_mut().started.take() else {
        return;
    };
    let (mut record, is_logged) = *started;
    record.status = match error {
        Some(text) if text.starts_with("UNBLOCKED") || text.starts_with("UNKNOWN") => return,
        Some(_) => Status::Failed,
        None => Status::Ok,
    };
    if record.status == Status::Failed {
        record.write_line(via(session));
    }
    if is_logged {
        log_alone(core, &record);
    }
}

/// Writes the line for a command that the leader has run for a client of this node.
pub(crate) fn on_reported(session: &Session, command: &Registered, line: &[&[u8]], status: Status) {
    let status = match status {
        Status::Ok if goes_on(command) => Status::Started,
        status => status,
    };
    if !session.user.is_internal {
        record_of(session, command, line, status).write_line(via(session));
    }
}

/// Writes the line for a successful login, if those are wanted.
pub(crate) fn on_login(core: &Core, session: &Session, method: &str) {
    if core.config.audits_logins {
        let failures = core.clients.failures();
        failures.success(&session.user.name, &session.address(), method);
    }
}

/// The record for the success of a command line, for work that may outlast its session.
pub(crate) fn prepare(core: &Core, sender: Sender, line: &[&[u8]]) -> Record {
    let status = Status::Ok;
    let words = match core.execution.registry().find(line) {
        Found::Command(command) => audit::shown_words(command, line, status),
        Found::UnknownCommand | Found::UnknownSubcommand(_) => Vec::new(),
    };
    Record {
        sender,
        database: 0,
        status,
        words,
    }
}

/// Who has sent the session's current command.
pub(crate) fn sender(session: &Session) -> Sender {
    let named = session.requests.current().and_then(|it| it.sender.clone());
    named.unwrap_or_else(|| Sender {
        user: session.user.name.clone(),
        address: session.address(),
    })
}

/// Adds a record to the open batch, which has the effects of its command.
pub(crate) fn log(core: &mut Core, record: &Record) {
    let engine = core.group.engine();
    let (Sender { user, address }, status) = (&record.sender, record.status.name());
    let database = record.database.to_string();
    let mut effect = vec![AUDIT, user, address.as_bytes()];
    effect.extend([database.as_bytes(), status.as_bytes()]);
    effect.extend(record.words.iter().map(Vec::as_slice));
    engine.keyspace.dirty.mark_batch();
    engine.effects.push(DatabaseIndex(0), &effect);
}

/// Adds a record by itself. It must keep no operator from replacing a full or stuck node.
pub(crate) fn log_alone(core: &mut Core, record: &Record) {
    if core.group.may_log_control()
        && core.group.has_space(Space::Reserve)
        && !core.group.leadership().is_transferring()
        && !core.process.is_exiting()
    {
        log(core, record);
    }
}

/// Whether the command starts work on a serving group, which its own batch does not hold.
const fn goes_on(command: &Registered) -> bool {
    command.has(Flags::ACTS_OUTSIDE_LOG) && !command.has(Flags::LOADING)
}

fn record_of(session: &Session, command: &Registered, line: &[&[u8]], status: Status) -> Record {
    Record {
        sender: sender(session),
        database: session.database.0,
        status,
        words: audit::shown_words(command, line, status),
    }
}

const fn via(session: &Session) -> &'static str {
    match (session.is_forwarded(), session.origin.is_shard()) {
        (true, _) => "follower",
        (_, true) => "shard",
        _ => "client",
    }
}
