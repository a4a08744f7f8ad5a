//! Which commands of a session run here, which go to the leader, and which wait. The dispatcher asks for every command of a
//! session that has a connection to a leader, and for all on a node that does not lead.

use holdfast_engine::Handler;
use holdfast_engine::command::Flags;

use super::admission::{ping, queue, select};
use super::counts;
use super::read_index::{
    depends_on_time, has_written, read_at_log_end, read_own_writes, shows_data,
};
use super::send::pass;
use crate::client::forwarding::LEADER_WAIT_MAX;
use crate::client::forwarding::frame::FrameKind;
use crate::client::refusal::Refusal;
use crate::client::registry::{Found, Registered, Run};
use crate::client::session::{Closing, OwnedCommand, Reads, Session, Transaction};
use crate::node::clients::sentinel;
use crate::node::core::Core;
use crate::node::exec::dispatch::{self, Flow};
use crate::shard::replication::Phase;
use crate::shard::{read_index, watch};

/// Takes a command that is not to run here. `None`: the dispatcher goes on with it.
pub(crate) fn route(
    core: &mut Core,
    session: &mut Session,
    command: &Registered,
    arguments: &[&[u8]],
) -> Option<Flow> {
    let owes = session
        .upstream
        .as_ref()
        .is_some_and(|one| one.has_pending());
    if core.shard.phase() == Phase::Leading {
        return run_at_leader(core, session);
    }
    let is_queueing = session.transaction.is_some();
    let is_queued = is_queueing && !command.has(Flags::NEVER_QUEUED);
    let is_local = command.has(Flags::LOCAL) && !is_about_leader(core, session, command, arguments);
    if !session.is_forwarded() {
        // A transaction is kept here until EXEC.
        match command.full_name {
            // The leader may still object to a command that was queued.
            "discard" | "exec" if owes && is_queueing && !session.is_retrying => {
                return Some(Flow::Park);
            }
            "multi" | "discard" => return None,
            _ if is_queued => return queue(core, session, command, arguments),
            _ => {}
        }
    }
    if shows_data(command, arguments) && session.reads != Reads::Stale {
        return read_at_log_end(core, session, owes);
    }
    if let Some(flow) = consult_leader(core, session, command, arguments, owes) {
        return Some(flow);
    }
    if is_local {
        return (owes && !session.is_retrying).then_some(Flow::Park);
    }
    if session.is_forwarded() {
        return Some(decline(core, session));
    }
    match command.full_name {
        "exec" if !concerns_leader(core, session) => return None,
        "exec" if let Some(name) = changes_connection(core, session) => {
            session.transaction = None;
            watch::clear(&mut core.shard, session);
            return Some(dispatch::refuse(core, session, &Refusal::Divided(name)));
        }
        "watch" if session.transaction.is_some() => return None, // an error
        "sync" if session.syncs_functions_only => return read_at_log_end(core, session, owes),
        // Were it lost, it would fail an EXEC that stands before it.
        "watch" if owes && !session.is_retrying => return Some(Flow::Park),
        // The leader is told if it has anything to forget.
        "unwatch" => return (owes && !session.is_retrying).then_some(Flow::Park),
        "subscribe" | "unsubscribe" if sentinel::is_for_sentinel(session, arguments) => {
            return owes.then_some(Flow::Park);
        }
        _ => {}
    }
    read_here_or_pass(core, session, command, arguments, owes)
}

/// Takes a command about the data. `None`: it is a read that this node may answer now.
fn read_here_or_pass(
    core: &mut Core,
    session: &mut Session,
    command: &Registered,
    arguments: &[&[u8]],
    owes: bool,
) -> Option<Flow> {
    let upstream = session.upstream.as_ref();
    let is_observed = upstream.is_some_and(|one| one.watches() || one.tracks);
    match (session.reads, command.run) {
        // WATCH does not notice what the leader had executed before it, committed or not: so reads must show that. And the
        // leader tells a client that caches only of keys that it has seen it read.
        _ if is_observed => {}
        (Reads::Stale, Run::Engine(Handler::Read(_)))
            if !core.shard.replication().has_replayed_log() =>
        {
            let refusal = match core.shard.replication().live_leader() {
                Some(_) => Refusal::Loading,
                None => Refusal::NoLeader,
            };
            return Some(match owes {
                true => Flow::Park,
                false => dispatch::refuse(core, session, &refusal),
            });
        }
        (Reads::Stale, Run::Engine(Handler::Read(_))) => {
            core.shard.keyspace_mut().hides_only = true;
            return owes.then_some(Flow::Park);
        }
        // What was passed on once is passed on again: here it would wait for the commands behind it.
        (Reads::Linearizable, Run::Engine(Handler::Read(_)))
            if !session.is_retrying
                && !read_index::is_stalled(&core.shard)
                && !depends_on_time(
                    core.shard.keyspace(),
                    session.database,
                    command,
                    arguments,
                ) =>
        {
            return read_at_log_end(core, session, owes);
        }
        _ => {}
    }
    Some(pass(core, session, command, arguments))
}

