//! From a command line to its reply: finds the command, checks whether it may run now, queues it
//! inside MULTI, runs it, and lets the core settle what it caused. Called by `connection` for each
//! command, by EXEC for each queued one, and for blocked commands whose key has changed.

use std::rc::Rc;
use std::time::Instant;

use holdfast_engine::command::{Flags, Group, UnnamedKeys};
use holdfast_engine::{Args, Caller, CommandError, Engine};
use smallvec::SmallVec;
use thiserror::Error;
use tracing::warn;

use super::blocking;
use crate::client::forwarding::report::How;
use crate::client::registry::{Found, Registered, Run};
use crate::client::session::{Closing, NO_COMMAND, Needs, ReplyMode, Session};
use crate::commands::scripting;
use crate::node::clients::monitor;
use crate::node::core::Core;
use crate::node::forward::route;
use crate::node::tasks::eviction;
use crate::node::tasks::eviction::Room;
use crate::platform::latency::Event;
use crate::shard::replication::Phase;

/// Whether the next command of the session may be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flow {
    /// It may.
    Go,
    /// The session waits for a key, or is being closed.
    Stop,
    /// Too much is uncommitted, or in memory: this command is to be given again once there is room.
    Park,
}

/// Why a command was not run. `Display` is the text on the wire.
#[derive(Debug, Error)]
#[expect(missing_docs, reason = "the text of each variant says what it is")]
pub enum Refusal {
    #[error("ERR unknown command '{name}', with args beginning with: {args}")]
    UnknownCommand { name: String, args: String },
    #[error("ERR unknown subcommand '{subcommand}'. Try {container} HELP.")]
    UnknownSubcommand {
        subcommand: String,
        container: String,
    },
    #[error("ERR wrong number of arguments for '{0}' command")]
    Arity(&'static str),
    #[error("NOAUTH Authentication required.")]
    NotAuthenticated,
    #[error("{0}")]
    Denied(String),
    #[error("LOADING Redis is loading the dataset in memory")]
    Loading,
    #[error("CLUSTERDOWN this node does not lead, and no leader is known")]
    NoLeader,
    #[error(
        "EXECABORT Transaction discarded: this node follows, and '{0}' is about the connection with it, other commands are for the leader"
    )]
    Divided(&'static str),
    #[error("{0}")]
    Busy(CommandError),
    #[error("OOM command not allowed when used memory > 'maxmemory'.")]
    OutOfMemory,
    #[error("{0}")]
    NotWritable(&'static str),
    #[error("{}", crate::transfer::import::primary::PRIMARY_DOWN)]
    PrimaryDown,
    #[error(
        "ERR Can't execute '{0}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context"
    )]
    SubscriberMode(&'static str),
    #[error("ERR Replica can't interact with the keyspace")]
    IsReplica,
    #[error("ERR Command not allowed inside a transaction")]
    NotInTransaction,
    #[error(
        "ERR {0} command not allowed. If the {1} option is set to \"local\", you can run it from a local connection, \
         otherwise you need to set this option in the configuration file, and then restart the server."
    )]
    Protected(&'static str, &'static str),
    #[error(
        "ERR the transaction holds more than {0} bytes of commands (holdfast-transaction-bytes-max)"
    )]
    TransactionTooLarge(usize),
    #[error("EXECABORT Transaction discarded because of: {}", without_code(.0))]
    ExecRefused(Box<Refusal>),
}

fn without_code(refusal: &Refusal) -> String {
    let text = refusal.to_string();
    text.strip_prefix("ERR ").unwrap_or(&text).to_owned()
}

/// Takes one command line as a client has sent it, which knows commands by the names of `rename-command`.
#[inline]
pub(crate) fn dispatch_as_named(
    core: &mut Core,
    session: &mut Session,
    arguments: &[&[u8]],
) -> Flow {
    // Nodes use the commands' own names among each other.
    if core.config.acl.renames.is_empty() || session.passed.is_some() {
        return dispatch(core, session, arguments);
    }
    let mut meant = SmallVec::<[&[u8]; 8]>::from_slice(arguments);
    match core.config.acl.renames.translate(&mut meant) {
        Some(meant) => dispatch(core, session, meant),
        None => {
            session.last_command = NO_COMMAND;
            refuse_as(core, session, &unknown_command(arguments))
        }
    }
}

