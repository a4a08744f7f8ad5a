//! Sends commands to the leader, and keeps local replies in order with the leader's.

use std::time::Duration;

use bytes::Bytes;
use holdfast_engine::command::{Flags, Routing};
use holdfast_engine::level::FormatLevel;
use tokio::time::Instant;

use super::accept::ClientIdentity;
use super::redirect;
use super::route::queued_in;
use super::scripts::{self, Stage};
use crate::client::forwarding::dedicated::Dedicated;
use crate::client::forwarding::mirror::SessionChanges;
use crate::client::forwarding::trunk::TrunkChannel;
use crate::client::forwarding::trunks::Route;
use crate::client::forwarding::upstream::{Effect, Exec, Forwarded, Link, Request, Upstream};
use crate::client::refusal::Refusal;
use crate::client::registry::Registered;
use crate::client::replicas;
use crate::client::session::wait::Wait;
use crate::client::session::{ReplyMode, Session};
use crate::client::{Clients, blocked_timeout};
use crate::node::core::Core;
use crate::node::exec::dispatch::{self, Flow};
use crate::node::settings;
use crate::node::waiting;
use crate::raft_group::replication::receipts;
use crate::raft_group::watch;

/// Forwards a command to the leader. EXEC is sent together with its transaction.
pub(super) fn forward(
    core: &mut Core,
    session: &mut Session,
    command: &Registered,
    arguments: &[&[u8]],
) -> Flow {
    if let Some(flow) = connect(core, session) {
        if flow != Flow::Park {
            session.transaction = None; // A refused EXEC ends the transaction.
            if command.has(Flags::RUNS_TRANSACTION) {
                watch::clear(&mut core.group, session);
            }
        }
        return flow;
    }
    if let Some(wait) = redirect::register_targets(core, session, command, arguments) {
        return waiting::park(core, session, wait);
    }
    let Some(mut upstream) = session.upstream.take() else {
        return waiting::for_replies(session);
    };
    upstream.end_command();
    if !upstream.retries.is_empty() && !session.progress.is_retrying() {
        session.upstream = Some(upstream);
        return waiting::for_replies(session);
    }
    let changes_subscriptions = command.has(Flags::CHANGES_SUBSCRIPTIONS);
    let mut forwarded = Forwarded {
        effect: effect_of(command),
        may_block: may_block(command, arguments),
        // Subscriptions are confirmed by push messages.
        is_silent: take_silence(session) && !changes_subscriptions,
        is_watch: command.rules.routing == Routing::Watches,
        sets_tracking: command.rules.routing == Routing::Tracks,
        session_changes: changes_subscriptions
            .then(|| SessionChanges::of_subscription(command.rules, arguments).into()),
        exec: None,
    };
    upstream.has_written |= forwarded.effect != Effect::None;
    if command.has(Flags::RUNS_TRANSACTION) {
        push_transaction(core, session, &mut upstream, forwarded, arguments);
    } else if command.rules.routing == Routing::SetsOptions {
        forwarded.session_changes = Some(SessionChanges::of_config_set(arguments).into());
        upstream.push(
            session.settings(),
            Request::Command(forwarded),
            &[&logged_part(core, arguments)],
        );
    } else {
        scripts::send_ahead(core, session, &mut upstream, arguments, Stage::Alone);
        upstream.push(
            session.settings(),
            Request::Command(forwarded),
            &[arguments],
        );
    }
    // A leader at format level 1 would take the login for its own.
    if command.rules.routing == Routing::SetsPrimary
        && core.group.format_levels().directory() >= FormatLevel::TWO.0
    {
        push_primary_login(core, session, &mut upstream);
    }
    record_leader_state(
        &mut core.clients,
        session,
        &mut upstream,
        command,
        arguments,
    );
    session.upstream = Some(upstream);
    Flow::Go
}

/// A CONFIG SET without its node-local options.
fn logged_part<'a>(core: &Core, arguments: &[&'a [u8]]) -> Vec<&'a [u8]> {
    let mut pairs = arguments.as_chunks::<2>().0.iter();
    let head = pairs.next();
    let logged = pairs.filter(|[name, _]| settings::change::is_logged(core, name));
    head.into_iter().chain(logged).flatten().copied().collect()
}

