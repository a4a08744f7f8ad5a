//! Connects a session to the leader, and sends its commands there.

use std::time::{Duration, Instant};

use holdfast_engine::command::{Flags, Routing};

use super::redirect;
use super::scripts::{self, Stage};
use crate::client::calls::{Call, Queued};
use crate::client::forwarding::mirror::SessionChanges;
use crate::client::forwarding::trunk::TrunkChannel;
use crate::client::refusal::Refusal;
use crate::client::registry::Registered;
use crate::client::requests::outcome::Effect;
use crate::client::requests::{Exec, Forwarded, Purpose, Wait};
use crate::client::session::{ReplyMode, Session};
use crate::client::{Clients, blocked_timeout};
use crate::node::admission::waiting;
use crate::node::cluster::introduction::ClientIdentity;
use crate::node::cluster::questions::trunk;
use crate::node::core::Core;
use crate::node::exec::flow;
use crate::node::exec::flow::Flow;
use crate::node::settings;
use crate::platform::clock;
use crate::raft_group::watch;

/// Forwards a command to the leader. EXEC is sent together with its transaction.
pub(super) fn forward(core: &mut Core, session: &mut Session, call: &Call<'_>) -> Flow {
    let (command, arguments) = (call.command, call.arguments);
    if let Some(flow) = connect(core, session) {
        if flow != Flow::Park {
            session.transaction = None; // A refused EXEC ends the transaction.
            if command.has(Flags::RUNS_TRANSACTION) {
                watch::clear(&mut core.group, session);
            }
            watch::on_refused(&mut core.group, session, command);
        }
        return flow;
    }
    if let Some(wait) = redirect::register_targets(core, session, call) {
        return waiting::park(core, session, wait);
    }
    let request = session.requests.end_current();
    let changes_subscriptions = command.has(Flags::CHANGES_SUBSCRIPTIONS);
    let mut forwarded = Forwarded {
        effect: effect_of(command),
        may_publish: may_publish(command),
        may_block: may_block(command, arguments),
        // Subscriptions are confirmed by push messages.
        is_silent: take_silence(session) && !changes_subscriptions,
        is_watch: command.rules.routing == Routing::Watches,
        sets_tracking: command.rules.routing == Routing::Tracks,
        session_changes: changes_subscriptions
            .then(|| SessionChanges::of_subscription(command.rules, arguments).into()),
        leaderless_since: request.and_then(|it| it.leaderless_since),
        ..Forwarded::default()
    };
    if let Routing::FeedsReplica | Routing::FeedsReplicaOrFunctions = command.rules.routing {
        push_replica_options(session);
    }
    if command.has(Flags::RUNS_TRANSACTION) {
        push_transaction(core, session, forwarded, arguments);
    } else if command.rules.routing == Routing::SetsOptions {
        forwarded.session_changes = Some(SessionChanges::of_config_set(arguments).into());
        push(session, forwarded, &[&logged_part(core, arguments)]);
    } else {
        scripts::send_ahead(session, call, Stage::Sent);
        push(session, forwarded, &[arguments]);
    }
    if command.rules.routing == Routing::SetsPrimary {
        push_primary_login(core, session);
    }
    record_leader_state(&mut core.clients, session, command, arguments);
    Flow::Go
}

fn push(session: &mut Session, forwarded: Forwarded, commands: &[&[&[u8]]]) {
    let upstream = session.upstream.get_or_insert_default();
    upstream.has_written |= forwarded.effect != Effect::None;
    if forwarded.sets_tracking {
        upstream.expect_tracking();
    }
    session.send_to_leader(Purpose::Command(forwarded), commands);
}