/// Takes one command line of a session.
pub fn dispatch(core: &mut Core, session: &mut Session, arguments: &[&[u8]]) -> Flow {
    let registry = Rc::clone(&core.registry);
    session.commands_count += 1;
    let admitted = admit(core, session, &registry, arguments);
    // Whoever caches what was evicted for this command hears of it first.
    core.deliver_late(session);
    let reply_before = session.out.reply.len();
    let command = match admitted {
        Ok(command) => command,
        Err(refusal) => return turn_down(core, session, arguments, refusal, reply_before),
    };
    if core.must_pause(session, command, arguments)
        || core.must_wait_for_migration(session, command, arguments)
        || must_wait_for_room(core, session, command, arguments)
    {
        return Flow::Park;
    }
    if (session.upstream.is_some() || core.replication.phase() != Phase::Leading)
        && let Some(flow) = route::route(core, session, command, arguments)
    {
        return flow;
    }
    if session.transaction.is_some() && !runs_inside_transaction(command) {
        queue(core, session, command, arguments);
        return finish(core, session, reply_before, 0);
    }
    if !command.has(Flags::LOCAL)
        && !may_run_again(core, command)
        && core.replication.awaits_lease()
    {
        core.park(session.id);
        return Flow::Park;
    }
    if core.must_wait_for_expiry(session, command, arguments) {
        return Flow::Park;
    }
    let executed = execute_alone(core, session, command, arguments);
    let mut need = executed.need;
    let may_be_stale = !command.has(Flags::LOCAL)
        && session.blocked.is_none()
        && need <= core.replication.committed()
        && !core.replication.may_serve();
    if may_be_stale && may_run_again(core, command) {
        // A quorum may be about to renew the lease; if not, this node steps down soon. Only the final attempt is recorded.
        session.out.reply.truncate(reply_before);
        core.park(session.id);
        return Flow::Park;
    }
    record(core, session, command, arguments, &executed);
    if may_be_stale {
        need = refuse_if_stale(core, session, reply_before, need);
    }
    // What a client has subscribed to is told as a push, which CLIENT REPLY OFF does not silence.
    let silenced_from = if announces_subscriptions(command) {
        session.out.reply.len()
    } else {
        reply_before
    };
    if session.tracking.is_some() || session.upstream.is_some() {
        end_caching_choice(session, command);
    }
    if command.has(Flags::READONLY) || matches!(command.full_name, "info" | "ping") {
        session.out.note_read();
    }
    let flow = finish(core, session, silenced_from, need);
    if core.keyspace.interest.any_touched() && !core.scripts.is_busy() {
        core.after_touch();
        core.deliver_late(session);
    }
    flow
}

/// Runs a command that is no part of a transaction or a script.
#[inline]
fn execute_alone(
    core: &mut Core,
    session: &mut Session,
    command: &Registered,
    arguments: &[&[u8]],
) -> Executed {
    let caller = Caller {
        may_block: true,
        no_touch: session.no_touch,
        ..Caller::default()
    };
    core.replicas.unit_only_reads = command.has(Flags::READONLY);
    // The server's own commands may turn replies on, or push what is heard all the same.
    let is_unheard = matches!(session.reply_mode, ReplyMode::Off | ReplyMode::Skip)
        && matches!(command.run, Run::Engine(_));
    let muted = is_unheard.then(|| session.out.reply.mute());
    let executed = execute(core, session, command, arguments, caller);
    if let Some(muted) = muted {
        session.out.reply.unmute(&muted);
    }
    executed
}

/// CLIENT CACHING holds for the next command, or for a whole transaction: also if that is answered here, and the leader tracks.
pub(crate) fn end_caching_choice(session: &mut Session, command: &Registered) {
    if session.transaction.is_some() || keeps_caching_choice(command) {
        return;
    }
    if let Some(cacher) = &session.tracking {
        cacher.has_chosen.set(false);
    }
    if let Some(mut upstream) = session.upstream.take() {
        upstream.end_caching_choice(session);
        session.upstream = Some(upstream);
    }
}