/// Sends this node's login for a primary after its REPLICAOF. The leader logs it only if the cluster
/// then has a primary.
fn push_primary_login(core: &Core, session: &Session, upstream: &mut Upstream) {
    let login = settings::unshared_primary_login(core);
    if login.is_empty() {
        return;
    }
    let mut command: Vec<&[u8]> = vec![b"CONFIG", b"SET"];
    command.extend(login.iter().flat_map(|(name, value)| [&**name, &**value]));
    let forwarded = Forwarded {
        effect: Effect::Logged,
        may_block: false,
        is_silent: true,
        is_watch: false,
        sets_tracking: false,
        session_changes: None,
        exec: None,
    };
    upstream.push(session.settings(), Request::Command(forwarded), &[&command]);
}

/// Queues MULTI, the session's queued commands and `exec` as one request.
fn push_transaction(
    core: &Core,
    session: &mut Session,
    upstream: &mut Upstream,
    mut forwarded: Forwarded,
    exec: &[&[u8]],
) {
    let transaction = session.transaction.take().unwrap_or_default();
    let registry = core.execution.registry();
    forwarded.session_changes = SessionChanges::of_transaction(
        registry,
        core.group.keyspace(),
        &session.user,
        session.database,
        &transaction,
    )
    .map(Box::new);
    forwarded.exec = Some(Exec {
        is_watched: upstream.pass_watch_to_exec(),
        is_broken: transaction.is_broken,
    });
    for queued in queued_in(registry, &transaction) {
        forwarded.effect = forwarded.effect.max(effect_of(queued));
        forwarded.sets_tracking |= queued.rules.routing == Routing::Tracks;
    }
    // The transaction may or may not run, so assume that it can enable tracking but not disable it.
    upstream.is_tracking |= forwarded.sets_tracking;
    let mut queued: Vec<Vec<&[u8]>> = transaction
        .commands
        .iter()
        .map(|arguments| arguments.iter().map(AsRef::as_ref).collect())
        .collect();
    if transaction.is_broken {
        // An arity error aborts the transaction at the leader as well.
        queued = vec![vec![b"GET"]];
    }
    for line in &queued {
        scripts::send_ahead(core, session, upstream, line, Stage::InTransaction);
    }
    let mut commands: Vec<&[&[u8]]> = vec![&[b"MULTI"]];
    commands.extend(queued.iter().map(Vec::as_slice));
    commands.push(exec);
    upstream.push(session.settings(), Request::Command(forwarded), &commands);
}

/// Starts to connect a session to the leader. Returns `None` once commands can be queued on the
/// link. Otherwise the current command has been parked or refused.
pub(super) fn connect(core: &mut Core, session: &mut Session) -> Option<Flow> {
    let mut upstream = session.upstream.take().unwrap_or_default();
    let connectivity = try_connect(core, session, &mut upstream);
    session.upstream = Some(upstream);
    match connectivity {
        Connectivity::Ready => None,
        Connectivity::Wait(backoff) => Some(waiting::park(core, session, Wait::Leader(backoff))),
        Connectivity::NoLeader => Some(refuse_without_leader(core, session)),
    }
}

/// Whether commands can be queued for the leader.
pub(super) enum Connectivity {
    Ready,
    /// Wait until another leader is known, or for at most this long.
    Wait(Option<Duration>),
    /// No leader was found in time.
    NoLeader,
}

/// Like [`connect`], but leaves it to the caller to park or refuse the command.
pub(super) fn try_connect(core: &Core, session: &Session, upstream: &mut Upstream) -> Connectivity {
    let opened = match session.login.is_confirmed() {
        true if upstream.is_connected() => Ok(()),
        true => open_link(core, session, upstream),
        // A slow leader fails no command. If it is gone, its trunk ends.
        false if session.login.awaits_answer() => return Connectivity::Wait(None),
        false => Err(None),
    };
    let Err(backoff) = opened else {
        return match upstream.awaits_update() {
            true => Connectivity::Wait(None),
            false => Connectivity::Ready,
        };
    };
    let wait = core.config.forwarding.leader_wait;
    let since = upstream.waiting_since.get_or_insert_with(Instant::now);
    if since.elapsed() >= wait || core.group.has_lacked_leader_for(wait) {
        return Connectivity::NoLeader;
    }
    Connectivity::Wait(backoff)
}