/// Sends what a replica has said about itself. It may have said that under another leader, or none.
fn push_replica_options(session: &mut Session) {
    if let Some(options) = session.capabilities.replica_options() {
        let command = options.command();
        let words = Vec::from_iter(command.iter().map(String::as_bytes));
        session.send_to_leader(Purpose::Internal, &[&words]);
    }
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
fn push_primary_login(core: &Core, session: &mut Session) {
    let login = settings::unshared_primary_login(core);
    if login.is_empty() {
        return;
    }
    let mut command: Vec<&[u8]> = vec![b"CONFIG", b"SET"];
    command.extend(login.iter().flat_map(|(name, value)| [&**name, &**value]));
    let forwarded = Forwarded {
        effect: Effect::Logged,
        is_silent: true,
        ..Forwarded::default()
    };
    push(session, forwarded, &[&command]);
}

/// Queues MULTI, the session's queued commands and `exec` as one request.
fn push_transaction(core: &Core, session: &mut Session, mut forwarded: Forwarded, exec: &[&[u8]]) {
    let transaction = session.transaction.take().unwrap_or_default();
    forwarded.session_changes = SessionChanges::of_transaction(
        core.execution.registry(),
        core.group.keyspace(),
        &session.user,
        session.database,
        &transaction,
    )
    .map(Box::new);
    forwarded.exec = Some(Box::new(Exec {
        watched: std::mem::take(&mut session.upstream.get_or_insert_default().watched),
        is_broken: transaction.is_broken,
    }));
    for queued in transaction.commands.iter().map(Queued::command) {
        forwarded.effect = forwarded.effect.max(effect_of(queued));
        forwarded.may_publish |= may_publish(queued);
        forwarded.sets_tracking |=
            queued.rules.routing == Routing::Tracks && !transaction.is_broken;
    }
    let mut lines = Vec::new();
    if transaction.is_broken {
        // An arity error aborts the transaction at the leader as well.
        lines.push(vec![&b"GET"[..]]);
    }
    for queued in transaction
        .commands
        .iter()
        .filter(|_| !transaction.is_broken)
    {
        queued.with(|call| scripts::send_ahead(session, call, Stage::Sent));
        lines.push(queued.arguments().to_vec());
    }
    let mut commands: Vec<&[&[u8]]> = vec![&[b"MULTI"]];
    commands.extend(lines.iter().map(Vec::as_slice));
    commands.push(exec);
    push(session, forwarded, &commands);
}

/// Starts to connect a session to the leader. Returns `None` once commands can be queued on the
/// link. Otherwise the current command has been parked or refused.
pub(super) fn connect(core: &mut Core, session: &mut Session) -> Option<Flow> {
    let mut since = session
        .requests
        .current()
        .and_then(|it| it.leaderless_since);
    match try_connect(core, session, &mut since) {
        Connectivity::Ready => None,
        Connectivity::Wait(backoff) => {
            session.requests.current_mut().leaderless_since = since;
            Some(waiting::park(core, session, Wait::Leader(backoff)))
        }
        Connectivity::NoLeader => {
            let received_bytes = session.received_bytes();
            session.upstream.get_or_insert_default().refused_end = Some(received_bytes);
            Some(flow::refuse(core, session, &Refusal::NoLeader))
        }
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

/// Like [`connect`], but leaves it to the caller to park or refuse the command. `since` is when its
/// wait for a leader began.
pub(super) fn try_connect(
    core: &Core,
    session: &mut Session,
    since: &mut Option<Instant>,
) -> Connectivity {
    // A change of leader wakes the sessions that have this.
    session.upstream.get_or_insert_default();
    let opened = match session.login.is_confirmed() {
        true => open_link(core, session),
        // A slow leader fails no command. If it is gone, its trunk ends.
        false if session.login.awaits_answer() => return Connectivity::Wait(None),
        false => Err(None),
    };
    let Err(backoff) = opened else {
        return match session.requests.sent.has_update() {
            true => Connectivity::Wait(None),
            false => Connectivity::Ready,
        };
    };
    let waited = clock::elapsed(*since.get_or_insert_with(clock::now));
    let refused_end = session.upstream.as_ref().and_then(|it| it.refused_end);
    if waited >= core.config.forwarding.leader_wait
        || refused_end >= Some(session.usage.command_end())
        || core.has_given_up_on_leader()
    {
        return Connectivity::NoLeader;
    }
    Connectivity::Wait(backoff)
}

/// Opens the session's link, unless it has one. Only a confirmed login may send commands on it.
///
/// # Errors
/// There is no trunk to a leader, or the session must back off for this long.
pub(super) fn open_link(core: &Core, session: &mut Session) -> Result<(), Option<Duration>> {
    if session.link().is_some() {
        return Ok(());
    }
    let trunk = trunk(core).ok_or(None)?;
    let upstream = session.upstream.get_or_insert_default();
    if let Some(backoff) = upstream.backoff_for(trunk.leader) {
        return Err(Some(backoff));
    }
    upstream.refused_end = None;
    let identity = ClientIdentity::of(core, session);
    session.open_link(TrunkChannel::open(&trunk, &identity));
    Ok(())
}

/// Records the session state that a forwarded command creates at the leader.
fn record_leader_state(
    clients: &mut Clients,
    session: &mut Session,
    command: &Registered,
    arguments: &[&[u8]],
) {
    let upstream = session.upstream.get_or_insert_default();
    let link = upstream.link.as_mut().expect("the command was sent on it");
    upstream.has_caching_choice &= command.has(Flags::KEEPS_CACHING_CHOICE);
    match command.rules.routing {
        Routing::Watches => upstream.watched.on_sent(session.database, &arguments[1..]),
        Routing::ChoosesCaching => upstream.has_caching_choice = true,
        Routing::Monitors => {
            link.has_feed = true;
            clients.add_monitor(session); // For the commands that run on this node.
        }
        Routing::FeedsReplicaOrFunctions | Routing::FeedsReplica => {
            link.has_feed = true;
            link.replica = Some("wait_bgsave");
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

const fn may_publish(command: &Registered) -> bool {
    command.has(Flags::PUBSUB.with(Flags::MAY_REPLICATE))
        || command.has(Flags::RUNS_SCRIPT) && !command.has(Flags::READONLY)
}

/// Whether a command may wait for other clients or nodes without bound.
fn may_block(command: &Registered, arguments: &[&[u8]]) -> bool {
    command.has(Flags::BLOCKING)
        || command.rules.routing == Routing::Waits
        || command.has(Flags::WRAPS_COMMAND) && blocked_timeout::is_present(arguments)
}