/// Commands that are not the next one to CLIENT CACHING.
pub(crate) fn keeps_caching_choice(command: &Registered) -> bool {
    command.full_name.starts_with("client|") || command.full_name == "raft|admits"
}

/// Answers a command that is not admitted.
fn turn_down(
    core: &mut Core,
    session: &mut Session,
    arguments: &[&[u8]],
    refusal: Refusal,
    reply_before: usize,
) -> Flow {
    if matches!(refusal, Refusal::UnknownCommand { .. }) && is_http(arguments) {
        warn!(
            address = session.address(),
            "a connection that speaks HTTP was closed: a web page may be trying to send commands"
        );
        session.closing = Closing::Now;
        return Flow::Stop;
    }
    if is_exec(arguments) {
        // Inside a transaction or not: so does Redis.
        session.transaction = None;
        core.unwatch(session);
        refuse(core, session, &Refusal::ExecRefused(Box::new(refusal)));
    } else {
        refuse(core, session, &refusal);
    }
    finish(core, session, reply_before, 0)
}

/// A reply that rests on no batch which could still be decided shows the newest state only if no other node can lead yet: the
/// lease is looked at after the execution (RULES.md 3). If it is over, an error takes the reply's place.
pub(crate) fn refuse_if_stale(
    core: &mut Core,
    session: &mut Session,
    reply_before: usize,
    need: u64,
) -> u64 {
    let is_decided = need <= core.replication.committed();
    if !is_decided || core.replication.phase() != Phase::Leading || core.replication.may_serve() {
        return need;
    }
    session.out.reply.truncate(reply_before);
    refuse(core, session, &Refusal::NoLeader);
    0
}

/// Whether a command that changed nothing on a leader has done nothing at all.
fn may_run_again(core: &Core, command: &Registered) -> bool {
    core.replication.phase() == Phase::Leading
        && (matches!(command.run, Run::Engine(_)) || command.full_name == "raft|index")
}

/// Ends what a session did from `reply_before` on; the reply depends on batch `need`.
pub(crate) fn finish(
    core: &mut Core,
    session: &mut Session,
    reply_before: usize,
    need: u64,
) -> Flow {
    // What waits answers later, and is silent then.
    if session.blocked.is_none() {
        silence(session, reply_before);
    }
    if session.upstream.is_some() {
        route::keep_in_order(session, reply_before);
    }
    core.settle(session, need);
    core.flush_others();
    if session.out.reply.has_overflowed() {
        session.closing = Closing::Now;
    }
    if session.blocked.is_some() || session.closing != Closing::No {
        Flow::Stop
    } else {
        Flow::Go
    }
}

/// Takes back what a command answered from `reply_before` on, if its client does not want to hear it (CLIENT REPLY).
pub(crate) fn silence(session: &mut Session, reply_before: usize) {
    match session.reply_mode {
        ReplyMode::On => {}
        ReplyMode::Off => session.out.reply.truncate(reply_before),
        ReplyMode::SkipNext => session.reply_mode = ReplyMode::Skip,
        ReplyMode::Skip => {
            session.out.reply.truncate(reply_before);
            session.reply_mode = ReplyMode::On;
        }
    }
}

/// Whether this is a line of a request for a web page, whose body would be read as commands.
fn is_http(arguments: &[&[u8]]) -> bool {
    let name = arguments.first().copied().unwrap_or_default();
    name.eq_ignore_ascii_case(b"post") || name.eq_ignore_ascii_case(b"host:")
}

/// A refused EXEC ends its transaction.
fn is_exec(arguments: &[&[u8]]) -> bool {
    arguments
        .first()
        .is_some_and(|name| name.eq_ignore_ascii_case(b"exec"))
}

/// Answers a command that cannot run with the reason.
pub(crate) fn refuse_as(core: &mut Core, session: &mut Session, refusal: &Refusal) -> Flow {
    let reply_before = session.out.reply.len();
    refuse(core, session, refusal);
    finish(core, session, reply_before, 0)
}