/// Opens the session's link to the leader. Only a confirmed login may send commands on it.
///
/// # Errors
/// There is no route to a leader, or the session must back off for this long.
pub(crate) fn open_link(
    core: &Core,
    session: &Session,
    upstream: &mut Upstream,
) -> Result<(), Option<Duration>> {
    // The replies on the new link would be taken for those of the old one.
    assert!(
        !upstream.is_connected(),
        "a session opens a second link to a leader"
    );
    let leader = core.group.replication().live_leader().ok_or(None)?.0;
    let route = core.clients.trunks().route_to(leader).ok_or(None)?;
    if let Some(backoff) = upstream.backoff_for(leader) {
        return Err(Some(backoff));
    }
    let identity = ClientIdentity::of(core, session);
    let link = match route {
        Route::Trunk(trunk) => {
            let has_receipts = receipts::are_logged(core.group.keyspace());
            Link::Channel(TrunkChannel::open(&trunk, &identity, has_receipts))
        }
        Route::Dedicated => Link::Dedicated(Dedicated::open(core.group.raft(), leader, identity)),
    };
    upstream.open(session.settings(), &session.subscriptions, leader, link);
    Ok(())
}

fn refuse_without_leader(core: &mut Core, session: &mut Session) -> Flow {
    if let Some(upstream) = &mut session.upstream {
        upstream.waiting_since = None;
    }
    dispatch::refuse(core, session, &Refusal::NoLeader)
}

/// Records the session state that a forwarded command creates at the leader.
fn record_leader_state(
    clients: &mut Clients,
    session: &mut Session,
    upstream: &mut Upstream,
    command: &Registered,
    arguments: &[&[u8]],
) {
    upstream.has_caching_choice &= command.has(Flags::KEEPS_CACHING_CHOICE);
    match command.rules.routing {
        Routing::Watches => upstream.watched.on_sent(session.database, &arguments[1..]),
        // Also for OFF, because the leader may refuse it.
        Routing::Tracks => upstream.is_tracking = true,
        Routing::ChoosesCaching => upstream.has_caching_choice = true,
        Routing::Monitors => {
            upstream.has_feed = true;
            clients.add_monitor(session); // For the commands that run on this node.
        }
        Routing::ConfiguresReplica => replicas::replconf::mirror(session, arguments),
        Routing::FeedsReplicaOrFunctions | Routing::FeedsReplica => {
            upstream.has_feed = true;
            upstream.replica = Some("wait_bgsave");
        }
        _ => {}
    }
}

/// Whether CLIENT REPLY suppresses the reply to the current command. Consumes a pending SKIP.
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

/// What a command may have done if its reply is lost.
fn effect_of(command: &Registered) -> Effect {
    if command.has(Flags::READONLY)
        || command.has(Flags::CHANGES_SUBSCRIPTIONS)
        || command.has(Flags::SAFE_TO_RETRY)
    {
        Effect::None
    } else if command.has(Flags::ACTS_OUTSIDE_LOG) {
        Effect::Unlogged
    } else {
        Effect::Logged
    }
}

/// Whether a command may wait for other clients or nodes without bound.
fn may_block(command: &Registered, arguments: &[&[u8]]) -> bool {
    command.has(Flags::BLOCKING)
        || command.rules.routing == Routing::Waits
        || command.has(Flags::WRAPS_COMMAND) && blocked_timeout::is_present(arguments)
}

/// Holds back the local reply that starts at `reply_start` until the leader's earlier replies have
/// arrived.
pub(crate) fn keep_in_order(session: &mut Session, reply_start: usize) {
    let Some(upstream) = &mut session.upstream else {
        return;
    };
    upstream.end_command();
    if !upstream.has_pending() {
        upstream.waiting_since = None;
    }
    if upstream.has_no_pending_replies() {
        return;
    }
    let reply = Bytes::from(session.out.reply.bytes_from(reply_start).into_owned());
    session.out.reply.truncate(reply_start);
    if !reply.is_empty() {
        upstream.push_local(reply);
    }
}
