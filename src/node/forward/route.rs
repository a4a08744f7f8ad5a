//! Which commands of a session run here, which go to the leader, and which wait. The dispatcher asks for every command of a
//! session that has a connection to a leader, and for all on a node that does not lead.

use std::time::{Duration, Instant};

use bytes::Bytes;
use holdfast_engine::Handler;
use holdfast_engine::command::Flags;
use tokio::sync::oneshot;

use super::accept::Introduction;
use super::admission::{ping, queue, select};
use super::read_index::{
    depends_on_time, has_written, read_at_log_end, read_own_writes, shows_data,
};
use super::{counts, redirect};
use crate::client::forwarding::LEADER_WAIT_MAX;
use crate::client::forwarding::frame::FrameKind;
use crate::client::forwarding::mirror::{self, SessionChanges};
use crate::client::forwarding::upstream::{Effect, Retry, Upstream, What};
use crate::client::refusal::Refusal;
use crate::client::registry::{Found, Registered, Run};
use crate::client::session::{Closing, OwnedCommand, Reads, ReplyMode, Session, Transaction};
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
    let owes = session.upstream.as_ref().is_some_and(|one| one.owes());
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
            let refusal = match core.shard.replication().leader_now() {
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
        false => upstream.owes(),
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
            return core.shard.replication().leader_now().is_some();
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
            || transaction.is_broken && core.shard.replication().leader_now().is_none();
    !is_about_here && !core.shard.watches().has_failed(session.id)
}

/// A command of a transaction for the leader that is about the client's connection, which is with this node.
fn changes_connection(core: &Core, session: &Session) -> Option<&'static str> {
    let mut queued = queued_in(core, session.transaction.as_ref()?);
    queued
        .find(|command| command.has(Flags::CHANGES_CONNECTION))
        .map(|command| command.full_name)
}

fn queued_in<'a>(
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

fn refuse(core: &mut Core, session: &mut Session) -> Flow {
    if let Some(upstream) = &mut session.upstream {
        upstream.waits_since = None;
    }
    dispatch::refuse(core, session, &Refusal::NoLeader)
}

/// Finds the leader for a session, and begins to connect. `None` once commands may be pushed.
pub(crate) fn reach(core: &mut Core, session: &mut Session) -> Option<Flow> {
    let mut upstream = session.upstream.take().unwrap_or_default();
    let flow = reach_with(core, session, &mut upstream);
    session.upstream = Some(upstream);
    match flow {
        Reached::Yes => None,
        Reached::Wait(pause) => {
            core.clients.park(session.id);
            if let Some(pause) = pause {
                session.wake_in(pause);
            }
            Some(Flow::Park)
        }
        Reached::No => Some(refuse(core, session)),
    }
}

pub(crate) enum Reached {
    Yes,
    /// Until another leader is known, or this time is over.
    Wait(Option<Duration>),
    No,
}

pub(crate) fn reach_with(core: &mut Core, session: &Session, upstream: &mut Upstream) -> Reached {
    if upstream.is_linked() {
        return Reached::Yes;
    }
    let leader = core.shard.replication().leader_now().map(|(id, _)| *id);
    let pause = leader.and_then(|leader| upstream.pause_before(leader));
    if let Some(leader) = leader
        && pause.is_none()
    {
        let (done, connecting) = oneshot::channel();
        core.shard
            .raft()
            .connect_client(leader, Introduction::of(session), |connected| {
                // The session may have gone meanwhile.
                drop(done.send(connected));
            });
        upstream.open(leader, connecting);
        return Reached::Yes;
    }
    let waited = upstream.waits_since.get_or_insert_with(Instant::now);
    if waited.elapsed() >= LEADER_WAIT_MAX
        || core.shard.replication().leaderless_for() >= LEADER_WAIT_MAX
    {
        return Reached::No;
    }
    Reached::Wait(pause)
}

/// Gives a command to the leader.
fn pass(core: &mut Core, session: &mut Session, command: &Registered, arguments: &[&[u8]]) -> Flow {
    if let Some(flow) = reach(core, session) {
        if flow != Flow::Park {
            session.transaction = None; // its EXEC was refused
        }
        return flow;
    }
    if let Some(flow) = redirect::introduce_named(core, session, command, arguments) {
        return flow;
    }
    let Some(mut upstream) = session.upstream.take() else {
        return Flow::Park;
    };
    upstream.end_command();
    if !upstream.has_room() || !upstream.retries.is_empty() && !session.is_retrying {
        session.upstream = Some(upstream);
        return Flow::Park; // its own replies wake it
    }
    let announces = command.has(Flags::CHANGES_SUBSCRIPTIONS);
    let what = What::Command {
        effect: effect_of(command),
        may_wait: command.has(Flags::BLOCKING) || command.full_name == "wait",
        is_silent: take_silence(session) && !announces,
    };
    match command.full_name {
        "exec" => {
            let transaction = session.transaction.take().unwrap_or_default();
            let aftermath = SessionChanges::of(
                core.execution.registry(),
                core.shard.keyspace().databases_count(),
                session,
                &transaction,
            );
            // Whether it runs is not known yet: so it may begin to track, and does not end that.
            upstream.tracks |=
                queued_in(core, &transaction).any(|queued| queued.full_name == "client|tracking");
            let mut queued: Vec<Vec<&[u8]>> = transaction
                .commands
                .iter()
                .map(|words| words.iter().map(AsRef::as_ref).collect())
                .collect();
            if transaction.is_broken {
                queued = vec![vec![b"GET"]]; // lacks its key, and so breaks the transaction there as well
            }
            let mut commands: Vec<&[&[u8]]> = vec![&[b"MULTI"]];
            commands.extend(queued.iter().map(Vec::as_slice));
            commands.push(arguments);
            upstream.push(session, what, &commands);
            upstream.ends_watch();
            upstream.executes(aftermath, transaction.is_broken);
        }
        _ => upstream.push(session, what, &[arguments]),
    }
    note_passed(core, session, &mut upstream, command, arguments);
    session.upstream = Some(upstream);
    Flow::Go
}