/// Writes the error reply for a refusal and counts it.
pub(crate) fn refuse(core: &mut Core, session: &mut Session, refusal: &Refusal) {
    if let Some(transaction) = &mut session.transaction {
        transaction.is_broken = true;
    }
    let text = refusal.to_string();
    core.stats.count_error_for(session, &text);
    session.out.reply.error(&text);
}

/// All that is checked before a command runs, in Redis's order.
fn admit<'r>(
    core: &mut Core,
    session: &mut Session,
    registry: &'r crate::client::registry::Registry,
    arguments: &[&[u8]],
) -> Result<&'r Registered, Refusal> {
    let command = match registry.find(arguments) {
        Found::Command(command) => command,
        Found::UnknownCommand => {
            session.last_command = NO_COMMAND;
            return Err(unknown_command(arguments));
        }
        Found::UnknownSubcommand(container) => {
            session.last_command = NO_COMMAND;
            return Err(unknown_subcommand(container, arguments));
        }
    };
    // Set before the checks: ACL LOG and CLIENT LIST also name a command that is refused.
    session.last_command = command.full_name;
    let checked = check(core, session, command, arguments);
    if checked.is_err() {
        count_rejected(session, command);
    }
    checked.map(|()| command)
}

/// Counts a command in `rejected_calls`, here and on the follower that forwarded it.
pub(crate) fn count_rejected(session: &Session, command: &Registered) {
    command.calls.reject();
    if let Some(passed) = &session.passed {
        passed.note_rejected(command);
    }
}

fn check(
    core: &mut Core,
    session: &Session,
    command: &Registered,
    arguments: &[&[u8]],
) -> Result<(), Refusal> {
    if !command.spec.arity.accepts(arguments.len()) {
        return Err(Refusal::Arity(command.full_name));
    }
    if !session.is_known() && !command.has(Flags::NO_AUTH) {
        return Err(if core.users.is_loading {
            // Whether a password is needed stands in what is being loaded.
            Refusal::Loading
        } else {
            Refusal::NotAuthenticated
        });
    }
    if command.has(Flags::PROTECTED) && !core.config.debug_command.allows(&session.stream) {
        let name = if command.spec.name == "debug" {
            "DEBUG"
        } else {
            "MODULE"
        };
        return Err(Refusal::Protected(name, "enable-debug-command"));
    }
    if let Err(denied) = session.user.check(command, arguments)
        && !is_asked_by_a_node(session, command)
    {
        core.log_denial(session, command, arguments, denied);
        return Err(Refusal::Denied(denied.text(command)));
    }
    // The leader has said so when the client queued it.
    let is_admitted =
        session.passed.is_some() && session.transaction.is_some() && command.spec.name != "exec";
    if !is_admitted {
        check_state(core, session, command)?;
    }
    check_phase(core, command)?;
    let is_fed = session.replica.is_some() && !is_for_replicas(command)
        || session.is_monitor && meets_keys(command);
    if is_fed {
        return Err(Refusal::IsReplica);
    }
    if session.is_in_subscriber_mode() && !is_for_subscribers(command) {
        return Err(Refusal::SubscriberMode(command.full_name));
    }
    if session.transaction.is_some() && command.has(Flags::NO_MULTI) {
        return Err(Refusal::NotInTransaction);
    }
    Ok(())
}

/// Whether this node can serve a command now, or pass it on.
fn check_phase(core: &Core, command: &Registered) -> Result<(), Refusal> {
    match core.replication.phase() {
        Phase::Loading if command.has(Flags::LOADING) => Ok(()),
        Phase::Loading if !core.lacks_majority() => Err(Refusal::Loading),
        Phase::Loading if !command.has(Flags::LOCAL.with(Flags::FAST)) => Err(Refusal::NoLeader),
        Phase::Frozen if matches!(command.full_name, "multi" | "discard" | "unwatch") => Ok(()),
        Phase::Frozen if !command.has(Flags::LOCAL) => Err(Refusal::NoLeader),
        // What a follower does not answer itself it passes on.
        Phase::Leading | Phase::Loading | Phase::Following | Phase::Frozen => Ok(()),
    }
}