/// Commands that are answered here, but with a word of the leader. `None`: they need none, or have it.
fn consult_leader(
    core: &mut Core,
    session: &mut Session,
    command: &Registered,
    arguments: &[&[u8]],
    owes: bool,
) -> Option<Flow> {
    // What the client has changed itself is seen here: the numbers of keys, or a new user.
    if command.has(Flags::READS_OWN_WRITES)
        && has_written(session)
        && let Some(flow) = read_own_writes(core, session, owes)
    {
        return Some(flow);
    }
    if session.is_retrying || session.is_forwarded() {
        return None;
    }
    match command.full_name {
        "info" => counts::fetch(session, arguments),
        "ping" => ping(core, session, command, arguments),
        "select" => select(core, session, command, arguments),
        _ => None,
    }
}

/// This node leads: the command runs here, behind those that an earlier leader still answers.
fn run_at_leader(core: &mut Core, session: &mut Session) -> Option<Flow> {
    let mut upstream = session.upstream.take()?;
    let waits = match session.is_retrying {
        true => !upstream.has_nothing_owed(),
        false => upstream.has_pending(),
    };
    if !waits && upstream.is_linked() {
        // What the session watches there is not watched here.
        upstream.break_off(core, session);
    }
    session.upstream = Some(upstream);
    waits.then_some(Flow::Park)
}

/// Commands of the connection that concern what it does at the leader.
fn is_about_leader(
    core: &Core,
    session: &Session,
    command: &Registered,
    arguments: &[&[u8]],
) -> bool {
    match command.full_name {
        // How far it has come with the stream that it gets from there.
        "replconf" => {
            return session
                .upstream
                .as_ref()
                .is_some_and(|one| one.replica().is_some());
        }
        // Without a leader there is still what runs here. A pause is one of the data: nobody changes them meanwhile.
        _ if command.has(Flags::PREFERS_LEADER) => {
            return core.shard.replication().live_leader().is_some();
        }
        // These change the data, which only a leader may do.
        "debug" => {
            let word = arguments.get(1).copied().unwrap_or_default();
            return [&b"populate"[..], b"reload", b"loadaof"]
                .iter()
                .any(|name| name.eq_ignore_ascii_case(word));
        }
        _ => {}
    }
    command.has(Flags::USES_LEADER_SESSION)
}

/// Whether the leader has to do with an EXEC: if not, it is executed here.
fn concerns_leader(core: &Core, session: &Session) -> bool {
    let Some(transaction) = &session.transaction else {
        return false;
    };
    let is_local = |words: &OwnedCommand| {
        let words: Vec<&[u8]> = words.iter().map(AsRef::as_ref).collect();
        let Found::Command(command) = core.execution.registry().find(&words) else {
            return false;
        };
        command.has(Flags::LOCAL) && !is_about_leader(core, session, command, &words)
    };
    let watches = session.upstream.as_ref().is_some_and(|one| one.watches());
    let is_about_here =
        !transaction.commands.is_empty() && !watches && transaction.commands.iter().all(is_local)
            || transaction.is_broken && core.shard.replication().live_leader().is_none();
    !is_about_here && !core.shard.watches().has_failed(session.id)
}

/// A command of a transaction for the leader that is about the client's connection, which is with this node.
fn changes_connection(core: &Core, session: &Session) -> Option<&'static str> {
    let mut queued = queued_in(core, session.transaction.as_ref()?);
    queued
        .find(|command| command.has(Flags::CHANGES_CONNECTION))
        .map(|command| command.full_name)
}

pub(super) fn queued_in<'a>(
    core: &'a Core,
    transaction: &'a Transaction,
) -> impl Iterator<Item = &'a Registered> {
    transaction.commands.iter().filter_map(|words| {
        let words: Vec<&[u8]> = words.iter().map(AsRef::as_ref).collect();
        match core.execution.registry().find(&words) {
            Found::Command(found) => Some(found),
            _ => None,
        }
    })
}

/// This node was taken for the leader by another one. It says so once, and the connection ends: what came behind that
/// command is not executed either.
fn decline(core: &mut Core, session: &mut Session) -> Flow {
    // It may lack the majority for its first entry.
    if core.shard.replication().is_about_to_lead()
        && core.shard.replication().leaderless_for() < LEADER_WAIT_MAX
    {
        core.clients.park(session.id);
        return Flow::Park;
    }
    session.out.finish_as(FrameKind::Moved, 0, 0);
    session.closing = Closing::AfterReplies;
    Flow::Stop
}