/// Remembers what a command leaves behind at the leader.
fn note_passed(
    core: &mut Core,
    session: &mut Session,
    upstream: &mut Upstream,
    command: &Registered,
    arguments: &[&[u8]],
) {
    upstream.has_written |= effect_of(command) != Effect::Reads;
    upstream.has_chosen &= command.has(Flags::KEEPS_CACHING_CHOICE);
    match command.full_name {
        "watch" => upstream.watch(),
        // Also for OFF, which may be refused.
        "client|tracking" => upstream.tracks = true,
        "client|caching" => upstream.has_chosen = true,
        "monitor" => {
            upstream.is_fed = true;
            core.clients.add_monitor(session); // which shows what is executed here
        }
        "sync" | "psync" => {
            upstream.is_fed = true;
            upstream.replica = Some("wait_bgsave");
        }
        _ if command.has(Flags::CHANGES_SUBSCRIPTIONS) => {
            upstream.is_subscribed = true;
            mirror::subscriptions(session, command.full_name, arguments);
        }
        _ => {}
    }
}

/// Whether the client wants no reply to the command that is being passed on.
pub(crate) const fn take_silence(session: &mut Session) -> bool {
    match session.reply_mode {
        ReplyMode::On | ReplyMode::SkipNext => false,
        ReplyMode::Off => true,
        ReplyMode::Skip => {
            session.reply_mode = ReplyMode::On;
            true
        }
    }
}

/// What a command may have done when no reply to it came.
fn effect_of(command: &Registered) -> Effect {
    let only_looks = command.has(Flags::READONLY)
        || command.has(Flags::CHANGES_SUBSCRIPTIONS)
        || command.has(Flags::SAFE_TO_RETRY);
    match command.full_name {
        "exec" => Effect::Executes,
        _ if only_looks => Effect::Reads,
        _ => Effect::Writes,
    }
}

/// Keeps what was written from `reply_start` on until the replies before it have come from the leader.
pub(crate) fn keep_in_order(session: &mut Session, reply_start: usize) {
    let Some(upstream) = &mut session.upstream else {
        return;
    };
    upstream.end_command();
    if !upstream.owes() {
        upstream.waits_since = None;
    }
    if !upstream.owes() || session.is_retrying && upstream.has_nothing_owed() {
        return;
    }
    let reply = Bytes::from(session.out.reply.bytes_from(reply_start).into_owned());
    session.out.reply.truncate(reply_start);
    if !reply.is_empty() {
        upstream.push_local(reply);
    }
}

/// Gives commands once more that a leader did not execute. Returns whether all of them are on their way.
pub(crate) fn retry(core: &mut Core, session: &mut Session) -> bool {
    while let Some(next) = session
        .upstream
        .as_mut()
        .and_then(|upstream| upstream.retries.pop_front())
    {
        session.is_retrying = true;
        let rest = retry_one(core, session, next);
        session.is_retrying = false;
        if let Some(rest) = rest {
            if let Some(upstream) = &mut session.upstream {
                upstream.retries.push_front(rest);
            }
            return false;
        }
        if session.blocked.is_some() || session.closing != Closing::No {
            return false;
        }
    }
    true
}

/// Returns what must be tried later.
fn retry_one(core: &mut Core, session: &mut Session, next: Retry) -> Option<Retry> {
    let (words, transaction, is_silent, is_watched) = match next {
        Retry::Local(reply) => {
            let before = session.out.reply.len();
            session.out.reply.raw(&reply);
            keep_in_order(session, before);
            session.out.finish(0, 0);
            return None;
        }
        Retry::Command {
            words,
            transaction,
            is_silent,
            is_watched,
        } => (words, transaction, is_silent, is_watched),
    };
    let open = session.transaction.take();
    session.transaction = transaction;
    if is_watched {
        core.shard.watches_mut().fail(session.id);
    }
    let mode = session.reply_mode;
    session.reply_mode = if is_silent {
        ReplyMode::Off
    } else {
        ReplyMode::On
    };
    let arguments: Vec<&[u8]> = words.iter().map(AsRef::as_ref).collect();
    let flow = dispatch::dispatch(core, session, &arguments);
    session.reply_mode = match mode {
        // It waits here, and is silent once it answers.
        ReplyMode::On if is_silent && session.blocked.is_some() => ReplyMode::Skip,
        mode => mode,
    };
    let transaction = std::mem::replace(&mut session.transaction, open);
    (flow == Flow::Park).then_some(Retry::Command {
        words,
        transaction,
        is_silent,
        is_watched,
    })
}

/// Wakes those of them whose time may be over. Called some times a second.
pub(crate) fn wake_waiting(core: &mut Core) {
    core.clients.wake_parked_later();
    for id in core.shard.read_index_waits_mut().take_all() {
        core.clients.wake_later(id);
    }
    // Who only listens at a leader that has fallen silent must hear that, too.
    let is_silent = core.shard.replication().leaderless_for() >= LEADER_WAIT_MAX;
    let is_due = |one: &Upstream| one.owes() || is_silent && one.is_linked();
    for session in core.clients.sessions().iter() {
        if session.upstream.as_deref().is_some_and(is_due) {
            session.wake();
        }
    }
    core.clients.wake_pending();
}