/// Whether this node is in a state to run the command, whatever its arguments are.
pub(crate) fn check_state(
    core: &mut Core,
    session: &Session,
    command: &Registered,
) -> Result<(), Refusal> {
    // Before any command, as Redis does.
    let room = eviction::make_room(core);
    let needs = match &session.transaction {
        Some(transaction) if command.spec.name == "exec" => transaction.needs,
        _ => Needs::of(command),
    };
    if needs.memory && room == Room::Lacking {
        return Err(Refusal::OutOfMemory);
    }
    if needs.writing {
        core.check_writable().map_err(Refusal::NotWritable)?;
    }
    if needs.fresh_data && core.hides_stale_data() {
        return Err(Refusal::PrimaryDown);
    }
    if needs.whole_data && core.importing {
        return Err(Refusal::Loading);
    }
    if let Some(kind) = core.scripts.busy_kind()
        && !command.has(Flags::ALLOW_BUSY)
        && !is_said_by_a_node(session, command)
    {
        return Err(Refusal::Busy(CommandError::Busy(kind.name())));
    }
    Ok(())
}

/// What another node says of a client before the client's commands. Refused, it would leave them to run on another database.
fn is_said_by_a_node(session: &Session, command: &Registered) -> bool {
    session.passed.is_some() && matches!(command.full_name, "select" | "client|no-touch")
}

/// What another node says and asks for the sake of a client's command, which it has checked.
fn is_asked_by_a_node(session: &Session, command: &Registered) -> bool {
    session.passed.is_some()
        && matches!(
            command.full_name,
            "raft|index"
                | "raft|admits"
                | "raft|counts"
                | "select"
                | "hello"
                | "client|no-touch"
                | "multi"
                | "unwatch"
        )
}

/// Scripts and transactions would change keys, so only these few are let through.
fn is_for_replicas(command: &Registered) -> bool {
    matches!(
        command.full_name,
        "replconf" | "ping" | "sync" | "psync" | "quit"
    )
}

/// Whether it may read or write keys, or be told to replicas: a client that sees all commands may not.
fn meets_keys(command: &Registered) -> bool {
    command.has(Flags::WRITE) || command.has(Flags::READONLY) || command.has(Flags::MAY_REPLICATE)
}

fn is_for_subscribers(command: &Registered) -> bool {
    announces_subscriptions(command) || matches!(command.full_name, "ping" | "quit" | "reset")
}

pub(crate) fn announces_subscriptions(command: &Registered) -> bool {
    matches!(
        command.spec.name,
        "subscribe" | "psubscribe" | "ssubscribe" | "unsubscribe" | "punsubscribe" | "sunsubscribe"
    )
}

pub(crate) fn runs_inside_transaction(command: &Registered) -> bool {
    matches!(
        command.full_name,
        "exec" | "discard" | "multi" | "watch" | "quit" | "reset"
    )
}

/// Bounded uncommitted work and memory: beyond them, writes wait where they are; reads and errors go on.
fn must_wait_for_room(
    core: &mut Core,
    session: &Session,
    command: &Registered,
    arguments: &[&[u8]],
) -> bool {
    if core.is_handing_over() && !command.has(Flags::LOCAL) {
        // It runs here if nothing comes of that, or is passed on to the next leader.
        core.park(session.id);
        return true;
    }
    if core.eviction.room == Room::Coming && may_take_memory(core, session, command, arguments) {
        core.park(session.id);
        return true;
    }
    // As in Redis, a write behind FAILOVER is answered when that is over.
    if !core.replication.is_full() && core.hand_over.is_none() {
        return false;
    }
    let writes = command.spec.name == "exec" || may_write(core, command, arguments);
    let is_queued = session.transaction.is_some() && command.spec.name != "exec";
    if writes && !is_queued {
        core.park(session.id);
        return true;
    }
    false
}

/// Whether a command may change keys, itself or by a script.
pub(crate) fn may_write(core: &Core, command: &Registered, arguments: &[&[u8]]) -> bool {
    command.has(Flags::WRITE) || scripting::may_write(core, command, arguments)
}

/// Whether the data may be larger after a command.
fn may_take_memory(
    core: &Core,
    session: &Session,
    command: &Registered,
    arguments: &[&[u8]],
) -> bool {
    command.has(Flags::DENY_OOM)
        || scripting::may_write(core, command, arguments)
        || command.spec.name == "exec" && core.transaction_writes(session)
}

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
        refuse(core, session, &Refusal::TransactionTooLarge(bytes_max));
        return;
    }
    if !transaction.is_broken {
        transaction
            .commands
            .push(arguments.iter().map(|&argument| argument.into()).collect());
    }
    session.out.reply.simple("QUEUED");
}

/// Executes and records a command. Returns the batch that its reply depends on.
pub fn call(
    core: &mut Core,
    session: &mut Session,
    command: &Registered,
    arguments: &[&[u8]],
    caller: Caller,
) -> u64 {
    let executed = execute(core, session, command, arguments, caller);
    record(core, session, command, arguments, &executed);
    executed.need
}

/// The result of one attempt to execute a command.
#[derive(Debug)]
pub(crate) struct Executed {
    /// The batch that the reply depends on.
    pub(crate) need: u64,
    /// How long the attempt took.
    pub(crate) nanos: u64,
    /// The error that it replied with.
    pub(crate) error: Option<CommandError>,
}

/// Runs a command's handler without recording the call: a command may need several attempts, but counts once.
pub(crate) fn execute(
    core: &mut Core,
    session: &mut Session,
    command: &Registered,
    arguments: &[&[u8]],
    caller: Caller,
) -> Executed {
    let began = core.command_began;
    let is_in_unit = !caller.may_block;
    core.is_unit_open |= is_in_unit;
    let caller = Caller {
        is_confined: is_confined(core, session, command, arguments),
        ..caller
    };
    let (need, error) = match command.run {
        Run::Engine(handler) => {
            let mut engine = Engine {
                keyspace: &mut core.keyspace,
                effects: &mut core.replication.effects,
            };
            let outcome = engine.execute(
                handler,
                arguments,
                command.name_words,
                session.database,
                caller,
                &mut session.out.reply,
            );
            if let Some(block) = outcome.block {
                blocking::block(core, session, *block, arguments);
            }
            (outcome.need, outcome.error)
        }
        Run::Server(handler) => {
            session.may_block = caller.may_block;
            run_of_server(core, session, handler, command, arguments)
        }
    };
    if is_in_unit && !core.keyspace.notices.is_empty() {
        core.publish_notices(); // before what the next command publishes
    }
    if core.keyspace.changed.any() {
        core.note_changed_keys(Some(session.id));
    }
    if let Some(cacher) = &session.tracking {
        core.remember_read(session, cacher, command, arguments);
    }
    let ended = Instant::now();
    core.command_began = ended;
    let nanos = ended.saturating_duration_since(began).as_nanos();
    let nanos = u64::try_from(nanos).unwrap_or(u64::MAX);
    Executed { need, nanos, error }
}

/// Feeds an executed command to MONITOR and adds it to the statistics. A command that has blocked is added when its wait ends.
#[inline]
fn record(
    core: &mut Core,
    session: &mut Session,
    command: &Registered,
    arguments: &[&[u8]],
    executed: &Executed,
) {
    // Shown only now: the line depends on the effects of the command that it shows (RULES.md 5).
    if !core.monitors.is_empty() {
        monitor::feed(core, session, command, arguments);
    }
    if session.blocked.as_ref().is_some_and(|wait| !wait.is_work) {
        session.blocked_call.nanos = executed.nanos;
        return;
    }
    let error = executed.error.as_ref();
    let how = How {
        in_script: session.is_script,
        failed: error.is_some(),
        ..How::default()
    };
    let error = error.and_then(|error| core.stats.count_error_of(error));
    note_run(core, session, command, arguments, executed.nanos, how);
    if let Some(passed) = &session.passed {
        passed.note_run(command, executed.nanos, how, &error.unwrap_or_default());
    }
}

/// Counts a command that ran, here or for a client of this node at the leader.
pub(crate) fn note_run(
    core: &mut Core,
    session: &Session,
    command: &Registered,
    arguments: &[&[u8]],
    nanos: u64,
    how: How,
) {
    let micros = nanos / 1000;
    let calls = &command.calls;
    if core.config.latency_tracking {
        calls.durations.note(nanos);
    }
    core.latency
        .note(event_of(command), micros, core.config.latency_threshold_ms);
    calls.count.set(calls.count.get() + 1);
    calls.micros.set(calls.micros.get() + micros);
    if how.failed {
        calls.failed.set(calls.failed.get() + 1);
    }
    core.stats
        .record_command(command, micros, arguments, session);
}

/// Whether the user lacks permission for a key that the command may use without naming it.
fn is_confined(core: &Core, session: &Session, command: &Registered, arguments: &[&[u8]]) -> bool {
    if session.user.is_unrestricted() {
        return false;
    }
    match command.spec.unnamed_keys {
        UnnamedKeys::None => false,
        UnnamedKeys::ReadsAny => !session
            .user
            .permissions()
            .reads_all_keys(command, arguments),
        UnnamedKeys::Linked(find) => {
            let linked = find(&core.keyspace, session.database, arguments);
            let permissions = session.user.permissions();
            !linked.is_empty() && !permissions.allows_linked_keys(command, arguments, &linked)
        }
    }
}

/// Under which name the latency monitor keeps a command. Queued commands are noted one by one.
const fn event_of(command: &Registered) -> Event {
    if command.has(Flags::FAST) {
        Event::FastCommand
    } else {
        Event::Command
    }
}

fn run_of_server(
    core: &mut Core,
    session: &mut Session,
    handler: crate::commands::ServerHandler,
    command: &Registered,
    arguments: &[&[u8]],
) -> (u64, Option<CommandError>) {
    // A script is shown first: before the commands that it calls, and also if it fails to start.
    let runs_script = command.spec.group == Group::Scripting && command.has(Flags::SKIP_MONITOR);
    if runs_script && !core.monitors.is_empty() {
        monitor::show(core, session, arguments);
    }
    session.need = 0;
    let reply_before = session.out.reply.len();
    let mut args = Args::new(arguments, command.name_words);
    let was_amid_command = std::mem::replace(&mut core.is_amid_command, true);
    let result = handler(core, session, &mut args);
    core.is_amid_command = was_amid_command;
    if let Err(error) = &result {
        session.out.reply.truncate(reply_before);
        session.out.reply.error(error.to_string());
    }
    let observed = core.keyspace.observed.take_need();
    (
        std::mem::take(&mut session.need).max(observed),
        result.err(),
    )
}

fn unknown_command(arguments: &[&[u8]]) -> Refusal {
    const SHOWN_BYTES_MAX: usize = 128;
    let name = arguments.first().copied().unwrap_or_default();
    let mut args = String::new();
    for argument in arguments.iter().skip(1) {
        if args.len() >= SHOWN_BYTES_MAX {
            break;
        }
        // Redis shows them as C strings.
        let argument = argument.split(|byte| *byte == 0).next().unwrap_or_default();
        let shown = argument
            .get(..SHOWN_BYTES_MAX - args.len())
            .unwrap_or(argument);
        args.push_str(&format!("'{}' ", String::from_utf8_lossy(shown)));
    }
    Refusal::UnknownCommand {
        name: shortened(name, SHOWN_BYTES_MAX),
        args,
    }
}

fn unknown_subcommand(container: &Registered, arguments: &[&[u8]]) -> Refusal {
    const SHOWN_BYTES_MAX: usize = 128;
    Refusal::UnknownSubcommand {
        subcommand: shortened(
            arguments.get(1).copied().unwrap_or_default(),
            SHOWN_BYTES_MAX,
        ),
        container: container.spec.name.to_ascii_uppercase(),
    }
}

fn shortened(text: &[u8], bytes_max: usize) -> String {
    String::from_utf8_lossy(text.get(..bytes_max).unwrap_or(text)).into_owned()
}
